//! One shard's loop over a simulated world, as the node runs it: scan, recover, adopt, turn, stop.

use super::limits::{SHUTDOWN_MS, TURNS_MAX};
use super::model::Recovered;
use super::violation::Violation;
use crate::cluster::process::{DATA, Slot};
use engine::internal::{Devices, FlushPolicy};
use engine::io::sim::SimWorld;
use engine::log::{
    LogId, LogLimits, LogSet, Read, ReadError, RecoveredLog, ShardDir, ShutdownError, recover, scan_data_dir,
    settle_moves,
};
use engine::mem::Slice;
use engine::shard::Io;
use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;

/// A running shard. Dropping it is an unclean shutdown.
pub(crate) struct Shard {
    pub(crate) io: Io,
    /// `None` once it was stopped.
    set: Option<LogSet>,
}

/// A recovered log that is not yet in service.
pub(crate) struct Found {
    /// The name of its directory.
    pub(crate) name: String,
    pub(crate) recovered: Recovered,
    pub(crate) log: RecoveredLog,
}

impl Shard {
    /// Recovers all logs in the first `dir_count` log directories. `None` if that takes more than `turns` turns.
    pub(crate) fn boot(
        world: &SimWorld,
        (limits, policy): (LogLimits, FlushPolicy),
        dir_count: usize,
        turns: usize,
    ) -> Result<Option<(Shard, Vec<Found>)>, Violation> {
        let io = Io::new(Box::new(world.restart()));
        let Some(opened) = block_on(&io, turns, open(io.clone(), &DATA[..dir_count])) else {
            io.abandon_tasks();
            return Ok(None);
        };
        let (dirs, logs) = opened.map_err(Violation::Boot)?;
        // Every fourth start writes the journal format of older releases.
        let journals_creations = dirs.iter().any(|dir| dir.incarnation % 4 != 3);
        // What the read cache may borrow varies from start to start too.
        let devices = Devices::new(1, policy);
        let cache_choice = dirs.first().map_or(0, |dir| dir.incarnation % 3) as usize;
        devices.cache_budget().set_limit([0, 64 << 20, 128 << 10][cache_choice]);
        if dirs.first().is_some_and(|dir| dir.incarnation % 5 == 4) {
            devices.cache_budget().cache_on_write();
        }
        let set = LogSet::sharing(&devices, io.clone(), limits, 0, dirs);
        set.allow_journaled_creation(journals_creations);
        Ok(Some((Shard { io, set: Some(set) }, logs.into_iter().map(Found::new).collect())))
    }

    /// As [`Shard::boot`], for a start that no crash interrupts.
    pub(crate) fn boot_fully(
        world: &SimWorld,
        (limits, policy): (&LogLimits, FlushPolicy),
        dir_count: usize,
    ) -> Result<(Shard, Vec<Found>), Violation> {
        Shard::boot(world, (limits.clone(), policy), dir_count, TURNS_MAX)?
            .ok_or_else(|| Violation::Stuck("recovery".to_owned()))
    }

    #[expect(clippy::expect_used, reason = "only stop takes the set, and it takes the shard too")]
    pub(crate) fn set(&mut self) -> &mut LogSet {
        self.set.as_mut().expect("a shard that runs has its set")
    }

    /// Runs one turn of the loop. The caller polls the events from the log set.
    pub(crate) fn turn(&mut self) {
        let mut dones = Vec::new();
        self.io.turn(&mut dones);
        dones.into_iter().for_each(|done| self.set().handle(done));
        let (now, wall) = (self.io.now(), self.io.wall());
        self.set().poll(now, wall);
        let deadline = self.set().next_deadline();
        self.io.park(deadline);
    }

    /// Starts a read. Unless it needs the disk, the slot is filled at once.
    pub(crate) fn read(&mut self, id: LogId, from: i64, max_bytes: usize) -> Slot<Result<Vec<Slice>, ReadError>> {
        let slices = match self.set().read(id, from, max_bytes, i64::MAX, true) {
            Read::Bytes(slices) => slices,
            Read::End | Read::OutOfRange => Vec::new(),
            Read::Disk(plan) => {
                let task = self.set().read_disk(plan);
                return self.io.spawn_for_result(task);
            }
        };
        Rc::new(RefCell::new(Some(Ok(slices))))
    }

    pub(crate) fn timer(&self, ms: u64) -> Slot<()> {
        let (io, until) = (self.io.clone(), self.io.now().plus_millis(ms));
        self.io.spawn_for_result(async move { io.sleep_until(until).await })
    }

    /// Stops cleanly.
    pub(crate) fn stop(mut self) -> Result<(), ShutdownError> {
        let deadline = self.io.now().plus_millis(SHUTDOWN_MS);
        self.set.take().map_or(Ok(()), |set| set.shutdown(deadline, |_| {}))
    }
}

impl Drop for Shard {
    fn drop(&mut self) {
        self.io.abandon_tasks();
    }
}

impl Found {
    fn new(mut log: RecoveredLog) -> Found {
        let recovered = Recovered {
            snapshot: log.snapshot.take(),
            producers: log.batches_after_snapshot.iter().map(|batch| batch.header.base_offset).collect(),
            read_only: log.read_only,
            report: log.report.iter().map(|repair| format!("{:?}: {}", repair.action, repair.reason)).collect(),
        };
        let name = log.name.dir.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        Found { name, recovered, log }
    }
}

async fn open(io: Io, log_dirs: &[&str]) -> Result<(Vec<ShardDir>, Vec<RecoveredLog>), String> {
    let mut found = Vec::new();
    for log_dir in log_dirs {
        found.push(scan_data_dir(&io, Path::new(log_dir)).await.map_err(|error| error.to_string())?);
    }
    settle_moves(&io, &mut found).await.map_err(|error| error.to_string())?;
    let (mut dirs, mut logs) = (Vec::new(), Vec::new());
    for dir in found {
        dirs.push(ShardDir { path: dir.path, incarnation: dir.incarnation });
        for log in dir.logs {
            logs.push(recover(&io, log.name, log.hints).await.map_err(|error| error.to_string())?);
        }
    }
    Ok((dirs, logs))
}

/// Ends the shard's process by a power cut or a kill.
pub(crate) fn end_process(world: &SimWorld, power_fails: bool) {
    if power_fails { world.crash() } else { world.kill() }
}

fn block_on<T: 'static>(io: &Io, turns: usize, task: impl Future<Output = T> + 'static) -> Option<T> {
    let result = io.spawn_for_result(task);
    let mut dones = Vec::new();
    for _ in 0..turns.min(TURNS_MAX) {
        io.turn(&mut dones);
        if let Some(value) = result.take() {
            return Some(value);
        }
        io.park(None);
    }
    None
}
