//! Steps through the batches of a segment for a read, and validates each against the segment's index.

use super::reader::PlannedSegment;
use crate::log::event::ReadError;
use crate::log::format::index::{HeaderRule, ScanStart, epoch_at};
use crate::log::format::scan::{Parsed, Stop, parse_batch};
use crate::mem::Slice;
use records::batch::BatchView;
use records::batch::layout::HEADER_LEN;
use std::ops::Range;

/// A position in a segment that advances batch by batch.
pub(super) struct Cursor<'a> {
    pub(super) segment: &'a PlannedSegment,
    pub(super) position: u64,
    /// The bytes needed at `position`: the size of the batch there, or of a header if that is not known yet.
    pub(super) bytes_needed: usize,
    /// The position in the segment of the current extent.
    pub(super) extent_at: u64,
    /// The CRCs of that extent's batches are verified below this position.
    pub(super) verified_end: u64,
    pub(super) has_hit_cache: bool,
    /// The expected base offset and leader epoch of the batch at `position`.
    rule: HeaderRule,
    /// See [`ScanStart::epochs`].
    epochs: Option<Vec<(i32, i64)>>,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(segment: &'a PlannedSegment, start: ScanStart) -> Cursor<'a> {
        let ScanStart { position, rule, epochs } = start;
        Cursor {
            segment,
            position,
            bytes_needed: HEADER_LEN,
            extent_at: 0,
            verified_end: 0,
            has_hit_cache: false,
            rule,
            epochs,
        }
    }

    /// The position at which a disk read must stop. The next range that is known to be damaged may be a bad sector,
    /// which would fail the whole read.
    pub(super) fn readable_end(&self) -> u64 {
        let damaged_ranges = self.segment.damage.borrow();
        let needed_end = self.position + self.bytes_needed as u64;
        let next = damaged_ranges
            .iter()
            .find(|damaged| self.segment.has_exact_damage_bounds && damaged.position >= needed_end);
        next.map_or(self.segment.written_bytes, |damaged| damaged.position.min(self.segment.written_bytes))
    }

    /// Moves past the damaged ranges below `from` whose exact bounds are known, and fails if `from` is in one.
    pub(super) fn skip_damaged_ranges(&mut self, from: i64) -> Result<(), ReadError> {
        let segment = self.segment;
        for damaged in segment
            .damage
            .borrow()
            .iter()
            .filter(|damaged| segment.has_exact_damage_bounds && damaged.base_offset <= from)
        {
            if from < damaged.end_offset {
                self.position = damaged.position;
                return Err(self.corrupt(damaged.base_offset, damaged.reason.clone()));
            }
            if self.position < damaged.position + damaged.bytes {
                self.position = damaged.position + damaged.bytes;
                self.rule.advance_to(damaged.end_offset);
            }
        }
        Ok(())
    }

    /// Validates the batches in `extent`, and passes those that end at or after `from` to `visit`, with their ranges in
    /// the extent. Stops before the batch for which `visit` returns false, or at the end of the extent.
    pub(super) fn visit_batches(
        &mut self,
        extent: &Slice,
        from: i64,
        mut visit: impl FnMut(&BatchView<'_>, Range<usize>) -> bool,
    ) -> Result<(), ReadError> {
        loop {
            let start = (self.position - self.extent_at) as usize;
            let rest = &extent[start..];
            let remaining = self.segment.written_bytes - self.position;
            if remaining == 0 || ((rest.len() < HEADER_LEN) && (rest.len() as u64) < remaining) {
                self.bytes_needed = HEADER_LEN;
                return Ok(());
            }

            // Batches that were verified when the extent was loaded need no second CRC check.
            let verified = BatchView::parse(&rest[..self.verified_end.saturating_sub(self.position) as usize]);
            let next = verified
                .map_or_else(|_| parse_or_skip(rest, remaining, from, &self.rule), |(view, _)| Parsed::Batch(view));
            match next {
                Parsed::Partial(bytes_needed) => {
                    self.bytes_needed = bytes_needed;
                    return Ok(());
                }
                Parsed::Bad(stop) => {
                    let base = rest.first_chunk().map_or(-1, |raw| i64::from_be_bytes(*raw));
                    return Err(self.corrupt(base, stop.to_string()));
                }
                Parsed::Batch(view) => {
                    // The CRC does not cover the base offset and the leader epoch, so they are checked against the
                    // index.
                    let range = start..start + view.size_bytes();
                    let header = self.rule.check(view.base_offset(), view.leader_epoch());
                    let header = header
                        .and_then(|()| self.check_end_offset(&view, &extent[range.end..]))
                        .and_then(|()| self.check_epoch(&view));
                    header.map_err(|reason| self.corrupt(view.base_offset(), reason))?;
                    if view.last_offset() >= from {
                        self.check_known_damage()?;
                        if !visit(&view, range.clone()) {
                            return Ok(());
                        }
                    }
                    self.position += range.len() as u64;
                    self.bytes_needed = HEADER_LEN;
                    self.rule.advance_to(view.next_offset());
                }
            }
        }
    }

    /// After a gap, the header rule accepts any higher base offset. The batch must then at least end before the
    /// `following` one begins.
    fn check_end_offset(&self, view: &BatchView<'_>, following: &[u8]) -> Result<(), String> {
        if self.rule.is_exact() {
            return Ok(());
        }
        let next = following.first_chunk().map(|raw| i64::from_be_bytes(*raw));
        // A following base offset that is out of range is itself corrupt, and says nothing about this batch.
        let limit =
            next.filter(|base| (self.rule.next + 1..self.segment.end).contains(base)).unwrap_or(self.segment.end);
        if view.next_offset() <= limit {
            return Ok(());
        }
        Err(format!("the batch ends at offset {}, expected {limit} at most", view.next_offset()))
    }

    /// In a log that Ringlog wrote, the index has each batch's epoch even in a segment with gaps. A batch that was
    /// converted from an old message format has none.
    fn check_epoch(&self, view: &BatchView<'_>) -> Result<(), String> {
        let Some(epochs) = self.epochs.as_ref().filter(|_| self.segment.is_written_by_ringlog) else { return Ok(()) };
        let (got, expected) = (view.leader_epoch(), epoch_at(epochs, view.base_offset()));
        if got == expected || got == -1 {
            return Ok(());
        }
        Err(format!("leader epoch {got}, expected {expected}"))
    }

    /// Fails if the current batch is in a range that is known to be corrupt.
    fn check_known_damage(&self) -> Result<(), ReadError> {
        let damage = self.segment.damage.borrow();
        let known = damage.iter().find(|damage| damage.covers(self.position));
        known.map_or(Ok(()), |known| Err(self.corrupt(known.base_offset, known.reason.clone())))
    }

    /// Checks that the last batch ends at the segment's end offset. A corrupt header could otherwise hide its last
    /// records.
    pub(super) fn check_end(&self) -> Result<(), ReadError> {
        if self.rule.next == self.segment.end {
            return Ok(());
        }
        // Missing segments must not be mistaken for a gap that compaction left.
        self.check_known_damage()?;
        if !self.rule.is_exact() {
            return Ok(());
        }
        let reason = format!("the last batch ends at offset {}, expected {}", self.rule.next, self.segment.end);
        Err(self.corrupt(self.rule.next, reason))
    }

    pub(super) fn corrupt(&self, base_offset: i64, reason: String) -> ReadError {
        ReadError::Corrupt { file: self.segment.path.clone(), position: self.position, base_offset, reason }
    }
}

/// As [`parse_batch`], but skips the CRC check of a batch that ends below `from`, if the next base offset will confirm
/// its end. The batches after a corrupt one thus stay readable.
fn parse_or_skip<'a>(bytes: &'a [u8], remaining: u64, from: i64, rule: &HeaderRule) -> Parsed<'a> {
    if rule.is_exact()
        && let Ok((view, _)) = BatchView::parse(bytes)
        && view.last_offset() < from
    {
        return Parsed::Batch(view);
    }
    match parse_batch(bytes, remaining, i64::MIN, true) {
        Parsed::Bad(Stop::EndOfFile) => Parsed::Bad(Stop::Short),
        parsed => parsed,
    }
}
