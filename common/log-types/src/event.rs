//! The events that the engine's logs report to their owner: the broker, or the embedded engine.

use crate::{Damage, LogId, Shortage};
use std::path::PathBuf;

/// The completion of a storage operation, or a change that storage has made or detected by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageEvent {
    /// Appended records have become durable, as the log's [`Durability`](crate::Durability) defines it.
    Durable {
        /// The log.
        id: LogId,
        /// Every record below this offset is durable.
        upto: i64,
    },
    /// A write ran out of a system resource, and the records that were not yet durable were dropped.
    NonDurableDropped {
        /// The log.
        id: LogId,
        /// The first dropped offset, which is the new log end offset.
        from: i64,
        /// The exhausted resource.
        shortage: Shortage,
    },
    /// The shortage has ended, and the log accepts appends again.
    AppendsResumed {
        /// The log.
        id: LogId,
    },
    /// The log accepts no more appends after an I/O error, and its pending ones fail. Its durable records stay readable.
    Unwritable {
        /// The log.
        id: LogId,
        /// The error, with the file's name.
        error: String,
    },
    /// Retention or DeleteRecords has raised the log start offset.
    LogStartAdvanced {
        /// The log.
        id: LogId,
        /// The new log start offset.
        start: i64,
    },
    /// A rolled segment is flushed and trimmed to its size. The owner may take a producer snapshot.
    SegmentSealed {
        /// The log.
        id: LogId,
        /// The segment's base offset.
        base: i64,
        /// The segment's end offset, exclusive.
        end: i64,
    },
    /// The log is due for compaction. The event is repeated until the owner starts a pass, which needs its producer
    /// state.
    CompactionDue {
        /// The log.
        id: LogId,
    },
    /// Retention would have deleted a segment, but for the upload hold. The event follows each such retention check.
    UploadHoldReached {
        /// The log.
        id: LogId,
    },
    /// The latest remote state that the owner has written is durable.
    RemoteStateDurable {
        /// The log.
        id: LogId,
    },
    /// A requested truncation is complete and durable. A log start offset above the new end was lowered to it.
    Truncated {
        /// The log.
        id: LogId,
        /// The new log end offset.
        end: i64,
    },
    /// Storage has found corruption, and reads of the affected records fail from now on. If the damage covers no
    /// offsets, it is in a derived file, such as an index.
    CorruptionFound {
        /// The log.
        id: LogId,
        /// The file.
        file: PathBuf,
        /// The affected bytes and offsets.
        damage: Damage,
    },
    /// A move to another log directory is complete.
    Relocated {
        /// The log.
        id: LogId,
        /// The previous log directory.
        from: PathBuf,
        /// The new log directory.
        to: PathBuf,
    },
    /// A move was abandoned, and the log stays in its log directory.
    RelocationFailed {
        /// The log.
        id: LogId,
        /// The error, with the file's name.
        error: String,
    },
    /// The directory of a deleted or stray log is durably renamed, so a restart will not load it.
    DirRenamed {
        /// The log.
        id: LogId,
    },
    /// The files of a deleted log have been removed.
    Deleted {
        /// The log.
        id: LogId,
    },
}

impl StorageEvent {
    /// The log that the event is about.
    #[inline]
    pub fn log(&self) -> LogId {
        let (Self::Durable { id, .. }
        | Self::NonDurableDropped { id, .. }
        | Self::AppendsResumed { id, .. }
        | Self::Unwritable { id, .. }
        | Self::LogStartAdvanced { id, .. }
        | Self::SegmentSealed { id, .. }
        | Self::CompactionDue { id, .. }
        | Self::UploadHoldReached { id, .. }
        | Self::RemoteStateDurable { id, .. }
        | Self::Truncated { id, .. }
        | Self::CorruptionFound { id, .. }
        | Self::Relocated { id, .. }
        | Self::RelocationFailed { id, .. }
        | Self::DirRenamed { id, .. }
        | Self::Deleted { id, .. }) = self;
        *id
    }

    /// Whether the broker must handle the event. The others concern only files, and are logged for the operator.
    #[inline]
    pub fn affects_partition(&self) -> bool {
        match self {
            Self::Durable { .. }
            | Self::NonDurableDropped { .. }
            | Self::Unwritable { .. }
            | Self::LogStartAdvanced { .. }
            | Self::SegmentSealed { .. }
            | Self::CompactionDue { .. }
            | Self::UploadHoldReached { .. }
            | Self::RemoteStateDurable { .. }
            | Self::Truncated { .. }
            | Self::DirRenamed { .. } => true,
            // Damage without offsets is in a derived file, such as an index.
            Self::CorruptionFound { damage, .. } => damage.base_offset < damage.end_offset,
            Self::AppendsResumed { .. }
            | Self::Relocated { .. }
            | Self::RelocationFailed { .. }
            | Self::Deleted { .. } => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corruption_affects_a_partition_only_if_it_covers_offsets() {
        for (end_offset, expected) in [(5, false), (6, true)] {
            let damage = Damage { position: 0, bytes: 1, base_offset: 5, end_offset, reason: String::new() };
            let event = StorageEvent::CorruptionFound { id: LogId(1), file: PathBuf::new(), damage };
            assert_eq!(event.affects_partition(), expected);
        }
    }
}
