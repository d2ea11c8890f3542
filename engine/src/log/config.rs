//! What a log is told: its name, its topic's settings, and the shard's bounds.

use crate::log::limits::{JOURNAL_BYTES_MAX, JOURNAL_BYTES_MIN, JOURNAL_UNIT};
use log_types::Offset;
use std::path::{Path, PathBuf};

pub use log_types::{Durability, LogConfig, LogId};

/// Where a log lies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LogName {
    /// `<data>/<topic>-<partition>`.
    pub dir: PathBuf,
}

impl LogName {
    /// The data folder that holds the log.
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
    /// The records are not yet copied to remote storage.
    Upload,
}

/// The offset from which each [`RetentionHold`] keeps a log's records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetentionHolds {
    replication: Offset,
    upload: Offset,
}

impl Default for RetentionHolds {
    fn default() -> RetentionHolds {
        RetentionHolds::NONE
    }
}

impl RetentionHolds {
    /// Keeps nothing.
    pub(crate) const NONE: RetentionHolds = RetentionHolds { replication: Offset::MAX, upload: Offset::MAX };

    pub(crate) fn set(&mut self, hold: RetentionHold, from: Offset) {
        match hold {
            RetentionHold::Replication => self.replication = from,
            RetentionHold::Upload => self.upload = from,
        }
    }

    /// Retention may delete only records below this offset.
    pub(crate) fn lowest(&self) -> Offset {
        self.replication.min(self.upload)
    }
}

/// Bounds of all logs of one shard. Those of the journal, the cleaner, the scrubber and moves apply to all sets together that share
/// their [`Devices`](crate::internal::Devices).
#[derive(Clone, Debug)]
pub struct LogLimits {
    /// Most memory of recent batches, in bytes; what is not yet written may exceed it. The read cache takes up to a quarter more.
    pub tail_cache_bytes: usize,
    /// Appended and not yet written, in bytes, before appends are refused as busy.
    pub unwritten_bytes_max: usize,
    /// Most bytes of one write.
    pub write_bytes_max: usize,
    /// Writes in flight a log.
    pub writes_in_flight_max: usize,
    /// Files kept open for reading.
    pub read_files_max: usize,
    /// A file and tail memory unused for this long are given back, in milliseconds.
    pub idle_ms: u64,
    /// Between two looks at retention (`log.retention.check.interval.ms`).
    pub retention_check_ms: u64,
    /// Between two durable-offset checkpoints while something changes, in milliseconds.
    pub checkpoint_ms: u64,
    /// Has no effect: segments are not zero-filled in advance.
    pub spares_max: usize,
    /// A log that writes fewer bytes per second does not recycle its deleted segments.
    pub spare_rate_min: u64,
    /// The size to which the journal of a log directory may grow, up to 256 MiB; 0 creates none.
    pub journal_bytes: u64,
    /// It is created after so many small commits.
    pub journal_flushes_min: u32,
    /// Flush what somebody waits for as part of its write, instead of all that was written together afterwards.
    pub synced_writes: bool,
    /// Reads for consumers that lag behind memory, in flight: producers' writes queue behind no more than these.
    pub catch_up_ops: usize,
    /// Background ops in flight: indexes, snapshots, checkpoints.
    pub background_ops: usize,
    /// No segment grows past this many bytes, whatever its topic allows.
    pub segment_bytes_max: u64,
    /// Between the beginnings of two passes in which everything that is stored is read again and verified
    /// (`log.scrub.interval.ms`); 0 never does.
    pub scrub_interval_ms: u64,
    /// How fast that may be, in bytes a second.
    pub scrub_bytes_per_s: u64,
    /// How fast logs are copied that are moved to another data folder, all together, in bytes a second.
    pub relocate_bytes_per_s: u64,
    /// Between two looks for a log to compact (`log.cleaner.backoff.ms`); `None` compacts none (`log.cleaner.enable`).
    pub clean_backoff_ms: Option<u64>,
    /// Memory for the keys of all passes, in bytes (`log.cleaner.dedupe.buffer.size`).
    pub clean_keys_bytes: usize,
    /// Bytes a second that passes may read and write together (`log.cleaner.io.max.bytes.per.second`).
    pub clean_bytes_per_s: u64,
}

impl LogLimits {
    /// The largest journal for `shards` sets with these limits; `None` where it would be too small. Recovery holds it in memory, so it is
    /// no larger than their write buffers.
    pub(crate) fn journal(&self, shards: usize) -> Option<u64> {
        let buffers = self.unwritten_bytes_max.saturating_mul(shards) as u64;
        let bytes = self.journal_bytes.min(buffers).min(JOURNAL_BYTES_MAX) / JOURNAL_UNIT * JOURNAL_UNIT;
        (bytes >= JOURNAL_BYTES_MIN).then_some(bytes)
    }

    /// A topic's settings within these bounds.
    pub(crate) fn bound(&self, config: LogConfig) -> LogConfig {
        LogConfig { segment_bytes: config.segment_bytes.min(self.segment_bytes_max), ..config }
    }
}

/// Of an engine on its own, as tests and benches have it. The node sets every bound that a setting names, from its key table.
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
