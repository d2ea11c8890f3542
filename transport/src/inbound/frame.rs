//! A completely received frame.

use crate::event::{ConnId, Event};
use engine::mem::{Buf, Slice};

/// A completely received frame.
#[derive(Debug)]
pub enum ReceivedFrame {
    /// A contiguous frame, in its own buffer or in a slice of the receive buffer.
    Frame(Slice),
    /// A zero-copy frame: its remainder was placed directly in the caller's buffer.
    Placed {
        /// The bytes before the caller's buffer.
        head: Slice,
        /// The caller's buffer, filled with the remainder.
        rest: Buf,
    },
}

impl ReceivedFrame {
    /// A frame whose `rest` was received directly into the caller's buffer.
    #[inline]
    pub(super) fn zero_copy(head: Slice, rest: Buf) -> ReceivedFrame {
        ReceivedFrame::Placed { head, rest }
    }

    /// Its length in bytes, without the prefix.
    #[expect(clippy::len_without_is_empty, reason = "a frame has at least one byte")]
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            ReceivedFrame::Frame(frame) => frame.len(),
            ReceivedFrame::Placed { head, rest } => head.len() + rest.len(),
        }
    }

    /// Whether its remainder was received directly into the caller's buffer.
    #[inline]
    pub fn is_zero_copy(&self) -> bool {
        matches!(self, ReceivedFrame::Placed { .. })
    }

    /// The event that reports it as request `seq` of `conn`.
    #[inline]
    pub fn into_event(self, conn: ConnId, seq: u64) -> Event {
        match self {
            ReceivedFrame::Frame(frame) => Event::Frame { conn, seq, frame },
            ReceivedFrame::Placed { head, rest } => Event::Placed { conn, seq, head, rest },
        }
    }

    /// Copies the frame out of its receive buffer unless it `is_short_lived`, so that a small frame does not pin a
    /// large buffer. Returns the bytes copied.
    pub fn detach(&mut self, is_short_lived: fn(&[u8]) -> bool) -> usize {
        match self {
            ReceivedFrame::Frame(frame) if !is_short_lived(frame) => {
                *frame = Slice::from(frame.to_vec());
                frame.len()
            }
            ReceivedFrame::Frame(_) | ReceivedFrame::Placed { .. } => 0,
        }
    }
}
