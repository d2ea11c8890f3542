//! JoinGroup, key 11, versions 0 to 9.
//!
//! Behaviour: the group coordinator (`group::classic`) holds the response for the join phase of the rebalance, at most
//! for the members' longest rebalance timeout. Version 0 has no rebalance timeout, so its session timeout is used.
//!
//! KIPs: 62, 134 (initial delay), 345 (static members, version 5), 394 (MEMBER_ID_REQUIRED, version 4), 429, 559
//! (protocol type and name, version 7), 800 (reason, version 8), 814 (skip_assignment, version 9). Deviations: a
//! rejected first join leaves no group behind. A repeated JoinGroup completes the earlier one with
//! REBALANCE_IN_PROGRESS, where Kafka drops it.

use crate::group::classic::join::{JoinReply, JoinRequest, JoinedMember};
use crate::group::classic::member::Protocol;
use crate::request::Request;
use crate::serve::groups::{Unserved, java_host};
use crate::{Broker, Storage};
use protocol::messages::join_group::{JoinGroupRequest, JoinGroupResponse, JoinGroupResponseMember};
use std::borrow::Cow;
use std::sync::Arc;

/// First version in which the protocol's name may be null.
const NULL_NAME_SINCE: i16 = 7;

/// Passes a JoinGroup request to the coordinator.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(JoinGroupRequest::decode)?;
    broker.route_group(request, &body.group_id)?;
    let version = request.header.version;
    if let Some(reason) = &body.reason {
        tracing::debug!(group = &*body.group_id, member = &*body.member_id, %reason, "JoinGroup request");
    }

    let protocols =
        body.protocols.iter().map(|p| Protocol { name: (&*p.name).into(), metadata: (&*p.metadata).into() });
    let join = JoinRequest {
        version,
        client_id: request.header.client_id.clone().unwrap_or_else(|| Arc::from("")),
        client_host: java_host(request.client.peer.ip()).into(),
        group: (&*body.group_id).into(),
        session_timeout_ms: body.session_timeout_ms,
        rebalance_timeout_ms: if version == 0 { body.session_timeout_ms } else { body.rebalance_timeout_ms },
        member: (&*body.member_id).into(),
        instance: body.group_instance_id.as_deref().map(Into::into),
        protocol_type: (&*body.protocol_type).into(),
        protocols: protocols.collect(),
    };

    let ticket = broker.coordinators.groups.register(request);
    broker.coordinators.groups.coordinator.join(broker.now, ticket, join);
    Ok(())
}

/// Builds the response, once the join has succeeded or failed.
pub(crate) fn response(reply: &JoinReply, version: i16) -> JoinGroupResponse<'_> {
    let protocol = reply.protocol.as_deref().map(Cow::Borrowed);
    JoinGroupResponse {
        error_code: reply.error.code(),
        generation_id: reply.generation,
        protocol_type: reply.protocol_type.as_deref().map(Cow::Borrowed),
        protocol_name: if version < NULL_NAME_SINCE { Some(protocol.unwrap_or_default()) } else { protocol },
        leader: reply.leader.as_str().into(),
        skip_assignment: reply.skip_assignment,
        member_id: reply.member.as_str().into(),
        members: reply.members.iter().map(encode_member).collect(),
        ..JoinGroupResponse::default()
    }
}

fn encode_member(joined: &JoinedMember) -> JoinGroupResponseMember<'_> {
    JoinGroupResponseMember {
        member_id: joined.member.as_str().into(),
        group_instance_id: joined.instance.as_ref().map(|i| i.as_str().into()),
        metadata: Cow::Borrowed(&joined.metadata),
    }
}
