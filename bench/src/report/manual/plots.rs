//! Dot plots of Ringlog against Kafka, and their load sweeps.
//! The values span orders of magnitude, and bars would mislead on a logarithmic axis.

use super::figure;
use super::labels::{Metric, P99, PAUSE, THROUGHPUT};
use crate::peers::contender::{KAFKA, KAFKA_FSYNC, RINGLOG};
use crate::report::plots::against_load;
use crate::report::svg::{Anchor, Scale, Svg};
use crate::scenario::{SWEEP_STEPS, SweepStep};
use serde_json::Value;

const WIDTH: f64 = 580.0;
const LABEL_WIDTH: f64 = 230.0;
const HEADER_HEIGHT: f64 = 58.0;
const ROW_HEIGHT: f64 = 23.0;
/// Room for the number beside the outermost dot.
const VALUE_WIDTH: f64 = 66.0;

const WORKLOADS: &[(&str, &str)] = &[
    ("producer-perf-test", "kafka-producer-perf-test"),
    ("16k-one", "Produce 16 KB, 1 connection"),
    ("100b", "Produce 100 B"),
    ("16k-4p", "Produce 16 KB, 4 partitions"),
    ("16k-100p", "Produce 16 KB, 100 partitions"),
    ("16k-100p-fsync", "The same, Kafka with fsync"),
    ("1m-1", "Produce 1 MB, 1 connection"),
    ("1m-64", "Produce 1 MB, 64 connections"),
    ("fetch-1m", "Fetch 1 MB from cache"),
    ("replay", "Replay, 4 consumers"),
    ("cold-one", "Read from disk, 1 consumer"),
];
const FAULTS: &[(&str, &str)] = &[
    ("cluster-kill", "Crash (kill -9)"),
    ("cluster-freeze", "Hang (SIGSTOP)"),
    ("cluster-restart", "Rolling restart"),
];
const SWEEPS: &[(&str, &str)] = &[
    ("sweep-1n", "One node"),
    ("sweep-1n-tls", "One node, TLS"),
    ("sweep-3n", "Three nodes"),
    ("sweep-3n-tls", "Three nodes, TLS"),
];

/// The plots that `records` have values for, by name.
pub(super) fn draw(records: &[Value]) -> Vec<(&'static str, String)> {
    let plots = [
        ("latency", "One broker at full load: p99 latency, ms (lower is better)", P99, WORKLOADS),
        ("throughput", "One broker: throughput, MB/s (higher is better)", THROUGHPUT, WORKLOADS),
        ("failover", "Failover: longest producer pause, ms (lower is better)", PAUSE, FAULTS),
    ];
    let mut drawn = Vec::new();
    for (name, title, metric, scenarios) in plots {
        let row = |&(scenario, label)| Some((label, values(records, scenario, metric)?));
        let rows: Vec<_> = scenarios.iter().filter_map(row).collect();
        if !rows.is_empty() {
            drawn.push((name, dot_plot(title, &rows)));
        }
    }
    drawn.extend(SWEEPS.iter().filter_map(|&(name, label)| Some((name, sweep(records, name, label)?))));
    drawn
}

fn sweep(records: &[Value], scenario: &str, label: &str) -> Option<String> {
    let figures = &records.iter().find(|record| record["name"] == scenario)?["figures"];
    let lines = [RINGLOG, KAFKA].map(|it| {
        let point = |step: &SweepStep| Some((step.mb_per_s, figures[it.id()][step.p99_key].as_f64()? / 1e3));
        (it.name(), SWEEP_STEPS.iter().filter_map(point).collect())
    });
    Some(against_load(&format!("{label}: p99, ms"), &lines)?.into_file(
        "text{font-size:12px}.c0{color:#0969da}.c1{color:#bc4c00}.bar{fill:currentColor}.line{fill:none;stroke:currentColor;stroke-width:2}\
         @media(prefers-color-scheme:dark){.c0{color:#6cb2ff}.c1{color:#ff9a63}}",
))
}

/// Ringlog's value and Kafka's.
fn values(records: &[Value], scenario: &str, metric: Metric) -> Option<[f64; 2]> {
    records.iter().filter(|record| record["name"] == scenario).find_map(|record| {
        let [ours, kafka, kafka_fsync] = [RINGLOG, KAFKA, KAFKA_FSYNC].map(|it| metric.of(&record["figures"][it.id()]));
        Some([ours?, kafka.or(kafka_fsync)?])
    })
}

fn dot_plot(title: &str, rows: &[(&str, [f64; 2])]) -> String {
    let bottom = HEADER_HEIGHT + ROW_HEIGHT * rows.len() as f64;
    let mut svg = Svg::new(WIDTH, bottom + 28.0, title);
    svg.text("title", (14.0, 23.0), Anchor::Start, title);
    svg.circle("ringlog", (LABEL_WIDTH, 42.0), 5.5);
    svg.text("", (LABEL_WIDTH + 11.0, 46.5), Anchor::Start, "Ringlog, fsync");
    svg.circle("kafka", (LABEL_WIDTH + 135.0, 42.0), 4.5);
    svg.text("", (LABEL_WIDTH + 146.0, 46.5), Anchor::Start, &format!("{}, no fsync", KAFKA.name()));

    let all = || rows.iter().flat_map(|(_, values)| *values);
    let (low, high) = (all().fold(f64::INFINITY, f64::min), all().fold(0.0, f64::max));
    let x = Scale::log(low, high, LABEL_WIDTH + VALUE_WIDTH, WIDTH - VALUE_WIDTH);
    svg.text("tick", (LABEL_WIDTH, bottom + 16.0), Anchor::End, "log scale");
    for tick in x.ticks().into_iter().filter(|tick| (tick.log10() - tick.log10().round()).abs() < 1e-9) {
        svg.line("grid", (x.at(tick), HEADER_HEIGHT), (x.at(tick), bottom));
        svg.text("tick", (x.at(tick), bottom + 16.0), Anchor::Middle, &figure(tick));
    }

    for (index, &(label, [ours, kafka])) in rows.iter().enumerate() {
        let y = HEADER_HEIGHT + ROW_HEIGHT * (index as f64 + 0.5);
        svg.text("", (LABEL_WIDTH, y + 4.5), Anchor::End, label);
        svg.line("link", (x.at(ours), y), (x.at(kafka), y));
        // Each number goes on the outer side of its dot, so close values do not overlap.
        for (class, value, radius, is_left) in
            [("kafka", kafka, 4.5, kafka < ours), ("ringlog", ours, 5.5, ours <= kafka)]
        {
            let (offset, anchor) = if is_left { (-10.0, Anchor::End) } else { (10.0, Anchor::Start) };
            svg.circle(class, (x.at(value), y), radius);
            svg.text(class, (x.at(value) + offset, y + 4.5), anchor, &figure(value));
        }
    }
    svg.into_file(
        ".link{stroke:#8c959f}.ringlog{fill:#0969da}.kafka{fill:#bc4c00}circle.kafka{fill:#fff;stroke:#bc4c00;stroke-width:2}\
         @media(prefers-color-scheme:dark){.ringlog{fill:#6cb2ff}.kafka{fill:#ff9a63}circle.kafka{fill:#0d1117;stroke:#ff9a63}}",
    )
}
