//! A histogram of latencies, for metrics.

use std::time::Duration;

/// Counts durations in fixed buckets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LatencyHistogram {
    /// By bucket; the last has what exceeds every bound.
    counts: [u64; LatencyHistogram::BOUNDS_US.len() + 1],
    sum: Duration,
}

impl LatencyHistogram {
    const BOUNDS_US: [u64; 12] = [50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 100_000, 250_000, 1_000_000];

    /// Counts one duration.
    pub fn record(&mut self, latency: Duration) {
        let is_within = |bound_us: &u64| latency <= Duration::from_micros(*bound_us);
        self.counts[Self::BOUNDS_US.iter().position(is_within).unwrap_or(Self::BOUNDS_US.len())] += 1;
        self.sum += latency;
    }

    /// Each bucket's upper bound and its own count, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        Self::BOUNDS_US.into_iter().map(Duration::from_micros).zip(self.counts)
    }

    /// How many durations exceeded the last bound.
    pub fn overflow(&self) -> u64 {
        self.counts[Self::BOUNDS_US.len()]
    }

    /// The sum of all durations.
    pub fn sum(&self) -> Duration {
        self.sum
    }
}
