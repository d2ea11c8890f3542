//! The harness of the log tests: a shard's event loop on any driver, batches whose contents follow from their offset
//! and timestamp, and helpers that read everything back from memory or disk.

use engine::internal::{AppendError, Devices};
use engine::io::glommio::GlommioDriver;
use engine::io::sim::SimWorld;
use engine::io::tokio_uring::TokioUringDriver;
use engine::io::uring::UringDriver;
use engine::io::{Driver, OpCompletion, Owner};
use engine::log::{
    Append, AppendInfo, CompactionTerms, LogConfig, LogId, LogLimits, LogName, LogSet, Read, ReadError, RecoveredLog,
    ShardDir, StorageEvent, recover, scan_data_dir,
};
use engine::mem::Slice;
use engine::shard::Io;
use records::batch::layout::HEADER_LEN;
use records::batch::{AbortedTransaction, BatchHeader, BatchView, iter_batches, seal};
use std::collections::BTreeMap;
use std::future::Future;
use std::path::{Path, PathBuf};

/// The log directory in a simulated world.
pub(crate) const DATA: &str = "/data";
pub(crate) const UID: [u8; 16] = *b"topic-id-16bytes";

/// The turns after which a wait times out, far more than any test needs.
const TURNS_MAX: usize = 200_000;

/// A snapshot, and the base offsets of the batches after it.
pub(crate) type Recovered = (Option<(i64, Vec<u8>)>, Vec<i64>);

pub(crate) struct Rig {
    pub(crate) io: Io,
    pub(crate) set: Option<LogSet>,
    pub(crate) events: Vec<StorageEvent>,
    pub(crate) data: PathBuf,
    /// The logs that were recovered at startup, by directory name.
    pub(crate) logs: BTreeMap<String, LogId>,
    /// Whether the test has corrupted a file. If not, the scrubber must find nothing.
    pub(crate) tolerates_damage: bool,
    /// Recovery's reports on each log.
    pub(crate) reports: Vec<String>,
    /// Topic ids, by directory name.
    pub(crate) uids: BTreeMap<String, [u8; 16]>,
    /// Last offsets of batches that compaction leaves even without records.
    pub(crate) last_batches: Vec<i64>,
    /// The last offsets of the batches of aborted transactions.
    pub(crate) aborted: Vec<AbortedTransaction>,
    /// The snapshot and later batches that recovery returned, by directory name.
    pub(crate) recovered: BTreeMap<String, Recovered>,
    /// What it was booted with, for a restart.
    settings: (LogConfig, LogLimits),
}

/// Settings that make everything happen with little data.
pub(crate) fn small() -> LogConfig {
    LogConfig { segment_bytes: 64 << 10, file_delete_delay_ms: 100, retention_ms: -1, ..LogConfig::default() }
}

pub(crate) fn limits() -> LogLimits {
    LogLimits {
        retention_check_ms: 50,
        checkpoint_ms: 5,
        idle_ms: 50,
        spares_max: 0,
        scrub_interval_ms: 20,
        scrub_bytes_per_s: 64 << 20,
        ..LogLimits::default()
    }
}

/// Without the scrub, which would take faults that are meant for others.
pub(crate) fn unscrubbed() -> LogLimits {
    LogLimits { scrub_interval_ms: 0, ..limits() }
}

/// A simulated disk with an empty log directory.
pub(crate) fn world(seed: u64) -> SimWorld {
    let world = SimWorld::new(seed);
    world.write_file("/data/.keep", b"").unwrap();
    world
}

/// A process on a new simulated disk, with the empty log `t-0`.
pub(crate) fn new_log(seed: u64, config: LogConfig, limits: LogLimits) -> (SimWorld, Rig, LogId) {
    let world = world(seed);
    let mut rig = Rig::simulated(&world, &config, limits);
    let id = rig.create("t-0", config);
    (world, rig, id)
}

pub(crate) fn has_journal(world: &SimWorld) -> bool {
    world.fs_list().iter().any(|(path, _)| path.ends_with("journal-0.rjnl"))
}

/// Writes the `partition.metadata` of `t-0`, as Kafka does.
pub(crate) fn write_topic_id(world: &SimWorld, uid: [u8; 16]) {
    let text = format!("version: 0\ntopic_id: {}\n", engine::log::base64_url(&uid));
    world.write_file("/data/t-0/partition.metadata", text.as_bytes()).unwrap();
}

impl Rig {
    /// Boots a new process in a simulated world.
    pub(crate) fn simulated(world: &SimWorld, config: &LogConfig, limits: LogLimits) -> Rig {
        Rig::boot(Box::new(world.restart()), Path::new(DATA), config, limits)
    }

    /// Boots on `data` as the node does: scan, recover, adopt.
    pub(crate) fn boot(driver: Box<dyn Driver>, data: &Path, config: &LogConfig, limits: LogLimits) -> Rig {
        Rig::try_boot(driver, data, config, limits).unwrap_or_else(|error| panic!("{error}"))
    }

    pub(crate) fn try_boot(
        driver: Box<dyn Driver>,
        data: &Path,
        config: &LogConfig,
        limits: LogLimits,
    ) -> Result<Rig, String> {
        Rig::try_boot_beside(&[], driver, data, config, limits)
    }

    /// The set also has the `empty` log directories.
    pub(crate) fn try_boot_beside(
        empty: &[&str],
        driver: Box<dyn Driver>,
        data: &Path,
        config: &LogConfig,
        limits: LogLimits,
    ) -> Result<Rig, String> {
        let io = Io::new(driver);
        let (incarnation, logs) = block_on(&io, TURNS_MAX, recover_all(io.clone(), data.to_owned()))?;
        let mut dirs = vec![ShardDir { path: data.to_owned(), incarnation }];
        dirs.extend(empty.iter().map(|path| ShardDir { path: path.into(), incarnation: 1 }));
        let mut rig = Rig::empty(io.clone(), LogSet::new(io, limits.clone(), 0, dirs), data, config, limits);

        // A crash has left this directory without a topic id. The node creates such a log again.
        let is_in_use = |log: &RecoveredLog| log.uid != [0; 16] || !log.segments().is_empty();
        logs.into_iter().filter(is_in_use).for_each(|log| rig.adopt(log, config));
        Ok(rig)
    }

    /// The `count` shards of a process in an empty simulated world.
    pub(crate) fn sharing(
        world: &SimWorld,
        devices: &Devices,
        count: usize,
        config: &LogConfig,
        limits: &LogLimits,
    ) -> Vec<Rig> {
        let shard = |number| Rig::shard_of(devices, number, Box::new(world.driver()), config, limits);
        (0..count as u16).map(shard).collect()
    }

    /// One such shard.
    pub(crate) fn shard_of(
        devices: &Devices,
        number: u16,
        driver: Box<dyn Driver>,
        config: &LogConfig,
        limits: &LogLimits,
    ) -> Rig {
        let (io, dirs) = (Io::new(driver), vec![ShardDir { path: DATA.into(), incarnation: 1 }]);
        let set = LogSet::sharing(devices, io.clone(), limits.clone(), number, dirs);
        Rig::empty(io, set, Path::new(DATA), config, limits.clone())
    }

    fn empty(io: Io, set: LogSet, data: &Path, config: &LogConfig, limits: LogLimits) -> Rig {
        set.allow_journaled_creation(true);
        Rig {
            io,
            set: Some(set),
            events: Vec::new(),
            data: data.to_owned(),
            logs: BTreeMap::new(),
            tolerates_damage: false,
            reports: Vec::new(),
            uids: BTreeMap::new(),
            last_batches: Vec::new(),
            aborted: Vec::new(),
            recovered: BTreeMap::new(),
            settings: (config.clone(), limits),
        }
    }

    /// Ends the process by `end`, a crash or a kill, and boots another with the same settings.
    pub(crate) fn restart_after(self, end: fn(&SimWorld), world: &SimWorld) -> Rig {
        let (config, limits) = self.settings.clone();
        end(world);
        drop(self);
        Rig::simulated(world, &config, limits)
    }

    fn adopt(&mut self, mut log: RecoveredLog, config: &LogConfig) {
        let dir_name = log.name.dir.file_name().unwrap().to_string_lossy().into_owned();
        self.reports.extend(log.report.iter().map(|repair| format!("{:?} {}", repair.action, repair.reason)));
        self.uids.insert(dir_name.clone(), log.uid);
        let later_batches = log.batches_after_snapshot.iter().map(|batch| batch.header.base_offset).collect();
        self.recovered.insert(dir_name.clone(), (log.snapshot.take(), later_batches));
        let id = self.set().add_recovered(log, config.clone());
        self.logs.insert(dir_name, id);
    }

    /// The rig together with the id of a log that it recovered.
    pub(crate) fn with_log(self, dir_name: &str) -> (Rig, LogId) {
        let id = self.logs[dir_name];
        (self, id)
    }

    pub(crate) fn set(&mut self) -> &mut LogSet {
        self.set.as_mut().unwrap()
    }

    pub(crate) fn create(&mut self, dir_name: &str, config: LogConfig) -> LogId {
        self.create_partition(dir_name, 0, config)
    }

    pub(crate) fn create_partition(&mut self, dir_name: &str, partition: i32, config: LogConfig) -> LogId {
        let name = LogName { dir: self.data.join(dir_name) };
        self.set().create(name, UID, partition, config, 0)
    }

    /// The log `t-{partition}` that was recovered, or else a new one.
    pub(crate) fn find_or_create(&mut self, partition: i32, config: &LogConfig) -> LogId {
        let dir_name = format!("t-{partition}");
        self.logs.get(&dir_name).copied().unwrap_or_else(|| self.create_partition(&dir_name, partition, config.clone()))
    }

    /// One turn of the loop.
    pub(crate) fn turn(&mut self) {
        let mut dones: Vec<OpCompletion> = Vec::new();
        self.io.turn(&mut dones);
        for done in dones {
            assert_eq!(done.token.owner(), Owner::Log);
            self.set().handle(done);
        }
        let (now, wall) = (self.io.now(), self.io.wall());
        self.set().poll(now, wall);
        while let Some(event) = self.set().poll_storage_event() {
            let is_damage = matches!(event, StorageEvent::CorruptionFound { .. });
            assert!(self.tolerates_damage || !is_damage, "the test corrupted nothing: {event:?}");
            if let StorageEvent::CompactionDue { id } = event {
                let terms = CompactionTerms {
                    upto: i64::MAX,
                    last_batches: self.last_batches.clone(),
                    aborted: self.aborted.clone(),
                };
                self.set().compact(id, terms);
            }
            self.events.push(event);
        }
        let deadline = self.set().next_deadline();
        self.io.park(deadline);
    }

    pub(crate) fn turns(&mut self, count: u64) {
        (0..count).for_each(|_| self.turn());
    }

    /// Turns until `ready`.
    pub(crate) fn until(&mut self, what: &str, mut ready: impl FnMut(&mut Rig) -> bool) {
        for _ in 0..TURNS_MAX {
            if ready(self) {
                return;
            }
            self.turn();
        }
        panic!("timed out waiting for {what}; events {:?}", self.events);
    }

    pub(crate) fn until_durable(&mut self, id: LogId) {
        self.until("durable", |rig| {
            let offsets = rig.set().offsets(id);
            offsets.durable == offsets.end
        });
    }

    pub(crate) fn until_event(&mut self, what: &str, wanted: impl Fn(&StorageEvent) -> bool) {
        self.until(what, |rig| rig.events.iter().any(&wanted));
    }

    /// Whether a truncation has completed.
    pub(crate) fn has_truncated(&self) -> bool {
        self.events.iter().any(|event| matches!(event, StorageEvent::Truncated { .. }))
    }

    pub(crate) fn until_truncated(&mut self) {
        self.until("the truncation", |rig| rig.has_truncated());
    }

    /// Lets `ms` of the shard's time pass.
    pub(crate) fn pass(&mut self, ms: u64) {
        let end = self.io.now().plus_millis(ms);
        let timer = self.io.clone();
        self.io.spawn(async move { timer.sleep_until(end).await });
        self.until("time", |rig| rig.io.now() >= end);
        self.turn();
    }

    /// Lets `ms` pass, then waits for the background work that began meanwhile, which a real disk can delay without
    /// bound.
    pub(crate) fn pass_and_finish(&mut self, ms: u64) {
        self.pass(ms);
        self.until("background tasks", |rig| rig.io.tasks_running() == 0);
    }

    /// Appends the batch that belongs at the log's end: `records` records, about `bytes` bytes.
    pub(crate) fn append(&mut self, id: LogId, records: i32, bytes: usize) -> Result<AppendInfo, AppendError> {
        self.append_at(id, records, bytes, 1000)
    }

    pub(crate) fn append_at(
        &mut self,
        id: LogId,
        records: i32,
        bytes: usize,
        timestamp: i64,
    ) -> Result<AppendInfo, AppendError> {
        let base = self.set().offsets(id).end;
        self.append_batch(id, &batch(base, records, bytes, timestamp), 7)
    }

    /// Appends `bytes` at the log's end, with the record count and the timestamp that its header claims.
    pub(crate) fn append_batch(
        &mut self,
        id: LogId,
        bytes: &[u8],
        leader_epoch: i32,
    ) -> Result<AppendInfo, AppendError> {
        let (view, _) = BatchView::parse(bytes).unwrap();
        let base_offset = self.set().offsets(id).end;
        let last_offset = base_offset + (view.last_offset() - view.base_offset());
        let (max_timestamp, offset_of_max_timestamp) = (view.max_timestamp(), last_offset);
        let append = Append { bytes, base_offset, last_offset, leader_epoch, max_timestamp, offset_of_max_timestamp };
        self.set().append_as_leader(id, append)
    }

    /// Appends `batches` batches within one turn.
    pub(crate) fn append_many(&mut self, id: LogId, batches: usize, records: i32, bytes: usize) {
        (0..batches).for_each(|_| _ = self.append(id, records, bytes).unwrap());
    }

    /// Appends one batch and waits until it is durable.
    pub(crate) fn write(&mut self, id: LogId, records: i32, bytes: usize) {
        self.write_many(id, 1, records, bytes);
    }

    /// Appends `batches` batches within one turn and waits until they are durable.
    pub(crate) fn write_many(&mut self, id: LogId, batches: usize, records: i32, bytes: usize) {
        self.append_many(id, batches, records, bytes);
        self.until_durable(id);
    }

    /// Runs a task to its end, turning the whole loop.
    pub(crate) fn run<T: 'static>(&mut self, task: impl Future<Output = T> + 'static) -> T {
        let slot = self.io.spawn_for_result(task);
        self.until("a task", |_| slot.borrow().is_some());
        slot.take().unwrap()
    }

    /// Batches from `from` on, from memory or disk as they come.
    pub(crate) fn fetch(&mut self, id: LogId, from: i64, max_bytes: usize) -> Result<Vec<Slice>, ReadError> {
        match self.set().read(id, from, max_bytes, i64::MAX, true) {
            Read::Bytes(slices) => Ok(slices),
            Read::Disk(plan) => {
                let task = self.set().read_disk(plan);
                self.run(task)
            }
            Read::End => Ok(Vec::new()),
            Read::OutOfRange => panic!("offset {from} is out of range"),
        }
    }

    /// Every batch from the log's start, each verified; returns base and last offsets.
    pub(crate) fn read_all(&mut self, id: LogId) -> Vec<(i64, i64)> {
        let offsets = self.set().offsets(id);
        let mut at = offsets.start;
        let mut seen = Vec::new();
        while at < offsets.end {
            let slices = self.fetch(id, at, 32 << 10).unwrap_or_else(|error| panic!("reading {at}: {error}"));
            let found = verify(&slices);
            let Some(&(_, last)) = found.last() else { break };
            seen.extend(found);
            at = last + 1;
        }
        seen
    }

    /// What `map_batch` returns for each batch from the log's start to its end.
    pub(crate) fn map_batches<T>(&mut self, id: LogId, map_batch: impl Fn(&BatchView<'_>) -> T) -> Vec<T> {
        let (mut at, mut seen) = (self.set().offsets(id).start, Vec::new());
        while at < self.set().offsets(id).end {
            let slices = self.fetch(id, at, 1 << 20).unwrap_or_else(|error| panic!("reading {at}: {error}"));
            assert!(!slices.is_empty(), "nothing at {at}");
            for view in slices.iter().flat_map(|slice| iter_batches(slice)).map(Result::unwrap) {
                seen.push(map_batch(&view));
                at = view.next_offset();
            }
        }
        seen
    }

    /// Checks that the log's batches follow each other without a hole up to its end, and are what was appended.
    pub(crate) fn check_whole(&mut self, id: LogId) {
        let offsets = self.set().offsets(id);
        let batches = self.read_all(id);
        if let Some(&(first, _)) = batches.first() {
            assert!(first <= offsets.start, "first batch {first}, start {}", offsets.start);
        }
        for pair in batches.windows(2) {
            assert_eq!(pair[0].1 + 1, pair[1].0, "a hole or an overlap");
        }
        let end = batches.last().map_or(offsets.start, |&(_, last)| last + 1);
        assert_eq!(end, offsets.end, "read up to");
    }

    /// Ends the set cleanly.
    pub(crate) fn shutdown(mut self) {
        let deadline = self.io.now().plus_millis(10_000);
        let set = self.set.take().unwrap();
        set.shutdown(deadline, |_| {}).unwrap();
    }
}

/// Scans a log directory and recovers its logs; returns its incarnation with them.
pub(crate) async fn recover_all(io: Io, data: PathBuf) -> Result<(u64, Vec<RecoveredLog>), String> {
    let found = scan_data_dir(&io, &data).await.map_err(|error| error.to_string())?;
    let mut logs = Vec::new();
    for log in found.logs {
        logs.push(recover(&io, log.name, log.hints).await.map_err(|error| error.to_string())?);
    }
    Ok((found.incarnation, logs))
}

/// Turns an `Io` without a set until `task` has ended, or so many turns went by.
pub(crate) fn block_on<T: 'static>(
    io: &Io,
    turns: usize,
    task: impl Future<Output = Result<T, String>> + 'static,
) -> Result<T, String> {
    let slot = io.spawn_for_result(task);
    let mut dones = Vec::new();
    for _ in 0..turns {
        io.turn(&mut dones);
        if let Some(value) = slot.take() {
            return value;
        }
        io.park(None);
    }
    Err("the task did not end".to_owned())
}

impl Drop for Rig {
    fn drop(&mut self) {
        self.io.abandon_tasks();
    }
}

/// A batch whose bytes follow from its offset and timestamp, as a producer would send it: base offset 0, no epoch.
pub(crate) fn batch(base: i64, records: i32, bytes: usize, timestamp: i64) -> Vec<u8> {
    let body = bytes.saturating_sub(HEADER_LEN);
    let header = BatchHeader {
        batch_length: (HEADER_LEN - 12 + body) as i32,
        last_offset_delta: records - 1,
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: base % 2,
        producer_epoch: 0,
        base_sequence: 0,
        record_count: records,
        ..BatchHeader::EMPTY
    };
    let mut batch = header.encode().to_vec();
    batch.extend((0..body).map(|at| content(base ^ timestamp, at)));
    seal(&mut batch);
    batch
}

/// [`batch`] as a log stores it: at its offset, in epoch 7.
pub(crate) fn stored_batch(base: i64, records: i32, bytes: usize, timestamp: i64) -> Vec<u8> {
    let mut batch = batch(base, records, bytes, timestamp);
    records::batch::patch(&mut batch, base, 7);
    batch
}

fn content(base: i64, at: usize) -> u8 {
    ((base as usize).wrapping_mul(31).wrapping_add(at.wrapping_mul(7)) >> 2) as u8 | 1
}

/// Base and last offset of every batch in `slices`, each checked byte by byte.
pub(crate) fn verify(slices: &[Slice]) -> Vec<(i64, i64)> {
    let mut seen = Vec::new();
    for slice in slices {
        let mut batches = iter_batches(slice);
        for view in batches.by_ref() {
            let view = view.unwrap();
            view.check_crc().unwrap();
            let base = view.base_offset();
            let wrong =
                view.body().iter().enumerate().find(|&(at, &byte)| byte != content(base ^ view.max_timestamp(), at));
            assert!(wrong.is_none(), "batch {base} holds foreign bytes at {wrong:?}");
            assert_eq!(view.leader_epoch(), 7, "the epoch was patched");
            seen.push((base, view.last_offset()));
        }
        assert_eq!(batches.position(), slice.len(), "only whole batches are handed out");
    }
    seen
}

/// Runs a test on every driver, each with an empty log directory.
pub(crate) fn on_every_driver(test: impl Fn(&dyn Fn() -> Box<dyn Driver>, &Path)) {
    let world = world(1);
    test(&|| Box::new(world.restart()), Path::new("/data"));

    let temp = tempfile::tempdir().unwrap();
    test(&|| Box::new(engine::io::posix::PosixDriver::new().unwrap()), temp.path());

    if !skips::require(skips::Need::IoUring) {
        return;
    }
    let rings: [&dyn Fn() -> Box<dyn Driver>; 3] =
        [&|| Box::new(UringDriver::new().unwrap()), &|| Box::new(TokioUringDriver::new().unwrap()), &|| {
            Box::new(GlommioDriver::new().unwrap())
        }];
    for ring in rings {
        let temp = tempfile::tempdir().unwrap();
        test(ring, temp.path());
    }
}

/// Runs a test on the empty log `t-0` over every driver. Its third argument boots again on the same directory, with
/// [`small`].
pub(crate) fn on_a_log_with(config: LogConfig, limits: LogLimits, test: impl Fn(Rig, LogId, &dyn Fn() -> Rig)) {
    on_every_driver(|driver, data| {
        let boot = || Rig::boot(driver(), data, &small(), limits.clone());
        let mut rig = boot();
        let id = rig.create("t-0", config.clone());
        test(rig, id, &boot);
    });
}

/// As [`on_a_log_with`], with the usual settings.
pub(crate) fn on_a_new_log(test: impl Fn(Rig, LogId, &dyn Fn() -> Rig)) {
    on_a_log_with(small(), limits(), test);
}
