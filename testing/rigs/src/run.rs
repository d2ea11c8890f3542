//! Runs trials one after another until the requested number of faults has been injected.

use crate::disk;
use crate::random::Random;
use crate::read_back::Report;
use crate::summary::Summary;
use crate::trial::{Trial, TrialError, TrialOptions};
use std::time::{Duration, Instant};

/// The number of faults per data directory.
const FAULTS_PER_TRIAL: u64 = 25;
/// The most violations that are printed per check.
const PRINTED_MAX: usize = 3;

/// The configuration of a run.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The configuration of each trial.
    pub trial: TrialOptions,
    /// How many faults.
    pub times: u64,
    /// Determines the plan: fault timing, sizes and drivers.
    pub seed: u64,
    /// The time limit, which ends the run even if faults remain.
    pub time_max: Duration,
    /// End with the first loss.
    pub until_loss: bool,
}

/// Performs the run. Calls `log` with a line for each violation, and periodically with progress.
pub fn run(options: &RunOptions, mut log: impl FnMut(&str)) -> Result<Summary, TrialError> {
    disk::remove_leftovers(&options.trial.dir)?;
    let begun = Instant::now();
    let mut summary = Summary::new(options.trial.fault, &options.trial.node.durability);
    let mut seeds = Random::new(options.seed);
    while summary.faults < options.times
        && begun.elapsed() < options.time_max
        && !(options.until_loss && summary.lost > 0)
    {
        let times = (options.times - summary.faults).min(FAULTS_PER_TRIAL);
        run_trial(&options.trial, seeds.bits(), times, begun + options.time_max, &mut summary, &mut log)?;
        summary.time = begun.elapsed();
        log(&format!("{summary}"));
    }
    Ok(summary)
}

/// Runs one trial. It ends at the first violation, which later checks would only repeat.
fn run_trial(
    options: &TrialOptions,
    seed: u64,
    times: u64,
    until: Instant,
    summary: &mut Summary,
    log: &mut impl FnMut(&str),
) -> Result<(), TrialError> {
    let mut trial = Trial::begin(options, seed)?;
    for _ in 0..times {
        let (report, phase) = trial.run_round()?;
        let has_violation = record_report(&report, summary, log);
        phase.inspect(|&phase| summary.count(phase));
        if has_violation || Instant::now() > until {
            return Ok(());
        }
    }
    record_report(&trial.finish()?, summary, log);
    Ok(())
}

/// Reports the result of a check. Returns true if it found a violation.
fn record_report(report: &Report, summary: &mut Summary, log: &mut impl FnMut(&str)) -> bool {
    summary.add(report);
    let faults = summary.faults;
    for violation in report.violations.iter().take(PRINTED_MAX) {
        log(&format!("after fault {faults}: {:?}: {violation}", violation.class().0));
    }
    if report.violations.len() > PRINTED_MAX {
        log(&format!("… and {} more", report.violations.len() - PRINTED_MAX));
    }
    if !report.evidence.is_empty() {
        log(&report.evidence);
    }
    !report.violations.is_empty()
}
