//! Repairing corrupt or missing ranges of a log with batches from other replicas.
//!
//! ```text
//!   damaged segment   | intact | ////// | intact | /// | intact |      survey: finds the holes
//!                         |        ^         |      ^       |          want:   validates a replica's batches
//!   temporary file    | copied | fetched | copied | ... | copied |     rebuild: writes and verifies the new file
//! ```
//!
//! The damaged file is untouched until its replacement is complete and verified. When a repair runs, and how its result goes into
//! service, is in `set/repair.rs`. Fetching from the replicas is up to the log's owner.

pub(crate) mod exchange;
pub(crate) mod fetch;
pub(crate) mod lost_markers;
pub(crate) mod rebuild;
pub(crate) mod salvage;
pub(crate) mod survey;
mod window;

use super::compact::pass::CleanError;
use crate::log::config::LogId;
use crate::log::shortage::Shortage;
use records::batch::ProducerBatch;
use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

/// What a repair may put in place of the lost batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairPolicy {
    /// Only the same bytes.
    Identical,
    /// In a compacted log, also what another replica's compaction has left of them. No deleted key reappears if both logs
    /// were compacted with [`LogSet::set_peers_first_dirty`](crate::log::LogSet::set_peers_first_dirty).
    AnyCompaction,
}

/// What a repair needs from the log's owner, or reports to it.
#[derive(Clone, Debug)]
pub enum RepairEvent {
    /// Respond with [`LogSet::supply`](crate::log::LogSet::supply) or [`LogSet::supply_nothing`](crate::log::LogSet::supply_nothing).
    Wanted {
        /// The offsets to fetch. Any prefix will do.
        offsets: Range<i64>,
        /// The leader epoch of the batch after them, or -1.
        next_epoch: i32,
    },
    /// A log that recovery had made read-only was recovered again, and its end may have moved. The fields are those of
    /// [`RecoveredLog`](crate::log::RecoveredLog).
    Reopened {
        /// The owner's newest snapshot.
        snapshot: Option<(i64, Vec<u8>)>,
        /// The producers' batches after it.
        batches: Vec<ProducerBatch>,
    },
    /// A [salvage](crate::log::LogSet::salvage) has given up so many offsets.
    GaveUp(u64),
    /// The pass is over. [`LogSet::needs_repair`](crate::log::LogSet::needs_repair) says whether another is needed.
    Ended(Result<(), RepairError>),
}

/// Why a segment was not repaired.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RepairError {
    /// The log was busy, or the system was short of a resource. Try again later.
    #[error("{0}")]
    Interrupted(String),
    /// The owner supplied nothing.
    #[error("no replica supplied offset {0}")]
    NoCopy(i64),
    /// The supplied batches are not the lost ones, or the disk has failed.
    #[error("{0}")]
    Failed(String),
}

impl RepairError {
    pub(crate) fn of_io(file: &Path, error: &io::Error) -> RepairError {
        let message = format!("{}: {error}", file.display());
        if Shortage::of(error).is_some() { RepairError::Interrupted(message) } else { RepairError::Failed(message) }
    }

    pub(crate) fn log_changed() -> RepairError {
        RepairError::Interrupted("the log is being truncated, moved or closed, or its disk is full".to_owned())
    }
}

impl From<CleanError> for RepairError {
    fn from(error: CleanError) -> RepairError {
        match error {
            CleanError::Stopped => RepairError::log_changed(),
            CleanError::Io { file, error } => RepairError::of_io(&file, &error),
            other => RepairError::Failed(other.to_string()),
        }
    }
}

/// The segments, by log and base offset, that a read, the scrubber or compaction could not read.
#[derive(Clone, Default)]
pub(crate) struct Suspects(pub(crate) Rc<RefCell<Vec<(LogId, i64)>>>);

impl Suspects {
    pub(crate) fn add(&self, id: LogId, base: i64) {
        if !self.contains(id, base) {
            self.0.borrow_mut().push((id, base));
        }
    }

    pub(crate) fn remove(&self, id: LogId, base: i64) {
        self.0.borrow_mut().retain(|suspect| *suspect != (id, base));
    }

    pub(crate) fn contains(&self, id: LogId, base: i64) -> bool {
        self.0.borrow().contains(&(id, base))
    }
}
