//! Serves a read from a log's tail cache, or plans which segment files to read. The reader in `read/` runs the plans.

use super::{Log, Segment, SegmentIndexState};
use crate::log::event::ReadError;
use crate::log::format::index::{ScanStart, SegmentIndex};
use crate::log::limits::PLAN_SEGMENTS_MAX;
use crate::log::read::reader::{PlannedSegment, Read, ReadPlan, TimeHit};
use crate::log::write::tail_cache::CacheRead;
use crate::log::write::writer::SegmentWriter;
use std::rc::Rc;

impl Log {
    /// See [`LogSet::read`](crate::log::LogSet::read).
    pub(crate) fn read(&self, from: i64, max_bytes: usize, upto: i64, at_least_one: bool) -> Read {
        if from < self.offsets.first_readable() || from > self.offsets.end() {
            return Read::OutOfRange;
        }

        // In any other state, the batches that are not durable yet may be about to be dropped.
        let serves_non_durable = self.status.is_online() || self.status.is_switching();
        let upto = upto.min(if serves_non_durable { self.offsets.end() } else { self.offsets.durable() });
        if from >= upto {
            return Read::End;
        }

        match self.tail.read(from, upto, max_bytes, at_least_one) {
            CacheRead::Bytes(slices) => Read::Bytes(slices),
            CacheRead::Nothing => Read::End,
            CacheRead::Miss => {
                let segments = self.plan_offset_lookup(from);
                let unreadable = self.unreadable_segment_error(from, upto);
                let tail_cache_start = self.tail_cache_start_after(&segments).filter(|first| *first < upto);
                let unwritten = match tail_cache_start.map(|at| self.tail.read(at, upto, max_bytes, at_least_one)) {
                    Some(CacheRead::Bytes(slices)) => slices,
                    Some(CacheRead::Nothing | CacheRead::Miss) | None => Vec::new(),
                };
                if segments.is_empty() && unreadable.is_none() && unwritten.is_empty() {
                    return Read::End;
                }
                Read::Disk(ReadPlan {
                    id: self.id,
                    segments,
                    unreadable,
                    unwritten,
                    from,
                    upto,
                    max_bytes,
                    at_least_one,
                })
            }
        }
    }

    /// Returns the offset at which a read continues in the tail cache if the `planned` segments have no batch. Returns
    /// `None` if the cache is empty, or if the plan may omit a segment or overlaps the cache.
    fn tail_cache_start_after(&self, planned: &[PlannedSegment]) -> Option<i64> {
        let first = self.tail.first_offset()?;
        (planned.len() < PLAN_SEGMENTS_MAX && planned.iter().all(|segment| segment.end <= first)).then_some(first)
    }

    /// See [`ReadPlan::unreadable`].
    fn unreadable_segment_error(&self, from: i64, upto: i64) -> Option<ReadError> {
        let mut segments = self.segments.iter().skip(self.floor_segment(from).unwrap_or(0)).take(PLAN_SEGMENTS_MAX);
        segments.find(|segment| !segment.is_live.get() && segment.base < upto).map(|segment| self.read_error(segment))
    }

    /// The error for a timestamp lookup that finds nothing on disk, if its plan omits a segment that cannot be read.
    pub(crate) fn time_lookup_error(&self) -> Option<ReadError> {
        self.segments.iter().find(|segment| !segment.is_live.get()).map(|segment| self.read_error(segment))
    }

    /// Why `segment` cannot be read. A truncation soon makes it readable again, unless the truncation has failed.
    fn read_error(&self, segment: &Segment) -> ReadError {
        if self.status.is_truncating() {
            ReadError::STALE_PLAN
        } else {
            ReadError::Io { file: segment.path.clone(), message: "the log must be recovered first".to_owned() }
        }
    }

    /// The segments that may have the first batch at or after `from`. There are several because compaction leaves gaps.
    fn plan_offset_lookup(&self, from: i64) -> Vec<PlannedSegment> {
        // Segments are written concurrently. If a gap leads up to the tail cache, a later file may already have batches
        // while the first cached one is not written yet, and the read would skip it.
        let in_memory_from = self.tail.first_offset().unwrap_or(i64::MAX);
        let on_disk = |segment: &&Segment| {
            segment.base < in_memory_from || marks::injected_bug!("engine: read from disk after a gap")
        };
        let segments = self.segments.iter().skip(self.floor_segment(from).unwrap_or(0)).take_while(on_disk);
        let planned = segments.filter_map(|segment| self.plan_segment(segment, |index| index.start_before(from)));
        planned.take(PLAN_SEGMENTS_MAX).collect()
    }

    /// Captures what a task needs to read `segment`. `start` finds the first position to read, if the index is in
    /// memory. Returns `None` if the segment has nothing on disk, or is being truncated or replaced.
    pub(crate) fn plan_segment(
        &self,
        segment: &Segment,
        start: impl FnOnce(&SegmentIndex) -> ScanStart,
    ) -> Option<PlannedSegment> {
        // The file is valid only as far as it is written. The rest is in the tail cache.
        let written = self.writer(segment.base).map(SegmentWriter::last_written_batch_end);
        let (written_bytes, end) = written.map_or((segment.bytes, segment.end), |end| (end.position, end.offset));

        // A segment with offsets and no bytes has lost its file. It stays in the plan, so that the read reports that.
        let has_records = written_bytes > 0 || end > segment.base;
        (has_records && segment.is_live.get()).then(|| PlannedSegment {
            base: segment.base,
            path: segment.path.clone(),
            written_bytes,
            end,
            is_live: Rc::clone(&segment.is_live),
            // An adopted directory was created by another broker, such as Kafka.
            is_written_by_ringlog: !self.dir.is_adopted,
            renaming_file: segment.renaming_file.clone(),
            damage: Rc::clone(&segment.damage),
            has_exact_damage_bounds: segment.has_exact_damage_bounds,
            scan_start: match &segment.index {
                SegmentIndexState::Memory(index) => Some(start(index)),
                SegmentIndexState::File => None,
            },
        })
    }

    /// The first batch in the tail cache whose largest timestamp is at least `timestamp`.
    pub(crate) fn find_time_in_memory(&self, timestamp: i64) -> Option<TimeHit> {
        let (batch, bytes) = self.tail.first_at_or_after(self.offsets.first_readable(), timestamp)?;
        Some(TimeHit {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            max_timestamp: batch.max_timestamp,
            bytes,
        })
    }

    /// The segments to search on disk for `timestamp`, oldest first.
    pub(crate) fn plan_time_lookup(&self, timestamp: i64) -> Vec<PlannedSegment> {
        let in_memory_from = self.tail.first_offset().unwrap_or(i64::MAX);
        let on_disk = |segment: &&Segment| segment.base < in_memory_from && segment.end > self.offsets.first_readable();
        let segments: Vec<&Segment> = self.segments.iter().filter(on_disk).collect();
        let reaches = |segment: &&Segment| segment.max_timestamp >= timestamp;
        let (earlier, later) = segments.split_at(segments.iter().position(reaches).unwrap_or(segments.len()));

        // An earlier segment may match after all if its largest timestamp is unknown. So may the end of the last one
        // whose largest timestamp is known: see `SegmentIndex::start_before_time`.
        let is_unknown = |segment: &Segment| segment.max_timestamp <= 0;
        let last_known = earlier.iter().rposition(|segment| !is_unknown(segment));
        let candidates =
            earlier.iter().enumerate().filter(|(at, segment)| Some(*at) == last_known || is_unknown(segment));

        let matching = later.iter().copied().filter(reaches).take(PLAN_SEGMENTS_MAX);
        let searched = candidates.map(|(_, segment)| *segment).chain(matching);
        searched.filter_map(|segment| self.plan_segment(segment, |index| index.start_before_time(timestamp))).collect()
    }
}
