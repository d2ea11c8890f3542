//! `cargo xtask test`: selects parts from [`tiers`], hands them to the [`runner`], and prints the [`report`].
//!
//! What runs depends on the arguments alone, never on elapsed time, and nothing is retried. What a machine cannot run is recorded
//! in [`skipped`].

mod environment;
pub(crate) mod report;
mod resume;
mod runner;
pub(crate) mod skipped;
mod tiers;

use resume::Passed;
use std::fs;
use std::path::Path;
use std::time::Instant;
use tiers::{FULL, IN_CARGO_TEST, Part, QUICK, REMAINING};

const FLAGS: [&str; 4] = ["--full", "--resume", "--list", "--after-cargo-test"];
const LOGS: &str = "target/parts";
/// Every running part holds a shared lock on this file in [`LOGS`].
const PARTS_LOCK: &str = "parts.lock";

/// Runs a tier, or the named parts, with the builds that they need.
pub(crate) fn test(root: &Path, args: &[&str]) -> Result<(), String> {
    let (flags, names): (Vec<&str>, Vec<&str>) = args.iter().partition(|arg| arg.starts_with('-'));
    if let Some(flag) = flags.iter().find(|flag| !FLAGS.contains(flag)) {
        return Err(format!("unknown option `{flag}`; usage: cargo xtask test [{}] [PART…]", FLAGS.join("] [")));
    }
    let mut wanted: Vec<&Part> = names.iter().map(|name| find(name)).collect::<Result<_, _>>()?;
    if wanted.is_empty() {
        let tier = if flags.contains(&"--full") { FULL } else { QUICK };
        wanted.extend(tier.iter().filter(|part| !is_prerequisite(part)));
    }
    if flags.contains(&"--after-cargo-test") {
        wanted = after_cargo_test(wanted);
    }
    if flags.contains(&"--list") {
        with_prerequisites(&wanted).iter().for_each(|part| println!("{}", part.name));
        return Ok(());
    }

    let logs = root.join(LOGS);
    fs::create_dir_all(&logs).map_err(|error| format!("{}: {error}", logs.display()))?;
    let _lock = lock(&logs)?;
    let passed = Passed::new(root, &logs);
    if flags.contains(&"--resume") {
        for part in wanted.extract_if(.., |part| passed.contains(part)) {
            eprintln!("{}: already passed on these sources", part.name);
        }
    }

    let ignored = environment::ignored();
    if !ignored.is_empty() {
        eprintln!("ignoring environment variables: {}", ignored.join(", "));
    }

    let started = Instant::now();
    let parts = with_prerequisites(&wanted);
    let outcomes = runner::run(&parts, &logs, |part, outcome| passed.record(part, outcome));
    report::print(root, &parts, &outcomes, &logs, started.elapsed())
}

/// Runs one part in this process, without its prerequisites.
pub(crate) fn part(root: &Path, name: &str) -> Result<(), String> {
    let _lock = lock_as_part(&root.join(LOGS));
    (find(name)?.run)(root)
}

fn all() -> impl DoubleEndedIterator<Item = &'static Part> {
    QUICK.iter().chain([&REMAINING]).chain(FULL)
}

/// Leaves out what `cargo test --workspace` has run.
fn after_cargo_test(mut wanted: Vec<&Part>) -> Vec<&Part> {
    if wanted.extract_if(.., |part| IN_CARGO_TEST.contains(&part.name)).count() > 0 {
        wanted.push(&REMAINING);
    }
    wanted
}

fn find(name: &str) -> Result<&'static Part, String> {
    all().find(|part| part.name == name).ok_or_else(|| {
        let known: Vec<_> = all().map(|part| part.name).collect();
        format!("there is no part `{name}`; there are {}", known.join(", "))
    })
}

fn is_prerequisite(part: &Part) -> bool {
    all().any(|other| other.needs.contains(&part.name))
}

/// The wanted parts and all that they need, builds first.
fn with_prerequisites(wanted: &[&Part]) -> Vec<&'static Part> {
    // A part needs only earlier ones, so one pass from the end finds them all.
    let mut parts: Vec<&Part> = Vec::new();
    for part in all().rev() {
        if wanted.iter().any(|it| it.name == part.name) || parts.iter().any(|it| it.needs.contains(&part.name)) {
            parts.insert(0, part);
        }
    }
    parts.sort_by_key(|part| !part.lane.builds());
    parts
}

/// Two runs in one checkout would overwrite each other's logs and skips.
fn lock(logs: &Path) -> Result<fs::File, String> {
    let file = fs::File::create(logs.join("lock")).map_err(|error| format!("{}: {error}", logs.display()))?;
    file.try_lock().map_err(|_| "another `cargo xtask test` is running in this checkout; wait for it to finish")?;

    // A signal that reaches only the runner leaves its parts running.
    let parts = fs::File::create(logs.join(PARTS_LOCK)).map_err(|error| format!("{}: {error}", logs.display()))?;
    parts.try_lock().map_err(|_| "parts of an earlier run are still running; `pgrep -af 'exe part'` lists them")?;
    Ok(file)
}

/// `None` if no runner has created the file.
fn lock_as_part(logs: &Path) -> Option<fs::File> {
    fs::File::open(logs.join(PARTS_LOCK)).ok().filter(|file| file.lock_shared().is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_parts_need_only_earlier_builds() {
        for (index, part) in all().enumerate() {
            assert!(all().take(index).all(|earlier| earlier.name != part.name), "{}", part.name);
            for need in part.needs {
                assert!(all().take(index).any(|it| it.name == *need && it.lane.builds()), "{}: {need}", part.name);
            }
        }
    }

    #[test]
    fn a_part_that_outlives_its_runner_blocks_the_next_run() {
        let logs = tempfile::tempdir().unwrap();
        fs::write(logs.path().join(PARTS_LOCK), "").unwrap();
        let _part = lock_as_part(logs.path()).unwrap();
        assert!(lock(logs.path()).unwrap_err().contains("still running"));
    }

    #[test]
    fn after_cargo_test_only_its_own_tests_are_left_out() {
        let names = Vec::from_iter(after_cargo_test(QUICK.iter().collect()).iter().map(|part| part.name));
        let left_out = Vec::from_iter(QUICK.iter().map(|part| part.name).filter(|name| !names.contains(name)));
        assert_eq!((left_out, names.last()), (IN_CARGO_TEST.to_vec(), Some(&REMAINING.name)));
    }

    #[test]
    fn a_part_brings_its_builds() {
        let parts = with_prerequisites(&[find("rigs' controls").unwrap()]);
        let names: Vec<_> = parts.iter().map(|part| part.name).collect();
        assert_eq!(names, ["build tests", "build planted bugs", "rigs' controls"]);
    }
}
