//! Lets a hot log wait briefly for the batches that its last acknowledgements have released.
//!
//! A producer with five requests in flight sends the first alone, and four arrive during its flush. Left alone, the two groups
//! alternate for ever and pay two flushes per window. Waiting once merges them. A producer with one request in flight never waits,
//! and neither does a batch that finds the log idle.

use crate::time::Mono;
use std::time::Duration;

/// The longest wait, however slow the disk is.
const WAIT_MAX: Duration = Duration::from_millis(1);

/// A write of this size has amortized its flush.
pub(super) const ENOUGH_BYTES: u64 = 128 << 10;

/// What the next commit of a log waits for; by default, nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct GroupCommit {
    expected_batches: usize,
    deadline: Mono,
}

impl GroupCommit {
    /// A commit has ended after `latency`. `outstanding_batches` were in it, or have arrived since.
    pub(super) fn after_commit(now: Mono, latency: Duration, outstanding_batches: usize) -> GroupCommit {
        GroupCommit { expected_batches: outstanding_batches, deadline: now + (latency / 2).min(WAIT_MAX) }
    }

    /// Until when a commit of `batches` with `bytes` waits for more.
    pub(super) fn waits_until(self, now: Mono, batches: usize, bytes: u64) -> Option<Mono> {
        (now < self.deadline && batches < self.expected_batches && bytes < ENOUGH_BYTES).then_some(self.deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_incomplete_group_waits_and_not_for_long() {
        let after =
            |latency_us, batches| GroupCommit::after_commit(Mono(0), Duration::from_micros(latency_us), batches);
        assert_eq!(after(400, 5).waits_until(Mono(0), 4, 1000), Some(Mono(200_000)));
        assert_eq!(after(90_000, 5).waits_until(Mono(0), 4, 1000), Some(Mono(0) + WAIT_MAX));
        assert_eq!(after(400, 5).waits_until(Mono(200_000), 4, 1000), None);
        assert_eq!(after(400, 5).waits_until(Mono(0), 5, 1000), None);
        assert_eq!(after(400, 5).waits_until(Mono(0), 1, ENOUGH_BYTES), None);
        assert_eq!(after(400, 1).waits_until(Mono(0), 1, 1000), None);
    }
}
