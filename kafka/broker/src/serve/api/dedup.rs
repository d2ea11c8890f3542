//! Removes repeated names from requests. Otherwise a few bytes could request a large result any number of times.

use std::collections::HashSet;
use std::hash::Hash;

/// The first of the items with each key, in order.
pub(super) fn distinct_by<T, K: Hash + Eq>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> impl Iterator<Item = T> {
    let mut seen = HashSet::new();
    items.into_iter().filter(move |item| seen.insert(key(item)))
}

/// The first of equal items, in order.
pub(super) fn distinct<'a, T: Hash + Eq>(items: &'a [T]) -> impl Iterator<Item = &'a T> {
    distinct_by(items, |item: &&'a T| *item)
}
