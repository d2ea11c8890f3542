//! Tracks how many of the shard's logs each log directory has, chooses the directory of a new log, and implements
//! [`DirStorage`].

use super::EngineStore;
use broker::internal::{DirChoice, DirStorage, FutureReplica, LogLocation};
use broker::log_dirs::DirId;
use broker::store::{LogId, MoveRefused};
use protocol::strays::StrayReason;
use std::path::{Path, PathBuf};

/// A directory of `log.dirs`, as one shard sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreDir {
    /// Its path, which is a prefix of the paths of its logs.
    pub path: PathBuf,
    /// Whether it can hold partitions.
    pub is_online: bool,
    /// Whether it is in `cordoned.log.dirs`, so that new logs avoid it.
    pub is_cordoned: bool,
    /// The number of this shard's logs in it.
    pub logs: usize,
}

impl<R> EngineStore<R> {
    /// The directories of `log.dirs`, in order.
    pub fn dirs(&self) -> &[StoreDir] {
        &self.dirs
    }

    /// Increments the log count of the log directory at `path`.
    pub(crate) fn count_log(&mut self, path: &Path) {
        if let Some(dir) = self.dirs.iter_mut().find(|dir| dir.path == path) {
            dir.logs += 1;
        }
    }

    /// Updates the counts after a log has moved between two log directories.
    pub(crate) fn count_moved_log(&mut self, from: &Path, to: &Path) {
        if let Some(dir) = self.dirs.iter_mut().find(|dir| dir.path == from) {
            dir.logs = dir.logs.saturating_sub(1);
        }
        self.count_log(to);
    }

    /// Chooses the log directory of a new log, and increments its log count.
    ///
    /// That is the requested directory if it is online. Otherwise it is the one with the fewest logs, as in Kafka.
    pub(super) fn assign_dir(&mut self, choice: DirChoice) -> &Path {
        let count = self.dirs.len();
        let is_online = |index: &usize| self.dirs[*index].is_online;
        let online = || (0..count).map(|step| (self.first_dir + step) % count).filter(is_online);
        let log_count = |index: &usize| self.dirs[*index].logs;

        // If all directories are cordoned, a partition that the metadata assigns to this node still needs one.
        let uncordoned = online().filter(|index| !self.dirs[*index].is_cordoned).min_by_key(log_count);
        let emptiest = uncordoned.or_else(|| online().min_by_key(log_count)).unwrap_or(0);
        let requested = if let DirChoice::Dir(dir) = choice { Some(usize::from(dir.0)) } else { None };
        let index = requested.filter(|index| *index < count && is_online(index)).unwrap_or(emptiest);

        let dir = &mut self.dirs[index];
        dir.logs += 1;
        &dir.path
    }

    /// Removes a log that is about to be deleted or renamed from the log count of its directory, and remembers that
    /// directory.
    pub(super) fn record_removal(&mut self, log: LogId) {
        let dir_id = DirStorage::<R>::location(self, log).dir;
        if let Some(id) = dir_id {
            let dir = &mut self.dirs[usize::from(id.0)];
            dir.logs = dir.logs.saturating_sub(1);
        }
        if let Some(partition) = self.logs.identity(log) {
            self.removed_logs.insert(partition, dir_id);
        }
        self.offline_logs.remove(&log);
    }

    fn dir_id(&self, path: &Path) -> Option<DirId> {
        let index = self.dirs.iter().position(|dir| dir.path == path)?;
        u16::try_from(index).ok().map(DirId)
    }
}

impl<R> DirStorage<R> for EngineStore<R> {
    fn location(&self, log: LogId) -> LogLocation {
        let dir = match self.dirs.len() {
            1 => self.logs.identity(log).map(|_| DirId(0)),
            _ => self.logs.data_dir(log).and_then(|path| self.dir_id(path)),
        };
        let future = self.logs.future_log(log).and_then(|future| {
            let dir = self.dir_id(&future.data_dir)?;
            Some(FutureReplica { dir, size_bytes: future.bytes, end: future.end })
        });
        LogLocation { dir: dir.filter(|_| !self.offline_logs.contains(&log)), future }
    }

    fn has_unreadable_dir(&self, topic: &str, partition: i32) -> bool {
        let mut dirs = self.unidentified_dirs.iter();
        dirs.any(|(path, is_unreadable)| *is_unreadable && path.ends_with(format!("{topic}-{partition}")))
    }

    fn set_cordoned_dirs(&mut self, dirs: &[DirId]) {
        for (index, dir) in (0..).zip(&mut self.dirs) {
            dir.is_cordoned = dirs.contains(&DirId(index));
        }
    }

    fn mark_dir_offline(&mut self, dir: DirId) {
        if let Some(dir) = self.dirs.get_mut(usize::from(dir.0)) {
            dir.is_online = false;
        }
    }

    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused> {
        let dir = self.dirs.get(usize::from(to.0)).filter(|dir| dir.is_online).ok_or(MoveRefused)?;
        self.logs.relocate(log, &dir.path).map_err(|_| MoveRefused)
    }

    fn set_move_rate(&mut self, bytes_per_s: Option<u64>) {
        self.logs.set_relocation_rate(bytes_per_s.map(|total| self.cleaner_share.bytes_per_s(total)));
    }

    fn rename_to_stray(&mut self, log: LogId) {
        self.record_removal(log);
        self.logs.rename_to_stray(log);
    }

    fn keep_truncated(&mut self, log: LogId) -> Option<String> {
        self.logs.keep_truncated(log).map(|stray| stray.display().to_string())
    }

    fn set_stray_reason(&mut self, log: LogId, reason: StrayReason) {
        self.logs.label_strays(log, reason.to_bytes());
    }
}
