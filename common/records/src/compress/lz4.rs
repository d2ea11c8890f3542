//! lz4 frames. Blocks are handled by lz4_flex, or by the reference library for validation and compression levels. The
//! framing is parsed here, because a library that sizes its buffers from the seven header bytes would allocate 8 MiB
//! for anyone who sends them, and because a missing end mark must be an error. Written frames match Kafka's
//! `Lz4BlockOutputStream`: independent blocks of 64 KiB, without a content checksum.
//!
//! ```text
//! frame: 04 22 4D 18 | FLG | BD | content size u64 if FLG.3 | dictionary id u32 if FLG.0 | HC | block* | 00000000 | content hash u32 if FLG.2
//! block: length u32, top bit: stored as is | bytes | block hash u32 if FLG.4
//! FLG: version 01 in bits 7-6, independent blocks 5, block hashes 4, content size 3, content hash 2, reserved 1, dictionary 0
//! BD:  block size in bits 6-4: 4 = 64 KiB, 5 = 256 KiB, 6 = 1 MiB, 7 = 4 MiB; HC: second byte of the hash of FLG..HC
//! ```
//! All integers are little-endian. As in Kafka, dictionary frames and the legacy format are rejected, and the content
//! size and content hash are skipped: a batch has its own checksum.

use std::io::{self, Read, Write};
use std::ops::Range;

use lz4_flex::block::{CompressTable, compress_into_with_table, get_maximum_output_size};
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};
use twox_hash::XxHash32;

use super::{Codec, CompressError};

const MAGIC: u32 = 0x184D_2204;
const SKIPPABLE_MAGICS: std::ops::RangeInclusive<u32> = 0x184D_2A50..=0x184D_2A5F;
const STORED_BIT: u32 = 1 << 31;
/// FLG bit: blocks do not refer to each other.
const INDEPENDENT: u8 = 0x20;
/// FLG bit: the header includes the content size.
const CONTENT_SIZE: u8 = 8;
/// How far back a linked block may point.
const HISTORY_BYTES: usize = 64 * 1024;
/// One byte extends a match by at most 255; the constant covers a block's tokens.
const EXPANSION_MAX: usize = 255;
const EXPANSION_SLACK: usize = 64;

/// Kafka's default level. As in Kafka, it selects the fast compressor rather than high-compression level 9.
const LEVEL_FAST: i32 = 9;
/// The library's highest level. Kafka accepts levels up to 17, which are clamped to this.
const LEVEL_MAX: i32 = 12;

/// Writes one frame.
pub(super) enum Writer {
    /// The fast compressor.
    Fast(FrameEncoder<Vec<u8>>),
    /// The high-compression encoder, at a given level.
    Level(lz4::Encoder<Vec<u8>>),
}

impl Writer {
    #[expect(clippy::expect_used, reason = "a vector takes the header")]
    pub(super) fn new(level: Option<i32>) -> Writer {
        let Some(level) = level.filter(|level| *level != LEVEL_FAST) else {
            let frame = FrameInfo::new().block_size(BlockSize::Max64KB).block_mode(BlockMode::Independent);
            return Writer::Fast(FrameEncoder::with_frame_info(frame, Vec::new()));
        };
        let encoder = lz4::EncoderBuilder::new()
            .level(level.clamp(1, LEVEL_MAX).unsigned_abs())
            .block_size(lz4::BlockSize::Max64KB)
            .block_mode(lz4::BlockMode::Independent)
            .checksum(lz4::ContentChecksum::NoChecksum)
            .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
            .build(Vec::new());
        Writer::Level(encoder.expect("a vector takes the header"))
    }

    pub(super) fn write_all(&mut self, plain: &[u8]) -> io::Result<()> {
        match self {
            Writer::Fast(encoder) => encoder.write_all(plain),
            Writer::Level(encoder) => encoder.write_all(plain),
        }
    }

    /// The compressed bytes written so far. Some input may still be buffered.
    pub(super) fn written(&self) -> usize {
        match self {
            Writer::Fast(encoder) => encoder.get_ref().len(),
            Writer::Level(encoder) => encoder.writer().len(),
        }
    }

    pub(super) fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Writer::Fast(mut encoder) => {
                // Without the flush, lz4_flex adds the content size to the header of a single-block frame. Clients
                // of magic 0 cannot read that, and `break_header_checksum` would overwrite it.
                encoder.flush()?;
                encoder.finish().map_err(io::Error::other)
            }
            Writer::Level(encoder) => {
                let (out, result) = encoder.finish();
                result.map(|()| out)
            }
        }
    }
}

/// Rewrites the header checksum of a frame from [`Writer`] for messages of magic 0. Kafka's first lz4 stream also
/// hashed the magic number, and clients of that time require that checksum (KAFKA-3160).
pub(crate) fn break_header_checksum(frame: &mut [u8]) {
    if let Some((head, [checksum, ..])) = frame.split_at_mut_checked(PLAIN_HEADER_LEN) {
        *checksum = (XxHash32::oneshot(0, head) >> 8) as u8;
    }
}

/// Magic, FLG and BD: what comes before the checksum in a header that has neither content size nor dictionary.
const PLAIN_HEADER_LEN: usize = 4 + 2;

/// Which parts of the format are accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// What Kafka's `Lz4BlockInputStream`, and therefore its consumers, can read: one frame of independent blocks.
    /// Trailing bytes are ignored.
    Kafka,
    /// Also linked blocks, concatenated frames and skippable frames, which release 0.1 accepted and stored.
    Everything,
}

/// What a frame's descriptor says.
struct Frame {
    block_bytes_max: usize,
    linked: bool,
    block_hashes: bool,
    has_content_hash: bool,
}

/// Decodes block by block into one buffer that starts with the history linked blocks point into.
pub(super) struct Reader<'a> {
    rest: &'a [u8],
    frame: Option<Frame>,
    /// `[earlier blocks | block]`, the last up to `end`; `position..end` has not been handed out.
    buffer: Vec<u8>,
    position: usize,
    end: usize,
    reading: Reading,
    /// Whether the header checksum is verified; see [`break_header_checksum`].
    is_header_checked: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(input: &'a [u8], reading: Reading) -> Self {
        Reader { rest: input, frame: None, buffer: Vec::new(), position: 0, end: 0, reading, is_header_checked: true }
    }

    /// A reader for messages of magic 0, whose header checksum is ignored.
    pub(super) fn of_magic_0(input: &'a [u8]) -> Self {
        Reader { is_header_checked: false, ..Reader::new(input, Reading::Everything) }
    }

    /// Decodes the next block that has bytes into `buffer`, and returns where they are; none at the end. Every call must get
    /// the same buffer, and [`Read`] must not be used.
    pub(super) fn next_block(&mut self, buffer: &mut Vec<u8>) -> Result<Range<usize>, CompressError> {
        std::mem::swap(&mut self.buffer, buffer);
        let result = self.fill();
        std::mem::swap(&mut self.buffer, buffer);
        result.map(|()| std::mem::replace(&mut self.position, self.end)..self.end)
    }

    fn fill(&mut self) -> Result<(), CompressError> {
        while self.position == self.end && (self.frame.is_some() || !self.rest.is_empty()) {
            self.step()?;
        }
        Ok(())
    }

    /// Advances by one frame header, block or end mark.
    fn step(&mut self) -> Result<(), CompressError> {
        let Some(frame) = self.frame.take() else {
            self.frame = self.frame_header()?;
            (self.position, self.end) = (0, 0);
            return Ok(());
        };
        let word = self.u32()?;
        if self.is_end_mark(word) {
            return self.finish_frame(&frame);
        }
        self.block(word, &frame)?;
        self.frame = Some(frame);
        Ok(())
    }

    /// Reads a frame's descriptor; `None` after a skippable frame.
    fn frame_header(&mut self) -> Result<Option<Frame>, CompressError> {
        let magic = self.u32()?;
        if SKIPPABLE_MAGICS.contains(&magic) && self.reading == Reading::Everything {
            let len = self.u32()? as usize;
            self.take(len)?;
            return Ok(None);
        }
        if magic != MAGIC {
            return Err(corrupt(format!("magic {magic:#010x} is not a frame's")));
        }
        let descriptor = self.rest;
        let [flags, sizes] = self.array()?;
        if flags >> 6 != 1 || flags & 2 != 0 || sizes & 0x8f != 0 {
            return Err(corrupt(format!("frame flags {flags:#04x} {sizes:#04x} are not of version 1")));
        }
        if flags & 1 != 0 {
            return Err(corrupt("the frame needs a dictionary"));
        }
        if flags & CONTENT_SIZE != 0 {
            self.take(8)?;
        }
        let expected = (XxHash32::oneshot(0, &descriptor[..descriptor.len() - self.rest.len()]) >> 8) as u8;
        let [found] = self.array()?;
        if found != expected && self.is_header_checked {
            return Err(corrupt(format!("header checksum {found:#04x}, expected {expected:#04x}")));
        }
        let linked = flags & INDEPENDENT == 0;
        if linked && self.reading == Reading::Kafka {
            return Err(corrupt("its blocks depend on each other, which Kafka's consumers cannot read"));
        }
        Ok(Some(Frame {
            block_bytes_max: block_bytes_max(sizes >> 4)?,
            linked,
            block_hashes: flags & 0x10 != 0,
            has_content_hash: flags & 4 != 0,
        }))
    }

    /// Kafka also treats an empty uncompressed block as the end mark.
    fn is_end_mark(&self, word: u32) -> bool {
        word == 0 || (word == STORED_BIT && self.reading == Reading::Kafka)
    }

    /// The position for the next block of at most `room` bytes. Linked blocks are stored consecutively, and the history
    /// moves to the front only when the buffer is full, so that tiny blocks do not cost a 64 KiB copy each.
    fn place(&mut self, room: usize, frame: &Frame) -> usize {
        if !frame.linked {
            return 0;
        }
        if self.end + room > 2 * HISTORY_BYTES + frame.block_bytes_max {
            self.buffer.copy_within(self.end - HISTORY_BYTES..self.end, 0);
            self.end = HISTORY_BYTES;
        }
        self.end
    }

    fn block(&mut self, word: u32, frame: &Frame) -> Result<(), CompressError> {
        let block = self.packed_block(word, frame)?;
        let room = block.room(frame);
        let start = self.place(room, frame);
        if self.buffer.len() < start + room {
            self.buffer.resize(start + room, 0);
        }
        let (history, plain) = self.buffer.split_at_mut(start);
        let count = match self.reading {
            Reading::Kafka => block.unpack_as_kafka(&mut plain[..room])?,
            Reading::Everything => block.unpack(&mut plain[..room], history)?,
        };
        self.position = start;
        self.end = start + count;
        Ok(())
    }

    /// Consumes the block whose length field is `word`.
    fn packed_block(&mut self, word: u32, frame: &Frame) -> Result<Block<'a>, CompressError> {
        let len = (word & !STORED_BIT) as usize;
        if len > frame.block_bytes_max {
            return Err(corrupt(format!("block of {len} bytes, the frame allows {}", frame.block_bytes_max)));
        }
        let bytes = self.take(len)?;
        if frame.block_hashes {
            self.expect_hash(XxHash32::oneshot(0, bytes))?;
        }
        Ok(Block { bytes, stored: word & STORED_BIT != 0 })
    }

    /// Like [`unpack`] for one frame, writing after the `end` bytes of earlier frames.
    fn unpack_frame(&mut self, frame: &Frame, out: &mut [u8], mut end: usize) -> Result<usize, CompressError> {
        let begin = end;
        loop {
            let word = self.u32()?;
            if self.is_end_mark(word) {
                self.finish_frame(frame)?;
                return Ok(end);
            }
            let block = self.packed_block(word, frame)?;
            let (before, after) = out.split_at_mut(end);
            let room = block.room(frame).min(after.len());
            let history = if frame.linked { &before[begin.max(end.saturating_sub(HISTORY_BYTES))..] } else { &[] };
            end += block.unpack(&mut after[..room], history)?;
        }
    }

    /// Skips a frame without decoding its blocks, and returns the word that ended it, if any.
    fn pass_frame(&mut self) -> Result<Option<u32>, CompressError> {
        let Some(frame) = self.frame_header()? else { return Ok(None) };
        loop {
            let word = self.u32()?;
            if self.is_end_mark(word) {
                return self.take(if frame.has_content_hash { 4 } else { 0 }).map(|_| Some(word));
            }
            self.take((word & !STORED_BIT) as usize + if frame.block_hashes { 4 } else { 0 })?;
        }
    }

    /// Skips the content hash, and any trailing bytes that are not another frame.
    fn finish_frame(&mut self, frame: &Frame) -> Result<(), CompressError> {
        if frame.has_content_hash {
            self.take(4)?;
        }
        if self.reading == Reading::Kafka || !begins_a_frame(self.rest) {
            self.rest = &[];
        }
        Ok(())
    }

    fn expect_hash(&mut self, expected: u32) -> Result<(), CompressError> {
        match self.u32()? {
            found if found == expected => Ok(()),
            found => Err(corrupt(format!("checksum {found:#010x}, expected {expected:#010x}"))),
        }
    }

    fn u32(&mut self) -> Result<u32, CompressError> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], CompressError> {
        let (array, rest) = self.rest.split_first_chunk::<N>().ok_or(TRUNCATED)?;
        self.rest = rest;
        Ok(*array)
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], CompressError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(TRUNCATED)?;
        self.rest = rest;
        Ok(taken)
    }
}

/// An encoded block.
struct Block<'a> {
    bytes: &'a [u8],
    /// Not compressed.
    stored: bool,
}

impl Block<'_> {
    /// An upper bound on its decompressed size.
    fn room(&self, frame: &Frame) -> usize {
        let len = self.bytes.len();
        if self.stored { len } else { (len * EXPANSION_MAX + EXPANSION_SLACK).min(frame.block_bytes_max) }
    }

    fn unpack(&self, out: &mut [u8], history: &[u8]) -> Result<usize, CompressError> {
        let len = self.bytes.len();
        if self.stored {
            out.get_mut(..len).ok_or_else(|| corrupt("no room"))?.copy_from_slice(self.bytes);
            return Ok(len);
        }
        let count = if history.is_empty() {
            lz4_flex::block::decompress_into(self.bytes, out)
        } else {
            lz4_flex::block::decompress_into_with_dict(self.bytes, out, history)
        };
        count.map_err(|error| corrupt(error.to_string()))
    }

    /// Kafka's consumers use the reference library, which enforces the rules for the end of a block.
    fn unpack_as_kafka(&self, out: &mut [u8]) -> Result<usize, CompressError> {
        if self.stored {
            return self.unpack(out, &[]);
        }
        let room = i32::try_from(out.len()).unwrap_or(i32::MAX);
        match lz4::block::decompress_to_buffer(self.bytes, Some(room), out) {
            Ok(0) => Err(corrupt("a block is empty, which Kafka's consumers take for the end")),
            Ok(count) if !has_zero_offset(self.bytes) => Ok(count),
            Ok(_) | Err(_) => Err(corrupt("a block is malformed")),
        }
    }
}

/// Whether a block has a match at distance 0. The reference library decodes that to zeros, and other decoders fail on it.
fn has_zero_offset(block: &[u8]) -> bool {
    // A length of 15 in the token continues in the following bytes, up to one that is not 255.
    let extend = |at: &mut usize| {
        let mut len = 0;
        while let Some(&byte) = block.get(*at) {
            (*at, len) = (*at + 1, len + usize::from(byte));
            if byte != u8::MAX {
                break;
            }
        }
        len
    };

    let mut at = 0;
    while let Some(&token) = block.get(at) {
        at += 1;
        let literals = usize::from(token >> 4) + if token >> 4 == 15 { extend(&mut at) } else { 0 };
        at += literals + 2;
        if let Some([0, 0]) = block.get(at - 2..at) {
            return true;
        }
        if token & 15 == 15 {
            extend(&mut at);
        }
    }
    false
}

/// Decompresses all of `input` directly into `out`. Fails if the output does not fit.
pub(super) fn unpack(input: &[u8], out: &mut [u8]) -> Result<usize, CompressError> {
    let mut reader = Reader::new(input, Reading::Everything);
    let mut end = 0;
    while !reader.rest.is_empty() {
        if let Some(frame) = reader.frame_header()? {
            end = reader.unpack_frame(&frame, out, end)?;
        }
    }
    Ok(end)
}

fn begins_a_frame(bytes: &[u8]) -> bool {
    let magic = bytes.first_chunk().map(|magic| u32::from_le_bytes(*magic));
    magic.is_some_and(|magic| magic == MAGIC || SKIPPABLE_MAGICS.contains(&magic))
}

/// Whether `input` is a single frame of independent blocks, with no further frame. Reads only the block lengths. Such
/// input decodes the same in both reading modes.
pub(super) fn is_one_frame(input: &[u8]) -> bool {
    let mut reader = Reader::new(input, Reading::Kafka);
    reader.pass_frame() == Ok(Some(0)) && !begins_a_frame(reader.rest)
}

/// The frame header that [`Writer`] writes.
const HEADER: [u8; PLAIN_HEADER_LEN + 1] = [0x04, 0x22, 0x4D, 0x18, 0x60, 0x40, 0x82];

/// Bytes of a block that [`Writer`] writes.
const BLOCK_BYTES: usize = 64 * 1024;

/// Like [`compress`](super::compress), but appends to `out` and reuses the hash table of an earlier call.
pub(super) fn pack(input: &[u8], out: &mut Vec<u8>, table: &mut CompressTable) {
    out.extend_from_slice(&HEADER);
    for chunk in input.chunks(BLOCK_BYTES) {
        let at = out.len();
        out.resize(at + 4 + get_maximum_output_size(chunk.len()), 0);
        let packed = compress_into_with_table(chunk, &mut out[at + 4..], table).ok().filter(|&len| len < chunk.len());
        out.truncate(at + 4 + packed.unwrap_or(0));
        if packed.is_none() {
            out.extend_from_slice(chunk);
        }
        let word = packed.map_or(chunk.len() as u32 | STORED_BIT, |len| len as u32);
        out[at..at + 4].copy_from_slice(&word.to_le_bytes());
    }
    out.extend_from_slice(&[0; 4]);
}

impl Read for Reader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.fill()?;
        let mut ready = &self.buffer[self.position..self.end];
        let count = ready.read(out)?;
        self.position += count;
        Ok(count)
    }
}

const TRUNCATED: CompressError = CompressError::Truncated { codec: Codec::Lz4 };

fn block_bytes_max(code: u8) -> Result<usize, CompressError> {
    match code {
        4..=7 => Ok(1 << (8 + 2 * u32::from(code))),
        _ => Err(corrupt(format!("block size code {code} is not one of 4 to 7"))),
    }
}

fn corrupt(reason: impl Into<String>) -> CompressError {
    CompressError::corrupt(Codec::Lz4, reason)
}

#[cfg(test)]
mod tests {
    use super::super::{compress, decompress_capped};
    use super::*;

    #[test]
    fn the_checksum_matches_the_published_vectors() {
        assert_eq!(XxHash32::oneshot(0, b""), 0x02CC_5D05);
        assert_eq!(XxHash32::oneshot(0, b"a"), 0x550D_7456);
        assert_eq!(XxHash32::oneshot(0, b"abc"), 0x32D1_53FF);
        assert_eq!(XxHash32::oneshot(0, b"Nobody inspects the spammish repetition"), 0xE229_3B2F);
    }

    #[test]
    fn a_block_is_valid_only_if_every_consumer_reads_it() {
        let read = |block: &[u8], reading| {
            let frame = [&HEADER[..], &(block.len() as u32).to_le_bytes(), block, &[0; 4]].concat();
            Reader::new(&frame, reading).read_to_end(&mut Vec::new()).ok()
        };
        // 20 literals, a match of 8 bytes, and the last literals.
        let block = |distance: u8, last: u8| {
            [&[0xf4, 5][..], &[b'a'; 20], &[distance, 0, last << 4], &vec![b'b'; last.into()]].concat()
        };
        for (block, as_kafka, stored) in [
            (block(1, 5), Some(33), Some(33)),
            (block(1, 1), None, Some(29)),
            (block(0, 5), None, None),
            (vec![0], None, Some(0)),
        ] {
            let sizes = (read(&block, Reading::Kafka), read(&block, Reading::Everything));
            assert_eq!(sizes, (as_kafka, stored), "{block:?}");
        }

        // Zeros in long literals and long matches are no offsets.
        let plain = [&text()[..2_000], &[0; 700], &Vec::from_iter(0..=255_u8), &[0; 2], &text()[..3_000]].concat();
        assert_eq!(read(&lz4_flex::block::compress(&plain), Reading::Kafka), Some(plain.len()));
    }

    /// Words in random order, so that higher levels find more matches.
    fn text() -> Vec<u8> {
        let mut state = 1_u32;
        let mut next = || {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            state >> 24
        };
        (0..40_000).flat_map(|_| format!("{} ", next() * 7919).into_bytes()).collect()
    }

    #[test]
    fn levels_are_efforts_and_the_default_is_the_fast_way() {
        let text = text();
        let at = |level| compress(Codec::Lz4, level, &text);
        let fast = at(None);
        assert_eq!(at(Some(LEVEL_FAST)), fast);
        let (low, high) = (at(Some(1)), at(Some(LEVEL_MAX)));
        assert!(high.len() * 100 < low.len() * 95, "{} {}", high.len(), low.len());
        assert_eq!(at(Some(17)), high, "Kafka's highest is the library's");
        for frame in [&fast, &low, &high] {
            assert_eq!(frame[..7], fast[..7], "the same kind of frame");
            assert_eq!(decompress_capped(Codec::Lz4, frame, text.len()), Ok(text.clone()));
        }
        assert_eq!(decompress_capped(Codec::Lz4, &at_length(0), 0), Ok(Vec::new()));
    }

    #[test]
    fn the_header_never_has_a_content_size() {
        for len in [0, 1, 1_000, BLOCK_BYTES, BLOCK_BYTES + 1] {
            let frame = compress(Codec::Lz4, None, &vec![7; len]);
            assert_eq!(frame[..HEADER.len()], HEADER, "{len} bytes");
        }
    }

    fn at_length(len: usize) -> Vec<u8> {
        compress(Codec::Lz4, Some(5), &vec![0; len])
    }
}
