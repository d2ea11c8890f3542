//! Metrics and console problems of cross-region replication. Only the active controller has reports; other nodes export
//! zeros.

use super::probe::Readings;
use broker::metadata::region::{RegionRole, TROUBLE};
use console::exposition::Exposition;
use console::exposition::Kind::{Counter, Gauge};
use protocol::region::{PartitionLag, Report};

/// The console shows a lag above this as a problem.
const LATE_MS: u64 = 60_000;
/// The most problems that the console lists per report.
const SHOWN_MAX: usize = 5;

pub(super) fn families(readings: &Readings, out: &mut Exposition<'_>) {
    let (role, reports) = (readings.image().region_role(), &readings.supplements[0].regions);
    out.family("ringlog_region_role", Gauge, "This cluster's role in cross-region replication.")
        .series(&[("role", &role.word().unwrap_or("first"))], 1);
    out.family(
        "ringlog_region_skipped_records_total",
        Counter,
        "Records that the primary deleted before they were replicated.",
    )
    .series(&[], readings.supplements.iter().map(|it| it.region_skipped_records).sum::<u64>());
    let problems: usize = reports.iter().map(|it| it.problems.len()).sum();
    out.family("ringlog_region_problems", Gauge, "Replication problems that `ringlog region status` lists.")
        .series(&[], problems.max(current_problem(readings).iter().count()));

    type OfReport = fn(&Report) -> f64;
    let each: [(&str, &str, OfReport); 5] = [
        ("lag_records", "Replication lag of the follower region, in offsets.", |it| it.lag_records as f64),
        ("lag_seconds", "Replication lag of the follower region: age of the oldest unreplicated record.", |it| {
            it.lag_ms as f64 / 1e3
        }),
        ("group_offsets_lag_seconds", "Age of the follower region's group offsets.", |it| {
            it.offsets_lag_ms as f64 / 1e3
        }),
        ("silent_seconds", "Time since the lag between the regions was last measured.", |it| it.age_ms as f64 / 1e3),
        ("stalled_partitions", "Partitions that are not being replicated to the follower region.", |it| {
            it.stalled as f64
        }),
    ];
    for (name, help, value) in each {
        out.family(&format!("ringlog_region_{name}"), Gauge, help)
            .series(&[], reports.iter().map(value).fold(0.0, f64::max));
    }

    let Some(report) = reports.first().filter(|_| role.follows()) else { return };
    type OfPartition = fn(&PartitionLag) -> f64;
    let each: [(&str, &str, OfPartition); 2] = [
        ("records", "Replication lag of a lagging partition, in offsets.", |it| it.lag_records as f64),
        ("seconds", "Replication lag of a lagging partition: age of the oldest unreplicated record.", |it| {
            it.lag_ms as f64 / 1e3
        }),
    ];
    for (unit, help, value) in each {
        out.family(&format!("ringlog_region_partition_lag_{unit}"), Gauge, help);
        report
            .lagging
            .iter()
            .for_each(|it| _ = out.series(&[("partition", &it.partition), ("topic", &it.topic)], value(it)));
    }
}

pub(super) fn problems(readings: &Readings) -> Vec<String> {
    let mut problems = Vec::from_iter(current_problem(readings).map(str::to_owned));
    if readings.image().region_role() == RegionRole::Yielding {
        problems.push("this region is read-only for a switchover; see `ringlog region status`".to_owned());
    }
    for report in &readings.supplements[0].regions {
        let mut note = |text: &str| problems.push(format!("follower region {}: {text}", report.follower));
        report
            .problems
            .iter()
            .filter(|it| current_problem(readings) != Some(it))
            .take(SHOWN_MAX)
            .for_each(|it| note(it));
        if report.stalled > 0 {
            note(&format!("stalled partitions: {}; see `ringlog region status`", report.stalled));
        }
        let lags = [
            ("disconnected for", report.age_ms),
            ("records lag by", report.lag_ms),
            ("group offsets lag by", report.offsets_lag_ms),
        ];
        if let Some((what, ms)) = lags.into_iter().find(|(_, ms)| *ms > LATE_MS) {
            note(&format!("{what} {} s", ms / 1_000));
        }
    }
    problems
}

/// Every node knows the first problem, which is in the metadata.
fn current_problem(readings: &Readings) -> Option<&str> {
    let is_current = !matches!(readings.image().region_role(), RegionRole::First | RegionRole::Yielding);
    readings.image().region_value(TROUBLE).filter(|text| is_current && !text.is_empty())
}
