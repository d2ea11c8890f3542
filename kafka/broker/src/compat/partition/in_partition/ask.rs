//! The per-partition requests and responses in a [`Message`](crate::Message).

pub use crate::partition::request::{
    Acks, ListOffsetsParams as ListAsk, ProduceError as Failure, ProduceResult as Produced,
    TimestampAndOffset as Listed,
};

use crate::io::{PartitionKey, ShardId};
use crate::log_dirs::DirId;
use crate::partition::producers::ActiveProducer;
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::batch::{AbortedTransaction, Marker};
use std::sync::Arc;

/// The state of a follower, as one of its fetches reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaFetch {
    /// The follower's broker id.
    pub id: i32,
    /// The follower's broker epoch, or -1.
    pub broker_epoch: i64,
    /// The partition epoch that the follower knew, or -1. In a later epoch its log may have been replaced by an empty one.
    pub partition_epoch: i32,
    /// The follower's durable offset, which is its acknowledgement.
    pub flushed: i64,
    /// The follower's log start offset.
    pub log_start: i64,
    /// The high watermark that the follower knows. The fetch completes at once if the leader's is higher.
    pub high_watermark: i64,
    /// The metadata allows the follower to join the ISR.
    pub may_join: bool,
    /// The records sent to the follower count against `leader.replication.throttled.rate`.
    pub is_throttled: bool,
}

/// The address of one partition's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartTicket {
    /// The shard that holds the pending request.
    pub shard: ShardId,
    /// Identifies the pending request on that shard.
    pub gather: u64,
    /// The position of the partition in the request.
    pub slot: u32,
}

/// A request with its slot and its target partition.
pub type AskPart<C> = (u32, PartitionKey, Ask<C>);

/// A response with its address.
pub type TellPart<C> = (PartTicket, Tell<C>);

/// A request to one partition.
#[derive(Clone, Debug)]
pub enum Ask<C> {
    /// Produce.
    Produce(ProduceAsk<C>),
    /// WriteTxnMarkers.
    Mark(MarkAsk),
    /// WriteTxnMarkers, with the time of the decision in milliseconds.
    MarkDecided(MarkAsk, i64),
    /// Fetch.
    Fetch(FetchAsk),
    /// ListOffsets.
    ListOffset(ListAsk),
    /// ListOffsets version 0.
    ListSegments {
        /// Milliseconds, or one of the sentinels -1 and -2.
        timestamp: i64,
        /// The maximum number of offsets.
        count_max: usize,
    },
    /// DeleteRecords.
    DeleteRecords {
        /// The new log start offset; -1 stands for the high watermark.
        offset: i64,
    },
    /// OffsetForLeaderEpoch.
    EpochEnd {
        /// The client's current leader epoch, or -1.
        current_epoch: i32,
        /// The epoch whose end offset is requested.
        epoch: i32,
    },
    /// DescribeProducers.
    Producers,
    /// AlterReplicaLogDirs.
    Move(DirId),
}

/// The response of one partition.
#[derive(Clone, Debug)]
pub enum Tell<C> {
    /// To [`Ask::Produce`].
    Produced(Result<Produced, Failure>),
    /// To [`Ask::Mark`].
    Marked(Result<(), ErrorCode>),
    /// To [`Ask::Fetch`].
    Fetched(Fetched<C>),
    /// To [`Ask::ListOffset`].
    Listed(Result<Listed, ErrorCode>),
    /// To [`Ask::ListSegments`].
    Segments(Result<Vec<i64>, ErrorCode>),
    /// To [`Ask::DeleteRecords`].
    Deleted(Result<i64, ErrorCode>),
    /// To [`Ask::EpochEnd`].
    EpochEnded(Result<(i32, i64), ErrorCode>),
    /// To [`Ask::Producers`].
    Producers(Result<Vec<ActiveProducer>, ErrorCode>),
    /// To [`Ask::Move`].
    Moving(Result<(), ErrorCode>),
}

/// One partition of a Produce request.
#[derive(Clone, Debug)]
pub struct ProduceAsk<C> {
    /// The record set.
    pub records: C,
    /// The request's `acks`.
    pub acks: Acks,
    /// True from Produce version 7 on.
    pub zstd_allowed: bool,
    /// The records may be a legacy message set.
    pub message_set: bool,
    /// Present if the request has a transactional id.
    pub enlisting: Option<Enlisting>,
    /// The log end offset that `ringlog mirror` expects.
    pub mirror_at: Option<i64>,
}

/// The transaction verification of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enlisting {
    /// The transactional id.
    pub id: Arc<str>,
    /// The broker adds the partition to the transaction (KIP-890).
    pub adds: bool,
    /// The coordinator has confirmed it, or verification is disabled.
    pub is_verified: bool,
}

/// One partition of a WriteTxnMarkers request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkAsk {
    /// The producer whose transaction ends.
    pub producer_id: i64,
    /// The producer epoch from this marker on.
    pub epoch: i16,
    /// Commit or abort, and the coordinator epoch.
    pub marker: Marker,
    /// `epoch` is above the transaction's epoch (KIP-890).
    pub bumps_epoch: bool,
    /// The marker is rejected if the partition has seen a higher coordinator epoch for this producer.
    pub may_be_stale: bool,
}

/// One partition of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchAsk {
    /// The fetch offset.
    pub offset: i64,
    /// The limit for this partition.
    pub bytes_max: usize,
    /// The limit for all partitions of the request on one shard.
    pub budget: usize,
    /// The current leader epoch, or -1.
    pub current_epoch: i32,
    /// The last fetched epoch, or -1.
    pub last_epoch: i32,
    /// With fewer bytes the fetch is delayed.
    pub bytes_min: usize,
    /// Return the first batch whatever its size.
    pub first_of_each: bool,
    /// The isolation level is `read_committed`.
    pub read_committed: bool,
    /// The kind of client.
    pub fetcher: Fetcher,
}

/// The kind of client that fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetcher {
    /// A consumer that only the leader may serve.
    OfLeader,
    /// A consumer that may also fetch from a follower (KIP-392).
    OfAnyReplica {
        /// The preferred read replica.
        nearest: Option<i32>,
    },
    /// A follower.
    Replica(ReplicaFetch),
}

/// One partition of a Fetch response.
#[derive(Clone, Debug)]
pub struct Fetched<C> {
    /// The error code.
    pub code: ErrorCode,
    /// The high watermark.
    pub high_watermark: i64,
    /// The last stable offset.
    pub last_stable_offset: i64,
    /// The log start offset.
    pub log_start: i64,
    /// The diverging epoch and its end offset.
    pub diverging: Option<(i32, i64)>,
    /// The aborted transactions.
    pub aborted: Vec<AbortedTransaction>,
    /// The records may predate this process.
    pub is_inherited: bool,
    /// The preferred read replica.
    pub preferred_replica: Option<i32>,
    /// The response must not wait for records.
    pub is_urgent: bool,
    /// Whole record batches.
    pub pieces: Vec<C>,
}

impl<C: Chunk> Fetched<C> {
    /// A result with this error code and no records.
    pub fn failed(code: ErrorCode) -> Self {
        crate::partition::request::FetchResult::failed(code).into()
    }

    /// The size of the records.
    pub fn size_bytes(&self) -> usize {
        self.pieces.iter().map(|piece| piece.len()).sum()
    }
}
