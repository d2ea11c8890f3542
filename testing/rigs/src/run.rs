//! Runs lives one after another until the requested number of faults has been injected.

use crate::disk;
use crate::life::{Life, LifeError, LifeOptions};
use crate::random::Random;
use crate::read_back::Look;
use crate::summary::Summary;
use std::time::{Duration, Instant};

/// The number of faults per data directory.
const FAULTS_A_LIFE: u64 = 25;
/// The most violations that are printed per check.
const PRINTED_MAX: usize = 3;

/// The configuration of a run.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The configuration of each life.
    pub life: LifeOptions,
    /// How many faults.
    pub times: u64,
    /// Decides the plan: moments, sizes, drivers.
    pub seed: u64,
    /// The time limit, which ends the run even if faults remain.
    pub time_max: Duration,
    /// End with the first loss.
    pub until_loss: bool,
}

/// Performs the run. Calls `tell` with a line for each violation, and periodically with progress.
pub fn run(options: &RunOptions, mut tell: impl FnMut(&str)) -> Result<Summary, LifeError> {
    disk::remove_leftovers(&options.life.folder)?;
    let begun = Instant::now();
    let mut summary = Summary::new(options.life.fault, &options.life.node.durability);
    let mut seeds = Random::new(options.seed);
    while summary.faults < options.times
        && begun.elapsed() < options.time_max
        && !(options.until_loss && summary.lost > 0)
    {
        let times = (options.times - summary.faults).min(FAULTS_A_LIFE);
        live(&options.life, seeds.bits(), times, begun + options.time_max, &mut summary, &mut tell)?;
        summary.time = begun.elapsed();
        tell(&format!("{summary}"));
    }
    Ok(summary)
}

/// Runs one life. It ends at the first violation, which later checks would only repeat.
fn live(
    options: &LifeOptions,
    seed: u64,
    times: u64,
    until: Instant,
    summary: &mut Summary,
    tell: &mut impl FnMut(&str),
) -> Result<(), LifeError> {
    let mut life = Life::begin(options, seed)?;
    for _ in 0..times {
        let (look, moment) = life.turn()?;
        let is_wrong = judge(&look, summary, tell);
        moment.inspect(|&moment| summary.count(moment));
        if is_wrong || Instant::now() > until {
            return Ok(());
        }
    }
    judge(&life.finish()?, summary, tell);
    Ok(())
}

/// Reports the result of a check. Returns true if it found a violation.
fn judge(look: &Look, summary: &mut Summary, tell: &mut impl FnMut(&str)) -> bool {
    summary.add(look);
    let faults = summary.faults;
    for violation in look.violations.iter().take(PRINTED_MAX) {
        tell(&format!("after fault {faults}: {:?}: {violation}", violation.class().0));
    }
    if look.violations.len() > PRINTED_MAX {
        tell(&format!("… and {} more", look.violations.len() - PRINTED_MAX));
    }
    if !look.evidence.is_empty() {
        tell(&look.evidence);
    }
    !look.violations.is_empty()
}
