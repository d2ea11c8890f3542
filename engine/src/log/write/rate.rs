//! How fast a log or a shard is appended to.

use crate::time::Mono;

const WINDOW_MS: u64 = 250;

/// A younger window counts as this old, so that a few batches are no rate.
const AGE_MIN_MS: u64 = 32;

#[derive(Default)]
pub(crate) struct Rate {
    since: Mono,
    bytes: u64,
    /// Over the last complete window.
    settled_bytes_per_s: u64,
    /// The same, or more if the current window has exceeded it already.
    pub(crate) bytes_per_s: u64,
}

impl Rate {
    pub(crate) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// The same as `bytes_per_s`, but it follows a rise within the window.
    pub(crate) fn momentary_bytes_per_s(&self, now: Mono) -> u64 {
        let age_ms = (now.0.saturating_sub(self.since.0) / 1_000_000).max(AGE_MIN_MS);
        self.bytes_per_s.max(self.bytes.saturating_mul(1000) / age_ms)
    }

    /// Brings `bytes_per_s` up to date.
    pub(crate) fn update(&mut self, now: Mono) {
        let elapsed_ms = now.0.saturating_sub(self.since.0) / 1_000_000;
        if elapsed_ms >= WINDOW_MS {
            self.settled_bytes_per_s = self.bytes.saturating_mul(1000) / elapsed_ms;
            (self.since, self.bytes) = (now, 0);
        }
        self.bytes_per_s = self.settled_bytes_per_s.max(self.bytes.saturating_mul(1000 / WINDOW_MS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_counts_as_spread_over_a_window_and_is_forgotten() {
        let mut rate = Rate::default();
        rate.add(600_000);
        let at = |ms| {
            rate.update(Mono(0).plus_millis(ms));
            rate.bytes_per_s
        };
        assert_eq!([5, 300, 600].map(at), [2_400_000, 2_000_000, 0]);
    }
}
