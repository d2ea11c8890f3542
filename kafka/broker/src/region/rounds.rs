//! Tells a primary's replicas how far its followers are, so that they [hold back](crate::partition) what a failover would need.
//!
//! The controller numbers rounds in the metadata. A follower reads the round from the catalog before it takes a checkpoint, and reports
//! it once that checkpoint is reached. The next round begins when all followers have reported the current one, which proves without a
//! clock that they have every record that was committed before it. A running [backup](crate::backup) counts as a follower.

use super::Region;
use super::context::Context;
use super::report::FORGET_MS;
use crate::io::Timer;
use crate::metadata::TRANSACTIONS_TOPIC;
use crate::metadata::shadow::ROUND;

/// The shortest round.
const ROUND_MS_MIN: u64 = 5_000;
/// The longest, so that a stuck follower cannot fill the primary's disks.
const ROUND_MS_MAX: u64 = 600_000;

/// The active controller's timers.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    due_ms: u64,
    /// The start of the current round, or of this controller.
    begun_ms: Option<u64>,
    /// When a follower that takes part last reported, or this controller started.
    heard_ms: Option<u64>,
}

impl Rounds {
    /// The round that should be in force, given the time and round of each follower's last report.
    fn next(&mut self, current: Option<u64>, reports: &[(u64, u64)], now_ms: u64) -> Option<u64> {
        let mut rounds = reports.iter().filter(|(ms, _)| now_ms < ms + FORGET_MS).map(|(_, round)| *round).peekable();
        let has_followers = rounds.peek().is_some();
        let heard_ms = reports.iter().map(|(ms, _)| *ms).fold(self.heard_ms.unwrap_or(now_ms), u64::max);
        self.heard_ms = Some(heard_ms);
        let is_overdue = now_ms >= *self.begun_ms.get_or_insert(now_ms) + ROUND_MS_MAX;

        let next = match current {
            None => has_followers.then_some(1),
            Some(_) if now_ms >= heard_ms + FORGET_MS => None,
            Some(round) if is_overdue || (has_followers && rounds.all(|it| it == round)) => Some(round + 1),
            Some(_) => current,
        };
        if next != current {
            self.begun_ms = Some(now_ms);
        }
        next
    }
}

impl Region {
    /// On the active controller.
    pub(super) fn advance_round(&mut self, cx: &mut Context<'_>, backup_round: Option<u64>, timer: &mut Timer) {
        let (duties, role) = (&mut self.duties, cx.image.region_role());
        let backup_round = backup_round.filter(|_| cx.image.topic(TRANSACTIONS_TOPIC).is_some());
        let is_unused = ((duties.reports.is_empty() && backup_round.is_none()) || role.follows()) && !duties.has_round;
        if is_unused || !timer.is_due(duties.rounds.due_ms) {
            return;
        }

        let followers = duties.reports.iter().filter_map(|(ms, it)| Some((*ms, it.round?)));
        let reports: Vec<_> = followers.chain(backup_round.map(|round| (timer.now_ms, round))).collect();
        let current = cx.image.round();
        // An older release would reject every change to a topic with an unknown setting.
        let is_upgraded = cx.controller.as_ref().is_some_and(|it| it.uncommitted_image().allows_new_formats());
        let next = duties.rounds.next(current, &reports, timer.now_ms).filter(|_| is_upgraded && !role.follows());
        // The first round must begin before the follower's first baseline.
        duties.rounds.due_ms = timer.after(if next.is_some() { ROUND_MS_MIN } else { ROUND_MS_MIN / 10 });
        if next != current {
            let value = next.map(|round| round.to_string());
            cx.change_region(role, |plan| plan.set_shadow(TRANSACTIONS_TOPIC, ROUND, value.as_deref()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_waits_for_every_follower_but_not_for_ever() {
        let (mut rounds, mut current) = (Rounds::default(), None);
        for (now_ms, reports, expected) in [
            (0, &[][..], None),
            (1, &[(1, 0)], Some(1)),
            (2, &[(2, 1), (2, 0)], Some(1)),
            (3, &[(3, 1), (3, 1)], Some(2)),
            (2 + ROUND_MS_MAX, &[(3, 1)], Some(2)),
            (3 + ROUND_MS_MAX, &[(3, 1)], Some(3)),
            (3 + FORGET_MS, &[(3, 1)], None),
            (4 + FORGET_MS, &[(3, 1)], None),
        ] {
            current = rounds.next(current, reports, now_ms);
            assert_eq!(current, expected, "at {now_ms}");
        }
    }

    #[test]
    fn a_new_controller_keeps_the_round_until_it_has_reports() {
        assert_eq!(Rounds::default().next(Some(7), &[], 10 * FORGET_MS), Some(7));
    }
}
