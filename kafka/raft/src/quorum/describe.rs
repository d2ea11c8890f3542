//! The read-only requests: DescribeQuorum (55) and ApiVersions (18).

use protocol::ErrorCode;
use protocol::messages::api_versions::{ApiVersion, SupportedFeatureKey};
use protocol::messages::describe_quorum::{Listener, Node, PartitionState, ReplicaState, TopicState};
use protocol::messages::{ApiVersionsResponse, DescribeQuorumRequest, DescribeQuorumResponse};

use super::Quorum;
use super::lead::Leader;
use super::role::Role;
use crate::message::{KRAFT_VERSION_FEATURE, Response, TOPIC, VERSIONS, metadata_partition};
use crate::voters::{KRAFT_VERSIONS, ReplicaKey};

impl Quorum {
    pub(super) fn describe(&self, request: &DescribeQuorumRequest<'_>) -> Result<Response<'static>, ErrorCode> {
        metadata_partition!(request.topics).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let (voters, local) = (self.voters(), self.config.local);
        let mut partition = PartitionState {
            leader_id: self.election_state.leader_id.unwrap_or(-1),
            leader_epoch: self.election_state.epoch,
            high_watermark: -1,
            ..Default::default()
        };
        let mut nodes = Vec::new();
        if let Role::Leader(leader) = &self.role {
            let leaving = Some(local).filter(|local| !voters.contains(*local));
            let observers = leader.replicas.observers(self.clock.now, voters).chain(leaving);
            partition.high_watermark = leader.high_watermark.unwrap_or(-1);
            partition.current_voters = voters.iter().map(|voter| self.describe_replica(leader, voter.key)).collect();
            partition.observers = observers.map(|key| self.describe_replica(leader, key)).collect();
            nodes.extend(voters.iter().map(|voter| Node {
                node_id: voter.key.id,
                listeners: voter.endpoints.listed(|name, host, port| Listener { name, host, port }),
            }));
        } else {
            partition.error_code = ErrorCode::NotLeaderOrFollower.code();
            partition.error_message = Some(super::change_voters::NOT_LEADER.1.into());
        }
        let topics = vec![TopicState { topic_name: TOPIC.into(), partitions: vec![partition] }];
        Ok(Response::DescribeQuorum(DescribeQuorumResponse { topics, nodes, ..Default::default() }))
    }

    fn describe_replica(&self, leader: &Leader, key: ReplicaKey) -> ReplicaState {
        let mut progress = leader.replicas.progress(key);
        if key.matches(self.config.local) {
            progress.end_offset = Some(self.log.end().offset);
            (progress.fetched, progress.caught_up) = (Some(self.clock.now), Some(self.clock.now));
        }
        ReplicaState {
            replica_id: key.id,
            replica_directory_id: key.directory_id,
            log_end_offset: progress.end_offset.unwrap_or(-1),
            last_fetch_timestamp: progress.fetched.map_or(-1, |time| time.wall_ms),
            last_caught_up_timestamp: progress.caught_up.map_or(-1, |time| time.wall_ms),
        }
    }
}

/// The quorum's APIs and feature. A host that serves more APIs responds to ApiVersions itself, and includes these.
pub(super) fn api_versions() -> Response<'static> {
    let (min_version, max_version) = KRAFT_VERSIONS.into_inner();
    Response::ApiVersions(ApiVersionsResponse {
        api_keys: VERSIONS
            .iter()
            .map(|row| ApiVersion { api_key: row.key as i16, min_version: row.min, max_version: row.max })
            .collect(),
        supported_features: vec![SupportedFeatureKey { name: KRAFT_VERSION_FEATURE.into(), min_version, max_version }],
        ..Default::default()
    })
}
