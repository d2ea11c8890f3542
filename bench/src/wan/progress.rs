//! Rates, lags and stalls, computed from the times at which data was sent and delivered. No I/O.

use serde_json::{Value, json};
use std::ops::Range;
use std::time::{Duration, Instant};

/// Deliveries this close together are parts of one response.
const SAME_DELIVERY: Duration = Duration::from_millis(100);

/// A growing total, with the time of each step.
#[derive(Clone, Debug, Default)]
pub(super) struct Progress(Vec<(Instant, u64)>);

/// A figure, or the bound that is known of it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Figure {
    Exact(f64),
    Below(f64),
    Above(f64),
}

impl Figure {
    /// As the results store it, multiplied by `scale`.
    pub(super) fn json(self, scale: f64) -> Value {
        match self {
            Figure::Exact(value) => json!(value * scale),
            Figure::Below(value) => json!({ "below": value * scale }),
            Figure::Above(value) => json!({ "above": value * scale }),
        }
    }
}

impl Progress {
    pub(super) fn add(&mut self, at: Instant, amount: u64) {
        self.0.push((at, self.total() + amount));
    }

    pub(super) fn total(&self) -> u64 {
        self.0.last().map_or(0, |(_, total)| *total)
    }

    /// When the total reached `total`.
    pub(super) fn reached(&self, total: u64) -> Option<Instant> {
        Some(self.0.get(self.0.partition_point(|(_, then)| *then < total))?.0)
    }

    pub(super) fn during(&self, window: &Range<Instant>) -> &[(Instant, u64)] {
        let [start, end] = [window.start, window.end].map(|edge| self.0.partition_point(|(at, _)| *at < edge));
        &self.0[start..end]
    }

    /// Growth per second: the least-squares slope through the deliveries, so that a large response at an edge of the
    /// window is neither gained nor lost. It cannot exceed `link_rate`, which is all that is known if the deliveries
    /// are too rare.
    pub(super) fn rate(&self, window: &Range<Instant>, link_rate: f64) -> Figure {
        let mut deliveries = self.during(window).to_vec();
        deliveries.reverse();
        deliveries.dedup_by(|earlier, later| later.0 - earlier.0 < SAME_DELIVERY);
        if !matches!(deliveries[..], [last, _, .., first] if last.0 - first.0 >= (window.end - window.start) / 3) {
            return Figure::Below(link_rate);
        }

        let points = || deliveries.iter().map(|(at, total)| ((*at - window.start).as_secs_f64(), *total as f64));
        let middle = points().map(|(time, _)| time).sum::<f64>() / deliveries.len() as f64;
        let rise: f64 = points().map(|(time, total)| (time - middle) * total).sum();
        let run: f64 = points().map(|(time, _)| (time - middle).powi(2)).sum();
        Figure::Exact(link_rate.min(rise / run))
    }

    /// The longest time without a step, in seconds.
    pub(super) fn longest_stall(&self, window: &Range<Instant>) -> Figure {
        let (mut last, mut longest) = (window.start, Duration::ZERO);
        for (at, _) in self.during(window) {
            (last, longest) = (*at, longest.max(*at - last));
        }
        let unfinished = window.end - last;
        if unfinished > longest {
            Figure::Above(unfinished.as_secs_f64())
        } else {
            Figure::Exact(longest.as_secs_f64())
        }
    }
}

/// The p50 and p99 lag in seconds, of records with these times of sending and arrival. One that has not arrived counts
/// with its age at `now`, and makes every percentile from its rank on a lower bound.
pub(super) fn lag_percentiles(records: &[(Instant, Option<Instant>)], now: Instant) -> [Figure; 2] {
    let mut lags: Vec<_> =
        records.iter().map(|(sent, arrived)| (arrived.unwrap_or(now) - *sent, arrived.is_some())).collect();
    lags.sort();
    [50, 99].map(|percent| {
        let lower = &lags[..(lags.len() * percent).div_ceil(100)];
        let seconds = lower.last().map_or(f64::NAN, |(lag, _)| lag.as_secs_f64());
        if lower.iter().all(|(_, has_arrived)| *has_arrived) { Figure::Exact(seconds) } else { Figure::Above(seconds) }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Deliveries of 700 at these seconds, and a window of 20 s.
    fn delivered(seconds: &[u64]) -> (Progress, Range<Instant>) {
        let (start, mut progress) = (Instant::now(), Progress::default());
        seconds.iter().for_each(|at| progress.add(start + Duration::from_secs(*at), 700));
        (progress, start..start + Duration::from_secs(20))
    }

    #[test]
    fn large_responses_do_not_distort_a_rate() {
        for (seconds, expect) in [
            (&[0, 7, 14, 21][..], Figure::Exact(100.0)),
            (&[5, 12, 19], Figure::Exact(100.0)),
            (&[1, 5, 9], Figure::Exact(110.0)),
            (&[9, 9, 9], Figure::Below(110.0)),
            (&[], Figure::Below(110.0)),
        ] {
            let (progress, window) = delivered(seconds);
            assert_eq!(progress.rate(&window, 110.0), expect, "{seconds:?}");
        }
    }

    #[test]
    fn an_unfinished_stall_is_a_lower_bound() {
        for (seconds, expect) in [(&[12, 19], Figure::Exact(12.0)), (&[1, 2], Figure::Above(18.0))] {
            let (progress, window) = delivered(seconds);
            assert_eq!(progress.longest_stall(&window), expect);
        }
    }

    #[test]
    fn missing_records_are_not_left_out_of_the_lag() {
        let (sent, second) = (Instant::now(), Duration::from_secs(1));
        for (missing, p99) in [(1, Figure::Exact(1.0)), (2, Figure::Above(9.0))] {
            let records: Vec<_> = (0..100).map(|index| (sent, (index >= missing).then(|| sent + second))).collect();
            assert_eq!(lag_percentiles(&records, sent + 9 * second), [Figure::Exact(1.0), p99]);
        }
    }
}
