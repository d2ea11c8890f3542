//! Zstandard (RFC 8878), using the reference library. Concatenated frames form one stream.
//!
//! A frame's header declares the window that its decoder must keep. Windows up to 2^27 bytes are accepted, which is the
//! library's default and therefore Kafka's limit: levels 20 to 22 declare 2^25 to 2^27 regardless of the batch's size.
//! The library allocates the window at once but touches it only as data arrives, so resident memory never exceeds the
//! decompressed output. If the window exceeds the memory limit for decompression, the output size is capped instead, so
//! small batches are still accepted. Later frames may then not have a larger window than the first.

use std::cell::Cell;
use std::io::{self, Read};

use ::zstd::zstd_safe::{self, CCtx, DCtx, DParameter, InBuffer, OutBuffer, ResetDirective};

use super::{Codec, CompressError, held_bytes_max};

/// log2 of the largest window accepted.
const WINDOW_LOG_MAX: u32 = 27;
/// The frame descriptor's Single_Segment flag: the window size is the content size.
const SINGLE_SEGMENT: u8 = 0x20;
/// Kafka's default (`compression.zstd.level`), and the library's.
const LEVEL_DEFAULT: i32 = 3;

/// A thread keeps no context with a larger history. This is the window of the default level.
const SPARE_HISTORY_BYTES_MAX: u64 = 2 << 20;

thread_local! {
    /// Creating a context costs as much as decompressing a few records.
    static SPARE: Cell<Option<Context>> = const { Cell::new(None) };
}

struct Context {
    library: DCtx<'static>,
    /// The largest history that it has allocated; `u64::MAX` if that is unknown.
    history_bytes: u64,
}

impl Context {
    /// The library notices a match beyond a frame's window only if its history is no longer than that. Consumers would fail on
    /// such a frame, so a context is reused only if it accepts no more than a new one.
    fn for_input(input: &[u8]) -> Context {
        let (window, content) = (window_bytes(input), content_bytes(input).unwrap_or(u64::MAX));
        if zstd_safe::find_frame_compressed_size(input) != Ok(input.len()) {
            return Context { library: DCtx::create(), history_bytes: u64::MAX };
        }

        let history_bytes = window.min(content);
        let spare = SPARE.try_with(Cell::take).ok().flatten();
        match spare.filter(|spare| spare.history_bytes <= window || content <= window) {
            Some(spare) => Context { history_bytes: history_bytes.max(spare.history_bytes), ..spare },
            None => Context { library: DCtx::create(), history_bytes },
        }
    }
}

/// Decodes one or more frames.
pub(super) struct Reader<'a> {
    rest: &'a [u8],
    /// Absent only while it is dropped.
    context: Option<Context>,
    is_between_frames: bool,
    /// The rest of the content size that the current frame declares, if it does.
    declared_bytes: Option<u64>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(input: &'a [u8]) -> Result<Self, CompressError> {
        let mut context = Context::for_input(input);
        let window_log_max = if is_heavy(input) { WINDOW_LOG_MAX } else { held_bytes_max(input.len()).ilog2() };
        context.library.reset(ResetDirective::SessionOnly).map_err(corrupt)?;
        context.library.set_parameter(DParameter::WindowLogMax(window_log_max)).map_err(corrupt)?;
        let declared_bytes = content_bytes(input);
        Ok(Reader { rest: input, context: Some(context), is_between_frames: false, declared_bytes })
    }

    /// The library skips this check if a frame ends with an empty block. The size of its buffer then decides whether it fails,
    /// and a consumer's buffer may be smaller than ours.
    fn check_content_size(&mut self, output_bytes: usize) -> Result<(), CompressError> {
        if let Some(declared) = self.declared_bytes {
            let rest = declared.checked_sub(output_bytes as u64).filter(|rest| *rest == 0 || !self.is_between_frames);
            let differs = || CompressError::corrupt(Codec::Zstd, "a frame does not have its declared content size");
            self.declared_bytes = Some(rest.ok_or_else(differs)?);
        }
        if self.is_between_frames {
            self.declared_bytes = content_bytes(self.rest);
        }
        Ok(())
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while !(out.is_empty() || (self.is_between_frames && self.rest.is_empty())) {
            let Some(Context { library, .. }) = &mut self.context else { unreachable!("a reader has a context") };
            let (mut input, mut output) = (InBuffer::around(self.rest), OutBuffer::around(out));
            self.is_between_frames = library.decompress_stream(&mut output, &mut input).map_err(corrupt)? == 0;
            self.rest = &self.rest[input.pos()..];
            self.check_content_size(output.pos())?;
            if output.pos() > 0 {
                return Ok(output.pos());
            } else if self.rest.is_empty() && !self.is_between_frames {
                return Err(CompressError::Truncated { codec: Codec::Zstd }.into());
            }
        }
        Ok(0)
    }
}

impl Drop for Reader<'_> {
    fn drop(&mut self) {
        if let Some(context) = self.context.take().filter(|it| it.history_bytes <= SPARE_HISTORY_BYTES_MAX) {
            // The thread may be ending.
            let _ = SPARE.try_with(|spare| spare.set(Some(context)));
        }
    }
}

fn corrupt(code: zstd_safe::ErrorCode) -> CompressError {
    CompressError::corrupt(Codec::Zstd, zstd_safe::get_error_name(code))
}

/// Returns the output limit, lowered if the first frame's window exceeds the memory limit.
pub(super) fn cap(input: &[u8], cap_bytes: usize) -> usize {
    if is_heavy(input) { cap_bytes.min(held_bytes_max(input.len())) } else { cap_bytes }
}

/// Whether the first frame's window exceeds the memory limit for decompression.
fn is_heavy(input: &[u8]) -> bool {
    window_bytes(input) > 1 << held_bytes_max(input.len()).ilog2()
}

/// The first frame's window size (RFC 8878, 3.1.1.1). The magic and descriptor are followed by the window's exponent
/// and mantissa, except in a single-segment frame, where the content size is used instead.
fn window_bytes(input: &[u8]) -> u64 {
    match *input {
        [_, _, _, _, descriptor, byte, ..] if descriptor & SINGLE_SEGMENT == 0 => {
            let base = 1_u64 << (10 + (byte >> 3));
            base + base / 8 * u64::from(byte & 7)
        }
        _ => content_bytes(input).unwrap_or(0),
    }
}

/// The first frame's decompressed size, if its header has it.
fn content_bytes(input: &[u8]) -> Option<u64> {
    zstd_safe::get_frame_content_size(input).ok().flatten()
}

pub(super) type Writer = ::zstd::stream::write::Encoder<'static, Vec<u8>>;

#[expect(clippy::expect_used, reason = "the level is in range")]
pub(super) fn writer(level: Option<i32>) -> Writer {
    let range = ::zstd::compression_level_range();
    let level = level.unwrap_or(LEVEL_DEFAULT).clamp(*range.start(), *range.end());
    Writer::new(Vec::new(), level).expect("the level is in range")
}

/// Like [`compress`](super::compress) at the default level, but appends to `out` and reuses `context`.
#[expect(clippy::expect_used, reason = "the room is what the library asks for")]
pub(super) fn pack(input: &[u8], out: &mut Vec<u8>, context: &mut CCtx<'static>) {
    let at = out.len();
    out.resize(at + zstd_safe::compress_bound(input.len()), 0);
    let len = context.compress(&mut out[at..], input, LEVEL_DEFAULT).expect("the room is what the library asks for");
    out.truncate(at + len);
}

#[cfg(test)]
mod tests {
    use super::super::{compress, decompress_capped};
    use super::*;

    fn spare_history_bytes() -> Option<u64> {
        let spare = SPARE.take();
        let bytes = spare.as_ref().map(|it| it.history_bytes);
        SPARE.set(spare);
        bytes
    }

    #[test]
    fn a_context_is_reused_after_an_error_and_dropped_after_a_large_window() {
        let packed = compress(Codec::Zstd, None, &[7; 5_000]);
        assert!(decompress_capped(Codec::Zstd, &packed, 10).is_err());
        assert_eq!(spare_history_bytes(), Some(2 << 20));

        let reader = Reader::new(&packed).unwrap();
        assert_eq!(spare_history_bytes(), None);
        drop(reader);
        assert_eq!(decompress_capped(Codec::Zstd, &packed, 5_000), Ok(vec![7; 5_000]));

        decompress_capped(Codec::Zstd, &compress(Codec::Zstd, Some(19), b"large"), 5).unwrap();
        assert_eq!(spare_history_bytes(), None);
    }

    #[test]
    fn a_frame_must_have_its_declared_size_whatever_was_decoded_before() {
        // A 2 MiB window, a raw block of 30,000 bytes, and an empty last block.
        let frame = |declared: u32| {
            let (header, block) = ([0x28, 0xb5, 0x2f, 0xfd, 0x80, 0x58], (30_000_u32 << 3).to_le_bytes());
            [&header[..], &declared.to_le_bytes(), &block[..3], &[7; 30_000], &[1, 0, 0]].concat()
        };
        let decode_slowly = |input: &[u8]| {
            decompress_capped(Codec::Zstd, &compress(Codec::Zstd, None, &[7; 5_000]), 5_000).unwrap();
            let mut reader = Reader::new(input).unwrap();
            std::iter::from_fn(|| Some(reader.read(&mut [0; 100]).ok()).filter(|it| *it != Some(0))).sum()
        };
        let sizes: [Option<usize>; 3] = [20_000, 30_000, 40_000].map(|declared| decode_slowly(&frame(declared)));
        assert_eq!(sizes, [None, Some(30_000), None]);
        assert_eq!(decode_slowly(&frame(30_000).repeat(2)), Some(60_000));
        assert_eq!(decode_slowly(&[frame(30_000), frame(40_000)].concat()), None);
    }

    #[test]
    fn a_match_beyond_the_window_is_not_resolved_from_the_history_of_an_earlier_batch() {
        let noise = Vec::from_iter(
            (0..150_000_u64).flat_map(|n| twox_hash::XxHash32::oneshot(0, &n.to_le_bytes()).to_le_bytes()),
        );
        let plain = [&noise[..], &noise].concat();
        let honest = compress(Codec::Zstd, None, &plain);
        // The window shrinks from 2 MiB to 128 KiB, and the matches reach back 600,000 bytes.
        let mut forged = honest.clone();
        forged[5] = 7 << 3;

        let fresh = decompress_capped(Codec::Zstd, &forged, plain.len());
        assert!(fresh.as_ref() != Ok(&plain));
        assert!(decompress_capped(Codec::Zstd, &honest, plain.len()).as_ref() == Ok(&plain));
        assert!(decompress_capped(Codec::Zstd, &forged, plain.len()) == fresh);
    }
}
