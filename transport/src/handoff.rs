//! What a transport sends to itself on another shard. The node carries it without looking inside.

use crate::{ConnId, Namespace};
use engine::io::ConnId as Socket;
use std::any::Any;
use std::net::SocketAddr;

/// A transport's private state, addressed to the same transport on another shard.
#[derive(Debug)]
pub struct Parcel {
    /// The transport that sent it, and receives it.
    pub namespace: Namespace,
    content: Box<dyn Any + Send + Sync>,
}

impl Parcel {
    /// Wraps `content`.
    pub fn new(namespace: Namespace, content: impl Any + Send + Sync) -> Parcel {
        Parcel { namespace, content: Box::new(content) }
    }

    /// The content. Panics if it is not a `T`.
    pub fn open<T: Any>(self) -> T {
        *self.content.downcast().unwrap_or_else(|_| panic!("a transport only receives its own parcels"))
    }
}

/// Datagrams that reached a shard which does not have their connection. They may be lost on the way.
pub type Stray = Parcel;

/// A connection that another shard is to have.
#[derive(Debug)]
pub struct Leaving {
    /// Which shard.
    pub to: usize,
    /// Its id here, if it was opened here.
    pub conn: Option<ConnId>,
    /// To be released by the driver. Nothing is pending on it.
    pub socket: Socket,
    /// The rest.
    pub moving: Moving,
}

/// A connection between two shards, without its socket. It has no request in flight.
#[derive(Debug)]
pub struct Moving {
    /// The other side.
    pub peer: SocketAddr,
    /// Our address as the peer reached it.
    pub local: SocketAddr,
    /// Whether its handshake is complete.
    pub is_established: bool,
    /// The rest.
    pub state: Parcel,
}

impl Moving {
    /// Whether the transport that adopts it is yet to report it as opened.
    pub fn is_handshaking(&self) -> bool {
        !self.is_established
    }
}
