//! Deletes a whole log. As in Kafka, its directory is renamed with a `-delete` suffix first, and removed after a delay.
//!
//! [`DeletionStep`] lists the steps. A new log of the same name may be created at once, but touches no file until the
//! rename.

use super::LogSet;
use super::journal::CancelProgress;
use super::tasks::LogOutcome;
use crate::log::config::LogId;
use crate::log::dirs::partition_dir;
use crate::log::dirs::strays::{self, StrayLabel};
use crate::log::disk::{file_ops, names};
use crate::log::event::StorageEvent;
use crate::log::limits::{RENAME_BACKOFF_MS, SHORTAGE_RETRY_MS};
use crate::log::state::{DeletionStep, Disposal, Log, LogStatus};
use crate::shard::Io;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

/// The deleted logs whose directories are not renamed yet. Several of them may have the same name.
#[derive(Default)]
pub(super) struct Deletions {
    dirs: BTreeSet<(PathBuf, LogId)>,
    /// By topic id and partition.
    partitions: BTreeSet<([u8; 16], i32, LogId)>,
}

impl Deletions {
    pub(super) fn is_empty(&self) -> bool {
        self.dirs.is_empty()
    }

    /// Whether a deleted log still has the partition directory `dir`.
    pub(super) fn occupies(&self, dir: &Path) -> bool {
        !self.is_empty() && self.dirs.range((dir.to_owned(), LogId(0))..).next().is_some_and(|(found, _)| found == dir)
    }

    /// Whether a deleted log has the directory of `log`, or is the same partition in another log directory.
    pub(super) fn has_predecessor(&self, log: &Log) -> bool {
        let key = |id| (log.topic_id, log.partition, LogId(id));
        self.occupies(&log.name.dir) || self.partitions.range(key(0)..=key(u32::MAX)).next().is_some()
    }

    /// A deleted log has been moved from `old_dir` to another log directory.
    pub(super) fn record_move(&mut self, log: &Log, old_dir: PathBuf) {
        self.dirs.remove(&(old_dir, log.id));
        self.dirs.insert((log.name.dir.clone(), log.id));
    }

    fn insert(&mut self, log: &Log) {
        self.dirs.insert((log.name.dir.clone(), log.id));
        self.partitions.insert((log.topic_id, log.partition, log.id));
    }

    fn remove(&mut self, log: &Log) {
        self.dirs.remove(&(log.name.dir.clone(), log.id));
        self.partitions.remove(&(log.topic_id, log.partition, log.id));
    }
}

impl LogSet {
    /// Deletes the log. [`StorageEvent::Deleted`] follows once its files are removed, after `file.delete.delay.ms`. A
    /// new log may take its name at once.
    pub fn delete(&mut self, id: LogId) {
        self.start_deletion(id, Disposal::Remove);
    }

    /// Removes the log from the set, and keeps its directory with Kafka's `-stray` suffix. That frees its name for
    /// another topic.
    pub fn rename_to_stray(&mut self, id: LogId) {
        self.start_deletion(id, Disposal::KeepAsStray);
    }

    /// Puts `label` into the names of the `-stray` directories that are created for the log from now on.
    pub fn label_strays(&mut self, id: LogId, label: StrayLabel) {
        if let Some(log) = self.logs.get_mut(id) {
            log.dir.stray_label = Some(label);
        }
    }

    /// Declares that a log that was just created has the topic id and partition of an earlier one.
    ///
    /// Checkpoints and the journal identify logs by these alone. So the new log starts with a
    /// [full truncation](LogSet::truncate_fully_and_start_at), which invalidates what they have of the earlier one.
    pub fn supersede(&mut self, id: LogId) {
        let Some(log) = self.logs.get_mut(id) else { return };
        log.journal.may_have_records = true;
        let start = log.offsets.first_readable();
        assert!(self.truncate_fully_and_start_at(id, start).is_ok(), "a new log accepts appends");
    }

    fn start_deletion(&mut self, id: LogId, disposal: Disposal) {
        let Some(log) = self.logs.get_mut(id) else { return };
        log.status = LogStatus::Deleting { disposal, step: DeletionStep::AwaitingIo };
        self.jobs.repairer.cancel(id);
        self.jobs.cleaner.stop(id);

        log.segments.iter().for_each(|segment| segment.is_live.set(false));
        self.memory.discard_tail(log);
        self.reads.segments.invalidate_log(id);
        self.deletions.insert(log);
        self.shortages.end(id);
        self.run_queue.push(log);
    }

    /// The deleted log is quiescent. Removes its spare files and any future log, and renames its directory.
    pub(super) fn rename_deleted_dir(&mut self, log: &mut Log, disposal: Disposal) {
        log.status = LogStatus::Deleting { disposal, step: DeletionStep::Renaming };
        log.writers.clear();
        let (future_dir, spares) = (self.jobs.relocator.abandon(log.id), log.spares.take_all());

        let (io, from, topic_id, partition) = (self.io.clone(), log.name.dir.clone(), log.topic_id, log.partition);
        let to = match disposal {
            Disposal::Remove => names::deleted_dir(&from, &topic_id),
            Disposal::KeepAsStray => strays::new_path(&io, &from, log.dir.stray_label),
        };
        let pending_rename = self.devices.begin_rename();
        self.tasks.spawn_for(log, async move {
            // If these removals fail, the next startup removes the files.
            if let Some(future_dir) = future_dir {
                let _ = file_ops::remove_dir_all(&io, &future_dir).await;
            }
            for spare in spares {
                let _ = file_ops::unlink(&io, &spare).await;
            }

            let result = rename_dir(&io, (&from, &to), &topic_id, partition).await;
            if result.is_err() {
                // The rename may have happened and may never become durable, so it stays pending until a restart.
                std::mem::forget(pending_rename);
            }
            LogOutcome::DirRenamed(result)
        });
    }

    pub(super) fn handle_dir_renamed(&mut self, id: LogId, result: io::Result<()>) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        if let Err(error) = &result {
            tracing::error!(folder = %log.name.dir.display(), %error, "cannot rename a removed log's directory: the next start retries");
        }
        let LogStatus::Deleting { step, .. } = &mut log.status else { unreachable!("a deletion is never undone") };
        *step = DeletionStep::Renamed { is_ok: result.is_ok() };

        // A cancellation record may need the journal space that the log's own records pin.
        self.detach_from_journal(id);
    }

    /// Frees the log's name once no replay of the journal could create its directory again, and starts the delayed
    /// removal.
    pub(super) fn finish_deletion(&mut self, log: &mut Log, disposal: Disposal, is_renamed: bool) {
        let dir = &mut self.dirs[log.dir.log_dir];
        let cancellation = dir.cancel_creation_record(log);
        if cancellation == CancelProgress::Pending {
            return;
        }
        log.status = LogStatus::Deleting { disposal, step: DeletionStep::Removing };
        if is_renamed && cancellation == CancelProgress::Done && !log.dir.may_have_duplicate {
            self.events.push_back(StorageEvent::DirRenamed { id: log.id });
        }
        self.deletions.remove(log);
        dir.checkpoint.schedule_now(self.now);

        // A new log may have been waiting for the name.
        let is_successor = |other: &&mut Log| {
            let is_same_partition = (other.topic_id, other.partition) == (log.topic_id, log.partition);
            (other.name.dir == log.name.dir || is_same_partition) && !other.status.is_deleting()
        };
        if let Some(successor) = self.logs.iter_mut().find(is_successor) {
            self.run_queue.push(successor);
        }

        let (io, delay_ms) = (self.io.clone(), log.config.file_delete_delay_ms);
        let deleted_dir = (disposal == Disposal::Remove).then(|| names::deleted_dir(&log.name.dir, &log.topic_id));
        self.tasks.spawn_for(log, async move {
            let Some(dir) = deleted_dir else { return LogOutcome::Deleted };
            io.sleep_until(io.now().plus_millis(delay_ms)).await;
            let remove = async || file_ops::remove_dir_all(&io, &dir).await;
            if let Err(error) = file_ops::retry_on_shortage(&io, SHORTAGE_RETRY_MS, remove).await {
                tracing::warn!(folder = %dir.display(), %error, "a deleted log's directory is left for the next start");
            }
            LogOutcome::Deleted
        });
    }

    pub(super) fn handle_deleted(&mut self, id: LogId) {
        self.logs.remove(id);
        self.jobs.forget_log(id);
        self.events.push_back(StorageEvent::Deleted { id });
    }
}

/// Durably renames a partition directory, if it is this log's. A log that was never written has none, and another log
/// may have the name by now.
async fn rename_dir(io: &Io, (from, to): (&Path, &Path), topic_id: &[u8; 16], partition: i32) -> io::Result<()> {
    let rename = async || {
        if !partition_dir::belongs_to(io, from, topic_id, partition).await? {
            return Ok(false);
        }
        // The new name is taken if the log was recently moved away from this log directory and back.
        file_ops::remove_dir_all(io, to).await?;
        file_ops::rename(io, from, to).await.map(|()| true)
    };
    let attempt = || file_ops::retry_on_shortage(io, SHORTAGE_RETRY_MS, &rename);

    let (mut needs_fsync, mut backoffs) = (attempt().await, RENAME_BACKOFF_MS.into_iter());
    while let (Err(Some(libc::EIO)), Some(ms)) =
        (needs_fsync.as_ref().map_err(io::Error::raw_os_error), backoffs.next())
    {
        io.sleep_until(io.now().plus_millis(ms)).await;
        // A rename that reported an error may have happened.
        needs_fsync = attempt().await.map(|_| true);
    }
    if needs_fsync? { file_ops::sync_dir_with_retry(io, names::parent(from)).await } else { Ok(()) }
}
