//! Benchmarks the engine's log in this process, without the network, the protocol or the broker.
//!
//! A fixed number of batches is in flight, and each counts once it is durable. Retention recycles the log's files, just
//! as fio overwrites its own.

pub mod library;

use crate::stats::Stats;
use engine::internal::AppendError;
use engine::io::posix::PosixDriver;
use engine::io::uring::UringDriver;
use engine::io::{Driver, Owner};
use engine::log::{Append, Durability, LogConfig, LogId, LogLimits, LogName, LogSet, ShardDir};
use engine::shard::Io;
use protocol::batch::{BatchBuilder, HEADER_LEN};
use std::collections::VecDeque;
use std::path::Path;
use std::time::{Duration, Instant};

/// Two segments.
const RETENTION_BYTES: u64 = 512 << 20;

/// The parameters of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The batch size in bytes.
    pub block: usize,
    /// The number of batches in flight: appended but not yet durable.
    pub depth: usize,
    /// The length of the warm-up, which is not measured.
    pub warm_up: Duration,
    /// The length of the measurement.
    pub duration: Duration,
    /// `uring`, `posix`, or `auto`.
    pub io: String,
}

/// Why a run failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory or the driver could not be set up.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The kernel refuses io_uring.
    #[error("io_uring is refused here: {0}")]
    Refused(#[from] engine::io::uring::UringRefused),
    /// The I/O driver is not available without the broker.
    #[error("the engine alone runs on uring or posix, not on '{0}'")]
    Driver(String),
    /// The log rejected an append.
    #[error("append: {0}")]
    Append(#[from] AppendError),
}

/// A log and the event loop that drives it.
struct Log {
    io: Io,
    set: LogSet,
    id: LogId,
}

/// Runs a plan in a temporary directory under `dir`.
pub fn run(plan: &Plan, dir: &Path) -> Result<Stats, Error> {
    let temp_dir = tempfile::Builder::new().prefix("ringlog-append-").tempdir_in(dir)?;
    let mut log = Log::open(temp_dir.path(), driver(&plan.io)?);
    let batch = batch(&value(plan.block));
    let begin = Instant::now();
    let measure_from = begin + plan.warm_up;
    let end = measure_from + plan.duration;
    let mut stats = Stats::default();
    let mut in_flight: VecDeque<Instant> = VecDeque::new();
    let mut counted = log.durable();
    let mut cpu_from = crate::load::cpu_time();
    let mut counting = false;
    loop {
        let now = Instant::now();
        if !counting && now >= measure_from {
            (counting, stats, cpu_from) = (true, Stats::default(), crate::load::cpu_time());
        }
        if now >= end {
            break;
        }
        while in_flight.len() < plan.depth && log.append(&batch)? {
            in_flight.push_back(now);
        }
        log.turn();
        let now = Instant::now();
        while counted < log.durable() {
            counted += 1;
            if let Some(since) = in_flight.pop_front() {
                let at = now.saturating_duration_since(measure_from);
                stats.writes.record_response(now - since, batch.len(), 1, at);
            }
        }
    }
    stats.elapsed = measure_from.elapsed();
    let cpu = crate::load::cpu_time().saturating_sub(cpu_from);
    stats.generator_busy = cpu.as_secs_f64() / stats.elapsed.as_secs_f64();
    log.io.abandon_tasks();
    Ok(stats)
}

/// Returns the results under the same keys as a broker's. The CPU time is that of this process.
pub fn to_json(stats: &Stats) -> serde_json::Value {
    let mut figures = stats.to_json();
    let mut inner = figures["writes"].take();
    let cpu_s = stats.generator_busy * stats.elapsed.as_secs_f64();
    inner["seconds"] = stats.elapsed.as_secs_f64().into();
    inner["cpu_share"] = stats.generator_busy.into();
    inner["cpu_s_per_gb"] = (cpu_s / (stats.writes.bytes as f64 / 1e9)).into();
    inner
}

pub(crate) fn driver(io: &str) -> Result<Box<dyn Driver>, Error> {
    Ok(match io {
        "uring" => Box::new(UringDriver::new()?),
        "posix" => Box::new(PosixDriver::new()?),
        "auto" => match UringDriver::new() {
            Ok(driver) => Box::new(driver),
            Err(_) => Box::new(PosixDriver::new()?),
        },
        other => return Err(Error::Driver(other.to_owned())),
    })
}

impl Log {
    fn open(data: &Path, driver: Box<dyn Driver>) -> Log {
        let io = Io::new(driver);
        let dirs = vec![ShardDir { path: data.to_owned(), incarnation: 1 }];
        let limits = LogLimits { retention_check_ms: 100, ..LogLimits::default() };
        let mut set = LogSet::new(io.clone(), limits, 0, dirs);
        let config = LogConfig {
            durability: Durability::Fsync,
            segment_bytes: RETENTION_BYTES / 2,
            retention_bytes: RETENTION_BYTES as i64,
            file_delete_delay_ms: 500,
            ..LogConfig::default()
        };
        let id = set.create(LogName { dir: data.join("bench-0") }, [1; 16], 0, config, 0);
        Log { io, set, id }
    }

    fn durable(&self) -> i64 {
        self.set.offsets(self.id).durable
    }

    /// Returns false if the log applies backpressure.
    fn append(&mut self, batch: &[u8]) -> Result<bool, AppendError> {
        let base = self.set.offsets(self.id).end;
        let append = Append {
            bytes: batch,
            base_offset: base,
            last_offset: base,
            leader_epoch: 0,
            max_timestamp: self.io.wall().0,
            offset_of_max_timestamp: base,
        };
        match self.set.append_as_leader(self.id, append) {
            Ok(_) => Ok(true),
            Err(AppendError::Busy) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Runs one iteration of a shard's event loop. It parks until the next completion, unless the log has emitted an
    /// event, which gives the caller work to do.
    fn turn(&mut self) {
        let mut dones = Vec::new();
        self.io.turn(&mut dones);
        for done in dones.into_iter().filter(|done| done.token.owner() == Owner::Log) {
            self.set.handle(done);
        }
        self.set.poll(self.io.now(), self.io.wall());
        let mut has_events = false;
        while self.set.poll_storage_event().is_some() {
            has_events = true;
        }
        if !has_events {
            self.io.park(self.set.next_deadline());
        }
    }
}

/// The largest value whose batch fits `block` bytes.
fn value(block: usize) -> Vec<u8> {
    let mut value = vec![7; block.saturating_sub(HEADER_LEN)];
    while batch(&value).len() > block && value.pop().is_some() {}
    value
}

fn batch(value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder.append(0, None, Some(value), &[]);
    builder.build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_counts_durable_batches_and_removes_its_directory() {
        let plan = Plan {
            block: 64 << 10,
            depth: 4,
            warm_up: Duration::ZERO,
            duration: Duration::from_secs(1),
            io: "posix".into(),
        };
        let dir = tempfile::tempdir().unwrap();
        let stats = run(&plan, dir.path()).unwrap();
        assert!(stats.writes.requests > 0, "nothing became durable in a second");
        assert_eq!(stats.writes.bytes, stats.writes.requests * (64 << 10));
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "the directory is removed");
    }

    #[test]
    fn a_broker_only_driver_is_rejected() {
        assert!(matches!(driver("glommio"), Err(Error::Driver(name)) if name == "glommio"));
    }
}
