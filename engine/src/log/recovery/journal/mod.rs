//! Recovery of a log directory's journals, which precedes the recovery of its logs.
//!
//! `recreate` restores the directories and segment files whose creation was journaled, `replay` copies the journaled
//! batches into their segments, and `orphans` keeps the batches whose segment is missing.

pub(crate) mod orphans;
mod recreate;
mod replay;

pub(crate) use recreate::recreate;
pub(crate) use replay::{is_lost, load, remove, replay};
