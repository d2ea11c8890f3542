//! Power cuts at every moment. A seeded run appends, truncates, applies retention and recycles segments until the power
//! fails. The recovered log must be a prefix of what was appended that includes every durable record and no truncated
//! one. The run then continues and fails again, because recovery's own leftovers could bring removed records back.

use crate::rig::{DATA, Rig, block_on, has_journal, limits, new_log, recover_all, small, verify, world};
use engine::io::sim::{Rng, SimWorld};
use engine::log::{LogConfig, LogId, LogLimits, ReadError, StorageEvent};

/// What the log must be, as the workload knows it.
#[derive(Default)]
struct Model {
    /// Base, last offset and serial number of each batch.
    batches: Vec<(i64, i64, i64)>,
    durable: i64,
    start: i64,
    /// A truncation that was requested and is not yet reported as complete.
    truncating: Option<i64>,
    serial: i64,
}

impl Model {
    /// An empty log whose batches can be distinguished from this one's.
    fn emptied(&self) -> Model {
        Model { serial: self.serial, ..Model::default() }
    }

    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |&(_, last, _)| last + 1)
    }

    fn truncate(&mut self, end: i64) {
        self.batches.retain(|&(_, last, _)| last < end);
        self.durable = self.durable.min(end);
    }

    /// Applies those of `events` that concern `log`.
    fn apply_events(&mut self, log: LogId, events: &[StorageEvent]) {
        for event in events {
            match *event {
                StorageEvent::Durable { id, upto, .. } if id == log => self.durable = upto,
                StorageEvent::LogStartAdvanced { id, start, .. } if id == log => self.start = start,
                StorageEvent::Truncated { id, end, .. } if id == log => {
                    self.truncating = None;
                    self.truncate(end);
                }
                StorageEvent::NonDurableDropped { id, from, .. } if id == log => self.truncate(from),
                _ => {}
            }
        }
    }

    /// Checks a recovered log, and truncates the model to its end.
    fn check(&mut self, rig: &mut Rig, id: LogId, label: &str) {
        let offsets = rig.set().offsets(id);
        let durable_min = self.truncating.map_or(self.durable, |to| self.durable.min(to - 3));
        assert!(offsets.end >= durable_min, "{label}: durable {durable_min}, recovered {offsets:?} {:?}", rig.reports);
        assert!(offsets.start <= self.start.max(0) + 100_000, "{label}: start");
        let mut seen = Vec::new();
        let mut at = offsets.start;
        while at < offsets.end {
            let slices = match rig.fetch(id, at, 64 << 10) {
                // Retention may delete segments during the read.
                Err(ReadError::STALE_PLAN) => {
                    seen.clear();
                    at = rig.set().offsets(id).start;
                    continue;
                }
                fetched => fetched.unwrap_or_else(|error| panic!("{label}: {error}: {:?}", rig.reports)),
            };
            let found = verify(&slices);
            let Some(&(_, last)) = found.last() else {
                panic!("{label}: nothing at {at} of {offsets:?}: {:?}", rig.reports)
            };
            let serials = slices.iter().flat_map(|slice| records::batch::iter_batches(slice));
            seen.extend(
                serials.map(|view| view.unwrap()).map(|v| (v.base_offset(), v.last_offset(), v.max_timestamp())),
            );
            at = last + 1;
        }
        let from = seen.first().map_or(0, |&(base, _, _)| self.batches.partition_point(|batch| batch.0 < base));
        let known = &self.batches[from..];
        for (seen, known) in seen.iter().zip(known) {
            assert_eq!(seen, known, "{label}: not what was appended there; {offsets:?} {:?}", rig.reports);
        }
        assert!(seen.len() <= known.len(), "{label}: {} batches, {} were appended", seen.len(), known.len());
        assert!(rig.reports.iter().all(|report| !report.contains("ReadOnly")), "{label}: {:?}", rig.reports);
        self.truncating = None;
        self.truncate(offsets.end);
        self.durable = offsets.end;
    }
}

pub(crate) fn hot() -> LogLimits {
    // Every log counts as hot, so that removed segments are recycled.
    LogLimits { spare_rate_min: 0, retention_check_ms: 2, ..limits() }
}

fn config(rng: &mut Rng) -> LogConfig {
    let retention_bytes = if rng.coin() { 60 << 10 } else { -1 };
    LogConfig { segment_bytes: 16 << 10, retention_bytes, ..small() }
}

/// Works on one of the logs in each of `turns` turns.
fn work(rig: &mut Rig, ids: &[LogId], models: &mut [Model], rng: &mut Rng, turns: u64) {
    for _ in 0..turns {
        let n = if ids.len() > 1 { rng.below(ids.len() as u64) as usize } else { 0 };
        act(rig, ids[n], &mut models[n], rng);
        rig.turn();
        let events = std::mem::take(&mut rig.events);
        for (&id, model) in ids.iter().zip(models.iter_mut()) {
            model.apply_events(id, &events);
        }
    }
}

/// What a client does to a log before a turn.
fn act(rig: &mut Rig, id: LogId, model: &mut Model, rng: &mut Rng) {
    for _ in 0..rng.below(4) {
        let most = if rng.below(5) == 0 { 9000 } else { 900 };
        let (records, bytes) = (1 + rng.below(3) as i32, 100 + rng.below(most));
        // Stale bytes could complete a batch header if the log ends on or near a block boundary.
        let position = rig.set().segments(id).last().map_or(0, |last| last.2);
        let bytes = if rng.below(8) == 0 { (8192 - position % 4096 - rng.below(62)).max(100) } else { bytes };
        let base = rig.set().offsets(id).end;
        model.serial += 1;
        if rig.append_at(id, records, bytes as usize, model.serial).is_ok() {
            model.batches.push((base, base + i64::from(records) - 1, model.serial));
        }
    }
    if rng.below(60) == 0 && model.truncating.is_none() && model.end() > 0 {
        let offsets = rig.set().offsets(id);
        let to = offsets.start + rng.below((offsets.end - offsets.start).max(1) as u64) as i64;
        if to < offsets.end {
            model.truncating = Some(to);
            rig.set().truncate_suffix(id, to);
        }
    }
    if rng.below(80) == 0 {
        let to = rig.set().offsets(id).durable - rng.below(40) as i64;
        rig.set().advance_log_start(id, to);
    }
}

/// Works on `logs` logs and ends the process by `end`, four times over. Returns whether a journal was in use.
pub(crate) fn run(seed: u64, turns: u64, logs: usize, limits: &LogLimits, end: fn(&SimWorld)) -> bool {
    let world = world(seed);
    let mut rng = Rng::new(seed ^ turns << 20);
    let config = config(&mut rng);
    let mut models: Vec<Model> = (0..logs).map(|_| Model::default()).collect();
    let mut used_journal = false;
    for round in 0..4 {
        let mut rig = Rig::simulated(&world, &config, limits.clone());
        for (n, model) in models.iter_mut().enumerate() {
            let label = format!("seed {seed}, {turns} turns, round {round}, log {n}");
            match rig.logs.get(&format!("t-{n}")) {
                Some(&id) => model.check(&mut rig, id, &label),
                None => {
                    assert_eq!(model.durable, 0, "{label}: the whole log is gone");
                    *model = model.emptied();
                }
            }
        }
        let ids: Vec<LogId> = (0..logs).map(|n| rig.find_or_create(n as i32, &config)).collect();
        work(&mut rig, &ids, &mut models, &mut rng, turns / (round + 1));
        used_journal |= has_journal(&world);
        end(&world);
    }
    used_journal
}

#[test]
fn a_power_cut_at_any_moment_keeps_durable_records_and_restores_no_removed_ones() {
    power_cuts(0..3);
}

#[test]
#[ignore = "full tier: more seeds"]
fn power_cuts_with_more_seeds() {
    power_cuts(3..12);
}

fn power_cuts(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        for turns in (1..120).step_by(3).chain([200, 400, 700]) {
            run(seed, turns, 1, &hot(), SimWorld::crash);
        }
    }
}

#[test]
fn a_kill_at_any_moment_keeps_durable_records_and_restores_no_removed_ones() {
    for seed in 100..104 {
        for turns in (1..120).step_by(7).chain([300]) {
            run(seed, turns, 1, &hot(), SimWorld::kill);
        }
    }
}

#[test]
fn a_crash_during_recovery_is_recovered_from() {
    for seed in 0..20 {
        let mut rng = Rng::new(seed);
        let config = config(&mut rng);
        let mut model = Model::default();
        let (world, mut rig, id) = new_log(seed, config.clone(), hot());
        work(&mut rig, &[id], std::slice::from_mut(&mut model), &mut rng, 150);
        world.crash();
        drop(rig);
        for turns in (1..60).step_by(4) {
            let io = engine::shard::Io::new(Box::new(world.restart()));
            let _ = block_on(&io, turns, recover_all(io.clone(), DATA.into()));
            world.crash();
            io.abandon_tasks();
        }
        let (mut rig, id) = Rig::simulated(&world, &config, hot()).with_log("t-0");
        model.check(&mut rig, id, &format!("seed {seed}"));
    }
}

/// The killed process has created a segment without flushing its directory, and the next process acknowledges a record
/// in it.
#[test]
fn a_power_cut_after_a_kill_loses_no_segment() {
    for seed in 0..80 {
        let (world, mut rig, id) = new_log(seed, small(), limits());
        rig.append(id, 1, 100).unwrap();
        rig.turns(seed / 2);
        let mut rig = rig.restart_after(SimWorld::kill, &world);
        let Some(&id) = rig.logs.get("t-0") else { continue };
        rig.write(id, 1, 100);
        let acknowledged = rig.read_all(id);
        let mut rig = rig.restart_after(SimWorld::crash, &world);
        assert_eq!(rig.read_all(rig.logs["t-0"]), acknowledged, "seed {seed}");
    }
}
