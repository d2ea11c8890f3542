//! Verifies a segment against its index: every CRC, every offset, and the header fields that no CRC covers.
//!
//! Unlike a scan, it knows where the segment ends, so any invalid batch is damage, and it continues after one.
//! [`SegmentCheck`] does no I/O; [`check_segment`] feeds it from a file.

use super::index::{HeaderRule, IndexEntry, ScanStart, SegmentIndex, chain_header_crc};
use super::scan::{Parsed, parse_batch, read_at};
use crate::log::damage::Damage;
use crate::log::disk::open_file::OpenFile;
use crate::log::limits::{BLOCK_BYTES, READ_BYTES};
use crate::shard::Io;
use records::batch::BatchHeader;
use records::batch::layout::HEADER_LEN;
use std::io;

/// The expected contents of a segment.
#[derive(Clone, Debug)]
pub(crate) struct ExpectedSegment {
    /// The total size of its batches.
    pub(crate) bytes: u64,
    /// The offset after its last batch.
    pub(crate) end_offset: i64,
    /// The positions and offsets of the indexed batches, ascending. The check resumes at one after a corrupt batch
    /// length.
    entries: Vec<(u64, i64)>,
    /// The chained header checksum and the number of batches, if they are known.
    chain: Option<(u32, u64)>,
}

impl ExpectedSegment {
    /// A prefix of a segment that has no index file yet.
    pub(crate) fn part(bytes: u64, end_offset: i64) -> ExpectedSegment {
        ExpectedSegment { bytes, end_offset, entries: Vec::new(), chain: None }
    }

    fn of(index: &SegmentIndex) -> ExpectedSegment {
        let to_entry = |entry: &IndexEntry| (u64::from(entry.position), index.offset_at(entry));
        ExpectedSegment {
            bytes: index.bytes,
            end_offset: index.end_offset,
            entries: index.entries.iter().map(to_entry).collect(),
            chain: Some((index.header_crc, index.batches)),
        }
    }
}

/// A verification in progress. Feed it the bytes at [`SegmentCheck::position`] until it is done.
pub(crate) struct SegmentCheck {
    expected: ExpectedSegment,
    base: i64,
    position: u64,
    rule: HeaderRule,
    chain: u32,
    batches: u64,
    damage: Vec<Damage>,
}

/// The result of [`SegmentCheck::feed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckProgress {
    /// The check needs at least this many bytes from its position on.
    More(usize),
    Done,
}

impl SegmentCheck {
    /// Checks all batches that `index` covers.
    pub(crate) fn whole(index: &SegmentIndex) -> SegmentCheck {
        let rule = HeaderRule { next: index.base_offset, epochs: index.exact_epochs() };
        SegmentCheck::new(ExpectedSegment::of(index), index.base_offset, ScanStart { position: 0, rule, epochs: None })
    }

    /// Checks from the last indexed batch on.
    pub(crate) fn tail(index: &SegmentIndex) -> SegmentCheck {
        let expected = ExpectedSegment { chain: None, ..ExpectedSegment::of(index) };
        SegmentCheck::new(expected, index.base_offset, index.start_of_last())
    }

    pub(crate) fn new(expected: ExpectedSegment, base: i64, start: ScanStart) -> SegmentCheck {
        let ScanStart { position, rule, .. } = start;
        SegmentCheck { expected, base, position, rule, chain: 0, batches: 0, damage: Vec::new() }
    }

    /// The position of the next batch to check.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Extends the check to a segment that has grown to `bytes` and `end_offset`.
    pub(crate) fn grow(&mut self, bytes: u64, end_offset: i64) {
        (self.expected.bytes, self.expected.end_offset) = (bytes, end_offset);
    }

    /// The expected base offset of the next batch.
    pub(crate) fn next_offset(&self) -> i64 {
        self.rule.next
    }

    /// The first damage that was found so far.
    pub(crate) fn damage(&self) -> Option<&Damage> {
        self.damage.first()
    }

    /// Whether the checked batches are intact, and exactly those that `index` covers.
    pub(crate) fn agrees(&self, index: &SegmentIndex) -> bool {
        let checked = (self.position, self.rule.next, self.chain, self.batches);
        self.damage.is_empty() && checked == (index.bytes, index.end_offset, index.header_crc, index.batches)
    }

    /// Bytes from the position to the end.
    pub(crate) fn left(&self) -> u64 {
        self.expected.bytes.saturating_sub(self.position)
    }

    /// Checks the `bytes` at the position. They must be at least as many as the last call requested, or reach the end.
    pub(crate) fn feed(&mut self, mut bytes: &[u8]) -> CheckProgress {
        loop {
            let remaining = self.left();
            if remaining == 0 {
                return CheckProgress::Done;
            }
            if bytes.len() < HEADER_LEN && (bytes.len() as u64) < remaining {
                return CheckProgress::More(HEADER_LEN);
            }
            let step = match parse_batch(bytes, remaining, self.rule.next, !self.rule.is_exact()) {
                Parsed::Partial(needed) => return CheckProgress::More(needed),
                Parsed::Batch(view) => {
                    let (header, size) = (*view.header(), view.size_bytes() as u64);
                    self.accept_batch(bytes, &header, size);
                    size
                }
                Parsed::Bad(stop) => match self.skip_corrupt(bytes, &stop.to_string()) {
                    Ok(step) => step,
                    Err(needed) => return CheckProgress::More(needed),
                },
            };
            self.position += step;
            bytes = usize::try_from(step).ok().and_then(|step| bytes.get(step..)).unwrap_or_default();
        }
    }

    fn accept_batch(&mut self, bytes: &[u8], header: &BatchHeader, size: u64) {
        if let Err(reason) = self.rule.check(header.base_offset, header.leader_epoch) {
            self.report(size, header.next_offset(), reason);
        }
        if let Some(raw) = bytes.first_chunk() {
            self.chain = chain_header_crc(self.chain, raw);
        }
        self.batches += 1;
        self.rule.advance_to(header.next_offset());
    }

    /// Reports a corrupt batch and skips it: by its length if a plausible batch follows, else to the next indexed
    /// batch, else to the end. Returns the bytes skipped, or as the error the bytes needed to decide.
    fn skip_corrupt(&mut self, bytes: &[u8], reason: &str) -> Result<u64, usize> {
        let by_length = bytes.first_chunk().and_then(|raw| BatchHeader::decode(raw).size_bytes());
        let by_length = by_length.filter(|&size| size as u64 <= self.left());
        if let Some(size) = by_length {
            let needed = (size as u64 + HEADER_LEN as u64).min(self.left()) as usize;
            if needed > bytes.len() {
                return Err(needed);
            }
            if let Some(next) = self.end_offset_from_next(bytes, size) {
                self.skip(size as u64, next, reason);
                return Ok(size as u64);
            }
        }
        let next_entry = self.expected.entries.partition_point(|&(position, _)| position <= self.position);
        let (position, offset) =
            self.expected.entries.get(next_entry).copied().unwrap_or((self.expected.bytes, self.expected.end_offset));
        let step = position - self.position;
        self.skip(step, offset, reason);
        Ok(step)
    }

    /// The end offset of a corrupt batch of `size` bytes, according to what follows it.
    fn end_offset_from_next(&self, bytes: &[u8], size: usize) -> Option<i64> {
        if size as u64 == self.left() {
            return Some(self.expected.end_offset);
        }
        let header = BatchHeader::decode(bytes.get(size..)?.first_chunk()?);
        let fits =
            header.magic == 2 && header.base_offset > self.rule.next && header.base_offset < self.expected.end_offset;
        fits.then_some(header.base_offset)
    }

    fn skip(&mut self, bytes: u64, next: i64, reason: &str) {
        self.report(bytes, next, reason.to_owned());
        self.batches += 1;
        self.rule.advance_to(next);
    }

    fn report(&mut self, bytes: u64, end_offset: i64, reason: String) {
        let (position, base_offset) = (self.position, self.rule.next);
        self.damage.push(Damage { position, bytes, base_offset, end_offset, reason });
    }

    /// Reports that the file ends at the position, which ends the check.
    pub(crate) fn handle_end_of_file(&mut self) {
        let reason = format!("the file ends at byte {}, expected {}", self.position, self.expected.bytes);
        self.report(self.left(), self.expected.end_offset, reason);
        self.position = self.expected.bytes;
    }

    /// All damage that was found, including a mismatch of the header checksum.
    pub(crate) fn finish(mut self) -> Vec<Damage> {
        if !self.damage.is_empty() {
            return self.damage;
        }
        let expected_chain = self.expected.chain.unwrap_or((self.chain, self.batches));
        if self.rule.next == self.expected.end_offset && expected_chain == (self.chain, self.batches) {
            return self.damage;
        }
        let reason = "a base offset, a leader epoch or a length is not what was sealed, which batch's is not known";
        let (bytes, base_offset, end_offset) = (self.expected.bytes, self.base, self.expected.end_offset);
        self.damage.push(Damage { position: 0, bytes, base_offset, end_offset, reason: reason.to_owned() });
        self.damage
    }
}

/// Throttles the reads of a check, and can cancel it.
pub(crate) trait Pace {
    /// Waits until a read may start, and returns its size, between `bytes_min` and `bytes`. `None` cancels the check.
    fn turn(&mut self, io: &Io, bytes_min: usize, bytes: usize) -> impl Future<Output = Option<usize>>;
}

/// Reads at full speed, and never cancels.
pub(crate) struct Unthrottled;

impl Pace for Unthrottled {
    async fn turn(&mut self, _: &Io, _: usize, bytes: usize) -> Option<usize> {
        Some(bytes)
    }
}

/// Reads and checks a segment. `None` if `pace` has cancelled it.
pub(crate) async fn check_segment(
    io: &Io,
    file: &OpenFile,
    mut check: SegmentCheck,
    pace: &mut impl Pace,
) -> io::Result<Option<Vec<Damage>>> {
    let mut wanted = HEADER_LEN;
    loop {
        let at = check.position() - check.position() % BLOCK_BYTES;
        let skip = (check.position() - at) as usize;
        let len_min = (skip + wanted).next_multiple_of(BLOCK_BYTES as usize);
        let len_max = (skip as u64 + check.left()).next_multiple_of(BLOCK_BYTES);
        let len = len_min.max(READ_BYTES).min(usize::try_from(len_max).unwrap_or(usize::MAX));
        let Some(len) = pace.turn(io, len_min.min(len), len).await else { return Ok(None) };
        let buf = read_at(file, at, len).await?;
        let bytes = buf.as_slice().get(skip..).unwrap_or_default();
        let before = check.position();
        match check.feed(bytes) {
            CheckProgress::Done => return Ok(Some(check.finish())),
            CheckProgress::More(_) if buf.len() < len && check.position() == before => check.handle_end_of_file(),
            CheckProgress::More(needed) => wanted = needed,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::log::format::index::IndexedBatch;
    use records::batch::layout::{ATTRIBUTES, BASE_OFFSET, BATCH_LENGTH, CRC, LEADER_EPOCH, MAGIC};

    const BATCHES: i64 = 40;

    pub(crate) fn batch(base: i64, epoch: i32, body: usize) -> Vec<u8> {
        let mut bytes = vec![base as u8 | 1; HEADER_LEN + body];
        let mut header = [0; HEADER_LEN];
        header[BASE_OFFSET..8].copy_from_slice(&base.to_be_bytes());
        header[BATCH_LENGTH..12].copy_from_slice(&((HEADER_LEN - 12 + body) as i32).to_be_bytes());
        header[LEADER_EPOCH..16].copy_from_slice(&epoch.to_be_bytes());
        header[MAGIC] = 2;
        bytes[..HEADER_LEN].copy_from_slice(&header);
        let crc = records::crc::crc32c(&bytes[ATTRIBUTES..]);
        bytes[CRC..CRC + 4].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// A segment of single-record batches, and its index. With `gap`, every second offset is missing.
    fn segment(gap: bool) -> (Vec<u8>, SegmentIndex) {
        let mut index = SegmentIndex::new(100);
        let mut file = Vec::new();
        for n in 0..BATCHES {
            let base = 100 + if gap { 2 * n } else { n };
            let bytes = batch(base, if n < 20 { 3 } else { 5 }, 150);
            let raw = bytes.first_chunk().unwrap();
            index.add_batch(&IndexedBatch::of(raw, &BatchHeader::decode(raw), bytes.len()), 1000);
            file.extend(bytes);
        }
        (file, index)
    }

    fn check(file: &[u8], index: &SegmentIndex, piece: usize) -> Vec<Damage> {
        let mut check = SegmentCheck::whole(index);
        let mut wanted = piece;
        loop {
            let at = check.position() as usize;
            let end = (at + wanted.max(piece)).min(file.len());
            match check.feed(file.get(at..end).unwrap_or_default()) {
                CheckProgress::Done => return check.finish(),
                CheckProgress::More(_) if end == file.len() && check.position() as usize == at => {
                    check.handle_end_of_file()
                }
                CheckProgress::More(needed) => wanted = needed,
            }
        }
    }

    /// Which batch a bit lies in.
    fn batch_of(bit: usize) -> i64 {
        (bit / 8 / (HEADER_LEN + 150)) as i64
    }

    #[test]
    fn an_intact_segment_passes_in_pieces_of_any_size() {
        for gap in [false, true] {
            let (file, index) = segment(gap);
            assert_eq!(index.plain, !gap);
            for piece in [1, 61, 100, 211, 1000, 1 << 20] {
                assert_eq!(check(&file, &index, piece), [], "pieces of {piece}");
            }
        }
    }

    #[test]
    fn every_flipped_bit_is_attributed_to_its_batch() {
        let (file, index) = segment(false);
        for bit in (0..file.len() * 8).filter(|bit| bit / 8 % (HEADER_LEN + 150) < HEADER_LEN + 2) {
            let mut bad = file.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            let found = check(&bad, &index, 500);
            let wrong = batch_of(bit);
            let covers = |damage: &Damage| (damage.base_offset..damage.end_offset).contains(&(100 + wrong));
            assert!(found.iter().any(covers), "bit {bit} of batch {wrong}: {found:?}");
            // A corrupt length loses the batches up to the next index entry, and no more.
            let lost: i64 = found.iter().map(|damage| damage.end_offset - damage.base_offset).sum();
            assert!(found.len() == 1 && lost <= 6, "bit {bit}: {found:?}");
        }
    }

    #[test]
    fn the_header_checksum_protects_a_segment_with_gaps() {
        let (file, index) = segment(true);
        for bit in (0..file.len() * 8).filter(|bit| bit / 8 % (HEADER_LEN + 150) < HEADER_LEN) {
            let mut bad = file.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(!check(&bad, &index, 500).is_empty(), "bit {bit} of batch {}", batch_of(bit));
        }
    }

    #[test]
    fn a_truncated_file_is_reported_where_it_ends() {
        let (file, index) = segment(false);
        let len = HEADER_LEN + 150 + 30;
        let found = check(&file[..len], &index, 500);
        let [damage] = &found[..] else { panic!("{found:?}") };
        assert_eq!((damage.position, damage.base_offset, damage.end_offset), (211, 101, 140));
    }
}
