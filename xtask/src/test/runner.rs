//! Runs parts as child processes, as many at a time as their lanes allow.

use super::environment;
use super::report::{clock, reported};
use super::skipped::{self, Skip};
use super::tiers::{Lane, Part};
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// How a part ended.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) succeeded: bool,
    pub(super) elapsed: Duration,
    /// Of the part and of every process that it waited for.
    pub(super) cpu: Duration,
    pub(super) skips: Vec<Skip>,
    /// Its standard output and error, or why it did not run.
    pub(super) output: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Pending,
    Running,
    Finished,
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The kernel's unit in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Runs each part once, and returns the outcomes in the order of `parts`. A failure stops only the parts that need the failed one.
pub(super) fn run(parts: &[&Part], logs: &Path, on_finish: impl Fn(&Part, &Outcome)) -> Vec<Outcome> {
    let started = Instant::now();
    let mut states = vec![State::Pending; parts.len()];
    let mut outcomes: Vec<Outcome> = parts.iter().map(|_| Outcome::default()).collect();
    let (sender, finished) = mpsc::channel();

    std::thread::scope(|scope| {
        while states.iter().any(|state| *state != State::Finished) {
            while let Some(index) = next(parts, &states) {
                let (part, sender) = (parts[index], sender.clone());
                let failed = |at: &usize| part.needs.contains(&parts[*at].name) && !outcomes[*at].succeeded;
                let failed = (0..index).find(failed);
                states[index] = State::Running;
                eprintln!("{:>6}  {} begins", clock(started.elapsed()), part.name);
                scope.spawn(move || {
                    let outcome = match failed {
                        Some(need) => Err(format!("not run: {} failed", parts[need].name)),
                        None => execute(part, logs).map_err(|error| error.to_string()),
                    };
                    sender.send((index, outcome.unwrap_or_else(|output| Outcome { output, ..Outcome::default() })))
                });
            }

            assert!(states.contains(&State::Running), "the first pending part waits only for earlier ones");
            let Ok((index, outcome)) = finished.recv() else { unreachable!("this thread holds a sender") };
            let verdict = if outcome.succeeded { "done" } else { "FAILED" };
            eprintln!("{:>6}  {} {verdict}", clock(started.elapsed()), parts[index].name);
            on_finish(parts[index], &outcome);
            (states[index], outcomes[index]) = (State::Finished, outcome);
        }
    });
    outcomes
}

/// The first part that can start now.
fn next(parts: &[&Part], states: &[State]) -> Option<usize> {
    (0..parts.len()).find(|&index| {
        let is_clear = |earlier: usize| states[earlier] == State::Finished || !waits_for(parts[index], parts[earlier]);
        states[index] == State::Pending && (0..index).all(is_clear)
    })
}

fn waits_for(part: &Part, earlier: &Part) -> bool {
    part.needs.contains(&earlier.name)
        || part.lane == earlier.lane
        || part.lane.builds() != earlier.lane.builds()
        || [part.lane, earlier.lane].contains(&Lane::Alone)
}

fn execute(part: &Part, logs: &Path) -> std::io::Result<Outcome> {
    let (log_path, skips_path) = (part.file(logs, "log"), part.file(logs, "skips"));
    let log = File::create(&log_path)?;
    File::create(&skips_path)?;

    // Not by path: a build may have replaced this binary.
    let mut command = Command::new("/proc/self/exe");
    command.args(["part", part.name]).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    environment::isolate(&mut command);
    command.env(skipped::VARIABLE, &skips_path);

    let started = Instant::now();
    let mut child = command.spawn()?;
    let cpu = cpu_time_at_exit(&child);
    let mut outcome = Outcome {
        succeeded: child.wait()?.success(),
        elapsed: started.elapsed(),
        cpu,
        skips: skipped::parse(&fs::read_to_string(skips_path)?),
        output: String::from_utf8_lossy(&fs::read(log_path)?).into_owned(),
    };
    if outcome.succeeded && ran_no_tests(&outcome.output) {
        outcome.succeeded = false;
        outcome.output.push_str("no test ran\n");
    }
    Ok(outcome)
}

/// `cargo test` succeeds when a filter or a `cfg` leaves it nothing to run.
fn ran_no_tests(output: &str) -> bool {
    output.contains("test result: ok. 0 passed") && reported(output, "passed") == 0
}

/// Waits until the process has exited. The kernel keeps its times until it is reaped.
fn cpu_time_at_exit(child: &Child) -> Duration {
    let mut cpu = Duration::ZERO;
    while let Ok(text) = fs::read_to_string(format!("/proc/{}/stat", child.id())) {
        // After the name, which may contain anything: the state, ten fields, then its own two times and those of its children.
        let fields: Vec<&str> = text.rsplit(") ").next().unwrap_or_default().split(' ').collect();
        let ticks: u64 = fields.iter().skip(11).take(4).filter_map(|field| field.parse::<u64>().ok()).sum();
        cpu = Duration::from_secs_f64(ticks as f64 / TICKS_PER_SECOND);
        if fields.first() == Some(&"Z") {
            break;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    cpu
}

#[cfg(test)]
mod tests {
    use super::Lane::{Alone, Clients, Compile, Install, Rust};
    use super::State::{Finished, Pending, Running};
    use super::*;
    use crate::test::tiers::part;

    fn next_of<const N: usize>(table: [(Lane, State); N]) -> Option<usize> {
        let parts = table.map(|(lane, _)| part("", lane, &[], |_| Ok(())));
        next(&parts.each_ref(), &table.map(|(_, state)| state))
    }

    #[test]
    fn one_of_the_test_binaries_must_have_tests() {
        assert!(ran_no_tests("test result: ok. 0 passed; 0 failed\n"));
        assert!(!ran_no_tests("test result: ok. 0 passed; 0 failed\ntest result: ok. 2 passed; 0 failed\n"));
        assert!(!ran_no_tests("the output of a build\n"));
    }

    #[test]
    fn tests_wait_for_all_builds() {
        assert_eq!(next_of([(Install, Running), (Compile, Finished), (Rust, Pending)]), None);
        assert_eq!(next_of([(Install, Finished), (Compile, Finished), (Rust, Pending)]), Some(2));
    }

    #[test]
    fn a_lane_runs_one_part_at_a_time() {
        assert_eq!(next_of([(Clients, Running), (Clients, Pending), (Rust, Pending)]), Some(2));
        assert_eq!(next_of([(Clients, Running), (Alone, Pending), (Rust, Pending)]), None);
    }
}
