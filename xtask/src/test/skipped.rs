//! Tests that this machine cannot run. Rust tests, client tests and parts all append `TEST<TAB>REASON` to one file per part.

use skips::Need;
use std::fs::File;
use std::io::Write;

/// The environment variable that names the file.
pub(crate) const VARIABLE: &str = "RINGLOG_SKIPS";
/// The reasons that CI accepts, one per line.
pub(super) const ALLOWED: &str = ".ci/allowed-skips";

pub(crate) struct Skip {
    pub(crate) test: String,
    /// What is missing, and what to install.
    pub(crate) reason: String,
}

/// Records a skip. Outside `cargo xtask test` it would not be counted, so there it is an error.
pub(crate) fn record(test: &str, reason: &str) -> Result<(), String> {
    let path = std::env::var(VARIABLE).map_err(|_| format!("{test} cannot run here: it {reason}"))?;
    let line = format!("{test}\t{}\n", reason.replace(['\t', '\n'], " "));
    let written =
        File::options().create(true).append(true).open(&path).and_then(|mut to| to.write_all(line.as_bytes()));
    written.map_err(|error| format!("{path}: {error}"))
}

/// Calls `run` if the machine meets all `needs`, and records a skip otherwise.
pub(crate) fn unless_met(test: &str, needs: &[Need], run: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    let missing: Vec<String> = needs.iter().filter_map(|need| need.missing()).collect();
    if missing.is_empty() { run() } else { missing.iter().try_for_each(|reason| record(test, reason)) }
}

pub(crate) fn parse(text: &str) -> Vec<Skip> {
    let fields = text.lines().map(|line| line.split_once('\t').unwrap_or((line, "no reason given")));
    fields.map(|(test, reason)| Skip { test: test.to_owned(), reason: reason.to_owned() }).collect()
}

/// How many tests these are: one test can be skipped for several reasons.
pub(crate) fn count(skips: &[Skip]) -> usize {
    skips.iter().map(|skip| &skip.test).collect::<std::collections::BTreeSet<_>>().len()
}
