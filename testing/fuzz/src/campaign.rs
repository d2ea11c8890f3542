//! Fuzzes a target: picks inputs, mutates and checks them, and keeps those that add coverage. A long run gives each
//! target equal time slices, so cheap targets get more inputs.

use std::time::{Duration, Instant};

use crate::check::{Cost, INPUT_TIME_MAX, UNTIMED, check};
use crate::corpus::{Corpus, save_failure};
use crate::coverage::Coverage;
use crate::mutate::{Rng, mutate};
use crate::{Target, coverage};

/// One target's time slice in a long run.
const TIME_SLICE: Duration = Duration::from_millis(500);
/// The interval between progress reports in a long run.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// The number of successive mutations of an input before another is picked.
const DESCENDANTS: usize = 8;

/// The statistics of one target.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stats {
    /// The number of inputs run.
    pub executions: u64,
    /// Their total time, including the fuzzer's overhead.
    pub time: Duration,
    /// The largest fraction of its memory limit that an input used.
    pub memory_share: f64,
    /// The most bytes that an input held.
    pub peak_bytes: usize,
    /// The time of the slowest input, taking its fastest of several runs.
    pub slowest: Duration,
}

impl Stats {
    fn note(&mut self, cost: &Cost) {
        self.executions += 1;
        self.memory_share = self.memory_share.max(cost.memory_share);
        self.peak_bytes = self.peak_bytes.max(cost.peak_bytes);
        self.slowest = self.slowest.max(cost.time);
    }
}

/// The state of fuzzing one target.
pub struct Campaign {
    /// The target.
    pub target: &'static Target,
    /// The statistics so far.
    pub stats: Stats,
    corpus: Corpus,
    coverage: Coverage,
    rng: Rng,
    input: Vec<u8>,
    slower: u32,
}

impl Campaign {
    /// Checks the seeds, the regressions and the saved corpus. These and `seed` determine the rest of the run.
    pub fn begin(target: &'static Target, seed: u64, slower: u32) -> Result<Campaign, String> {
        let (corpus, kept) = Corpus::load(target);
        Campaign::begin_with(target, corpus, kept, seed, slower)
    }

    /// Checks the seeds, the regressions and about `inputs` mutations. The run is the same on every machine, because it
    /// uses neither the clock nor the saved corpus. A target with a higher time limit gets proportionally fewer inputs.
    pub fn run_fixed(target: &'static Target, seed: u64, inputs: u64) -> Result<Campaign, String> {
        let (corpus, _kept) = Corpus::load(target);
        let mut campaign = Campaign::begin_with(target, corpus, Vec::new(), seed, UNTIMED)?;

        let weight = target.time.map_or(1, |time| time.as_millis().div_ceil(INPUT_TIME_MAX.as_millis()));
        campaign.run_for(Duration::MAX, inputs.div_ceil(weight as u64))?;
        Ok(campaign)
    }

    fn begin_with(
        target: &'static Target,
        corpus: Corpus,
        kept: Vec<Vec<u8>>,
        seed: u64,
        slower: u32,
    ) -> Result<Campaign, String> {
        let (stats, coverage) = (Stats::default(), Coverage::default());
        let mut campaign = Campaign { target, stats, corpus, coverage, rng: Rng(seed), input: Vec::new(), slower };
        let begin = Instant::now();
        for index in 0..campaign.corpus.inputs().len() {
            campaign.input.clone_from(&campaign.corpus.inputs()[index]);
            campaign.run_input()?;
        }
        for input in kept {
            campaign.input = input;
            if campaign.run_input()? {
                campaign.corpus.add(&campaign.input);
            }
        }
        campaign.stats.time += begin.elapsed();
        Ok(campaign)
    }

    /// Runs mutated inputs until `time` has passed or `executions` more have run.
    pub fn run_for(&mut self, time: Duration, executions: u64) -> Result<(), String> {
        let begin = Instant::now();
        let end = self.stats.executions.saturating_add(executions);
        while begin.elapsed() < time && self.stats.executions < end {
            self.input.clear();
            self.input.extend_from_slice(self.corpus.pick(&mut self.rng));
            for _ in 0..DESCENDANTS {
                let other = self.corpus.pick(&mut self.rng);
                mutate(&mut self.rng, &mut self.input, other);
                if self.run_input()? {
                    self.corpus.keep(&self.input);
                }
            }
        }
        self.stats.time += begin.elapsed();
        Ok(())
    }

    /// A one-line summary.
    #[must_use]
    pub fn summary(&self) -> String {
        let Stats { executions, time, memory_share, peak_bytes, slowest } = self.stats;
        let rate = executions as f64 / time.as_secs_f64().max(1e-9);
        format!(
            "{:<18}{executions:>12} inputs {rate:>10.0}/s   memory {:>5.1} % of allowed, {:>6} KiB at most   \
             slowest {:>9.1} us   {:>6} edges {:>6} kept",
            self.target.name,
            100.0 * memory_share,
            peak_bytes / 1024,
            slowest.as_secs_f64() * 1e6,
            self.coverage.edges(),
            self.corpus.inputs().len(),
        )
    }

    fn run_input(&mut self) -> Result<bool, String> {
        match check(self.target, &self.input, &mut self.coverage, self.stats.slowest, self.slower) {
            Ok(cost) => {
                self.stats.note(&cost);
                Ok(cost.is_new)
            }
            Err(finding) => Err(format!("{}: {finding}; {}", self.target.name, save_failure(self.target, &self.input))),
        }
    }
}

/// Fuzzes `targets` round-robin for `executions` inputs in total. Prints progress, and a table at the end. A finding
/// stops only its own target.
pub fn long_run(targets: &[&'static Target], seed: u64, slower: u32, executions: u64) -> Result<(), String> {
    println!("long run: {executions} inputs over {} targets, seed {seed}, {}", targets.len(), counters());
    let (begin, mut reported) = (Instant::now(), Instant::now());
    let mut findings = Vec::new();
    let mut campaigns = Vec::new();
    for target in targets {
        match Campaign::begin(target, seed, slower) {
            Ok(campaign) => campaigns.push((campaign, true)),
            Err(finding) => findings.push(finding),
        }
    }
    let total = |campaigns: &[(Campaign, bool)]| campaigns.iter().map(|(one, _)| one.stats.executions).sum::<u64>();
    while total(&campaigns) < executions && campaigns.iter().any(|(_, runs)| *runs) {
        for (campaign, runs) in campaigns.iter_mut().filter(|(_, runs)| *runs) {
            if let Err(finding) = campaign.run_for(TIME_SLICE, executions) {
                eprintln!("{finding}");
                findings.push(finding);
                *runs = false;
            }
        }
        if reported.elapsed() > REPORT_INTERVAL {
            reported = Instant::now();
            println!("{:>6} s: {} inputs", begin.elapsed().as_secs(), total(&campaigns));
        }
    }
    campaigns.iter().for_each(|(campaign, _)| println!("{}", campaign.summary()));
    let (total, time) = (total(&campaigns), begin.elapsed());
    let rate = total as f64 / time.as_secs_f64();
    println!("{total} inputs in {:.0} s, {rate:.0}/s, {} findings", time.as_secs_f64(), findings.len());
    if findings.is_empty() { Ok(()) } else { Err(findings.join("\n")) }
}

/// Whether the run has coverage feedback.
#[must_use]
pub fn counters() -> &'static str {
    if coverage::is_measured() { "guided by coverage" } else { "without coverage: built without its flags" }
}
