//! The write-ahead journal of a log directory. Small group commits of all its logs, on all shards, become durable in
//! one write, and are written back to their segments later.
//!
//! `shared` is the state machine that all shards drive, and `status` is what it exchanges with them. `queue` holds the
//! records for the next block, `ring` decides where in the file a block goes, and `pins` tracks which blocks a shard's
//! logs still need. `file` creates, grows and removes the file, and `spare` keeps it across a restart. Its format is in `format::journal`.

#[cfg(test)]
mod crash_model;
pub(crate) mod file;
mod pins;
mod queue;
mod ring;
mod shared;
pub(crate) mod spare;
mod status;

pub(crate) use pins::{LogPins, Pin, Pins, Schedule};
pub(crate) use queue::{RecordGroup, RecordTag};
pub(crate) use shared::Journal;
pub(crate) use status::{Completion, Phase, PinSummary, Status, Step};
