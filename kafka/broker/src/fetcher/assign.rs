//! Moves partitions between a shard's fetchers as their leaders and ISRs change.

use super::{AssignedEpoch, Context, FetcherKey, Fetchers, Step};
use crate::cluster::links::Lane;
use crate::io::{BrokerEpoch, LeaderEpoch, PartitionEpoch};
use crate::partition::Partitions;
use crate::region::Peer;
use crate::settings::ClusterSettings;
use crate::{PartitionKey, Store};
use raft::Address;
use std::collections::BTreeMap;

/// A partition's fetcher, and its value in `Fetcher::partitions`.
type Assignment = (FetcherKey, AssignedEpoch);

impl Fetchers {
    /// The metadata of a partition of this shard has changed.
    pub(crate) fn reassign(&mut self, key: PartitionKey) {
        self.to_assign.insert(key);
    }

    pub(crate) fn reassign_all(&mut self) {
        self.is_outdated = true;
    }

    pub(super) fn assign_fetchers(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Store>,
        peer: Option<&Peer>,
        cluster: &ClusterSettings,
    ) {
        let mut keys = std::mem::take(&mut self.to_assign);
        if partitions.has_peers && std::mem::take(&mut self.is_outdated) {
            keys.extend(partitions.keys());
        } else if keys.is_empty() {
            return;
        }

        // Numbers are freed first, so that the partitions that need one fill the gaps.
        for key in &keys {
            let (followed, observed) = (followed_leader(cx, *key), observed_leader(cx, peer, *key));
            self.numbers.retain(key, followed);
            for (leader, scheduler) in &mut self.schedulers {
                if observed.is_none_or(|(current, _)| current != *leader) {
                    scheduler.forget(key);
                }
            }
        }
        let mut reachable = BTreeMap::new();
        for key in keys {
            let assignment = self.choose_fetcher(cx, partitions, peer, key, cluster).filter(|(fetcher, _)| {
                *reachable.entry(*fetcher).or_insert_with(|| self.check_listener(cx, peer, *fetcher, cluster))
            });
            self.assign(key, assignment);
        }
        for key in Vec::from_iter(self.by_key.keys().copied()) {
            self.update_link(cx, peer, key);
        }
        self.prune_schedulers(cx);

        if partitions.is_cross_checked() {
            for key in partitions.keys() {
                let expected = followed_leader(cx, *key).or(observed_leader(cx, peer, *key).map(|(leader, _)| leader));
                let actual = self.by_partition.get(key).map(|(leader, _)| *leader);
                let is_unreachable = expected.is_some_and(|it| self.unreachable.contains(&it));
                assert!(actual == expected || is_unreachable, "{key:?} is fetched from {actual:?}, not {expected:?}");
            }
        }
    }

    fn choose_fetcher(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Store>,
        peer: Option<&Peer>,
        key: PartitionKey,
        cluster: &ClusterSettings,
    ) -> Option<Assignment> {
        let (me, leader) = (cx.settings.node_id, leader_of_replica(cx, key)?);
        let image = cx.image;
        if leader == me {
            let peer = peer?;
            let Some((leader, epoch)) = peer.leader(key) else {
                partitions.clear_source_leader(&key, peer.has(key.topic));
                return None;
            };
            partitions.set_source_leader_epoch(&key, epoch);
            let queue = self.schedulers.entry(leader).or_default().queue(&key);
            return Some(((leader, Lane::Observing(queue)), AssignedEpoch::Leader(epoch)));
        }

        let topic = image.topic_by_id(key.topic)?;
        let state = topic.partition(key.index)?;
        let number = self.numbers.assign(key, leader, cluster.fetchers_from(image.layers(), image.is_ringlog(leader)));
        let partition_epoch = AssignedEpoch::Partition(PartitionEpoch(state.partition_epoch));
        Some(if state.isr.contains(&me) {
            ((leader, Lane::InSync(number)), AssignedEpoch::Leader(LeaderEpoch(state.leader_epoch)))
        } else if topic.settings.follower_throttled_replicas.has(key.index, me) || image.is_throttled_by_job(state, me)
        {
            ((leader, Lane::Throttled), partition_epoch)
        } else {
            ((leader, Lane::CatchingUp(number)), partition_epoch)
        })
    }

    /// Whether the leader has an address. If not, that is logged once.
    fn check_listener(
        &mut self,
        cx: &mut Context<'_>,
        peer: Option<&Peer>,
        key @ (leader, _): FetcherKey,
        cluster: &ClusterSettings,
    ) -> bool {
        let has_address = leader_address(cx, peer, key).is_some();
        if !has_address && self.unreachable.insert(leader) {
            let listener = &cluster.inter_broker_listener_name;
            tracing::error!(
                "broker {leader} has no listener {listener}, so nothing is replicated from it; see inter.broker.listener.name"
            );
        }
        has_address
    }

    /// Points a fetcher at its leader's current process, and closes the connections that it no longer needs.
    fn update_link(&mut self, cx: &mut Context<'_>, peer: Option<&Peer>, key @ (leader, lane): FetcherKey) {
        let to = leader_address(cx, peer, key).unwrap_or_default();
        let Some(fetcher) = self.by_key.get_mut(&key) else { return };
        let is_observing = matches!(lane, Lane::Observing(_));
        let broker_epoch = BrokerEpoch(if is_observing { 0 } else { cx.image.broker_epoch(leader) });

        // A machine that lost its power closes no connection.
        let is_gone =
            !(is_observing || cx.image.is_alive(leader)) || (fetcher.broker_epoch, &fetcher.to) != (broker_epoch, &to);
        let is_unwanted = |of| {
            (of == lane && (is_gone || fetcher.partitions.is_empty())) || (of == Lane::Acknowledgements && is_gone)
        };
        cx.links.hang_up(&|at, of| *at == fetcher.to && is_unwanted(of));
        (fetcher.to, fetcher.broker_epoch) = (to, broker_epoch);
    }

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

/// The leader of a partition that has a replica here.
fn leader_of_replica(cx: &Context<'_>, key: PartitionKey) -> Option<i32> {
    let state = cx.image.partition(key)?;
    (state.leader >= 0 && state.replicas.contains(&cx.settings.node_id)).then_some(state.leader)
}

fn followed_leader(cx: &Context<'_>, key: PartitionKey) -> Option<i32> {
    leader_of_replica(cx, key).filter(|leader| *leader != cx.settings.node_id)
}

/// The leader and leader epoch in the other region, if this broker copies the partition from there.
fn observed_leader(cx: &Context<'_>, peer: Option<&Peer>, key: PartitionKey) -> Option<(i32, LeaderEpoch)> {
    peer?.leader(key).filter(|_| leader_of_replica(cx, key) == Some(cx.settings.node_id))
}

fn leader_address(cx: &Context<'_>, peer: Option<&Peer>, (leader, lane): FetcherKey) -> Option<Address> {
    if let Lane::Observing(_) = lane {
        return peer?.address(leader).cloned();
    }
    cx.image.inter_broker_address(leader)
}
