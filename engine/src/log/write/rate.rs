//! Measures the append rate of a log or a shard.

use crate::time::Mono;

const WINDOW_MS: u64 = 250;

/// A younger window counts as this old, so that a few batches do not look like a high rate.
const AGE_MIN_MS: u64 = 32;

/// A byte rate, measured in consecutive windows.
#[derive(Default)]
pub(crate) struct Rate {
    window_start: Mono,
    bytes: u64,
    last_window_bytes_per_s: u64,
    /// The rate of the last complete window, or of the current one if its bytes already exceed that.
    pub(crate) bytes_per_s: u64,
}

impl Rate {
    pub(crate) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// As `bytes_per_s`, but extrapolates the current window, so it shows a rise at once.
    pub(crate) fn momentary_bytes_per_s(&self, now: Mono) -> u64 {
        let age_ms = (now.0.saturating_sub(self.window_start.0) / 1_000_000).max(AGE_MIN_MS);
        self.bytes_per_s.max(self.bytes.saturating_mul(1000) / age_ms)
    }

    /// Brings `bytes_per_s` up to date.
    pub(crate) fn update(&mut self, now: Mono) {
        let elapsed_ms = now.0.saturating_sub(self.window_start.0) / 1_000_000;
        if elapsed_ms >= WINDOW_MS {
            self.last_window_bytes_per_s = self.bytes.saturating_mul(1000) / elapsed_ms;
            (self.window_start, self.bytes) = (now, 0);
        }
        self.bytes_per_s = self.last_window_bytes_per_s.max(self.bytes.saturating_mul(1000 / WINDOW_MS));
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
