//! The write side of one segment as a pure machine: which bytes may be written next, what is contiguous, what is
//! flushed, and which offset that makes durable. It does no I/O.
//!
//! ```text
//!   0        synced      written       submitted        appended      reserved
//!   | flushed   | on the device |  in flight  |  in memory   |   space     |
//! ```

use super::lost_file::ExpectedFile;
use crate::log::disk::open_file::OpenFile;
use crate::log::limits::{BLOCK_BYTES, ZERO_TERMINATOR_BYTES};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

/// The newest marks, which are searched first: the durable position is usually among them.
const RECENT_MARKS: usize = 16;

/// Full blocks are written beside a write in flight only in pieces of at least this many bytes: less is better shared
/// with the next write.
const PARALLEL_MIN: u64 = 64 << 10;

pub(crate) struct SegmentWriter {
    /// Base offset of the segment.
    pub(crate) base: i64,
    pub(crate) file: WriterFile,
    pub(crate) creation: CreationState,
    /// Space that writes may use, in bytes.
    pub(crate) reserved: u64,
    pub(crate) resizing: Resizing,
    /// True once reserving ahead failed for want of space: only what is needed is asked for.
    pub(crate) skips_preallocation: bool,
    /// Every shard has released its preallocated space since this writer last got any.
    pub(crate) has_awaited_release: bool,
    /// The file is known to have no space to spare.
    pub(crate) is_trimmed: bool,
    /// The file was trimmed since its last check began, which may therefore find it too short.
    pub(crate) is_check_outdated: bool,
    /// The file is open for writes to the page cache.
    pub(crate) is_cached: bool,
    /// True for a recycled file: behind the end lie old batches instead of zeros.
    pub(crate) is_recycled: bool,
    /// True while nobody has seen to what lies in the file's last block behind its end: a crash that took a length back may have
    /// left bytes there, which growing would show. It is cut before it is written.
    pub(crate) has_unverified_tail: bool,
    /// True from a first batch that leaves a gap until the file is open: it has to hold zeros, and `ringlog.gaps` comes first.
    pub(crate) needs_gaps_file: bool,
    pub(crate) appended: u64,
    submitted: u64,
    written: u64,
    synced: u64,
    syncing: bool,
    flights: VecDeque<Flight>,
    /// Ends of batches that are not yet durable, or not yet written.
    marks: VecDeque<BatchEnd>,
    /// The last batch end that is both.
    settled: BatchEnd,
    /// Where that batch begins, if this writer wrote it.
    settled_from: Option<BatchEnd>,
    /// It has written batches since its file was last checked for them.
    pub(crate) is_unchecked: bool,
    /// A check has found its [file lost](super::lost_file).
    pub(crate) has_lost_file: bool,
    /// The last batch end that is durable.
    durable: BatchEnd,
    /// Everything below has to be written and flushed here; what lies above becomes durable in the journal first.
    direct_upto: u64,
    /// Journaled bytes below are being written back, without a flush.
    write_back_upto: u64,
    /// Everything below is to be flushed, whatever the log's durability.
    flush_upto: u64,
    /// The end of the last bytes that became durable in the journal.
    pinned_upto: u64,
    /// What the journal has of the segment.
    cover: Cover,
    /// True once the segment takes no more batches.
    pub(crate) is_rolled: bool,
    /// Bytes of memory accounted as unwritten and not yet given back.
    unwritten_from: u64,
}

/// Bytes of a segment in the journal: `from..durable` is durable there, `durable..submitted` on its way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Cover {
    from: u64,
    durable: u64,
    submitted: u64,
}

/// How far a segment's file has been created. `set/create.rs` takes the steps.
///
/// ```text
///   Absent ─▶ Allocated ──────────────────────────▶ Done
///                 └─▶ Journaled ─▶ Unconfirmed ─────┘
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CreationState {
    Absent,
    /// It has its space, and its name is not durable. It is not written yet.
    Allocated,
    /// The same, and the journal was given its creation record with its first batches.
    Journaled,
    /// Its name is durable, so it is written. Only the journal acknowledges its batches while that record is in force.
    Unconfirmed,
    Done,
    /// Its log went out of service on the way.
    Abandoned,
}

/// What is happening to the file's length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resizing {
    No,
    Growing,
    /// The disk is full, and the shards are releasing their preallocated space.
    AwaitsRelease,
    /// Its own preallocated space goes once its writes have completed.
    AwaitsTrim,
    Trimming,
}

pub(crate) enum WriterFile {
    Closed,
    Opening,
    Open(Rc<OpenFile>),
}

/// The end of a batch, as bytes and as offset, and the chained checksum of the headers up to there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchEnd {
    pub(crate) position: u64,
    pub(crate) offset: i64,
    pub(crate) header_crc: u32,
}

struct Flight {
    range: Range<u64>,
    /// A zero block was written behind the range.
    zero_terminator: bool,
    /// It completes once it is durable.
    synced: bool,
    state: FlightState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FlightState {
    UnderWay,
    Done,
    /// It stays where it is: nothing behind it counts as written, whatever became of that.
    Failed,
}

/// A write to submit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WritePlan {
    pub(crate) range: Range<u64>,
    /// Write one more block of zeros behind the range: old bytes must not follow the end.
    pub(crate) zero_terminator: bool,
    /// Somebody waits for it to be durable.
    pub(crate) synced: bool,
}

/// The shape of writes here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteOptions {
    pub(crate) direct: bool,
    pub(crate) bytes_max: u64,
    pub(crate) in_flight_max: usize,
    /// What somebody waits for is flushed as part of its write.
    pub(crate) synced: bool,
}

impl SegmentWriter {
    /// The write side of a segment whose first `end.position` bytes are on the device, flushed.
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
            is_trimmed: false,
            is_check_outdated: false,
            is_cached: false,
            is_recycled: false,
            has_unverified_tail: false,
            needs_gaps_file: false,
            appended: at,
            submitted: at,
            written: at,
            synced: at,
            syncing: false,
            flights: VecDeque::new(),
            marks: VecDeque::new(),
            settled: end,
            settled_from: None,
            is_unchecked: false,
            has_lost_file: false,
            durable: end,
            direct_upto: at,
            write_back_upto: at,
            flush_upto: at,
            pinned_upto: at,
            cover: Cover { from: at, durable: at, submitted: at },
            is_rolled: false,
            unwritten_from: at,
        }
    }

    /// The write side of an empty segment without a file.
    pub(crate) fn without_file(base: i64) -> SegmentWriter {
        SegmentWriter {
            creation: CreationState::Absent,
            ..Writer::new(base, BatchEnd { position: 0, offset: base, header_crc: 0 })
        }
    }

    pub(crate) fn is_created(&self) -> bool {
        self.creation == CreationState::Done
    }

    /// A batch was appended that ends at `offset`, and its header joined the chained checksum.
    pub(crate) fn appended(&mut self, len: u64, offset: i64, header_crc: u32) {
        assert!(!self.is_rolled, "a rolled segment takes no batches");
        self.appended += len;
        self.marks.push_back(BatchEnd { position: self.appended, offset, header_crc });
    }

    /// The last batch end that is durable.
    pub(crate) fn durable(&self) -> BatchEnd {
        self.durable
    }

    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// What its file must show by now.
    pub(crate) fn expected_file(&self) -> ExpectedFile {
        let first = BatchEnd { position: 0, offset: self.base, header_crc: 0 };
        let batches = self
            .settled_from
            .filter(|_| self.is_unchecked || self.is_rolled)
            .map_or_else(Vec::new, |last| vec![first, last]);
        // A move to another log directory closes the file, and does not copy its reserved space.
        let reserved = if matches!(self.file, WriterFile::Open(_)) { self.reserved } else { 0 };
        ExpectedFile { len_min: self.written.max(reserved), batches }
    }

    pub(crate) fn is_quiet(&self) -> bool {
        let is_over = self.flights.iter().all(|flight| flight.state != FlightState::UnderWay);
        let is_resizing = !matches!(self.resizing, Resizing::No | Resizing::AwaitsTrim);
        let is_naming =
            !matches!(self.creation, CreationState::Absent | CreationState::Done | CreationState::Abandoned);
        is_over && !self.syncing && !is_resizing && !is_naming && !matches!(self.file, WriterFile::Opening)
    }

    pub(crate) fn has_unsubmitted(&self) -> bool {
        self.submitted < self.appended
    }

    pub(crate) fn is_written(&self) -> bool {
        self.written == self.appended
    }

    pub(crate) fn is_synced(&self) -> bool {
        self.synced == self.appended && self.is_created()
    }

    pub(crate) fn needs_sync(&self) -> bool {
        // A flush now would make nothing durable, and the write in flight needs another anyway.
        let is_early = !self.flights.is_empty() && self.written < self.direct_upto && self.written <= self.flushed();
        let is_blocked = self.syncing || self.resizing == Resizing::Trimming;
        self.synced < self.written.min(self.direct_upto) && !is_blocked && !is_early
    }

    /// Everything below is flushed.
    pub(crate) fn synced(&self) -> u64 {
        self.synced
    }

    /// Bytes at the end of which nobody has decided yet how they become durable.
    pub(crate) fn unplanned_bytes(&self) -> u64 {
        self.appended - self.direct_upto.max(self.cover.submitted)
    }

    /// Bytes at the end that are in no write and no journal block yet.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        self.appended - self.submitted.max(self.cover.submitted)
    }

    pub(crate) fn waiting_batches(&self) -> usize {
        self.batches_above(self.appended - self.waiting_bytes())
    }

    /// Bytes that are not durable yet, waiting or not.
    pub(crate) fn outstanding_bytes(&self, needs_flush: bool) -> u64 {
        self.appended - self.reached(needs_flush)
    }

    /// Bytes that were not durable at the last [`SegmentWriter::advance_durable`], or were appended since.
    pub(crate) fn unacknowledged_bytes(&self) -> u64 {
        self.appended - self.durable.position
    }

    pub(crate) fn unacknowledged_batches(&self) -> usize {
        self.batches_above(self.durable.position)
    }

    fn batches_above(&self, position: u64) -> usize {
        self.marks.len() - self.marks.partition_point(|mark| mark.position <= position)
    }

    /// Gives back the room of lists that are empty while nothing is appended.
    pub(crate) fn shrink(&mut self) {
        self.flights.shrink_to_fit();
        self.marks.shrink_to_fit();
    }

    /// Everything appended so far is written and flushed here.
    pub(crate) fn commit_directly(&mut self) {
        self.direct_upto = self.appended;
    }

    /// What the journal has of the segment is written and flushed here, too.
    pub(crate) fn flush_journaled(&mut self) {
        let end = self.journaled_end();
        (self.direct_upto, self.flush_upto) = (self.direct_upto.max(end), self.flush_upto.max(end));
    }

    /// What is written is flushed, whatever the log's durability.
    pub(crate) fn request_flush(&mut self) {
        self.flush_upto = self.flush_upto.max(self.written.min(self.direct_upto));
    }

    pub(crate) fn is_flush_requested(&self) -> bool {
        self.synced < self.flush_upto
    }

    /// Everything below will be written and flushed here without further ado.
    pub(crate) fn flushing_upto(&self, needs_flush: bool) -> u64 {
        if needs_flush { self.direct_upto } else { self.flush_upto }
    }

    /// The bytes that only the journal and memory have, and that are not on their way to the file.
    pub(crate) fn journal_only_range(&self) -> Range<u64> {
        let from = self.submitted.max(self.direct_upto).max(self.write_back_upto);
        from..from.max(self.pinned_upto)
    }

    /// The whole blocks among the [deferred](SegmentWriter::journal_only_range) bytes are written.
    pub(crate) fn write_back(&mut self) {
        self.write_back_upto = self.write_back_upto.max(self.pinned_upto - self.pinned_upto % BLOCK_BYTES);
    }

    pub(crate) fn is_writing_back(&self) -> bool {
        self.written < self.write_back_upto || self.is_flush_requested()
    }

    /// Whether what was appended has no certain place in a file yet.
    pub(crate) fn needs_allocation(&self) -> bool {
        self.appended > self.reserved
    }

    pub(crate) fn is_trimming(&self) -> bool {
        matches!(self.resizing, Resizing::AwaitsTrim | Resizing::Trimming)
    }

    /// `range` is on its way into the journal.
    pub(crate) fn submitted_to_journal(&mut self, range: Range<u64>) {
        if self.cover.submitted != range.start {
            self.cover = Cover { from: range.start, durable: range.start, submitted: range.start };
        }
        self.cover.submitted = range.end;
    }

    /// The journal has everything below `upto` that it was given.
    pub(crate) fn handle_journal_commit(&mut self, upto: u64) {
        self.cover.durable = self.cover.durable.max(upto.min(self.cover.submitted));
        self.pinned_upto = self.pinned_upto.max(upto);
    }

    /// The journal has refused or lost something. All that is not durable there yet is written here instead.
    pub(crate) fn handle_journal_failure(&mut self) {
        self.cover.submitted = self.cover.durable;
        self.commit_directly();
    }

    /// The journal made something durable that is not flushed here.
    pub(crate) fn has_unflushed_journal_data(&self) -> bool {
        self.synced < self.journaled_end()
    }

    fn journaled_end(&self) -> u64 {
        self.pinned_upto.max(if self.cover.from < self.cover.submitted { self.cover.submitted } else { 0 })
    }

    /// True while there is something to write that should not wait.
    pub(crate) fn wants_write(&self) -> bool {
        self.submitted < self.direct_upto.max(self.write_back_upto)
    }

    /// Whether it has batches, and no file is being allocated for them.
    pub(crate) fn wants_file(&self) -> bool {
        self.creation == CreationState::Absent && self.appended > 0 && self.is_closed()
    }

    /// Whether its file is closed, and is needed for a write, a flush or an allocation.
    pub(crate) fn wants_open(&self) -> bool {
        let is_needed =
            || self.wants_write() || (self.unplanned_bytes() > 0 && self.needs_allocation()) || self.needs_sync();
        self.is_closed() && matches!(self.creation, CreationState::Unconfirmed | CreationState::Done) && is_needed()
    }

    fn is_closed(&self) -> bool {
        matches!(self.file, WriterFile::Closed) && self.resizing == Resizing::No
    }

    /// An acknowledgement waits for this file, not only for the journal.
    pub(crate) fn blocks_acknowledgement(&self) -> bool {
        self.synced < self.direct_upto && (self.direct_upto > self.cover.submitted || self.cover.from > self.synced)
    }

    /// The durable end: flushed here, or flushed here and from there on in the journal.
    fn flushed(&self) -> u64 {
        if self.cover.from <= self.synced { self.synced.max(self.cover.durable) } else { self.synced }
    }

    /// The durable end for a log that needs a flush, or only a write.
    fn reached(&self, needs_flush: bool) -> u64 {
        match needs_flush {
            true => self.flushed(),
            false if self.cover.from <= self.written => self.written.max(self.cover.durable),
            false => self.written,
        }
    }

    /// The next write, if one may start now. At most one write is in flight a block.
    pub(crate) fn next_write(&self, shape: &WriteOptions) -> Option<WritePlan> {
        let end = self.writable_end().min(self.direct_upto.max(self.write_back_upto));
        if end <= self.submitted || self.flights.len() >= shape.in_flight_max || self.is_trimming() {
            return None;
        }
        // Behind unflushed bytes a flush of the whole file has to follow anyway.
        let synced = shape.synced && self.submitted < self.direct_upto && (self.synced >= self.written || self.syncing);
        if !shape.direct {
            let range = self.submitted..end.min(self.submitted + shape.bytes_max);
            return Some(WritePlan { range, zero_terminator: false, synced });
        }
        let start = self.submitted - self.submitted % BLOCK_BYTES;
        let most = start + shape.bytes_max;
        if self.flights.is_empty() {
            let range = start..end.min(most);
            let zero_terminator = self.needs_zero_terminator(&range);
            return Some(WritePlan { range, zero_terminator, synced });
        }
        let begun_block_in_flight = start != self.submitted || self.flights.iter().any(|flight| flight.zero_terminator);
        let whole = end - end % BLOCK_BYTES;
        if begun_block_in_flight || whole < start + PARALLEL_MIN {
            return None;
        }
        Some(WritePlan { range: start..whole.min(most), zero_terminator: false, synced })
    }

    /// The write was submitted, up to `end` (a driver takes only so many slices at once).
    pub(crate) fn submitted(&mut self, plan: &WritePlan, end: u64) {
        let range = plan.range.start..end;
        self.flights.push_back(Flight {
            range,
            zero_terminator: plan.zero_terminator,
            synced: plan.synced,
            state: FlightState::UnderWay,
        });
        self.submitted = end;
    }

    /// The write that began at `start` and ended at `end` completed.
    pub(crate) fn completed(&mut self, range: &Range<u64>) {
        self.end_flight(range, FlightState::Done);
        while let Some(flight) = self.flights.pop_front_if(|flight| flight.state == FlightState::Done) {
            self.written = self.written.max(flight.range.end);
            // What lies before it may have been written without a flush.
            if flight.synced && flight.range.start <= self.synced {
                self.synced = self.synced.max(flight.range.end);
            }
        }
    }

    /// The write failed and is not repeated.
    pub(crate) fn failed(&mut self, range: &Range<u64>) {
        self.end_flight(range, FlightState::Failed);
    }

    fn end_flight(&mut self, range: &Range<u64>, state: FlightState) {
        let is_it = |flight: &&mut Flight| flight.state == FlightState::UnderWay && flight.range == *range;
        let Some(flight) = self.flights.iter_mut().find(is_it) else {
            panic!("write {range:?} of segment {} was not in flight", self.base)
        };
        flight.state = state;
    }

    /// A flush starts; it covers what is returned.
    pub(crate) fn begin_sync(&mut self) -> u64 {
        self.syncing = true;
        self.written
    }

    pub(crate) fn end_sync(&mut self, upto: Option<u64>) {
        self.syncing = false;
        self.synced = self.synced.max(upto.unwrap_or(0));
    }

    /// Where durability stands now; the offset moved if it differs from the last answer.
    pub(crate) fn advance_durable(&mut self, needs_flush: bool) -> i64 {
        let upto = match self.creation {
            CreationState::Done if marks::planted!("engine: acknowledge before the write") => self.appended,
            CreationState::Done => self.reached(needs_flush),
            _ if self.cover.from == 0 => self.cover.durable,
            _ => 0,
        };
        self.durable =
            self.last_mark(upto).filter(|mark| mark.position > self.durable.position).unwrap_or(self.durable);

        let settled = self.durable.position.min(self.written);
        while let Some(mark) = self.marks.pop_front_if(|mark| mark.position <= settled) {
            (self.settled_from, self.settled, self.is_unchecked) = (Some(self.settled), mark, true);
        }
        self.durable.offset
    }

    /// Bytes that became written since the last call.
    pub(crate) fn take_newly_written(&mut self) -> u64 {
        let newly = self.written.saturating_sub(self.unwritten_from);
        self.unwritten_from = self.unwritten_from.max(self.written);
        newly
    }

    /// The last batch end that is on the device.
    pub(crate) fn last_written_batch_end(&self) -> BatchEnd {
        self.last_mark(self.written).unwrap_or(self.settled)
    }

    /// Bytes that never became written and are not counted any more: the log is given up.
    pub(crate) fn discard_unwritten(&mut self) -> u64 {
        let unwritten = self.appended - self.unwritten_from;
        self.unwritten_from = self.appended;
        unwritten
    }

    /// Whole batches that fit the reserved space.
    fn writable_end(&self) -> u64 {
        if self.appended <= self.reserved {
            return self.appended;
        }
        self.last_mark(self.reserved).map_or(self.submitted, |mark| mark.position)
    }

    /// The last of the marks at or below `position`.
    fn last_mark(&self, position: u64) -> Option<BatchEnd> {
        // A journaled log keeps thousands of marks until its segment is written, and a binary search of them misses the CPU cache.
        let recent = self.marks.iter().rev().take(RECENT_MARKS).find(|mark| mark.position <= position);
        let older = || self.marks.get(self.marks.partition_point(|mark| mark.position <= position).checked_sub(1)?);
        recent.or_else(older).copied()
    }

    fn needs_zero_terminator(&self, range: &Range<u64>) -> bool {
        let padded = range.end.next_multiple_of(BLOCK_BYTES);
        self.is_recycled && padded - range.end < ZERO_TERMINATOR_BYTES && padded + BLOCK_BYTES <= self.reserved
    }
}

#[cfg(test)]
mod tests;
