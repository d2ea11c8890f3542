//! A client's end of its connection, over either transport.

use crate::net::gateways::Stream;
use engine::io::ConnId;
use engine::io::sim::SimPeer;
use engine::time::Mono;

/// Its methods are those of [`SimPeer`].
pub(crate) enum Peer {
    Tcp(SimPeer),
    Quic(Stream),
}

impl Peer {
    pub(crate) fn id(&self) -> ConnId {
        match self {
            Peer::Tcp(peer) => peer.id(),
            Peer::Quic(stream) => stream.id(),
        }
    }

    /// Whether no more bytes can arrive.
    pub(crate) fn is_closed(&self) -> bool {
        match self {
            Peer::Tcp(peer) => peer.is_closed(),
            Peer::Quic(stream) => stream.is_closed(),
        }
    }

    pub(crate) fn write(&self, bytes: &[u8]) {
        match self {
            Peer::Tcp(peer) => peer.write(bytes),
            Peer::Quic(stream) => stream.write(bytes),
        }
    }

    pub(crate) fn read(&self) -> Vec<u8> {
        match self {
            Peer::Tcp(peer) => peer.read(usize::MAX),
            Peer::Quic(stream) => stream.read(),
        }
    }

    pub(crate) fn close(&self) {
        match self {
            Peer::Tcp(peer) => peer.close(),
            Peer::Quic(stream) => stream.close(),
        }
    }

    pub(crate) fn reset(&self) {
        match self {
            Peer::Tcp(peer) => peer.reset(),
            Peer::Quic(stream) => stream.reset(),
        }
    }

    pub(crate) fn hold(&self, to_node: Mono, to_peer: Mono) {
        match self {
            Peer::Tcp(peer) => peer.hold(to_node, to_peer),
            Peer::Quic(stream) => stream.hold(to_node, to_peer),
        }
    }
}
