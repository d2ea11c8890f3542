//! Scans and validates the batches of a segment file, for recovery, truncation and verification. A scan reports where
//! the valid part ends and why. `recovery::table` decides what to do about that.

use super::index::{IndexedBatch, SegmentIndex};
use crate::log::damage::Damage;
use crate::log::disk::open_file::OpenFile;
use crate::log::limits::{BLOCK_BYTES, READ_BYTES};
use crate::mem::Buf;
use crate::shard::Io;
use records::batch::layout::HEADER_LEN;
use records::batch::message_set::front_of_stored;
use records::batch::{BatchHeader, BatchView};
use std::fmt;
use std::io;

/// How far to scan, and what to accept.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanLimits {
    /// The `index.interval.bytes` of the resulting index.
    pub(crate) interval_bytes: u32,
    /// Stop before the first batch whose last offset is at or above this one.
    pub(crate) upto: i64,
    /// An invalid batch below this offset is reported as damage and skipped, instead of ending the scan.
    pub(crate) recovery_point: i64,
    /// Whether any batch may start above the expected offset, as after compaction.
    pub(crate) gaps: bool,
    /// The log has `ringlog.gaps`: the first batch may start above the expected offset, and if it does, so may the
    /// others.
    pub(crate) has_gaps_file: bool,
    /// An offset, and the chained header checksum that the segment must have there.
    pub(crate) expected_header_crc: Option<(i64, u32)>,
    /// The recovery point need not be a batch boundary, because of compaction or a full truncation.
    pub(crate) may_jump_recovery_point: bool,
}

impl Default for ScanLimits {
    fn default() -> ScanLimits {
        ScanLimits {
            interval_bytes: 4096,
            upto: i64::MAX,
            recovery_point: i64::MIN,
            gaps: true,
            has_gaps_file: false,
            expected_header_crc: None,
            may_jump_recovery_point: false,
        }
    }
}

/// The result of a scan.
#[derive(Clone, Debug)]
pub(crate) struct ScanResult {
    /// The index of the valid part.
    pub(crate) index: SegmentIndex,
    /// The bytes of the valid part's last block, if that is partial.
    pub(crate) partial_block: Vec<u8>,
    /// Why the scan ended at `index.bytes`.
    pub(crate) stop: Stop,
    /// The corrupt batches that were skipped.
    pub(crate) damage: Vec<Damage>,
    /// Only zeros follow the valid part, up to the end of the file, which is at a block boundary.
    pub(crate) is_zeroed_after: bool,
    /// The scan saw bytes other than zero after the valid part.
    pub(crate) has_data_after: bool,
}

/// Why a scan ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The file ends with a batch.
    EndOfFile,
    /// Zeros follow, as in preallocated space.
    Zeros,
    /// The file ends inside a batch.
    Short,
    /// The header is invalid, for this reason.
    BadHeader(String),
    /// The checksum does not match.
    BadCrc,
    /// The batch has an unexpected base offset, like a leftover in a recycled or truncated file.
    WrongOffset {
        /// The base offset in its header.
        got: i64,
        /// The end offset of the previous batch.
        expected: i64,
    },
    /// A message format before v2.
    OldFormat {
        /// Its magic byte, 0 or 1.
        magic: i8,
    },
    /// The offset to stop at was reached.
    Limit,
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stop::EndOfFile => f.write_str("end of file"),
            Stop::Zeros => f.write_str("zeros"),
            Stop::Short => f.write_str("the file ends inside a batch"),
            Stop::BadHeader(reason) => f.write_str(reason),
            Stop::BadCrc => f.write_str("the checksum does not match"),
            Stop::WrongOffset { got, expected } => write!(f, "base offset {got}, expected {expected}"),
            Stop::OldFormat { magic } => {
                write!(f, "a message of format {magic}; a start converts those, or says why it cannot")
            }
            Stop::Limit => f.write_str("limit reached"),
        }
    }
}

/// The result of [`parse_batch`].
pub(crate) enum Parsed<'a> {
    /// A whole batch with a valid CRC.
    Batch(BatchView<'a>),
    /// A plausible header of a batch of this size, which is longer than the given bytes.
    Partial(usize),
    Bad(Stop),
}

/// Parses and validates the batch at the start of `bytes`, where `remaining` bytes of the file are left. Its base
/// offset must be `expected`, or with `gaps` at least that.
pub(crate) fn parse_batch(bytes: &[u8], remaining: u64, expected: i64, gaps: bool) -> Parsed<'_> {
    // A legacy message may be shorter than a batch header, so it is recognized first.
    if let Some(magic) = legacy_magic(bytes, expected) {
        return Parsed::Bad(Stop::OldFormat { magic });
    }

    let Some(raw) = bytes.first_chunk::<HEADER_LEN>() else {
        if bytes.iter().all(|&byte| byte == 0) {
            return Parsed::Bad(if bytes.is_empty() { Stop::EndOfFile } else { Stop::Zeros });
        }
        return Parsed::Bad(Stop::Short);
    };

    let header = BatchHeader::decode(raw);
    if raw.iter().all(|&byte| byte == 0) {
        return Parsed::Bad(Stop::Zeros);
    }
    if header.magic != 2 {
        return Parsed::Bad(Stop::BadHeader(format!("magic {}", header.magic)));
    }
    let fits = header.base_offset == expected || (header.base_offset > expected && gaps);
    if !fits && !marks::injected_bug!("engine: trust a stale recycled block") {
        return Parsed::Bad(Stop::WrongOffset { got: header.base_offset, expected });
    }

    let Some(size) = header.size_bytes().filter(|_| header.last_offset_delta >= 0) else {
        return Parsed::Bad(Stop::BadHeader(format!(
            "length {}, last offset delta {}",
            header.batch_length, header.last_offset_delta
        )));
    };
    if size as u64 > remaining {
        return Parsed::Bad(Stop::Short);
    }
    if size > bytes.len() {
        return Parsed::Partial(size);
    }

    match BatchView::parse(&bytes[..size]) {
        Err(error) => Parsed::Bad(Stop::BadHeader(error.to_string())),
        Ok((view, _)) if view.check_crc().is_err() && !marks::injected_bug!("engine: trust a torn batch") => {
            Parsed::Bad(Stop::BadCrc)
        }
        Ok((view, _)) => Parsed::Batch(view),
    }
}

/// The magic byte, if `bytes` can start a message of format 0 or 1. Zeros with a single flipped bit cannot.
fn legacy_magic(bytes: &[u8], expected: i64) -> Option<i8> {
    front_of_stored(bytes).filter(|front| front.offset >= expected).map(|front| front.magic as i8)
}

/// Scans `file` from the end of `index`, and passes every valid batch and its position to `visit`.
pub(crate) async fn scan_segment(
    io: &Io,
    file: &OpenFile,
    index: SegmentIndex,
    limits: &ScanLimits,
    mut visit: impl FnMut(&BatchView<'_>, u64),
) -> io::Result<ScanResult> {
    let from = (index.bytes, index.end_offset);
    let is_header_crc_pending = limits.expected_header_crc.is_some_and(|(offset, _)| offset > index.end_offset);
    let mut scan = Scan {
        index,
        limits,
        from,
        is_header_crc_pending,
        damage: Vec::new(),
        alternative_end: None,
        last_gap: None,
        len: file.len,
    };
    let mut wanted = READ_BYTES;
    loop {
        let at = scan.index.bytes - scan.index.bytes % BLOCK_BYTES;
        let buf = read_at(file, at, wanted).await?;
        let skip = (scan.index.bytes - at) as usize;
        match scan.scan_batches(buf.as_slice().get(skip..).unwrap_or(&[]), &mut visit) {
            Progress::More(needed) => wanted = (skip + needed).next_multiple_of(BLOCK_BYTES as usize).max(READ_BYTES),
            Progress::Stopped(stop) => {
                scan.report_unverified_gaps();
                let end = scan.index.bytes;
                let (partial, rest) = split_at_end(buf.as_slice(), at, end);
                let partial_block =
                    if partial.is_empty() { read_partial_block(file, end).await? } else { partial.to_vec() };
                let has_read_to_end = at + buf.len() as u64 >= file.len && file.len.is_multiple_of(BLOCK_BYTES);
                // A fold has no early exit, so it is vectorized.
                let has_data_after = rest.iter().fold(0, |any, byte| any | byte) != 0;
                let is_zeroed_after = has_read_to_end && !has_data_after;
                return Ok(ScanResult {
                    index: scan.index,
                    partial_block,
                    stop,
                    damage: scan.damage,
                    is_zeroed_after,
                    has_data_after,
                });
            }
        }
        io.yield_now().await;
    }
}

/// Splits `bytes`, which start at the position `at`, at the `end` of the valid part. Returns the partial last block of
/// that part, and the bytes after it.
fn split_at_end(bytes: &[u8], at: u64, end: u64) -> (&[u8], &[u8]) {
    let (valid, rest) = bytes.split_at(((end - at) as usize).min(bytes.len()));
    let partial = (end % BLOCK_BYTES) as usize;
    (valid.get(valid.len().saturating_sub(partial)..).unwrap_or_default(), rest)
}

struct Scan<'a> {
    index: SegmentIndex,
    limits: &'a ScanLimits,
    /// The position and offset at which the scan began.
    from: (u64, i64),
    /// The header checksum has yet to be compared with the checkpoint's. A batch with a bad CRC cancels the comparison.
    is_header_crc_pending: bool,
    damage: Vec<Damage>,
    /// After a corrupt batch: its end offset according to its record count, in case its last offset delta is the
    /// corrupt field.
    alternative_end: Option<i64>,
    /// The last batch, if it started above the expected offset.
    last_gap: Option<Gap>,
    len: u64,
}

/// A batch that follows an offset gap. Its CRC is valid, but does not cover its base offset.
struct Gap {
    position: u64,
    bytes: u64,
    /// The end offset of the previous batch.
    expected: i64,
    got: i64,
}

enum Progress {
    /// Continue at `index.bytes` with at least this many bytes.
    More(usize),
    Stopped(Stop),
}

impl Scan<'_> {
    fn scan_batches(&mut self, mut bytes: &[u8], visit: &mut impl FnMut(&BatchView<'_>, u64)) -> Progress {
        loop {
            let remaining = self.len.saturating_sub(self.index.bytes);
            if bytes.len() < HEADER_LEN && (bytes.len() as u64) < remaining {
                return Progress::More(HEADER_LEN);
            }
            self.resolve_corrupt_end(bytes);
            let step = match parse_batch(bytes, remaining, self.index.end_offset, self.allows_gap()) {
                Parsed::Partial(needed) => return Progress::More(needed),
                Parsed::Bad(Stop::WrongOffset { got, .. }) if self.refute_last_gap(got) => continue,
                Parsed::Bad(stop) => match self.skip_corrupt_batch(bytes, &stop) {
                    Some(step) => step,
                    None => return Progress::Stopped(stop),
                },
                Parsed::Batch(view) if view.last_offset() >= self.limits.upto => return Progress::Stopped(Stop::Limit),
                Parsed::Batch(view) if self.jumps_the_recovery_point(view.header()) => {
                    self.skip_wrong_base_offset(bytes, view.header());
                    view.size_bytes()
                }
                Parsed::Batch(view) => {
                    let (expected, got) = (self.index.end_offset, view.base_offset());
                    let (position, bytes_len) = (self.index.bytes, view.size_bytes() as u64);
                    self.last_gap = (got > expected).then_some(Gap { position, bytes: bytes_len, expected, got });
                    visit(&view, self.index.bytes);
                    self.add_batch(bytes, &BatchHeader { max_timestamp: view.largest_timestamp(), ..*view.header() });
                    view.size_bytes()
                }
            };
            bytes = &bytes[step..];
        }
    }

    fn allows_gap(&self) -> bool {
        let takes_gaps = || {
            self.index.batches == 0
                || self.index.begins_with_gap()
                || marks::injected_bug!("engine: accept a gap in any segment")
        };
        self.limits.gaps || (self.limits.has_gaps_file && takes_gaps())
    }

    /// Whether the gap before this batch, or the batch itself, crosses the recovery point. That is impossible, because
    /// a batch ended there.
    fn jumps_the_recovery_point(&self, header: &BatchHeader) -> bool {
        let (expected, recovery_point) = (self.index.end_offset, self.limits.recovery_point);
        !self.limits.may_jump_recovery_point
            && header.base_offset > expected
            && expected < recovery_point
            && header.next_offset() > recovery_point
    }

    /// Reports a batch below the recovery point whose base offset is corrupt, and indexes it at the expected offset.
    fn skip_wrong_base_offset(&mut self, bytes: &[u8], header: &BatchHeader) {
        let expected = self.index.end_offset;
        let end_offset =
            expected.saturating_add(i64::from(header.last_offset_delta) + 1).min(self.limits.recovery_point);
        self.damage.push(Damage {
            position: self.index.bytes,
            bytes: header.size_bytes().unwrap_or(0) as u64,
            base_offset: expected,
            end_offset,
            reason: Stop::WrongOffset { got: header.base_offset, expected }.to_string(),
        });
        self.add_batch_ending_at(bytes, &BatchHeader { base_offset: expected, ..*header }, end_offset - 1);
    }

    /// Whether the batch at `got` shows that the previous gap was really a corrupt base offset. If so, that batch is
    /// reported.
    fn refute_last_gap(&mut self, got: i64) -> bool {
        let is_refuted = |gap: &mut Gap| gap.expected < got && got <= self.limits.recovery_point;
        let Some(gap) = self.last_gap.take_if(is_refuted) else { return false };
        let Gap { position, bytes, expected, .. } = gap;
        let reason = Stop::WrongOffset { got: gap.got, expected }.to_string();
        self.damage.push(Damage { position, bytes, base_offset: expected, end_offset: got, reason });
        self.index.end_offset = got;
        self.index.entries.pop_if(|entry| u64::from(entry.position) == position);
        true
    }

    /// Reports a batch with a bad CRC below the recovery point, if its header still locates the next batch. Returns its
    /// size.
    fn skip_corrupt_batch(&mut self, bytes: &[u8], stop: &Stop) -> Option<usize> {
        self.is_header_crc_pending &= *stop != Stop::BadCrc;
        let header = BatchHeader::decode(bytes.first_chunk()?);
        let size = header.size_bytes()?;
        let is_plausible = header.base_offset == self.index.end_offset && header.last_offset_delta >= 0;
        if *stop != Stop::BadCrc
            || !is_plausible
            || header.base_offset >= self.limits.recovery_point
            || size > bytes.len()
        {
            return None;
        }
        // The batch ends at the recovery point at the latest, whatever its header claims.
        let by_count = header.base_offset.saturating_add(i64::from(header.record_count.max(1)));
        let end_offset = header.next_offset().min(self.limits.recovery_point);
        self.damage.push(Damage {
            position: self.index.bytes,
            bytes: size as u64,
            base_offset: header.base_offset,
            end_offset,
            reason: stop.to_string(),
        });
        self.add_batch_ending_at(bytes, &header, end_offset - 1);
        self.alternative_end = Some(by_count).filter(|&end| end != end_offset && end <= self.limits.recovery_point);
        Some(size)
    }

    /// Uses the base offset of the batch after a corrupt one to decide where that one ended.
    fn resolve_corrupt_end(&mut self, bytes: &[u8]) {
        let Some(end) = self.alternative_end.take() else { return };
        let Some(raw) = bytes.first_chunk() else { return };
        if BatchHeader::decode(raw).base_offset == end {
            self.index.end_offset = end;
            self.damage.iter_mut().last().into_iter().for_each(|bad| bad.end_offset = end);
        }
    }

    fn add_batch(&mut self, bytes: &[u8], header: &BatchHeader) {
        self.add_batch_ending_at(bytes, header, header.last_offset());
    }

    fn add_batch_ending_at(&mut self, bytes: &[u8], header: &BatchHeader, last_offset: i64) {
        let (Some(raw), Some(len)) = (bytes.first_chunk(), header.size_bytes()) else { return };
        let indexed =
            IndexedBatch { last_offset, offset_of_max_timestamp: last_offset, ..IndexedBatch::of(raw, header, len) };
        self.index.add_batch(&indexed, self.limits.interval_bytes);
        self.check_header_crc();
    }

    /// Compares the chained header checksum with the checkpoint's. It detects corruption in the fields that batch CRCs
    /// do not cover.
    fn check_header_crc(&mut self) {
        let is_at_checkpoint = |&(offset, _): &(i64, u32)| offset == self.index.end_offset && self.damage.is_empty();
        let Some((_, header_crc)) = self.limits.expected_header_crc.filter(is_at_checkpoint) else { return };
        self.is_header_crc_pending = false;
        if header_crc != self.index.header_crc {
            self.report_whole_range(if self.index.begins_with_gap() {
                "a base offset or a leader epoch"
            } else {
                "a leader epoch"
            });
        }
    }

    /// Reports the scanned range if no batch ended at the recovery point. In a segment with gaps, a corrupt base offset
    /// may still be ascending.
    fn report_unverified_gaps(&mut self) {
        if self.is_header_crc_pending && self.limits.has_gaps_file && self.index.begins_with_gap() {
            self.report_whole_range("a header");
        }
    }

    /// Reports everything that was scanned as corrupt, because the affected batch is unknown.
    fn report_whole_range(&mut self, what: &str) {
        let (position, base_offset) = self.from;
        self.damage.push(Damage {
            position,
            bytes: self.index.bytes - position,
            base_offset,
            end_offset: self.index.end_offset,
            reason: format!("{what} is not what the checkpoint vouches for, which batch's is not known"),
        });
    }
}

/// Reads `len` bytes from the block boundary `at`, or fewer at the end of the file.
pub(crate) async fn read_at(file: &OpenFile, at: u64, len: usize) -> io::Result<Buf> {
    let left = file.len.saturating_sub(at).next_multiple_of(BLOCK_BYTES);
    let len = left.min(len as u64) as usize;
    if len == 0 {
        return Ok(Buf::with_capacity(0));
    }
    let mut buf = file.read(at, Buf::with_capacity(len)).await?;
    buf.truncate(file.len.saturating_sub(at).min(usize::MAX as u64) as usize);
    Ok(buf)
}

/// Reads the bytes between the last block boundary and `end`.
pub(crate) async fn read_partial_block(file: &OpenFile, end: u64) -> io::Result<Vec<u8>> {
    let partial = (end % BLOCK_BYTES) as usize;
    if partial == 0 {
        return Ok(Vec::new());
    }
    let buf = read_at(file, end - partial as u64, BLOCK_BYTES as usize).await?;
    buf.as_slice().get(..partial).map(<[u8]>::to_vec).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}
