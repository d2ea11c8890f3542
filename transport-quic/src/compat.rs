//! The names of release 0.3 that have been replaced, and the frame codec of release 0.1 as a wrapper around
//! [`transport::inbound`]. The binary uses none of them.

use crate::refusals::Refusals;
use crate::{ForwardedDatagrams, QuicDialer, QuicTransport};
use engine::io::OpCompletion;
use engine::shard::Io;
use engine::time::Mono;
use std::net::SocketAddr;

pub use crate::{DialEvent as Dialed, DialTarget as Callee, ForwardedDatagrams as Stray};

#[deprecated(note = "use `ClientCrypto`")]
pub type Greeting = crate::ClientCrypto;

impl QuicDialer {
    #[doc(hidden)]
    #[deprecated(note = "use `disconnect`")]
    pub fn hang_up(&mut self, connection: u64) {
        self.disconnect(connection);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `last_received_at`")]
    pub fn heard(&self, connection: u64) -> Option<Mono> {
        self.last_received_at(connection)
    }
}

impl Refusals {
    #[doc(hidden)]
    #[deprecated(note = "use `filter_completion`")]
    pub fn sift(&self, io: &Io, done: OpCompletion, refused: impl FnMut(SocketAddr)) -> Option<OpCompletion> {
        self.filter_completion(io, done, refused)
    }
}

impl QuicTransport {
    #[doc(hidden)]
    #[deprecated(note = "use `used_bytes`")]
    pub fn spent_bytes(&self) -> usize {
        self.used_bytes()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `poll_misrouted`")]
    pub fn poll_stray(&mut self) -> Option<(usize, ForwardedDatagrams)> {
        self.poll_misrouted()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `receive_forwarded`")]
    pub fn take_stray(&mut self, stray: ForwardedDatagrams, now: Mono) {
        self.receive_forwarded(stray, now);
    }
}

#[deprecated(note = "use `transport::inbound`")]
pub mod frame {
    use crate::CloseCode;
    use std::fmt;
    use transport::CloseReason;
    use transport::inbound::{Inbound, ReceivedFrame};

    /// Bytes of the length prefix.
    pub const PREFIX_LEN: usize = 4;

    /// Why a stream is no longer a sequence of frames.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum FrameError {
        /// The prefix is out of bounds.
        Length { got: i32, max: usize },
        /// The stream ended inside a frame. Both sizes include the prefix.
        Cut { got: usize, expected: usize },
    }

    impl FrameError {
        /// The code that ends the stream.
        pub fn close_code(self) -> CloseCode {
            match self {
                FrameError::Length { .. } => CloseCode::FrameLength,
                FrameError::Cut { .. } => CloseCode::FrameCut,
            }
        }
    }

    impl fmt::Display for FrameError {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            match self {
                FrameError::Length { got, max } => write!(f, "frame length {got} is not between 1 and {max}"),
                FrameError::Cut { got, expected } => {
                    write!(f, "the stream ended after {got} of {expected} bytes of a frame")
                }
            }
        }
    }

    impl std::error::Error for FrameError {}

    /// Finds the frames of one direction of one stream. After an error, it keeps returning that error.
    #[derive(Debug)]
    pub struct Decoder {
        inbound: Inbound,
        status: Result<(), FrameError>,
    }

    impl Decoder {
        /// For bodies of at most `max_body` bytes.
        pub fn new(max_body: usize) -> Decoder {
            Decoder { inbound: Inbound::new(max_body), status: Ok(()) }
        }

        /// Takes the next bytes of the stream and passes every completed body to `on_frame`.
        pub fn push(&mut self, bytes: &[u8], mut on_frame: impl FnMut(Vec<u8>)) -> Result<(), FrameError> {
            self.status?;
            let mut frames = Vec::new();
            self.status = self.inbound.push(bytes, &mut frames).map_err(|reason| match reason {
                CloseReason::FrameLength { len, max, .. } => FrameError::Length { got: len, max },
                other => unreachable!("only a length can be invalid, got {other}"),
            });

            for frame in frames {
                let ReceivedFrame::Frame(body) = frame else { unreachable!("no frame was placed") };
                on_frame(body.to_vec());
            }
            self.status
        }

        /// Checks that the stream ended between two frames.
        pub fn finish(&self) -> Result<(), FrameError> {
            self.status?;
            let prefix = if self.inbound.is_in_body() { PREFIX_LEN } else { 0 };
            let (arrived, len) = self.inbound.progress();
            let cut = FrameError::Cut { got: prefix + arrived, expected: prefix + len };
            if self.inbound.has_partial_frame() { Err(cut) } else { Ok(()) }
        }

        /// Bytes held for the unfinished frame.
        pub fn held(&self) -> usize {
            self.inbound.held_bytes()
        }
    }

    /// The prefix of a body of `len` bytes.
    pub fn prefix(len: usize) -> [u8; PREFIX_LEN] {
        assert!(i32::try_from(len).is_ok(), "a frame length is an int32, got {len}");
        (len as i32).to_be_bytes()
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "it is under test")]
mod tests {
    use super::frame::*;

    #[test]
    fn frames_are_found_wherever_the_stream_is_split() {
        let stream = [&prefix(2)[..], b"ab", &prefix(1), b"c", &prefix(3), b"d"].concat();
        for size in 1..=stream.len() {
            let (mut decoder, mut frames) = (Decoder::new(3), Vec::new());
            stream.chunks(size).for_each(|bytes| decoder.push(bytes, |frame| frames.push(frame)).unwrap());
            assert_eq!(frames, [&b"ab"[..], b"c"]);
            assert_eq!(decoder.finish(), Err(FrameError::Cut { got: 5, expected: 7 }));
        }
    }

    #[test]
    fn an_invalid_length_is_final() {
        let (mut decoder, error) = (Decoder::new(3), Err(FrameError::Length { got: 4, max: 3 }));
        assert_eq!(decoder.finish(), Ok(()));
        assert_eq!(decoder.push(&prefix(4), drop), error);
        assert_eq!(decoder.push(&prefix(1), drop), error);
        assert_eq!(decoder.finish(), error);
    }
}
