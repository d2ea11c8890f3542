//! What a shard measures for the broker's [disk watchdog](broker::cluster::health).

use super::Shard;
use crate::cluster::disk_probe;
use broker::Input;
use broker::cluster::ClusterInput;
use broker::log_dirs::DirId;
use std::rc::Rc;

impl Shard {
    pub(super) fn probe_dir(&self, dir: DirId) {
        let (io, inbox) = (self.io.clone(), Rc::clone(&self.found));
        let path = self.broker.store().dirs()[usize::from(dir.0)].path.clone();
        let has_log = self.broker.image().settings().cluster().metadata_directory == usize::from(dir.0);
        let files = self.broker.store().cluster.clone().filter(|_| has_log);
        self.io.spawn(async move {
            let result = disk_probe::probe(&io, &path).await;
            inbox.borrow_mut().push_back(Input::Cluster(ClusterInput::DirProbed(dir, result)));
            if let Some(files) = files {
                files.check_files(inbox).await;
            }
        });
    }

    /// Reports the last flush if probes share its queue: there is one log directory, or the driver has one thread for all.
    pub(super) fn note_flushes(&mut self) {
        if self.broker.store().dirs().len() == 1 || self.io.caps().name == "posix" {
            self.broker.note_flush(self.io.last_flush().0 / 1_000_000);
        }
    }
}
