//! Stable sorts that share one copy of the algorithm, for code where build time matters more than speed.
//!
//! Each call of `slice::sort_by` compiles several kB of machine code. These sort indexes through a `dyn` comparison
//! instead.

use std::cmp::Ordering;

/// Like [`slice::sort`].
pub fn ascending<T: Ord>(items: &mut [T]) {
    by(items, T::cmp);
}

/// Like [`slice::sort_by_key`].
pub fn by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    by(items, |a, b| key(a).cmp(&key(b)));
}

/// Like [`slice::sort_by`].
pub fn by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    for (index, other) in swaps(items.len(), &|a, b| compare(&items[a], &items[b])).into_iter().enumerate() {
        items.swap(index, other);
    }
}

/// For each index in turn, the index to swap it with.
fn swaps(count: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut sources = Vec::from_iter(0..count);
    sources.sort_by(|a, b| compare(*a, *b));

    // The item that was at a lower index has been swapped to that index's source.
    for index in 0..count {
        while sources[index] < index {
            sources[index] = sources[sources[index]];
        }
    }
    sources
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_order_is_that_of_a_stable_sort() {
        for count in 0..100 {
            let key = |item: &i32| (item * item * 7 + count) % 31;
            let (mut items, mut expected) = (Vec::from_iter(0..count), Vec::from_iter(0..count));
            super::by_key(&mut items, key);
            expected.sort_by_key(key);
            assert_eq!(items, expected);
        }
    }
}
