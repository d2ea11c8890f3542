//! What a shard asks of the tiering service, and the results. Every request gets exactly one result, in bounded time.

use crate::journal::{JournalRequest, Survey};
use crate::summary::{EpochStart, RetentionLimits, Summary};
use crate::task::{Reply, Task};
use records::batch::AbortedTransaction;
use std::ops::Range;
use std::sync::Arc;

/// An extent is closed before its batches would exceed this size, which needs no multipart upload.
pub const EXTENT_BYTES_MAX: usize = 32 << 20;

/// A block is closed before its batches would exceed this size. A larger batch is a block by itself.
pub const BLOCK_BYTES: usize = 1 << 20;

/// Spare capacity in [`NewExtent::batches`] that usually lets the service add the footer without moving the batches.
pub const EXTENT_SPARE_BYTES: usize = 64 << 10;

/// One shard's connection to the service.
pub trait Port {
    /// Starts a request. Its result carries the same `ticket`.
    fn submit(&mut self, ticket: u64, request: Request);

    /// The next result. The port wakes its shard when one arrives from another thread.
    fn poll(&mut self) -> Option<(u64, Result<Response, Failure>)>;

    /// When [`Port::poll`] must be called even without a wake-up, in the shard's monotonic milliseconds.
    fn next_deadline_ms(&self) -> Option<u64>;

    /// Names the brokers that must share the bucket, before the next request. A port that ignores them checks nothing.
    fn set_members(&mut self, _members: Members) {}

    /// Starts a task. Requests and tasks draw their tickets from one sequence. Only a cluster below `ringlog.version` 3
    /// can do with a port that ignores them.
    fn submit_task(&mut self, _ticket: u64, _task: Task) {}

    /// As [`Port::poll`], for tasks.
    fn poll_task(&mut self) -> Option<(u64, Result<Reply, Failure>)> {
        None
    }
}

/// A cluster's brokers, as one node knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    /// Of the metadata that lists them. The highest counts.
    pub version: i64,
    /// This node.
    pub node_id: i32,
    /// The registered brokers that have a bucket.
    pub brokers: Vec<i32>,
}

/// Names a topic in the bucket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemoteTopic {
    /// The cluster id, so that clusters and regions can share a bucket, or the [directory](crate::keys::fork_directory) of
    /// a later history.
    pub cluster_id: Arc<str>,
    /// The topic's name, for operators who browse the bucket.
    pub name: Arc<str>,
    /// The topic id, which tells a re-created topic from its predecessor.
    pub id: [u8; 16],
}

/// Names a partition in the bucket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RemotePartition {
    /// Its topic.
    pub topic: RemoteTopic,
    /// The partition index.
    pub index: i32,
}

/// A request to the service.
#[derive(Debug)]
pub enum Request {
    /// Checks access to the bucket, and that it honours conditional writes. Returns [`Response::Done`]. The service
    /// also does this by itself before its first write.
    Probe {
        /// The probe's object is stored under this cluster id.
        cluster_id: Arc<str>,
    },
    /// Writes the head of the cluster's backup. Only the active controller sends it, one at a time. Returns
    /// [`Response::RestorePoint`].
    RestorePoint {
        /// The cluster's id.
        cluster_id: Arc<str>,
        /// The controller.
        writer: crate::backup::Writer,
        /// What to write.
        operation: crate::backup::Operation,
    },
    /// Concerns one partition.
    Partition(RemotePartition, Operation),
    /// Concerns the backup journal.
    Journal(JournalRequest),
    /// Marks each manifest as deleted, so that no stale leader can continue it, and deletes all other objects. It can
    /// be repeated. Returns [`Response::Done`].
    DeleteTopic {
        /// The deleted topic.
        topic: RemoteTopic,
        /// How many partitions it had.
        partition_count: i32,
    },
}

/// The `log` of an [`Operation::Resume`] whose leader has emptied its log to copy it again. It ends below any manifest, so all of
/// that is set aside. With `0..0` the leader would adopt the manifest instead.
pub const DISCARDED_LOG: Range<i64> = -1..-1;

/// An operation on one partition. Only its leader sends those that have a `leader_epoch`.
#[derive(Debug)]
pub enum Operation {
    /// Reads the manifest from the bucket, never from a cache. Returns [`Response::Summary`].
    Describe,
    /// Prepares a leader's first write, or the first after a failure. It reads the manifest, and writes it only to set
    /// aside what diverges from the leader's log. Returns [`Response::Resumed`] at the tiered end.
    Resume {
        /// The leader's epoch.
        leader_epoch: i32,
        /// The offsets of the leader's whole log.
        log: Range<i64>,
        /// The leader epochs of that log, in order, as far as the leader knows them.
        epochs: Vec<EpochStart>,
    },
    /// Uploads an extent, and adds it to the manifest. Several may be in flight: they are added in the order of their
    /// submission. Returns [`Response::Summary`].
    Append {
        /// The leader's epoch.
        leader_epoch: i32,
        /// A log start offset that is durable on all in-sync replicas. The extent must begin at the tiered end, unless
        /// this offset has passed the tiered end; then it must cover this offset.
        log_start: i64,
        /// The time, in milliseconds since the Unix epoch.
        now_ms: i64,
        /// The records.
        extent: NewExtent,
    },
    /// Uploads an extent of a compacted log, and puts it in the place of the extents with its offsets. Returns
    /// [`Response::Summary`].
    Rewrite {
        /// The leader's epoch.
        leader_epoch: i32,
        /// The time, in milliseconds since the Unix epoch.
        now_ms: i64,
        /// It begins at the manifest's log start offset, or where the previous rewrite ended. So a tombstone never leaves the
        /// bucket before the records that it deletes. In a log without compaction, it may begin with any extent.
        extent: NewExtent,
    },
    /// Finds the log start offset that retention calls for, and changes nothing. Returns [`Response::LogStart`].
    PlanRetention(RetentionLimits),
    /// Raises the manifest's log start offset, and deletes the objects whose grace period has ended. Returns
    /// [`Response::Summary`].
    Trim {
        /// The leader's epoch.
        leader_epoch: i32,
        /// A log start offset that is durable on all in-sync replicas. `None` removes every extent, because tiering was
        /// disabled for the topic, and leaves the offsets `0..0`.
        log_start: Option<i64>,
        /// The time, in milliseconds since the Unix epoch.
        now_ms: i64,
        /// How long removed extents stay, for readers with an older manifest (`file.delete.delay.ms`).
        grace_ms: u64,
    },
    /// Finds where a follower can begin its local log: the first end of an extent at or above `at_least`, or the tiered
    /// end for `None`. It reads the manifest from the bucket. Returns [`Response::Resumed`].
    FindFollowerStart {
        /// The leader's local log start offset.
        at_least: Option<i64>,
    },
    /// Reads the block with the first batch that ends above `offset`. Returns [`Response::Block`].
    Read {
        /// The fetch offset.
        offset: i64,
        /// A cached manifest with a lower [`Summary::sequence`] is read again.
        min_sequence: u64,
    },
    /// Like one [`Operation::Read`] for each offset, but adjacent blocks of an extent share a request to the bucket.
    /// Returns [`Response::Blocks`].
    ReadRun {
        /// One offset in each block, in order.
        offsets: Vec<i64>,
        /// As in [`Operation::Read`].
        min_sequence: u64,
    },
    /// Finds the first batch that overlaps `offsets`, and has a record in them at or after `timestamp`. Returns
    /// [`Response::Batch`].
    FindTimestamp {
        /// Milliseconds since the Unix epoch.
        timestamp: i64,
        /// From the log start offset to the local log start offset.
        offsets: Range<i64>,
        /// As in [`Operation::Read`].
        min_sequence: u64,
    },
}

/// The contents of an extent that is to be uploaded.
#[derive(Debug)]
pub struct NewExtent {
    /// The offsets that it covers. Batches may leave gaps in them, and the first batch may begin below them.
    pub offsets: Range<i64>,
    /// Whole, unchanged batches, all of them committed and below the last stable offset.
    pub batches: Vec<u8>,
    /// Every aborted transaction that overlaps `offsets`.
    pub aborted: Vec<AbortedTransaction>,
    /// The producer snapshot at the end of `offsets`. Only the broker interprets it.
    pub producers: Vec<u8>,
}

/// The result of a successful request.
#[derive(Debug)]
pub enum Response {
    /// There is nothing to return.
    Done,
    /// What became of a backup's head.
    RestorePoint(crate::backup::Outcome),
    /// The manifest, after the operation.
    Summary(Summary),
    /// A point at which a log or its upload can continue.
    Resumed(Resumed),
    /// The end of the last expired extent, or the manifest's log start offset if none has expired.
    LogStart(i64),
    /// Verified batches.
    Block(Block),
    /// One block for each requested offset.
    Blocks(Vec<Block>),
    /// One verified batch, if any matches.
    Batch(Option<Vec<u8>>),
    /// The state of the backup journal.
    Survey(Survey),
    /// The journal's unneeded objects are deleted.
    Collected {
        /// How many streams it had.
        stream_count: usize,
    },
}

/// The state of a partition at the end of an extent.
#[derive(Debug)]
pub struct Resumed {
    /// The whole manifest's summary.
    pub summary: Summary,
    /// The end of the extent, or the tiered end if there is no extent.
    pub offset: i64,
    /// The producer snapshot at `offset`; empty if there is none.
    pub producers: Vec<u8>,
}

/// The unit in which extents are read and verified.
#[derive(Debug)]
pub struct Block {
    /// The fetch offsets that it serves. Consecutive blocks leave no gap, even where the log has one.
    pub offsets: Range<i64>,
    /// Whole batches. It is empty only if the log has no batch in `offsets`.
    pub batches: Vec<u8>,
    /// Every aborted transaction that overlaps `offsets`.
    pub aborted: Vec<AbortedTransaction>,
    /// The next blocks, as far as they are known without another request, for read-ahead.
    pub following: Vec<BlockHint>,
}

/// A block that can be read next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockHint {
    /// The offsets that it serves.
    pub offsets: Range<i64>,
    /// Its size.
    pub size_bytes: usize,
}

/// Why a request failed, after the service's own retries. None of these means that an offset is out of range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The bucket does not respond, or fails. A write may have taken effect.
    #[error("the bucket is unavailable: {0}")]
    Unavailable(String),
    /// The operator must act: wrong credentials, no such bucket, or a store that ignores conditional writes.
    #[error("{0}")]
    Refused(String),
    /// An object fails its checksum, has an unknown format, or is missing although the manifest lists it.
    #[error("{0}")]
    Corrupt(String),
    /// A later leader has written the manifest, or the topic is deleted.
    #[error("a later leader has written the manifest")]
    Fenced,
    /// The manifest does not end where the extent begins. The leader must resume.
    #[error("the manifest has changed")]
    Conflict,
    /// The current manifest does not cover the requested offset.
    #[error("the bucket has only offsets {} to {}", .0.start, .0.end)]
    NotCovered(Range<i64>),
}
