//! A trial: one data directory that goes through repeated rounds of start, check, load and fault.

use crate::check::Violation;
use crate::consumer::{self, GROUP};
use crate::disk::{Disk, DiskError, FileSystem, NAME};
use crate::history::History;
use crate::node::{Node, NodeError, NodeOptions, START_MAX};
use crate::partitions::{Partition, TOPICS, partitions};
use crate::producer::{Producer, Target};
use crate::random::Random;
use crate::read_back::{Report, verify};
use crate::requests;
use crate::wire::{Connection, TIMEOUT, WireError};
use nix::sys::signal::Signal;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const PRODUCERS: u32 = 5;
/// The percentage of faults of each kind. The rest hit a node under load.
const AT_START_PERCENT: u64 = 20;
const IN_STOP_PERCENT: u64 = 15;
/// The longest load before most faults.
const SHORT_MS_MAX: u64 = 250;
/// The percentage of loads that run longer and target the logs with retention. Only sustained writes make a log recycle
/// its old segment files and prepare the next one in advance.
const LONG_PERCENT: u64 = 12;
const LONG_MS_MIN: u64 = 700;
const LONG_MS_MAX: u64 = 1_500;
/// Roughly the duration of a clean shutdown.
const STOP_US_MAX: u64 = 40_000;
/// The longest that a node keeps running without its disk before it is killed.
const POWERLESS_US_MAX: u64 = 20_000;

/// What happens to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL, with the data in a directory of an existing file system.
    Kill,
    /// A power cut, then SIGKILL, on a file system of the rig's own.
    PowerCut(FileSystem),
}

/// What the node was doing when the fault hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Starting, including recovery.
    Start,
    /// Serving load.
    Load,
    /// Shutting down cleanly under load.
    Stop,
}

/// The configuration of a trial.
#[derive(Clone, Debug)]
pub struct TrialOptions {
    /// Which faults.
    pub fault: Fault,
    /// The parent directory of data directories and disk images.
    pub dir: PathBuf,
    /// How nodes are started; driver and cores differ from start to start unless `io` is fixed.
    pub node: NodeOptions,
    /// The value of `--io`, if it is not to change.
    pub io: Option<&'static str>,
    /// Where to keep a copy of the data after a violation.
    pub keep: Option<PathBuf>,
}

/// A failure of the rig itself. Incorrect behaviour of the node is a violation instead.
#[derive(Debug, thiserror::Error)]
pub enum TrialError {
    /// The disk.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The process.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// A directory could not be created.
    #[error("creating a directory in {path}: {error}")]
    Directory {
        /// The parent directory.
        path: PathBuf,
        /// The OS error.
        error: io::Error,
    },
    /// The topics could not be created.
    #[error("creating the topics: {0}")]
    Topics(#[from] WireError),
}

enum Storage {
    Directory(TempDir),
    Disk(Disk),
}

/// One data directory and its history. Call [`Trial::run_round`] for each fault, then [`Trial::finish`].
pub struct Trial {
    options: TrialOptions,
    storage: Storage,
    random: Random,
    partitions: Vec<Partition>,
    history: History,
    producers: Vec<Producer>,
    has_topics: bool,
    /// The duration of the last completed start.
    start: Duration,
    /// The log tail of the node that the last fault hit.
    log_before_fault: String,
}

impl Trial {
    /// Starts a trial with an empty directory or disk.
    pub fn begin(options: &TrialOptions, seed: u64) -> Result<Trial, TrialError> {
        let temp_dir = || {
            let prefix = format!("{NAME}{}-", std::process::id());
            let created = tempfile::Builder::new().prefix(&prefix).tempdir_in(&options.dir);
            created.map_err(|error| TrialError::Directory { path: options.dir.clone(), error })
        };
        let storage = match options.fault {
            Fault::Kill => Storage::Directory(temp_dir()?),
            Fault::PowerCut(file_system) => Storage::Disk(Disk::make(&options.dir, file_system)?),
        };
        let partitions = partitions();
        let mut random = Random::new(seed);
        let producers = (0..PRODUCERS).map(|number| Producer::new(number, partitions.len(), random.bits())).collect();
        Ok(Trial {
            options: options.clone(),
            storage,
            history: History::new(random.bits(), partitions.len()),
            producers,
            random,
            partitions,
            has_topics: false,
            start: Duration::from_millis(50),
            log_before_fault: String::new(),
        })
    }

    /// Starts the node, checks the effects of earlier faults, then injects one more. If the check finds a violation,
    /// the trial ends and no fault is injected.
    pub fn run_round(&mut self) -> Result<(Report, Option<Phase>), TrialError> {
        if self.has_topics && self.random.chance(AT_START_PERCENT) {
            self.inject_during_start()?;
            return Ok((Report::default(), Some(Phase::Start)));
        }
        let (mut node, address, report) = match self.start_and_verify()? {
            Ok(started) => started,
            Err(violation) => return Ok((Report { violations: vec![violation], ..Report::default() }, None)),
        };
        if !report.violations.is_empty() {
            return Ok((report, None));
        }
        let phase = self.inject_under_load(&mut node, address)?;
        Ok((report, Some(phase)))
    }

    /// Runs the final check.
    pub fn finish(mut self) -> Result<Report, TrialError> {
        Ok(match self.start_and_verify()? {
            Ok((_, _, report)) => report,
            Err(violation) => Report { violations: vec![violation], ..Report::default() },
        })
    }

    fn data(&self) -> PathBuf {
        match &self.storage {
            Storage::Directory(dir) => dir.path().join("data"),
            Storage::Disk(disk) => disk.path().join("data"),
        }
    }

    /// Injects a fault while the node may still be starting.
    fn inject_during_start(&mut self) -> Result<(), TrialError> {
        let mut node = self.spawn()?;
        let max_us = (self.start.as_micros() as u64 * 5 / 4).max(1000);
        std::thread::sleep(Duration::from_micros(self.random.below(max_us)));
        self.inject(&mut node)
    }

    fn start_and_verify(&mut self) -> Result<Result<(Node, SocketAddr, Report), Violation>, TrialError> {
        let begun = Instant::now();
        let mut node = self.spawn()?;
        let address = match node.ready(START_MAX) {
            Ok(address) => address,
            Err(error) => return Ok(Err(Violation::Node(error.to_string()))),
        };
        self.start = begun.elapsed();
        if !self.has_topics {
            create_topics(address, &self.options.node.durability)?;
            self.has_topics = true;
            return Ok(Ok((node, address, Report::default())));
        }
        let mut report = verify(address, &self.partitions, &self.history);
        if !report.violations.is_empty() {
            report.evidence = self.evidence(&node);
        }
        Ok(Ok((node, address, report)))
    }

    /// Collects evidence for debugging: the logs before and after the fault, and a copy of the recovered data.
    fn evidence(&self, node: &Node) -> String {
        let mut evidence = format!("before the fault:\n{}after it:\n{}", self.log_before_fault, node.log());
        if let Some(keep) = &self.options.keep {
            let copied = Command::new("cp").arg("-a").args([&self.data(), keep]).status();
            evidence += &format!("data copied to {}: {copied:?}\n", keep.display());
        }
        evidence
    }

    fn spawn(&mut self) -> Result<Node, TrialError> {
        let io = self.options.io.unwrap_or(if self.random.chance(50) { "uring" } else { "posix" });
        let options = NodeOptions { io, shards: 1 + self.random.below(2), ..self.options.node.clone() };
        Ok(Node::spawn(&options, &self.data())?)
    }

    fn inject_under_load(&mut self, node: &mut Node, address: SocketAddr) -> Result<Phase, TrialError> {
        let (stop, is_long) = (AtomicBool::new(false), self.random.chance(LONG_PERCENT));
        let load = match is_long {
            true => Duration::from_millis(LONG_MS_MIN + self.random.below(LONG_MS_MAX - LONG_MS_MIN)),
            false => Duration::from_micros(5_000 + self.random.below(SHORT_MS_MAX * 1000)),
        };
        let stopping = self.random.chance(IN_STOP_PERCENT).then(|| self.random.below(STOP_US_MAX));
        let (consumer_seed, admin_seed) = (self.random.bits(), self.random.bits());
        let powerless_us = self.random.below(POWERLESS_US_MAX);
        let mut producers = std::mem::take(&mut self.producers);
        let injected = std::thread::scope(|scope| {
            let target = Target { address, partitions: &self.partitions, history: &self.history, stop: &stop, is_long };
            producers.iter_mut().for_each(|producer| drop(scope.spawn(move || producer.run(target))));
            scope.spawn(move || consumer::consume(target, consumer_seed));
            scope.spawn(move || consumer::administer(target, admin_seed));
            self.await_first_acknowledgement();
            std::thread::sleep(load);
            self.report_if_exited(node);
            if let Some(later) = stopping {
                node.process.signal_if_running(Signal::SIGTERM);
                std::thread::sleep(Duration::from_micros(later));
            }
            let injected = inject(&self.storage, node, &self.history, powerless_us);
            stop.store(true, Ordering::Relaxed);
            injected
        });
        self.producers = producers;
        self.log_before_fault = node.log();
        injected?;
        self.power_up()?;
        Ok(if stopping.is_some() { Phase::Stop } else { Phase::Load })
    }

    /// On a busy machine every load of a short trial could end before any record is acknowledged, which would prove
    /// nothing.
    fn await_first_acknowledgement(&self) {
        let until = Instant::now() + TIMEOUT;
        while self.history.acknowledged() == 0 && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn report_if_exited(&self, node: &mut Node) {
        if let Some(status) = node.process.exit_status() {
            let what = format!("exited unexpectedly with {status} under load; its log ends with:\n{}", node.log());
            self.history.report(Violation::Node(what));
        }
    }

    fn inject(&mut self, node: &mut Node) -> Result<(), TrialError> {
        let injected = inject(&self.storage, node, &self.history, self.random.below(POWERLESS_US_MAX));
        self.log_before_fault += &node.log();
        injected?;
        self.power_up()
    }

    fn power_up(&self) -> Result<(), TrialError> {
        if let Storage::Disk(disk) = &self.storage {
            disk.power_up()?;
        }
        self.history.end_power_cut();
        Ok(())
    }
}

/// Injects the fault. After a power cut, the process keeps running briefly, as on a failing machine.
fn inject(storage: &Storage, node: &mut Node, history: &History, powerless_us: u64) -> Result<(), DiskError> {
    if let Storage::Disk(disk) = storage {
        history.begin_power_cut();
        disk.cut_power()?;
        std::thread::sleep(Duration::from_micros(powerless_us));
    }
    node.process.kill();
    Ok(())
}

fn create_topics(address: SocketAddr, durability: &str) -> Result<(), WireError> {
    let mut connection = Connection::open(address)?;
    for topic in TOPICS {
        let configs = [topic.configs, &[("durability", durability)]].concat();
        let code = requests::create_topic(&mut connection, topic.name, topic.partitions, &configs)?;
        requests::expect_ok(&format!("CreateTopics of {}", topic.name), code)?;
    }
    let until = Instant::now() + TIMEOUT;
    while requests::find_coordinator(&mut connection, GROUP)? != 0 && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}

/// The reason why this machine cannot inject `fault`, or `None` if it can.
pub fn missing(fault: Fault, dir: &Path) -> Option<String> {
    match fault {
        Fault::PowerCut(file_system) => file_system.missing(),
        Fault::Kill if !dir.is_dir() => Some(format!("{} is not a directory", dir.display())),
        Fault::Kill => None,
    }
}
