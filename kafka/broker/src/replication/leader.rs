//! A partition leader's view of its followers in one leader epoch: how far each has replicated, how far the high watermark may
//! advance, and which ISR to propose to the controller with AlterPartition. `partition` applies the results to the log.
//!
//! The ISR is taken only from the metadata, never from an AlterPartition response. That way the leader always sees it together with the
//! `min.insync.replicas` that the controller saw.

use crate::io::{Offset, PartitionEpoch};
use crate::limits::{ISR_JOIN_WINDOW_MS, PROPOSAL_RETRY_MS};
use crate::metadata::PartitionImage;
use crate::metadata::image::{LOST_DIRECTORY, RECOVERING, directory_of};
use protocol::ErrorCode;
use protocol::messages::alter_partition::BrokerState;

/// The state of a follower as one of its fetches reports it, and what the metadata says about that follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaFetch {
    /// The follower's broker id.
    pub(crate) id: i32,
    /// The follower's broker epoch, or -1.
    pub(crate) broker_epoch: i64,
    /// The partition epoch that the follower knew, or -1. In a later epoch its log may have been replaced by an empty one.
    pub(crate) partition_epoch: i32,
    /// The follower's durable offset, which is its acknowledgement. Whether that implies an fsync depends on the topic's `durability`.
    pub(crate) durable_offset: i64,
    /// The follower's log start offset.
    pub(crate) log_start: i64,
    /// The high watermark that the follower knows. The fetch completes at once if the leader's is higher.
    pub(crate) high_watermark: i64,
    /// The metadata allows the follower to join the ISR.
    pub(crate) may_join: bool,
    /// The records sent to the follower count against `leader.replication.throttled.rate`.
    pub(crate) is_throttled: bool,
}

/// The replication progress of one follower. Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug, Default)]
struct FollowerProgress {
    id: i32,
    is_in_isr: bool,
    /// The follower is in the proposed ISR. The controller may have accepted that already, so it counts as a member (Kafka's
    /// maximal ISR).
    is_proposed: bool,
    /// The follower's last fetch, with the highest durable offset that its process has reported.
    last_fetch: Option<ReplicaFetch>,
    /// When the follower last fetched, became a follower, or joined the ISR.
    last_fetch_ms: u64,
    /// The last time at which the leader's log end offset was no higher than the follower's current durable offset. Lag is measured
    /// from this time.
    last_caught_up_ms: u64,
    catch_up_target: Option<CatchUpTarget>,
    /// The follower has stopped fetching, although other followers still fetch.
    is_unreachable: bool,
    /// Outside the ISR: until when the high watermark waits for the follower, so that it can join under constant load.
    joining_until_ms: u64,
    /// Outside the ISR: until when its last fetch is recent enough to propose it for the ISR.
    proposable_until_ms: u64,
    /// Outside the ISR: since when it has been an eligible leader replica (KIP-966) on a running broker.
    eligible_since_ms: Option<u64>,
}

/// The leader's log end offset at the time of a fetch. A follower that is durable up to there counts as caught up as of that time.
#[derive(Clone, Copy, Debug)]
struct CatchUpTarget {
    log_end: Offset,
    at_ms: u64,
}

/// The leader's state. The default is that of a partition with one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leader {
    /// The log end offset when this leader epoch began. An earlier leader may have committed everything below it.
    epoch_start_offset: Offset,
    partition_epoch: PartitionEpoch,
    /// The coordinator of this internal partition could not load the log, so another replica should lead.
    pub(crate) wants_handover: bool,
    min_isr: usize,
    /// The leader recovery state is RECOVERING, after an unclean election (KIP-704).
    is_recovering: bool,
    followers: Vec<FollowerProgress>,
    /// The followers of the pending AlterPartition request, which is based on `partition_epoch`.
    proposal: Option<Vec<BrokerState>>,
    /// The earliest time at which a proposal is sent or resent.
    next_proposal_ms: u64,
}

impl FollowerProgress {
    /// The offset that the follower has acknowledged; -1 before its first fetch.
    fn durable_offset(&self) -> Offset {
        Offset(self.last_fetch.map_or(-1, |fetch| fetch.durable_offset))
    }

    /// Whether the follower may be proposed for the ISR. Its log must be durable up to `required`.
    fn may_join(&self, required: Offset, partition_epoch: PartitionEpoch, now_ms: u64) -> bool {
        // A fetch from an earlier partition epoch may describe a log that has been replaced since.
        let is_stale = self.last_fetch.is_some_and(|fetch| (0..partition_epoch.0).contains(&fetch.partition_epoch));
        (!is_stale || marks::injected_bug!("leader: propose a follower from a stale fetch"))
            && now_ms < self.proposable_until_ms
            && (self.durable_offset() >= required || marks::injected_bug!("leader: propose a follower that is behind"))
    }

    /// Raises the offsets in `fetch` to those in `last`, so that an out-of-order fetch does not set the follower's
    /// progress back. Outside the ISR, though, the follower may really have restarted its log.
    fn keep_progress(&self, fetch: &mut ReplicaFetch, last: &ReplicaFetch, fetch_offset: Offset) {
        let is_same_log = fetch_offset.0 >= last.durable_offset && fetch.partition_epoch == last.partition_epoch;
        if self.is_in_isr || is_same_log {
            fetch.durable_offset = fetch.durable_offset.max(last.durable_offset);
            fetch.log_start = fetch.log_start.max(last.log_start);
        }
    }

    /// Records when the follower was last caught up, judging by its last fetch. Under constant load a follower is never at the log
    /// end, so reaching an earlier log end counts as well.
    fn update_caught_up_time(&mut self, log_end: Offset, now_ms: u64) {
        let durable = self.durable_offset();
        let reached = self.catch_up_target.take_if(|target| target.log_end <= durable);
        let caught_up_ms = if durable >= log_end { Some(now_ms) } else { reached.map(|target| target.at_ms) };
        if let Some(caught_up_ms) = caught_up_ms {
            self.last_caught_up_ms = caught_up_ms;
            self.joining_until_ms = caught_up_ms + ISR_JOIN_WINDOW_MS;
        }

        self.catch_up_target.get_or_insert(CatchUpTarget { log_end, at_ms: now_ms });
    }

    /// Extends the time in which the follower can be proposed for the ISR. If the metadata does not let it join, that time ends, and
    /// the high watermark stops waiting for it.
    fn update_join_window(&mut self, fetch: &ReplicaFetch, now_ms: u64) {
        if fetch.may_join {
            self.proposable_until_ms = now_ms + ISR_JOIN_WINDOW_MS;
        } else {
            (self.joining_until_ms, self.proposable_until_ms) = (0, 0);
        }
    }

    fn is_lagging(&self, lag_ms_max: u64, now_ms: u64) -> bool {
        now_ms > self.last_caught_up_ms.saturating_add(lag_ms_max)
    }
}

impl Leader {
    /// The state at the start of a leader epoch. [`Leader::update_assignment`] adds the followers.
    pub(crate) fn new(epoch_start_offset: Offset) -> Leader {
        Leader { epoch_start_offset, ..Leader::default() }
    }

    pub(crate) fn epoch_start_offset(&self) -> Offset {
        self.epoch_start_offset
    }

    pub(crate) fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// Applies the partition's replicas and ISR from the metadata.
    pub(crate) fn update_assignment(&mut self, state: &PartitionImage, min_isr: usize, now_ms: u64) {
        // The controller has either accepted the pending proposal, or will reject it for its partition epoch.
        let partition_epoch = PartitionEpoch(state.partition_epoch);
        if partition_epoch != self.partition_epoch && !marks::injected_bug!("leader: keep a stale ISR proposal") {
            self.withdraw_proposal(0);
        }

        let progress_of = |&id: &i32| {
            let new = FollowerProgress { id, last_caught_up_ms: now_ms, last_fetch_ms: now_ms, ..Default::default() };
            let known = self.followers.iter().copied().find(|known| known.id == id).unwrap_or(new);
            let is_in_isr = state.isr.contains(&id);
            match (known.is_in_isr, is_in_isr) {
                // A follower that has left the ISR, or lost its log directory, must report its progress again.
                (true, false) => new,
                (_, false) if directory_of(state, id) == LOST_DIRECTORY => new,
                (false, true) => {
                    FollowerProgress { is_in_isr, last_caught_up_ms: now_ms, last_fetch_ms: now_ms, ..known }
                }
                _ => known,
            }
        };
        self.followers = state.replicas.iter().filter(|id| **id != state.leader).map(progress_of).collect();

        self.partition_epoch = partition_epoch;
        self.min_isr = min_isr;
        self.is_recovering = state.leader_recovery_state == RECOVERING;
    }

    /// The leader's log was truncated to `log_end`, so the followers' acknowledgements are invalid.
    pub(crate) fn handle_truncation(&mut self, log_end: Offset) {
        self.epoch_start_offset = log_end;
        for follower in &mut self.followers {
            (follower.last_fetch, follower.catch_up_target) = (None, None);
        }
    }

    /// Whether the ISR is large enough to commit records.
    pub(crate) fn has_min_isr(&self) -> bool {
        self.isr_count() >= self.min_isr
    }

    /// The error message for a producer while the partition is under min ISR.
    pub(crate) fn min_isr_error_message(&self) -> String {
        format!("{} replica(s) are in sync, and min.insync.replicas is {}", self.isr_count(), self.min_isr)
    }

    /// The offset to which the high watermark may advance: the lowest durable offset among the leader, the ISR, and the followers that
    /// are joining it. `None` under min ISR, where the high watermark does not advance.
    pub(crate) fn committed_offset(&self, leader_durable: Offset, now_ms: u64) -> Option<Offset> {
        let leader_durable =
            if marks::injected_bug!("leader: commit before its own flush") { Offset(i64::MAX) } else { leader_durable };
        let is_awaited = |follower: &&FollowerProgress| {
            follower.is_in_isr
                || ((follower.is_proposed || now_ms < follower.joining_until_ms)
                    && !marks::injected_bug!("leader: commit without a follower that is joining"))
        };

        (self.has_min_isr() || marks::injected_bug!("leader: commit under min ISR")).then(|| {
            let durable = self.followers.iter().filter(is_awaited).map(FollowerProgress::durable_offset);
            durable.fold(leader_durable, Offset::min)
        })
    }

    /// The lowest durable offset in the ISR, whatever its size.
    pub(crate) fn replicated_offset(&self, leader_durable: Offset) -> Offset {
        self.in_sync().map(FollowerProgress::durable_offset).fold(leader_durable, Offset::min)
    }

    /// The lowest log start offset in the ISR, for which DeleteRecords waits. It is -1 until each follower in the ISR has fetched.
    pub(crate) fn low_watermark(&self, leader_log_start: Offset) -> Offset {
        let starts = self.in_sync().map(|follower| Offset(follower.last_fetch.map_or(-1, |fetch| fetch.log_start)));
        starts.fold(leader_log_start, Offset::min)
    }

    /// Whether follower `id` is in the ISR and has `offset`, so that it can be a consumer's preferred read replica.
    pub(crate) fn follower_has_offset(&self, id: i32, offset: Offset) -> bool {
        self.last_in_sync_fetch(id).is_some_and(|fetch| (fetch.log_start..=fetch.durable_offset).contains(&offset.0))
    }

    /// Updates a follower's progress from its fetch. The caller has checked that the follower's log matches the leader's up to
    /// `fetch_offset`.
    pub(crate) fn record_fetch(
        &mut self,
        mut fetch: ReplicaFetch,
        fetch_offset: Offset,
        log_end: Offset,
        now_ms: u64,
    ) -> Result<(), ErrorCode> {
        let follower = self.followers.iter_mut().find(|it| it.id == fetch.id).ok_or(ErrorCode::UnknownLeaderEpoch)?;
        follower.last_fetch_ms = now_ms;

        // Only durable records count as acknowledged, and only as far as the logs are known to match.
        fetch.durable_offset = if marks::injected_bug!("leader: treat fetched records as durable") {
            fetch_offset.0
        } else {
            fetch.durable_offset.min(fetch_offset.0)
        };

        match follower.last_fetch {
            // The fetch is from an earlier process of that broker.
            Some(last) if fetch.broker_epoch != -1 && fetch.broker_epoch < last.broker_epoch => {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            // A follower has several connections, so its fetches can arrive out of order.
            Some(last) if fetch.broker_epoch == last.broker_epoch => {
                if (0..last.partition_epoch).contains(&fetch.partition_epoch) {
                    return Ok(());
                }
                follower.keep_progress(&mut fetch, &last, fetch_offset);
            }
            _ => {}
        }

        follower.last_fetch = Some(fetch);
        follower.update_caught_up_time(log_end, now_ms);
        follower.update_join_window(&fetch, now_ms);
        Ok(())
    }

    /// Whether the fetch shows only that a follower in the ISR is still at `log_end`. Its fetch session may then skip the partition,
    /// and report further fetches with [`Leader::record_idle_fetch`].
    pub(crate) fn is_idle_fetch(&self, fetch: &ReplicaFetch, log_end: Offset) -> bool {
        self.last_in_sync_fetch(fetch.id).is_some_and(|last| {
            (last.broker_epoch, last.partition_epoch) == (fetch.broker_epoch, fetch.partition_epoch)
                && last.durable_offset.min(fetch.durable_offset) >= log_end.0
                && last.log_start >= fetch.log_start
        })
    }

    /// Follower `id` sent an idle fetch at `at_ms`, so it was caught up then. Records may have been appended since.
    pub(crate) fn record_idle_fetch(&mut self, id: i32, at_ms: u64) {
        let Some(follower) = self.followers.iter_mut().find(|it| it.id == id && it.is_in_isr) else { return };
        follower.last_fetch_ms = follower.last_fetch_ms.max(at_ms);
        follower.last_caught_up_ms = follower.last_caught_up_ms.max(at_ms);
        // Reaching an older target would set `last_caught_up_ms` back.
        follower.catch_up_target.take_if(|target| target.at_ms < at_ms);
    }

    /// The leader has rejected all fetches until now, which must not count as its followers' silence or lag.
    pub(crate) fn restart_follower_timers(&mut self, now_ms: u64) {
        for follower in self.followers.iter_mut().filter(|it| it.is_in_isr) {
            (follower.last_fetch_ms, follower.last_caught_up_ms, follower.catch_up_target) = (now_ms, now_ms, None);
        }
    }

    /// Whether a follower in the ISR has fetched in this leader epoch.
    pub(crate) fn has_isr_fetched(&self) -> bool {
        self.in_sync().any(|follower| follower.last_fetch.is_some())
    }

    /// Whether the ISR has followers, and none of them has fetched for `for_ms`.
    pub(crate) fn is_isr_silent(&self, for_ms: u64, now_ms: u64) -> bool {
        let last_fetch_ms = self.in_sync().map(|follower| follower.last_fetch_ms).max();
        last_fetch_ms.is_some_and(|ms| now_ms >= ms + for_ms)
    }

    /// Whether some follower in the ISR has not fetched for `for_ms`.
    pub(crate) fn has_silent_follower(&self, for_ms: u64, now_ms: u64) -> bool {
        self.in_sync().any(|follower| now_ms >= follower.last_fetch_ms + for_ms)
    }

    /// Records which followers could be elected although they are outside the ISR.
    pub(crate) fn update_eligible(&mut self, is_eligible: impl Fn(i32) -> bool, now_ms: u64) {
        for follower in &mut self.followers {
            follower.eligible_since_ms = is_eligible(follower.id).then(|| follower.eligible_since_ms.unwrap_or(now_ms));
        }
    }

    /// Whether the leader is alone in the ISR, and no follower has fetched for `for_ms` although an eligible one was running. The
    /// leader is then probably the one that cannot be reached.
    pub(crate) fn is_isolated(&self, for_ms: u64, now_ms: u64) -> bool {
        self.followers.iter().all(|it| !it.is_in_isr && now_ms >= it.last_fetch_ms + for_ms)
            && self.followers.iter().any(|it| it.eligible_since_ms.is_some_and(|ms| now_ms >= ms + for_ms))
    }

    /// Lets [`Leader::propose_isr`] remove the followers that have not fetched for `for_ms`, provided that others have, and that min ISR
    /// still holds. The controller does not fence a broker that reaches it but not this leader.
    pub(crate) fn mark_unreachable_followers(&mut self, for_ms: u64, now_ms: u64) {
        let has_fetched = |it: &FollowerProgress, within_ms: u64| now_ms < it.last_fetch_ms.saturating_add(within_ms);

        // If the leader is the one that is partitioned away, its followers fall silent in quick succession. The shorter interval keeps
        // the last of them from counting as active.
        let active_count = self.in_sync().filter(|follower| has_fetched(follower, for_ms / 2)).count();
        let can_shrink = active_count > 0 && 1 + active_count >= self.min_isr;
        for follower in &mut self.followers {
            follower.is_unreachable = can_shrink && !has_fetched(follower, for_ms);
        }
    }

    /// Whether removing the followers that lag by more than `lag_ms_max` would leave the leader alone in the ISR, and under min ISR.
    pub(crate) fn would_shrink_to_leader(&self, lag_ms_max: u64, now_ms: u64) -> bool {
        self.min_isr > 1 && self.in_sync().all(|follower| follower.is_lagging(lag_ms_max, now_ms))
    }

    /// Whether no ISR change or leader handover can become due for as long as the followers only repeat their idle fetches. The
    /// periodic ISR check may then skip the partition.
    pub(crate) fn is_quiescent(&self, is_idle: impl Fn(i32) -> bool, now_ms: u64) -> bool {
        let is_stable = |follower: &FollowerProgress| match follower.is_in_isr {
            true => is_idle(follower.id),
            false => now_ms >= follower.proposable_until_ms && follower.eligible_since_ms.is_none(),
        };
        self.proposal.is_none() && !self.is_recovering && !self.wants_handover && self.followers.iter().all(is_stable)
    }

    /// Whether [`Leader::propose_isr`] would add a follower now.
    pub(crate) fn can_expand_isr(&self, high_watermark: Offset, now_ms: u64) -> bool {
        let may_join = |follower: &FollowerProgress| {
            !follower.is_in_isr && follower.may_join(self.offset_to_join(high_watermark), self.partition_epoch, now_ms)
        };
        self.proposal.is_none() && now_ms >= self.next_proposal_ms && self.followers.iter().any(may_join)
    }

    /// Returns the followers of the new ISR if an AlterPartition request is due. A pending proposal is resent unchanged.
    pub(crate) fn propose_isr(
        &mut self,
        high_watermark: Offset,
        log_end: Offset,
        lag_ms_max: u64,
        now_ms: u64,
    ) -> Option<Vec<BrokerState>> {
        if now_ms < self.next_proposal_ms {
            return None;
        }

        if self.proposal.is_none() {
            let (required, is_recovering) = (self.offset_to_join(high_watermark), self.is_recovering);
            let belongs_in_isr = |it: &FollowerProgress| match it.is_in_isr {
                true => it.durable_offset() >= log_end || !(it.is_unreachable || it.is_lagging(lag_ms_max, now_ms)),
                false => !is_recovering && it.may_join(required, self.partition_epoch, now_ms),
            };
            // A recovering leader proposes even an unchanged ISR, because the request also reports it as recovered.
            if !is_recovering && self.followers.iter().all(|it| it.is_in_isr == belongs_in_isr(it)) {
                return None;
            }

            self.followers.iter_mut().for_each(|it| it.is_proposed = belongs_in_isr(it));
            let broker_state = |follower: &FollowerProgress| BrokerState {
                broker_id: follower.id,
                broker_epoch: follower.last_fetch.map_or(-1, |fetch| fetch.broker_epoch),
            };
            self.proposal = Some(self.followers.iter().filter(|it| it.is_proposed).map(broker_state).collect());
        }

        self.next_proposal_ms = now_ms + PROPOSAL_RETRY_MS;
        self.proposal.clone()
    }

    /// Drops the pending proposal, which the controller can no longer accept. The next one is not made before `next_ms`.
    pub(crate) fn withdraw_proposal(&mut self, next_ms: u64) {
        (self.proposal, self.next_proposal_ms) = (None, next_ms);
        self.followers.iter_mut().for_each(|follower| follower.is_proposed = false);
    }

    /// The durable offset that a follower needs to join the ISR. A new leader's high watermark may be behind its predecessor's.
    fn offset_to_join(&self, high_watermark: Offset) -> Offset {
        high_watermark.max(self.epoch_start_offset)
    }

    /// The followers in the ISR.
    fn in_sync(&self) -> impl Iterator<Item = &FollowerProgress> {
        self.followers.iter().filter(|follower| follower.is_in_isr)
    }

    fn isr_count(&self) -> usize {
        1 + self.in_sync().count()
    }

    fn last_in_sync_fetch(&self, id: i32) -> Option<ReplicaFetch> {
        self.in_sync().find(|follower| follower.id == id)?.last_fetch
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assign(leader: &mut Leader, partition_epoch: i32, isr: &[i32]) {
        let state =
            PartitionImage { leader: 1, replicas: vec![1, 2], isr: isr.into(), partition_epoch, ..Default::default() };
        leader.update_assignment(&state, 1, 0);
    }

    fn fetch(leader: &mut Leader, partition_epoch: i32, durable: i64) {
        let fetch = ReplicaFetch {
            id: 2,
            broker_epoch: 9,
            partition_epoch,
            durable_offset: durable,
            log_start: 0,
            high_watermark: 0,
            may_join: true,
            is_throttled: false,
        };
        leader.record_fetch(fetch, Offset(durable), Offset(100), 0).unwrap();
    }

    #[test]
    fn a_delayed_fetch_from_an_earlier_partition_epoch_is_ignored() {
        let leader = &mut Leader::new(Offset(0));
        assign(leader, 5, &[1]);
        fetch(leader, 4, 100);
        assert_eq!(leader.propose_isr(Offset(50), Offset(100), 1_000, 0), None);
        fetch(leader, 5, 60);
        assert_eq!(
            leader.propose_isr(Offset(50), Offset(100), 1_000, 0),
            Some(vec![BrokerState { broker_id: 2, broker_epoch: 9 }])
        );
        assign(leader, 6, &[1, 2]);
        fetch(leader, 4, 100);
        assert_eq!(leader.committed_offset(Offset(100), 0), Some(Offset(60)));
    }

    #[test]
    fn an_unreachable_follower_is_removed_early_only_if_min_isr_still_holds() {
        for (min_isr, other_fetch_ms, expected) in [(2, 5_000, Some(1)), (3, 5_000, None), (1, 500, None)] {
            let leader = &mut Leader::new(Offset(0));
            let state = PartitionImage { leader: 1, replicas: vec![1, 2, 3], isr: vec![1, 2, 3], ..Default::default() };
            leader.update_assignment(&state, min_isr, 0);
            leader.followers[0].last_fetch_ms = other_fetch_ms;
            leader.mark_unreachable_followers(5_000, 5_000);
            assert_eq!(
                leader.propose_isr(Offset(0), Offset(100), 30_000, 5_000).map(|followers| followers.len()),
                expected
            );
        }
    }

    #[test]
    fn followers_are_neither_silent_nor_lagging_when_their_leader_begins_to_serve() {
        let leader = &mut Leader::new(Offset(0));
        assign(leader, 5, &[1, 2]);
        assert!(leader.is_isr_silent(5_000, 60_000));

        leader.restart_follower_timers(60_000);
        assert!(!leader.is_isr_silent(5_000, 60_000));
        assert_eq!(leader.propose_isr(Offset(0), Offset(100), 30_000, 60_000), None);
    }

    #[test]
    fn only_a_fetch_from_the_isr_shows_that_the_leader_is_reachable() {
        let leader = &mut Leader::new(Offset(0));
        assign(leader, 5, &[1]);
        fetch(leader, 5, 60);
        assert!(!leader.has_isr_fetched());
        assign(leader, 6, &[1, 2]);
        assert!(leader.has_isr_fetched());
    }

    #[test]
    fn a_kafka_follower_joins_without_a_partition_epoch_unless_its_directory_is_lost() {
        let leader = &mut Leader::new(Offset(0));
        assign(leader, 5, &[1]);
        fetch(leader, -1, 100);
        assert!(leader.can_expand_isr(Offset(50), 0));
        let directories = vec![LOST_DIRECTORY; 2];
        leader.update_assignment(
            &PartitionImage { leader: 1, replicas: vec![1, 2], isr: vec![1], directories, ..Default::default() },
            1,
            0,
        );
        assert!(!leader.can_expand_isr(Offset(50), 0));
    }
}
