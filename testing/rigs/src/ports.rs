//! Free loopback ports, for brokers whose addresses must be known before they start.

use socket2::{Domain, Socket, Type};
use std::io;
use std::net::SocketAddr;

/// A port that is bound but not listening. It refuses connections, no other test gets it, and a server that sets
/// `SO_REUSEADDR` can listen on it.
#[derive(Debug)]
pub struct Reservation {
    _socket: Socket,
    address: SocketAddr,
}

impl Reservation {
    /// Reserves a port until the result is dropped.
    pub fn bind() -> io::Result<Reservation> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into())?;
        let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
        Ok(Reservation { _socket: socket, address })
    }

    /// The reserved address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Distinct addresses that were free a moment ago, for servers that may not set `SO_REUSEADDR`.
pub fn free_addresses(count: usize) -> io::Result<Vec<SocketAddr>> {
    let reserved = (0..count).map(|_| Reservation::bind()).collect::<io::Result<Vec<_>>>()?;
    Ok(reserved.iter().map(Reservation::address).collect())
}
