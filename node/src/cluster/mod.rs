//! The file and socket I/O of a cluster's node. The `broker` and `raft` crates make the decisions.
//!
//! [`mod@format`] and [`join`] give empty log directories a cluster id. [`files`] and [`quorum_log`] store the metadata
//! log and checkpoints. [`dial`] connects to other nodes, and [`refusals`] detects closed QUIC ports. [`lost_quorum`]
//! makes a surviving controller the only voter.

pub(crate) mod addresses;
pub mod dial;
pub mod files;
pub mod format;
pub mod join;
pub(crate) mod standalone;

pub use crate::transports::refusals;

#[doc(hidden)]
pub use crate::compat::in_cluster::*;

pub use node_storage::{lost_quorum, quorum_log};
