//! The metadata log and the high watermark checkpoints, in the first log directory. Each shard's
//! [`store`](crate::store) owns its files.

pub use crate::store::cluster_files::{ClusterFiles, Work};
pub use node_storage::checkpoints::high_watermarks;
pub use node_storage::member::{inherit, predecessors};
