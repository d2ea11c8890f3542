//! DescribeTransactions, key 65, version 0.
//!
//! Behaviour: returns the durable state of each transactional id, or TRANSACTIONAL_ID_NOT_FOUND. For a prepared
//! transaction, it lists the partitions that still lack their marker.
//!
//! KIPs: 664. Deviations: an id that is named twice is described once.

use crate::group::offsets::by_topic;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use crate::txn::operation::{TxnOperation, TxnOutcome, TxnResult};
use crate::{Broker, Storage};
use protocol::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};
use std::borrow::Cow;
use std::collections::HashSet;
use std::sync::Arc;

/// Queries the transaction coordinators.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    broker.submit_txn_operations(request, ids(request)?.iter().map(|id| TxnOperation::Describe(Arc::from(&**id))));
    Ok(())
}

/// The ids of a request, without duplicates: a description may be thousands of times larger than its id.
fn ids<C: Chunk>(request: &Request<C>) -> Result<Vec<Cow<'_, str>>, Disconnect> {
    let (mut ids, mut seen) = (request.body(DescribeTransactionsRequest::decode)?.transactional_ids, HashSet::new());
    ids.retain(|id| seen.insert(id.clone()));
    Ok(ids)
}

/// Responds once every coordinator has returned its result.
pub(crate) fn respond<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    results: &[TxnResult],
) -> Result<(), Disconnect> {
    let access = broker.access(request).unaudited();
    let topic = |(topic, partitions): (Arc<str>, _)| TopicData { topic: topic.to_string().into(), partitions };
    let states = ids(request)?.into_iter().zip(results).map(|(transactional_id, result)| match result {
        Ok(TxnOutcome::Transactions(found)) => {
            let (_, it) = &found[0];
            TransactionState {
                error_code: 0,
                transactional_id,
                transaction_state: it.state.name().into(),
                transaction_timeout_ms: it.timeout_ms,
                transaction_start_time_ms: it.started_ms,
                producer_id: it.producer_id,
                producer_epoch: it.epoch,
                topics: by_topic(&it.partitions)
                    .into_iter()
                    .filter(|(name, _)| access.topic_name(name).is_ok())
                    .map(topic)
                    .collect(),
            }
        }
        Ok(_) => unreachable!("DescribeTransactions returns transactions"),
        Err(code) => TransactionState { error_code: code.code(), transactional_id, ..TransactionState::default() },
    });

    let response = DescribeTransactionsResponse { transaction_states: states.collect(), ..Default::default() };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}
