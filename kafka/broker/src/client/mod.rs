//! Who asks: what is known of the client at the other end of a connection. It travels whole with a request that another shard
//! serves, and with a connection that moves.

pub mod heartbeat_wait;
pub mod loopback;

#[doc(hidden)]
pub use crate::compat::in_client::*;
pub use heartbeat_wait::HeartbeatWait;
use security::acl::ANONYMOUS;
use std::net::SocketAddr;
use std::sync::Arc;

/// Who a client has proven to be.
#[derive(Debug, PartialEq, Eq)]
pub struct Identity {
    /// As `User:name`.
    pub principal: String,
    /// It has shown a delegation token, and so gets no other.
    pub by_token: bool,
}

/// A client, as its connection knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    /// Its address.
    pub peer: SocketAddr,
    /// Our address as the client reached it: what a wildcard listener advertises.
    pub local: SocketAddr,
    /// It came to the controller's listener.
    pub(crate) is_at_controller: bool,
    /// What it does while a heartbeat is not answered.
    pub(crate) heartbeat_wait: HeartbeatWait,
    /// `None` for an anonymous one.
    pub(crate) identity: Option<Arc<Identity>>,
    /// What the answer to its present request says of quotas.
    pub(crate) throttle_ms: i32,
}

impl Client {
    /// A client that has said nothing yet.
    pub fn new(peer: SocketAddr, local: SocketAddr) -> Client {
        Client {
            peer,
            local,
            is_at_controller: false,
            heartbeat_wait: HeartbeatWait::None,
            identity: None,
            throttle_ms: 0,
        }
    }

    /// The same at the controller's listener.
    pub fn at_controller(peer: SocketAddr, local: SocketAddr) -> Client {
        Client { is_at_controller: true, ..Client::new(peer, local) }
    }

    /// The same with a certificate of this subject, which its transport has verified. The listener's rules make a principal of that
    /// when the connection is opened.
    pub fn with_subject(self, subject: Option<String>) -> Client {
        Client { identity: subject.map(|principal| Arc::new(Identity { principal, by_token: false })), ..self }
    }

    /// As rules name it.
    pub(crate) fn principal(&self) -> &str {
        self.identity.as_ref().map_or(ANONYMOUS, |identity| &identity.principal)
    }
}
