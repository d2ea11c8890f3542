//! A cache of recently read and verified extents of segments. It holds what was read ahead, and lets consumers at
//! nearby offsets share one disk read and one CRC check. It does no I/O: `read_ahead` fills it.

use crate::log::config::LogId;
use crate::mem::Slice;
use crate::shard::Semaphore;
use crate::time::Mono;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Where a batch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    pub(crate) log: LogId,
    /// The segment's base offset.
    pub(crate) segment: i64,
    pub(crate) position: u64,
}

/// The result of one disk read.
///
/// ```text
///  at        first batch                       verified_end
///  | ....... | whole batches, checksums match  | the start of the next one |
/// ```
#[derive(Clone)]
pub(crate) struct Extent {
    /// The position of `bytes` in the segment.
    pub(crate) at: u64,
    pub(crate) bytes: Slice,
    pub(crate) verified_end: u64,
    /// The size of the batch at `verified_end`, or a header's if that is not known.
    pub(crate) next_batch_bytes: usize,
    /// The size of the buffer that backs `bytes`.
    pub(crate) memory_bytes: usize,
    /// Shared with the segment. Truncation, compaction, repair and deletion clear it, which invalidates the extent.
    pub(crate) is_live: Rc<Cell<bool>>,
}

/// Why an extent is in the cache, in the order of eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ExtentUse {
    /// A fetch has used it, and another consumer may.
    Served,
    /// It was read ahead and most of it is still to be fetched.
    ReadAhead,
}

/// The eviction order: the use, the expiry time, and a tie-breaker.
type Rank = (ExtentUse, Mono, u64);

pub(crate) struct ReadCache {
    capacity_bytes: usize,
    lifetime_ms: u64,
    /// Keyed by the location of each extent's first batch.
    extents: BTreeMap<Location, (Rank, Extent)>,
    /// The keys of `extents`, next victim first.
    ranked: BTreeMap<Rank, Location>,
    /// The memory of the extents, indexed by [`ExtentUse`].
    bytes: [usize; 2],
    /// The reads in flight: a semaphore whose only permit the read holds, and the bytes that it reads ahead.
    loading: BTreeMap<Location, (Semaphore, usize)>,
    loading_ahead_bytes: usize,
    serial: u64,
}

impl ReadCache {
    pub(crate) fn new(capacity_bytes: usize, lifetime_ms: u64) -> ReadCache {
        ReadCache {
            capacity_bytes,
            lifetime_ms,
            extents: BTreeMap::new(),
            ranked: BTreeMap::new(),
            bytes: [0; 2],
            loading: BTreeMap::new(),
            loading_ahead_bytes: 0,
            serial: 0,
        }
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.bytes.iter().sum()
    }

    /// The extent in which the batch at `batch` is verified, and its key.
    pub(crate) fn peek(&self, batch: Location) -> Option<(Location, &Extent)> {
        let (key, (_, extent)) = self.extents.range(Location { position: 0, ..batch }..=batch).next_back()?;
        (batch.position < extent.verified_end && extent.is_live.get()).then_some((*key, extent))
    }

    /// Records that a fetch has read from `batch` to `position`. An extent counts as served only once a fetch has
    /// passed its middle. If it counted sooner, the next read-ahead would evict its predecessor while slightly slower
    /// consumers need it, and their reads would in turn evict this one.
    ///
    /// The lifetime is not extended, or a client that keeps polling would hide corruption on disk forever.
    pub(crate) fn note_fetched(&mut self, batch: Location, position: u64) {
        if let Some((key, extent)) =
            self.peek(batch).filter(|(key, it)| position > key.position.midpoint(it.verified_end))
        {
            let ((_, expires, _), _) = self.extents[&key];
            self.insert_until(key, extent.clone(), ExtentUse::Served, expires);
        }
    }

    /// Where the next extent after `batch` begins.
    pub(crate) fn next_position(&self, batch: Location) -> Option<u64> {
        let (key, (_, extent)) = self.extents.range(batch..=Location { position: u64::MAX, ..batch }).next()?;
        extent.is_live.get().then_some(key.position)
    }

    /// Read-ahead gets half of the cache, so that it never evicts itself however many partitions are read.
    pub(crate) fn read_ahead_bytes_left(&self) -> usize {
        (self.capacity_bytes / 2).saturating_sub(self.bytes[ExtentUse::ReadAhead as usize] + self.loading_ahead_bytes)
    }

    /// The semaphore to wait on, if `batch` is being read.
    pub(crate) fn loading(&self, batch: Location) -> Option<Semaphore> {
        self.loading.get(&batch).map(|(gate, _)| gate.clone())
    }

    pub(crate) fn begin_load(&mut self, batch: Location, gate: Semaphore, ahead_bytes: usize) {
        self.loading_ahead_bytes += ahead_bytes;
        assert!(self.loading.insert(batch, (gate, ahead_bytes)).is_none(), "{batch:?} is being read already");
    }

    pub(crate) fn end_load(&mut self, batch: Location) {
        let Some((_, ahead_bytes)) = self.loading.remove(&batch) else { unreachable!("{batch:?} was not being read") };
        self.loading_ahead_bytes -= ahead_bytes;
    }

    pub(crate) fn insert(&mut self, first_batch: Location, extent: Extent, usage: ExtentUse, now: Mono) {
        self.insert_until(first_batch, extent, usage, now.plus_millis(self.lifetime_ms));
    }

    fn insert_until(&mut self, first_batch: Location, extent: Extent, usage: ExtentUse, expires: Mono) {
        assert!(first_batch.position < extent.verified_end, "an extent has a verified batch");
        if extent.memory_bytes > self.capacity_bytes / 2 {
            return;
        }
        self.remove(first_batch);
        self.serial += 1;
        let rank = (usage, expires, self.serial);
        self.bytes[usage as usize] += extent.memory_bytes;
        self.ranked.insert(rank, first_batch);
        self.extents.insert(first_batch, (rank, extent));

        while self.held_bytes() > self.capacity_bytes {
            let Some((_, &victim)) = self.ranked.first_key_value() else { unreachable!("an empty cache has no bytes") };
            self.remove(victim);
        }
    }

    pub(crate) fn forget(&mut self, log: LogId, segment: i64) {
        let [first, last] = [0, u64::MAX].map(|position| Location { log, segment, position });
        while let Some((&key, _)) = self.extents.range(first..=last).next() {
            self.remove(key);
        }
    }

    /// When to call [`ReadCache::expire`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.oldest().map(|(at, _)| at)
    }

    /// Evicts the expired extents. Returns whether there were any.
    pub(crate) fn expire(&mut self, now: Mono) -> bool {
        let before = self.extents.len();
        while let Some((_, key)) = self.oldest().filter(|(at, _)| *at <= now) {
            self.remove(key);
        }
        self.extents.len() < before
    }

    fn oldest(&self) -> Option<(Mono, Location)> {
        let first = self.ranked.first_key_value()?;
        let ahead = self.ranked.range((ExtentUse::ReadAhead, Mono(0), 0)..).next().unwrap_or(first);
        [first, ahead].into_iter().map(|((_, expires, _), key)| (*expires, *key)).min()
    }

    fn remove(&mut self, key: Location) {
        if let Some((rank, extent)) = self.extents.remove(&key) {
            self.ranked.remove(&rank);
            self.bytes[rank.0 as usize] -= extent.memory_bytes;
        }
    }
}
