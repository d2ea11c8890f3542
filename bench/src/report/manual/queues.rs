//! The results of `bench queues` as records and a table of the manual.

use super::{estimate, field, setup};
use crate::queues::{Figures, Plan, System};
use crate::warm_up::COMPILER_SHARE_MAX;
use serde_json::{Value, json};

pub(super) const SECTION: &str = "bench queues";
pub(super) const COLD_JVM_NOTE: &str = "the JVM was still compiling, so a longer warm-up may raise its figures";

/// The record of one run, from the machine's `facts`.
pub fn record(facts: &Value, system: System, plan: &Plan, figures: &Figures) -> Value {
    let samples = || figures.per_cpu_s_samples.iter().copied();
    let notes = [
        (figures.compiler_busy > COMPILER_SHARE_MAX).then_some(COLD_JVM_NOTE),
        (figures.load_busy > 0.9).then_some("the load generator limited the throughput"),
    ];
    json!({
        "section": SECTION, "name": format!("{system:?}-b{}-p{}", plan.batch, plan.partitions).to_lowercase(),
        "setup": format!("{}; {} s per run", setup(facts), plan.seconds), "notes": Vec::from_iter(notes.into_iter().flatten()),
        "system": system.label(), "batch": plan.batch, "partitions": plan.partitions, "verified": figures.verified, "per_s": figures.per_s,
        "per_cpu_s": [figures.per_cpu_s, samples().reduce(f64::min), samples().reduce(f64::max)],
        "broker_busy": figures.broker_busy, "load_busy": figures.load_busy, "compiler_busy": figures.compiler_busy,
    })
}

/// One row for each record, by batch size.
pub fn table(records: &[&Value]) -> String {
    let mut records = records.to_vec();
    records.sort_by_key(|record| (record["batch"].as_u64(), record["partitions"].as_u64()));

    let mut out = "| Batch | Partitions | System | Messages per CPU-second [worst, best second] | Ringlog's ratio | Messages/s | Broker CPU, % |\n".to_owned();
    out += "|--:|--:|---|--:|--:|--:|--:|\n";
    for record in &records {
        let (batch, partitions) = (&record["batch"], &record["partitions"]);
        let ours = records.iter().find(|it| it["name"] == format!("ringlog-b{batch}-p{partitions}") && *it != record);
        let ratio = ours.and_then(|ours| Some(ours["per_cpu_s"][0].as_f64()? / record["per_cpu_s"][0].as_f64()?));
        let percent = record["broker_busy"].as_f64().map(|busy| (100.0 * busy).round());
        let cells = [&record["per_cpu_s"], &json!(ratio), &record["per_s"], &json!(percent)].map(estimate);
        out += &format!("| {batch} | {partitions} | {} | {} |\n", field(record, "system"), cells.join(" | "));
    }
    out
}
