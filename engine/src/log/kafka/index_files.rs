//! Counts the entries that Kafka's offset and time indexes of a segment would have, because `segment.index.bytes` rolls
//! a segment when one is full.
//!
//! Ringlog writes neither file: its own index has no size limit, and Kafka rebuilds them when it opens the log.
//! [`SegmentIndex`] says when an entry would be added.

use crate::log::format::index::SegmentIndex;

/// Bytes of an entry of Kafka's `.index`: relative offset and position.
const OFFSET_ENTRY_BYTES: u64 = 8;

/// Bytes of an entry of Kafka's `.timeindex`: timestamp and relative offset.
const TIME_ENTRY_BYTES: u64 = 12;

/// The number of entries in each of the two indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KafkaIndexes {
    offsets: u64,
    times: u64,
    /// The timestamp of the last time index entry, in milliseconds. Only a larger one adds an entry.
    newest_ms: i64,
}

impl KafkaIndexes {
    /// The indexes of an empty segment.
    pub(crate) const EMPTY: KafkaIndexes = KafkaIndexes { offsets: 0, times: 0, newest_ms: -1 };

    /// The indexes of an existing segment. `index` only has the max timestamp before each entry, so the count of time
    /// entries may be slightly higher than while the segment grew.
    pub(crate) fn of(index: &SegmentIndex) -> KafkaIndexes {
        let mut indexes = KafkaIndexes::EMPTY;
        // Ringlog indexes the first batch of a segment, and Kafka does not.
        let later = index.entries.iter().skip(2).map(|entry| entry.max_timestamp_before);
        let last = (index.entries.len() > 1).then_some(index.max_timestamp);
        later.chain(last).for_each(|max_timestamp| indexes.add(max_timestamp));
        indexes
    }

    /// Adds an entry. `max_timestamp` is the segment's, including the indexed batch.
    pub(crate) fn add(&mut self, max_timestamp: i64) {
        self.offsets += 1;
        if max_timestamp > self.newest_ms {
            self.newest_ms = max_timestamp;
            self.times += 1;
        }
    }

    /// Whether an index of at most `bytes` is full. Kafka reserves the last time index entry for the roll.
    pub(crate) fn are_full(&self, bytes: u32) -> bool {
        !self.can_fit(1, bytes)
    }

    /// Whether `entries` more would fit into indexes of at most `bytes`.
    pub(crate) fn can_fit(&self, entries: u64, bytes: u32) -> bool {
        let bytes = u64::from(bytes);
        self.offsets + entries <= bytes / OFFSET_ENTRY_BYTES && self.times + entries < bytes / TIME_ENTRY_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::format::index::IndexedBatch;

    fn check(timestamps: impl Iterator<Item = i64>, bytes: u32, full_after: u64) {
        let (mut index, mut indexes) = (SegmentIndex::new(0), KafkaIndexes::EMPTY);
        for (at, max_timestamp) in timestamps.enumerate() {
            if index.add_batch(&IndexedBatch::sample(at as i64, 1, max_timestamp, 100), 99) {
                indexes.add(index.max_timestamp);
            }
            assert_eq!(KafkaIndexes::of(&index), indexes, "derived from the segment's index");
            if indexes.are_full(bytes) {
                return assert_eq!(index.batches, full_after);
            }
        }
        panic!("they never became full");
    }

    #[test]
    fn the_index_that_fills_first_counts() {
        // The first batch has no entry. The time index has ten slots, one of which is reserved for the roll.
        check(1.., 120, 10);
        // A constant timestamp adds no time entries, so the offset index fills first.
        check(std::iter::repeat(5), 120, 16);
        check(std::iter::repeat(-1), 120, 16);
        check(1.., 131, 10);
        check(1.., 24, 2);
    }

    #[test]
    fn files_without_room_for_an_entry_are_always_full() {
        for bytes in [4, 8, 12, 23] {
            assert!(KafkaIndexes::EMPTY.are_full(bytes), "{bytes}");
        }
        assert!(!KafkaIndexes::EMPTY.are_full(24));
    }
}
