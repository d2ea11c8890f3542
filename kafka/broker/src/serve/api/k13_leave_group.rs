//! LeaveGroup, key 13, versions 0 to 5.
//!
//! Behaviour: removes members, and the rest of the group rebalances. From version 3 on a request has several members,
//! each with its own error. One without a member id is identified by its instance id, which is how administrators
//! remove static members. Earlier versions report the single member's error at the top level.
//!
//! KIPs: 345 (batches, static members), 800 (reason, version 5). Deviations: see `group::classic::leave`.

use crate::group::classic::leave::MemberIdentity;
use crate::request::Request;
use crate::serve::groups::Unserved;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberResponse};

/// First version that names several members.
const BATCH_SINCE: i16 = 3;

/// Removes members from their group.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(LeaveGroupRequest::decode)?;
    broker.route_group(request, &body.group_id)?;
    let is_batch = request.header.version >= BATCH_SINCE;
    let leaving: Vec<MemberIdentity> = if is_batch {
        let named = body.members.iter().map(|member| MemberIdentity {
            member: (&*member.member_id).into(),
            instance: member.group_instance_id.as_deref().map(Into::into),
        });
        named.collect()
    } else {
        vec![MemberIdentity { member: (&*body.member_id).into(), instance: None }]
    };

    let outcome = broker.coordinators.groups.coordinator.leave(broker.now, &(&*body.group_id).into(), &leaving);
    let response = match outcome {
        Err(error) => LeaveGroupResponse { error_code: error.code(), ..LeaveGroupResponse::default() },
        Ok(outcomes) if is_batch => LeaveGroupResponse {
            members: leaving.iter().zip(outcomes).map(|(leaving, outcome)| encode_member(leaving, outcome)).collect(),
            ..LeaveGroupResponse::default()
        },
        Ok(outcomes) => {
            let error = outcomes.into_iter().find_map(Result::err).unwrap_or(ErrorCode::None);
            LeaveGroupResponse { error_code: error.code(), ..LeaveGroupResponse::default() }
        }
    };

    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn encode_member(leaving: &MemberIdentity, outcome: Result<(), ErrorCode>) -> MemberResponse<'_> {
    MemberResponse {
        member_id: leaving.member.as_str().into(),
        group_instance_id: leaving.instance.as_ref().map(|i| i.as_str().into()),
        error_code: outcome.err().unwrap_or(ErrorCode::None).code(),
    }
}
