//! Cold reads: large aligned reads of a segment, every batch proven before it is handed out. A plan is made on the
//! shard's state and carried out without it; what it reads is believed only if the segment is still in service.

use super::index_cache::IndexCache;
use super::read_ahead::{Load, ReadHistory};
use super::read_cache::{Location, ReadCache, Use};
use super::suspects::SuspectSegments;
use crate::io::OpenMode;
use crate::log::config::LogId;
use crate::log::damage::Damage;
use crate::log::disk::descriptors::Descriptors;
use crate::log::disk::file_ops::read_whole;
use crate::log::disk::names;
use crate::log::disk::open_file::{OpenFile, ReadFileCache, Route, read_mode};
use crate::log::disk::scheduler::DiskScheduler;
use crate::log::event::ReadError;
use crate::log::format::index::{HeaderRule, ScanStart, SegmentIndex, epoch_at};
use crate::log::format::scan::{Parsed, Stop, parse_batch};
use crate::log::limits::{BLOCK_BYTES, INDEX_BYTES_MAX, MISSING_MS_MAX, OPEN_RETRY_MS, READ_AHEAD_FETCHES, READ_BYTES};
use crate::log::shortage::Shortage;
use crate::mem::{Gauge, Slice};
use crate::shard::{Class, Io};
use crate::time::Mono;
use records::batch::BatchView;
use records::batch::layout::HEADER_LEN;
use std::cell::{Cell, RefCell};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

/// The answer to a read.
#[derive(Debug)]
pub enum Read {
    /// Whole batches, the first one containing the wanted offset.
    Bytes(Vec<Slice>),
    /// Not in memory: pass this to [`LogSet::read_disk`](crate::log::LogSet::read_disk).
    Disk(ReadPlan),
    /// Below the log's start or above its end.
    OutOfRange,
    /// No batch at or past the wanted offset ends below the limit.
    End,
}

/// How to read what is not in memory.
#[derive(Debug)]
pub struct ReadPlan {
    pub(crate) id: LogId,
    pub(crate) segments: Vec<PlannedSegment>,
    pub(crate) from: i64,
    pub(crate) upto: i64,
    pub(crate) max_bytes: usize,
    pub(crate) at_least_one: bool,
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

#[derive(Clone, Debug)]
pub(crate) struct PlannedSegment {
    pub(crate) base: i64,
    pub(crate) path: PathBuf,
    /// Bytes of it that are on the device and valid.
    pub(crate) limit: u64,
    /// Exclusive end of the offsets in those bytes.
    pub(crate) end: i64,
    pub(crate) alive: Rc<Cell<bool>>,
    /// Ringlog wrote every byte of the log, so its epochs never fall.
    pub(crate) is_native: bool,
    /// Where to begin, where the index is in memory.
    pub(crate) start: Option<ScanStart>,
    /// The file, while its name changes.
    pub(crate) open: Option<Rc<OpenFile>>,
    /// What the scrub found; nothing of it is handed out, whatever a second look at it says.
    pub(crate) damage: Rc<RefCell<Vec<Damage>>>,
    /// The bounds of that damage are exact.
    pub(crate) is_surveyed: bool,
    pub(crate) read_history: Rc<ReadHistory>,
}

impl PlannedSegment {
    /// Its final size, if it is sealed.
    pub(crate) fn sealed_bytes(&self) -> Option<u64> {
        self.start.is_none().then_some(self.limit)
    }
}

/// What a cold read works with; it holds no state of the set.
#[derive(Clone)]
pub(crate) struct DiskReader {
    pub(crate) io: Io,
    /// Few of these reads are in flight at a time.
    pub(crate) class: Class,
    /// Bounds the files that are open for them besides `files`. It is acquired before `class`.
    pub(crate) reading: Class,
    pub(crate) descriptors: Arc<Descriptors>,
    /// Until then this read waits for a descriptor.
    pub(crate) descriptor_deadline: Mono,
    pub(crate) scheduler: DiskScheduler,
    pub(crate) cache: Rc<RefCell<ReadCache>>,
    pub(crate) files: Rc<RefCell<ReadFileCache>>,
    pub(crate) indexes: Rc<RefCell<IndexCache>>,
    /// What reads brought and somebody still has.
    pub(crate) held: Gauge,
    pub(crate) suspects: SuspectSegments,
}

impl DiskReader {
    /// Whole batches from the one that contains `plan.from` on, from the segment that has it; none if it does not fit.
    pub(crate) async fn read(self, plan: ReadPlan) -> Result<Vec<Slice>, ReadError> {
        for segment in &plan.segments {
            if let Some(found) = self.believe(plan.id, segment, self.read_segment(&plan, segment).await)? {
                return Ok(found);
            }
        }
        Ok(Vec::new())
    }

    /// What was read of a segment that left service meanwhile says nothing: its file may have been written anew.
    fn believe<T>(&self, id: LogId, segment: &PlannedSegment, read: Result<T, ReadError>) -> Result<T, ReadError> {
        if !segment.alive.get() {
            return Err(ReadError::Gone);
        }
        if let Err(ReadError::Corrupt { .. }) = read {
            self.suspects.add(id, segment.base);
            // Cached batches have good checksums, but their offsets and epochs lie outside those.
            self.cache.borrow_mut().forget(id, segment.base);
        }
        read
    }

    pub(crate) fn failed(&self, id: LogId, segment: &PlannedSegment, error: &io::Error) -> ReadError {
        if segment.alive.get() && Shortage::of(error).is_none() {
            self.suspects.add(id, segment.base);
        }
        ReadError::Io { file: segment.path.clone(), message: error.to_string() }
    }

    /// `None` when no batch of the segment reaches `plan.from`. One that does and is too large ends the read here: what
    /// follows it must not be handed out in its place.
    async fn read_segment(&self, plan: &ReadPlan, segment: &PlannedSegment) -> Result<Option<Vec<Slice>>, ReadError> {
        let start = self.start(plan.id, segment, |index| index.start_before(plan.from)).await;
        let mut walk = Walk::new(segment, start);
        walk.skip_holes(plan.from)?;
        let mut found: Vec<Slice> = Vec::new();
        let mut taken = 0;
        let mut full = false;
        let mut reached = false;
        let mut skip_bytes = 2 * BLOCK_BYTES as usize;
        while !full {
            let room = plan.max_bytes.saturating_sub(taken);
            if taken > 0 && walk.needed > room {
                break;
            }
            let wanted = room.saturating_add(if reached { 2 * BLOCK_BYTES as usize } else { skip_bytes });
            // A sparse index may point far before the wanted batch.
            skip_bytes = skip_bytes.saturating_mul(16);
            let block = match self.next_block(plan.id, &mut walk, wanted).await {
                Ok(Some(block)) => block,
                Ok(None) => break,
                // What comes next is bad or missing: whoever asks for that is told.
                Err(_) if !found.is_empty() => break,
                Err(error) => return Err(error),
            };
            let first_batch = Location { log: plan.id, segment: segment.base, position: walk.position };
            let mut run: Option<std::ops::Range<usize>> = None;
            let end = walk.each(&block, plan.from, |view, range| {
                reached = true;
                let first = taken == 0 && plan.at_least_one;
                full = view.last_offset() >= plan.upto || (!first && taken + range.len() > plan.max_bytes);
                if !full {
                    taken += range.len();
                    run = Some(run.take().map_or(range.clone(), |run| run.start..range.end));
                }
                !full
            });
            self.cache.borrow_mut().note_fetched(first_batch, walk.position);
            found.extend(run.map(|run| block.slice(run)));
            match end {
                Ok(()) => {}
                Err(_) if !found.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        // Reading one fetch ahead is a guess. A cache hit confirms that the consumer is sequential.
        if taken > 0 && walk.position < segment.limit {
            let fetches = if walk.has_hit_cache { READ_AHEAD_FETCHES } else { 1 };
            self.read_ahead(plan.id, segment, walk.position, walk.needed, taken * fetches);
        }
        let reached = reached && !(found.is_empty() && marks::planted!("engine: pass over a batch that does not fit"));
        Ok(reached.then_some(found))
    }

    /// The first batch that reaches `from` and has a record of `timestamp` or later.
    pub(crate) async fn find_time(
        &self,
        id: LogId,
        segment: &PlannedSegment,
        from: i64,
        timestamp: i64,
    ) -> Result<Option<TimeHit>, ReadError> {
        self.believe(id, segment, self.find_time_in(id, segment, from, timestamp).await)
    }

    async fn find_time_in(
        &self,
        id: LogId,
        segment: &PlannedSegment,
        from: i64,
        timestamp: i64,
    ) -> Result<Option<TimeHit>, ReadError> {
        let start = self.start(id, segment, |index| index.start_before_time(timestamp)).await;
        let mut walk = Walk::new(segment, start);
        let mut hit = None;
        while hit.is_none() {
            let Some(block) = self.next_block(id, &mut walk, READ_BYTES / 4).await? else { break };
            walk.each(&block, from, |view, range| {
                // The first release stored what producers said of their records, which may be less than the truth.
                if view.reaches_timestamp(timestamp) {
                    hit = Some(TimeHit {
                        base_offset: view.base_offset(),
                        last_offset: view.last_offset(),
                        max_timestamp: view.largest_timestamp(),
                        bytes: block.slice(range),
                    });
                }
                hit.is_none()
            })?;
        }
        Ok(hit)
    }

    /// The bytes at the walk's position; `None` past the limit.
    async fn next_block(&self, id: LogId, walk: &mut Walk<'_>, wanted: usize) -> Result<Option<Slice>, ReadError> {
        // The index knows of batches that are not written yet, and may have pointed at one: memory has those.
        if walk.position > walk.segment.limit {
            return Ok(None);
        }
        if walk.position == walk.segment.limit {
            return walk.check_end().map(|()| None);
        }

        let batch = Location { log: id, segment: walk.segment.base, position: walk.position };
        let cached = self.cached(batch).await;
        walk.has_hit_cache |= cached.is_some();
        let load =
            Load { batch, batch_bytes: walk.needed, wanted_bytes: wanted.min(READ_BYTES), end: walk.readable_end() };
        let extent = match cached {
            Some(extent) => extent,
            None => self.load(walk.segment, load, Use::Served).await?,
        };

        // A later plan may have read more of an active segment.
        let end = walk.segment.limit.min(extent.at + extent.bytes.len() as u64);
        if end < walk.segment.limit.min(walk.position + walk.needed as u64) {
            return Err(walk.corrupt(-1, "the file is shorter than its batches".to_owned()));
        }
        (walk.block_at, walk.verified_end) = (extent.at, extent.verified_end.min(end));
        Ok(Some(extent.bytes.slice(0..(end - extent.at) as usize)))
    }

    pub(crate) async fn file(
        &self,
        id: LogId,
        segment: &PlannedSegment,
        route: Route,
    ) -> Result<Rc<OpenFile>, ReadError> {
        if let Some(file) = &segment.open {
            return Ok(Rc::clone(file));
        }
        if let Some(file) = self.files.borrow_mut().find(id, segment.base, route) {
            return Ok(file);
        }
        match self.open(segment, route).await {
            Ok(file) => {
                if segment.alive.get() {
                    self.files.borrow_mut().put(id, segment.base, route, &file);
                }
                Ok(file)
            }
            Err(_) if !segment.alive.get() => Err(ReadError::Gone),
            Err(error) => Err(self.failed(id, segment, &error)),
        }
    }

    /// A file that is not there although its segment is in service has perhaps just moved to another folder with its log: the set
    /// says so in a moment.
    async fn open(&self, segment: &PlannedSegment, route: Route) -> io::Result<Rc<OpenFile>> {
        let mode = if route == Route::Direct { read_mode(&self.io) } else { OpenMode::Read };
        let mut pause_ms = 1;
        loop {
            match self.with_descriptor(async || OpenFile::open(&self.io, &segment.path, mode).await).await {
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound && segment.alive.get() && pause_ms < MISSING_MS_MAX =>
                {
                    self.io.sleep_until(self.io.now().plus_millis(pause_ms)).await;
                    pause_ms *= 2;
                }
                opened => return opened,
            }
        }
    }

    /// Repeats `open` while it finds no descriptor and the shards close their idle files.
    async fn with_descriptor<T>(&self, open: impl AsyncFn() -> io::Result<T>) -> io::Result<T> {
        let mut is_first = true;
        loop {
            let opened = open().await;
            let is_patient = std::mem::take(&mut is_first) || self.io.now() < self.descriptor_deadline;
            if !is_patient || opened.as_ref().err().and_then(Shortage::of) != Some(Shortage::Files) {
                return opened;
            }
            self.descriptors.request();
            self.io.sleep_until(self.io.now().plus_millis(OPEN_RETRY_MS)).await;
        }
    }

    /// Where to begin by the plan, or else by the sealed index; at the first batch without one.
    async fn start(
        &self,
        id: LogId,
        segment: &PlannedSegment,
        by: impl FnOnce(&SegmentIndex) -> ScanStart,
    ) -> ScanStart {
        match &segment.start {
            Some(start) => start.clone(),
            None => self.index(id, segment).await.map_or_else(|| ScanStart::loose(segment.base), |index| by(&index)),
        }
    }

    /// The sealed index; `None` when it is missing or cannot be believed, and the segment is then walked from its start.
    async fn index(&self, id: LogId, segment: &PlannedSegment) -> Option<Rc<SegmentIndex>> {
        if let Some(index) = self.indexes.borrow_mut().find(id, segment.base) {
            return Some(index);
        }
        let dir = names::parent(&segment.path);
        let path = names::index(dir, segment.base);
        let _reading = self.reading.acquire().await;
        let file = self.with_descriptor(async || read_whole(&self.io, &path, INDEX_BYTES_MAX).await).await;
        let index = file.map_err(|error| error.to_string()).and_then(|file| {
            let index = SegmentIndex::from_file(&file).map_err(|error| error.to_string())?;
            (index.base_offset == segment.base).then_some(index).ok_or("it belongs to another segment".to_owned())
        });
        match index {
            Ok(index) => {
                let index = Rc::new(index);
                if segment.alive.get() {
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

/// A position that moves through a segment, batch by batch.
struct Walk<'a> {
    segment: &'a PlannedSegment,
    position: u64,
    /// Bytes wanted at `position` at least.
    needed: usize,
    /// Where the last block was read from.
    block_at: u64,
    /// The checksums of its batches below this position are verified.
    verified_end: u64,
    has_hit_cache: bool,
    /// What the batch at `position` must be.
    rule: HeaderRule,
    /// See [`ScanStart::epochs`].
    epochs: Option<Vec<(i32, i64)>>,
}

impl<'a> Walk<'a> {
    fn new(segment: &'a PlannedSegment, start: ScanStart) -> Walk<'a> {
        let ScanStart { position, rule, epochs } = start;
        Walk { segment, position, needed: HEADER_LEN, block_at: 0, verified_end: 0, has_hit_cache: false, rule, epochs }
    }

    /// A read stops at the next surveyed hole, which may be a bad sector that would fail all of it.
    fn readable_end(&self) -> u64 {
        let holes = self.segment.damage.borrow();
        let needed_end = self.position + self.needed as u64;
        let next = holes.iter().find(|hole| self.segment.is_surveyed && hole.position >= needed_end);
        next.map_or(self.segment.limit, |hole| hole.position.min(self.segment.limit))
    }

    /// Moves past the surveyed holes below `from`, and fails if `from` is in one.
    fn skip_holes(&mut self, from: i64) -> Result<(), ReadError> {
        let segment = self.segment;
        for hole in segment.damage.borrow().iter().filter(|hole| segment.is_surveyed && hole.base_offset <= from) {
            if from < hole.end_offset {
                self.position = hole.position;
                return Err(self.corrupt(hole.base_offset, hole.reason.clone()));
            }
            if self.position < hole.position + hole.bytes {
                self.position = hole.position + hole.bytes;
                self.rule.advance_to(hole.end_offset);
            }
        }
        Ok(())
    }

    /// Passes over the batches of `block`, showing those that reach `from` to `each` until it says no.
    fn each(
        &mut self,
        block: &Slice,
        from: i64,
        mut each: impl FnMut(&BatchView<'_>, std::ops::Range<usize>) -> bool,
    ) -> Result<(), ReadError> {
        loop {
            let place = (self.position - self.block_at) as usize;
            let rest = &block[place..];
            let remaining = self.segment.limit - self.position;
            if remaining == 0 || ((rest.len() < HEADER_LEN) && (rest.len() as u64) < remaining) {
                self.needed = HEADER_LEN;
                return Ok(());
            }
            let verified = BatchView::parse(&rest[..self.verified_end.saturating_sub(self.position) as usize]);
            let next = verified
                .map_or_else(|_| judge_fast(rest, remaining, from, &self.rule), |(view, _)| Parsed::Batch(view));
            match next {
                Parsed::Partial(needed) => {
                    self.needed = needed;
                    return Ok(());
                }
                Parsed::Bad(stop) => {
                    let base = rest.first_chunk().map_or(-1, |raw| i64::from_be_bytes(*raw));
                    return Err(self.corrupt(base, stop.to_string()));
                }
                Parsed::Batch(view) => {
                    let range = place..place + view.size_bytes();
                    let header = self.rule.check(view.base_offset(), view.leader_epoch());
                    let header = header
                        .and_then(|()| self.check_room(&view, &block[range.end..]))
                        .and_then(|()| self.check_epoch(&view));
                    header.map_err(|reason| self.corrupt(view.base_offset(), reason))?;
                    if view.last_offset() >= from {
                        self.check_known()?;
                        if !each(&view, range.clone()) {
                            return Ok(());
                        }
                    }
                    self.position += range.len() as u64;
                    self.needed = HEADER_LEN;
                    self.rule.advance_to(view.next_offset());
                }
            }
        }
    }

    /// Behind a gap any higher base offset passes the rule. It must also leave room for what is `behind` the batch.
    fn check_room(&self, view: &BatchView<'_>, behind: &[u8]) -> Result<(), String> {
        if self.rule.is_exact() {
            return Ok(());
        }
        let next = behind.first_chunk().map(|raw| i64::from_be_bytes(*raw));
        // One that does not fit in any case is at fault itself.
        let room =
            next.filter(|base| (self.rule.next + 1..self.segment.end).contains(base)).unwrap_or(self.segment.end);
        if view.next_offset() <= room {
            return Ok(());
        }
        Err(format!("the batch ends at offset {}, expected {room} at most", view.next_offset()))
    }

    /// Among gaps too the index of a log of ours knows each batch's epoch. A converted batch has none.
    fn check_epoch(&self, view: &BatchView<'_>) -> Result<(), String> {
        let Some(epochs) = self.epochs.as_ref().filter(|_| self.segment.is_native) else { return Ok(()) };
        let (got, expected) = (view.leader_epoch(), epoch_at(epochs, view.base_offset()));
        if got == expected || got == -1 {
            return Ok(());
        }
        Err(format!("leader epoch {got}, expected {expected}"))
    }

    /// Nothing that the scrub has found bad is handed out.
    fn check_known(&self) -> Result<(), ReadError> {
        let damage = self.segment.damage.borrow();
        let known = damage.iter().find(|damage| damage.covers(self.position));
        known.map_or(Ok(()), |known| Err(self.corrupt(known.base_offset, known.reason.clone())))
    }

    /// A batch that says that it ends earlier than it does would hide its last records.
    fn check_end(&self) -> Result<(), ReadError> {
        if self.rule.next == self.segment.end {
            return Ok(());
        }
        // Missing segments must not pass for a gap that compaction left.
        self.check_known()?;
        if !self.rule.is_exact() {
            return Ok(());
        }
        let reason = format!("the last batch ends at offset {}, expected {}", self.rule.next, self.segment.end);
        Err(self.corrupt(self.rule.next, reason))
    }

    fn corrupt(&self, base_offset: i64, reason: String) -> ReadError {
        ReadError::Corrupt { file: self.segment.path.clone(), position: self.position, base_offset, reason }
    }
}

/// As [`parse_batch`], but a batch that ends below `from` is passed over without its checksum where the next one's offset
/// proves that it ends there. So batches behind a bad one can be read.
fn judge_fast<'a>(bytes: &'a [u8], remaining: u64, from: i64, rule: &HeaderRule) -> Parsed<'a> {
    if rule.is_exact()
        && let Ok((view, _)) = BatchView::parse(bytes)
        && view.last_offset() < from
    {
        return Parsed::Batch(view);
    }
    match parse_batch(bytes, remaining, i64::MIN, true) {
        Parsed::Bad(Stop::EndOfFile) => Parsed::Bad(Stop::Short),
        judged => judged,
    }
}
