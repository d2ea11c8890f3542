//! BrokerHeartbeat, key 63, versions 0 to 2, at a controller.
//!
//! Behaviour: keeps a broker's session, unfences it once it has read its own registration, and leads it through a controlled shutdown.
//!
//! KIPs: 631, 858 (failed directories), 1066 (cordoned ones). Deviations: a heartbeat that changes nothing waits for no other change.

use super::answer::{Change, Planning};
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

/// Takes a heartbeat.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(BrokerHeartbeatRequest::decode)?;
    let mut plan = planning.controller.plan();
    let outcome = plan.heartbeat(&mut planning.controller.sessions, &body, request.origin.conn, planning.now.mono_ms);
    let response =
        outcome.unwrap_or_else(|code| BrokerHeartbeatResponse { error_code: code.code(), ..Default::default() });
    if plan.is_empty() && !response.should_shut_down {
        return Ok(Change { plan: None, answer: response.into(), timeout_ms: None });
    }
    Ok(Change::of(plan, response))
}
