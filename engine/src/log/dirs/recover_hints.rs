//! What checkpoints and Kafka's files say about a log before it is recovered.

use crate::log::kafka::checksum_files::TopicSeal;
use std::ops::Range;

/// What is known of a log from elsewhere.
#[derive(Clone, Copy, Debug)]
pub struct RecoverHints {
    /// The log was closed cleanly: lengths and indexes are believed.
    pub clean: bool,
    /// Kafka closed the log cleanly: its segments end with their last batches, and anything else there is rot.
    pub closed_by_kafka: bool,
    /// Everything below was durable; `None` when there is no checkpoint, as in a folder that Kafka wrote.
    pub recovery_point: Option<i64>,
    /// First readable offset, where a checkpoint has one.
    pub start: Option<i64>,
    /// Base offset of the segment that ends at the recovery point, and the chained checksum of its headers up to there.
    pub header_proof: Option<(i64, u32)>,
    /// What was never compacted begins here, as far as another broker says.
    pub first_dirty: Option<i64>,
    /// The folder is a symbolic link, so it may lie on another file system than the data folder.
    pub is_linked: bool,
    /// Bytes between index entries.
    pub index_interval_bytes: u32,
    /// What `ringlog.origin` says, for whoever has read it.
    pub origin: Option<TopicSeal>,
}

impl Default for RecoverHints {
    fn default() -> RecoverHints {
        RecoverHints {
            clean: false,
            closed_by_kafka: false,
            recovery_point: None,
            start: None,
            header_proof: None,
            first_dirty: None,
            is_linked: false,
            index_interval_bytes: 4096,
            origin: None,
        }
    }
}

impl RecoverHints {
    /// A bad batch below this offset is rot: what is behind it counts.
    pub(crate) fn corruption_below(&self) -> i64 {
        if self.closed_by_kafka { i64::MAX } else { self.recovery_point.unwrap_or(i64::MIN) }
    }

    /// The checkpoint vouches for no batch, as when a log is being emptied: its recovery point is the log's start, wherever that lies.
    pub(crate) fn covers_no_batch(&self) -> bool {
        self.recovery_point.is_some() && self.recovery_point == self.start && self.header_proof.is_none()
    }

    /// The offsets from `end` on, where the segments end, up to the recovery point: they were durable, and no segment has them. None of them
    /// is missed that lies below the log's start.
    pub(crate) fn missing_from(&self, end: i64) -> Option<Range<i64>> {
        let missing = end.max(self.start.unwrap_or(end))..self.recovery_point?;
        (!missing.is_empty()).then_some(missing)
    }

    /// The chained checksum of headers that the segment at `base` must have at the recovery point. A pass of compaction, which may have
    /// replaced everything below `gaps_below`, can be younger than the checkpoint.
    pub(crate) fn expected_header_crc(&self, base: i64, gaps_below: i64) -> Option<(i64, u32)> {
        let (_, header_crc) = self.header_proof.filter(|&(of, _)| of == base && base >= gaps_below)?;
        self.recovery_point.map(|recovery_point| (recovery_point, header_crc))
    }
}
