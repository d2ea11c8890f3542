//! Kafka's framing over TCP, with or without TLS: length-prefixed requests in, responses out in request order.
//!
//! [`TcpTransport`] is a sans-I/O state machine: it returns the engine's ops from `poll_op`, and takes their
//! completions in `handle`. It does not parse requests; the `broker` crate does.
//!
//! Frame decoding and response order are in the `transport` crate, shared with other transports.
//!
//! Reading order: `conn` is one connection, `detached` its state while it migrates to another shard, and `connections`
//! all connections of a shard. `dialer` is the client side, for links between nodes, and `binding` opens both on a
//! shard.

mod binding;
mod compat;
mod conn;
mod connections;
mod detached;
mod dialer;
#[doc(hidden)]
pub mod limits;

pub use binding::{TcpBinding, bind};
#[doc(hidden)]
pub use compat::in_root::*;
pub use connections::TcpTransport;
pub use dialer::TcpDialer;
pub use transport::{
    Admission, CloseReason, ConnId, Event, Limits, Migration, MigrationState, Sniffed, TransportCounters,
};

const NAMESPACE: transport::Namespace = transport::Namespace::new(0);
