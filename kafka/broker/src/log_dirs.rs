//! The types that describe log directories and their replicas, for DescribeLogDirs and AlterReplicaLogDirs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[doc(hidden)]
pub use crate::compat::in_log_dirs::*;

/// A log directory, by its index in `log.dirs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DirId(pub u16);

/// One directory of `log.dirs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDir {
    /// Its absolute path.
    pub path: String,
    /// The directory was unusable at startup. Its replicas are offline until a restart finds it usable.
    pub is_offline: bool,
}

/// The file system that holds a log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Its total size.
    pub total_bytes: u64,
    /// The space that the broker can still use.
    pub usable_bytes: u64,
}

/// The partitions that a DescribeLogDirs request selects, by topic. `None` selects all.
pub type PartitionFilter = Option<Arc<BTreeMap<String, BTreeSet<i32>>>>;

/// A replica in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its topic.
    pub topic: Arc<str>,
    /// Its partition.
    pub partition: i32,
    /// Its log directory.
    pub dir: DirId,
    /// Bytes of its batches.
    pub size_bytes: u64,
    /// How many offsets it lags behind the partition's current log.
    pub offset_lag: i64,
    /// Whether it is a future log, which replaces the current one once it has caught up.
    pub is_future: bool,
    /// Its cross-region replication state, if it is a leader in a follower region.
    pub observed: Option<Observed>,
}

/// The replication state of a partition in a follower region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observed {
    /// The durable end offset.
    pub end: i64,
    /// The last known high watermark in the other region.
    pub peer_end: Option<i64>,
    /// The first offset of the local records that the other region lacks.
    pub tail: Option<i64>,
    /// Milliseconds since that region last responded to this shard.
    pub silent_ms: Option<u64>,
}

/// The preferred log directory of a partition that does not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreferredLogDir {
    /// Its topic.
    pub topic: Arc<str>,
    /// Its partition.
    pub partition: i32,
    /// The directory.
    pub dir: DirId,
}
