//! UnregisterBroker, key 64, version 0.
//!
//! Behaviour: removes a stopped broker's registration. An unknown id is BROKER_ID_NOT_REGISTERED.
//!
//! KIPs: 631. Deviations: a running broker is INVALID_REQUEST. Kafka unregisters it, and leaves its partitions without
//! a leader until it restarts.

use super::controller_request::{Change, Planning, error_of, invalid};
use crate::controller::plan::Rejection;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

/// Unregisters a broker.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let id = request.body(UnregisterBrokerRequest::decode)?.broker_id;
    let mut plan = planning.controller.plan();
    let outcome = if plan.image().is_unfenced(plan.image().settings().node_of(id)) {
        Err(invalid(format!("Broker {id} is running: stop it before it is unregistered")))
    } else if plan.image().broker(id).is_none() {
        Err(Rejection::new(ErrorCode::BrokerIdNotRegistered, format!("Broker ID {id} is not currently registered")))
    } else {
        plan.unregister_broker(id);
        Ok(())
    };
    let (error_code, error_message) = error_of(outcome);
    Ok(Change::of(plan, UnregisterBrokerResponse { throttle_time_ms: 0, error_code, error_message }))
}
