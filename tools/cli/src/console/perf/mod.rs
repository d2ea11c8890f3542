//! Kafka's three performance tools, built on the console tools' producer and consumer.
//!
//! Differences from Kafka's tools:
//!
//! - The producer stops at the first record that fails after its retries, aborts its transaction, prints the summary so
//!   far and exits with an error. Within a transaction, it does not split a batch that the broker rejects as too large.
//! - Ctrl-C prints the summary. The producer first flushes and commits.
//! - The clock starts once the client has connected, and the producer's once it has its metadata and producer id.
//! - The consumer stops at exactly `--num-records` and always verifies checksums. Its times are in UTC, `--date-format`
//!   has no names of months or days and no 12-hour clock, and `--socket-buffer-size` has no effect.
//! - `--print-metrics` prints only the record rate and total.
//! - `kafka-e2e-latency` fetches only the partition that it has just written, and leaves no consumer group behind.

pub mod consumer;
pub mod end_to_end;
pub mod producer;

mod config;
mod date_format;
mod payload;
mod sender;
mod stats;
