//! SyncGroup, key 14, versions 0 to 5.
//!
//! Behaviour: the leader's assignment is appended to `__consumer_offsets`; once that is durable, every waiting member
//! gets its own assignment. KIPs: 345 (static members, version 3), 559 (protocol type and name, version 5). Deviations:
//! a second assignment of the same generation is ignored while the first is being written.

use crate::group::classic::sync::{SyncReply, SyncRequest};
use crate::request::Request;
use crate::serve::groups::Unserved;
use crate::{Broker, Storage};
use protocol::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use std::borrow::Cow;

/// Passes a SyncGroup request to the coordinator.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(SyncGroupRequest::decode)?;
    broker.route_group(request, &body.group_id)?;
    let sync = SyncRequest {
        group: (&*body.group_id).into(),
        generation: body.generation_id,
        member: (&*body.member_id).into(),
        instance: body.group_instance_id.as_deref().map(Into::into),
        protocol_type: body.protocol_type.as_deref().map(Into::into),
        protocol: body.protocol_name.as_deref().map(Into::into),
        assignments: body.assignments.iter().map(|a| ((&*a.member_id).into(), (&*a.assignment).into())).collect(),
    };

    let ticket = broker.coordinators.groups.register(request);
    broker.coordinators.groups.coordinator.sync(broker.now, ticket, sync);
    Ok(())
}

/// Builds the response, once the assignment is durable or another rebalance has begun.
pub(crate) fn response(reply: &SyncReply) -> SyncGroupResponse<'_> {
    SyncGroupResponse {
        error_code: reply.error.code(),
        protocol_type: reply.protocol_type.as_deref().map(Cow::Borrowed),
        protocol_name: reply.protocol.as_deref().map(Cow::Borrowed),
        assignment: Cow::Borrowed(&reply.assignment),
        ..SyncGroupResponse::default()
    }
}
