//! The offsets that delimit a log, and the one place where their order is asserted.
//!
//! ```text
//!   log start        first readable               durable                 end
//!       | not on this     | survives a crash, as     | appended, not yet    |
//!       | replica         | the topic defines it     | acknowledged         |
//! ```
//! The high watermark depends on other replicas, so the broker keeps it.
//!
//! The engine knows only the local log, so with tiered storage its log start offset is Kafka's local log start offset
//! (KIP-405). The first readable offset is higher only while the oldest segment files are lost.

use log_types::Offset;
use std::path::Path;

/// `log_start <= first_readable <= durable <= end`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offsets {
    log_start: Offset,
    first_readable: Offset,
    durable: Offset,
    end: Offset,
}

impl Offsets {
    /// The offsets of a log whose records `start..end` are all on disk.
    pub(crate) fn new(start: i64, end: i64) -> Offsets {
        Offsets { log_start: Offset(start), first_readable: Offset(start), durable: Offset(end), end: Offset(end) }
    }

    /// The log start offset: records below it were deleted on purpose. Checkpoints record this offset.
    pub(crate) fn log_start(&self) -> i64 {
        self.log_start.0
    }

    /// The first offset that this replica can read. It exceeds the log start offset while the oldest segments are
    /// missing.
    pub(crate) fn first_readable(&self) -> i64 {
        self.first_readable.0
    }

    /// The offset below which every record is durable.
    pub(crate) fn durable(&self) -> i64 {
        self.durable.0
    }

    /// The log end offset, which the next record gets.
    pub(crate) fn end(&self) -> i64 {
        self.end.0
    }

    /// The log start offset, if the segments from there to the first readable offset are missing.
    pub(crate) fn missing_start(&self) -> Option<i64> {
        (self.log_start < self.first_readable).then_some(self.log_start.0)
    }

    /// Records that the segments from `start` to the first readable offset are missing. `None` accepts their loss.
    pub(crate) fn set_missing_start(&mut self, start: Option<i64>) {
        self.log_start = start.map_or(self.first_readable, Offset);
    }

    /// A repair has restored the missing oldest segments.
    pub(crate) fn restore_first_readable(&mut self) {
        self.first_readable = self.log_start;
    }

    /// Retention or DeleteRecords has deleted the records below `start`, including any that were missing.
    pub(crate) fn advance_start(&mut self, start: i64) {
        (self.log_start, self.first_readable) = (Offset(start), Offset(start));
    }

    pub(crate) fn advance_durable(&mut self, durable: i64) {
        self.durable = Offset(durable);
    }

    pub(super) fn advance_end(&mut self, end: i64) {
        self.end = Offset(end);
    }

    /// Lowers every offset to at most `end`.
    pub(super) fn truncate_to(&mut self, end: i64) {
        for offset in [&mut self.log_start, &mut self.first_readable, &mut self.durable, &mut self.end] {
            *offset = Offset(end).min(*offset);
        }
    }

    /// Panics if the offsets of the log in `dir` are out of order. The set calls it whenever it has processed a log.
    pub(crate) fn assert_order(&self, dir: &Path) {
        let Offsets { log_start, first_readable, durable, end } = *self;
        assert!(
            log_start <= first_readable && first_readable <= durable && durable <= end,
            "{}: {self:?}",
            dir.display()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(offsets: &Offsets) -> [i64; 4] {
        offsets.assert_order(Path::new("t-0"));
        [offsets.log_start(), offsets.first_readable(), offsets.durable(), offsets.end()]
    }

    #[test]
    fn truncation_lowers_every_offset_above_the_new_end() {
        let mut offsets = Offsets::new(10, 20);
        offsets.advance_end(30);
        offsets.truncate_to(25);
        assert_eq!(values(&offsets), [10, 10, 20, 25]);
        offsets.truncate_to(8);
        assert_eq!(values(&offsets), [8, 8, 8, 8]);
    }

    #[test]
    fn missing_segments_stay_missing_until_they_are_restored_or_deleted() {
        let mut offsets = Offsets::new(10, 20);
        offsets.set_missing_start(Some(4));
        assert_eq!((values(&offsets), offsets.missing_start()), ([4, 10, 20, 20], Some(4)));

        let mut restored = offsets;
        restored.restore_first_readable();
        assert_eq!((values(&restored), restored.missing_start()), ([4, 4, 20, 20], None));

        offsets.advance_start(12);
        assert_eq!((values(&offsets), offsets.missing_start()), ([12, 12, 20, 20], None));
    }

    #[test]
    #[should_panic(expected = "t-0")]
    fn a_start_above_the_durable_offset_is_a_bug() {
        let mut offsets = Offsets::new(0, 5);
        offsets.advance_start(6);
        values(&offsets);
    }
}
