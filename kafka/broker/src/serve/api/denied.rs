//! The error responses to requests that fail as a whole, usually for lack of a permission.
//! [`ControllerResponse::fail`](super::controller_request::ControllerResponse::fail) does this for the controller's
//! requests, and each handler reports the errors of single topics or groups.

use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::messages::*;
use protocol::{ApiKey, ErrorCode};

impl<S: Storage> Broker<S> {
    /// Responds with `code`, at the top level or for every partition. Closes the connection if the response has no such
    /// field.
    pub(crate) fn deny(&mut self, request: &Request<S::Chunk>, code: ErrorCode) {
        if let Err(error) = respond_denied(self, request, code) {
            self.close_connection(request.origin, &error);
        }
    }
}

fn respond_denied<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    code: ErrorCode,
) -> Result<(), Disconnect> {
    let (error_code, error_message, version) = (code.code(), Some(code.message().into()), request.header.version);
    macro_rules! send {
        ($response:ident { $($field:ident $(: $value:expr)?),* }) => {{
            #[allow(clippy::needless_update, reason = "some responses have no other field")]
            let response = $response { $($field $(: $value)?,)* ..Default::default() };
            broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
        }};
    }

    match request.header.key {
        ApiKey::JoinGroup => {
            send!(JoinGroupResponse { error_code, protocol_name: (version < 7).then(Default::default) })
        }
        ApiKey::Heartbeat => send!(HeartbeatResponse { error_code }),
        ApiKey::LeaveGroup => send!(LeaveGroupResponse { error_code }),
        ApiKey::SyncGroup => send!(SyncGroupResponse { error_code }),
        ApiKey::OffsetDelete => send!(OffsetDeleteResponse { error_code }),
        ApiKey::ShareGroupHeartbeat => send!(ShareGroupHeartbeatResponse { error_code }),
        ApiKey::AlterShareGroupOffsets => send!(AlterShareGroupOffsetsResponse { error_code, error_message }),
        ApiKey::DeleteShareGroupOffsets => send!(DeleteShareGroupOffsetsResponse { error_code, error_message }),
        ApiKey::ConsumerGroupHeartbeat => send!(ConsumerGroupHeartbeatResponse { error_code, error_message }),
        ApiKey::StreamsGroupHeartbeat => {
            use streams_group_heartbeat_v1::StreamsGroupHeartbeatResponse;
            send!(StreamsGroupHeartbeatResponse { error_code, error_message })
        }
        ApiKey::DescribeAcls => send!(DescribeAclsResponse { error_code, error_message }),
        ApiKey::DescribeLogDirs => send!(DescribeLogDirsResponse { error_code }),
        ApiKey::DescribeClientQuotas => {
            send!(DescribeClientQuotasResponse { error_code, error_message, entries: None })
        }
        ApiKey::ListConfigResources => send!(ListConfigResourcesResponse { error_code }),
        ApiKey::GetTelemetrySubscriptions => send!(GetTelemetrySubscriptionsResponse { error_code }),
        ApiKey::PushTelemetry => send!(PushTelemetryResponse { error_code }),
        ApiKey::Envelope => send!(EnvelopeResponse { error_code }),
        ApiKey::DescribeUserScramCredentials => {
            let users = request.body(DescribeUserScramCredentialsRequest::decode)?.users.into_iter().flatten();
            let results = users.map(|_| describe_user_scram_credentials::DescribeUserScramCredentialsResult {
                user: "".into(),
                error_code,
                error_message: Some(code.message().into()),
                credential_infos: Vec::new(),
            });
            send!(DescribeUserScramCredentialsResponse { error_code, error_message, results: results.collect() });
        }
        ApiKey::OffsetCommit => {
            use offset_commit::{OffsetCommitResponsePartition as Partition, OffsetCommitResponseTopic as Topic};
            let topics = request.body(OffsetCommitRequest::decode)?.topics.into_iter().map(|topic| Topic {
                partitions: topic
                    .partitions
                    .iter()
                    .map(|it| Partition { partition_index: it.partition_index, error_code })
                    .collect(),
                name: topic.name,
                topic_id: topic.topic_id,
            });
            send!(OffsetCommitResponse { topics: topics.collect() });
        }
        ApiKey::TxnOffsetCommit => {
            use txn_offset_commit_v6::{
                TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition as Partition,
                TxnOffsetCommitResponseTopic as Topic,
            };
            let topics = request.body(TxnOffsetCommitRequest::decode)?.topics.into_iter().map(|topic| Topic {
                partitions: topic
                    .partitions
                    .iter()
                    .map(|it| Partition { partition_index: it.partition_index, error_code })
                    .collect(),
                name: topic.name,
                topic_id: topic.topic_id,
            });
            send!(TxnOffsetCommitResponse { topics: topics.collect() });
        }
        ApiKey::AlterReplicaLogDirs => {
            use alter_replica_log_dirs::{
                AlterReplicaLogDirPartitionResult as Partition, AlterReplicaLogDirTopicResult as Topic,
            };
            let topics = request.body(AlterReplicaLogDirsRequest::decode)?.dirs.into_iter().flat_map(|dir| dir.topics);
            let results = topics.map(|topic| Topic {
                partitions: topic
                    .partitions
                    .iter()
                    .map(|&partition_index| Partition { partition_index, error_code })
                    .collect(),
                topic_name: topic.name,
            });
            send!(AlterReplicaLogDirsResponse { results: results.collect() });
        }
        ApiKey::WriteTxnMarkers => {
            use write_txn_markers::{
                WritableTxnMarkerPartitionResult as Partition, WritableTxnMarkerResult,
                WritableTxnMarkerTopicResult as Topic,
            };
            let markers = request.body(WriteTxnMarkersRequest::decode)?.markers.into_iter().map(|marker| {
                let topics = marker.topics.into_iter().map(|topic| Topic {
                    partitions: topic
                        .partition_indexes
                        .iter()
                        .map(|&partition_index| Partition { partition_index, error_code })
                        .collect(),
                    name: topic.name,
                });
                WritableTxnMarkerResult { producer_id: marker.producer_id, topics: topics.collect() }
            });
            send!(WriteTxnMarkersResponse { markers: markers.collect() });
        }
        ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary => super::k83_share_group_state::refuse(broker, request, code)?,
        key if raft::VERSIONS.iter().any(|known| known.key == key) => {
            broker.respond_unforwarded(request, &code.into())?
        }
        key => return Err(Disconnect::Denied(key)),
    }
    Ok(())
}
