//! Kafka's request latency series. Shards only count into histogram buckets; the quantiles are estimated here, at a
//! scrape.

use super::probe::Readings;
use broker::counters::{BOUNDS_US, Latency};
use console::exposition::Exposition;
use console::exposition::Kind::{Counter, Untyped};
use protocol::ApiKey;
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Quantiles cover the requests since the newest scrape that is at least this old.
const WINDOW: Duration = Duration::from_secs(60);
/// The minimum distance between stored scrapes, which bounds their number.
const STEP: Duration = Duration::from_secs(5);
/// The labels are spelled as by the JMX exporter.
const QUANTILES: [(&str, f64); 6] =
    [("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];
const TOTAL_TIME: &str = "kafka_network_requestmetrics_totaltimems";

/// Histograms by Kafka's `request` label.
type Histograms = Vec<(&'static str, Latency)>;

/// The totals at earlier scrapes, oldest first.
#[derive(Default)]
pub(super) struct Window(VecDeque<(Instant, Histograms)>);

pub(super) fn families(readings: &Readings, window: &Mutex<Window>, out: &mut Exposition<'_>) {
    let totals = totals(readings);
    let recent = window.lock().unwrap_or_else(PoisonError::into_inner).advance(Instant::now(), &totals);

    out.family(TOTAL_TIME, Untyped, "Request latency in milliseconds over the last minute, estimated from buckets.");
    for (request, latency) in &recent {
        for (label, quantile) in QUANTILES {
            out.series(&[("quantile", &label), ("request", request)], quantile_ms(latency, quantile));
        }
    }

    out.family(&format!("{TOTAL_TIME}_sum"), Untyped, "Total request latency in milliseconds.");
    totals.iter().for_each(|(request, it)| _ = out.series(&[("request", request)], it.sum_us as f64 / 1e3));
    for (name, kind) in
        [(&*format!("{TOTAL_TIME}_count"), Untyped), ("kafka_network_requestmetrics_requests_total", Counter)]
    {
        out.family(name, kind, "Completed requests.");
        totals.iter().for_each(|(request, it)| _ = out.series(&[("request", request)], count(it)));
    }
}

/// The latency totals by request type. `Produce`, `FetchConsumer` and `FetchFollower` are always present, because
/// dashboards query them. Other types appear after their first request.
fn totals(readings: &Readings) -> Histograms {
    let keys = readings.shards.iter().map(|it| it.counters.latencies.len()).max().unwrap_or(0);
    let keys = (0..keys as i16).filter_map(|number| ApiKey::try_from(number).ok());
    let others = keys.filter(|key| *key != ApiKey::Produce).map(|key| (key.name(), readings.latency(key)));

    let (mut consumers, mut followers) = (Latency::default(), Latency::default());
    for shard in &readings.supplements {
        consumers.add(&shard.replication.consumer_fetches);
        followers.add(&shard.replication.follower_fetches);
    }

    let named =
        [("Produce", readings.latency(ApiKey::Produce)), ("FetchConsumer", consumers), ("FetchFollower", followers)];
    named.into_iter().chain(others.filter(|(_, latency)| count(latency) > 0)).collect()
}

impl Window {
    /// Stores `totals`, and returns their growth within the window.
    fn advance(&mut self, now: Instant, totals: &Histograms) -> Histograms {
        let is_old = |(at, _): &&(Instant, Histograms)| now.duration_since(*at) >= WINDOW;
        let expired = self.0.iter().take_while(is_old).count().saturating_sub(1);
        self.0.drain(..expired);
        if self.0.back().is_none_or(|(at, _)| now.duration_since(*at) >= STEP) {
            self.0.push_back((now, totals.clone()));
        }

        let baseline = self.0.front().filter(is_old).map_or(&[][..], |(_, histograms)| histograms);
        let before = |request| baseline.iter().find(|(name, _)| *name == request).map(|it| it.1).unwrap_or_default();
        totals.iter().map(|(request, total)| (*request, total.without(&before(*request)))).collect()
    }
}

fn count(latency: &Latency) -> u64 {
    latency.counts.iter().sum()
}

/// Interpolates within a bucket, like Prometheus' `histogram_quantile`. Without requests it is 0.
fn quantile_ms(latency: &Latency, quantile: f64) -> f64 {
    let (mut rank, mut lower_us) = (quantile * count(latency) as f64, 0);
    for (upper_us, count) in BOUNDS_US.into_iter().zip(latency.counts) {
        if rank <= count as f64 {
            return (lower_us as f64 + (upper_us - lower_us) as f64 * rank / count.max(1) as f64).round() / 1e3;
        }
        (rank, lower_us) = (rank - count as f64, upper_us);
    }
    lower_us as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Requests of 0.5 to 1 ms, and of more than 30 s.
    fn latency(fast: u64, slow: u64) -> Latency {
        let mut latency = Latency::default();
        (latency.counts[3], latency.counts[BOUNDS_US.len()]) = (fast, slow);
        latency
    }

    #[test]
    fn quantiles_are_interpolated_and_capped() {
        let quantiles = |latency| [0.5, 0.99].map(|quantile| quantile_ms(&latency, quantile));
        assert_eq!(quantiles(latency(0, 0)), [0.0, 0.0]);
        assert_eq!(quantiles(latency(100, 0)), [0.75, 0.995]);
        assert_eq!(quantiles(latency(50, 50)), [1.0, 30_000.0]);
    }

    #[test]
    fn old_requests_leave_the_window_however_often_it_is_scraped() {
        let (mut window, start) = (Window::default(), Instant::now());
        for second in 0..200 {
            let recent = window.advance(start + Duration::from_secs(second), &vec![("Produce", latency(second, 7))]);
            let expected = if second < 60 { latency(second, 7) } else { latency(60 + second % 5, 0) };
            assert_eq!(recent, [("Produce", expected)], "{second}");
            assert!(window.0.len() <= 13);
        }
    }
}
