//! How fast a connection sends.

mod controller;
mod delivery;
mod model;
mod pacer;

pub use controller::Rate;
pub use pacer::{Pace, Pacer};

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
