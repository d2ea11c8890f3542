//! A day of a node's rates, in memory, for charts without Prometheus.

use crate::Summary;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::time::Duration;

/// The interval between two points.
pub(crate) const STEP: Duration = Duration::from_secs(10);
const POINTS_MAX: usize = 8_640;
/// The most points that a chart gets.
const CHART_POINTS_MAX: usize = 360;
const NAMES: [&str; 6] =
    ["produced_bytes", "fetched_bytes", "produced_records", "produce_p99_us", "cpu", "connections"];

#[derive(Default)]
pub(crate) struct History {
    last: Option<(i64, Summary)>,
    /// Unix time in seconds, with the values of [`NAMES`]. Counters are stored as per-second rates.
    points: VecDeque<(u32, [f32; 6])>,
    /// Each shard's CPU utilization between the last two points, as a fraction of a core.
    pub(crate) busy: Vec<f64>,
}

impl History {
    /// Adds a point. A sample less than a second after the previous one is skipped, since its rate would be noisy.
    pub(crate) fn add(&mut self, now_ms: i64, now: &Summary) {
        if self.last.as_ref().is_some_and(|(ms, _)| (0..1_000).contains(&(now_ms - ms))) {
            return;
        }
        let Some((before_ms, before)) = self.last.replace((now_ms, now.clone())).filter(|(ms, _)| *ms < now_ms) else {
            return;
        };
        let seconds = (now_ms - before_ms) as f64 / 1e3;
        let rate = |of: fn(&Summary) -> u64| of(now).saturating_sub(of(&before)) as f64 / seconds;
        self.busy = now
            .shards
            .iter()
            .zip(&before.shards)
            .map(|(now, before)| (now.cpu_seconds - before.cpu_seconds) / seconds)
            .collect();
        let buckets = now.produce_latency.iter().zip(&before.produce_latency);
        let buckets = Vec::from_iter(buckets.map(|((bound, now), (_, before))| (*bound, now.saturating_sub(*before))));
        // The p99 is the bucket, counted from the slowest, in which the slowest 1 % of requests is exceeded.
        let mut slower = buckets.iter().map(|(_, count)| count).sum::<u64>() / 100;
        let p99_us =
            buckets.iter().rev().find(|(_, count)| slower.checked_sub(*count).inspect(|left| slower = *left).is_none());
        let values = [
            rate(|it| it.produced_bytes),
            rate(|it| it.fetched_bytes),
            rate(|it| it.produced_records),
            p99_us.map_or(0.0, |(bound, _)| *bound as f64),
            self.busy.iter().sum(),
            now.shards.iter().map(|it| it.connections).sum::<usize>() as f64,
        ];
        if self.points.len() == POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(((now_ms / 1000) as u32, values.map(|it| it as f32)));
    }

    /// Whether there are too few points for a chart, so that a page request should add one.
    pub(crate) fn needs_more_points(&self) -> bool {
        self.points.len() < 6
    }

    /// For each name, the (time, value) pairs of the last `seconds`. Downsampling keeps the maximum of each bucket.
    pub(crate) fn document(&self, now_ms: i64, seconds: i64) -> Value {
        let points = Vec::from_iter(
            self.points.iter().filter(|(at, _)| i64::from(*at).saturating_add(seconds) >= now_ms / 1000),
        );
        let downsampled = points.chunks(points.len().div_ceil(CHART_POINTS_MAX).max(1));
        let series = |at: usize| {
            downsampled.clone().map(move |all| json!([all[0].0, all.iter().map(|it| it.1[at]).fold(0.0, f32::max)]))
        };
        NAMES.iter().enumerate().map(|(at, name)| (*name, Value::from_iter(series(at)))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_is_kept_as_rates() {
        let mut history = History::default();
        for step in 0..9_000 {
            let produce_latency = vec![(100, 980 * step), (500, 15 * step), (9_000, 5 * step)];
            history.add(
                step as i64 * 10_000,
                &Summary { produced_bytes: 70 * step, produce_latency, ..Summary::default() },
            );
        }
        assert_eq!((history.points.len(), history.points[0].1), (POINTS_MAX, [7.0, 0.0, 0.0, 500.0, 0.0, 0.0]));
        assert_eq!(history.document(90_000_000, 86_400)["cpu"].as_array().unwrap().len(), CHART_POINTS_MAX);
    }
}
