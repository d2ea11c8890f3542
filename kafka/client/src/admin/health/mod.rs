//! Cluster health: [`describe`] collects the state, and its [`Picture`] finds the problems in it.

mod collect;
mod diagnose;
mod hidden;
mod stop;

pub use collect::{Status, describe, status};
pub use diagnose::{Finding, Harm, Node, Picture, Seat};
pub use stop::Risk;
