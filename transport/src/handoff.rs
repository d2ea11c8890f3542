//! Messages from a transport to its counterpart on another shard: migrating connections and forwarded datagrams. They
//! are opaque to the node, which delivers them.

use crate::{ConnId, Namespace};
use engine::io::ConnId as Socket;
use std::any::Any;
use std::net::SocketAddr;

/// A transport's private state, addressed to the same transport on another shard.
#[derive(Debug)]
pub struct OpaqueState {
    /// The transport that sent it, and receives it.
    pub namespace: Namespace,
    content: Box<dyn Any + Send + Sync>,
}

impl OpaqueState {
    /// Wraps `content`.
    pub fn new(namespace: Namespace, content: impl Any + Send + Sync) -> OpaqueState {
        OpaqueState { namespace, content: Box::new(content) }
    }

    /// The content. Panics if it is not a `T`.
    pub fn open<T: Any>(self) -> T {
        *self.content.downcast().unwrap_or_else(|_| panic!("a transport only receives state of its own type"))
    }
}

/// Datagrams that are forwarded to the shard that owns their connection. Delivery is best effort.
pub type ForwardedDatagrams = OpaqueState;

/// A connection that migrates to another shard.
#[derive(Debug)]
pub struct Migration {
    /// The destination shard.
    pub to: usize,
    /// Its id on this shard, unless it migrates straight after the accept.
    pub conn: Option<ConnId>,
    /// The socket, which the caller releases from the driver. No op is pending on it.
    pub socket: Socket,
    /// The transport's state of the connection, for the destination shard.
    pub moving: MigrationState,
}

/// The state of a migrating connection, without its socket. It has no request in flight.
#[derive(Debug)]
pub struct MigrationState {
    /// The remote address.
    pub peer: SocketAddr,
    /// The local address that the peer connected to.
    pub local: SocketAddr,
    /// Whether its handshake is complete.
    pub is_established: bool,
    /// The transport's private state.
    pub state: OpaqueState,
}

impl MigrationState {
    /// Whether the adopting transport has yet to report it as opened.
    pub fn is_handshaking(&self) -> bool {
        !self.is_established
    }
}
