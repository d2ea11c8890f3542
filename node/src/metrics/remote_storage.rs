//! Tiered storage, for Prometheus and for the console. A node without a bucket exposes these metrics only while its
//! tiered partitions fail for lack of one.

use super::probe::Readings;
use client::admin::tiers::{self, BackupStatus, Report};
use console::Subject;
use console::exposition::Exposition;
use console::exposition::Kind::{Counter, Gauge};
use std::sync::atomic::Ordering::Relaxed;
use tiering::counters::Counters;

type Size = (&'static str, &'static str, fn(&Report) -> u64);

/// Each counts the partitions that this node leads, so that the sum over a cluster counts every partition once.
const SIZES: [Size; 3] = [
    ("ringlog_remote_bytes", "Records in the bucket, of the partitions that this node leads.", |it| it.remote_bytes),
    ("ringlog_remote_pending_upload_bytes", "Sealed segments of those partitions that are not uploaded yet.", |it| {
        it.pending_upload_bytes
    }),
    (
        "ringlog_remote_set_aside_bytes",
        "Records in the bucket that an unclean election removed from their log.",
        |it| it.set_aside_bytes,
    ),
];

/// `counters` is `None` without a bucket.
pub(super) fn families(counters: Option<&Counters>, readings: &Readings, out: &mut Exposition<'_>) {
    let report = node_report(readings);
    if let Some(backup) = &report.backup {
        backup_families(backup, out);
    }
    match counters {
        Some(counters) => request_families(counters, out),
        None if report.outage.is_none() => return,
        None => {}
    }

    for (name, help, value) in SIZES {
        out.family(name, Gauge, help).series(&[], value(&report));
    }

    out.family("ringlog_remote_damaged_objects", Gauge, "Objects that the audit has found missing or corrupt.")
        .series(&[], report.damaged_objects);

    // An outage that has just begun must not read as none.
    let failing_ms = report.outage.as_ref().map_or(0, |outage| outage.duration_ms.max(1));
    out.family("ringlog_remote_failing_seconds", Gauge, "How long requests to the bucket have been failing, or 0.")
        .series(&[], failing_ms as f64 / 1000.0);

    let help = "Time until a log directory refuses producers, at its recent growth rate; +Inf if none grows.";
    out.family("ringlog_remote_disk_left_seconds", Gauge, help);
    match report.disk_full_in_ms {
        Some(ms) => out.series(&[], ms / 1000),
        None => out.series(&[], "+Inf"),
    };
}

/// The problems of tiered storage and the backup, each as `((affects_clients, text), subject)`.
pub(super) fn problems(readings: &Readings) -> Vec<((bool, String), Subject)> {
    let report = node_report(readings);
    let outage = tiers::describe_outage(&report).map(|text| ((true, format!("this node {text}")), Subject::Log));
    let set_aside = tiers::describe_set_aside(&report).map(|text| ((false, format!("this node {text}")), Subject::Log));
    let damage = tiers::describe_damage(&report).map(|text| ((false, format!("this node {text}")), Subject::Log));
    let backup = report.backup.as_ref().filter(|backup| tiers::is_backup_failing(backup));
    let backup = backup.map(|backup| ((false, tiers::describe_backup(backup)), Subject::Log));
    outage.into_iter().chain(set_aside).chain(damage).chain(backup).collect()
}

fn node_report(readings: &Readings) -> Report {
    let mut report = Report::default();
    readings.supplements.iter().for_each(|shard| report.merge(shard.tiers.clone()));
    report
}

fn backup_families(backup: &BackupStatus, out: &mut Exposition<'_>) {
    let help = "Age of the backup's restore point or, before the first one, the time since the backup was enabled.";
    out.family("ringlog_backup_restore_point_age_seconds", Gauge, help).series(&[], backup.age_ms as f64 / 1000.0);
    out.family(
        "ringlog_backup_failing",
        Gauge,
        "1 if the restore point is stale or incomplete, or the backup cannot run.",
    )
    .series(&[], u64::from(tiers::is_backup_failing(backup)));
}

fn request_families(counters: &Counters, out: &mut Exposition<'_>) {
    out.family("ringlog_remote_requests_total", Counter, "Calls to the bucket, including retries.");
    for (operation, calls) in counters.by_operation() {
        out.series(&[("operation", &operation)], calls.requests.load(Relaxed));
    }
    out.family("ringlog_remote_request_failures_total", Counter, "Calls that timed out, failed or were refused.");
    for (operation, calls) in counters.by_operation() {
        out.series(&[("operation", &operation)], calls.failures.load(Relaxed));
    }
    out.family("ringlog_remote_uploaded_bytes_total", Counter, "Bytes written to the bucket.")
        .series(&[], counters.uploaded_bytes.load(Relaxed));
    out.family("ringlog_remote_downloaded_bytes_total", Counter, "Bytes read from the bucket.")
        .series(&[], counters.downloaded_bytes.load(Relaxed));
}
