//! Decodes one raw snappy block incrementally. librdkafka writes a batch of any size as one block, and the snappy
//! library can only decode a block all at once.
//!
//! ```text
//! block:   plain length varint | element*
//! element: tag u8, kind in bits 1-0
//!   0 literal  length - 1 in bits 7-2, or in the 1 to 4 bytes behind the tag where these are 60 to 63 | bytes
//!   1 copy     length - 4 in bits 4-2 | offset in bits 7-5 and the next byte
//!   2 copy     length - 1 in bits 7-2 | offset u16
//!   3 copy     length - 1 in bits 7-2 | offset u32
//! ```
//! All integers are little-endian. The format lets a copy refer to any earlier byte of the block, but most encoders
//! look back only 64 KiB. This decoder supports [`HISTORY_BYTES`].

use super::{Codec, CompressError, HELD_BYTES};
use std::cell::Cell;

/// How far back a copy may reach.
const HISTORY_BYTES: usize = 4 << 20;
/// The longest copy.
const COPY_BYTES_MAX: usize = 64;

const _: () =
    assert!(HISTORY_BYTES + (1 << 20) < HELD_BYTES, "pieces are large enough to make up for moving the history");

thread_local! {
    /// The last block's window. An allocator may give the next one other pages while it still keeps these.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// An incremental decoder for one block. It holds [`HELD_BYTES`] of memory.
pub(super) struct LargeBlock<'a> {
    /// The elements not yet decoded.
    rest: &'a [u8],
    /// The decompressed bytes remaining.
    left: usize,
    /// The bytes remaining in the current literal.
    literal: usize,
    /// The most recent output. The bytes from `position` on have not been returned yet.
    window: Vec<u8>,
    position: usize,
}

impl<'a> LargeBlock<'a> {
    /// `plain_len` is the decompressed size that `block` declares.
    pub(super) fn new(block: &'a [u8], plain_len: usize) -> Self {
        let varint_len = block.iter().take_while(|byte| **byte >= 0x80).count() + 1;
        let rest = block.get(varint_len..).unwrap_or_default();
        let mut window = SPARE.take();
        window.clear();
        window.reserve_exact(HELD_BYTES);
        LargeBlock { rest, left: plain_len, literal: 0, window, position: 0 }
    }

    /// Reads the next decompressed bytes. Returns 0 at the end.
    pub(super) fn read(&mut self, out: &mut [u8]) -> Result<usize, CompressError> {
        if self.position == self.window.len() {
            self.decode()?;
        }
        let ready = &self.window[self.position..];
        let count = ready.len().min(out.len());
        out[..count].copy_from_slice(&ready[..count]);
        self.position += count;
        Ok(count)
    }

    /// Decodes the next chunk into the window, after the history.
    fn decode(&mut self) -> Result<(), CompressError> {
        let old = self.window.len().saturating_sub(HISTORY_BYTES);
        self.window.drain(..old);
        self.position = self.window.len();
        while self.left > 0 && self.window.len() + COPY_BYTES_MAX <= HELD_BYTES {
            if self.literal == 0 {
                self.element()?;
            } else {
                let count = self.literal.min(HELD_BYTES - self.window.len());
                let bytes = self.take(count)?;
                self.window.extend_from_slice(bytes);
                self.literal -= count;
                self.left -= count;
            }
        }
        if self.left == 0 && !self.rest.is_empty() {
            return Err(corrupt("it is longer than it says"));
        }
        Ok(())
    }

    fn element(&mut self) -> Result<(), CompressError> {
        let tag = self.take(1)?[0];
        let upper = usize::from(tag >> 2);
        let (len, offset) = match tag & 3 {
            0 => {
                self.literal = 1 + if upper < 60 { upper } else { self.number(upper - 59)? };
                let fits = self.literal <= self.left;
                return if fits { Ok(()) } else { Err(corrupt("a literal is longer than what is to come")) };
            }
            1 => (4 + (upper & 7), usize::from(tag >> 5) << 8 | self.number(1)?),
            2 => (1 + upper, self.number(2)?),
            _ => (1 + upper, self.number(4)?),
        };
        if len > self.left {
            return Err(corrupt("a copy is longer than what is to come"));
        }
        let Some(from) = self.window.len().checked_sub(offset).filter(|_| offset > 0) else {
            return Err(corrupt("a copy reaches too far back"));
        };
        // A copy may overlap its own output, which repeats the pattern.
        let mut made = 0;
        while made < len {
            let step = (len - made).min(offset + made);
            self.window.extend_from_within(from..from + step);
            made += step;
        }
        self.left -= len;
        Ok(())
    }

    /// An integer of `len` bytes.
    fn number(&mut self, len: usize) -> Result<usize, CompressError> {
        Ok(self.take(len)?.iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8], CompressError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(TRUNCATED)?;
        self.rest = rest;
        Ok(taken)
    }
}

impl Drop for LargeBlock<'_> {
    fn drop(&mut self) {
        let _ = SPARE.try_with(|spare| spare.set(std::mem::take(&mut self.window)));
    }
}

const TRUNCATED: CompressError = CompressError::Truncated { codec: Codec::Snappy };

fn corrupt(reason: &str) -> CompressError {
    CompressError::corrupt(Codec::Snappy, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers that repeat near and far, and some noise.
    fn plain(len: usize) -> Vec<u8> {
        let mut state = 1_u64;
        let mut plain = Vec::with_capacity(len + 100);
        while plain.len() < len {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            plain.extend_from_slice(format!("{{\"id\":{},\"n\":{}}}", state >> 40, state >> 60).as_bytes());
        }
        plain.truncate(len);
        plain
    }

    fn read(block: &[u8], plain_len: usize, step: usize) -> Result<Vec<u8>, CompressError> {
        let (mut large, mut all, mut room) = (LargeBlock::new(block, plain_len), Vec::new(), vec![0; step]);
        loop {
            match large.read(&mut room)? {
                0 => return Ok(all),
                count => all.extend_from_slice(&room[..count]),
            }
        }
    }

    #[test]
    fn it_reads_what_the_library_writes() {
        for len in [1, 59, 60, 61, 300, 70_000, HELD_BYTES - 1, HELD_BYTES, 3 * HELD_BYTES + 5] {
            let plain = plain(len);
            let block = snap::raw::Encoder::new().compress_vec(&plain).unwrap();
            assert!(read(&block, len, 100_000).unwrap() == plain, "{len}");
        }
        let noise: Vec<u8> =
            plain(200_000).iter().enumerate().map(|(at, byte)| ((at * 7919) >> 3) as u8 ^ byte).collect();
        let block = snap::raw::Encoder::new().compress_vec(&noise).unwrap();
        assert!(read(&block, noise.len(), 1_000).unwrap() == noise);
    }

    /// A literal of so many bytes, and then copies.
    fn block(plain_len: u32, literal: usize, copies: &[(u8, u32)]) -> Vec<u8> {
        let mut block = Vec::new();
        let mut left = plain_len;
        while left >= 0x80 {
            block.push(left as u8 | 0x80);
            left >>= 7;
        }
        block.push(left as u8);
        block.push(63 << 2);
        block.extend_from_slice(&(literal as u32 - 1).to_le_bytes());
        block.extend(plain(literal));
        for (len, offset) in copies {
            block.push((len - 1) << 2 | 3);
            block.extend_from_slice(&offset.to_le_bytes());
        }
        block
    }

    #[test]
    fn copies_reach_into_themselves_and_as_far_back_as_is_held() {
        let first = plain(10);
        let near = read(&block(74, 10, &[(64, 1)]), 74, 7).unwrap();
        assert!(near[..10] == first && near[10..].iter().all(|byte| *byte == first[9]));
        // The literal is larger than the window, which therefore holds only its end.
        let literal = HELD_BYTES + 100;
        let len = literal as u32 + 4;
        let far = read(&block(len, literal, &[(4, HISTORY_BYTES as u32)]), len as usize, 1 << 20).unwrap();
        assert_eq!(far[literal..], plain(literal)[literal - HISTORY_BYTES..][..4]);
        let too_far = read(&block(len, literal, &[(4, literal as u32)]), len as usize, 1 << 20);
        assert_eq!(too_far, Err(corrupt("a copy reaches too far back")));
    }

    #[test]
    fn what_does_not_come_out_is_refused() {
        let good = block(74, 10, &[(64, 1)]);
        assert!(read(&good, 74, 100).is_ok());
        for len in 0..good.len() {
            assert!(read(&good[..len], 74, 100).is_err(), "cut to {len}");
        }
        for (what, bad) in [
            ("a copy from nowhere", block(74, 10, &[(64, 0)])),
            ("a copy from before the beginning", block(74, 10, &[(64, 11)])),
            ("a copy past the end", block(74, 20, &[(64, 1)])),
            ("a literal past the end", block(74, 75, &[])),
            ("more behind the end", [&good[..], &[0, 0]].concat()),
        ] {
            assert!(read(&bad, 74, 100).is_err(), "{what}");
        }
    }
}
