//! Envelope, key 58, version 0, at a controller.
//!
//! Behaviour: a broker forwards a client's request, and gets the encoded response. NOT_CONTROLLER is an error of the
//! envelope, so that the broker retries and the client never sees it.
//!
//! KIPs: 590. Deviations: an envelope without a principal, which nodes of release 0.2 send, is authorized as its
//! sender. If the connection was opened before this controller's election, it is closed, and the broker sends the
//! envelope again. A broker accepts an envelope without a request from a node's console: see [`handle_proxy`].
//! It also accepts the messages of another broker's `relay`.
//! A [`Principal`] may carry its user's groups.

use super::Api;
use crate::client::loopback::NODE_PRINCIPAL;
use crate::connections::client::Principal;
use crate::request::{Disconnect, Header, Request};
use crate::{Broker, Chunk, Client, Origin, Storage};
use protocol::internal::relay::ENVELOPE_PREFIX;
use protocol::messages::{DescribeConfigsRequest, EnvelopeRequest, EnvelopeResponse};
use protocol::{ApiKey, ErrorCode};
use security::acl::ANONYMOUS;
use std::net::IpAddr;
use std::sync::Arc;

/// The principal of a console user whom the broker cannot verify. ANONYMOUS would not do: it is often a super user at
/// the controllers.
const UNVERIFIED: &str = "Console:unverified";

/// Serves the embedded request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(EnvelopeRequest::decode)?;
    // The envelope may have been delayed, and retried at another controller since. Applying it again would undo later
    // changes.
    let opened_in = broker.connections.by_id.get(&request.origin.conn).and_then(|conn| conn.quorum_epoch);
    if opened_in.zip(broker.controller_epoch()).is_some_and(|(then, now)| then < now) {
        return Err(Disconnect::cannot_respond(
            "this forwarding connection is older than the controller's election".to_owned(),
        ));
    }

    let Some(client) = client_of(&body, &request.client) else {
        respond(broker, request.origin, &request.header, Err(ErrorCode::PrincipalDeserializationFailure));
        return Ok(());
    };

    let inner = Request::decode(request.origin, client, S::Chunk::from_vec(body.request_data.to_vec()));
    let may_be_forwarded = |inner: &Request<S::Chunk>| {
        matches!(super::broker_api::<S>(inner.header.key), Api::Controller(_) | Api::Quorum | Api::TelemetryDisabled)
            || (inner.header.key == ApiKey::DescribeConfigs
                && inner
                    .body(DescribeConfigsRequest::decode)
                    .is_ok_and(|body| super::private_resources::is_for_controller(&body)))
    };

    match inner.ok().filter(may_be_forwarded) {
        None => respond(broker, request.origin, &request.header, Err(ErrorCode::InvalidRequest)),
        Some(_) if broker.controller_host.controller().is_none() => {
            respond(broker, request.origin, &request.header, Err(ErrorCode::NotController))
        }
        Some(inner) => {
            broker.controller_host.envelopes.insert(request.origin, request.header.clone());
            broker.serve_request(&inner);
        }
    }
    Ok(())
}

/// Permanently gives the connection the envelope's principal and address. The console uses this for a user whose
/// credentials it cannot pass on. Only a super user on the inter-broker listener may do so, who gains no permission by
/// it. A broker without an authorizer has no super users, so there the connection becomes [`UNVERIFIED`].
pub(crate) fn handle_proxy<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    if let Ok(body) = request.body(EnvelopeRequest::decode)
        && body.request_data.starts_with(&ENVELOPE_PREFIX)
    {
        return broker.serve_relay_message(request, &body.request_data);
    }

    let (settings, sender) = (&broker.settings, &request.client);
    let is_own = sender.principal() == NODE_PRINCIPAL;
    let unknown = || Disconnect::Version { key: request.header.key, version: request.header.version };
    if !is_own && settings.inter_broker_listener() != Some(settings.listener_at(sender.local)) {
        return Err(unknown());
    }

    let body = request.body(EnvelopeRequest::decode)?;
    let user = client_of(&body, sender).filter(|_| body.request_data.is_empty()).ok_or_else(unknown)?;

    let proxied = match &settings.security.authorizer {
        // The controllers may have an authorizer. The user's principal cannot be used, because any client could forge
        // it. Nor can the sender's, which has a node's permissions.
        None if !is_own => {
            Ok((sender.peer, Some(Arc::new(Principal { by_token: true, ..Principal::new(UNVERIFIED.to_owned()) }))))
        }
        Some(authorizer) if !is_own && !authorizer.super_users.contains(sender.principal()) => {
            Err(ErrorCode::ClusterAuthorizationFailed)
        }
        _ => Ok((user.peer, user.identity)),
    };

    let outcome = proxied.map(|proxied| {
        if let Some(conn) = broker.connections.by_id.get_mut(&request.origin.conn) {
            (conn.client.peer, conn.client.identity) = proxied;
        }
        &[][..]
    });

    respond(broker, request.origin, &request.header, outcome);
    Ok(())
}

/// The client whose request the envelope carries.
fn client_of(body: &EnvelopeRequest<'_>, sender: &Client) -> Option<Client> {
    let Some(principal) = &body.request_principal else { return Some(sender.clone()) };
    let identity = Principal::deserialize(principal)?;
    let address = &*body.client_host_address;
    let ip = <[u8; 4]>::try_from(address).map(IpAddr::from).or(<[u8; 16]>::try_from(address).map(IpAddr::from)).ok()?;
    Some(Client {
        peer: (ip, 0).into(),
        identity: (identity.name != ANONYMOUS || !identity.groups.is_empty()).then(|| Arc::new(identity)),
        ..sender.clone()
    })
}

/// Responds with the header and body of the inner response, or with an error.
pub(crate) fn respond<S: Storage>(
    broker: &mut Broker<S>,
    origin: Origin,
    header: &Header,
    inner: Result<&[u8], ErrorCode>,
) {
    let response = EnvelopeResponse {
        response_data: inner.ok().map(Into::into),
        error_code: inner.err().unwrap_or(ErrorCode::None).code(),
    };
    broker.respond(origin, header, |writer, version| response.encode(writer, version));
}
