//! One shard's cache of remote blocks. It decides what is downloaded, in which order, and what is evicted for it.
//!
//! The cache does not track individual readers. The state of a sequential reader, its read-ahead window, is passed on
//! from block to block.
//!
//! The block cache can exceed its limit by a batch above 1 MiB, and by evicted blocks that unsent responses still refer
//! to.

use super::block::{CachedBlock, Selection, Taken};
use super::slot::{Content, Eviction, Slot, Usage, Wait, charge};
use super::unserved::UnservedMisses;
use crate::io::PartitionKey;
use crate::store::{Chunk, ReadRange};
use protocol::batch::AbortedTransaction;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The largest read-ahead window, in blocks.
pub(super) const WINDOW_MAX: usize = 128;

/// How many adjacent blocks share a request. An object store spends about three times the CPU per byte on single
/// blocks.
pub(super) const RUN_BLOCKS: usize = 16;

/// The most downloads in flight. One reader's window leaves room for the misses of others.
const DOWNLOADS_MAX: usize = 2 * WINDOW_MAX;

/// The most blocks that wait for a download. Beyond that, only a repeated miss is queued.
pub(super) const QUEUED_MAX: usize = 1_024;

/// How long a miss waits for an earlier one of its partition, which may turn out to be in the same block.
const COALESCE_MS: u64 = 100;

/// How long fetches wait for a block that was dropped before their last miss could use it. That leaves time for an idle block
/// to make room, and is well below the request timeout of clients.
pub(super) const REPEATED_WAIT_MS: u64 = 15_000;

/// The pause after a block's first failed download. It doubles up to five times.
const BACKOFF_MS: u64 = 100;

/// The interval of [`BlockCache::schedule`] while blocks are queued, and while they are only cached.
const QUEUE_CHECK_MS: u64 = 50;
const EXPIRY_CHECK_MS: u64 = 1_000;

/// A partition, and the first offset of a slot.
type SlotKey = (PartitionKey, i64);

/// Calling order: [`BlockCache::schedule`] by [`BlockCache::next_deadline`], and then exactly one
/// [`BlockCache::handle_download`] for each download that it has started.
#[derive(Debug)]
pub(super) struct BlockCache<C> {
    /// For cached blocks and downloads together. An empty cache admits one block of any size.
    capacity_bytes: usize,
    /// The offsets of one partition's slots are disjoint.
    slots: BTreeMap<SlotKey, Slot<C>>,
    next_id: u64,
    unserved: UnservedMisses,
    /// The downloads in flight, including those whose slots are gone.
    download_count: usize,
    download_bytes: usize,
    /// An upper bound, which is exact after [`BlockCache::schedule`].
    queued_count: usize,
    /// As counted by the last [`BlockCache::schedule`].
    reader_count: usize,
    due_ms: u64,
}

/// The result of [`BlockCache::read`].
#[derive(Debug)]
pub(super) enum CacheRead<C> {
    /// Batches and their aborted transactions. There are none if the first batch exceeds the limit.
    Hit(Vec<C>, Vec<AbortedTransaction>),
    /// The log has no batch in the range.
    Gap,
    /// The block is queued or being downloaded.
    Miss,
    /// A miss, and the first since a download of the block has failed. Further errors would make clients spin.
    Failed,
}

/// A block to request from the bucket.
#[derive(Debug)]
pub(super) struct Download {
    pub(super) key: PartitionKey,
    pub(super) offset: i64,
    pub(super) expected_bytes: usize,
    slot_id: u64,
    /// Where the next block begins. `None` if that is unknown, or if a download has failed: a corrupt block must not fail others again.
    run_end: Option<i64>,
}

/// Groups the downloads of adjacent blocks. Each group is one request.
pub(super) fn into_runs(downloads: Vec<Download>) -> Vec<Vec<Download>> {
    let mut runs: Vec<Vec<Download>> = Vec::new();
    for next in downloads {
        let precedes = |last: &Download| last.key == next.key && last.run_end == Some(next.offset);
        match runs.last_mut() {
            Some(run) if run.len() < RUN_BLOCKS && next.run_end.is_some() && run.last().is_some_and(precedes) => {
                run.push(next);
            }
            _ => runs.push(vec![next]),
        }
    }
    runs
}

/// The result of [`BlockCache::schedule`].
#[derive(Debug)]
pub(super) struct Schedule {
    pub(super) downloads: Vec<Download>,
    /// Partitions whose misses have expired, or are no longer waited for. Their fetches must read again.
    pub(super) forgotten: Vec<PartitionKey>,
}

impl<C> BlockCache<C> {
    pub(super) fn new() -> Self {
        BlockCache {
            capacity_bytes: 0,
            slots: BTreeMap::new(),
            next_id: 0,
            unserved: UnservedMisses::default(),
            download_count: 0,
            download_bytes: 0,
            queued_count: 0,
            reader_count: 0,
            due_ms: u64::MAX,
        }
    }

    /// In monotonic milliseconds; `u64::MAX` while the cache is empty.
    pub(super) fn next_deadline(&self) -> u64 {
        self.due_ms
    }

    /// The memory that is charged for cached blocks and downloads.
    pub(super) fn used_bytes(&self) -> usize {
        let cached = self.slots.values().filter(|slot| slot.block().is_some());
        self.download_bytes + cached.map(|slot| charge(slot.expected_bytes())).sum::<usize>()
    }

    /// Drops a partition's blocks. Its downloads in flight are discarded when they complete.
    pub(super) fn remove_partition(&mut self, key: PartitionKey) {
        for slot_key in self.overlapping(key, i64::MIN..i64::MAX) {
            self.slots.remove(&slot_key);
        }
        self.unserved.remove_partition(key);
    }

    /// Drops a slot that has expired or is evicted.
    fn discard(&mut self, slot_key @ (key, start): SlotKey) -> Option<Slot<C>> {
        let slot = self.slots.remove(&slot_key)?;
        if slot.is_unserved() {
            self.unserved.insert(key, start..slot.end, slot.id);
        }
        Some(slot)
    }

    /// The slot that covers `offset`.
    fn find(&self, key: PartitionKey, offset: i64) -> Option<(SlotKey, &Slot<C>)> {
        let (slot_key, slot) = self.slots.range((key, i64::MIN)..=(key, offset)).next_back()?;
        (offset < slot.end).then_some((*slot_key, slot))
    }

    fn find_mut(&mut self, key: PartitionKey, offset: i64) -> Option<&mut Slot<C>> {
        let (_, slot) = self.slots.range_mut((key, i64::MIN)..=(key, offset)).next_back()?;
        (offset < slot.end).then_some(slot)
    }

    fn overlapping(&self, key: PartitionKey, offsets: Range<i64>) -> Vec<SlotKey> {
        let below = self.slots.range((key, i64::MIN)..(key, offsets.end)).rev();
        below.take_while(|(_, slot)| slot.end > offsets.start).map(|(slot_key, _)| *slot_key).collect()
    }
}

impl<C: Chunk> BlockCache<C> {
    /// Reads from consecutive cached blocks, and queues the downloads that the reader needs now or soon.
    pub(super) fn read(&mut self, key: PartitionKey, range: ReadRange, now_ms: u64) -> CacheRead<C> {
        let mut selection = Selection::new(range);
        let (mut offset, mut last_read, mut taken) = (range.from, None, Taken::Rest);
        while taken == Taken::Rest && offset < range.upto {
            let Some(slot) = self.find_mut(key, offset) else { break };
            let Some(block) = slot.block() else {
                slot.record_approach();
                break;
            };
            taken = selection.take_from(block);
            slot.record_fetch(taken, now_ms);
            slot.window = slot.window.max(last_read.map_or(0, |(_, window)| window));
            (last_read, offset) = (Some((offset, slot.window)), slot.end);
        }

        let read = if !selection.is_empty() || taken != Taken::Rest {
            if let Some((offset, window)) = last_read {
                self.read_ahead(key, offset..range.upto, window, now_ms);
            }
            let (chunks, aborted) = selection.finish();
            CacheRead::Hit(chunks, aborted)
        } else if offset >= range.upto {
            CacheRead::Gap
        } else {
            self.record_miss(key, offset..range.upto, now_ms)
        };

        // Downloads start only after this turn's other fetches, which may need a block that this one has consumed.
        if self.queued_count > 0 {
            self.due_ms = now_ms;
        }
        read
    }

    /// Whether a fetch whose [`BlockCache::read`] from `offset` has just missed should wait for the download. A first miss waits
    /// for `first_wait_ms`. If that wait expired and the block is gone, the next one keeps its turn and waits much longer.
    pub(super) fn wait_for(&mut self, key: PartitionKey, mut offset: i64, first_wait_ms: u64, now_ms: u64) -> bool {
        // The read may have crossed gaps.
        while let Some((_, slot)) = self.find(key, offset).filter(|(_, slot)| slot.block().is_some()) {
            offset = slot.end;
        }
        let earlier_id = self.unserved.take(key, offset);

        // Without a slot, the queue is full.
        if self.find(key, offset).is_none() {
            if earlier_id.is_none() {
                self.unserved.insert(key, offset..offset + 1, self.next_id);
                self.next_id += 1;
                return false;
            }
            self.insert_queued(key, offset..offset + 1, None, now_ms);
        }

        let Some(slot) = self.find_mut(key, offset).filter(|slot| slot.failure_count == 0) else { return false };
        if let Some(id) = earlier_id {
            (slot.usage, slot.wait) = (Usage::Awaited, Wait::Until(now_ms + REPEATED_WAIT_MS.max(first_wait_ms)));
            if matches!(slot.content, Content::Queued { .. }) {
                slot.id = id;
            }
        } else if slot.wait == Wait::NotBegun && first_wait_ms > 0 {
            slot.wait = Wait::Until(now_ms.saturating_add(first_wait_ms));
        }
        let Some(end_ms) = slot.wait_end_ms() else { return false };
        self.due_ms = self.due_ms.min(end_ms);
        true
    }

    /// Drops what has expired, and starts the queued downloads for which there is memory. `admit` applies the quota to a size.
    pub(super) fn schedule(
        &mut self,
        capacity_bytes: usize,
        now_ms: u64,
        admit: impl FnMut(usize) -> bool,
    ) -> Schedule {
        self.capacity_bytes = capacity_bytes;
        let forgotten = self.expire(now_ms);
        let downloads = self.start_downloads(now_ms, admit);

        self.reader_count = self.slots.values().filter(|slot| slot.has_reader(now_ms)).count();
        self.queued_count = self.slots.values().filter(|slot| matches!(slot.content, Content::Queued { .. })).count();
        self.due_ms = match self.queued_count {
            0 if self.slots.is_empty() => u64::MAX,
            0 => now_ms + EXPIRY_CHECK_MS,
            _ => now_ms + QUEUE_CHECK_MS,
        };
        self.due_ms = self.slots.values().filter_map(Slot::wait_end_ms).fold(self.due_ms, u64::min);
        Schedule { downloads, forgotten }
    }

    /// Returns [`Schedule::forgotten`].
    fn expire(&mut self, now_ms: u64) -> Vec<PartitionKey> {
        let (mut forgotten, mut expired) = (Vec::new(), Vec::new());
        for (&slot_key, slot) in &mut self.slots {
            if slot.wait_end_ms().is_some_and(|end_ms| end_ms <= now_ms) {
                // The slot stays, or its fetches would repeat their miss and wait again.
                (slot.wait, slot.used_ms) = (Wait::Ended, now_ms);
                forgotten.push(slot_key.0);
            } else if slot.has_expired(now_ms) {
                expired.push(slot_key);
            }
        }
        for slot_key in expired {
            if self.discard(slot_key).is_some_and(|slot| slot.block().is_none()) {
                forgotten.push(slot_key.0);
            }
        }
        forgotten
    }

    /// Stores a block. Without one, the download is repeated after a backoff, for as long as fetches request it.
    pub(super) fn handle_download(&mut self, download: &Download, block: Option<CachedBlock<C>>, now_ms: u64) {
        self.download_count -= 1;
        self.download_bytes -= charge(download.expected_bytes);
        self.due_ms = now_ms;

        // The replica may have been truncated or removed, or another download may have had the same block.
        let key = download.key;
        let Some(slot) = self.slots.get_mut(&(key, download.offset)).filter(|it| it.id == download.slot_id) else {
            return;
        };
        let Some(block) = block.filter(|block| block.offsets.contains(&download.offset)) else {
            let due_ms = now_ms + (BACKOFF_MS << slot.failure_count.min(5));
            slot.content = Content::Queued { due_ms, has_unreported_failure: true };
            (slot.failure_count, slot.wait) = (slot.failure_count.saturating_add(1), Wait::Ended);
            return;
        };

        // The block serves every miss within its offsets.
        let (id, mut usage, mut window) = (slot.id, slot.usage, 0);
        for slot_key in self.overlapping(key, block.offsets.clone()) {
            let Some(replaced) = self.slots.remove(&slot_key) else { continue };
            window = replaced.window.max(window);
            usage = if replaced.usage == Usage::Awaited { Usage::Awaited } else { usage };
        }
        let (Range { start, end }, size_bytes) = (block.offsets.clone(), Some(block.size_bytes()));
        let (content, wait) = (Content::Ready(block), Wait::Ended);
        let slot = Slot { id, end, size_bytes, content, usage, window, used_ms: now_ms, failure_count: 0, wait };
        self.slots.insert((key, start), slot);
    }

    /// Queues the block that a fetch has missed, at the start of `remote`: the offsets that it may read from the
    /// bucket.
    fn record_miss(&mut self, key: PartitionKey, remote: Range<i64>, now_ms: u64) -> CacheRead<C> {
        let offset = remote.start;
        self.narrow_failed_slot(key, offset);
        let previous = self.find(key, offset - 1).and_then(|(_, slot)| Some((slot.block()?, slot.window)));
        let previous_window = previous.map(|(_, window)| window);
        let hint = previous.and_then(|(block, _)| block.following.first()).filter(|it| it.offsets.start == offset);

        let hint = hint.cloned();
        let is_read_ahead = self.find(key, offset).is_some();
        if !is_read_ahead && !hint.is_some_and(|it| self.enqueue(key, it.offsets, Some(it.size_bytes), now_ms)) {
            self.enqueue(key, offset..offset + 1, None, now_ms);
        }
        let Some(slot) = self.find_mut(key, offset) else { return CacheRead::Miss };

        // The window grows only when a sequential reader has to wait, so a slow reader holds little memory.
        if slot.usage != Usage::Awaited && (is_read_ahead || previous_window.is_some()) {
            slot.window = (2 * slot.window.max(previous_window.unwrap_or(0))).clamp(2, WINDOW_MAX);
        }
        (slot.usage, slot.used_ms) = (Usage::Awaited, now_ms);
        let window = slot.window;
        let has_failed = match &mut slot.content {
            Content::Queued { has_unreported_failure, .. } => std::mem::take(has_unreported_failure),
            Content::Downloading | Content::Ready(_) => false,
        };

        self.read_ahead(key, offset - 1..remote.end, window, now_ms);
        if has_failed { CacheRead::Failed } else { CacheRead::Miss }
    }

    /// A download asks for the first offset of its slot, which may have been deleted since the slot was queued. So after a
    /// failure, the slot begins where its reader is.
    fn narrow_failed_slot(&mut self, key: PartitionKey, offset: i64) {
        let has_failed = |slot: &Slot<C>| slot.failure_count > 0 && matches!(slot.content, Content::Queued { .. });
        let found = self.find(key, offset).filter(|(_, slot)| has_failed(slot)).map(|(slot_key, _)| slot_key);
        if let Some(slot) = found.and_then(|slot_key| self.slots.remove(&slot_key)) {
            self.slots.insert((key, offset), slot);
        }
    }

    /// Queues or retains up to `window` blocks within `remote` after its first one, as far as the reader's share of memory allows.
    fn read_ahead(&mut self, key: PartitionKey, remote: Range<i64>, window: usize, now_ms: u64) {
        let Some(block) = self.find(key, remote.start).and_then(|(_, slot)| slot.block()) else { return };
        let hints = block.following.iter().take(window).take_while(|hint| hint.offsets.start < remote.end);
        let (mut hints, mut held_bytes) = (Vec::from_iter(hints.cloned()), charge(block.size_bytes()));

        // A quarter of the cache stays free for new readers.
        let share_bytes = self.capacity_bytes / 4 * 3 / self.reader_count.max(1);
        hints.retain(|hint| {
            held_bytes += charge(hint.size_bytes);
            held_bytes <= share_bytes
        });

        // The window is refilled only once `RUN_BLOCKS` blocks or a quarter of it are missing. Otherwise each consumed
        // block would cause a request.
        let ahead_count = hints.iter().take_while(|hint| self.find(key, hint.offsets.start).is_some()).count();
        if hints.len() - ahead_count < RUN_BLOCKS.min(hints.len() / 4) {
            hints.truncate(ahead_count);
        }
        for hint in hints {
            let start = hint.offsets.start;
            self.enqueue(key, hint.offsets, Some(hint.size_bytes), now_ms);
            let Some(slot) = self.find_mut(key, start) else { break };
            (slot.window, slot.used_ms) = (slot.window.max(window), now_ms);
        }
    }

    /// Adds a slot for read-ahead. Returns false if another slot has any of its offsets, or the queue is full.
    fn enqueue(&mut self, key: PartitionKey, offsets: Range<i64>, size_bytes: Option<usize>, now_ms: u64) -> bool {
        if offsets.is_empty() || self.queued_count >= QUEUED_MAX || !self.overlapping(key, offsets.clone()).is_empty() {
            return false;
        }
        self.insert_queued(key, offsets, size_bytes, now_ms);
        true
    }

    fn insert_queued(&mut self, key: PartitionKey, offsets: Range<i64>, size_bytes: Option<usize>, now_ms: u64) {
        let mut others = self.slots.range((key, i64::MIN)..(key, i64::MAX));
        let may_be_duplicate = size_bytes.is_none() && others.any(|(_, slot)| slot.size_bytes.is_none());
        let due_ms = if may_be_duplicate { now_ms + COALESCE_MS } else { now_ms };
        let slot = Slot {
            id: self.next_id,
            end: offsets.end,
            size_bytes,
            content: Content::Queued { due_ms, has_unreported_failure: false },
            usage: Usage::Ahead,
            window: 0,
            used_ms: now_ms,
            failure_count: 0,
            wait: Wait::NotBegun,
        };
        self.slots.insert((key, offsets.start), slot);
        self.next_id += 1;
        self.queued_count += 1;
    }

    /// Awaited blocks go first, in the order of their requests. None overtakes another, so every reader gets its turn.
    fn start_downloads(&mut self, now_ms: u64, mut admit: impl FnMut(usize) -> bool) -> Vec<Download> {
        let is_due = |slot: &Slot<C>| matches!(slot.content, Content::Queued { due_ms, .. } if due_ms <= now_ms);
        let due = self.slots.iter().filter(|(_, slot)| is_due(slot));
        let mut queue = Vec::from_iter(due.map(|(key, slot)| (slot.usage != Usage::Awaited, slot.id, *key)));
        queue.sort_unstable();

        // A block of one large batch may have exceeded its reservation.
        let mut memory = MemoryPlan::of(self, now_ms);
        memory.evict_for(self, 0, Eviction::Idle);

        let mut downloads = Vec::new();
        for (is_read_ahead, slot_id, slot_key @ (key, offset)) in queue {
            if self.download_count >= DOWNLOADS_MAX {
                break;
            }
            let slot = &self.slots[&slot_key];
            let expected_bytes = slot.expected_bytes();
            let run_end = (slot.size_bytes.is_some() && slot.failure_count == 0).then_some(slot.end);
            let eviction_max = if is_read_ahead { Eviction::Idle } else { Eviction::TurnEnded };
            if !memory.evict_for(self, charge(expected_bytes), eviction_max) {
                // Each reader queues its read-ahead again, within the share that it has by then.
                self.slots.retain(|_, slot| !is_due(slot) || slot.usage == Usage::Awaited);
                break;
            }
            if !admit(expected_bytes) {
                break;
            }

            self.slots.entry(slot_key).and_modify(|slot| slot.content = Content::Downloading);
            self.download_count += 1;
            self.download_bytes += charge(expected_bytes);
            memory.used_bytes += charge(expected_bytes);
            downloads.push(Download { key, offset, expected_bytes, slot_id, run_end });
        }
        downloads
    }
}

/// The cache's memory during one [`BlockCache::schedule`].
struct MemoryPlan {
    used_bytes: usize,
    /// The evictable blocks with the times of their last use, in order of preference.
    evictable: VecDeque<(Eviction, u64, SlotKey)>,
}

impl MemoryPlan {
    fn of<C>(cache: &BlockCache<C>, now_ms: u64) -> MemoryPlan {
        let evictable = cache.slots.iter().filter_map(|(key, slot)| Some((slot.eviction(now_ms)?, slot.used_ms, *key)));
        let mut evictable = Vec::from_iter(evictable);
        evictable.sort_unstable();
        MemoryPlan { used_bytes: cache.used_bytes(), evictable: evictable.into() }
    }

    /// Evicts blocks until `bytes` more fit. Returns whether they do.
    fn evict_for<C>(&mut self, cache: &mut BlockCache<C>, bytes: usize, eviction_max: Eviction) -> bool {
        while self.used_bytes > 0 && self.used_bytes + bytes > cache.capacity_bytes {
            let Some((_, _, key)) = self.evictable.pop_front_if(|(eviction, ..)| *eviction <= eviction_max) else {
                return false;
            };
            self.used_bytes -= cache.discard(key).map_or(0, |slot| charge(slot.expected_bytes()));
        }
        true
    }
}
