//! The traffic between zones and the bucket requests of `replication.path=bucket`, for Prometheus and for the console.

use super::probe::Readings;
use client::admin::zones::{self, Report, ZoneTraffic};
use console::Subject;
use console::exposition::Exposition;
use console::exposition::Kind::{Counter, Gauge};

type Family = (&'static str, &'static str, fn(&ZoneTraffic) -> f64);

const FAMILIES: [Family; 5] = [
    ("ringlog_zone_crossing_bytes_total", "Records and references sent to brokers in other racks.", |it| {
        it.cross_zone_bytes as f64
    }),
    (
        "ringlog_zone_other_client_bytes_total",
        "With replication.path=bucket: records exchanged with clients that name no zone, or another one.",
        |it| it.other_client_bytes as f64,
    ),
    ("ringlog_zone_uploaded_bytes_total", "Records uploaded for replication.", |it| it.uploaded_bytes as f64),
    ("ringlog_zone_puts_total", "PUT requests for replication. Topics share a request by their bytes.", zones::puts),
    ("ringlog_zone_gets_total", "GET requests for replication. Topics share a request by their bytes.", zones::gets),
];

/// A topic has series only once it has such traffic.
pub(super) fn families(readings: &Readings, out: &mut Exposition<'_>) {
    let report = node_report(readings);
    for (name, help, value) in FAMILIES {
        out.family(name, Counter, help);
        for (topic, traffic) in &report.topics {
            out.series(&[("topic", topic)], value(traffic));
        }
    }

    // A fallback that has just begun must not read as none.
    let fallback_ms = report.fallback.map_or(0, |fallback| fallback.for_ms.max(1));
    let help = "How long this node has been sending records directly because the bucket fails, or 0.";
    out.family("ringlog_zone_fallback_seconds", Gauge, help).series(&[], fallback_ms as f64 / 1000.0);
}

/// A fallback, as `((affects_clients, text), subject)`.
pub(super) fn problem(readings: &Readings) -> Option<((bool, String), Subject)> {
    let fallback = node_report(readings).fallback?;
    Some(((false, format!("this node {}", zones::describe_fallback(&fallback))), Subject::Log))
}

fn node_report(readings: &Readings) -> Report {
    let mut report = Report::default();
    readings.supplements.iter().for_each(|shard| report.merge(&shard.zones));
    report
}
