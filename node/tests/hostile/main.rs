//! Malicious or misbehaving peers: what they cost the real binary, and how they affect well-behaved clients.

#![allow(clippy::expect_used, clippy::unwrap_used, reason = "a broken set-up should fail its test")]

#[path = "../common/mod.rs"]
mod common;
#[path = "../../../kafka/protocol/tests/messages/sample.rs"]
mod sample;
#[path = "../../../kafka/protocol/tests/messages/samples.rs"]
mod samples;

mod batches;
mod bombs;
mod clients;
mod crowd;
mod flood;
mod frames;
mod groups;
mod names;
mod readers;

use protocol::ApiKey;
use protocol::client::InFlight;
use protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Serializes the tests that measure latency, which would otherwise disturb each other.
static ALONE: Mutex<()> = Mutex::new(());

fn alone() -> MutexGuard<'static, ()> {
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A Metadata request with correlation id 7, for these topics or for all.
fn metadata_frame(client_id: &str, topics: Option<Vec<MetadataRequestTopic<'_>>>) -> Vec<u8> {
    let request = MetadataRequest { topics, ..Default::default() };
    let in_flight = InFlight { key: ApiKey::Metadata, version: 1, correlation_id: 7 };
    in_flight.frame(client_id, |writer| request.encode(writer, 1)).expect("a good request")
}

/// A broker that logs errors only: each hostile frame ends in a warning, which would flood a test's output.
fn without_warnings(data: &std::path::Path, args: &[&str]) -> common::Broker {
    let mut command = common::ringlog(data, args);
    command.env("RUST_LOG", "error");
    common::Broker::spawn(command)
}
