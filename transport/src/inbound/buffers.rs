//! Chooses the buffer for the next receive, and grows a partial frame's buffer with the bytes that have arrived.

use super::{IDLE, Inbound, State};
use crate::limits::{FILL_MAX, GROWTH_FACTOR, LARGE_BUFFER_BYTES, LARGE_FRAME_BYTES_MIN, STAGED_BYTES_MAX};
use engine::io::RecvInto;
use engine::mem::Buf;

impl Inbound {
    /// The additional memory that the next receive needs, in bytes. `is_budget_exhausted` is as in
    /// [`Inbound::receive_buffer`].
    pub fn growth_bytes(&self, is_budget_exhausted: bool) -> usize {
        match &self.state {
            State::Staged { len, data } if is_budget_exhausted => staged_capacity(*len).saturating_sub(data.capacity()),
            State::Shared { len, data } => self.capacity_for(*len, data.len()) - data.len(),
            State::Buffered { len, buf } if needs_growth(*len, buf) => capacity_for(*len, buf.len()) - buf.capacity(),
            _ => 0,
        }
    }

    /// The buffer for the next receive. Inside a frame, it does not read beyond the frame's end if
    /// `is_budget_exhausted`. Call [`Inbound::received`] before calling this again.
    pub fn receive_buffer(&mut self, is_budget_exhausted: bool) -> RecvInto {
        match std::mem::replace(&mut self.state, IDLE) {
            State::Staged { len, data } if is_budget_exhausted => {
                let buf = self.copy_to_new_buffer(&data, staged_capacity(len));
                self.lend_buffer(len, buf)
            }
            small @ (State::Prefix { .. } | State::Staged { .. }) => {
                self.state = small;
                RecvInto::Any
            }
            State::Shared { len, data } => {
                let buf = self.copy_to_new_buffer(&data, self.capacity_for(len, data.len()));
                self.lend_buffer(len, buf)
            }
            State::Buffered { len, buf } if needs_growth(len, &buf) => {
                let buf = self.copy_to_new_buffer(buf.as_slice(), capacity_for(len, buf.len()));
                self.lend_buffer(len, buf)
            }
            State::Buffered { len, buf } => self.lend_buffer(len, buf),
            State::Receiving { .. } => unreachable!("one receive at a time"),
        }
    }

    /// Hands the frame's buffer to a receive.
    fn lend_buffer(&mut self, len: usize, buf: Buf) -> RecvInto {
        self.state = State::Receiving { len, arrived: buf.len(), capacity: buf.capacity() };

        // A large or zero-copy frame's buffer is filled by one receive, which saves a completion per chunk.
        let should_fill = self.is_zero_copy()
            || buf.len() >= LARGE_FRAME_BYTES_MIN
            || self.is_trusted_len(len) && buf.capacity() == len;
        if should_fill && buf.spare_len() <= FILL_MAX { RecvInto::Fill(buf) } else { RecvInto::Buf(buf) }
    }

    /// Whether `len` is large, and no larger than the previous frame.
    pub(super) fn is_trusted_len(&self, len: usize) -> bool {
        (LARGE_FRAME_BYTES_MIN..=self.trusted_len).contains(&len)
    }

    pub(super) fn capacity_for(&self, len: usize, arrived: usize) -> usize {
        if self.is_trusted_len(len) { len } else { capacity_for(len, arrived) }
    }

    pub(super) fn copy_to_new_buffer(&mut self, old: &[u8], capacity: usize) -> Buf {
        self.copied_bytes += old.len() as u64;
        let mut new = Buf::with_capacity(capacity);
        new.extend_from_slice(old);
        new
    }
}

/// The buffer capacity that `arrived` bytes of a frame of `len` bytes justify.
pub(super) fn capacity_for(len: usize, arrived: usize) -> usize {
    let capacity =
        if arrived < LARGE_FRAME_BYTES_MIN { GROWTH_FACTOR * arrived } else { LARGE_BUFFER_BYTES.max(2 * arrived) };
    capacity.min(len)
}

/// The buffer capacity for a staged frame whose receive must not read beyond its end.
fn staged_capacity(len: usize) -> usize {
    (GROWTH_FACTOR * STAGED_BYTES_MAX).min(len)
}

/// Whether the buffer is full, or the frame has become large since the buffer was allocated.
fn needs_growth(len: usize, buf: &Buf) -> bool {
    let has_become_large = buf.capacity() < LARGE_BUFFER_BYTES && buf.len() >= LARGE_FRAME_BYTES_MIN;
    buf.capacity() < len && (buf.spare_len() == 0 || has_become_large)
}
