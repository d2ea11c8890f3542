//! Peers that mean harm, or behave as if they did: what they cost the real binary, and what honest clients notice of it.

#[path = "../common/mod.rs"]
mod common;
#[path = "../../../kafka/protocol/tests/messages/sample.rs"]
mod sample;
#[allow(unused_imports, unused_macros, reason = "its list of all messages serves the protocol crate's tests")]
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

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Those who measure how long honest clients wait do it one after the other: each would be the other's noise.
static ALONE: Mutex<()> = Mutex::new(());

fn alone() -> MutexGuard<'static, ()> {
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}
