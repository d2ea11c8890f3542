//! Partitions whose backup cannot advance, because their log or their manifest is damaged. Like offline ones they are waived
//! after a while, so that they do not stop the restore points of all others.

use super::calls::Offsets;
use crate::PartitionKey;
use crate::region::stalls::WAIVED_AFTER_MS;
use std::collections::{BTreeMap, BTreeSet};

/// A repair gets this many backup intervals, and at most [`WAIVED_AFTER_MS`]. The backup is stale after four.
const INTERVALS_MAX: u64 = 2;

/// Where the backup of each damaged partition ends, and since when, in monotonic milliseconds. It outlives samples.
#[derive(Debug, Default)]
pub(super) struct Damaged(BTreeMap<PartitionKey, (i64, u64)>);

impl Damaged {
    /// Takes a listing of backed-up ends, in which the leaders have marked the partitions in `marked`. Time counts only for
    /// those that are still `behind`, because an idle partition does not advance either.
    pub(super) fn observe(
        &mut self,
        ends: &Offsets,
        marked: &BTreeSet<PartitionKey>,
        behind: &BTreeSet<PartitionKey>,
        now_ms: u64,
    ) {
        self.0.retain(|key, (end, _)| {
            marked.contains(key) && ends.get(key).is_none_or(|listed| listed == end && behind.contains(key))
        });
        for (key, end) in ends.iter().filter(|(key, _)| marked.contains(key) && behind.contains(key)) {
            self.0.entry(*key).or_insert((*end, now_ms));
        }
    }

    pub(super) fn contains(&self, key: PartitionKey) -> bool {
        self.0.contains_key(&key)
    }

    /// The backed-up end of a partition that is to be waived.
    pub(super) fn waived_end(&self, key: PartitionKey, now_ms: u64, interval_ms: u64) -> Option<i64> {
        let (end, since_ms) = self.0.get(&key)?;
        (now_ms >= since_ms + WAIVED_AFTER_MS.min(INTERVALS_MAX * interval_ms)).then_some(*end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_waived_only_while_it_is_damaged_and_does_not_advance() {
        let key = PartitionKey { topic: protocol::Uuid::ZERO, index: 0 };
        let mut damaged = Damaged::default();
        for (now_ms, end, is_marked, expected) in [
            (0, 5, true, None),
            (9, 6, true, None),
            (18, 6, true, None),
            (19, 6, true, Some(6)),
            (20, 6, false, None),
            (99, 6, false, None),
        ] {
            let marked = is_marked.then_some(key).into_iter().collect();
            damaged.observe(&[(key, end)].into(), &marked, &[key].into(), now_ms);
            assert_eq!(damaged.waived_end(key, now_ms, 5), expected, "{now_ms}");
        }
    }

    #[test]
    fn time_counts_only_while_the_backup_is_behind() {
        let key = PartitionKey { topic: protocol::Uuid::ZERO, index: 0 };
        let mut damaged = Damaged::default();
        for (now_ms, end, is_behind, expected) in [
            (0, Some(5), false, None),
            (50, Some(5), true, None),
            (60, Some(5), true, Some(5)),
            // It is waived, and so no longer listed for this sample.
            (61, None, false, Some(5)),
            (62, Some(5), false, None),
        ] {
            let ends = Offsets::from_iter(end.map(|end| (key, end)));
            damaged.observe(&ends, &[key].into(), &is_behind.then_some(key).into_iter().collect(), now_ms);
            assert_eq!(damaged.waived_end(key, now_ms, 5), expected, "{now_ms}");
        }
    }
}
