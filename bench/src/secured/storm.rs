//! Many clients that begin a handshake at once. Their first flights are made beforehand and they send no second, so that the processor of
//! the load stays free. The broker's key exchange and signature are all in its first answer.

use super::client::{HOST, at_once};
use crate::wan::Failure;
use mio::net::TcpStream;
use security::tls::config::Connector;
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// A client whose first packet was dropped tries again at longer and longer pauses. Nobody waits for those that are left after this.
const LONGEST: Duration = Duration::from_secs(30);

pub(super) struct Storm {
    address: SocketAddr,
    hellos: Vec<Vec<u8>>,
    /// With its first flight, and how much of that is sent.
    waiting: VecDeque<(TcpStream, Vec<u8>, usize)>,
    answered: Vec<TcpStream>,
    pub(super) begin: Instant,
}

impl Storm {
    pub(super) fn new(address: SocketAddr, connector: &Connector, clients: usize) -> Result<Storm, Failure> {
        let hello = |_| Ok(connector.begin(HOST)?.seal(&[b""])?);
        let hellos = (0..clients).map(hello).collect::<Result<_, Failure>>()?;
        Ok(Storm { address, hellos, waiting: VecDeque::new(), answered: Vec::new(), begin: Instant::now() })
    }

    /// Connects one client, and looks after one. Whether any is still waited for.
    pub(super) fn step(&mut self) -> io::Result<bool> {
        if let Some(hello) = self.hellos.pop() {
            self.waiting.push_front((TcpStream::connect(self.address)?, hello, 0));
        }
        let Some((mut socket, hello, sent)) = self.waiting.pop_front() else { return Ok(false) };
        let moved = if sent < hello.len() { socket.write(&hello[sent..]) } else { socket.read(&mut [0]) };
        match at_once(moved) {
            Ok(count) if sent < hello.len() => self.waiting.push_back((socket, hello, sent + count)),
            Ok(0) => self.waiting.push_back((socket, hello, sent)),
            Ok(_) => self.answered.push(socket),
            // A broker whose backlog is full resets some, and they come again.
            Err(_) => self.waiting.push_back((TcpStream::connect(self.address)?, hello, 0)),
        }
        Ok(self.begin.elapsed() < LONGEST)
    }
}
