//! Heartbeat, key 12, versions 0 to 4.
//!
//! Behaviour: renews the member's session. REBALANCE_IN_PROGRESS makes it rejoin. While the coordinator loads, every
//! heartbeat succeeds, as in Kafka.
//!
//! KIPs: 62, 345 (static members, version 3). Deviations: the response to a successful heartbeat may be delayed, so
//! that it can announce a rebalance at once (`group::hold`).

use crate::group::classic::heartbeat::HeartbeatRequest;
use crate::request::Request;
use crate::serve::groups::Unserved;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::heartbeat::{HeartbeatRequest as Body, HeartbeatResponse};

/// Passes a heartbeat to the coordinator, and responds now or after a delay.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(Body::decode)?;
    // This response may be held, and the client's next request must then be able to end the hold.
    broker.track_holdable_heartbeat(request, &body.group_id);
    broker.route_group(request, &body.group_id)?;
    let heartbeat = HeartbeatRequest {
        group: (&*body.group_id).into(),
        generation: body.generation_id,
        member: (&*body.member_id).into(),
        instance: body.group_instance_id.as_deref().map(Into::into),
    };

    let coordinator = &mut broker.coordinators.groups.coordinator;
    let outcome = coordinator.heartbeat(broker.now, &heartbeat);
    match outcome.ok().and_then(|()| coordinator.hold_ms(&heartbeat, request.client.heartbeat_hold)) {
        Some(ms) => broker.coordinators.groups.hold(request, heartbeat, ms),
        None => {
            let error = outcome.err().unwrap_or(ErrorCode::None);
            broker.respond(request.origin, &request.header, |writer, version| response(error).encode(writer, version));
        }
    }
    Ok(())
}

/// Builds the response.
pub(crate) fn response(error: ErrorCode) -> HeartbeatResponse {
    HeartbeatResponse { error_code: error.code(), ..HeartbeatResponse::default() }
}
