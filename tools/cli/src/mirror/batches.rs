//! Rewrites the source's batches for the target. The bytes stay the same, except for the leader epoch and the producer
//! id.

use protocol::batch::message_set::upgrade_fetched;
use protocol::batch::{BatchView, Limits, Marker, NO_TIMESTAMP, patch, set_producer_id};
use std::borrow::Cow;
use std::hash::{DefaultHasher, Hash, Hasher};

/// This bit is set in every mirrored producer id. The target allocates its own ids from 0, and its producers must not
/// collide with the sequence numbers and transactions of a mirrored one.
const MIRRORED_PRODUCER_BIT: i64 = 1 << 62;

/// A record's offset and content hash, which are compared to check that two logs have not diverged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint {
    offset: i64,
    hash: u64,
}

/// Converts fetched bytes to complete batches in the current format. No converted batch has legacy messages from both
/// sides of the offset `cut`.
pub(super) fn complete(records: Vec<u8>, cut: i64) -> Result<Vec<u8>, String> {
    let upgraded = match upgrade_fetched(&records, cut).map_err(|error| error.to_string())? {
        Cow::Owned(upgraded) => Some(upgraded),
        Cow::Borrowed(_) => None,
    };
    let mut records = upgraded.unwrap_or(records);
    let mut rest = &records[..];
    while !rest.is_empty() {
        match BatchView::parse(rest) {
            Ok((_, after)) => rest = after,
            Err(error) if error.is_partial() => break,
            Err(error) => return Err(error.to_string()),
        }
    }
    records.truncate(records.len() - rest.len());
    Ok(records)
}

/// Fingerprints the record at `offset` in the first of the [`complete`] batches, unless compaction has removed it.
pub(super) fn fingerprint(batches: &[u8], offset: i64) -> Option<Fingerprint> {
    let (batch, _) = BatchView::parse(batches).ok().filter(|(batch, _)| batch.base_offset() <= offset)?;
    let records = batch.records(&Limits::default()).ok()?;
    let record = records.iter().flatten().find(|record| record.offset == offset)?;
    let mut hasher = DefaultHasher::new();
    (record.timestamp, record.key, record.value).hash(&mut hasher);
    Some(Fingerprint { offset, hash: hasher.finish() })
}

/// Prepares [`complete`] batches for a copy that ends at `end`: drops those that it already has, and sets
/// `leader_epoch` and the producer ids. Returns the new log end offset.
pub(super) fn for_target(batches: &mut Vec<u8>, mut end: i64, leader_epoch: i32) -> Result<i64, String> {
    let (mut at, mut known) = (0, 0);
    while let Ok((batch, _)) = BatchView::parse(&batches[at..]) {
        let (base, next, size, producer_id) =
            (batch.base_offset(), batch.next_offset(), batch.size_bytes(), batch.producer_id());
        if next <= end && known == at {
            (at, known) = (at + size, at + size);
            continue;
        } else if base < end {
            return Err(format!("a batch of the source begins at offset {base}, and the copy ends at {end}"));
        } else if producer_id >= 0 {
            // Recomputing the checksum would hide corruption, so verify it first. The target verifies the other
            // batches.
            batch.check_crc().map_err(|error| format!("the source's batch at offset {base} is damaged: {error}"))?;
            set_producer_id(&mut batches[at..at + size], producer_id | MIRRORED_PRODUCER_BIT);
        }
        patch(&mut batches[at..at + size], base, leader_epoch);
        (at, end) = (at + size, next);
    }
    batches.drain(..known);
    Ok(end)
}

/// The base offset of the first of the [`complete`] batches.
pub(super) fn base_offset(batches: &[u8]) -> Option<i64> {
    BatchView::parse(batches).ok().map(|(batch, _)| batch.base_offset())
}

/// A [marker](Marker::GAP_PRODUCER_ID) that advances the log end offset to `next`.
pub(super) fn gap(next: i64) -> Vec<u8> {
    let mut marker =
        Marker { is_commit: false, coordinator_epoch: 0 }.to_batch(Marker::GAP_PRODUCER_ID, 0, NO_TIMESTAMP);
    patch(&mut marker, next - 1, 0);
    marker
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::{BatchBuilder, iter_batches};

    fn batch(base: i64, producer_id: i64, value: &[u8]) -> Vec<u8> {
        let mut builder = BatchBuilder::new().position(base, 9).producer(producer_id, 0, 0);
        (0..2).for_each(|_| builder.append(5, None, Some(value), &[]));
        builder.build()
    }

    #[test]
    fn batches_keep_their_offsets_and_gaps_and_none_comes_twice() {
        let fetched = [batch(0, 7, b"a"), batch(2, 7, b"b"), batch(10, -1, b"c"), batch(12, -1, b"d")].concat();
        let mut batches = complete(fetched[..fetched.len() - 1].to_vec(), 2).expect("whole but for the last");
        assert_eq!(for_target(&mut batches.clone(), 3, 1).map_err(|why| why.contains("ends at 3")), Err(true));
        assert_eq!(for_target(&mut batches, 2, 1), Ok(12));
        let seen = iter_batches(&batches)
            .flatten()
            .map(|it| (it.base_offset(), it.leader_epoch(), it.producer_id(), it.check_crc().is_ok()));
        assert_eq!(Vec::from_iter(seen), [(2, 1, 7 | MIRRORED_PRODUCER_BIT, true), (10, 1, -1, true)]);
    }

    #[test]
    fn a_corrupt_batch_gets_no_new_checksum() {
        let mut damaged = batch(0, 7, b"a");
        *damaged.last_mut().expect("it has bytes") ^= 1;
        assert!(for_target(&mut damaged, 0, 0).is_err_and(|why| why.contains("damaged")));
    }

    #[test]
    fn a_fingerprint_depends_only_on_the_record() {
        assert_eq!(fingerprint(&batch(4, 7, b"a"), 5), fingerprint(&batch(4, 7 | MIRRORED_PRODUCER_BIT, b"a"), 5));
        assert_ne!(fingerprint(&batch(4, 7, b"a"), 5), fingerprint(&batch(4, 7, b"b"), 5));
        assert_eq!(fingerprint(&batch(6, 7, b"a"), 5), None);
    }
}
