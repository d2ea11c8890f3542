//! Inspects a log directory as startup, `verify` and consumers do. It runs in a simulated world, which handles a
//! thousand directories a minute and keeps the repairs of one case from affecting the next.

use crate::written::File;
use engine::io::sim::SimWorld;
use engine::io::{OpCompletion, Owner};
use engine::log::{
    Finding, LogConfig, LogId, LogLimits, LogSet, Read, ReadError, ShardDir, StorageEvent, Verified, recover,
    scan_data_dir,
};
use engine::mem::Slice;
use engine::shard::Io;
use protocol::batch::iter_batches;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::{Path, PathBuf};

pub(crate) const DATA: &str = "/data";

/// The observable state of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogState {
    pub(crate) uid: [u8; 16],
    pub(crate) start: i64,
    pub(crate) end: i64,
    epochs: Vec<(i32, i64)>,
    /// Each segment's base offset, end offset and size in bytes.
    pub(crate) segments: Vec<(i64, i64, u64)>,
    /// By base offset.
    pub(crate) batches: BTreeMap<i64, Vec<u8>>,
}

/// Everything that startup and consumers observe.
#[derive(Default)]
pub(crate) struct Observation {
    pub(crate) logs: BTreeMap<PathBuf, LogState>,
    /// The repairs that recovery reports.
    pub(crate) reports: BTreeSet<String>,
    /// The files and offsets at which reads failed.
    pub(crate) refused: Vec<(PathBuf, i64)>,
    /// The files and offsets that the scrub reports as corrupt.
    pub(crate) scrubbed: Vec<(PathBuf, i64)>,
    /// The snapshot state that recovery returns to the log's owner, by log and offset.
    pub(crate) snapshots: BTreeMap<(PathBuf, i64), Vec<u8>>,
}

/// A world whose disk holds these files.
pub(crate) fn world(files: &[File]) -> SimWorld {
    let world = SimWorld::new(1);
    for file in files {
        world.write_file(Path::new(DATA).join(&file.path), &file.bytes).expect("a new world has room");
    }
    world
}

pub(crate) fn verify(world: &SimWorld) -> Verified {
    let io = Io::new(Box::new(world.driver()));
    let task_io = io.clone();
    let task = async move { engine::log::verify(&task_io, Path::new(DATA)).await };
    let verified = io.block_on(task, |_| {}).expect("it can be listed");
    io.abandon_tasks();
    verified
}

/// Whether the finding refers to this file and offset.
pub(crate) fn names(finding: &Finding, file: &Path, offset: Option<i64>) -> bool {
    let of_file = finding.file == Path::new(DATA).join(file);
    of_file && offset.is_none_or(|offset| finding.offsets.as_ref().is_some_and(|range| range.contains(&offset)))
}

/// Recovers the logs and reads everything. `truth`, if known, gives the batch boundaries.
pub(crate) fn look(world: &SimWorld, truth: Option<&Observation>) -> Observation {
    let io = Io::new(Box::new(world.driver()));
    let mut look = Observation::default();
    let mut shard = Shard::new(&io, &mut look);
    let ids = shard.ids.clone();
    for (dir, id) in ids {
        shard.read_all(&dir, id, truth.and_then(|truth| truth.logs.get(&dir)), &mut look);
    }
    shard.finish_scrub(&mut look);
    io.abandon_tasks();
    look
}

struct Shard {
    io: Io,
    set: LogSet,
    ids: Vec<(PathBuf, LogId)>,
    damaged: Vec<(PathBuf, i64)>,
}

impl Shard {
    fn new(io: &Io, look: &mut Observation) -> Shard {
        let task_io = io.clone();
        let task = async move {
            let found = scan_data_dir(&task_io, Path::new(DATA)).await.expect("it can be listed");
            let mut logs = Vec::new();
            for log in found.logs {
                logs.push(recover(&task_io, log.name, log.hints).await.expect("it can be read"));
            }
            (vec![ShardDir { path: DATA.into(), incarnation: found.incarnation }], logs, found.report)
        };
        let (dirs, logs, reports) = io.block_on(task, |_| {});
        let limits = LogLimits { scrub_interval_ms: 1000, scrub_bytes_per_s: 1 << 40, ..LogLimits::default() };
        let mut set = LogSet::new(io.clone(), limits, 0, dirs);
        let message = reports.iter().chain(logs.iter().flat_map(|log| &log.report));
        look.reports = message.map(|repair| format!("{} {:?}", repair.file.display(), repair)).collect();
        let mut ids = Vec::new();
        for mut log in logs {
            let dir = log.name.dir.clone();
            let seen = LogState {
                uid: log.uid,
                start: log.start,
                end: log.end,
                epochs: log.epochs.entries().to_vec(),
                segments: log.segments(),
                batches: BTreeMap::new(),
            };
            look.logs.insert(dir.clone(), seen);
            if let Some((upto, state)) = log.snapshot.take() {
                look.snapshots.insert((dir.clone(), upto), state);
            }
            ids.push((dir, set.add_recovered(log, LogConfig { retention_ms: -1, ..LogConfig::default() })));
        }
        Shard { io: io.clone(), set, ids, damaged: Vec::new() }
    }

    fn turn(&mut self) {
        let mut dones: Vec<OpCompletion> = Vec::new();
        self.io.turn(&mut dones);
        for done in dones {
            assert_eq!(done.token.owner(), Owner::Log);
            self.set.handle(done);
        }
        let (now, wall) = (self.io.now(), self.io.wall());
        self.set.poll(now, wall);
        while let Some(event) = self.set.poll_storage_event() {
            if let StorageEvent::CorruptionFound { file, damage, .. } = event {
                self.damaged.push((file, damage.base_offset));
            }
        }
        let deadline = self.set.next_deadline();
        self.io.park(deadline);
    }

    fn run<T: 'static>(&mut self, task: impl Future<Output = T> + 'static) -> T {
        let slot = self.io.spawn_for_result(task);
        loop {
            if let Some(value) = slot.take() {
                return value;
            }
            self.turn();
        }
    }

    fn fetch(&mut self, id: LogId, from: i64) -> Result<Vec<Slice>, ReadError> {
        match self.set.read(id, from, 1 << 20, i64::MAX, true) {
            Read::Bytes(slices) => Ok(slices),
            Read::Disk(plan) => {
                let task = self.set.read_disk(plan);
                self.run(task)
            }
            Read::End | Read::OutOfRange => Ok(Vec::new()),
        }
    }

    /// Reads every batch from the log start to the log end. After a corrupt batch it continues with the next.
    fn read_all(&mut self, dir: &Path, id: LogId, truth: Option<&LogState>, look: &mut Observation) {
        let Some(mut seen) = look.logs.remove(dir) else { return };
        let mut at = seen.start;
        while at < seen.end {
            match self.fetch(id, at) {
                Ok(slices) if slices.is_empty() => break,
                Ok(slices) => {
                    for view in slices.iter().flat_map(|slice| iter_batches(slice)) {
                        let view = view.expect("only whole batches are handed out");
                        seen.batches.insert(view.base_offset(), view.bytes().to_vec());
                        at = view.next_offset();
                    }
                }
                Err(error) => {
                    let next = truth.and_then(|truth| truth.batches.range(at + 1..).next());
                    let ReadError::Corrupt { file, .. } = error else { panic!("reading {at}: {error}") };
                    look.refused.push((file, at));
                    at = next.map_or(seen.end, |(&base, _)| base);
                }
            }
        }
        look.logs.insert(dir.to_owned(), seen);
    }

    /// Runs until the scrub has completed one pass.
    fn finish_scrub(&mut self, look: &mut Observation) {
        let end = self.io.now().plus_millis(1500);
        let io = self.io.clone();
        self.run(async move { io.sleep_until(end).await });
        look.scrubbed = std::mem::take(&mut self.damaged);
    }
}
