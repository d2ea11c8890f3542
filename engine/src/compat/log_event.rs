//! The released form of [`StorageEvent`].
#![allow(deprecated, reason = "the released forms use each other")]

use crate::log::{Damage, LogId, LogSet, Shortage, StorageEvent};
use std::path::PathBuf;

#[doc(hidden)]
#[deprecated(note = "use `StorageEvent`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEvent {
    Durable { id: LogId, upto: i64 },
    Rejected { id: LogId, from: i64, shortage: Shortage },
    Healed { id: LogId },
    Fenced { id: LogId, error: String },
    StartMoved { id: LogId, start: i64 },
    Sealed { id: LogId, base: i64, end: i64 },
    Uncompacted { id: LogId },
    Truncated { id: LogId, end: i64 },
    Damaged { id: LogId, file: PathBuf, damage: Damage },
    Relocated { id: LogId, from: PathBuf, to: PathBuf },
    NotRelocated { id: LogId, error: String },
    Left { id: LogId },
    Deleted { id: LogId },
}

impl LogSet {
    #[doc(hidden)]
    #[deprecated(note = "use `poll_storage_event`")]
    pub fn poll_event(&mut self) -> Option<LogEvent> {
        std::iter::from_fn(|| self.poll_storage_event()).find_map(released_event)
    }
}

/// `None` for an event that release 0.3 did not have.
fn released_event(event: StorageEvent) -> Option<LogEvent> {
    Some(match event {
        StorageEvent::Durable { id, upto } => LogEvent::Durable { id, upto },
        StorageEvent::NonDurableDropped { id, from, shortage } => {
            LogEvent::Rejected { id, from, shortage: shortage.into() }
        }
        StorageEvent::AppendsResumed { id } => LogEvent::Healed { id },
        StorageEvent::Unwritable { id, error } => LogEvent::Fenced { id, error },
        StorageEvent::LogStartAdvanced { id, start } => LogEvent::StartMoved { id, start },
        StorageEvent::SegmentSealed { id, base, end } => LogEvent::Sealed { id, base, end },
        StorageEvent::CompactionDue { id } => LogEvent::Uncompacted { id },
        StorageEvent::Truncated { id, end } => LogEvent::Truncated { id, end },
        StorageEvent::CorruptionFound { id, file, damage } => LogEvent::Damaged { id, file, damage },
        StorageEvent::Relocated { id, from, to } => LogEvent::Relocated { id, from, to },
        StorageEvent::RelocationFailed { id, error } => LogEvent::NotRelocated { id, error },
        StorageEvent::DirRenamed { id } => LogEvent::Left { id },
        StorageEvent::Deleted { id } => LogEvent::Deleted { id },
        _ => return None,
    })
}
