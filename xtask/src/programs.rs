//! The Rust tests: built once for everything that CI runs, then several of their programs at a time. Unlike `cargo test`, which
//! runs one after the other: many of them wait for a broker or a disk and leave the cores idle.

use crate::cargo::CI;
use crate::check::run;
use crate::parts::UNSTEADY;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Programs at a time; each has a thread for every core.
const AT_ONCE: usize = 2;

/// Tests that judge how long real processes take, or how their bytes come, by program and beginning of the name. What runs beside them
/// changes both. Tests of what is stored are not among them: a record that is lost now and then is lost.
const OF_THE_MACHINE: [(&str, &str); 7] = [
    ("engine, tests/drivers", "holding::glommio::"),
    ("node, tests/broker", "copies::"),
    ("node, tests/broker", "heartbeats::"),
    ("node, tests/broker", "start_time::"),
    ("node, tests/broker", "stopping::"),
    ("node, tests/disks", "slow::"),
    ("node, tests/hostile", ""),
];

/// A program is named with its time if it took so long.
const LONG: Duration = Duration::from_secs(5);

/// What cargo is told wherever something of this build is wanted. Always the whole workspace with its tests: for less, cargo would
/// choose other features of the dependencies, and build them again.
const TESTS: [&str; 6] = ["test", "--quiet", "--workspace", "--profile", CI, "--no-run"];

/// Builds the broker that clients meet.
pub(crate) fn build_broker(root: &Path) -> Result<(), String> {
    build_some(root, &["disks"], &[])
}

/// Builds the named tests and with them the programs of their crates: with `disks` that is the broker, with `short` the rigs.
pub(crate) fn build_some(root: &Path, tests: &[&str], env: &[(&str, &str)]) -> Result<(), String> {
    let chosen = tests.iter().flat_map(|test| ["--test", *test]);
    run(root, "cargo", &TESTS.into_iter().chain(chosen).collect::<Vec<_>>(), env)
}

/// Builds all tests and programs, and writes down where they are.
pub(crate) fn build(root: &Path) -> Result<(), String> {
    let mut cargo = Command::new("cargo");
    cargo.args(TESTS).arg("--message-format=json-render-diagnostics").current_dir(root);
    let output = cargo.stderr(std::process::Stdio::inherit()).output().map_err(|error| format!("cargo: {error}"))?;
    if !output.status.success() {
        return Err(format!("the tests do not build: {}", output.status));
    }
    let list = list(root);
    fs::write(&list, output.stdout).map_err(|error| format!("{}: {error}", list.display()))
}

fn list(root: &Path) -> PathBuf {
    root.join("target").join("debug").join("tests.json")
}

/// A test program and the folder that cargo would run it in.
struct Program {
    name: String,
    path: PathBuf,
    folder: PathBuf,
}

/// The test programs among cargo's messages.
fn programs(messages: &str) -> Vec<Program> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let mut found: Vec<_> = messages.filter_map(|message| program(&message)).collect();
    found.sort_by(|one, other| one.name.cmp(&other.name));
    found
}

fn program(message: &Value) -> Option<Program> {
    let path = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?;
    let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
    let package = folder.file_name()?.to_string_lossy();
    let target = &message["target"];
    let name = match target["kind"][0].as_str()? {
        "test" => format!("{package}, tests/{}", target["name"].as_str()?),
        kind => format!("{package}, unit tests of its {kind}"),
    };
    Some(Program { name, path: path.into(), folder: folder.into() })
}

/// Runs all of them; what failed says its output in one piece.
pub(crate) fn run_all(root: &Path) -> Result<(), String> {
    let list = list(root);
    let messages = fs::read_to_string(&list).map_err(|error| format!("{}: {error}", list.display()))?;
    let programs = programs(&messages);
    if programs.is_empty() {
        return Err(format!("{} names no tests", list.display()));
    }
    let (next, failed) = (AtomicUsize::new(0), Mutex::new(Vec::<(&Program, Vec<String>)>::new()));
    std::thread::scope(|scope| {
        for _ in 0..AT_ONCE {
            scope.spawn(|| {
                while let Some(program) = programs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    if let Err(tests) = passes(program, &[]) {
                        failed.lock().unwrap_or_else(PoisonError::into_inner).push((program, tests));
                    }
                }
            });
        }
    });
    let mut failed = failed.into_inner().unwrap_or_else(PoisonError::into_inner);
    println!("{} test programs", programs.len());
    failed.retain(|(program, tests)| !may_run_again(&program.name, tests) || !passes_alone(program, tests));
    let failed: Vec<&str> = failed.iter().map(|(program, _)| program.name.as_str()).collect();
    if failed.is_empty() { Ok(()) } else { Err(format!("failed: {}", failed.join("; "))) }
}

fn may_run_again(program: &str, tests: &[String]) -> bool {
    let of_machine = |test: &String| OF_THE_MACHINE.iter().any(|(of, begin)| *of == program && test.starts_with(begin));
    !tests.is_empty() && tests.iter().all(of_machine)
}

/// Runs tests again, one by one. That they pass now is told: their limits are too narrow, or something is wrong now and then.
fn passes_alone(program: &Program, tests: &[String]) -> bool {
    let passes = passes(program, tests).is_ok();
    if passes {
        println!("{UNSTEADY} {}: failed beside others, passed alone: {}", program.name, tests.join(", "));
    }
    passes
}

/// Runs a program's tests, all of them side by side, or only these one by one. An error has the names of those that failed.
fn passes(program: &Program, only: &[String]) -> Result<(), Vec<String>> {
    let began = Instant::now();
    let mut command = Command::new(&program.path);
    command.arg("--quiet").current_dir(&program.folder);
    if !only.is_empty() {
        command.args(["--exact", "--test-threads", "1"]).args(only);
    }
    let output = command.output();
    let took = began.elapsed();
    let (passed, said) = match output {
        Ok(output) => (output.status.success(), [output.stdout, output.stderr].concat()),
        Err(error) => (false, error.to_string().into_bytes()),
    };
    if !passed {
        println!("==== {} failed after {took:.1?}:\n{}", program.name, String::from_utf8_lossy(&said));
    } else if took >= LONG {
        println!("{}: {took:.1?}", program.name);
    }
    if passed { Ok(()) } else { Err(failures(&String::from_utf8_lossy(&said))) }
}

/// The names under the last `failures:` of a test program's output.
fn failures(said: &str) -> Vec<String> {
    let list = said.rsplit_once("\nfailures:\n").map_or("", |(_, list)| list);
    list.lines().map_while(|line| line.strip_prefix("    ")).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn what_is_about_records_never_runs_again() {
        let may = |program, tests: &[&str]| {
            super::may_run_again(program, &tests.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>())
        };
        assert!(may("node, tests/broker", &["copies::a", "stopping::b"]) && may("node, tests/hostile", &["crowd::a"]));
        assert!(!may("node, tests/broker", &["copies::a", "deletions::b"]) && !may("rigs, tests/short", &["kills"]));
        assert!(!may("node, tests/hostile", &[]), "it ended without a word");
    }

    #[test]
    fn failed_tests_are_known_by_name() {
        let said = "F.\nfailures:\n\n---- a::b stdout ----\nno\n\nfailures:\n    a::b\n    c\n\ntest result: FAILED. 1 passed\n";
        assert_eq!(super::failures(said), ["a::b", "c"]);
        assert!(super::failures("killed").is_empty());
    }
}
