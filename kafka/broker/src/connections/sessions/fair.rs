//! Start-time fair queuing for a follower region's session, so that backlogged partitions get equal bytes whatever their batch sizes.
//!
//! Each partition has a tag that grows by the bytes that it is sent, and the lowest tag is read first.

use super::TopicPartition;
use std::collections::BTreeMap;

/// Bytes that a new or idle partition is sent ahead of the backlogged ones.
const CREDIT_BYTES: i64 = 64 << 10;
/// Bytes that count against a partition from the time when the link had room.
const DEBT_BYTES_MAX: i64 = 256 << 10;

#[derive(Debug, Default)]
pub(crate) struct FairQueue {
    tags: BTreeMap<TopicPartition, i64>,
    /// The tag that the backlogged partitions have reached.
    virtual_time: i64,
    /// Its turn came, but lighter partitions preceded it, and only the first batch of a response may exceed the limit.
    skipped: Option<TopicPartition>,
}

impl FairQueue {
    /// The sort key of a partition in the next fetch.
    pub(super) fn rank(&self, place: &TopicPartition) -> i64 {
        if self.skipped.as_ref() == Some(place) { i64::MIN } else { self.tag(place) }
    }

    /// Accounts for a response. Each partition comes in the order of reading, with the bytes sent and whether it has more.
    pub(crate) fn charge<'a>(&mut self, response: impl Iterator<Item = (&'a TopicPartition, usize, bool)>) {
        self.skipped = None;
        let mut has_backlog = false;
        for (place, bytes, is_behind) in response {
            if is_behind && !std::mem::replace(&mut has_backlog, true) && bytes == 0 {
                self.skipped = Some(place.clone());
            }
            if bytes == 0 {
                continue;
            }

            let tag = self.tag(place);
            if is_behind {
                self.virtual_time = self.virtual_time.max(tag);
            }
            let start = tag.clamp(self.virtual_time - CREDIT_BYTES, self.virtual_time + DEBT_BYTES_MAX);
            self.tags.insert(place.clone(), start + bytes as i64);
        }
    }

    pub(super) fn forget(&mut self, place: &TopicPartition) {
        self.tags.remove(place);
    }

    fn tag(&self, place: &TopicPartition) -> i64 {
        self.tags.get(place).copied().unwrap_or(-CREDIT_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::super::TopicRef;
    use super::*;

    fn place(index: usize) -> TopicPartition {
        (TopicRef::Id(protocol::Uuid::ZERO), index as i32)
    }

    #[test]
    fn backlogged_partitions_get_equal_bytes_and_a_new_one_goes_first() {
        let (mut queue, sizes, mut sent) = (FairQueue::default(), [10_000, 16_000, 1_000_000], [0; 3]);
        for _ in 0..2_000 {
            let first = (0..3).min_by_key(|it| queue.rank(&place(*it))).unwrap();
            queue.charge([(&place(first), sizes[first], true)].into_iter());
            sent[first] += sizes[first];
        }
        assert!(sent.iter().all(|it| it.abs_diff(sent[0]) <= 1_000_000), "{sent:?}");

        queue.charge([(&place(3), 100, false)].into_iter());
        assert_eq!((0..4).min_by_key(|it| queue.rank(&place(*it))), Some(3));
    }

    #[test]
    fn light_partitions_do_not_starve_an_oversized_batch() {
        let (mut queue, light, large) = (FairQueue::default(), place(0), place(1));
        queue.charge([(&large, 1_000_000, true)].into_iter());
        assert!(queue.rank(&light) < queue.rank(&large));
        queue.charge([(&light, 100, false), (&large, 0, true)].into_iter());
        assert!(queue.rank(&large) < queue.rank(&light));
    }
}
