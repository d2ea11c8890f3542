//! One run: steps from a seed, each checked against the models.

mod follower;
mod moments;
pub(crate) mod scripts;

use super::batches::batch;
use super::limits::{LOGS_MAX, READ_BYTES_MAX, RECOVERY_TURNS_MAX, TURNS_MAX};
use super::model::{Ended, Model};
use super::shard::{Found, Shard, end_process};
use super::step::{Step, log_config, log_limits};
use super::violation::Violation;
use crate::cluster::process::{DATA, Slot};
use engine::internal::{AppendError, FlushPolicy};
use engine::io::sim::{Rng, SimWorld};
use engine::log::{LogConfig, LogId, LogLimits, LogName, LogOffsets, ReadError, StorageEvent};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The statistics of a run without a violation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Virtual time that passed.
    pub time: Duration,
    /// Power cuts and kills, those during a recovery included.
    pub crashes: u64,
    /// Clean restarts.
    pub stops: u64,
    /// Completed moves to another log directory.
    pub moves: u64,
    /// Appends, reads, truncations and all other operations.
    pub ops: u64,
    /// The hash of all events. It is equal for equal seeds and step counts.
    pub trace: u64,
}

/// A violation, with the seed and the step that reproduce it.
#[derive(Debug, thiserror::Error)]
#[error("seed {seed}, step {step}: {violation}")]
pub struct Finding {
    /// The run's seed.
    pub seed: u64,
    /// The number of steps that were executed.
    pub step: u64,
    /// The invariant that the last of them violated.
    pub violation: Violation,
}

/// Runs `steps` steps from `seed`, then cuts the power and checks once more. Before each step, `report` gets a line
/// with the step and `name start..durable..end` of every log.
pub fn run(seed: u64, steps: u64, mut report: impl FnMut(&str)) -> Result<Summary, Box<Finding>> {
    run_in(seed, steps, 1, Role::Leader, &mut report)
}

/// As [`run`], with three log directories between which the logs keep moving.
pub fn run_moving(seed: u64, steps: u64, mut report: impl FnMut(&str)) -> Result<Summary, Box<Finding>> {
    run_in(seed, steps, DATA.len(), Role::Leader, &mut report)
}

/// As [`run`], for a follower of compacted leaders. Every third seed also moves logs between directories.
pub fn run_following(seed: u64, steps: u64, mut report: impl FnMut(&str)) -> Result<Summary, Box<Finding>> {
    run_in(seed, steps, dir_count_of(seed), Role::Follower, &mut report)
}

/// Runs a seed in which the system runs out of a resource for a while, or a flush fails.
pub fn run_short(seed: u64, mut report: impl FnMut(&str)) -> Result<Summary, Box<Finding>> {
    super::shortages::run(seed, &mut report)
}

/// Runs a seed as a campaign does. Every third seed moves logs between directories, and a quarter of the others test
/// shortages. A quarter of all seeds run a follower.
pub fn run_drawn(seed: u64, steps: u64, mut report: impl FnMut(&str)) -> Result<Summary, Box<Finding>> {
    if !seed.is_multiple_of(3) && seed % 4 == 1 {
        return run_short(seed, report);
    }
    run_in(seed, steps, dir_count_of(seed), if seed % 4 == 2 { Role::Follower } else { Role::Leader }, &mut report)
}

fn dir_count_of(seed: u64) -> usize {
    if seed.is_multiple_of(3) { DATA.len() } else { 1 }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
}

fn run_in(
    seed: u64,
    steps: u64,
    dir_count: usize,
    role: Role,
    report: &mut dyn FnMut(&str),
) -> Result<Summary, Box<Finding>> {
    let found = |step, violation| Box::new(Finding { seed, step, violation });
    let mut run = Run::new(seed, dir_count, role).map_err(|violation| found(0, violation))?;
    run.boot(Ended::Crashed).map_err(|violation| found(0, violation))?;
    run.create_with(log_config);

    for step in 1..=steps {
        if role == Role::Follower {
            run.follow(report).map_err(|violation| found(step, violation))?;
        }
        run.step(report).map_err(|violation| found(step, violation))?;
    }
    run.crash(true).map_err(|violation| found(steps, violation))?;
    Ok(Summary { time: Duration::from_nanos(run.world.now().0), trace: run.world.trace(), ..run.summary })
}

/// The topic id that recovery reports for a directory without one.
const NO_TOPIC_ID: [u8; 16] = [0; 16];

struct Run {
    world: SimWorld,
    rng: Rng,
    /// A separate random stream for moves, so that they do not change runs with one log directory.
    moves: Rng,
    dir_count: usize,
    limits: LogLimits,
    policy: FlushPolicy,
    /// `None` only while the process is down.
    shard: Option<Shard>,
    logs: BTreeMap<String, Model>,
    ids: BTreeMap<String, LogId>,
    /// The partition directories without a topic id, and the log directory of each.
    dirs_without_id: BTreeMap<String, PathBuf>,
    /// The leader epoch of appended batches. It rises with each start and each new leader.
    epoch: i32,
    serial: u64,
    summary: Summary,
}

impl Run {
    fn new(seed: u64, dir_count: usize, role: Role) -> Result<Run, Violation> {
        let world = SimWorld::new(seed);
        for log_dir in &DATA[..dir_count] {
            // Kafka has left these checkpoints behind, for logs with the same names.
            let lines: String = (0..LOGS_MAX).map(|partition| format!("t {partition} 5\n")).collect();
            let text = format!("0\n{LOGS_MAX}\n{lines}");
            for name in ["log-start-offset-checkpoint", "cleaner-offset-checkpoint"] {
                let left = world.write_file(Path::new(log_dir).join(name), text.as_bytes());
                left.map_err(|error| Violation::Boot(error.to_string()))?;
            }
        }
        let mut moves = Rng::new(seed ^ 0x6D6F_7665);
        let mut rng = Rng::new(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ 1);
        if rng.coin() {
            world.faults(|faults| faults.disk_latency_ns = 100_000..20_000_000);
        }
        let mut limits = log_limits(&mut rng);
        if role == Role::Follower && rng.below(4) > 0 {
            // Segment files are recycled, and are kept long enough to be reused.
            (limits.spare_rate_min, limits.idle_ms) = (0, 10_000);
        }
        if dir_count > 1 && moves.coin() {
            limits.relocate_bytes_per_s = 1 << (12 + moves.below(10));
        }
        let (shard, logs, ids, dirs_without_id, summary) = Default::default();
        let policy = crate::plan::flush_policy(seed);
        Ok(Run {
            world,
            rng,
            moves,
            dir_count,
            limits,
            policy,
            shard,
            logs,
            ids,
            dirs_without_id,
            epoch: 0,
            serial: 0,
            summary,
        })
    }

    fn step(&mut self, report: &mut dyn FnMut(&str)) -> Result<(), Violation> {
        let step = Step::choose(&mut self.rng);
        report(&format!("{step:?} {}", self.logs.values().map(Model::to_string).collect::<Vec<_>>().join(" ")));
        self.summary.ops += 1;
        match step {
            Step::Create => self.create_with(log_config),
            Step::Append { batches } => self.append(batches)?,
            Step::Read => self.read_random_offset()?,
            Step::FindTime => self.find_time()?,
            Step::Cut => self.truncate(),
            Step::AdvanceStart => self.advance_start(),
            Step::Snapshot => self.snapshot(),
            Step::Delete => self.delete(),
            Step::Wait { ms } => self.wait(ms)?,
            Step::Stop { then_power_fails } => self.stop(then_power_fails)?,
            Step::Kill => self.crash(false)?,
            Step::PowerFails => self.crash(true)?,
        }
        self.relocate()?;
        self.poll_events()?;
        for _ in 0..self.rng.below(5) {
            self.turn()?;
        }
        Ok(())
    }

    #[expect(clippy::expect_used, reason = "stop and crash put a shard back before they return")]
    fn shard(&mut self) -> &mut Shard {
        self.shard.as_mut().expect("a shard runs")
    }

    fn turn(&mut self) -> Result<(), Violation> {
        self.shard().turn();
        self.poll_events()
    }

    /// Applies all pending events to the models, and compares each log's offsets with its model.
    fn poll_events(&mut self) -> Result<(), Violation> {
        while let Some(event) = self.shard().set().poll_storage_event() {
            self.handle_event(event)?;
        }
        for (name, id) in self.ids.clone() {
            let offsets = self.shard().set().offsets(id);
            self.model(&name).check_offsets(offsets)?;
        }
        Ok(())
    }

    /// Runs turns until the slot is filled.
    fn until<T>(&mut self, what: &str, slot: &Slot<T>) -> Result<T, Violation> {
        for _ in 0..TURNS_MAX {
            if let Some(value) = slot.take() {
                return Ok(value);
            }
            self.turn()?;
        }
        Err(Violation::Stuck(what.to_owned()))
    }

    fn handle_event(&mut self, event: StorageEvent) -> Result<(), Violation> {
        let id = event.log();
        let Some(name) = self.ids.iter().find(|(_, known)| **known == id).map(|(name, _)| name.clone()) else {
            return Err(Violation::Stuck(format!("an owner of {event:?}")));
        };
        let Some(model) = self.logs.get_mut(&name) else { return Ok(()) };
        match event {
            StorageEvent::Durable { upto, .. } => model.handle_durable(upto),
            StorageEvent::Truncated { end, .. } => model.handle_truncated(end),
            StorageEvent::LogStartAdvanced { start, .. } => {
                model.start = model.start.max(start);
                Ok(())
            }
            StorageEvent::Deleted { .. } => {
                self.logs.remove(&name);
                self.ids.remove(&name);
                Ok(())
            }
            // These runs inject no disk fault, so each of these events is a bug.
            StorageEvent::NonDurableDropped { .. }
            | StorageEvent::Unwritable { .. }
            | StorageEvent::CorruptionFound { .. }
            | StorageEvent::RelocationFailed { .. } => {
                Err(Violation::OutOfService { log: name, reason: format!("{event:?}") })
            }
            StorageEvent::Relocated { .. } => {
                self.summary.moves += 1;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Picks a log in service. With `settled`, it must have no pending truncation.
    fn pick(&mut self, settled: bool) -> Option<(String, LogId)> {
        let usable = |model: &Model| !(model.deleting || settled && model.truncating_to.is_some());
        let names: Vec<&String> = self.logs.iter().filter(|(_, model)| usable(model)).map(|(name, _)| name).collect();
        let name = (*names.get(self.rng.below(names.len().max(1) as u64) as usize)?).clone();
        let id = self.ids[&name];
        Some((name, id))
    }

    fn create_with(&mut self, config: impl FnOnce(&mut Rng) -> LogConfig) {
        let name = (0..LOGS_MAX).map(|at| format!("t-{at}")).find(|name| !self.logs.contains_key(name));
        let Some(name) = name else { return };
        self.serial += 1;
        let config = config(&mut self.rng);
        let mut uid = *b"a topic's id \0\0\0";
        uid[8..].copy_from_slice(&self.serial.to_be_bytes());
        let partition = name[2..].parse().unwrap_or_default();
        let left = self.dirs_without_id.remove(&name);
        let dir = left.unwrap_or_else(|| self.log_dir().to_owned()).join(&name);
        let id = self.shard().set().create(LogName { dir }, uid, partition, config.clone(), 0);
        self.logs.insert(name.clone(), Model::new(name.clone(), uid, config));
        self.ids.insert(name, id);
    }

    /// Picks a log directory.
    fn log_dir(&mut self) -> &'static Path {
        let at = if self.dir_count > 1 { self.moves.below(self.dir_count as u64) as usize } else { 0 };
        Path::new(DATA[at])
    }

    /// Sometimes begins to move a log, perhaps to its current directory.
    fn relocate(&mut self) -> Result<(), Violation> {
        if self.dir_count == 1 || self.moves.below(12) > 0 {
            return Ok(());
        }
        let names: Vec<&String> = self.logs.iter().filter(|(_, model)| !model.deleting).map(|(name, _)| name).collect();
        let at = self.moves.below(names.len().max(1) as u64) as usize;
        let Some(name) = names.get(at).copied().cloned() else { return Ok(()) };
        let (to, id) = (self.log_dir(), self.ids[&name]);
        let moved = self.shard().set().relocate(id, to);
        moved.map_err(|error| Violation::OutOfService { log: name, reason: error.to_string() })?;
        // Later steps interrupt most moves. Some get the time to finish, or nearly.
        for _ in 0..if self.moves.coin() { self.moves.below(400) } else { 0 } {
            if self.shard().set().future_log(id).is_none() {
                break;
            }
            self.turn()?;
        }
        Ok(())
    }

    fn append(&mut self, batches: u64) -> Result<(), Violation> {
        let Some((name, id)) = self.pick(true) else { return Ok(()) };
        for _ in 0..batches {
            self.summary.ops += 1;
            self.serial += 1;
            let wall = self.shard().io.wall().0;
            let written = self.shard().set().segments(id).last().map_or(0, |&(_, _, bytes)| bytes);
            // If a batch ends near a block boundary, stale bytes could pass for the next batch.
            let fill = (self.rng.below(6) == 0).then(|| 8100 - written % 4096 - self.rng.below(120));
            let base = self.logs[&name].end;
            let batch = batch(&mut self.rng, base, self.epoch, self.serial, wall, fill);
            match batch.append_to(self.shard().set(), id) {
                Ok(()) => self.model(&name).appended(batch),
                Err(AppendError::Busy) => return Ok(()),
                Err(error) => return Err(Violation::OutOfService { log: name, reason: error.to_string() }),
            }
        }
        Ok(())
    }

    #[expect(clippy::expect_used, reason = "a log in service has an id and a model, or neither")]
    fn model(&mut self, name: &str) -> &mut Model {
        self.logs.get_mut(name).expect("the log has a model")
    }

    fn read_random_offset(&mut self) -> Result<(), Violation> {
        let Some((name, id)) = self.pick(true) else { return Ok(()) };
        let offsets = self.shard().set().offsets(id);
        if offsets.start < offsets.end {
            let from = offsets.start + self.rng.below((offsets.end - offsets.start) as u64) as i64;
            let max_bytes = self.rng.below(READ_BYTES_MAX) as usize;
            self.read(&name, id, from, max_bytes)?;
        }
        Ok(())
    }

    /// Reads and compares. Returns the next offset, or `None` if the log start offset has passed `from` meanwhile.
    fn read(&mut self, name: &str, id: LogId, from: i64, max_bytes: usize) -> Result<Option<i64>, Violation> {
        let slot = self.shard().read(id, from, max_bytes);
        let slices = match self.until("a read", &slot)? {
            Err(ReadError::STALE_PLAN) => return Ok(None),
            reply => reply.map_err(|error| self.model(name).read_error(from, &error))?,
        };
        if slices.is_empty() && self.shard().set().offsets(id).start > from {
            return Ok(None);
        }
        self.model(name).check_read(from, &slices).map(Some)
    }

    /// Reads everything that a log holds.
    fn read_all(&mut self, name: &str, id: LogId) -> Result<(), Violation> {
        let mut at = 0;
        loop {
            let offsets = self.shard().set().offsets(id);
            at = offsets.start.max(at);
            if at >= offsets.end {
                return Ok(());
            }
            at = self.read(name, id, at, READ_BYTES_MAX as usize)?.unwrap_or(at);
        }
    }

    fn find_time(&mut self) -> Result<(), Violation> {
        let Some((name, id)) = self.pick(true) else { return Ok(()) };
        let timestamp = self.shard().io.wall().0 - self.rng.below(5_000) as i64;
        let start = self.shard().set().offsets(id).start;
        let task = self.shard().set().lookup_timestamp(id, timestamp);
        let slot = self.shard().io.spawn_for_result(task);
        let hit = match self.until("a search", &slot)? {
            Err(ReadError::STALE_PLAN) => return Ok(()),
            hit => hit.map_err(|error| self.model(&name).read_error(start, &error))?,
        };
        if self.shard().set().offsets(id).start != start {
            return Ok(());
        }
        self.model(&name).check_time(start, timestamp, hit.map(|hit| hit.base_offset))
    }

    fn truncate(&mut self) {
        let Some((name, id)) = self.pick(true) else { return };
        let offsets = self.shard().set().offsets(id);
        if offsets.start < offsets.end {
            let to = offsets.start + self.rng.below((offsets.end - offsets.start) as u64) as i64;
            self.shard().set().truncate_suffix(id, to);
            self.model(&name).truncating_to = Some(to);
        }
    }

    fn advance_start(&mut self) {
        let Some((_, id)) = self.pick(false) else { return };
        let to = self.shard().set().offsets(id).durable - self.rng.below(40) as i64;
        self.shard().set().advance_log_start(id, to);
    }

    fn snapshot(&mut self) {
        let Some((name, id)) = self.pick(true) else { return };
        let upto = self.shard().set().offsets(id).durable;
        if let Some(state) = self.model(&name).snapshot(upto) {
            self.shard().set().write_snapshot(id, upto, state);
        }
    }

    fn delete(&mut self) {
        let Some((name, id)) = self.pick(true) else { return };
        self.shard().set().delete(id);
        self.model(&name).deleting = true;
    }

    fn wait(&mut self, ms: u64) -> Result<(), Violation> {
        let slot = self.shard().timer(ms);
        self.until("a timer", &slot)
    }

    fn stop(&mut self, then_power_fails: bool) -> Result<(), Violation> {
        self.summary.stops += 1;
        self.shard.take().map_or(Ok(()), Shard::stop)?;
        self.logs.values_mut().filter(|model| !model.deleting).for_each(Model::handle_shutdown);
        end_process(&self.world, then_power_fails);
        self.boot(Ended::Cleanly)
    }

    fn crash(&mut self, power_fails: bool) -> Result<(), Violation> {
        self.crash_process(power_fails);
        for _ in 0..self.rng.below(3) {
            let most = 1 + self.rng.below(RECOVERY_TURNS_MAX) as usize;
            if let Some(booted) = Shard::boot(&self.world, (self.limits.clone(), self.policy), self.dir_count, most)? {
                return self.adopt(booted, Ended::Crashed);
            }
            let power_fails = self.rng.coin();
            self.crash_process(power_fails);
        }
        self.boot(Ended::Crashed)
    }

    fn crash_process(&mut self, power_fails: bool) {
        self.summary.crashes += 1;
        end_process(&self.world, power_fails);
        self.shard = None;
    }

    fn boot(&mut self, ended: Ended) -> Result<(), Violation> {
        let booted = Shard::boot_fully(&self.world, (&self.limits, self.policy), self.dir_count)?;
        self.adopt(booted, ended)
    }

    /// Compares all recovered logs with their models, and puts them into service.
    fn adopt(&mut self, (mut shard, found): (Shard, Vec<Found>), ended: Ended) -> Result<(), Violation> {
        self.epoch += 1;
        self.ids.clear();
        for Found { name, recovered, log } in found {
            if log.uid == NO_TOPIC_ID {
                // A crash interrupted the creation of the directory. Without a topic id it is not removed, and a new
                // log of that name reuses it.
                self.dirs_without_id.insert(name, log.name.data_dir().to_owned());
                continue;
            }
            let Some(model) = self.logs.get_mut(&name) else { return Err(Violation::Resurrected { log: name }) };
            if log.uid != model.uid && model.durable == 0 {
                // The crash has undone the deletion of an earlier log with this name, so delete it again, as the broker
                // would.
                model.deleting = true;
                let id = shard.set().add_recovered(log, model.config.clone());
                shard.set().delete(id);
                self.ids.insert(name, id);
                continue;
            }
            let offsets = LogOffsets { start: log.start, durable: log.end, end: log.end };
            let ended = if model.deleting { Ended::Crashed } else { ended };
            model.settle_full_truncation(offsets, &recovered);
            model.check_recovered(offsets, &recovered, ended)?;
            model.settle(offsets);
            model.check_epochs(&log.epochs)?;
            let id = shard.set().add_recovered(log, model.config.clone());
            self.ids.insert(name, id);
        }
        self.shard = Some(shard);
        for (name, model) in std::mem::take(&mut self.logs) {
            if self.ids.contains_key(&name) {
                self.logs.insert(name, model);
            } else if model.durable > 0 && !model.deleting {
                return Err(Violation::LogLost { log: name, durable: model.durable });
            }
        }
        let mut kept = self.ids.clone();
        kept.retain(|name, _| self.logs.get(name).is_some_and(|model| !model.deleting));
        kept.iter().try_for_each(|(name, id)| self.read_all(name, *id))
    }
}
