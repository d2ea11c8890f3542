//! Reading: from memory at once, else a plan for the disk; and finding a timestamp.

use super::LogSet;
use crate::log::config::LogId;
use crate::log::event::ReadError;
use crate::log::format::index::{ScanStart, SegmentIndex};
use crate::log::limits::{OPEN_TIMEOUT_MS, PLAN_SEGMENTS_MAX, SHORTAGE_RETRY_MS};
use crate::log::read::reader::{DiskReader, PlannedSegment, Read, ReadPlan, TimeHit};
use crate::log::state::{Health, Log, Segment, SegmentIndexState};
use crate::log::write::tail_cache::CacheRead;
use crate::log::write::writer::SegmentWriter;
use crate::mem::Slice;
use std::rc::Rc;
use std::sync::Arc;

impl LogSet {
    /// Whole batches from the one that contains `from`, none that reaches `upto` (exclusive), at most `max_bytes` unless
    /// the first alone is larger and `at_least_one` is set. Past an I/O error nothing above the durable offset is read.
    pub fn read(&self, id: LogId, from: i64, max_bytes: usize, upto: i64, at_least_one: bool) -> Read {
        let Some(log) = self.log(id) else { return Read::OutOfRange };
        if from < log.start || from > log.end {
            return Read::OutOfRange;
        }
        let upto = upto.min(log.readable_end());
        if from >= upto {
            return Read::End;
        }
        match log.tail.read(from, upto, max_bytes, at_least_one) {
            CacheRead::Bytes(slices) => Read::Bytes(slices),
            CacheRead::Nothing => Read::End,
            CacheRead::Miss => {
                let segments = log.plan(from);
                if segments.is_empty() {
                    return Read::End;
                }
                Read::Disk(ReadPlan { id, segments, from, upto, max_bytes, at_least_one })
            }
        }
    }

    /// Carries a plan out in a task. Every batch's checksum is verified before it is handed out; an empty answer means
    /// that nothing at or past the offset is there any more.
    pub fn read_disk(&mut self, plan: ReadPlan) -> impl Future<Output = Result<Vec<Slice>, ReadError>> + 'static {
        self.evict_over_budget();
        self.reader(plan.id).read(plan)
    }

    /// The first batch whose largest timestamp is at or past `timestamp`, in milliseconds; which record of it is for
    /// the caller to find, as is whether the batch is below its high watermark. To be awaited in a task.
    pub fn lookup_time(
        &mut self,
        id: LogId,
        timestamp: i64,
    ) -> impl Future<Output = Result<Option<TimeHit>, ReadError>> + 'static {
        let log = self.log(id);
        let start = log.map_or(0, |log| log.start);
        let in_memory = log.and_then(|log| log.time_in_memory(timestamp));
        let on_disk = log.map_or_else(Vec::new, |log| log.time_plan(timestamp));
        let is_truncating = log.is_some_and(|log| {
            matches!(log.health, Health::Truncating { .. }) && log.segments.back().is_some_and(|last| !last.alive.get())
        });
        let reader = self.reader(id);
        async move {
            // The segment that is being truncated is in no plan, so "no such batch" could be wrong. The pause paces the caller's retries.
            if is_truncating {
                reader.io.sleep_until(reader.io.now().plus_millis(SHORTAGE_RETRY_MS)).await;
                return Err(ReadError::Gone);
            }
            for segment in &on_disk {
                let hit = reader.find_time(id, segment, start, timestamp).await?;
                if hit.is_some() {
                    return Ok(hit);
                }
            }
            Ok(in_memory)
        }
    }

    /// Memory of what was read from disk and is still held by somebody, on whatever thread, in bytes. The read cache has its
    /// own bound, and is not counted.
    pub fn read_held_bytes(&self) -> usize {
        self.read_held.bytes().saturating_sub(self.read_cache.borrow().held_bytes())
    }

    fn reader(&self, id: LogId) -> DiskReader {
        let (files, indexes) = (Rc::clone(&self.files), Rc::clone(&self.indexes));
        DiskReader {
            io: self.io.clone(),
            class: self.catch_up.clone(),
            reading: self.reading.clone(),
            descriptors: Arc::clone(self.devices.descriptors()),
            descriptor_deadline: self.io.now().plus_millis(OPEN_TIMEOUT_MS),
            scheduler: self.scheduler_of(id),
            cache: Rc::clone(&self.read_cache),
            files,
            indexes,
            held: self.read_held.clone(),
            suspects: self.suspects.clone(),
        }
    }
}

impl Log {
    fn readable_end(&self) -> i64 {
        match self.health {
            Health::Good | Health::Switching { .. } => self.end,
            _ => self.durable,
        }
    }

    /// Segments on disk in which the batch of `from` may lie, and where to look in them.
    fn plan(&self, from: i64) -> Vec<PlannedSegment> {
        let at = self.segment_of(from).unwrap_or(0);
        let segments = self.segments.iter().skip(at);
        let planned = segments.filter_map(|segment| self.plan_segment(segment, |index| index.start_before(from)));
        planned.take(PLAN_SEGMENTS_MAX).collect()
    }

    pub(super) fn plan_segment(
        &self,
        segment: &Segment,
        start: impl FnOnce(&SegmentIndex) -> ScanStart,
    ) -> Option<PlannedSegment> {
        // Only what was written may be read; the rest is in memory anyway.
        let writer = self.writers.iter().find(|writer| writer.base == segment.base);
        let written = writer.map(SegmentWriter::last_written_batch_end);
        let (limit, end) = written.map_or((segment.bytes, segment.end), |mark| (mark.position, mark.offset));
        // One without bytes that has offsets all the same is missing, and says so.
        ((limit > 0 || end > segment.base) && segment.alive.get()).then(|| PlannedSegment {
            base: segment.base,
            path: segment.path.clone(),
            limit,
            end,
            alive: Rc::clone(&segment.alive),
            is_native: !self.is_adopted,
            open: segment.unsettled.clone(),
            damage: Rc::clone(&segment.damage),
            is_surveyed: segment.is_surveyed,
            read_history: Rc::clone(&segment.read_history),
            start: match &segment.index {
                SegmentIndexState::Memory(index) => Some(start(index)),
                SegmentIndexState::File => None,
            },
        })
    }

    fn time_in_memory(&self, timestamp: i64) -> Option<TimeHit> {
        let (batch, bytes) = self.tail.first_at_or_after(self.start, timestamp)?;
        Some(TimeHit {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            max_timestamp: batch.max_timestamp,
            bytes,
        })
    }

    /// The segments to look at on disk: those that have such a timestamp and begin below what memory covers. Of one without any it
    /// is not known, nor of the end of the last before them that has one (see [`SegmentIndex::start_before_time`]).
    fn time_plan(&self, timestamp: i64) -> Vec<PlannedSegment> {
        let covered = self.tail.first_offset().unwrap_or(i64::MAX);
        let on_disk = |segment: &&Segment| segment.base < covered && segment.end > self.start;
        let segments: Vec<&Segment> = self.segments.iter().filter(on_disk).collect();
        let reaches = |segment: &&Segment| segment.max_timestamp >= timestamp;
        let (earlier, later) = segments.split_at(segments.iter().position(reaches).unwrap_or(segments.len()));
        let is_unknown = |segment: &Segment| segment.max_timestamp <= 0;
        let last_known = earlier.iter().rposition(|segment| !is_unknown(segment));
        let unsure = earlier.iter().enumerate().filter(|(at, segment)| Some(*at) == last_known || is_unknown(segment));
        let wanted =
            unsure.map(|(_, segment)| *segment).chain(later.iter().copied().filter(reaches).take(PLAN_SEGMENTS_MAX));
        wanted.filter_map(|segment| self.plan_segment(segment, |index| index.start_before_time(timestamp))).collect()
    }
}
