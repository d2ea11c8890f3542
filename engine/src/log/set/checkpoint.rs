//! Writing the durable-offset checkpoint, a file a shard and data folder.

use super::LogSet;
use super::dirs::DirState;
use crate::log::config::LogId;
use crate::log::disk::checkpoint_writer::{CheckpointJob, SharedCheckpoint};
use crate::log::disk::{file_ops, names};
use crate::log::format::checkpoint::{CheckpointEntry, CheckpointFile};
use crate::log::limits::SHORTAGE_RETRY_MS;
use crate::log::shortage::Shortage;
use crate::log::state::{Health, Log};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

impl LogSet {
    /// What [`LogSet::set_missing_start`] was last given, until the log's start moves.
    pub fn missing_start(&self, id: LogId) -> Option<i64> {
        self.log(id)?.missing_start
    }

    /// Has checkpoints keep a start whose segments are missing, so that the next recovery misses them too. `None` accepts their loss.
    pub fn set_missing_start(&mut self, id: LogId, start: Option<i64>) {
        let Some(log) = self.log_mut(id) else { return };
        assert!(start.is_none_or(|start| start < log.start), "{start:?} is not below the log's start {}", log.start);
        if start.unwrap_or(log.start) > log.intended_start() {
            self.note_rising_start(id);
        }
        self.log_mut(id).into_iter().for_each(|log| log.missing_start = start);
        self.note_checkpoint(id);
    }

    /// The log's durable offset or start changed.
    pub(super) fn note_checkpoint(&mut self, id: LogId) {
        let Some(dir) = self.any_log_mut(id).map(|log| log.dir) else { return };
        self.dirs[dir].checkpoint_at.get_or_insert(self.now.plus_millis(self.limits.checkpoint_ms));
    }

    /// As [`LogSet::note_checkpoint`] for a log that the caller holds.
    pub(super) fn note_checkpoint_of(&mut self, log: &Log) {
        self.dirs[log.dir].checkpoint_at.get_or_insert_with(|| self.now.plus_millis(self.limits.checkpoint_ms));
    }

    /// The change should not wait.
    pub(super) fn checkpoint_now(&mut self, id: LogId) {
        let Some(dir) = self.any_log_mut(id).map(|log| log.dir) else { return };
        self.dirs[dir].checkpoint_at = Some(self.now);
    }

    /// Starts every checkpoint that is due.
    pub(super) fn write_checkpoints(&mut self) {
        self.take_written_starts();
        if self.closing.get() {
            // The clean stop writes the last one; two that replace the same file would tear it.
            self.dirs.iter_mut().for_each(|dir| dir.checkpoint_at = None);
            return;
        }
        let retry_ms =
            self.limits.checkpoint_ms.min(if self.starts.are_pending() { SHORTAGE_RETRY_MS } else { u64::MAX });
        for dir in self.dirs.iter_mut().filter(|dir| dir.checkpoint_failed.get() && !dir.checkpointing.get()) {
            dir.checkpoint_at.get_or_insert(self.now.plus_millis(retry_ms));
        }
        let due = |dir: &&DirState| dir.checkpoint_at.is_some_and(|at| at <= self.now) && !dir.checkpointing.get();
        let due: Vec<_> = self.dirs.iter().filter(due).map(|dir| dir.path.clone()).collect();
        for data in due {
            self.write_checkpoint(data);
        }
    }

    fn write_checkpoint(&mut self, data: PathBuf) {
        let Some(job) = self.checkpoint_job(&data, None, false) else { return };
        let markers = self.take_obsolete_markers(&data);
        let Some(dir) = self.dirs.find_mut(&data) else { return };
        dir.checkpoint_at = None;
        dir.checkpointing.set(true);
        let (flag, failed) = (Rc::clone(&dir.checkpointing), Rc::clone(&dir.checkpoint_failed));
        let (starts, written_starts) = (self.pending_starts(&data), Rc::clone(&self.starts.written));
        let (io, descriptors) = (self.io.clone(), Arc::clone(self.devices.descriptors()));
        self.io.spawn(async move {
            let written = job.run(&io).await;
            match &written {
                Ok(()) => written_starts.borrow_mut().extend(starts),
                Err(error) if Shortage::of(error) == Some(Shortage::Files) => descriptors.request(),
                Err(_) => {}
            }
            for marker in markers.iter().filter(|_| written.is_ok()) {
                // One that stays is removed after the next start.
                let _ = file_ops::unlink(&io, marker).await;
            }
            // Said once, however often it is tried.
            let had_failed = failed.replace(written.is_err());
            if let Err(error) = written
                && !had_failed
            {
                tracing::warn!(data = %data.display(), %error, "checkpoint not written, will retry: until then, log recovery after a crash takes longer");
            }
            flag.set(false);
        });
    }

    /// The checkpoint as of now, with the log that the caller holds. `clean` when nothing but it is left to do.
    pub(super) fn checkpoint_job(&self, data: &Path, held: Option<&Log>, clean: bool) -> Option<CheckpointJob> {
        let dir = self.dirs.find(data)?;
        // An earlier checkpoint must not become newer than this one, which is written after it.
        dir.removal_checkpoint.take();
        Some(CheckpointJob {
            lock: dir.lock.clone(),
            data: data.to_owned(),
            path: names::checkpoint(data, self.shard),
            bytes: self.encode_checkpoint(data, held, clean),
        })
    }

    /// The checkpoint that a removal from `log` waits for. Each has an entry per log, so only one is kept waiting.
    pub(super) fn removal_checkpoint(&self, log: &Log) -> Option<SharedCheckpoint> {
        let dir = &self.dirs[log.dir];
        let waiting = dir.removal_checkpoint.take();
        let job = self.checkpoint_job(&dir.path, Some(log), false)?;
        let shared = match waiting {
            Some(waiting) => waiting.update(job).map_or_else(|job| SharedCheckpoint::new(&self.io, job), |()| waiting),
            None => SharedCheckpoint::new(&self.io, job),
        };
        dir.removal_checkpoint.set(Some(shared.clone()));
        Some(shared)
    }

    fn encode_checkpoint(&self, data: &Path, held: Option<&Log>, clean: bool) -> Vec<u8> {
        // A log that is deleted is there until its folder has another name; without its entry an older checkpoint would
        // speak for it.
        let is_gone =
            |log: &Log| matches!(log.health, Health::Deleting { .. }) && !self.leaving.contains(&log.name.dir);
        // For a log that could not be read, an older checkpoint must go on speaking.
        let is_due = |log: &Log| matches!(log.health, Health::Switching { started: true });
        let arrives = |log: &Log| is_due(log) && log.relocation.as_ref().is_some_and(|moving| moving.goal() == data);
        let here = |log: &&Log| (log.name.data_dir() == data || arrives(log)) && !is_gone(log) && !log.unreadable;
        let entry = |log: &Log| {
            let (start, durable) = log.promise(clean);
            let durable =
                if marks::planted!("engine: the checkpoint promises the log's end") { log.end } else { durable };
            let active_bytes = if clean { log.segments.back().map_or(0, |active| active.bytes) } else { 0 };
            let header_proof = log.header_proof(durable);
            CheckpointEntry { uid: log.uid, partition: log.partition, start, durable, active_bytes, header_proof }
        };
        let logs = self.logs.iter().filter_map(Option::as_deref).chain(held);
        let entries = logs.filter(here).map(entry).collect();
        let incarnation = self.dirs.find(data).map_or(0, |dir| dir.incarnation);
        CheckpointFile { incarnation, clean, entries }.to_file()
    }
}
