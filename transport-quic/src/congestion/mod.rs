//! Congestion control.
//!
//! The controller sets only the window, which quinn's pacer spreads over the round trip. It therefore behaves the same
//! in a shard and under tokio. `transport-quic/design/congestion.md` has the design and measurements.
//!
//! Limitations on unusual paths:
//!
//! - Packets reordered by more than an eighth of the RTT, or by more than 128 packets (8 ms at 160 Mbit/s), count as
//!   lost.
//! - Hosts that poll only every 6 to 10 ms lose about 10 % of the throughput.
//! - After the RTT increases, the link is underused for up to 10 s.

mod ceiling;
mod controller;
mod delivery;
mod loss;
mod model;
mod window_scale;

use controller::Rate;
use quinn_proto::congestion::{ControllerFactory, CubicConfig};
use std::sync::Arc;

/// The available congestion controllers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Congestion {
    /// Sends at the measured delivery rate, similar to BBR.
    #[default]
    Rate,
    /// quinn's CUBIC: each loss reduces the window.
    Cubic,
}

impl Congestion {
    /// The factory that creates a controller for each connection.
    pub fn factory(self) -> Arc<dyn ControllerFactory + Send + Sync> {
        match self {
            Congestion::Rate => Arc::new(Rate),
            Congestion::Cubic => Arc::new(CubicConfig::default()),
        }
    }
}
