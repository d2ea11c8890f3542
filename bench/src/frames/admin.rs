//! The requests that set up and tear down a run: topic administration, Metadata and ApiVersions.

use super::{ResponseError, body, check_code, frame, i16_at};
use protocol::EncodeError;
use protocol::messages::api_versions::ApiVersionsRequest;
use protocol::messages::delete_topics::DeleteTopicsRequest;
use protocol::messages::metadata::{MetadataRequest, MetadataResponse};

const CREATE_VERSION: i16 = 4;
pub(crate) const METADATA_VERSION: i16 = 8;
const DELETE_VERSION: i16 = 3;
const ALTER_VERSION: i16 = 0;
/// The resource type.
const TOPIC: i8 = 2;

/// A CreateTopics request for one topic.
pub fn create_topic(
    topic: &str,
    partitions: i32,
    replication_factor: i16,
    configs: &[(String, String)],
) -> Result<Vec<u8>, EncodeError> {
    let configs: Vec<_> = configs.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    frame(CREATE_VERSION, &requests::create_topic(topic, partitions, replication_factor, &configs))
}

/// The error code of a CreateTopics response (without its length prefix) with one topic.
pub fn created(response: &[u8]) -> Result<(), ResponseError> {
    let name = i16_at(response, 12)?.max(0) as usize;
    check_code(i16_at(response, 14 + name)?)
}

pub(crate) fn delete_topics(topics: &[String]) -> Result<Vec<u8>, EncodeError> {
    let topic_names = topics.iter().map(Into::into).collect();
    frame(DELETE_VERSION, &DeleteTopicsRequest { topics: Vec::new(), topic_names, timeout_ms: 60_000 })
}

/// An IncrementalAlterConfigs request that sets one key of a topic.
pub fn set_topic_config(topic: &str, key: &str, value: &str) -> Result<Vec<u8>, EncodeError> {
    frame(ALTER_VERSION, &requests::set_configs(TOPIC, topic, &[(key, value)]))
}

/// Checks the first result in a response (without its length prefix) to a change of configs, ACLs or quotas.
pub fn altered(response: &[u8]) -> Result<(), ResponseError> {
    // correlation, throttle time, count, code
    check_code(i16_at(response, 12)?)
}

/// A Metadata request for one topic that must exist.
pub fn metadata(topic: &str) -> Result<Vec<u8>, EncodeError> {
    let request = MetadataRequest { allow_auto_topic_creation: false, ..requests::metadata(topic) };
    frame(METADATA_VERSION, &request)
}

/// How many partitions of a Metadata response (without its length prefix) have a leader and no error.
pub fn leaders(response: &[u8]) -> Result<usize, ResponseError> {
    let response = MetadataResponse::decode(&mut body(response)?, METADATA_VERSION)?;
    let partitions = response.topics.iter().filter(|t| t.error_code == 0).flat_map(|t| &t.partitions);
    Ok(partitions.filter(|p| p.error_code == 0 && p.leader_id >= 0).count())
}

/// An ApiVersions request, which a client sends first.
pub fn versions() -> Result<Vec<u8>, EncodeError> {
    frame(0, &ApiVersionsRequest::default())
}

#[cfg(test)]
mod tests {
    use super::super::testing::response_frame;
    use super::*;
    use protocol::messages::metadata::{MetadataResponsePartition, MetadataResponseTopic};

    #[test]
    fn only_partitions_with_a_leader_and_no_error_count() {
        let partition = |partition_index, error_code, leader_id| MetadataResponsePartition {
            partition_index,
            error_code,
            leader_id,
            ..Default::default()
        };
        let partitions = vec![partition(0, 0, 1), partition(1, 5, -1), partition(2, 0, 1), partition(3, 0, -1)];
        let topic = MetadataResponseTopic { name: Some("t".into()), partitions, ..Default::default() };
        let response = MetadataResponse { topics: vec![topic], ..Default::default() };
        let bytes = response_frame(|w| response.encode(w, METADATA_VERSION));
        assert_eq!(leaders(&bytes[4..]).unwrap(), 2);
        assert!(leaders(&bytes[4..30]).is_err());
    }
}
