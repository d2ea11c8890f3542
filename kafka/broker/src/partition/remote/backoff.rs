//! The exponential backoff between one replica's requests to the bucket.

const DELAY_MS_MIN: u64 = 500;
const DELAY_MS_MAX: u64 = 30_000;

/// Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backoff {
    delay_ms: u64,
    until_ms: u64,
}

impl Backoff {
    pub(super) fn until_ms(self) -> u64 {
        self.until_ms
    }

    /// Delays the next attempt. Returns true for the first of consecutive failures, which should be logged. A long
    /// pause resets the backoff.
    pub(super) fn extend(&mut self, now_ms: u64) -> bool {
        let is_first = self.delay_ms == 0 || now_ms > self.until_ms + 2 * DELAY_MS_MAX;
        self.delay_ms = if is_first { DELAY_MS_MIN } else { (self.delay_ms * 2).min(DELAY_MS_MAX) };
        self.until_ms = now_ms + self.delay_ms;
        is_first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_its_limit_and_starts_over_after_a_pause() {
        let mut backoff = Backoff::default();
        let attempts = [0; 8].map(|now_ms| (backoff.extend(now_ms), backoff.until_ms()));
        assert_eq!(attempts.map(|(_, until_ms)| until_ms), [500, 1_000, 2_000, 4_000, 8_000, 16_000, 30_000, 30_000]);
        assert_eq!(attempts.iter().filter(|(is_first, _)| *is_first).count(), 1);
        assert_eq!((backoff.extend(100_000), backoff.until_ms()), (true, 100_500));
    }
}
