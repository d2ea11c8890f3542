//! Binds the UDP sockets, and opens a shard's QUIC transport and dialer on them.

use crate::congestion::Congestion;
use crate::refusals::Refusals;
use crate::{ClientCrypto, QuicDialer, QuicLinks, QuicTransport, STEERING_BYTE, Server};
use engine::io::SharedDatagrams;
use engine::shard::Io;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use transport::limits::RESPONSE_BYTES_MAX;
use transport::{Binding, Dialer, ListenContext, Role, TransportSet};

/// Binds one socket per shard. The kernel steers each datagram to the shard that owns its connection.
pub fn bind(address: SocketAddr, shard_count: usize) -> io::Result<SharedDatagrams> {
    SharedDatagrams::bind(address, shard_count, STEERING_BYTE)
}

/// One shard's QUIC sockets and TLS configuration.
pub struct QuicBinding {
    /// The shard's number in the node.
    pub shard: usize,
    /// The broker's server, and the shard's number among those that share its ports.
    pub server: Option<(Server, usize)>,
    /// That server's sockets with their addresses, in the order of its listeners.
    pub sockets: Vec<(UdpSocket, SocketAddr)>,
    /// Set if links between nodes use QUIC.
    pub linking: Option<Linking>,
    /// The controller's socket, which needs `linking`.
    pub controller: Option<(UdpSocket, SocketAddr)>,
}

impl Binding for QuicBinding {
    fn listen(&mut self, context: &ListenContext, transports: &mut TransportSet) -> io::Result<()> {
        let (server, number, sockets) = match (context.role, &self.server, &self.linking) {
            (Role::Broker, Some((server, number)), _) => (server, *number, std::mem::take(&mut self.sockets)),
            (Role::Controller, _, Some(linking)) => (&linking.controller, 0, Vec::from_iter(self.controller.take())),
            _ => return Ok(()),
        };

        let mut quic = QuicTransport::new(context.limits.clone(), Arc::clone(&context.admission), server, number, None);
        // Only the controller watches for ICMP errors, because a failover cannot start until it notices the dead
        // broker. Detecting a dead client is not urgent.
        if context.role == Role::Controller {
            let mut refusals = Refusals::default();
            sockets.iter().try_for_each(|(socket, _)| refusals.watch(socket))?;
            quic.watch(refusals);
        }
        for (socket, address) in sockets {
            quic.listen(context.io.with_driver(|driver| driver.adopt_datagrams(socket))?, address);
        }
        transports.add(quic);
        Ok(())
    }

    fn dialer(&mut self, io: &Io) -> io::Result<Option<Box<dyn Dialer>>> {
        let Some(linking) = self.linking.clone() else { return Ok(None) };
        Ok(Some(Box::new(linking.open(io, self.shard)?)))
    }
}

/// The configuration that every shard needs for links over QUIC.
#[derive(Clone)]
pub struct Linking {
    /// The client TLS configurations: for brokers (`None` on a controller-only node), and for controllers.
    pub greetings: (Option<ClientCrypto>, ClientCrypto),
    /// The server of the controller listener.
    pub controller: Server,
    /// The congestion controller of outgoing connections.
    pub congestion: Congestion,
}

impl Linking {
    /// Opens the links of shard `own_shard`, with one socket per address family. The host may lack IPv4 or IPv6.
    pub fn open(self, io: &Io, own_shard: usize) -> io::Result<QuicLinks> {
        let (mut dialer, mut refusals) =
            (QuicDialer::new(own_shard, self.congestion, RESPONSE_BYTES_MAX, None), Refusals::default());
        let bind = |any: IpAddr| bind(SocketAddr::new(any, 0), 1);
        let bound = match (bind(Ipv4Addr::UNSPECIFIED.into()), bind(Ipv6Addr::UNSPECIFIED.into())) {
            (Err(error), Err(_)) => return Err(error),
            (v4, v6) => v4.into_iter().chain(v6),
        };
        for SharedDatagrams { sockets, address, .. } in bound {
            for socket in sockets {
                refusals.watch(&socket)?;
                dialer.send_from(io.with_driver(|driver| driver.adopt_datagrams(socket))?, address);
            }
        }
        Ok(QuicLinks::new(io.clone(), dialer, refusals, self.greetings))
    }
}
