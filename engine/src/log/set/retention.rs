//! Applying retention: whole segments leave at the front, and memory and descriptors that fell idle are given back.

use super::LogSet;
use super::outcome::Result;
use crate::io::Op;
use crate::log::config::{LogId, RetentionHold};
use crate::log::disk::checkpoint_writer::SharedCheckpoint;
use crate::log::disk::{file_ops, names};
use crate::log::limits::{CHUNK_MIN, SHORTAGE_RETRY_MS};
use crate::log::maintenance::retention::{Candidate, choose};
use crate::log::shortage::Shortage;
use crate::log::state::{Health, Log, OldSegment, Segment};
use crate::log::write::rate::Rate;
use crate::log::write::writer::{SegmentWriter, WriterFile};
use crate::mem;
use crate::shard::Io;
use crate::time::Wall;
use log_types::Offset;
use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// Clocks differ; Kafka takes records as far ahead.
const FUTURE_MS: i64 = 3_600_000;

/// Recycled files kept a log: the next segment and the one after.
const RECYCLED_MAX: usize = 2;

/// Recycled files kept a shard: with many busy logs they would add up.
const RECYCLED_IN_ALL_MAX: usize = 8;

/// A recycled file takes at most this part of the free space: room for records comes first.
const SPARE_SHARE: u64 = 16;

impl Log {
    /// A record with a time that has not come keeps its segment, and those behind it, from getting too old: said once of each.
    fn tell_of_future(&mut self, wall: Wall) {
        let Some(oldest) = self.segments.front().filter(|_| self.config.delete_policy && self.config.retention_ms >= 0)
        else {
            return;
        };
        let ahead_ms = oldest.max_timestamp.saturating_sub(wall.0);
        if ahead_ms > FUTURE_MS && self.told_of_future != Some(oldest.base) {
            tracing::warn!(
                log = %self.name.dir.display(), segment = oldest.base, newest_record_ms = oldest.max_timestamp,
                "a record has a future timestamp, so time-based retention keeps this and all later segments until then"
            );
            self.told_of_future = Some(oldest.base);
        }
    }
}

/// The checkpoints that removals of one look wait for, by data folder.
pub(super) type Checkpoints = HashMap<PathBuf, SharedCheckpoint>;

impl LogSet {
    /// Declares that the log has replicas on other nodes, from which it can be repaired.
    ///
    /// From now on, a lost segment file is left to repair instead of fencing the log, each new segment gets a marker file, and
    /// compaction keeps the first batch of each leader epoch.
    pub fn mark_replicated(&mut self, id: LogId) {
        self.set_replicated(id, true);
    }

    pub(crate) fn set_replicated(&mut self, id: LogId, is_replicated: bool) {
        self.log_mut(id).into_iter().for_each(|log| log.is_replicated = is_replicated);
    }

    /// Keeps retention from deleting the records at and above `offset`, and has no other effect. It replaces the previous offset of
    /// the same `hold`; `i64::MAX` releases the hold.
    pub fn set_retention_hold(&mut self, id: LogId, hold: RetentionHold, offset: i64) {
        self.log_mut(id).into_iter().for_each(|log| log.retention_holds.set(hold, Offset(offset)));
    }

    /// Not while the set ends: its last checkpoint says what is there, so nothing leaves beside it.
    pub(crate) fn check_retention(&mut self) {
        if self.closing.get() {
            return;
        }
        // For what other than logs leaves behind, which nothing else would look at.
        mem::release_idle();
        let shorter: Vec<_> = (0..self.logs.len()).map(|at| LogId(at as u32)).filter(|&id| self.retain(id)).collect();
        // Only when all starts have risen: one checkpoint then says so of all of them.
        let mut checkpoints = Checkpoints::default();
        for id in shorter {
            self.remove_with(id, &mut checkpoints);
            self.checkpoint_now(id);
            self.mark_dirty(id);
        }
    }

    /// Raises the start of a log whose oldest segments are to go; true if there are such.
    fn retain(&mut self, id: LogId) -> bool {
        let wall = self.wall;
        let Some(log) = self.log_mut(id) else { return false };
        if !matches!(log.health, Health::Good | Health::Short { .. }) {
            return false;
        }
        let candidate = |segment: &Segment| Candidate {
            bytes: segment.bytes,
            max_timestamp: segment.max_timestamp,
            durable: segment.end <= log.durable.min(log.retention_holds.lowest().0),
        };
        let candidates: Vec<_> = log.segments.iter().map(candidate).collect();
        let choice = choose(&candidates, wall, &log.config);
        if choice.remove == 0 {
            log.tell_of_future(wall);
            // A segment stays below the start while compaction swaps it.
            return log.segments.len() > 1 && log.segments[0].is_sealed && log.segments[0].end <= log.start;
        }
        if choice.roll {
            log.roll(wall);
        }
        let start = log.segments.get(choice.remove).map_or(log.end, |next| next.base);
        let removed: Vec<_> = log.segments.iter().take(choice.remove).map(|segment| segment.base).collect();
        tracing::info!(log = %log.name.dir.display(), segments = ?removed, "removed by retention");
        if start > log.start {
            self.move_start(id, start);
        }
        true
    }

    /// Takes whole segments below the log's start out of service; the active segment stays.
    pub(super) fn remove_below_start(&mut self, id: LogId) {
        self.remove_with(id, &mut Checkpoints::default());
    }

    /// As [`LogSet::remove_below_start`], by checkpoints that others wait for as well; they know this log's start.
    fn remove_with(&mut self, id: LogId, checkpoints: &mut Checkpoints) {
        loop {
            let Some(log) = self.log_mut(id) else { return };
            // A segment that is still being sealed goes once it is sealed.
            let front = log.segments.front().map_or(log.end, |oldest| oldest.base);
            let is_swapping = log.compaction.swapping.as_ref().is_some_and(|range| range.contains(&front));
            let is_obsolete = log.segments.len() > 1
                && !is_swapping
                && log.segments.front().is_some_and(|oldest| oldest.end <= log.start && oldest.is_sealed);
            let Some(segment) = log.segments.pop_front_if(|_| is_obsolete) else { break };
            segment.alive.set(false);
            let reusable_bytes = if segment.is_native { segment.bytes } else { 0 };
            log.obsolete.segments.push(OldSegment { base: segment.base, reusable_bytes });
            self.files.borrow_mut().forget(id, segment.base);
            self.indexes.borrow_mut().forget(id, segment.base);
        }
        self.take_obsolete_away(id, checkpoints);
    }

    /// Starts taking the files of obsolete segments away; what comes meanwhile goes with the next round.
    pub(super) fn take_obsolete_away(&mut self, id: LogId, checkpoints: &mut Checkpoints) {
        let now = self.now;
        let is_due = |log: &Log| !log.obsolete.segments.is_empty() && !log.obsolete.is_leaving;
        // Not while the set ends: its last checkpoint says what is there.
        if self.closing.get() || !self.log(id).is_some_and(|log| is_due(log) && log.obsolete.retry_at <= now) {
            return;
        }
        let Some(mut log) = self.logs.get_mut(id.0 as usize).and_then(Option::take) else { return };
        let is_hot = log.rate.bytes_per_s >= self.limits.spare_rate_min;
        let may_recycle =
            is_hot && self.io.caps().direct && !log.is_cached() && !log.is_linked && self.short.is_empty();
        let most = if may_recycle { self.recycled_most(&log) } else { 0 };
        let recycled: Vec<_> = (0..most).map(|_| self.private_path(&log, "recycled")).collect();
        (log.obsolete.is_leaving, log.obsolete.recycling) = (true, recycled.len());
        let data = log.name.data_dir();
        if !checkpoints.contains_key(data)
            && let Some(checkpoint) = self.removal_checkpoint(&log)
        {
            checkpoints.insert(data.to_owned(), checkpoint);
        }
        let oldest = log.segments.front().map(|segment| segment.base);
        let job = RemoveJob {
            leaves_no_file: log.writers.iter().any(|writer| Some(writer.base) == oldest && !writer.is_created()),
            checkpoint: checkpoints.get(data).cloned(),
            dir: log.name.dir.clone(),
            segments: std::mem::take(&mut log.obsolete.segments),
            recycled,
            data: data.to_owned(),
            delay_ms: log.config.file_delete_delay_ms,
        };
        let (io, outcomes) = (self.io.clone(), Rc::clone(&self.outcomes));
        log.tasks += 1;
        self.io.spawn(async move {
            let (removed, deleted) = job.take_out_of_service(&io).await;
            // The log may be deleted while files wait, so the wait is not the log's task any more.
            outcomes.borrow_mut().push_back(super::Outcome { id, result: Result::Removed(removed) });
            io.sleep_until(io.now().plus_millis(job.delay_ms)).await;
            for file in deleted {
                // Its folder may have been deleted meanwhile; a leftover is removed at the next start.
                let _ = file_ops::unlink(&io, &file).await;
            }
        });
        self.logs[id.0 as usize] = Some(log);
    }

    /// How many files more may be kept for later segments of `log`, which the caller holds.
    fn recycled_most(&self, log: &Log) -> usize {
        let others: usize = self.logs.iter().flatten().map(|log| log.recycled.len() + log.obsolete.recycling).sum();
        let own = log.recycled.len();
        RECYCLED_MAX.saturating_sub(own).min(RECYCLED_IN_ALL_MAX.saturating_sub(others + own))
    }

    pub(super) fn removed(&mut self, id: LogId, removed: Removed) {
        let retry_at = self.now.plus_millis(if removed.has_released_reserve { 0 } else { SHORTAGE_RETRY_MS });
        let Some(log) = self.any_log_mut(id) else { return };
        log.recycled.extend(removed.recycled);
        (log.obsolete.is_leaving, log.obsolete.recycling) = (false, 0);
        if !removed.left.is_empty() {
            log.obsolete.segments.splice(0..0, removed.left);
            log.obsolete.retry_at = retry_at;
            self.timers.insert((retry_at, id));
        }
        self.remove_below_start(id);
    }

    /// Removes private files that nothing refers to any more.
    pub(super) fn unlink_all(&self, files: Vec<PathBuf>) {
        if files.is_empty() {
            return;
        }
        let io = self.io.clone();
        self.io.spawn(async move {
            for file in files {
                // The next start removes what stays.
                let _ = file_ops::unlink(&io, &file).await;
            }
        });
    }

    /// Closes the files of logs that have nothing to write, and has those written that only the journal made durable, so that they
    /// can be closed next time. False when there was nothing to be had.
    pub(super) fn give_back_files(&mut self) -> bool {
        let mut gives = self.files.borrow_mut().clear();
        let mut behind = Vec::new();
        for (at, log) in self.logs.iter_mut().enumerate().filter_map(|(at, log)| Some((at, log.as_deref_mut()?))) {
            for writer in log.writers.iter_mut().filter(|writer| writer.is_quiet()) {
                if writer.is_synced() && matches!(writer.file, WriterFile::Open(_)) {
                    writer.file = WriterFile::Closed;
                    gives = true;
                } else if writer.has_unflushed_journal_data() {
                    writer.flush_journaled();
                    behind.push(LogId(at as u32));
                }
            }
        }
        gives |= !behind.is_empty();
        behind.into_iter().for_each(|id| self.mark_dirty(id));
        gives
    }

    /// Gives back memory and descriptors of logs that were not used for a while.
    pub(super) fn give_back_idle(&mut self) {
        if self.idle_at.is_none_or(|at| at > self.now) {
            return;
        }
        self.idle_at = None;
        mem::release_idle();
        let idle_ns = self.limits.idle_ms * 1_000_000;
        // What goes back to the pool now leaves it with the next look, unless somebody wants it before.
        let mut look_again = false;
        let (mut behind, mut trimmed, mut unused) = (Vec::new(), Vec::new(), Vec::new());
        for (at, log) in self.logs.iter_mut().enumerate().filter_map(|(at, log)| Some((at, log.as_deref_mut()?))) {
            let is_idle = self.now.0.saturating_sub(log.last_used.0) >= idle_ns;
            let is_behind = log.writers.iter().any(SegmentWriter::has_unflushed_journal_data);
            if is_idle && is_behind {
                behind.push(LogId(at as u32));
            }
            let written = log.writers.iter().all(|writer| writer.is_written() && writer.is_quiet());
            let open = !log.tail.is_empty();
            // A shutdown restores a lost file from its descriptor.
            if is_idle && written && !is_behind && !self.closing.get() {
                let freed = log.tail.evict_all();
                self.held -= freed;
                look_again |= freed > 0;
                trimmed.extend(log.order_idle_trim().then_some(LogId(at as u32)));
                log.rest();
                (log.rate, log.chunk_len) = (Rate::default(), CHUNK_MIN);
                unused.extend(log.take_spares());
            } else {
                look_again |= open;
            }
        }
        self.unlink_all(unused);
        behind.into_iter().for_each(|id| self.request_flush(id));
        trimmed.into_iter().for_each(|id| self.mark_dirty(id));
        if look_again {
            self.idle_at = Some(self.now.plus_millis(self.limits.idle_ms.max(1)));
        }
    }
}

/// Taking the files of a log's oldest segments away.
struct RemoveJob {
    dir: PathBuf,
    /// Oldest first.
    segments: Vec<OldSegment>,
    /// The segment behind them has no file yet, so only a checkpoint can say where the log's offsets go on.
    leaves_no_file: bool,
    /// Names for files that may be written again: no more are kept.
    recycled: Vec<PathBuf>,
    data: PathBuf,
    delay_ms: u64,
    /// The raised start, durable before anything is removed: after a crash whatever is left below it is known to be
    /// obsolete, in whatever order the removals survived.
    checkpoint: Option<SharedCheckpoint>,
}

/// What came of a removal.
#[derive(Default)]
pub(super) struct Removed {
    /// Files that may be written again.
    recycled: Vec<PathBuf>,
    /// Segments whose files are still there, because the system was short of something.
    left: Vec<OldSegment>,
    /// The next try must come before another program takes the space.
    has_released_reserve: bool,
}

impl RemoveJob {
    /// Also returns the files that are to be removed after the delay.
    async fn take_out_of_service(&self, io: &Io) -> (Removed, Vec<PathBuf>) {
        let (mut removed, mut deleted) = (Removed::default(), Vec::new());
        let promised = match &self.checkpoint {
            Some(checkpoint) => checkpoint.run(io).await,
            None => Ok(()),
        };
        // A disk may be too full even for a checkpoint. Removals that reach it one after the other need none.
        let in_order = promised.as_ref().is_err_and(|error| Shortage::of(error) == Some(Shortage::Room));
        if let Err(error) = promised
            && !in_order
        {
            self.stays(&self.segments, &error, &mut removed);
            return (removed, deleted);
        }
        let mut names = if self.has_room_to_recycle(io).await { self.recycled.iter() } else { [].iter() };
        for (at, segment) in self.segments.iter().enumerate() {
            if in_order && self.leaves_no_file && at + 1 == self.segments.len() {
                // The last segment waits for a checkpoint of its end offset, and the next try has the reserve's blocks for that.
                removed.has_released_reserve =
                    io.call(Op::Unlink { path: names::reserve(&self.data) }).await.result.is_ok()
                        && file_ops::sync_dir(io, &names::private(&self.data)).await.is_ok();
                removed.left.push(*segment);
                break;
            }
            let recycle = if segment.reusable_bytes > 0 { names.next() } else { None };
            let taken = self.take_away(io, segment.base, recycle, in_order).await;
            match (taken, recycle) {
                (Ok(is_kept), Some(recycled)) => removed.recycled.extend(is_kept.then(|| recycled.clone())),
                (Ok(_), None) => deleted.push(names::deleted(&names::segment(&self.dir, segment.base))),
                (Err(error), _) => {
                    self.stays(&self.segments[at..], &error, &mut removed);
                    break;
                }
            }
        }
        (removed, deleted)
    }

    /// The index goes first: without its segment it says nothing. Returns whether the file was recycled.
    async fn take_away(&self, io: &Io, base: i64, recycle: Option<&PathBuf>, in_order: bool) -> io::Result<bool> {
        let segment = names::segment(&self.dir, base);
        file_ops::unlink(io, &names::index(&self.dir, base)).await?;
        if let Some(recycled) = recycle {
            file_ops::create_private_dirs(io, &self.data).await?;
            return file_ops::recycle(io, &segment, recycled).await;
        }
        // It is missing if an earlier try came that far.
        file_ops::if_exists(file_ops::rename(io, &segment, &names::deleted(&segment)).await)?;
        if in_order {
            file_ops::sync_dir(io, &self.dir).await?;
        }
        Ok(false)
    }

    /// Whether there is so much room that files may be kept for later segments.
    async fn has_room_to_recycle(&self, io: &Io) -> bool {
        let largest = self.segments.iter().map(|segment| segment.reusable_bytes).max().unwrap_or(0);
        if self.recycled.is_empty() {
            return false;
        }
        file_ops::free_bytes(io, &self.data).await.is_ok_and(|free| free / SPARE_SHARE >= largest)
    }

    /// The files of `segments` are still there: for the moment, or until a start removes them.
    fn stays(&self, segments: &[OldSegment], error: &io::Error, removed: &mut Removed) {
        let log = self.dir.display();
        if Shortage::of(error).is_some() {
            tracing::debug!(%log, %error, "removed segments stay on disk for now");
            removed.left = segments.to_vec();
        } else {
            tracing::warn!(%log, count = segments.len(), %error, "removed segments stay on disk until the next start");
        }
    }
}
