//! ListTransactions, key 66, versions 0 to 2.
//!
//! Behaviour: lists the transactional ids that this broker coordinates, filtered by state, producer id, transaction
//! duration and a pattern for the whole id. Unknown states are reported as such, and match nothing. The request fails
//! while any coordinator partition is loading.
//!
//! KIPs: 664, 994 (duration, version 1), 1152 (pattern, version 2). Deviations: none known.

use crate::pattern::Pattern;
use crate::request::{Disconnect, Request};
use crate::txn::operation::{Filter, TxnOperation, TxnOutcome, TxnResult};
use crate::txn::state::State;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::list_transactions::{ListTransactionsRequest, ListTransactionsResponse, TransactionState};
use protocol::re2::Alphabet;
use std::sync::Arc;

/// Queries the transaction coordinator of every shard.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(ListTransactionsRequest::decode)?;
    let text = body.transactional_id_pattern.as_deref().filter(|text| !text.is_empty());
    let Ok(pattern) = text.map(|text| Pattern::over(Alphabet::Unicode, text)).transpose() else {
        return respond(broker, request, &[Err(ErrorCode::InvalidRegularExpression)]);
    };

    let is_wanted = |state: &State| body.state_filters.contains(&state.name().into());
    let filter = Filter {
        states: (!body.state_filters.is_empty()).then(|| State::ALL.into_iter().filter(is_wanted).collect()),
        duration_ms: Some(body.duration_filter).filter(|ms| *ms >= 0),
        producer_ids: body.producer_id_filters,
        pattern,
        metadata_offset: 0,
    };

    broker.submit_txn_operations(request, [TxnOperation::List(Arc::new(filter))]);
    Ok(())
}

/// Responds once every shard has returned its result.
pub(crate) fn respond<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    results: &[TxnResult],
) -> Result<(), Disconnect> {
    let mut unknown_state_filters = request.body(ListTransactionsRequest::decode)?.state_filters;
    let names = State::ALL.map(State::name);
    unknown_state_filters.retain(|name| names.iter().all(|known| known != name));
    let mut response = ListTransactionsResponse { unknown_state_filters, ..Default::default() };
    for result in results {
        match result {
            Ok(TxnOutcome::Transactions(all)) => {
                response.transaction_states.extend(all.iter().map(|(id, it)| TransactionState {
                    transactional_id: (&**id).into(),
                    producer_id: it.producer_id,
                    transaction_state: it.state.name().into(),
                }))
            }
            Ok(_) => unreachable!("ListTransactions returns transactions"),
            Err(code) => {
                response = ListTransactionsResponse { error_code: code.code(), ..Default::default() };
                break;
            }
        }
    }

    response
        .transaction_states
        .retain(|it| broker.access(request).unaudited().transactional_id(&it.transactional_id).is_ok());
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}
