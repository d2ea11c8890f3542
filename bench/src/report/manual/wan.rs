//! The results of `bench wan` as records and tables of the manual. [`report::wan`](crate::report::wan) reads and plots them.

use super::{estimate, field, figure, setup};
use crate::report::wan::{Results, busy_lag, goodput, label, quiet_lag};
use crate::wan::{CONTENDERS, LOSSES, OUTAGE};
use serde_json::Value;

pub(super) const SECTION: &str = "bench wan";

/// One record per result, in the same order.
pub fn records(results: &[Value]) -> Vec<Value> {
    let late = results.iter().filter_map(|result| result["full"]["late_packets"].as_f64()).fold(0.0, f64::max);
    let record = |result: &Value| {
        let mut record = result.clone();
        let facts = record["facts"].take();
        let case = result["loss"].as_f64().zip(result["burst"].as_f64());
        let case = case.map_or_else(|| field(result, "kind").to_owned(), loss_label);
        record["section"] = SECTION.into();
        record["name"] = format!("{}, {case}", field(result, "contender")).into();
        record["setup"] = Value::from(format!(
            "{}; one run of {} s per cell. The emulator delivered up to {:.0}% of a run's packets more than 1 ms late",
            setup(&facts),
            facts["seconds"],
            late * 100.0
        ));
        record
    };
    results.iter().filter(|result| result.is_object()).map(record).collect()
}

pub(super) fn plots(records: &[Value]) -> Vec<(&'static str, String)> {
    if records.iter().any(|record| record["section"] == SECTION) { Results(records).plots().into() } else { Vec::new() }
}

pub(super) fn tables(records: &[&Value]) -> String {
    let records: Vec<Value> = records.iter().copied().cloned().collect();
    let results = Results(&records);
    let mut out = by_loss(results, "Goodput, Mbit/s", |result| goodput(result).map(|value| format!("{value:.1}")));
    out += &by_loss(results, "Lag of the quiet partition, saturated link, p50 / p99, ms", quiet_lag);
    out += &by_loss(results, "Lag of the slowest busy partition at 50 Mbit/s, p50 / p99, ms", busy_lag);
    out += &by_loss(results, "CPU of both ends, s/GB", |result| result["full"]["cpu_s_per_gb"].as_f64().map(figure));

    out += &format!("| Catch-up after a {} s outage, 1% loss ", OUTAGE.as_secs());
    out += "| Time, s | Ratio to the time at link speed |\n|---|--:|--:|\n";
    for contender in &CONTENDERS {
        if let Some((seconds, ratio)) = results.outage(contender.name) {
            out += &format!("| {} | {seconds:.1} | {ratio:.2} |\n", label(contender));
        }
    }

    out += "\n| Failure detection on loopback, ms | Active controller killed | Other node killed |\n|---|--:|--:|\n";
    for transport in ["tcp", "quic"] {
        if let Some(result) = results.of(transport, "death").next() {
            let [controller, other] = ["controller_ms", "other_ms"].map(|key| estimate(&result[key]));
            out += &format!("| {} between nodes | {controller} | {other} |\n", transport.to_uppercase());
        }
    }
    out
}

fn by_loss(results: Results<'_>, title: &str, cell: fn(&Value) -> Option<String>) -> String {
    let mut out =
        format!("| {title} | {} |\n|---|{}\n", LOSSES.map(loss_label).join(" | "), "--:|".repeat(LOSSES.len()));
    for contender in &CONTENDERS {
        let cells = LOSSES.map(|loss| results.at(contender.name, loss).and_then(cell));
        if cells.iter().any(Option::is_some) {
            let cells = cells.map(|cell| cell.unwrap_or_else(|| "–".to_owned()));
            out += &format!("| {} | {} |\n", label(contender), cells.join(" | "));
        }
    }
    out + "\n"
}

fn loss_label((loss, burst): (f64, f64)) -> String {
    format!("{}% {}", loss * 100.0, if burst > 1.0 { "burst loss" } else { "loss" })
}
