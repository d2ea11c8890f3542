//! What all transports share, whatever carries their bytes: frames out of pieces, answers in the order of their requests, how fast a
//! peer must be, how many may come, what they may hold, and what is reported of them. Sockets, streams and their ops are the
//! `transport-*` crates'.
//!
//! A **wire** is an ordered sequence of Kafka's frames in each direction: one connection of TCP, one stream of QUIC.
//!
//! Reading order: [`limits`] holds the bounds, [`inbound`] turns received bytes into frames, [`pace`] says whether a frame comes on,
//! [`replies`] keeps answers in order. [`wire`] puts these together, and [`Budget`] bounds what all wires of a shard hold.

pub mod inbound;
pub mod limits;
pub mod pace;
pub mod replies;
pub mod wire;

mod admission;
mod budget;
mod event;
mod sniff;
mod tally;
mod transport;

pub use admission::{Admission, ListenerLimits};
pub use budget::Budget;
pub use event::{CloseReason, ConnId, Event};
pub use limits::Limits;
pub use sniff::Sniffed;
pub use tally::Tally;
pub use transport::{Control, Transport};
