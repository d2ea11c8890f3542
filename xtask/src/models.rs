//! `cargo xtask loom` and `shuttle`: the lock-free parts under every interleaving, and whole shards under random ones.
//! `loom-tests/README.md` describes what they prove.

use crate::cargo::{LOOM, SHUTTLE};
use std::path::Path;

const TEST: &[&str] = &["test", "--quiet", "-p", "loom-tests", "--tests"];

pub(crate) fn build_loom(root: &Path) -> Result<(), String> {
    LOOM.cargo(root, &[TEST, &["--no-run"]].concat(), &[])
}

/// Every interleaving at tiny capacity.
pub(crate) fn loom(root: &Path) -> Result<(), String> {
    LOOM.cargo(root, TEST, &[])
}

/// Random schedules: a few thousand, or `runs` for each test.
pub(crate) fn shuttle(root: &Path, runs: Option<&str>) -> Result<(), String> {
    SHUTTLE.cargo(root, TEST, runs.map(|runs| ("SHUTTLE_RUNS", runs)).as_slice())
}
