//! Handles a leader's responses. Each partition's data goes to its follower replica, which appends the records or, if the leader
//! returned a diverging epoch, truncates its log. After OFFSET_OUT_OF_RANGE the fetcher requests the leader's log start offset,
//! and after OFFSET_MOVED_TO_TIERED_STORAGE its local one.

use super::plan::next_backoff_ms;
use super::{Context, FetchCall, FetcherKey, Fetchers, partition_data};
use crate::cluster::links::{Call, Channel, Outcome};
use crate::io::{LeaderEpoch, Offset};
use crate::metadata::MetadataImage;
use crate::metadata::shadow::{SHADOWS, name_in_primary};
use crate::partition::Partitions;
use crate::partition::list_offsets::{EARLIEST, EARLIEST_LOCAL};
use crate::replication::session::{Positions, by_topic, find_position, has_error_or_divergence};
use crate::replication::wan::Delivery;
use crate::settings::ClusterSettings;
use crate::{Chunk, PartitionKey, Storage};
use protocol::ErrorCode;
use protocol::messages::fetch::FetchPartition;
use protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{FetchResponse, ListOffsetsRequest, ListOffsetsResponse};
use raft::Address;

impl Fetchers {
    /// Handles a Fetch response without a top-level error.
    pub(super) fn handle_fetch_response(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        fetcher_key @ (leader, channel): FetcherKey,
        sent_ms: u64,
        response: &FetchResponse<'_>,
        cluster: &ClusterSettings,
    ) {
        let Some(fetcher) = self.by_key.get_mut(&fetcher_key) else { return };
        fetcher.session.handle_response(response.session_id);
        (fetcher.backoff_ms, fetcher.awaiting_response_since_ms) = (0, None);
        let bytes: usize = partition_data(response).map(|(_, data)| data.records.len()).sum();
        fetcher.one_way_budget.handle_response(bytes);

        let region_queue = channel.cross_region_queue();
        if region_queue.is_some() {
            partitions.with_regions(|regions| regions.record_source_response(Some(cx.now.mono_ms)));
            self.needs_region_refresh |=
                partition_data(response).any(|(_, data)| data.error_code != ErrorCode::None.code());
        }

        let (mut out_of_range, mut moved, mut deliveries) = (Positions::new(), Positions::new(), Vec::new());
        for (key, data) in partition_data(response) {
            let sent_position = fetcher.session.advance(&key, data);
            let is_assigned = fetcher.partitions.contains_key(&key);
            if region_queue.is_some() {
                let next_offset = fetcher.session.next_offset(&key).filter(|_| sent_position.is_some() && is_assigned);
                let is_behind = next_offset.is_some_and(|offset| offset < Offset(data.high_watermark));
                deliveries.push(Delivery { key, bytes: data.records.len(), is_behind });
            }
            // The partition has moved to another fetcher, or has returned to this one, since the request was sent.
            if !is_assigned || fetcher.session.is_newly_added(&key) {
                continue;
            }

            // The replica appends or truncates, unless its position has changed since the request was sent.
            let is_applied = sent_position
                .as_ref()
                .is_some_and(|position| partitions.handle_fetch_response(cx.now, key, position, data));
            if has_error_or_divergence(data) {
                fetcher.stop_pipelining();
            } else if !is_applied {
                fetcher.positions_to_refresh.insert(key);
                fetcher.session.force_full_fetch();
                fetcher.stop_pipelining();
            } else if partitions.log_end(&key) != fetcher.session.next_offset(&key) {
                // The replica has not appended all records, so the next fetch must not just continue.
                fetcher.refresh_due_ms = 0;
            }

            let Some(position) = sent_position else { continue };
            if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                out_of_range.push((key, position));
            } else if data.error_code == ErrorCode::OffsetMovedToTieredStorage.code() {
                moved.push((key, position));
            }
            if channel == Channel::Throttled {
                self.throttle.charge(data.records.len(), cx.now.mono_ms);
            }
        }

        if let Some(queue) = region_queue {
            self.update_scheduler(cx, leader, queue, &deliveries, sent_ms, cluster);
        }
        for (timestamp, positions) in [(EARLIEST, out_of_range), (EARLIEST_LOCAL, moved)] {
            if !positions.is_empty() {
                let address = &self.by_key[&fetcher_key].leader_address;
                request_start_offsets(cx, address, channel, timestamp, positions, cluster);
            }
        }
    }

    /// A fetch has got no response, or one with a top-level error.
    pub(super) fn handle_fetch_failure(&mut self, key: FetcherKey, cluster: &ClusterSettings, now_ms: u64) {
        let (leader, channel) = key;
        let Some(fetcher) = self.by_key.get_mut(&key) else { return };

        // A fetcher without partitions closes its own connection. That failure says nothing about the primary region.
        if let Some(queue) = channel.cross_region_queue().filter(|_| !fetcher.partitions.is_empty()) {
            self.needs_region_refresh = true;
            self.schedulers.entry(leader).and_modify(|scheduler| scheduler.handle_failure(queue));
        }

        fetcher.session.handle_failure();
        fetcher.one_way_budget.handle_failure();
        fetcher.stop_pipelining();
        // Pipelined fetches fail together, and back off once.
        if !fetcher.session.has_fetch_in_flight() {
            fetcher.backoff_ms = next_backoff_ms(fetcher.backoff_ms, cluster.replica_fetch_backoff_ms);
            fetcher.backoff_until_ms = now_ms + fetcher.backoff_ms;
        }
    }
}

/// Applies the high watermarks and log start offsets in the response to a [`FetchCall::DurableAck`].
pub(super) fn handle_durable_ack(
    partitions: &mut Partitions<impl Storage>,
    positions: &Positions,
    response: &FetchResponse<'_>,
) {
    for (key, data) in partition_data(response) {
        if let Some(sent) = find_position(positions, &key) {
            // The leader has compared the logs only up to that fetch offset.
            partitions.apply_leader_offsets(
                key,
                LeaderEpoch(sent.current_leader_epoch),
                Offset(sent.fetch_offset),
                data,
            );
        }
    }
}

/// Sends a ListOffsets request for partitions whose fetches on `fetch_channel` have failed. `timestamp` is [`EARLIEST`] or
/// [`EARLIEST_LOCAL`].
fn request_start_offsets(
    cx: &mut Context<'_>,
    leader: &Address,
    fetch_channel: Channel,
    timestamp: i64,
    mut positions: Positions,
    cluster: &ClusterSettings,
) {
    positions.sort_by_key(|(key, _)| *key);
    let is_region = fetch_channel.cross_region_queue().is_some();

    let earliest = |position: &FetchPartition| ListOffsetsPartition {
        partition_index: position.partition,
        current_leader_epoch: position.current_leader_epoch,
        timestamp,
        ..Default::default()
    };
    let topics = by_topic(positions.iter().map(|(key, position)| (*key, earliest(position))), |id, partitions| {
        let name = cx.image.topic_name(id);
        let name = if is_region { name_in_primary(&name).to_owned() } else { name };
        ListOffsetsTopic { name: name.into(), partitions }
    });

    // The request avoids the fetcher's connection, where it would wait behind the fetches.
    let (replica_id, channel) =
        if is_region { (-1, Channel::Region) } else { (cx.settings.node_id, Channel::Acknowledgements) };
    let call = Call::of(ListOffsetsRequest { replica_id, topics, ..Default::default() });
    let deadline_ms = cx.now.mono_ms + cluster.replica_socket_timeout_ms;
    let purpose = if timestamp == EARLIEST { FetchCall::LogStartOffsets } else { FetchCall::LocalStartOffsets };
    cx.links.call(leader, channel, call, purpose(positions), deadline_ms);
}

/// Passes each offset of a ListOffsets response to `apply`, with the position of the fetch that failed.
pub(super) fn handle_start_offsets(
    image: &MetadataImage,
    positions: &Positions,
    outcome: &Outcome<impl Chunk>,
    mut apply: impl FnMut(PartitionKey, &FetchPartition, Offset),
) {
    for topic in outcome.read(ListOffsetsResponse::decode).unwrap_or_default().topics {
        // A shadow topic is this region's copy of an internal topic. The primary region responds under the original's name.
        let shadows = SHADOWS.iter().filter(|(_, original)| *original == &*topic.name);
        let shadow_ids = shadows.filter_map(|(name, _)| image.shadow(name)).map(|shadow| shadow.id);
        let mut ids = image.topic(&topic.name).map(|it| it.id).into_iter().chain(shadow_ids);
        let Some(id) = ids.find(|id| positions.iter().any(|(key, _)| key.topic == *id)) else { continue };

        for result in topic.partitions.iter().filter(|result| result.error_code == ErrorCode::None.code()) {
            let key = PartitionKey { topic: id, index: result.partition_index };
            if let Some(position) = find_position(positions, &key) {
                apply(key, position, Offset(result.offset));
            }
        }
    }
}
