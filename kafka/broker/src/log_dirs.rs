//! The words for log directories: which there are, what each holds, and where new and moved replicas go.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A directory of `log.dirs`, by its place there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DirId(pub u16);

/// One directory of `log.dirs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDir {
    /// Its absolute path.
    pub path: String,
    /// It could not be used when the broker started; what lies there is out of service until a start that can.
    pub is_offline: bool,
}

/// The volume that a directory lies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// All its bytes.
    pub total_bytes: u64,
    /// Bytes that we may still fill.
    pub usable_bytes: u64,
}

/// Partitions that a client wants to hear of, by topic; none: all.
pub type Wanted = Option<Arc<BTreeMap<String, BTreeSet<i32>>>>;

/// A replica in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its topic.
    pub topic: Arc<str>,
    /// Its partition.
    pub partition: i32,
    /// Where it lies.
    pub dir: DirId,
    /// Bytes of its batches.
    pub size_bytes: u64,
    /// Offsets that it is behind the partition's current replica.
    pub offset_lag: i64,
    /// It becomes the partition's replica once it has caught up.
    pub is_future: bool,
    /// Where it leads in a follower region.
    pub observed: Option<Observed>,
}

/// How a partition of a follower region stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observed {
    /// Where what is durable ends.
    pub end: i64,
    /// The high watermark in the other region, as it was last told.
    pub peer_end: Option<i64>,
    /// From this offset on it has what the other region lacks.
    pub tail: Option<i64>,
    /// Milliseconds since that region has last answered this shard.
    pub silent_ms: Option<u64>,
}

/// Where a partition is to be made that does not exist yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirWish {
    /// Its topic.
    pub topic: Arc<str>,
    /// Its partition.
    pub partition: i32,
    /// The directory.
    pub dir: DirId,
}
