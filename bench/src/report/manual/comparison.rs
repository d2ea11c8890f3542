//! The results of `bench compare` as records and tables of the manual.

use super::labels::{self, Metric};
use super::{estimate, field, figure, marker, setup};
use crate::goal::{Bound, MB_PER_S};
use crate::report::Row;
use crate::report::markdown::between;
use crate::report::summary::{FIO_NOTE, STEAL_NOTE};
use crate::results::{STEAL_MAX, measured};
use crate::scenario::{self, ClusterWork, Scenario, Work};
use serde_json::{Value, json};

pub(super) const BROKER: &str = "bench";
const CLUSTER: &str = "bench cluster";
const FAILOVER: &str = "bench failover";
const DISK: &str = "bench disk";
const FAULTS: &str = "bench faults";
const GROUPS: &str = "bench groups";
const QUIC: &str = "bench quic";
const STARTUP: &str = "bench startup";
const TRANSACTIONS: &str = "bench transactions";

/// One record per scenario: each contender's medians, the ratio of the first metric, and the caveats.
pub fn records(rows: &[Row<'_>]) -> Vec<Value> {
    rows.iter().map(record).collect()
}

fn record(row: &Row<'_>) -> Value {
    let (ours, metrics) = (row.scenario.ours.id(), labels::metrics(&row.scenario.work));
    let mut figures = json!({});
    for contender in &row.contenders {
        for metric in &metrics {
            if let Some(value) = row.estimate(*contender, metric.key) {
                figures[contender.id()][metric.key] = value.median.into();
            }
        }
    }
    if let Some(share) = measured(row.scenario, &row.pairs, MB_PER_S).of_disk {
        figures[ours]["of_fio"] = share.median.into();
    }
    // A median would hide the one run that lost a record. These are totals of all runs.
    for judged in row.goals.iter().filter(|judged| judged.goal.bound == Bound::Never) {
        figures[ours][judged.goal.metric.key] = json!(judged.ours.map(|total| total.median));
    }

    // CPU steal matters to a reader only if it affected the runs that count.
    let mut notes = row.warnings.clone();
    notes.retain(|note| !note.starts_with(FIO_NOTE) && !note.ends_with(STEAL_NOTE));
    if row.pairs.iter().any(|pair| !pair.is_quiet()) {
        notes.push(format!("CPU steal exceeded {}%", STEAL_MAX * 100.0));
    }

    let ratio = metrics.first().and_then(|metric| row.ratio(metric.key));
    let ratio = ratio.map(|it| if it.count > 1 { json!([it.median, it.low, it.high]) } else { json!(it.median) });
    let facts = row.pairs.last().map_or(&Value::Null, |pair| &pair.facts);
    let section = section(row);
    let duration = match section {
        STARTUP | FAILOVER | FAULTS => String::new(),
        _ => format!("; {} s per run", facts["seconds"]),
    };
    json!({"section": section, "name": row.scenario.name, "setup": setup(facts) + &duration,
        "runs": row.pairs.len(), "figures": figures, "ratio": ratio, "notes": notes})
}

fn section(row: &Row<'_>) -> &'static str {
    match row.scenario.work {
        _ if labels::is_quic(row.scenario) => QUIC,
        Work::Cluster(ClusterWork::Produce(_) | ClusterWork::Idle | ClusterWork::IdlePartitions(_)) => CLUSTER,
        Work::Cluster(ClusterWork::Keyed) => CLUSTER,
        Work::Sweep(sweep) if sweep.replicated => CLUSTER,
        Work::Cluster(ClusterWork::InTurn(_) | ClusterWork::Partitions) => FAILOVER,
        Work::Cluster(_) => FAULTS,
        Work::Transactions(_) => TRANSACTIONS,
        Work::Commits { .. } | Work::Settle { .. } | Work::Groups(_) => GROUPS,
        Work::RestartLogs | Work::RestartPartitions(_) | Work::CreatePartitions(_) => STARTUP,
        Work::Idle | Work::Connections(_) => STARTUP,
        Work::SlowDisk { .. } | Work::Append { .. } | Work::Streams => DISK,
        Work::Produce(_) if row.contenders.len() == 1 => DISK,
        Work::Produce(_) | Work::Json(_) | Work::Fetch { .. } | Work::Java | Work::Cold => BROKER,
        Work::Steady(_) | Work::Replay { .. } | Work::ColdRead | Work::Sweep(_) => BROKER,
        Work::ProducerPerformance | Work::EndToEndLatency => BROKER,
    }
}

/// Fails unless `page` has a section for comparisons.
pub(super) fn check_page(page: &str) -> Result<(), String> {
    let section = [CLUSTER, TRANSACTIONS].into_iter().find(|section| page.contains(&marker(section)));
    between(page, &marker(section.unwrap_or(BROKER)), "").map(drop)
}

/// Where the records of `section` go on a page that lacks it.
pub(super) fn general_section(section: &str) -> &str {
    match section {
        DISK | GROUPS | QUIC | STARTUP => BROKER,
        FAILOVER | FAULTS => CLUSTER,
        _ => section,
    }
}

/// One line per scenario and metric, one column per system.
pub(super) fn table(records: &[&Value]) -> Result<String, String> {
    let scenarios = scenario::table::all();
    let (mut rows, mut columns) = (Vec::new(), Vec::new());
    for record in records {
        let name = field(record, "name");
        let scenario =
            scenarios.iter().find(|it| it.name == name).ok_or_else(|| format!("unknown scenario '{name}'"))?;
        rows.push((scenario, *record));
        for (column, _) in systems(scenario, record) {
            if !columns.contains(&column) {
                columns.push(column);
            }
        }
    }

    let has_ratio = records.iter().any(|record| !record["ratio"].is_null());
    let head: Vec<&str> = columns.iter().copied().chain(has_ratio.then_some("Ratio")).collect();
    let mut out = format!("| Workload | Metric | {} |\n|---|---|{}\n", head.join(" | "), "--:|".repeat(head.len()));
    for (scenario, record) in rows {
        let runs = record["runs"].as_u64().filter(|runs| *runs > 1).map(|runs| format!(", {runs} runs"));
        let mut workload = format!("{} (`{}`{})", labels::workload(scenario), scenario.name, runs.unwrap_or_default());
        let mut ratio = estimate(&record["ratio"]);

        for metric in labels::metrics(&scenario.work) {
            let Some(ours) = metric.of(&record["figures"][scenario.ours.id()]) else { continue };
            let value = |column| metric.of(systems(scenario, record).find(|(name, _)| *name == column)?.1);
            let mut cells = vec![std::mem::take(&mut workload), metric.label.to_owned()];
            cells.extend(columns.iter().map(|column| cell(metric, value(*column), ours)));
            cells.extend(has_ratio.then(|| std::mem::take(&mut ratio)));
            out += &format!("| {} |\n", cells.join(" | "));
        }
    }
    Ok(out)
}

/// The column and the figures of each system that was measured.
fn systems<'a>(scenario: &'a Scenario, record: &'a Value) -> impl Iterator<Item = (&'static str, &'a Value)> {
    let contenders = [scenario.ours].into_iter().chain(scenario.rival).chain(scenario.others.iter().copied());
    contenders.filter_map(|it| Some((labels::column(scenario, it), record["figures"].get(it.id())?)))
}

/// A value that beats `ours` is bold, so that no loss depends on the prose to point it out.
fn cell(metric: Metric, value: Option<f64>, ours: f64) -> String {
    match value {
        Some(value) if metric.better == Some(value.total_cmp(&ours)) => format!("**{}**", figure(value)),
        Some(value) => figure(value),
        None => "–".to_owned(),
    }
}
