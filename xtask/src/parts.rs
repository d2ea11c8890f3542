//! Runs the parts of a long command beside each other: each is a process of its own whose output goes to a file, so that what a
//! part said can be read in one piece. At the end: the output of what failed, and a table of what took how long.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// One part.
pub(crate) struct Part {
    pub(crate) name: &'static str,
    /// Parts that must have succeeded before it begins.
    pub(crate) needs: &'static [&'static str],
    pub(crate) work: Work,
    pub(crate) run: fn(&Path) -> Result<(), String>,
}

/// Parts that are left out if a run is so old when their turn comes, and with them those that need them.
pub(crate) struct Spare {
    pub(crate) names: &'static [&'static str],
    pub(crate) after: Duration,
}

/// What a part does with the processor. Of each kind but [`Work::Waits`] one part runs at a time, in the order of the table: else a
/// build that is there already lets all begin at once, and tests miss their deadlines.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// Keeps every core busy, behind all who wait for something, so that no test misses its own deadline because of a build.
    Computes,
    /// Computes without cargo, behind all others: it takes the core that a build leaves idle while it waits for one crate.
    Fills,
    /// Runs brokers and their clients, which wait for each other within limits of time.
    Serves,
    /// Runs Rust's tests or the rigs.
    Tests,
    /// Is short or mostly waits, and begins as soon as it can.
    Waits,
}

enum State {
    Pending,
    Running,
    Ended(Outcome),
    LeftOut,
}

struct Outcome {
    took: Duration,
    /// Time on processors, of everything that the part started and waited for.
    worked: Duration,
    succeeded: bool,
    /// What must be said of it beside its output.
    note: String,
}

/// How often a running part is looked at.
const LOOK: Duration = Duration::from_millis(50);
/// The kernel's unit in `/proc/PID/stat`.
const TICKS_A_SECOND: f64 = 100.0;
/// Begins a line of a part's output that is repeated at the end, whatever became of the part.
pub(crate) const UNSTEADY: &str = "UNSTEADY";
/// The most that is shown of a failed part's output; the file has all of it.
const LINES_SHOWN: usize = 600;

/// Runs `parts`, as many at a time as their needs allow; `cargo xtask part NAME` is what runs one of them.
pub(crate) fn run(root: &Path, parts: &[&Part], spare: &Spare) -> Result<(), String> {
    let began = Instant::now();
    let logs = root.join("target/parts");
    fs::create_dir_all(&logs).map_err(|error| format!("{}: {error}", logs.display()))?;
    let states = Mutex::new(parts.iter().map(|_| State::Pending).collect::<Vec<_>>());
    let changed = Condvar::new();
    let lock = || states.lock().unwrap_or_else(PoisonError::into_inner);
    std::thread::scope(|scope| {
        let mut now = lock();
        while now.iter().any(|state| matches!(state, State::Pending | State::Running)) {
            while let Some(at) = next(parts, &now) {
                let part = parts[at];
                if is_left_out(part, parts, &now, spare, began.elapsed()) {
                    now[at] = State::LeftOut;
                    continue;
                }
                if let Some(missing) = failed_need(part, parts, &now) {
                    let note = format!("not run: {missing} failed");
                    now[at] =
                        State::Ended(Outcome { took: Duration::ZERO, worked: Duration::ZERO, succeeded: false, note });
                    continue;
                }
                now[at] = State::Running;
                let (log, lock, changed) = (log(&logs, part), &lock, &changed);
                eprintln!("{:>6}  {} begins", clock(began.elapsed()), part.name);
                scope.spawn(move || {
                    let outcome = attend(part, &log);
                    let word = if outcome.succeeded { "done" } else { "FAILED" };
                    eprintln!("{:>6}  {} {word}", clock(began.elapsed()), part.name);
                    lock()[at] = State::Ended(outcome);
                    changed.notify_all();
                });
            }
            if now.iter().any(|state| matches!(state, State::Running)) {
                now = changed.wait(now).unwrap_or_else(PoisonError::into_inner);
            }
        }
    });
    let (mut ran, mut outcomes, mut left_out) = (Vec::new(), Vec::new(), Vec::new());
    for (part, state) in parts.iter().zip(lock().drain(..)) {
        if let State::Ended(outcome) = state {
            ran.push(*part);
            outcomes.push(outcome);
        } else {
            left_out.push(format!("{:?}", part.name));
        }
    }
    let reported = report(&ran, &outcomes, &logs, began.elapsed());
    if !left_out.is_empty() {
        eprintln!(
            "NOT RUN, since their turn came after {}: cargo xtask test {}",
            clock(spare.after),
            left_out.join(" ")
        );
    }
    reported
}

/// The first part that can begin or be given up now.
fn next(parts: &[&Part], now: &[State]) -> Option<usize> {
    let is_taken = |work| parts.iter().zip(now).any(|(part, s)| part.work == work && matches!(s, State::Running));
    (0..parts.len()).find(|&at| {
        let is_free = parts[at].work == Work::Waits || !is_taken(parts[at].work);
        let has_all = needs(parts[at], parts).all(|need| matches!(now[need], State::Ended(_) | State::LeftOut));
        matches!(now[at], State::Pending) && is_free && has_all
    })
}

fn is_left_out(part: &Part, parts: &[&Part], now: &[State], spare: &Spare, age: Duration) -> bool {
    (spare.names.contains(&part.name) && age > spare.after)
        || needs(part, parts).any(|need| matches!(now[need], State::LeftOut))
}

/// The places of the parts that it needs; one that is not among them was not asked for.
fn needs(part: &Part, parts: &[&Part]) -> impl Iterator<Item = usize> {
    (0..parts.len()).filter(move |&at| part.needs.contains(&parts[at].name))
}

fn failed_need(part: &Part, parts: &[&Part], now: &[State]) -> Option<&'static str> {
    let failed = |at: &usize| matches!(&now[*at], State::Ended(outcome) if !outcome.succeeded);
    needs(part, parts).find(failed).map(|at| parts[at].name)
}

fn log(logs: &Path, part: &Part) -> PathBuf {
    logs.join(part.name.replace(' ', "-")).with_extension("log")
}

/// Runs a part to its end.
fn attend(part: &Part, log: &Path) -> Outcome {
    let began = Instant::now();
    let ended = start(part, log).and_then(|mut child| {
        let worked = worked_until_its_end(&child);
        child.wait().map(|status| (worked, status))
    });
    let took = began.elapsed();
    match ended {
        Ok((worked, status)) => Outcome { took, worked, succeeded: status.success(), note: String::new() },
        Err(error) => Outcome { took, worked: Duration::ZERO, succeeded: false, note: error.to_string() },
    }
}

fn start(part: &Part, log: &Path) -> std::io::Result<Child> {
    let me = std::env::current_exe()?;
    let mut process = match part.work {
        Work::Waits | Work::Serves | Work::Tests => Command::new(me),
        Work::Computes | Work::Fills => {
            let mut nice = Command::new("nice");
            nice.args(["-n", if part.work == Work::Fills { "19" } else { "15" }]).arg(me);
            nice
        }
    };
    let file = File::create(log)?;
    process.args(["part", part.name]).stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).spawn()
}

/// Waits until the process has ended. Until its parent asks for its status, the kernel still has its times.
fn worked_until_its_end(child: &Child) -> Duration {
    let mut worked = Duration::ZERO;
    while let Ok(text) = fs::read_to_string(format!("/proc/{}/stat", child.id())) {
        // Behind the name, which may hold anything: the state, ten fields, then its own two times and those of its children.
        let fields: Vec<&str> = text.rsplit(") ").next().unwrap_or_default().split(' ').collect();
        let ticks: u64 = fields.iter().skip(11).take(4).filter_map(|field| field.parse::<u64>().ok()).sum();
        worked = Duration::from_secs_f64(ticks as f64 / TICKS_A_SECOND);
        if fields.first() == Some(&"Z") {
            break;
        }
        std::thread::sleep(LOOK);
    }
    worked
}

fn report(parts: &[&Part], outcomes: &[Outcome], logs: &Path, took: Duration) -> Result<(), String> {
    for (part, _) in parts.iter().zip(outcomes).filter(|(_, outcome)| !outcome.succeeded && outcome.note.is_empty()) {
        let log = log(logs, part);
        let bytes = fs::read(&log).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<&str> = text.lines().collect();
        eprintln!("\n======== {}: its output, which is in {}", part.name, log.display());
        lines.iter().skip(lines.len().saturating_sub(LINES_SHOWN)).for_each(|line| eprintln!("{line}"));
    }
    eprintln!("\n{:<24} {:>8} {:>10}", "", "took", "processor");
    for (part, Outcome { took, worked, succeeded, note }) in parts.iter().zip(outcomes) {
        let word = if *succeeded { "" } else { "FAILED" };
        eprintln!(
            "{}",
            format!("{:<24} {:>8} {:>10}  {word} {note}", part.name, clock(*took), clock(*worked)).trim_end()
        );
    }
    for part in parts {
        let said = fs::read(log(logs, part)).unwrap_or_default();
        String::from_utf8_lossy(&said)
            .lines()
            .filter(|line| line.starts_with(UNSTEADY))
            .for_each(|line| eprintln!("{line}"));
    }
    let worked = outcomes.iter().map(|outcome| outcome.worked).sum();
    eprintln!("{:<24} {:>8} {:>10}", "all", clock(took), clock(worked));
    let failed: Vec<&str> =
        parts.iter().zip(outcomes).filter(|(_, o)| !o.succeeded).map(|(part, _)| part.name).collect();
    if failed.is_empty() {
        return Ok(());
    }
    Err(format!("failed: {}; one of them again: cargo xtask test NAME", failed.join(", ")))
}

/// Minutes and seconds.
fn clock(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(name: &'static str, needs: &'static [&'static str], work: Work) -> Part {
        Part { name, needs, work, run: |_| Ok(()) }
    }

    #[test]
    fn one_of_a_kind_runs_at_a_time() {
        let parts = [&part("a", &[], Work::Serves), &part("b", &[], Work::Serves), &part("c", &[], Work::Tests)];
        assert_eq!(next(&parts, &[State::Running, State::Pending, State::Pending]), Some(2));
        assert_eq!(next(&parts, &[State::Running, State::Pending, State::Running]), None);
    }

    #[test]
    fn only_spare_parts_and_what_needs_them_are_left_out_and_only_late() {
        let parts = [&part("a", &[], Work::Computes), &part("b", &["a"], Work::Tests), &part("c", &[], Work::Tests)];
        let spare = Spare { names: &["a"], after: Duration::from_secs(60) };
        let left_out = |first, seconds| {
            let now = [first, State::Pending, State::Pending];
            parts.map(|part| is_left_out(part, &parts, &now, &spare, Duration::from_secs(seconds)))
        };
        assert_eq!(left_out(State::Pending, 59), [false; 3]);
        assert_eq!(left_out(State::LeftOut, 61), [true, true, false]);
    }
}
