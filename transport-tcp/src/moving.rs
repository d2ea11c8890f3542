//! A connection on its way from the transport of one shard to that of another. It leaves when no request of it is under
//! way and all answers were taken by the socket; what has arrived of the next request travels with it.
//!
//! ```text
//!  move_to ─► stop reading ─► cancel the receive ─► answers sent ─► Leaving ══ mail ══► adopt ─► read on
//! ```

use crate::conn::{Conn, Tls};
use crate::limits::HANDSHAKE_MS;
use engine::io::ConnId as Socket;
use engine::time::Mono;
use security::tls::config::Acceptor;
use std::net::SocketAddr;
use transport::Limits;
use transport::inbound::Inbound;
use transport::pace::Pace;
use transport::wire::Wire;

/// Everything that is known of a connection without requests, but its socket.
#[derive(Debug)]
pub struct Moving {
    /// The other side.
    pub peer: SocketAddr,
    /// Our address as the peer reached it.
    pub local: SocketAddr,
    pub(crate) inbound: Inbound,
    pub(crate) pace: Pace,
    pub(crate) tls: Option<Box<Tls>>,
    pub(crate) moved_at: Mono,
}

/// A connection that another shard is to have.
#[derive(Debug)]
pub struct Leaving {
    /// Which shard.
    pub to: usize,
    /// Its id here, if it was opened here.
    pub conn: Option<transport::ConnId>,
    /// To be released by the driver. Nothing is pending on it.
    pub socket: Socket,
    /// The rest.
    pub moving: Moving,
}

impl Moving {
    /// A connection that was accepted just now.
    pub(crate) fn fresh(
        peer: SocketAddr,
        local: SocketAddr,
        tls: Option<&Acceptor>,
        limits: &Limits,
        now: Mono,
    ) -> Moving {
        let handshake_until = Some(now.plus_millis(HANDSHAKE_MS));
        let tls = tls.map(|tls| Box::new(Tls { session: tls.begin(), handshake_until, unread: Vec::new() }));
        Moving { peer, local, inbound: Inbound::new(limits.frame_bytes_max), pace: Pace::default(), tls, moved_at: now }
    }

    /// Whether the transport that adopts it is yet to report it as opened.
    pub fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.handshake_until.is_some())
    }

    /// What is left of a connection that is quiet.
    pub(crate) fn of(conn: Conn) -> Moving {
        let Conn { peer, local, wire: Wire { inbound, pace, .. }, tls, moved_at, .. } = conn;
        Moving { peer, local, inbound, pace, tls, moved_at }
    }
}
