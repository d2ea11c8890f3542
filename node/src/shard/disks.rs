//! A shard's log directories: what it measures for the broker's [disk watchdog](broker::cluster::health), and where their journals go.

use super::Shard;
use crate::cluster::disk_probe;
use crate::journal_dirs;
use broker::Input;
use broker::cluster::ClusterInput;
use broker::cluster::health::Probed;
use broker::log_dirs::DirId;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

/// How long a probe waits for preallocated space to be released. The wait counts as the disk's latency, and must not look like a hang.
const RELEASE_MS: u64 = 200;

impl Shard {
    pub(super) fn probe_dir(&self, dir: DirId) {
        let (io, inbox) = (self.io.clone(), Rc::clone(&self.found));
        let path = self.broker.store().dirs()[usize::from(dir.0)].path.clone();
        let has_log = self.broker.image().settings().cluster().metadata_directory == usize::from(dir.0);
        let files = self.broker.store().cluster.clone().filter(|_| has_log);
        let release = self.broker.store().logs.release_space(&path, RELEASE_MS);
        let journal = self.broker.store().logs.journal_prefix(&path).map(Path::to_owned);
        self.io.spawn(async move {
            if let Some(prefix) = journal {
                disk_probe::probe_journal(&io, &prefix).await;
            }
            let mut result = disk_probe::probe(&io, &path).await;
            // Preallocated space goes before a producer is refused.
            if matches!(&result, Probed::Written(volume) if volume.usable_bytes < volume.reserve_bytes()) {
                release.await;
                result = disk_probe::probe(&io, &path).await;
            }
            inbox.borrow_mut().push_back(Input::Cluster(ClusterInput::DirProbed(dir, result)));
            if let Some(files) = files {
                files.check_files(inbox).await;
            }
        });
    }

    /// Applies `log.journal.dirs`, as far as the current metadata allows it.
    pub(super) fn place_journals(&mut self) {
        let (image, dirs) = (Arc::clone(self.broker.image()), self.broker.store().dirs().to_vec());
        let dirs = Vec::from_iter(dirs.iter().map(|dir| dir.path.as_path()));
        let is_applied = journal_dirs::apply(&image, &dirs, &mut self.broker.store_mut().logs);
        if !is_applied
            && self.number() == 0
            && self.broker.is_ready()
            && !std::mem::replace(&mut self.has_warned_of_journals, true)
        {
            journal_dirs::warn_of_level();
        }
    }

    /// Reports the last flush if probes share its queue, which is when there is one log directory that holds its own journal.
    pub(super) fn note_flushes(&mut self) {
        let store = self.broker.store();
        if matches!(store.dirs(), [dir] if store.logs.journal_prefix(&dir.path).is_none()) {
            self.broker.note_flush(self.io.last_flush().0 / 1_000_000);
        }
    }
}
