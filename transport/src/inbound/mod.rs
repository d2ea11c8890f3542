//! Decodes received bytes into length-prefixed frames.
//!
//! Frames that arrive complete share the receive buffer, without a copy. A partial frame gets a buffer of its own. That
//! grows with the bytes received, not with the declared length, so a peer cannot reserve memory that it never fills:
//!
//! ```text
//!  bytes received                buffer capacity                       next receive goes into
//!  below STAGED_BYTES_MAX        about as many bytes                   a buffer that the driver picks
//!  below LARGE_FRAME_BYTES_MIN   up to GROWTH_FACTOR times as many     the frame's buffer
//!  more                          LARGE_BUFFER_BYTES, then doubling     the frame's buffer, until it is full
//! ```
//!
//! Once a large frame qualifies for a full-size buffer, the caller may supply that buffer, such as a log's tail. The
//! remainder is then received directly into it: a zero-copy receive.
//!
//! After a complete large frame, the next one's declared length is trusted up to the same size. A connection with a
//! stream of large frames therefore first receives only each frame's *head*, the request fields that precede its
//! records, and copies nothing else.
//!
//! This file has the decoder's state. `buffers` chooses where bytes are received, `decode` turns them into frames, and
//! `zero_copy` handles large frames.

mod buffers;
mod decode;
mod frame;
#[cfg(test)]
mod tests;
mod zero_copy;

#[doc(hidden)]
pub use crate::compat::in_inbound::*;
pub use frame::ReceivedFrame;

use crate::event::CloseReason;
use crate::limits::HEAD_MAX;
use crate::sniff::Sniffed;
use engine::mem::{Buf, Slice};

/// The size of a frame's length prefix.
const PREFIX_BYTES: usize = 4;

/// The frame decoder of one channel.
///
/// Calling order: [`Inbound::receive_buffer`] for the next receive, then [`received`](Inbound::received) with
/// its buffer. Bytes that are already in memory go to [`push`](Inbound::push) instead.
#[derive(Debug)]
pub struct Inbound {
    state: State,
    /// Set during a zero-copy receive: the frame's bytes before the caller's buffer.
    head: Option<Slice>,
    /// The current large frame has been offered for a zero-copy receive.
    was_offered: bool,
    /// The declared length that is trusted without data: the previous frame's length if that was large, otherwise 0.
    trusted_len: usize,
    /// How many bytes of a large frame to receive first. It follows the head lengths of earlier frames.
    head_len: usize,
    /// The total of bytes copied out of receive buffers.
    copied_bytes: u64,
    frame_bytes_max: usize,
}

#[derive(Debug)]
enum State {
    /// Reading the length prefix, of which `prefix_len` bytes have arrived: 0 between frames.
    Prefix { bytes: [u8; PREFIX_BYTES], prefix_len: usize },
    /// Fewer than `STAGED_BYTES_MAX` of the frame's `len` bytes have arrived. They are kept in a small vector.
    Staged { len: usize, data: Vec<u8> },
    /// The start of a large frame is still in the receive buffer. It is not copied yet, in case of a zero-copy receive.
    Shared { len: usize, data: Slice },
    /// The frame has its own buffer, for the `len` bytes that follow `head`.
    Buffered { len: usize, buf: Buf },
    /// As `Buffered`, while a receive owns the buffer.
    Receiving { len: usize, arrived: usize, capacity: usize },
}

const IDLE: State = State::Prefix { bytes: [0; PREFIX_BYTES], prefix_len: 0 };

impl Inbound {
    /// Creates a decoder that rejects frames longer than `frame_bytes_max`.
    pub fn new(frame_bytes_max: usize) -> Inbound {
        let (state, head, was_offered) = (IDLE, None, false);
        Inbound { state, head, was_offered, trusted_len: 0, head_len: HEAD_MAX, copied_bytes: 0, frame_bytes_max }
    }

    /// Changes the frame size limit. Fails if the current partial frame exceeds it.
    pub fn limit(&mut self, max: usize) -> Result<(), CloseReason> {
        self.frame_bytes_max = max;
        match self.progress() {
            (_, len) if self.is_in_body() && len > max => {
                Err(CloseReason::FrameLength { len: len as i32, max, guess: Sniffed::Unknown })
            }
            _ => Ok(()),
        }
    }

    /// The total of bytes copied out of receive buffers.
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }

    /// Whether a frame's length prefix is complete and its body is not.
    pub fn is_in_body(&self) -> bool {
        !matches!(self.state, State::Prefix { .. })
    }

    /// Whether any byte of the next frame has arrived.
    pub fn has_partial_frame(&self) -> bool {
        !matches!(self.state, State::Prefix { prefix_len: 0, .. })
    }

    /// The bytes of the partial frame that are known to have arrived, and its length. An incomplete prefix counts as a
    /// frame of four bytes.
    pub fn progress(&self) -> (usize, usize) {
        let head = self.head.as_ref().map_or(0, |head| head.len());
        let (arrived, len) = match &self.state {
            State::Prefix { prefix_len, .. } => (*prefix_len, PREFIX_BYTES),
            State::Staged { len, data } => (data.len(), *len),
            State::Shared { len, data } => (data.len(), *len),
            State::Buffered { len, buf } => (buf.len(), *len),
            State::Receiving { len, arrived, .. } => (*arrived, *len),
        };
        (head + arrived, head + len)
    }

    /// The unfilled capacity of the partial frame's buffer, in bytes.
    pub fn awaited_bytes(&self) -> usize {
        if let State::Buffered { buf, .. } = &self.state { buf.spare_len() } else { 0 }
    }

    /// The memory that the partial frame holds, in bytes.
    pub fn held_bytes(&self) -> usize {
        let body = match &self.state {
            State::Prefix { .. } => 0,
            State::Staged { data, .. } => data.capacity(),
            State::Shared { data, .. } => data.len(),
            State::Buffered { buf, .. } => buf.capacity(),
            State::Receiving { capacity, .. } => *capacity,
        };
        body + self.head.as_ref().map_or(0, |head| head.len())
    }

    /// The close reason for an end of stream at this point.
    pub fn eof_reason(&self) -> CloseReason {
        match self.progress() {
            _ if !self.has_partial_frame() => CloseReason::PeerClosed,
            (arrived, len) => CloseReason::PeerClosedInFrame { arrived, len },
        }
    }
}
