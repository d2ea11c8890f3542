//! The configuration of logs: their directories, retention holds, and the limits of a shard. A topic's settings are
//! [`LogConfig`].

use crate::log::limits::{JOURNAL_BYTES_MAX, JOURNAL_BYTES_MIN, JOURNAL_UNIT};
use log_types::Offset;
use std::path::{Path, PathBuf};

pub use log_types::{Durability, LogConfig, LogId};

/// The partition directory of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LogName {
    /// `<log directory>/<topic>-<partition>`.
    pub dir: PathBuf,
}

impl LogName {
    /// The log directory that contains it.
    pub fn data_dir(&self) -> &Path {
        self.dir.parent().unwrap_or(Path::new("."))
    }
}

/// A reason to keep records that retention would delete. Each reason has its own offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RetentionHold {
    /// Other replicas may still need the records.
    Replication,
    /// The records are not yet copied to remote storage. While this hold is set, retention is local retention: it rolls
    /// an expired active segment so that it can be uploaded, and a timestamp in the future does not keep a sealed
    /// segment from expiring. On a nearly full volume, the sealed segments below it are deleted early.
    Upload,
    /// A backup has yet to copy the records.
    Backup,
}

/// The offset from which each [`RetentionHold`] keeps a log's records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetentionHolds {
    replication: Offset,
    upload: Offset,
    backup: Offset,
}

impl Default for RetentionHolds {
    fn default() -> RetentionHolds {
        RetentionHolds::NONE
    }
}

impl RetentionHolds {
    /// Keeps nothing.
    pub(crate) const NONE: RetentionHolds =
        RetentionHolds { replication: Offset::MAX, upload: Offset::MAX, backup: Offset::MAX };

    pub(crate) fn set(&mut self, hold: RetentionHold, from: Offset) {
        match hold {
            RetentionHold::Replication => self.replication = from,
            RetentionHold::Upload => self.upload = from,
            RetentionHold::Backup => self.backup = from,
        }
    }

    /// Whether the log's older records may be in remote storage.
    pub(crate) fn is_tiered(&self) -> bool {
        self.upload != Offset::MAX
    }

    pub(crate) fn replication(&self) -> Offset {
        self.replication
    }

    /// Retention may delete only records below this offset.
    pub(crate) fn lowest(&self) -> Offset {
        self.replication.min(self.upload).min(self.backup)
    }
}

/// Limits for all logs of one shard. Those of the journal, the cleaner, the scrubber and moves are totals for all
/// shards that share their [`Devices`](crate::internal::Devices).
#[derive(Clone, Debug)]
pub struct LogLimits {
    /// The memory for recently appended batches. Unwritten batches may exceed it, and the read cache has up to a
    /// quarter more of its own.
    pub tail_cache_bytes: usize,
    /// With this many bytes appended but not yet written, appends fail with
    /// [`AppendError::Busy`](crate::internal::AppendError::Busy).
    pub unwritten_bytes_max: usize,
    /// The maximum size of one write.
    pub write_bytes_max: usize,
    /// The maximum number of writes in flight per log.
    pub writes_in_flight_max: usize,
    /// The maximum number of files that are kept open for reading.
    pub read_files_max: usize,
    /// A log that is idle for this long closes its file and releases its tail cache.
    pub idle_ms: u64,
    /// `log.retention.check.interval.ms`.
    pub retention_check_ms: u64,
    /// The interval between checkpoints of the durable offsets, while they change.
    pub checkpoint_ms: u64,
    /// Has no effect: segments are not zero-filled in advance.
    pub spares_max: usize,
    /// A log that writes fewer bytes per second does not recycle its deleted segments.
    pub spare_rate_min: u64,
    /// The size to which the journal of a log directory may grow, up to 256 MiB; 0 creates none.
    pub journal_bytes: u64,
    /// The journal is created after this many small group commits.
    pub journal_flushes_min: u32,
    /// Flushes batches that await acknowledgement as part of their write, instead of with a separate fsync after it.
    pub synced_writes: bool,
    /// The maximum number of disk reads in flight for lagging consumers. A producer's write queues behind no more than
    /// these.
    pub catch_up_ops: usize,
    /// The maximum number of background operations in flight, for indexes, snapshots and checkpoints.
    pub background_ops: usize,
    /// The upper bound of every topic's `segment.bytes`.
    pub segment_bytes_max: u64,
    /// The interval between the starts of two scrub passes, which read and verify all stored data
    /// (`log.scrub.interval.ms`). 0 disables scrubbing.
    pub scrub_interval_ms: u64,
    /// The maximum read rate of the scrubber.
    pub scrub_bytes_per_s: u64,
    /// The maximum total rate of moves between log directories.
    pub relocate_bytes_per_s: u64,
    /// `log.cleaner.backoff.ms`, or `None` if `log.cleaner.enable` is false.
    pub clean_backoff_ms: Option<u64>,
    /// The memory for the offset maps of all compaction passes (`log.cleaner.dedupe.buffer.size`).
    pub clean_keys_bytes: usize,
    /// The maximum total of compaction's read and write rates (`log.cleaner.io.max.bytes.per.second`).
    pub clean_bytes_per_s: u64,
}

impl LogLimits {
    /// The maximum size of a journal that `shards` shards share, or `None` if it would be too small to use. Recovery
    /// holds the journal in memory, so it is no larger than the sum of their limits on unwritten bytes.
    pub(crate) fn journal(&self, shards: usize) -> Option<u64> {
        let buffers = self.unwritten_bytes_max.saturating_mul(shards) as u64;
        let bytes = self.journal_bytes.min(buffers).min(JOURNAL_BYTES_MAX) / JOURNAL_UNIT * JOURNAL_UNIT;
        (bytes >= JOURNAL_BYTES_MIN).then_some(bytes)
    }

    /// Caps a topic's configuration at these limits.
    pub(crate) fn bound(&self, config: LogConfig) -> LogConfig {
        LogConfig { segment_bytes: config.segment_bytes.min(self.segment_bytes_max), ..config }
    }
}

/// The limits of a standalone engine, as in tests and benchmarks. The node overrides every limit that has a broker
/// setting.
impl Default for LogLimits {
    fn default() -> LogLimits {
        LogLimits {
            tail_cache_bytes: 64 << 20,
            unwritten_bytes_max: 64 << 20,
            write_bytes_max: 4 << 20,
            writes_in_flight_max: 4,
            read_files_max: 256,
            idle_ms: 10_000,
            retention_check_ms: 300_000,
            checkpoint_ms: 5_000,
            spares_max: 2,
            spare_rate_min: 8 << 20,
            journal_bytes: 64 << 20,
            journal_flushes_min: 200,
            synced_writes: true,
            catch_up_ops: 2,
            background_ops: 2,
            segment_bytes_max: super::limits::SEGMENT_BYTES_MAX,
            scrub_interval_ms: 7 * 24 * 3_600_000,
            scrub_bytes_per_s: 16 << 20,
            relocate_bytes_per_s: u64::MAX,
            clean_backoff_ms: Some(15_000),
            clean_keys_bytes: 128 << 20,
            clean_bytes_per_s: u64::MAX,
        }
    }
}
