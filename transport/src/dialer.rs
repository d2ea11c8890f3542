//! The dialing side of a transport: links, which are channels to other nodes. The broker handles request timeouts and
//! reconnects.

use crate::resolver::Resolver;
use engine::io::OpCompletion;
use engine::mem::Slice;
use engine::time::Mono;
use security::tls::config::Connector;
use std::rc::Rc;
use std::{fmt, io};

/// Identifies a link. The caller chooses the id, and never reuses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub u64);

/// Another node's listener, as it is advertised.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Destination {
    /// A host name or an IP address.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Whether it is a controller's listener, not a broker's.
    pub is_controller: bool,
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Destination { host, port, .. } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// Receives a link's responses in order, without their length prefix, and then the error that ended it.
pub type Sink = Rc<dyn Fn(io::Result<Slice>)>;

/// A request to open a link.
#[derive(Clone)]
pub struct Dial {
    /// The destination.
    pub to: Destination,
    /// Set if that listener requires TLS. A dialer that cannot authenticate and encrypt must then fail the link.
    pub tls: Option<Connector>,
    /// Looks up the host without blocking the shard.
    pub resolver: Resolver,
    /// Where its responses go.
    pub sink: Sink,
}

/// The links of one shard. No method blocks.
///
/// Calling order in a turn: [`handle`](Self::handle) for each completion, [`tick`](Self::tick), any calls of `connect`,
/// `send` and `close`, and last [`submit_ops`](Self::submit_ops). A dialer that does its I/O in tasks implements only
/// those three.
pub trait Dialer {
    /// Opens a link. A failure goes to its sink.
    fn connect(&mut self, link: LinkId, dial: Dial);

    /// Queues a frame, with its length prefix, even while the link still connects. A link that has ended drops it.
    fn send(&mut self, link: LinkId, frame: Vec<u8>);

    /// Ends a link, or frees one that has failed. The caller ignores whatever still reaches its sink.
    fn close(&mut self, link: LinkId);

    /// Takes the completion of an op in [`Namespace::DIALER`](crate::Namespace::DIALER).
    fn handle(&mut self, done: OpCompletion, _now: Mono) {
        unreachable!("this dialer submits no ops, but got {done:?}");
    }

    /// Runs timers, and passes what has arrived to the sinks.
    fn tick(&mut self, _now: Mono) {}

    /// Submits the turn's ops.
    fn submit_ops(&mut self) {}

    /// When [`tick`](Self::tick) is due.
    fn next_deadline(&self) -> Option<Mono> {
        None
    }
}
