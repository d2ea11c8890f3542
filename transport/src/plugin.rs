//! How a transport joins a node: it binds its sockets on the main thread, and opens on each shard's thread.

use crate::{Admission, Dialer, Limits, TransportSet};
use engine::shard::Io;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

/// A transport that is added to a node's built-in ones.
pub trait Plugin {
    /// Binds sockets for any of `listeners`, and returns one binding per shard. An error fails the start before a log
    /// is opened.
    fn bind(&self, listeners: &[Listener], shard_count: usize) -> io::Result<Vec<Box<dyn Binding>>>;
}

/// One shard's sockets of one transport.
pub trait Binding: Send {
    /// Adds a transport to `transports` if there are sockets for the context's role. Called at most once per role.
    fn listen(&mut self, context: &ListenContext, transports: &mut TransportSet) -> io::Result<()>;

    /// The dialer, if links are to use this transport. At most one binding can replace TCP's.
    fn dialer(&mut self, _io: &Io) -> io::Result<Option<Box<dyn Dialer>>> {
        Ok(None)
    }
}

/// The role of a listener. Each role has its own transports, so that clients cannot exhaust the controller's limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Serves clients and followers. It opens on every shard, once the metadata is loaded.
    Broker,
    /// Serves the quorum and the brokers. It opens on shard 0 of a controller, at startup.
    Controller,
}

/// One of the node's `listeners`; with `core.endpoints`, one of its ports.
#[derive(Clone, Debug)]
pub struct Listener {
    /// Its name.
    pub name: String,
    /// Its role.
    pub role: Role,
    /// Its address. Report it as `local` in [`Event::Opened`](crate::Event::Opened), because the broker uses it to find
    /// the listener's SASL settings.
    pub address: SocketAddr,
    /// Whether it is `SSL` or `SASL_SSL`, or served only over QUIC. A transport without TLS must not serve it.
    pub requires_tls: bool,
}

/// What a shard gives a transport that it opens.
pub struct ListenContext {
    /// The shard's driver, which adopts the sockets.
    pub io: Io,
    /// Which listeners to open.
    pub role: Role,
    /// The bounds to enforce.
    pub limits: Limits,
    /// The connection limits, which all transports of the role share.
    pub admission: Arc<Admission>,
}
