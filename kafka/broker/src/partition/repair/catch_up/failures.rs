//! Decides when a catch-up is abandoned, so that the bucket cannot keep a partition offline.
//!
//! After an abandoned catch-up and a restart, the damaged end of an only replica can be filled with the records from
//! before the unclean election.

/// The time from the first of consecutive failures until one of them is final.
const FAILING_MS_MAX: u64 = 30_000;
/// The total duration of consecutive attempts that fail.
const WAIT_MS_MAX: u64 = 300_000;

/// What an attempt is for. Each stage needs the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Search,
    Read,
    /// A change of the local log, which succeeds when its durable offset moves.
    Log,
}

/// One catch-up's consecutive failures. Times are monotonic milliseconds.
#[derive(Debug, Default)]
pub(super) struct Failures {
    /// The attempt in flight, and when it began.
    attempt: Option<(Stage, u64)>,
    streak: Option<Streak>,
}

#[derive(Debug)]
struct Streak {
    /// The latest stage that has failed. A success of an earlier one shows nothing.
    stage: Stage,
    since_ms: u64,
    /// The total duration of the failed attempts.
    waited_ms: u64,
}

impl Failures {
    /// The stage of a failure that the bucket reports now.
    pub(super) fn bucket_stage(&self) -> Stage {
        self.attempt.map_or(Stage::Search, |(stage, _)| stage.min(Stage::Read))
    }

    /// An attempt is in flight. Returns when the catch-up is abandoned if it still is.
    pub(super) fn handle_wait(&mut self, stage: Stage, now_ms: u64) -> u64 {
        self.attempt.take_if(|(earlier, _)| *earlier != stage);
        let (_, began_ms) = *self.attempt.get_or_insert((stage, now_ms));
        self.streak.as_ref().map_or(u64::MAX, |streak| began_ms + WAIT_MS_MAX.saturating_sub(streak.waited_ms))
    }

    pub(super) fn handle_success(&mut self, stage: Stage) {
        self.attempt.take_if(|(attempted, _)| *attempted == stage);
        self.streak.take_if(|streak| streak.stage <= stage);
    }

    /// Returns whether the catch-up is abandoned.
    pub(super) fn handle_failure(&mut self, stage: Stage, now_ms: u64) -> bool {
        let streak = self.streak.get_or_insert(Streak { stage, since_ms: now_ms, waited_ms: 0 });
        streak.stage = streak.stage.max(stage);
        streak.waited_ms += self.attempt.take().map_or(0, |(_, began_ms)| now_ms.saturating_sub(began_ms));
        now_ms >= streak.since_ms + FAILING_MS_MAX || streak.waited_ms >= WAIT_MS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::Stage::{Log, Read, Search};
    use super::*;

    #[test]
    fn only_a_success_of_the_stage_that_failed_ends_the_failures() {
        for (failed, succeeded, is_abandoned) in
            [(Search, Search, false), (Read, Search, true), (Read, Read, false), (Log, Read, true), (Log, Log, false)]
        {
            let mut failures = Failures::default();
            assert!(!failures.handle_failure(failed, 0));
            failures.handle_success(succeeded);
            assert_eq!(failures.handle_failure(Read, 40_000), is_abandoned, "{failed:?} {succeeded:?}");
        }
    }

    #[test]
    fn a_hanging_bucket_costs_five_minutes_in_all() {
        let mut failures = Failures::default();
        failures.handle_wait(Search, 0);
        assert!(!failures.handle_failure(Search, 180_000));
        assert_eq!([180_500, 200_000].map(|now_ms| failures.handle_wait(Search, now_ms)), [300_500; 2]);

        let mut failures = Failures::default();
        failures.handle_wait(Search, 0);
        assert!(failures.handle_failure(Search, 300_000));
    }
}
