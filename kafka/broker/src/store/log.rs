//! The storage operations on a partition's log: roughly those of Kafka's `UnifiedLog` and `LogCleaner`.

use super::dirs::DirChoice;
use super::interface::{Chunk, Direct};
use crate::config::CleanerSettings;
use log_types::{
    Append, AppendError, BatchMetadata, CompactionTerms, FollowerAppendError, LogBounds, LogConfig, LogId, ReadRange,
    SegmentInfo, Shortage,
};
use protocol::batch::BatchView;

/// The logs of one shard.
pub trait LogStorage<Route = Direct> {
    /// The buffers that reads return.
    type Chunk: Chunk;

    // Lifecycle

    /// Creates an empty log. Its directory and first segment appear with the first write.
    ///
    /// If a checkpoint shows that an earlier run acknowledged records of this partition and its directory is gone, the
    /// log is unwritable instead, unless [`forget_lost_log`](Self::forget_lost_log) was called.
    fn create(&mut self, log: &NewLog) -> LogId;

    /// Accepts that the log which an earlier run had for this partition is gone, so that it can be created empty.
    fn forget_lost_log(&mut self, log: &NewLog);

    /// Drops what earlier runs recorded about logs that are not open. Called once all logs of the first metadata image
    /// are open.
    fn forget_absent_logs(&mut self);

    /// Applies a changed topic configuration.
    fn set_config(&mut self, log: LogId, config: &LogConfig);

    /// Declares that other nodes may have replicas of the log, so that damage is repaired from them instead of making
    /// it unwritable.
    fn mark_replicated(&mut self, log: LogId);

    /// Closes the log and deletes its files in the background. [`StorageEvent::DirRenamed`](super::StorageEvent::DirRenamed) follows.
    fn delete(&mut self, log: LogId);

    /// Whether the log rejects appends after an I/O error or corruption.
    fn is_unwritable(&self, log: LogId) -> bool;

    // Appends

    /// Appends a batch in memory, as the leader. [`StorageEvent::Durable`](super::StorageEvent::Durable) follows.
    fn append(&mut self, log: LogId, batch: Append<'_>) -> Result<(), AppendError>;

    /// Like [`append`](Self::append), for a batch that fills `records`.
    ///
    /// Storage may take over the buffer instead of copying it, and then leaves `records` empty. After an error it is
    /// unchanged.
    fn append_chunk(&mut self, log: LogId, records: &mut Self::Chunk, batch: BatchMetadata) -> Result<(), AppendError>;

    /// Appends a fetched batch with the offsets and leader epoch that it has. It must start at or above the log end
    /// offset.
    fn append_as_follower(&mut self, log: LogId, batch: &BatchView<'_>) -> Result<(), FollowerAppendError>;

    /// Stores a producer state snapshot that covers the offsets below `upto`. Recovery returns the newest usable one.
    fn write_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>);

    // Reads

    /// Reads batches if they are in memory.
    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<Self::Chunk>;

    /// The log's start, local start, durable end and end.
    fn offsets(&self, log: LogId) -> LogBounds;

    /// The largest leader epoch up to `epoch` and its end offset, as in OffsetForLeaderEpoch. `None` if the log has no
    /// such epoch.
    fn end_offset_for_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)>;

    /// The largest timestamp in the log, and an offset in the batch that has it.
    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)>;

    /// The base offset and largest timestamp of each segment, oldest first.
    fn segment_timestamps(&self, log: LogId) -> Vec<(i64, i64)>;

    /// The size of the log on disk.
    fn size_bytes(&self, log: LogId) -> u64;

    /// Wraps records that were converted for a client. They count in [`converted_bytes`](Self::converted_bytes) until
    /// the last reference is dropped.
    fn track_converted(&mut self, bytes: Vec<u8>) -> Self::Chunk;

    /// The size of all converted records that are still referenced.
    fn converted_bytes(&self) -> usize;

    // Truncation

    /// Truncates the log to where it diverges from a leader on which `epoch` ends at `end`. Neither may be negative.
    /// [`StorageEvent::Truncated`](super::StorageEvent::Truncated) follows.
    fn truncate_by_epoch(&mut self, log: LogId, epoch: i32, end: i64) -> Result<(), AppendError>;

    /// Removes all batches and restarts the log at `offset`, which may not be negative.
    /// [`StorageEvent::Truncated`](super::StorageEvent::Truncated) follows.
    fn truncate_fully_and_start_at(&mut self, log: LogId, offset: i64) -> Result<(), AppendError>;

    // Retention

    /// Raises the log start offset, as DeleteRecords does. A lower offset has no effect.
    fn advance_log_start(&mut self, log: LogId, offset: i64);

    /// The log start offset that a crash would restore, or `None` once the current one is checkpointed.
    ///
    /// The host calls [`Broker::handle_checkpointed_start`](crate::Broker::handle_checkpointed_start) when the result
    /// changes through a checkpoint.
    fn checkpointed_log_start(&self, log: LogId) -> Option<i64>;

    /// Keeps retention from deleting the records at and above `offset`, which replication still needs.
    fn set_replication_hold(&mut self, log: LogId, offset: i64);

    // Tiered storage

    /// Keeps retention from deleting the records at and above `offset`, which the backup still needs.
    fn set_backup_hold(&mut self, log: LogId, offset: Option<i64>);

    /// With an offset, the log's retention is local retention, and deletes nothing at or above it.
    /// [`StorageEvent::UploadHoldReached`](super::StorageEvent::UploadHoldReached) reports when only that keeps a
    /// segment. A log opens without a hold.
    fn set_upload_hold(&mut self, log: LogId, offset: Option<i64>);

    /// Atomically replaces the log's remote state, which survives truncations and moves. Empty `bytes` delete it.
    /// [`StorageEvent::RemoteStateDurable`](super::StorageEvent::RemoteStateDurable) follows the latest call.
    fn write_remote_state(&mut self, log: LogId, bytes: Vec<u8>);

    /// The log's durable remote state, unless it has none or recovery found it corrupt.
    fn remote_state(&self, log: LogId) -> Option<&[u8]>;

    /// Describes each segment, oldest first.
    fn describe_segments(&self, log: LogId) -> Vec<SegmentInfo>;

    /// The leader epochs of the local log, with their start offsets, in order.
    fn leader_epochs(&self, log: LogId) -> Vec<(i32, i64)>;

    // Compaction

    /// Starts a compaction pass in the background, in response to
    /// [`StorageEvent::CompactionDue`](super::StorageEvent::CompactionDue).
    fn compact(&mut self, log: LogId, terms: CompactionTerms);

    /// The first offset that was never compacted. It rises once a pass is durable.
    fn first_dirty_offset(&self, log: LogId) -> i64;

    /// Sets the lowest first dirty offset of the other replicas. The next pass keeps tombstones and markers from there
    /// on.
    fn set_peers_first_dirty_offset(&mut self, log: LogId, offset: i64);

    /// While `keep` is true, compaction keeps tombstones and markers beyond `delete.retention.ms`.
    fn set_keep_tombstones(&mut self, log: LogId, keep: bool);

    /// Applies the dynamic `log.cleaner.*` settings. Those that are not set return to their values at startup.
    fn set_cleaner_settings(&mut self, settings: &CleanerSettings);
}

/// Describes a log to create.
#[derive(Clone, Debug)]
pub struct NewLog {
    /// The topic's name. The log's directory is `<topic>-<partition>`.
    pub topic: String,
    /// The topic id, which ties the files to this incarnation of the topic.
    pub topic_id: [u8; 16],
    /// The partition index.
    pub partition: i32,
    /// The topic's configuration.
    pub config: LogConfig,
    /// The log directory to create it in.
    pub dir: DirChoice,
}

/// The result of a read from memory.
#[derive(Clone, Debug)]
pub enum StoreRead<C> {
    /// Whole batches. The first contains the fetch offset.
    Bytes(Vec<C>),
    /// The batches are not in memory. Read them with [`Effect::ReadDisk`](crate::internal::Effect::ReadDisk).
    Disk,
    /// There is no batch between the fetch offset and the range's upper bound.
    End,
    /// The fetch offset is below the log start offset or above the log end offset.
    OutOfRange,
}

/// Why reading from disk failed.
///
/// This is not the engine's `ReadError`, which describes one attempt on one file: the host plans a stale read again, and reports
/// only the final result here. The broker also uses it for batches that it finds invalid itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadFault {
    /// The bytes do not match their checksum. The text names the file, position and offsets.
    Corrupt(String),
    /// The device or file system returned an error.
    Io(String),
    /// Retention, a truncation or the deletion of the log has removed the records since the read was requested.
    OffsetOutOfRange,
}

/// The message for producers and operators. The error's own is worded for a program that embeds the engine.
pub(crate) fn append_error_message(error: AppendError) -> &'static str {
    match error {
        AppendError::Unwritable | AppendError::Deleted => "the replica is offline; the broker's log has the cause",
        AppendError::Exhausted(Shortage::DiskSpace) => "the disk is full",
        AppendError::Exhausted(Shortage::FileDescriptors) => "the broker has too many open files",
        AppendError::Exhausted(Shortage::Memory) => "the broker's system is short of memory",
        AppendError::Busy => "the memory budget is exhausted",
    }
}
