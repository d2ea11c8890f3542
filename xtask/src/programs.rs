//! The Rust tests: built once for everything that CI runs, then several of their programs at a time. Unlike `cargo test`, which
//! runs one after the other: many of them wait for a broker or a disk and leave the cores idle.
//!
//! A target with `test = false` in its manifest is left out of `cargo test --workspace`, to keep that command short. It still runs here.

use crate::check::{command, run};
use crate::packages;
use crate::test::report::reported;
use crate::test::skipped;
use serde_json::Value;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

/// The number of test binaries that run at once. Each has a thread for every core.
const AT_ONCE: usize = 3;

/// A test binary that runs this long is hung. Its log then names the tests that did not finish.
const HANG_TIMEOUT: &str = "30m";

/// The cargo arguments for every use of this build. It always covers the whole workspace with its tests: for a subset,
/// cargo would select different dependency features and rebuild.
const TESTS: [&str; 4] = ["test", "--quiet", "--workspace", "--no-run"];

/// Selects targets whatever their manifests say of `test`. Examples cannot be added: they would be built as tests.
const ALL_TARGETS: [&str; 4] = ["--lib", "--bins", "--test", "*"];

/// Where `.ci/run` has `cargo test --workspace` record its skips.
const CARGO_TEST_SKIPS: &str = "target/cargo-test.skips";

/// Builds the broker for the client tests.
pub(crate) fn build_broker(root: &Path) -> Result<(), String> {
    run(root, "cargo", &build_broker_args(), &[])
}

/// Cargo builds a crate's programs along with any of its integration tests, so the test `disks` brings the broker.
pub(crate) fn build_broker_args() -> Vec<&'static str> {
    [&TESTS[..], &["--test", "disks"]].concat()
}

/// Builds all tests and programs, and writes down where they are.
pub(crate) fn build(root: &Path) -> Result<(), String> {
    // This builds the examples too.
    run(root, "cargo", &TESTS, &[])?;

    let mut cargo = command(root, "cargo");
    cargo.args(TESTS).args(ALL_TARGETS).arg("--message-format=json-render-diagnostics");
    let output = cargo.stderr(std::process::Stdio::inherit()).output().map_err(|error| format!("cargo: {error}"))?;
    if !output.status.success() {
        return Err(format!("the tests do not build: {}", output.status));
    }
    check_location(&String::from_utf8_lossy(&output.stdout))?;
    let list = list(root);
    fs::write(&list, output.stdout).map_err(|error| format!("{}: {error}", list.display()))
}

/// With `build.target` in cargo's configuration, the other parts would test whatever old binaries `target/debug` holds.
fn check_location(messages: &str) -> Result<(), String> {
    if messages.contains("/target/debug/ringlog\"") {
        return Ok(());
    }
    Err("cargo did not build target/debug/ringlog; remove `build.target` from its configuration".to_owned())
}

fn list(root: &Path) -> PathBuf {
    root.join("target/debug/tests.json")
}

/// A test binary, and the directory that cargo would run it in.
struct Program {
    name: String,
    path: PathBuf,
    dir: PathBuf,
    /// `cargo test --workspace` runs it.
    is_default: bool,
}

/// The test programs among cargo's messages.
fn programs(messages: &str) -> Vec<Program> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut found: Vec<_> = messages.filter_map(|message| program(&message)).collect();
    // Those that start brokers take longest, so they go first.
    found.sort_by_key(|program| (!program.name.starts_with("node,"), program.name.clone()));
    found
}

fn program(message: &Value) -> Option<Program> {
    let path = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?;
    let dir = Path::new(message["manifest_path"].as_str()?).parent()?;
    let package = dir.file_name()?.to_string_lossy();
    let target = &message["target"];
    let name = match target["kind"][0].as_str()? {
        "test" => format!("{package}, tests/{}", target["name"].as_str()?),
        kind => format!("{package}, unit tests of its {kind}"),
    };
    Some(Program { name, path: path.into(), dir: dir.into(), is_default: target["test"] == true })
}

/// The examples in doc comments.
pub(crate) fn doc_tests(root: &Path) -> Result<(), String> {
    run(root, "cargo", &["test", "--quiet", "--workspace", "--doc"], &[])
}

/// The tests that are not marked `#[ignore]`.
pub(crate) fn quick(root: &Path) -> Result<(), String> {
    run_all(&built(root)?, &[], &[])
}

/// Those of them that `cargo test --workspace` leaves out. The skips of that command are counted here, so that CI judges them too.
pub(crate) fn remaining(root: &Path) -> Result<(), String> {
    let skips = fs::read_to_string(root.join(CARGO_TEST_SKIPS)).map_err(|error| {
        format!("{CARGO_TEST_SKIPS}: {error}; `.ci/run` writes it while it runs `cargo test --workspace`")
    })?;

    let mut programs = built(root)?;
    programs.retain(|program| !program.is_default);
    let result = run_all(&programs, &[], &[]);

    skipped::parse(&skips).iter().try_for_each(|skip| skipped::record(&skip.test, &skip.reason))?;
    result
}

/// All tests; those that start a broker start the installed binary.
pub(crate) fn full(root: &Path) -> Result<(), String> {
    run_all(&built(root)?, &["--include-ignored"], &[("RINGLOG_BIN", &packages::installed(root).display().to_string())])
}

/// What [`build`] has built.
fn built(root: &Path) -> Result<Vec<Program>, String> {
    let list = list(root);
    let messages = fs::read_to_string(&list).map_err(|error| format!("{}: {error}", list.display()))?;
    let programs = programs(&messages);
    if programs.is_empty() { Err(format!("{} names no tests", list.display())) } else { Ok(programs) }
}

/// Runs each test binary once, and prints the output of those that fail.
fn run_all(programs: &[Program], args: &[&str], env: &[(&str, &str)]) -> Result<(), String> {
    let [next, passed, failed] = [0; 3].map(AtomicUsize::new);
    let worker = || {
        while let Some(program) = programs.get(next.fetch_add(1, Relaxed)) {
            let started = Instant::now();
            let (succeeded, output) = execute(program, args, env).unwrap_or_else(|error| (false, error.to_string()));
            println!("{}: {:.1?}", program.name, started.elapsed());
            passed.fetch_add(reported(&output, "passed"), Relaxed);
            if !succeeded {
                failed.fetch_add(reported(&output, "failed").max(1), Relaxed);
                println!("==== {} FAILED\n  {}", program.name, output.replace('\n', "\n  "));
            }
        }
    };
    std::thread::scope(|scope| (0..AT_ONCE).for_each(|_| drop(scope.spawn(worker))));

    // libtest counts a skipped test as passed.
    let skips = std::env::var(skipped::VARIABLE).ok().and_then(|path| fs::read_to_string(path).ok());
    let skips = skipped::count(&skipped::parse(&skips.unwrap_or_default()));
    let (passed, failed) = (passed.into_inner().saturating_sub(skips), failed.into_inner());
    println!("{passed} passed, {failed} failed, {skips} skipped in {} test binaries", programs.len());
    if failed == 0 { Ok(()) } else { Err("Rust tests failed".to_owned()) }
}

/// Whether the binary succeeded, and its output.
fn execute(program: &Program, args: &[&str], env: &[(&str, &str)]) -> std::io::Result<(bool, String)> {
    // A file rather than a pipe, which a broker that outlives a failed test would hold open.
    let path = program.path.with_extension("log");
    let log = File::create(&path)?;
    let mut command = Command::new("timeout");
    command.args(["--foreground", "--verbose", HANG_TIMEOUT]).arg(&program.path).arg("--quiet").args(args);
    command.envs(env.iter().copied()).current_dir(&program.dir).stdout(log.try_clone()?).stderr(log);
    let status = command.status()?;
    let output = String::from_utf8_lossy(&fs::read(path)?).into_owned();

    // Code under test that calls `exit(0)` ends the binary before its other tests have run.
    if !output.contains("test result: ") {
        return Ok((false, format!("{output}\nended before its summary, with {status}")));
    }
    Ok((status.success(), output))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn success_needs_the_summary_line() {
        let directory = tempfile::tempdir().unwrap();
        let (path, dir) = (directory.path().join("echo"), directory.path().into());
        let program = Program { name: String::new(), path, dir, is_default: true };
        std::os::unix::fs::symlink("/bin/echo", &program.path).unwrap();

        assert!(execute(&program, &["test result: ok. 5 passed"], &[]).unwrap().0);
        assert!(!execute(&program, &["running 5 tests"], &[]).unwrap().0);
    }

    #[test]
    fn a_target_with_test_false_is_still_found() {
        let message = |name: &str, test: bool| {
            let target = serde_json::json!({ "kind": ["test"], "name": name, "test": test });
            let profile = serde_json::json!({ "test": true });
            serde_json::json!({ "executable": name, "manifest_path": "/node/Cargo.toml", "target": target, "profile": profile })
        };
        let found = programs(&format!("{}\n{}\n", message("broker", true), message("hostile", false)));
        let found = Vec::from_iter(found.iter().map(|program| (program.name.as_str(), program.is_default)));
        assert_eq!(found, [("node, tests/broker", true), ("node, tests/hostile", false)]);
    }

    #[test]
    fn a_build_in_another_directory_fails() {
        assert!(check_location(r#"{"executable":"/a b/target/debug/ringlog"}"#).is_ok());
        assert!(check_location(r#"{"executable":"/a b/target/x86_64-unknown-linux-gnu/debug/ringlog"}"#).is_err());
    }
}
