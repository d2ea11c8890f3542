//! Prints the controller's [`Report`]s.

use super::state::SILENT_MS;
use crate::failure::Outcome;
use crate::io::Io;
use crate::progress::counted;
use crate::table::Table;
use client::text::escaped;
use protocol::region::Report;
use serde_json::{Value, json};

/// Prints a follower's report, as seen from its primary.
pub(super) fn print_follower(report: &Report, io: &mut Io<'_>) -> Outcome {
    let (partitions, behind) = (counted(report.partitions, "partition"), counted(report.lag_records, "offset"));
    writeln!(io.out, "\nfollower {}: {partitions}, {} stalled, {behind} behind", report.follower, report.stalled)?;
    print_times(report, io)?;
    report.problems.iter().try_for_each(|problem| writeln!(io.out, "it reports: {}", escaped(problem)))?;
    if !report.extra_topics.is_empty() {
        writeln!(io.out, "topics that only it has: {}", report.extra_topics.join(", "))?;
    }
    if report.lagging.is_empty() {
        return Ok(());
    }

    let mut table = Table::new(&["PARTITION", "LAG", "SECONDS", "STATE"]);
    for it in &report.lagging {
        let state = it.stall.as_deref().unwrap_or("copying").to_owned();
        table.row(vec![
            format!("{}-{}", it.topic, it.partition),
            it.lag_records.to_string(),
            seconds(it.lag_ms),
            state,
        ]);
    }
    writeln!(io.out)?;
    Ok(table.print(io.out)?)
}

pub(super) fn print_times(report: &Report, io: &mut Io<'_>) -> Outcome {
    let [records, offsets, age] = [report.lag_ms, report.offsets_lag_ms, report.age_ms].map(seconds);
    if report.partitions == 0 {
        writeln!(io.out, "no partition of the primary has been measured yet")?;
    // A large region is measured less often.
    } else if report.age_ms > SILENT_MS.unsigned_abs() + report.partitions / 4 {
        writeln!(
            io.out,
            "the lag is unknown: the primary has not been measured for {age} s. Group offsets lag by {offsets} s"
        )?;
    } else {
        writeln!(
            io.out,
            "records lag by {records} s, group offsets by {offsets} s; the primary was measured {age} s ago"
        )?;
    }
    Ok(report.notes.iter().try_for_each(|note| writeln!(io.out, "{}", escaped(note)))?)
}

pub(super) fn document(report: &Report) -> Value {
    let lagging = report.lagging.iter().map(|it| {
        json!({"topic": it.topic, "partition": it.partition, "lag": it.lag_records, "lag_ms": it.lag_ms, "trouble": it.stall})
    });
    json!({
        "follower_cluster_id": report.follower, "age_ms": report.age_ms, "partitions": report.partitions,
        "stalled_partitions": report.stalled, "lag": report.lag_records, "lag_ms": report.lag_ms,
        "group_offsets_lag_ms": report.offsets_lag_ms, "lagging": Value::from_iter(lagging),
        "problems": report.problems, "notes": report.notes, "extra_topics": report.extra_topics,
    })
}

pub(super) fn seconds(ms: u64) -> String {
    format!("{:.1}", ms as f64 / 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_in_a_problem_cannot_control_a_terminal() {
        let mut report = Report::default();
        report.problems.push("group a\n\x1b[2J is not replicated".to_owned());
        let (mut out, mut err) = (Vec::new(), Vec::new());
        print_follower(&report, &mut Io::unwatched(&mut out, &mut err)).unwrap();
        assert!(String::from_utf8(out).unwrap().contains(r"group a\n\u{1b}[2J is not replicated"));
    }
}
