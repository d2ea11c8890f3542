//! UnregisterController, key 94, version 0.
//!
//! Behaviour: removes a controller's registration, which otherwise limits the feature levels forever. It does not
//! change the voters, and a controller that still runs registers again. Needs `metadata.version` 4.4-IV2.
//!
//! KIPs: 1312. Deviations: none known.

use super::controller_request::{Change, Planning, error_of};
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

/// Unregisters a controller.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let id = request.body(UnregisterControllerRequest::decode)?.controller_id;
    let mut plan = planning.controller.plan();
    let (error_code, error_message) = error_of(plan.unregister_controller(id));
    Ok(Change::of(plan, UnregisterControllerResponse { throttle_time_ms: 0, error_code, error_message }))
}
