//! Turns the configuration into each shard's [`Binding`]s. The rest of a running node knows only the `transport`
//! interface.
//!
//! TCP and QUIC share port numbers, so [`endpoints`] binds them together, through [`listen`]. [`quic_tls`] reads QUIC's
//! TLS settings, and [`quic`] loads the certificates.

pub(crate) mod adopted;
pub mod endpoints;
pub mod listen;
pub mod quic;
pub mod quic_tls;

pub(crate) use quic::QuicError as PrepareError;
pub use transport_quic::{QuicLinks, refusals};

use crate::config::{Config, Transports};
use crate::shard_settings::ShardSettings;
use endpoints::{BoundListener, ControllerSockets, ShardSockets};
use engine::shard::Io;
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;
use transport::{Binding, Dialer, ListenContext, Listener, Plugin, Role, TransportSet};
use transport_quic::QuicBinding;
use transport_tcp::{TcpBinding, TcpDialer, TcpTransport};

/// One shard's bindings. The TCP binding comes first.
pub(crate) type Bindings = Vec<Box<dyn Binding>>;

/// The certificates and keys that the built-in transports need before the shards start. Those for TLS over TCP are part
/// of the configuration.
pub(crate) type Prepared = quic::Quic;

/// The bindings of each shard: TCP, QUIC, then the `plugins`. The `additional` sockets are those of the controller's
/// other listeners.
pub(crate) fn bindings(
    settings: &ShardSettings,
    sockets: &[BoundListener],
    mut controller: Option<ControllerSockets>,
    mut additional: Vec<(String, TcpListener)>,
    quic: &Prepared,
    plugins: &[&dyn Plugin],
) -> io::Result<Vec<Bindings>> {
    let tls = |name: &str| settings.security.acceptor(name);
    let listener = |name: &str, role, address| {
        let requires_tls = settings.broker.security.listeners.get(name).is_some_and(|it| it.protocol.has_tls());
        Listener { name: name.to_owned(), role, address, requires_tls }
    };
    let mut listeners = Vec::new();
    for bound in sockets {
        for address in bound.addresses() {
            let listener = listener(&bound.name, Role::Broker, address);
            listeners.push(Listener { requires_tls: listener.requires_tls || bound.is_quic_only(), ..listener });
        }
    }

    let mut shards: Vec<Bindings> = Vec::new();
    for shard in 0..settings.shards {
        let ShardSockets { tcp, udp } = ShardSockets::of(sockets, shard)?;
        let mut tcp = Vec::from_iter(tcp.into_iter().zip(sockets).map(|(tcp, it)| (Role::Broker, tcp, tls(&it.name))));
        let (server, linking) = (quic.servers.get(shard).cloned(), quic.links.clone());
        let mut quic = QuicBinding { shard, server, sockets: udp, linking, controller: None };

        // The first shard hosts the controller.
        if let Some((sockets, cluster)) = controller.take().zip(settings.broker.cluster.as_ref()) {
            let name = &cluster.controller_listener_name;
            listeners.push(listener(name, Role::Controller, sockets.tcp.local_addr()?));
            tcp.push((Role::Controller, sockets.tcp, tls(name)));
            quic.controller = sockets.udp;
            for (name, socket) in std::mem::take(&mut additional) {
                listeners.push(listener(&name, Role::Controller, socket.local_addr()?));
                tcp.push((Role::Controller, socket, tls(&name)));
            }
        }
        shards.push(vec![Box::new(TcpBinding(tcp)), Box::new(quic)]);
    }

    for plugin in plugins {
        let added = plugin.bind(&listeners, shards.len())?;
        assert_eq!(added.len(), shards.len(), "a plugin returns one binding per shard");
        shards.iter_mut().zip(added).for_each(|(bindings, binding)| bindings.push(binding));
    }
    Ok(shards)
}

/// How many built-in transports serve the broker's listeners.
pub(crate) fn count(config: &Config) -> usize {
    usize::from(config.transports.tcp) + usize::from(config.transports.quic || config.link_tls.is_some())
}

/// A shard's transports before its listeners open. The TCP transport exists from the start, so that the shard can take
/// over connections from shards whose listeners open earlier.
pub(crate) fn initial(context: &ListenContext) -> TransportSet {
    let mut transports = TransportSet::default();
    transports.add(TcpTransport::new(context.limits.clone(), Arc::clone(&context.admission)));
    transports
}

/// The dialer that replaces the default TCP dialer, if any. More than one is an error: choosing a plugin over QUIC
/// would silently turn off mTLS.
pub(crate) fn dialer(bindings: &mut Bindings, io: &Io) -> io::Result<Option<Box<dyn Dialer>>> {
    let mut dialers = bindings[1..].iter_mut().filter_map(|binding| binding.dialer(io).transpose());
    let first = dialers.next().transpose()?;
    if dialers.next().is_some() {
        return Err(io::Error::other(
            "two transports would carry the links; set inter.broker.transport=tcp, or remove a plugin",
        ));
    }
    Ok(first)
}

pub(crate) fn default_dialer(io: &Io) -> Box<dyn Dialer> {
    Box::new(TcpDialer::new(io.clone()))
}

/// A blocking connection to a controller, for a node that has no shards yet. Every controller listens on TCP.
pub(crate) fn connect_blocking(address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&address, timeout)?;
    socket.set_read_timeout(Some(timeout))?;
    Ok(socket)
}

/// The bootstrap address by which a client reaches the listener at `address`.
pub(crate) fn client_address(transports: Transports, address: SocketAddr) -> String {
    match transports.tcp {
        true => address.to_string(),
        false if address.ip().is_unspecified() => format!("quic://127.0.0.1:{}", address.port()),
        false => format!("quic://{address}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_dialer_can_replace_the_default() {
        let io = Io::new(Box::new(engine::io::sim::SimWorld::new(1).driver()));
        let is_replaced = |count| {
            let mut bindings: Bindings = (0..count).map(|_| Box::new(TcpBinding(Vec::new())) as _).collect();
            dialer(&mut bindings, &io).ok().map(|dialer| dialer.is_some())
        };
        assert_eq!([1, 2, 3].map(is_replaced), [Some(false), Some(true), None]);
    }

    #[test]
    fn the_quic_dialer_probes_for_the_feature_that_the_broker_advertises() {
        assert_eq!(transport_quic::QUIC_FEATURE, broker::metadata::features::RINGLOG_QUIC);
    }
}
