//! A connection storm: many clients start a TLS handshake at once.
//!
//! Each sends only a pregenerated ClientHello, which spares the load generator's CPU. The broker's first flight already
//! includes its key exchange and signature.

use super::client::{HOST, nonblocking};
use crate::wan::Failure;
use mio::net::TcpStream;
use security::tls::config::Connector;
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// A client whose SYN was dropped retries with exponential backoff, so the storm is cut off after this time.
const DURATION_MAX: Duration = Duration::from_secs(30);

pub(super) struct Storm {
    address: SocketAddr,
    hellos: Vec<Vec<u8>>,
    /// Each pending client, with its ClientHello and the number of its bytes that were sent.
    waiting: VecDeque<(TcpStream, Vec<u8>, usize)>,
    responded: Vec<TcpStream>,
    pub(super) begin: Instant,
}

impl Storm {
    pub(super) fn new(address: SocketAddr, connector: &Connector, clients: usize) -> Result<Storm, Failure> {
        let hello = |_| Ok(connector.begin(HOST)?.seal(&[b""])?);
        let hellos = (0..clients).map(hello).collect::<Result<_, Failure>>()?;
        Ok(Storm { address, hellos, waiting: VecDeque::new(), responded: Vec::new(), begin: Instant::now() })
    }

    /// Connects one client and polls one. Returns whether the storm continues.
    pub(super) fn step(&mut self) -> io::Result<bool> {
        if let Some(hello) = self.hellos.pop() {
            self.waiting.push_front((TcpStream::connect(self.address)?, hello, 0));
        }
        let Some((mut socket, hello, sent)) = self.waiting.pop_front() else { return Ok(false) };
        let moved = if sent < hello.len() { socket.write(&hello[sent..]) } else { socket.read(&mut [0]) };
        match nonblocking(moved) {
            Ok(count) if sent < hello.len() => self.waiting.push_back((socket, hello, sent + count)),
            Ok(0) => self.waiting.push_back((socket, hello, sent)),
            Ok(_) => self.responded.push(socket),
            // A broker with a full listen backlog resets some connections, and those clients reconnect.
            Err(_) => self.waiting.push_back((TcpStream::connect(self.address)?, hello, 0)),
        }
        Ok(self.begin.elapsed() < DURATION_MAX)
    }
}
