//! Kafka 4.3.1's group tools: `kafka-consumer-groups`, and [`share`], [`streams`] and [`all`] for the other three.
//!
//! Only standard error and the exit codes differ from Kafka's: there are no stack traces, and a missing group, topic or
//! partition, or a failed deletion or reset, sets a nonzero exit code.

pub mod all;
mod common;
mod consumer;
mod from_file;
mod offsets;
mod options;
pub mod share;
pub mod streams;

pub use consumer::{GroupsArgs, run};
