//! Assigns each partition to a fetcher, and moves it to another as its leader or ISR changes.

use super::state::AssignedEpoch;
use super::{Context, FetcherKey, Fetchers};
use crate::cluster::links::Channel;
use crate::io::{BrokerEpoch, LeaderEpoch, PartitionEpoch};
use crate::partition::Partitions;
use crate::region::Peer;
use crate::settings::ClusterSettings;
use crate::{PartitionKey, Storage};
use raft::Address;
use std::collections::BTreeMap;

/// A partition's fetcher, and the epoch under which it was chosen.
type Assignment = (FetcherKey, AssignedEpoch);

impl Fetchers {
    /// The metadata of a partition of this shard has changed.
    pub(crate) fn reassign(&mut self, key: PartitionKey) {
        self.to_assign.insert(key);
    }

    /// The leaders in the primary region have changed.
    pub(crate) fn reassign_all(&mut self) {
        self.needs_full_reassignment = true;
    }

    /// Applies the changes that were reported since the last call.
    pub(super) fn assign_fetchers(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        primary: Option<&Peer>,
        cluster: &ClusterSettings,
    ) {
        let mut keys = std::mem::take(&mut self.to_assign);
        if partitions.has_peers && std::mem::take(&mut self.needs_full_reassignment) {
            keys.extend(partitions.keys());
        } else if keys.is_empty() {
            return;
        }

        // Outdated assignments are released first, so that new ones are balanced against the remaining load.
        for key in &keys {
            let (followed, observed) = (followed_leader(cx, *key), observed_leader(cx, primary, *key));
            self.fetcher_ids.retain(key, followed);
            for (leader, scheduler) in &mut self.schedulers {
                if observed.is_none_or(|(current, _)| current != *leader) {
                    scheduler.forget(key);
                }
            }
        }

        let mut reachable = BTreeMap::new();
        for key in keys {
            let assignment = self.choose_fetcher(cx, partitions, primary, key, cluster).filter(|(fetcher, _)| {
                *reachable.entry(*fetcher).or_insert_with(|| self.check_listener(cx, primary, *fetcher, cluster))
            });
            self.assign(key, assignment);
        }

        for key in Vec::from_iter(self.by_key.keys().copied()) {
            self.update_connection(cx, primary, key);
        }
        self.prune_schedulers(cx);

        // Debug builds compare the incremental updates with a full scan.
        if partitions.is_cross_checked() {
            for key in partitions.keys() {
                let expected =
                    followed_leader(cx, *key).or(observed_leader(cx, primary, *key).map(|(leader, _)| leader));
                let actual = self.by_partition.get(key).map(|(leader, _)| *leader);
                let is_unreachable = expected.is_some_and(|it| self.leaders_without_listener.contains(&it));
                assert!(actual == expected || is_unreachable, "{key:?} is fetched from {actual:?}, not {expected:?}");
            }
        }
    }

    /// `None` if the partition is not fetched from anywhere.
    fn choose_fetcher(
        &mut self,
        cx: &mut Context<'_>,
        partitions: &mut Partitions<impl Storage>,
        primary: Option<&Peer>,
        key: PartitionKey,
        cluster: &ClusterSettings,
    ) -> Option<Assignment> {
        let (me, leader) = (cx.settings.node_id, leader_of_replica(cx, key)?);
        let image = cx.image;

        // In a follower region, the local leader replicates from the primary region's leader.
        if leader == me {
            let primary = primary?;
            let Some((leader, epoch)) = primary.leader(key) else {
                partitions.with_regions(|regions| regions.clear_source_leader(&key, primary.has(key.topic)));
                return None;
            };
            partitions.with_regions(|regions| regions.set_source_leader_epoch(&key, epoch));
            let queue = self.schedulers.entry(leader).or_default().queue(&key);
            return Some(((leader, Channel::CrossRegion(queue)), AssignedEpoch::Leader(epoch)));
        }

        let topic = image.topic_by_id(key.topic)?;
        let state = topic.partition(key.index)?;
        let fetcher_id =
            self.fetcher_ids.assign(key, leader, cluster.fetchers_from(image.layers(), image.is_ringlog(leader)));
        let partition_epoch = AssignedEpoch::Partition(PartitionEpoch(state.partition_epoch));
        Some(if state.isr.contains(&me) {
            let is_relayed = image.is_relayed(topic) && image.is_worth_relaying_with(leader);
            let channel = if is_relayed { Channel::Relayed(fetcher_id) } else { Channel::InSync(fetcher_id) };
            ((leader, channel), AssignedEpoch::Leader(LeaderEpoch(state.leader_epoch)))
        } else if topic.settings.follower_throttled_replicas.has(key.index, me)
            || image.is_throttled_by_balancer(state, me)
        {
            ((leader, Channel::Throttled), partition_epoch)
        } else {
            ((leader, Channel::CatchingUp(fetcher_id)), partition_epoch)
        })
    }

    /// Whether the leader has an inter-broker address. If not, an error is logged once.
    fn check_listener(
        &mut self,
        cx: &mut Context<'_>,
        primary: Option<&Peer>,
        key @ (leader, _): FetcherKey,
        cluster: &ClusterSettings,
    ) -> bool {
        let has_address = leader_address(cx, primary, key).is_some();
        if !has_address && self.leaders_without_listener.insert(leader) {
            let listener = &cluster.inter_broker_listener_name;
            tracing::error!(
                "broker {leader} has no listener {listener}, so nothing is replicated from it; see inter.broker.listener.name"
            );
        }
        has_address
    }

    /// Updates a fetcher with its leader's current address and broker epoch, and closes the connections that it no
    /// longer needs.
    fn update_connection(&mut self, cx: &mut Context<'_>, primary: Option<&Peer>, key @ (leader, channel): FetcherKey) {
        let address = leader_address(cx, primary, key).unwrap_or_default();
        let Some(fetcher) = self.by_key.get_mut(&key) else { return };
        let is_region = matches!(channel, Channel::CrossRegion(_));
        let broker_epoch = BrokerEpoch(if is_region { 0 } else { cx.image.broker_epoch(leader) });

        // A machine that has lost power does not close its connections, so the metadata has to show that its process is gone.
        let is_leader_process_gone = !(is_region || cx.image.is_unfenced(leader))
            || (fetcher.leader_broker_epoch, &fetcher.leader_address) != (broker_epoch, &address);
        let should_close = |of| {
            (of == channel && (is_leader_process_gone || fetcher.partitions.is_empty()))
                || (of == Channel::Acknowledgements && is_leader_process_gone)
        };
        cx.links.disconnect(&|to, of| *to == fetcher.leader_address && should_close(of));
        (fetcher.leader_address, fetcher.leader_broker_epoch) = (address, broker_epoch);
    }

    /// Moves a partition from its current fetcher, if it has one, to that of `assignment`.
    fn assign(&mut self, key: PartitionKey, assignment: Option<Assignment>) {
        let old = self.by_partition.remove(&key).filter(|old| assignment.is_none_or(|(new, _)| new != *old));

        // Moves between two cross-region fetchers (WAN queues) of one leader are frequent, and must not drain their
        // pipelines.
        let changes_queue = old.zip(assignment).is_some_and(|(old, (new, _))| {
            old.0 == new.0 && old.1.cross_region_queue().is_some() && new.1.cross_region_queue().is_some()
        });
        if let Some(fetcher) = old.and_then(|old| self.by_key.get_mut(&old)) {
            fetcher.partitions.remove(&key);
            fetcher.positions_to_refresh.remove(&key);
            fetcher.refresh_due_ms = 0;
            if changes_queue && !fetcher.partitions.is_empty() {
                fetcher.session.remove_pipelined(key);
            } else {
                fetcher.session.set_position(key, None);
            }
        }

        let Some((new, epoch)) = assignment else { return };
        self.by_partition.insert(key, new);
        let fetcher = self.by_key.entry(new).or_default();
        fetcher.positions_to_refresh.insert(key);
        fetcher.refresh_due_ms = 0;
        let old_epoch = fetcher.partitions.insert(key, epoch);
        if changes_queue {
            fetcher.take_over_partition(key);
        } else if old_epoch != Some(epoch) {
            // The new metadata may have removed the cause of earlier failures.
            (fetcher.backoff_ms, fetcher.backoff_until_ms) = (0, 0);
            fetcher.stop_pipelining();
        }
    }
}

/// The leader of a partition that has a replica on this broker.
fn leader_of_replica(cx: &Context<'_>, key: PartitionKey) -> Option<i32> {
    let state = cx.image.partition(key)?;
    (state.leader >= 0 && state.replicas.contains(&cx.settings.node_id)).then_some(state.leader)
}

/// The leader of a partition of which this broker is a follower.
fn followed_leader(cx: &Context<'_>, key: PartitionKey) -> Option<i32> {
    leader_of_replica(cx, key).filter(|leader| *leader != cx.settings.node_id)
}

/// The leader and leader epoch in the primary region, if this broker replicates the partition from there.
fn observed_leader(cx: &Context<'_>, primary: Option<&Peer>, key: PartitionKey) -> Option<(i32, LeaderEpoch)> {
    primary?.leader(key).filter(|_| leader_of_replica(cx, key) == Some(cx.settings.node_id))
}

fn leader_address(cx: &Context<'_>, primary: Option<&Peer>, (leader, channel): FetcherKey) -> Option<Address> {
    if let Channel::CrossRegion(_) = channel {
        return primary?.address(leader).cloned();
    }
    cx.image.inter_broker_address(leader)
}
