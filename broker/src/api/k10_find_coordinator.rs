//! FindCoordinator, key 10, versions 0 to 6.
//!
//! Behaviour: a group's coordinator is the leader of its partition of `__consumer_offsets`; with `core.endpoints`
//! that is the core which owns the group. The first question
//! about a group has `__consumer_offsets` made; until that is there the answer is COORDINATOR_NOT_AVAILABLE, and clients ask
//! again, as with Kafka. From version 4 on several keys at once.
//!
//! KIPs: 98 (key types), 699 (batches), 932 (key type 2, version 6). Deviations: there are no transactions (key type 1), which a
//! producer has to learn here, at once and for good:
//!
//! | client | takes for final |
//! |---|---|
//! | librdkafka, versions up to 2 | TRANSACTIONAL_ID_AUTHORIZATION_FAILED and CLUSTER_AUTHORIZATION_FAILED; after any other code it asks again for ever |
//! | Java, kafka-python, franz-go | what is not retriable; Java shows our message, unless it is an authorization code |
//! | sarama | nothing; it gives up after `Producer.Transaction.Retry.Max` attempts |
//!
//! Share coordinators (key type 2) are for brokers and INVALID_REQUEST, as in Kafka without share groups; so are unknown key types.

use crate::cores::Endpoint;
use crate::metadata::OFFSETS_TOPIC;
use crate::request::{Disconnect, Request};
use crate::{Broker, Store};
use protocol::ErrorCode;
use protocol::messages::find_coordinator::{Coordinator, FindCoordinatorRequest, FindCoordinatorResponse};
use std::net::SocketAddr;
use std::sync::Arc;

/// First version with several keys.
const BATCH_SINCE: i16 = 4;
const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;
const NO_NODE: i32 = -1;
/// The last version that librdkafka speaks.
const LIBRDKAFKA_MAX: i16 = 2;
const NO_TRANSACTIONS: &str =
    "this broker has no transactions; producers without a transactional.id work, idempotent ones too";

/// Why there is no coordinator, and what is said of it.
type Refused = (ErrorCode, &'static str);

/// Names the coordinator of each key.
pub(crate) fn handle<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(FindCoordinatorRequest::decode)?;
    let outcome = find(broker, request, body.key_type);
    let response = if request.header.version >= BATCH_SINCE {
        let coordinators = body.coordinator_keys.iter().map(|key| {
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

/// Who coordinates the group, or why nobody does.
fn named<S: Store>(
    broker: &Broker<S>,
    local: SocketAddr,
    group: &str,
    outcome: Result<(), Refused>,
) -> (Endpoint, Refused) {
    let owner = outcome.and_then(|()| broker.owner_of_group(group).map_err(plain));
    let nobody = |refused| (Endpoint { id: NO_NODE, host: String::new(), port: 0 }, refused);
    match owner {
        Ok(_) if !broker.image.is_alone() => {
            let leader = broker
                .leader_of_group(group)
                .and_then(|id| broker.image.endpoint(id, broker.settings.listener_at(local)));
            leader.map_or_else(|| nobody(plain(ErrorCode::CoordinatorNotAvailable)), |at| (at, (ErrorCode::None, "")))
        }
        Ok(owner) if broker.settings.has_core_endpoints() => {
            (broker.settings.core_endpoint(local, owner.0), (ErrorCode::None, ""))
        }
        Ok(_) => (broker.settings.core_endpoint(local, 0), (ErrorCode::None, "")),
        Err(refused) => nobody(refused),
    }
}

fn plain(error: ErrorCode) -> Refused {
    (error, error.message())
}

fn find<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>, key_type: i8) -> Result<(), Refused> {
    match key_type {
        KEY_TYPE_GROUP if broker.image.topic(OFFSETS_TOPIC).is_some() => Ok(()),
        KEY_TYPE_GROUP => {
            broker.ensure_topic(OFFSETS_TOPIC);
            Err(plain(ErrorCode::CoordinatorNotAvailable))
        }
        KEY_TYPE_TRANSACTION => {
            warn_of_transactions(broker, request);
            let is_librdkafka = request.header.version <= LIBRDKAFKA_MAX;
            let code =
                if is_librdkafka { ErrorCode::TransactionalIdAuthorizationFailed } else { ErrorCode::InvalidRequest };
            Err((code, NO_TRANSACTIONS))
        }
        _ => Err(plain(ErrorCode::InvalidRequest)),
    }
}

/// Says once a client that it wants what is not there.
fn warn_of_transactions<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) {
    let client_id = request.header.client_id.clone().unwrap_or_else(|| Arc::from(""));
    if broker.connections.is_first_warning(request.client.peer.ip(), &client_id) {
        let peer = request.client.peer;
        tracing::warn!(client_id = &*client_id, %peer, "a client asks for transactions and is refused: {NO_TRANSACTIONS}");
    }
}
