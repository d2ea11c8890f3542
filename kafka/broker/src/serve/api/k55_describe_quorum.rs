//! DescribeQuorum, key 55, versions 0 to 2, at a node that is alone. In a cluster the quorum answers.
//!
//! Behaviour: the metadata's quorum is this node alone: it leads, votes, and has caught up with itself. Anything but
//! `__cluster_metadata`, partition 0, is UNKNOWN_TOPIC_OR_PARTITION.
//!
//! KIPs: 595, 836 (times, version 1), 853 (folders and nodes, version 2). Deviations: the epoch never changes; the node's address is
//! that of the listener which the client reached, since there is none for controllers.

use crate::request::{Disconnect, Request};
use crate::{Broker, Store};
use protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, PartitionState, ReplicaState, TopicState,
};
use protocol::{ErrorCode, Uuid};

const TOPIC: &str = "__cluster_metadata";
/// The first epoch of a quorum that has a leader.
const EPOCH: i32 = 1;
/// First version that tells where the nodes are.
const NODES_SINCE: i16 = 2;

/// Describes the quorum of the metadata.
pub(crate) fn handle<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    if !broker.is_ready() {
        broker.keep_early(request);
        return Ok(());
    }
    let body = request.body(DescribeQuorumRequest::decode)?;
    let settings = broker.settings.clone();
    let end = broker.image.version();
    let leader_id = settings.node_id;
    let voter = ReplicaState {
        replica_id: leader_id,
        replica_directory_id: Uuid::ZERO,
        log_end_offset: end,
        last_fetch_timestamp: broker.now.wall_ms,
        last_caught_up_timestamp: broker.now.wall_ms,
    };
    let topics = body.topics.iter().map(|topic| TopicState {
        topic_name: topic.topic_name.clone(),
        partitions: topic
            .partitions
            .iter()
            .map(|asked| match (&*topic.topic_name, asked.partition_index) {
                (TOPIC, 0) => PartitionState {
                    error_message: None,
                    leader_id,
                    leader_epoch: EPOCH,
                    high_watermark: end,
                    current_voters: vec![voter.clone()],
                    ..PartitionState::default()
                },
                (_, partition_index) => PartitionState {
                    partition_index,
                    error_code: ErrorCode::UnknownTopicOrPartition.code(),
                    error_message: Some(ErrorCode::UnknownTopicOrPartition.message().into()),
                    ..PartitionState::default()
                },
            })
            .collect(),
    });
    let has_nodes = request.header.version >= NODES_SINCE;
    let endpoint = settings.core_endpoint(request.client.local, 0);
    let name = settings.listeners.first().map_or("PLAINTEXT", |listener| &listener.name);
    let listener = Listener { name: name.into(), host: endpoint.host.into(), port: endpoint.port };
    let response = DescribeQuorumResponse {
        error_message: None,
        topics: topics.collect(),
        nodes: if has_nodes { vec![Node { node_id: leader_id, listeners: vec![listener] }] } else { Vec::new() },
        ..DescribeQuorumResponse::default()
    };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}
