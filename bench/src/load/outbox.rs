//! A connection's send queue.
//!
//! Small requests are copied into one buffer, so that one system call sends them all. Large ones are queued by
//! reference, and sent with vectored writes.

use std::collections::VecDeque;
use std::io::{self, IoSlice, Write};
use std::sync::Arc;

/// Requests of at least this many bytes are not copied.
const LARGE_REQUEST_BYTES: usize = 8 * 1024;

/// The most slices in one vectored write.
const PIECES_MAX: usize = 16;

/// A pre-encoded request: a head for its partition, and a batch that all partitions share, which keeps it in the CPU
/// cache.
#[derive(Clone, Debug)]
pub(super) struct Frame {
    /// Length, header, topic, partition.
    pub head: Arc<[u8]>,
    /// The record batch.
    pub batch: Arc<[u8]>,
}

impl Frame {
    fn len(&self) -> usize {
        self.head.len() + self.batch.len()
    }

    /// What is left after `at` bytes.
    fn rest(&self, at: usize) -> [&[u8]; 2] {
        let batch_at = at.saturating_sub(self.head.len());
        [&self.head[at.min(self.head.len())..], &self.batch[batch_at..]]
    }
}

/// The unsent requests of one connection. They are either all small or all large.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    small: Vec<u8>,
    /// Sent bytes of `small`, or of the first of `large`.
    at: usize,
    large: VecDeque<Frame>,
}

impl Outbox {
    /// Queues a request.
    pub(super) fn push(&mut self, frame: &Frame) {
        if frame.len() >= LARGE_REQUEST_BYTES {
            self.large.push_back(frame.clone());
        } else {
            self.small.extend_from_slice(&frame.head);
            self.small.extend_from_slice(&frame.batch);
        }
    }

    /// Queues a copy of an encoded request.
    pub(crate) fn push_bytes(&mut self, bytes: &[u8]) {
        self.small.extend_from_slice(bytes);
    }

    /// Writes until the queue is empty (true) or the socket would block (false).
    pub(crate) fn flush(&mut self, socket: &mut impl Write) -> io::Result<bool> {
        loop {
            let sent = if !self.small.is_empty() {
                socket.write(&self.small[self.at..])
            } else if !self.large.is_empty() {
                self.write_large(socket)
            } else {
                // TLS may still hold ciphertext.
                match socket.flush() {
                    Ok(()) => return Ok(true),
                    Err(error) => Err(error),
                }
            };
            match sent {
                Ok(n) => self.advance(n),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn write_large(&self, socket: &mut impl Write) -> io::Result<usize> {
        let mut pieces = [IoSlice::new(&[]); PIECES_MAX];
        let mut count = 0;
        let mut at = self.at;
        for frame in self.large.iter().take(PIECES_MAX / 2) {
            for piece in frame.rest(at) {
                pieces[count] = IoSlice::new(piece);
                count += 1;
            }
            at = 0;
        }
        socket.write_vectored(&pieces[..count])
    }

    fn advance(&mut self, sent: usize) {
        self.at += sent;
        if !self.small.is_empty() {
            if self.at == self.small.len() {
                self.small.clear();
                self.at = 0;
            }
            return;
        }
        while let Some(frame) = self.large.front() {
            if self.at < frame.len() {
                return;
            }
            self.at -= frame.len();
            self.large.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Accepts few bytes at a time, and would block on every third call.
    struct ShortWriter {
        taken: Vec<u8>,
        calls: usize,
        write_bytes_max: usize,
    }

    impl Write for ShortWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.write_vectored(&[IoSlice::new(bytes)])
        }

        fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
            self.calls += 1;
            if self.calls.is_multiple_of(3) {
                return Err(io::ErrorKind::WouldBlock.into());
            }
            let all: Vec<u8> = pieces.iter().flat_map(|p| p.iter().copied()).take(self.write_bytes_max).collect();
            self.taken.extend_from_slice(&all);
            Ok(all.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn check(batch_bytes: usize, count: u8) {
        let batch: Arc<[u8]> = vec![0xbb; batch_bytes].into();
        let (mut outbox, mut expected) = (Outbox::default(), Vec::new());
        for n in 0..count {
            let head: Arc<[u8]> = vec![n; 50].into();
            expected.extend_from_slice(&head);
            expected.extend_from_slice(&batch);
            outbox.push(&Frame { head, batch: batch.clone() });
        }
        let mut socket = ShortWriter { taken: Vec::new(), calls: 0, write_bytes_max: 7_001 };
        while !outbox.flush(&mut socket).unwrap() {}
        assert!(socket.taken == expected, "{batch_bytes} bytes, {count} requests");
        assert_eq!(outbox.at, 0);
    }

    #[test]
    fn short_writes_preserve_the_byte_stream() {
        for (batch_bytes, count) in [(100, 20), (LARGE_REQUEST_BYTES, 1), (20_000, 5), (16_000, 40)] {
            check(batch_bytes, count);
        }
    }
}
