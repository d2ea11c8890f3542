//! Checks the locked dependencies against the RustSec advisory database, where a copy of it is installed.

use crate::check::run;
use crate::test::skipped;
use skips::Need;
use std::path::{Path, PathBuf};

/// Fails if a dependency has a known vulnerability.
pub(crate) fn check(root: &Path) -> Result<(), String> {
    let cargo_home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let cargo_home = cargo_home.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let has_database = cargo_home.is_some_and(|home| home.join("advisory-db/crates").is_dir());
    if !has_database || (Need::Program { name: "cargo-audit", package: "cargo-audit" }).missing().is_some() {
        let reason = "needs cargo-audit and its database (cargo install cargo-audit && cargo audit)";
        return skipped::record("advisories", reason);
    }
    run(root, "cargo", &["audit", "--no-fetch"], &[])
}
