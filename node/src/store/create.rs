//! Creates the log of a partition that recovery did not find.
//!
//! The partition may be new, or its directory may have been lost. An empty log must never silently replace acknowledged
//! records.

use super::EngineStore;
use broker::internal::{DirChoice, NewLog};
use engine::log::{CheckpointedLog, LogId, LogName, RecoveredLog, base64_url};
use std::collections::BTreeMap;
use std::path::PathBuf;

impl<R> EngineStore<R> {
    /// Records the checkpoint entries of logs that recovery did not find, and the partition directories without a valid
    /// topic id, with whether each is unreadable. Such a log counts as lost only if the broker then creates it.
    pub(crate) fn set_missing_logs(
        &mut self,
        missing: Vec<CheckpointedLog>,
        unidentified_dirs: BTreeMap<PathBuf, bool>,
    ) {
        (self.missing_logs, self.unidentified_dirs) = (missing, unidentified_dirs);
    }

    pub(super) fn create_log(&mut self, new: &NewLog) -> LogId {
        let dir_name = [&new.topic, "-", &new.partition.to_string()].concat();
        if new.dir == DirChoice::Offline {
            // The placeholder rejects appends, so no file at this path is touched.
            let name = LogName { dir: self.dirs[0].path.join(dir_name) };
            let id =
                self.logs.add_recovered(RecoveredLog::hidden(name, new.topic_id, new.partition), new.config.clone());
            self.offline_logs.insert(id);
            return id;
        }
        if let Some(id) = self.recreate_missing(new) {
            return id;
        }

        // A replica that is reassigned to this node again goes to its previous log directory. The deleted log's
        // partition directory may still exist there, and recovery could not choose between two directories of one
        // partition.
        let key = (new.topic_id, new.partition);
        let previous_dir = self.removed_logs.get(&key).copied().flatten();
        let dir = match self.reuse_unidentified_dir(&dir_name).filter(|_| new.dir == DirChoice::Any) {
            Some(dir) => dir,
            None => self.assign_dir(previous_dir.map_or(new.dir, DirChoice::Dir)).join(dir_name),
        };
        let id = self.logs.create(LogName { dir }, new.topic_id, new.partition, new.config.clone(), 0);

        // The journal may still hold batches of the removed log, which must not be replayed into this one.
        if self.removed_logs.remove(&key).is_some()
            && !marks::injected_bug!("follower: inherit the journal of an earlier log")
        {
            self.logs.supersede(id);
        }
        id
    }

    /// Creates the log of a partition that is in a checkpoint but has no directory; `None` for any other partition.
    ///
    /// If the checkpoint shows records, the log is unwritable. Otherwise it continues at the checkpointed offset.
    fn recreate_missing(&mut self, new: &NewLog) -> Option<LogId> {
        let is_match = |missing: &CheckpointedLog| missing.uid == new.topic_id && missing.partition == new.partition;
        let index = self.missing_logs.iter().position(is_match)?;
        let CheckpointedLog { data: log_dir, uid, partition, offsets } = self.missing_logs.swap_remove(index);
        let name = LogName { dir: log_dir.join(format!("{}-{}", new.topic, new.partition)) };
        self.count_log(&log_dir);
        if offsets.is_empty() {
            return Some(self.logs.create(name, uid, partition, new.config.clone(), offsets.end));
        }

        let (dir, first, last) = (name.dir.display(), offsets.start, offsets.end - 1);
        let has_dir = self.unidentified_dirs.contains_key(&name.dir);
        if has_dir {
            let id = base64_url(&uid);
            tracing::error!(
                "{dir} has no valid topic id, and the partition rejects writes. According to the \
                 metadata, its partition.metadata should have the lines `version: 0` and `topic_id: {id}`: restore them and restart"
            );
        } else {
            tracing::error!(
                "{dir} is missing, and its records from offset {first} to {last} were acknowledged: the partition \
                 rejects writes. Restore the directory and restart; `ringlog verify` says what else can be done"
            );
        }
        let id = self.logs.add_recovered(RecoveredLog::missing(name, uid, partition, offsets), new.config.clone());
        self.without_dir.extend((!has_dir).then_some(id));
        Some(id)
    }

    /// Finds a partition directory of this name that a crash left without a topic id, and increments the log count of
    /// its log directory. Creating the log elsewhere would give the partition two directories.
    fn reuse_unidentified_dir(&mut self, dir_name: &str) -> Option<PathBuf> {
        let mut unidentified = self.unidentified_dirs.iter();
        let (dir, _) = unidentified.find(|(path, is_unreadable)| !**is_unreadable && path.ends_with(dir_name))?;
        let log_dir = self.dirs.iter_mut().find(|it| it.is_online && dir.parent() == Some(it.path.as_path()))?;
        log_dir.logs += 1;
        Some(dir.clone())
    }
}
