//! The state of one connection: its requests and responses (a [`Channel`]), and the ops in flight on its socket.

use crate::detached::Detached;
use engine::io::ConnId as Socket;
use engine::time::Mono;
use security::tls::session::ServerSession;
use std::net::SocketAddr;
use transport::ConnId;
use transport::channel::Channel;

/// A connection's lifecycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Reads requests and sends responses.
    Open,
    /// Sends the responses that are ready without reading, then shuts down.
    Flushing,
    /// Sends only a TLS alert, then shuts down.
    Alert,
    /// Has been shut down, and waits for its ops to complete.
    ShuttingDown,
    /// Waits for the socket to close.
    Closing,
}

/// The TLS state of one connection.
#[derive(Debug)]
pub(crate) struct Tls {
    pub(crate) session: ServerSession,
    /// The handshake's deadline; `None` once it is complete.
    pub(crate) handshake_deadline: Option<Mono>,
    /// Handshake bytes that wait in the transport's handshake queue.
    pub(crate) handshake_bytes: Vec<u8>,
}

/// One connection. It is only data: the transport drives it.
#[derive(Debug)]
pub(crate) struct Conn {
    pub(crate) id: ConnId,
    pub(crate) socket: Socket,
    pub(crate) peer: SocketAddr,
    pub(crate) local: SocketAddr,
    pub(crate) phase: Phase,
    pub(crate) channel: Channel,
    pub(crate) tls: Option<Box<Tls>>,
    /// The alert that [`Phase::Alert`] has yet to send.
    pub(crate) alert: Vec<u8>,
    /// Response bytes in the pending send, before encryption.
    pub(crate) sending_bytes: usize,
    pub(crate) recv_pending: bool,
    /// The pending receive is for only the first bytes of a large frame, so that the rest can be received without a
    /// copy.
    pub(crate) is_receiving_head: bool,
    pub(crate) send_pending: bool,
    pub(crate) shutdown_pending: bool,
    /// The shard to migrate to.
    pub(crate) migrates_to: Option<usize>,
    /// The pending receive has been cancelled.
    pub(crate) is_recv_cancelled: bool,
    /// It is in the transport's `dirty` list.
    pub(crate) is_dirty: bool,
    /// It is in the transport's `paused` list.
    pub(crate) is_paused: bool,
    /// It has an entry in the transport's `frame_timers` heap.
    pub(crate) has_frame_timer: bool,
    /// The connection is read even if the memory budget is exhausted, as long as it holds fewer bytes than this.
    pub(crate) reserved_bytes: usize,
    /// When it last sent or received, for the idle timeout.
    pub(crate) last_active_at: Mono,
}

impl Conn {
    pub(crate) fn new(id: ConnId, socket: Socket, detached: Detached) -> Conn {
        let Detached { peer, local, inbound, frame_timeout, tls, last_active_at } = detached;
        Conn {
            id,
            socket,
            peer,
            local,
            phase: Phase::Open,
            channel: Channel::new(inbound, frame_timeout),
            tls,
            alert: Vec::new(),
            sending_bytes: 0,
            recv_pending: false,
            is_receiving_head: false,
            send_pending: false,
            shutdown_pending: false,
            is_dirty: false,
            is_paused: false,
            has_frame_timer: false,
            reserved_bytes: 0,
            migrates_to: None,
            is_recv_cancelled: false,
            last_active_at,
        }
    }

    /// The deadline of an unfinished TLS handshake. The connection is reported as opened only after the handshake.
    pub(crate) fn handshake_deadline(&self) -> Option<Mono> {
        self.tls.as_ref()?.handshake_deadline
    }

    /// Whether all responses that are ready have been sent.
    pub(crate) fn is_flushed(&self) -> bool {
        self.channel.is_flushed() && !self.send_pending
    }

    /// Whether no op is pending on its socket.
    pub(crate) fn has_no_pending_ops(&self) -> bool {
        !self.recv_pending && !self.send_pending && !self.shutdown_pending
    }

    /// Whether it has no pending request and no unsent response.
    pub(crate) fn is_drained(&self) -> bool {
        self.channel.all_completed() && self.is_flushed()
    }
}
