//! Builds the [replica reports](crate::replication::report) for the controller: a log's state for an election, a request to leave
//! the ISR, or a request to hand leadership over.

use crate::io::LeaderEpoch;
use crate::metadata::health::DirHealth;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::partition::replica::Partition;
use crate::partition::replica::status::{Health, Role};
use crate::partition::replicas::Change;
use crate::partition::{PartitionKey, Partitions};
use crate::replication::report::{Kind, LogState, Report, ReportedCompleteness};
use crate::settings::ClusterSettings;
use crate::store::Storage;

/// A replica requests a handover at most once in this interval. If no broker can reach any other, leadership must stop moving, so
/// that the ISR can shrink.
const HANDOVER_INTERVAL_MS: u64 = 60_000;
/// The interval for a leader that is alone in the ISR. Its resignation interrupts consumers, and may only get it elected again.
const RESIGNATION_INTERVAL_MS: u64 = 600_000;

/// Limits how often a replica requests a leadership handover.
#[derive(Debug, Default)]
pub(crate) struct HandoverRateLimit {
    /// The last request for a handover to a follower in the ISR.
    handover: LastRequest,
    /// The last request that the leader made while it was the only member of the ISR.
    resignation: LastRequest,
}

/// The leader epoch and time of the last request. A request is repeated for as long as its epoch lasts.
#[derive(Debug, Default)]
struct LastRequest(Option<(LeaderEpoch, u64)>);

impl LastRequest {
    /// Starts a request in `epoch`, unless the last one is too recent. Returns whether it did.
    fn try_start(&mut self, epoch: LeaderEpoch, interval_ms: u64, now_ms: u64) -> bool {
        let is_due = self.0.is_none_or(|(_, since_ms)| now_ms >= since_ms + interval_ms);
        if is_due {
            self.0 = Some((epoch, now_ms));
        }
        is_due
    }

    fn is_active(&self, epoch: LeaderEpoch) -> bool {
        self.0.is_some_and(|(requested_in, _)| requested_in == epoch)
    }

    fn forget_unless_active(&mut self, epoch: LeaderEpoch) {
        self.0.take_if(|(requested_in, _)| *requested_in != epoch);
    }
}

impl<S: Storage> Partitions<S> {
    /// Applies the health of the log directories to their replicas.
    pub(crate) fn apply_dir_health(&mut self, image: &MetadataImage) {
        for key in Vec::from_iter(self.table.keys().copied()) {
            let partition = &self.table[&key];
            let health = self.store.location(partition.log).dir.map(|dir| image.health().of(dir));
            let is_full = health == Some(DirHealth::Full);

            // Only the affected replicas are accessed mutably, so the others stay quiescent. The fetches of one that stays out of
            // the ISR depend on the health of all directories.
            if partition.disk.is_full() != is_full || partition.disk.stays_out_of_isr() {
                self.table.get_mut(&key).into_iter().for_each(|partition| partition.disk.update_full(is_full));
            }
            if health == Some(DirHealth::Failed) {
                self.degrade(key, Health::LogDirOffline);
            }
        }
    }

    /// The reports to send to the controller now, at most one per replica. Also returns the first partition that newly requests a
    /// handover because no follower fetches.
    pub(crate) fn replica_reports(
        &mut self,
        image: &MetadataImage,
        cluster: &ClusterSettings,
    ) -> (Vec<Report>, Option<PartitionKey>) {
        let (me, now_ms, mut reports) = (self.settings.node_id, self.now_ms, Vec::new());
        let (mut unconfirmed, mut silent) = (Vec::new(), None);
        for key in &self.keys_to_check() {
            let Some(partition) = self.table.get_mut(key) else { continue };
            if !partition.metadata.is_replicated() || partition.status.is_truncating() {
                continue;
            }
            let Some(topic) = image.topic_by_id(key.topic) else { continue };
            let Some(state) = topic.partition(key.index) else { continue };
            partition.metadata.update_report_support(image, state);
            if !partition.metadata.supports_replica_reports() {
                partition.disk.allow_isr_membership();
                continue;
            }

            let is_in_isr = state.isr.contains(&me);
            let others_meet_min_isr = state.isr.len() - usize::from(is_in_isr) >= topic.min_isr(state);
            if partition.disk.is_full() && others_meet_min_isr && !is_in_isr {
                partition.disk.stay_out_of_isr();
            } else {
                partition.disk.allow_isr_membership();
            }
            if let Some(leader) = partition.status.as_leader_mut() {
                leader.update_eligible(|id| image.running_eligible(state).any(|it| it == id), now_ms);
            }
            // The replicas that a reassignment removes may have local records that this one expects in remote storage.
            let is_locally_intact = partition.verify_for_reassignment(&mut self.store, state, me);
            let is_intact = is_locally_intact && partition.is_remote_tier_confirmed();
            unconfirmed.extend((is_locally_intact && !is_intact).then_some(*key));

            let note_silent = || silent = silent.or(Some(*key));
            let kind = if state.leader < 0 && image.compares_logs(state) {
                // The log end offset is unknown until the repair has run recovery again.
                if partition.status.health() == Health::Unwritable && partition.is_repairing() {
                    continue;
                }
                Kind::Log(log_state(&self.store, partition, image))
            } else if partition.disk.cannot_append() && others_meet_min_isr && is_in_isr {
                marks::reached!("follower: a replica that cannot write asked to leave the ISR");
                Kind::LeaveIsr
            } else if requests_handover_if_unreachable(partition, state, me, now_ms, cluster, note_silent)
                || (state.leader == me && state.isr.len() > 1 && requests_handover_if_damaged(partition, now_ms))
            {
                Kind::HandOver
            } else if is_intact {
                Kind::Intact
            } else {
                continue;
            };
            reports.push(Report { key: *key, leader_epoch: partition.metadata.leader_epoch().0, kind });
        }
        unconfirmed.into_iter().for_each(|key| self.report(key, Change::VerifiedLocally));
        (reports, silent)
    }

    /// Whether the replica copies no records, because its disk is full and the ISR is large enough without it.
    pub(crate) fn stays_out_of_isr(&self, key: &PartitionKey) -> bool {
        self.table.get(key).is_some_and(|partition| partition.disk.stays_out_of_isr())
    }

    /// Whether this shard leads a partition whose in-sync followers have all stopped fetching.
    pub(crate) fn has_silent_followers(&self, for_ms: u64) -> bool {
        self.partitions_to_check()
            .filter(|(_, it)| !it.status.is_preparing_log())
            .any(|(_, it)| it.status.as_leader().is_some_and(|leader| leader.is_isr_silent(for_ms, self.now_ms)))
    }
}

/// What the controller compares to elect a leader when no replica is known to be complete.
fn log_state<S: Storage>(store: &S, partition: &Partition<S::Chunk>, image: &MetadataImage) -> LogState {
    let unreadable = partition.offsets_lost_by_salvage(store);
    let completeness = if image.health().has(DirHealth::Hanging) {
        // The election must not wait for this broker to be unfenced.
        ReportedCompleteness::Unavailable
    } else if partition.is_serving() && partition.status.health() != Health::LoadFailed {
        partition.status.reported_completeness()
    } else if unreadable.is_some() {
        ReportedCompleteness::Damaged
    } else {
        ReportedCompleteness::Unavailable
    };

    LogState {
        completeness,
        last_epoch: partition.last_epoch(store).0,
        end: partition.offsets.log_end().0,
        high_watermark: partition.offsets.high_watermark().0,
        lacks_start: partition.offsets.lost_segments_start().is_some(),
        is_partial_copy: partition.status.is_partial_copy(),
        unreadable: unreadable.unwrap_or(0),
    }
}

/// Whether a leader that cannot repair its log requests a handover. Consumers and new replicas cannot read past its damage.
fn requests_handover_if_damaged<C>(partition: &mut Partition<C>, now_ms: u64) -> bool {
    if !partition.repair.is_failing_locally() {
        return false;
    }
    let epoch = partition.metadata.leader_epoch();
    partition.handover_rate_limit.handover.try_start(epoch, HANDOVER_INTERVAL_MS, now_ms);
    partition.handover_rate_limit.handover.is_active(epoch)
}

/// Whether a leader that no follower fetches from requests a handover. Followers that are still in the ISR or the ELR
/// can reach the controller but not this leader, so the fault is probably the leader's.
fn requests_handover_if_unreachable<C>(
    partition: &mut Partition<C>,
    state: &PartitionImage,
    me: i32,
    now_ms: u64,
    cluster: &ClusterSettings,
    on_new_request: impl FnOnce(),
) -> bool {
    let (for_ms, epoch) = (cluster.peer_timeout_ms(), partition.metadata.leader_epoch());
    let HandoverRateLimit { handover, resignation } = &mut partition.handover_rate_limit;
    // A leader that is still preparing its log refuses its followers' fetches.
    let leader = partition.status.as_leader().filter(|_| !partition.status.is_preparing_log());
    let (request, interval_ms) = match leader {
        Some(leader) if leader.is_isr_silent(for_ms, now_ms) => (handover, HANDOVER_INTERVAL_MS),
        Some(leader) if leader.is_isolated(for_ms, now_ms) => (resignation, RESIGNATION_INTERVAL_MS),
        _ => {
            // Once replication works again, under this leader or the next, the rate limit is reset for the next fault.
            let is_replicating = match partition.status.role() {
                Role::Leader(leader) | Role::SteppingDown(leader) | Role::CatchingUp(leader) => {
                    leader.has_isr_fetched()
                }
                Role::Follower(follower) => follower.has_reached_leader() && state.isr.contains(&me),
            };
            if is_replicating && !partition.repair.is_failing_locally() {
                handover.forget_unless_active(epoch);
                resignation.forget_unless_active(epoch);
            }
            return false;
        }
    };

    if request.try_start(epoch, interval_ms, now_ms) {
        marks::reached!("leader: requested a handover because no follower fetches");
        on_new_request();
    }
    request.is_active(epoch)
}
