//! The same load through the engine's library API, which also encodes and checksums each batch and hands it to a
//! shard's thread.

use super::{Error, Log, Plan, RETENTION_BYTES, batch, driver, value};
use crate::load::cpu_time;
use crate::stats::Stats;
use engine::{Ack, Engine, IoMode, Partition, Retention, Wait};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

/// The two sides take turns of this length, because a disk's speed drifts by more than they differ.
const SLICE: Duration = Duration::from_millis(50);

/// Runs of the bare log and of the library, in pairs.
#[derive(Debug)]
pub struct Comparison(Vec<(Stats, Stats)>);

/// Runs the plan on both, `pairs` times with new files.
pub fn compare(plan: &Plan, dir: &Path, pairs: u32) -> Result<Comparison, Error> {
    let temporary = || tempfile::Builder::new().prefix("ringlog-append-").tempdir_in(dir);
    let pair = |_| {
        let dirs = (temporary()?, temporary()?);
        let mut bare = Bare { log: Log::open(dirs.0.path(), driver(&plan.io)?), batch: batch(&value(plan.block)) };
        let mut library = Library::open(plan, dirs.1.path()).map_err(io::Error::other)?;

        let mut alternate = |duration| {
            let mut stats = (Stats::default(), Stats::default());
            while stats.0.elapsed < duration {
                run_slice(&mut bare, plan, &mut stats.0)?;
                run_slice(&mut library, plan, &mut stats.1)?;
            }
            Ok(stats)
        };
        let stats = alternate(plan.warm_up).and_then(|_| alternate(plan.duration));
        bare.log.io.abandon_tasks();
        stats
    };
    (0..pairs).map(pair).collect::<Result<_, _>>().map(Comparison)
}

impl Comparison {
    /// The library's throughput over the bare log's, across all pairs.
    pub fn ratio(&self) -> f64 {
        let rate = |stats: &Stats| stats.writes.bytes as f64 / stats.elapsed.as_secs_f64();
        let library: f64 = self.0.iter().map(|(_, library)| rate(library)).sum();
        library / self.0.iter().map(|(log, _)| rate(log)).sum::<f64>()
    }

    /// The ratio, and the figures of every run.
    pub fn to_json(&self) -> Value {
        let pairs =
            self.0.iter().map(|(log, library)| json!({"log": super::to_json(log), "library": super::to_json(library)}));
        json!({"ratio": self.ratio(), "pairs": pairs.collect::<Vec<_>>()})
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (log, library) in &self.0 {
            writeln!(f, "log:     {log}\nlibrary: {library}")?;
        }
        write!(f, "library / log throughput: {:.2}", self.ratio())
    }
}

/// Keeps the plan's depth in flight for one slice, and then leaves the disk idle.
fn run_slice(target: &mut impl Target, plan: &Plan, stats: &mut Stats) -> Result<(), Error> {
    let (begin, cpu_before) = (Instant::now(), cpu_time());
    let mut in_flight = VecDeque::new();
    loop {
        let now = Instant::now();
        while in_flight.len() < plan.depth && now < begin + SLICE {
            in_flight.push_back((now, target.submit()?));
        }
        let Some((submitted, ticket)) = in_flight.pop_front() else { break };
        target.wait_until_durable(ticket)?;
        stats.writes.record_response(submitted.elapsed(), plan.block, 1, stats.elapsed + (now - begin));
    }

    let cpu = stats.elapsed.mul_f64(stats.generator_busy) + cpu_time().saturating_sub(cpu_before);
    stats.elapsed += begin.elapsed();
    stats.generator_busy = cpu.div_duration_f64(stats.elapsed);
    Ok(())
}

trait Target {
    type Ticket;
    fn submit(&mut self) -> Result<Self::Ticket, Error>;
    fn wait_until_durable(&mut self, ticket: Self::Ticket) -> Result<(), Error>;
}

struct Bare {
    log: Log,
    batch: Vec<u8>,
}

impl Target for Bare {
    type Ticket = i64;

    fn submit(&mut self) -> Result<i64, Error> {
        while !self.log.append(&self.batch)? {
            self.log.turn();
        }
        Ok(self.log.set.offsets(self.log.id).end)
    }

    fn wait_until_durable(&mut self, end: i64) -> Result<(), Error> {
        while self.log.durable() < end {
            if self.log.set.is_unwritable(self.log.id) || self.log.set.offsets(self.log.id).end < end {
                return Err(io::Error::other("a write failed; is the disk full?").into());
            }
            self.log.turn();
        }
        Ok(())
    }
}

struct Library {
    partition: Partition,
    value: Vec<u8>,
    _engine: Engine,
}

impl Library {
    fn open(plan: &Plan, dir: &Path) -> engine::Result<Library> {
        let io = match plan.io.as_str() {
            "uring" => IoMode::Uring,
            "posix" => IoMode::Posix,
            _ => IoMode::Auto,
        };
        let engine = Engine::builder().shards(1).io(io).open(dir).wait()?;
        let topic = engine.topic("bench", 1).wait()?;
        topic.set_retention(Retention::bytes(RETENTION_BYTES)).wait()?;
        Ok(Library { partition: topic.partition(0)?, value: value(plan.block), _engine: engine })
    }
}

impl Target for Library {
    type Ticket = Ack;

    fn submit(&mut self) -> Result<Ack, Error> {
        Ok(self.partition.submit(&[&self.value]).wait().map_err(io::Error::other)?)
    }

    fn wait_until_durable(&mut self, ack: Ack) -> Result<(), Error> {
        ack.wait().map_err(io::Error::other)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_fills_its_block() {
        for block in [256, 4096, 64 << 10, 1 << 20] {
            assert_eq!(batch(&value(block)).len(), block);
        }
    }
}
