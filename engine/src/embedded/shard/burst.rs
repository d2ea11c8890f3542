//! Keeps a burst of appends in one write.
//!
//! A pipelining caller responds to sixteen acknowledgements with sixteen appends, microseconds apart. The shard is faster, so it would
//! write and flush each as it arrives. It therefore polls briefly for the rest. A caller with one append in flight never waits.
//! The log's own wait for such a group ends at a smaller size, and needs a timer.

use crate::embedded::limits::{BURST_BYTES_MAX, BURST_DURATION_MAX, BURST_GAP_MAX, LARGE_BURST_FACTOR};
use crate::time::Mono;

#[derive(Default)]
pub(super) struct Burst {
    /// Acknowledgements that no append has followed yet.
    expected: usize,
    /// Appended in this turn.
    bytes: usize,
    /// Whether the burst will be large, if the rest resembles its last append.
    is_large: bool,
    /// When this turn first waited.
    waiting_since: Option<Mono>,
    /// When the wait for the next append began.
    gap_since: Option<Mono>,
}

impl Burst {
    pub(super) fn handle_append(&mut self, bytes: usize) {
        self.expected = self.expected.saturating_sub(1);
        self.bytes += bytes;
        self.is_large = self.bytes + self.expected * bytes >= BURST_BYTES_MAX / 2;
        self.gap_since = None;
    }

    pub(super) fn handle_ack(&mut self) {
        self.expected += 1;
    }

    pub(super) fn end_turn(&mut self) {
        *self = Burst { expected: self.expected, ..Burst::default() };
    }

    /// Whether the shard should poll its empty inbox again before it writes.
    pub(super) fn should_wait(&mut self, now: Mono) -> bool {
        if self.expected == 0 || !(1..BURST_BYTES_MAX).contains(&self.bytes) {
            return false;
        }
        let (waited, gap) = (now - *self.waiting_since.get_or_insert(now), now - *self.gap_since.get_or_insert(now));
        let factor = if self.is_large { LARGE_BURST_FACTOR } else { 1 };
        if waited >= BURST_DURATION_MAX * factor || gap >= BURST_GAP_MAX * factor {
            self.expected = 0;
        }
        self.expected > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(acks: usize, appends: &[usize]) -> Burst {
        let mut burst = Burst::default();
        (0..acks).for_each(|_| burst.handle_ack());
        appends.iter().for_each(|bytes| burst.handle_append(*bytes));
        burst
    }

    #[test]
    fn only_a_small_incomplete_burst_waits() {
        assert!(after(3, &[100, 100]).should_wait(Mono(0)));
        assert!(!after(3, &[]).should_wait(Mono(0)));
        assert!(!after(1, &[100]).should_wait(Mono(0)));
        assert!(!after(3, &[BURST_BYTES_MAX]).should_wait(Mono(0)));
    }

    #[test]
    fn a_pause_or_a_long_trickle_ends_the_wait() {
        for (bytes, factor) in [(100, 1), (64 << 10, LARGE_BURST_FACTOR)] {
            let (mut paused, mut trickle) = (after(9, &[bytes]), after(9, &[bytes]));
            assert!(paused.should_wait(Mono(0)) && trickle.should_wait(Mono(0)));
            assert!(paused.should_wait(Mono(0) + BURST_GAP_MAX * factor / 2));
            assert!(!paused.should_wait(Mono(0) + BURST_GAP_MAX * factor));
            trickle.handle_append(bytes);
            assert!(!trickle.should_wait(Mono(0) + BURST_DURATION_MAX * factor));
        }
    }
}
