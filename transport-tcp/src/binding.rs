//! Listening sockets, and the `Binding` that starts a shard's TCP transport on them.

use crate::{TcpDialer, TcpTransport};
use engine::shard::Io;
use security::tls::config::Acceptor;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{Ipv6Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use transport::{Binding, Dialer, ListenContext, Role, TransportSet};

/// The backlog until the configured one is set.
const BACKLOG: i32 = 128;

/// Binds and listens. `[::]` includes IPv4, whatever `net.ipv6.bindv6only` says.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() != Ipv6Addr::UNSPECIFIED {
        return TcpListener::bind(address);
    }
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
    socket.set_only_v6(false)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// One shard's listening sockets, each with its TLS configuration.
pub struct TcpBinding(pub Vec<(Role, TcpListener, Option<Acceptor>)>);

impl Binding for TcpBinding {
    fn listen(&mut self, context: &ListenContext, transports: &mut TransportSet) -> io::Result<()> {
        // A shard may have the transport already, to adopt connections from shards that listen sooner.
        if transports.find::<TcpTransport>().is_none() {
            transports.add(TcpTransport::new(context.limits.clone(), Arc::clone(&context.admission)));
        }
        let Some(tcp) = transports.find::<TcpTransport>() else { unreachable!("it was just inserted") };

        for (_, socket, tls) in self.0.extract_if(.., |(role, ..)| *role == context.role) {
            tcp.listen_with(context.io.with_driver(|driver| driver.adopt_listener(socket))?, tls);
        }
        Ok(())
    }

    fn dialer(&mut self, io: &Io) -> io::Result<Option<Box<dyn Dialer>>> {
        Ok(Some(Box::new(TcpDialer::new(io.clone()))))
    }
}
