//! An idempotent producer's connection to one leader: `linger.ms=1`, `acks=all`, and five requests in flight.
//!
//! Times count from the start of the run. Nothing is retried: an error ends the run.

use super::RECORD_BYTES_MIN;
use crate::frames::{self, ResponseError};
use protocol::EncodeError;
use protocol::batch::BatchBuilder;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const LINGER: Duration = Duration::from_millis(1);

/// The most that idempotence allows.
const IN_FLIGHT_MAX: usize = 5;

/// A little under the Java producer's `max.request.size`, and so under a broker's default limit for one batch.
const REQUEST_BYTES_MAX: usize = 1_000_000;

/// More than a record takes beside its value.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// A record that is not encoded yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record {
    pub(super) partition: i32,
    pub(super) key: [u8; 4],
    pub(super) due: Duration,
}

/// What one request carried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sent {
    /// When its first record was due.
    pub(super) oldest: Duration,
    pub(super) records: usize,
    pub(super) bytes: usize,
}

/// Call `poll_request` after `push` and `handle_response`, and at `ready_at`.
pub(super) struct Producer<'a> {
    topic: &'a str,
    /// The producer id and epoch.
    id: (i64, i16),
    value: Vec<u8>,
    waiting: VecDeque<Record>,
    /// The next sequence number of each partition.
    sequences: BTreeMap<i32, i32>,
    in_flight: VecDeque<Sent>,
}

impl<'a> Producer<'a> {
    pub(super) fn new(topic: &'a str, id: (i64, i16), record_bytes: usize) -> Producer<'a> {
        let value = (0..record_bytes).map(|n| protocol::crc::crc32c(&n.to_be_bytes()) as u8).collect();
        Producer { topic, id, value, waiting: VecDeque::new(), sequences: BTreeMap::new(), in_flight: VecDeque::new() }
    }

    pub(super) fn push(&mut self, record: Record) {
        self.waiting.push_back(record);
    }

    /// When the oldest record has lingered long enough. `None` if there is none, or no further request may be in
    /// flight.
    pub(super) fn ready_at(&self) -> Option<Duration> {
        self.waiting.front().filter(|_| self.in_flight.len() < IN_FLIGHT_MAX).map(|record| record.due + LINGER)
    }

    /// Once one record is ready, a request takes those of all partitions, as the Java producer's does.
    pub(super) fn poll_request(&mut self, now: Duration, timestamp_ms: i64) -> Result<Option<Vec<u8>>, EncodeError> {
        if self.ready_at().is_none_or(|ready_at| ready_at > now) {
            return Ok(None);
        }
        let oldest = self.waiting[0].due;
        let records = (REQUEST_BYTES_MAX / (self.value.len() + RECORD_OVERHEAD_BYTES)).clamp(1, self.waiting.len());

        let mut builders = BTreeMap::new();
        for Record { partition, key, due } in self.waiting.drain(..records) {
            let sequence = self.sequences.entry(partition).or_default();
            let builder = builders
                .entry(partition)
                .or_insert_with(|| BatchBuilder::new().producer(self.id.0, self.id.1, *sequence));
            self.value[..RECORD_BYTES_MIN].copy_from_slice(&(due.as_nanos() as u64).to_be_bytes());
            builder.append(timestamp_ms, Some(&key), Some(&self.value), &[]);
            *sequence = sequence.checked_add(1).unwrap_or(0);
        }

        let batches: Vec<(i32, Vec<u8>)> = builders.into_iter().map(|(index, it)| (index, it.build())).collect();
        self.in_flight.push_back(Sent { oldest, records, bytes: batches.iter().map(|(_, batch)| batch.len()).sum() });
        frames::produce_batches(self.topic, &batches).map(Some)
    }

    /// Returns what a response, without its length prefix, acknowledges.
    pub(super) fn handle_response(&mut self, response: &[u8]) -> Result<Sent, ResponseError> {
        frames::all_produced(response)?;
        self.in_flight.pop_front().ok_or(ResponseError::Unexpected("a response without a request"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::testing::produce_response;
    use protocol::batch::BatchView;
    use protocol::messages::ProduceRequest;
    use protocol::{Reader, RequestHeader};

    fn push(producer: &mut Producer<'_>, partition: i32, due_us: u64) {
        producer.push(Record { partition, key: [0; 4], due: Duration::from_micros(due_us) });
    }

    /// The partition, base sequence and record count of each batch in the request that is ready.
    fn poll(producer: &mut Producer<'_>, now_us: u64) -> Option<Vec<(i32, i32, i32)>> {
        let frame = producer.poll_request(Duration::from_micros(now_us), 0).unwrap()?;
        let mut body = Reader::new(&frame[4..]);
        let version = RequestHeader::decode(&mut body).unwrap().api_version;
        let request = ProduceRequest::decode(&mut body, version).unwrap();
        assert_eq!(request.acks, -1);

        let batches = request.topic_data[0].partition_data.iter().map(|partition| {
            let (batch, _) = BatchView::parse(partition.records.bytes().unwrap()).unwrap();
            assert_eq!((batch.producer_id(), batch.producer_epoch()), (7, 1));
            (partition.index, batch.base_sequence(), batch.record_count())
        });
        Some(batches.collect())
    }

    #[test]
    fn after_the_linger_one_request_takes_all_partitions_with_their_sequences() {
        let mut producer = Producer::new("t", (7, 1), 100);
        for (partition, due_us) in [(5, 0), (2, 400), (5, 900)] {
            push(&mut producer, partition, due_us);
        }
        assert_eq!(poll(&mut producer, 999), None);
        assert_eq!(poll(&mut producer, 1_000).unwrap(), [(2, 0, 1), (5, 0, 2)]);

        push(&mut producer, 5, 1_500);
        assert_eq!(producer.ready_at(), Some(Duration::from_micros(2_500)));
        assert_eq!(poll(&mut producer, 2_500).unwrap(), [(5, 2, 1)]);
    }

    #[test]
    fn a_sixth_request_waits_for_a_response_and_none_exceeds_the_size_limit() {
        let mut producer = Producer::new("t", (7, 1), 400_000);
        (0..12).for_each(|due_us| push(&mut producer, 0, due_us));
        for request in 0..5 {
            assert_eq!(poll(&mut producer, 9_000).unwrap(), [(0, 2 * request, 2)]);
        }
        assert_eq!((poll(&mut producer, 9_000), producer.ready_at()), (None, None));

        let sent = producer.handle_response(&produce_response(0, 0)[4..]).unwrap();
        assert_eq!((sent.oldest, sent.records), (Duration::ZERO, 2));
        assert_eq!(poll(&mut producer, 9_000).unwrap(), [(0, 10, 2)]);
        assert!(matches!(producer.handle_response(&produce_response(45, -1)[4..]), Err(ResponseError::Code(45))));
    }
}
