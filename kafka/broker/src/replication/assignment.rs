//! Which of its leader's fetchers each partition uses. A partition keeps its fetcher, so that no change to others interrupts it.

use crate::PartitionKey;
use rustc_hash::FxHashMap;

/// The fetcher numbers of one shard, for the leaders of one cluster.
#[derive(Debug, Default)]
pub(crate) struct FetcherNumbers {
    /// The leader and the number.
    by_partition: FxHashMap<PartitionKey, (i32, u8)>,
    /// How many partitions have each of those.
    loads: FxHashMap<(i32, u8), usize>,
}

impl FetcherNumbers {
    /// Frees the partition's number, unless it is still fetched from the same leader.
    pub(crate) fn retain(&mut self, key: &PartitionKey, leader: Option<i32>) {
        if let Some(old) = self.by_partition.get(key).copied().filter(|(old, _)| Some(*old) != leader) {
            self.by_partition.remove(key);
            self.loads.entry(old).and_modify(|load| *load -= 1);
        }
    }

    /// The number that the partition has, or else the least used of its leader's `count`.
    pub(crate) fn assign(&mut self, key: PartitionKey, leader: i32, count: u8) -> u8 {
        let (known, number) = *self.by_partition.entry(key).or_insert_with(|| {
            let number = (0..count).min_by_key(|it| self.loads.get(&(leader, *it)).unwrap_or(&0)).unwrap_or(0);
            *self.loads.entry((leader, number)).or_default() += 1;
            (leader, number)
        });
        assert_eq!(known, leader, "{key:?} still has a number of its previous leader");
        number
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_keep_their_fetchers_and_new_ones_fill_the_gaps() {
        let mut numbers = FetcherNumbers::default();
        let mut spread = |all: [(i32, i32); 5]| {
            let all = all.map(|(leader, index)| (leader, PartitionKey { topic: protocol::Uuid::ZERO, index }));
            all.iter().for_each(|(leader, key)| numbers.retain(key, Some(*leader)));
            all.map(|(leader, key)| numbers.assign(key, leader, 3))
        };
        assert_eq!(spread([(1, 0), (1, 1), (1, 2), (1, 3), (2, 4)]), [0, 1, 2, 0, 0]);
        assert_eq!(spread([(1, 0), (1, 2), (1, 3), (1, 4), (2, 1)]), [0, 2, 0, 1, 0]);
    }
}
