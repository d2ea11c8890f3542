//! Repairs corrupt or missing ranges of a log with batches from other replicas.
//!
//! ```text
//!   damaged segment   | intact | ////// | intact | /// | intact |      survey: finds the damaged ranges
//!                         |        ^         |      ^       |          fetch:  validates a replica's batches
//!   temporary file    | copied | fetched | copied | ... | copied |     rebuild: writes and verifies the new file
//! ```
//!
//! The damaged file is untouched until its replacement is complete and verified. The `repairer` decides when a segment
//! is rebuilt, and installs the result. The caller of the `LogSet` fetches the batches from the other replicas, through
//! the `exchange`.

pub(crate) mod exchange;
pub(crate) mod fetch;
pub(crate) mod lost_markers;
pub(crate) mod rebuild;
pub(crate) mod repairer;
pub(crate) mod salvage;
pub(crate) mod survey;
pub(crate) mod targets;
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
