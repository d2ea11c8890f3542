//! Counts and latencies, and the lines in which Kafka's tools print them.

use crate::failure::Outcome;
use crate::io::Io;
use std::time::{Duration, Instant};

/// What Kafka's tools call an MB.
pub(super) const MIB: f64 = 1_048_576.0;

/// The records of one period.
pub(super) struct Stats {
    pub(super) since: Instant,
    pub(super) records: u64,
    bytes: u64,
    latency_sum: Duration,
    latency_max: Duration,
    /// Records by their latency in whole milliseconds. Timeouts bound its length.
    by_ms: Vec<u64>,
}

impl Stats {
    pub(super) fn new(since: Instant) -> Self {
        Stats {
            since,
            records: 0,
            bytes: 0,
            latency_sum: Duration::ZERO,
            latency_max: Duration::ZERO,
            by_ms: Vec::new(),
        }
    }

    pub(super) fn record(&mut self, latency: Duration, bytes: usize) {
        self.records += 1;
        self.bytes += bytes as u64;
        self.latency_sum += latency;
        self.latency_max = self.latency_max.max(latency);

        let ms = latency.as_millis() as usize;
        if self.by_ms.len() <= ms {
            self.by_ms.resize(ms + 1, 0);
        }
        self.by_ms[ms] += 1;
    }

    pub(super) fn mean_ms(&self) -> f64 {
        self.latency_sum.as_secs_f64() * 1e3 / self.records.max(1) as f64
    }

    /// Rounded down to whole milliseconds.
    pub(super) fn quantile_ms(&self, quantile: f64) -> usize {
        let (rank, mut seen) = ((self.records as f64 * quantile) as u64, 0);
        let found = self.by_ms.iter().position(|count| {
            seen += count;
            seen > rank
        });
        found.unwrap_or(0)
    }

    pub(super) fn progress_line(&self, now: Instant) -> String {
        format!("{} records sent, {}.", self.records, self.figures(now, 1, 1))
    }

    /// `noun` is `records` or `steady state records`.
    pub(super) fn summary_line(&self, noun: &str, now: Instant) -> String {
        let [p50, p95, p99, p999] = [0.5, 0.95, 0.99, 0.999].map(|quantile| self.quantile_ms(quantile));
        let (records, figures) = (self.records, self.figures(now, 6, 2));
        format!("{records} {noun} sent, {figures}, {p50} ms 50th, {p95} ms 95th, {p99} ms 99th, {p999} ms 99.9th.")
    }

    fn figures(&self, now: Instant, rate_places: usize, places: usize) -> String {
        format!(
            "{:.rate_places$} records/sec ({:.2} MB/sec), {:.places$} ms avg latency, {:.places$} ms max latency",
            per_second(self.records as f64, now - self.since),
            per_second(self.bytes as f64 / MIB, now - self.since),
            self.mean_ms(),
            self.latency_max.as_secs_f64() * 1e3,
        )
    }
}

pub(super) fn per_second(amount: f64, elapsed: Duration) -> f64 {
    if elapsed.is_zero() { 0.0 } else { amount / elapsed.as_secs_f64() }
}

/// The table of `--print-metrics`, with the rate and the total of one of the Java client's meters.
pub(super) fn print_meter(meter: &str, client_id: &str, total: u64, elapsed: Duration, io: &mut Io<'_>) -> Outcome {
    io.notice("--print-metrics has only the record rate and total; the other metrics belong to the Java client");
    let name = |kind: &str| format!("{meter}-{kind}:{{client-id={client_id}}}");
    let width = name("total").chars().count();
    writeln!(io.out, "\n{:width$}   Value", "Metric Name")?;
    writeln!(io.out, "{:width$} : {:.3}", name("rate"), per_second(total as f64, elapsed))?;
    Ok(writeln!(io.out, "{} : {total}.000", name("total"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_and_percentiles_of_known_latencies() {
        let mut stats = Stats::new(Instant::now());
        (0..1_000).for_each(|ms| stats.record(Duration::from_micros(ms * 1_000 + 500), 1 << 20));
        let end = stats.since + Duration::from_secs(4);
        assert_eq!(
            stats.progress_line(end),
            "1000 records sent, 250.0 records/sec (250.00 MB/sec), 500.0 ms avg latency, 999.5 ms max latency."
        );
        assert_eq!(
            stats.summary_line("records", end),
            "1000 records sent, 250.000000 records/sec (250.00 MB/sec), 500.00 ms avg latency, 999.50 ms max latency, \
             500 ms 50th, 950 ms 95th, 990 ms 99th, 999 ms 99.9th."
        );
    }
}
