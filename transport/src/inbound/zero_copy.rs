//! Zero-copy receive of a large frame: its remainder goes directly into a buffer that the caller supplies.

use super::{IDLE, Inbound, PREFIX_BYTES, State};
use crate::limits::{HEAD_MAX, LARGE_BUFFER_BYTES, LARGE_FRAME_BYTES_MIN};
use engine::io::RecvInto;
use engine::mem::Buf;

impl Inbound {
    /// Whether the next frame is probably large, so that only its head should be received first.
    pub fn expects_large_frame(&self) -> bool {
        self.trusted_len > 0 && !self.has_partial_frame()
    }

    /// As [`Inbound::receive_buffer`] when a large frame is expected: a buffer for its head only. It costs a page while
    /// the channel is idle.
    pub fn head_receive_buffer(&mut self) -> RecvInto {
        assert!(self.expects_large_frame(), "a head receive requires that a large frame is expected next");
        RecvInto::Buf(Buf::with_capacity(PREFIX_BYTES + self.head_len))
    }

    /// Returns true once per large frame, when [`Inbound::receive_into`] can be called.
    pub fn poll_large_frame(&mut self) -> bool {
        !self.was_offered && {
            self.was_offered = self.peek_large_frame().is_some();
            self.was_offered
        }
    }

    /// The received start and the length of the current frame, if a zero-copy receive is possible.
    pub fn peek_large_frame(&self) -> Option<(&[u8], usize)> {
        let (received, len): (&[u8], usize) = match &self.state {
            State::Shared { len, data } => (data, *len),
            State::Buffered { len, buf } if self.head.is_none() => (buf.as_slice(), *len),
            _ => return None,
        };

        let is_large = received.len() >= LARGE_FRAME_BYTES_MIN || self.is_trusted_len(len);
        (is_large && len <= LARGE_BUFFER_BYTES).then_some((received, len))
    }

    /// Receives the frame from byte `at` on into `destination`, whose capacity must be exactly the remainder.
    pub fn receive_into(&mut self, at: usize, mut destination: Buf) {
        let (data, len) = match std::mem::replace(&mut self.state, IDLE) {
            State::Shared { len, data } => (data, len),
            State::Buffered { len, buf } => (buf.freeze(), len),
            State::Prefix { .. } | State::Staged { .. } | State::Receiving { .. } => {
                unreachable!("a zero-copy receive needs a large frame with no receive in flight")
            }
        };

        // Only the bytes that have already arrived beyond `at` are copied.
        let (head, rest, len) = (data.slice(0..at), data.slice(at..data.len()), len - at);
        assert!(
            destination.is_empty() && destination.capacity() == len,
            "room for {} of {len} bytes",
            destination.capacity()
        );
        destination.extend_from_slice(&rest);
        self.copied_bytes += rest.len() as u64;

        // Shrink the head estimate only halfway, so that heads of slightly varying size still fit.
        self.head_len = at.max(usize::midpoint(self.head_len, at)).min(HEAD_MAX);

        self.head = Some(head);
        self.state = State::Buffered { len, buf: destination };
    }

    /// Whether the current frame is being received into the caller's buffer.
    pub fn is_zero_copy(&self) -> bool {
        self.head.is_some()
    }
}
