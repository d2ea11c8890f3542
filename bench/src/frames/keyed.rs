//! The requests of [keyed producers and consumers](crate::load::keyed), other than Fetch. Responses come without their
//! length prefix.

use super::produce::PRODUCE_VERSION;
use super::{ResponseError, body, check_code, frame};
use protocol::EncodeError;
use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ListOffsetsResponse, ProduceResponse};

const INIT_VERSION: i16 = 1;
const LIST_VERSION: i16 = 5;

/// An InitProducerId request of an idempotent producer without transactions.
pub(crate) fn init_producer_id() -> Result<Vec<u8>, EncodeError> {
    frame(INIT_VERSION, &InitProducerIdRequest { transactional_id: None, ..Default::default() })
}

/// The producer id and epoch in the response to [`init_producer_id`].
pub(crate) fn producer_id(response: &[u8]) -> Result<(i64, i16), ResponseError> {
    let response = InitProducerIdResponse::decode(&mut body(response)?, INIT_VERSION)?;
    check_code(response.error_code).map(|()| (response.producer_id, response.producer_epoch))
}

/// A ListOffsets request for the end of a partition.
pub(crate) fn list_end_offset(topic: &str, partition: i32) -> Result<Vec<u8>, EncodeError> {
    frame(LIST_VERSION, &requests::list_offsets(topic, partition, -1))
}

/// The offset in the response to [`list_end_offset`].
pub(crate) fn listed_offset(response: &[u8]) -> Result<i64, ResponseError> {
    let response = ListOffsetsResponse::decode(&mut body(response)?, LIST_VERSION)?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.ok_or(ResponseError::Unexpected("no offset"))?;
    check_code(partition.error_code).map(|()| partition.offset)
}

/// A Produce request, acks=all, with a batch for each of several partitions.
pub(crate) fn produce_batches(topic: &str, batches: &[(i32, Vec<u8>)]) -> Result<Vec<u8>, EncodeError> {
    let entries = batches.iter().map(|(partition, batch)| (topic, *partition, batch.as_slice()));
    frame(PRODUCE_VERSION, &requests::produce_many(entries))
}

/// Fails with the first error in the response to [`produce_batches`].
pub(crate) fn all_produced(response: &[u8]) -> Result<(), ResponseError> {
    let response = ProduceResponse::decode(&mut body(response)?, PRODUCE_VERSION)?;
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions.try_for_each(|partition| check_code(partition.error_code))
}
