//! Ringlog's extensions to Kafka's protocol, as tables. `kafka/protocol/EXTENSIONS.md` has their rules.
//!
//! For Ringlog's own crates. Unsupported: it can change in any release, although the bytes cannot.

pub mod acknowledgement;
pub mod calls;
pub mod fetch;
pub mod relay;
pub mod state;
pub mod tags;
