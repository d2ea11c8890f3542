//! All tests of the quorum. A test that is named after a Kafka ticket reproduces the scenario of that bug.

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
