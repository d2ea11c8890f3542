//! The load generator: few threads, many connections, requests encoded beforehand.
//!
//! [`plan`] says what to do, [`outbox`] sends, [`reader`] discards what a fetch brought, [`run`] handles a thread's connections,
//! [`threads`] has the event loop and the window, [`stats`](crate::stats) counts.
//!
//! Closed loop: each connection keeps `depth` requests outstanding. Open loop: requests are due at fixed times
//! whatever the broker does, and latency counts from the time at which a request was due, so that a stall is seen by
//! every request that it delayed. JetStream's protocol has a loop of its own, [`nats`]. [`keyed`] batches and fetches as real clients do.

mod clock;
mod outbox;
mod plan;
mod reader;
mod run;
mod socket;
mod threads;

pub mod keyed;
pub mod nats;

#[cfg(test)]
mod fake;
#[cfg(test)]
mod tests;

pub(crate) use clock::cpu_time;
pub(crate) use outbox::Outbox;
pub use plan::{Goes, LoadError, Options, Pace, Plan, Readers, Sends, Window, Writers};
pub use run::{run, run_until, run_with};
pub(crate) use socket::connect;

use protocol::client::Incoming;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// How long without any answer before a run is given up, in seconds.
pub const STALL_S: u64 = 30;

/// Sends one request over a blocking socket and returns the answer without its length prefix.
pub fn ask(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(Duration::from_secs(STALL_S)))?;
    ask_on(&mut socket, request)
}

/// The same over a connection that is there.
pub fn ask_on(socket: &mut TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    socket.write_all(request)?;
    answer_on(socket)
}

/// The next answer on a connection, without its length prefix.
pub fn answer_on(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
    Incoming::default().read(socket)
}
