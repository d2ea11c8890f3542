//! A cache of sealed segments' indexes, limited in bytes.
//!
//! Over the limit, the least recently used index is first *thinned* (made sparser) instead of evicted. A read then
//! scans up to 128 KiB of batches, which is far cheaper than loading up to 4 MiB of index again.

use crate::log::config::LogId;
use crate::log::format::index::{IndexEntry, SegmentIndex};
use crate::log::limits::{INDEX_CACHE_BYTES, THIN_INDEX_INTERVAL_BYTES};
use std::collections::BTreeMap;
use std::rc::Rc;

/// A log and the base offset of a segment.
type Key = (LogId, i64);

#[derive(Default)]
pub(crate) struct IndexCache {
    loaded: BTreeMap<Key, (Rank, Rc<SegmentIndex>)>,
    /// The keys of `loaded`, next victim first.
    ranked: BTreeMap<Rank, Key>,
    clock: u64,
    bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_thin: bool,
    used: u64,
}

impl IndexCache {
    pub(crate) fn find(&mut self, log: LogId, segment: i64) -> Option<Rc<SegmentIndex>> {
        let (rank, index) = self.remove((log, segment))?;
        self.clock += 1;
        self.insert((log, segment), Rank { used: self.clock, ..rank }, Rc::clone(&index));
        Some(index)
    }

    pub(crate) fn put(&mut self, log: LogId, segment: i64, index: Rc<SegmentIndex>) {
        self.remove((log, segment));
        self.clock += 1;
        self.insert((log, segment), Rank { is_thin: false, used: self.clock }, index);

        while self.bytes > INDEX_CACHE_BYTES {
            let Some((_, &key)) = self.ranked.first_key_value() else { unreachable!("an empty cache has no bytes") };
            if let Some((Rank { is_thin: false, used }, index)) = self.remove(key) {
                self.insert(key, Rank { is_thin: true, used }, Rc::new(thin(Rc::unwrap_or_clone(index))));
            }
        }
    }

    pub(crate) fn forget(&mut self, log: LogId, segment: i64) {
        self.remove((log, segment));
    }

    pub(crate) fn forget_log(&mut self, log: LogId) {
        while let Some((&key, _)) = self.loaded.range((log, i64::MIN)..=(log, i64::MAX)).next() {
            self.remove(key);
        }
    }

    fn insert(&mut self, key: Key, rank: Rank, index: Rc<SegmentIndex>) {
        self.bytes += size_bytes(&index);
        self.ranked.insert(rank, key);
        self.loaded.insert(key, (rank, index));
        assert_eq!(self.loaded.len(), self.ranked.len());
    }

    fn remove(&mut self, key: Key) -> Option<(Rank, Rc<SegmentIndex>)> {
        let (rank, index) = self.loaded.remove(&key)?;
        self.ranked.remove(&rank);
        self.bytes -= size_bytes(&index);
        Some((rank, index))
    }
}

fn size_bytes(index: &SegmentIndex) -> usize {
    // The size is doubled to account for the index's entries in the two maps.
    2 * size_of::<SegmentIndex>() + index.entries.capacity() * size_of::<IndexEntry>()
}

fn thin(mut index: SegmentIndex) -> SegmentIndex {
    index.entries.dedup_by_key(|entry| entry.position / THIN_INDEX_INTERVAL_BYTES);
    index.entries.shrink_to_fit();
    index
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(segments: i64, entries: u32, interval: u32) -> IndexCache {
        let entry = |n| IndexEntry { relative_offset: n, position: n * interval, max_timestamp_before: -1 };
        let index = SegmentIndex { entries: (0..entries).map(entry).collect(), ..SegmentIndex::new(0) };
        let mut cache = IndexCache::default();
        (0..segments).for_each(|base| cache.put(LogId(1), base, Rc::new(index.clone())));
        assert!(cache.bytes <= INDEX_CACHE_BYTES);
        cache
    }

    #[test]
    fn old_indexes_are_thinned_before_any_is_dropped() {
        let mut cache = filled(200, 16_384, 4096);
        assert_eq!(cache.loaded.len(), 200);
        assert_eq!(cache.find(LogId(1), 0).unwrap().start_before(70).position, 64 * 4096);
        assert_eq!(cache.find(LogId(1), 199).unwrap().start_before(70).position, 70 * 4096);
        cache.forget_log(LogId(1));
        assert_eq!(cache.bytes, 0);
    }

    #[test]
    fn the_least_recently_used_is_dropped_once_all_are_thin() {
        let mut cache = filled(200, 8192, THIN_INDEX_INTERVAL_BYTES);
        assert!(cache.find(LogId(1), 0).is_none() && cache.find(LogId(1), 199).is_some());
    }
}
