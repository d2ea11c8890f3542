//! Heartbeat, key 12, versions 0 to 4.
//!
//! Behaviour: restarts the member's session; REBALANCE_IN_PROGRESS asks it to join again. While the coordinator loads, every
//! heartbeat succeeds, as in Kafka. KIPs: 62, 345 (instances, version 3). Deviations: one that has nothing to tell may be answered
//! later, when it has (`group::hold`).

use crate::group::classic::heartbeat::HeartbeatRequest;
use crate::request::Request;
use crate::serve::groups::Unserved;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::heartbeat::{HeartbeatRequest as Body, HeartbeatResponse};

/// Takes a sign of life.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(Body::decode)?;
    broker.note_heartbeat(request, &body.group_id);
    broker.route_group(request, &body.group_id)?;
    let heartbeat = HeartbeatRequest {
        group: (&*body.group_id).into(),
        generation: body.generation_id,
        member: (&*body.member_id).into(),
        instance: body.group_instance_id.as_deref().map(Into::into),
    };
    let coordinator = &mut broker.coordinators.groups.coordinator;
    let outcome = coordinator.heartbeat(broker.now, &heartbeat);
    match outcome.ok().and_then(|()| coordinator.hold_ms(&heartbeat, request.client.heartbeat_wait)) {
        Some(ms) => broker.coordinators.groups.hold(request, heartbeat, ms),
        None => {
            let error = outcome.err().unwrap_or(ErrorCode::None);
            broker.respond(request.origin, &request.header, |writer, version| response(error).encode(writer, version));
        }
    }
    Ok(())
}

/// The response, at once or when there is something to tell.
pub(crate) fn response(error: ErrorCode) -> HeartbeatResponse {
    HeartbeatResponse { error_code: error.code(), ..HeartbeatResponse::default() }
}
