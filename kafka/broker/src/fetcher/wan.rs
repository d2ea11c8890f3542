//! Connects a follower region's fetchers to their [schedulers](crate::replication::wan): it reports responses, moves partitions between
//! queues, and probes the round-trip time.

use super::state::Fetcher;
use super::{Context, FetchCall, Fetchers, ping};
use crate::cluster::links::{Channel, Outcome};
use crate::replication::wan::{Delivery, Queue};
use crate::settings::ClusterSettings;
use crate::{Chunk, PartitionKey};

impl Fetchers {
    /// Reports a response to the leader's scheduler, which may move partitions to other queues.
    pub(super) fn update_scheduler(
        &mut self,
        cx: &mut Context<'_>,
        leader: i32,
        queue: Queue,
        deliveries: &[Delivery],
        sent_ms: u64,
        cluster: &ClusterSettings,
    ) {
        let now_ms = cx.now.mono_ms;
        let Some(scheduler) = self.schedulers.get_mut(&leader) else { return };
        let bulk_count = cluster.bulk_queues(cx.image.layers());
        self.to_assign.extend(scheduler.handle_response(queue, deliveries, bulk_count, sent_ms, now_ms));

        // Only the windows of bulk queues depend on the round-trip time.
        let has_bulk_traffic = deliveries.iter().any(|it| it.is_behind || queue != Queue::Quiet);
        if has_bulk_traffic && scheduler.round_trip.poll_probe(now_ms) {
            let to = &self.by_key[&(leader, Channel::CrossRegion(queue))].leader_address;
            let deadline_ms = now_ms + cluster.replica_socket_timeout_ms;
            cx.links.call(to, Channel::RegionProbes, ping(), FetchCall::RoundTrip { leader }, deadline_ms);
        }
    }

    pub(super) fn handle_round_trip(&mut self, cx: &mut Context<'_>, leader: i32, outcome: &Outcome<impl Chunk>) {
        let Some(scheduler) = self.schedulers.get_mut(&leader) else { return };
        match outcome.read(|_, _| Ok(())) {
            Ok(()) => scheduler.round_trip.handle_response(cx.now.mono_ms),
            Err(_) => scheduler.round_trip.handle_failure(),
        }
    }

    /// Drops the schedulers and probe connections of leaders from which nothing is fetched any more.
    pub(super) fn prune_schedulers(&mut self, cx: &mut Context<'_>) {
        let used = self
            .by_key
            .iter()
            .filter(|((_, channel), it)| channel.cross_region_queue().is_some() && !it.partitions.is_empty());
        self.schedulers.retain(|leader, _| used.clone().any(|((id, _), _)| id == leader));
        cx.links.disconnect(&|to, channel| {
            channel == Channel::RegionProbes && !used.clone().any(|(_, it)| it.leader_address == *to)
        });
    }
}

impl Fetcher {
    /// Takes over a partition from another queue, if possible without draining the pipeline.
    pub(super) fn take_over_partition(&mut self, key: PartitionKey) {
        if self.session.is_in_last_request(&key) {
            // The partition is still in the leader's session, so the leader will not resend the data that this fetcher
            // ignored while another one had the partition.
            self.session.force_full_fetch();
            self.stop_pipelining();
        } else {
            self.session.add_pipelined(key);
        }
    }
}
