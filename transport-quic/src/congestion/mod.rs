//! How fast a connection sends.
//!
//! A controller here sets nothing but the window; quinn's own pacer spreads that over the round trip. So it works alike in a shard and
//! under tokio. `transport-quic/design/congestion.md` has the design and its figures.

mod ceiling;
mod controller;
mod delivery;
mod loss;
mod model;
mod stretch;

use controller::Rate;
use quinn_proto::congestion::{ControllerFactory, CubicConfig};
use std::sync::Arc;

/// The controllers that a connection may have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Congestion {
    /// Sends as fast as the path was seen to deliver.
    #[default]
    Rate,
    /// Quinn's CUBIC: each loss cuts the window.
    Cubic,
}

impl Congestion {
    /// What makes one for each connection.
    pub fn factory(self) -> Arc<dyn ControllerFactory + Send + Sync> {
        match self {
            Congestion::Rate => Arc::new(Rate),
            Congestion::Cubic => Arc::new(CubicConfig::default()),
        }
    }
}
