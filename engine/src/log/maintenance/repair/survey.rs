//! Finds the corrupt or missing ranges of a segment. Unlike recovery's scan, it continues past a destroyed header by
//! searching for the next batch.

use super::RepairError;
use super::window::Window;
use crate::log::damage::Damage;
use crate::log::format::index::{IndexedBatch, SegmentIndex, epoch_at};
use records::batch::BatchHeader;
use records::batch::layout::HEADER_LEN;
use std::ops::Range;

/// The expected properties of a segment, which are known without reading its file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Expected {
    pub(crate) offsets: Range<i64>,
    /// Recovery has not found the end of this last segment: intact batches may follow `offsets`, and then a torn write.
    pub(crate) is_open_ended: bool,
    pub(crate) may_have_gaps: bool,
    /// An offset, and the chained checksum of all batch headers below it. Headers include each batch's checksum.
    pub(crate) header_checksum: Option<(i64, u32)>,
    /// The leader epochs up to the offset of that checksum, if it comes from an index.
    pub(crate) epochs: Option<Vec<(i32, i64)>>,
    /// The leader epochs of the nearest readable batches on either side of the segment.
    pub(crate) epoch_before: Option<i32>,
    pub(crate) epoch_after: Option<i32>,
}

impl Expected {
    pub(crate) fn trust(&mut self, index: &SegmentIndex) {
        if index.base_offset == self.offsets.start && index.batches > 0 && index.end_offset <= self.offsets.end {
            self.header_checksum = Some((index.end_offset, index.header_crc));
            self.epochs = Some(index.epochs.clone());
            self.may_have_gaps |= !index.plain;
        }
    }

    pub(super) fn header_checksum_covers(&self, offset: i64) -> bool {
        self.header_checksum.is_some_and(|(end, _)| offset < end)
    }

    pub(super) fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.epochs.as_ref().filter(|_| self.header_checksum_covers(offset)).map(|epochs| epoch_at(epochs, offset))
    }

    /// The base offsets that its batches can have.
    pub(super) fn bases(&self) -> Range<i64> {
        let beyond = if self.is_open_ended { i64::from(i32::MAX) } else { 0 };
        self.offsets.start..self.offsets.end.saturating_add(beyond)
    }
}

/// A corrupt or missing range of a segment, which extends from one intact batch to the next.
#[derive(Clone, Debug)]
pub(crate) struct DamagedRange {
    pub(super) positions: Range<u64>,
    pub(super) offsets: Range<i64>,
    pub(super) epoch_before: Option<i32>,
    pub(super) epoch_after: Option<i32>,
}

/// A segment's intact batches and its damaged ranges.
#[derive(Clone)]
pub(crate) struct Survey {
    /// Covers the intact batches, at their positions in the damaged file.
    pub(crate) index: SegmentIndex,
    pub(crate) damaged_ranges: Vec<DamagedRange>,
    last_epoch: Option<i32>,
    matches_header_checksum: bool,
}

/// A batch whose checksum matches. That does not cover its base offset and leader epoch, so the next batch may
/// contradict it.
struct Candidate {
    position: u64,
    size: usize,
    header: BatchHeader,
    max_timestamp: i64,
}

/// The survey's index only serves other replicas' repairs, so the topic's own interval does not matter.
const INDEX_INTERVAL_BYTES: u32 = 4096;

impl Survey {
    pub(super) async fn take(window: &mut Window, expected: &Expected) -> Result<Survey, RepairError> {
        let (mut survey, bases) = (Survey::new(expected), expected.bases());
        let (mut position, mut pending) = (0, None::<Candidate>);
        while position + HEADER_LEN as u64 <= window.file_len() {
            let found = window.batch(position, &bases).await?.map(|batch| Candidate {
                position,
                size: batch.size_bytes(),
                header: *batch.header(),
                max_timestamp: batch.largest_timestamp(),
            });
            let next = pending.as_ref().map_or(survey.index.end_offset, |last| last.header.next_offset());
            match found.filter(|found| is_possible(&found.header, expected)) {
                Some(found) if survey.is_followed_by(pending.as_ref(), &found, expected) => {
                    position += found.size as u64;
                    survey.add(pending.replace(found), expected);
                }
                _ if next >= expected.offsets.end => break,
                // Either of the two may be the corrupt one.
                Some(found) => (position, pending) = (position + found.size as u64, None),
                None => {
                    survey.add(pending.take(), expected);
                    position = window.skip(position, &bases).await?;
                }
            }
        }
        survey.add(pending, expected);

        let end = expected.offsets.end;
        if survey.damaged_ranges.is_empty()
            && survey.index.end_offset >= end
            && expected.header_checksum.is_some()
            && !survey.matches_header_checksum
        {
            // No batch ends at the offset of the expected header checksum, so any base offset may be wrong.
            survey = Survey::new(expected);
        }
        if survey.index.end_offset < end {
            survey.add_damaged_range(window.file_len(), end, expected.epoch_after);
        }
        Ok(survey)
    }

    /// The damaged ranges, in the form in which reads check for them.
    pub(crate) fn damage(&self) -> Vec<Damage> {
        let damage = |damaged_range: &DamagedRange| Damage {
            position: damaged_range.positions.start,
            bytes: damaged_range.positions.end - damaged_range.positions.start,
            base_offset: damaged_range.offsets.start,
            end_offset: damaged_range.offsets.end,
            reason: format!("the records up to offset {} are corrupt or missing", damaged_range.offsets.end - 1),
        };
        self.damaged_ranges.iter().map(damage).collect()
    }

    fn new(expected: &Expected) -> Survey {
        let index = SegmentIndex::new(expected.offsets.start);
        Survey { index, damaged_ranges: Vec::new(), last_epoch: expected.epoch_before, matches_header_checksum: false }
    }

    fn is_followed_by(&self, pending: Option<&Candidate>, found: &Candidate, expected: &Expected) -> bool {
        let (next, epoch, is_adjacent) = match pending {
            Some(last) => (last.header.next_offset(), Some(last.header.leader_epoch), true),
            None => (self.index.end_offset, self.last_epoch, found.position == self.index.bytes),
        };
        let BatchHeader { base_offset, leader_epoch, .. } = found.header;
        let offset_fits = base_offset == next || (base_offset > next && (expected.may_have_gaps || !is_adjacent));
        offset_fits && (leader_epoch == -1 || leader_epoch >= epoch.unwrap_or(0))
    }

    fn add(&mut self, batch: Option<Candidate>, expected: &Expected) {
        let Some(Candidate { position, size, header, max_timestamp }) = batch else { return };
        if position > self.index.bytes {
            self.add_damaged_range(position, header.base_offset, Some(header.leader_epoch));
            self.index.bytes = position;
        }
        let raw = header.encode();
        let indexed = IndexedBatch { max_timestamp, ..IndexedBatch::of(&raw, &header, size) };
        self.index.add_batch(&indexed, INDEX_INTERVAL_BYTES);
        self.last_epoch = Some(header.leader_epoch);

        let Some((end, header_crc)) = expected.header_checksum.filter(|(end, _)| *end == self.index.end_offset) else {
            return;
        };
        self.matches_header_checksum = header_crc == self.index.header_crc;
        if !self.matches_header_checksum && self.damaged_ranges.is_empty() {
            // A header is corrupt, and nothing shows which.
            let (positions, offsets) = (0..self.index.bytes, expected.offsets.start..end);
            self.damaged_ranges.push(DamagedRange {
                positions,
                offsets,
                epoch_before: expected.epoch_before,
                epoch_after: None,
            });
        }
    }

    fn add_damaged_range(&mut self, end_position: u64, end_offset: i64, epoch_after: Option<i32>) {
        let (positions, offsets) = (self.index.bytes..end_position, self.index.end_offset..end_offset);
        assert!(positions.start <= positions.end && offsets.start <= offsets.end, "{positions:?}, {offsets:?}");
        self.damaged_ranges.push(DamagedRange { positions, offsets, epoch_before: self.last_epoch, epoch_after });
    }
}

/// Whether the header agrees with the expected offsets and leader epochs. A batch that was converted from an old
/// message format has epoch -1.
fn is_possible(header: &BatchHeader, expected: &Expected) -> bool {
    (expected.is_open_ended || header.next_offset() <= expected.offsets.end)
        && expected.epoch_at(header.base_offset).is_none_or(|epoch| [epoch, -1].contains(&header.leader_epoch))
}
