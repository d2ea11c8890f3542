//! The parts of a [`Log`](super::Log) that are plain data, each for one concern.

use crate::log::config::RetentionHolds;
use crate::log::dirs::recover_hints::RecoverHints;
use crate::log::dirs::strays::StrayLabel;
use crate::log::limits::CHUNK_MIN;
use crate::log::write::journal::LogPins;
use crate::log::write::policy::Linger;
use crate::log::write::rate::Rate;
use crate::time::Mono;
use std::path::PathBuf;

/// What is known about the log's directory, `<log directory>/<topic>-<partition>`.
#[derive(Default)]
pub(crate) struct PartitionDir {
    /// The index of its log directory in the set.
    pub(crate) log_dir: usize,
    /// The directory and its `partition.metadata` are durable. They are created with the first write.
    pub(crate) exists: bool,
    /// Another broker created it, so recovery accepts any gap in its offsets, also between segments.
    pub(crate) is_adopted: bool,
    /// It is a symbolic link, so no file can be renamed between it and its log directory.
    pub(crate) is_symlink: bool,
    /// Its file system cannot preallocate, so any write may find the disk full.
    pub(crate) lacks_fallocate: bool,
    /// A failed move may have left a directory of this name in two log directories. The next startup resolves that.
    pub(crate) may_have_duplicate: bool,
    /// Goes into the names of the `-stray` directories that are created for this log.
    pub(crate) stray_label: Option<StrayLabel>,
    /// Since when opening a segment file has been failing.
    pub(crate) open_failing_since: Option<Mono>,
}

/// What recovery found. A log that is not intact is unwritable.
pub(crate) enum Integrity {
    Intact,
    /// Appending would be unsafe, and a repair from other replicas cannot fix that.
    ReadOnly,
    /// Durable batches are corrupt or missing. After a repair, the log is recovered again with these hints.
    Repairable(Box<RecoverHints>),
    /// The files could not be read. The log's offsets are guesses, which checkpoints must not record.
    Unreadable,
}

impl Integrity {
    /// Whether recovery has left the log unwritable.
    pub(crate) fn failed_recovery(&self) -> bool {
        !matches!(self, Integrity::Intact)
    }

    /// The hints that a repairable log was recovered with.
    pub(crate) fn recovery_hints(&self) -> Option<&RecoverHints> {
        match self {
            Integrity::Repairable(hints) => Some(hints.as_ref()),
            Integrity::Intact | Integrity::ReadOnly | Integrity::Unreadable => None,
        }
    }
}

/// What the caller has reported about the partition's other replicas.
#[derive(Clone, Copy)]
pub(crate) struct Replication {
    /// Other nodes have replicas, from which the log can be repaired.
    pub(crate) is_replicated: bool,
    /// The log has been appended to as a follower since startup.
    pub(crate) has_followed: bool,
    /// Compaction removes no tombstone or transaction marker, however old it is.
    pub(crate) keeps_tombstones: bool,
    /// The lowest first dirty offset of the other replicas; `i64::MAX` if there are none.
    pub(crate) peers_first_dirty: i64,
}

impl Default for Replication {
    fn default() -> Replication {
        Replication { is_replicated: false, has_followed: false, keeps_tombstones: false, peers_first_dirty: i64::MAX }
    }
}

/// The details of a truncation. They are not part of [`LogStatus::Truncating`](super::LogStatus::Truncating), because
/// they outlast a resource shortage or an I/O error that interrupts it.
#[derive(Default)]
pub(crate) struct PendingTruncation {
    /// The offset of a requested truncation that waits for the log to drain, or to finish a move.
    pub(crate) deferred_to: Option<i64>,
    /// The truncation removes every record, and the log then starts at this offset.
    pub(crate) restart_at: Option<i64>,
    /// The removed batches are kept in this `-stray` directory.
    pub(crate) stray_dir: Option<PathBuf>,
    /// The recovery point that checkpoints keep until the new log end offset is known. The requested offset may be in a
    /// gap.
    pub(crate) old_recovery_point: Option<i64>,
}

/// Segments that could not be sealed because of a resource shortage.
#[derive(Default)]
pub(crate) struct SealRetries {
    pub(crate) bases: Vec<i64>,
    pub(crate) retry_at: Mono,
}

/// The log's records in the journal of its log directory.
#[derive(Default)]
pub(crate) struct LogJournal {
    /// Submitted records that have not completed, not counting a cancellation.
    pub(crate) in_flight: u32,
    /// The journal positions of batches that are not yet flushed to their segments.
    pub(crate) pins: LogPins,
    /// The log is queued until fewer bytes are in flight to the journal.
    pub(crate) is_waiting: bool,
    /// The journal may hold records of the log, whether or not they are still needed.
    pub(crate) may_have_records: bool,
    /// The base offset of the segment whose creation record may be in force.
    pub(crate) creation_record_base: Option<i64>,
    /// The record that cancels that creation is in flight.
    pub(crate) is_cancelling_creation: bool,
}

/// The log's acknowledged batches that have yet to be flushed to their segments.
#[derive(Default)]
pub(crate) struct LogWriteBack {
    /// The log is queued for a write-back.
    pub(crate) is_queued: bool,
    /// That write-back must end with a flush.
    pub(crate) wants_flush: bool,
    /// The log's writes wait for the page cache to be written back.
    pub(crate) is_blocked: bool,
    /// Bytes that are only in the journal and in memory.
    pub(crate) journal_only_bytes: u64,
    /// Bytes in the page cache whose flush is due.
    pub(crate) overdue_bytes: u64,
}

/// The log's recent write load, which sizes its buffers and times its group commits.
pub(crate) struct Activity {
    /// The time of the last append or lease.
    pub(crate) last_used: Mono,
    /// Until then, the log counts as having a consumer that reads behind its tail cache.
    pub(crate) lagging_until: Mono,
    pub(crate) rate: Rate,
    /// The size of the next chunk of the tail cache.
    pub(crate) chunk_bytes: usize,
    pub(crate) linger: Linger,
    /// When the next flush is due, with interval durability.
    pub(crate) flush_at: Option<Mono>,
}

impl Default for Activity {
    fn default() -> Activity {
        Activity {
            last_used: Mono::default(),
            lagging_until: Mono::default(),
            rate: Rate::default(),
            chunk_bytes: CHUNK_MIN,
            linger: Linger::default(),
            flush_at: None,
        }
    }
}

/// The log's state with regard to retention.
#[derive(Default)]
pub(crate) struct Retention {
    pub(crate) holds: RetentionHolds,
    /// The base offset of the last segment that was reported for having a timestamp in the future.
    pub(crate) warned_segment: Option<i64>,
    pub(crate) obsolete: ObsoleteSegments,
}

/// Segments below the log start offset whose files have yet to be removed.
#[derive(Default)]
pub(crate) struct ObsoleteSegments {
    /// Oldest first, without those that a task is removing.
    pub(crate) segments: Vec<ObsoleteSegment>,
    /// While a task is removing segments: how many of their files it may recycle.
    pub(crate) removal_recycles: Option<usize>,
    /// The earliest time of the next attempt after a failure.
    pub(crate) retry_at: Mono,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct ObsoleteSegment {
    pub(crate) base: i64,
    /// The file's size if it [may be recycled](super::Segment::is_recyclable), otherwise 0.
    pub(crate) recyclable_bytes: u64,
}
