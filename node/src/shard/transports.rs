//! The transports of a shard, and which of them has a wire or an op. What only one can do (TCP's connections move between shards,
//! QUIC's datagrams do) is in `peers`.

use engine::io::Token;
use transport::{ConnId, Transport};
use transport_quic::QuicTransport;
use transport_tcp::TcpTransport;

/// One for each protocol. TCP's costs nothing without a listener.
pub(super) struct Transports {
    pub(super) tcp: TcpTransport,
    pub(super) quic: Option<QuicTransport>,
}

impl Transports {
    pub(super) fn iter(&self) -> impl Iterator<Item = &dyn Transport> {
        std::iter::once(&self.tcp as &dyn Transport).chain(self.quic.as_ref().map(|quic| quic as _))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut dyn Transport> {
        std::iter::once(&mut self.tcp as &mut dyn Transport).chain(self.quic.as_mut().map(|quic| quic as _))
    }

    /// The one that has this wire.
    pub(super) fn of_wire(&mut self, conn: ConnId) -> &mut dyn Transport {
        match &mut self.quic {
            Some(quic) if QuicTransport::has(conn) => quic,
            _ => &mut self.tcp,
        }
    }

    /// The one that submitted this op.
    pub(super) fn of_op(&mut self, token: Token) -> &mut dyn Transport {
        match &mut self.quic {
            Some(quic) if QuicTransport::is_mine(token) => quic,
            _ => &mut self.tcp,
        }
    }

    #[inline]
    pub(super) fn poll_event(&mut self) -> Option<transport::Event> {
        self.tcp.poll_event().or_else(|| self.quic.as_mut()?.poll_event())
    }

    pub(super) fn connection_count(&self) -> usize {
        self.iter().map(Transport::connection_count).sum()
    }
}
