//! A simulated driver that records disk operations, for tests that count them.

use crate::rig::Rig;
use engine::internal::Devices;
use engine::io::sim::{SimDriver, SimWorld};
use engine::io::{Caps, Driver, FileId, ListenerId, Op, OpCompletion, OpenMode, Token, Waker};
use engine::log::{LogConfig, LogLimits};
use engine::time::{Mono, Wall};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Recording {
    /// The size of each.
    pub(crate) direct_reads: Vec<usize>,
    pub(crate) page_cache_bytes: usize,
    pub(crate) written_bytes: usize,
    pub(crate) index_loads: usize,
    /// The most writes to segments that were in flight together.
    pub(crate) segment_writes_max: usize,
}

pub(crate) type Recorded = Rc<RefCell<Recording>>;

struct Recorder {
    inner: SimDriver,
    modes: BTreeMap<FileId, OpenMode>,
    is_segment: BTreeMap<FileId, bool>,
    segment_writes: usize,
    recording: Recorded,
}

/// Default limits without periodic work.
pub(crate) fn quiet() -> LogLimits {
    LogLimits { scrub_interval_ms: 0, checkpoint_ms: 600_000, ..LogLimits::default() }
}

pub(crate) fn boot(world: &SimWorld, config: &LogConfig, limits: LogLimits) -> (Rig, Recorded) {
    let (driver, recording) = Recorder::new(world);
    let rig = Rig::boot(Box::new(driver), Path::new("/data"), config, limits);
    recording.take();
    (rig, recording)
}

/// As [`boot`] in an empty world, for a shard that uses `devices`.
pub(crate) fn boot_sharing(
    world: &SimWorld,
    devices: &Devices,
    config: &LogConfig,
    limits: LogLimits,
) -> (Rig, Recorded) {
    let (driver, recording) = Recorder::new(world);
    (Rig::shard_of(devices, 0, Box::new(driver), config, &limits), recording)
}

impl Recorder {
    fn new(world: &SimWorld) -> (Recorder, Recorded) {
        world.write_file("/data/.keep", b"").unwrap();
        let recording = Recorded::default();
        let driver = Recorder {
            inner: world.restart(),
            modes: BTreeMap::new(),
            is_segment: BTreeMap::new(),
            segment_writes: 0,
            recording: Rc::clone(&recording),
        };
        (driver, recording)
    }

    fn is_segment_write(&self, op: &Op) -> bool {
        matches!(op, Op::WriteV { file, .. } | Op::WriteSynced { file, .. } if self.is_segment.get(file) == Some(&true))
    }
}

impl Driver for Recorder {
    fn submit(&mut self, token: Token, op: Op) {
        self.segment_writes += usize::from(self.is_segment_write(&op));
        let mut recording = self.recording.borrow_mut();
        recording.segment_writes_max = recording.segment_writes_max.max(self.segment_writes);
        self.inner.submit(token, op);
    }

    fn reap(&mut self, out: &mut Vec<OpCompletion>) -> usize {
        let count = self.inner.reap(out);
        let mut recording = self.recording.borrow_mut();
        for done in &out[out.len() - count..] {
            self.segment_writes -= usize::from(self.is_segment_write(&done.op));
            let Ok(result) = done.result else { continue };
            match &done.op {
                Op::Open { path, mode, .. } => {
                    self.modes.insert(FileId(result), *mode);
                    self.is_segment.insert(FileId(result), path.to_string_lossy().contains(".log"));
                }
                Op::Read { file, .. } if self.modes[file] == OpenMode::Read => {
                    recording.page_cache_bytes += result as usize
                }
                Op::Read { .. } => recording.direct_reads.push(result as usize),
                Op::ReadSmall { path, .. } if path.extension().is_some_and(|it| it == "ridx") => {
                    recording.index_loads += 1
                }
                Op::WriteV { .. } | Op::WriteSynced { .. } => recording.written_bytes += result as usize,
                _ => {}
            }
        }
        count
    }

    fn park(&mut self, until: Option<Mono>) {
        // The rig parks before it looks at a test's condition, which must not let caches expire.
        let soon = self.now() + std::time::Duration::from_micros(20);
        self.inner.park(Some(until.map_or(soon, |until| until.min(soon))));
    }

    fn now(&self) -> Mono {
        self.inner.now()
    }

    fn wall(&self) -> Wall {
        self.inner.wall()
    }

    fn random(&mut self) -> u64 {
        self.inner.random()
    }

    fn caps(&self) -> &Caps {
        self.inner.caps()
    }

    fn waker(&self) -> Arc<dyn Waker> {
        self.inner.waker()
    }

    fn set_peers(&mut self, peers: Vec<Arc<dyn Waker>>) {
        self.inner.set_peers(peers);
    }

    fn adopt_listener(&mut self, listener: std::net::TcpListener) -> std::io::Result<ListenerId> {
        self.inner.adopt_listener(listener)
    }
}
