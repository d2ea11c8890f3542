//! Spreads the partitions of each leader over `num.replica.fetchers` fetchers. A partition keeps its fetcher, so that changes to other
//! partitions do not interrupt it.

use crate::PartitionKey;
use rustc_hash::FxHashMap;

/// The fetcher ids of one shard, for the leaders of one cluster.
#[derive(Debug, Default)]
pub(crate) struct FetcherIds {
    /// The leader and the fetcher id of each partition.
    by_partition: FxHashMap<PartitionKey, (i32, u8)>,
    /// The number of partitions for each leader and fetcher id.
    loads: FxHashMap<(i32, u8), usize>,
}

impl FetcherIds {
    /// Frees the partition's fetcher id, unless it is still fetched from the same leader.
    pub(crate) fn retain(&mut self, key: &PartitionKey, leader: Option<i32>) {
        if let Some(old) = self.by_partition.get(key).copied().filter(|(old, _)| Some(*old) != leader) {
            self.by_partition.remove(key);
            self.loads.entry(old).and_modify(|load| *load -= 1);
        }
    }

    /// The partition's fetcher id. A new partition gets the least used of its leader's `count` fetchers.
    pub(crate) fn assign(&mut self, key: PartitionKey, leader: i32, count: u8) -> u8 {
        let (known, id) = *self.by_partition.entry(key).or_insert_with(|| {
            let id = (0..count).min_by_key(|it| self.loads.get(&(leader, *it)).unwrap_or(&0)).unwrap_or(0);
            *self.loads.entry((leader, id)).or_default() += 1;
            (leader, id)
        });
        assert_eq!(known, leader, "{key:?} still has a fetcher id of its previous leader");
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_keep_their_fetchers_and_new_ones_fill_the_gaps() {
        let mut ids = FetcherIds::default();
        let mut spread = |all: [(i32, i32); 5]| {
            let all = all.map(|(leader, index)| (leader, PartitionKey { topic: protocol::Uuid::ZERO, index }));
            all.iter().for_each(|(leader, key)| ids.retain(key, Some(*leader)));
            all.map(|(leader, key)| ids.assign(key, leader, 3))
        };
        assert_eq!(spread([(1, 0), (1, 1), (1, 2), (1, 3), (2, 4)]), [0, 1, 2, 0, 0]);
        assert_eq!(spread([(1, 0), (1, 2), (1, 3), (1, 4), (2, 1)]), [0, 2, 0, 1, 0]);
    }
}
