//! The tables in `docs/performance*.md`. Each stands between two marks, and what is around them stays.

use super::number;
use super::summary::{Judged, Row, columns};
use super::table::interval;
use crate::goal::Bound;
use crate::peers::Contender;
use crate::scenario::{Scenario, Work};
use std::fmt::Write;

const BEGIN: &str = "<!-- figures: bench -->\n";
const BEGIN_CLUSTER: &str = "<!-- figures: bench cluster -->\n";
const BEGIN_TRANSACTIONS: &str = "<!-- figures: bench transactions -->\n";
const END: &str = "<!-- end of figures -->";

/// Below so many MB a second, requests say more than bytes.
const SMALL_MB_PER_S: f64 = 100.0;
/// Figures of a contender, beside which the others stand in the HTML page only.
const SHOWN: usize = 3;

/// The mark behind which a scenario's figures stand.
fn mark_of(scenario: &Scenario) -> &'static str {
    match scenario.work {
        Work::Cluster(_) => BEGIN_CLUSTER,
        Work::Transactions(_) => BEGIN_TRANSACTIONS,
        _ => BEGIN,
    }
}

/// `text` with the results between its marks: those that belong behind its first mark.
pub fn into_page(text: &str, rows: &[Row<'_>]) -> Result<String, String> {
    let begin = [BEGIN_CLUSTER, BEGIN_TRANSACTIONS].into_iter().find(|mark| text.contains(mark)).unwrap_or(BEGIN);
    let rows: Vec<Row<'_>> = rows.iter().filter(|row| mark_of(row.scenario) == begin).cloned().collect();
    between(text, begin, &table(&rows))
}

/// Puts `figures` into the file `page`, between the line `begin` and the next end of figures.
pub fn write_between(page: &std::path::Path, begin: &str, figures: &str) -> Result<(), String> {
    let text = std::fs::read_to_string(page)
        .map_err(|error| error.to_string())
        .and_then(|text| between(&text, begin, figures));
    text.and_then(|text| std::fs::write(page, text).map_err(|error| error.to_string()))
        .map_err(|why| format!("{}: {why}", page.display()))
}

fn between(text: &str, begin: &str, figures: &str) -> Result<String, String> {
    let parts = text.split_once(begin).and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
    let (before, after) = parts.ok_or_else(|| format!("it has no lines {:?} and {END:?}", begin.trim_end()))?;
    Ok(format!("{before}{begin}{figures}{END}{after}"))
}

/// On what it was measured, and for how long.
fn facts(rows: &[Row<'_>]) -> Option<String> {
    let newest = rows.iter().flat_map(|row| &row.pairs).max_by_key(|pair| pair.facts["at_unix"].as_u64())?;
    let text = |key: &str| newest.facts[key].as_str().unwrap_or("?").to_owned();
    let memory_kib: f64 = text("memory").split_whitespace().next()?.parse().ok()?;
    let kernel: Vec<String> = text("kernel").split('.').take(2).map(str::to_owned).collect();
    let counts = || rows.iter().map(|row| row.pairs.len());
    let pairs = match (counts().min()?, counts().max()?) {
        (1, 1) => "one pair".to_owned(),
        (least, most) if least == most => format!("{most} pairs"),
        (least, most) => format!("{least} to {most} pairs"),
    };
    let seconds = &newest.facts["seconds"];
    let length = if rows.iter().any(|row| row.scenario.is_cluster()) {
        format!("a scenario, throughput over {seconds} s; nodes and load share cores {}", text("cluster_cpus"))
    } else {
        format!("of {seconds} s a scenario")
    };
    Some(format!(
        "{} cores of {}, {:.0} GiB of memory, Linux {}; commit {}; {pairs} {length}.\n\n",
        newest.facts["cores"],
        text("cpu"),
        memory_kib / f64::from(1 << 20),
        kernel.join("."),
        text("commit"),
    ))
}

fn table(rows: &[Row<'_>]) -> String {
    let mut out = facts(rows).unwrap_or_default();
    out.push_str("| workload (`bench` name) | Ringlog | other | ratio | goal |\n|---|---|---|---|---|\n");
    for row in rows {
        let keys = shown(row);
        let ours = row.contenders.first().map_or_else(String::new, |ours| figures(row, *ours, &keys));
        let others = row.contenders.iter().skip(1);
        let others: Vec<String> = others.map(|c| format!("{}: {}", c.name(), figures(row, *c, &keys))).collect();
        let mut ratio =
            keys.first().and_then(|(key, _)| row.ratio(key)).map_or_else(String::new, |r| interval(r) + " ×");
        if let Some(part) = row.goals.iter().find_map(|judged| judged.of_disk) {
            let apart = if ratio.is_empty() { "" } else { "; " };
            let _ = write!(ratio, "{apart}{} of fio", number(part.median));
        }
        let notes = row.warnings.iter().filter(|_| mark_of(row.scenario) != BEGIN).map(|note| format!("*{note}*"));
        let goals: Vec<String> = row.goals.iter().map(verdict).chain(notes).collect();
        let (title, name) = (&row.scenario.title, &row.scenario.name);
        let _ =
            writeln!(out, "| {title} (`{name}`) | {ours} | {} | {ratio} | {} |", others.join("; "), goals.join("; "));
    }
    out
}

/// With the figure itself where that is no ratio: it need not be among those shown.
fn verdict(judged: &Judged) -> String {
    let is_plain = matches!(judged.goal.bound, Bound::AtMost(_) | Bound::AtLeast(_) | Bound::MoreMax(_) | Bound::Never);
    let figure = judged.ours.filter(|_| is_plain).map_or_else(String::new, |ours| number(ours.median) + ", ");
    format!("{}: {figure}{}", judged.goal.text(), judged.verdict)
}

/// The first figures of a kind of work that say something about a broker.
fn shown(row: &Row<'_>) -> Vec<(&'static str, &'static str)> {
    let mb_per_s = row.contenders.first().and_then(|ours| row.estimate(*ours, "mb_per_s"));
    let is_small = !row.scenario.is_cluster() && mb_per_s.is_none_or(|e| e.median < SMALL_MB_PER_S);
    let left_out = if is_small { ["mb_per_s", "cpu_s_per_gb"] } else { ["requests_per_s", "cpu_us_per_request"] };
    let is_shown = |key: &str| !left_out.contains(&key) && !["p50_us", "generator_busy"].contains(&key);
    columns(&row.scenario.work).into_iter().filter(|(key, _)| is_shown(key)).take(SHOWN).collect()
}

fn figures(row: &Row<'_>, contender: Contender, keys: &[(&'static str, &'static str)]) -> String {
    let one = |(key, unit): &(&'static str, &str)| {
        let value = row.estimate(contender, key)?.median;
        Some(match *key {
            "p99_us" => format!("p99 {} ms", number(value / 1000.0)),
            "ready_s" => format!("ready in {} s", number(value)),
            "created_s" => format!("created in {} s", number(value)),
            _ => format!("{} {unit}", number(value)),
        })
    };
    let all: Vec<String> = keys.iter().filter_map(one).collect();
    format!("{} ({})", all.join(", "), contender.durability())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_between_the_marks_changes() {
        let page = format!("# Performance\n\n{BEGIN}old\n{END}\nAfter.\n");
        let written = into_page(&page, &[]).expect("both marks");
        assert!(written.starts_with("# Performance\n\n<!-- figures: bench -->\n") && written.ends_with("\nAfter.\n"));
        assert!(!written.contains("old") && written.contains("| workload"));
        assert_eq!(into_page(&written, &[]), Ok(written.clone()), "again");
        assert!(into_page("# Performance\n", &[]).is_err());
    }
}
