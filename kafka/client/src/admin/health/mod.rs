//! Cluster health: [`describe`] collects the state, and its [`Picture`] finds the problems in it.

mod hidden;
mod judge;
mod look;
mod stop;

pub use judge::{Finding, Harm, Node, Picture, Seat};
pub use look::{Status, describe, status};
pub use stop::Risk;
