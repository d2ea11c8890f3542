//! Ringlog's extensions to Kafka's protocol. Only Ringlog's own crates use this module; it is not a stable API.

pub mod acknowledgement;
pub mod fetch;
