//! EndTxn, key 26, versions 0 to 5.
//!
//! Behaviour: the answer leaves when the decision is durable; the markers follow. The same request again gets the same answer. In
//! version 5 every end raises the epoch, and the answer has the producer id and epoch of the next transaction.
//!
//! KIPs: 98, 588, 890. Deviations: it waits as AddPartitionsToTxn does. A commit in version 5 that its timeout has beaten is
//! PRODUCER_FENCED, as in Kafka after 4.3.1 (KAFKA-20785).

use super::k24_add_partitions_to_txn::{FENCED_SINCE, downgrade_fenced};
use crate::request::{Disconnect, Request};
use crate::txn::ask::{TxnOutcome, TxnQuery, TxnRequest, TxnResult};
use crate::txn::state::BUMPS_SINCE;
use crate::{Broker, Storage};
use protocol::messages::{EndTxnRequest, EndTxnResponse};
use std::sync::Arc;

/// First version of the second protocol.
const NEXT_EPOCH_SINCE: i16 = 5;

/// Asks the coordinator.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(EndTxnRequest::decode)?;
    let version = if request.header.version >= NEXT_EPOCH_SINCE { BUMPS_SINCE } else { 0 };
    let end = TxnRequest::End { producer: (body.producer_id, body.producer_epoch), is_commit: body.committed, version };
    broker.query_transactions(request, [TxnQuery::Request(Arc::from(&*body.transactional_id), end)]);
    Ok(())
}

/// Answers once the coordinator has.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>, answer: &TxnResult) {
    let mut response = EndTxnResponse::default();
    match *answer {
        Ok(TxnOutcome::Producer(id, epoch)) => (response.producer_id, response.producer_epoch) = (id, epoch),
        Ok(_) => unreachable!("the end of a transaction is answered with its producer"),
        Err(code) => response.error_code = downgrade_fenced(request.header.version, FENCED_SINCE, code).code(),
    }
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
}
