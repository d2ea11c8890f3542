//! What a checkpoint records about a log.
//!
//! The *recovery point* is the offset up to which the log is certain to survive a power failure. If recovery finds
//! less, it reports data loss instead of truncating. A checkpoint's log start offset never exceeds its recovery point,
//! so no recovered log ends below its start.

use super::Log;
use crate::log::format::checkpoint::CheckpointEntry;
use crate::log::write::writer::SegmentWriter;

impl Log {
    /// The log's entry in a checkpoint that is taken now. `is_clean` marks the last checkpoint of a clean shutdown,
    /// when everything is flushed.
    pub(crate) fn checkpoint_entry(&self, is_clean: bool) -> CheckpointEntry {
        let is_flushed = is_clean && self.status.is_stable();
        let recovery_point = if is_flushed { self.offsets.durable() } else { self.recovery_point() };
        let start = self.offsets.log_start().min(recovery_point);

        let durable = match marks::injected_bug!("engine: checkpoint the log end as durable") {
            true => self.offsets.end(),
            false => recovery_point,
        };
        let active_bytes = if is_clean { self.segments.back().map_or(0, |active| active.bytes) } else { 0 };
        let header_proof = self.header_checksum(durable);
        CheckpointEntry { uid: self.topic_id, partition: self.partition, start, durable, active_bytes, header_proof }
    }

    /// Whether every batch below the durable offset would survive a power failure. A change to `durability=fsync` does
    /// not cover the earlier batches until a flush has succeeded.
    pub(crate) fn are_durable_batches_flushed(&self) -> bool {
        self.needs_fsync() && !self.writers.iter().any(SegmentWriter::has_unsynced_acks)
    }

    pub(crate) fn recovery_point(&self) -> i64 {
        if let Some(recovery_point) = self.truncation.old_recovery_point
            && !marks::injected_bug!("engine: checkpoint an offset in a gap during a truncation")
        {
            return recovery_point;
        }
        if let Some((recovery_point, _)) = self.recovered_header_checksum() {
            return recovery_point;
        }
        // A damaged log keeps its recovery point, or the next recovery would not notice what is missing.
        if self.are_durable_batches_flushed() || self.integrity.failed_recovery() {
            return self.offsets.durable();
        }

        // Without an fsync before the acknowledgement, only sealed segments are certain to survive.
        let sealed = self.segments.iter().take_while(|segment| segment.is_sealed).last().map(|sealed| sealed.end);
        let oldest = self.segments.front().map_or(self.offsets.first_readable(), |oldest| oldest.base);
        sealed.unwrap_or(oldest).min(self.offsets.durable())
    }

    /// The base offset of the segment whose durable part ends at `recovery_point`, and the chained checksum of its
    /// batch headers up to there. `None` if that segment is sealed, because its index then has the checksum.
    fn header_checksum(&self, recovery_point: i64) -> Option<(i64, u32)> {
        if let Some((inherited_point, proof)) = self.recovered_header_checksum() {
            return (inherited_point == recovery_point).then_some(proof);
        }
        let ends_there =
            |writer: &&SegmentWriter| writer.base < recovery_point && writer.durable().offset == recovery_point;
        self.writers.iter().find(ends_there).map(|writer| (writer.base, writer.durable().header_crc))
    }

    /// The recovery point and header checksum that a damaged log was recovered with. Checkpoints repeat them, because a
    /// checksum of the damaged headers would make the next recovery accept those.
    fn recovered_header_checksum(&self) -> Option<(i64, (i64, u32))> {
        let hints = self.integrity.recovery_hints()?;
        let durable = self.offsets.first_readable()..=self.offsets.durable();
        hints.recovery_point.filter(|offset| durable.contains(offset)).zip(hints.header_proof)
    }
}
