//! The share coordinator's APIs, which only brokers send: InitializeShareGroupState (key 83, version 0),
//! ReadShareGroupState (84, 0), WriteShareGroupState (85, 0 and 1), DeleteShareGroupState (86, 0) and
//! ReadShareGroupStateSummary (87, 0 and 1).
//!
//! Behaviour: each partition succeeds or fails on its own, and the response waits for the commit. Reading or writing an
//! uninitialized share partition is INVALID_REQUEST; an old epoch is FENCED_LEADER_EPOCH or FENCED_STATE_EPOCH.
//!
//! KIPs: 932, 1226 (delivery complete count). Deviations from 4.3: a write never lowers the start offset. An empty
//! group id or a malformed state batch is INVALID_REQUEST.

use crate::io::Origin;
use crate::partition::request::ReplyTo;
use crate::request::{Disconnect, Header, Request};
use crate::share_state::{Caller, Operation, ShareKey, StateResult, wire};
use crate::{Broker, Chunk, PartitionKey, Storage};
use protocol::ErrorCode;
use protocol::limits::CLASSIC_STRING_BYTES_MAX;

fn decode(request: &Request<impl Chunk>) -> Result<Vec<(ShareKey, Operation)>, Disconnect> {
    request.body(|reader, version| wire::decode_request(request.header.key, reader, version))
}

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let operations = decode(request)?;
    // Routing hashes the group id once per partition, so its length is checked first.
    if operations.first().is_none_or(|(key, _)| key.group.len() > CLASSIC_STRING_BYTES_MAX) {
        return refuse(broker, request, ErrorCode::InvalidRequest);
    }

    let id = broker.pending_requests.next_id();
    broker.share_state_requests.open(id, (request.origin, request.header.clone()), operations.len());
    for (slot, (key, operation)) in operations.into_iter().enumerate() {
        broker.persister.submit(broker.now, Caller::Peer(id, slot), key, operation);
    }
    Ok(())
}

/// Stores one partition's result, and responds after the last.
pub(crate) fn resolve<S: Storage>(broker: &mut Broker<S>, id: u64, slot: usize, result: (PartitionKey, StateResult)) {
    assert!(broker.share_state_requests.contains(id), "a request outlives its operations");
    let reply_to = ReplyTo { shard: broker.shard, request_id: id, slot: slot as u32 };
    if let Some(((origin, header), results)) = broker.share_state_requests.fill(reply_to, result) {
        respond(broker, origin, &header, &results);
    }
}

/// Responds with `error` for every partition.
pub(super) fn refuse<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    error: ErrorCode,
) -> Result<(), Disconnect> {
    let results = Vec::from_iter(decode(request)?.into_iter().map(|(key, _)| (key.partition, Err(error))));
    respond(broker, request.origin, &request.header, &results);
    Ok(())
}

fn respond<S: Storage>(
    broker: &mut Broker<S>,
    origin: Origin,
    header: &Header,
    results: &[(PartitionKey, StateResult)],
) {
    broker.respond(origin, header, |writer, version| wire::encode_response(header.key, results, writer, version));
}
