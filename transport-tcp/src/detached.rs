//! The state of a connection that migrates between shards. It leaves once all its responses are sent, and takes any
//! partial frame along.
//!
//! ```text
//!  move_to ─► stop reading ─► cancel the receive ─► send responses ─► Migration ══ mailbox ══► adopt ─► resume reading
//! ```

use crate::NAMESPACE;
use crate::conn::{Conn, Tls};
use crate::limits::HANDSHAKE_MS;
use engine::time::Mono;
use security::tls::config::Acceptor;
use std::net::SocketAddr;
use transport::channel::Channel;
use transport::frame_timeout::FrameTimeout;
use transport::inbound::Inbound;
use transport::{Limits, MigrationState, OpaqueState};

/// A connection without its socket, and without requests in flight.
#[derive(Debug)]
pub(crate) struct Detached {
    pub(crate) peer: SocketAddr,
    pub(crate) local: SocketAddr,
    pub(crate) inbound: Inbound,
    pub(crate) frame_timeout: FrameTimeout,
    pub(crate) tls: Option<Box<Tls>>,
    pub(crate) last_active_at: Mono,
}

impl Detached {
    /// The state of a newly accepted connection.
    pub(crate) fn accepted(
        peer: SocketAddr,
        local: SocketAddr,
        tls: Option<&Acceptor>,
        limits: &Limits,
        now: Mono,
    ) -> Detached {
        let handshake_deadline = Some(now.plus_millis(HANDSHAKE_MS));
        let tls =
            tls.map(|tls| Box::new(Tls { session: tls.begin(), handshake_deadline, handshake_bytes: Vec::new() }));
        Detached {
            peer,
            local,
            inbound: Inbound::new(limits.frame_bytes_max),
            frame_timeout: FrameTimeout::default(),
            tls,
            last_active_at: now,
        }
    }

    /// Whether the adopting transport has yet to report it as opened.
    pub(crate) fn is_handshaking(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.handshake_deadline.is_some())
    }

    pub(crate) fn into_migration_state(self) -> MigrationState {
        let (peer, local, is_established) = (self.peer, self.local, !self.is_handshaking());
        MigrationState { peer, local, is_established, state: OpaqueState::new(NAMESPACE, self) }
    }

    /// The state of a connection that has no pending request and no unsent response.
    pub(crate) fn of(conn: Conn) -> Detached {
        debug_assert!(conn.is_drained(), "only a drained connection migrates");
        let Conn { peer, local, channel: Channel { inbound, pace: frame_timeout, .. }, tls, last_active_at, .. } = conn;
        Detached { peer, local, inbound, frame_timeout, tls, last_active_at }
    }
}
