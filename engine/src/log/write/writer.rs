//! The write state of one segment: which bytes to write next, which are written and synced, and which offset is
//! therefore durable. It does no I/O; `LogSet` submits the writes and reports their completions.
//!
//! All positions are byte positions in the segment file. *Synced* bytes are covered by an fsync of that file, which is
//! also called a flush. *Durable* bytes may be acknowledged: they are synced here or in the journal, or merely written
//! if the topic's `durability` requires no fsync.
//!
//! ```text
//!   0         synced        written      submitted       appended        reserved
//!   |  synced   | not synced  |  in flight  | tail cache only | preallocated |
//! ```
//!
//! An appended batch passes four stages. Each count below covers the bytes that have yet to pass its stage.
//!
//! | Stage | Count |
//! |---|---|
//! | The flush policy routes it to the journal or to this file | [`SegmentWriter::unrouted_bytes`] |
//! | Its write to either is submitted | [`SegmentWriter::unsubmitted_bytes`] |
//! | That I/O completes, and makes it durable | [`SegmentWriter::non_durable_bytes`] |
//! | The durable offset is advanced, so that it is acknowledged | [`SegmentWriter::unacknowledged_bytes`] |

mod file_state;
mod journaled;

pub(crate) use file_state::{CreationState, Resizing, WriterFile};
pub(crate) use journaled::SharedFlushState;

use super::lost_file::ExpectedFile;
use crate::log::limits::{BLOCK_BYTES, ZERO_TERMINATOR_BYTES};
use journaled::JournalRange;
use std::collections::VecDeque;
use std::ops::Range;

/// How many of the newest batch ends are searched linearly: the durable position is usually among them.
const RECENT_BATCH_ENDS: usize = 16;

/// The smallest write that is issued while another is in flight. Fewer bytes are cheaper as part of the next write.
const PARALLEL_WRITE_BYTES_MIN: u64 = 64 << 10;

/// Tracks a segment from its first append until it is sealed.
///
/// For each group commit, the caller routes the appended bytes with [`Self::route_to_segment`] or
/// [`Self::record_journal_submitted`]. It then issues what [`Self::next_write`] and [`Self::needs_sync`] require,
/// reports the completions, and reads the result from [`Self::advance_durable`].
pub(crate) struct SegmentWriter {
    /// Base offset of the segment.
    pub(crate) base: i64,
    pub(crate) file: WriterFile,
    pub(crate) creation: CreationState,
    /// The preallocated length of the file. Writes stay below it.
    pub(crate) reserved: u64,
    pub(crate) resizing: Resizing,
    /// Preallocation has failed on a full disk, so the file grows only by what its batches need.
    pub(crate) skips_preallocation: bool,
    /// Since the file last grew, the writer has already waited once for all shards to release their unused preallocated
    /// space. If the disk is still full, a second wait would not help.
    pub(crate) has_awaited_release: bool,
    /// The file is known to have no unused preallocated space.
    pub(crate) is_shrunk: bool,
    /// The file was shrunk while a check for a lost file was running, so that check may wrongly find it too short.
    pub(crate) is_lost_file_check_outdated: bool,
    /// The file is open for buffered writes instead of direct I/O.
    pub(crate) is_buffered: bool,
    /// The file belonged to a deleted segment, so old batches follow its end instead of zeros.
    pub(crate) is_recycled: bool,
    /// The file must be truncated before the next write. A crash can roll back its length but leave stale bytes in its
    /// last block, which growing the file would expose.
    pub(crate) has_unverified_tail: bool,
    /// The first batch starts above the base offset, and the file is not open yet. It must not be a recycled file, and
    /// `ringlog.gaps` must be durable before it is written.
    pub(crate) needs_gaps_file: bool,
    /// The end of the last appended batch.
    pub(crate) appended: u64,
    submitted: u64,
    written: u64,
    synced: u64,
    is_syncing: bool,
    /// The writes between `written` and `submitted`, in file order.
    in_flight: VecDeque<InFlightWrite>,
    /// The ends of the batches that are not yet both durable and written to this file.
    batch_ends: VecDeque<BatchEnd>,
    /// The end of the last batch that is both durable and written to this file.
    last_complete: BatchEnd,
    /// The start of that batch, if this writer wrote it.
    last_complete_start: Option<BatchEnd>,
    /// Batches were written since the last check that the file at the segment's path has them.
    pub(crate) needs_lost_file_check: bool,
    /// A check has found that the [file was deleted or replaced](super::lost_file).
    pub(crate) has_lost_file: bool,
    /// The end of the last durable batch.
    durable: BatchEnd,
    /// Bytes below this position may have been acknowledged without an fsync.
    unsynced_acks_upto: u64,
    /// Bytes below this position are routed to this file, and do not wait for the journal. Those above go to the
    /// journal, or are not routed yet.
    segment_routed_upto: u64,
    /// Journaled bytes below this position are being written back to this file, without a flush.
    write_back_upto: u64,
    /// Journaled bytes below this position are being written back, and then flushed together with other files.
    shared_flush_upto: u64,
    /// That shared flush is in flight.
    is_in_shared_flush: bool,
    /// A shared flush has failed, so the success of a concurrent one proves nothing.
    has_failed_flush: bool,
    /// Bytes below this position must be flushed, whatever the log's durability setting.
    flush_upto: u64,
    /// The end of the last bytes that became durable in the journal. The journal must keep them until this file is
    /// flushed that far.
    pinned_upto: u64,
    journal: JournalRange,
    /// The segment was rolled, and takes no more batches.
    pub(crate) is_rolled: bool,
    /// Bytes from this position on still count against the shard's limit on unwritten bytes.
    unwritten_from: u64,
}

/// The end of a batch: its byte position, the next offset, and the chained checksum of all batch headers up to there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchEnd {
    pub(crate) position: u64,
    pub(crate) offset: i64,
    pub(crate) header_crc: u32,
}

struct InFlightWrite {
    range: Range<u64>,
    /// The write includes a block of zeros after the range.
    zero_terminator: bool,
    /// The write includes an fsync, so its bytes are synced when it completes.
    synced: bool,
    state: WriteState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteState {
    Pending,
    Done,
    /// The write stays in the queue, so that no later write counts as written even if it succeeds.
    Failed,
}

/// A write to submit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WritePlan {
    pub(crate) range: Range<u64>,
    /// Write a block of zeros after the range, so that recovery cannot mistake a recycled file's old bytes for a batch.
    pub(crate) zero_terminator: bool,
    /// Flush as part of the write, because a group commit is waiting for it.
    pub(crate) synced: bool,
}

/// How a segment's writes are issued.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteOptions {
    /// Use direct I/O, which writes whole blocks.
    pub(crate) direct: bool,
    pub(crate) bytes_max: u64,
    pub(crate) in_flight_max: usize,
    /// Combine a group commit's write and flush into one operation.
    pub(crate) synced: bool,
}

impl SegmentWriter {
    /// A writer for an existing segment that is written and synced up to `end`.
    pub(crate) fn new(base: i64, end: BatchEnd) -> SegmentWriter {
        let at = end.position;
        SegmentWriter {
            base,
            file: WriterFile::Closed,
            creation: CreationState::Done,
            reserved: 0,
            resizing: Resizing::No,
            skips_preallocation: false,
            has_awaited_release: false,
            is_shrunk: false,
            is_lost_file_check_outdated: false,
            is_buffered: false,
            is_recycled: false,
            has_unverified_tail: false,
            needs_gaps_file: false,
            appended: at,
            submitted: at,
            written: at,
            synced: at,
            is_syncing: false,
            in_flight: VecDeque::new(),
            batch_ends: VecDeque::new(),
            last_complete: end,
            last_complete_start: None,
            needs_lost_file_check: false,
            has_lost_file: false,
            durable: end,
            unsynced_acks_upto: at,
            segment_routed_upto: at,
            write_back_upto: at,
            shared_flush_upto: at,
            is_in_shared_flush: false,
            has_failed_flush: false,
            flush_upto: at,
            pinned_upto: at,
            journal: JournalRange { from: at, durable: at, submitted: at },
            is_rolled: false,
            unwritten_from: at,
        }
    }

    /// A writer for a new segment, whose file is yet to be created.
    pub(crate) fn without_file(base: i64) -> SegmentWriter {
        SegmentWriter {
            creation: CreationState::Absent,
            ..SegmentWriter::new(base, BatchEnd { position: 0, offset: base, header_crc: 0 })
        }
    }

    pub(crate) fn is_created(&self) -> bool {
        self.creation == CreationState::Done
    }

    /// Records an appended batch of `len` bytes. `offset` is the log end offset after it, and `header_crc` includes its
    /// header.
    pub(crate) fn record_append(&mut self, len: u64, offset: i64, header_crc: u32) {
        assert!(!self.is_rolled, "a rolled segment takes no batches");
        self.appended += len;
        self.batch_ends.push_back(BatchEnd { position: self.appended, offset, header_crc });
    }

    /// The end of the last durable batch, as of the last [`Self::advance_durable`].
    pub(crate) fn durable(&self) -> BatchEnd {
        self.durable
    }

    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// What the file at the segment's path must contain, unless it was deleted or replaced.
    pub(crate) fn expected_file(&self) -> ExpectedFile {
        let first = BatchEnd { position: 0, offset: self.base, header_crc: 0 };
        let batches = self
            .last_complete_start
            .filter(|_| self.needs_lost_file_check || self.is_rolled)
            .map_or_else(Vec::new, |last| vec![first, last]);
        // A move to another log directory closes the file, and does not copy its reserved space.
        let reserved = if matches!(self.file, WriterFile::Open(_)) { self.reserved } else { 0 };
        ExpectedFile { len_min: self.written.max(reserved), batches }
    }

    /// Whether no operation on the file is in flight: no write, flush, resize, open or creation.
    pub(crate) fn has_no_io_in_flight(&self) -> bool {
        let are_writes_finished = self.in_flight.iter().all(|write| write.state != WriteState::Pending);
        let is_resizing = !matches!(self.resizing, Resizing::No | Resizing::AwaitsShrink);
        let is_being_created =
            !matches!(self.creation, CreationState::Absent | CreationState::Done | CreationState::Abandoned);
        are_writes_finished
            && !self.is_syncing
            && !self.is_in_shared_flush
            && !is_resizing
            && !is_being_created
            && !matches!(self.file, WriterFile::Opening)
    }

    /// Whether any appended bytes, even journaled ones, have yet to be submitted to this file.
    pub(crate) fn has_bytes_to_write(&self) -> bool {
        self.submitted < self.appended
    }

    pub(crate) fn is_written(&self) -> bool {
        self.written == self.appended
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.synced == self.appended && self.is_created()
    }

    /// Whether written bytes that were routed to this file await an fsync that can start now.
    pub(crate) fn needs_sync(&self) -> bool {
        // If the written bytes are already durable in the journal, wait for the write in flight, so that one fsync
        // covers both.
        let awaits_write = !self.in_flight.is_empty()
            && self.written < self.segment_routed_upto
            && self.written <= self.power_safe_end();
        let is_blocked = self.is_syncing || self.resizing == Resizing::Shrinking;
        self.synced < self.written.min(self.segment_routed_upto) && !is_blocked && !awaits_write
    }

    /// The position up to which the file is synced.
    pub(crate) fn synced(&self) -> u64 {
        self.synced
    }

    /// Whether a power failure could still drop batches that were acknowledged without an fsync.
    pub(crate) fn has_unsynced_acks(&self) -> bool {
        self.power_safe_end() < self.unsynced_acks_upto
    }

    /// The appended bytes for which the flush policy has not yet chosen the journal or this file.
    pub(crate) fn unrouted_bytes(&self) -> u64 {
        self.appended - self.segment_routed_upto.max(self.journal.submitted)
    }

    /// The appended bytes that were submitted neither to this file nor to the journal.
    pub(crate) fn unsubmitted_bytes(&self) -> u64 {
        self.appended - self.submitted.max(self.journal.submitted)
    }

    pub(crate) fn unsubmitted_batches(&self) -> usize {
        self.batches_above(self.appended - self.unsubmitted_bytes())
    }

    /// The appended bytes that are not durable yet, whether submitted or not.
    pub(crate) fn non_durable_bytes(&self, needs_fsync: bool) -> u64 {
        self.appended - self.durable_position(needs_fsync)
    }

    /// Bytes that were not durable at the last [`SegmentWriter::advance_durable`], or were appended since.
    pub(crate) fn unacknowledged_bytes(&self) -> u64 {
        self.appended - self.durable.position
    }

    pub(crate) fn unacknowledged_batches(&self) -> usize {
        self.batches_above(self.durable.position)
    }

    fn batches_above(&self, position: u64) -> usize {
        self.batch_ends.len() - self.batch_ends.partition_point(|end| end.position <= position)
    }

    /// Frees the queues' spare capacity, for an idle log.
    pub(crate) fn shrink(&mut self) {
        self.in_flight.shrink_to_fit();
        self.batch_ends.shrink_to_fit();
    }

    /// Routes everything that was appended so far to this file instead of the journal. It starts no I/O, and the log's
    /// durability setting decides whether an fsync follows the write.
    pub(crate) fn route_to_segment(&mut self) {
        self.segment_routed_upto = self.appended;
    }

    /// Requests a flush of the written bytes, whatever the log's durability setting.
    pub(crate) fn request_flush(&mut self) {
        self.flush_upto = self.flush_upto.max(self.written.min(self.segment_routed_upto));
    }

    pub(crate) fn is_flush_requested(&self) -> bool {
        self.synced < self.flush_upto
    }

    /// The position up to which this file will be written and flushed without a further request.
    pub(crate) fn flushing_upto(&self, needs_fsync: bool) -> u64 {
        self.shared_flush_upto.max(if needs_fsync { self.segment_routed_upto } else { self.flush_upto })
    }

    /// Whether the appended bytes exceed the preallocated space.
    pub(crate) fn needs_allocation(&self) -> bool {
        self.appended > self.reserved
    }

    pub(crate) fn is_shrinking(&self) -> bool {
        matches!(self.resizing, Resizing::AwaitsShrink | Resizing::Shrinking)
    }

    /// Whether a group commit or a write-back has bytes that are not submitted yet.
    pub(crate) fn wants_write(&self) -> bool {
        self.submitted < self.segment_routed_upto.max(self.write_back_upto)
    }

    /// Whether the segment has batches, and the creation of its file has not begun.
    pub(crate) fn wants_file(&self) -> bool {
        self.creation == CreationState::Absent && self.appended > 0 && self.is_file_closed()
    }

    /// Whether its file is closed, and is needed for a write, a flush or an allocation.
    pub(crate) fn wants_open(&self) -> bool {
        let is_needed =
            || self.wants_write() || (self.unrouted_bytes() > 0 && self.needs_allocation()) || self.needs_sync();
        self.is_file_closed()
            && matches!(self.creation, CreationState::AwaitsCancellation | CreationState::Done)
            && is_needed()
    }

    fn is_file_closed(&self) -> bool {
        matches!(self.file, WriterFile::Closed) && self.resizing == Resizing::No
    }

    /// Whether an acknowledgement waits for I/O on this file, and not only for the journal.
    pub(crate) fn blocks_acknowledgement(&self) -> bool {
        self.synced < self.segment_routed_upto
            && (self.segment_routed_upto > self.journal.submitted || self.journal.from > self.synced)
    }

    /// The end of the bytes that survive a power failure: those synced in this file, and the journaled ones that
    /// follow them without a gap.
    fn power_safe_end(&self) -> u64 {
        if self.journal.from <= self.synced { self.synced.max(self.journal.durable) } else { self.synced }
    }

    /// The end of the bytes that may be acknowledged. Without `needs_fsync`, being written is enough.
    fn durable_position(&self, needs_fsync: bool) -> u64 {
        match needs_fsync {
            true => self.power_safe_end(),
            false if self.journal.from <= self.written => self.written.max(self.journal.durable),
            false => self.written,
        }
    }

    /// The next write, if one may start now. Writes in flight never overlap in a block.
    pub(crate) fn next_write(&self, options: &WriteOptions) -> Option<WritePlan> {
        let end = self.writable_end().min(self.segment_routed_upto.max(self.write_back_upto));
        if end <= self.submitted || self.in_flight.len() >= options.in_flight_max || self.is_shrinking() {
            return None;
        }

        // After bytes that are not synced, an fsync of the whole file has to follow anyway, so a synced write would
        // gain nothing.
        let synced = options.synced
            && self.submitted < self.segment_routed_upto
            && (self.synced >= self.written || self.is_syncing);
        if !options.direct {
            let range = self.submitted..end.min(self.submitted + options.bytes_max);
            return Some(WritePlan { range, zero_terminator: false, synced });
        }

        // A direct write starts at a block boundary, so it rewrites the partial last block of the previous write.
        let start = self.submitted - self.submitted % BLOCK_BYTES;
        let end_max = start + options.bytes_max;
        if self.in_flight.is_empty() {
            let range = start..end.min(end_max);
            let zero_terminator = self.needs_zero_terminator(&range);
            return Some(WritePlan { range, zero_terminator, synced });
        }

        // A concurrent write must not share a block with an earlier one, and leaves its own partial block to a later
        // one.
        let is_last_block_in_flight =
            start != self.submitted || self.in_flight.iter().any(|write| write.zero_terminator);
        let whole_blocks_end = end - end % BLOCK_BYTES;
        if is_last_block_in_flight || whole_blocks_end < start + PARALLEL_WRITE_BYTES_MIN {
            return None;
        }
        Some(WritePlan { range: start..whole_blocks_end.min(end_max), zero_terminator: false, synced })
    }

    /// Records that `plan` was submitted up to `end`, which is before the end of its range if it had too many slices
    /// for one write.
    pub(crate) fn record_write_submitted(&mut self, plan: &WritePlan, end: u64) {
        debug_assert!(end <= plan.range.end, "a write stays within its plan");
        let range = plan.range.start..end;
        self.in_flight.push_back(InFlightWrite {
            range,
            zero_terminator: plan.zero_terminator,
            synced: plan.synced,
            state: WriteState::Pending,
        });
        self.submitted = end;
    }

    /// Records that the write of `range` has completed. Only a contiguous prefix of the file counts as written.
    pub(crate) fn record_write_completed(&mut self, range: &Range<u64>) {
        self.finish_write(range, WriteState::Done);
        while let Some(write) = self.in_flight.pop_front_if(|write| write.state == WriteState::Done) {
            self.written = self.written.max(write.range.end);
            // A synced write says nothing about earlier bytes that were written without a flush.
            if write.synced && write.range.start <= self.synced {
                self.synced = self.synced.max(write.range.end);
            }
        }
    }

    /// Records that the write of `range` has failed. It is not retried.
    pub(crate) fn record_write_failed(&mut self, range: &Range<u64>) {
        self.finish_write(range, WriteState::Failed);
    }

    fn finish_write(&mut self, range: &Range<u64>, state: WriteState) {
        let is_this_write = |write: &&mut InFlightWrite| write.state == WriteState::Pending && write.range == *range;
        let Some(write) = self.in_flight.iter_mut().find(is_this_write) else {
            panic!("write {range:?} of segment {} was not in flight", self.base)
        };
        write.state = state;
    }

    /// Records the start of an fsync, and returns the position up to which it covers the file.
    pub(crate) fn begin_sync(&mut self) -> u64 {
        self.is_syncing = true;
        self.written
    }

    /// Records the end of an fsync. `upto` is the result of [`Self::begin_sync`], or `None` if the fsync failed.
    pub(crate) fn end_sync(&mut self, upto: Option<u64>) {
        self.is_syncing = false;
        self.synced = self.synced.max(upto.filter(|_| !self.has_failed_flush).unwrap_or(0));
    }

    /// Advances the durable position past the completed writes and flushes, and returns the durable offset.
    pub(crate) fn advance_durable(&mut self, needs_fsync: bool) -> i64 {
        let upto = match self.creation {
            CreationState::Done if marks::injected_bug!("engine: acknowledge before the write") => self.appended,
            CreationState::Done => self.durable_position(needs_fsync),
            // Until the file exists durably, only a journal that has the segment from its first byte can restore it.
            _ if self.journal.from == 0 => self.journal.durable,
            _ => 0,
        };
        self.durable =
            self.last_batch_end(upto).filter(|end| end.position > self.durable.position).unwrap_or(self.durable);
        if !needs_fsync {
            self.unsynced_acks_upto = self.durable.position;
        }

        // A batch end is needed until its batch is both durable and written, which happens in either order.
        let complete_end = self.durable.position.min(self.written);
        while let Some(batch_end) = self.batch_ends.pop_front_if(|end| end.position <= complete_end) {
            (self.last_complete_start, self.last_complete, self.needs_lost_file_check) =
                (Some(self.last_complete), batch_end, true);
        }
        self.durable.offset
    }

    /// The bytes that were written since the last call. They no longer count as unwritten.
    pub(crate) fn take_newly_written(&mut self) -> u64 {
        let newly_written = self.written.saturating_sub(self.unwritten_from);
        self.unwritten_from = self.unwritten_from.max(self.written);
        newly_written
    }

    /// The end of the last batch that is completely written to this file.
    pub(crate) fn last_written_batch_end(&self) -> BatchEnd {
        self.last_batch_end(self.written).unwrap_or(self.last_complete)
    }

    /// Stops counting the bytes that will never be written, because the log is truncated or deleted. Returns how many.
    pub(crate) fn discard_unwritten(&mut self) -> u64 {
        let unwritten = self.appended - self.unwritten_from;
        self.unwritten_from = self.appended;
        unwritten
    }

    /// The end of the last batch that fits the preallocated space.
    fn writable_end(&self) -> u64 {
        if self.appended <= self.reserved {
            return self.appended;
        }
        self.last_batch_end(self.reserved).map_or(self.submitted, |end| end.position)
    }

    /// The last tracked batch end at or below `position`.
    fn last_batch_end(&self, position: u64) -> Option<BatchEnd> {
        // A journaled log keeps thousands of batch ends until its segment is written, and a binary search of them
        // misses the CPU cache.
        let recent = self.batch_ends.iter().rev().take(RECENT_BATCH_ENDS).find(|end| end.position <= position);
        let older =
            || self.batch_ends.get(self.batch_ends.partition_point(|end| end.position <= position).checked_sub(1)?);
        recent.or_else(older).copied()
    }

    /// Whether the zero padding of the write's last block is shorter than a batch header, so that a recycled file's old
    /// bytes could complete one.
    fn needs_zero_terminator(&self, range: &Range<u64>) -> bool {
        let padded = range.end.next_multiple_of(BLOCK_BYTES);
        self.is_recycled && padded - range.end < ZERO_TERMINATOR_BYTES && padded + BLOCK_BYTES <= self.reserved
    }
}

#[cfg(test)]
mod tests;
