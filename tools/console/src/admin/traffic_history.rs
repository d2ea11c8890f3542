//! An hour of every topic's rates over all brokers, so that a throughput chart does not start empty. Sampling begins
//! when the first chart is requested, so an unmonitored broker pays nothing.

use super::Caller;
use super::storage::{TIMEOUT, query_brokers};
use crate::{Console, lock, now_ms};
use client::admin::traffic;
use client::failure::Failure;
use client::{Settings, Topics};
use protocol::btree::CollectBTree;
use security::acl::Operation;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};

const AGE_S_MAX: i64 = 3_600;
/// The most rates of all samples together, about 8 MB. With more than 277 busy topics, the history is shorter.
const RATES_MAX: usize = 100_000;

/// Bytes in, bytes out and records in, by topic.
type Counters = BTreeMap<String, [u64; 3]>;

#[derive(Default)]
pub(crate) struct TrafficHistory {
    is_wanted: bool,
    /// Each broker's previous report, with its time in milliseconds.
    reports: BTreeMap<i32, (i64, Counters)>,
    /// Oldest first.
    samples: VecDeque<Sample>,
}

struct Sample {
    at_s: i64,
    /// Per second, for the topics that had traffic.
    rates: Vec<(String, [f32; 3])>,
}

/// For one topic, or summed over all that the user may describe. It is empty without DESCRIBE on the cluster.
pub(super) fn read(console: &Console, caller: &Caller, topic: &str) -> Result<Value, Failure> {
    let named = [topic];
    let cluster = caller.connect()?.metadata(if topic.is_empty() { Topics::All } else { Topics::Named(&named) })?;
    if caller.require_permission(Operation::Describe).is_err() {
        return Ok(json!({ "points": [] }));
    }

    let mut history = lock(&console.traffic);
    history.is_wanted = true;
    let points = history.points(now_ms() / 1000, |name| cluster.topic(name).is_some());
    Ok(json!({ "points": points }))
}

/// Queries the brokers as this node. A failure leaves a gap, and the next sample averages over it.
pub(crate) fn sample(console: &Console) -> Result<(), Failure> {
    if !lock(&console.traffic).is_wanted {
        return Ok(());
    }
    let Some(routes) = console.node.ways() else { return Ok(()) };
    let settings = Settings { connect_timeout: TIMEOUT, request_timeout: TIMEOUT, ..routes.watcher };
    let node = Caller { user: None, groups: Default::default(), may_change: false, is_proxied: false, settings };
    // Checked first, or every sample would add a denial to each broker's audit log.
    node.require_permission(Operation::Describe)?;
    let cluster = node.connect()?.metadata(Topics::None)?;

    let reports = query_brokers(&node, &cluster, |client, id| Ok((traffic::report(client, id, TIMEOUT)?, now_ms())));
    let reports = reports.into_iter().filter_map(|(id, report)| {
        let (topics, at_ms) = report.ok()?;
        let counters = topics.into_iter().map(|(name, it)| (name, [it.bytes_in, it.bytes_out, it.records_in]));
        Some((id, (at_ms, counters.collect_map())))
    });
    lock(&console.traffic).add(now_ms() / 1000, reports.collect_map());
    Ok(())
}

impl TrafficHistory {
    /// A broker counts only if it is also in the previous reports, and a counter that has restarted counts as 0.
    fn add(&mut self, now_s: i64, reports: BTreeMap<i32, (i64, Counters)>) {
        let previous = std::mem::replace(&mut self.reports, reports);
        let mut sums = BTreeMap::<&str, [f32; 3]>::new();
        let mut is_known = false;
        for (id, (at_ms, counters)) in &self.reports {
            let Some((before_ms, before)) = previous.get(id).filter(|it| it.0 < *at_ms) else { continue };
            let seconds = (at_ms - before_ms) as f32 / 1e3;
            is_known = true;
            for (name, new) in counters {
                let old = before.get(name).copied().unwrap_or_default();
                for ((sum, new), old) in sums.entry(name.as_str()).or_default().iter_mut().zip(new).zip(old) {
                    *sum += new.saturating_sub(old) as f32 / seconds;
                }
            }
        }
        if !is_known {
            return;
        }

        let busy = sums.into_iter().filter(|(_, rates)| rates.iter().any(|it| *it > 0.0));
        let rates = Vec::from_iter(busy.map(|(name, rates)| (name.to_owned(), rates)));
        self.samples.push_back(Sample { at_s: now_s, rates });

        let mut count: usize = self.samples.iter().map(|it| it.rates.len()).sum();
        while let Some(oldest) = self.samples.front().filter(|it| count > RATES_MAX || it.at_s + AGE_S_MAX <= now_s) {
            count -= oldest.rates.len();
            self.samples.pop_front();
        }
    }

    /// Unix time in seconds, and the sums of the selected topics' rates.
    fn points(&self, now_s: i64, is_selected: impl Fn(&str) -> bool) -> Vec<(i64, [f32; 3])> {
        let point = |sample: &Sample| {
            let mut sums = [0.0_f32; 3];
            for (_, rates) in sample.rates.iter().filter(|it| is_selected(it.0.as_str())) {
                sums.iter_mut().zip(rates).for_each(|(sum, rate)| *sum += *rate);
            }
            (sample.at_s, sums)
        };
        self.samples.iter().filter(|it| now_s < it.at_s + AGE_S_MAX).map(point).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each broker has the same counter for all three measures of each topic.
    fn add(history: &mut TrafficHistory, now_s: i64, topics: &[&str], brokers: &[(i32, u64)]) {
        let counters = |count: u64| topics.iter().map(|name| ((*name).to_owned(), [count; 3])).collect_map();
        history.add(now_s, brokers.iter().map(|&(id, count)| (id, (now_s * 1000, counters(count)))).collect_map());
    }

    #[test]
    fn a_broker_that_restarts_or_returns_causes_no_spike() {
        let mut history = TrafficHistory::default();
        add(&mut history, 0, &["a", "hidden"], &[(1, 1_000), (2, 5_000)]);
        add(&mut history, 10, &["a", "hidden"], &[(1, 1_100), (2, 5_200)]);
        add(&mut history, 20, &["a", "hidden"], &[(1, 50)]);
        add(&mut history, 30, &["a", "hidden"], &[(1, 60), (2, 9_000)]);
        assert_eq!(history.points(30, |name| name == "a"), [(10, [30.0; 3]), (20, [0.0; 3]), (30, [1.0; 3])]);
    }

    #[test]
    fn the_history_is_bounded_by_age_and_by_size() {
        let names = Vec::from_iter((0..RATES_MAX / 20).map(|it| it.to_string()));
        let names = Vec::from_iter(names.iter().map(String::as_str));
        for (topics, steps, kept) in [(&names[..1], 400, 360), (&names[..], 23, 20)] {
            let mut history = TrafficHistory::default();
            (0..steps).for_each(|step: u32| add(&mut history, i64::from(step) * 10, topics, &[(1, step.into())]));
            assert_eq!(history.samples.len(), kept);
        }
    }
}
