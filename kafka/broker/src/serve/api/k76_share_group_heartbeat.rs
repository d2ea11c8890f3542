//! ShareGroupHeartbeat, key 76, version 1.
//!
//! Behaviour: epoch 0 joins, and -1 leaves. A change to the group is committed before the response. The response has
//! the assignment if that has changed or the request has a subscription. UNSUPPORTED_VERSION while `share.version` is
//! 0.
//!
//! KIPs: 932, 1263 (assignment interval). Deviations: while an assignment is pending, the heartbeat interval is at most
//! `group.consumer.reconciliation.heartbeat.interval.ms`. A join during an offset reset or deletion is
//! COORDINATOR_LOAD_IN_PROGRESS.

use crate::group::consumer::heartbeat::HeartbeatReply;
use crate::group::consumer::member::sorted_names;
use crate::group::modern::GroupError;
use crate::group::share::heartbeat::ShareHeartbeat;
use crate::request::Request;
use crate::serve::groups::{Unserved, java_host};
use crate::{Broker, Storage};
use protocol::messages::share_group_heartbeat::{
    Assignment, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicPartitions,
};

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(ShareGroupHeartbeatRequest::decode)?;
    broker.route_share_group(request, &body.group_id)?;
    for name in body.subscribed_topic_names.iter().flatten() {
        broker.access(request).topic_name(name).map_err(Unserved::Denied)?;
    }

    let heartbeat = ShareHeartbeat {
        group: (&*body.group_id).into(),
        member: (&*body.member_id).into(),
        epoch: body.member_epoch,
        rack: body.rack_id.as_deref().map(Into::into),
        client_id: request.header.client_id.clone().unwrap_or_default(),
        client_host: java_host(request.client.peer.ip()).into(),
        topics: body.subscribed_topic_names.map(|names| sorted_names(names.iter().map(|name| &**name))),
    };

    let ticket = broker.coordinators.groups.register(request);
    broker.coordinators.groups.coordinator.share_heartbeat(broker.now, ticket, heartbeat);
    Ok(())
}

pub(crate) fn response(reply: Result<HeartbeatReply, GroupError>) -> ShareGroupHeartbeatResponse<'static> {
    let topic = |(topic_id, partitions)| TopicPartitions { topic_id, partitions: Vec::from_iter(partitions) };
    match reply {
        Ok(reply) => ShareGroupHeartbeatResponse {
            member_id: Some(reply.member.to_string().into()),
            member_epoch: reply.epoch,
            heartbeat_interval_ms: reply.interval_ms,
            assignment: reply.assignment.map(|it| Assignment { topic_partitions: it.into_iter().map(topic).collect() }),
            ..Default::default()
        },
        Err(GroupError { error, message }) => ShareGroupHeartbeatResponse {
            error_code: error.code(),
            error_message: message.map(Into::into),
            ..Default::default()
        },
    }
}
