//! The load generator: a few threads drive many connections with pre-encoded requests.
//!
//! [`plan`] has the parameters, [`outbox`] sends requests, and [`reader`] discards fetched records. [`run`] handles a
//! thread's connections, [`threads`] has the event loop and the window, and [`stats`](crate::stats) counts.
//!
//! In a closed loop, each connection keeps `depth` requests in flight. In an open loop, requests are due at fixed
//! times, and latency counts from those times, which avoids coordinated omission.
//!
//! [`nats`] has a separate loop for JetStream's protocol. [`keyed`] batches and fetches as real clients do.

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
pub use plan::{LoadError, Options, Pace, Plan, ReadMode, Readers, RequestKind, Window, Writers};
pub use run::{run, run_until, run_with};
pub(crate) use socket::connect;

use protocol::client::Incoming;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// A run fails after this many seconds without a response.
pub const STALL_S: u64 = 30;

/// Sends one request over a blocking socket and returns the response without its length prefix.
pub fn send_request(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(Duration::from_secs(STALL_S)))?;
    send_request_on(&mut socket, request)
}

/// Like [`send_request`], on an existing connection.
pub fn send_request_on(socket: &mut TcpStream, request: &[u8]) -> io::Result<Vec<u8>> {
    socket.write_all(request)?;
    read_response(socket)
}

/// The next response on a connection, without its length prefix.
pub fn read_response(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
    Incoming::default().read(socket)
}
