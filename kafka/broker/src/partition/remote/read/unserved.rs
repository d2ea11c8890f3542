//! The misses whose blocks were dropped before their readers came back. They hold no records and never expire, so a
//! reader is recognized however late it returns.

use crate::io::PartitionKey;
use std::collections::BTreeMap;
use std::ops::Range;

/// The most misses that a shard remembers, in about 100 bytes each.
const UNSERVED_MAX: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct UnservedMisses {
    /// By partition and first offset.
    by_offset: BTreeMap<(PartitionKey, i64), Miss>,
    /// The same by their turns.
    by_turn: BTreeMap<u64, (PartitionKey, i64)>,
}

#[derive(Clone, Copy, Debug)]
struct Miss {
    end: i64,
    /// Its position in the queue of downloads.
    turn: u64,
}

impl UnservedMisses {
    /// Remembers a miss within `offsets`. It replaces those that begin there, and inherits the earliest turn.
    pub(super) fn insert(&mut self, key: PartitionKey, offsets: Range<i64>, mut turn: u64) {
        let covered = self.by_offset.range((key, offsets.start)..(key, offsets.end));
        for start in Vec::from_iter(covered.map(|(start, _)| *start)) {
            turn = self.remove(start).map_or(turn, |earlier| earlier.min(turn));
        }

        // The reader of the oldest miss is the most likely to be gone.
        if self.by_turn.len() >= UNSERVED_MAX
            && let Some((_, oldest)) = self.by_turn.pop_first()
        {
            self.by_offset.remove(&oldest);
        }
        if let Some(replaced) = self.by_turn.insert(turn, (key, offsets.start)) {
            self.by_offset.remove(&replaced);
        }
        self.by_offset.insert((key, offsets.start), Miss { end: offsets.end, turn });
    }

    /// Forgets the miss that covers `offset`, and returns its turn.
    pub(super) fn take(&mut self, key: PartitionKey, offset: i64) -> Option<u64> {
        let below = self.by_offset.range((key, i64::MIN)..=(key, offset)).next_back();
        let start = below.filter(|(_, miss)| offset < miss.end).map(|(start, _)| *start)?;
        self.remove(start)
    }

    pub(super) fn remove_partition(&mut self, key: PartitionKey) {
        while let Some((&start, _)) = self.by_offset.range((key, i64::MIN)..=(key, i64::MAX)).next() {
            self.remove(start);
        }
    }

    fn remove(&mut self, start: (PartitionKey, i64)) -> Option<u64> {
        let Miss { turn, .. } = self.by_offset.remove(&start)?;
        self.by_turn.remove(&turn);
        Some(turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: PartitionKey = PartitionKey { topic: protocol::Uuid::ZERO, index: 0 };

    #[test]
    fn a_block_inherits_the_earliest_turn_within_it() {
        let mut misses = UnservedMisses::default();
        for (offsets, turn) in [(5..6, 3), (20..21, 1), (0..10, 7)] {
            misses.insert(KEY, offsets, turn);
        }
        assert_eq!([10, 9, 5, 20].map(|offset| misses.take(KEY, offset)), [None, Some(3), None, Some(1)]);
    }

    #[test]
    fn the_oldest_miss_makes_room() {
        let mut misses = UnservedMisses::default();
        for offset in 0..=UNSERVED_MAX as i64 {
            misses.insert(KEY, offset..offset + 1, offset as u64);
        }
        assert_eq!([0, 1].map(|offset| misses.take(KEY, offset)), [None, Some(1)]);

        misses.remove_partition(KEY);
        assert!(misses.by_offset.is_empty() && misses.by_turn.is_empty());
    }
}
