//! A consumer's connection to one leader: one long poll at a time, in an incremental fetch session (KIP-227).
//!
//! It has the Java consumer's default limits. It belongs to no group and commits no offsets.

use crate::frames::{self, FETCH_VERSION, ResponseError};
use protocol::EncodeError;
use protocol::batch::{Limits, iter_batches};
use protocol::messages::{FetchRequest, FetchResponse};
use std::collections::BTreeMap;
use std::time::Duration;

const WAIT_MS_MAX: i32 = 500;
const PARTITION_BYTES_MAX: i32 = 1 << 20;
const RESPONSE_BYTES_MAX: i32 = 50 << 20;

/// Call `poll_request` at the start, and after each `handle_response`.
pub(super) struct Consumer<'a> {
    topic: &'a str,
    /// The next offset of each partition.
    offsets: BTreeMap<i32, i64>,
    /// The partitions whose offsets the broker does not know yet. `None` while a request is in flight.
    changed: Option<Vec<i32>>,
    /// Both are 0 in the request that opens the session.
    session_id: i32,
    session_epoch: i32,
}

impl<'a> Consumer<'a> {
    pub(super) fn new(topic: &'a str, offsets: BTreeMap<i32, i64>) -> Consumer<'a> {
        Consumer { topic, changed: Some(offsets.keys().copied().collect()), offsets, session_id: 0, session_epoch: 0 }
    }

    pub(super) fn poll_request(&mut self) -> Result<Option<Vec<u8>>, EncodeError> {
        let Some(changed) = self.changed.take() else { return Ok(None) };
        let partitions = changed.iter().map(|partition| (self.topic, *partition, self.offsets[partition]));
        let request = FetchRequest {
            max_wait_ms: WAIT_MS_MAX,
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES_MAX,
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            ..requests::fetch_many(partitions, PARTITION_BYTES_MAX)
        };
        frames::frame(FETCH_VERSION, &request).map(Some)
    }

    /// Calls `deliver` with the due time and size of each record in a response without its length prefix.
    pub(super) fn handle_response(
        &mut self,
        response: &[u8],
        mut deliver: impl FnMut(Duration, usize),
    ) -> Result<(), ResponseError> {
        let response = FetchResponse::decode(&mut frames::body(response)?, FETCH_VERSION)?;
        frames::check_code(response.error_code)?;
        if response.session_id == 0 {
            return Err(ResponseError::Unexpected("no fetch session; see max.incremental.fetch.session.cache.slots"));
        }

        let mut changed = Vec::new();
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            frames::check_code(partition.error_code)?;
            let offset = self.offsets.get_mut(&partition.partition_index);
            let offset = offset.ok_or(ResponseError::Unexpected("a partition that was not requested"))?;

            let next = read_records(partition.records.bytes().unwrap_or_default(), *offset, &mut deliver)?;
            if std::mem::replace(offset, next) != next {
                changed.push(partition.partition_index);
            }
        }

        self.changed = Some(changed);
        (self.session_id, self.session_epoch) = (response.session_id, self.session_epoch.checked_add(1).unwrap_or(1));
        Ok(())
    }
}

/// Delivers the records of whole batches, which must continue at `offset`. Returns the offset after them.
fn read_records(
    bytes: &[u8],
    mut offset: i64,
    deliver: &mut impl FnMut(Duration, usize),
) -> Result<i64, ResponseError> {
    for batch in iter_batches(bytes) {
        let batch = match batch {
            Err(error) if error.is_partial() => break,
            batch => batch?,
        };
        if batch.base_offset() != offset {
            return Err(ResponseError::Offset { got: batch.base_offset(), wanted: offset });
        }

        for record in &batch.records(&Limits::default())? {
            let value = record?.value.unwrap_or_default();
            let due = value.first_chunk().ok_or(ResponseError::Unexpected("a record of another producer"))?;
            deliver(Duration::from_nanos(u64::from_be_bytes(*due)), value.len());
        }
        offset = batch.next_offset();
    }
    Ok(offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::testing::response_frame;
    use protocol::batch::BatchBuilder;
    use protocol::messages::fetch::{FetchableTopicResponse, PartitionData};
    use protocol::{Reader, Records, RequestHeader};

    /// The session id and epoch of a request, and its partitions with their offsets.
    type Polled = (i32, i32, Vec<(i32, i64)>);

    fn poll(consumer: &mut Consumer<'_>) -> Option<Polled> {
        let frame = consumer.poll_request().unwrap()?;
        let mut body = Reader::new(&frame[4..]);
        RequestHeader::decode(&mut body).unwrap();
        let request = FetchRequest::decode(&mut body, FETCH_VERSION).unwrap();
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        Some((
            request.session_id,
            request.session_epoch,
            partitions.map(|it| (it.partition, it.fetch_offset)).collect(),
        ))
    }

    fn batch(base_offset: i64, due_ns: &[u64]) -> Vec<u8> {
        let mut builder = BatchBuilder::new().position(base_offset, 0);
        due_ns.iter().for_each(|due| builder.append(0, None, Some(&due.to_be_bytes()), &[]));
        builder.build()
    }

    /// Responds with records of partition 4, and returns the due times that were delivered.
    fn respond(consumer: &mut Consumer<'_>, session_id: i32, records: &[u8]) -> Result<Vec<u128>, ResponseError> {
        let partitions =
            vec![PartitionData { partition_index: 4, records: Records::Bytes(records), ..Default::default() }];
        let topic = FetchableTopicResponse { topic: "t".into(), partitions, ..Default::default() };
        let response = FetchResponse { session_id, responses: vec![topic], ..Default::default() };

        let mut delivered = Vec::new();
        let frame = response_frame(|w| response.encode(w, FETCH_VERSION));
        consumer.handle_response(&frame[4..], |due, _| delivered.push(due.as_nanos())).map(|()| delivered)
    }

    #[test]
    fn later_requests_name_only_the_partitions_that_advanced() {
        let mut consumer = Consumer::new("t", BTreeMap::from([(3, 0), (4, 10)]));
        assert_eq!(poll(&mut consumer), Some((0, 0, vec![(3, 0), (4, 10)])));
        assert_eq!(poll(&mut consumer), None);

        let mut records = [batch(10, &[111, 222]), batch(12, &[333]), batch(13, &[444])].concat();
        records.pop();
        assert_eq!(respond(&mut consumer, 99, &records).unwrap(), [111, 222, 333], "the last batch is truncated");
        assert_eq!(poll(&mut consumer), Some((99, 1, vec![(4, 13)])));

        assert!(respond(&mut consumer, 99, &[]).unwrap().is_empty());
        assert_eq!(poll(&mut consumer), Some((99, 2, Vec::new())));
    }

    #[test]
    fn a_gap_in_the_offsets_or_a_refused_session_is_an_error() {
        let consumer = || Consumer::new("t", BTreeMap::from([(4, 10)]));
        assert!(matches!(
            respond(&mut consumer(), 99, &batch(11, &[1])),
            Err(ResponseError::Offset { got: 11, wanted: 10 })
        ));
        assert!(respond(&mut consumer(), 0, &[]).unwrap_err().to_string().contains("no fetch session"));
    }
}
