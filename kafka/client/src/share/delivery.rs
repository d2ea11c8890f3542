//! Matches the record batches of a response with its acquired offsets, and collects an acknowledgement for each offset.

use crate::consumer::each_in_batch;
use crate::failure::Failure;
use crate::record::ConsumerRecord;
use protocol::batch::iter_batches;
use protocol::messages::share_fetch::{AcknowledgementBatch, AcquiredRecords, PartitionData};

/// The acknowledgement type of a delivered record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledge {
    /// It was processed.
    Accept = 1,
    /// It is delivered again, up to the group's delivery count limit.
    Release = 2,
    /// It cannot be processed, and is not delivered again.
    Reject = 3,
}

/// The acknowledge type of an offset without a record: a transaction marker, or a hole that compaction left.
const GAP: i8 = 0;

/// Takes a record and its delivery count.
pub type Handler<'a> = &'a mut dyn FnMut(&ConsumerRecord<'_>, i16) -> Acknowledge;

/// One partition's acknowledgements, in ascending order.
#[derive(Debug, Default)]
pub(super) struct Acknowledgements {
    pub(super) batches: Vec<AcknowledgementBatch>,
    /// How many of the offsets a handler has seen.
    pub(super) records: u64,
}

impl Acknowledgements {
    /// Acknowledges the `acquired` offsets up to `last` that have no acknowledgement yet.
    fn extend_to(&mut self, acquired: &[AcquiredRecords], last: i64, kind: i8) {
        let next = self.batches.last().map_or(0, |batch| batch.last_offset.saturating_add(1));
        for range in &acquired[acquired.partition_point(|range| range.last_offset < next)..] {
            let (first_offset, last_offset) = (range.first_offset.max(next), range.last_offset.min(last));
            match self.batches.last_mut() {
                _ if first_offset > last_offset => break,
                Some(batch) if batch.last_offset == first_offset - 1 && batch.acknowledge_types == [kind] => {
                    batch.last_offset = last_offset;
                }
                _ => {
                    self.batches.push(AcknowledgementBatch { first_offset, last_offset, acknowledge_types: vec![kind] })
                }
            }
        }
    }
}

/// Passes the acquired records to `handler`. A batch can also contain records that other members hold.
pub(super) fn deliver(
    topic: &str,
    data: &PartitionData<'_>,
    handler: Handler<'_>,
    out: &mut Acknowledgements,
) -> Result<(), Failure> {
    let mut acquired = data.acquired_records.clone();
    acquired.sort_unstable_by_key(|range| range.first_offset);

    for batch in iter_batches(data.records.bytes().unwrap_or_default()).map_while(Result::ok) {
        let (partition, offset) = (data.partition_index, batch.base_offset());
        let corrupt = |cause| format!("{topic}-{partition}: the record batch at offset {offset} is corrupt: {cause}");
        batch.check_crc().map_err(|cause| Failure::failed(corrupt(cause)))?;

        each_in_batch(&batch, topic, partition, |record| {
            let range = acquired.get(acquired.partition_point(|range| range.last_offset < record.offset));
            if let Some(range) = range.filter(|range| range.first_offset <= record.offset) {
                out.extend_to(&acquired, record.offset - 1, GAP);
                out.extend_to(&acquired, record.offset, handler(record, range.delivery_count) as i8);
                out.records += 1;
            }
        })?;
        out.extend_to(&acquired, batch.last_offset(), GAP);
    }

    // Offsets past the last complete batch may have records, which a gap would archive.
    out.extend_to(&acquired, i64::MAX, Acknowledge::Release as i8);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::Records;
    use protocol::batch::BatchBuilder;

    /// The log has offsets 0 to 3 and 10 to 13. The handler rejects offset 2, and accepts the rest.
    fn check(truncated_bytes: usize, acquired: &[(i64, i64)], expect: &[(i64, i64, i8)]) {
        let mut builder = BatchBuilder::new();
        (0..4).for_each(|_| builder.append(0, None, Some(b"value"), &[]));
        let batch = builder.build();
        let log = [&batch[..], &10_i64.to_be_bytes(), &batch[8..batch.len() - truncated_bytes]].concat();
        let range = |&(first_offset, last_offset)| AcquiredRecords { first_offset, last_offset, delivery_count: 1 };
        let data = PartitionData {
            records: Records::Bytes(&log),
            acquired_records: acquired.iter().map(range).collect(),
            ..Default::default()
        };

        let mut out = Acknowledgements::default();
        deliver(
            "t",
            &data,
            &mut |it, _| if it.offset == 2 { Acknowledge::Reject } else { Acknowledge::Accept },
            &mut out,
        )
        .unwrap();
        let batches = out.batches.iter().map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0]));
        assert_eq!(Vec::from_iter(batches), expect);
    }

    #[test]
    fn only_acquired_offsets_are_acknowledged() {
        check(0, &[(11, 11), (1, 1), (3, 3), (12, 12)], &[(1, 1, 1), (3, 3, 1), (11, 12, 1)]);
    }

    #[test]
    fn offsets_without_a_record_are_gaps() {
        check(0, &[(0, 13)], &[(0, 1, 1), (2, 2, 3), (3, 3, 1), (4, 9, GAP), (10, 13, 1)]);
    }

    #[test]
    fn a_truncated_batch_is_released() {
        check(1, &[(3, i64::MAX)], &[(3, 3, 1), (4, i64::MAX, 2)]);
    }
}
