//! A frame that arrives in pieces. Its memory grows with what has come, not with what its length announces.

use crate::limits::LENGTH_MAX;
use crate::writer::FRAME_LENGTH_BYTES;
use std::io::{self, ErrorKind, Read};

/// The most that is asked for at once, and so the most memory that is held for bytes which may never come.
const PIECE_BYTES_MAX: usize = 1 << 20;

/// The shortest answer: its correlation id.
const ANSWER_BYTES_MIN: usize = 4;

/// The frames of one connection, one after the other.
#[derive(Debug)]
pub struct Incoming {
    frame_bytes_max: usize,
    /// The length of the frame, once its four bytes are there.
    len: Option<usize>,
    /// What is there of the length; after that, of the frame.
    bytes: Vec<u8>,
}

/// A length that no answer has. Whatever follows it on the connection is no frame either.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a frame of {got} bytes is not a valid response (at most {max})")]
pub struct FrameLengthError {
    /// What was announced.
    pub got: u32,
    /// What is read.
    pub max: usize,
}

impl Default for Incoming {
    /// For clients that trust their broker: a frame may have any length that Kafka's protocol can say.
    fn default() -> Self {
        Self::new(LENGTH_MAX)
    }
}

impl Incoming {
    /// At the start of a connection whose answers are at most this long.
    #[must_use]
    pub fn new(frame_bytes_max: usize) -> Self {
        Self { frame_bytes_max, len: None, bytes: Vec::new() }
    }

    /// Bytes of the next frame that are there.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Reads the next frame, without its length, and nothing behind it.
    ///
    /// # Errors
    /// Those of `from`. What has come is kept: after [`ErrorKind::WouldBlock`] the next call goes on. `UnexpectedEof` if the
    /// bytes end before the frame does, `InvalidData` with a [`FrameLengthError`] inside.
    pub fn read(&mut self, from: &mut impl Read) -> io::Result<Vec<u8>> {
        loop {
            let piece = self.missing().min(PIECE_BYTES_MAX);
            self.bytes.reserve(piece);
            if from.by_ref().take(piece as u64).read_to_end(&mut self.bytes)? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            if let Some(frame) = self.next().map_err(|error| io::Error::new(ErrorKind::InvalidData, error))? {
                return Ok(frame);
            }
        }
    }

    /// The same from bytes that are in memory, which are taken from the front of `bytes`; `None` if they end first.
    pub fn take(&mut self, bytes: &mut &[u8]) -> Result<Option<Vec<u8>>, FrameLengthError> {
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(self.missing().min(bytes.len()));
            self.bytes.extend_from_slice(piece);
            *bytes = rest;
            if let Some(frame) = self.next()? {
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }

    /// Bytes until the length is known, or the frame whole.
    fn missing(&self) -> usize {
        self.len.unwrap_or(FRAME_LENGTH_BYTES) - self.bytes.len()
    }

    /// Takes note of a length that has come; the frame if it is whole.
    fn next(&mut self) -> Result<Option<Vec<u8>>, FrameLengthError> {
        if self.missing() > 0 {
            return Ok(None);
        }
        if self.len.take().is_some() {
            return Ok(Some(std::mem::take(&mut self.bytes)));
        }
        let got = self.bytes.iter().fold(0, |len, byte| len << 8 | u32::from(*byte));
        if !(ANSWER_BYTES_MIN..=self.frame_bytes_max).contains(&(got as usize)) {
            return Err(FrameLengthError { got, max: self.frame_bytes_max });
        }
        self.len = Some(got as usize);
        self.bytes.clear();
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const STREAM: &[u8] = b"\0\0\0\x05first\0\0\0\x06second\0\0\0\x04";

    /// A socket that does not wait: each piece is there for one read, and between two of them is nothing.
    struct Pieces<'a>(VecDeque<&'a [u8]>);

    impl Read for Pieces<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            let Some(mut piece) = self.0.pop_front() else { return Ok(0) };
            if piece.is_empty() {
                return Err(ErrorKind::WouldBlock.into());
            }
            let taken = piece.read(into)?;
            self.0.push_front(piece);
            Ok(taken)
        }
    }

    #[test]
    fn frames_come_whole_whatever_the_pieces() {
        for size in 1..STREAM.len() {
            let mut incoming = Incoming::new(100);
            let mut frames = Vec::new();
            for mut piece in STREAM.chunks(size) {
                while let Some(frame) = incoming.take(&mut piece).unwrap() {
                    frames.push(frame);
                }
            }
            assert_eq!(frames, [&b"first"[..], b"second"], "pieces of {size}");

            let (mut incoming, mut frames) = (Incoming::new(100), Vec::new());
            let mut socket = Pieces(STREAM.chunks(size).collect());
            let end = loop {
                match incoming.read(&mut socket) {
                    Ok(frame) => frames.push(frame),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    Err(error) => break error,
                }
            };
            assert_eq!(frames, [&b"first"[..], b"second"], "pieces of {size}");
            assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
        }
    }

    #[test]
    fn nothing_behind_a_frame_is_read() {
        let mut rest = STREAM;
        assert_eq!(Incoming::new(100).read(&mut rest).unwrap(), b"first");
        assert_eq!(rest.len(), STREAM.len() - 9);
    }

    #[test]
    fn a_length_that_no_answer_has() {
        for got in [0, 3, 101, u32::from_be_bytes(*b"HTTP"), u32::MAX] {
            let bytes = [&got.to_be_bytes()[..], &[0; 200]].concat();
            let expect = FrameLengthError { got, max: 100 };
            let mut incoming = Incoming::new(100);
            let mut rest = &bytes[..];
            assert_eq!(incoming.take(&mut rest), Err(expect));
            assert_eq!(incoming.take(&mut rest), Err(expect), "nothing is believed after it");
            let error = Incoming::new(100).read(&mut &bytes[..]).unwrap_err();
            assert_eq!((error.kind(), error.to_string()), (ErrorKind::InvalidData, expect.to_string()));
        }
    }

    #[test]
    fn memory_is_for_what_came() {
        let mut incoming = Incoming::new(1 << 30);
        let announced = (1_u32 << 30).to_be_bytes();
        let error = incoming.read(&mut &[&announced[..], &[1; 10]].concat()[..]).unwrap_err();
        assert_eq!((error.kind(), incoming.held_bytes()), (ErrorKind::UnexpectedEof, 10));
        assert!(incoming.bytes.capacity() <= 2 * PIECE_BYTES_MAX, "{} bytes", incoming.bytes.capacity());
    }
}
