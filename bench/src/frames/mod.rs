//! Pre-encoded requests, and parsers for the few response fields that the load generator needs.
//!
//! The versions have no flexible encoding (Produce 7, Fetch 11), so response fields are at predictable positions. Every
//! request has the same correlation id: responses arrive in order, and are matched by counting.

mod admin;
mod cluster;
mod fetch;
mod groups;
mod json;
mod keyed;
mod produce;
mod secured;

pub(crate) use admin::{METADATA_VERSION, delete_topics};
pub(crate) use fetch::FETCH_VERSION;
pub(crate) use keyed::{all_produced, init_producer_id, list_end_offset, listed_offset, produce_batches, producer_id};

pub use admin::{altered, create_topic, created, leaders, metadata, set_topic_config, versions};
pub use cluster::{PartitionInfo, acknowledged, brokers, elect_preferred, partition_infos, produce_to_each};
pub use fetch::{FetchHead, FetchTemplate, FirstBatch, fetch_head};
pub use groups::{commit, committed, coordinator_found, find_coordinator, versions_with_software};
pub use json::json_batch;
pub use produce::{batch, produce, produce_head, produced};
pub use secured::{create_acls, unreachable_quotas};

use protocol::client::{Api, InFlight};
use protocol::{EncodeError, Reader};

/// Why a response is not a success.
#[derive(Debug, thiserror::Error)]
pub enum ResponseError {
    /// The broker returned an error code.
    #[error("the broker answered error {0} ({name})", name = protocol::ErrorCode::try_from(*.0).map_or("unknown", |c| c.name()))]
    Code(i16),
    /// The response is shorter than its own fields.
    #[error("a response of {0} bytes is too short")]
    Short(usize),
    /// The response cannot be decoded.
    #[error("a malformed response: {0}")]
    Decode(#[from] protocol::DecodeError),
    /// A fetched batch cannot be read.
    #[error("a corrupt batch: {0}")]
    Batch(#[from] protocol::batch::BatchError),
    /// The response is well formed, but does not fit the request.
    #[error("the broker returned {0}")]
    Unexpected(&'static str),
    /// The records do not start at the fetch offset.
    #[error("the records start at offset {got} instead of the fetch offset {wanted}")]
    Offset {
        /// The first batch's base offset.
        got: i64,
        /// The fetch offset.
        wanted: i64,
    },
    /// The response has no complete batch.
    #[error("only {got} of a batch's {batch} bytes were returned: raise the fetch size")]
    Truncated {
        /// The bytes received.
        got: usize,
        /// The size of the batch in bytes.
        batch: usize,
    },
}

/// Encodes a request with its header and length prefix.
pub(crate) fn frame<Q: Api>(version: i16, request: &Q) -> Result<Vec<u8>, EncodeError> {
    InFlight { key: Q::KEY, version, correlation_id: 1 }.frame("bench", |w| request.encode(w, version))
}

/// What follows the correlation id of a response without its length prefix.
pub(crate) fn body(response: &[u8]) -> Result<Reader<'_>, ResponseError> {
    response.get(4..).map(Reader::new).ok_or(ResponseError::Short(response.len()))
}

pub(crate) fn check_code(code: i16) -> Result<(), ResponseError> {
    if code == 0 { Ok(()) } else { Err(ResponseError::Code(code)) }
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> Result<[u8; N], ResponseError> {
    bytes.get(at..).and_then(|b| b.first_chunk::<N>()).copied().ok_or(ResponseError::Short(bytes.len()))
}

fn i16_at(bytes: &[u8], at: usize) -> Result<i16, ResponseError> {
    array(bytes, at).map(i16::from_be_bytes)
}

fn i32_at(bytes: &[u8], at: usize) -> Result<i32, ResponseError> {
    array(bytes, at).map(i32::from_be_bytes)
}

fn i64_at(bytes: &[u8], at: usize) -> Result<i64, ResponseError> {
    array(bytes, at).map(i64::from_be_bytes)
}

/// Encoded responses for this crate's tests.
#[cfg(test)]
pub(crate) mod testing {
    use super::{fetch::FETCH_VERSION, groups::COMMIT_VERSION, produce::PRODUCE_VERSION};
    use protocol::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
    use protocol::messages::offset_commit::{
        OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
    };
    use protocol::messages::produce::{PartitionProduceResponse, ProduceResponse, TopicProduceResponse};
    use protocol::{EncodeError, Records, Writer};

    /// A frame, length prefix included.
    pub(crate) fn response_frame(encode: impl Fn(&mut Writer) -> Result<(), EncodeError>) -> Vec<u8> {
        let mut w = Writer::new();
        encode(&mut w).unwrap();
        let body = [&1_i32.to_be_bytes()[..], &w.into_bytes().unwrap()].concat();
        [&(body.len() as u32).to_be_bytes()[..], &body].concat()
    }

    /// A Produce response for one partition.
    pub(crate) fn produce_response(error_code: i16, base_offset: i64) -> Vec<u8> {
        let partition = PartitionProduceResponse { index: 3, error_code, base_offset, ..Default::default() };
        let topic =
            TopicProduceResponse { name: "topic".into(), partition_responses: vec![partition], ..Default::default() };
        let response = ProduceResponse { responses: vec![topic], ..Default::default() };
        response_frame(|w| response.encode(w, PRODUCE_VERSION))
    }

    /// A successful OffsetCommit response for one partition.
    pub(crate) fn commit_response(topic: &str) -> Vec<u8> {
        let partition = OffsetCommitResponsePartition { partition_index: 0, error_code: 0 };
        let topic = OffsetCommitResponseTopic { name: topic.into(), partitions: vec![partition], ..Default::default() };
        let response = OffsetCommitResponse { topics: vec![topic], ..Default::default() };
        response_frame(|w| response.encode(w, COMMIT_VERSION))
    }

    /// A Fetch response for one partition of topic `t`.
    pub(crate) fn fetch_response(error_code: i16, high_watermark: i64, records: &[u8]) -> Vec<u8> {
        let records = Records::Bytes(records);
        let partition = PartitionData { error_code, high_watermark, records, ..Default::default() };
        let topic = FetchableTopicResponse { topic: "t".into(), partitions: vec![partition], ..Default::default() };
        let response = FetchResponse { responses: vec![topic], ..Default::default() };
        response_frame(|w| response.encode(w, FETCH_VERSION))
    }
}
