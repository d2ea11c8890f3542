//! The interface that transports implement, and the parts that they share. Sockets are in the `transport-*` crates;
//! `README.md` explains how to write one.
//!
//! A **channel** is an ordered sequence of Kafka's length-prefixed frames in each direction: a TCP connection, or a
//! QUIC stream. It corresponds to a `KafkaChannel`.
//!
//! The interface: a [`Plugin`] binds sockets, and gives each shard a [`Binding`]. That opens a
//! [`server::ServerTransport`], which serves accepted channels, and a [`Dialer`], which opens channels to other nodes.
//!
//! The shared parts: [`limits`] holds the bounds, [`inbound`] decodes frames, [`frame_timeout`] times out slow frames,
//! and [`replies`] keeps responses in request order. [`channel`] combines them, and [`Budget`] bounds the memory of all
//! channels of a shard.

pub mod channel;
#[cfg(feature = "conformance")]
pub mod conformance;
pub mod frame_timeout;
pub mod inbound;
pub mod limits;
pub mod replies;
pub mod resolver;
pub mod server;

mod admission;
mod budget;
mod compat;
mod counters;
mod dialer;
mod event;
mod handoff;
mod namespace;
mod plugin;
mod set;
mod sniff;

pub use admission::{Admission, ListenerLimits, Reserve};
pub use budget::Budget;
#[doc(hidden)]
pub use compat::in_root::*;
pub use counters::TransportCounters;
pub use dialer::{Destination, Dial, Dialer, LinkId, Sink};
pub use event::{CloseReason, ConnId, Event};
pub use handoff::{ForwardedDatagrams, Migration, MigrationState, OpaqueState};
pub use limits::Limits;
pub use namespace::Namespace;
pub use plugin::{Binding, ListenContext, Listener, Plugin, Role};
pub use server::Control;
pub use set::TransportSet;
pub use sniff::Sniffed;
