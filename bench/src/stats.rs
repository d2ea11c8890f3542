//! The counters and latency histograms of a run, as text and as JSON.

use hdrhistogram::Histogram;
use serde_json::{Value, json};
use std::time::Duration;

/// Longer latencies are clamped to this one minute, in microseconds.
const LATENCY_MAX_US: u64 = 60_000_000;

/// Points of the latency curve that results keep, in percent.
pub const CURVE: &[f64] =
    &[0.0, 10.0, 25.0, 50.0, 75.0, 90.0, 95.0, 97.5, 99.0, 99.5, 99.75, 99.9, 99.95, 99.99, 99.999, 100.0];

/// Length of the windows that each get their own p99, in seconds.
pub const WINDOW_S: u64 = 4;

/// Latency histograms, in microseconds.
#[derive(Debug)]
pub struct Latency {
    all: Histogram<u64>,
    /// Each window so far. They grow with their highest value, so a long run stays small.
    windows: Vec<Histogram<u64>>,
}

impl Default for Latency {
    fn default() -> Self {
        #[expect(clippy::expect_used, reason = "constant bounds that hdrhistogram documents as valid")]
        let histogram = Histogram::new_with_bounds(1, LATENCY_MAX_US, 3).expect("valid bounds");
        Latency { all: histogram, windows: vec![empty_window()] }
    }
}

#[expect(clippy::expect_used, reason = "a precision that hdrhistogram documents as valid")]
fn empty_window() -> Histogram<u64> {
    Histogram::new(3).expect("a valid precision")
}

impl Latency {
    /// Records one sample.
    pub fn record(&mut self, latency: Duration) {
        let us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX).clamp(1, LATENCY_MAX_US);
        self.all += us;
        if let Some(window) = self.windows.last_mut() {
            *window += us;
        }
    }

    /// The latency at a percentile, in microseconds.
    pub fn at(&self, percent: f64) -> u64 {
        self.all.value_at_quantile(percent / 100.0)
    }

    /// Closes the windows that ended before `at`.
    fn advance(&mut self, at: Duration) {
        while self.windows.len() as u64 <= at.as_secs() / WINDOW_S {
            self.windows.push(empty_window());
        }
    }

    /// The p99 of each whole window of a run; 0 if it had no response.
    fn by_window(&self, elapsed: Duration) -> Vec<u64> {
        let all = self.windows.iter().map(|window| window.value_at_quantile(0.99));
        all.take((elapsed.as_secs() / WINDOW_S) as usize).collect()
    }

    fn merge(&mut self, other: &Latency) {
        self.all += &other.all;
        self.windows.resize_with(self.windows.len().max(other.windows.len()), empty_window);
        self.windows.iter_mut().zip(&other.windows).for_each(|(window, other)| *window += other);
    }
}

/// What happened in one second of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Second {
    /// Payload bytes.
    pub bytes: u64,
    /// The maximum latency in microseconds, which shows the cost of a segment roll or deletion.
    pub slowest_us: u64,
}

/// One direction: what was produced, fetched, or delivered.
#[derive(Debug, Default)]
pub struct Side {
    /// From the scheduled send time to the end of the response.
    pub latency: Latency,
    /// Completed requests.
    pub requests: u64,
    /// Payload bytes: record batches written or read.
    pub bytes: u64,
    /// Records in them, where known.
    pub records: u64,
    /// Second by second.
    pub seconds: Vec<Second>,
}

impl Side {
    /// Records a response that arrived `at` after the window began.
    pub fn record_response(&mut self, latency: Duration, bytes: usize, records: usize, at: Duration) {
        self.latency.advance(at);
        self.latency.record(latency);
        self.requests += 1;
        self.bytes += bytes as u64;
        self.records += records as u64;
        let second = at.as_secs() as usize;
        if self.seconds.len() <= second {
            self.seconds.resize(second + 1, Second::default());
        }
        let slot = &mut self.seconds[second];
        slot.bytes += bytes as u64;
        slot.slowest_us = slot.slowest_us.max(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX));
    }

    fn merge(&mut self, other: &Side) {
        self.latency.merge(&other.latency);
        self.requests += other.requests;
        self.bytes += other.bytes;
        self.records += other.records;

        self.seconds.resize(self.seconds.len().max(other.seconds.len()), Second::default());
        for (second, other) in self.seconds.iter_mut().zip(&other.seconds) {
            second.bytes += other.bytes;
            second.slowest_us = second.slowest_us.max(other.slowest_us);
        }
    }

    fn to_json(&self, elapsed: Duration) -> Value {
        let seconds = elapsed.as_secs_f64().max(1e-9);
        // The last second is incomplete.
        let whole = &self.seconds[..self.seconds.len().min(elapsed.as_secs() as usize)];
        json!({
            "mb_per_s": self.bytes as f64 / 1e6 / seconds,
            "requests_per_s": self.requests as f64 / seconds,
            "records_per_s": self.records as f64 / seconds,
            "bytes": self.bytes,
            "requests": self.requests,
            "p50_us": self.latency.at(50.0),
            "p99_us": self.latency.at(99.0),
            "p999_us": self.latency.at(99.9),
            "max_us": self.latency.at(100.0),
            "window_p99_us": self.latency.by_window(elapsed),
            "curve": CURVE.iter().map(|p| json!([p, self.latency.at(*p)])).collect::<Vec<_>>(),
            "timeline": whole.iter().map(|s| json!([s.bytes as f64 / 1e6, s.slowest_us])).collect::<Vec<_>>(),
        })
    }
}

/// Counters of one run.
#[derive(Debug, Default)]
pub struct Stats {
    /// What was produced.
    pub writes: Side,
    /// What was fetched.
    pub reads: Side,
    /// What was delivered to a long-polling consumer, with its end-to-end latency.
    pub delivered: Side,
    /// Length of the measured window.
    pub elapsed: Duration,
    /// Share of the window in which the generator's busiest thread was working, 0 to 1: near 1 it is the bottleneck.
    pub generator_busy: f64,
}

impl Stats {
    /// Adds what another thread counted in the same window.
    pub(crate) fn merge(&mut self, other: &Stats) {
        self.writes.merge(&other.writes);
        self.reads.merge(&other.reads);
        self.delivered.merge(&other.delivered);
        self.generator_busy = self.generator_busy.max(other.generator_busy);
    }

    /// All figures by name; latencies in microseconds. Sides without a response are left out.
    pub fn to_json(&self) -> Value {
        let mut out = json!({"seconds": self.elapsed.as_secs_f64(), "generator_busy": self.generator_busy});
        for (name, side) in [("writes", &self.writes), ("reads", &self.reads), ("delivered", &self.delivered)] {
            if side.requests > 0 {
                out[name] = side.to_json(self.elapsed);
            }
        }
        out
    }
}

/// A one-line summary.
impl std::fmt::Display for Stats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let seconds = self.elapsed.as_secs_f64().max(1e-9);
        for (name, side) in [("produced", &self.writes), ("fetched", &self.reads), ("delivered", &self.delivered)] {
            if side.requests > 0 {
                let (mb, requests) = (side.bytes as f64 / 1e6 / seconds, side.requests as f64 / seconds);
                write!(f, "{name} {mb:.0} MB/s, {requests:.0} requests/s, latency µs")?;
                let l = &side.latency;
                write!(f, " p50 {} p99 {} p99.9 {} max {}; ", l.at(50.0), l.at(99.0), l.at(99.9), l.at(100.0))?;
            }
        }
        write!(f, "generator {:.0} % busy", self.generator_busy * 100.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_whole_window_has_its_own_p99() {
        let mut side = Side::default();
        for (at_ms, us) in [(0, 900), (3_999, 10), (4_000, 20), (12_500, 30)] {
            side.record_response(Duration::from_micros(us), 1, 1, Duration::from_millis(at_ms));
        }
        assert_eq!(side.latency.by_window(Duration::from_secs(13)), [900, 20, 0]);
        assert_eq!(side.latency.by_window(Duration::from_secs(16)), [900, 20, 0, 30]);
    }

    #[test]
    fn merged_threads_give_the_figures_of_one() {
        let [mut one, mut even, mut odd] =
            [(); 3].map(|()| Stats { elapsed: Duration::from_secs(12), ..Stats::default() });
        for n in 0..1_200 {
            let thread = if n % 2 == 0 && n < 500 { &mut even } else { &mut odd };
            for stats in [&mut one, thread] {
                stats.writes.record_response(Duration::from_micros(n * n), 100, 2, Duration::from_millis(10 * n));
            }
        }
        even.merge(&odd);
        assert_eq!(even.to_json(), one.to_json());
    }

    #[test]
    fn the_timeline_omits_the_incomplete_last_second() {
        let mut stats = Stats { elapsed: Duration::from_millis(2_500), ..Stats::default() };
        for (at_ms, us) in [(0, 10), (999, 400), (2_100, 20)] {
            stats.writes.record_response(Duration::from_micros(us), 1_000_000, 1, Duration::from_millis(at_ms));
        }
        let json = stats.to_json();
        assert_eq!(json["writes"]["timeline"], json!([[2.0, 400], [0.0, 0]]));
        assert_eq!(json["writes"]["requests"], 3);
        assert!((json["writes"]["mb_per_s"].as_f64().unwrap() - 1.2).abs() < 1e-9);
        assert!(json.get("reads").is_none(), "nothing was read");
    }
}
