//! Splits a fetch into one request per partition, addressed to the shard that owns the partition.

use super::DelayedFetch;
use crate::connections::sender::FetchSender;
use crate::connections::sessions::TopicRef;
use crate::partition::request::{FetchResult, PartitionRequest, PartitionResponse};
use crate::serve::pending_requests::SplitRequest;
use crate::{Broker, Client, Storage};
use protocol::{ApiKey, ErrorCode};
use smallvec::SmallVec;

/// Authorizes and locates each partition, in order. Consecutive partitions of one topic share its entry in the
/// response. Records the absent partitions and the owning shards in `fetch`.
pub(super) fn by_partition<S: Storage>(
    broker: &Broker<S>,
    client: &Client,
    fetch: &mut DelayedFetch,
) -> SplitRequest<S::Chunk> {
    let access = broker.access_of(client, ApiKey::Fetch);
    let access = if fetch.is_replica { access.as_inter_broker() } else { access };
    let is_unauthorized_replica =
        fetch.is_replica && (!broker.settings.has_inter_broker_listener() || access.unaudited().cluster().is_err());

    let mut split = SplitRequest::new();
    let mut previous: Option<&TopicRef> = None;
    let mut topic = Err(ErrorCode::UnknownTopicOrPartition);
    for ((topic_ref, index), position) in &fetch.fetch_partitions {
        if previous != Some(topic_ref) {
            previous = Some(topic_ref);
            topic = topic_ref.authorize(&access);
            let (name, id) = topic_ref.name_and_id();
            split.add_topic(name, id);
        }

        let routed = match &topic {
            _ if is_unauthorized_replica => Err(ErrorCode::TopicAuthorizationFailed),
            Ok(topic) => broker
                .locate(topic, *index)
                .and_then(|location| Ok((location, fetch.partition_params(&broker.image, topic, *index, position)?))),
            Err(code) => Err(*code),
        };
        match routed {
            Ok(((owner, key), params)) => {
                if fetch.bytes_min > 0 && !fetch.delaying_shards.contains(&owner) {
                    fetch.delaying_shards.push(owner);
                }
                split.add_request(owner, key, PartitionRequest::Fetch(params));
            }
            Err(code) => {
                if !fetch.is_replica {
                    fetch.absent_slots.push(split.slots.len());
                }
                split.add_result(*index, PartitionResponse::Fetch(FetchResult::failed(code)));
            }
        }
    }

    // An observer's response is selected from everything that was read, so each shard may read up to the whole limit.
    if broker.shard_count > 1 && !matches!(fetch.sender, FetchSender::Observer | FetchSender::QuietObserver) {
        divide_bytes_max(&mut split, fetch, broker.shard_count);
    }
    split
}

/// Gives each shard a share of the response's `max_bytes`, in proportion to what its partitions may return.
///
/// The shards read concurrently, and whatever exceeded the limit would be discarded. A fetch session skips its idle
/// partitions, so the limit soon goes to the partitions that have records. Each shard still returns a first batch of
/// any size.
fn divide_bytes_max<C>(split: &mut SplitRequest<C>, fetch: &DelayedFetch, shard_count: u16) {
    let mut bytes_by_shard: SmallVec<u64, 64> = std::iter::repeat_n(0, usize::from(shard_count)).collect();
    let mut largest_bytes_max = 0;
    for (owner, params) in split.fetches() {
        largest_bytes_max = params.bytes_max.max(largest_bytes_max);
        bytes_by_shard[usize::from(owner.0)] += params.bytes_max.min(fetch.bytes_max) as u64;
    }
    let total_bytes: u64 = bytes_by_shard.iter().sum();
    if total_bytes <= fetch.bytes_max as u64 {
        return;
    }

    // Any one shard must be able to reach `min_bytes` with whole batches. For the default of 1, its first batch is
    // enough.
    let share_min =
        if fetch.bytes_min > 1 { fetch.bytes_min.saturating_add(largest_bytes_max).min(fetch.bytes_max) } else { 1 };
    for (owner, params) in split.fetches() {
        let share =
            u128::from(bytes_by_shard[usize::from(owner.0)]) * fetch.bytes_max as u128 / u128::from(total_bytes);
        params.shard_bytes_max = (share as usize).max(share_min);
    }
}
