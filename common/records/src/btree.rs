//! Collecting into B-trees by insertion.
//!
//! `collect` into a `BTreeMap` or `BTreeSet` sorts first, and compiles its own stable sort for every iterator type: about 7 kB of
//! machine code per call site. These methods share the `insert` that the collection's type needs anyway.

use std::collections::{BTreeMap, BTreeSet};

/// Replacements for [`Iterator::collect`].
pub trait CollectBTree: Iterator + Sized {
    /// A map of the pairs. Of equal keys, the last one's value is kept.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    /// A set of the items.
    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: Iterator> CollectBTree for I {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicates_are_resolved_as_by_collect() {
        let pairs = [(2, 'a'), (1, 'b'), (2, 'c'), (1, 'b')];
        assert_eq!(pairs.into_iter().collect_map(), BTreeMap::from(pairs));
        assert_eq!(pairs.into_iter().collect_set(), BTreeSet::from(pairs));
    }
}
