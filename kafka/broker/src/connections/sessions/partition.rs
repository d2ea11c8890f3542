//! One partition of a fetch: how the client names it, from where it fetches, and what the fetch found.

use super::SentOffsets;
use crate::access::Access;
use crate::io::{LeaderEpoch, Offset, PartitionEpoch};
use crate::metadata::TopicImage;
use crate::partition::request::ReplicaFetch;
use crate::replication::session::OffsetAndEpoch;
use protocol::messages::fetch::FetchPartition;
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

/// A topic as a Fetch request identifies it. The topic need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TopicRef {
    Name(Arc<str>),
    Id(Uuid),
}

impl TopicRef {
    /// The topic, if it exists and the client may read it.
    pub(crate) fn authorize(&self, access: &Access<'_>) -> Result<Arc<TopicImage>, ErrorCode> {
        match self {
            TopicRef::Name(name) => access.topic(name),
            TopicRef::Id(id) => access.topic_by_id(*id),
        }
    }

    /// Whether [`TopicRef::name_and_id`] would return these.
    pub(crate) fn is(&self, name: &str, id: Uuid) -> bool {
        match self {
            TopicRef::Name(own) => **own == *name,
            TopicRef::Id(own) => *own == id,
        }
    }

    /// The name and id for the response. One of the two is empty.
    pub(crate) fn name_and_id(&self) -> (Arc<str>, Uuid) {
        match self {
            TopicRef::Name(name) => (Arc::clone(name), Uuid::ZERO),
            TopicRef::Id(id) => (Arc::default(), *id),
        }
    }
}

/// A topic and a partition index.
pub(crate) type TopicPartition = (TopicRef, i32);

/// What a client requests from one partition. A session keeps it until the client lists the partition again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FetchPosition {
    pub(crate) fetch_offset: Offset,
    /// The request's `partition_max_bytes`.
    pub(crate) bytes_max: i32,
    pub(crate) current_leader_epoch: LeaderEpoch,
    pub(crate) last_fetched_epoch: LeaderEpoch,
    /// The partition epoch that a follower knows.
    pub(crate) partition_epoch: PartitionEpoch,
    /// The offset up to which a follower's log is durable; at most `fetch_offset`.
    pub(crate) durable_offset: Offset,
    /// A follower's log start offset.
    pub(crate) log_start_offset: Offset,
    /// The high watermark that a follower knows.
    pub(crate) high_watermark: Offset,
}

impl FetchPosition {
    pub(crate) fn of(request: &FetchPartition) -> FetchPosition {
        // A Kafka follower sends no durable offset. Its fetch offset is its acknowledgement.
        let durable_offset = match request.durable_offset() {
            ..0 => request.fetch_offset,
            durable => durable.min(request.fetch_offset),
        };
        FetchPosition {
            fetch_offset: Offset(request.fetch_offset),
            bytes_max: request.partition_max_bytes,
            current_leader_epoch: LeaderEpoch(request.current_leader_epoch),
            last_fetched_epoch: LeaderEpoch(request.last_fetched_epoch),
            partition_epoch: PartitionEpoch(request.partition_epoch),
            durable_offset: Offset(durable_offset),
            log_start_offset: Offset(request.log_start_offset),
            high_watermark: Offset(request.high_watermark),
        }
    }

    /// The position as a follower's fetch that neither lets it join the ISR nor is throttled.
    pub(crate) fn replica_fetch(&self, id: i32, broker_epoch: i64) -> ReplicaFetch {
        ReplicaFetch {
            id,
            broker_epoch,
            partition_epoch: self.partition_epoch.0,
            durable_offset: self.durable_offset.0,
            log_start: self.log_start_offset.0,
            high_watermark: self.high_watermark.0,
            may_join: false,
            is_throttled: false,
        }
    }

    /// Whether the positions are equal apart from the offsets that advance with every record.
    pub(super) fn differs_only_in_progress(&self, other: &FetchPosition) -> bool {
        let FetchPosition { fetch_offset, last_fetched_epoch, durable_offset, high_watermark, .. } = *other;
        FetchPosition { fetch_offset, last_fetched_epoch, durable_offset, high_watermark, ..*self } == *other
    }
}

/// What a fetch returns for one partition, as far as its session needs to know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchOutcome {
    pub(crate) offsets: SentOffsets,
    pub(crate) has_records: bool,
    /// For a follower: where those records end. A pipelined fetch continues there.
    pub(crate) records_end: Option<OffsetAndEpoch>,
    /// The result has an error, a diverging epoch or an update that must not be delayed (`FetchResult::is_urgent`).
    /// This response and the next one include the partition, so that the client also sees the condition end.
    pub(crate) must_respond: bool,
}

/// A partition that is about to become idle or parked, or has just become active again.
#[derive(Debug)]
pub(crate) struct IdlePartition {
    pub(crate) partition: TopicPartition,
    pub(crate) position: FetchPosition,
    /// The offsets that the client has.
    pub(crate) sent: SentOffsets,
    /// It is about to be parked.
    pub(crate) is_parked: bool,
}
