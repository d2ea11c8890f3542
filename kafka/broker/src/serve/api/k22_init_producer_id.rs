//! InitProducerId, key 22, versions 0 to 5.
//!
//! Behaviour: an idempotent producer is given an id that nobody ever had, with epoch 0. Ids come from a block that this shard
//! reserved in the metadata log. A producer that brings its id and epoch to have the epoch raised (KIP-360) is given a new id as
//! well, as in Kafka, where raising is for transactional producers; bringing one without the other is INVALID_REQUEST.
//!
//! With a transactional id the coordinator gives the id's next epoch, which fences every earlier producer, and aborts what one of them
//! has left open.
//!
//! KIPs: 98, 360, 588. Deviations: the answer waits for that abort, where Kafka answers CONCURRENT_TRANSACTIONS. A producer that brings
//! an old epoch is fenced without harm to the open transaction of its successor.

use super::k24_add_partitions_to_txn::downgrade_fenced;
use crate::request::{Disconnect, Header, Request};
use crate::txn::ask::{TxnOutcome, TxnQuery, TxnRequest, TxnResult};
use crate::{Broker, Origin, Storage};
use protocol::ErrorCode;
use protocol::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use security::acl::Operation;

const NONE: i64 = -1;
/// First version that knows PRODUCER_FENCED.
const FENCED_SINCE: i16 = 4;

/// Gives a producer its id.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(InitProducerIdRequest::decode)?;
    let half = (body.producer_id == NONE) != (i64::from(body.producer_epoch) == NONE);
    let origin = request.origin;
    let access = broker.access(request);
    let may = match &body.transactional_id {
        Some(id) => access.transactional_id(id),
        None if access.quietly().may_on_cluster(Operation::IdempotentWrite) || access.may_write_any_topic() => Ok(()),
        None => {
            access.may_on_cluster(Operation::IdempotentWrite).then_some(()).ok_or(ErrorCode::ClusterAuthorizationFailed)
        }
    };
    if let Err(code) = may {
        respond_with_id(broker, origin, &request.header, Err(code));
    } else if half {
        respond_with_id(broker, origin, &request.header, Err(ErrorCode::InvalidRequest));
    } else if let Some(id) = &body.transactional_id {
        let current = (body.producer_id != NONE).then_some((body.producer_id, body.producer_epoch));
        let init = TxnRequest::Init { timeout_ms: body.transaction_timeout_ms, current };
        broker.query_transactions(request, [TxnQuery::Request((&**id).into(), init)]);
    } else if broker.is_ready() {
        broker.assign_producer_id(origin, request.header.clone());
    } else {
        broker.controller_host.defer_until_ready(request);
    }
    Ok(())
}

/// Answers once the coordinator has.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>, answer: &TxnResult) {
    let producer = match *answer {
        Ok(TxnOutcome::Producer(id, epoch)) => Ok((id, epoch)),
        Ok(_) => unreachable!("a producer is answered with its id"),
        Err(code) => Err(downgrade_fenced(request.header.version, FENCED_SINCE, code)),
    };
    respond_with_id(broker, request.origin, &request.header, producer);
}

/// Answers with an id and an epoch, or with the reason why there is none.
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
