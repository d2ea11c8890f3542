//! The results of `bench wan` as records and tables of the manual. [`report::wan`](crate::report::wan) reads and plots
//! them.

use super::setup;
use crate::report::wan::{Results, name};
use serde_json::Value;

pub(super) const SECTION: &str = "bench wan";

/// One record per result, in the same order.
pub fn records(results: &[Value]) -> Vec<Value> {
    let late = results.iter().filter_map(|result| result["full"]["late_packets"].as_f64()).fold(0.0, f64::max);
    let lateness = if late >= 0.005 {
        format!(". The emulator delivered up to {:.0}% of a run's packets more than 1 ms late", late * 100.0)
    } else {
        String::new()
    };
    let record = |result: &Value| {
        let mut record = result.clone();
        let facts = record["facts"].take();
        if result["full"]["host_busy"].as_f64().or(result["host_busy"].as_f64()) > Some(0.9) {
            record["notes"] = vec!["the host was over 90% busy, so CPU may have limited the result"].into();
        }
        record["section"] = SECTION.into();
        record["name"] = name(result).into();
        record["setup"] = format!("{}; one run of {} s per cell{lateness}", setup(&facts), facts["seconds"]).into();
        record
    };
    results.iter().filter(|result| result.is_object()).map(record).collect()
}

pub(super) fn plots(records: &[Value]) -> Vec<(&'static str, String)> {
    if records.iter().any(|record| record["section"] == SECTION) { Results(records).plots().into() } else { Vec::new() }
}

pub(super) fn tables(records: &[&Value]) -> String {
    let records: Vec<Value> = records.iter().copied().cloned().collect();
    Results(&records).tables()
}
