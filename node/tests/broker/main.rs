//! What clients and operators see of a running broker, through the real binary over real sockets.
//!
//! These modules form one test binary, because each binary is linked with the whole node. Cargo discovers a file next
//! to this directory as a separate binary.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "a broken set-up should fail its test")]

#[path = "../common/mod.rs"]
mod common;

mod bad_bytes;
mod bucket;
mod conversion;
mod copies;
mod deletions;
mod dump_log;
mod durations;
mod endpoints;
mod environment;
mod failover;
mod groups;
mod growing;
mod hand_back;
mod heartbeats;
mod kafka_folder;
mod large_batches;
mod limits;
mod links;
mod log_dirs;
mod metadata_log;
mod metadata_trim;
mod missing_files;
mod moves;
mod newer_files;
mod process_one;
mod produce_fetch;
mod properties;
mod quic;
mod quickstart;
mod refused_uring;
mod shipped_files;
mod spread;
mod start_time;
mod startup;
mod stock_properties;
mod stopping;
mod survival;
mod testcontainers;
mod tiered_topics;
mod verify;
mod version;
