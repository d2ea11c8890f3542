//! The events that storage reports to the broker.
//!
//! They are the part of the engine's `LogEvent` that a partition acts on. File names and error texts stay with the
//! host, which logs them.

use super::log::AppendRefused;
use log_types::LogId;

/// The completion of a storage operation, or a change that storage has made or detected by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreEvent {
    /// Appended records have become durable.
    Durable {
        /// The log.
        log: LogId,
        /// Every record below this offset is durable.
        upto: i64,
    },
    /// The log accepts no more appends after an I/O error, and its pending ones fail with KAFKA_STORAGE_ERROR. Its
    /// durable records stay readable. This is unrelated to fencing by epoch.
    Fenced {
        /// The log.
        log: LogId,
    },
    /// A write ran out of disk space, file descriptors or memory, and the records that were not yet durable were
    /// dropped.
    Rejected {
        /// The log.
        log: LogId,
        /// The first dropped offset, which is the new log end offset.
        from: i64,
        /// The error that appends get until the shortage ends.
        why: AppendRefused,
    },
    /// Retention or DeleteRecords has raised the log start offset.
    StartMoved {
        /// The log.
        log: LogId,
        /// The new log start offset.
        start: i64,
    },
    /// A rolled segment is complete and flushed. The broker may take a producer snapshot.
    Sealed {
        /// The log.
        log: LogId,
    },
    /// The directory of a deleted or stray log is durably renamed, so a restart will not load it.
    Left {
        /// The log.
        log: LogId,
    },
    /// A requested truncation is complete and durable.
    Truncated {
        /// The log.
        log: LogId,
    },
    /// Some of the log's records were found corrupt or missing.
    Damaged {
        /// The log.
        log: LogId,
    },
    /// The log is due for compaction. The broker starts the pass, because that needs its producer state.
    Uncompacted {
        /// The log.
        log: LogId,
    },
}

impl StoreEvent {
    /// The log that the event is about.
    pub fn log(&self) -> LogId {
        let (Self::Durable { log, .. }
        | Self::Fenced { log }
        | Self::Rejected { log, .. }
        | Self::StartMoved { log, .. }
        | Self::Sealed { log }
        | Self::Left { log }
        | Self::Truncated { log }
        | Self::Damaged { log }
        | Self::Uncompacted { log }) = self;
        *log
    }
}
