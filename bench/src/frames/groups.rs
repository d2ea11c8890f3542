//! FindCoordinator and OffsetCommit. Group membership is in [`members`](crate::members).

use super::{ResponseError, check_code, frame, i16_at, i32_at};
use protocol::EncodeError;
use protocol::messages::api_versions::ApiVersionsRequest;
use protocol::messages::find_coordinator::FindCoordinatorRequest;

/// The last version without flexible encoding.
pub(super) const COMMIT_VERSION: i16 = 7;
const FIND_VERSION: i16 = 2;

/// The first ApiVersions version with the client's software name.
const API_VERSIONS_VERSION: i16 = 3;

/// An OffsetCommit request for one partition, from a consumer with manual assignment. Its group has no members, so no
/// rebalance affects the measurement.
pub fn commit(group: &str, topic: &str, partition: i32, offset: i64) -> Result<Vec<u8>, EncodeError> {
    frame(COMMIT_VERSION, &requests::offset_commit(group, topic, partition, offset))
}

/// The error of an OffsetCommit response (without its length prefix) for one partition.
pub fn committed(response: &[u8]) -> Result<(), ResponseError> {
    // correlation, throttle, topic count, name, partition count, index, error
    let name = i16_at(response, 12)?.max(0) as usize;
    check_code(i16_at(response, 14 + name + 4 + 4)?)
}

/// An ApiVersions request with the client's software name and version.
pub fn versions_with_software(software: &str, version: &str) -> Result<Vec<u8>, EncodeError> {
    let request = ApiVersionsRequest { client_software_name: software.into(), client_software_version: version.into() };
    frame(API_VERSIONS_VERSION, &request)
}

/// A FindCoordinator request for a group; the first one makes a broker create `__consumer_offsets`.
pub fn find_coordinator(group: &str) -> Result<Vec<u8>, EncodeError> {
    let request = FindCoordinatorRequest { key: group.into(), ..Default::default() };
    frame(FIND_VERSION, &request)
}

/// The error of a FindCoordinator response (without its length prefix).
pub fn coordinator_found(response: &[u8]) -> Result<(), ResponseError> {
    i32_at(response, 4)?;
    check_code(i16_at(response, 8)?)
}

#[cfg(test)]
mod tests {
    use super::super::testing::response_frame;
    use super::*;
    use protocol::Reader;
    use protocol::messages::find_coordinator::FindCoordinatorResponse;
    use protocol::messages::offset_commit::OffsetCommitRequest;
    use protocol::messages::offset_commit::{
        OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
    };

    #[test]
    fn a_commit_is_encoded_and_its_response_parsed() {
        let bytes = commit("group", "topic", 3, 77).unwrap();
        let mut r = Reader::new(&bytes[4..]);
        protocol::RequestHeader::decode(&mut r).unwrap();
        let request = OffsetCommitRequest::decode(&mut r, COMMIT_VERSION).unwrap();
        assert_eq!((&*request.group_id, request.generation_id_or_member_epoch), ("group", -1));
        let partition = &request.topics[0].partitions[0];
        assert_eq!((partition.partition_index, partition.committed_offset), (3, 77));
        for error_code in [0, 25] {
            let partition = OffsetCommitResponsePartition { partition_index: 3, error_code };
            let topic =
                OffsetCommitResponseTopic { name: "topic".into(), partitions: vec![partition], ..Default::default() };
            let response = OffsetCommitResponse { topics: vec![topic], ..Default::default() };
            let bytes = response_frame(|w| response.encode(w, COMMIT_VERSION));
            match committed(&bytes[4..]) {
                Ok(()) => assert_eq!(error_code, 0),
                Err(error) => assert!(matches!(error, ResponseError::Code(25)), "{error}"),
            }
            assert!((4..bytes.len()).all(|cut| committed(&bytes[4..cut]).is_err()), "a truncated response is an error");
        }
    }

    #[test]
    fn an_unavailable_coordinator_is_an_error() {
        for error_code in [0, 15] {
            let response = FindCoordinatorResponse { error_code, ..Default::default() };
            let bytes = response_frame(|w| response.encode(w, FIND_VERSION));
            assert_eq!(coordinator_found(&bytes[4..]).is_ok(), error_code == 0);
        }
    }
}
