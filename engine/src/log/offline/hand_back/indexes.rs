//! Builds Kafka's offset and time indexes of a segment from Ringlog's index, so that Kafka need not scan the segment.
//!
//! ```text
//! .index      relative offset i32 · position i32        for every indexed batch but the first
//! .timeindex  timestamp i64 · relative offset i32       no earlier offset has that timestamp or a later one
//! ```
//! Big-endian. Kafka takes the largest timestamp of a segment, and with it the segment's age, from the last entry of
//! `.timeindex`.

use crate::log::format::index::SegmentIndex;

/// The bytes of `.index`.
pub(super) fn offsets(index: &SegmentIndex) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(8 * index.entries.len());
    let mut last = 0;
    for entry in index.entries.iter().filter(|entry| entry.relative_offset > 0) {
        // Offsets must be strictly ascending. A batch that is skipped here is found from the previous entry.
        if entry.relative_offset > last {
            bytes.extend_from_slice(&entry.relative_offset.to_be_bytes());
            bytes.extend_from_slice(&entry.position.to_be_bytes());
            last = entry.relative_offset;
        }
    }
    bytes
}

/// The bytes of `.timeindex`.
pub(super) fn times(index: &SegmentIndex) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(12 * (index.entries.len() + 1));
    let mut add = |timestamp: i64, relative_offset: u32| {
        bytes.extend_from_slice(&timestamp.to_be_bytes());
        bytes.extend_from_slice(&relative_offset.to_be_bytes());
    };
    let (mut newest, mut before) = (-1, 0);
    for entry in &index.entries {
        // This timestamp first occurs between the previous entry and this one.
        if entry.max_timestamp_before > newest && entry.max_timestamp_before < index.max_timestamp {
            newest = entry.max_timestamp_before;
            add(newest, before);
        }
        before = entry.relative_offset;
    }
    if index.max_timestamp > newest {
        add(index.max_timestamp, u32::try_from(index.offset_of_max_timestamp - index.base_offset).unwrap_or(before));
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::format::index::IndexedBatch;

    /// A segment at offset 1000 of batches with ten records and 100 bytes each, all of them indexed.
    fn segment(timestamps: &[i64]) -> SegmentIndex {
        let mut index = SegmentIndex::new(1000);
        for (at, &max_timestamp) in timestamps.iter().enumerate() {
            index.add_batch(&IndexedBatch::sample(1000 + 10 * at as i64, 10, max_timestamp, 100), 99);
        }
        index
    }

    fn pairs(bytes: &[u8]) -> Vec<(i64, u32)> {
        let pair = |entry: &[u8; 12]| {
            let (time, offset) = entry.split_at(8);
            (i64::from_be_bytes(time.try_into().unwrap()), u32::from_be_bytes(offset.try_into().unwrap()))
        };
        bytes.as_chunks().0.iter().map(pair).collect()
    }

    #[test]
    fn a_batch_is_found_by_its_first_offset() {
        assert_eq!(offsets(&segment(&[5, 6, 7])), [0, 0, 0, 10, 0, 0, 0, 100, 0, 0, 0, 20, 0, 0, 0, 200]);
        assert_eq!(offsets(&segment(&[5])), [0; 0]);
        assert_eq!((offsets(&segment(&[])), times(&segment(&[]))), (vec![], vec![]));
    }

    #[test]
    fn no_time_entry_points_past_the_first_record_with_its_timestamp() {
        for timestamps in [&[5, 6, 7][..], &[7, 7, 7], &[5, 9, 3, 9, 2], &[9, 1, 1], &[-1, -1], &[-1, 4, 4, 8, 8, 1]] {
            let entries = pairs(&times(&segment(timestamps)));
            assert!(entries.windows(2).all(|pair| pair[0].0 < pair[1].0 && pair[0].1 <= pair[1].1), "{entries:?}");
            for (time, offset) in &entries {
                let first = timestamps.iter().position(|timestamp| timestamp >= time).unwrap();
                // Kafka begins with the batch that has the offset.
                assert!(offset / 10 <= first as u32, "{timestamps:?}: {entries:?}");
            }
            let newest = timestamps.iter().copied().max().filter(|newest| *newest >= 0);
            assert_eq!(entries.last().map(|(time, _)| *time), newest);
        }
    }
}
