//! Loads extents of a segment into the [read cache](super::read_cache): on demand, and ahead of sequential consumers.
//!
//! Reads are direct, which costs no copy, and returns what is on the disk. Checksums are verified once, on the way in.

use super::read_cache::{Extent, ExtentUse, Location, ReadCache};
use super::reader::{DiskReader, PlannedSegment};
use crate::log::config::LogId;
use crate::log::disk::open_file::OpenFile;
use crate::log::disk::scheduler::Background;
use crate::log::event::ReadError;
use crate::log::format::scan::{Parsed, parse_batch};
use crate::log::limits::{BLOCK_BYTES, READ_AHEAD_BYTES_MAX, READ_BYTES, READ_CACHE_LAST_EXTENT_BYTES_MIN};
use crate::mem::Buf;
use crate::shard::{Permit, Semaphore};
use records::batch::layout::HEADER_LEN;
use std::cell::RefCell;
use std::io;
use std::rc::Rc;

/// One read from a segment file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExtentLoad {
    /// The first batch to read.
    pub(crate) batch: Location,
    /// The size of that batch, or a header's if it is not known.
    pub(crate) batch_bytes: usize,
    pub(crate) wanted_bytes: usize,
    /// The read stops at this position.
    pub(crate) end: u64,
}

/// Marks a read as in flight until it ends or its task is dropped.
struct Loading<'a> {
    cache: &'a RefCell<ReadCache>,
    batch: Location,
    _permit: Permit,
}

impl Drop for Loading<'_> {
    fn drop(&mut self) {
        self.cache.borrow_mut().end_load(self.batch);
    }
}

impl DiskReader {
    /// The cached extent that contains `batch`. Waits for a read of it that is in flight.
    pub(crate) async fn cached(&self, batch: Location) -> Option<Extent> {
        let gate = self.cache.borrow().loading(batch);
        if let Some(gate) = gate {
            drop(gate.acquire().await);
        }
        self.cache.borrow().peek(batch).map(|(_, extent)| extent.clone())
    }

    /// Spawns a task that reads `bytes` from `position` on, as far as the cache lacks them and has space. `batch_bytes`
    /// is as in [`ExtentLoad`].
    pub(crate) fn read_ahead(
        &self,
        log: LogId,
        segment: &PlannedSegment,
        position: u64,
        mut batch_bytes: usize,
        bytes: usize,
    ) {
        let (mut batch, bytes) = (Location { log, segment: segment.base, position }, bytes.min(READ_AHEAD_BYTES_MAX));
        let (reader, segment) = (self.clone(), segment.clone());
        self.io.spawn(async move {
            let end = segment.written_bytes.min(position + bytes as u64);
            while batch.position < end && reader.is_healthy(log, &segment) {
                let cached = reader.cache.borrow().peek(batch).map(|(_, extent)| extent.clone());
                let wanted_bytes = step_bytes(bytes, reader.cache.borrow().read_ahead_bytes_left());
                let load = ExtentLoad { batch, batch_bytes, wanted_bytes, end: segment.written_bytes };
                let extent = match cached {
                    Some(extent) => Some(extent),
                    // An error is ignored here. The fetch that reaches this position reports it.
                    None if reader.may_read_ahead(load) => reader.load(&segment, load, ExtentUse::ReadAhead).await.ok(),
                    None => None,
                };
                let advances =
                    |extent: &Extent| extent.verified_end > batch.position || extent.next_batch_bytes > batch_bytes;
                let Some(extent) = extent.filter(advances) else { return };
                (batch.position, batch_bytes) = (extent.verified_end, extent.next_batch_bytes);
            }
        });
    }

    fn may_read_ahead(&self, load: ExtentLoad) -> bool {
        let cache = self.cache.borrow();
        cache.loading(load.batch).is_none()
            && load.len(load.wanted_bytes).next_power_of_two() <= cache.read_ahead_bytes_left()
    }

    /// A damaged segment is neither cached nor read ahead: it may have bad sectors.
    fn is_healthy(&self, log: LogId, segment: &PlannedSegment) -> bool {
        segment.is_live.get() && segment.damage.borrow().is_empty() && !self.suspects.contains(log, segment.base)
    }

    /// Reads and verifies one extent, and caches it if it is intact.
    pub(crate) async fn load(
        &self,
        segment: &PlannedSegment,
        mut load: ExtentLoad,
        usage: ExtentUse,
    ) -> Result<Extent, ReadError> {
        let batch = load.batch;
        let _loading = self.begin_load(load, usage).await;

        // Stop at the next cached extent, but read at least the first batch.
        if let Some(cached_from) = self.cache.borrow().next_position(batch) {
            load.end = load.end.min(cached_from.max(batch.position + load.batch_bytes as u64) + HEADER_LEN as u64);
        }

        let _file_permit = self.file_permits.acquire().await;
        let file = self.file(batch.log, segment).await?;
        // The permit is held while yielding to group commits. Otherwise many readers together would keep the disk busy.
        let read_permit = self.read_permits.acquire().await;
        let len = load.len(self.scheduler.admit(&self.io, Background::CatchUp, load.len(load.wanted_bytes)).await);
        let read = self.read_extent(&file, segment, batch.position, len).await;
        drop(read_permit);
        let (extent, is_intact) = read.map_err(|error| self.io_error(batch.log, segment, &error))?;

        let verified_bytes = extent.verified_end - batch.position;
        let is_worth_caching = usage == ExtentUse::ReadAhead
            || extent.verified_end < segment.written_bytes
            || verified_bytes >= READ_CACHE_LAST_EXTENT_BYTES_MIN;
        if is_worth_caching && is_intact && verified_bytes > 0 && self.is_healthy(batch.log, segment) {
            self.cache.borrow_mut().insert(batch, extent.clone(), usage);
        }
        Ok(extent)
    }

    /// Registers a read as in flight. `None` if another task is already reading there, which happens when an earlier
    /// read cached nothing.
    async fn begin_load(&self, load: ExtentLoad, usage: ExtentUse) -> Option<Loading<'_>> {
        let gate = Semaphore::new(&self.io, 1);
        let permit = gate.acquire().await;
        let mut cache = self.cache.borrow_mut();
        cache.loading(load.batch).is_none().then(|| {
            cache.begin_load(
                load.batch,
                gate,
                if usage == ExtentUse::ReadAhead { load.len(load.wanted_bytes) } else { 0 },
            );
            Loading { cache: &self.cache, batch: load.batch, _permit: permit }
        })
    }

    /// Reads `len` bytes from the block that contains `position`, and verifies their CRCs. Also returns whether none
    /// failed.
    async fn read_extent(
        &self,
        file: &OpenFile,
        segment: &PlannedSegment,
        position: u64,
        len: usize,
    ) -> io::Result<(Extent, bool)> {
        let at = position - position % BLOCK_BYTES;
        let mut buf = file.read(at, Buf::counted(len, &self.held)).await?;
        buf.truncate((segment.written_bytes - at) as usize);

        let mut extent = Extent {
            at,
            memory_bytes: crate::mem::allocated_bytes(len),
            bytes: buf.freeze(),
            verified_end: position,
            next_batch_bytes: HEADER_LEN,
            is_live: Rc::clone(&segment.is_live),
        };
        let is_intact = verify(&mut extent, segment.written_bytes);
        Ok((extent, is_intact))
    }
}

/// The size of one read in a read-ahead window. The reads are sequential, at most one per event loop iteration, so a
/// fast consumer needs large ones. They shrink with the free space in the cache, to leave some for other partitions.
fn step_bytes(window_bytes: usize, free_bytes: usize) -> usize {
    let large = (window_bytes.next_power_of_two().min(free_bytes) / 2).max(READ_BYTES);
    window_bytes.min(1 << large.ilog2())
}

impl ExtentLoad {
    /// The length of a read of about `bytes`. It aims to end at a batch boundary, assuming equally large batches,
    /// because a partial batch at the end is read twice.
    fn len(self, bytes: usize) -> usize {
        let skip = (self.batch.position % BLOCK_BYTES) as usize;
        let batches = (bytes.saturating_sub(skip + HEADER_LEN) / self.batch_bytes).max(1);
        let left = (self.end - self.batch.position) as usize;
        (skip + left.min(batches * self.batch_bytes + HEADER_LEN)).next_multiple_of(BLOCK_BYTES as usize)
    }
}

/// Advances `verified_end` over the whole batches with valid CRCs. Returns false if it stops at a corrupt one.
fn verify(extent: &mut Extent, limit: u64) -> bool {
    loop {
        let rest = extent.bytes.get((extent.verified_end - extent.at) as usize..).unwrap_or_default();
        if rest.len() < HEADER_LEN {
            return true;
        }
        match parse_batch(rest, limit - extent.verified_end, i64::MIN, true) {
            Parsed::Batch(view) => extent.verified_end += view.size_bytes() as u64,
            Parsed::Partial(bytes) => {
                extent.next_batch_bytes = bytes;
                return true;
            }
            Parsed::Bad(_) => return false,
        }
    }
}
