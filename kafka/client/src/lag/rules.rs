//! The five rules over a window, in Burrow's order: stopped, rewound, once caught up, stalled, falling behind.
//!
//! Burrow's clock has a resolution of seconds. This one has milliseconds, so that a verdict does not flip at a second
//! boundary.

#[doc(hidden)]
pub use crate::compat::in_rules::*;

use super::window::{Commit, Partition};
use crate::text::counted;
use std::fmt;

/// The status of a partition or group. The values are Burrow's, and higher is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// Nothing is wrong.
    Ok = 1,
    /// The consumer makes progress, but its lag does not decrease.
    Warn = 2,
    /// Of a group only: one of its partitions is worse than WARN.
    Err = 3,
    /// Nothing was committed for longer than the whole window spans.
    Stop = 4,
    /// The consumer keeps committing the same offset although it has lag.
    Stall = 5,
    /// The committed offset moved backwards, and has not reached its earlier value again.
    Rewind = 6,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Status::Ok => "OK",
            Status::Warn => "WARN",
            Status::Err => "ERR",
            Status::Stop => "STOP",
            Status::Stall => "STALL",
            Status::Rewind => "REWIND",
        })
    }
}

/// The rule that determined a status, with the values behind it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are the numbers of its sentence")]
pub enum Reason {
    /// There is no commit to evaluate.
    NoCommits,
    /// The only commit is too recent to evaluate.
    JustBegun { ago_ms: i64, lag: u64 },
    /// The window is less full than [`Tolerance::minimum_complete`] requires.
    TooFewCommits { have: usize, slots: usize },
    /// Nothing is left to read, or no more than is allowed.
    CaughtUp { lag: u64 },
    /// Rule 3: the consumer has stopped committing.
    Stopped { silent_ms: i64, span_ms: i64, lag: u64 },
    /// Rule 2: the committed offset moved backwards.
    Rewound { from: i64, to: i64, ago_ms: i64, lag: u64 },
    /// Rule 1: the consumer was caught up at some commit in the window.
    WasCaughtUp { ago_ms: i64, lag: u64 },
    /// Rule 4: the committed offset does not move. `arrived` is how many records were produced meanwhile, if known.
    Stalled { offset: i64, commits: usize, span_ms: i64, arrived: Option<u64>, lag: u64 },
    /// Rule 5: the lag never decreased.
    FallingBehind { first_lag: Option<u64>, last_lag: Option<u64>, span_ms: i64, read: i64, lag: u64 },
    /// No rule found anything.
    Progress { read: i64, span_ms: i64, lag: u64 },
}

/// The lag evaluation of one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Verdict {
    /// The status.
    pub status: Status,
    /// The rule behind it.
    pub reason: Reason,
    /// The share of the window's slots that were filled.
    pub complete: f32,
}

/// The tolerances of the evaluation.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Tolerance {
    /// A lag up to this counts as caught up.
    pub allowed_lag: u64,
    /// A window that is less full than this fraction is not evaluated.
    pub minimum_complete: f32,
    /// A single commit that is younger than this is not evaluated. Burrow has no such delay.
    pub first_ms: i64,
}

/// Evaluates one partition at `now_ms`.
#[must_use]
pub fn evaluate(partition: &Partition, now_ms: i64, tolerance: Tolerance) -> Verdict {
    let commits = partition.window.commits();
    let complete = partition.window.complete();
    let (status, reason) = if commits.is_empty() {
        (Status::Ok, Reason::NoCommits)
    } else if complete < tolerance.minimum_complete {
        (Status::Ok, Reason::TooFewCommits { have: commits.len(), slots: partition.window.slots })
    } else {
        let ago_ms = now_ms - commits[0].timestamp_ms;
        match decide(commits, &partition.broker_offsets, partition.current_lag, now_ms, tolerance.allowed_lag) {
            (status, _) if status != Status::Ok && commits.len() == 1 && ago_ms < tolerance.first_ms => {
                (Status::Ok, Reason::JustBegun { ago_ms, lag: partition.current_lag })
            }
            decided => decided,
        }
    };
    Verdict { status, reason, complete }
}

/// The rules over a window that is not empty.
fn decide(commits: &[Commit], broker_offsets: &[i64], lag: u64, now_ms: i64, allowed: u64) -> (Status, Reason) {
    let (first, last) = (commits[0], commits[commits.len() - 1]);
    let span_ms = last.timestamp_ms - first.timestamp_ms;
    if lag <= allowed {
        return (Status::Ok, Reason::CaughtUp { lag });
    }
    if is_stopped(commits, now_ms) && !was_lag_zero_lately(commits, broker_offsets) {
        return (Status::Stop, Reason::Stopped { silent_ms: now_ms - last.timestamp_ms, span_ms, lag });
    }
    if let Some(at) = rewind(commits)
        && !is_recovered(commits, at)
    {
        let (from, to) = (commits[at - 1].offset, commits[at].offset);
        return (Status::Rewind, Reason::Rewound { from, to, ago_ms: now_ms - commits[at].timestamp_ms, lag });
    }
    if let Some(commit) = commits.iter().rev().find(|commit| is_caught_up(commit, allowed)) {
        return (Status::Ok, Reason::WasCaughtUp { ago_ms: now_ms - commit.timestamp_ms, lag });
    }
    if is_stalled(commits) {
        let arrived = first.lag.map(|before| lag.saturating_sub(before));
        let reason = Reason::Stalled { offset: last.offset, commits: commits.len(), span_ms, arrived, lag };
        return (Status::Stall, reason);
    }
    let read = last.offset - first.offset;
    if is_lag_non_decreasing(commits) {
        let mut lags = commits.iter().filter_map(|commit| commit.lag);
        let first_lag = lags.next();
        let last_lag = lags.next_back().or(first_lag);
        return (Status::Warn, Reason::FallingBehind { first_lag, last_lag, span_ms, read, lag });
    }
    (Status::Ok, Reason::Progress { read, span_ms, lag })
}

/// Rule 1, for one commit: the lag was within the allowed limit.
fn is_caught_up(commit: &Commit, allowed: u64) -> bool {
    commit.lag.is_some_and(|lag| lag <= allowed)
}

/// Rule 2: the first commit whose offset is lower than the one before.
fn rewind(commits: &[Commit]) -> Option<usize> {
    commits.windows(2).position(|pair| pair[1].offset < pair[0].offset).map(|before| before + 1)
}

/// Rule 2, second part: what was read before the rewind at `at` has been read again.
fn is_recovered(commits: &[Commit], at: usize) -> bool {
    commits[at..].iter().any(|commit| commit.offset >= commits[at - 1].offset)
}

/// Rule 3: the time since the last commit exceeds the window's time span.
fn is_stopped(commits: &[Commit], now_ms: i64) -> bool {
    let (first, last) = (commits[0].timestamp_ms, commits[commits.len() - 1].timestamp_ms);
    now_ms - last > last - first
}

/// The exception to rule 3: at one of the recent intervals, the log end was at or below the committed offset.
fn was_lag_zero_lately(commits: &[Commit], broker_offsets: &[i64]) -> bool {
    broker_offsets.iter().any(|&end| end <= commits[commits.len() - 1].offset)
}

/// Rule 4: all commits have the same offset. A single commit counts too.
fn is_stalled(commits: &[Commit]) -> bool {
    commits.windows(2).all(|pair| pair[0].offset == pair[1].offset)
}

/// Rule 5: the lag never decreased from one known value to the next.
fn is_lag_non_decreasing(commits: &[Commit]) -> bool {
    let lags: Vec<_> = commits.iter().filter_map(|commit| commit.lag).collect();
    lags.windows(2).all(|pair| pair[1] >= pair[0])
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::NoCommits => write!(f, "nothing was committed yet"),
            Reason::JustBegun { ago_ms, lag } => {
                write!(f, "the first commit is {} old, too young to judge; {}", Time(*ago_ms), waiting(*lag))
            }
            Reason::TooFewCommits { have, slots } => write!(f, "only {have} of {slots} commits are known"),
            Reason::CaughtUp { lag: 0 } => write!(f, "everything is read"),
            Reason::CaughtUp { lag } => write!(f, "{} left to read, which is allowed", records(*lag)),
            Reason::Stopped { silent_ms, span_ms: 0, lag } => {
                write!(f, "no commit for {}, while {}", Time(*silent_ms), waiting(*lag))
            }
            Reason::Stopped { silent_ms, span_ms, lag } => write!(
                f,
                "no commit for {}, longer than the {} that the window spans, while {}",
                Time(*silent_ms),
                Time(*span_ms),
                waiting(*lag)
            ),
            Reason::Rewound { from, to, ago_ms, lag } => write!(
                f,
                "the committed offset went back from {from} to {to} {} ago and has not reached {from} again; {}",
                Time(*ago_ms),
                waiting(*lag)
            ),
            Reason::WasCaughtUp { ago_ms, lag } => {
                write!(f, "everything was read {} ago; {} came since", Time(*ago_ms), records(*lag))
            }
            Reason::Stalled { offset, commits: 1, lag, .. } => {
                write!(f, "the only commit known is of offset {offset}, while {}", waiting(*lag))
            }
            Reason::Stalled { offset, commits, span_ms, arrived, lag } => {
                write!(f, "offset {offset} was committed {commits} times over {} and did not move", Time(*span_ms))?;
                match arrived {
                    Some(arrived) if *arrived > 0 => write!(f, " while {} arrived", records(*arrived))?,
                    _ => {}
                }
                write!(f, "; {}", waiting(*lag))
            }
            Reason::FallingBehind { first_lag, last_lag, span_ms, read, lag } => {
                write!(f, "{} read in {}, but the lag never fell", records(read.unsigned_abs()), Time(*span_ms))?;
                if let (Some(first), Some(last)) = (first_lag, last_lag) {
                    write!(f, " (from {first} to {last})")?;
                }
                write!(f, "; {}", waiting(*lag))
            }
            Reason::Progress { read, span_ms, lag } => {
                write!(f, "{} read in {}, {}", records(read.unsigned_abs()), Time(*span_ms), waiting(*lag))
            }
        }
    }
}

/// A count of records in words.
fn records(count: u64) -> String {
    counted(count, "record")
}

/// The lag as a phrase.
fn waiting(lag: u64) -> String {
    format!("{} wait{}", records(lag), if lag == 1 { "s" } else { "" })
}

/// A duration in milliseconds, displayed in a human-readable unit.
struct Time(i64);

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        #[expect(clippy::cast_precision_loss, reason = "two digits of it are shown")]
        let seconds = self.0 as f64 / 1000.0;
        match self.0 {
            i64::MIN..1_000 => write!(f, "{} ms", self.0),
            1_000..10_000 => write!(f, "{seconds:.1} s"),
            10_000..120_000 => write!(f, "{seconds:.0} s"),
            120_000..7_200_000 => write!(f, "{:.0} min", seconds / 60.0),
            7_200_000..172_800_000 => write!(f, "{:.1} h", seconds / 3600.0),
            _ => write!(f, "{:.1} days", seconds / 86_400.0),
        }
    }
}

#[cfg(test)]
#[path = "vectors.rs"]
mod vectors;
