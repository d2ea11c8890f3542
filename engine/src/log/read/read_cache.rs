//! A shard's cache of verified extents of segments: what was read from disk, and the chunks that left a tail cache
//! before a lagging consumer had fetched them. Consumers share one disk read and one CRC check through it. It does no
//! I/O: `read_ahead` and the eviction of tail caches fill it.
//!
//! It has a fixed share of memory, and [borrows](super::growth) more before it evicts. Extents expire, so an idle
//! shard holds nothing.

use super::growth::Growth;
use crate::log::config::LogId;
use crate::log::limits::{CACHE_BUDGET_CHECK_MS, CACHE_EVICTIONS_MAX};
use crate::mem::Slice;
use crate::shard::{Io, Semaphore};
use crate::time::Mono;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;

/// Where a batch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    pub(crate) log: LogId,
    /// The segment's base offset.
    pub(crate) segment: i64,
    pub(crate) position: u64,
}

/// The result of one disk read, or a chunk of a tail cache.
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
    /// A fetch has used it, or it came from a tail cache. A consumer may want it later.
    Retained,
    /// It was read ahead and most of it is still to be fetched.
    ReadAhead,
}

/// The eviction order: the use, the expiry time, and a tie-breaker.
type Rank = (ExtentUse, Mono, u64);

struct Entry {
    extent: Extent,
    rank: Rank,
    /// The position up to which fetches have returned its batches.
    fetched_end: u64,
}

pub(crate) struct ReadCache {
    io: Io,
    /// The memory that it has without borrowing.
    own_bytes: usize,
    growth: Growth,
    /// When to check the limit of borrowed memory next.
    budget_check_at: Mono,
    lifetime_ms: u64,
    /// Keyed by the location of each extent's first batch.
    entries: BTreeMap<Location, Entry>,
    /// The keys of `entries`, next victim first.
    ranked: BTreeMap<Rank, Location>,
    /// The memory of the extents, indexed by [`ExtentUse`].
    bytes: [usize; 2],
    /// The reads in flight: a semaphore whose only permit the read holds, and the bytes that it reads ahead.
    loading: BTreeMap<Location, (Semaphore, usize)>,
    loading_ahead_bytes: usize,
    serial: u64,
}

impl ReadCache {
    pub(crate) fn new(io: Io, own_bytes: usize, growth: Growth, lifetime_ms: u64) -> ReadCache {
        ReadCache {
            io,
            own_bytes,
            growth,
            budget_check_at: Mono(0),
            lifetime_ms,
            entries: BTreeMap::new(),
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
        let (key, Entry { extent, .. }) = self.entries.range(Location { position: 0, ..batch }..=batch).next_back()?;
        (batch.position < extent.verified_end && extent.is_live.get()).then_some((*key, extent))
    }

    /// Records that a fetch has returned batches of the extent at `batch`, up to `position`.
    pub(crate) fn note_fetched(&mut self, batch: Location, position: u64) {
        let Some((key, _)) = self.peek(batch) else { return };
        let Some(entry) = self.entries.get_mut(&key) else { unreachable!("`peek` has just found it") };
        if position <= entry.fetched_end {
            self.growth.note_other_client(self.io.now());
        }
        entry.fetched_end = entry.fetched_end.max(position);

        // Read-ahead counts as used only once a fetch has passed its middle. If it counted sooner, the next read-ahead
        // would evict its predecessor while slightly slower consumers need it, and their reads would in turn evict this
        // one.
        if entry.rank.0 == ExtentUse::ReadAhead && position > key.position.midpoint(entry.extent.verified_end) {
            self.ranked.remove(&entry.rank);
            entry.rank.0 = ExtentUse::Retained;
            self.ranked.insert(entry.rank, key);
            self.bytes[ExtentUse::ReadAhead as usize] -= entry.extent.memory_bytes;
            self.bytes[ExtentUse::Retained as usize] += entry.extent.memory_bytes;
        }
    }

    /// Records that a producer has filled a chunk of a tail cache.
    pub(crate) fn note_produced(&mut self, now: Mono) {
        self.growth.note_other_client(now);
    }

    /// Where the next extent after `batch` begins.
    pub(crate) fn next_position(&self, batch: Location) -> Option<u64> {
        let (key, entry) = self.entries.range(batch..=Location { position: u64::MAX, ..batch }).next()?;
        entry.extent.is_live.get().then_some(key.position)
    }

    /// Read-ahead gets half of the cache's own share, so that it never evicts itself however many partitions are read.
    pub(crate) fn read_ahead_bytes_left(&self) -> usize {
        (self.own_bytes / 2).saturating_sub(self.bytes[ExtentUse::ReadAhead as usize] + self.loading_ahead_bytes)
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

    /// Whether the chunks of a log's tail cache are worth inserting. In the cache's own share alone, they would only displace
    /// the extents that consumers are reading now.
    pub(crate) fn takes_tail_chunks(&self, has_lagging_consumer: bool, now: Mono) -> bool {
        (has_lagging_consumer || self.growth.caches_on_write())
            && self.growth.limit_bytes() > 0
            && !self.growth.is_paused(now)
    }

    pub(crate) fn insert(&mut self, first_batch: Location, extent: Extent, usage: ExtentUse) {
        assert!(first_batch.position < extent.verified_end, "an extent has a verified batch");
        let memory_bytes = extent.memory_bytes;
        if memory_bytes > (self.own_bytes + self.growth.limit_bytes()) / 2 {
            return;
        }
        self.remove(first_batch);
        self.serial += 1;
        let rank = (usage, self.io.now().plus_millis(self.lifetime_ms), self.serial);
        self.bytes[usage as usize] += memory_bytes;
        self.ranked.insert(rank, first_batch);
        self.entries.insert(first_batch, Entry { extent, rank, fetched_end: first_batch.position });

        // Borrow what is missing, or else evict it.
        let missing_bytes = self.held_bytes().saturating_sub(self.capacity_bytes());
        if missing_bytes > 0 && self.growth.try_borrow(&self.io, missing_bytes, memory_bytes) {
            marks::reached!("engine: the read cache borrowed memory");
        }
        while self.held_bytes() > self.capacity_bytes() {
            self.evict_one();
        }
    }

    pub(crate) fn forget(&mut self, log: LogId, segment: i64) {
        self.forget_segments(log, segment..=segment);
    }

    pub(crate) fn forget_log(&mut self, log: LogId) {
        self.forget_segments(log, i64::MIN..=i64::MAX);
    }

    fn forget_segments(&mut self, log: LogId, bases: RangeInclusive<i64>) {
        let first = Location { log, segment: *bases.start(), position: 0 };
        let last = Location { log, segment: *bases.end(), position: u64::MAX };
        while let Some((&key, _)) = self.entries.range(first..=last).next() {
            self.remove(key);
        }
    }

    /// When to call [`ReadCache::shrink`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let budget_check_at = (self.growth.borrowed_bytes() > 0).then_some(self.budget_check_at);
        self.oldest().map(|(at, _)| at).into_iter().chain(budget_check_at).min()
    }

    /// Evicts the extents that have expired or exceed the budget, and returns their memory to it. Returns whether there
    /// were any.
    pub(crate) fn shrink(&mut self, now: Mono) -> bool {
        if self.deadline().is_none_or(|at| now < at) {
            return false;
        }
        let before = self.entries.len();
        for _ in 0..CACHE_EVICTIONS_MAX {
            self.growth.keep_at_most(self.held_bytes().saturating_sub(self.own_bytes));
            match self.oldest().filter(|(at, _)| *at <= now) {
                Some((_, key)) => self.remove(key),
                None if self.growth.is_over_limit() => self.evict_one(),
                None => {
                    self.budget_check_at = now.plus_millis(CACHE_BUDGET_CHECK_MS);
                    break;
                }
            }
        }
        self.entries.len() < before
    }

    fn capacity_bytes(&self) -> usize {
        self.own_bytes + self.growth.borrowed_bytes()
    }

    fn oldest(&self) -> Option<(Mono, Location)> {
        let first = self.ranked.first_key_value()?;
        let ahead = self.ranked.range((ExtentUse::ReadAhead, Mono(0), 0)..).next().unwrap_or(first);
        [first, ahead].into_iter().map(|((_, expires, _), key)| (*expires, *key)).min()
    }

    fn evict_one(&mut self) {
        let Some((_, &victim)) = self.ranked.first_key_value() else { unreachable!("an empty cache has no bytes") };
        self.remove(victim);
    }

    fn remove(&mut self, key: Location) {
        if let Some(Entry { extent, rank, .. }) = self.entries.remove(&key) {
            self.ranked.remove(&rank);
            self.bytes[rank.0 as usize] -= extent.memory_bytes;
        }
    }
}
