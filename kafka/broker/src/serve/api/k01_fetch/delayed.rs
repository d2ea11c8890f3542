//! The state of a fetch between its request and its response, and the condition under which it completes.

use super::session::SessionUse;
use crate::Chunk;
use crate::connections::sender::FetchSender;
use crate::connections::sessions::{FetchPosition, TopicPartition, TopicRef};
use crate::controller::limits::TOPIC_NAME_BYTES_MAX;
use crate::io::ShardId;
use crate::limits::{QUIET_READ_BYTES_MAX, SESSION_ABSENT_PARTITIONS_MAX};
use crate::memory::Charge;
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::legacy::convert::FETCH_MAX_BYTES_SINCE;
use crate::partition::request::{DownloadWait, FetchClient, FetchParams, FetchResult, PartitionResponse};
use protocol::ErrorCode;
use smallvec::SmallVec;

/// A fetch in progress, like Kafka's `DelayedFetch`. It is part of a `PendingRequest`, which has one result slot for
/// each partition.
#[derive(Debug)]
pub(crate) struct DelayedFetch {
    pub(super) version: i16,
    pub(super) sender: FetchSender,
    /// The sender is a follower, or an observer in another region.
    pub(crate) is_replica: bool,
    /// The follower can download batches from the bucket.
    pub(super) accepts_references: bool,
    pub(super) read_committed: bool,
    /// The request's `min_bytes`; 0 if the fetch may not be delayed.
    pub(super) bytes_min: usize,
    /// The request's `max_bytes`, limited by `fetch.max.bytes` and the consumer's quota.
    pub(super) bytes_max: usize,
    pub(super) session: SessionUse,
    /// The partition and fetch position of each slot.
    pub(crate) fetch_partitions: Vec<(TopicPartition, FetchPosition)>,
    /// The slots of a consumer's *absent* partitions, which are unknown or unauthorized, in ascending order.
    pub(super) absent_slots: Vec<usize>,
    /// The shards in whose purgatories this fetch may be waiting. They cancel it when it ends.
    pub(crate) delaying_shards: SmallVec<ShardId, 8>,
    /// The fetch no longer waits for new records, only for the reads that are in progress.
    pub(crate) is_expired: bool,
    /// How often the fetch of a legacy client may still be [retried](super::legacy) at later offsets.
    pub(super) retries_left: u8,
    /// How long the connection is muted after an empty response, because there was no memory to delay the fetch.
    pub(super) mute_if_empty_ms: u8,
    /// Counts against `responses.bytes.max` until the fetch is dropped.
    pub(super) _memory: Option<Charge>,
}

impl DelayedFetch {
    /// What this fetch requests from one partition.
    pub(crate) fn partition_params(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        index: i32,
        position: &FetchPosition,
    ) -> Result<FetchParams, ErrorCode> {
        Ok(self.params(self.sender.client_for(image, topic, index, position)?, position))
    }

    /// What it requests from a parked partition, which needs no metadata. `None` if it takes no records from those.
    pub(crate) fn parked_params(&self, position: &FetchPosition) -> Option<FetchParams> {
        let FetchSender::Replica { id, broker_epoch } = self.sender else { return None };
        self.parking_follower()
            .map(|_| self.params(FetchClient::Follower(position.replica_fetch(id, broker_epoch)), position))
    }

    /// The follower, if any record completes this fetch. A parked partition is read only once per fetch.
    pub(crate) fn parking_follower(&self) -> Option<i32> {
        match self.sender {
            FetchSender::Replica { id, .. } if self.bytes_min <= 1 => Some(id),
            _ => None,
        }
    }

    pub(crate) fn may_be_delayed(&self) -> bool {
        self.bytes_min > 0
    }

    fn params(&self, client: FetchClient, position: &FetchPosition) -> FetchParams {
        // Only for replication between regions: the other region fetches its low-traffic partitions through a separate
        // fetcher, its "quiet queue". That response is filled with the smallest results first, so the reads may exceed
        // the request's `max_bytes`.
        let is_quiet_queue = matches!(self.sender, FetchSender::QuietObserver);
        FetchParams {
            offset: position.fetch_offset.0,
            bytes_max: position.bytes_max.max(0).unsigned_abs() as usize,
            shard_bytes_max: if is_quiet_queue { QUIET_READ_BYTES_MAX } else { self.bytes_max },
            current_leader_epoch: position.current_leader_epoch.0,
            last_fetched_epoch: position.last_fetched_epoch.0,
            bytes_min: self.bytes_min,
            min_one_batch: self.version < FETCH_MAX_BYTES_SINCE,
            read_committed: self.read_committed,
            client,
            download_wait: match self.bytes_min {
                _ if self.is_replica => DownloadWait::Never,
                0 => DownloadWait::IfRepeated,
                _ => DownloadWait::Always,
            },
        }
    }

    /// Whether the response can be sent with these results.
    pub(crate) fn can_complete<C: Chunk>(&self, slots: &[Option<PartitionResponse<C>>]) -> bool {
        let has_skipped_partitions =
            matches!(self.session, SessionUse::Incremental { has_skipped_partitions: true, .. });
        let has_nothing_to_wait_for = self.absent_slots.len() == slots.len() && !has_skipped_partitions;
        if self.is_expired || self.bytes_min == 0 || has_nothing_to_wait_for {
            return true;
        }

        let mut bytes = 0;
        let present = slots.iter().enumerate().filter(|(slot, _)| self.absent_slots.binary_search(slot).is_err());
        for result in present.filter_map(|(_, slot)| fetch_result(slot)) {
            bytes += result.size_bytes();
            if result.ends_wait() || bytes >= self.bytes_min {
                return true;
            }
        }
        false
    }

    /// Whether a fetch session may hold these partitions. A session outlives its connection, so it must hold little
    /// besides partitions that exist. Absent partitions never become idle, so every fetch of the session has all of
    /// them.
    pub(super) fn fits_session(&self) -> bool {
        let is_too_long = |topic: &TopicRef| matches!(topic, TopicRef::Name(name) if name.len() > TOPIC_NAME_BYTES_MAX);
        self.absent_slots.len() <= SESSION_ABSENT_PARTITIONS_MAX
            && !self.fetch_partitions.iter().any(|((topic, _), _)| is_too_long(topic))
    }
}

/// The result in a slot, if it has arrived.
pub(super) fn fetch_result<C>(slot: &Option<PartitionResponse<C>>) -> Option<&FetchResult<C>> {
    match slot {
        Some(PartitionResponse::Fetch(result)) => Some(result),
        _ => None,
    }
}
