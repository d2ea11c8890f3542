//! Start-time fair queuing for a follower region's session, so that backlogged partitions get equal bytes whatever their batch sizes.
//!
//! Each partition has a tag, its virtual start time, which grows by the bytes sent for it. The partition with the
//! lowest tag is read first.

use super::TopicPartition;
use std::collections::BTreeMap;

/// How many bytes a new or idle partition may send before it has to queue with the backlogged ones.
const CREDIT_BYTES: i64 = 64 << 10;
/// The limit on the bytes that a partition is charged for traffic from before the link was saturated.
const DEBT_BYTES_MAX: i64 = 256 << 10;

#[derive(Debug, Default)]
pub(crate) struct FairQueue {
    tags: BTreeMap<TopicPartition, i64>,
    /// The tag that the backlogged partitions have reached.
    virtual_time: i64,
    /// A backlogged partition that got no records, because partitions with little traffic preceded it and only the
    /// first batch of a response may exceed the limit. It is read first next time.
    skipped: Option<TopicPartition>,
}

impl FairQueue {
    /// The sort key of a partition in the next fetch.
    pub(super) fn rank(&self, partition: &TopicPartition) -> i64 {
        if self.skipped.as_ref() == Some(partition) { i64::MIN } else { self.tag(partition) }
    }

    /// Accounts for a response. The partitions come in the order of reading, each with the bytes sent and whether it is still behind.
    pub(crate) fn charge<'a>(&mut self, response: impl Iterator<Item = (&'a TopicPartition, usize, bool)>) {
        self.skipped = None;
        let mut has_backlog = false;
        for (partition, bytes, is_behind) in response {
            if is_behind && !std::mem::replace(&mut has_backlog, true) && bytes == 0 {
                self.skipped = Some(partition.clone());
            }
            if bytes == 0 {
                continue;
            }

            let tag = self.tag(partition);
            if is_behind {
                self.virtual_time = self.virtual_time.max(tag);
            }
            let start = tag.clamp(self.virtual_time - CREDIT_BYTES, self.virtual_time + DEBT_BYTES_MAX);
            self.tags.insert(partition.clone(), start + bytes as i64);
        }
    }

    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.tags.remove(partition);
    }

    fn tag(&self, partition: &TopicPartition) -> i64 {
        self.tags.get(partition).copied().unwrap_or(-CREDIT_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::super::TopicRef;
    use super::*;

    fn partition(index: usize) -> TopicPartition {
        (TopicRef::Id(protocol::Uuid::ZERO), index as i32)
    }

    #[test]
    fn backlogged_partitions_get_equal_bytes_and_a_new_one_goes_first() {
        let (mut queue, sizes, mut sent) = (FairQueue::default(), [10_000, 16_000, 1_000_000], [0; 3]);
        for _ in 0..2_000 {
            let first = (0..3).min_by_key(|it| queue.rank(&partition(*it))).unwrap();
            queue.charge([(&partition(first), sizes[first], true)].into_iter());
            sent[first] += sizes[first];
        }
        assert!(sent.iter().all(|it| it.abs_diff(sent[0]) <= 1_000_000), "{sent:?}");

        queue.charge([(&partition(3), 100, false)].into_iter());
        assert_eq!((0..4).min_by_key(|it| queue.rank(&partition(*it))), Some(3));
    }

    #[test]
    fn light_partitions_do_not_starve_an_oversized_batch() {
        let (mut queue, light, large) = (FairQueue::default(), partition(0), partition(1));
        queue.charge([(&large, 1_000_000, true)].into_iter());
        assert!(queue.rank(&light) < queue.rank(&large));
        queue.charge([(&light, 100, false), (&large, 0, true)].into_iter());
        assert!(queue.rank(&large) < queue.rank(&light));
    }
}
