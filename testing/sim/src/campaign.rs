//! Runs many seeds in parallel, sums up their statistics, and shrinks a failing plan to a minimal one.

use crate::{Finding, Plan, Summary, Violation, logs, simulate};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

#[expect(deprecated, reason = "the paths of earlier releases")]
pub use crate::cluster::{caught_plan, shrink};

/// One seed in this many runs at [`Level::Logs`].
const LOGS_EVERY: u64 = 5;

/// Which part of the product a run drives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// One node.
    SingleNode,
    /// One shard's logs.
    Logs,
    /// Several nodes.
    Nodes,
    /// Several nodes whose traffic is corrupted.
    Garbled,
    /// Two clusters, of which one follows the other.
    Regions,
    /// One node with tiered topics.
    Tiered,
    /// Several nodes with tiered topics.
    TieredNodes,
    /// Several nodes that replicate through the bucket.
    Zones,
}

impl Level {
    /// The plan of a seed; `None` for the logs, which have no nodes.
    pub fn plan(self, seed: u64) -> Option<Plan> {
        match self {
            Level::Logs => None,
            Level::SingleNode => Some(Plan::of_one_node(seed)),
            Level::Nodes => Some(Plan::draw(seed)),
            Level::Garbled => Some(Plan { is_garbled: true, ..Plan::draw(seed) }),
            Level::Regions => Some(Plan::of_regions(seed)),
            Level::Tiered => Some(Plan::of_one_node(seed).with_tiering()),
            Level::TieredNodes => Some(Plan::draw(seed).with_tiering()),
            Level::Zones => Some(Plan::of_zones(seed)),
        }
    }
}

/// What a finished run adds to a campaign.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunStats {
    /// Virtual time.
    pub time: Duration,
    /// Real time.
    pub real: Duration,
    /// Kills and power cuts.
    pub crashes: u64,
    /// Requests that got a response, or operations on a log.
    pub ops: u64,
    /// Faults by kind.
    pub faults: BTreeMap<String, u64>,
    /// The hash of all events.
    pub trace: u64,
}

/// A failure of a run.
#[derive(Clone, Debug)]
pub struct RunFailure {
    /// The kind of invariant that was violated.
    pub kind: String,
    /// When, in virtual time.
    pub at: Duration,
    /// A human-readable description.
    pub text: String,
}

/// The statistics of a campaign.
#[derive(Debug, Default)]
pub struct CampaignStats {
    /// Seeds that were run.
    pub runs: u64,
    /// The totals of all runs with nodes.
    pub sum: RunStats,
    /// The totals of all runs at [`Level::Logs`].
    pub logs: RunStats,
    /// The seeds that failed.
    pub failed: Vec<(Level, u64, RunFailure)>,
    /// The trace hash of each seed that passed.
    pub traces: BTreeMap<u64, u64>,
}

/// Runs a seed. `seconds` overrides the duration of its plan. A panic in a node is reported as a failure.
pub fn run_seed(level: Level, seed: u64, seconds: Option<u64>) -> Result<RunStats, RunFailure> {
    match level.plan(seed) {
        Some(drawn) => run_guarded(&Plan { seconds: seconds.unwrap_or(drawn.seconds), ..drawn }),
        None => guarded(|| {
            let found = |finding: Box<logs::Finding>| RunFailure {
                kind: "Logs".to_owned(),
                at: Duration::ZERO,
                text: finding.to_string(),
            };
            logs::run_adopted(seed).map_err(found)?;
            let summary = logs::run_drawn(seed, logs::STEPS_DEFAULT, |_| ()).map_err(found)?;
            let logs::Summary { time, crashes, ops, trace, .. } = summary;
            Ok(RunStats { time, crashes, ops, trace, ..RunStats::default() })
        }),
    }
}

/// Runs a plan, and returns what a campaign counts of it.
pub fn run(plan: &Plan) -> Result<RunStats, RunFailure> {
    let found = |it: Box<Finding>| RunFailure { kind: it.violation.kind(), at: it.at, text: it.to_string() };
    let Summary { time, kills, power_cuts, answers, faults, trace, .. } = simulate(plan, &mut |_| ()).map_err(found)?;
    Ok(RunStats { time, crashes: kills + power_cuts, ops: answers, faults, trace, ..RunStats::default() })
}

/// Like [`run`], but reports a panic as a failure.
pub fn run_guarded(plan: &Plan) -> Result<RunStats, RunFailure> {
    guarded(|| run(plan))
}

pub(crate) fn guarded(run: impl FnOnce() -> Result<RunStats, RunFailure>) -> Result<RunStats, RunFailure> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default();
        let violation = Violation::Panic(text);
        Err(RunFailure { kind: violation.kind(), at: Duration::ZERO, text: violation.to_string() })
    })
}

/// What a campaign runs.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The seeds, in this order.
    pub seeds: Range<u64>,
    /// The time limit.
    pub time: Duration,
    /// The number of seeds that run in parallel.
    pub threads: usize,
    /// Runs each seed twice and compares.
    pub twice: bool,
    /// Overrides the virtual seconds of each plan until its faults stop.
    pub seconds: Option<u64>,
    /// The level of all seeds. With `None`, they are divided between [`Level::SingleNode`] and [`Level::Logs`].
    pub level: Option<Level>,
    /// Seeds whose cluster has a different number of nodes are skipped.
    pub size: Option<usize>,
}

/// Runs seeds until the range is exhausted or the time is up.
pub fn campaign(plan: &Campaign, report: &(dyn Fn(&str) + Sync)) -> CampaignStats {
    let Campaign { seeds, time, threads, twice, seconds, level, size } = plan.clone();
    let began = Instant::now();
    let next = AtomicU64::new(seeds.start);
    let tally = Mutex::new(CampaignStats::default());
    let work = || {
        while began.elapsed() < time {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            } else if size.is_some_and(|size| size != Plan::draw(seed).nodes) {
                continue;
            }
            let level = level.unwrap_or(if seed.is_multiple_of(LOGS_EVERY) { Level::Logs } else { Level::SingleNode });
            let start = Instant::now();
            let mut outcome = run_seed(level, seed, seconds).map(|done| RunStats { real: start.elapsed(), ..done });
            if twice && let Ok(once) = &outcome {
                outcome = repeat(level, seed, seconds, once);
            }
            if let Err(found) = &outcome {
                let length = seconds.map(|seconds| format!(" --seconds {seconds}")).unwrap_or_default();
                report(&format!("{found}\n  again: {}{length}", command(level, seed)));
            }
            #[expect(clippy::expect_used, reason = "nothing panics while it is held")]
            tally.lock().expect("a tally").add(level, seed, outcome);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    tally.into_inner().unwrap_or_default()
}

/// Runs a seed again, and checks that the result is identical.
fn repeat(level: Level, seed: u64, seconds: Option<u64>, once: &RunStats) -> Result<RunStats, RunFailure> {
    let again = RunStats { real: once.real, ..run_seed(level, seed, seconds)? };
    if again == *once {
        return Ok(again);
    }
    let violation = Violation::Nondeterministic(once.trace, again.trace);
    Err(RunFailure { kind: violation.kind(), at: again.time, text: format!("seed {seed}: {violation}") })
}

/// The command line that reproduces a seed.
pub fn command(level: Level, seed: u64) -> String {
    let level = match level {
        Level::SingleNode => "",
        Level::Logs => " --logs",
        Level::Nodes => " --nodes",
        Level::Garbled => " --nodes --garbled",
        Level::Regions => " --nodes --regions",
        Level::Tiered => " --tiered",
        Level::TieredNodes => " --nodes --tiered",
        Level::Zones => " --nodes --zones",
    };
    format!("cargo run --release -p sim -- --seed {seed}{level} --trace")
}

impl CampaignStats {
    fn add(&mut self, level: Level, seed: u64, outcome: Result<RunStats, RunFailure>) {
        self.runs += 1;
        match outcome {
            Err(found) => self.failed.push((level, seed, found)),
            Ok(done) => {
                self.traces.insert(seed, done.trace);
                let sum = if level == Level::Logs { &mut self.logs } else { &mut self.sum };
                sum.time += done.time;
                sum.real += done.real;
                sum.crashes += done.crashes;
                sum.ops += done.ops;
                for (fault, count) in done.faults {
                    *sum.faults.entry(fault).or_default() += count;
                }
            }
        }
    }
}

impl fmt::Display for RunFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Returns a smaller plan, if there is one.
type Reduction = fn(&Plan) -> Option<Plan>;

const REDUCTIONS: [(&str, Reduction); 3] = [
    ("one client less", |plan| (plan.clients > 1).then(|| Plan { clients: plan.clients - 1, ..plan.clone() })),
    ("one shard less", |plan| plan.shards.filter(|n| *n > 1).map(|n| Plan { shards: Some(n - 1), ..plan.clone() })),
    ("half the time", |plan| (plan.seconds > 1).then(|| Plan { seconds: plan.seconds / 2, ..plan.clone() })),
];

/// Shrinks a failing plan while it still fails in the same way: first by one feature at a time, then by clients, shards
/// and time. Each attempt is a full run. Returns the smallest plan that failed.
pub fn minimize(plan: &Plan, report: &dyn Fn(&str)) -> Option<(Plan, RunFailure)> {
    let mut best = (plan.clone(), run_guarded(plan).err()?);
    let attempt = |best: &mut (Plan, RunFailure), smaller: Plan, what: &str| match run_guarded(&smaller) {
        Err(again) if again.kind == best.1.kind => {
            report(&format!("{what}: {again}"));
            *best = (smaller, again);
            true
        }
        _ => false,
    };
    for feature in plan.features.iter().rev() {
        let mut smaller = best.0.clone();
        smaller.features.remove(feature);
        attempt(&mut best, smaller, &format!("without {feature}"));
    }
    for (what, reduce) in REDUCTIONS {
        while reduce(&best.0).is_some_and(|smaller| attempt(&mut best, smaller, what)) {}
    }
    Some(best)
}
