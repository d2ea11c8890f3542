//! Describes a segment to the broker, which chooses what to upload.

/// One segment of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    /// Its base offset.
    pub base: i64,
    /// Its end offset, exclusive.
    pub end: i64,
    /// The size of its batches.
    pub size_bytes: u64,
    /// Its largest timestamp, in milliseconds; -1 if it has none.
    pub max_timestamp: i64,
    /// It is the last segment, which takes the appends.
    pub is_active: bool,
}
