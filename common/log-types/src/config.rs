//! The part of a topic's configuration that storage applies.

/// When an append counts as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Once an fsync covers it, in its segment or in the journal.
    Fsync,
    /// Once it is written. An fsync follows within the interval.
    Interval {
        /// The longest time between a write and its fsync, in milliseconds.
        ms: u64,
    },
    /// Once it is in the page cache. It survives `kill -9`, but not a power loss.
    None,
}

/// The settings of a topic that apply to its logs. Names and meanings are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// A segment is rolled before it would exceed this size, which is at most 2^31 - 1.
    pub segment_bytes: u64,
    /// A segment is rolled when an appended batch is this much newer than its first one.
    pub segment_ms: i64,
    /// The upper bound of the random amount that is subtracted from `segment_ms`.
    pub segment_jitter_ms: i64,
    /// A segment is deleted once its newest record is this old; -1 means no limit.
    pub retention_ms: i64,
    /// The oldest segments are deleted while the log is larger than this; -1 means no limit.
    pub retention_bytes: i64,
    /// Whether `cleanup.policy` contains `delete`, which enables retention. DeleteRecords works either way.
    pub delete_policy: bool,
    /// Whether `cleanup.policy` contains `compact`.
    pub compact_policy: bool,
    /// How long a tombstone is kept after the first compaction pass over it.
    pub delete_retention_ms: i64,
    /// A segment is not compacted until its newest record is this old.
    pub min_compaction_lag_ms: i64,
    /// A log is compacted, whatever its dirty ratio, once a segment has been dirty for this long.
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`, in parts per million.
    pub min_cleanable_ppm: u32,
    /// The distance between two index entries.
    pub index_interval_bytes: u32,
    /// A segment is rolled when one of Kafka's index files would reach this size.
    pub segment_index_bytes: u32,
    /// When an append counts as durable.
    pub durability: Durability,
    /// The delay between removing a file from its log and deleting it.
    pub file_delete_delay_ms: u64,
    /// Allocates a whole segment at its first append, instead of in steps that follow the write rate. The unused space
    /// is released when the segment is sealed.
    pub preallocate: bool,
    /// Lets small batches become durable in the journal first. If false, the segment files hold every durable batch,
    /// even after a crash.
    pub may_journal: bool,
}

impl Default for LogConfig {
    /// Kafka 4.3's topic defaults, with fsync before each acknowledgement.
    fn default() -> LogConfig {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            retention_ms: 7 * 24 * 3_600_000,
            retention_bytes: -1,
            delete_policy: true,
            compact_policy: false,
            delete_retention_ms: 24 * 3_600_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_ppm: 500_000,
            index_interval_bytes: 4096,
            segment_index_bytes: 10 << 20,
            durability: Durability::Fsync,
            file_delete_delay_ms: 60_000,
            preallocate: false,
            may_journal: true,
        }
    }
}

impl LogConfig {
    /// The configuration of a recovered log until the metadata names its topic.
    ///
    /// Retention is off. If the log turns out to belong to a deleted topic, its files are removed without delay, like
    /// everything else that startup removes.
    pub fn unknown() -> LogConfig {
        LogConfig { delete_policy: false, file_delete_delay_ms: 0, ..LogConfig::default() }
    }
}
