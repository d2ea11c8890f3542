//! Truncates a log's suffix: for a follower that has diverged from its leader, or to drop unacknowledged batches after
//! a resource shortage, such as a full disk.
//!
//! 1. The log enters [`LogStatus::Truncating`], and its I/O in flight completes.
//! 2. Its journal records are invalidated, so that a replay cannot restore the suffix.
//! 3. The suffix is dropped in memory, and a scan finds the batch boundary at which the log will end.
//! 4. A checkpoint lowers the recovery point, so that recovery does not mistake the truncation for data loss.
//! 5. Later segments are deleted, and the last one is shortened.
//! 6. [`StorageEvent::Truncated`] reports the new log end offset.

use super::LogSet;
use super::failure::IoFailure;
use super::tasks::LogOutcome;
use crate::io::OpenMode;
use crate::log::config::LogId;
use crate::log::dirs::active_marker::ActiveMarker;
use crate::log::dirs::{stray_segments, strays};
use crate::log::disk::checkpoint_writer::CheckpointJob;
use crate::log::disk::open_file::{OpenFile, read_mode};
use crate::log::disk::{file_ops, names};
use crate::log::event::{AppendError, StorageEvent};
use crate::log::format::cleaner_checkpoint::CleanerCheckpoint;
use crate::log::format::index::SegmentIndex;
use crate::log::format::scan::{ScanLimits, Stop, scan_segment};
use crate::log::limits::{BLOCK_BYTES, SHORTAGE_RETRY_MS};
use crate::log::shortage::Shortage;
use crate::log::state::{Log, LogStatus, Segment, TruncationCause};
use crate::log::write::writer::{BatchEnd, SegmentWriter};
use crate::shard::Io;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// The files that a truncation changes.
pub(super) struct TruncationPlan {
    /// The base offset, path and current size of the segment in which the log will end.
    base: i64,
    path: PathBuf,
    bytes: u64,
    /// That segment's file may never have been created.
    may_lack_file: bool,
    /// The files to delete, in the order of their offsets.
    obsolete_files: Vec<PathBuf>,
    /// Durable batches are removed.
    lowers_recovery_point: bool,
}

/// What a truncation leaves of the last segment.
pub(super) struct RemainingSegment {
    index: SegmentIndex,
    /// The bytes of its last, incomplete block, which the next direct write has to repeat.
    partial_block: Vec<u8>,
    has_file: bool,
}

/// The disk operations of a truncation. All of them can be repeated.
pub(super) struct TruncationJob {
    plan: Box<TruncationPlan>,
    remaining: Box<RemainingSegment>,
    /// The log's directory exists.
    has_dir: bool,
    topic_id: [u8; 16],
    /// Lowers the recovery point.
    checkpoint: Option<CheckpointJob>,
    /// Present if the truncation removes compacted batches.
    cleaner_checkpoint: Option<CleanerCheckpoint>,
    /// The removed batches are kept in this directory.
    stray_dir: Option<PathBuf>,
}

impl LogSet {
    /// Truncates the log for a leader whose `epoch` ends at `leader_end` (KIP-101, KIP-279). Neither may be negative.
    ///
    /// The log is truncated to `leader_end`, or to the start of its own next epoch if that is lower. If the logs
    /// diverge below the local log start offset, or its next epoch begins exactly there, it is
    /// [truncated fully](LogSet::truncate_fully_and_start_at).
    /// [`StorageEvent::Truncated`] follows, even if nothing is removed.
    ///
    /// A log that refuses appends returns that error, and is not changed.
    pub fn truncate_to_epoch_end(&mut self, id: LogId, epoch: i32, leader_end: i64) -> Result<(), AppendError> {
        assert!(epoch >= 0 && leader_end >= 0, "epoch {epoch} cannot end at {leader_end}");
        let log = self.logs.get(id).ok_or(AppendError::Deleted)?;
        log.status.check_appendable()?;

        let next_epoch_start = log.epochs.entries().iter().find(|&&(known, _)| known > epoch).map(|&(_, start)| start);
        let next_epoch_start =
            next_epoch_start.filter(|_| !marks::injected_bug!("engine: truncate by the leader's epoch end alone"));
        let to = leader_end.min(next_epoch_start.unwrap_or(log.offsets.end()));

        // The leader epoch cache clamps start offsets to the local log start offset. If the divergent epoch starts
        // exactly there, the first segment may hold earlier batches of it, from which recovery would restore that
        // epoch. So the log is truncated fully.
        let start = log.offsets.first_readable();
        if to < start || next_epoch_start == Some(start) {
            return self.truncate_fully_and_start_at(id, to);
        }
        self.truncate_suffix(id, to);
        Ok(())
    }

    /// Durably removes every batch that contains `to_offset` or a later offset (Kafka's `truncateTo`), but nothing
    /// below the local log start offset. Meanwhile, appends fail with [`AppendError::Busy`].
    ///
    /// [`StorageEvent::Truncated`] reports the end of the last remaining batch. That is below `to_offset` if
    /// `to_offset` is inside a batch or in a gap.
    ///
    /// A log that is unwritable, being deleted, already truncating, or draining after a shortage ignores the call, and
    /// reports no event for it.
    pub fn truncate_suffix(&mut self, id: LogId, to_offset: i64) {
        let Some(log) = self.logs.get_mut(id) else { return };
        if !log.status.is_stable() && !log.status.is_switching() {
            return;
        }

        let (to, end) = (to_offset.max(log.offsets.first_readable()), log.offsets.end());
        if to >= end {
            log.epochs.truncate_suffix(end);
            self.events.push_back(StorageEvent::Truncated { id, end });
        } else if log.status.is_switching() {
            // The switch to another log directory cannot be interrupted, so the truncation follows it.
            log.truncation.deferred_to = Some(to);
        } else {
            log.status = LogStatus::truncation_requested(to);
            self.jobs.cleaner.stop(id);
            self.run_queue.push(log);
        }
    }

    /// Saves the batches that the truncation just requested will remove, in a new `-stray` directory. Returns that
    /// directory, or `None` if nothing is being removed.
    pub fn keep_truncated(&mut self, id: LogId) -> Option<PathBuf> {
        let log = self.logs.get_mut(id)?;
        let LogStatus::Truncating { cause: TruncationCause::Requested, is_started: false, .. } = log.status else {
            return None;
        };
        log.truncation.stray_dir = Some(strays::new_path(&self.io, &log.name.dir, log.dir.stray_label));
        log.truncation.stray_dir.clone()
    }

    /// Starts the log's pending truncation, once no I/O on its files is in flight and the journal cannot undo it.
    pub(super) fn try_start_truncation(&mut self, log: &mut Log, cause: TruncationCause) {
        // The log is not quiescent during this write, so the truncation follows it.
        self.start_remote_state_write(log);

        // Only a requested truncation waits for all writes. One after a resource shortage drops the unwritten batches.
        let is_written = cause != TruncationCause::Requested || log.writers.iter().all(SegmentWriter::is_written);
        if !log.is_quiescent() || !is_written {
            return;
        }
        // A full truncation deletes by directory listing and rewrites the partition's checkpoint entry, so the deletion
        // of an earlier log of this partition must have finished.
        let is_full_truncation = log.truncation.restart_at.is_some();
        if (is_full_truncation && self.deletions.has_predecessor(log)) || !self.invalidate_journal_records(log) {
            return;
        }

        let LogStatus::Truncating { to, is_started, .. } = &mut log.status else { return };
        *is_started = true;
        let to = *to;
        self.jobs.relocator.restart(log.id);
        if is_full_truncation { self.start_full_truncation(log) } else { self.start_truncation(log, to) }
    }

    /// Drops the records from the offset `to` on in memory, and starts the scan for the batch that contains it.
    fn start_truncation(&mut self, log: &mut Log, to: i64) {
        let Some(at) = log.floor_segment(to) else { unreachable!("a truncation is not below the first segment") };
        // `to` may be in a gap between two segments, which Kafka's log cleaner can leave.
        let to = to.min(log.segments[at].end);
        log.truncation.old_recovery_point = Some(log.recovery_point());
        self.memory.discard_tail(log);

        let mut obsolete_files = Vec::new();
        for segment in log.segments.drain(at + 1..) {
            segment.is_live.set(false);
            obsolete_files.extend([segment.path, names::index(&log.name.dir, segment.base)]);
        }
        let last = &log.segments[at];
        let (base, path, bytes) = (last.base, last.path.clone(), last.bytes);
        last.is_live.set(false);
        obsolete_files.push(names::index(&log.name.dir, base));
        self.reads.segments.invalidate_log(log.id);

        // The writers of older segments stay, because they may still have to flush and seal.
        let may_lack_file = log.writer(base).is_some_and(|writer| !writer.is_created());
        log.writers.retain(|writer| writer.base < base);
        log.seal_retries.bases.retain(|unsealed| *unsealed < base);

        let lowers_recovery_point = to < log.offsets.durable();
        log.lower_end(to);
        let plan = Box::new(TruncationPlan { base, path, bytes, may_lack_file, obsolete_files, lowers_recovery_point });
        let scan = scan_task(self.io.clone(), plan, to, log.config.index_interval_bytes, 0);
        self.tasks.spawn_for(log, scan);
    }

    /// The scan has found the new log end offset. Starts to change the files.
    pub(super) fn handle_truncation_point(
        &mut self,
        id: LogId,
        mut plan: Box<TruncationPlan>,
        result: io::Result<Box<RemainingSegment>>,
    ) {
        let remaining = match result {
            Ok(remaining) => remaining,
            Err(error) if Shortage::of(&error).is_some() => {
                let Some(log) = self.logs.get_mut(id) else { return };
                let (to, interval_bytes) = (log.offsets.end(), log.config.index_interval_bytes);
                return self
                    .tasks
                    .spawn_for(log, scan_task(self.io.clone(), plan, to, interval_bytes, SHORTAGE_RETRY_MS));
            }
            Err(error) => return self.mark_unwritable(id, &IoFailure::of_truncation(plan.base, error)),
        };
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let LogStatus::Truncating { is_started: true, .. } = log.status else { return };

        let end = remaining.index.end_offset;
        log.lower_end(end);
        log.truncation.old_recovery_point = None;

        // Producer snapshots above the new log end offset are stale, because their offsets will be reused.
        let snapshots = log.snapshots.truncate_to(end);
        plan.obsolete_files.extend(snapshots.into_iter().map(|offset| names::snapshot(&log.name.dir, offset)));

        // Journal replay skips the segments below `gaps_below`, the offset up to which compaction may have left gaps.
        // Lower it, because the batches that are appended from `end` on may need a replay.
        let cleaner_checkpoint = (log.cleaner_checkpoint.gaps_below > end).then(|| {
            log.cleaner_checkpoint.gaps_below = end;
            log.cleaner_checkpoint
        });

        let (log_dir, has_dir, stray_dir) = (log.dir.log_dir, log.dir.exists, log.truncation.stray_dir.clone());
        let topic_id = log.topic_id;
        let checkpoint = plan.lowers_recovery_point.then(|| self.checkpoint_job(log_dir, None));
        let job = TruncationJob { plan, remaining, has_dir, topic_id, checkpoint, cleaner_checkpoint, stray_dir };
        self.spawn_for(id, truncation_task(self.io.clone(), Box::new(job)));
    }

    pub(super) fn handle_truncated(&mut self, id: LogId, mut job: Box<TruncationJob>, result: io::Result<()>) {
        match result {
            Ok(()) => self.reopen_last_segment(id, *job.remaining),
            Err(error) if Shortage::of(&error).is_some() => {
                // A log that was deleted meanwhile needs no truncation.
                let Some(log) = self.logs.get(id) else { return };
                // Newer checkpoints may have been written meanwhile, and the old one must not overwrite them.
                job.checkpoint = job.checkpoint.is_some().then(|| self.checkpoint_job(log.dir.log_dir, None));
                self.spawn_for(id, truncation_task(self.io.clone(), job));
            }
            Err(error) => self.mark_unwritable(id, &IoFailure::of_truncation(job.plan.base, error)),
        }
    }

    /// The files are truncated. Makes what remains of the last segment the active segment.
    fn reopen_last_segment(&mut self, id: LogId, remaining: RemainingSegment) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let LogStatus::Truncating { cause, .. } = log.status else { return };
        let Some(segment) = log.segments.back_mut() else { return };
        let SegmentIndex { base_offset: base, bytes: position, end_offset: offset, header_crc, .. } = remaining.index;
        assert!(segment.base == base && log.offsets.end() == offset, "the log ends where the scan said");

        // The scan has verified the remaining batches, so any damage that was known is gone.
        let verified = Segment::new(&log.name.dir, Rc::new(remaining.index), segment.created);
        *segment = Segment { renaming_file: segment.renaming_file.take(), ..verified };
        log.writers.push_back(match remaining.has_file {
            true => SegmentWriter::new(base, BatchEnd { position, offset, header_crc }),
            false => SegmentWriter::without_file(base),
        });
        log.tail.reset(remaining.partial_block);
        log.epochs.truncate_suffix(offset);

        self.finish_truncation(id, cause, offset);
        self.schedule_checkpoint(id);
    }

    /// Leaves [`LogStatus::Truncating`], and reports the new log end offset `end`.
    pub(super) fn finish_truncation(&mut self, id: LogId, cause: TruncationCause, end: i64) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        log.truncation.stray_dir = None;
        match cause {
            // If the log was suspended before, its next write shows whether the shortage persists.
            TruncationCause::Requested => {
                (log.status, log.dir.open_failing_since) = (LogStatus::Online, None);
                self.shortages.end(id);
                self.events.push_back(StorageEvent::Truncated { id, end });
            }
            TruncationCause::Shortage(need) => {
                let probe_at = self.now.plus_millis(SHORTAGE_RETRY_MS);
                log.status = LogStatus::Suspended { need, probe_at, is_probing: false };
                self.run_queue.push_at(probe_at, id);
                self.events.push_back(StorageEvent::NonDurableDropped { id, from: end, shortage: need.shortage });

                // This truncation also covers a requested one that the shortage interrupted, so report that one too.
                if log.truncation.deferred_to.take().is_some() {
                    self.events.push_back(StorageEvent::Truncated { id, end });
                }
            }
        }
    }
}

async fn scan_task(io: Io, plan: Box<TruncationPlan>, to: i64, interval_bytes: u32, delay_ms: u64) -> LogOutcome {
    if delay_ms > 0 {
        io.sleep_until(io.now().plus_millis(delay_ms)).await;
    }
    let result = scan_remaining(&io, &plan, to, interval_bytes).await.map(Box::new);
    LogOutcome::TruncationPointFound { plan, result }
}

/// Verifies and indexes the segment's batches that end at or below the offset `to`. Changes nothing.
async fn scan_remaining(io: &Io, plan: &TruncationPlan, to: i64, interval_bytes: u32) -> io::Result<RemainingSegment> {
    let empty = SegmentIndex::new(plan.base);
    let file = match OpenFile::open(io, &plan.path, read_mode(io)).await {
        Err(error) if plan.may_lack_file && error.kind() == io::ErrorKind::NotFound => {
            return Ok(RemainingSegment { index: empty, partial_block: Vec::new(), has_file: false });
        }
        opened => opened?,
    };

    let limits = ScanLimits { interval_bytes, upto: to, ..ScanLimits::default() };
    let scanned = scan_segment(io, &file, empty, &limits, |_, _| {}).await?;
    assert!((scanned.partial_block.len() as u64) < BLOCK_BYTES, "a partial block is less than a block");

    // The scan has stopped at a corrupt batch. Truncating there would remove batches that have to stay.
    let end = scanned.index.end_offset;
    if scanned.stop != Stop::Limit && end != to {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("offset {end}: {}", scanned.stop)));
    }
    Ok(RemainingSegment { index: scanned.index, partial_block: scanned.partial_block, has_file: true })
}

async fn truncation_task(io: Io, job: Box<TruncationJob>) -> LogOutcome {
    let result = job.run(&io).await;
    back_off_after_shortage(&io, &result).await;
    LogOutcome::Truncated { job, result }
}

/// Backs off if `result` is a resource shortage. The failed task sleeps before it reports its result, so that the retry
/// can run at once. A retry captures the checkpoint when it is spawned: if it slept, it could overwrite a newer one.
pub(super) async fn back_off_after_shortage(io: &Io, result: &io::Result<()>) {
    if result.as_ref().is_err_and(|error| Shortage::of(error).is_some()) {
        io.sleep_until(io.now().plus_millis(SHORTAGE_RETRY_MS)).await;
    }
}

impl TruncationJob {
    async fn run(&self, io: &Io) -> io::Result<()> {
        let (TruncationPlan { path, bytes, obsolete_files, .. }, remaining) = (&*self.plan, &self.remaining.index);
        if let Some(checkpoint) = &self.checkpoint {
            checkpoint.clone().run(io).await?;
        }

        // Delete the newest first, so that a crash leaves no gap, and each index before its segment.
        for obsolete in obsolete_files.iter().rev() {
            let is_segment = obsolete.extension() == path.extension();
            if let Some(stray_dir) = self.stray_dir.as_ref().filter(|_| is_segment) {
                stray_segments::keep_segment(io, obsolete, stray_dir).await?;
            }
            file_ops::unlink(io, obsolete).await?;
        }
        let dir = names::parent(path);
        if self.has_dir || self.remaining.has_file {
            ActiveMarker { topic_id: self.topic_id, base: remaining.base_offset }.place(io, dir, None).await;
            file_ops::sync_dir(io, dir).await?;
        }

        if let Some(stray_dir) = self.stray_dir.as_ref().filter(|_| *bytes > remaining.bytes) {
            let copy = names::segment(stray_dir, remaining.end_offset);
            stray_segments::keep_bytes(io, path, remaining.bytes..*bytes, &copy).await?;
        }

        // Shorten the file only now that its index is durably gone. Recovery would trust an index that a crash brought
        // back.
        if self.remaining.has_file {
            let file = OpenFile::open(io, path, OpenMode::Write).await?;
            file_ops::set_len(io, &file, remaining.bytes).await?;
            file_ops::sync_data(io, &file).await?;
        }

        // This comes last: as long as a crash may leave compacted batches, recovery must expect their gaps.
        if let Some(cleaner_checkpoint) = self.cleaner_checkpoint {
            cleaner_checkpoint.write(io, dir).await?;
        }
        Ok(())
    }
}
