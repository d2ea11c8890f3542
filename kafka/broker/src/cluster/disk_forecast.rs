//! Estimates when a volume will be full, from how its free space has shrunk recently.

use std::collections::VecDeque;

/// The growth rate is the average over this period, which evens out preallocation and the deletion of segments.
const WINDOW_MS: u64 = 300_000;
/// The minimum time between two samples, and so the shortest period from which an estimate is made.
const SAMPLE_MS: u64 = 5_000;

/// The recent free space of one volume.
#[derive(Debug, Default)]
pub(super) struct DiskForecast {
    /// Monotonic milliseconds and free bytes, oldest first.
    samples: VecDeque<(u64, u64)>,
}

impl DiskForecast {
    pub(super) fn record(&mut self, free_bytes: u64, now_ms: u64) {
        if self.samples.back().is_some_and(|(then_ms, _)| now_ms < then_ms + SAMPLE_MS) {
            return;
        }
        self.samples.retain(|(then_ms, _)| now_ms <= then_ms + WINDOW_MS);
        self.samples.push_back((now_ms, free_bytes));
    }

    /// `None` unless the free space has shrunk.
    pub(super) fn full_in_ms(&self) -> Option<u64> {
        let (&(first_ms, first_free), &(last_ms, last_free)) = (self.samples.front()?, self.samples.back()?);
        let growth = first_free.saturating_sub(last_free);
        let left_ms = (u128::from(last_free) * u128::from(last_ms - first_ms)).checked_div(growth.into())?;
        Some(u64::try_from(left_ms).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_follows_the_recent_growth() {
        // Each sample is in seconds and free bytes.
        for (samples, expected_s) in [
            (vec![], None),
            (vec![(0, 1_000), (1, 900)], None),
            (vec![(0, 1_000), (10, 1_000)], None),
            (vec![(0, 1_000), (10, 500), (20, 1_100)], None),
            (vec![(0, 1_000), (10, 900)], Some(90)),
            (vec![(0, 1_000), (10, 0)], Some(0)),
            (vec![(0, 9_000), (100, 1_000), (400, 900)], Some(2_700)),
        ] {
            let mut forecast = DiskForecast::default();
            samples.iter().for_each(|&(second, free_bytes)| forecast.record(free_bytes, second * 1_000));
            assert_eq!(forecast.full_in_ms().map(|ms| ms / 1_000), expected_s, "{samples:?}");
        }
    }
}
