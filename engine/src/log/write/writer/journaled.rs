//! A segment writer's bookkeeping of the bytes that were written to the journal, and of their write-back.

use super::{Resizing, SegmentWriter, WriterFile};
use crate::io::FileId;
use crate::log::limits::BLOCK_BYTES;
use std::ops::Range;

/// The latest contiguous range of the segment that was sent to the journal: `from..durable` is durable there, and
/// `durable..submitted` is in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct JournalRange {
    pub(super) from: u64,
    pub(super) durable: u64,
    pub(super) submitted: u64,
}

/// Whether a segment can take part in the next shared flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SharedFlushState {
    /// Its write-back has not completed.
    Writing,
    Ready(FileId),
    /// It needs a flush of its own.
    Unable,
    /// It has had one.
    Synced,
}

impl SegmentWriter {
    /// Records that `range` was sent to the journal.
    pub(crate) fn record_journal_submitted(&mut self, range: Range<u64>) {
        if self.journal.submitted != range.start {
            self.journal = JournalRange { from: range.start, durable: range.start, submitted: range.start };
        }
        debug_assert!(range.end <= self.appended, "only appended bytes are journaled");
        self.journal.submitted = range.end;
    }

    /// Records that the bytes that were sent to the journal are durable there up to `upto`.
    pub(crate) fn handle_journal_flush(&mut self, upto: u64) {
        self.journal.durable = self.journal.durable.max(upto.min(self.journal.submitted));
        self.pinned_upto = self.pinned_upto.max(upto);
    }

    /// The journal has rejected a record or failed to write it. All bytes that are not durable there are routed to the
    /// segment file instead.
    pub(crate) fn handle_journal_failure(&mut self) {
        self.journal.submitted = self.journal.durable;
        self.route_to_segment();
    }

    /// The bytes that are durable in the journal, and whose write-back to this file has not been requested.
    pub(crate) fn journal_only_range(&self) -> Range<u64> {
        let from = self.submitted.max(self.segment_routed_upto).max(self.write_back_upto);
        from..from.max(self.pinned_upto)
    }

    /// Requests the write-back of the whole blocks in [`Self::journal_only_range`].
    pub(crate) fn write_back(&mut self) {
        self.write_back_upto = self.write_back_upto.max(self.pinned_upto - self.pinned_upto % BLOCK_BYTES);
    }

    /// Requests that all journaled bytes are written to this file and flushed, so that the journal can release them.
    pub(crate) fn flush_journaled(&mut self) {
        self.flush_journaled_upto(self.journaled_end());
    }

    /// As [`Self::flush_journaled`], for the bytes below `end`.
    pub(crate) fn flush_journaled_upto(&mut self, end: u64) {
        debug_assert!(end <= self.appended, "only appended bytes are flushed");
        (self.segment_routed_upto, self.flush_upto) = (self.segment_routed_upto.max(end), self.flush_upto.max(end));
    }

    /// Requests the write-back of the journaled bytes below `end`, or of all, for a shared flush. Once
    /// [`Self::shared_flush_state`] is ready, the caller calls [`Self::begin_shared_flush`] or [`Self::flush_alone`].
    pub(crate) fn write_back_for_shared_flush(&mut self, end: Option<u64>) {
        let end = end.unwrap_or(self.pinned_upto);
        debug_assert!(end <= self.pinned_upto, "only bytes that are durable in the journal wait for a shared flush");
        (self.write_back_upto, self.shared_flush_upto) =
            (self.write_back_upto.max(end), self.shared_flush_upto.max(end));
    }

    pub(crate) fn shared_flush_state(&self) -> SharedFlushState {
        match &self.file {
            _ if self.synced >= self.shared_flush_upto => SharedFlushState::Synced,
            _ if self.written < self.shared_flush_upto => SharedFlushState::Writing,
            WriterFile::Open(file) if !self.is_buffered && self.resizing != Resizing::Shrinking => {
                SharedFlushState::Ready(file.id)
            }
            _ => SharedFlushState::Unable,
        }
    }

    /// Records the start of a shared flush, and returns the position up to which it covers the file.
    pub(crate) fn begin_shared_flush(&mut self) -> u64 {
        assert!(!std::mem::replace(&mut self.is_in_shared_flush, true), "a shard has one shared flush per directory");
        self.written
    }

    /// `upto` is the result of [`Self::begin_shared_flush`], or `None` if the flush does not count.
    pub(crate) fn end_shared_flush(&mut self, upto: Option<u64>) {
        assert!(std::mem::take(&mut self.is_in_shared_flush), "a writer outlives its shared flush");
        self.synced = self.synced.max(upto.unwrap_or(0));
    }

    pub(crate) fn record_shared_flush_failure(&mut self) {
        self.has_failed_flush = true;
    }

    /// Requests a flush of this file in the place of the shared one.
    pub(crate) fn flush_alone(&mut self) {
        self.flush_journaled_upto(self.shared_flush_upto);
    }

    /// Whether [`SegmentWriter::flush_journaled`] would request anything that is not requested yet.
    pub(crate) fn needs_flush_request(&self) -> bool {
        self.segment_routed_upto.min(self.flush_upto) < self.journaled_end()
    }

    pub(crate) fn is_writing_back(&self) -> bool {
        self.written < self.write_back_upto || self.is_flush_requested()
    }

    /// Whether bytes were sent to the journal that are not yet flushed to this file.
    pub(crate) fn has_unflushed_journal_data(&self) -> bool {
        self.synced < self.journaled_end()
    }

    fn journaled_end(&self) -> u64 {
        self.pinned_upto.max(if self.journal.from < self.journal.submitted { self.journal.submitted } else { 0 })
    }
}
