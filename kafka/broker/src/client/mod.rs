//! The client at the other end of a connection: its addresses and identity. A copy travels with each request that
//! another shard serves, and with a connection that moves.

pub mod heartbeat_hold;
pub mod loopback;

#[doc(hidden)]
pub use crate::compat::in_client::*;
pub use heartbeat_hold::HeartbeatHold;
use security::acl::{ANONYMOUS, Groups};
pub(crate) use security::internal::Principal;
use std::net::SocketAddr;
use std::sync::Arc;

/// The client of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// Its address.
    pub peer: SocketAddr,
    /// The local address that the client connected to. A wildcard listener advertises it.
    pub local: SocketAddr,
    /// The client is connected to a controller listener.
    pub(crate) is_on_controller_listener: bool,
    /// Whether the responses to its heartbeats may be delayed.
    pub(crate) heartbeat_hold: HeartbeatHold,
    /// `None` for an anonymous client. Re-authentication replaces it, and so invalidates what was cached for it.
    pub(crate) identity: Option<Arc<Principal>>,
    /// The throttle time of its current request.
    pub(crate) throttle_ms: i32,
}

impl Client {
    /// An anonymous client on a broker listener.
    pub fn new(peer: SocketAddr, local: SocketAddr) -> Client {
        Client {
            peer,
            local,
            is_on_controller_listener: false,
            heartbeat_hold: HeartbeatHold::None,
            identity: None,
            throttle_ms: 0,
        }
    }

    /// An anonymous client on a controller listener.
    pub fn at_controller(peer: SocketAddr, local: SocketAddr) -> Client {
        Client { is_on_controller_listener: true, ..Client::new(peer, local) }
    }

    /// Adds the subject of a certificate that the transport has verified. `ssl.principal.mapping.rules` turn it into a
    /// principal when the connection is opened.
    pub fn with_subject(self, subject: Option<String>) -> Client {
        Client { identity: subject.map(|principal| Arc::new(Principal::new(principal))), ..self }
    }

    /// The principal, as ACLs name it.
    pub(crate) fn principal(&self) -> &str {
        self.identity.as_ref().map_or(ANONYMOUS, |identity| &identity.name)
    }

    /// The groups in its OAuth token.
    pub(crate) fn groups(&self) -> &Groups {
        self.identity.as_ref().map_or(Groups::NONE, |identity| &identity.groups)
    }
}
