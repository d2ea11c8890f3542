//! Conversions between the released types of `ask` and those of `partition::request`. The released variants of
//! [`Message`](crate::Message) carry the former.

use super::in_partition::ask::{
    self, Ask, Enlisting, FetchAsk, Fetched, Fetcher, MarkAsk, PartTicket, ProduceAsk, Tell,
};
use crate::partition::request::{
    FetchClient, FetchHint, FetchParams, FetchResult, PartitionRequest, PartitionResponse, ProduceParams, ReplicaFetch,
    ReplyTo, TxnMarkerParams, TxnVerification,
};
use protocol::internal::fetch::{FetchOffsets, OffsetFields};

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
convert_structs!(MarkAsk, TxnMarkerParams, {
    producer_id: producer_id, epoch: epoch, marker: marker, bumps_epoch: bumps_epoch,
    may_be_stale: checks_coordinator_epoch
});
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
            relayed: Box::default(),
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
            location: None,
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
            Ask::Mark(params) => Self::WriteTxnMarker(params.into(), None),
            Ask::MarkDecided(params, prepared_ms) => Self::WriteTxnMarker(params.into(), Some(prepared_ms)),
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
            PartitionRequest::WriteTxnMarker(params, None) => Self::Mark(params.into()),
            PartitionRequest::WriteTxnMarker(params, Some(prepared_ms)) => {
                Self::MarkDecided(params.into(), prepared_ms)
            }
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
