//! AllocateProducerIds, key 67, version 0, at a controller.
//!
//! Behaviour: allocates an unused block of producer ids. KIPs: 730. Deviations: none known.

use super::controller_request::{Change, Planning};
use crate::controller::limits::PRODUCER_IDS_PER_BLOCK;
use crate::controller::producer_ids::reserve_for;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

/// Reserves a block.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let body = request.body(AllocateProducerIdsRequest::decode)?;
    let (mut plan, mut response) = (planning.controller.plan(), AllocateProducerIdsResponse::default());
    match plan.check_broker_epoch(body.broker_id, body.broker_epoch) {
        Err(code) => response.error_code = code.code(),
        Ok(()) => {
            response.producer_id_start = reserve_for(&mut plan, body.broker_id, body.broker_epoch);
            response.producer_id_len = PRODUCER_IDS_PER_BLOCK as i32;
        }
    }
    Ok(Change::of(plan, response))
}
