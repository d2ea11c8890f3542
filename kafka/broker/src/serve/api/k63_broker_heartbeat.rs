//! BrokerHeartbeat, key 63, versions 0 to 2, at a controller.
//!
//! Behaviour: renews a broker's session, unfences it once it has read its own registration, and leads it through a
//! controlled shutdown.
//!
//! KIPs: 631, 858 (failed directories), 1066 (cordoned directories). Deviations: a heartbeat that changes nothing does
//! not wait for earlier changes to be committed. A Ringlog broker's heartbeat carries a [`HealthReport`], a [`Reading`]
//! of its clock and its [`Generations`], and waits for a commit only to end a controlled shutdown.

use super::controller_request::{Change, ControllerResponse, Planning};
use crate::controller::clocks::{Reading, TimedResponse};
use crate::controller::generations::Generations;
use crate::controller::health_report::{FIXED_BYTES, HealthReport};
use crate::controller::plan::Plan;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::internal::tags;
use protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

/// Handles a broker's heartbeat.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(BrokerHeartbeatRequest::decode)?;
    let mut plan = planning.controller.plan();
    if plan.check_broker_epoch(body.broker_id, body.broker_epoch).is_ok() {
        let report = request.body(|reader, _| HealthReport::decode(reader))?;
        planning.controller.sessions.touch(plan.image(), body.broker_id, None, planning.now.mono_ms).health = report;
        let field = request.body(|reader, _| tags::find(tags::DIRECTORY_GENERATIONS, reader, FIXED_BYTES))?;
        planning.controller.generations.note(body.broker_id, field.map(Generations::decode).unwrap_or_default());
    }

    let outcome = plan.heartbeat(&mut planning.controller.sessions, &body, request.origin.conn, planning.now.mono_ms);
    let response =
        outcome.unwrap_or_else(|code| BrokerHeartbeatResponse { error_code: code.code(), ..Default::default() });
    let should_shut_down = response.should_shut_down;
    if should_shut_down {
        planning.controller.generations.store(&mut plan, body.broker_id);
    }
    let response = compare_clocks(planning, &mut plan, request, body.broker_id, response)?;

    // Respond at once if possible. Responses are ordered, so behind a slow commit the broker would consider the
    // controller lost, and disconnect.
    if (plan.is_empty() || plan.image().is_ringlog(body.broker_id)) && !should_shut_down {
        return Ok(Change { plan: Some(plan), response, timeout_ms: None });
    }
    Ok(Change::of(plan, response))
}

/// Adds the result of comparing the nodes' clocks to a successful response, and moves leaderships from a broker whose
/// clock is wrong.
fn compare_clocks<C: Chunk>(
    planning: &mut Planning<'_>,
    plan: &mut Plan,
    request: &Request<C>,
    broker_id: i32,
    response: BrokerHeartbeatResponse,
) -> Result<ControllerResponse, Disconnect> {
    if response.error_code != ErrorCode::None.code() {
        return Ok(response.into());
    }
    let (clocks, now_ms) = (&mut planning.controller.sessions.clocks, planning.now.mono_ms);
    let reading = request.body(|reader, _| Reading::decode(reader))?;
    clocks.note(broker_id, reading, now_ms);
    let Some(reading) = reading else { return Ok(response.into()) };

    if reading.has_clock_skew {
        plan.drain_leaders();
    }
    let verdict = clocks.compare(plan.image(), now_ms);
    Ok(TimedResponse { response, sent_ms: reading.system.mono_ms, verdict }.into())
}
