//! Reads a [`Decoder`] one chunk at a time, into a buffer that the thread reuses. Most batches are a single chunk.
//!
//! Allocating and zeroing that buffer would cost more than decompressing a batch of a few records.

use std::cell::Cell;
use std::io::{self, BufRead, Read};
use std::ops::Range;

use super::{CompressError, Decoder, Source};

/// The size of a chunk, unless the codec has blocks of its own.
const CHUNK_BYTES: usize = 16 << 10;
/// A thread keeps no larger buffer. It fits the lz4 blocks of every client's defaults.
const SPARE_BYTES_MAX: usize = 256 << 10;

thread_local! {
    /// It has the bytes of an earlier batch, which are overwritten before they are read.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Like a `BufReader`, but lz4 blocks are not copied.
pub(crate) struct Chunks<'a> {
    decoder: Decoder<'a>,
    buffer: Vec<u8>,
    /// The part of `buffer` that has not been consumed.
    ready: Range<usize>,
}

impl<'a> Chunks<'a> {
    /// Nothing must have been read from `decoder`.
    pub(crate) fn new(decoder: Decoder<'a>) -> Self {
        Chunks { decoder, buffer: SPARE.try_with(Cell::take).unwrap_or_default(), ready: 0..0 }
    }

    #[inline(never)]
    fn refill(&mut self) -> io::Result<()> {
        let decoder = &mut self.decoder;
        if let Source::Lz4(reader) = &mut decoder.source {
            let block = reader.next_block(&mut self.buffer)?;
            let too_large = CompressError::TooLarge { cap_bytes: decoder.cap_bytes };
            decoder.left_bytes = decoder.left_bytes.checked_sub(block.len()).ok_or(too_large)?;
            self.ready = block;
        } else {
            if self.buffer.len() < CHUNK_BYTES {
                self.buffer.resize(CHUNK_BYTES, 0);
            }
            self.ready = 0..decoder.read(&mut self.buffer[..CHUNK_BYTES])?;
        }
        Ok(())
    }
}

impl BufRead for Chunks<'_> {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.ready.is_empty() {
            self.refill()?;
        }
        Ok(&self.buffer[self.ready.clone()])
    }

    #[inline]
    fn consume(&mut self, count: usize) {
        self.ready.start += count;
        debug_assert!(self.ready.start <= self.ready.end, "only buffered bytes are consumed");
    }
}

impl Read for Chunks<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

impl Drop for Chunks<'_> {
    fn drop(&mut self) {
        if self.buffer.capacity() <= SPARE_BYTES_MAX {
            // The thread may be ending.
            let _ = SPARE.try_with(|spare| spare.set(std::mem::take(&mut self.buffer)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Codec, compress};
    use super::*;

    fn read_all(codec: Codec, input: &[u8], cap_bytes: usize) -> Result<Vec<u8>, CompressError> {
        let mut plain = Vec::new();
        let read = Chunks::new(Decoder::for_consumers(codec, input, cap_bytes)?).read_to_end(&mut plain);
        read.map(|_| plain).map_err(|error| CompressError::from_io(codec, error))
    }

    #[test]
    fn each_batch_yields_its_own_bytes_up_to_its_cap() {
        for (seed, len) in [(1, 200_000), (2, 10), (3, 65_536), (4, 16_385), (5, 1)] {
            let plain = Vec::from_iter((0..len).map(|at| (at % 251 * seed + at / 999) as u8));
            for codec in Codec::ALL {
                let packed = compress(codec, None, &plain);
                assert!(read_all(codec, &packed, len).as_ref() == Ok(&plain), "{codec:?} {len}");
                assert_eq!(read_all(codec, &packed, len - 1), Err(CompressError::TooLarge { cap_bytes: len - 1 }));
            }
        }
    }

    #[test]
    fn the_next_batch_gets_the_same_buffer() {
        let packed = compress(Codec::Lz4, None, &[7; 2_000]);
        let open = || Chunks::new(Decoder::for_consumers(Codec::Lz4, &packed, 2_000).unwrap());
        let address = open().fill_buf().unwrap().as_ptr();
        assert_eq!(open().buffer.as_ptr(), address);
    }
}
