//! Walks the batches of a segment file and proves each: what recovery, truncation and verification stand on. It says
//! where the valid part ends and why; what to do about it is the decision table's business.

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

/// How far and how strictly to walk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanLimits {
    pub(crate) interval_bytes: u32,
    /// Stop before the first batch that reaches this offset.
    pub(crate) upto: i64,
    /// A bad batch below this offset is damage to report and step over, not the end.
    pub(crate) recovery_point: i64,
    /// Whether a batch may begin past the expected offset, as compaction leaves them.
    pub(crate) gaps: bool,
    /// The log has `ringlog.gaps`: the first batch may, and if it does, so may the others.
    pub(crate) has_gaps_file: bool,
    /// What the chained checksum of the headers must be at this offset.
    pub(crate) expected_header_crc: Option<(i64, u32)>,
    /// No batch need end at the recovery point: compaction may have taken it, or the log was being emptied.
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

/// What a walk found.
#[derive(Clone, Debug)]
pub(crate) struct ScanResult {
    /// Index of the valid part.
    pub(crate) index: SegmentIndex,
    /// Bytes of the block that the valid part has begun.
    pub(crate) partial_block: Vec<u8>,
    /// Why it ended at `index.bytes`.
    pub(crate) stop: Stop,
    /// Bad batches that were stepped over.
    pub(crate) damage: Vec<Damage>,
    /// Behind the valid part nothing but zeros was seen up to the end of the file, which ends with a block.
    pub(crate) is_clear_behind: bool,
    /// Something other than zeros was seen behind the valid part.
    pub(crate) has_data_behind: bool,
}

/// Why a walk ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The file ends with a batch.
    EndOfFile,
    /// Zeros follow: space that was never written.
    Zeros,
    /// The file ends inside a batch.
    Short,
    /// No header can look like this.
    BadHeader(String),
    /// The checksum does not match.
    BadCrc,
    /// A batch of another place: what was in the file before, or what a cut left behind.
    WrongOffset {
        /// What its header says.
        got: i64,
        /// What follows the batch before it.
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

/// What the bytes at one position are.
pub(crate) enum Parsed<'a> {
    Batch(BatchView<'a>),
    /// A header that may be right, whose batch needs this many bytes.
    Partial(usize),
    Bad(Stop),
}

/// Judges the bytes at a position where `remaining` bytes of the file are left and `expected` is the next offset.
pub(crate) fn parse_batch(bytes: &[u8], remaining: u64, expected: i64, gaps: bool) -> Parsed<'_> {
    // One of them may be shorter than a batch's header.
    if let Some(magic) = old_message(bytes, expected) {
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
    if !fits && !marks::planted!("engine: trust a stale recycled block") {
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
        Ok((view, _)) if view.check_crc().is_err() && !marks::planted!("engine: trust a torn batch") => {
            Parsed::Bad(Stop::BadCrc)
        }
        Ok((view, _)) => Parsed::Batch(view),
    }
}

/// The format of what can begin a message of format 0 or 1. One bit that flipped in space full of zeros cannot.
fn old_message(bytes: &[u8], expected: i64) -> Option<i8> {
    front_of_stored(bytes).filter(|front| front.offset >= expected).map(|front| front.magic as i8)
}

/// Walks `file` from where `index` ends, showing `each` every good batch and its position.
pub(crate) async fn scan_segment(
    io: &Io,
    file: &OpenFile,
    index: SegmentIndex,
    limits: &ScanLimits,
    mut each: impl FnMut(&BatchView<'_>, u64),
) -> io::Result<ScanResult> {
    let from = (index.bytes, index.end_offset);
    let owes_proof = limits.expected_header_crc.is_some_and(|(offset, _)| offset > index.end_offset);
    let mut scan =
        Scan { index, limits, from, owes_proof, damage: Vec::new(), or_end: None, jump: None, len: file.len };
    let mut wanted = READ_BYTES;
    loop {
        let at = scan.index.bytes - scan.index.bytes % BLOCK_BYTES;
        let buf = read_at(file, at, wanted).await?;
        let skip = (scan.index.bytes - at) as usize;
        match scan.walk(buf.as_slice().get(skip..).unwrap_or(&[]), &mut each) {
            Walked::More(needed) => wanted = (skip + needed).next_multiple_of(BLOCK_BYTES as usize).max(READ_BYTES),
            Walked::Stopped(stop) => {
                scan.doubt_unproven_gaps();
                let end = scan.index.bytes;
                let (begun, behind) = split_at_end(buf.as_slice(), at, end);
                let partial_block =
                    if begun.is_empty() { read_partial_block(file, end).await? } else { begun.to_vec() };
                let is_all_seen = at + buf.len() as u64 >= file.len && file.len.is_multiple_of(BLOCK_BYTES);
                // Without an early end, many bytes are looked at in one step.
                let has_data_behind = behind.iter().fold(0, |any, byte| any | byte) != 0;
                let is_clear_behind = is_all_seen && !has_data_behind;
                return Ok(ScanResult {
                    index: scan.index,
                    partial_block,
                    stop,
                    damage: scan.damage,
                    is_clear_behind,
                    has_data_behind,
                });
            }
        }
        io.yield_now().await;
    }
}

/// Of bytes that begin at `at` in a file whose valid part ends at `end`: the block that this part has begun, and what follows it.
fn split_at_end(bytes: &[u8], at: u64, end: u64) -> (&[u8], &[u8]) {
    let (valid, behind) = bytes.split_at(((end - at) as usize).min(bytes.len()));
    let begun = (end % BLOCK_BYTES) as usize;
    (valid.get(valid.len().saturating_sub(begun)..).unwrap_or_default(), behind)
}

struct Scan<'a> {
    index: SegmentIndex,
    limits: &'a ScanLimits,
    /// Position and offset where the walk began.
    from: (u64, i64),
    /// The headers were not held against the checkpoint yet, and no bad checksum explains why.
    owes_proof: bool,
    damage: Vec<Damage>,
    /// Behind a bad batch: where it ends if its number of records is right and its last offset delta is not.
    or_end: Option<i64>,
    /// The last batch, if it began past the offset that was expected.
    jump: Option<Jump>,
    len: u64,
}

/// A batch with a gap before it. Its checksum is right and leaves its base offset out.
struct Jump {
    position: u64,
    bytes: u64,
    /// Where the batch before it ended.
    expected: i64,
    got: i64,
}

enum Walked {
    /// Continue at `index.bytes` with at least this many bytes.
    More(usize),
    Stopped(Stop),
}

impl Scan<'_> {
    fn walk(&mut self, mut bytes: &[u8], each: &mut impl FnMut(&BatchView<'_>, u64)) -> Walked {
        loop {
            let remaining = self.len.saturating_sub(self.index.bytes);
            if bytes.len() < HEADER_LEN && (bytes.len() as u64) < remaining {
                return Walked::More(HEADER_LEN);
            }
            self.settle_end(bytes);
            let step = match parse_batch(bytes, remaining, self.index.end_offset, self.allows_gap()) {
                Parsed::Partial(needed) => return Walked::More(needed),
                Parsed::Bad(Stop::WrongOffset { got, .. }) if self.take_back_jump(got) => continue,
                Parsed::Bad(stop) => match self.step_over(bytes, &stop) {
                    Some(step) => step,
                    None => return Walked::Stopped(stop),
                },
                Parsed::Batch(view) if view.last_offset() >= self.limits.upto => return Walked::Stopped(Stop::Limit),
                Parsed::Batch(view) if self.jumps_the_recovery_point(view.header()) => {
                    self.step_over_jump(bytes, view.header());
                    view.size_bytes()
                }
                Parsed::Batch(view) => {
                    let (expected, got) = (self.index.end_offset, view.base_offset());
                    let (position, bytes_len) = (self.index.bytes, view.size_bytes() as u64);
                    self.jump = (got > expected).then_some(Jump { position, bytes: bytes_len, expected, got });
                    each(&view, self.index.bytes);
                    self.note(bytes, &BatchHeader { max_timestamp: view.largest_timestamp(), ..*view.header() });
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
                || marks::planted!("engine: believe a gap in any segment")
        };
        self.limits.gaps || (self.limits.has_gaps_file && takes_gaps())
    }

    /// The recovery point is where a batch ended: none begins below it and reaches past it, or leaves it in a gap.
    fn jumps_the_recovery_point(&self, header: &BatchHeader) -> bool {
        let (expected, recovery_point) = (self.index.end_offset, self.limits.recovery_point);
        !self.limits.may_jump_recovery_point
            && header.base_offset > expected
            && expected < recovery_point
            && header.next_offset() > recovery_point
    }

    /// A batch below the recovery point whose base offset is not what was written.
    fn step_over_jump(&mut self, bytes: &[u8], header: &BatchHeader) {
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
        self.note_until(bytes, &BatchHeader { base_offset: expected, ..*header }, end_offset - 1);
    }

    /// True when the batch at `got` shows that the gap before the last one is none: its base offset is not what was written.
    fn take_back_jump(&mut self, got: i64) -> bool {
        let is_refuted = |jump: &mut Jump| jump.expected < got && got <= self.limits.recovery_point;
        let Some(jump) = self.jump.take_if(is_refuted) else { return false };
        let Jump { position, bytes, expected, .. } = jump;
        let reason = Stop::WrongOffset { got: jump.got, expected }.to_string();
        self.damage.push(Damage { position, bytes, base_offset: expected, end_offset: got, reason });
        self.index.end_offset = got;
        self.index.entries.pop_if(|entry| u64::from(entry.position) == position);
        true
    }

    /// Rot below the recovery point whose header still says where the next batch begins.
    fn step_over(&mut self, bytes: &[u8], stop: &Stop) -> Option<usize> {
        self.owes_proof &= *stop != Stop::BadCrc;
        let header = BatchHeader::decode(bytes.first_chunk()?);
        let size = header.size_bytes()?;
        let in_place = header.base_offset == self.index.end_offset && header.last_offset_delta >= 0;
        if *stop != Stop::BadCrc || !in_place || header.base_offset >= self.limits.recovery_point || size > bytes.len()
        {
            return None;
        }
        // What is below the recovery point ends there at the latest, whatever the bad bytes say.
        let by_count = header.base_offset.saturating_add(i64::from(header.record_count.max(1)));
        let end_offset = header.next_offset().min(self.limits.recovery_point);
        self.damage.push(Damage {
            position: self.index.bytes,
            bytes: size as u64,
            base_offset: header.base_offset,
            end_offset,
            reason: stop.to_string(),
        });
        self.note_until(bytes, &header, end_offset - 1);
        self.or_end = Some(by_count).filter(|&end| end != end_offset && end <= self.limits.recovery_point);
        Some(size)
    }

    /// Tells by the batch behind a bad one where that one ended.
    fn settle_end(&mut self, bytes: &[u8]) {
        let Some(end) = self.or_end.take() else { return };
        let Some(raw) = bytes.first_chunk() else { return };
        if BatchHeader::decode(raw).base_offset == end {
            self.index.end_offset = end;
            self.damage.iter_mut().last().into_iter().for_each(|bad| bad.end_offset = end);
        }
    }

    fn note(&mut self, bytes: &[u8], header: &BatchHeader) {
        self.note_until(bytes, header, header.last_offset());
    }

    fn note_until(&mut self, bytes: &[u8], header: &BatchHeader, last_offset: i64) {
        let (Some(raw), Some(len)) = (bytes.first_chunk(), header.size_bytes()) else { return };
        let indexed =
            IndexedBatch { last_offset, offset_of_max_timestamp: last_offset, ..IndexedBatch::of(raw, header, len) };
        self.index.add_batch(&indexed, self.limits.interval_bytes);
        self.prove();
    }

    /// Every batch is good by itself, but a header may lie where no batch's checksum looks.
    fn prove(&mut self) {
        let at_proof = |&(offset, _): &(i64, u32)| offset == self.index.end_offset && self.damage.is_empty();
        let Some((_, header_crc)) = self.limits.expected_header_crc.filter(at_proof) else { return };
        self.owes_proof = false;
        if header_crc != self.index.header_crc {
            self.doubt_all(if self.index.begins_with_gap() {
                "a base offset or a leader epoch"
            } else {
                "a leader epoch"
            });
        }
    }

    /// No batch ended where the checkpoint says. Among gaps, one that was passed may have a wrong offset and ascend all the same.
    fn doubt_unproven_gaps(&mut self) {
        if self.owes_proof && self.limits.has_gaps_file && self.index.begins_with_gap() {
            self.doubt_all("a header");
        }
    }

    fn doubt_all(&mut self, what: &str) {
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

/// Up to `len` bytes from `at`, which is a block boundary; fewer only at the end of the file.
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

/// The bytes of the block that a file of `end` valid bytes has begun.
pub(crate) async fn read_partial_block(file: &OpenFile, end: u64) -> io::Result<Vec<u8>> {
    let begun = (end % BLOCK_BYTES) as usize;
    if begun == 0 {
        return Ok(Vec::new());
    }
    let buf = read_at(file, end - begun as u64, BLOCK_BYTES as usize).await?;
    buf.as_slice().get(..begun).map(<[u8]>::to_vec).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}
