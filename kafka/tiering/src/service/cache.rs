//! A cache with a limit in bytes, and loads that concurrent requests share.

use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, WeakShared};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// What an entry costs besides its value: two copies of a typical key, and the maps' nodes.
const ENTRY_OVERHEAD_BYTES: usize = 512;

/// Evicts the least recently used entries. The newest stays even if it exceeds the limit alone, so that a large footer
/// is not downloaded again for each of its blocks.
pub(super) struct Lru<K, V> {
    bytes_max: usize,
    state: RefCell<LruState<K, V>>,
}

struct LruState<K, V> {
    entries: BTreeMap<K, Cached<V>>,
    by_last_use: BTreeMap<u64, K>,
    use_count: u64,
    size_bytes: usize,
}

struct Cached<V> {
    value: V,
    size_bytes: usize,
    last_use: u64,
}

impl<K: Clone + Ord, V: Clone> Lru<K, V> {
    pub(super) fn new(bytes_max: usize) -> Self {
        let state = LruState { entries: BTreeMap::new(), by_last_use: BTreeMap::new(), use_count: 0, size_bytes: 0 };
        Lru { bytes_max, state: RefCell::new(state) }
    }

    pub(super) fn get(&self, key: &K) -> Option<V> {
        let state = &mut *self.state.borrow_mut();
        let cached = state.entries.get_mut(key)?;
        let key = state.by_last_use.remove(&cached.last_use)?;
        state.use_count += 1;
        cached.last_use = state.use_count;
        state.by_last_use.insert(cached.last_use, key);
        Some(cached.value.clone())
    }

    pub(super) fn insert(&self, key: K, value: V, value_bytes: usize) {
        let size_bytes = value_bytes + ENTRY_OVERHEAD_BYTES;
        let state = &mut *self.state.borrow_mut();
        state.remove(&key);
        while state.size_bytes + size_bytes > self.bytes_max
            && let Some((_, oldest)) = state.by_last_use.pop_first()
        {
            state.remove(&oldest);
        }

        state.use_count += 1;
        state.size_bytes += size_bytes;
        state.by_last_use.insert(state.use_count, key.clone());
        state.entries.insert(key, Cached { value, size_bytes, last_use: state.use_count });
    }

    pub(super) fn remove(&self, key: &K) -> Option<V> {
        self.state.borrow_mut().remove(key)
    }
}

impl<K: Ord, V> LruState<K, V> {
    fn remove(&mut self, key: &K) -> Option<V> {
        let cached = self.entries.remove(key)?;
        self.by_last_use.remove(&cached.last_use);
        self.size_bytes -= cached.size_bytes;
        Some(cached.value)
    }
}

/// The loads in progress. They are held weakly, so a load ends when no request waits for it any more.
pub(super) struct Loads<K, T>(RefCell<BTreeMap<K, WeakShared<LocalBoxFuture<'static, T>>>>);

impl<K: Clone + Ord + 'static, T: Clone + 'static> Loads<K, T> {
    pub(super) fn new() -> Self {
        Loads(RefCell::new(BTreeMap::new()))
    }

    /// Joins the load of `key`, or starts `load` if none is in progress.
    pub(super) async fn share(&self, key: &K, load: LocalBoxFuture<'static, T>) -> T {
        let _waiter = Waiter { loads: self, key };
        let running = self.0.borrow().get(key).and_then(WeakShared::upgrade);
        let shared = running.filter(|shared| shared.peek().is_none()).unwrap_or_else(|| {
            let shared = load.shared();
            self.0.borrow_mut().extend(shared.downgrade().map(|weak| (key.clone(), weak)));
            shared
        });
        shared.await
    }
}

/// Forgets a load when its last waiter leaves, with or without the result.
struct Waiter<'a, K: Ord, T> {
    loads: &'a Loads<K, T>,
    key: &'a K,
}

impl<K: Ord, T> Drop for Waiter<'_, K, T> {
    fn drop(&mut self) {
        let mut loads = self.loads.0.borrow_mut();
        if loads.get(self.key).and_then(WeakShared::upgrade).is_none() {
            loads.remove(self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entries_make_room() {
        let cache = Lru::new(3 * (1000 + ENTRY_OVERHEAD_BYTES));
        let contents = || (0..6).filter(|key| cache.get(key).is_some()).collect::<Vec<_>>();
        for key in [0, 1, 2, 2] {
            cache.insert(key, (), 1000);
        }
        cache.get(&0);
        cache.insert(3, (), 1000);
        assert_eq!(contents(), [0, 2, 3]);

        cache.insert(4, (), 1_000_000);
        assert_eq!(contents(), [4]);
        cache.insert(5, (), 1000);
        assert_eq!(contents(), [5]);
    }
}
