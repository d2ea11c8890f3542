//! Kafka 4.3.1's group tools: `kafka-consumer-groups`, and [`share`], [`streams`] and [`all`] for the other three.
//!
//! Deviations, all of them outside standard output: no stack traces; a group, topic or partition that is not there, and any
//! deletion or reset that failed, ends with another code than 0.

pub mod all;
mod common;
mod consumer;
mod from_file;
mod offsets;
mod options;
pub mod share;
pub mod streams;

pub use consumer::{GroupsArgs, run};
