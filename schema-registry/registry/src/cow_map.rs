//! A hash map whose clones share their memory, so that a snapshot of a large state is cheap to take and to hold.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;

/// A clone copies this many pointers, and the first change after it this fraction of the entries.
const BUCKETS: usize = 256;

/// A copy-on-write map. A change copies the bucket of its key, if a clone shares it.
#[derive(Clone, Debug)]
pub(crate) struct CowMap<K, V> {
    hasher: RandomState,
    buckets: Vec<Arc<HashMap<K, V>>>,
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        let empty = Arc::new(HashMap::new());
        CowMap { hasher: RandomState::new(), buckets: vec![empty; BUCKETS] }
    }
}

impl<K: Clone + Eq + Hash, V: Clone> CowMap<K, V> {
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.buckets[self.position(key)].get(key)
    }

    pub(crate) fn len(&self) -> usize {
        self.buckets.iter().map(|it| it.len()).sum()
    }

    /// The map in which this key, and only this one, may be changed.
    pub(crate) fn bucket_mut(&mut self, key: &K) -> &mut HashMap<K, V> {
        let position = self.position(key);
        let bucket = Arc::make_mut(&mut self.buckets[position]);
        // Removals must return memory, because the state is charged by its entries.
        if bucket.capacity() > 4 * (bucket.len() + 1) {
            bucket.shrink_to_fit();
        }
        bucket
    }

    fn position(&self, key: &K) -> usize {
        self.hasher.hash_one(key) as usize % BUCKETS
    }
}
