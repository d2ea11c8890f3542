//! Decodes fetched batches into records: verifies CRCs, decompresses, and skips control batches and aborted
//! transactions. Records borrow from the batches.

use crate::Fetched;
use crate::failure::Failure;
use crate::record::ConsumerRecord;
use protocol::batch::{BatchError, BatchView, ControlRecord, Limits, TimestampType, iter_batches};
use std::borrow::Cow;
use std::collections::HashSet;
use std::iter::Peekable;
use std::vec::IntoIter;

/// One partition's batches from one fetch response, with a cursor for delivering their records.
#[derive(Debug)]
pub(super) struct CompletedFetch {
    /// Topic and partition.
    place: (String, i32),
    bytes: Vec<u8>,
    /// The byte position of the next batch.
    position: usize,
    /// The first offset that has not been delivered.
    from: i64,
    /// The offset of the next fetch.
    next: i64,
    /// The aborted transactions that the cursor has not reached yet, as first offset and producer id.
    aborted: Peekable<IntoIter<(i64, i64)>>,
    /// The producers that are inside an aborted transaction at the cursor.
    aborted_producers: HashSet<i64>,
}

/// Whether the callback wants the next record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flow {
    Go,
    Stop,
}

impl CompletedFetch {
    /// Starts at offset `from`. A truncated last batch is left for the next fetch.
    pub(super) fn open(fetched: Fetched, from: i64) -> Result<CompletedFetch, Failure> {
        let place = (fetched.topic, fetched.partition);
        let mut next = from;
        for batch in iter_batches(&fetched.records) {
            match batch {
                Ok(batch) => next = next.max(batch.next_offset()),
                // The response may end in the middle of a batch.
                Err(_) if next > from => break,
                Err(cause) => return Err(corrupt_batch(&place, next, cause)),
            }
        }
        let mut aborted: Vec<(i64, i64)> =
            fetched.aborted.iter().map(|(producer, first)| (*first, *producer)).collect();
        aborted.sort_unstable();
        let aborted = aborted.into_iter().peekable();
        Ok(CompletedFetch {
            place,
            bytes: fetched.records,
            position: 0,
            from,
            next,
            aborted,
            aborted_producers: HashSet::new(),
        })
    }

    /// Topic and partition.
    pub(super) fn place(&self) -> &(String, i32) {
        &self.place
    }

    /// The offset of the next fetch.
    pub(super) fn next(&self) -> i64 {
        self.next
    }

    /// Whether the response had no record data for this partition.
    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// The size of the buffered batches.
    pub(super) fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Passes records to `take` until it returns [`Flow::Stop`]. Returns true if it reached the end. Another call
    /// resumes after the last delivered record.
    pub(super) fn for_each_record(
        &mut self,
        mut take: impl FnMut(&ConsumerRecord<'_>) -> Result<Flow, Failure>,
    ) -> Result<bool, Failure> {
        let CompletedFetch { place, bytes, position, from, aborted, aborted_producers, next } = self;
        while *from < *next {
            let (batch, _) =
                BatchView::parse(&bytes[*position..]).map_err(|cause| corrupt_batch(place, *from, cause))?;
            batch.check_crc().map_err(|cause| corrupt_batch(place, batch.base_offset(), cause))?;
            // A producer's batches are skipped from the first offset of its aborted transaction until the abort marker.
            while let Some((_, producer)) = aborted.next_if(|(first, _)| *first <= batch.last_offset()) {
                aborted_producers.insert(producer);
            }
            if !for_each_in_batch(&batch, place, from, aborted_producers, &mut take)? {
                return Ok(false);
            }
            *from = (*from).max(batch.next_offset());
            *position += batch.size_bytes();
        }
        Ok(true)
    }
}

/// Passes the fetched records from offset `from` on to `take`. Returns the offset of the next fetch.
pub fn each_record(fetched: Fetched, from: i64, mut take: impl FnMut(&ConsumerRecord<'_>)) -> Result<i64, Failure> {
    if let Some(error) = fetched.error {
        return Err(error.into());
    }
    let mut completed = CompletedFetch::open(fetched, from)?;
    completed.for_each_record(|record| {
        take(record);
        Ok(Flow::Go)
    })?;
    Ok(completed.next())
}

/// Passes each record of one batch to `take`.
pub fn each_in_batch(
    batch: &BatchView<'_>,
    topic: &str,
    partition: i32,
    mut take: impl FnMut(&ConsumerRecord<'_>),
) -> Result<(), Failure> {
    let place = (topic.to_owned(), partition);
    let mut take = |record: &ConsumerRecord<'_>| {
        take(record);
        Ok(Flow::Go)
    };
    for_each_in_batch(batch, &place, &mut 0, &mut HashSet::new(), &mut take).map(drop)
}

/// Returns false if `take` stopped the iteration.
fn for_each_in_batch(
    batch: &BatchView<'_>,
    place @ (topic, partition): &(String, i32),
    from: &mut i64,
    aborted_producers: &mut HashSet<i64>,
    take: &mut impl FnMut(&ConsumerRecord<'_>) -> Result<Flow, Failure>,
) -> Result<bool, Failure> {
    let corrupt = |cause| corrupt_batch(place, batch.base_offset(), cause);
    let records = batch.records(&Limits::default()).map_err(corrupt)?;
    if batch.is_control() {
        let first = records.iter().next().transpose().map_err(corrupt)?;
        let kind = first.and_then(|record| ControlRecord::decode_key(record.key?).ok());
        if kind == Some(ControlRecord::Abort) {
            aborted_producers.remove(&batch.producer_id());
        }
        return Ok(true);
    }
    if batch.is_transactional() && aborted_producers.contains(&batch.producer_id()) {
        return Ok(true);
    }
    let is_append_time = batch.timestamp_type() == TimestampType::LogAppendTime;
    for record in &records {
        let record = record.map_err(corrupt)?;
        if record.offset < *from {
            continue;
        }
        let consumed = ConsumerRecord {
            topic,
            partition: *partition,
            offset: record.offset,
            timestamp_ms: record.timestamp,
            is_append_time,
            key: record.key.map(Cow::Borrowed),
            value: record.value.map(Cow::Borrowed),
            headers: record
                .headers()
                .map(|header| (String::from_utf8_lossy(header.key), header.value.map(Cow::Borrowed)))
                .collect(),
        };
        *from = record.offset + 1;
        if take(&consumed)? == Flow::Stop {
            return Ok(false);
        }
    }
    Ok(true)
}

fn corrupt_batch((topic, partition): &(String, i32), offset: i64, cause: BatchError) -> Failure {
    Failure::failed(format!("{topic}-{partition}: a record batch at or after offset {offset} is damaged: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::batch::BatchBuilder;

    fn fetched(records: Vec<u8>, aborted: &[(i64, i64)]) -> Fetched {
        Fetched { topic: "t".to_owned(), aborted: aborted.to_vec(), records, ..Fetched::default() }
    }

    fn batch(base: i64, producer: i64, values: &[&str]) -> Vec<u8> {
        let mut builder = BatchBuilder::new().position(base, 0);
        if producer >= 0 {
            builder = builder.producer(producer, 0, 0).transactional();
        }
        values.iter().for_each(|value| builder.append(1, None, Some(value.as_bytes()), &[]));
        builder.build()
    }

    fn marker(base: i64, producer: i64, kind: u8) -> Vec<u8> {
        let mut builder = BatchBuilder::new().position(base, 0).producer(producer, 0, -1).transactional().control();
        builder.append(1, Some(&[0, 0, 0, kind]), Some(&[0, 0, 0, 0, 0, 0]), &[]);
        builder.build()
    }

    fn check(bytes: Vec<u8>, aborted: &[(i64, i64)], from: i64, expect: &str, next: i64) {
        // The result must not depend on how often the iteration is stopped and resumed.
        for at_once in [1, 2, usize::MAX] {
            let mut completed = CompletedFetch::open(fetched(bytes.clone(), aborted), from).expect("good batches");
            let mut values = Vec::new();
            let mut is_ended = false;
            while !is_ended {
                let mut taken = 0;
                is_ended = completed
                    .for_each_record(|r| {
                        taken += 1;
                        let value = String::from_utf8_lossy(r.value.as_deref().unwrap_or_default());
                        values.push(format!("{}{value}", r.offset));
                        Ok(if taken >= at_once { Flow::Stop } else { Flow::Go })
                    })
                    .expect("good records");
            }
            assert_eq!(values.join(" "), expect);
            assert_eq!(completed.next(), next);
        }
    }

    #[test]
    fn records_from_the_offset_on() {
        check([batch(0, -1, &["a", "b", "c"]), batch(3, -1, &["d"])].concat(), &[], 1, "1b 2c 3d", 4);
        check(Vec::new(), &[], 5, "", 5);
    }

    #[test]
    fn a_truncated_batch_is_skipped_and_a_corrupt_one_is_reported() {
        let mut bytes = [batch(0, -1, &["a"]), batch(1, -1, &["b"])].concat();
        bytes.truncate(bytes.len() - 3);
        check(bytes.clone(), &[], 0, "0a", 1);
        bytes[64] ^= 1;
        let mut completed = CompletedFetch::open(fetched(bytes, &[]), 0).expect("whole");
        let error = completed.for_each_record(|_| Ok(Flow::Go)).expect_err("damaged");
        assert!(error.to_string().starts_with("t-0: a record batch at or after offset 0 is damaged"), "{error}");
    }

    #[test]
    fn aborted_transactions_and_markers_are_left_out() {
        let abort = 0;
        let bytes = [batch(0, 7, &["x"]), batch(1, 8, &["y"]), marker(2, 7, abort), batch(3, 7, &["z"])].concat();
        check(bytes.clone(), &[(7, 0)], 0, "1y 3z", 4);
        check(bytes, &[], 0, "0x 1y 3z", 4);
    }
}
