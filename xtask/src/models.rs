//! `cargo xtask loom` and `shuttle`: the lock-free parts under every interleaving, and whole shards under random ones.
//! What they prove is said in `loom-tests/README.md`.

use crate::cargo::{LOOM, SHUTTLE, Variant};
use crate::check::run;
use std::path::Path;

pub(crate) fn build_loom(root: &Path) -> Result<(), String> {
    test(root, LOOM, &["--no-run"], None)
}

/// Every interleaving at tiny capacity.
pub(crate) fn loom(root: &Path) -> Result<(), String> {
    test(root, LOOM, &[], None)
}

/// Random schedules: a few thousand, or `runs` for each test.
pub(crate) fn shuttle(root: &Path, runs: Option<&str>) -> Result<(), String> {
    test(root, SHUTTLE, &[], runs.map(|runs| ("SHUTTLE_RUNS", runs)))
}

fn test(root: &Path, world: Variant, args: &[&str], wish: Option<(&str, &str)>) -> Result<(), String> {
    let env = world.env(root)?;
    let env: Vec<_> = env.iter().map(|(name, value)| (*name, value.as_str())).chain(wish).collect();
    run(root, "cargo", &[&["test", "--quiet", "-p", "loom-tests", "--tests"], args].concat(), &env)
}
