//! What checkpoints and Kafka's files say about a log before it is recovered.

use crate::log::kafka::checksum_files::TopicSeal;
use std::ops::Range;

/// What is known about a log from outside its partition directory.
#[derive(Clone, Copy, Debug)]
pub struct RecoverHints {
    /// Ringlog shut down cleanly, so file lengths and indexes are trusted.
    pub clean: bool,
    /// Kafka shut down cleanly, so its segments end with their last batches, and any other data there is corruption.
    pub closed_by_kafka: bool,
    /// All offsets below were durable. `None` if no checkpoint has the log, as when Kafka wrote it.
    pub recovery_point: Option<i64>,
    /// The log start offset, if a checkpoint has one.
    pub start: Option<i64>,
    /// The base offset of the segment that ends at the recovery point, and the chained checksum of its batch headers up
    /// to there.
    pub header_proof: Option<(i64, u32)>,
    /// The first dirty offset, according to Kafka's cleaner checkpoint.
    pub first_dirty: Option<i64>,
    /// The partition directory is a symbolic link, so it may be on another file system than the log directory.
    pub is_linked: bool,
    /// Bytes between index entries.
    pub index_interval_bytes: u32,
    /// The contents of `ringlog.origin`, if the caller has already read it.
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
    /// An invalid batch below this offset is corruption, not a torn write, so the batches after it are kept.
    pub(crate) fn corruption_below(&self) -> i64 {
        if self.closed_by_kafka { i64::MAX } else { self.recovery_point.unwrap_or(i64::MIN) }
    }

    /// Whether the checkpoint covers no batch, as during a full truncation. The recovery point is then the log start
    /// offset, which need not be a batch boundary.
    pub(crate) fn covers_no_batch(&self) -> bool {
        self.recovery_point.is_some() && self.recovery_point == self.start && self.header_proof.is_none()
    }

    /// The offsets that were durable but are in no segment, given that the segments end at `end`. Those below the log
    /// start offset do not count.
    pub(crate) fn missing_from(&self, end: i64) -> Option<Range<i64>> {
        let missing = end.max(self.start.unwrap_or(end))..self.recovery_point?;
        (!missing.is_empty()).then_some(missing)
    }

    /// The recovery point, and the chained header checksum that the segment at `base` must have there. `None` for a
    /// segment below `gaps_below`, which compaction may have rewritten after the checkpoint.
    pub(crate) fn expected_header_crc(&self, base: i64, gaps_below: i64) -> Option<(i64, u32)> {
        let (_, header_crc) =
            self.header_proof.filter(|&(segment_base, _)| segment_base == base && base >= gaps_below)?;
        self.recovery_point.map(|recovery_point| (recovery_point, header_crc))
    }
}
