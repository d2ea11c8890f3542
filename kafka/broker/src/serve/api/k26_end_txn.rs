//! EndTxn, key 26, versions 0 to 5.
//!
//! Behaviour: the response is sent once PrepareCommit or PrepareAbort is replicated in `__transaction_state` (acks=all), and the markers
//! follow. A retry gets the same response. Version 5 bumps the epoch with every transaction, and returns the producer
//! id and epoch for the next one.
//!
//! KIPs: 98, 588, 890. Deviations: like AddPartitionsToTxn, it waits while the previous transaction is completing. A
//! version 5 commit of a transaction that has timed out is PRODUCER_FENCED, as in Kafka after 4.3.1 (KAFKA-20785).

use super::k24_add_partitions_to_txn::{FENCED_SINCE, downgrade_fenced};
use crate::request::{Disconnect, Request};
use crate::txn::operation::{TxnOperation, TxnOutcome, TxnRequest, TxnResult};
use crate::txn::state::TRANSACTION_VERSION_2;
use crate::{Broker, Storage};
use protocol::messages::{EndTxnRequest, EndTxnResponse};
use std::sync::Arc;

/// The first EndTxn API version that uses transaction version 2 (KIP-890).
const TRANSACTION_V2_SINCE: i16 = 5;

/// Passes the request to the transaction coordinator.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(EndTxnRequest::decode)?;
    // Map the API version to a `transaction.version`. 0 stands for the original protocol.
    let version = if request.header.version >= TRANSACTION_V2_SINCE { TRANSACTION_VERSION_2 } else { 0 };
    let end = TxnRequest::End { producer: (body.producer_id, body.producer_epoch), is_commit: body.committed, version };
    broker.submit_txn_operations(request, [TxnOperation::Request(Arc::from(&*body.transactional_id), end)]);
    Ok(())
}

/// Responds with the transaction coordinator's result.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>, result: &TxnResult) {
    let mut response = EndTxnResponse::default();
    match *result {
        Ok(TxnOutcome::Producer(id, epoch)) => (response.producer_id, response.producer_epoch) = (id, epoch),
        Ok(_) => unreachable!("EndTxn returns the producer id and epoch"),
        Err(code) => response.error_code = downgrade_fenced(request.header.version, FENCED_SINCE, code).code(),
    }
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
}
