//! `cargo xtask fuzz` and `fuzz-long`: builds the fuzz targets with coverage counters on the stable toolchain, and runs
//! them. `testing/fuzz/README.md` describes what they check.

use std::path::Path;
use std::process::Command;

/// Counters at every edge: LLVM's pass and its level.
const COUNTERS: &str = "-C passes=sancov-module -C llvm-args=-sanitizer-coverage-level=3 \
                        -C llvm-args=-sanitizer-coverage-inline-8bit-counters";

/// Every target for `seconds`.
pub(crate) fn brief(root: &Path, seconds: &str) -> Result<(), String> {
    run(root, &["all", "--seconds", seconds])
}

/// The quick tier: the same inputs every time, on the debug build. Coverage counters would need another build of all code.
pub(crate) fn short(root: &Path) -> Result<(), String> {
    finish(
        Command::new(crate::cargo::debug_binary(root, "fuzz")).args(["all", "--mutations", "1000"]).current_dir(root),
    )
}

/// The full tier: guided by coverage, from a new seed.
pub(crate) fn guided(root: &Path) -> Result<(), String> {
    run(root, &["all", "--mutations", "20000", "--seed", &crate::simulate::fresh_seed()])
}

/// Fuzzes all targets in equal time slices, for `executions` inputs in total. `rest` may include `--seed N`.
pub(crate) fn long(root: &Path, executions: &str, rest: &[&str]) -> Result<(), String> {
    run(root, &[&["all", "--executions", executions], rest].concat())
}

fn run(root: &Path, args: &[&str]) -> Result<(), String> {
    let mut cargo = Command::new("cargo");
    cargo.current_dir(root).env("RUSTFLAGS", COUNTERS);
    // With an explicit `--target`, the flags do not apply to build scripts and macros, which have no coverage runtime.
    finish(cargo.args(["run", "--quiet", "-p", "fuzz", "--profile", "fuzz", "--target", &host()?, "--"]).args(args))
}

fn finish(command: &mut Command) -> Result<(), String> {
    let status = command.status().map_err(|error| format!("the fuzz targets: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("the fuzz targets ended with {status}")) }
}

/// The machine's own target triple.
pub(crate) fn host() -> Result<String, String> {
    let output = Command::new("rustc").arg("-vV").output().map_err(|error| format!("rustc: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let line = text.lines().find_map(|line| line.strip_prefix("host: "));
    line.map(str::to_owned).ok_or_else(|| format!("`rustc -vV` names no host:\n{text}"))
}
