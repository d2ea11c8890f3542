//! The names and types that `partition` had up to release 0.3.
//!
//! The released variants of [`Message`](crate::Message) carry the types of [`in_partition::ask`], so those convert from and to the
//! types of `partition::request`.

use crate::partition::producers::{BatchSequence, Producers};
use crate::partition::request::{
    FetchClient, FetchHint, FetchParams, FetchResult, PartitionRequest, PartitionResponse, ProduceParams, ReplicaFetch,
    ReplyTo, TxnVerification,
};
use crate::partition::transactions::{OpenTransaction, Transactions};
use in_partition::ask::{self, Ask, Enlisting, FetchAsk, Fetched, Fetcher, PartTicket, ProduceAsk, Tell};
use protocol::batch::{AbortedTransaction, ProducerBatch};
use protocol::internal::fetch::{FetchOffsets, OffsetFields};

#[doc(hidden)]
impl Producers {
    /// Whether `batch` would overtake its producer's first batch.
    #[deprecated(note = "producer state is internal to the broker")]
    pub fn doubts(&self, batch: &BatchSequence) -> bool {
        self.overtakes_first_batch(batch)
    }

    /// Applies the log's next batch.
    #[deprecated(note = "use `broker::partition::lifecycle::recover_producers`")]
    pub fn learn(&mut self, batch: &ProducerBatch, now_ms: i64) {
        self.apply_batch(batch, now_ms);
    }

    /// Forgets the batches from offset `from` on.
    #[deprecated(note = "producer state is internal to the broker")]
    pub fn forget_from(&mut self, from: i64) {
        self.truncate_to(from);
    }
}

#[doc(hidden)]
impl Transactions {
    /// The producer's open transaction.
    #[deprecated(note = "use `Transactions::open_transaction`")]
    pub fn open_of(&self, producer_id: i64) -> Option<OpenTransaction> {
        self.open_transaction(producer_id)
    }

    /// Makes the transactions whose markers are below the high watermark stable.
    #[deprecated(note = "producer state is internal to the broker")]
    pub fn settle(&mut self, high_watermark: i64) {
        self.advance_high_watermark(high_watermark);
    }

    /// The aborted transactions that overlap the offsets `from..upto`.
    #[deprecated(note = "use `Transactions::aborted_in_range`")]
    pub fn touching(&self, from: i64, upto: i64) -> Vec<AbortedTransaction> {
        self.aborted_in_range(from, upto)
    }
}

pub(crate) mod in_producers {
    pub use crate::partition::producers::{
        ActiveProducer as Active, BatchSequence as Sequenced, RetainedBatch as Remembered,
    };
}

pub(crate) mod in_transactions {
    pub use crate::partition::transactions::OpenTransaction as Open;
}

pub(crate) mod in_partition {
    #[deprecated(note = "it has no items")]
    pub mod append {}

    #[deprecated(note = "use `broker::AppendCallback`")]
    pub mod append_then {
        pub use crate::partition::produce::internal::AppendCallback as CallBack;
    }

    #[deprecated(note = "batch validation is internal to the broker")]
    pub mod accept {
        pub use crate::partition::produce::validate::{AppendRules, batch_sequence as sequenced};

        use super::ask::Failure;
        use crate::partition::produce::validate::{ValidatedBatch, Validation, validate};
        use crate::partition::producers::{BatchSequence, Producers, RetainedBatch};
        use protocol::batch::Depth;
        use std::borrow::Cow;

        /// A record set that may be appended.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub struct Accepted<'a> {
            /// Exactly one batch, whose base offset is not assigned yet.
            pub bytes: Cow<'a, [u8]>,
            /// The last record's offset, relative to the base offset.
            pub last_offset_delta: i32,
            /// The largest timestamp, in milliseconds.
            pub max_timestamp: i64,
            /// The log append time if the topic uses it, otherwise -1.
            pub append_time_ms: i64,
            /// The producer id, epoch and sequence numbers, if the producer is idempotent.
            pub sequenced: Option<BatchSequence>,
            /// The batch belongs to a transaction.
            pub is_transactional: bool,
        }

        /// The result of validating a record set.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Verdict<'a> {
            /// It may be appended.
            Append(Accepted<'a>),
            /// It is a duplicate of this batch.
            Repeated(RetainedBatch),
        }

        /// Validates `records` as of `now_ms`.
        pub fn accept<'a>(
            records: &'a [u8],
            zstd_allowed: bool,
            rules: &AppendRules,
            producers: &Producers,
            now_ms: i64,
        ) -> Result<Verdict<'a>, Failure> {
            Ok(match validate(records, Depth::Deep, zstd_allowed, rules, producers, now_ms)? {
                Validation::Append(batch) => {
                    let ValidatedBatch {
                        bytes,
                        last_offset_delta,
                        max_timestamp,
                        append_time_ms,
                        sequence: sequenced,
                        is_transactional,
                    } = batch;
                    Verdict::Append(Accepted {
                        bytes,
                        last_offset_delta,
                        max_timestamp,
                        append_time_ms,
                        sequenced,
                        is_transactional,
                    })
                }
                Validation::Duplicate(original) => Verdict::Repeated(original),
            })
        }
    }

    /// The per-partition requests and responses in a [`Message`](crate::Message).
    #[deprecated(note = "the messages between shards are internal")]
    pub mod ask {
        pub use crate::partition::request::{
            Acks, ListOffsetsParams as ListAsk, ProduceError as Failure, ProduceResult as Produced,
            TimestampAndOffset as Listed, TxnMarkerParams as MarkAsk,
        };

        use crate::io::{PartitionKey, ShardId};
        use crate::log_dirs::DirId;
        use crate::partition::producers::ActiveProducer;
        use crate::store::Chunk;
        use protocol::ErrorCode;
        use protocol::batch::AbortedTransaction;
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
    }
}

/// Implements `From` in both directions for two structs whose fields correspond.
macro_rules! convert_structs {
    ($old:ident, $new:ident, { $($old_field:ident: $new_field:ident),* } $(, $added:ident)*) => {
        impl From<$old> for $new {
            #[inline]
            fn from(old: $old) -> Self {
                $new { $($new_field: old.$old_field.into(),)* $($added: Default::default(),)* }
            }
        }

        impl From<$new> for $old {
            #[inline]
            fn from(new: $new) -> Self {
                $old { $($old_field: new.$new_field.into()),* }
            }
        }
    };
}

convert_structs!(PartTicket, ReplyTo, { shard: shard, gather: request_id, slot: slot });
convert_structs!(Enlisting, TxnVerification, { id: transactional_id, adds: adds_partition, is_verified: is_verified });
convert_structs!(FetchAsk, FetchParams, {
    offset: offset, bytes_max: bytes_max, budget: shard_bytes_max, current_epoch: current_leader_epoch,
    last_epoch: last_fetched_epoch, bytes_min: bytes_min, first_of_each: min_one_batch, read_committed: read_committed,
    fetcher: client
}, download_wait);

impl<C> From<Fetched<C>> for FetchResult<C> {
    #[inline]
    fn from(old: Fetched<C>) -> Self {
        let fields = OffsetFields { high_watermark: old.high_watermark, last_stable_offset: old.last_stable_offset };
        FetchResult {
            code: old.code,
            offsets: FetchOffsets::Encoded(fields),
            log_start: old.log_start,
            diverging_epoch: old.diverging,
            aborted: old.aborted,
            may_need_recompression: old.is_inherited,
            hint: old.preferred_replica.into(),
            is_urgent: old.is_urgent,
            chunks: old.pieces,
        }
    }
}

impl<C> From<FetchResult<C>> for Fetched<C> {
    #[inline]
    fn from(new: FetchResult<C>) -> Self {
        let OffsetFields { high_watermark, last_stable_offset } = new.offsets.encode();
        Fetched {
            code: new.code,
            high_watermark,
            last_stable_offset,
            log_start: new.log_start,
            diverging: new.diverging_epoch,
            aborted: new.aborted,
            is_inherited: new.may_need_recompression,
            preferred_replica: new.hint.into(),
            is_urgent: new.is_urgent,
            pieces: new.chunks,
        }
    }
}

/// The released form does not tell the two kinds of hint apart. They are encoded alike.
impl From<Option<i32>> for FetchHint {
    fn from(preferred_replica: Option<i32>) -> Self {
        preferred_replica.map_or(FetchHint::None, FetchHint::PreferredReplica)
    }
}

impl From<FetchHint> for Option<i32> {
    fn from(hint: FetchHint) -> Self {
        hint.encode()
    }
}

impl<C> From<ProduceAsk<C>> for ProduceParams<C> {
    #[inline]
    fn from(ProduceAsk { records, acks, zstd_allowed, message_set, enlisting, mirror_at }: ProduceAsk<C>) -> Self {
        let (may_be_message_set, txn_verification) = (message_set, enlisting.map(Into::into));
        ProduceParams {
            records,
            acks,
            zstd_allowed,
            may_be_message_set,
            txn_verification,
            expected_end_offset: mirror_at,
        }
    }
}

impl<C> From<ProduceParams<C>> for ProduceAsk<C> {
    #[inline]
    fn from(params: ProduceParams<C>) -> Self {
        ProduceAsk {
            records: params.records,
            acks: params.acks,
            zstd_allowed: params.zstd_allowed,
            message_set: params.may_be_message_set,
            enlisting: params.txn_verification.map(Into::into),
            mirror_at: params.expected_end_offset,
        }
    }
}

impl From<Fetcher> for FetchClient {
    #[inline]
    fn from(old: Fetcher) -> Self {
        match old {
            Fetcher::OfLeader => Self::LeaderOnlyConsumer,
            Fetcher::OfAnyReplica { nearest } => Self::Consumer { preferred_replica: nearest },
            Fetcher::Replica(fetch) => {
                let ask::ReplicaFetch {
                    id,
                    broker_epoch,
                    partition_epoch,
                    flushed: durable_offset,
                    log_start,
                    high_watermark,
                    may_join,
                    is_throttled,
                } = fetch;
                Self::Follower(ReplicaFetch {
                    id,
                    broker_epoch,
                    partition_epoch,
                    durable_offset,
                    log_start,
                    high_watermark,
                    may_join,
                    is_throttled,
                })
            }
        }
    }
}

impl From<FetchClient> for Fetcher {
    #[inline]
    fn from(new: FetchClient) -> Self {
        match new {
            FetchClient::LeaderOnlyConsumer => Self::OfLeader,
            FetchClient::Consumer { preferred_replica } => Self::OfAnyReplica { nearest: preferred_replica },
            FetchClient::Follower(fetch) => {
                let ReplicaFetch {
                    id,
                    broker_epoch,
                    partition_epoch,
                    durable_offset: flushed,
                    log_start,
                    high_watermark,
                    may_join,
                    is_throttled,
                } = fetch;
                Self::Replica(ask::ReplicaFetch {
                    id,
                    broker_epoch,
                    partition_epoch,
                    flushed,
                    log_start,
                    high_watermark,
                    may_join,
                    is_throttled,
                })
            }
        }
    }
}

impl<C> From<Ask<C>> for PartitionRequest<C> {
    #[inline]
    fn from(old: Ask<C>) -> Self {
        match old {
            Ask::Produce(params) => Self::Produce(params.into()),
            Ask::Mark(params) => Self::WriteTxnMarker(params, None),
            Ask::MarkDecided(params, decided_ms) => Self::WriteTxnMarker(params, Some(decided_ms)),
            Ask::Fetch(params) => Self::Fetch(params.into()),
            Ask::ListOffset(params) => Self::ListOffsets(params),
            Ask::ListSegments { timestamp, count_max } => Self::ListSegments { timestamp, count_max },
            Ask::DeleteRecords { offset } => Self::DeleteRecords { offset },
            Ask::EpochEnd { current_epoch, epoch } => Self::OffsetForLeaderEpoch { current_epoch, epoch },
            Ask::Producers => Self::DescribeProducers,
            Ask::Move(dir) => Self::AlterReplicaLogDir(dir),
        }
    }
}

impl<C> From<PartitionRequest<C>> for Ask<C> {
    #[inline]
    fn from(new: PartitionRequest<C>) -> Self {
        match new {
            PartitionRequest::Produce(params) => Self::Produce(params.into()),
            PartitionRequest::WriteTxnMarker(params, None) => Self::Mark(params),
            PartitionRequest::WriteTxnMarker(params, Some(decided_ms)) => Self::MarkDecided(params, decided_ms),
            PartitionRequest::Fetch(params) | PartitionRequest::Acknowledge(params) => Self::Fetch(params.into()),
            PartitionRequest::ListOffsets(params) => Self::ListOffset(params),
            PartitionRequest::ListSegments { timestamp, count_max } => Self::ListSegments { timestamp, count_max },
            PartitionRequest::DeleteRecords { offset } => Self::DeleteRecords { offset },
            PartitionRequest::OffsetForLeaderEpoch { current_epoch, epoch } => Self::EpochEnd { current_epoch, epoch },
            PartitionRequest::DescribeProducers => Self::Producers,
            PartitionRequest::AlterReplicaLogDir(dir) => Self::Move(dir),
        }
    }
}

impl<C> From<Tell<C>> for PartitionResponse<C> {
    #[inline]
    fn from(old: Tell<C>) -> Self {
        match old {
            Tell::Produced(result) => Self::Produce(result),
            Tell::Marked(result) => Self::WriteTxnMarker(result),
            Tell::Fetched(result) => Self::Fetch(result.into()),
            Tell::Listed(result) => Self::ListOffsets(result),
            Tell::Segments(result) => Self::ListSegments(result),
            Tell::Deleted(result) => Self::DeleteRecords(result),
            Tell::EpochEnded(result) => Self::OffsetForLeaderEpoch(result),
            Tell::Producers(result) => Self::DescribeProducers(result),
            Tell::Moving(result) => Self::AlterReplicaLogDir(result),
        }
    }
}

impl<C> From<PartitionResponse<C>> for Tell<C> {
    #[inline]
    fn from(new: PartitionResponse<C>) -> Self {
        match new {
            PartitionResponse::Produce(result) => Self::Produced(result),
            PartitionResponse::WriteTxnMarker(result) => Self::Marked(result),
            PartitionResponse::Fetch(result) => Self::Fetched(result.into()),
            PartitionResponse::ListOffsets(result) => Self::Listed(result),
            PartitionResponse::ListSegments(result) => Self::Segments(result),
            PartitionResponse::DeleteRecords(result) => Self::Deleted(result),
            PartitionResponse::OffsetForLeaderEpoch(result) => Self::EpochEnded(result),
            PartitionResponse::DescribeProducers(result) => Self::Producers(result),
            PartitionResponse::AlterReplicaLogDir(result) => Self::Moving(result),
        }
    }
}
