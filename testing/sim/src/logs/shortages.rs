//! Transient errors and failed flushes. While a resource is exhausted, logs may refuse appends; afterwards each must
//! accept them again without a restart. A log whose flush has failed accepts none until a restart, whatever the error
//! was.

use super::batches::batch;
use super::limits::TURNS_MAX;
use super::model::{Ended, Model};
use super::run::{Finding, Summary};
use super::shard::{Found, Shard, end_process};
use super::step::{log_config, log_limits};
use super::violation::Violation;
use crate::cluster::process::DATA;
use crate::plan::pick;
use engine::internal::{AppendError, FlushPolicy};
use engine::io::sim::{OpKind, Rng, SimWorld};
use engine::log::{LogId, LogLimits, LogName, LogOffsets, ReadError, StorageEvent};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// ENOMEM, ENFILE, EMFILE, ENOSPC.
const TRANSIENT_ERRORS: [i32; 4] = [12, 23, 24, 28];
/// What a flush may fail with: EIO, ENOSPC, EDQUOT.
const FLUSH_ERRORS: [i32; 3] = [5, 28, 122];

/// The number of logs.
const LOGS: usize = 4;
/// How often the process starts and crashes in a run.
const INCARNATIONS: u64 = 2;
/// The number of shortages between two restarts.
const SHORTAGES: u64 = 3;

/// How soon after a shortage every log must work again, in milliseconds.
const HEALED_MS: u64 = 10_000;

/// What a failed flush was to make durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Flush {
    /// An index or a snapshot. The log may go out of service.
    Derived,
    /// Records. The log must go out of service.
    Records,
}

struct World {
    world: SimWorld,
    rng: Rng,
    limits: LogLimits,
    policy: FlushPolicy,
    shard: Shard,
    logs: BTreeMap<LogId, Model>,
    /// The logs with a failed flush since the last restart, and the worst kind for each.
    unflushed: BTreeMap<LogId, Flush>,
    epoch: i32,
    serial: u64,
    summary: Summary,
}

/// Runs shortages, failed flushes and restarts from `seed`.
pub(super) fn run(seed: u64, report: &mut dyn FnMut(&str)) -> Result<Summary, Box<Finding>> {
    let mut step = 0;
    let ended = run_incarnations(seed, &mut |text| {
        step += 1;
        report(text);
    });
    ended.map_err(|violation| Box::new(Finding { seed, step, violation }))
}

fn run_incarnations(seed: u64, report: &mut dyn FnMut(&str)) -> Result<Summary, Violation> {
    let world = SimWorld::new(seed);
    world.write_file(Path::new(DATA[0]).join(".keep"), b"").map_err(|error| Violation::Boot(error.to_string()))?;
    let mut rng = Rng::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ 2);
    // A small tail cache and small segments make the logs allocate and roll often.
    let limits = LogLimits { idle_ms: 50 + rng.below(2_000), ..log_limits(&mut rng) };
    let policy = crate::plan::flush_policy(seed);
    let (shard, _) = Shard::boot_fully(&world, (&limits, policy), 1)?;
    let (logs, unflushed, summary) = (BTreeMap::new(), BTreeMap::new(), Summary::default());
    if rng.below(3) == 0 {
        world.faults(|faults| faults.is_without_allocate = true);
    }
    let mut run = World { world, rng, limits, policy, shard, logs, unflushed, epoch: 1, serial: 0, summary };
    (0..LOGS).for_each(|at| run.create(at));
    for incarnation in 1..=INCARNATIONS {
        for _ in 0..SHORTAGES {
            run.work(30)?;
            let code = pick(&mut run.rng, &TRANSIENT_ERRORS);
            report(&format!("life {incarnation}: {:?} errno {code}", run.world.now()));
            run.world.faults(|faults| faults.short_of = code);
            run.work(30)?;
            run.world.faults(|faults| faults.short_of = 0);
            run.check_all_writable()?;
        }
        let code = pick(&mut run.rng, &FLUSH_ERRORS);
        let nth = 1 + run.rng.below(4);
        report(&format!("life {incarnation}: {:?} flush {nth} fails with errno {code}", run.world.now()));
        run.world.faults(|faults| faults.fail_nth(OpKind::SyncData, nth, code));
        run.work(40)?;
        run.check_failed_flushes_persist()?;
        run.restart()?;
    }
    Ok(Summary { time: Duration::from_nanos(run.world.now().0), trace: run.world.trace(), ..run.summary })
}

impl World {
    fn create(&mut self, at: usize) {
        let mut uid = *b"a topic's id \0\0\0";
        uid[15] = at as u8 + 1;
        let (name, config) = (format!("t-{at}"), log_config(&mut self.rng));
        let dir = Path::new(DATA[0]).join(&name);
        let id = self.shard.set().create(LogName { dir }, uid, at as i32, config.clone(), 0);
        self.logs.insert(id, Model::new(name, uid, config));
    }

    /// Appends to all logs, and lets some time pass.
    fn work(&mut self, rounds: u64) -> Result<(), Violation> {
        for _ in 0..rounds {
            for id in self.logs.keys().copied().collect::<Vec<_>>() {
                // Errors are allowed here. `check_all_writable` checks later that they end.
                let _ = self.append(id)?;
            }
            let ms = self.rng.below(40);
            self.advance(ms)?;
        }
        Ok(())
    }

    fn append(&mut self, id: LogId) -> Result<Result<(), AppendError>, Violation> {
        self.serial += 1;
        self.summary.ops += 1;
        let (base, wall) = (self.logs[&id].end, self.shard.io.wall().0);
        let batch = batch(&mut self.rng, base, self.epoch, self.serial, wall, None);
        let taken = batch.append_to(self.shard.set(), id);
        let Some(model) = self.logs.get_mut(&id) else { return Ok(Ok(())) };
        match taken {
            Ok(()) => model.appended(batch),
            Err(AppendError::Unwritable) if !self.unflushed.contains_key(&id) => {
                let (log, reason) = (model.to_string(), "fenced, and no flush had failed".to_owned());
                return Err(Violation::OutOfService { log, reason });
            }
            Err(_) => {}
        }
        Ok(taken)
    }

    /// Advances time by `ms`, and applies the events to the models.
    fn advance(&mut self, ms: u64) -> Result<(), Violation> {
        let slot = self.shard.timer(ms);
        for _ in 0..TURNS_MAX {
            self.turn()?;
            if slot.borrow().is_some() {
                return Ok(());
            }
        }
        Err(Violation::Stuck("a timer".to_owned()))
    }

    fn turn(&mut self) -> Result<(), Violation> {
        self.shard.turn();
        for file in self.world.take_unflushed() {
            let log = file.parent().and_then(Path::file_name).map(|name| name.to_string_lossy().into_owned());
            // A prepared file takes records before it has left `spare/<topic id>-<partition>-…`.
            let partition = file.file_name().and_then(|name| name.to_str()?.split('-').nth(1));
            let log = if log.as_deref() == Some("spare") { partition.map(|index| format!("t-{index}")) } else { log };
            let is_segment = file.extension().is_some_and(|extension| extension == "log");
            let flush = if is_segment { Flush::Records } else { Flush::Derived };
            if let Some((id, _)) = self.logs.iter().find(|(_, model)| log.as_deref() == Some(model.name())) {
                let worst = self.unflushed.entry(*id).or_insert(flush);
                *worst = flush.max(*worst);
            }
        }
        while let Some(event) = self.shard.set().poll_storage_event() {
            self.handle_event(event)?;
        }
        Ok(())
    }

    fn handle_event(&mut self, event: StorageEvent) -> Result<(), Violation> {
        match event {
            StorageEvent::Durable { id, upto } => {
                self.logs.get_mut(&id).map_or(Ok(()), |model| model.handle_durable(upto))
            }
            StorageEvent::NonDurableDropped { id, from, .. } => {
                self.logs.get_mut(&id).map_or(Ok(()), |model| model.handle_dropped(from))
            }
            StorageEvent::LogStartAdvanced { id, start } => {
                if let Some(model) = self.logs.get_mut(&id) {
                    model.start = model.start.max(start);
                }
                Ok(())
            }
            StorageEvent::Unwritable { id, ref error } if !self.unflushed.contains_key(&id) => {
                let log = self.logs.get(&id).map_or_else(String::new, Model::to_string);
                Err(Violation::OutOfService { log, reason: error.clone() })
            }
            StorageEvent::CorruptionFound { id, .. } if !self.unflushed.contains_key(&id) => {
                let log = self.logs.get(&id).map_or_else(String::new, Model::to_string);
                Err(Violation::OutOfService { log, reason: format!("{event:?}") })
            }
            _ => Ok(()),
        }
    }

    /// After a shortage, each log must accept a record and make it durable within a deadline, unless one of its flushes
    /// has failed.
    fn check_all_writable(&mut self) -> Result<(), Violation> {
        let until = self.shard.io.now().plus_millis(HEALED_MS);
        for id in self.logs.keys().copied().collect::<Vec<_>>() {
            while let Err(refused) = self.append(id)? {
                let is_fenced = refused == AppendError::Unwritable && self.unflushed.contains_key(&id);
                if is_fenced {
                    break;
                }
                if self.shard.io.now() > until {
                    let log = self.logs[&id].to_string();
                    return Err(Violation::OutOfService { log, reason: format!("still refuses: {refused}") });
                }
                self.advance(100)?;
            }
        }
        // The appends have taken time, so the deadline restarts.
        let until = self.shard.io.now().plus_millis(HEALED_MS);
        let healthy: Vec<LogId> = self.logs.keys().copied().filter(|id| !self.unflushed.contains_key(id)).collect();
        while !healthy.iter().all(|id| self.is_durable(*id)) {
            if self.shard.io.now() > until {
                return Err(Violation::Stuck("records to become durable".to_owned()));
            }
            self.advance(20)?;
        }
        Ok(())
    }

    fn is_durable(&mut self, id: LogId) -> bool {
        let offsets = self.shard.set().offsets(id);
        offsets.durable == offsets.end
    }

    /// A log with a failed flush of records must still refuse appends after a shortage would have healed.
    fn check_failed_flushes_persist(&mut self) -> Result<(), Violation> {
        self.advance(HEALED_MS / 2)?;
        let records = self.unflushed.iter().filter(|(_, flush)| **flush == Flush::Records).map(|(id, _)| *id);
        for id in records.collect::<Vec<_>>() {
            if self.append(id)? != Err(AppendError::Unwritable) {
                let reason = "not given up although a flush of its records has failed".to_owned();
                return Err(Violation::OutOfService { log: self.logs[&id].to_string(), reason });
            }
        }
        Ok(())
    }

    /// Kills the process or cuts the power. All durable records must survive, and every log must be in service again.
    fn restart(&mut self) -> Result<(), Violation> {
        self.world.faults(|faults| faults.end_all());
        // What a failed flush covered is gone already.
        end_process(&self.world, self.rng.coin());
        self.world.take_unflushed();
        self.summary.crashes += 1;
        self.epoch += 1;
        let (shard, found) = Shard::boot_fully(&self.world, (&self.limits, self.policy), 1)?;
        self.shard = shard;
        self.unflushed.clear();
        let mut models: BTreeMap<String, Model> =
            std::mem::take(&mut self.logs).into_values().map(|model| (model.name().to_owned(), model)).collect();
        for Found { name, recovered, log } in found {
            let Some(mut model) = models.remove(&name) else { return Err(Violation::Resurrected { log: name }) };
            let offsets = LogOffsets { start: log.start, durable: log.end, end: log.end };
            model.check_recovered(offsets, &recovered, Ended::Crashed)?;
            model.settle(offsets);
            let id = self.shard.set().add_recovered(log, model.config.clone());
            self.logs.insert(id, model);
        }
        if let Some(model) = models.values().find(|model| model.durable > 0) {
            return Err(Violation::LogLost { log: model.name().to_owned(), durable: model.durable });
        }
        for id in self.logs.keys().copied().collect::<Vec<_>>() {
            self.read_all(id)?;
        }
        Ok(())
    }

    /// Reads what a log holds, and compares.
    fn read_all(&mut self, id: LogId) -> Result<(), Violation> {
        let LogOffsets { start, end, .. } = self.shard.set().offsets(id);
        let mut at = start;
        while at < end {
            let slot = self.shard.read(id, at, 40_000);
            while slot.borrow().is_none() {
                self.turn()?;
            }
            let read = slot.take().unwrap_or(Err(ReadError::STALE_PLAN));
            // Retention has deleted the segment meanwhile.
            if matches!(read, Err(ReadError::STALE_PLAN)) {
                at = at.max(self.shard.set().offsets(id).start);
                continue;
            }
            let slices = read.map_err(|error| self.logs[&id].read_error(at, &error))?;
            if slices.is_empty() && self.shard.set().offsets(id).start > at {
                at = self.shard.set().offsets(id).start;
                continue;
            }
            at = self.logs[&id].check_read(at, &slices)?;
        }
        Ok(())
    }
}
