//! InitProducerId, key 22, versions 0 to 5.
//!
//! Behaviour: an idempotent producer gets a new id with epoch 0, from a block that this shard has reserved in the
//! metadata log. One that sends its id and epoch for an epoch bump (KIP-360) also gets a new id, as in Kafka. Sending
//! only one of the two is INVALID_REQUEST.
//!
//! With a transactional id, the coordinator bumps the producer epoch, which fences all earlier producers, and aborts
//! their open transaction.
//!
//! KIPs: 98, 360, 588. Deviations: the response waits for that abort, where Kafka returns CONCURRENT_TRANSACTIONS. A
//! producer that sends an old epoch is fenced without affecting its successor's open transaction.

use super::k24_add_partitions_to_txn::downgrade_fenced;
use crate::request::{Disconnect, Header, Request};
use crate::txn::operation::{TxnOperation, TxnOutcome, TxnRequest, TxnResult};
use crate::{Broker, Origin, Storage};
use protocol::ErrorCode;
use protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use security::acl::Operation;

const NONE: i64 = -1;
/// First version that supports PRODUCER_FENCED.
const FENCED_SINCE: i16 = 4;

/// Assigns a producer id, here or at the transaction coordinator.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(InitProducerIdRequest::decode)?;
    let is_incomplete = (body.producer_id == NONE) != (i64::from(body.producer_epoch) == NONE);
    let origin = request.origin;
    let access = broker.access(request);
    let authorized = match &body.transactional_id {
        Some(id) => access.transactional_id(id),
        None if access.unaudited().may_on_cluster(Operation::IdempotentWrite) || access.may_write_any_topic() => Ok(()),
        None => {
            access.may_on_cluster(Operation::IdempotentWrite).then_some(()).ok_or(ErrorCode::ClusterAuthorizationFailed)
        }
    };

    if let Err(code) = authorized {
        respond_with_id(broker, origin, &request.header, Err(code));
    } else if is_incomplete {
        respond_with_id(broker, origin, &request.header, Err(ErrorCode::InvalidRequest));
    } else if broker.image.is_restoring() {
        respond_with_id(broker, origin, &request.header, Err(ErrorCode::CoordinatorLoadInProgress));
    } else if let Some(id) = &body.transactional_id {
        let current = (body.producer_id != NONE).then_some((body.producer_id, body.producer_epoch));
        let init = TxnRequest::Init { timeout_ms: body.transaction_timeout_ms, current };
        broker.submit_txn_operations(request, [TxnOperation::Request((&**id).into(), init)]);
    } else if broker.is_ready() {
        broker.assign_producer_id(origin, request.header.clone());
    } else {
        broker.controller_host.defer_until_ready(request);
    }
    Ok(())
}

/// Responds with the transaction coordinator's result.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>, result: &TxnResult) {
    let producer = match *result {
        Ok(TxnOutcome::Producer(id, epoch)) => Ok((id, epoch)),
        Ok(_) => unreachable!("InitProducerId returns the producer id and epoch"),
        Err(code) => Err(downgrade_fenced(request.header.version, FENCED_SINCE, code)),
    };
    respond_with_id(broker, request.origin, &request.header, producer);
}

/// Responds with a producer id and epoch, or with an error.
pub(crate) fn respond_with_id<S: Storage>(
    broker: &mut Broker<S>,
    origin: Origin,
    header: &Header,
    id: Result<(i64, i16), ErrorCode>,
) {
    let error_code = id.err().map_or(0, ErrorCode::code);
    let (producer_id, producer_epoch) = id.unwrap_or((NONE, -1));
    let response = InitProducerIdResponse { error_code, producer_id, producer_epoch, ..Default::default() };
    broker.respond(origin, header, |writer, version| response.encode(writer, version));
}
