//! Connects a follower region's fetchers to their [schedulers](crate::replication::wan): responses, moves and round-trip probes.

use super::{Fetcher, Purpose, Step, ping};
use crate::cluster::links::{Lane, Outcome};
use crate::replication::wan::{Delivery, Queue};
use crate::settings::ClusterSettings;
use crate::{Broker, PartitionKey, Store};

impl<S: Store> Broker<S> {
    pub(super) fn schedule_response(
        &mut self,
        leader: i32,
        queue: Queue,
        deliveries: &[Delivery],
        sent_ms: u64,
        cluster: &ClusterSettings,
    ) {
        let (fetchers, now_ms) = (&mut self.cluster.fetchers, self.now.mono_ms);
        let Some(scheduler) = fetchers.schedulers.get_mut(&leader) else { return };
        let bulk_count = cluster.bulk_queues(self.image.layers());
        fetchers.to_assign.extend(scheduler.handle_response(queue, deliveries, bulk_count, sent_ms, now_ms));

        let has_bulk_traffic = deliveries.iter().any(|it| it.is_behind || queue != Queue::Quiet);
        if has_bulk_traffic && scheduler.round_trip.poll_probe(now_ms) {
            let to = &fetchers.by_key[&(leader, Lane::Observing(queue))].to;
            let deadline_ms = now_ms + cluster.replica_socket_timeout_ms;
            self.cluster.links.call(to, Lane::RegionProbes, ping(), Purpose::RoundTrip(leader), deadline_ms);
        }
    }

    pub(in crate::serve::cluster) fn round_trip_measured(&mut self, leader: i32, outcome: &Outcome<S::Chunk>) {
        let Some(scheduler) = self.cluster.fetchers.schedulers.get_mut(&leader) else { return };
        match outcome.read(|_, _| Ok(())) {
            Ok(()) => scheduler.round_trip.handle_response(self.now.mono_ms),
            Err(_) => scheduler.round_trip.handle_failure(),
        }
    }

    /// Drops the schedulers and probe connections of leaders from which nothing is fetched any more.
    pub(super) fn prune_schedulers(&mut self) {
        let fetchers = &mut self.cluster.fetchers;
        let used = fetchers.by_key.iter().filter(|((_, lane), it)| lane.queue().is_some() && !it.partitions.is_empty());
        fetchers.schedulers.retain(|leader, _| used.clone().any(|((id, _), _)| id == leader));
        self.cluster.links.hang_up(|at, lane| lane == Lane::RegionProbes && !used.clone().any(|(_, it)| it.to == *at));
    }
}

impl Fetcher {
    /// Takes over a partition from another queue, if possible without draining the pipeline.
    pub(super) fn join(&mut self, key: PartitionKey) {
        if self.session.asked(&key).is_some() {
            // The leader has not heard that it left, and does not repeat what was ignored meanwhile.
            self.session.missed();
            self.step = self.step.max(Step::Outdated);
        } else {
            self.session.join(key);
        }
    }
}
