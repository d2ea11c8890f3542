//! Who asks: what is known of the client at the other end of a connection. It travels whole with a request that another shard
//! serves, and with a connection that moves.

use super::heartbeat_wait::HeartbeatWait;
use std::net::SocketAddr;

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
}

impl Client {
    /// A client that has said nothing yet.
    pub fn new(peer: SocketAddr, local: SocketAddr) -> Client {
        Client { peer, local, is_at_controller: false, heartbeat_wait: HeartbeatWait::None }
    }

    /// The same at the controller's listener.
    pub fn at_controller(peer: SocketAddr, local: SocketAddr) -> Client {
        Client { is_at_controller: true, ..Client::new(peer, local) }
    }
}
