//! FindCoordinator, key 10, versions 0 to 6.
//!
//! Behaviour: the coordinator of a group, or of a transactional id, is the leader of its partition of `__consumer_offsets` or
//! `__transaction_state`; with `core.endpoints` that is the core which owns it. The first question has the topic made; until that is
//! there the answer is COORDINATOR_NOT_AVAILABLE, and clients ask again, as with Kafka. From version 4 on several keys at once.
//!
//! KIPs: 98 (key types), 699 (batches), 932 (key type 2, version 6).
//!
//! Share coordinators (key type 2) lead `__share_group_state`, and only brokers may look for them. Unknown key types are INVALID_REQUEST.

use crate::cores::Endpoint;
use crate::metadata::Coordinated;
use crate::request::{Disconnect, Request};
use crate::share_state::ShareKey;
use crate::{Broker, Store};
use protocol::ErrorCode;
use protocol::messages::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use std::net::SocketAddr;

/// First version with several keys.
const BATCH_SINCE: i16 = 4;
const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;
const KEY_TYPE_SHARE: i8 = 2;
const SHARE_SINCE: i16 = 6;
const NO_NODE: i32 = -1;

/// Why there is no coordinator, and what is said of it.
type Refused = (ErrorCode, &'static str);

/// Names the coordinator of each key.
pub(crate) fn handle<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(FindCoordinatorRequest::decode)?;
    let denial = |broker: &Broker<S>, key: &str| match body.key_type {
        KEY_TYPE_GROUP => broker.access(request).group(key).map_err(plain),
        KEY_TYPE_TRANSACTION => broker.access(request).transactional_id(key).map_err(plain),
        KEY_TYPE_SHARE if request.header.version < SHARE_SINCE => Err(plain(ErrorCode::InvalidRequest)),
        KEY_TYPE_SHARE => {
            broker.access(request).as_node().cluster().map_err(plain)?;
            ShareKey::parse(key).map(drop).ok_or(plain(ErrorCode::InvalidRequest))
        }
        _ => Ok(()),
    };
    // Who has no right has no topic made either.
    let outcome = |broker: &mut Broker<S>, key: &str| denial(broker, key).and_then(|()| find(broker, body.key_type));
    let response = if request.header.version >= BATCH_SINCE {
        let coordinators = body.coordinator_keys.iter().map(|key| {
            let outcome = outcome(broker, key);
            let (Endpoint { id, host, port }, (error, message)) = named(broker, request.client.local, key, outcome);
            Coordinator {
                key: key.clone(),
                node_id: id,
                host: host.into(),
                port: if error == ErrorCode::None { i32::from(port) } else { NO_NODE },
                error_code: error.code(),
                error_message: Some(message.into()),
            }
        });
        FindCoordinatorResponse { coordinators: coordinators.collect(), ..FindCoordinatorResponse::default() }
    } else {
        let outcome = outcome(broker, &body.key);
        let (Endpoint { id, host, port }, (error, message)) = named(broker, request.client.local, &body.key, outcome);
        FindCoordinatorResponse {
            error_code: error.code(),
            error_message: Some(message.into()),
            node_id: id,
            host: host.into(),
            port: if error == ErrorCode::None { i32::from(port) } else { NO_NODE },
            ..FindCoordinatorResponse::default()
        }
    };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

/// Who coordinates the name, or why nobody does.
fn named<S: Store>(
    broker: &Broker<S>,
    local: SocketAddr,
    name: &str,
    outcome: Result<Coordinated, Refused>,
) -> (Endpoint, Refused) {
    let owner = outcome
        .and_then(|kind| Ok((kind, broker.shard_coordinating(kind, name).ok_or(plain(ErrorCode::NotCoordinator))?)));
    let nobody = |refused| (Endpoint { id: NO_NODE, host: String::new(), port: 0 }, refused);
    match owner {
        Ok((kind, shard)) => {
            let leader = kind.home(&broker.image, name).map_or(NO_NODE, |home| home.leader);
            let core = if broker.settings.has_core_endpoints() { usize::from(shard.0) } else { 0 };
            let at = broker.image.client_endpoints(leader, local).into_iter().nth(core);
            at.map_or_else(|| nobody(plain(ErrorCode::CoordinatorNotAvailable)), |at| (at, (ErrorCode::None, "")))
        }
        Err(refused) => nobody(refused),
    }
}

fn plain(error: ErrorCode) -> Refused {
    (error, error.message())
}

fn find<S: Store>(broker: &mut Broker<S>, key_type: i8) -> Result<Coordinated, Refused> {
    let kind = match key_type {
        KEY_TYPE_GROUP => Coordinated::Groups,
        KEY_TYPE_TRANSACTION => Coordinated::Transactions,
        KEY_TYPE_SHARE => Coordinated::ShareState,
        _ => return Err(plain(ErrorCode::InvalidRequest)),
    };
    if broker.image.topic(kind.topic()).is_none() {
        broker.ensure_topic(kind.topic());
        return Err(plain(ErrorCode::CoordinatorNotAvailable));
    }
    Ok(kind)
}
