//! What the leader of a partition knows of its followers in one epoch, and what follows from that.
//!
//! The ISR is taken from the metadata alone, never from the controller's answer: so the leader always sees it together with the
//! `min.insync.replicas` that the controller saw.

use crate::io::PartitionEpoch;
use crate::limits::{JOINING_MS, PROPOSAL_RETRY_MS};
use crate::metadata::PartitionImage;
use crate::metadata::image::{LOST_DIRECTORY, RECOVERING, directory_of};

use protocol::ErrorCode;
use protocol::messages::alter_partition::BrokerState;

/// What a follower's fetch says of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaFetch {
    /// Its broker.
    pub id: i32,
    /// The epoch of that broker's registration, or -1.
    pub broker_epoch: i64,
    /// The partition epoch that it knew, or -1. In a later one its log may have been replaced by an empty one.
    pub partition_epoch: i32,
    /// What it acknowledges.
    pub flushed: i64,
    /// Where its log starts.
    pub log_start: i64,
    /// It is answered at once if the high watermark is above this.
    pub high_watermark: i64,
    /// The metadata allows it into the ISR.
    pub may_join: bool,
    /// What it gets counts against `leader.replication.throttled.rate`.
    pub is_throttled: bool,
}

/// One follower.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    id: i32,
    is_in_isr: bool,
    /// Whether it is in the ISR that is proposed. It may be in the controller's already, and so counts as a member.
    is_proposed: bool,
    /// Its last fetch, with the most that its process has acknowledged.
    fetch: Option<ReplicaFetch>,
    /// When the leader's log last ended where the follower has flushed by now.
    caught_up_ms: u64,
    /// An end of the leader's log that it has yet to reach, and when that was the end.
    goal: Option<(i64, u64)>,
    /// Outside the ISR: until when the high watermark waits for it.
    joining_until_ms: u64,
    /// Outside the ISR: until when its last fetch is fresh enough to propose it by.
    heard_until_ms: u64,
    /// When it last fetched, or became a follower or a member of the ISR.
    fetched_ms: u64,
    /// It has stopped fetching while the others go on.
    is_cut_off: bool,
    /// Outside the ISR: since when it is eligible to lead, and its broker runs.
    eligible_since_ms: Option<u64>,
}

/// The leader's state. The default is that of a partition with one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leader {
    /// Where the log ended when the epoch began. An earlier leader may have committed all of that.
    pub(crate) epoch_start: i64,
    pub(crate) partition_epoch: PartitionEpoch,
    /// Its coordinator could not read the log.
    pub(crate) wants_successor: bool,
    min_isr: usize,
    is_recovering: bool,
    followers: Vec<Progress>,
    /// The followers that are proposed for the ISR on top of `partition_epoch`.
    proposal: Option<Vec<BrokerState>>,
    /// Not before this is a proposal sent, or sent again.
    propose_ms: u64,
}

impl Progress {
    fn flushed(&self) -> i64 {
        self.fetch.map_or(-1, |fetch| fetch.flushed)
    }

    fn may_join(&self, committed: i64, partition_epoch: PartitionEpoch, now_ms: u64) -> bool {
        let is_stale = self.fetch.is_some_and(|fetch| (0..partition_epoch.0).contains(&fetch.partition_epoch));
        (!is_stale || marks::planted!("leader: propose a follower by what its earlier log had"))
            && now_ms < self.heard_until_ms
            && (self.flushed() >= committed || marks::planted!("leader: propose a follower that is behind"))
    }
}

impl Leader {
    /// At the beginning of an epoch, without followers yet.
    pub(crate) fn new(epoch_start: i64) -> Leader {
        Leader { epoch_start, ..Leader::default() }
    }

    /// Takes replicas and ISR as the metadata has them.
    pub(crate) fn update_assignment(&mut self, state: &PartitionImage, min_isr: usize, now_ms: u64) {
        let partition_epoch = PartitionEpoch(state.partition_epoch);
        if partition_epoch != self.partition_epoch && !marks::planted!("leader: keep a proposal for ever") {
            self.withdraw_proposal(0);
        }
        let follower = |id: &i32| {
            let new = Progress { id: *id, caught_up_ms: now_ms, fetched_ms: now_ms, ..Progress::default() };
            let known = self.followers.iter().copied().find(|known| known.id == *id).unwrap_or(new);
            let is_in_isr = state.isr.contains(id);
            match (known.is_in_isr, is_in_isr) {
                // It has to show again what it has.
                (true, false) => new,
                (_, false) if directory_of(state, *id) == LOST_DIRECTORY => new,
                (false, true) => Progress { is_in_isr, caught_up_ms: now_ms, fetched_ms: now_ms, ..known },
                _ => known,
            }
        };
        self.followers = state.replicas.iter().filter(|id| **id != state.leader).map(follower).collect();
        (self.partition_epoch, self.min_isr) = (partition_epoch, min_isr);
        self.is_recovering = state.leader_recovery_state == RECOVERING;
    }

    /// The log has been cut at `end`, so what the followers have acknowledged counts no more.
    pub(crate) fn handle_truncation(&mut self, end: i64) {
        self.epoch_start = end;
        self.followers.iter_mut().for_each(|it| (it.fetch, it.goal) = (None, None));
    }

    /// Whether the ISR is large enough for records to be committed.
    pub(crate) fn has_min_isr(&self) -> bool {
        self.isr_count() >= self.min_isr
    }

    /// Why it is not, for a producer.
    pub(crate) fn min_isr_error_message(&self) -> String {
        format!("{} replica(s) are in sync, and min.insync.replicas is {}", self.isr_count(), self.min_isr)
    }

    fn isr_count(&self) -> usize {
        1 + self.followers.iter().filter(|it| it.is_in_isr).count()
    }

    /// Up to where all replicas that count have flushed; `None` while the high watermark stands still.
    pub(crate) fn committed_offset(&self, own_flushed: i64, now_ms: u64) -> Option<i64> {
        let own_flushed = if marks::planted!("leader: commit before its own flush") { i64::MAX } else { own_flushed };
        let counts = |it: &&Progress| {
            it.is_in_isr
                || ((it.is_proposed || now_ms < it.joining_until_ms)
                    && !marks::planted!("leader: commit without a follower that is joining"))
        };
        (self.has_min_isr() || marks::planted!("leader: commit with too few in sync"))
            .then(|| self.followers.iter().filter(counts).map(Progress::flushed).fold(own_flushed, i64::min))
    }

    /// The lowest start of the logs in sync.
    pub(crate) fn low_watermark(&self, own: i64) -> i64 {
        self.followers
            .iter()
            .filter(|it| it.is_in_isr)
            .map(|it| it.fetch.map_or(-1, |fetch| fetch.log_start))
            .fold(own, i64::min)
    }

    /// Whether there are followers in the ISR, and none of them has fetched for so many milliseconds.
    pub(crate) fn is_isr_silent(&self, for_ms: u64, now_ms: u64) -> bool {
        let last_ms = self.followers.iter().filter(|it| it.is_in_isr).map(|it| it.fetched_ms).max();
        last_ms.is_some_and(|ms| now_ms >= ms + for_ms)
    }

    /// Notes which followers could lead although they are outside the ISR.
    pub(crate) fn update_eligible(&mut self, is_eligible: impl Fn(i32) -> bool, now_ms: u64) {
        for it in &mut self.followers {
            it.eligible_since_ms = is_eligible(it.id).then(|| it.eligible_since_ms.unwrap_or(now_ms));
        }
    }

    /// Whether it is alone in the ISR, and for so many milliseconds no follower has fetched although an eligible one was running.
    pub(crate) fn is_isolated(&self, for_ms: u64, now_ms: u64) -> bool {
        self.followers.iter().all(|it| !it.is_in_isr && now_ms >= it.fetched_ms + for_ms)
            && self.followers.iter().any(|it| it.eligible_since_ms.is_some_and(|ms| now_ms >= ms + for_ms))
    }

    /// Whether a follower in the ISR has fetched in this epoch.
    pub(crate) fn has_isr_fetched(&self) -> bool {
        self.followers.iter().any(|it| it.is_in_isr && it.fetch.is_some())
    }

    /// Lets [`Leader::propose_isr`] remove the followers that have not fetched for so many milliseconds, if others have and min ISR holds.
    /// The controller does not fence a broker that reaches it but not this leader.
    pub(crate) fn mark_unreachable_followers(&mut self, for_ms: u64, now_ms: u64) {
        let is_heard = |it: &Progress, within_ms: u64| now_ms < it.fetched_ms.saturating_add(within_ms);
        // When the leader is the one that is cut off, its followers fall silent one shortly after the other.
        let heard = self.followers.iter().filter(|it| it.is_in_isr && is_heard(it, for_ms / 2)).count();
        let can_spare = heard > 0 && 1 + heard >= self.min_isr;
        self.followers.iter_mut().for_each(|it| it.is_cut_off = can_spare && !is_heard(it, for_ms));
    }

    /// Whether removing the followers that lag by so many milliseconds would leave the leader alone and under min ISR.
    pub(crate) fn would_shrink_to_leader(&self, lag_ms_max: u64, now_ms: u64) -> bool {
        let mut in_sync = self.followers.iter().filter(|it| it.is_in_isr);
        self.min_isr > 1 && in_sync.all(|it| now_ms > it.caught_up_ms.saturating_add(lag_ms_max))
    }

    /// Whether a consumer finds `offset` at this follower.
    pub(crate) fn follower_has_offset(&self, id: i32, offset: i64) -> bool {
        let fetch = self.followers.iter().find(|it| it.id == id && it.is_in_isr).and_then(|it| it.fetch);
        fetch.is_some_and(|fetch| (fetch.log_start..=fetch.flushed).contains(&offset))
    }

    /// A follower whose log agrees with ours up to `offset` fetches. Ours ends at `end`.
    pub(crate) fn record_fetch(
        &mut self,
        mut fetch: ReplicaFetch,
        offset: i64,
        end: i64,
        now_ms: u64,
    ) -> Result<(), ErrorCode> {
        let follower = self.followers.iter_mut().find(|it| it.id == fetch.id).ok_or(ErrorCode::UnknownLeaderEpoch)?;
        follower.fetched_ms = now_ms;
        fetch.flushed = if marks::planted!("leader: take what is fetched for flushed") {
            offset
        } else {
            fetch.flushed.min(offset)
        };
        match follower.fetch {
            Some(last) if fetch.broker_epoch != -1 && fetch.broker_epoch < last.broker_epoch => {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            // A follower has several connections, so a fetch may be older than the last one. Outside the ISR it may have begun anew.
            Some(last) if fetch.broker_epoch == last.broker_epoch => {
                if (0..last.partition_epoch).contains(&fetch.partition_epoch) {
                    return Ok(());
                }
                if follower.is_in_isr || (offset >= last.flushed && fetch.partition_epoch == last.partition_epoch) {
                    (fetch.flushed, fetch.log_start) =
                        (fetch.flushed.max(last.flushed), fetch.log_start.max(last.log_start));
                }
            }
            _ => {}
        }
        follower.fetch = Some(fetch);
        let reached_ms = follower.goal.take_if(|(goal, _)| *goal <= fetch.flushed).map(|(_, ms)| ms);
        if let Some(ms) = if fetch.flushed >= end { Some(now_ms) } else { reached_ms } {
            (follower.caught_up_ms, follower.joining_until_ms) = (ms, ms + JOINING_MS);
        }
        follower.goal.get_or_insert((end, now_ms));
        follower.heard_until_ms = now_ms + JOINING_MS;
        if !fetch.may_join {
            (follower.joining_until_ms, follower.heard_until_ms) = (0, 0);
        }
        Ok(())
    }

    /// Whether the fetch shows only that a follower in the ISR is still at `end`.
    pub(crate) fn is_idle_fetch(&self, fetch: &ReplicaFetch, end: i64) -> bool {
        let last = self.followers.iter().find(|it| it.id == fetch.id && it.is_in_isr).and_then(|it| it.fetch);
        last.is_some_and(|last| {
            (last.broker_epoch, last.partition_epoch) == (fetch.broker_epoch, fetch.partition_epoch)
                && last.flushed.min(fetch.flushed) >= end
                && last.log_start >= fetch.log_start
        })
    }

    /// The follower sent such a fetch at `at_ms`. Records may have been appended since.
    pub(crate) fn record_idle_fetch(&mut self, id: i32, at_ms: u64) {
        let Some(follower) = self.followers.iter_mut().find(|it| it.id == id && it.is_in_isr) else { return };
        follower.fetched_ms = follower.fetched_ms.max(at_ms);
        follower.caught_up_ms = follower.caught_up_ms.max(at_ms);
        // Reaching an older goal would set `caught_up_ms` back.
        follower.goal.take_if(|(_, ms)| *ms < at_ms);
    }

    /// Whether no ISR change or handover can become due while the idle followers repeat their fetches and nothing else happens.
    pub(crate) fn is_quiescent(&self, is_idle: impl Fn(i32) -> bool, now_ms: u64) -> bool {
        let is_at_rest = |it: &Progress| match it.is_in_isr {
            true => is_idle(it.id),
            false => now_ms >= it.heard_until_ms && it.eligible_since_ms.is_none(),
        };
        self.proposal.is_none() && !self.is_recovering && !self.wants_successor && self.followers.iter().all(is_at_rest)
    }

    /// Whether [`Leader::propose_isr`] would add a follower now.
    pub(crate) fn can_expand_isr(&self, high_watermark: i64, now_ms: u64) -> bool {
        let may_join = |it: &Progress| {
            !it.is_in_isr && it.may_join(high_watermark.max(self.epoch_start), self.partition_epoch, now_ms)
        };
        self.proposal.is_none() && now_ms >= self.propose_ms && self.followers.iter().any(may_join)
    }

    /// The followers that should be in the ISR, if the controller has to be told so now.
    pub(crate) fn propose_isr(
        &mut self,
        high_watermark: i64,
        end: i64,
        lag_ms_max: u64,
        now_ms: u64,
    ) -> Option<Vec<BrokerState>> {
        if now_ms < self.propose_ms {
            return None;
        }
        if self.proposal.is_none() {
            let (committed, is_recovering) = (high_watermark.max(self.epoch_start), self.is_recovering);
            let belongs = |it: &Progress| match it.is_in_isr {
                true => it.flushed() >= end || (!it.is_cut_off && now_ms <= it.caught_up_ms.saturating_add(lag_ms_max)),
                false => !is_recovering && it.may_join(committed, self.partition_epoch, now_ms),
            };
            if !is_recovering && self.followers.iter().all(|it| it.is_in_isr == belongs(it)) {
                return None;
            }
            self.followers.iter_mut().for_each(|it| it.is_proposed = belongs(it));
            let state = |it: &Progress| BrokerState {
                broker_id: it.id,
                broker_epoch: it.fetch.map_or(-1, |fetch| fetch.broker_epoch),
            };
            self.proposal = Some(self.followers.iter().filter(|it| it.is_proposed).map(state).collect());
        }
        self.propose_ms = now_ms + PROPOSAL_RETRY_MS;
        self.proposal.clone()
    }

    /// The proposal will not be taken any more; the next one is not made before `next_ms`.
    pub(crate) fn withdraw_proposal(&mut self, next_ms: u64) {
        (self.proposal, self.propose_ms) = (None, next_ms);
        self.followers.iter_mut().for_each(|it| it.is_proposed = false);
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

    fn fetch(leader: &mut Leader, partition_epoch: i32, flushed: i64) {
        let fetch = ReplicaFetch {
            id: 2,
            broker_epoch: 9,
            partition_epoch,
            flushed,
            log_start: 0,
            high_watermark: 0,
            may_join: true,
            is_throttled: false,
        };
        leader.record_fetch(fetch, flushed, 100, 0).unwrap();
    }

    #[test]
    fn a_late_fetch_of_a_log_that_was_replaced_counts_for_nothing() {
        let leader = &mut Leader::new(0);
        assign(leader, 5, &[1]);
        fetch(leader, 4, 100);
        assert_eq!(leader.propose_isr(50, 100, 1_000, 0), None);
        fetch(leader, 5, 60);
        assert_eq!(leader.propose_isr(50, 100, 1_000, 0), Some(vec![BrokerState { broker_id: 2, broker_epoch: 9 }]));
        assign(leader, 6, &[1, 2]);
        fetch(leader, 4, 100);
        assert_eq!(leader.committed_offset(100, 0), Some(60));
    }

    #[test]
    fn a_silent_follower_leaves_early_only_if_the_others_suffice() {
        for (min_isr, heard_ms, expected) in [(2, 5_000, Some(1)), (3, 5_000, None), (1, 500, None)] {
            let leader = &mut Leader::new(0);
            let state = PartitionImage { leader: 1, replicas: vec![1, 2, 3], isr: vec![1, 2, 3], ..Default::default() };
            leader.update_assignment(&state, min_isr, 0);
            leader.followers[0].fetched_ms = heard_ms;
            leader.mark_unreachable_followers(5_000, 5_000);
            assert_eq!(leader.propose_isr(0, 100, 30_000, 5_000).map(|followers| followers.len()), expected);
        }
    }

    #[test]
    fn only_a_follower_in_sync_shows_that_the_leader_can_be_reached() {
        let leader = &mut Leader::new(0);
        assign(leader, 5, &[1]);
        fetch(leader, 5, 60);
        assert!(!leader.has_isr_fetched());
        assign(leader, 6, &[1, 2]);
        assert!(leader.has_isr_fetched());
    }

    #[test]
    fn a_kafka_joins_without_an_epoch_unless_its_replica_is_lost() {
        let leader = &mut Leader::new(0);
        assign(leader, 5, &[1]);
        fetch(leader, -1, 100);
        assert!(leader.can_expand_isr(50, 0));
        let directories = vec![LOST_DIRECTORY; 2];
        leader.update_assignment(
            &PartitionImage { leader: 1, replicas: vec![1, 2], isr: vec![1], directories, ..Default::default() },
            1,
            0,
        );
        assert!(!leader.can_expand_isr(50, 0));
    }
}
