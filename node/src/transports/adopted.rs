//! Runs the built-in transports on sockets that a shard's driver already owns. The simulator and the console's loopback
//! listener use this.

use crate::disk_reads::DiskReadQueue;
use crate::lifecycle::Lifecycle;
use crate::mailboxes::Mailboxes;
use crate::shard::Shard;
use crate::store::{EngineChunk, EngineStore};
use broker::Broker;
use broker::internal::Storage;
use engine::io::{ListenerId, UdpId};
use engine::shard::Io;
use security::tls::config::Acceptor;
use std::net::SocketAddr;
use std::sync::Arc;
use transport::{ListenContext, TransportSet};
use transport_quic::refusals::Refusals;
use transport_quic::{QuicLinks, QuicTransport, Server};
use transport_tcp::TcpTransport;

/// The controller's QUIC listener.
pub struct ControllerQuic {
    /// The controller's QUIC server configuration.
    pub server: Server,
    /// Its socket and bound address.
    pub socket: (UdpId, SocketAddr),
    /// The ICMP errors of that socket.
    pub refusals: Refusals,
    /// See [`QuicTransport::new`].
    pub seed: Option<[u8; 32]>,
}

impl<R> Shard<R>
where
    EngineStore<R>: Storage<Chunk = EngineChunk>,
{
    /// As [`Shard::with_transports`], with TCP as the only transport.
    pub fn new(
        io: Io,
        tcp: TcpTransport,
        broker: Broker<EngineStore<R>>,
        mailboxes: Mailboxes,
        lifecycle: Arc<Lifecycle>,
        disk_reads: DiskReadQueue,
    ) -> Self {
        let mut transports = TransportSet::default();
        transports.add(tcp);
        Shard::with_transports(io, transports, broker, mailboxes, lifecycle, disk_reads)
    }

    /// Accepts connections of `listener`. Panics if the shard has no TCP transport.
    pub fn listen(&mut self, listener: ListenerId) {
        self.listen_with(listener, None);
    }

    /// As [`Shard::listen`], with optional TLS.
    pub fn listen_with(&mut self, listener: ListenerId, tls: Option<Acceptor>) {
        let Some(tcp) = self.transports.find::<TcpTransport>() else { panic!("the shard has no TCP transport") };
        tcp.listen_with(listener, tls);
    }

    /// Adds a QUIC transport that has all its sockets, unless the shard is shutting down.
    pub fn listen_quic(&mut self, quic: QuicTransport) {
        if self.is_serving() {
            self.transports.add(quic);
        }
    }

    /// Accepts the connections of other nodes at `listener`, and over `quic`. Call it on shard 0.
    pub fn listen_as_controller(&mut self, listener: ListenerId, tls: Option<Acceptor>, quic: Option<ControllerQuic>) {
        let ListenContext { limits, admission, .. } = self.controller_context();
        let mut tcp = TcpTransport::new(limits.clone(), Arc::clone(&admission));
        tcp.listen_with(listener, tls);
        self.controller_transports.add(tcp);

        if let Some(ControllerQuic { server, socket: (socket, address), refusals, seed }) = quic {
            let mut quic = QuicTransport::new(limits, admission, &server, 0, seed);
            quic.listen(socket, address);
            quic.watch(refusals);
            self.controller_transports.add(quic);
        }
    }

    /// Connects to other nodes over QUIC. Call it before the first turn.
    pub fn set_quic_dialer(&mut self, quic: QuicLinks) {
        self.set_dialer(Box::new(quic));
    }
}
