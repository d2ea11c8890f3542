//! ConsumerGroupHeartbeat, key 68, versions 0 and 1.
//!
//! Behaviour: a member joins with epoch 0, sends the fields that have changed, acknowledges revocations, and leaves
//! with epoch -1 or, as a static member, -2. If the group has changed, the response waits until that is durable. It has
//! the assignment if that has changed or the request was a full one. UNSUPPORTED_VERSION if `group.version` or
//! `group.coordinator.rebalance.protocols` disables the protocol.
//!
//! KIPs: 848, 1082 (members choose their ids, version 1), 1263 (assignment interval). Deviations: regular expressions
//! are matched at once, not in the background; racks are stored and described, but assignors ignore them. The owned
//! partitions in a heartbeat are used only if it has the member's current epoch, so that a late heartbeat revokes
//! nothing. A response without changes may be delayed until there are some (`group::hold`).

use crate::group::consumer::heartbeat::{ConsumerHeartbeat, HeartbeatReply};
use crate::group::consumer::partitions::{self, PartitionSet};
use crate::group::modern::GroupError;
use crate::request::Request;
use crate::serve::groups::{Unserved, java_host};
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use std::sync::Arc;

/// Passes a heartbeat to the coordinator.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(ConsumerGroupHeartbeatRequest::decode)?;
    if !broker.image.serves_consumer_protocol() {
        let reply = Err(ErrorCode::UnsupportedVersion.into());
        broker.respond(request.origin, &request.header, |writer, version| response(&reply).encode(writer, version));
        return Ok(());
    }

    // This response may be held, and the client's next request must then be able to end the hold.
    broker.track_holdable_heartbeat(request, &body.group_id);
    broker.route_group(request, &body.group_id)?;
    for name in body.subscribed_topic_names.iter().flatten() {
        broker.access(request).topic_name(name).map_err(Unserved::Denied)?;
    }

    let heartbeat = ConsumerHeartbeat {
        principal: broker.settings.security.authorizer.is_some().then(|| Box::new(request.client.clone())),
        version: request.header.version,
        heartbeat_hold: request.client.heartbeat_hold,
        client_id: request.header.client_id.clone().unwrap_or_else(|| Arc::from("")),
        client_host: java_host(request.client.peer.ip()).into(),
        group: (&*body.group_id).into(),
        member: (&*body.member_id).into(),
        epoch: body.member_epoch,
        instance: body.instance_id.as_deref().map(Into::into),
        rack: body.rack_id.as_deref().map(Into::into),
        rebalance_timeout_ms: body.rebalance_timeout_ms,
        subscribed_topic_names: body
            .subscribed_topic_names
            .as_ref()
            .map(|names| names.iter().map(|name| Arc::from(&**name)).collect()),
        regex: body.subscribed_topic_regex.as_deref().map(Into::into),
        assignor: body.server_assignor.as_deref().map(Into::into),
        owned: body.topic_partitions.as_deref().map(partition_set),
    };

    let ticket = broker.coordinators.groups.register(request);
    broker.coordinators.groups.coordinator.consumer_heartbeat(broker.now, ticket, heartbeat);
    broker.coordinators.groups.track_held_heartbeat(request.origin, ticket);
    Ok(())
}

fn partition_set(topics: &[TopicPartitions]) -> PartitionSet {
    partitions::collect(topics.iter().flat_map(|topic| topic.partitions.iter().map(|&index| (topic.topic_id, index))))
}

/// Builds the response, once any change to the group is durable.
pub(crate) fn response(reply: &Result<HeartbeatReply, GroupError>) -> ConsumerGroupHeartbeatResponse<'_> {
    match reply {
        Ok(reply) => ConsumerGroupHeartbeatResponse {
            member_id: Some(reply.member.as_str().into()),
            member_epoch: reply.epoch,
            heartbeat_interval_ms: reply.interval_ms,
            assignment: reply.assignment.as_ref().map(encode),
            ..ConsumerGroupHeartbeatResponse::default()
        },
        Err(refused) => ConsumerGroupHeartbeatResponse {
            error_code: refused.error.code(),
            error_message: refused.message.as_deref().map(Into::into),
            ..ConsumerGroupHeartbeatResponse::default()
        },
    }
}

fn encode(partitions: &PartitionSet) -> Assignment {
    let topics = partitions
        .iter()
        .map(|(topic, indexes)| TopicPartitions { topic_id: *topic, partitions: indexes.iter().copied().collect() });
    Assignment { topic_partitions: topics.collect() }
}
