//! Moves partitions between a shard's fetchers as their leaders and ISRs change.

use super::{FetcherKey, Fetchers, Step};
use crate::cluster::links::Lane;
use crate::settings::ClusterSettings;
use crate::{Broker, PartitionKey, Store};
use raft::Address;
use std::collections::BTreeMap;

/// A partition's fetcher, and its value in `Fetcher::partitions`.
type Assignment = (FetcherKey, i32);

impl<S: Store> Broker<S> {
    /// The metadata of a partition of this shard has changed.
    pub(in crate::serve) fn reassign_fetcher(&mut self, key: PartitionKey) {
        if !self.image.is_alone() {
            self.cluster.fetchers.to_assign.insert(key);
        }
    }

    pub(super) fn assign_fetchers(&mut self, cluster: &ClusterSettings) {
        let mut keys = std::mem::take(&mut self.cluster.fetchers.to_assign);
        if std::mem::take(&mut self.cluster.fetchers.is_outdated) {
            keys.extend(self.partitions.keys());
        } else if keys.is_empty() {
            return;
        }

        // Numbers are freed first, so that the partitions that need one fill the gaps.
        for key in &keys {
            let (followed, observed) = (self.followed_leader(*key), self.observed_leader(*key));
            self.cluster.fetchers.numbers.retain(key, followed);
            for (leader, scheduler) in &mut self.cluster.fetchers.schedulers {
                if observed.is_none_or(|(current, _)| current != *leader) {
                    scheduler.forget(key);
                }
            }
        }
        let mut reachable = BTreeMap::new();
        for key in keys {
            let assignment = self.choose_fetcher(key, cluster).filter(|(fetcher, _)| {
                *reachable.entry(*fetcher).or_insert_with(|| self.check_listener(*fetcher, cluster))
            });
            self.cluster.fetchers.assign(key, assignment);
        }
        for key in Vec::from_iter(self.cluster.fetchers.by_key.keys().copied()) {
            self.update_link(key, cluster);
        }
        self.prune_schedulers();

        if self.partitions.is_cross_checked() {
            for key in self.partitions.keys() {
                let expected = self.followed_leader(*key).or(self.observed_leader(*key).map(|(leader, _)| leader));
                let actual = self.cluster.fetchers.by_partition.get(key).map(|(leader, _)| *leader);
                let is_unreachable = expected.is_some_and(|it| self.cluster.fetchers.unreachable.contains(&it));
                assert!(actual == expected || is_unreachable, "{key:?} is fetched from {actual:?}, not {expected:?}");
            }
        }
    }

    /// The leader of a partition that has a replica here.
    fn leader_of_replica(&self, key: PartitionKey) -> Option<i32> {
        let state = self.image.topic_by_id(key.topic)?.partition(key.index)?;
        (state.leader >= 0 && state.replicas.contains(&self.settings.node_id)).then_some(state.leader)
    }

    fn followed_leader(&self, key: PartitionKey) -> Option<i32> {
        self.leader_of_replica(key).filter(|leader| *leader != self.settings.node_id)
    }

    /// The leader and leader epoch in the other region, if this broker copies the partition from there.
    fn observed_leader(&self, key: PartitionKey) -> Option<(i32, i32)> {
        let peer = self.cluster.region.peer.as_ref().filter(|_| self.image.region_role().follows())?;
        peer.leader(key).filter(|_| self.leader_of_replica(key) == Some(self.settings.node_id))
    }

    fn choose_fetcher(&mut self, key: PartitionKey, cluster: &ClusterSettings) -> Option<Assignment> {
        let (me, leader) = (self.settings.node_id, self.leader_of_replica(key)?);
        let (image, fetchers) = (&self.image, &mut self.cluster.fetchers);
        if leader == me {
            let peer = self.cluster.region.peer.as_ref().filter(|_| image.region_role().follows())?;
            let Some((leader, epoch)) = peer.leader(key) else {
                self.partitions.observe_nothing(&key, peer.has(key.topic));
                return None;
            };
            self.partitions.observe(&key, epoch);
            let queue = fetchers.schedulers.entry(leader).or_default().queue(&key);
            return Some(((leader, Lane::Observing(queue)), epoch));
        }

        let topic = image.topic_by_id(key.topic)?;
        let state = topic.partition(key.index)?;
        let number =
            fetchers.numbers.assign(key, leader, cluster.fetchers_from(image.layers(), image.is_ringlog(leader)));
        Some(if state.isr.contains(&me) {
            ((leader, Lane::InSync(number)), state.leader_epoch)
        } else if topic.settings.follower_throttled_replicas.has(key.index, me) {
            ((leader, Lane::Throttled), state.partition_epoch)
        } else {
            ((leader, Lane::CatchingUp(number)), state.partition_epoch)
        })
    }

    fn leader_address(&self, (leader, lane): FetcherKey, cluster: &ClusterSettings) -> Option<Address> {
        if let Lane::Observing(_) = lane {
            let peer = self.cluster.region.peer.as_ref().filter(|_| self.image.region_role().follows())?;
            return peer.address(leader).cloned();
        }
        self.image
            .endpoint(leader, &cluster.inter_broker_listener_name)
            .map(|at| Address { host: at.host, port: at.port })
    }

    /// Whether the leader has an address. If not, that is logged once.
    fn check_listener(&mut self, key @ (leader, _): FetcherKey, cluster: &ClusterSettings) -> bool {
        let has_address = self.leader_address(key, cluster).is_some();
        if !has_address && self.cluster.fetchers.unreachable.insert(leader) {
            let listener = &cluster.inter_broker_listener_name;
            tracing::error!(
                "broker {leader} has no listener {listener}, so nothing is replicated from it; see inter.broker.listener.name"
            );
        }
        has_address
    }

    /// Points a fetcher at its leader's current process, and closes the connections that it no longer needs.
    fn update_link(&mut self, key @ (leader, lane): FetcherKey, cluster: &ClusterSettings) {
        let to = self.leader_address(key, cluster).unwrap_or_default();
        let Some(fetcher) = self.cluster.fetchers.by_key.get_mut(&key) else { return };
        let is_observing = matches!(lane, Lane::Observing(_));
        let broker_epoch = if is_observing { 0 } else { self.image.broker_epoch(leader) };

        // A machine that lost its power closes no connection.
        let is_gone = !(is_observing || self.image.is_alive(leader))
            || (fetcher.broker_epoch, &fetcher.to) != (broker_epoch, &to);
        let is_unwanted = |of| {
            (of == lane && (is_gone || fetcher.partitions.is_empty())) || (of == Lane::Acknowledgements && is_gone)
        };
        self.cluster.links.hang_up(|at, of| *at == fetcher.to && is_unwanted(of));
        (fetcher.to, fetcher.broker_epoch) = (to, broker_epoch);
    }
}

impl Fetchers {
    fn assign(&mut self, key: PartitionKey, assignment: Option<Assignment>) {
        let old = self.by_partition.remove(&key).filter(|old| assignment.is_none_or(|(new, _)| new != *old));
        let changes_queue = old
            .zip(assignment)
            .is_some_and(|(old, (new, _))| old.0 == new.0 && old.1.queue().is_some() && new.1.queue().is_some());
        if let Some(fetcher) = old.and_then(|old| self.by_key.get_mut(&old)) {
            fetcher.partitions.remove(&key);
            fetcher.stale.remove(&key);
            if changes_queue && !fetcher.partitions.is_empty() {
                fetcher.session.leave(key);
            } else {
                fetcher.session.want(key, None);
            }
        }

        let Some((new, epoch)) = assignment else { return };
        self.by_partition.insert(key, new);
        let fetcher = self.by_key.entry(new).or_default();
        fetcher.stale.insert(key);
        let old_epoch = fetcher.partitions.insert(key, epoch);
        if changes_queue {
            fetcher.join(key);
        } else if old_epoch != Some(epoch) {
            (fetcher.pause_ms, fetcher.paused_until_ms) = (0, 0);
            fetcher.step = fetcher.step.max(Step::Outdated);
        }
    }
}
