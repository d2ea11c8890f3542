//! All logs of one shard: one machine, driven by the shard's loop.
//!
//! Calling order, once a turn: [`LogSet::handle`] for each completion of `Owner::Log`, any commands and getters,
//! [`LogSet::pump`], then [`LogSet::poll_event`] until it is empty; park no longer than [`LogSet::next_deadline`].
//! Commands change state at once and never wait; what takes time runs in tasks that hand back one [`Outcome`].

mod append;
mod append_follower;
mod checkpoint;
mod commit;
mod compact;
mod create;
mod delete;
mod dirs;
#[cfg(feature = "embedded")]
mod embedded;
mod failure;
mod file_check;
mod journal;
mod markers;
mod outcome;
mod preallocate;
mod read;
mod readback;
mod relocate;
mod repair;
mod retention;
mod scrub;
mod seal;
mod shutdown;
mod snapshot;
mod start_offsets;
mod truncate;
mod truncate_fully;
mod write;
mod write_back;

pub use compact::{CompactionPace, CompactionTerms};
pub(crate) use journal::LogJournal;
pub(crate) use readback::Readback;
pub(crate) use relocate::Relocation;
pub use relocate::{FutureLog, RelocateError};
pub(crate) use repair::RepairPass;
pub use shutdown::{Shutdown, ShutdownError};
pub(crate) use write_back::LogWriteBack;

use crate::io::{Op, OpCompletion, Owner, Token};
use crate::log::config::{LogConfig, LogId, LogLimits, LogName};
use crate::log::device::Devices;
use crate::log::disk::open_file::{OpenFile, ReadFileCache};
use crate::log::disk::scheduler::{DiskScheduler, InFlight};
use crate::log::event::{LogEvent, LogOffsets};
use crate::log::format::epochs::Epochs;
use crate::log::format::filler::is_filler;
use crate::log::limits::{CREATE_CONCURRENCY, CREATE_CONCURRENCY_MIN, CREATE_FLUSH_CONCURRENCY, READ_CACHE_BYTES_MAX};
use crate::log::maintenance::compact::throttle::Throttle;
use crate::log::maintenance::repair::exchange;
use crate::log::read::index_cache::IndexCache;
use crate::log::read::read_cache::ReadCache;
use crate::log::read::suspects::SuspectSegments;
use crate::log::recovery::RecoveredLog;
use crate::log::state::{Health, Log};
use crate::log::write::policy::CommitPolicy;
use crate::log::write::rate::Rate;
use crate::log::write::stats::CommitStats;
use crate::mem::Gauge;
use crate::shard::{Class, Io};
use crate::time::{Mono, Wall};
use dirs::{DirState, Dirs};
use outcome::Outcome;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// A data folder as this shard uses it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardDir {
    /// The data folder.
    pub path: PathBuf,
    /// Counts the starts of this data folder, from [`scan_data_dir`](super::recovery::scan_data_dir).
    pub incarnation: u64,
}

/// What a set has had its disks do, ever; and what waits for them now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskWork {
    /// Writes to segments.
    pub writes: u64,
    /// Their bytes.
    pub written_bytes: u64,
    /// Flushes of segments that were not part of a write.
    pub flushes: u64,
    /// Blocks written to journals, each with its flush.
    pub journal_blocks: u64,
    /// Their bytes.
    pub journal_bytes: u64,
    /// Any of these that failed.
    pub failures: u64,
    /// Appended and not yet written, in bytes.
    pub unwritten_bytes: u64,
}

/// See the module.
pub struct LogSet {
    io: Io,
    limits: LogLimits,
    shard: u16,
    devices: Devices,
    policy: CommitPolicy,
    dirs: Dirs,
    logs: Vec<Option<Box<Log>>>,
    /// Occupied slots of `logs`. Those of deleted logs stay empty.
    log_count: usize,
    ops: Ops,
    outcomes: Rc<RefCell<VecDeque<Outcome>>>,
    background: Class,
    catch_up: Class,
    /// Cold reads that use a descriptor.
    reading: Class,
    /// The [requests](crate::log::disk::descriptors::Descriptors::requests) for descriptors that it has served.
    descriptor_requests: u64,
    /// Logs that make their folders.
    beginning: Class,
    namings: create::Namings,
    files: Rc<RefCell<ReadFileCache>>,
    indexes: Rc<RefCell<IndexCache>>,
    read_cache: Rc<RefCell<ReadCache>>,
    /// Counts what was read from disk.
    read_held: Gauge,
    /// Logs that may have something to do.
    dirty: VecDeque<LogId>,
    timers: BTreeSet<(Mono, LogId)>,
    events: VecDeque<LogEvent>,
    /// Folders that are being renamed away; a new log of that name waits.
    leaving: delete::Leaving,
    /// Memory of all tails, in bytes.
    held: usize,
    /// Of all logs together.
    rate: Rate,
    /// Logs in the order in which their chunks were made.
    evict: VecDeque<LogId>,
    /// Appended and not yet written, in bytes.
    unwritten: u64,
    /// Bytes of batches that were copied into tails, ever.
    copied: u64,
    /// Bytes of begun blocks that were copied, for the next chunk or for a write of whole blocks, ever.
    edges: u64,
    stats: CommitStats,
    work: DiskWork,
    serial: u64,
    now: Mono,
    wall: Wall,
    retention_at: Mono,
    idle_at: Option<Mono>,
    /// The set ends; tasks look at it too.
    closing: Rc<Cell<bool>>,
    scrub: scrub::Scrub,
    readbacks: readback::Readbacks,
    file_check: file_check::FileCheck,
    relocations: relocate::Pace,
    compacting: compact::Compacting,
    starts: start_offsets::Starts,
    suspects: SuspectSegments,
    repair_events: exchange::Events,
    /// Logs that refuse appends because the system is short of something.
    short: BTreeSet<LogId>,
    /// The markers that startup found without their logs, by topic id and partition.
    orphaned_markers: Vec<(([u8; 16], i32), PathBuf)>,
    /// The offsets below an adopted log's start of which no checkpoint says whether the log had them.
    unpromised: Vec<(LogId, std::ops::Range<i64>)>,
}

/// What an op of the writer was for.
#[derive(Debug)]
enum LogOp {
    Write { id: LogId, base: i64, range: std::ops::Range<u64> },
    Sync { id: LogId, base: i64, upto: u64 },
    Reserve { id: LogId, base: i64, upto: u64 },
    Journal { dir: usize, sequence: u64, _file: Rc<OpenFile> },
}

/// Pending ops by token payload.
#[derive(Default)]
struct Ops {
    slots: Vec<Option<(LogOp, Option<InFlight>)>>,
    free: Vec<usize>,
}

impl Ops {
    fn begin(&mut self, op: LogOp, in_flight: Option<InFlight>) -> Token {
        let at = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[at] = Some((op, in_flight));
        Token::new(Owner::Log, at as u64)
    }

    fn end(&mut self, token: Token) -> (LogOp, Option<InFlight>) {
        let at = token.payload() as usize;
        let Some(op) = self.slots.get_mut(at).and_then(Option::take) else {
            panic!("op {at} of the log set completed twice")
        };
        self.free.push(at);
        op
    }

    fn pending(&self) -> usize {
        self.slots.len() - self.free.len()
    }
}

impl LogSet {
    /// An empty set for logs in `dirs`, which exist. `shard` names this shard's private files.
    pub fn new(io: Io, limits: LogLimits, shard: u16, dirs: Vec<ShardDir>) -> LogSet {
        LogSet::sharing(&Devices::private(shard), io, limits, shard, dirs)
    }

    /// As [`LogSet::new`], for one of several shards. All must have the same `limits`.
    pub fn sharing(devices: &Devices, io: Io, limits: LogLimits, shard: u16, dirs: Vec<ShardDir>) -> LogSet {
        let background = Class::new(&io, limits.background_ops);
        let catch_up = Class::new(&io, limits.catch_up_ops);
        let reading = Class::new(&io, limits.read_files_max.max(1));
        devices.descriptors().join(io.with_driver(|driver| driver.waker()));
        let begin_at_once = (CREATE_CONCURRENCY / devices.shards()).max(CREATE_CONCURRENCY_MIN);
        let beginning = Class::new(&io, begin_at_once);
        let namings = create::Namings::new((CREATE_FLUSH_CONCURRENCY / devices.shards()).max(1), begin_at_once);
        let files = Rc::new(RefCell::new(ReadFileCache::new(limits.read_files_max)));
        let read_cache = ReadCache::new((limits.tail_cache_bytes / 4).min(READ_CACHE_BYTES_MAX), limits.idle_ms / 2);
        let (now, wall) = (io.now(), io.wall());
        let closing = Rc::new(Cell::new(false));
        let scrub = scrub::Scrub::new(&io, &limits, background.clone(), devices.scrubbing(), Rc::clone(&closing));
        let relocations = relocate::Pace::new(&io, limits.relocate_bytes_per_s, devices.moving());
        let compacting = compact::Compacting::new(now, &limits);
        let join = |ShardDir { path, incarnation }| {
            let device = devices.join(&path, &limits, io.with_driver(|driver| driver.waker()));
            DirState::new(&io, path, incarnation, device)
        };
        let dirs = Dirs::new(dirs.into_iter().map(join).collect());
        LogSet {
            retention_at: now.plus_millis(limits.retention_check_ms),
            file_check: file_check::FileCheck::new(&io),
            io,
            limits,
            shard,
            devices: devices.clone(),
            policy: devices.policy(),
            dirs,
            logs: Vec::new(),
            log_count: 0,
            ops: Ops::default(),
            outcomes: Rc::default(),
            background,
            catch_up,
            reading,
            descriptor_requests: devices.descriptors().requests(),
            beginning,
            namings,
            files,
            indexes: Rc::default(),
            read_cache: Rc::new(RefCell::new(read_cache)),
            read_held: Gauge::default(),
            dirty: VecDeque::new(),
            timers: BTreeSet::new(),
            events: VecDeque::new(),
            leaving: delete::Leaving::default(),
            held: 0,
            rate: Rate::default(),
            evict: VecDeque::new(),
            unwritten: 0,
            copied: 0,
            edges: 0,
            stats: CommitStats::default(),
            work: DiskWork::default(),
            serial: 0,
            now,
            wall,
            idle_at: None,
            closing,
            scrub,
            readbacks: readback::Readbacks::default(),
            relocations,
            compacting,
            starts: start_offsets::Starts::default(),
            suspects: SuspectSegments::default(),
            repair_events: Rc::default(),
            short: BTreeSet::new(),
            orphaned_markers: Vec::new(),
            unpromised: Vec::new(),
        }
    }

    /// Makes an empty log in memory; folder and file appear with the first write. `uid` is the topic's id. The data
    /// folder must be one of the set's.
    pub fn create(
        &mut self,
        name: LogName,
        uid: [u8; 16],
        partition: i32,
        config: LogConfig,
        start_offset: i64,
    ) -> LogId {
        let mut log = Log::new(name, uid, partition, self.limits.bound(config), start_offset);
        log.jitter_ms = self.jitter(&log.config);
        self.add(log)
    }

    /// Takes a recovered log into service.
    pub fn adopt(&mut self, recovered: RecoveredLog, config: LogConfig) -> LogId {
        let unverified_start = recovered.unverified_start;
        let mut log = recovered.into_log(self.limits.bound(config));
        log.jitter_ms = self.jitter(&log.config);
        let unpromised = unverified_start.map(|from| from..log.start).filter(|offsets| !offsets.is_empty());
        let id = self.add(log);
        self.unpromised.extend(unpromised.map(|offsets| (id, offsets)));
        self.note_checkpoint(id);
        id
    }

    fn add(&mut self, mut log: Log) -> LogId {
        (log.dir, log.last_used) = (self.dirs.index_of(log.name.data_dir()), self.now);
        self.log_count += 1;
        self.logs.push(Some(Box::new(log)));
        LogId(u32::try_from(self.logs.len() - 1).unwrap_or_else(|_| unreachable!("memory ends before 2^32 logs")))
    }

    fn jitter(&self, config: &LogConfig) -> i64 {
        let bound = config.segment_jitter_ms.min(config.segment_ms).max(0) as u64;
        if bound == 0 { 0 } else { (self.io.random() % bound) as i64 }
    }

    /// Changes settings from now on.
    pub fn set_config(&mut self, id: LogId, config: LogConfig) {
        let config = self.limits.bound(config);
        let jitter = self.jitter(&config);
        let Some(log) = self.log_mut(id) else { return };
        log.config = config;
        log.jitter_ms = jitter;
        self.mark_dirty(id);
    }

    /// Where the log stands; zeros for a deleted one.
    pub fn offsets(&self, id: LogId) -> LogOffsets {
        self.log(id).map_or_else(LogOffsets::default, |log| LogOffsets {
            start: log.start,
            durable: log.durable,
            end: log.end,
        })
    }

    /// The data folder that the log lies in.
    pub fn data_dir(&self, id: LogId) -> Option<&Path> {
        self.log(id).map(|log| log.name.data_dir())
    }

    /// Bytes of batches in all segments.
    pub fn size_bytes(&self, id: LogId) -> u64 {
        self.log(id).map_or(0, Log::size_bytes)
    }

    /// Base offset, exclusive end and bytes of each segment, oldest first.
    pub fn segments(&self, id: LogId) -> Vec<(i64, i64, u64)> {
        let segments = self.log(id).into_iter().flat_map(|log| &log.segments);
        segments.map(|segment| (segment.base, segment.end, segment.bytes)).collect()
    }

    /// Base offset and largest timestamp (milliseconds, -1 without one) of each segment, oldest first.
    pub fn segment_times(&self, id: LogId) -> Vec<(i64, i64)> {
        let segments = self.log(id).into_iter().flat_map(|log| &log.segments);
        segments.map(|segment| (segment.base, segment.max_timestamp)).collect()
    }

    /// The largest timestamp in the log, in milliseconds, and an offset that has it (the batch's last offset, if its
    /// records were not decoded). `None` when no batch has a timestamp. A segment that only fills a gap does not count.
    pub fn max_timestamp(&self, id: LogId) -> Option<(i64, i64)> {
        let segments = self.log(id)?.segments.iter().filter(|it| !is_filler(&(it.base..it.end), it.bytes));
        let newest = segments.rev().max_by_key(|segment| segment.max_timestamp)?;
        (newest.max_timestamp >= 0).then_some((newest.max_timestamp, newest.offset_of_max_timestamp))
    }

    /// Whether the log takes no appends for the rest of this run.
    pub fn is_fenced(&self, id: LogId) -> bool {
        self.log(id).is_some_and(|log| matches!(log.health, super::state::Health::Fenced))
    }

    /// Which leader epoch began where.
    pub fn epochs(&self, id: LogId) -> Option<&Epochs> {
        self.log(id).map(|log| &log.epochs)
    }

    /// The largest known epoch not above `epoch` and the first offset past it (OffsetForLeaderEpoch).
    pub fn end_offset_for_epoch(&self, id: LogId, epoch: i32) -> Option<(i32, i64)> {
        let log = self.log(id)?;
        log.epochs.end_offset_for(epoch, log.end)
    }

    /// Counts of all its logs.
    pub fn disk_work(&self) -> DiskWork {
        DiskWork { unwritten_bytes: self.unwritten, ..self.work }
    }

    /// What the commit policy has decided for its logs.
    pub fn commit_stats(&self) -> CommitStats {
        self.stats
    }

    /// Bytes of tail memory of all logs.
    pub fn tail_cache_bytes(&self) -> usize {
        self.held
    }

    /// The next thing that happened, in order.
    pub fn poll_event(&mut self) -> Option<LogEvent> {
        self.events.pop_front()
    }

    /// When [`LogSet::pump`] wants to be called at the latest.
    pub fn next_deadline(&self) -> Option<Mono> {
        if !self.dirty.is_empty() || !self.outcomes.borrow().is_empty() {
            return Some(self.now);
        }
        let logs = self.log_count > 0;
        let scrub = self.scrub.deadline(self.now).filter(|_| logs && !self.closing.get());
        let compacting = self.compacting.deadline().filter(|_| logs && !self.closing.get());
        let files = self.file_check.deadline().filter(|_| logs && !self.closing.get());
        let logs = logs.then_some(self.retention_at);
        let timer = self.timers.first().map(|&(at, _)| at);
        let dirs = self.dirs.iter().filter_map(|dir| dir.deadline(self.now)).min();
        let reads = self.read_cache.borrow().deadline();
        [logs, reads, scrub, compacting, files, timer, dirs, self.idle_at].into_iter().flatten().min()
    }

    fn log(&self, id: LogId) -> Option<&Log> {
        self.logs.get(id.0 as usize)?.as_deref().filter(|log| !matches!(log.health, Health::Deleting { .. }))
    }

    fn log_mut(&mut self, id: LogId) -> Option<&mut Log> {
        self.logs.get_mut(id.0 as usize)?.as_deref_mut().filter(|log| !matches!(log.health, Health::Deleting { .. }))
    }

    /// The log even while it is being deleted.
    fn any_log_mut(&mut self, id: LogId) -> Option<&mut Log> {
        self.logs.get_mut(id.0 as usize)?.as_deref_mut()
    }

    fn mark_dirty(&mut self, id: LogId) {
        if let Some(log) = self.logs.get_mut(id.0 as usize).and_then(Option::as_deref_mut)
            && !std::mem::replace(&mut log.is_dirty, true)
        {
            self.dirty.push_back(id);
        }
    }

    /// As [`LogSet::mark_dirty`], for a log that the caller holds.
    fn mark_dirty_held(&mut self, id: LogId, log: &mut Log) {
        if !std::mem::replace(&mut log.is_dirty, true) {
            self.dirty.push_back(id);
        }
    }

    /// The scheduler of a log directory.
    fn scheduler(&self, data: &Path) -> DiskScheduler {
        self.dirs.find(data).map(|dir| dir.device.scheduler().clone()).unwrap_or_default()
    }

    fn scheduler_of(&self, id: LogId) -> DiskScheduler {
        self.log(id).map(|log| self.dirs[log.dir].device.scheduler().clone()).unwrap_or_default()
    }

    /// Paces a compaction or a repair of the log.
    fn throttle(&self, id: LogId, bytes_per_s: Rc<Cell<u64>>, stop: Rc<Cell<bool>>) -> Throttle {
        let (class, closing) = (self.background.clone(), Rc::clone(&self.closing));
        Throttle::new(&self.io, class, self.scheduler_of(id), bytes_per_s, closing, stop)
    }

    /// Drops the log's cached descriptors and indexes.
    fn forget_cached(&self, id: LogId) {
        self.files.borrow_mut().forget_log(id);
        self.indexes.borrow_mut().forget_log(id);
    }

    fn submit(&mut self, what: LogOp, in_flight: Option<InFlight>, op: Op) {
        let token = self.ops.begin(what, in_flight);
        self.io.submit(token, op);
    }

    /// Starts a task on the files of `id`, which hands back one outcome.
    fn start(&mut self, id: LogId, task: impl Future<Output = outcome::Result> + 'static) {
        if let Some(log) = self.any_log_mut(id) {
            log.tasks += 1;
        }
        self.spawn(id, task);
    }

    /// As [`LogSet::start`], for a log that the caller holds.
    fn start_on(&self, id: LogId, log: &mut Log, task: impl Future<Output = outcome::Result> + 'static) {
        log.tasks += 1;
        self.spawn(id, task);
    }

    /// Starts a task that belongs to a log directory, and to none of its logs.
    fn start_on_dir(&mut self, dir: usize, task: impl Future<Output = outcome::Result> + 'static) {
        self.dirs[dir].tasks += 1;
        self.spawn(LogId(u32::MAX), task);
    }

    /// Runs a task that hands back one outcome, without counting it among the log's tasks.
    fn spawn(&self, id: LogId, task: impl Future<Output = outcome::Result> + 'static) {
        let outcomes = Rc::clone(&self.outcomes);
        self.io.spawn(async move {
            let result = task.await;
            outcomes.borrow_mut().push_back(Outcome { id, result });
        });
    }

    /// A number that no other private file of this run has.
    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Takes a completion of `Owner::Log`.
    pub fn handle(&mut self, done: OpCompletion) {
        let (what, in_flight) = self.ops.end(done.token);
        let bytes = done.result.as_ref().map_or(0, |bytes| *bytes as usize);
        let latency = in_flight.map(|in_flight| in_flight.end(self.io.now(), bytes));
        latency.into_iter().for_each(|latency| self.stats.latency.record(latency));
        if let (LogOp::Write { id, .. }, Some(latency)) = (&what, latency) {
            self.commit_ended(*id, || latency);
        }
        match (&what, &done.result) {
            (LogOp::Reserve { .. }, _) => {}
            (_, Err(_)) => self.work.failures += 1,
            (LogOp::Write { .. }, _) => self.work.writes += 1,
            (LogOp::Sync { .. }, _) => self.work.flushes += 1,
            (LogOp::Journal { .. }, Ok(bytes)) => {
                self.work.journal_blocks += 1;
                self.work.journal_bytes += u64::from(*bytes);
            }
        }
        let id = match what {
            LogOp::Write { id, base, range } => {
                self.write_done(id, base, &range, done.result);
                id
            }
            LogOp::Sync { id, base, upto } => {
                self.sync_done(id, base, upto, done.result);
                id
            }
            LogOp::Reserve { id, base, upto } => {
                self.reserve_done(id, base, upto, done.result);
                id
            }
            LogOp::Journal { dir, sequence, .. } => {
                return self.block_done(dir, sequence, done.result.map(|_| latency.unwrap_or_default()));
            }
        };
        self.mark_dirty(id);
    }

    /// Does everything that is due: submits writes and flushes, rolls, seals, retains, checkpoints.
    pub fn pump(&mut self, now: Mono, wall: Wall) {
        self.now = now;
        self.wall = wall;
        self.take_outcomes();
        self.serve_descriptor_requests();
        for dir in 0..self.dirs.len() {
            self.take_notification(dir);
            self.pump_write_backs(dir);
        }
        while let Some(&(at, id)) = self.timers.first()
            && at <= now
        {
            self.timers.pop_first();
            self.mark_dirty(id);
        }
        if self.retention_at <= now {
            self.retention_at = now.plus_millis(self.limits.retention_check_ms);
            self.check_retention();
        }
        (0..self.dirs.len()).for_each(|dir| self.admit_to_journal(dir));
        for _ in 0..self.dirty.len() {
            if let Some(id) = self.dirty.pop_front() {
                self.drive(id);
            }
        }
        self.pump_namings();
        for dir in 0..self.dirs.len() {
            self.pump_journal(dir);
            self.pump_release(dir);
        }
        if self.read_cache.borrow_mut().expire(now) {
            self.idle_at.get_or_insert(now.plus_millis(self.limits.idle_ms));
        }
        self.give_back_idle();
        self.scrub();
        self.check_files();
        self.look_for_compaction();
        self.write_checkpoints();
    }

    /// Applies what has changed for this shard on the device of a log directory.
    fn take_notification(&mut self, index: usize) {
        let DirState { device, journal, write_backs, .. } = &mut self.dirs[index];
        if !device.take_notification() {
            return;
        }
        (journal.is_changed, write_backs.is_changed) = (true, true);
        let (status, must_release, is_releasing) = device.with(|state, me| {
            state.journal.collect(me, &mut journal.completions);
            (state.journal.status_for(me), state.release.begin(me), state.release.is_in_progress())
        });

        // The receipts come first: the new status may ask for a flush of what they pin.
        self.apply_receipts(index);
        self.set_journal_status(index, status);
        if must_release {
            self.begin_release(index);
        } else if !is_releasing {
            self.resume_after_release(index);
        }
    }
}
