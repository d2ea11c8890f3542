//! Kafka over QUIC: each stream that a client opens is one channel, and carries the same frames as a TCP connection.
//!
//! [`QuicTransport`] is a sans-I/O state machine: it returns the engine's ops from `poll_op`, and takes their
//! completions in `handle`. Frame decoding, response order and memory accounting are in the `transport` crate.
//! `WIRE.md` specifies the protocol for client authors.
//!
//! Reading order: `limits` holds the bounds, [`tls`] and `server` configure a server, and `steering` assigns
//! connections to shards. `stream` is one channel, `connection` all channels of a client, and `endpoint` all clients of
//! a shard. `dialer` is the client side, on which `links` builds the links between nodes. `binding` opens both sides on
//! a shard.

pub mod buffers;
pub mod congestion;
pub mod mtu;
pub mod refusals;
pub mod tls;
pub mod tuning;

mod binding;
mod channel_id;
mod clock;
mod close;
mod connection;
mod datagrams;
mod dialer;
mod endpoint;
mod handshakes;
mod limits;
mod links;
mod pins;
mod server;
mod shared;
mod sockets;
mod stalled;
mod steering;
mod stream;

pub use binding::{Linking, QuicBinding, bind};
pub use close::CloseCode;
pub use dialer::{ClientCrypto, DialEvent, DialTarget, QuicDialer};
pub use endpoint::QuicTransport;
pub use limits::{CONTROLLER_PING_MS, SHARDS_MAX};
pub use links::{QUIC_FEATURE, QuicLinks};
pub use server::{Handshake, Server};
pub use steering::STEERING_BYTE;
pub use transport::ForwardedDatagrams;

#[doc(hidden)]
mod compat;
#[doc(hidden)]
pub use compat::*;

const NAMESPACE: transport::Namespace = transport::Namespace::new(4);

/// ALPN name of a client's connection: each stream is one Kafka channel.
pub const ALPN_CLIENT: &[u8] = b"kafka/1";

/// ALPN name of a connection between two brokers.
pub const ALPN_NODE: &[u8] = b"ringlog-node/1";
