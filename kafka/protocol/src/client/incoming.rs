//! Reassembles response frames from partial reads. Memory grows with the bytes received, not with the declared length.

use crate::limits::LENGTH_MAX;
use crate::writer::FRAME_LENGTH_BYTES;
use std::io::{self, ErrorKind, Read};

/// The largest single read, which bounds the memory allocated for bytes that may never arrive.
const PIECE_BYTES_MAX: usize = 1 << 20;

/// The shortest response: only a correlation id.
const ANSWER_BYTES_MIN: usize = 4;

/// The frame decoder of one connection.
#[derive(Debug)]
pub struct Incoming {
    frame_bytes_max: usize,
    /// The length of the frame, once its prefix is complete.
    len: Option<usize>,
    /// The bytes received so far: first of the length prefix, then of the frame.
    bytes: Vec<u8>,
}

/// An invalid frame length. The rest of the connection cannot be framed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a frame of {got} bytes is not a valid response (at most {max})")]
pub struct FrameLengthError {
    /// The declared length.
    pub got: u32,
    /// The maximum accepted length.
    pub max: usize,
}

impl Default for Incoming {
    /// For clients that trust their broker: accepts any frame length that the protocol allows.
    fn default() -> Self {
        Self::new(LENGTH_MAX)
    }
}

impl Incoming {
    /// A decoder for a new connection, with a limit on the size of a response.
    #[must_use]
    pub fn new(frame_bytes_max: usize) -> Self {
        Self { frame_bytes_max, len: None, bytes: Vec::new() }
    }

    /// Bytes of the next frame received so far.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Reads exactly the next frame, and returns it without its length prefix.
    ///
    /// # Errors
    /// Any error of `from`. Received bytes are kept, so the next call resumes after [`ErrorKind::WouldBlock`].
    /// `UnexpectedEof` if the input ends inside a frame, and `InvalidData` wrapping a [`FrameLengthError`] for an
    /// invalid length.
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

    /// Like [`read`](Self::read), but consumes from the front of `bytes`. Returns `None` if the frame is still
    /// incomplete.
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

    /// Bytes needed to complete the length prefix, or else the frame.
    fn missing(&self) -> usize {
        self.len.unwrap_or(FRAME_LENGTH_BYTES) - self.bytes.len()
    }

    /// Parses the length prefix once it is complete, and returns the frame once that is complete.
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

    /// A non-blocking socket that returns one piece per read, with `WouldBlock` between pieces.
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
