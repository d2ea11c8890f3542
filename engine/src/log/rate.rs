//! How fast a log is appended to, and whether that makes it hot.
//!
//! A hot log bypasses the journal, which saves flushes but writes every byte twice. With few busy logs there are few flushes to save,
//! and with very busy ones group commit makes each write large enough to pay for its flush. Small batches are the exception: a log
//! that is hot by a narrow margin would flush a few blocks at a time, and each such flush also writes the file's metadata.

use crate::time::Mono;

/// Below this rate no log is hot, and from the second on every log is.
const HOT_BYTES_PER_S: std::ops::Range<u64> = 8 << 20..32 << 20;

/// In between, a log is hot if it has this part of its shard's traffic.
const HOT_SHARE_DIVISOR: u64 = 5;

/// In between, a hot log whose batches average less than this still uses the journal.
const SMALL_BATCH_BYTES: u64 = 4 << 10;

const WINDOW_MS: u64 = 500;

/// A surge counts after this long and this many bytes, which is before its flushes would cause a journal to be created.
const SURGE_MS: u64 = 10;
const SURGE_BYTES: u64 = 256 << 10;

#[derive(Default)]
pub(super) struct Rate {
    since: Mono,
    bytes: u64,
    /// Over the last complete window.
    settled_bytes_per_s: u64,
    /// The same, or more if the current window has exceeded it already.
    pub(super) bytes_per_s: u64,
    /// Extrapolates a surge, so it must not size anything.
    recent_bytes_per_s: u64,
    /// A moving average.
    batch_bytes: u64,
}

impl Rate {
    /// Counts one batch.
    pub(super) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.batch_bytes = (self.batch_bytes * 15 + bytes) / 16;
    }

    /// Brings `bytes_per_s` up to date.
    pub(super) fn update(&mut self, now: Mono) {
        let elapsed_ms = now.0.saturating_sub(self.since.0) / 1_000_000;
        let current = self.bytes.saturating_mul(1000) / elapsed_ms.max(SURGE_MS);
        if elapsed_ms >= WINDOW_MS {
            (self.since, self.bytes, self.settled_bytes_per_s) = (now, 0, current);
        }
        self.bytes_per_s = self.settled_bytes_per_s.max(self.bytes.saturating_mul(1000 / WINDOW_MS));
        let is_surge = self.bytes >= SURGE_BYTES && current / 4 > self.settled_bytes_per_s;
        self.recent_bytes_per_s = if is_surge { current } else { self.settled_bytes_per_s };
    }

    pub(super) fn is_hot(&self, shard: &Rate) -> bool {
        self.recent_bytes_per_s
            >= (shard.recent_bytes_per_s / HOT_SHARE_DIVISOR).clamp(HOT_BYTES_PER_S.start, HOT_BYTES_PER_S.end)
    }

    pub(super) fn bypasses_journal(&self, shard: &Rate) -> bool {
        self.is_hot(shard) && (self.batch_bytes >= SMALL_BATCH_BYTES || self.recent_bytes_per_s >= HOT_BYTES_PER_S.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For how many of its first 2,000 milliseconds one of `logs` equally busy logs is hot.
    fn hot_ms(logs: u64, mb_per_s: u64) -> usize {
        let (mut log, mut shard) = (Rate::default(), Rate::default());
        let is_hot = |ms: &u64| {
            for (rate, count) in [(&mut log, 1), (&mut shard, logs)] {
                rate.add(count * mb_per_s * 1000);
                rate.update(Mono(0).plus_millis(*ms));
            }
            log.is_hot(&shard)
        };
        (60_000..62_000).filter(is_hot).count()
    }

    #[test]
    fn a_burst_is_no_sustained_rate() {
        let mut rate = Rate::default();
        rate.add(600_000);
        rate.update(Mono(0).plus_millis(5));
        assert_eq!(rate.bytes_per_s, 1_200_000);
    }

    #[test]
    fn small_batches_bypass_the_journal_only_at_a_high_rate() {
        let bypasses = |batch_bytes: u64, mb_per_s: u64| {
            let mut rate = Rate::default();
            (0..mb_per_s * 1_000_000 / batch_bytes).for_each(|_| rate.add(batch_bytes));
            rate.update(Mono(0).plus_millis(1000));
            rate.bypasses_journal(&rate)
        };
        assert_eq!([bypasses(1_000, 16), bypasses(1_000, 40), bypasses(16_000, 16)], [false, true, true]);
    }

    #[test]
    fn few_or_very_busy_logs_are_hot_within_milliseconds() {
        assert!(hot_ms(4, 20) >= 1980 && hot_ms(50, 40) >= 1980);
        assert_eq!([hot_ms(1, 5), hot_ms(10, 20), hot_ms(100, 2)], [0; 3]);
    }
}
