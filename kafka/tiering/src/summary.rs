//! What a replica knows of a partition's manifest. With it, an idle partition makes no request.

use std::ops::Range;

/// The first offset of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    /// The leader epoch; -1 for converted legacy messages.
    pub epoch: i32,
    /// The offset at which it begins.
    pub start: i64,
}

/// A partition's manifest without its list of extents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Rises with each write of the manifest. 0 means that there is no manifest.
    pub sequence: u64,
    /// The offsets that the extents cover. It starts at the manifest's log start offset, which may lie inside the first
    /// extent. Its end is the *tiered end*: the first offset that is not uploaded.
    pub offsets: Range<i64>,
    /// The size of the batches in all extents.
    pub size_bytes: u64,
    /// The largest timestamp in all extents; -1 if there is none.
    pub max_timestamp: i64,
    /// The extent that retention would delete first.
    pub oldest: Option<OldestExtent>,
    /// The leader epochs of `offsets`, in order.
    pub epochs: Vec<EpochStart>,
    /// When expired objects may be deleted by the next trim, in milliseconds since the Unix epoch.
    pub garbage_due_ms: Option<i64>,
    /// The size of the extents that an unclean leader election has left outside the log. They stay in the bucket.
    pub set_aside_bytes: u64,
}

/// What retention needs to know of the oldest extent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OldestExtent {
    /// The offset after its last batch.
    pub end: i64,
    /// The size of its batches.
    pub size_bytes: u64,
    /// Its largest timestamp, or the time of its upload if it has none.
    pub max_timestamp: i64,
}

/// The limits of `retention.ms` and `retention.bytes` at one moment. They cover both tiers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionLimits {
    /// An extent has expired if its largest timestamp is below this.
    pub expired_before_ms: Option<i64>,
    /// `retention.bytes`.
    pub size_bytes_max: Option<u64>,
    /// The size of the local batches at and above the tiered end. Uploaded ones must not be counted twice.
    pub untiered_bytes: u64,
    /// The tiered end from which `untiered_bytes` was counted. Extents that were added since are ignored.
    pub tiered_end: i64,
}

impl RetentionLimits {
    /// Whether `extent` is to be deleted, when it is the oldest of `remote_bytes` in the bucket.
    pub fn expires(&self, extent: OldestExtent, remote_bytes: u64) -> bool {
        let is_too_old = self.expired_before_ms.is_some_and(|before| (0..before).contains(&extent.max_timestamp));
        let remaining_bytes = remote_bytes.saturating_sub(extent.size_bytes).saturating_add(self.untiered_bytes);
        is_too_old || self.size_bytes_max.is_some_and(|limit| remaining_bytes >= limit)
    }
}
