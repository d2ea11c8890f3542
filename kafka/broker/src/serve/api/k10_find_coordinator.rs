//! FindCoordinator, key 10, versions 0 to 6.
//!
//! Behaviour: the coordinator of a group, or of a transactional id, is the leader of its partition of
//! `__consumer_offsets` or `__transaction_state`; with `core.endpoints` that is the core which owns it. The first
//! request triggers the topic's creation, and clients retry COORDINATOR_NOT_AVAILABLE until it exists, as with Kafka.
//! From version 4 on a request has several keys.
//!
//! KIPs: 98 (key types), 699 (batches), 932 (key type 2, version 6). Deviations: none known.
//!
//! Share coordinators (key type 2) lead `__share_group_state`, and only brokers may look for them. Unknown key types
//! are INVALID_REQUEST.

use crate::cores::Endpoint;
use crate::metadata::CoordinatorType;
use crate::request::{Disconnect, Request};
use crate::share_state::ShareKey;
use crate::{Broker, Storage};
use protocol::messages::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use protocol::{ErrorCode, Str};

/// First version with several keys.
const BATCH_SINCE: i16 = 4;
const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;
const KEY_TYPE_SHARE: i8 = 2;
const SHARE_SINCE: i16 = 6;
const NO_NODE: i32 = -1;

/// Finds the coordinator of each key.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(FindCoordinatorRequest::decode)?;
    // As in Kafka, a success has the error's name as its message, except in a batched response.
    let success = if request.header.version >= BATCH_SINCE { "" } else { ErrorCode::None.name() };
    let mut coordinator = |key: &Str<'_>| match find(broker, request, body.key_type, key) {
        Ok(Endpoint { id, host, port }) => Coordinator {
            key: key.to_string().into(),
            node_id: id,
            host: host.into(),
            port: i32::from(port),
            error_code: ErrorCode::None.code(),
            error_message: Some(success.into()),
        },
        Err(error) => Coordinator {
            key: key.to_string().into(),
            node_id: NO_NODE,
            host: "".into(),
            port: NO_NODE,
            error_code: error.code(),
            error_message: Some(error.message().into()),
        },
    };

    let response = if request.header.version >= BATCH_SINCE {
        let coordinators = body.coordinator_keys.iter().map(coordinator).collect();
        FindCoordinatorResponse { coordinators, ..FindCoordinatorResponse::default() }
    } else {
        let Coordinator { node_id, host, port, error_code, error_message, .. } = coordinator(&body.key);
        FindCoordinatorResponse { error_code, error_message, node_id, host, port, ..FindCoordinatorResponse::default() }
    };

    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

/// The endpoint of the key's coordinator.
fn find<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    key_type: i8,
    key: &str,
) -> Result<Endpoint, ErrorCode> {
    // Authorize first, so that an unauthorized client cannot trigger the topic's creation.
    let access = broker.access(request);
    let kind = match key_type {
        KEY_TYPE_GROUP => access.group(key).and(Ok(CoordinatorType::Groups))?,
        KEY_TYPE_TRANSACTION => access.transactional_id(key).and(Ok(CoordinatorType::Transactions))?,
        KEY_TYPE_SHARE if request.header.version >= SHARE_SINCE => {
            access.as_inter_broker().cluster()?;
            ShareKey::parse(key).ok_or(ErrorCode::InvalidRequest)?;
            CoordinatorType::ShareState
        }
        _ => return Err(ErrorCode::InvalidRequest),
    };

    if broker.image.topic(kind.topic()).is_none() {
        broker.ensure_topic(kind.topic());
        return Err(ErrorCode::CoordinatorNotAvailable);
    }

    let shard = kind.shard(&broker.image, key, broker.shard_count).ok_or(ErrorCode::NotCoordinator)?;
    let leader = kind.partition_for(&broker.image, key).map_or(NO_NODE, |state_partition| state_partition.leader);
    let core = if broker.settings.has_core_endpoints() { usize::from(shard.0) } else { 0 };
    let endpoints = broker.image.client_endpoints(leader, request.client.local);
    endpoints.into_iter().nth(core).ok_or(ErrorCode::CoordinatorNotAvailable)
}
