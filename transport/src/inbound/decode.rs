//! Splits received bytes into frames, and validates their length prefixes.

use super::buffers::capacity_for;
use super::{IDLE, Inbound, PREFIX_BYTES, ReceivedFrame, State};
use crate::event::CloseReason;
use crate::limits::{GROWTH_FACTOR, HEAD_MAX, LARGE_FRAME_BYTES_MIN, STAGED_BYTES_MAX};
use crate::sniff::Sniffed;
use engine::io::RecvInto;
use engine::mem::{Buf, Slice};

impl Inbound {
    /// Takes the buffer of a completed receive, and appends the complete frames to `frames`.
    pub fn received(&mut self, buf: Buf, frames: &mut Vec<ReceivedFrame>) -> Result<(), CloseReason> {
        match std::mem::replace(&mut self.state, IDLE) {
            State::Receiving { len, .. } if buf.len() == len => {
                let complete = match self.head.take() {
                    Some(head) => ReceivedFrame::zero_copy(head, buf),
                    None => ReceivedFrame::Frame(buf.freeze()),
                };

                // A large frame got no zero-copy receive, perhaps because too little of its head was received. Try a
                // longer one.
                if matches!(complete, ReceivedFrame::Frame(_)) && len >= LARGE_FRAME_BYTES_MIN {
                    self.head_len = (2 * self.head_len).min(HEAD_MAX);
                }
                self.finish_frame(complete.len());
                frames.push(complete);
            }
            State::Receiving { len, .. } => self.state = State::Buffered { len, buf },
            State::Prefix { bytes, prefix_len } => {
                return self.split_frames(&buf.freeze(), 0, bytes, prefix_len, frames);
            }
            State::Staged { len, data } => return self.continue_staged(len, data, &buf.freeze(), frames),
            State::Shared { .. } | State::Buffered { .. } => unreachable!("a receive inside a body owns its buffer"),
        }
        Ok(())
    }

    /// Copies in bytes that were received elsewhere, such as decrypted TLS records or QUIC stream data, and appends the
    /// complete frames to `frames`.
    pub fn push(&mut self, mut bytes: &[u8], frames: &mut Vec<ReceivedFrame>) -> Result<(), CloseReason> {
        while !bytes.is_empty() {
            // If these bytes start a frame and justify its full buffer, copy them there directly instead of twice.
            if let Some((prefix, data)) = bytes
                .split_first_chunk()
                .filter(|_| !self.has_partial_frame() && bytes.len() > PREFIX_BYTES + STAGED_BYTES_MAX)
                && let len = self.checked_len(*prefix)?
                && data.len() < len
                && len <= GROWTH_FACTOR * data.len()
            {
                (self.state, self.was_offered) =
                    (State::Buffered { len, buf: self.copy_to_new_buffer(data, len) }, false);
                return Ok(());
            }

            let mut buf = match self.receive_buffer(true) {
                RecvInto::Any => Buf::with_capacity(bytes.len()),
                RecvInto::Buf(buf) | RecvInto::Fill(buf) => buf,
            };
            let (fitting, remaining) = bytes.split_at(bytes.len().min(buf.spare_len()));
            buf.extend_from_slice(fitting);
            bytes = remaining;
            self.received(buf, frames)?;
        }
        Ok(())
    }

    /// Appends `chunk` to a staged frame, and decodes any frames that follow it.
    fn continue_staged(
        &mut self,
        len: usize,
        mut data: Vec<u8>,
        chunk: &Slice,
        frames: &mut Vec<ReceivedFrame>,
    ) -> Result<(), CloseReason> {
        let missing = len - data.len();
        if chunk.len() >= missing {
            data.extend_from_slice(&chunk[..missing]);
            self.copied_bytes += missing as u64;
            self.finish_frame(len);
            frames.push(ReceivedFrame::Frame(Slice::from(data)));
            return self.split_frames(chunk, missing, [0; PREFIX_BYTES], 0, frames);
        }

        // The frame is still incomplete. It gets its own buffer once enough has arrived.
        let arrived = data.len() + chunk.len();
        self.state = if arrived < STAGED_BYTES_MAX {
            data.reserve_exact(chunk.len().max(data.len().min(STAGED_BYTES_MAX)));
            data.extend_from_slice(chunk);
            self.copied_bytes += chunk.len() as u64;
            State::Staged { len, data }
        } else {
            let mut buf = self.copy_to_new_buffer(&data, self.capacity_for(len, arrived));
            buf.extend_from_slice(chunk);
            self.copied_bytes += chunk.len() as u64;
            State::Buffered { len, buf }
        };
        Ok(())
    }

    /// Splits `chunk` into frames from byte `at` on. `prefix_len` bytes of the first length prefix are already in
    /// `prefix`.
    fn split_frames(
        &mut self,
        chunk: &Slice,
        mut at: usize,
        mut prefix: [u8; PREFIX_BYTES],
        mut prefix_len: usize,
        frames: &mut Vec<ReceivedFrame>,
    ) -> Result<(), CloseReason> {
        loop {
            // A fixed-size copy compiles to one load; the general case calls `memcpy`.
            if let (0, Some(all)) = (prefix_len, chunk[at..].first_chunk()) {
                (prefix, at) = (*all, at + PREFIX_BYTES);
            } else {
                let take = (PREFIX_BYTES - prefix_len).min(chunk.len() - at);
                prefix[prefix_len..prefix_len + take].copy_from_slice(&chunk[at..at + take]);
                (prefix_len, at) = (prefix_len + take, at + take);
                if prefix_len < PREFIX_BYTES {
                    self.state = State::Prefix { bytes: prefix, prefix_len };
                    return Ok(());
                }
            }

            let len = self.checked_len(prefix)?;
            if chunk.len() - at < len {
                self.begin_frame(len, chunk.slice(at..chunk.len()));
                return Ok(());
            }

            frames.push(ReceivedFrame::Frame(chunk.slice(at..at + len)));
            self.finish_frame(len);
            (prefix_len, at) = (0, at + len);
        }
    }

    /// Starts a partial frame of `len` bytes, of which `data` has arrived.
    fn begin_frame(&mut self, len: usize, data: Slice) {
        debug_assert!(data.len() < len, "a complete frame is not buffered");
        self.was_offered = false;
        self.state = match data.len() {
            _ if self.is_trusted_len(len) => State::Shared { len, data },
            LARGE_FRAME_BYTES_MIN.. => State::Shared { len, data },
            STAGED_BYTES_MAX.. => {
                State::Buffered { len, buf: self.copy_to_new_buffer(&data, capacity_for(len, data.len())) }
            }
            _ => {
                self.copied_bytes += data.len() as u64;
                State::Staged { len, data: data.to_vec() }
            }
        };
    }

    /// Records a complete frame of `len` bytes, which sets how far the next length is trusted.
    fn finish_frame(&mut self, len: usize) {
        self.trusted_len = if len >= LARGE_FRAME_BYTES_MIN { len } else { 0 };
    }

    #[inline]
    fn checked_len(&self, prefix: [u8; PREFIX_BYTES]) -> Result<usize, CloseReason> {
        let len = i32::from_be_bytes(prefix);
        match usize::try_from(len) {
            Ok(usable) if usable > 0 && usable <= self.frame_bytes_max => Ok(usable),
            _ => Err(CloseReason::FrameLength { len, max: self.frame_bytes_max, guess: Sniffed::guess(prefix) }),
        }
    }
}
