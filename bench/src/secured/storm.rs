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

/// A client whose first packet was dropped tries again at longer and longer pauses.
const LONGEST: Duration = Duration::from_secs(120);

pub(super) struct Storm {
    address: SocketAddr,
    hellos: Vec<Vec<u8>>,
    /// With what each has yet to send.
    waiting: VecDeque<(TcpStream, Vec<u8>)>,
    answered: Vec<TcpStream>,
    pub(super) begin: Instant,
}

impl Storm {
    pub(super) fn new(address: SocketAddr, connector: &Connector, clients: usize) -> Result<Storm, Failure> {
        let hello = |_| Ok(connector.begin(HOST)?.seal(&[b""])?);
        let hellos = (0..clients).map(hello).collect::<Result<_, Failure>>()?;
        Ok(Storm { address, hellos, waiting: VecDeque::new(), answered: Vec::new(), begin: Instant::now() })
    }

    /// Connects one client, and looks after one. Whether any is without its answer.
    pub(super) fn step(&mut self) -> io::Result<bool> {
        if let Some(hello) = self.hellos.pop() {
            self.waiting.push_front((TcpStream::connect(self.address)?, hello));
        }
        let Some((mut socket, mut hello)) = self.waiting.pop_front() else { return Ok(false) };
        if !hello.is_empty() {
            hello.drain(..at_once(socket.write(&hello))?);
        } else if at_once(socket.read(&mut [0]))? > 0 {
            self.answered.push(socket);
            return Ok(true);
        }
        self.waiting.push_back((socket, hello));
        if self.begin.elapsed() > LONGEST { Err(io::ErrorKind::TimedOut.into()) } else { Ok(true) }
    }
}
