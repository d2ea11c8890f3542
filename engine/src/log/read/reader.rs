//! Reads batches from segment files, in large aligned reads, and validates each before it is returned.
//!
//! `LogSet` makes a [`ReadPlan`] from the log's current state, and a task executes it without access to the log. The
//! result is discarded if truncation, compaction or deletion has replaced or removed the segment meanwhile.
//!
//! An extent is the range of a segment file that one disk read has loaded.

use super::cursor::Cursor;
use super::index_cache::IndexCache;
use super::read_ahead::ExtentLoad;
use super::read_cache::{ExtentUse, Location, ReadCache};
use super::suspects::SuspectSegments;
use crate::log::config::LogId;
use crate::log::damage::Damage;
use crate::log::disk::descriptors::Descriptors;
use crate::log::disk::file_ops::read_whole;
use crate::log::disk::names;
use crate::log::disk::open_file::{OpenFile, ReadFileCache, read_mode};
use crate::log::disk::scheduler::DiskScheduler;
use crate::log::event::ReadError;
use crate::log::format::index::{ScanStart, SegmentIndex};
use crate::log::limits::{BLOCK_BYTES, INDEX_BYTES_MAX, MISSING_MS_MAX, OPEN_RETRY_MS, READ_AHEAD_FETCHES, READ_BYTES};
use crate::log::shortage::Shortage;
use crate::mem::{Gauge, Slice};
use crate::shard::{Io, Semaphore};
use crate::time::Mono;
use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

/// How long a read waits before it looks again at a segment that is being truncated.
const TRUNCATION_RETRY_MS: u64 = 10;

/// The result of a read from a log.
#[derive(Debug)]
pub enum Read {
    /// Whole batches from the tail cache. The first contains the requested offset.
    Bytes(Vec<Slice>),
    /// The offset is not cached. Pass the plan to [`LogSet::read_disk`](crate::log::LogSet::read_disk).
    Disk(ReadPlan),
    /// The offset is below the local log start offset or above the log end offset.
    OutOfRange,
    /// There is no batch to return between the requested offset and the limit.
    End,
}

/// A read that has to go to the segment files.
#[derive(Debug)]
pub struct ReadPlan {
    pub(crate) id: LogId,
    /// The segment that contains `from`, and a few later ones in case compaction has left no batch in it from there on.
    pub(crate) segments: Vec<PlannedSegment>,
    /// The error to return if `segments` have no batch, because one that may have it cannot be read now. Callers take
    /// an empty result for a gap in the offsets, and skip it.
    pub(crate) unreadable: Option<ReadError>,
    /// These batches from the tail cache are returned if `segments` have none. That happens if the fetch offset is in a
    /// compaction gap that reaches up to the cache, whose batches may not be written yet.
    pub(crate) unwritten: Vec<Slice>,
    /// The fetch offset.
    pub(crate) from: i64,
    /// The exclusive offset limit, such as the high watermark.
    pub(crate) upto: i64,
    pub(crate) max_bytes: usize,
    /// Return the first batch even if it exceeds `max_bytes`.
    pub(crate) at_least_one: bool,
}

impl ReadPlan {
    /// Whether the read may need a segment that is being truncated. It then fails with [`ReadError::STALE_PLAN`] after
    /// a pause, and so does each retry until the truncation has ended.
    pub fn awaits_truncation(&self) -> bool {
        matches!(self.unreadable, Some(ReadError::STALE_PLAN))
    }
}

/// The first batch that may hold a record at or past a timestamp.
#[derive(Clone, Debug)]
pub struct TimeHit {
    /// Offset of its first record.
    pub base_offset: i64,
    /// Offset of its last record.
    pub last_offset: i64,
    /// Its largest timestamp, in milliseconds.
    pub max_timestamp: i64,
    /// The batch.
    pub bytes: Slice,
}

/// The state of a segment at the time when a read was planned.
#[derive(Clone, Debug)]
pub(crate) struct PlannedSegment {
    pub(crate) base: i64,
    pub(crate) path: PathBuf,
    /// The end of the last batch that is written to the file.
    pub(crate) written_bytes: u64,
    /// The end offset of the batches below `written_bytes`, exclusive.
    pub(crate) end: i64,
    /// Cleared when the segment is truncated, replaced or deleted.
    pub(crate) is_live: Rc<Cell<bool>>,
    /// Ringlog wrote the whole log, so its leader epochs never decrease.
    pub(crate) is_written_by_ringlog: bool,
    /// Where to start scanning, if the index was in memory. Otherwise the index file is loaded.
    pub(crate) scan_start: Option<ScanStart>,
    /// The open file, while it is being renamed and cannot be opened by `path`.
    pub(crate) renaming_file: Option<Rc<OpenFile>>,
    /// The known corrupt ranges. They are never served, even if they pass the checks of a later read.
    pub(crate) damage: Rc<RefCell<Vec<Damage>>>,
    /// A repair has determined the exact bounds of those ranges, so a read can skip them.
    pub(crate) has_exact_damage_bounds: bool,
}

/// The batches that a read has collected from one segment.
#[derive(Default)]
struct FoundBatches {
    /// One run of consecutive batches for each extent.
    slices: Vec<Slice>,
    bytes: usize,
    /// The next batch would exceed the plan's offset limit or size limit.
    is_full: bool,
    /// The segment has a batch at or after the fetch offset, even if it did not fit.
    has_reached_offset: bool,
}

impl FoundBatches {
    /// Takes the extent's batches from the fetch offset on, until a limit is reached. The batches before an invalid one
    /// are kept.
    fn take_extent(&mut self, plan: &ReadPlan, cursor: &mut Cursor<'_>, extent: &Slice) -> Result<(), ReadError> {
        let mut run: Option<Range<usize>> = None;
        let result = cursor.visit_batches(extent, plan.from, |view, range| {
            let is_admitted = self.admit(plan, view.last_offset(), range.len());
            if is_admitted {
                run.get_or_insert(range.clone()).end = range.end;
            }
            is_admitted
        });
        self.slices.extend(run.map(|run| extent.slice(run)));
        result
    }

    /// Counts a batch if it is within the plan's limits, and returns whether it is.
    fn admit(&mut self, plan: &ReadPlan, last_offset: i64, batch_bytes: usize) -> bool {
        self.has_reached_offset = true;
        let may_exceed = self.bytes == 0 && plan.at_least_one;
        self.is_full = last_offset >= plan.upto || (!may_exceed && self.bytes + batch_bytes > plan.max_bytes);
        if !self.is_full {
            self.bytes += batch_bytes;
        }
        !self.is_full
    }
}

/// The caches and limits that the disk reads of a shard share. It holds no log state.
#[derive(Clone)]
pub(crate) struct DiskReader {
    pub(crate) io: Io,
    /// Limits the reads in flight.
    pub(crate) read_permits: Semaphore,
    /// Limits the files that reads hold open outside the `files` cache. It is acquired before `read_permits`.
    pub(crate) file_permits: Semaphore,
    pub(crate) descriptors: Arc<Descriptors>,
    /// The time until which the read retries when the process is out of file descriptors.
    pub(crate) descriptor_deadline: Mono,
    pub(crate) scheduler: DiskScheduler,
    pub(crate) cache: Rc<RefCell<ReadCache>>,
    pub(crate) files: Rc<RefCell<ReadFileCache>>,
    pub(crate) indexes: Rc<RefCell<IndexCache>>,
    /// The bytes of read buffers that are still referenced, by the cache or by responses.
    pub(crate) held: Gauge,
    pub(crate) suspects: SuspectSegments,
}

impl DiskReader {
    /// Reads whole batches from the first planned segment that has one at or after `plan.from`. The result is empty if
    /// that batch exceeds the plan's limits. If no segment has one, the result is the error in `plan.unreadable`, or
    /// else the tail cache's batches in `plan.unwritten`, which may be empty.
    pub(crate) async fn read(self, plan: ReadPlan) -> Result<Vec<Slice>, ReadError> {
        for segment in &plan.segments {
            if let Some(found) = self.validate_result(plan.id, segment, self.read_segment(&plan, segment).await)? {
                return Ok(found);
            }
        }

        // The pause is a backoff for the caller's retry.
        if plan.awaits_truncation() {
            self.io.sleep_until(self.io.now().plus_millis(TRUNCATION_RETRY_MS)).await;
        }
        plan.unreadable.map_or(Ok(plan.unwritten), Err)
    }

    /// Discards the result if the segment was replaced or removed during the read, because its file may have been
    /// rewritten. Reports a corrupt segment for repair.
    fn validate_result<T>(
        &self,
        id: LogId,
        segment: &PlannedSegment,
        read: Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        if !segment.is_live.get() {
            return Err(ReadError::STALE_PLAN);
        }
        if let Err(ReadError::Corrupt { .. }) = read {
            self.suspects.add(id, segment.base);
            // Cached batches have valid CRCs, but a CRC covers neither the base offset nor the leader epoch.
            self.cache.borrow_mut().forget(id, segment.base);
        }
        read
    }

    /// Converts an I/O error, and reports the segment for repair unless the error is transient.
    pub(crate) fn io_error(&self, id: LogId, segment: &PlannedSegment, error: &io::Error) -> ReadError {
        if segment.is_live.get() && Shortage::of(error).is_none() {
            self.suspects.add(id, segment.base);
        }
        ReadError::Io { file: segment.path.clone(), message: error.to_string() }
    }

    /// Returns `None` if the segment has no batch at or after `plan.from`. If it has one that is too large, the result
    /// is empty: the read must not continue in the next segment, which would skip records.
    async fn read_segment(&self, plan: &ReadPlan, segment: &PlannedSegment) -> Result<Option<Vec<Slice>>, ReadError> {
        let start = self.find_scan_start(plan.id, segment, |index| index.start_before(plan.from)).await;
        let mut cursor = Cursor::new(segment, start);
        cursor.skip_damaged_ranges(plan.from)?;

        // After an error, return the valid batches. The next fetch, which starts at the bad one, gets the error.
        let mut found = FoundBatches::default();
        if let Err(error) = self.collect_batches(plan, &mut cursor, &mut found).await
            && found.slices.is_empty()
        {
            return Err(error);
        }

        // Reading one fetch ahead is a guess. A cache hit confirms that the consumer is sequential.
        if found.bytes > 0 && cursor.position < segment.written_bytes {
            let fetches = if cursor.has_hit_cache { READ_AHEAD_FETCHES } else { 1 };
            self.read_ahead(plan.id, segment, cursor.position, cursor.bytes_needed, found.bytes * fetches);
        }

        let has_reached_offset = found.has_reached_offset
            && !(found.slices.is_empty() && marks::injected_bug!("engine: skip a batch that does not fit"));
        Ok(has_reached_offset.then_some(found.slices))
    }

    /// Loads one extent after another into `found`, until the segment ends or a limit of the plan is reached.
    async fn collect_batches(
        &self,
        plan: &ReadPlan,
        cursor: &mut Cursor<'_>,
        found: &mut FoundBatches,
    ) -> Result<(), ReadError> {
        const MARGIN_BYTES: usize = 2 * BLOCK_BYTES as usize;

        let mut skip_bytes = MARGIN_BYTES;
        while !found.is_full {
            // Do not load a batch that is already known not to fit.
            let bytes_left = plan.max_bytes.saturating_sub(found.bytes);
            if found.bytes > 0 && cursor.bytes_needed > bytes_left {
                break;
            }

            // Read what may still be returned, and a margin for alignment or for the batches before the fetch offset.
            let wanted = bytes_left.saturating_add(if found.has_reached_offset { MARGIN_BYTES } else { skip_bytes });
            // A sparse index may point far before the requested batch, so each further read skips more.
            skip_bytes = skip_bytes.saturating_mul(16);
            let Some(extent) = self.next_extent(plan.id, cursor, wanted).await? else { break };

            // The cache must learn how far the extent was consumed, even if it ends in an invalid batch.
            let first_batch = Location { log: plan.id, segment: cursor.segment.base, position: cursor.position };
            let bytes_before = found.bytes;
            let result = found.take_extent(plan, cursor, &extent);
            if found.bytes > bytes_before {
                self.cache.borrow_mut().note_fetched(first_batch, cursor.position);
            }
            result?;
        }
        Ok(())
    }

    /// Finds the first batch that ends at or after `from` and has a record of `timestamp` or later, for ListOffsets.
    pub(crate) async fn find_time(
        &self,
        id: LogId,
        segment: &PlannedSegment,
        from: i64,
        timestamp: i64,
    ) -> Result<Option<TimeHit>, ReadError> {
        self.validate_result(id, segment, self.find_time_in(id, segment, from, timestamp).await)
    }

    async fn find_time_in(
        &self,
        id: LogId,
        segment: &PlannedSegment,
        from: i64,
        timestamp: i64,
    ) -> Result<Option<TimeHit>, ReadError> {
        let start = self.find_scan_start(id, segment, |index| index.start_before_time(timestamp)).await;
        let mut cursor = Cursor::new(segment, start);
        let mut hit = None;
        while hit.is_none() {
            let Some(extent) = self.next_extent(id, &mut cursor, READ_BYTES / 4).await? else { break };
            cursor.visit_batches(&extent, from, |view, range| {
                // Release 0.1 stored the max timestamp that the producer claimed, which may be too low.
                if view.reaches_timestamp(timestamp) {
                    hit = Some(TimeHit {
                        base_offset: view.base_offset(),
                        last_offset: view.last_offset(),
                        max_timestamp: view.largest_timestamp(),
                        bytes: extent.slice(range),
                    });
                }
                hit.is_none()
            })?;
        }
        Ok(hit)
    }

    /// Loads the extent that contains the cursor's position, from the read cache or from disk. `None` at the end of the
    /// segment.
    async fn next_extent(&self, id: LogId, cursor: &mut Cursor<'_>, wanted: usize) -> Result<Option<Slice>, ReadError> {
        // The index also covers batches that are not written yet, and may point at one. The tail cache has those.
        if cursor.position > cursor.segment.written_bytes {
            return Ok(None);
        }
        if cursor.position == cursor.segment.written_bytes {
            return cursor.check_end().map(|()| None);
        }

        let batch = Location { log: id, segment: cursor.segment.base, position: cursor.position };
        let cached = self.cached(batch).await;
        cursor.has_hit_cache |= cached.is_some();
        let load = ExtentLoad {
            batch,
            batch_bytes: cursor.bytes_needed,
            wanted_bytes: wanted.min(READ_BYTES),
            end: cursor.readable_end(),
        };
        let extent = match cached {
            Some(extent) => extent,
            None => self.load(cursor.segment, load, ExtentUse::Retained).await?,
        };

        // A cached extent of an active segment may reach beyond this plan's limit.
        let end = cursor.segment.written_bytes.min(extent.at + extent.bytes.len() as u64);
        if end < cursor.segment.written_bytes.min(cursor.position + cursor.bytes_needed as u64) {
            return Err(cursor.corrupt(-1, "the file is shorter than its batches".to_owned()));
        }
        (cursor.extent_at, cursor.verified_end) = (extent.at, extent.verified_end.min(end));
        Ok(Some(extent.bytes.slice(0..(end - extent.at) as usize)))
    }

    /// The segment's file, from the cache of open files if possible.
    pub(crate) async fn file(&self, id: LogId, segment: &PlannedSegment) -> Result<Rc<OpenFile>, ReadError> {
        if let Some(file) = &segment.renaming_file {
            return Ok(Rc::clone(file));
        }
        if let Some(file) = self.files.borrow_mut().find(id, segment.base) {
            return Ok(file);
        }
        match self.open(segment).await {
            Ok(file) => {
                if segment.is_live.get() {
                    self.files.borrow_mut().put(id, segment.base, &file);
                }
                Ok(file)
            }
            Err(_) if !segment.is_live.get() => Err(ReadError::STALE_PLAN),
            Err(error) => Err(self.io_error(id, segment, &error)),
        }
    }

    /// Opens the segment's file. If it is missing although the segment is live, the log may just have moved to
    /// another log directory, so this retries until the segment is no longer live, or for a limited time.
    async fn open(&self, segment: &PlannedSegment) -> io::Result<Rc<OpenFile>> {
        let mode = read_mode(&self.io);
        let mut pause_ms = 1;
        loop {
            match self.with_descriptor(async || OpenFile::open(&self.io, &segment.path, mode).await).await {
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound
                        && segment.is_live.get()
                        && pause_ms < MISSING_MS_MAX =>
                {
                    self.io.sleep_until(self.io.now().plus_millis(pause_ms)).await;
                    pause_ms *= 2;
                }
                opened => return opened,
            }
        }
    }

    /// Retries `open` while the process is out of file descriptors, and has all shards close their idle files
    /// meanwhile.
    async fn with_descriptor<T>(&self, open: impl AsyncFn() -> io::Result<T>) -> io::Result<T> {
        let mut is_first = true;
        loop {
            let opened = open().await;
            let may_retry = std::mem::take(&mut is_first) || self.io.now() < self.descriptor_deadline;
            if !may_retry || opened.as_ref().err().and_then(Shortage::of) != Some(Shortage::FileDescriptors) {
                return opened;
            }
            self.descriptors.request();
            self.io.sleep_until(self.io.now().plus_millis(OPEN_RETRY_MS)).await;
        }
    }

    /// Where to start scanning: from the plan, else from a `lookup` in the sealed index, else at the first batch.
    async fn find_scan_start(
        &self,
        id: LogId,
        segment: &PlannedSegment,
        lookup: impl FnOnce(&SegmentIndex) -> ScanStart,
    ) -> ScanStart {
        match &segment.scan_start {
            Some(start) => start.clone(),
            None => self
                .index(id, segment)
                .await
                .map_or_else(|| ScanStart::from_base_offset(segment.base), |index| lookup(&index)),
        }
    }

    /// The segment's sealed index. `None` if it is missing or corrupt.
    async fn index(&self, id: LogId, segment: &PlannedSegment) -> Option<Rc<SegmentIndex>> {
        if let Some(index) = self.indexes.borrow_mut().find(id, segment.base) {
            return Some(index);
        }

        let dir = names::parent(&segment.path);
        let path = names::index(dir, segment.base);
        let _file_permit = self.file_permits.acquire().await;
        let file = self.with_descriptor(async || read_whole(&self.io, &path, INDEX_BYTES_MAX).await).await;
        let index = file.map_err(|error| error.to_string()).and_then(|file| {
            let index = SegmentIndex::from_file(&file).map_err(|error| error.to_string())?;
            (index.base_offset == segment.base).then_some(index).ok_or("it belongs to another segment".to_owned())
        });
        match index {
            Ok(index) => {
                let index = Rc::new(index);
                if segment.is_live.get() {
                    self.indexes.borrow_mut().put(id, segment.base, Rc::clone(&index));
                }
                Some(index)
            }
            Err(reason) => {
                tracing::warn!(file = %path.display(), reason, "index unusable: the segment is read from its start");
                None
            }
        }
    }
}
