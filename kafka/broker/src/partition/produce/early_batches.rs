//! Preserves the order of a producer's batches while a partition is being created.
//!
//! A client can learn of a new partition before its leader does. The first batch is then rejected, and the partition has no record of
//! it. If the next batch in flight were appended, the retry of the first would be out of order forever (KAFKA-15591). So a batch that
//! directly follows such an early batch is rejected too. Once the partition is open,
//! [`Producers::overtakes_first_batch`] keeps the order.
//!
//! [`Producers::overtakes_first_batch`]: crate::partition::producers::Producers::overtakes_first_batch

use crate::limits::{EARLY_BATCH_MS, EARLY_BATCHES_MAX};
use crate::partition::producers::{BatchSequence, next_sequence};
use rustc_hash::FxBuildHasher;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash};

/// The batches that one shard has rejected because it did not know their partitions or topics yet.
///
/// `route` is any key under which a partition's batches arrive in order. Only its hash is stored, because it may
/// contain a topic name of any length. A collision costs one retry.
#[derive(Debug, Default)]
pub(crate) struct EarlyBatches {
    /// By the hash of the route, and the producer id.
    successors: BTreeMap<(u64, i64), Successor>,
    /// When to look for expired entries next. While the table has any entry, every Produce request of the shard looks it up.
    next_expiry_ms: u64,
}

/// The batch that may be in flight behind a rejected one.
#[derive(Clone, Copy, Debug)]
struct Successor {
    epoch: i16,
    sequence: i32,
    /// In monotonic milliseconds.
    until_ms: u64,
}

impl EarlyBatches {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.successors.is_empty()
    }

    /// Remembers a batch that is rejected because its partition is unknown.
    #[cold]
    pub(crate) fn insert(&mut self, route: impl Hash, batch: &BatchSequence, now_ms: u64) {
        self.expire(now_ms);
        if self.successors.len() < EARLY_BATCHES_MAX {
            let successor = Successor {
                epoch: batch.epoch,
                sequence: next_sequence(batch.last),
                until_ms: now_ms + EARLY_BATCH_MS,
            };
            self.successors.insert((FxBuildHasher.hash_one(route), batch.producer_id), successor);
        }
    }

    /// Returns whether `batch` must be rejected because its sequence directly follows that of a rejected batch. Any
    /// other sequence means that the producer is retrying, and removes the entry.
    #[cold]
    pub(crate) fn rejects(&mut self, route: impl Hash, batch: &BatchSequence, now_ms: u64) -> bool {
        self.expire(now_ms);
        let successor = self.successors.remove(&(FxBuildHasher.hash_one(&route), batch.producer_id));
        let is_successor =
            successor.is_some_and(|it| (it.epoch, it.sequence) == (batch.epoch, batch.first) && now_ms < it.until_ms);
        if is_successor {
            self.insert(route, batch, now_ms);
        }
        is_successor
    }

    pub(in crate::partition) fn expire(&mut self, now_ms: u64) {
        if now_ms >= self.next_expiry_ms {
            self.successors.retain(|_, successor| now_ms < successor.until_ms);
            self.next_expiry_ms = now_ms + EARLY_BATCH_MS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(sequence: i32) -> BatchSequence {
        BatchSequence { producer_id: 7, epoch: 0, first: sequence, last: sequence }
    }

    #[test]
    fn only_the_successor_on_the_same_route_is_rejected_and_only_for_a_while() {
        for (route, sequence, now_ms, expected) in [
            ("t", 6, 0, true),
            ("t", 5, 0, false),
            ("t", 7, 0, false),
            ("u", 6, 0, false),
            ("t", 6, EARLY_BATCH_MS, false),
        ] {
            let mut early = EarlyBatches::default();
            early.insert("t", &batch(5), 0);
            assert_eq!(early.rejects(route, &batch(sequence), now_ms), expected, "{route} {sequence} {now_ms}");
        }
    }

    #[test]
    fn the_table_is_bounded_and_expires() {
        let mut early = EarlyBatches::default();
        (0..=EARLY_BATCHES_MAX).for_each(|route| early.insert(route, &batch(0), 0));
        assert_eq!(early.successors.len(), EARLY_BATCHES_MAX);
        assert!(!early.rejects("another", &batch(0), EARLY_BATCH_MS));
        assert!(early.is_empty());
    }
}
