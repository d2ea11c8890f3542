//! Replays the batches of `__consumer_offsets` into the coordinator.

use super::coordinator::GroupCoordinator;
use super::records::{self, DecodedRecord};
use protocol::batch::{BatchView, Limits, Marker};

/// The limit on the decompressed size of a batch, which this broker or Kafka may have written.
const BATCH_LIMITS: Limits = Limits { decompressed_bytes_max: 64 << 20 };

impl GroupCoordinator {
    /// Replays one batch of a loading partition. Records whose keys or values cannot be decoded are skipped, and the
    /// last such error is returned.
    pub(crate) fn replay_batch(&mut self, partition: i32, batch: &BatchView<'_>) -> Result<(), String> {
        if batch.is_control() {
            Marker::of(batch)
                .into_iter()
                .for_each(|marker| self.end_transaction(partition, batch.producer_id(), marker.is_commit));
            return Ok(());
        }
        let mut outcome = Ok(());
        for record in batch.records(&BATCH_LIMITS).map_err(|error| error.to_string())?.iter() {
            let record = record.map_err(|error| error.to_string())?;

            // An offset of a topic that has since been deleted is replayed as a tombstone.
            let is_gone = record.headers().any(|header| records::belongs_to_deleted_topic(header, &self.cx.image));
            let (key, value) = (record.key.unwrap_or_default(), record.value.filter(|_| !is_gone));
            let taken = match batch.is_transactional().then(|| records::decode(key, value)) {
                Some(Ok(DecodedRecord::Offset { group, at, committed: Some(committed) })) => {
                    self.track_pending_offset(partition, batch.producer_id(), &group, &at);
                    self.replayed_group(&group, partition).offsets.add_pending_transactional(
                        at,
                        batch.producer_id(),
                        committed,
                    );
                    Ok(())
                }
                _ => self.replay(partition, key, value),
            };
            outcome = taken.map_err(|error| error.to_string()).and(outcome);
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Now;
    use crate::group::settings::GroupSettings;
    use protocol::batch::{BatchBuilder, ControlRecord};

    const KEY: &[u8] = b"\0\x01\0\x01g\0\x01t\0\0\0\0";

    fn value(offset: u8) -> Vec<u8> {
        let mut value = b"\0\x03\0\0\0\0\0\0\0".to_vec();
        value.push(offset);
        value.extend(b"\0\0\0\0\0\0\0\0\0\0\0\0\0\x01");
        value
    }

    /// A plain offset, an offset of a producer's transaction, or its marker.
    enum Step {
        Plain(u8),
        InTransaction(i64, u8),
        Marker(i64, ControlRecord),
    }

    fn committed_after(steps: &[Step]) -> Option<i64> {
        let mut coordinator = GroupCoordinator::new(GroupSettings::default(), 1, Now::default());
        coordinator.set_partition_count(1);
        coordinator.begin_load(0);
        for (offset, step) in (0..).zip(steps) {
            let builder = match step {
                Step::Plain(_) => BatchBuilder::new(),
                Step::InTransaction(producer, _) => BatchBuilder::new().producer(*producer, 0, 0).transactional(),
                Step::Marker(producer, _) => BatchBuilder::new().producer(*producer, 0, -1).transactional().control(),
            };
            let mut builder = builder.position(offset, 0);
            match step {
                Step::Plain(offset) | Step::InTransaction(_, offset) => {
                    builder.append(0, Some(KEY), Some(&value(*offset)), &[]);
                }
                Step::Marker(_, marker) => builder.append(0, Some(&marker.encode_key()), Some(&[0; 6]), &[]),
            }
            let bytes = builder.build();
            let (batch, _) = BatchView::parse(&bytes).unwrap();
            coordinator.replay_batch(0, &batch).unwrap();
        }
        coordinator.finish_load(Now::default(), 0);
        coordinator.committed_offset(&"g".into(), "t", 0).map(|c| c.offset)
    }

    #[test]
    fn transactional_offsets_take_effect_with_their_commit_marker() {
        use ControlRecord::{Abort, Commit};
        use Step::{InTransaction, Marker, Plain};
        let table: [(&[Step], Option<i64>); 8] = [
            (&[Plain(1)], Some(1)),
            (&[Plain(1), InTransaction(7, 2)], Some(1)),
            (&[Plain(1), InTransaction(7, 2), Marker(7, Commit)], Some(2)),
            (&[Plain(1), InTransaction(7, 2), Marker(7, Abort)], Some(1)),
            (&[InTransaction(7, 2), Plain(3), Marker(7, Commit)], Some(3)),
            (&[InTransaction(7, 2), InTransaction(8, 3), Marker(8, Commit), Marker(7, Commit)], Some(3)),
            (&[InTransaction(7, 2), InTransaction(7, 4), Marker(7, Commit)], Some(4)),
            (&[InTransaction(7, 2), InTransaction(8, 9), Marker(8, Abort), Marker(7, Commit)], Some(2)),
        ];
        for (i, (steps, offset)) in table.into_iter().enumerate() {
            assert_eq!(committed_after(steps), offset, "row {i}");
        }
    }
}
