//! All tests of the quorum. A test named after a ticket replays what once went wrong in Kafka.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod bad_input;
mod elections;
mod kafka;
mod lost_log;
mod replication;
mod simulation;
mod snapshots;
mod support;
mod voters;
