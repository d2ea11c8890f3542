//! Gathers the small commits of a shard's hot logs into rounds, while their producers keep their own pace.
//!
//! Left alone, each log commits again as soon as it can. The disk is then always busy, mostly with flushes and metadata, and the shard
//! wakes for every request. In a round the logs share their flushes, and the disk rests in between.
//!
//! ```text
//!  log 0  ████        ████        ████
//!  log 1  ████        ████        ████
//!         ^ a round   ^ three commit latencies later
//! ```
//! Rounds would slow down producers that wait for acknowledgements. Those send nothing during a round, which ends the rounds.

use crate::time::Mono;
use std::ops::Range;
use std::time::Duration;

/// Bounds what a batch waits for its round, and any other request for the shard.
const INTERVAL_MAX: Duration = Duration::from_micros(1500);

/// Commits between two decisions.
const SAMPLE_COMMITS: u32 = 64;

/// Producers keep their own pace if one batch arrives during a commit for so many in it. A steady load has up to 3.
const COMMITTED_PER_ARRIVAL_MAX: usize = 6;

/// The pause after rounds have blocked producers. It doubles each time.
const BACKOFF_MS: Range<u64> = 16..8192;

/// After other disk I/O the shard wakes for every request for this long, because that I/O has clients too.
const OTHER_IO_MS: u64 = 3;

#[derive(Debug, Default)]
pub(super) struct CommitRounds {
    is_active: bool,
    /// From the start of the current round to that of the next.
    round: Range<Mono>,
    /// A moving average.
    latency: Duration,
    sample: Sample,
    backoff_ms: u64,
    retry_at: Mono,
    other_io_until: Mono,
}

#[derive(Debug, Default)]
struct Sample {
    commits: u32,
    committed_batches: usize,
    arrived_batches: usize,
}

/// Finds the log whose producers wait for acknowledgements among others that keep their own pace.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pace {
    /// Rises while fewer than one commit in nine has an arrival.
    score: u8,
}

impl Pace {
    pub(super) fn handle_commit(&mut self, arrived_batches: usize) {
        self.score = self.score.saturating_add_signed(if arrived_batches > 0 { -8 } else { 1 });
    }

    pub(super) fn is_own(self) -> bool {
        self.score < 32
    }
}

impl CommitRounds {
    pub(super) fn is_active(&self) -> bool {
        self.is_active
    }

    /// Until when a commit waits, or `None` if it starts a round or joins one that has just started.
    pub(super) fn join(&mut self, now: Mono) -> Option<Mono> {
        assert!(self.is_active, "only active rounds are joined");
        if now >= self.round.end {
            self.round = now..now + (self.latency * 3).min(INTERVAL_MAX);
        }
        // Reading the requests that woke no one can take several turns.
        (now > self.round.start + self.round.end.since(self.round.start) / 8).then_some(self.round.end)
    }

    /// Until when the shard gains nothing from waking for a request.
    pub(super) fn quiet_until(&self, now: Mono) -> Option<Mono> {
        (self.is_active && now >= self.other_io_until).then_some(self.round.end)
    }

    pub(super) fn handle_other_io(&mut self, now: Mono) {
        self.other_io_until = now.plus_millis(OTHER_IO_MS);
    }

    /// A commit of `committed_batches` took `latency`, during which its log received `arrived_batches`.
    pub(super) fn handle_commit(
        &mut self,
        now: Mono,
        latency: Duration,
        committed_batches: usize,
        arrived_batches: usize,
    ) {
        self.latency = (self.latency * 7 + latency.min(INTERVAL_MAX * 2)) / 8;
        self.sample.commits += 1;
        self.sample.committed_batches += committed_batches;
        self.sample.arrived_batches += arrived_batches;
        if self.sample.commits < SAMPLE_COMMITS {
            return;
        }

        let sample = std::mem::take(&mut self.sample);
        let has_own_pace = sample.arrived_batches * COMMITTED_PER_ARRIVAL_MAX >= sample.committed_batches;
        if self.is_active && has_own_pace {
            self.backoff_ms -= self.backoff_ms.div_ceil(8);
        } else if self.is_active {
            self.backoff_ms = (self.backoff_ms * 2).clamp(BACKOFF_MS.start, BACKOFF_MS.end);
            self.retry_at = now.plus_millis(self.backoff_ms);
        }
        // On a slower disk, a commit would run into the next round.
        self.is_active = has_own_pace && now >= self.retry_at && self.latency < INTERVAL_MAX;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATENCY: Duration = Duration::from_millis(1);

    #[test]
    fn a_late_commit_waits_for_the_next_round() {
        let mut rounds = CommitRounds::default();
        (0..SAMPLE_COMMITS).for_each(|_| rounds.handle_commit(Mono(0), LATENCY, 3, 2));
        let next = Mono(10) + INTERVAL_MAX;
        assert_eq!([Mono(10), Mono(50_000), Mono(500_000)].map(|now| rounds.join(now)), [None, None, Some(next)]);
        assert_eq!(rounds.quiet_until(Mono(11)), Some(next));

        rounds.handle_other_io(Mono(11));
        assert_eq!((rounds.quiet_until(Mono(12)), rounds.join(next)), (None, None));
    }

    #[test]
    fn a_slow_disk_has_no_rounds() {
        let mut rounds = CommitRounds::default();
        (0..SAMPLE_COMMITS).for_each(|_| rounds.handle_commit(Mono(0), LATENCY * 2, 3, 2));
        assert!(!rounds.is_active());
    }

    #[test]
    fn producers_that_rounds_block_rarely_get_them() {
        let mut rounds = CommitRounds::default();
        let is_in_round = |ms: &u64| {
            rounds.handle_commit(Mono(0).plus_millis(*ms), LATENCY, 3, if rounds.is_active() { 0 } else { 2 });
            rounds.is_active()
        };
        assert!((1..1200).contains(&(0..60_000).filter(is_in_round).count()));
    }
}
