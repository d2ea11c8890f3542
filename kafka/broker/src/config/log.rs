//! The part of a topic's configuration that storage acts on.

pub use log_types::Durability;

/// The settings of a log that storage acts on; the rest of a topic's configuration stays with the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// A segment is rolled before it would grow past this many bytes.
    pub segment_bytes: u64,
    /// A segment is rolled once its first record is this old, in milliseconds.
    pub segment_ms: i64,
    /// Upper bound of the random part taken off `segment_ms`, in milliseconds.
    pub segment_jitter_ms: i64,
    /// Segments whose newest record is older are deleted; -1 keeps them.
    pub retention_ms: i64,
    /// The oldest segments are deleted while the log is larger; -1 keeps them.
    pub retention_bytes: i64,
    /// Whether retention deletes at all (`cleanup.policy` contains `delete`).
    pub delete_policy: bool,
    /// Whether of all records with one key only the newest is kept (`cleanup.policy` contains `compact`).
    pub compact_policy: bool,
    /// How long a tombstone stays after the pass that first met it, in milliseconds.
    pub delete_retention_ms: i64,
    /// What is younger is not compacted yet, in milliseconds.
    pub min_compaction_lag_ms: i64,
    /// What waits longer for its first pass is compacted whatever the ratio says, in milliseconds.
    pub max_compaction_lag_ms: i64,
    /// The part of a log that compaction has never seen and that makes a pass worth it, in millionths.
    pub min_cleanable_ppm: u32,
    /// Bytes between two index entries.
    pub index_interval_bytes: u32,
    /// A segment is rolled when one of Kafka's index files would be full with so many bytes.
    pub segment_index_bytes: u32,
    /// A segment has all of its space from its first batch on.
    pub preallocate: bool,
    /// Delay between taking a file out of service and removing it, in milliseconds.
    pub file_delete_delay_ms: u64,
    /// When an append counts as durable.
    pub durability: Durability,
}
