//! The end of a run: the output of failed parts, a table of all parts, the skips by reason, and the verdict.

use super::runner::Outcome;
use super::skipped::{self, ALLOWED};
use super::tiers::Part;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

/// The most that is shown of a failed part's output; its log has all of it.
const LINES_SHOWN: usize = 600;
/// Skipped tests that are named for each reason; the `.skips` files have all of them.
const TESTS_SHOWN: usize = 5;

/// Prints the report, and fails unless the run is green.
pub(super) fn print(
    root: &Path,
    parts: &[&Part],
    outcomes: &[Outcome],
    logs: &Path,
    elapsed: Duration,
) -> Result<(), String> {
    for (part, outcome) in parts.iter().zip(outcomes).filter(|(_, outcome)| !outcome.succeeded) {
        let lines: Vec<&str> = outcome.output.lines().collect();
        eprintln!("\n======== {} ({})", part.name, part.file(logs, "log").display());
        eprintln!("{}", lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n"));
    }

    eprintln!("\n{:<24} {:>8} {:>8} {:>8} {:>8}", "", "elapsed", "CPU", "passed", "skipped");
    let (mut passed, mut failed, mut skipped) = (0, 0, 0);
    for (part, outcome) in parts.iter().zip(outcomes) {
        let (passes, skips) = (reported(&outcome.output, "passed"), skipped::count(&outcome.skips));
        let [passes_cell, skips_cell] = [passes, skips].map(|n| if n == 0 { "-".to_owned() } else { n.to_string() });
        let (elapsed, cpu) = (clock(outcome.elapsed), clock(outcome.cpu));
        let mark = if outcome.succeeded { "" } else { "  FAILED" };
        eprintln!("{:<24} {elapsed:>8} {cpu:>8} {passes_cell:>8} {skips_cell:>8}{mark}", part.name);
        passed += passes;
        skipped += skips;
        failed += if outcome.succeeded { 0 } else { reported(&outcome.output, "failed").max(1) };
    }
    eprintln!("{:<24} {:>8} {:>8}", "all", clock(elapsed), clock(outcomes.iter().map(|outcome| outcome.cpu).sum()));

    for (reason, tests) in skips_by_reason(outcomes) {
        let more = if tests.len() > TESTS_SHOWN { "\n    … see target/parts/*.skips" } else { "" };
        eprintln!(
            "\nSKIPPED {}: {reason}\n    {}{more}",
            tests.len(),
            tests[..tests.len().min(TESTS_SHOWN)].join("\n    ")
        );
    }
    println!("\n{passed} passed, {failed} failed, {skipped} skipped");

    let is_ci = std::env::var("CI").is_ok_and(|value| !["", "0", "false"].contains(&value.as_str()));
    let allowed = is_ci.then(|| fs::read_to_string(root.join(ALLOWED))).transpose();
    verdict(parts, outcomes, allowed.map_err(|error| format!("{ALLOWED}: {error}"))?.as_deref())
}

/// Minutes and seconds.
pub(super) fn clock(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

/// `allowed` lists the acceptable reasons for a skip; `None` accepts all.
fn verdict(parts: &[&Part], outcomes: &[Outcome], allowed: Option<&str>) -> Result<(), String> {
    let mut problems = Vec::new();
    for (part, _) in parts.iter().zip(outcomes).filter(|(_, outcome)| !outcome.succeeded) {
        problems.push(format!("failed: {0}; to run it alone: cargo xtask test \"{0}\"", part.name));
    }
    for reason in skips_by_reason(outcomes).into_keys() {
        if allowed.is_some_and(|list| reason.is_empty() || !list.lines().any(|line| line.trim() == reason)) {
            problems.push(format!("failed: a skip that {ALLOWED} does not list: {reason}"));
        }
    }
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
}

fn skips_by_reason(outcomes: &[Outcome]) -> BTreeMap<&str, Vec<&str>> {
    let mut by_reason = BTreeMap::<_, Vec<_>>::new();
    for skip in outcomes.iter().flat_map(|outcome| &outcome.skips) {
        by_reason.entry(skip.reason.as_str()).or_default().push(skip.test.as_str());
    }
    by_reason
}

/// Adds up the counts before `word` in the summary lines of libtest, pytest and our own runners. The verdict does not depend on it.
pub(crate) fn reported(output: &str, word: &str) -> usize {
    let summaries = output.lines().filter_map(|line| {
        let counts = line.strip_prefix("test result: ").or_else(|| line.strip_prefix("Kafka's tests, "));
        counts.or_else(|| line.split(' ').next()?.parse::<usize>().ok().map(|_| line))
    });
    let count = |line: &str| line.split_once(&format!(" {word}"))?.0.rsplit(' ').next()?.parse::<usize>().ok();
    summaries.filter_map(count).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::tiers::QUICK;

    fn is_green(succeeded: bool, skips: &str, allowed: Option<&str>) -> bool {
        verdict(&[&QUICK[0]], &[Outcome { succeeded, skips: skipped::parse(skips), ..Outcome::default() }], allowed)
            .is_ok()
    }

    #[test]
    fn in_ci_only_listed_skips_are_green() {
        let list = Some("# comment\n\nneeds root\r\n");
        assert!(is_green(true, "", list) && is_green(true, "a\tneeds root\n", list));
        assert!(is_green(true, "a\tneeds kcat\n", None));
        for skips in ["a\tneeds root\nb\tneeds kcat\n", "a\tneeds root and more", "a\t", "a"] {
            assert!(!is_green(true, skips, list), "{skips}");
        }
        assert!(!is_green(false, "", None));
    }

    #[test]
    fn summary_lines_are_added_up() {
        let output = "test result: ok. 3 passed; 0 failed\n2 failed, 40 passed, 1 skipped in 3s\nSomeTest: 7 passed\n";
        assert_eq!([reported(output, "passed"), reported(output, "failed")], [43, 2]);
    }
}
