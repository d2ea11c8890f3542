//! The log directories of a set. A log knows its own by index, which is cheaper than comparing paths.

use super::journal::ShardJournal;
use super::markers::Marker;
use super::preallocate::DirSpace;
use super::write_back::ShardWriteBacks;
use crate::log::device::DeviceHandle;
use crate::log::disk::checkpoint_writer::SharedCheckpoint;
use crate::shard::{Class, Io};
use crate::time::Mono;
use std::cell::Cell;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Sorted by path.
pub(super) struct Dirs(Vec<DirState>);

/// What the set knows of a log directory.
pub(super) struct DirState {
    pub(super) path: PathBuf,
    pub(super) incarnation: u64,
    /// When the durable offsets are to be written; none while nothing changed.
    pub(super) checkpoint_at: Option<Mono>,
    pub(super) checkpointing: Rc<Cell<bool>>,
    /// The last one could not be written, which was said once.
    pub(super) checkpoint_failed: Rc<Cell<bool>>,
    /// One writer of the checkpoint file at a time, in the order of what they wrote down.
    pub(super) lock: Class,
    /// The newest checkpoint, if removals wait for it. Later ones join it until it is written.
    pub(super) removal_checkpoint: Cell<Option<SharedCheckpoint>>,
    pub(super) markers: Vec<Marker>,
    /// Checks and trims of segment files take one descriptor at a time, and do not wait for another disk.
    pub(super) file_check: Class,
    pub(super) device: Rc<DeviceHandle>,
    pub(super) journal: ShardJournal,
    pub(super) write_backs: ShardWriteBacks,
    pub(super) space: DirSpace,
    /// Tasks that belong to the directory and not to a log.
    pub(super) tasks: u32,
}

impl Dirs {
    pub(super) fn new(mut dirs: Vec<DirState>) -> Dirs {
        dirs.sort_by(|a, b| a.path.cmp(&b.path));
        Dirs(dirs)
    }

    pub(super) fn find(&self, path: &Path) -> Option<&DirState> {
        self.0.iter().find(|dir| dir.path == path)
    }

    pub(super) fn find_mut(&mut self, path: &Path) -> Option<&mut DirState> {
        self.0.iter_mut().find(|dir| dir.path == path)
    }

    pub(super) fn index_of(&self, path: &Path) -> usize {
        let index = self.0.iter().position(|dir| dir.path == path);
        index.unwrap_or_else(|| panic!("{} is no log directory of this set", path.display()))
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
    pub(super) fn new(io: &Io, path: PathBuf, incarnation: u64, device: DeviceHandle) -> DirState {
        DirState {
            path,
            incarnation,
            checkpoint_at: None,
            checkpointing: Rc::default(),
            checkpoint_failed: Rc::default(),
            lock: Class::new(io, 1),
            removal_checkpoint: Cell::default(),
            markers: Vec::new(),
            file_check: Class::new(io, 1),
            device: Rc::new(device),
            journal: ShardJournal::default(),
            write_backs: ShardWriteBacks::default(),
            space: DirSpace::default(),
            tasks: 0,
        }
    }

    /// When the directory needs the next pump.
    pub(super) fn deadline(&self, now: Mono) -> Option<Mono> {
        if self.device.is_notified()
            || self.journal.is_changed
            || self.journal.can_admit()
            || self.write_backs.is_changed
        {
            return Some(now);
        }
        let checkpoint = self.checkpoint_at.filter(|_| !self.checkpointing.get());
        checkpoint.into_iter().chain(self.journal.retry_at).min()
    }
}
