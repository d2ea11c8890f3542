//! A shard's log directories: the probes for the broker's [disk watchdog](broker::cluster::health), their free space,
//! and the location of their journals.

use super::Shard;
use crate::journal_dirs;
use crate::store::disk_probe;
use crate::store::{EngineChunk, EngineStore};
use broker::cluster::ClusterInput;
use broker::cluster::health::Probed;
use broker::internal::{Input, Storage};
use broker::log_dirs::{DirId, Volume};
use engine::io::Op;
use std::cell::RefCell;
use std::rc::Rc;

/// How long a probe waits for preallocated space to be released. The wait counts as the disk's latency, and must not
/// look like a hang.
const RELEASE_MS: u64 = 200;

/// The log directories in which this process has written a probe.
pub(super) type ProbedDirs = Rc<RefCell<Vec<DirId>>>;

/// A shard's state for journals that `log.journal.dirs` places on another device.
#[derive(Default)]
pub(super) struct ExternalJournals {
    has_warned_about_feature_level: bool,
    /// Each probe of a journal device holds a clone while it is in flight, so the reference count shows whether one is.
    probes: Rc<()>,
    /// The bytes written to segments at the last check.
    written_bytes: u64,
}

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// Writes and flushes a small file in `dir`, and reports the result to the broker's watchdog.
    pub(super) fn probe_dir(&self, dir: DirId) {
        let (io, sink) = (self.io.clone(), Rc::clone(&self.cluster_sink));
        let path = self.broker.store().dirs()[usize::from(dir.0)].path.clone();
        let has_metadata_log = self.broker.image().settings().cluster().metadata_directory == usize::from(dir.0);
        let files = self.broker.store().cluster.clone().filter(|_| has_metadata_log);
        let release = self.broker.store().logs.release_space(&path, RELEASE_MS);
        let journal = self.broker.store().logs.journal_prefix(&path);
        let journal = journal.map(|prefix| (prefix, Rc::clone(&self.external_journals.probes)));
        let contents = self.broker.probe_contents(dir);
        let probed_dirs = Rc::clone(&self.probed_dirs);
        let was_probed = probed_dirs.borrow().contains(&dir);

        self.io.spawn(async move {
            if let Some((prefix, _probing)) = journal {
                disk_probe::probe_journal(&io, &prefix).await;
            }
            let mut result = if !was_probed {
                disk_probe::first_probe(&io, &path, &contents).await
            } else if let Err(failure) = disk_probe::check_present(&io, &path).await {
                failure
            } else {
                disk_probe::probe(&io, &path, &contents).await
            };
            if !was_probed && matches!(result, Probed::Written(_)) {
                probed_dirs.borrow_mut().push(dir);
            }

            // Release preallocated space before the disk is reported as full and Produce requests are rejected.
            if matches!(&result, Probed::Written(volume) if volume.usable_bytes < volume.reserve_bytes()) {
                release.await;
                result = disk_probe::probe(&io, &path, &contents).await;
            }

            sink(ClusterInput::DirProbed(dir, result));
            if let Some(files) = files {
                files.check_files(sink).await;
            }
        });
    }

    /// Measures the size and free space of each log directory's volume, for DescribeLogDirs.
    pub(super) fn measure_dirs(&mut self, ticket: u64) {
        let dirs = self.broker.store().dirs().to_vec();
        let (io, inbox) = (self.io.clone(), Rc::clone(&self.inbox));
        self.io.spawn(async move {
            let mut volumes = Vec::new();
            for dir in dirs {
                let done = io.call(Op::FreeSpace { path: dir.path, free: 0, total: 0 }).await;
                let measured = done.result.is_ok() && dir.is_online;
                let Op::FreeSpace { free, total, .. } = done.op else { unreachable!("a completion returns its op") };
                volumes.push(measured.then_some(Volume { total_bytes: total, usable_bytes: free }));
            }
            inbox.borrow_mut().push_back(Input::DirsMeasured { ticket, volumes });
        });
    }

    /// Applies `log.journal.dirs`, if the cluster's feature level allows it.
    pub(super) fn apply_journal_dirs(&mut self) {
        let dirs = Vec::from_iter(self.broker.store().dirs().iter().map(|dir| dir.path.as_path()));
        let is_applied = journal_dirs::apply(self.broker.image(), &dirs, &self.broker.store().logs);
        if !is_applied
            && self.broker.is_ready()
            && !std::mem::replace(&mut self.external_journals.has_warned_about_feature_level, true)
        {
            journal_dirs::warn_feature_level_too_low();
        }
    }

    /// Tells the watchdog when the disk last completed a flush, so that a probe that is queued behind other I/O does
    /// not look like a hang. It applies only with a single log directory, where all I/O goes to the probed disk.
    pub(super) fn report_disk_progress(&mut self) {
        let (store, journals) = (self.broker.store(), &mut self.external_journals);
        let [dir] = store.dirs() else { return };
        if store.logs.journal_prefix(&dir.path).is_none() {
            return self.broker.note_flush(self.io.last_flush().0 / 1_000_000);
        }

        // The journal is on another device, and progress on one device must not hide a hang of the other. So progress
        // counts only if segments were written and no probe of the journal is in flight.
        let written_bytes = store.logs.disk_work().written_bytes;
        let has_written = std::mem::replace(&mut journals.written_bytes, written_bytes) != written_bytes;
        if has_written && Rc::strong_count(&journals.probes) == 1 {
            self.broker.note_flush(self.io.now().0 / 1_000_000);
        }
    }
}
