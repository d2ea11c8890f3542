//! BrokerHeartbeat, key 63, versions 0 to 2, at a controller.
//!
//! Behaviour: keeps a broker's session, unfences it once it has read its own registration, and leads it through a controlled shutdown.
//!
//! KIPs: 631, 858 (failed directories), 1066 (cordoned ones). Deviations: a heartbeat that changes nothing waits for no other change.
//! That of a Ringlog broker carries a [`DiskReport`], and waits for a commit only to end a controlled shutdown.

use super::answer::{Change, Planning};
use crate::controller::disk_report::DiskReport;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

/// Takes a heartbeat.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(BrokerHeartbeatRequest::decode)?;
    let mut plan = planning.controller.plan();
    if plan.check_broker_epoch(body.broker_id, body.broker_epoch).is_ok() {
        let report = request.body(|reader, _| DiskReport::decode(reader))?;
        planning.controller.sessions.touch(plan.image(), body.broker_id, None, planning.now.mono_ms).disks = report;
    }
    let outcome = plan.heartbeat(&mut planning.controller.sessions, &body, request.origin.conn, planning.now.mono_ms);
    let response =
        outcome.unwrap_or_else(|code| BrokerHeartbeatResponse { error_code: code.code(), ..Default::default() });

    // Responses keep their order. Behind a slow commit, the broker would take the controller for lost and drop the connection.
    if (plan.is_empty() || plan.image().is_ringlog(body.broker_id)) && !response.should_shut_down {
        return Ok(Change { plan: Some(plan), answer: response.into(), timeout_ms: None });
    }
    Ok(Change::of(plan, response))
}
