//! Removes all of a log's records, and restarts it at another offset. A follower does so when its log ends below the
//! leader's log start offset.
//!
//! It waits for the log's I/O like any truncation (`truncate.rs`), and reads no segment.
//!
//! ```text
//!   checkpoint of an empty log ─▶ delete the files, newest first ─▶ checkpoint of the new offset ─▶ Truncated
//! ```

use super::LogSet;
use super::failure::IoFailure;
use super::tasks::LogOutcome;
use super::truncate::back_off_after_shortage;
use crate::log::config::LogId;
use crate::log::dirs::{partition_dir, stray_segments};
use crate::log::disk::file_ops;
use crate::log::disk::names::{self, FileKind};
use crate::log::event::{AppendError, StorageEvent};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::epochs::Epochs;
use crate::log::shortage::Shortage;
use crate::log::state::{Log, LogStatus, ObsoleteSegments, Offsets};
use crate::shard::Io;
use std::io;
use std::path::Path;

/// Each step begins with a checkpoint, and can be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FullTruncationStep {
    /// The log is empty at its old start offset, and its files are deleted.
    DeleteFiles,
    /// The log is empty at its new start offset.
    Restart,
}

impl LogSet {
    /// Durably removes all batches, snapshots and leader epochs. The log then starts and ends at `offset`, which may be
    /// above or below its old offsets, but not negative.
    ///
    /// Meanwhile, appends fail with [`AppendError::Busy`]. [`StorageEvent::Truncated`] follows, and then
    /// `LogStartAdvanced` if the start offset has risen. A crash before that leaves the empty log or a prefix of the
    /// old one. On a full disk it may leave a suffix instead, because the oldest segments are then deleted first.
    ///
    /// A log that refuses appends returns that error, and is not changed. The exception is a log that only waits for
    /// disk space.
    pub fn truncate_fully_and_start_at(&mut self, id: LogId, offset: i64) -> Result<(), AppendError> {
        assert!(offset >= 0, "a log cannot start at {offset}");
        let log = self.logs.get_mut(id).ok_or(AppendError::Deleted)?;
        if !matches!(log.status, LogStatus::Suspended { need, .. } if need.shortage == Shortage::DiskSpace) {
            log.status.check_appendable()?;
        }

        log.truncation.restart_at = Some(offset);
        log.offsets.set_missing_start(None);
        log.status = LogStatus::truncation_requested(log.offsets.first_readable());
        self.jobs.cleaner.stop(id);
        self.run_queue.push(log);
        Ok(())
    }

    /// Empties the log in memory, and starts to delete its files.
    pub(super) fn start_full_truncation(&mut self, log: &mut Log) {
        self.memory.discard_tail(log);
        self.reads.segments.invalidate_log(log.id);
        // The old batches in a recycled file may be above the new start offset, where recovery would mistake them for
        // new ones.
        if !marks::injected_bug!("engine: recycle the files of a log that was emptied") {
            self.tasks.unlink_spares(log.spares.take_all());
        }

        log.segments.drain(..).for_each(|segment| segment.is_live.set(false));
        log.writers.clear();
        log.seal_retries.bases.clear();
        log.snapshots.forget_files();
        log.retention.obsolete = ObsoleteSegments::default();
        log.cleaner_checkpoint = CleanerCheckpoint::default();
        log.epochs = Epochs::default();
        log.lower_end(log.offsets.first_readable());
        self.jobs.cleaner.reset_backoff(log.id);
        self.start_full_truncation_step(log, FullTruncationStep::DeleteFiles);
    }

    pub(super) fn handle_full_truncation_step(&mut self, id: LogId, step: FullTruncationStep, result: io::Result<()>) {
        let Some(log) = self.logs.get_mut(id) else { return };
        let LogStatus::Truncating { to: old_start, cause, .. } = log.status else { return };
        let Some(offset) = log.truncation.restart_at else { return };

        let next = match (result, step) {
            (Err(error), _) if Shortage::of(&error).is_some() => step,
            (Err(error), _) => return self.mark_unwritable(id, &IoFailure::new("empty the log", offset, error)),
            (Ok(()), FullTruncationStep::DeleteFiles) => {
                (log.offsets, log.dir.exists) = (Offsets::new(offset, offset), true);
                FullTruncationStep::Restart
            }
            (Ok(()), FullTruncationStep::Restart) => {
                log.truncation.restart_at = None;
                log.snapshots.discard_pending();
                self.finish_truncation(id, cause, offset);
                return self
                    .events
                    .extend((offset > old_start).then_some(StorageEvent::LogStartAdvanced { id, start: offset }));
            }
        };

        let Some(mut log) = self.logs.take(id) else { return };
        self.start_full_truncation_step(&mut log, next);
        self.logs.put_back(log);
    }

    fn start_full_truncation_step(&self, log: &mut Log, step: FullTruncationStep) {
        let skips_checkpoint = match step {
            FullTruncationStep::DeleteFiles => {
                marks::injected_bug!("engine: empty a log without lowering its recovery point")
            }
            FullTruncationStep::Restart => marks::injected_bug!("engine: forget where an emptied log begins"),
        };
        let checkpoint = (!skips_checkpoint).then_some(self.checkpoint_job(log.dir.log_dir, Some(log)));
        let (io, dir, stray_dir) = (self.io.clone(), log.name.dir.clone(), log.truncation.stray_dir.clone());
        let (topic_id, partition, has_dir) = (log.topic_id, log.partition, log.dir.exists);
        let deletes_files = step == FullTruncationStep::DeleteFiles;

        self.tasks.spawn_for(log, async move {
            let run = async {
                if let Some(checkpoint) = checkpoint {
                    let written = checkpoint.run(&io).await;
                    let is_disk_full =
                        written.as_ref().is_err_and(|error| Shortage::of(error) == Some(Shortage::DiskSpace));
                    if is_disk_full && deletes_files && has_dir && stray_dir.is_none() {
                        delete_all_but_newest(&io, &dir).await?;
                    }
                    written?;
                }
                // Recovery finds logs by their directories, so even an empty log needs one to keep its offset.
                if !has_dir {
                    partition_dir::create_partition_dir(&io, &dir, &topic_id, partition).await?;
                }
                if deletes_files { delete_contents(&io, &dir, stray_dir.as_deref()).await } else { Ok(()) }
            };
            let result = run.await;
            back_off_after_shortage(&io, &result).await;
            LogOutcome::FullTruncationStepEnded { step, result }
        });
    }
}

/// Frees space for the checkpoint. As in retention, segments that are deleted oldest first need no checkpoint
/// themselves.
async fn delete_all_but_newest(io: &Io, dir: &Path) -> io::Result<()> {
    let mut bases = names::offsets(&file_ops::list(io, dir).await?, FileKind::Segment);
    bases.pop();
    for base in bases {
        delete_segment(io, dir, base).await?;
    }
    Ok(())
}

/// Deletes a segment and its indexes. Each deletion is durable before the next, so that a crash leaves no gap.
async fn delete_segment(io: &Io, dir: &Path, base: i64) -> io::Result<()> {
    for path in names::kafka_indexes(dir, base).into_iter().chain([names::index(dir, base), names::segment(dir, base)])
    {
        file_ops::unlink(io, &path).await?;
    }
    file_ops::sync_dir(io, dir).await
}

/// Deletes the segments and every file that describes them. It lists the directory, which may still have segments that
/// retention has already dropped from the log.
async fn delete_contents(io: &Io, dir: &Path, stray_dir: Option<&Path>) -> io::Result<()> {
    let entries = file_ops::list(io, dir).await?;
    for entry in &entries {
        let kind = FileKind::of(&entry.name);
        let describes_log = matches!(kind, FileKind::Snapshot(_) | FileKind::KafkaEpochs | FileKind::ActiveMarker);
        if describes_log || names::is_kafka_snapshot(&entry.name) {
            file_ops::unlink(io, &dir.join(&entry.name)).await?;
        }
    }
    file_ops::sync_dir(io, dir).await?;

    for base in names::offsets(&entries, FileKind::Segment).into_iter().rev() {
        if let Some(stray_dir) = stray_dir {
            stray_segments::keep_segment(io, &names::segment(dir, base), stray_dir).await?;
        }
        delete_segment(io, dir, base).await?;
    }

    for name in [names::COMPACTED, names::GAPS] {
        file_ops::unlink(io, &dir.join(name)).await?;
    }
    file_ops::sync_dir(io, dir).await
}
