//! The offsets of one replica's log.
//!
//! ```text
//!  log start   lost segments start   local start   high watermark   durable    log end
//!      |                |                 |               |            |          |
//!      | only in remote | files lost      | committed     | durable    | not yet  |
//!      | storage        | (rare)          |               |            | durable  |
//! ```
//!
//! Without tiered storage, the log start offset equals the local one, and so lies above any lost segments.
//!
//! *Durable* means fsynced, unless the topic's `durability` requires only a completed write.
//!
//! Two invariants always hold, and debug builds assert them after every change: `log_start <= local_start`, and
//! `high_watermark <= durable <= log_end`.
//!
//! `local_start <= high_watermark` holds whenever the offsets are loaded from storage, unless segment files are lost, which
//! may have had uncommitted records. It does not hold at all times either. A follower adopts its
//! leader's log start offset just before it advances its high watermark. And while storage truncates a log fully, the high watermark
//! is already lowered, whereas the other offsets still describe the old log.

use crate::io::Offset;
use log_types::{LogBounds, LogOffsets};

/// The broker's copy of a log's offsets. It follows the broker's appends and storage's events, so requests need not query storage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicaOffsets {
    /// If set, storage knows only the local log start offset. The log start offset comes from the remote state file.
    is_tiered: bool,
    /// The new log start offset, while storage is truncating the log fully.
    full_truncation: Option<Offset>,
    /// If the oldest segment files are lost, this is the local log start offset from before the loss. Storage reports it as
    /// `missing_start`. See `repair/missing_start.rs`.
    lost_segments_start: Option<Offset>,
    log_start: Offset,
    /// The first offset on this broker's disks (KIP-405). Without tiered storage it equals `log_start`.
    local_start: Offset,
    high_watermark: Offset,
    /// Every record below this offset is durable on this replica.
    durable: Offset,
    log_end: Offset,
    /// The log end offset after recovery. The records below it were appended by an earlier process.
    recovered_end: Offset,
}

impl ReplicaOffsets {
    /// The offsets of a log that has all its segment files.
    #[cfg(test)]
    pub(crate) fn new(bounds: LogBounds, checkpointed_high_watermark: Offset) -> Self {
        ReplicaOffsets::with_lost_segments(bounds, checkpointed_high_watermark, None)
    }

    /// The offsets of a log that was just opened, and whose segment files may be lost from `lost_segments_start` on. The
    /// checkpointed high watermark is clamped to the durable records.
    pub(crate) fn with_lost_segments(
        bounds: LogBounds,
        checkpointed_high_watermark: Offset,
        lost_segments_start: Option<Offset>,
    ) -> Self {
        // Only committed records are deleted, so a log start offset is a lower bound of the high watermark. A start that lost
        // files have raised proves nothing.
        let start = Offset(bounds.start);
        let deleted_below = lost_segments_start.map_or(start, |it| it.min(start));
        let offsets = ReplicaOffsets {
            is_tiered: false,
            full_truncation: None,
            lost_segments_start,
            log_start: Offset(bounds.start),
            local_start: Offset(bounds.local_start),
            high_watermark: checkpointed_high_watermark.min(Offset(bounds.durable)).max(deleted_below),
            durable: Offset(bounds.durable),
            log_end: Offset(bounds.end),
            recovered_end: Offset(bounds.end),
        };
        offsets.check_order();
        offsets
    }

    #[inline]
    pub(crate) fn log_start(&self) -> Offset {
        self.log_start
    }

    #[inline]
    pub(crate) fn local_start(&self) -> Offset {
        self.local_start
    }

    #[inline]
    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    #[inline]
    pub(crate) fn durable(&self) -> Offset {
        self.durable
    }

    #[inline]
    pub(crate) fn log_end(&self) -> Offset {
        self.log_end
    }

    #[inline]
    pub(crate) fn recovered_end(&self) -> Offset {
        self.recovered_end
    }

    #[inline]
    pub(crate) fn lost_segments_start(&self) -> Option<Offset> {
        self.lost_segments_start
    }

    /// The log start offset that the log would have if no segment files were lost.
    #[inline]
    pub(crate) fn log_start_before_loss(&self) -> Offset {
        self.lost_segments_start.map_or(self.log_start, |lost_segments_start| lost_segments_start.min(self.log_start))
    }

    /// The local log start offset that the log would have if no segment files were lost.
    #[inline]
    pub(crate) fn local_start_before_loss(&self) -> Offset {
        self.lost_segments_start.unwrap_or(self.local_start)
    }

    /// Whether `offset` is in the log, but below its local part.
    #[inline]
    pub(crate) fn is_remote(&self, offset: Offset) -> bool {
        (self.log_start..self.local_start).contains(&offset)
    }

    /// Whether this broker's disks have no record of the log.
    #[inline]
    pub(crate) fn is_locally_empty(&self) -> bool {
        self.local_start == self.log_end
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.log_start == self.log_end
    }

    /// Whether `offset` is a valid fetch offset, which the log end offset is too.
    #[inline]
    pub(crate) fn is_in_range(&self, offset: Offset) -> bool {
        (self.log_start..=self.log_end).contains(&offset)
    }

    pub(crate) fn to_offsets(self) -> LogOffsets {
        LogOffsets { start: self.log_start.0, durable: self.durable.0, end: self.log_end.0 }
    }

    /// A batch that ends at `log_end` was appended.
    #[inline]
    pub(crate) fn advance_log_end(&mut self, log_end: Offset) {
        self.log_end = log_end;
        self.check_order();
    }

    /// The records below `durable` have become durable.
    #[inline]
    pub(crate) fn advance_durable(&mut self, durable: Offset) {
        debug_assert!(durable > self.durable, "the durable offset falls to {durable}: {self:?}");
        self.durable = durable;
        self.check_order();
    }

    /// The records below `high_watermark` are committed.
    #[inline]
    pub(crate) fn advance_high_watermark(&mut self, high_watermark: Offset) {
        assert!(high_watermark <= self.durable, "{high_watermark} is committed, but not durable here: {self:?}");
        self.high_watermark = high_watermark;
        self.check_order();
    }

    /// The records below `log_start` are deleted. A lower offset than the current one has no effect.
    pub(crate) fn advance_log_start(&mut self, log_start: Offset) {
        self.log_start = self.log_start.max(log_start);
        self.local_start = self.local_start.max(log_start);
        self.check_order();
    }

    /// Storage has deleted the segments below `local_start`. Unless the log is tiered, their records are gone.
    pub(crate) fn advance_local_start(&mut self, local_start: Offset) {
        self.local_start = self.local_start.max(local_start);
        if !self.is_tiered || marks::injected_bug!("tiering: report a local deletion as the log start") {
            self.log_start = self.local_start;
        }
        self.check_order();
    }

    /// The log is tiered, and starts at `log_start`, or at its durable end if that is lower.
    pub(crate) fn set_tiered_start(&mut self, log_start: Offset) {
        self.is_tiered = true;
        self.log_start = log_start.min(self.durable);
        self.local_start = self.local_start.max(self.log_start);
        self.high_watermark = self.high_watermark.max(self.log_start);
        self.check_order();
    }

    /// Tiering is disabled, which deletes the records that are only in remote storage.
    pub(crate) fn drop_remote_tier(&mut self) {
        (self.is_tiered, self.log_start) = (false, self.local_start);
    }

    /// Storage could not write the records from `log_end` on, and has dropped them. None of them was durable.
    pub(crate) fn drop_non_durable(&mut self, log_end: Offset) {
        // `log_end` is lower only if storage has combined this with a requested truncation. Its next event then reports that
        // truncation, and all offsets are reloaded.
        self.log_end = log_end.max(self.durable);
        self.check_order();
    }

    /// Storage has begun to delete all records and restart the log at `new_start`. [`ReplicaOffsets::reload`] follows.
    pub(crate) fn begin_full_truncation(&mut self, new_start: Offset) {
        self.high_watermark = self.high_watermark.min(new_start);
        (self.lost_segments_start, self.full_truncation) = (None, Some(new_start));
        self.check_order();
    }

    /// Takes over storage's offsets after a truncation. This can lower the high watermark.
    pub(crate) fn reload(&mut self, bounds: LogBounds) {
        assert!(bounds.start <= bounds.durable && bounds.durable <= bounds.end, "unordered offsets: {bounds:?}");
        let ReplicaOffsets {
            is_tiered,
            full_truncation,
            lost_segments_start,
            log_start,
            recovered_end,
            high_watermark,
            ..
        } = *self;
        *self = ReplicaOffsets {
            recovered_end,
            ..ReplicaOffsets::with_lost_segments(bounds, high_watermark, lost_segments_start)
        };

        // Only a full truncation removes the remote tier from the log.
        if is_tiered {
            self.set_tiered_start(if full_truncation == Some(self.local_start) { self.local_start } else { log_start });
        }
    }

    /// Takes over storage's offsets after a repair has run recovery again.
    pub(crate) fn reload_after_recovery(&mut self, bounds: LogBounds) {
        self.reload(bounds);
        self.recovered_end = self.log_end;
    }

    /// The segment files from `lost_segments_start` up to the local log start offset are lost. `None` accepts the loss
    /// as permanent.
    pub(crate) fn set_lost_segments_start(&mut self, lost_segments_start: Option<Offset>) {
        self.lost_segments_start = lost_segments_start;
    }

    /// No segment files are missing any more: a repair has restored them, or the log start offset has passed them. This can lower
    /// the start offsets.
    pub(crate) fn resolve_lost_segments_start(&mut self, bounds: LogBounds) {
        self.lost_segments_start = None;
        if !self.is_tiered {
            self.log_start = Offset(bounds.start);
        }
        self.local_start = Offset(bounds.local_start).max(self.log_start);
        self.check_order();
    }

    #[inline]
    fn check_order(&self) {
        debug_assert!(
            self.log_start <= self.local_start && self.high_watermark <= self.durable && self.durable <= self.log_end,
            "unordered offsets: {self:?}"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bounds(start: i64, durable: i64, end: i64) -> LogBounds {
        LogBounds::all_local(LogOffsets { start, durable, end })
    }

    /// Log start, local start, high watermark, durable offset and log end.
    fn values(it: &ReplicaOffsets) -> [i64; 5] {
        [it.log_start, it.local_start, it.high_watermark, it.durable, it.log_end].map(|offset| offset.0)
    }

    #[test]
    fn the_checkpointed_high_watermark_is_clamped_to_the_durable_records() {
        for (checkpointed, expected) in [(0, 10), (15, 15), (25, 20)] {
            assert_eq!(
                ReplicaOffsets::new(bounds(10, 20, 30), Offset(checkpointed)).high_watermark(),
                Offset(expected)
            );
        }
    }

    #[test]
    fn lost_segment_files_commit_nothing() {
        for (checkpointed, expected) in [(0, 10), (15, 15), (35, 35)] {
            let mut offsets =
                ReplicaOffsets::with_lost_segments(bounds(30, 40, 40), Offset(checkpointed), Some(Offset(10)));
            offsets.reload_after_recovery(bounds(30, 40, 40));
            offsets.resolve_lost_segments_start(bounds(10, 40, 40));
            assert_eq!(values(&offsets), [10, 10, expected, 40, 40]);
        }
    }

    #[test]
    fn a_record_is_appended_made_durable_committed_and_deleted() {
        let mut offsets = ReplicaOffsets::new(bounds(0, 0, 0), Offset(0));
        offsets.advance_log_end(Offset(40));
        offsets.advance_durable(Offset(30));
        offsets.advance_high_watermark(Offset(20));
        offsets.advance_log_start(Offset(10));
        offsets.advance_log_start(Offset(5));
        assert_eq!(values(&offsets), [10, 10, 20, 30, 40]);

        offsets.drop_non_durable(Offset(30));
        assert_eq!(values(&offsets), [10, 10, 20, 30, 30]);
    }

    #[test]
    fn a_failed_write_during_a_truncation_keeps_the_order() {
        let mut offsets = ReplicaOffsets::new(bounds(0, 30, 40), Offset(25));
        offsets.drop_non_durable(Offset(20));
        assert_eq!(values(&offsets), [0, 0, 25, 30, 30]);
        offsets.reload(bounds(0, 20, 20));
        assert_eq!(values(&offsets), [0, 0, 20, 20, 20]);
    }

    #[test]
    fn a_truncation_moves_the_high_watermark_into_the_new_log() {
        let mut offsets = ReplicaOffsets::new(bounds(10, 30, 30), Offset(30));
        offsets.reload(bounds(10, 20, 20));
        assert_eq!((values(&offsets), offsets.recovered_end()), ([10, 10, 20, 20, 20], Offset(30)));

        offsets.set_lost_segments_start(Some(Offset(0)));
        offsets.begin_full_truncation(Offset(50));
        offsets.reload(bounds(50, 50, 50));
        assert_eq!((values(&offsets), offsets.log_start_before_loss()), ([50; 5], Offset(50)));
    }

    #[test]
    fn the_start_of_a_tiered_log_does_not_follow_storage() {
        let mut offsets = ReplicaOffsets::new(bounds(20, 60, 60), Offset(60));
        offsets.set_tiered_start(Offset(5));
        offsets.advance_local_start(Offset(30));
        offsets.reload(bounds(30, 50, 50));
        assert_eq!(values(&offsets), [5, 30, 50, 50, 50]);

        offsets.set_lost_segments_start(Some(Offset(25)));
        assert_eq!((offsets.log_start_before_loss(), offsets.local_start_before_loss()), (Offset(5), Offset(25)));
        offsets.resolve_lost_segments_start(bounds(25, 50, 50));
        assert_eq!(values(&offsets), [5, 25, 50, 50, 50]);

        // Storage learns of a higher log start offset only later.
        offsets.advance_log_start(Offset(40));
        offsets.reload(bounds(25, 45, 45));
        assert_eq!(values(&offsets), [40, 40, 45, 45, 45]);
    }

    #[test]
    fn a_full_truncation_or_disabling_removes_the_remote_tier() {
        let mut offsets = ReplicaOffsets::new(bounds(20, 60, 60), Offset(60));
        offsets.set_tiered_start(Offset(5));
        let mut disabled = offsets;
        disabled.drop_remote_tier();
        disabled.advance_local_start(Offset(30));
        assert_eq!(values(&disabled), [30, 30, 60, 60, 60]);

        offsets.begin_full_truncation(Offset(90));
        offsets.reload(bounds(90, 90, 90));
        assert_eq!(values(&offsets), [90; 5]);
    }

    #[test]
    #[should_panic(expected = "not durable here")]
    fn non_durable_records_cannot_be_committed() {
        ReplicaOffsets::new(bounds(0, 10, 20), Offset(0)).advance_high_watermark(Offset(11));
    }
}
