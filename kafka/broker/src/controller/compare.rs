//! Electing a leader by comparing logs, for a partition whose ISR is empty.
//!
//! An eligible leader replica (KIP-966) once had every committed record, but its disk may have lost some while its broker was down.
//! So the replicas of a leaderless partition [report](crate::replication::report) their logs, and [`choose`] decides:
//!
//! | eligible replicas that can lead | decision |
//! |---|---|
//! | one that has not restarted since it was in sync | it leads at once; if its peers cannot reach it, one as complete goes first |
//! | only restarted ones | the most complete log leads, once all replicas have reported or after [`COMPARE_WAIT_MS`] |
//! | a single suspect one, while another eligible replica is down | wait |
//! | several that survived the [recovery](super::recovery) of the quorum | the most complete log of all survivors leads, once they have reported |
//! | none, while one is down | wait |
//! | none, and one's log directory is missing | wait (`plan/directories.rs`) |
//! | none is left | the most complete log leads, once all replicas have reported |
//!
//! An unclean election waits only for the replicas that are running. It alone can pick a damaged log, and does so if that has more
//! readable records than the intact log that would lead otherwise. With no intact log, and an eligible replica down, only an operator can.
//! The same holds for a partial copy: its replica had more records before it set its log aside, relying on the one that is down.

use super::limits::COMPARE_WAIT_MS;
use crate::PartitionKey;
use crate::replication::report::{LogState, ReportedCompleteness};
use std::collections::{BTreeMap, HashMap};

/// The log reports that the active controller has. They are not persisted: brokers repeat them while there is no leader.
#[derive(Debug, Default)]
pub(crate) struct LogReports(pub(super) BTreeMap<PartitionKey, Round>);

/// The reports for one partition in one leader epoch.
#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) leader_epoch: i32,
    /// By broker id.
    pub(super) logs: HashMap<i32, Reported>,
    /// A warning that the partition stays offline has been logged.
    pub(super) has_warned: bool,
    /// The leader that began this round, because no follower reached it.
    pub(super) resigned: Option<i32>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Reported {
    pub(super) broker_epoch: i64,
    /// When this process first reported.
    pub(super) since_ms: u64,
    pub(super) log: LogState,
}

impl LogReports {
    /// Records a report for the partition's current leader epoch.
    pub(crate) fn add(&mut self, key: PartitionKey, leader_epoch: i32, broker: (i32, i64), log: LogState, now_ms: u64) {
        let round = self.0.entry(key).or_default();
        if round.leader_epoch != leader_epoch {
            *round = Round { leader_epoch, ..Round::default() };
        }
        let (id, broker_epoch) = broker;
        let earlier = round.logs.get(&id).filter(|earlier| earlier.broker_epoch == broker_epoch);
        let since_ms = earlier.map_or(now_ms, |earlier| earlier.since_ms);
        round.logs.insert(id, Reported { broker_epoch, since_ms, log });
    }
}

/// One replica, as the election sees it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replica {
    pub(super) id: i32,
    pub(super) is_eligible: bool,
    /// Its broker is unfenced and not shutting down.
    pub(super) is_active: bool,
    /// Its broker is isolated from its peers, or it has resigned because no follower reached it.
    pub(super) is_unreachable: bool,
    /// The metadata may not know that it has the newest records.
    pub(super) is_awaited: bool,
    /// After a recovery: its last batch is from a leader epoch whose end the metadata knows, so its eligibility is up to date.
    pub(super) is_superseded: bool,
    /// It was the last leader, and still has that log directory.
    pub(super) was_leader: bool,
    /// Its report, and how long ago it first came, in milliseconds.
    pub(super) log: Option<(LogState, u64)>,
}

/// Whether an election may lose committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    Clean,
    /// `unclean.leader.election.enable` is set.
    Unclean,
    /// An operator has requested an unclean election.
    Forced,
}

/// The outcome of an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Choice {
    pub(super) leader: i32,
    /// The leader is known to have every committed record.
    pub(super) is_clean: bool,
    /// Restarted replicas with shorter logs. They stop being eligible, because a second restart would hide that they were suspect.
    pub(super) behind: Vec<i32>,
}

/// Why no leader is elected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// A replica is down or has not reported.
    Replicas,
    /// This replica could lead, but may lack records that a replica which is down has.
    SecondCopy(i32),
    /// The most complete log, on this broker, is damaged.
    Repair(i32),
    /// The most complete log, on this broker, is a partial copy of one that is down.
    Source(i32),
    /// This replica survived the loss of the quorum, and its log is not known.
    Survivor(i32),
}

/// A replica that has reported.
#[derive(Clone, Copy, Debug)]
struct Candidate {
    replica: Replica,
    log: LogState,
    age_ms: u64,
}

impl Candidate {
    fn can_lead(&self) -> bool {
        self.replica.is_active && self.is_intact()
    }

    fn is_intact(&self) -> bool {
        !matches!(self.log.completeness, ReportedCompleteness::Unavailable | ReportedCompleteness::Damaged)
    }

    /// Damage can hide or falsify a log's last epoch, so a damaged log is compared by this.
    fn readable(&self) -> i64 {
        self.log.end.saturating_sub(self.log.unreadable)
    }

    fn length(&self) -> (i32, i64) {
        (self.log.last_epoch, self.log.end)
    }

    /// Whether this log shows no records beyond `other`. One that cannot be read reports its end without its last epoch.
    fn is_within(&self, other: &Candidate) -> bool {
        self.length() <= other.length() && (self.is_intact() || self.log.end <= other.log.end)
    }

    /// Whether this log certainly has every committed record that the shorter `other` has.
    ///
    /// A later epoch does not show that: it may belong to an uncommitted tail that diverged from what was committed afterwards.
    fn covers(&self, other: &Candidate) -> bool {
        self.log.last_epoch == other.log.last_epoch || other.log.end == 0 || self.log.high_watermark >= other.log.end
    }

    /// Whether `other` may have diverged from this log below what this one knows to be committed.
    fn doubts(&self, other: &Candidate) -> bool {
        !other.covers(self) && self.log.high_watermark > other.log.high_watermark
    }
}

/// Decides by the table above. `replicas` are in order of preference.
pub(super) fn choose(replicas: &[Replica], policy: Policy) -> Result<Choice, Wait> {
    let candidate = |replica: &Replica| replica.log.map(|(log, age_ms)| Candidate { replica: *replica, log, age_ms });
    let reported: Vec<Candidate> = replicas.iter().filter_map(candidate).collect();
    let intact = choose_intact(replicas, &reported, policy);
    let Some(damaged) = least_damaged(&reported) else { return intact };

    // The surplus of a stale log from an earlier epoch is an uncommitted tail.
    let is_current = |other: &Candidate| {
        damaged.replica.is_eligible || damaged.log.last_epoch >= other.log.last_epoch || damaged.covers(other)
    };
    let beats = |other: &Candidate| damaged.readable() > other.readable() && is_current(other);
    // After a power cut, the replica that could supply the batches may just be slower to start.
    let awaits_copy = policy != Policy::Forced && replicas.iter().any(|it| it.is_eligible && !it.is_active);
    let salvage = Ok(Choice { leader: damaged.replica.id, is_clean: false, behind: Vec::new() });
    let mut rivals = reported.iter().filter(|it| it.is_intact() && (it.replica.is_active || policy != Policy::Forced));
    match &intact {
        Ok(Choice { is_clean: true, .. }) => intact,
        Err(Wait::Replicas) if policy == Policy::Clean && rivals.all(|it| beats(it) && !it.replica.is_eligible) => {
            Err(Wait::Repair(damaged.replica.id))
        }
        _ if policy == Policy::Clean => intact,
        Ok(choice) if rivals.any(|it| it.replica.id == choice.leader && beats(it)) => salvage,
        Err(_) if rivals.next().is_none() && has_all_running(replicas) => {
            if awaits_copy {
                Err(Wait::Repair(damaged.replica.id))
            } else {
                salvage
            }
        }
        _ => intact,
    }
}

/// The damaged log with the most readable records. An eligible one goes first if it has no more damage or a later epoch: the other's
/// surplus is uncommitted.
fn least_damaged(reported: &[Candidate]) -> Option<&Candidate> {
    let damaged = || {
        reported.iter().rev().filter(|it| it.replica.is_active && it.log.completeness == ReportedCompleteness::Damaged)
    };
    let most = damaged().max_by_key(|it| it.readable())?;
    let goes_first =
        |it: &Candidate| it.log.unreadable <= most.log.unreadable || it.log.last_epoch > most.log.last_epoch;
    damaged().max_by_key(|it| (it.replica.is_eligible && goes_first(it), it.readable()))
}

fn has_all_running(replicas: &[Replica]) -> bool {
    replicas.iter().all(|it| !it.is_active || it.log.is_some())
}

/// The election among the logs that can lead as they are.
fn choose_intact(replicas: &[Replica], reported: &[Candidate], policy: Policy) -> Result<Choice, Wait> {
    let eligible = || reported.iter().filter(|it| it.replica.is_eligible);
    let choice = |leader: &Candidate, is_clean: bool| {
        assert!(leader.can_lead(), "only an active replica with an intact log is chosen here: {leader:?}");
        let behind = eligible()
            .filter(|it| it.log.completeness != ReportedCompleteness::Confirmed && it.length() < leader.length());
        Ok(Choice { leader: leader.replica.id, is_clean, behind: behind.map(|it| it.replica.id).collect() })
    };

    if replicas.iter().any(|it| it.is_awaited) {
        return choose_survivor(replicas, reported, policy).and_then(|(leader, is_clean)| choice(leader, is_clean));
    }

    // A log without its start is chosen only if no sound, eligible log has the start.
    let is_whole =
        |it: &&Candidate| it.can_lead() && !it.log.lacks_start && it.log.completeness != ReportedCompleteness::Suspect;
    let has_whole = eligible().any(|it| is_whole(&it));
    let pool = || reported.iter().filter(|it| it.can_lead() && !(has_whole && it.log.lacks_start));
    let is_trusted = |it: &&Candidate| {
        it.log.completeness == ReportedCompleteness::Confirmed
            || marks::injected_bug!("controller: elect without comparing logs")
    };
    let whole = || eligible().filter(|it| it.can_lead() && !it.log.lacks_start);

    // An eligible replica that has not restarted has every committed record, so no comparison is needed.
    if let Some(verified) = whole().find(is_trusted) {
        if !verified.replica.is_unreachable {
            return choice(verified, true);
        }
        let is_as_complete = |it: &&Candidate| is_trusted(it) || it.length() == verified.length();
        let is_late = |it: &Replica| it.is_eligible && it.is_active && it.log.is_none();
        let may_wait = policy != Policy::Forced && verified.age_ms < COMPARE_WAIT_MS;
        return match whole().filter(is_as_complete).find(|it| !it.replica.is_unreachable) {
            None if may_wait && replicas.iter().any(is_late) => Err(Wait::Replicas),
            reachable => choice(reachable.unwrap_or(verified), true),
        };
    }

    // Otherwise compare the logs. Wait for an eligible replica with a longer log whose broker is about to be unfenced.
    let Some(longest) = most_complete(pool()) else { return Err(Wait::Replicas) };
    let has_all = replicas.iter().all(|it| it.is_active && it.log.is_some());
    let has_all_running = has_all_running(replicas);
    let is_starting = |it: &Candidate| !it.replica.is_active && it.is_intact();
    if policy != Policy::Forced && eligible().any(|it| is_starting(it) && it.length() > longest.length()) {
        return Err(Wait::Replicas);
    }

    // The best eligible log leads, unless an ineligible one extends it. A suspect log needs confirmation from a second
    // one.
    if let Some(best) = most_complete(pool().filter(|it| it.replica.is_eligible)) {
        let leader = if longest.length() > best.length() && longest.covers(best) { longest } else { best };
        let has_waited = best.age_ms >= COMPARE_WAIT_MS || (policy == Policy::Forced && has_all_running);
        let witnesses = eligible().filter(|it| it.is_within(leader)).count();
        // An empty log may have been created in place of a lost one, so it confirms no other.
        let copies = eligible().filter(|it| it.is_within(leader) && (it.log.end > 0 || leader.log.end == 0));
        let is_sure = best.log.completeness != ReportedCompleteness::Suspect
            || copies.count() >= 2
            || witnesses == replicas.iter().filter(|it| it.is_eligible).count();
        return match (has_all || has_waited, is_sure || policy != Policy::Clean) {
            (false, _) => Err(Wait::Replicas),
            (true, false) => Err(Wait::SecondCopy(leader.replica.id)),
            (true, true) => choice(leader, is_sure),
        };
    }

    // No eligible replica can lead, so any election from here on is unclean.
    let is_source_down = replicas.iter().any(|it| it.is_eligible && !it.is_active);
    if policy == Policy::Unclean && longest.log.is_partial_copy && is_source_down {
        return Err(Wait::Source(longest.replica.id));
    }

    // An empty or stale log must not replace a longer one that a repair could bring back.
    let is_best_left = replicas.iter().all(|it| !it.is_eligible) && reported.iter().all(|it| it.is_within(longest));
    let is_last_leader = |it: &Candidate| {
        it.replica.was_leader
            && it.log.end > 0
            && it.log.completeness != ReportedCompleteness::Suspect
            && it.age_ms >= COMPARE_WAIT_MS
    };
    if (policy != Policy::Clean && has_all_running) || (is_best_left && (has_all || pool().any(is_last_leader))) {
        return choice(longest, false);
    }
    Err(Wait::Replicas)
}

/// The leader after a recovery of the quorum, and whether that is clean. Any survivor may have been in sync last. The eligible ones
/// only show how much is committed at least.
fn choose_survivor<'a>(
    replicas: &[Replica],
    reported: &'a [Candidate],
    policy: Policy,
) -> Result<(&'a Candidate, bool), Wait> {
    // A broker reports before it is unfenced. Only an operator's election skips it during that time.
    let counts = |it: &Candidate| it.is_intact() && (it.replica.is_active || policy != Policy::Forced);
    // A later epoch may be a tail that was never committed.
    let committed = reported.iter().filter(|it| counts(it)).map(|it| it.log.high_watermark.min(it.log.end)).max();
    // So is the tail of a replica that was out of sync, if it may diverge below what an eligible one knows to be committed.
    let is_overruled = |it: &Candidate| {
        it.replica.is_superseded
            && !it.replica.is_eligible
            && reported.iter().any(|other| counts(other) && other.replica.is_eligible && other.doubts(it))
    };
    let is_current = |it: &&Candidate| Some(it.log.end) >= committed && !is_overruled(it);
    let leader = most_complete(reported.iter().filter(is_current).filter(|it| it.can_lead())).ok_or(Wait::Replicas)?;

    let is_unknown = |it: &Replica| it.log.is_none_or(|(log, _)| log.completeness == ReportedCompleteness::Unavailable);
    let absent = replicas.iter().find(|it| it.is_awaited && is_unknown(it));
    let mut ahead = reported.iter().filter(is_current).filter(|it| it.replica.is_awaited && !it.is_within(leader));
    let has_all = absent.is_none() && ahead.clone().next().is_none();
    let may_lead = match policy {
        Policy::Clean => has_all,
        Policy::Unclean => absent.is_none() && !ahead.any(Candidate::is_intact),
        Policy::Forced => has_all_running(replicas),
    };
    let is_doubted = |it: &Candidate| it.is_intact() && it.doubts(leader) && !is_overruled(it);
    let is_clean = has_all && replicas.iter().any(|it| it.is_eligible) && !reported.iter().any(is_doubted);
    match absent {
        _ if may_lead => Ok((leader, is_clean)),
        Some(absent) if leader.age_ms >= COMPARE_WAIT_MS => Err(Wait::Survivor(absent.id)),
        _ => Err(Wait::Replicas),
    }
}

/// Of equally complete logs, the first.
fn most_complete<'a>(candidates: impl DoubleEndedIterator<Item = &'a Candidate>) -> Option<&'a Candidate> {
    candidates.rev().max_by_key(|it| (it.length(), !it.log.lacks_start))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ReportedCompleteness::*;

    const DOWN: Replica = Replica {
        id: 0,
        is_eligible: true,
        is_active: false,
        is_unreachable: false,
        is_awaited: false,
        is_superseded: false,
        was_leader: false,
        log: None,
    };

    /// An eligible replica that reported long ago, with a log of epoch 1.
    fn up(completeness: ReportedCompleteness, end: i64) -> Replica {
        let log = LogState::ending_at(completeness, 1, end);
        Replica { is_active: true, log: Some((log, COMPARE_WAIT_MS)), ..DOWN }
    }

    fn with(replica: Replica, change: impl FnOnce(&mut LogState, &mut u64)) -> Replica {
        let (mut log, mut age_ms) = replica.log.unwrap();
        change(&mut log, &mut age_ms);
        Replica { log: Some((log, age_ms)), ..replica }
    }

    fn fresh(replica: Replica) -> Replica {
        with(replica, |_, age_ms| *age_ms = 0)
    }

    fn stale(replica: Replica) -> Replica {
        Replica { is_eligible: false, ..replica }
    }

    /// The leader, with ids from 1, and whether the election is clean.
    fn leader(replicas: [Replica; 3], policy: Policy) -> Option<(i32, bool)> {
        let replicas: Vec<_> = (1..).zip(replicas).map(|(id, replica)| Replica { id, ..replica }).collect();
        choose(&replicas, policy).ok().map(|choice| (choice.leader, choice.is_clean))
    }

    #[test]
    fn an_unreachable_replica_yields_only_to_one_that_is_as_complete() {
        let unreachable = Replica { is_unreachable: true, ..up(Confirmed, 9) };
        let late = Replica { is_active: true, ..DOWN };
        assert_eq!(leader([unreachable, up(Confirmed, 5), DOWN], Policy::Clean), Some((2, true)));
        assert_eq!(leader([unreachable, up(Recovered, 8), up(Recovered, 9)], Policy::Clean), Some((3, true)));
        assert_eq!(leader([unreachable, up(Recovered, 8), stale(up(Recovered, 9))], Policy::Clean), Some((1, true)));
        assert_eq!(leader([fresh(unreachable), late, DOWN], Policy::Clean), None);
        assert_eq!(leader([unreachable, late, DOWN], Policy::Clean), Some((1, true)));
    }

    #[test]
    fn after_a_recovery_only_an_operator_passes_over_a_survivor() {
        let elect =
            |replicas: [Replica; 3], policy| leader(replicas.map(|it| Replica { is_awaited: true, ..it }), policy);
        let absent = [up(Confirmed, 5), up(Recovered, 5), stale(DOWN)];
        assert_eq!([Policy::Clean, Policy::Unclean].map(|policy| elect(absent, policy)), [None; 2]);
        assert_eq!(elect(absent, Policy::Forced), Some((1, false)));

        let (short, newer) = (stale(up(Recovered, 2)), stale(with(up(Recovered, 9), |log, _| log.last_epoch = 2)));
        assert_eq!(elect([up(Confirmed, 5), short, newer], Policy::Clean), Some((3, true)));
        assert_eq!(elect([up(Damaged, 5), short, short], Policy::Clean), None);
        assert_eq!(elect([up(Recovered, 5), stale(up(Unavailable, 0)), short], Policy::Clean), None);
        let committed = with(up(Recovered, 10), |log, _| log.high_watermark = 10);
        assert_eq!(elect([committed, short, newer], Policy::Clean), Some((1, true)));
        let starting = Replica { is_active: false, ..committed };
        assert_eq!(elect([starting, short, newer], Policy::Clean), None);
        assert_eq!(elect([starting, short, newer], Policy::Forced), Some((3, false)));
        assert_eq!(elect([committed, short, with(newer, |log, _| log.end = 12)], Policy::Clean), Some((3, false)));
        let diverged = Replica { is_superseded: true, ..with(newer, |log, _| log.end = 12) };
        assert_eq!(elect([committed, short, diverged], Policy::Clean), Some((1, true)));
        assert_eq!(
            elect([up(Recovered, 5), short, with(newer, |log, _| log.lacks_start = true)], Policy::Clean),
            Some((3, true))
        );
        assert_eq!(elect([stale(up(Recovered, 0)), short, short], Policy::Clean), Some((2, false)));
    }

    #[test]
    fn a_replica_that_has_not_restarted_leads_at_once() {
        assert_eq!(leader([DOWN, fresh(up(Confirmed, 9)), DOWN], Policy::Clean), Some((2, true)));
        assert_eq!(leader([DOWN, stale(up(Confirmed, 9)), DOWN], Policy::Clean), None);
    }

    #[test]
    fn restarted_replicas_are_compared_when_all_have_reported_or_after_a_wait() {
        let (short, long) = (up(Recovered, 5), up(Recovered, 9));
        assert_eq!(leader([short, long, long].map(fresh), Policy::Clean), Some((2, true)));
        assert_eq!(leader([fresh(short), fresh(long), DOWN], Policy::Clean), None);
        assert_eq!(leader([short, long, DOWN], Policy::Clean), Some((2, true)));
        assert_eq!(leader([long, DOWN, DOWN], Policy::Clean), Some((1, true)));
        assert_eq!(leader([short, Replica { is_active: false, ..long }, DOWN], Policy::Clean), None);
    }

    #[test]
    fn a_truncated_log_needs_a_second_copy_unless_no_other_is_eligible() {
        let suspect = up(Suspect, 5);
        assert_eq!(leader([suspect, DOWN, DOWN], Policy::Clean), None);
        assert_eq!(leader([suspect, up(Recovered, 0), DOWN], Policy::Clean), None);
        assert_eq!(leader([suspect, up(Unavailable, 9), DOWN], Policy::Clean), None);
        let unreadable = with(up(Unavailable, 9), |log, _| log.last_epoch = -1);
        assert_eq!(leader([suspect, unreadable, DOWN], Policy::Clean), None);
        assert_eq!(leader([suspect, up(Suspect, 6), DOWN], Policy::Clean), Some((2, true)));
        assert_eq!(leader([suspect, stale(DOWN), stale(DOWN)], Policy::Clean), Some((1, true)));
        assert_eq!(leader([fresh(suspect), DOWN, DOWN], Policy::Forced), Some((1, false)));
    }

    #[test]
    fn an_ineligible_log_wins_only_if_it_extends_the_eligible_one() {
        let (suspect, longer) = (up(Suspect, 5), stale(up(Recovered, 9)));
        let diverged = with(longer, |log, _| log.last_epoch = 2);
        let committed = with(diverged, |log, _| log.high_watermark = 7);
        for (other, expected) in [(longer, 2), (diverged, 1), (committed, 2)] {
            assert_eq!(leader([suspect, other, stale(DOWN)], Policy::Clean), Some((expected, true)));
        }
    }

    #[test]
    fn a_log_without_its_start_yields_to_a_whole_one() {
        let headless = with(up(Recovered, 9), |log, _| log.lacks_start = true);
        assert_eq!(leader([headless, up(Recovered, 8), DOWN], Policy::Clean), Some((2, true)));
        assert_eq!(leader([headless, up(Suspect, 9), DOWN], Policy::Clean), Some((2, true)));
        assert_eq!(leader([headless, DOWN, DOWN], Policy::Clean), Some((1, true)));
    }

    #[test]
    fn only_an_unclean_election_picks_a_damaged_log_and_only_for_more_readable_records() {
        let (damaged, empty) = (with(up(Damaged, 9), |log, _| log.unreadable = 2), stale(up(Recovered, 0)));
        assert_eq!(leader([empty, damaged, empty], Policy::Clean), None);
        for policy in [Policy::Unclean, Policy::Forced] {
            assert_eq!(leader([empty, damaged, empty], policy), Some((2, false)));
            assert_eq!(leader([stale(DOWN), damaged, stale(up(Damaged, 8))], policy), Some((3, false)));
            assert_eq!(leader([stale(DOWN), stale(up(Damaged, 9)), up(Damaged, 8)], policy), Some((3, false)));
            assert_eq!(leader([stale(up(Recovered, 6)), damaged, DOWN], policy), Some((2, false)));
            assert_eq!(leader([stale(up(Recovered, 7)), damaged, DOWN], policy), Some((1, false)));
            assert_eq!(leader([up(Recovered, 5), damaged, DOWN], policy), Some((1, true)));
            assert_eq!(leader([Replica { log: None, ..empty }, damaged, DOWN], policy), None);
        }
        assert_eq!(leader([fresh(up(Recovered, 5)), damaged, DOWN], Policy::Unclean), None);
    }

    #[test]
    fn a_long_damaged_log_of_an_earlier_epoch_does_not_replace_committed_records() {
        let diverged = stale(with(up(Damaged, 1000), |log, _| (log.high_watermark, log.unreadable) = (100, 1)));
        let current = |completeness, unreadable| {
            with(up(completeness, 500), |log, _| (log.last_epoch, log.unreadable) = (2, unreadable))
        };
        for policy in [Policy::Unclean, Policy::Forced] {
            assert_eq!(leader([diverged, current(Suspect, 0), DOWN], policy), Some((2, false)));
            assert_eq!(leader([diverged, current(Damaged, 5), stale(DOWN)], policy), Some((2, false)));
        }
    }

    #[test]
    fn only_an_operator_gives_up_batches_that_an_eligible_replica_may_bring_back() {
        assert_eq!(leader([up(Damaged, 9), DOWN, DOWN], Policy::Unclean), None);
        assert_eq!(leader([up(Damaged, 9), DOWN, DOWN], Policy::Forced), Some((1, false)));
    }

    #[test]
    fn only_an_operator_elects_a_partial_copy_while_its_source_is_down() {
        let partial = stale(with(up(Recovered, 5), |log, _| log.is_partial_copy = true));
        assert_eq!(leader([partial, DOWN, stale(DOWN)], Policy::Unclean), None);
        assert_eq!(leader([partial, DOWN, stale(DOWN)], Policy::Forced), Some((1, false)));
        assert_eq!(leader([partial, DOWN, stale(up(Recovered, 6))], Policy::Unclean), Some((3, false)));
        assert_eq!(leader([partial, stale(DOWN), stale(DOWN)], Policy::Unclean), Some((1, false)));
    }

    #[test]
    fn without_an_eligible_replica_the_most_complete_of_all_leads() {
        let (empty, survivor) = (stale(up(Recovered, 0)), stale(up(Recovered, 9)));
        let empty_leader = Replica { was_leader: true, ..empty };
        assert_eq!(leader([empty_leader, empty, survivor], Policy::Clean), Some((3, false)));
        assert_eq!(leader([empty_leader, empty, stale(DOWN)], Policy::Clean), None);
        assert_eq!(leader([empty, empty, stale(up(Unavailable, 9))], Policy::Clean), None);
        assert_eq!(leader([empty, survivor, DOWN], Policy::Clean), None);
        assert_eq!(leader([empty, survivor, DOWN], Policy::Unclean), Some((2, false)));
        assert_eq!(leader([empty, Replica { log: None, ..survivor }, DOWN], Policy::Forced), None);
    }
}
