//! The latest offset of each key, in a bounded amount of memory (Kafka's `SkimpyOffsetMap`).
//!
//! It stores a 128-bit hash instead of the key, so two keys with the same hash would be confused. With a random seed,
//! that happens in one of 10^20 passes over 10^9 keys.

use crate::shard::Io;
use std::ops::Range;
use twox_hash::XxHash3_128;

/// A slot has the hash, and the offset plus one, so that an empty slot is all zeros.
const SLOT_BYTES: usize = 24;
/// The maximum load factor, in quarters.
const LOAD_QUARTERS: usize = 3;
/// Slots are allocated and freed in chunks of 768 KiB. Doing all at once would block the shard for milliseconds.
const CHUNK_SLOTS: usize = 1 << 15;
pub(super) const CHUNK_BYTES: usize = CHUNK_SLOTS * SLOT_BYTES;
/// This many keys fit, however small the budget is.
const KEYS_MIN: usize = 64;
/// The bitmap of [`LiveOffsets`] may take at most the map's size divided by this.
const BITMAP_SIZE_DIVISOR: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyHash(u64, u64);

/// A hash table with linear probing.
pub(super) struct OffsetMap {
    seed: u64,
    slots: usize,
    /// A chunk is empty until one of its slots is used.
    chunks: Vec<Vec<[u64; 3]>>,
    used: usize,
}

impl OffsetMap {
    /// A map for `keys` keys, or as many as `budget_bytes` allow.
    pub(super) fn new(seed: u64, keys: u64, budget_bytes: usize) -> OffsetMap {
        let affordable = budget_bytes / SLOT_BYTES;
        let wanted = usize::try_from(keys).unwrap_or(usize::MAX).saturating_mul(4) / LOAD_QUARTERS + 1;
        let slots = wanted.min(affordable).max(KEYS_MIN * 4 / LOAD_QUARTERS + 1);
        OffsetMap { seed, slots, chunks: vec![Vec::new(); slots.div_ceil(CHUNK_SLOTS)], used: 0 }
    }

    /// The memory that it takes when it is full.
    pub(super) fn capacity_bytes(&self) -> usize {
        self.slots * SLOT_BYTES
    }

    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        let hash = XxHash3_128::oneshot_with_seed(self.seed, key);
        KeyHash((hash >> 64) as u64, hash as u64)
    }

    /// Loads these keys' slots into the CPU cache together, instead of waiting for one cache miss after the other.
    pub(super) fn prefetch(&self, keys: impl Iterator<Item = KeyHash>) {
        // The loads are independent, so the CPU overlaps them. The sum keeps the compiler from removing them.
        let sum = keys.fold(0_u64, |sum, key| sum.wrapping_add(self.slot(self.first_slot(key))[2]));
        std::hint::black_box(sum);
    }

    /// Whether [`OffsetMap::put`] would allocate a chunk for this key.
    pub(super) fn needs_chunk(&self, key: KeyHash) -> bool {
        self.chunks[self.first_slot(key) / CHUNK_SLOTS].is_empty()
    }

    /// Records `offset` as the latest for the key. Returns false if the key is new and the map is full.
    pub(super) fn put(&mut self, key: KeyHash, offset: i64) -> bool {
        let at = self.find_slot(key);
        if self.slot(at)[2] == 0 {
            if self.used * 4 >= self.slots * LOAD_QUARTERS {
                return false;
            }
            self.used += 1;
        }
        let first = at - at % CHUNK_SLOTS;
        let chunk = &mut self.chunks[at / CHUNK_SLOTS];
        if chunk.is_empty() {
            *chunk = vec![[0; 3]; CHUNK_SLOTS.min(self.slots - first)];
        }
        chunk[at - first] = [key.0, key.1, offset as u64 + 1];
        true
    }

    pub(super) fn latest_offset(&self, key: KeyHash) -> Option<i64> {
        let [_, _, offset] = self.slot(self.find_slot(key));
        (offset as i64).checked_sub(1).filter(|offset| *offset >= 0)
    }

    /// The number of keys.
    pub(super) fn len(&self) -> usize {
        self.used
    }

    /// Frees one chunk in each turn of the event loop.
    pub(super) async fn free_memory(&mut self, io: &Io) {
        for chunk in std::mem::take(&mut self.chunks) {
            drop(chunk);
            io.yield_now().await;
        }
    }

    /// The offsets in the map, which are all in `from..upto`, as a bitmap. `None` if that would be too large. It
    /// processes one chunk in each turn of the event loop.
    pub(super) async fn live_offsets(&self, io: &Io, from: i64, upto: i64) -> Option<LiveOffsets> {
        let span = usize::try_from(upto - from).ok()?;
        if span / 8 > self.slots * SLOT_BYTES / BITMAP_SIZE_DIVISOR {
            return None;
        }
        let mut live = LiveOffsets { from, upto, bits: vec![0; span.div_ceil(64)] };
        for chunk in &self.chunks {
            chunk.iter().filter(|slot| slot[2] != 0).for_each(|slot| live.set(slot[2] as i64 - 1));
            io.yield_now().await;
        }
        Some(live)
    }

    /// The slot at which probing for the key starts.
    fn first_slot(&self, key: KeyHash) -> usize {
        ((u128::from(key.0) * self.slots as u128) >> 64) as usize
    }

    fn slot(&self, at: usize) -> [u64; 3] {
        self.chunks[at / CHUNK_SLOTS].get(at % CHUNK_SLOTS).copied().unwrap_or_default()
    }

    /// The slot that has the key, or would get it. Probing ends because a quarter of the slots is empty.
    fn find_slot(&self, key: KeyHash) -> usize {
        let mut at = self.first_slot(key);
        while let slot = self.slot(at)
            && slot[2] != 0
            && slot[..2] != [key.0, key.1]
        {
            at += 1;
            if at == self.slots {
                at = 0;
            }
        }
        at
    }
}

/// One bit for each dirty offset: whether its record is the latest with its key. It saves hashing those keys a second
/// time.
#[derive(Clone, Debug)]
pub(super) struct LiveOffsets {
    from: i64,
    upto: i64,
    bits: Vec<u64>,
}

impl LiveOffsets {
    /// The offsets that the bitmap covers.
    pub(super) fn range(&self) -> Range<i64> {
        self.from..self.upto
    }

    fn covers(&self, offset: i64) -> bool {
        self.range().contains(&offset)
    }

    pub(super) fn contains(&self, offset: i64) -> bool {
        let at = (offset - self.from) as usize;
        self.covers(offset) && self.bits[at / 64] >> (at % 64) & 1 == 1
    }

    /// Whether the bitmap covers `first..=last`, and none of those offsets is live.
    pub(super) fn contains_none(&self, first: i64, last: i64) -> bool {
        self.covers(first) && self.covers(last) && !(first..=last).any(|offset| self.contains(offset))
    }

    fn set(&mut self, offset: i64) {
        if self.covers(offset) {
            let at = (offset - self.from) as usize;
            self.bits[at / 64] |= 1 << (at % 64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::HashMap;

    #[test]
    fn behaves_like_a_hash_map_until_it_is_full() {
        let mut keys = OffsetMap::new(7, 1 << 20, 30_000);
        let mut oracle = HashMap::new();
        let mut state = 1_u64;
        for offset in 0..50_000 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let key = ((state >> 33) % 1300).to_be_bytes();
            let hash = keys.hash(&key);
            assert_eq!(keys.latest_offset(hash), oracle.get(&key).copied());
            let is_known = oracle.contains_key(&key);
            let is_stored = keys.put(hash, offset);
            assert!(is_stored || !is_known, "a known key always has room");
            if is_stored {
                oracle.insert(key, offset);
            }
        }
        assert_eq!(keys.len(), oracle.len());
        assert_eq!(keys.len(), 30_000 / SLOT_BYTES * LOAD_QUARTERS / 4 + 1, "three quarters of the slots");
    }

    #[test]
    fn the_live_offsets_are_the_latest_offsets_of_the_keys() {
        let world = crate::io::sim::SimWorld::new(1);
        let io = Io::new(Box::new(world.driver()));
        let mut keys = OffsetMap::new(7, 5_000, 1 << 20);
        let mut newest = HashMap::new();
        for offset in 1_000..6_000_i64 {
            let key = (offset.wrapping_mul(2_654_435_761) % 997).to_be_bytes();
            assert!(keys.put(keys.hash(&key), offset));
            newest.insert(key, offset);
        }
        let task_io = io.clone();
        let live = io.block_on(async move { keys.live_offsets(&task_io, 1_000, 6_000).await }, drop).unwrap();
        let live_offsets: std::collections::BTreeSet<i64> = newest.into_values().collect();
        for offset in 0..7_000 {
            assert_eq!(live.contains(offset), live_offsets.contains(&offset), "{offset}");
        }
        let first = *live_offsets.first().unwrap();
        assert!(
            live.contains_none(1_000, first - 1)
                && !live.contains_none(1_000, first)
                && !live.contains_none(999, 1_000)
        );
    }

    #[test]
    fn a_small_map_of_many_offsets_gets_no_bitmap() {
        let world = crate::io::sim::SimWorld::new(1);
        let io = Io::new(Box::new(world.driver()));
        let task_io = io.clone();
        let keys = OffsetMap::new(7, 1 << 40, 24 << 10);
        assert!(io.block_on(async move { keys.live_offsets(&task_io, 0, 1 << 40).await }, drop).is_none());
    }

    #[test]
    fn memory_grows_with_the_keys_up_to_the_budget() {
        assert!(OffsetMap::new(0, 1000, 1 << 30).slots < 1500);
        assert_eq!(OffsetMap::new(0, u64::MAX, 24 << 10).slots, 1024);
        let mut large = OffsetMap::new(0, 1 << 20, 1 << 30);
        assert!(large.chunks.iter().all(Vec::is_empty), "no chunk is allocated before it is used");
        assert!((0..1 << 20).all(|key: u64| large.put(large.hash(&key.to_be_bytes()), key as i64)));
        assert!((0..1 << 20).all(|key: u64| large.latest_offset(large.hash(&key.to_be_bytes())) == Some(key as i64)));
        let mut none = OffsetMap::new(0, 0, 0);
        assert!((0..KEYS_MIN as u64).all(|key| none.put(KeyHash(key, key), 1)));
    }

    #[test]
    fn the_hash_depends_on_the_seed() {
        let (a, b) = (OffsetMap::new(1, 1, 1000), OffsetMap::new(2, 1, 1000));
        assert_ne!(a.hash(b"key"), b.hash(b"key"));
        assert_eq!(a.hash(b"key"), a.hash(b"key"));
    }
}
