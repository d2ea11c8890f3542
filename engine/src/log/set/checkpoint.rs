//! Writes the checkpoints that record each log's start offset and recovery point: one file for each shard and log
//! directory.
//!
//! They are the counterpart of Kafka's `log-start-offset-checkpoint` and `recovery-point-offset-checkpoint`. A
//! checkpoint's contents are captured when its job is created, and the jobs of a directory write in that order.

use super::LogSet;
use super::dirs::DirState;
use crate::log::config::LogId;
use crate::log::disk::checkpoint_writer::{CheckpointJob, SharedCheckpoint};
use crate::log::disk::{file_ops, names};
use crate::log::format::checkpoint::CheckpointFile;
use crate::log::limits::SHORTAGE_RETRY_MS;
use crate::log::shortage::Shortage;
use crate::log::state::{Integrity, Log, LogStatus};
use crate::shard::{Io, Semaphore};
use crate::time::Mono;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// The state of one log directory's checkpoint.
pub(super) struct DirCheckpoint {
    /// When the next periodic checkpoint is due; `None` while nothing has changed.
    due_at: Option<Mono>,
    /// Shared with the task that writes it.
    periodic: Rc<PeriodicWrite>,
    /// Admits one writer of the file at a time, in the order of their arrival.
    lock: Semaphore,
    /// The newest checkpoint, if segment removals wait for it. Later removals join it until it is being written.
    for_removals: Cell<Option<SharedCheckpoint>>,
}

#[derive(Default)]
struct PeriodicWrite {
    is_running: Cell<bool>,
    has_failed: Cell<bool>,
}

impl DirCheckpoint {
    pub(super) fn new(io: &Io) -> DirCheckpoint {
        DirCheckpoint {
            due_at: None,
            periodic: Rc::default(),
            lock: Semaphore::new(io, 1),
            for_removals: Cell::default(),
        }
    }

    /// Schedules a checkpoint for the time `at`, unless one is scheduled already.
    pub(super) fn schedule(&mut self, at: Mono) {
        self.due_at.get_or_insert(at);
    }

    pub(super) fn schedule_now(&mut self, now: Mono) {
        self.due_at = Some(now);
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.due_at.filter(|_| !self.is_writing())
    }

    pub(super) fn is_writing(&self) -> bool {
        self.periodic.is_running.get()
    }

    /// Whether the last periodic checkpoint has failed, and its retry has not started.
    pub(super) fn needs_retry(&self) -> bool {
        self.periodic.has_failed.get() && !self.is_writing()
    }
}

impl LogSet {
    /// Includes a change of the log's offsets in the next periodic checkpoint.
    pub(super) fn schedule_checkpoint(&mut self, id: LogId) {
        if let Some(log) = self.logs.get_any(id) {
            self.dirs[log.dir.log_dir].checkpoint.schedule(self.now.plus_millis(self.limits.checkpoint_ms));
        }
    }

    /// Schedules the checkpoint that covers this log for the next poll.
    pub(super) fn schedule_checkpoint_now(&mut self, id: LogId) {
        if let Some(log) = self.logs.get_any(id) {
            self.dirs[log.dir.log_dir].checkpoint.schedule_now(self.now);
        }
    }

    pub(super) fn write_due_checkpoints(&mut self) {
        self.starts.apply_checkpointed(&self.logs);
        if self.is_closing.get() {
            // The shutdown writes the last checkpoint, which no other may overwrite.
            self.dirs.iter_mut().for_each(|dir| dir.checkpoint.due_at = None);
            return;
        }

        // DeleteRecords waits for a checkpoint, so a failed one is then retried sooner.
        let retry_ms = self.limits.checkpoint_ms.min(if self.starts.is_empty() { u64::MAX } else { SHORTAGE_RETRY_MS });
        for dir in self.dirs.iter_mut().filter(|dir| dir.checkpoint.needs_retry()) {
            dir.checkpoint.schedule(self.now.plus_millis(retry_ms));
        }

        let is_due = |dir: &&DirState| dir.checkpoint.deadline().is_some_and(|at| at <= self.now);
        for index in Vec::from_iter(self.dirs.iter().filter(is_due).map(|dir| dir.index)) {
            self.start_periodic_checkpoint(index);
        }
    }

    fn start_periodic_checkpoint(&mut self, index: usize) {
        let job = self.checkpoint_job(index, None);
        let dir = &mut self.dirs[index];
        let markers = dir.take_obsolete_markers(&self.logs);
        dir.checkpoint.due_at = None;
        dir.checkpoint.periodic.is_running.set(true);

        let (state, log_dir) = (Rc::clone(&dir.checkpoint.periodic), dir.path.clone());
        let starts = self.capture_pending_starts(index);
        let (io, descriptors) = (self.io.clone(), Arc::clone(self.devices.descriptors()));
        self.io.spawn(async move {
            let written = job.run(&io).await;
            match &written {
                Ok(()) => starts.report_durable(),
                Err(error) if Shortage::of(error) == Some(Shortage::FileDescriptors) => descriptors.request(),
                Err(_) => {}
            }
            for marker in markers.iter().filter(|_| written.is_ok()) {
                // If this fails, the marker is removed after the next startup.
                let _ = file_ops::unlink(&io, marker).await;
            }

            // Only the first of several consecutive failures is logged.
            let had_failed = state.has_failed.replace(written.is_err());
            if let Err(error) = written
                && !had_failed
            {
                tracing::warn!(data = %log_dir.display(), %error, "checkpoint not written, will retry: until then, log recovery after a crash takes longer");
            }
            state.is_running.set(false);
        });
    }

    /// Captures a checkpoint of the log directory `index`. `taken` is a log that is
    /// [out of its slot](crate::log::state::Logs::take).
    pub(super) fn checkpoint_job(&self, index: usize, taken: Option<&Log>) -> CheckpointJob {
        self.capture_checkpoint(&self.dirs[index], taken, false)
    }

    /// Captures the last checkpoint of a clean shutdown, which lets the next startup skip log recovery.
    pub(super) fn clean_checkpoint_job(&self, dir: &DirState) -> CheckpointJob {
        self.capture_checkpoint(dir, None, true)
    }

    /// The checkpoint that a removal of segments from `taken` waits for. A checkpoint has an entry for every log, so
    /// all waiting removals share one.
    pub(super) fn removal_checkpoint(&self, taken: &Log) -> SharedCheckpoint {
        let dir = &self.dirs[taken.dir.log_dir];
        let waiting = dir.checkpoint.for_removals.take();
        let job = self.checkpoint_job(dir.index, Some(taken));
        let shared = match waiting {
            Some(waiting) => waiting.update(job).map_or_else(|job| SharedCheckpoint::new(&self.io, job), |()| waiting),
            None => SharedCheckpoint::new(&self.io, job),
        };
        dir.checkpoint.for_removals.set(Some(shared.clone()));
        shared
    }

    fn capture_checkpoint(&self, dir: &DirState, taken: Option<&Log>, is_clean: bool) -> CheckpointJob {
        // The waiting checkpoint is written before this one, so it must no longer be updated with newer contents.
        dir.checkpoint.for_removals.take();

        let logs = self.logs.iter().chain(taken).filter(|log| self.belongs_in_checkpoint(log, dir));
        let entries = logs.map(|log| log.checkpoint_entry(is_clean)).collect();
        CheckpointJob {
            lock: dir.checkpoint.lock.clone(),
            log_dir: dir.path.clone(),
            path: names::checkpoint(&dir.path, self.shard),
            bytes: CheckpointFile { incarnation: dir.incarnation, clean: is_clean, entries }.to_file(),
        }
    }

    /// Recovery uses the newest checkpoint that has an entry for a log, so leaving a log out keeps an older entry in
    /// force.
    fn belongs_in_checkpoint(&self, log: &Log, dir: &DirState) -> bool {
        let is_arriving = matches!(log.status, LogStatus::Switching { is_started: true })
            && self.jobs.relocator.destination(log.id) == Some(dir.path.as_path());
        // Until a deleted log's directory is renamed, a crash would bring the log back.
        let is_gone = log.status.is_deleting() && !self.deletions.occupies(&log.name.dir);
        let is_unreadable = matches!(log.integrity, Integrity::Unreadable);
        (log.name.data_dir() == dir.path || is_arriving) && !is_gone && !is_unreadable
    }
}
