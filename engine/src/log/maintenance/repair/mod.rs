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

pub use log_types::{RepairError, RepairEvent, RepairPolicy};

impl From<CleanError> for RepairError {
    fn from(error: CleanError) -> RepairError {
        match error {
            CleanError::Stopped => RepairError::log_changed(),
            CleanError::Io { file, error } => RepairError::of_io(&file, &error),
            other => RepairError::Failed(other.to_string()),
        }
    }
}
