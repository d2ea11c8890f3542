//! Producer snapshots in Kafka's format, for a log that is handed back to Kafka. With them, Kafka still recognizes the retry of a
//! batch that Ringlog appended.
//!
//! ```text
//! version i16 = 1 · crc-32c u32 of what follows · count i32 · count × { producer id i64 · epoch i16 · last sequence i32 ·
//!     last offset i64 · offset delta i32 · timestamp i64 · coordinator epoch i32 · first offset of its open transaction i64 }
//! ```
//! Big-endian (`ProducerSnapshot.json`). Kafka keeps one batch of each producer there.

use crate::partition::producers::Producers;
use protocol::batch::AbortedTransaction;
use protocol::crc::crc32c;

const VERSION: i16 = 1;

/// The entries of Kafka's `.txnindex` files, each with the offset of its marker: version i16 = 0, then producer id, first offset, last offset
/// and last stable offset as i64. Kafka ends a search at an entry whose last stable offset is past the fetched range.
pub fn aborted(producers: &Producers) -> Vec<(i64, Vec<u8>)> {
    let entry = |(it, lowest): &(AbortedTransaction, i64)| {
        let numbers = [it.producer_id, it.first, it.last, *lowest].into_iter().flat_map(i64::to_be_bytes);
        (it.last, 0_i16.to_be_bytes().into_iter().chain(numbers).collect())
    };
    producers.transactions.aborted.iter().map(entry).collect()
}

/// Encodes a snapshot. A value that a producer does not have is -1.
pub fn encode(producers: &Producers) -> Vec<u8> {
    let mut body = Vec::new();
    let mut count = 0_i32;
    for active in producers.active() {
        count += 1;
        let (base_offset, last_offset) =
            producers.last_batch(active.producer_id).map_or((-1, -1), |it| (it.base_offset, it.last_offset));
        let offset_delta = i32::try_from(last_offset - base_offset).unwrap_or(i32::MAX);
        body.extend_from_slice(&active.producer_id.to_be_bytes());
        body.extend_from_slice(&active.epoch.to_be_bytes());
        body.extend_from_slice(&active.last_sequence.to_be_bytes());
        body.extend_from_slice(&last_offset.to_be_bytes());
        body.extend_from_slice(&offset_delta.to_be_bytes());
        body.extend_from_slice(&active.last_timestamp.to_be_bytes());
        body.extend_from_slice(&active.coordinator_epoch.to_be_bytes());
        body.extend_from_slice(&active.transaction_start.to_be_bytes());
    }
    let body = [&count.to_be_bytes()[..], &body].concat();
    [&VERSION.to_be_bytes()[..], &crc32c(&body).to_be_bytes(), &body].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::producers::BatchSequence;

    /// What Kafka 4.3.1 wrote when producer 0 had written 1,000 records in one batch.
    const KAFKA_SNAPSHOT: [u8; 56] = [
        0x00, 0x01, 0x56, 0x1c, 0x4d, 0xa3, 0x00, 0x00, 0x00, 0x01, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
        0x00, 0x00, 0x00, 0x00, 0x03, 0xe7, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x03, 0xe7, 0x00, 0x00, 0x03, 0xe7,
        0x00, 0x00, 0x01, 0xa2, 0x8a, 0x41, 0x4a, 0xaa, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
        0xff, 0xff,
    ];

    #[test]
    fn the_encoding_matches_kafka() {
        let mut producers = Producers::default();
        producers.record(&BatchSequence { producer_id: 0, epoch: 0, first: 0, last: 999 }, 0, 0x1a2_8a41_4aaa, 5);
        assert_eq!(encode(&producers), KAFKA_SNAPSHOT);
        assert_eq!(encode(&Producers::default()).len(), 10);
    }
}
