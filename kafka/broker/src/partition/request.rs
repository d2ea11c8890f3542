//! The per-partition requests and responses that API handlers exchange with the shard that owns a partition.
//!
//! A handler splits a Kafka request into one [`PartitionRequest`] per partition. Each gets the [`PartitionResponse`]
//! variant of the same name, addressed by a [`ReplyTo`].

use super::producers::ActiveProducer;
use super::{PartitionKey, RelayedBatch};
use crate::io::{LeaderEpoch, ShardId};
use crate::log_dirs::DirId;
use crate::replication::repair::REPAIRING_REPLICA;
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::batch::{AbortedTransaction, Marker};
use protocol::internal::fetch::{FetchOffsets, OffsetFields};
use protocol::messages::fetch::PartitionData;
use std::sync::Arc;
use tiering::relay::Location;

pub(crate) use crate::replication::leader::ReplicaFetch;

/// The address of one partition's response within a pending request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReplyTo {
    /// The shard that holds the pending request.
    pub(crate) shard: ShardId,
    /// Identifies the pending request on that shard.
    pub(crate) request_id: u64,
    /// The position of the partition in the request.
    pub(crate) slot: u32,
}

/// A request with its [`ReplyTo::slot`] and its target partition.
pub(crate) type RoutedRequest<C> = (u32, PartitionKey, PartitionRequest<C>);

/// A response with its address.
pub(crate) type RoutedResponse<C> = (ReplyTo, PartitionResponse<C>);

/// The part of a Kafka request that concerns one partition.
#[derive(Clone, Debug)]
pub(crate) enum PartitionRequest<C> {
    Produce(ProduceParams<C>),
    /// The second field is the time of the coordinator's decision in milliseconds, if known. It becomes a commit marker's timestamp.
    WriteTxnMarker(TxnMarkerParams, Option<i64>),
    Fetch(FetchParams),
    /// A follower's one-way acknowledgement, in the form of a fetch for no records. It has no response.
    Acknowledge(FetchParams),
    ListOffsets(ListOffsetsParams),
    /// ListOffsets version 0, which returns the base offsets of segments.
    ListSegments {
        /// Milliseconds, or one of the sentinels -1 and -2.
        timestamp: i64,
        count_max: usize,
    },
    DeleteRecords {
        /// The new log start offset; -1 stands for the high watermark.
        offset: i64,
    },
    OffsetForLeaderEpoch {
        /// The client's current leader epoch; -1 skips the check.
        current_epoch: i32,
        /// The epoch whose end offset is requested.
        epoch: i32,
    },
    DescribeProducers,
    AlterReplicaLogDir(DirId),
}

/// The result of the [`PartitionRequest`] of the same name.
#[derive(Clone, Debug)]
pub(crate) enum PartitionResponse<C> {
    Produce(Result<ProduceResult, ProduceError>),
    /// `Ok` once the marker is committed.
    WriteTxnMarker(Result<(), ErrorCode>),
    /// A delayed fetch gets a newer result whenever the partition has more to read.
    Fetch(FetchResult<C>),
    ListOffsets(Result<TimestampAndOffset, ErrorCode>),
    /// Offsets, newest first.
    ListSegments(Result<Vec<i64>, ErrorCode>),
    /// The low watermark.
    DeleteRecords(Result<i64, ErrorCode>),
    /// The epoch and its end offset, both -1 if unknown.
    OffsetForLeaderEpoch(Result<(i32, i64), ErrorCode>),
    DescribeProducers(Result<Vec<ActiveProducer>, ErrorCode>),
    /// `Ok` once the move has started.
    AlterReplicaLogDir(Result<(), ErrorCode>),
}

/// One partition of a Produce request.
#[derive(Clone, Debug)]
pub(crate) struct ProduceParams<C> {
    /// The record set. It shares the memory of the request frame.
    pub(crate) records: C,
    pub(crate) acks: Acks,
    /// True from Produce version 7 on.
    pub(crate) zstd_allowed: bool,
    /// Up to Produce version 2, the records may be a legacy message set, which is up-converted before validation.
    pub(crate) may_be_message_set: bool,
    /// Present if the request has a transactional id.
    pub(crate) txn_verification: Option<TxnVerification>,
    /// The log end offset that the writer expects: set by `ringlog mirror`, `ringlog restore` and the schema registry.
    pub(crate) expected_end_offset: Option<i64>,
    /// Where the bucket has the bytes of `records` that follow the batch's header.
    pub(crate) location: Option<Box<Location>>,
}

/// The check that a partition belongs to its producer's transaction, made before the transaction's first batch is appended (KIP-890).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TxnVerification {
    pub(crate) transactional_id: Arc<str>,
    /// With transaction version 2 the broker adds the partition to the transaction. Otherwise it verifies that the client has.
    pub(crate) adds_partition: bool,
    /// The coordinator has confirmed it, or verification is disabled.
    pub(crate) is_verified: bool,
}

/// An AddPartitionsToTxn call that a partition leader needs to make to a transaction coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VerificationRequest {
    pub(crate) key: PartitionKey,
    /// Matches the coordinator's response to the batches that wait for it.
    pub(crate) token: u64,
    pub(crate) producer_id: i64,
    /// The producer epoch.
    pub(crate) epoch: i16,
    pub(crate) txn_verification: TxnVerification,
}

/// One partition of a WriteTxnMarkers request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnMarkerParams {
    /// The producer whose transaction ends.
    pub producer_id: i64,
    /// The producer epoch from this marker on.
    pub epoch: i16,
    /// Commit or abort, and the coordinator epoch.
    pub marker: Marker,
    /// `epoch` is above the transaction's epoch (KIP-890), so that a retried marker cannot end the next transaction.
    pub bumps_epoch: bool,
    /// Enables coordinator epoch fencing: the marker is rejected if the partition has seen a higher coordinator epoch
    /// for this producer. A single-node cluster turns it off for its own markers, because it has no newer coordinator,
    /// whatever epochs another broker has left in the log.
    pub checks_coordinator_epoch: bool,
}

/// A Produce request's `acks`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0`.
    None,
    /// `acks=1`: the batch is durable on the leader.
    Leader,
    /// `acks=all`: the batch is durable on every in-sync replica.
    All,
}

/// A successful append. For a duplicate batch, it describes the original append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceResult {
    /// The offset of the first record.
    pub base_offset: i64,
    /// The log append time if the topic uses it, otherwise -1.
    pub append_time_ms: i64,
    /// The log start offset.
    pub log_start: i64,
}

/// A failed append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProduceError {
    /// The error code.
    pub code: ErrorCode,
    /// The error message.
    pub message: Option<String>,
    /// The batch index and error message of each invalid record (KIP-467).
    pub records: Vec<(i32, String)>,
}

impl ProduceError {
    #[cold]
    pub(crate) fn new(code: ErrorCode, message: String) -> Self {
        ProduceError { code, message: Some(message), records: Vec::new() }
    }
}

impl From<ErrorCode> for ProduceError {
    fn from(code: ErrorCode) -> Self {
        ProduceError { code, message: None, records: Vec::new() }
    }
}

/// One partition of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchParams {
    /// The fetch offset.
    pub(crate) offset: i64,
    /// The request's `partition_max_bytes`.
    pub(crate) bytes_max: usize,
    /// The share of the request's `max_bytes` for all of its partitions on this shard. Each of them carries the same value.
    pub(crate) shard_bytes_max: usize,
    /// -1 skips the check.
    pub(crate) current_leader_epoch: i32,
    /// -1 skips the check for divergence.
    pub(crate) last_fetched_epoch: i32,
    /// The fetch is delayed if its partitions on this shard have fewer bytes in total. With 0 it is never delayed.
    pub(crate) bytes_min: usize,
    /// Return the first batch whatever its size, even if earlier partitions have returned records. Before Fetch version 3 a response
    /// has no total limit.
    pub(crate) min_one_batch: bool,
    /// The isolation level is `read_committed`.
    pub(crate) read_committed: bool,
    pub(crate) client: FetchClient,
    pub(crate) download_wait: DownloadWait,
}

/// Whether a fetch's result waits for records that must first be downloaded from the bucket, whatever its other partitions have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum DownloadWait {
    /// For readers that return at once, and so find the records in the cache.
    #[default]
    Never,
    /// Only if an earlier download of these records was dropped unread.
    IfRepeated,
    /// Otherwise too, for up to `remote.fetch.max.wait.ms`.
    Always,
}

impl FetchParams {
    pub(super) fn is_from_follower(&self) -> bool {
        matches!(self.client, FetchClient::Follower(_))
    }

    /// Whether the records count against `leader.replication.throttled.rate`.
    pub(super) fn is_throttled(&self) -> bool {
        matches!(self.client, FetchClient::Follower(fetch) if fetch.is_throttled)
    }

    /// Whether another replica sends it to [repair](super::repair) its log.
    pub(super) fn is_for_repair(&self) -> bool {
        matches!(self.client, FetchClient::Follower(fetch) if fetch.id == REPAIRING_REPLICA)
    }
}

/// The kind of client that fetches, which decides the replicas that may serve it and how far it may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchClient {
    /// A consumer that only the leader may serve.
    LeaderOnlyConsumer,
    /// A consumer that may also fetch from a follower (KIP-392).
    Consumer {
        /// An in-sync follower in the consumer's rack, to which the leader redirects it.
        preferred_replica: Option<i32>,
    },
    Follower(ReplicaFetch),
}

/// One partition of a Fetch response. With an error, it has no offsets, except for the log start offset in a
/// follower's OFFSET_OUT_OF_RANGE for lost segments (`repair/missing_start.rs`), and in the result of a repair fetch
/// (`fetch/for_repair.rs`).
#[derive(Clone, Debug)]
pub(crate) struct FetchResult<C> {
    pub(crate) code: ErrorCode,
    pub(crate) offsets: FetchOffsets,
    pub(crate) log_start: i64,
    /// The client's log diverges from this one: the last epoch that they may share, and its end offset here.
    pub(crate) diverging_epoch: Option<(i32, i64)>,
    /// For `read_committed`: the aborted transactions that overlap the returned records.
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// The records may predate this process, so they may include lz4 batches that [need recompression](super::legacy::recompress).
    pub(crate) may_need_recompression: bool,
    pub(crate) hint: FetchHint,
    /// The client needs this result now, even without records: it has a newer high watermark for a follower, or a
    /// preferred read replica for a consumer. Records from remote storage are urgent too.
    pub(crate) is_urgent: bool,
    /// Whole record batches.
    pub(crate) chunks: Vec<C>,
    /// For a follower: the batches that it could download instead, in order. Not all need be among `chunks`.
    pub(crate) relayed: Box<[RelayedBatch]>,
}

impl<C> FetchResult<C> {
    /// Whether this result completes a delayed fetch, however few bytes the fetch has.
    pub(crate) fn ends_wait(&self) -> bool {
        self.code != ErrorCode::None || self.diverging_epoch.is_some() || self.is_urgent
    }

    /// Marks the empty result of a read whose segment local retention has deleted.
    pub(super) fn mark_moved_to_remote_tier(&mut self, params: &FetchParams) {
        if !params.is_from_follower() {
            self.hint = FetchHint::AwaitsRemoteRead;
        }
    }
}

impl<C: Chunk> FetchResult<C> {
    /// A result with this error code, and without offsets or records.
    pub(crate) fn failed(code: ErrorCode) -> Self {
        FetchResult {
            code,
            offsets: FetchOffsets::None,
            log_start: -1,
            diverging_epoch: None,
            aborted: Vec::new(),
            may_need_recompression: false,
            hint: FetchHint::None,
            is_urgent: false,
            chunks: Vec::new(),
            relayed: Box::default(),
        }
    }

    /// The size of the records.
    pub(crate) fn size_bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.len()).sum()
    }
}

/// What a fetch result returns to the client besides offsets and records. On the wire, a value is in the field `PreferredReadReplica`,
/// for which Kafka's followers have no use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchHint {
    None,
    /// For a consumer: the broker that it should fetch from instead (KIP-392).
    PreferredReplica(i32),
    /// For a replica: the leader epoch in which unreadable batches were last dropped from this log (`repair/salvage.rs`).
    DataLossEpoch(LeaderEpoch),
    /// For the broker's own readers: the records are in remote storage, and a later read will return them.
    AwaitsRemoteRead,
}

impl FetchHint {
    /// The value of `PreferredReadReplica`, if the hint sets one.
    pub(crate) fn encode(self) -> Option<i32> {
        match self {
            FetchHint::None | FetchHint::AwaitsRemoteRead => None,
            FetchHint::PreferredReplica(value) | FetchHint::DataLossEpoch(LeaderEpoch(value)) => Some(value),
        }
    }

    /// The data loss epoch in the response to a replica's fetch. Kafka and older releases send none.
    pub(crate) fn decode_data_loss_epoch(response: &PartitionData<'_>) -> Option<LeaderEpoch> {
        (response.preferred_read_replica >= 0).then_some(LeaderEpoch(response.preferred_read_replica))
    }
}

/// The offsets that a client was last sent for a partition, as encoded. An incremental fetch response includes the
/// partition when they change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentOffsets {
    pub(crate) high_watermark: i64,
    pub(crate) last_stable_offset: i64,
    pub(crate) log_start: i64,
}

impl SentOffsets {
    pub(crate) fn of<C>(result: &FetchResult<C>) -> SentOffsets {
        let OffsetFields { high_watermark, last_stable_offset } = result.offsets.encode();
        SentOffsets { high_watermark, last_stable_offset, log_start: result.log_start }
    }

    /// A result that repeats these offsets, without records.
    pub(crate) fn to_result<C: Chunk>(self) -> FetchResult<C> {
        let SentOffsets { high_watermark, last_stable_offset, log_start } = self;
        let offsets = FetchOffsets::Encoded(OffsetFields { high_watermark, last_stable_offset });
        FetchResult { offsets, log_start, ..FetchResult::failed(ErrorCode::None) }
    }
}

/// One partition of a ListOffsets request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListOffsetsParams {
    /// Milliseconds, or one of Kafka's negative sentinels.
    pub timestamp: i64,
    /// The client's current leader epoch; -1 skips the check.
    pub current_epoch: i32,
    /// -1 for a consumer, -2 for a debugging tool that may query any replica, or a follower's broker id.
    pub replica_id: i32,
    /// The search ends at the last stable offset.
    pub read_committed: bool,
}

/// One partition of a ListOffsets response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// The record's timestamp, or -1 for a sentinel that names an offset.
    pub timestamp: i64,
    /// The record's offset.
    pub offset: i64,
    /// The record's leader epoch.
    pub epoch: i32,
}

impl TimestampAndOffset {
    /// No record matches.
    pub const NONE: TimestampAndOffset = TimestampAndOffset { timestamp: -1, offset: -1, epoch: -1 };
}
