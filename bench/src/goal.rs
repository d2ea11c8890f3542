//! Performance goals, and whether a measurement meets them.
//!
//! A goal is met only if the worse end of the confidence interval meets it. If only the median does, the verdict is
//! [`Verdict::Unsure`].

use crate::estimate::Estimate;

/// A measured quantity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// Its key in the results.
    pub key: &'static str,
    /// Its display name.
    pub title: &'static str,
    /// Its unit.
    pub unit: &'static str,
}

/// Payload throughput.
pub const MB_PER_S: Metric = Metric { key: "mb_per_s", title: "throughput", unit: "MB/s" };
/// Completed requests.
pub const REQUESTS_PER_S: Metric = Metric { key: "requests_per_s", title: "requests", unit: "/s" };
/// Committed transactions.
pub const TRANSACTIONS_PER_S: Metric = Metric { key: "transactions_per_s", title: "transactions", unit: "/s" };
/// Records that an application has processed.
pub const RECORDS_PER_S: Metric = Metric { key: "records_per_s", title: "records", unit: "/s" };
/// The broker's CPU time for the payload.
pub const CPU_PER_GB: Metric = Metric { key: "cpu_s_per_gb", title: "broker CPU", unit: "s/GB" };
/// The gateway's CPU time for the payload.
pub const GATEWAY_CPU_PER_GB: Metric = Metric { key: "gateway_cpu_s_per_gb", title: "gateway CPU", unit: "s/GB" };
/// The broker's CPU time for a request.
pub const CPU_PER_REQUEST: Metric = Metric { key: "cpu_us_per_request", title: "broker CPU", unit: "µs/request" };
/// Write amplification: bytes written to the disk per byte of payload.
pub const DISK_PER_BYTE: Metric = Metric { key: "disk_bytes_per_byte", title: "disk writes", unit: "bytes a byte" };
/// The broker's share of its core.
pub const CPU_SHARE: Metric = Metric { key: "cpu_share", title: "broker CPU", unit: "of a core" };
/// Median latency.
pub const P50: Metric = Metric { key: "p50_us", title: "p50", unit: "µs" };
/// 99th percentile.
pub const P99: Metric = Metric { key: "p99_us", title: "p99", unit: "µs" };
/// 99.9th percentile.
pub const P999: Metric = Metric { key: "p999_us", title: "p99.9", unit: "µs" };
/// The time from process start until the broker serves requests.
pub const READY: Metric = Metric { key: "ready_s", title: "ready", unit: "s" };
/// Resident memory.
pub const RESIDENT: Metric = Metric { key: "resident_mb", title: "resident", unit: "MB" };
/// Resident memory for each idle connection.
pub const PER_CONNECTION: Metric = Metric { key: "kib_per_connection", title: "per connection", unit: "KiB" };

/// The peak resident memory since the broker started.
pub const PEAK_RESIDENT: Metric = Metric { key: "peak_resident_mb", title: "peak resident", unit: "MB" };
/// The highest p99 of any window, divided by fio's p99 at the same rate.
pub const WORST_WINDOW: Metric =
    Metric { key: "worst_window_of_fio", title: "p99 of the worst window", unit: "× fio's" };
/// Producers' p99 beside a cold read, divided by their p99 without it.
pub const P99_OF_QUIET: Metric = Metric { key: "p99_of_quiet", title: "produce p99", unit: "× that without the read" };
/// Mean latency, less one flush by fio for a broker that flushes.
pub const MEAN_LESS_FLUSH: Metric = Metric { key: "mean_less_flush_us", title: "mean less one flush", unit: "µs" };
/// CPU time per record beside idle partitions, divided by that without them.
pub const IDLE_PARTITION_FACTOR: Metric =
    Metric { key: "idle_partition_factor", title: "CPU per record", unit: "× that without idle partitions" };

/// The time to create partitions, until all have a leader.
pub const CREATED: Metric = Metric { key: "created_s", title: "created", unit: "s" };
/// Until each new partition has a record.
pub const FIRST_RECORDS: Metric = Metric { key: "first_records_s", title: "first records", unit: "s" };
/// Resident memory per idle partition.
pub const PER_PARTITION: Metric = Metric { key: "kib_per_partition", title: "per partition", unit: "KiB" };
/// The rebalance time: from a membership change until the group is stable.
pub const SETTLES: Metric = Metric { key: "settle_ms", title: "settled", unit: "ms" };

/// Payload per CPU-second of all nodes.
pub const MB_PER_CPU_S: Metric = Metric { key: "mb_per_cpu_s", title: "per CPU-second", unit: "MB" };
/// Records per CPU-second of all brokers, excluding JIT compilation.
pub const RECORDS_PER_CPU_S: Metric = Metric { key: "records_per_cpu_s", title: "records", unit: "per CPU-second" };
/// The longest time between two acknowledgements of one partition.
pub const GAP: Metric = Metric { key: "gap_ms", title: "gap", unit: "ms" };
/// The time from a fault until the other nodes report new leaders.
pub const NEW_LEADER: Metric = Metric { key: "new_leader_ms", title: "new leader", unit: "ms" };
/// The time from a node's fencing until each partition that it led has acknowledged a record.
pub const SERVING: Metric = Metric { key: "serving_ms", title: "moved and serving", unit: "ms" };
/// Fencings of healthy nodes.
pub const FENCED: Metric = Metric { key: "fenced", title: "fenced", unit: "nodes" };
/// Records for which a producer reported an error.
pub const ERRORS: Metric = Metric { key: "errors", title: "failed", unit: "records" };
/// Records that were acknowledged and cannot be read.
pub const LOST: Metric = Metric { key: "lost", title: "lost", unit: "records" };
/// Records that are read more than once.
pub const DUPLICATED: Metric = Metric { key: "doubled", title: "doubled", unit: "records" };
/// Records that are read after a later one.
pub const REORDERED: Metric = Metric { key: "reordered", title: "reordered", unit: "records" };

/// The condition that a metric must meet. A ratio is Ringlog's value divided by the rival's.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bound {
    /// The minimum ratio.
    RatioMin(f64),
    /// The maximum ratio.
    RatioMax(f64),
    /// Either a minimum ratio, or a minimum fraction of fio's throughput in the same minute.
    RatioMinOrDisk {
        /// The ratio.
        ratio: f64,
        /// The fraction of fio's throughput.
        disk: f64,
    },
    /// The maximum of Ringlog's own value.
    AtMost(f64),
    /// The minimum of Ringlog's own value.
    AtLeast(f64),
    /// The maximum by which Ringlog's value may exceed the rival's.
    MoreMax(f64),
    /// The metric is a count that must be zero in every run.
    Never,
}

/// One goal of a scenario.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Goal {
    /// The metric that is judged.
    pub metric: Metric,
    /// The condition that it must meet.
    pub bound: Bound,
}

/// The estimates by which a goal is judged.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Measured {
    /// Ringlog's value.
    pub ours: Option<Estimate>,
    /// Ringlog's value divided by the rival's, per pair.
    pub ratio: Option<Estimate>,
    /// Ringlog's value minus the rival's, per pair.
    pub more: Option<Estimate>,
    /// Ringlog's value divided by fio's, per pair.
    pub of_disk: Option<Estimate>,
}

/// With fewer pairs the confidence interval is meaningless, so the verdict is at best [`Verdict::Unsure`].
const PAIRS_MIN: usize = 3;

/// Whether a goal was met.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Verdict {
    /// The whole interval meets it.
    Met,
    /// The median meets it, but the interval does not, or there are too few pairs.
    Unsure,
    /// The median misses it by this fraction of the goal.
    Missed(f64),
    /// The goal was not missed, but the run was shorter or smaller than the goal requires.
    Shortened,
    /// There is no measurement.
    NotMeasured,
}

impl Goal {
    /// Whether the measurement meets this goal.
    pub fn judge(&self, m: &Measured) -> Verdict {
        match self.bound {
            Bound::RatioMin(min) => at_least(m.ratio, min),
            Bound::RatioMax(max) => at_most(m.ratio, max),
            Bound::AtMost(max) => at_most(m.ours, max),
            Bound::AtLeast(min) => at_least(m.ours, min),
            Bound::Never => match m.ours {
                None => Verdict::NotMeasured,
                Some(count) if count.high > 0.0 => Verdict::Missed(f64::INFINITY),
                Some(_) => Verdict::Met,
            },
            Bound::MoreMax(max) => at_most(m.more, max),
            Bound::RatioMinOrDisk { ratio, disk } => better(at_least(m.ratio, ratio), at_least(m.of_disk, disk)),
        }
    }

    /// The display text, such as `throughput ≥ 8 ×`.
    pub fn text(&self) -> String {
        let Metric { title, unit, .. } = self.metric;
        match self.bound {
            Bound::RatioMin(min) => format!("{title} ≥ {min} ×"),
            Bound::RatioMax(max) => format!("{title} ≤ {max} ×"),
            Bound::RatioMinOrDisk { ratio, disk } => format!("{title} ≥ {ratio} × or {disk} of fio"),
            Bound::AtMost(max) => format!("{title} ≤ {max} {unit}"),
            Bound::AtLeast(min) => format!("{title} ≥ {min} {unit}"),
            Bound::Never => format!("no {unit} {title}"),
            Bound::MoreMax(max) => format!("{title} ≤ {max} {unit} more"),
        }
    }

    /// Whether the goal needs a rival to compare with.
    pub fn is_ratio(&self) -> bool {
        !matches!(self.bound, Bound::AtMost(_) | Bound::AtLeast(_) | Bound::Never)
    }
}

impl std::fmt::Display for Verdict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Verdict::Met => f.write_str("met"),
            Verdict::Unsure => f.write_str("met by the median, not for certain"),
            Verdict::Shortened => f.write_str("not shown by a shortened run"),
            Verdict::Missed(by) if by.is_infinite() => f.write_str("missed"),
            Verdict::Missed(by) => write!(f, "missed by {:.0} %", by * 100.0),
            Verdict::NotMeasured => f.write_str("not measured"),
        }
    }
}

fn at_least(value: Option<Estimate>, min: f64) -> Verdict {
    match value {
        None => Verdict::NotMeasured,
        Some(e) if e.low >= min && e.count >= PAIRS_MIN => Verdict::Met,
        Some(e) if e.median >= min => Verdict::Unsure,
        Some(e) => Verdict::Missed(1.0 - e.median / min),
    }
}

fn at_most(value: Option<Estimate>, max: f64) -> Verdict {
    match value {
        None => Verdict::NotMeasured,
        Some(e) if e.high <= max && e.count >= PAIRS_MIN => Verdict::Met,
        Some(e) if e.median <= max => Verdict::Unsure,
        Some(e) => Verdict::Missed(e.median / max - 1.0),
    }
}

/// The better of two ways to meet one goal.
fn better(a: Verdict, b: Verdict) -> Verdict {
    let rank = |v: &Verdict| match v {
        Verdict::Met => 0.0,
        Verdict::Unsure => 1.0,
        Verdict::Missed(by) => 2.0 + by.min(1e9),
        Verdict::Shortened | Verdict::NotMeasured => f64::INFINITY,
    };
    if rank(&a) <= rank(&b) { a } else { b }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(bound: Bound, ratio: (f64, f64, f64), expect: Verdict) {
        let estimate = Estimate { low: ratio.0, median: ratio.1, high: ratio.2, count: 5 };
        let measured = Measured { ours: Some(estimate), ratio: Some(estimate), more: Some(estimate), of_disk: None };
        let got = Goal { metric: MB_PER_S, bound }.judge(&measured);
        match (got, expect) {
            (Verdict::Missed(a), Verdict::Missed(b)) => assert!((a - b).abs() < 1e-9, "{a} is not {b}"),
            _ => assert_eq!(got, expect, "{bound:?} of {ratio:?}"),
        }
    }

    #[test]
    fn the_worse_end_of_the_interval_decides() {
        check(Bound::RatioMin(8.0), (8.0, 9.0, 9.5), Verdict::Met);
        check(Bound::RatioMin(8.0), (7.9, 9.0, 9.5), Verdict::Unsure);
        check(Bound::RatioMin(8.0), (5.0, 6.0, 9.5), Verdict::Missed(0.25));
        check(Bound::RatioMax(0.1), (0.05, 0.08, 0.1), Verdict::Met);
        check(Bound::RatioMax(0.1), (0.05, 0.08, 0.11), Verdict::Unsure);
        check(Bound::RatioMax(0.1), (0.05, 0.15, 0.2), Verdict::Missed(0.5));
        check(Bound::AtLeast(40.0), (29.0, 30.0, 32.0), Verdict::Missed(0.25));
        check(Bound::MoreMax(40.0), (30.0, 31.0, 32.0), Verdict::Met);
        check(Bound::AtMost(40.0), (30.0, 31.0, 32.0), Verdict::Met);
        check(Bound::AtMost(20.0), (30.0, 30.0, 32.0), Verdict::Missed(0.5));
    }

    #[test]
    fn two_pairs_are_inconclusive() {
        let two = Estimate { low: 9.0, median: 9.0, high: 9.0, count: 2 };
        let goal = Goal { metric: MB_PER_S, bound: Bound::RatioMin(8.0) };
        assert_eq!(goal.judge(&Measured { ratio: Some(two), ..Measured::default() }), Verdict::Unsure);
    }

    #[test]
    fn the_disk_is_another_way_to_meet_a_throughput_goal() {
        let ratio = Estimate { low: 3.0, median: 3.0, high: 3.0, count: 5 };
        let disk = |v| Some(Estimate { low: v, median: v, high: v, count: 5 });
        let goal = Goal { metric: MB_PER_S, bound: Bound::RatioMinOrDisk { ratio: 4.0, disk: 0.8 } };
        let measured = |of_disk| Measured { ours: None, ratio: Some(ratio), more: None, of_disk };
        assert_eq!(goal.judge(&measured(disk(0.85))), Verdict::Met);
        assert_eq!(goal.judge(&measured(disk(0.2))), Verdict::Missed(0.25), "the nearer miss is reported");
        assert_eq!(goal.judge(&measured(None)), Verdict::Missed(0.25), "without fio the ratio decides");
        assert_eq!(goal.judge(&Measured::default()), Verdict::NotMeasured);
    }
}
