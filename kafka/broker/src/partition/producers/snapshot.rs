//! The format of a producer snapshot. With it, recovery reads the log only from the last snapshot on.
//!
//! ```text
//! version u8 · count u32 · count × { producer id i64 · epoch i16 · last append ms i64 · n u8 ·
//!     n × { first sequence i32 · last sequence i32 · base offset i64 · timestamp i64 } ·
//!     from version 2: m u8 = 0 or 1 · m × { offset i64 · timestamp i64 · coordinator epoch i32 of its last marker } }
//! from version 2: first offset that was never compacted i64 ·
//!     open:    count u32 · count × { producer id i64 · epoch i16 · first offset i64 } ·
//!     ended:   count u32 · count × { producer id i64 · epoch i16 · first offset i64 · offset of the marker i64 } ·
//!     aborted: count u32 · count × { producer id i64 · first offset i64 · offset of the marker i64 · lowest first offset from here on i64 }
//! ```
//!
//! All integers are big-endian. Version 1 is written if the state has no transactions or markers. Storage adds a
//! checksum and writes the file.

use crate::limits::{PRODUCER_BATCHES_MAX, PRODUCERS_PER_PARTITION_MAX};
use crate::partition::producers::{LastMarker, Producer, Producers, RetainedBatch};
use crate::partition::transactions::{Ended, OpenTransaction, Transactions};
use protocol::Reader;
use protocol::batch::AbortedTransaction;
use std::collections::VecDeque;

const VERSION: u8 = 2;
const WITHOUT_TRANSACTIONS: u8 = 1;
const PRODUCER_BYTES: usize = 8 + 2 + 8 + 1;
const BATCH_BYTES: usize = 4 + 4 + 8 + 8;

/// Why a snapshot cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// Its format version is unknown.
    #[error("producer snapshot version {got}, only those up to {VERSION} are known")]
    Version {
        /// The first byte.
        got: u8,
    },
    /// It is too short or too long, or a count exceeds its limit.
    #[error("producer snapshot of {len} bytes is malformed")]
    Malformed {
        /// Its size in bytes.
        len: usize,
    },
}

/// Encodes a snapshot.
pub fn encode(producers: &Producers) -> Vec<u8> {
    let mut out = Vec::with_capacity(5 + producers.len() * (PRODUCER_BYTES + BATCH_BYTES));
    let has_transactions = !producers.transactions.is_empty() || producers.iter().any(|(_, it)| it.marker.is_some());
    out.push(if has_transactions { VERSION } else { WITHOUT_TRANSACTIONS });
    out.extend_from_slice(&(producers.len() as u32).to_be_bytes());
    for (id, producer) in producers.iter() {
        out.extend_from_slice(&id.to_be_bytes());
        out.extend_from_slice(&producer.epoch.to_be_bytes());
        out.extend_from_slice(&producer.seen_ms.to_be_bytes());
        out.push(producer.batches.len() as u8);
        for batch in &producer.batches {
            out.extend_from_slice(&batch.first.to_be_bytes());
            out.extend_from_slice(&batch.last.to_be_bytes());
            out.extend_from_slice(&batch.base_offset.to_be_bytes());
            out.extend_from_slice(&batch.timestamp.to_be_bytes());
        }
        out.extend(has_transactions.then_some(u8::from(producer.marker.is_some())));
        if let Some(marker) = producer.marker {
            out.extend([marker.offset, marker.timestamp].into_iter().flat_map(i64::to_be_bytes));
            out.extend_from_slice(&marker.coordinator_epoch.to_be_bytes());
        }
    }
    if has_transactions {
        encode_transactions(&producers.transactions, &mut out);
    }
    out
}

fn encode_transactions(transactions: &Transactions, out: &mut Vec<u8>) {
    let put_open = |out: &mut Vec<u8>, producer_id: i64, open: OpenTransaction| {
        out.extend_from_slice(&producer_id.to_be_bytes());
        out.extend_from_slice(&open.epoch.to_be_bytes());
        out.extend_from_slice(&open.first.to_be_bytes());
    };
    out.extend_from_slice(&transactions.first_dirty.to_be_bytes());
    out.extend_from_slice(&(transactions.open().len() as u32).to_be_bytes());
    transactions.open().for_each(|(producer_id, open)| put_open(out, producer_id, open));
    out.extend_from_slice(&(transactions.ended().len() as u32).to_be_bytes());
    for ended in transactions.ended() {
        put_open(out, ended.producer_id, ended.txn);
        out.extend_from_slice(&ended.last.to_be_bytes());
    }
    out.extend_from_slice(&(transactions.aborted.len() as u32).to_be_bytes());
    for &(AbortedTransaction { producer_id, first, last }, lowest) in &transactions.aborted {
        out.extend([producer_id, first, last, lowest].into_iter().flat_map(i64::to_be_bytes));
    }
}

/// Decodes a snapshot.
pub fn decode(bytes: &[u8]) -> Result<Producers, SnapshotError> {
    let malformed = SnapshotError::Malformed { len: bytes.len() };
    let (version, rest) = bytes.split_first().ok_or(malformed)?;
    if !(WITHOUT_TRANSACTIONS..=VERSION).contains(version) {
        return Err(SnapshotError::Version { got: *version });
    }
    let (mut reader, mut producers) = (Reader::new(rest), Producers::default());
    let count = reader.i32().map_err(|_| malformed)?.cast_unsigned() as usize;
    if count > PRODUCERS_PER_PARTITION_MAX || count > reader.remaining() / PRODUCER_BYTES {
        return Err(malformed);
    }
    for _ in 0..count {
        let (id, producer) = decode_producer(&mut reader, *version).ok_or(malformed)?;
        producers.put(id, producer);
    }
    if *version > WITHOUT_TRANSACTIONS {
        producers.transactions = decode_transactions(&mut reader).ok_or(malformed)?;
    }
    if reader.remaining() == 0 && producers.len() == count { Ok(producers) } else { Err(malformed) }
}

fn decode_transactions(reader: &mut Reader<'_>) -> Option<Transactions> {
    let open = |reader: &mut Reader<'_>| {
        Some((reader.i64().ok()?, OpenTransaction { epoch: reader.i16().ok()?, first: reader.i64().ok()? }))
    };
    let mut transactions = Transactions::default();
    transactions.first_dirty = reader.i64().ok()?;
    for _ in 0..reader.i32().ok()?.cast_unsigned() {
        let (producer_id, open) = open(reader)?;
        transactions.add(producer_id, open.epoch, open.first);
    }
    for _ in 0..reader.i32().ok()?.cast_unsigned() {
        let (producer_id, txn) = open(reader)?;
        transactions.put_ended(Ended { producer_id, txn, last: reader.i64().ok()? });
    }
    for _ in 0..reader.i32().ok()?.cast_unsigned() {
        let aborted =
            AbortedTransaction { producer_id: reader.i64().ok()?, first: reader.i64().ok()?, last: reader.i64().ok()? };
        transactions.aborted.push_back((aborted, reader.i64().ok()?));
    }
    Some(transactions)
}

fn decode_producer(reader: &mut Reader<'_>, version: u8) -> Option<(i64, Producer)> {
    let id = reader.i64().ok()?;
    let epoch = reader.i16().ok()?;
    let seen_ms = reader.i64().ok()?;
    let count = reader.i8().ok()?.cast_unsigned();
    if usize::from(count) > PRODUCER_BATCHES_MAX {
        return None;
    }
    let batches = (0..count).map(|_| decode_batch(reader)).collect::<Option<VecDeque<_>>>()?;
    let marker = match if version > WITHOUT_TRANSACTIONS { reader.i8().ok()? } else { 0 } {
        0 if count > 0 => None,
        1 => Some(LastMarker {
            offset: reader.i64().ok()?,
            timestamp: reader.i64().ok()?,
            coordinator_epoch: reader.i32().ok()?,
        }),
        _ => return None,
    };
    Some((id, Producer { epoch, seen_ms, batches, marker }))
}

fn decode_batch(reader: &mut Reader<'_>) -> Option<RetainedBatch> {
    let first = reader.i32().ok()?;
    let last = reader.i32().ok()?;
    let base_offset = reader.i64().ok()?;
    let timestamp = reader.i64().ok()?;
    let last_offset = base_offset.checked_add(i64::from(last.wrapping_sub(first) & i32::MAX))?;
    (first >= 0 && last >= 0 && base_offset >= 0).then_some(RetainedBatch {
        first,
        last,
        base_offset,
        last_offset,
        timestamp,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::producers::BatchSequence;

    fn sample() -> Producers {
        let mut producers = Producers::default();
        for i in 0..20 {
            let batch = BatchSequence {
                producer_id: i % 4,
                epoch: 3,
                first: 10 * (i / 4) as i32,
                last: 10 * (i / 4) as i32 + 9,
            };
            producers.record(&batch, 100 * i, 5, 1000 + i);
        }
        producers
    }

    #[test]
    fn round_trip() {
        assert_eq!(decode(&encode(&sample())), Ok(sample()));
        assert_eq!(decode(&encode(&Producers::default())), Ok(Producers::default()));
    }

    #[test]
    fn every_prefix_and_an_extra_byte_are_rejected() {
        let bytes = encode(&sample());
        for len in 0..bytes.len() {
            assert_eq!(decode(&bytes[..len]), Err(SnapshotError::Malformed { len }));
        }
        let longer = [bytes.as_slice(), &[0]].concat();
        assert_eq!(decode(&longer), Err(SnapshotError::Malformed { len: longer.len() }));
    }

    #[test]
    fn unknown_versions_and_huge_counts_are_refused() {
        assert_eq!(decode(&[3, 0, 0, 0, 0]), Err(SnapshotError::Version { got: 3 }));
        assert_eq!(decode(&[1, 0xff, 0xff, 0xff, 0xff]), Err(SnapshotError::Malformed { len: 5 }));
    }
}
