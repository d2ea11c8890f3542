//! The events that a transport reports, and the reasons for closing a connection.

use crate::sniff::Sniffed;
use engine::mem::{Buf, Slice};
use std::io;
use std::net::SocketAddr;

/// Identifies a channel: a TCP connection or a QUIC stream. Never reused within a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConnId(pub u64);

/// An event on a listener or a channel.
#[derive(Debug)]
pub enum Event {
    /// A connection was accepted and has completed its handshake.
    Opened {
        /// The new channel.
        conn: ConnId,
        /// The remote address.
        peer: SocketAddr,
        /// The local address that the peer connected to.
        local: SocketAddr,
        /// The subject of the peer's verified TLS certificate.
        subject: Option<String>,
    },
    /// A complete request frame. It must be completed exactly once: see
    /// [`ServerTransport::complete_request`](crate::server::ServerTransport::complete_request).
    Frame {
        /// The channel that it arrived on.
        conn: ConnId,
        /// Its sequence number on the channel: from 0, without gaps.
        seq: u64,
        /// Its bytes, without the length prefix.
        frame: Slice,
    },
    /// A zero-copy receive: as `Frame`, but the frame was read directly into the caller's buffer. See
    /// [`ServerTransport::receive_into`](crate::server::ServerTransport::receive_into).
    Placed {
        /// The channel that it arrived on.
        conn: ConnId,
        /// Its sequence number on the channel: from 0, without gaps.
        seq: u64,
        /// The start of the frame, without the length prefix.
        head: Slice,
        /// The remainder of the frame, in the caller's buffer.
        rest: Buf,
    },
    /// A connection has closed. Further responses to it are dropped.
    Closed {
        /// The closed channel.
        conn: ConnId,
        /// The remote address.
        peer: SocketAddr,
        /// Why it closed.
        reason: CloseReason,
    },
    /// A connection was rejected before it was reported as opened.
    Refused {
        /// The remote address.
        peer: SocketAddr,
        /// Why it was rejected.
        reason: CloseReason,
    },
    /// An accept failed. It is retried after a short delay.
    AcceptFailed(io::Error),
}

/// Why a connection was closed or rejected.
#[derive(Debug, thiserror::Error)]
pub enum CloseReason {
    /// The peer closed it between two frames.
    #[error("the peer closed the connection")]
    PeerClosed,
    /// The peer closed it in the middle of a frame.
    #[error("the peer closed the connection after {arrived} bytes of a frame of {len} bytes")]
    PeerClosedInFrame {
        /// Bytes of the frame that had arrived.
        arrived: usize,
        /// The frame's declared length.
        len: usize,
    },
    /// The length prefix is out of range.
    #[error("frame length {len} is not in 1..={max}: {guess}")]
    FrameLength {
        /// The four bytes as a length.
        len: i32,
        /// The largest allowed length, in bytes.
        max: usize,
        /// The protocol that those bytes suggest.
        guess: Sniffed,
    },
    /// The idle timeout expired.
    #[error("idle for {ms} ms")]
    Idle {
        /// The limit, in milliseconds.
        ms: u64,
    },
    /// A partial frame arrived too slowly.
    #[error(
        "{arrived} bytes of a frame of {len} bytes arrived in {ms} ms, slower than any client waits for its response"
    )]
    Slow {
        /// Bytes of the frame that are known to have arrived.
        arrived: usize,
        /// The frame's declared length.
        len: usize,
        /// The time since its first byte, in milliseconds.
        ms: u64,
    },
    /// The transport's user closed it, with this message.
    #[error("{0}")]
    Requested(String),
    /// The TLS handshake failed, or a record was invalid.
    #[error("{0}")]
    Tls(String),
    /// The socket failed.
    #[error("the connection failed: {0}")]
    Io(io::Error),
    /// The total or per-listener connection limit is reached.
    #[error("{max} connections are open already (max.connections)")]
    TooMany {
        /// The limit.
        max: usize,
    },
    /// The connection limit of the peer's IP address is reached.
    #[error("{max} connections from this address are open already (max.connections.per.ip)")]
    TooManyFromIp {
        /// The limit.
        max: usize,
    },
    /// The server is stopping.
    #[error("the server is stopping")]
    Stopping,
}
