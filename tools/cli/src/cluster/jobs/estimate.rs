//! Estimates the time left from the recent decrease in remaining bytes, which accounts for ongoing produce traffic.

use client::text::duration;
use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

const WINDOW: Duration = Duration::from_secs(30);

/// Fetchers take a moment to start, so a shorter window would predict hours for a move of seconds.
const WINDOW_MIN: Duration = Duration::from_secs(5);

/// Displays as a clause to append to a progress line, or as nothing while the time is unknown.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Estimate {
    samples: VecDeque<(Duration, u64)>,
}

impl Estimate {
    pub(in crate::cluster) fn record(&mut self, elapsed: Duration, bytes_left: u64) {
        while self.samples.len() > 1 && self.samples.pop_front_if(|(at, _)| *at + WINDOW < elapsed).is_some() {}
        self.samples.push_back((elapsed, bytes_left));
    }

    pub(super) fn seconds_left(&self) -> Option<u64> {
        let ((first_at, first), (last_at, last)) = (*self.samples.front()?, *self.samples.back()?);
        let span = last_at - first_at;
        (first > last && span >= WINDOW_MIN)
            .then(|| (span.as_secs_f64() * last as f64 / (first - last) as f64).ceil() as u64)
    }
}

impl fmt::Display for Estimate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.seconds_left().map_or(Ok(()), |seconds| write!(f, ", about {}", duration(seconds)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_left_follows_the_recent_rate() {
        let mut estimate = Estimate::default();
        for (seconds, left, expected) in
            [(0, 1000, ""), (2, 999, ""), (10, 900, ", about 90 s"), (40, 870, ", about 14 min"), (80, 880, "")]
        {
            estimate.record(Duration::from_secs(seconds), left);
            assert_eq!(estimate.to_string(), expected);
        }
    }
}
