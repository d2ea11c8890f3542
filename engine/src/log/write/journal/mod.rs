//! The journal of a log directory: small batches of all its logs, on all shards, become durable in one write. They are written back to
//! their segments later. `FORMAT.md` specifies the file.
//!
//! `block` is the layout, and `ring` places blocks in the file. `queue` holds records until their block, `shared` is the state machine that all shards drive, and `pins` is what
//! one shard still needs of the journal. `file` creates, grows and removes it. `outline` and `read` parse it for
//! recovery.

#[cfg(test)]
mod crash_model;
pub(crate) mod file;
mod pins;
mod queue;
mod ring;
mod shared;

pub(crate) use pins::{LogPins, Pin, Pins};
pub(crate) use queue::{RecordGroup, RecordTag};
pub(crate) use shared::{Completion, Journal, Phase, PinSummary, Status, Step};
