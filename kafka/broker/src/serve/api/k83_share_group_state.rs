//! The share coordinator's APIs, which only brokers send: InitializeShareGroupState (key 83, version 0), ReadShareGroupState (84, 0),
//! WriteShareGroupState (85, 0 and 1), DeleteShareGroupState (86, 0) and ReadShareGroupStateSummary (87, 0 and 1).
//!
//! Behaviour: each partition succeeds or fails on its own, and the response waits for the commit. Reading or writing an uninitialized
//! share partition is INVALID_REQUEST; an old epoch is FENCED_LEADER_EPOCH or FENCED_STATE_EPOCH.
//!
//! KIPs: 932, 1226 (delivery complete count). Deviations from 4.3: a write never lowers the start offset. An empty group id or a malformed
//! state batch is INVALID_REQUEST.

use crate::io::Origin;
use crate::request::{Disconnect, Header, Request};
use crate::share_state::{Caller, Operation, ShareKey, StateResult, wire};
use crate::{Broker, Chunk, PartitionKey, Store};
use protocol::ErrorCode;
use protocol::limits::CLASSIC_STRING_BYTES_MAX;

/// A request that waits for its coordinators.
#[derive(Debug)]
pub(crate) struct StateRequest {
    origin: Origin,
    header: Header,
    results: Vec<(PartitionKey, StateResult)>,
    open: usize,
}

impl StateRequest {
    fn failed(request: &Request<impl Chunk>, operations: &[(ShareKey, Operation)], error: ErrorCode) -> Self {
        let results = operations.iter().map(|(key, _)| (key.partition, Err(error))).collect();
        StateRequest { origin: request.origin, header: request.header.clone(), results, open: operations.len() }
    }

    fn respond<S: Store>(&self, broker: &mut Broker<S>) {
        let api = self.header.key;
        broker.respond(self.origin, &self.header, |writer, version| {
            wire::encode_response(api, &self.results, writer, version)
        });
    }
}

fn decode(request: &Request<impl Chunk>) -> Result<Vec<(ShareKey, Operation)>, Disconnect> {
    request.body(|reader, version| wire::decode_request(request.header.key, reader, version))
}

pub(crate) fn handle<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let operations = decode(request)?;
    let pending = StateRequest::failed(request, &operations, ErrorCode::InvalidRequest);
    // Routing hashes the group id once per partition, so its length is checked first.
    if operations.first().is_none_or(|(key, _)| key.group.len() > CLASSIC_STRING_BYTES_MAX) {
        pending.respond(broker);
        return Ok(());
    }

    let id = broker.gathers.next_id();
    broker.state_requests.insert(id, pending);
    for (slot, (key, operation)) in operations.into_iter().enumerate() {
        broker.persister.submit(broker.now, Caller::Peer(id, slot), key, operation);
    }
    Ok(())
}

/// Takes the result of one partition, and responds after the last.
pub(crate) fn resolve<S: Store>(broker: &mut Broker<S>, id: u64, slot: usize, result: StateResult) {
    let Some(pending) = broker.state_requests.get_mut(&id) else { unreachable!("a request outlives its operations") };
    pending.results[slot].1 = result;
    pending.open -= 1;
    if pending.open == 0
        && let Some(complete) = broker.state_requests.remove(&id)
    {
        complete.respond(broker);
    }
}

/// Responds with `error` for every partition.
pub(super) fn refuse<S: Store>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    error: ErrorCode,
) -> Result<(), Disconnect> {
    StateRequest::failed(request, &decode(request)?, error).respond(broker);
    Ok(())
}
