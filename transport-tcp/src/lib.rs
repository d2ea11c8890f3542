//! Kafka's framing over TCP, with or without TLS: length-prefixed frames in, frames out in the order they were asked for.
//!
//! [`TcpTransport`] is a machine without I/O: sockets are the engine's ops, which it hands out by
//! [`TcpTransport::poll_op`] and takes back in [`TcpTransport::handle`]. It knows nothing of what a frame means; requests
//! and answers are the `broker` crate's, log lines the `node` crate's.
//!
//! How frames are cut out of bytes and answers are kept in order is the `transport` crate's, which other transports share.
//!
//! Reading order: [`conn`] is one connection, [`moving`] its way to another shard, [`connections`] all of them. [`dialer`] is
//! the other side, for links between nodes, and [`binding`] opens both on a shard.

mod binding;
mod compat;
mod conn;
mod connections;
mod dialer;
#[doc(hidden)]
pub mod limits;
mod moving;

pub use binding::{TcpBinding, bind};
pub use connections::TcpTransport;
pub use dialer::TcpDialer;
pub use transport::{Admission, CloseReason, ConnId, Event, Leaving, Limits, Moving, Sniffed, Tally};

const NAMESPACE: transport::Namespace = transport::Namespace::new(0);
