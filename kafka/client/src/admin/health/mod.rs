//! Cluster health: [`describe`] collects the state, and its [`ClusterSnapshot`] finds the problems in it.

mod collect;
mod diagnose;
mod hidden;
mod stop;

#[doc(hidden)]
pub use crate::compat::in_health::*;
pub use collect::{Status, describe, status};
pub use diagnose::{ClusterSnapshot, Finding, Node, PartitionProblem, QuorumRole};
pub use stop::Risk;
