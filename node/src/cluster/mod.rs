//! The file and socket I/O of a cluster's node. The `broker` and `raft` crates make the decisions.
//!
//! [`mod@format`] and [`join`] give empty log directories a cluster id. [`files`] and [`quorum_log`] store the metadata
//! log and checkpoints. [`dial`] connects to other nodes, and [`refusals`] detects closed QUIC ports. [`lost_quorum`]
//! makes a surviving controller the only voter.

pub(crate) mod addresses;
pub mod dial;
pub(crate) mod disk_probe;
pub mod files;
pub mod format;
pub mod join;
pub(crate) mod shard_map;
pub(crate) mod standalone;

pub use crate::transports::refusals;

#[doc(hidden)]
pub use crate::compat::in_cluster::*;

use crate::store::EngineChunk;
use broker::cluster::ClusterInput;
use node_storage::checkpoints;
pub use node_storage::{lost_quorum, quorum_log};
use std::rc::Rc;

/// Takes the results of cluster I/O, and queues them for the shard's broker.
pub(crate) type ClusterSink = Rc<dyn Fn(ClusterInput<EngineChunk>)>;
