//! Applies time and size retention, and removes the segments below each log's start offset.
//!
//! `maintenance/retention.rs` chooses the segments, and `maintenance/segment_removal.rs` deletes their files.

use super::LogSet;
use super::tasks::LogOutcome;
use crate::log::config::{LogId, RetentionHold};
use crate::log::disk::checkpoint_writer::SharedCheckpoint;
use crate::log::disk::file_ops;
use crate::log::event::StorageEvent;
use crate::log::limits::{FREE_SPACE_MS, SHORTAGE_RETRY_MS};
use crate::log::maintenance::retention::{Candidate, Choice, choose};
use crate::log::maintenance::segment_removal::{Removed, SegmentRemoval};
use crate::log::state::{Log, ObsoleteSegment, Segment};
use crate::log::write::writer::SegmentWriter;
use crate::mem;
use crate::time::Wall;
use log_types::Offset;
use std::collections::BTreeMap;
use std::rc::Rc;

/// A timestamp may be this far ahead without a warning. It is Kafka's default `message.timestamp.after.max.ms`.
const CLOCK_SKEW_MS: i64 = 3_600_000;

/// A log recycles enough files for its next two segments.
const RECYCLED_PER_LOG_MAX: usize = 2;

/// With many busy logs, the recycled files would add up.
const RECYCLED_PER_SHARD_MAX: usize = 8;

/// The checkpoints that the removals of one retention check share, by the index of their log directory.
pub(super) type RemovalCheckpoints = BTreeMap<usize, SharedCheckpoint>;

impl LogSet {
    /// Keeps retention from deleting the records at and above `offset`. It replaces the previous offset of the same
    /// `hold`; `i64::MAX` releases the hold.
    pub fn set_retention_hold(&mut self, id: LogId, hold: RetentionHold, offset: i64) {
        let Some(log) = self.logs.get_mut(id) else { return };
        let was_tiered = log.retention.holds.is_tiered();
        log.retention.holds.set(hold, Offset(offset));
        if !was_tiered && log.retention.holds.is_tiered() {
            self.dirs.iter_mut().for_each(|dir| dir.eviction.start(self.now));
        }

        // A tiered log's snapshots must cover only flushed records, and the existing ones did not wait for a flush.
        if !was_tiered && log.retention.holds.is_tiered() && !log.are_durable_batches_flushed() {
            log.writers.iter_mut().for_each(SegmentWriter::request_flush);
            self.run_queue.push(log);
        }
    }

    /// Applies retention to all logs, unless the shutdown has begun: its last checkpoint must match the files.
    pub(crate) fn check_retention(&mut self) {
        if self.is_closing.get() {
            return;
        }
        // Other users of the buffer pool have no idle check of their own.
        mem::release_idle();
        self.apply_retention_to(Vec::from_iter(self.logs.ids().map(|id| (id, i64::MIN))));
    }

    /// Applies retention to some logs. Each comes with an offset below which its segments are due whatever their age.
    pub(super) fn apply_retention_to(&mut self, logs: impl IntoIterator<Item = (LogId, i64)>) {
        // Advance all start offsets first, so that one checkpoint for each log directory has them all.
        let shortened = Vec::from_iter(logs.into_iter().filter(|&(id, due_end)| self.apply_retention(id, due_end)));
        let mut checkpoints = RemovalCheckpoints::default();
        for (id, _) in shortened {
            self.detach_segments_below_start(id);
            self.remove_obsolete_files(id, &mut checkpoints);
            self.schedule_checkpoint_now(id);
            self.queue_log(id);
        }
    }

    /// Advances the log start offset over expired segments. Returns whether the log has segments to delete.
    fn apply_retention(&mut self, id: LogId, due_end: i64) -> bool {
        let Some(log) = self.logs.get_mut(id).filter(|log| log.status.is_stable()) else { return false };
        let holds = log.retention.holds;
        let mut choice = choose_below(log, holds.lowest(), due_end, self.wall);
        let mut awaits_snapshot = false;

        // An expired active segment is rolled, because only sealed segments are uploaded. The owner is notified when a
        // pending upload blocks retention, because it does not check the upload before then.
        if holds.is_tiered() {
            let due = choose_below(log, holds.replication(), due_end, self.wall);
            if due.remove > choice.remove {
                self.events.push_back(StorageEvent::UploadHoldReached { id });
            }
            if due.roll && !choice.roll && log.status.is_online() {
                log.roll(self.wall);
                self.run_queue.push(log);
            }

            // The deleted records stay in remote storage, so their producer state must survive a crash. Keep the
            // segments that recovery would replay until the pending snapshot is written.
            if let Some(start) = log.snapshots.replay_start() {
                let covered = choose_below(log, Offset(holds.lowest().0.min(start)), due_end, self.wall);
                awaits_snapshot = covered.remove < choice.remove;
                choice = covered;
            }
        }

        log.snapshots.set_blocks_retention(awaits_snapshot);
        if awaits_snapshot {
            self.run_queue.push(log);
        }

        if choice.remove == 0 {
            warn_of_future_timestamp(log, self.wall);
            // An earlier check may have skipped a segment that was being compacted or moved.
            return is_oldest_obsolete(log);
        }

        if choice.roll {
            log.roll(self.wall);
        }
        let start = log.segments.get(choice.remove).map_or(log.offsets.end(), |next| next.base);
        let removed: Vec<_> = log.segments.iter().take(choice.remove).map(|segment| segment.base).collect();
        tracing::info!(log = %log.name.dir.display(), segments = ?removed, "removed by retention");
        if start > log.offsets.first_readable() {
            self.set_log_start(id, start);
        }
        true
    }

    /// Deletes the sealed segments that end at or below the log start offset.
    pub(super) fn delete_segments_below_start(&mut self, id: LogId) {
        self.detach_segments_below_start(id);
        self.remove_obsolete_files(id, &mut RemovalCheckpoints::default());
    }

    /// Moves those segments from the log to its list of obsolete segments.
    fn detach_segments_below_start(&mut self, id: LogId) {
        // A switch to another log directory has already chosen the segments that it takes along.
        let Some(log) = self.logs.get_mut(id).filter(|log| !log.status.is_switching()) else { return };
        while is_oldest_obsolete(log) {
            let is_replacing =
                |oldest: &Segment| log.replacing.as_ref().is_some_and(|range| range.contains(&oldest.base));
            let Some(segment) = log.segments.pop_front_if(|oldest| !is_replacing(oldest)) else { return };
            segment.is_live.set(false);
            let recyclable_bytes = if segment.is_recyclable { segment.bytes } else { 0 };
            log.retention.obsolete.segments.push(ObsoleteSegment { base: segment.base, recyclable_bytes });
            self.reads.segments.invalidate_segment(id, segment.base);
        }
    }

    /// Starts to remove the files of the log's obsolete segments. Any that become obsolete meanwhile wait for the next
    /// removal.
    pub(super) fn remove_obsolete_files(&mut self, id: LogId, checkpoints: &mut RemovalCheckpoints) {
        let is_due = self.logs.get(id).is_some_and(|log| {
            let obsolete = &log.retention.obsolete;
            !obsolete.segments.is_empty() && obsolete.removal_recycles.is_none() && obsolete.retry_at <= self.now
        });
        // The last checkpoint of a shutdown must match the files.
        if !is_due || self.is_closing.get() {
            return;
        }

        let Some(mut log) = self.logs.take(id) else { return };
        let recycle_paths = (0..self.recycling_quota(&log)).map(|_| self.new_spare_path(&log, "recycled")).collect();
        let checkpoint = checkpoints.entry(log.dir.log_dir).or_insert_with(|| self.removal_checkpoint(&log)).clone();
        let removal = SegmentRemoval::begin(&mut log, recycle_paths, checkpoint);

        // The log's task ends with the renames, so that a truncation or deletion need not wait for the delay.
        log.tasks += 1;
        let (io, tasks, delay_ms) = (self.io.clone(), self.tasks.clone(), log.config.file_delete_delay_ms);
        let is_space_low = Rc::clone(&self.dirs[log.dir.log_dir].eviction.is_space_low);
        let is_tiered = log.retention.holds.is_tiered();
        self.io.spawn(async move {
            let (removed, deleted_files) = removal.run(&io).await;
            tasks.report(id, LogOutcome::SegmentsRemoved(removed));

            // The bucket has a tiered log's records, so its files do not wait while their space is needed.
            let unlink_at = io.now().plus_millis(delay_ms);
            while is_tiered && !is_space_low.get() && io.now() < unlink_at {
                io.sleep_until(unlink_at.min(io.now().plus_millis(FREE_SPACE_MS))).await;
            }
            if !is_tiered {
                io.sleep_until(unlink_at).await;
            }
            for file in deleted_files {
                // The log may have been deleted meanwhile. The next startup removes any file that stays.
                let _ = file_ops::unlink(&io, &file).await;
            }
        });
        self.logs.put_back(log);
    }

    /// How many more files `taken`, which is out of its slot, may keep for its next segments.
    fn recycling_quota(&self, taken: &Log) -> usize {
        let is_busy = taken.activity.rate.bytes_per_s >= self.limits.spare_rate_min;
        let uses_direct_io = self.io.caps().direct && !taken.uses_page_cache();
        let needs_space = !self.shortages.is_empty() || self.dirs[taken.dir.log_dir].eviction.is_space_low.get();
        // A recycled file cannot use the journal, in which alone small group commits overlap.
        let dir = &self.dirs[taken.dir.log_dir];
        let has_journal = taken.config.may_journal && !taken.dir.lacks_fallocate && dir.journal.accepts(1);
        let prefers_journal = has_journal && dir.headroom().is_some();
        if !is_busy || !uses_direct_io || taken.dir.is_symlink || needs_space || prefers_journal {
            return 0;
        }

        let kept = |log: &Log| log.spares.recycled_count() + log.retention.obsolete.removal_recycles.unwrap_or(0);
        let (own, others) = (taken.spares.recycled_count(), self.logs.iter().map(kept).sum::<usize>());
        RECYCLED_PER_LOG_MAX.saturating_sub(own).min(RECYCLED_PER_SHARD_MAX.saturating_sub(others + own))
    }

    pub(super) fn handle_segments_removed(&mut self, id: LogId, removed: Removed) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        log.spares.add_recycled(removed.recycled);
        let obsolete = &mut log.retention.obsolete;
        obsolete.removal_recycles = None;

        if !removed.remaining.is_empty() {
            obsolete.segments.splice(0..0, removed.remaining);
            obsolete.retry_at = self.now.plus_millis(if removed.has_released_reserve { 0 } else { SHORTAGE_RETRY_MS });
            self.run_queue.push_at(obsolete.retry_at, id);
        }
        self.delete_segments_below_start(id);
    }
}

/// What retention deletes of the durable segments that end at or below `hold`. That includes the sealed ones that end at or
/// below `due_end`.
fn choose_below(log: &Log, hold: Offset, due_end: i64, wall: Wall) -> Choice {
    let deletable_end = log.offsets.durable().min(hold.0);
    let candidate = |segment: &Segment| Candidate {
        bytes: segment.bytes,
        max_timestamp: retention_timestamp(log, segment, wall),
        is_deletable: segment.end <= deletable_end,
    };
    let choice = choose(&Vec::from_iter(log.segments.iter().map(candidate)), wall, &log.config);

    let inactive = log.segments.iter().take(log.segments.len().saturating_sub(1));
    let due_count = inactive.take_while(|it| it.is_sealed && it.end <= due_end.min(deletable_end)).count();
    Choice { remove: choice.remove.max(due_count), ..choice }
}

/// The timestamp from which a segment ages. Deleting an uploaded one loses nothing, so it counts as old if its age is unknown.
pub(super) fn retention_timestamp(log: &Log, segment: &Segment, wall: Wall) -> i64 {
    let has_known_age = (0..=wall.0.saturating_add(CLOCK_SKEW_MS)).contains(&segment.max_timestamp);
    let counts_as_old = log.retention.holds.is_tiered() && segment.is_sealed && !has_known_age;
    if counts_as_old { 0 } else { segment.max_timestamp }
}

/// Whether the log's oldest segment is sealed and below the log start offset. The active segment always stays.
fn is_oldest_obsolete(log: &Log) -> bool {
    log.segments.len() > 1 && log.segments[0].is_sealed && log.segments[0].end <= log.offsets.first_readable()
}

/// A timestamp in the future keeps its segment, and all later ones, from expiring. Warns once for each such segment.
fn warn_of_future_timestamp(log: &mut Log, wall: Wall) {
    let expires_by_time = log.config.delete_policy && log.config.retention_ms >= 0 && !log.retention.holds.is_tiered();
    let Some(oldest) = log.segments.front().filter(|_| expires_by_time) else { return };
    let ahead_ms = oldest.max_timestamp.saturating_sub(wall.0);
    if ahead_ms > CLOCK_SKEW_MS && log.retention.warned_segment != Some(oldest.base) {
        tracing::warn!(
            log = %log.name.dir.display(), segment = oldest.base, newest_record_ms = oldest.max_timestamp,
            "a record has a future timestamp, so time-based retention keeps this and all later segments until then"
        );
        log.retention.warned_segment = Some(oldest.base);
    }
}
