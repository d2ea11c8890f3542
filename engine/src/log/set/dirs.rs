//! What a set keeps for each of its log directories. A log refers to its own by index, which is cheaper than comparing
//! paths.

use super::checkpoint::DirCheckpoint;
use super::eviction::DirEviction;
use super::journal::ShardJournal;
use super::markers::Marker;
use super::preallocate::DirSpace;
use super::shared_flush::SharedFlush;
use super::write_back::ShardWriteBacks;
use crate::log::device::DeviceHandle;
use crate::log::maintenance::LogDirQueues;
use crate::shard::{Io, Semaphore};
use crate::time::Mono;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Sorted by path.
pub(super) struct Dirs(Vec<DirState>);

/// One log directory, as this shard uses it.
pub(super) struct DirState {
    /// Its index in [`Dirs`].
    pub(super) index: usize,
    pub(super) path: PathBuf,
    /// See [`ShardDir::incarnation`](super::ShardDir::incarnation).
    pub(super) incarnation: u64,
    pub(super) checkpoint: DirCheckpoint,
    pub(super) markers: Vec<Marker>,
    /// Runs the tasks that check or shrink segment files one at a time, to save file descriptors. Each log directory
    /// has its own, so that a slow disk does not delay the others.
    pub(super) file_checks: Semaphore,
    /// The state that all shards share for this directory.
    pub(super) device: Rc<DeviceHandle>,
    pub(super) journal: ShardJournal,
    pub(super) write_backs: ShardWriteBacks,
    pub(super) shared_flush: SharedFlush,
    pub(super) space: DirSpace,
    pub(super) eviction: DirEviction,
    /// Running tasks that belong to the directory, not to one of its logs.
    pub(super) tasks: u32,
}

impl Dirs {
    pub(super) fn new(mut dirs: Vec<DirState>) -> Dirs {
        dirs.sort_by(|a, b| a.path.cmp(&b.path));
        for (index, dir) in dirs.iter_mut().enumerate() {
            dir.index = index;
        }
        Dirs(dirs)
    }

    pub(super) fn find(&self, path: &Path) -> Option<&DirState> {
        self.0.iter().find(|dir| dir.path == path)
    }

    pub(super) fn index_of(&self, path: &Path) -> usize {
        let Some(dir) = self.find(path) else { panic!("{} is no log directory of this set", path.display()) };
        dir.index
    }
}

impl Deref for Dirs {
    type Target = [DirState];

    fn deref(&self) -> &[DirState] {
        &self.0
    }
}

impl DerefMut for Dirs {
    fn deref_mut(&mut self) -> &mut [DirState] {
        &mut self.0
    }
}

impl DirState {
    /// [`Dirs::new`] assigns the index.
    pub(super) fn new(io: &Io, path: PathBuf, incarnation: u64, device: DeviceHandle) -> DirState {
        DirState {
            index: 0,
            path,
            incarnation,
            checkpoint: DirCheckpoint::new(io),
            markers: Vec::new(),
            file_checks: Semaphore::new(io, 1),
            device: Rc::new(device),
            journal: ShardJournal::default(),
            write_backs: ShardWriteBacks::default(),
            shared_flush: SharedFlush::default(),
            space: DirSpace::default(),
            eviction: DirEviction::default(),
            tasks: 0,
        }
    }

    /// The part of the directory that background jobs use.
    pub(super) fn queues(&self) -> LogDirQueues {
        let scheduler = self.device.scheduler().clone();
        LogDirQueues { path: self.path.clone(), scheduler, file_checks: self.file_checks.clone() }
    }

    /// When the directory needs the next poll.
    pub(super) fn deadline(&self, now: Mono) -> Option<Mono> {
        let has_work = self.device.is_notified()
            || self.journal.needs_poll
            || self.journal.can_admit()
            || self.write_backs.needs_poll;
        let timers =
            [self.checkpoint.deadline(), self.journal.retry_at, self.eviction.deadline(), self.shared_flush.deadline()];
        if has_work { Some(now) } else { timers.into_iter().flatten().min() }
    }
}
