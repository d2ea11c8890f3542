//! The sparse offset and time index of one segment. The same type grows with the active segment and is written to a
//! file when the segment is sealed. It can always be rebuilt from the batches.

use super::envelope::{self, EnvelopeError, Kind};
use super::epochs::Epochs;
use crate::log::disk::file_ops;
use crate::log::limits::INDEX_BYTES_MAX;
use crate::shard::Io;
use records::batch::BatchHeader;
use records::batch::layout::{ATTRIBUTES, HEADER_LEN};
use records::crc::crc32c;
use std::io;
use std::path::Path;

/// The index and summary of a segment. `engine/FORMAT.md` specifies its file.
#[derive(Clone, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct SegmentIndex {
    /// The segment's base offset.
    pub base_offset: i64,
    /// The offset after its last batch.
    pub end_offset: i64,
    /// Bytes of batches that this index covers, from the start of the file.
    pub bytes: u64,
    /// Number of batches.
    pub batches: u64,
    /// The max timestamp of the first batch in milliseconds, or -1. Time-based rolling starts from it.
    pub first_timestamp: i64,
    /// The max timestamp of the segment in milliseconds, or -1.
    pub max_timestamp: i64,
    /// An offset that has that timestamp.
    pub offset_of_max_timestamp: i64,
    /// The chained checksum of the batch headers. It covers the fields that a batch's CRC does not, such as base offset
    /// and leader epoch.
    pub header_crc: u32,
    /// Sparse entries, ascending.
    pub entries: Vec<IndexEntry>,
    /// The leader epochs in this segment with their first offsets, ascending.
    pub epochs: Vec<(i32, i64)>,
    /// Whether offsets are consecutive and every batch has the epoch that `epochs` gives for it, so that a read can
    /// check both exactly. False if compaction has left gaps.
    pub plain: bool,
}

/// [`SegmentIndex`] as version 1 wrote it.
#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct SegmentIndexV1 {
    base_offset: i64,
    end_offset: i64,
    bytes: u64,
    batches: u64,
    first_timestamp: i64,
    max_timestamp: i64,
    offset_of_max_timestamp: i64,
    header_crc: u32,
    entries: Vec<IndexEntry>,
    epochs: Vec<(i32, i64)>,
}

impl From<SegmentIndexV1> for SegmentIndex {
    /// Version 1 does not record whether there are gaps, so there may be some.
    fn from(old: SegmentIndexV1) -> SegmentIndex {
        SegmentIndex {
            base_offset: old.base_offset,
            end_offset: old.end_offset,
            bytes: old.bytes,
            batches: old.batches,
            first_timestamp: old.first_timestamp,
            max_timestamp: old.max_timestamp,
            offset_of_max_timestamp: old.offset_of_max_timestamp,
            header_crc: old.header_crc,
            entries: old.entries,
            epochs: old.epochs,
            plain: false,
        }
    }
}

/// One indexed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
pub struct IndexEntry {
    /// The batch's base offset, relative to the segment's.
    pub relative_offset: u32,
    /// Where the batch begins, in bytes.
    pub position: u32,
    /// The max timestamp of all earlier batches in milliseconds, or -1.
    pub max_timestamp_before: i64,
}

/// The fields of a batch that an index needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexedBatch<'a> {
    pub(crate) header: &'a [u8; HEADER_LEN],
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) leader_epoch: i32,
    pub(crate) max_timestamp: i64,
    pub(crate) offset_of_max_timestamp: i64,
    pub(crate) len: usize,
}

impl<'a> IndexedBatch<'a> {
    /// Describes a batch of `len` bytes from its header, given both `raw` and decoded.
    pub(crate) fn of(raw: &'a [u8; HEADER_LEN], header: &BatchHeader, len: usize) -> IndexedBatch<'a> {
        IndexedBatch {
            header: raw,
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            leader_epoch: header.leader_epoch,
            max_timestamp: header.max_timestamp,
            offset_of_max_timestamp: header.last_offset(),
            len,
        }
    }

    /// A batch of epoch 0 whose header bytes are zeros.
    #[cfg(test)]
    pub(crate) fn sample(base_offset: i64, records: i32, max_timestamp: i64, len: usize) -> IndexedBatch<'a> {
        let raw = &[0; HEADER_LEN];
        let header =
            BatchHeader { base_offset, last_offset_delta: records - 1, max_timestamp, ..BatchHeader::decode(raw) };
        IndexedBatch::of(raw, &header, len)
    }
}

impl SegmentIndex {
    pub(crate) fn new(base_offset: i64) -> SegmentIndex {
        SegmentIndex {
            base_offset,
            end_offset: base_offset,
            bytes: 0,
            batches: 0,
            first_timestamp: -1,
            max_timestamp: -1,
            offset_of_max_timestamp: -1,
            header_crc: 0,
            entries: Vec::new(),
            epochs: Vec::new(),
            plain: true,
        }
    }

    /// Adds the batch at the end of the segment. Returns whether Kafka would add an entry to its indexes for it: Kafka
    /// indexes the same batches, except the first.
    pub(crate) fn add_batch(&mut self, batch: &IndexedBatch<'_>, interval_bytes: u32) -> bool {
        let is_entry_due =
            self.entries.last().is_none_or(|last| self.bytes - u64::from(last.position) > u64::from(interval_bytes));
        let relative = (u32::try_from(batch.base_offset - self.base_offset), u32::try_from(self.bytes));
        if let (true, (Ok(relative_offset), Ok(position))) = (is_entry_due, relative) {
            let max_timestamp_before = self.max_timestamp;
            self.entries.push(IndexEntry { relative_offset, position, max_timestamp_before });
        }

        // Update the summary of timestamps, epochs and sizes.
        if self.batches == 0 {
            self.first_timestamp = batch.max_timestamp;
        }
        if batch.max_timestamp > self.max_timestamp {
            self.max_timestamp = batch.max_timestamp;
            self.offset_of_max_timestamp = batch.offset_of_max_timestamp;
        }
        if batch.leader_epoch >= 0 && self.epochs.last().is_none_or(|&(epoch, _)| batch.leader_epoch > epoch) {
            self.epochs.push((batch.leader_epoch, batch.base_offset));
        }
        let is_contiguous = batch.base_offset == self.end_offset;
        self.plain &= is_contiguous && batch.leader_epoch == self.epochs.last().map_or(-1, |&(epoch, _)| epoch);
        self.header_crc = chain_header_crc(self.header_crc, batch.header);
        self.batches += 1;
        self.bytes += batch.len as u64;
        self.end_offset = batch.last_offset + 1;
        is_entry_due && self.batches > 1
    }

    /// Whether the first batch starts above the segment's base offset. That batch has an entry unless its relative
    /// offset overflows.
    pub(crate) fn begins_with_gap(&self) -> bool {
        self.batches > 0 && self.entries.first().is_none_or(|first| first.relative_offset > 0)
    }

    /// Where to start scanning for the batch that contains `offset`.
    pub(crate) fn start_before(&self, offset: i64) -> ScanStart {
        let after = self.entries.partition_point(|entry| self.offset_at(entry) <= offset);
        let after = if marks::injected_bug!("engine: start a read one index entry late") { after + 1 } else { after };
        self.start_at(self.entries.get(after.saturating_sub(1)))
    }

    /// Where to start scanning for the first record of `timestamp` or later.
    ///
    /// An index that release 0.1 rebuilt after a crash has the max timestamps that producers claimed, which may be too
    /// low. The scan therefore starts before the last batch that is known to be earlier than `timestamp` and raised the
    /// segment's maximum.
    pub(crate) fn start_before_time(&self, timestamp: i64) -> ScanStart {
        let after = self.entries.partition_point(|entry| entry.max_timestamp_before < timestamp);
        let known = self.entries.get(after.saturating_sub(1)).map_or(-1, |entry| entry.max_timestamp_before);
        // Some producers set the max timestamp to 0 whatever their records have, so 0 counts as unknown.
        let known = if known > 0 { known } else { -1 };
        let reached = self.entries.partition_point(|entry| entry.max_timestamp_before < known);
        self.start_at(self.entries.get(reached.saturating_sub(1)))
    }

    /// The start of the last indexed batch.
    pub(crate) fn start_of_last(&self) -> ScanStart {
        self.start_at(self.entries.last())
    }

    /// Base offset of an entry's batch.
    pub(crate) fn offset_at(&self, entry: &IndexEntry) -> i64 {
        self.base_offset + i64::from(entry.relative_offset)
    }

    fn start_at(&self, entry: Option<&IndexEntry>) -> ScanStart {
        let (position, offset) =
            entry.map_or((0, self.base_offset), |entry| (u64::from(entry.position), self.offset_at(entry)));
        let rule = HeaderRule { next: offset, epochs: self.exact_epochs() };
        ScanStart { position, rule, epochs: (!self.plain).then(|| self.epochs.clone()) }
    }

    /// The epochs, if every batch is known to match them.
    pub(crate) fn exact_epochs(&self) -> Option<Vec<(i32, i64)>> {
        self.plain.then(|| self.epochs.clone())
    }

    /// Adds this segment's epochs to those of the log before it.
    pub(crate) fn add_epochs(&self, epochs: &mut Epochs) {
        self.epochs.iter().for_each(|&(epoch, offset)| epochs.assign(epoch, offset));
    }

    /// Encodes the index file.
    pub(crate) fn to_file(&self) -> io::Result<Vec<u8>> {
        let payload =
            rkyv::to_bytes::<rkyv::rancor::Error>(self).map_err(|error| io::Error::other(error.to_string()))?;
        Ok(envelope::encode(Kind::Index, &payload))
    }

    /// Decodes and validates an index file.
    pub(crate) fn from_file(file: &[u8]) -> Result<SegmentIndex, EnvelopeError> {
        let (version, payload) = envelope::decode_versioned(Kind::Index, file)?;
        let mut aligned = rkyv::util::AlignedVec::<16>::with_capacity(payload.len());
        aligned.extend_from_slice(payload);
        let index = match version {
            1 => rkyv::from_bytes::<SegmentIndexV1, rkyv::rancor::Error>(&aligned).map(SegmentIndex::from),
            _ => rkyv::from_bytes::<SegmentIndex, rkyv::rancor::Error>(&aligned),
        };
        let index = index.map_err(|error| EnvelopeError::Payload(error.to_string()))?;
        index.check().map_err(|reason| EnvelopeError::Payload(reason.to_owned()))?;
        Ok(index)
    }

    /// Whether `file` is valid and has the current format version.
    pub(crate) fn is_current_version(file: &[u8]) -> bool {
        envelope::decode_versioned(Kind::Index, file).is_ok_and(|(version, _)| version == Kind::Index.version())
    }

    fn check(&self) -> Result<(), &'static str> {
        let ascending =
            |a: &IndexEntry, b: &IndexEntry| a.position < b.position && a.relative_offset <= b.relative_offset;
        if self.end_offset < self.base_offset || self.base_offset < 0 {
            return Err("offsets run backwards");
        }
        if self.entries.windows(2).any(|pair| !ascending(&pair[0], &pair[1])) {
            return Err("entries are not ascending");
        }
        if self.entries.last().is_some_and(|last| u64::from(last.position) >= self.bytes) {
            return Err("an entry lies past the end");
        }
        Ok(())
    }
}

/// The position at which a scan of a segment starts, and what it expects there.
#[derive(Clone, Debug)]
pub(crate) struct ScanStart {
    /// The byte position of the first batch to scan.
    pub(crate) position: u64,
    /// The expected base offsets and epochs from that batch on.
    pub(crate) rule: HeaderRule,
    /// If the rule is not exact, the leader epochs in the index with their first offsets.
    pub(crate) epochs: Option<Vec<(i32, i64)>>,
}

impl ScanStart {
    /// The start of a segment of which only the base offset is known.
    pub(crate) fn from_base_offset(base: i64) -> ScanStart {
        ScanStart { position: 0, rule: HeaderRule::from_base_offset(base), epochs: None }
    }
}

/// The expected base offset and leader epoch of the next batch. The broker sets both after the producer has computed
/// the batch's CRC, which therefore does not cover them.
#[derive(Clone, Debug)]
pub(crate) struct HeaderRule {
    /// The base offset of the next batch. In a segment with gaps, its lower bound.
    pub(crate) next: i64,
    /// The epochs, with their first offsets, that every batch must match. `None` if they are unknown or the segment has
    /// gaps.
    pub(crate) epochs: Option<Vec<(i32, i64)>>,
}

impl HeaderRule {
    /// The rule for a segment of which only the base offset is known.
    pub(crate) fn from_base_offset(base: i64) -> HeaderRule {
        HeaderRule { next: base, epochs: None }
    }

    /// Whether offsets must be consecutive.
    pub(crate) fn is_exact(&self) -> bool {
        self.epochs.is_some()
    }

    /// Checks the header of the next batch.
    pub(crate) fn check(&self, base_offset: i64, leader_epoch: i32) -> Result<(), String> {
        let Some(epochs) = &self.epochs else {
            return if base_offset >= self.next { Ok(()) } else { Err(wrong_offset(base_offset, self.next)) };
        };
        if base_offset != self.next {
            return Err(wrong_offset(base_offset, self.next));
        }
        let expected = epoch_at(epochs, base_offset);
        if leader_epoch == expected {
            return Ok(());
        }
        Err(format!("leader epoch {leader_epoch}, expected {expected}"))
    }

    /// Advances the rule past a batch whose end offset is `next_offset`.
    pub(crate) fn advance_to(&mut self, next_offset: i64) {
        self.next = next_offset;
    }
}

/// The epoch of `offset` in a list of epochs and their first offsets, or -1 if it precedes all of them.
pub(crate) fn epoch_at(epochs: &[(i32, i64)], offset: i64) -> i32 {
    let after = epochs.partition_point(|&(_, from)| from <= offset);
    after.checked_sub(1).and_then(|at| epochs.get(at)).map_or(-1, |&(epoch, _)| epoch)
}

fn wrong_offset(got: i64, expected: i64) -> String {
    format!("base offset {got}, expected {expected}")
}

/// The next value of the chained header checksum: the CRC-32C of the previous value (4 bytes, little-endian) and the
/// header bytes that precede the attributes.
pub(crate) fn chain_header_crc(previous: u32, header: &[u8; HEADER_LEN]) -> u32 {
    let mut bytes = [0; 4 + ATTRIBUTES];
    bytes[..4].copy_from_slice(&previous.to_le_bytes());
    bytes[4..].copy_from_slice(&header[..ATTRIBUTES]);
    crc32c(&bytes)
}

/// Reads an index file. `None` if it is missing, unreadable or corrupt.
pub(crate) async fn read_index(io: &Io, path: &Path) -> Option<SegmentIndex> {
    SegmentIndex::from_file(&file_ops::read_whole(io, path, INDEX_BYTES_MAX).await.ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index() -> SegmentIndex {
        let mut index = SegmentIndex::new(100);
        for (n, timestamp) in [10, 30, 20, 50, 40].into_iter().enumerate() {
            let batch = IndexedBatch::sample(100 + 2 * n as i64, 2, timestamp, 1000);
            index
                .add_batch(&IndexedBatch { header: &[n as u8; HEADER_LEN], leader_epoch: n as i32 / 2, ..batch }, 1500);
        }
        index
    }

    #[test]
    fn lookups_start_at_or_before_the_batch() {
        let index = index();
        let positions = [100, 103, 104, 107, 108, 999].map(|offset| index.start_before(offset).position);
        assert_eq!(positions, [0, 0, 2000, 2000, 4000, 4000]);
        let times = [0, 10, 30, 31, 50, 51].map(|timestamp| index.start_before_time(timestamp).position);
        assert_eq!(times, [0, 0, 0, 0, 0, 2000]);
        assert_eq!((index.first_timestamp, index.max_timestamp, index.offset_of_max_timestamp), (10, 50, 107));
        assert_eq!(index.epochs, [(0, 100), (1, 104), (2, 108)]);
    }

    #[test]
    fn an_index_file_is_validated() {
        let index = index();
        let file = index.to_file().unwrap();
        assert_eq!(SegmentIndex::from_file(&file), Ok(index.clone()));
        let inconsistent = SegmentIndex { bytes: 10, ..index };
        let rejected = SegmentIndex::from_file(&inconsistent.to_file().unwrap());
        assert_eq!(rejected, Err(EnvelopeError::Payload("an entry lies past the end".to_owned())));
    }

    #[test]
    fn version_1_is_readable_and_not_plain() {
        let index = index();
        assert!(index.plain);
        let SegmentIndex { base_offset, end_offset, bytes, batches, first_timestamp, .. } = index;
        let SegmentIndex { max_timestamp, offset_of_max_timestamp, header_crc, .. } = index;
        let (entries, epochs) = (index.entries.clone(), index.epochs.clone());
        let old = SegmentIndexV1 {
            base_offset,
            end_offset,
            bytes,
            batches,
            first_timestamp,
            max_timestamp,
            offset_of_max_timestamp,
            header_crc,
            entries,
            epochs,
        };
        let payload = rkyv::to_bytes::<rkyv::rancor::Error>(&old).unwrap();
        let mut file = envelope::encode(Kind::Index, &payload);
        envelope::set_version(&mut file, 1);
        assert_eq!(SegmentIndex::from_file(&file), Ok(SegmentIndex { plain: false, ..index }));
    }

    #[test]
    fn a_plain_segment_has_an_exact_header_rule() {
        let mut rule = index().start_before(104).rule;
        assert_eq!(rule.check(104, 1), Ok(()));
        assert_eq!(rule.check(105, 1), Err("base offset 105, expected 104".to_owned()));
        assert_eq!(rule.check(104, 3), Err("leader epoch 3, expected 1".to_owned()));
        rule.advance_to(108);
        assert_eq!(rule.check(108, 2), Ok(()));
        let loose = HeaderRule::from_base_offset(100);
        assert!(loose.check(120, 9).is_ok() && loose.check(99, 0).is_err());
    }

    #[test]
    fn gaps_and_decreasing_epochs_are_not_plain() {
        for (base_offset, leader_epoch) in [(111, 2), (110, 1), (110, -1)] {
            let mut index = index();
            index.add_batch(&IndexedBatch { leader_epoch, ..IndexedBatch::sample(base_offset, 1, 0, 1000) }, 1500);
            assert!(!index.plain, "{base_offset} {leader_epoch}");
        }
    }
}
