//! What a shard's replicas [report](crate::replication::report) to the controller, and how they react to their node's health.

use crate::metadata::MetadataImage;
use crate::metadata::health::DirHealth;
use crate::partition::replica::{Health, Partition, Role};
use crate::partition::{PartitionKey, Partitions};
use crate::replication::report::{Condition, Kind, LogState, Report};
use crate::settings::ClusterSettings;
use crate::store::Storage;

/// A replica asks for a successor at most once in so many milliseconds. If no broker can reach any other, leadership must come to
/// rest, so that the ISR can shrink.
const HANDOVER_INTERVAL_MS: u64 = 60_000;
/// The same for a leader that is alone in the ISR. Its resignation interrupts consumers, and may only elect it again.
const RESIGNATION_INTERVAL_MS: u64 = 600_000;

impl<S: Storage> Partitions<S> {
    /// Applies the health of the log directories to their replicas.
    pub(crate) fn apply_dir_health(&mut self, image: &MetadataImage) {
        for key in Vec::from_iter(self.by_key.keys().copied()) {
            let partition = &self.by_key[&key];
            let health = self.store.location(partition.log).dir.map(|dir| image.health().of(dir));
            let is_disk_full = health == Some(DirHealth::Full);
            // Unaffected replicas stay settled. The fetches of one that stays out depend on the health of all directories.
            if partition.is_disk_full != is_disk_full || partition.stays_out {
                self.by_key.get_mut(&key).into_iter().for_each(|partition| partition.is_disk_full = is_disk_full);
            }
            if health == Some(DirHealth::Failed) {
                self.worsen(key, Health::OutOfService);
            }
        }
    }

    /// What the controller has to be told now.
    pub(crate) fn replica_reports(&mut self, image: &MetadataImage, cluster: &ClusterSettings) -> Vec<Report> {
        let (me, mut reports) = (self.settings.node_id, Vec::new());
        for key in &self.unsettled_keys() {
            let Some(partition) = self.by_key.get_mut(key).filter(|it| it.is_replicated && !it.is_truncating) else {
                continue;
            };
            let Some(topic) = image.topic_by_id(key.topic) else { continue };
            let Some(state) = topic.partition(key.index) else { continue };
            // A broker that is upgraded registers again, which need not change the partition.
            partition.has_reports = image.has_reports(state);
            if !partition.has_reports {
                partition.stays_out = false;
                continue;
            }

            let is_member = state.isr.contains(&me);
            let is_spare = state.isr.len() - usize::from(is_member) >= topic.min_isr(state);
            partition.stays_out = partition.is_disk_full && is_spare && !is_member;

            if let Role::Leader(leader) = &mut partition.role {
                leader.update_eligible(|id| image.running_eligible(state).any(|it| it == id), self.now_ms);
            }

            let is_intact = crate::partition::repair::reassignment::vouches(&mut self.store, partition, state, me);
            let kind = if state.leader < 0 && image.compares_logs(state) {
                if partition.health == Health::Fenced && partition.is_repairing() {
                    // Its end is not known yet.
                    continue;
                }
                let mut log = log_state(&self.store, partition);
                if image.health().has(DirHealth::Hanging) {
                    // The election must not wait for this broker to be unfenced.
                    log.condition = Condition::Unavailable;
                }
                Kind::Log(log)
            } else if (partition.is_disk_full || partition.is_short) && is_spare && is_member {
                marks::reached!("follower: a replica that cannot write asked to leave the ISR");
                Kind::LeaveIsr
            } else if wants_handover(partition, key.index, is_member, self.now_ms, cluster)
                || (state.leader == me && state.isr.len() > 1 && yields_to_intact_replica(partition, self.now_ms))
            {
                Kind::HandOver
            } else if is_intact {
                Kind::Intact
            } else {
                continue;
            };
            reports.push(Report { key: *key, leader_epoch: partition.leader_epoch, kind });
        }
        reports
    }

    /// Whether the replica copies no records, because its disk is full and the ISR can do without it.
    pub(crate) fn stays_out_of_isr(&self, key: &PartitionKey) -> bool {
        self.by_key.get(key).is_some_and(|partition| partition.stays_out)
    }

    /// Whether this shard leads a partition whose in-sync followers have all stopped fetching.
    pub(crate) fn has_silent_followers(&self, for_ms: u64) -> bool {
        self.unsettled()
            .any(|(_, it)| matches!(&it.role, Role::Leader(leader) if leader.is_isr_silent(for_ms, self.now_ms)))
    }
}

fn log_state<S: Storage>(store: &S, partition: &Partition<S::Chunk>) -> LogState {
    let unreadable = crate::partition::repair::salvage::unreadable_offsets(store, partition);
    LogState {
        condition: if partition.is_serving() && !partition.is_offline {
            partition.condition
        } else if unreadable.is_some() {
            Condition::Damaged
        } else {
            Condition::Unavailable
        },
        last_epoch: partition.last_epoch(store),
        end: partition.offsets.end,
        high_watermark: partition.high_watermark,
        lacks_start: partition.missing_start.is_some(),
        is_partial_copy: partition.is_partial_copy,
        unreadable: unreadable.unwrap_or(0),
    }
}

/// Consumers and new replicas cannot read past the leader's damage.
fn yields_to_intact_replica<C>(partition: &mut Partition<C>, now_ms: u64) -> bool {
    if !partition.cannot_repair_itself() {
        return false;
    }
    if partition.handover.is_none_or(|(_, since_ms)| now_ms >= since_ms + HANDOVER_INTERVAL_MS) {
        partition.handover = Some((partition.leader_epoch, now_ms));
    }
    partition.handover.is_some_and(|(epoch, _)| epoch == partition.leader_epoch)
}

/// Followers that stay in the ISR or eligible without fetching reach the controller but not this leader, so the fault is probably here.
fn wants_handover<C>(
    partition: &mut Partition<C>,
    index: i32,
    is_in_sync: bool,
    now_ms: u64,
    cluster: &ClusterSettings,
) -> bool {
    let (for_ms, epoch) = (cluster.unheard_ms(), partition.leader_epoch);
    let (last, interval_ms) = match &partition.role {
        Role::Leader(leader) if leader.is_isr_silent(for_ms, now_ms) => (&mut partition.handover, HANDOVER_INTERVAL_MS),
        Role::Leader(leader) if leader.is_isolated(for_ms, now_ms) => {
            (&mut partition.resignation, RESIGNATION_INTERVAL_MS)
        }
        role => {
            // Once leadership has come to rest, here or at the successor, the next fault is a new one.
            let is_at_rest = match role {
                Role::Leader(leader) => leader.has_isr_fetched(),
                Role::Follower(follower) => follower.has_reached_leader && is_in_sync,
            };
            let is_over = is_at_rest && !partition.cannot_repair_itself();
            for last in [&mut partition.handover, &mut partition.resignation] {
                last.take_if(|(asked_in, _)| is_over && *asked_in != epoch);
            }
            return false;
        }
    };

    if last.is_none_or(|(_, since_ms)| now_ms >= since_ms + interval_ms) {
        marks::reached!("leader: asked for a successor because no follower fetches");
        tracing::warn!(
            "{}-{index}: no follower that could lead has fetched for {for_ms} ms, so this broker requests a leadership transfer. \
             Check that the other brokers can connect to it",
            partition.name
        );
        *last = Some((epoch, now_ms));
    }
    last.is_some_and(|(asked_in, _)| asked_in == epoch)
}
