//! Message passing between shards: a bounded ring for each ordered pair that communicates, and a wake-up protocol for
//! parked receivers.
//!
//! ```text
//!  shard A                                   shard B
//!  Endpoint::send ─▶ ring A→B ────────────▶ Endpoint::recv
//!        └ full: overflow, kept here ┘
//! ```
//! A send never blocks or fails for lack of space, so shards cannot deadlock. Messages that do not fit in the ring stay
//! in the sender's overflow queue until a later flush. The node watches its length ([`Endpoint::pending`]), and applies
//! backpressure by not reading from sockets. Messages are ordered only within a pair.
//!
//! All atomics come from the crate's `sync` module, so that the `loom-tests` crate model-checks this code.

mod mesh;
mod park;
mod ready;
mod ring;
mod signal;

pub use mesh::{Endpoint, Parking, mesh, mesh_with_slots};
pub use park::ParkState;
pub use ring::{Receiver, Sender, ring};
pub use signal::Signal;
