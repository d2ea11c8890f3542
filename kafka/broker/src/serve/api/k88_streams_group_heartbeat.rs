//! StreamsGroupHeartbeat, key 88, versions 0 and 1.
//!
//! Behaviour: a member joins with epoch 0 and a topology, reports its owned tasks, and leaves with -1 or, as a static
//! member, with -2. Missing internal topics are created with the client's ACLs. UNSUPPORTED_VERSION if
//! `streams.version` or `group.coordinator.rebalance.protocols` disables the protocol.
//!
//! KIPs: 1071, 1263 (assignment interval), 1331 (version 1). Deviations: the size of a topology is bounded
//! (`group::limits`); the assignment is repeated to a member that may have missed it; members with the same user
//! endpoint share one entry of `partitions_by_user_endpoint`.

use super::k03_metadata::may_create;
use crate::access::Access;
use crate::controller::CONTROLLER;
use crate::group::limits::STREAMS_HEARTBEAT_BYTES_MAX;
use crate::group::modern::GroupError;
use crate::group::streams::endpoints::{Directory, PartitionsByTopic};
use crate::group::streams::heartbeat::StreamsReply;
use crate::group::streams::request::{Sender, StreamsHeartbeat, check_limit};
use crate::group::streams::tasks;
use crate::request::Request;
use crate::serve::cluster::streams_topics::StreamsTopics;
use crate::serve::groups::{Unserved, java_host};
use crate::serve::shard_message::ShardMessage;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::streams_group_heartbeat_v1::{
    Endpoint, EndpointToPartitions, Status, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TaskIds,
    TopicPartition,
};

/// Older clients report no task offsets. They get no interval for them, as from Kafka 4.3.
const TASK_OFFSETS_SINCE: i16 = 1;

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(StreamsGroupHeartbeatRequest::decode)?;
    let served = if broker.image.serves_streams_protocol() {
        broker.route_group(request, &body.group_id)?;
        serve(broker, request, body)
    } else {
        Err(ErrorCode::UnsupportedVersion.into())
    };
    if let Err(refused) = served {
        let reply = Err(refused);
        broker.respond(request.origin, &request.header, |w, version| response(&reply, version).encode(w, version));
    }
    Ok(())
}

fn serve<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    body: StreamsGroupHeartbeatRequest<'_>,
) -> Result<(), GroupError> {
    check_limit(ErrorCode::InvalidRequest, "bytes", request.frame.len(), STREAMS_HEARTBEAT_BYTES_MAX)?;
    let sender = Sender {
        version: request.header.version,
        client_id: request.header.client_id.clone().unwrap_or_default(),
        client_host: java_host(request.client.peer.ip()).into(),
    };

    let heartbeat = StreamsHeartbeat::parse(sender, body)?;
    heartbeat.topology.iter().flat_map(|it| &it.topics).try_for_each(|name| broker.access(request).topic_name(name))?;

    let access =
        Access::new(&broker.image, &request.client, request.header.key).audited(&broker.audit, broker.now.mono_ms);
    let groups = &mut broker.coordinators.groups;
    let ticket = groups.register(request);
    let topics = groups.coordinator.streams_heartbeat(broker.now, ticket, &heartbeat, &|name| may_create(access, name));
    broker.drain_groups();

    if !topics.is_empty() {
        let create = StreamsTopics::create(heartbeat.group, request.client.clone(), topics);
        broker.send(CONTROLLER, ShardMessage::StreamsTopics(create));
    }
    Ok(())
}

pub(crate) fn response(reply: &Result<StreamsReply, GroupError>, version: i16) -> StreamsGroupHeartbeatResponse<'_> {
    match reply {
        Ok(reply) => encode(reply, version),
        Err(refused) => StreamsGroupHeartbeatResponse {
            error_code: refused.error.code(),
            error_message: refused.message.as_deref().map(Into::into),
            ..Default::default()
        },
    }
}

fn encode(reply: &StreamsReply, version: i16) -> StreamsGroupHeartbeatResponse<'_> {
    let statuses =
        reply.statuses.iter().map(|it| Status { status_code: it.code as i8, status_detail: (&it.detail).into() });
    let mut response = StreamsGroupHeartbeatResponse {
        member_id: (&reply.member).into(),
        member_epoch: reply.epoch,
        status: Some(statuses.collect()),
        endpoint_information_epoch: reply.endpoint_epoch,
        partitions_by_user_endpoint: reply.directory.as_deref().map(encode_directory),
        ..Default::default()
    };

    if let Some(config) = reply.config {
        response.heartbeat_interval_ms = config.heartbeat_interval_ms.try_into().unwrap_or(i32::MAX);
    }
    if let Some(config) = reply.config.filter(|_| version >= TASK_OFFSETS_SINCE) {
        response.task_offset_interval_ms = config.task_offset_interval_ms.try_into().unwrap_or(i32::MAX);
        response.acceptable_recovery_lag = config.acceptable_recovery_lag.try_into().unwrap_or(i64::MAX);
    }

    if let Some(tasks) = &reply.tasks {
        [response.active_tasks, response.standby_tasks, response.warmup_tasks] =
            tasks::to_lists(tasks, |id, partitions| TaskIds { subtopology_id: id.into(), partitions }).map(Some);
    }
    response
}

fn encode_directory(directory: &Directory) -> Vec<EndpointToPartitions<'_>> {
    let entries = directory.iter().map(|(endpoint, served)| EndpointToPartitions {
        user_endpoint: Endpoint { host: (&*endpoint.host).into(), port: endpoint.port },
        active_partitions: encode_partitions(&served.active),
        standby_partitions: encode_partitions(&served.standby),
    });
    entries.collect()
}

fn encode_partitions(topics: &PartitionsByTopic) -> Vec<TopicPartition<'_>> {
    topics
        .iter()
        .map(|(topic, indexes)| TopicPartition {
            topic: (&**topic).into(),
            partitions: indexes.iter().copied().collect(),
        })
        .collect()
}
