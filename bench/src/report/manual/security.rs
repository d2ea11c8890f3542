//! The results of `bench security` as a record and a table of the manual.

use super::{estimate, figure, setup};
use crate::estimate::Estimate;
use crate::peers::contender::KAFKA;
use serde_json::{Value, json};

pub(super) const SECTION: &str = "bench security";

/// Each line's label, JSON pointer, and divisor to the label's unit.
const LINES: [(&str, &str, f64); 12] = [
    ("Produce CPU, plaintext, s/GB", "/produce_cpu/0", 1.0),
    ("Produce CPU, TLS, s/GB", "/produce_cpu/1", 1.0),
    ("Fetch CPU, plaintext, s/GB", "/fetch_cpu/0", 1.0),
    ("Fetch CPU, TLS, s/GB", "/fetch_cpu/1", 1.0),
    ("Produce p99 latency at half load, plaintext, ms", "/p99_us/0", 1000.0),
    ("Produce p99 latency at half load, TLS, ms", "/p99_us/1", 1000.0),
    ("Throughput lost to 10,000 ACLs, %", "/rules_percent", 1.0),
    ("Throughput lost to quotas, %", "/quotas_percent", 1.0),
    ("Memory per idle TLS connection, KiB", "/idle_kib", 1.0),
    ("Produce p99 latency before a connection storm, ms", "/storm_p99_us/0", 1000.0),
    ("Produce p99 latency during the storm, ms", "/storm_p99_us/1", 1000.0),
    ("Duration of the storm, s", "/storm_s", 1.0),
];

/// The record of one run, from the machine's `facts` and the figures of both brokers.
pub fn record(facts: &Value, ours: &Value, kafka: &Value) -> Value {
    let [ours, kafka] = [ours.clone(), kafka.clone()].map(|mut figures| {
        for key in ["rules", "quotas"] {
            let turns = figures[key].take();
            let ratios = turns.as_array().into_iter().flatten().filter_map(Value::as_f64);
            let lost = Estimate::of(&Vec::from_iter(ratios.map(|ratio| 100.0 * (1.0 - ratio))));
            figures[format!("{key}_percent")] = json!(lost.map(|it| [it.median, it.low, it.high]));
        }
        figures
    });
    let setup = format!("{}; medians of {} rounds", setup(facts), facts["turns"]);
    json!({"section": SECTION, "name": "security", "setup": setup, "figures": {"ringlog": ours, "kafka": kafka}})
}

pub(super) fn table(record: &Value) -> String {
    let mut out = format!("| Metric | Ringlog | {} |\n|---|--:|--:|\n", KAFKA.name());
    for (label, pointer, divisor) in LINES {
        let [ours, kafka] = ["ringlog", "kafka"].map(|system| {
            let value = record["figures"][system].pointer(pointer).unwrap_or(&Value::Null);
            value.as_f64().map_or_else(|| estimate(value), |value| figure(value / divisor))
        });
        out += &format!("| {label} | {ours} | {kafka} |\n");
    }
    out
}
