//! The fetching side of a connection.
//!
//! It parses a response only up to the first batch's header. The kernel discards the records (`MSG_TRUNC`), so they are
//! neither copied nor cached. That makes it cheaper than any real consumer, so the broker is the bottleneck. It does
//! not verify the records.

use super::socket::Socket;
use crate::frames::{FetchHead, FetchTemplate, ResponseError, fetch_head};
use std::io::{self, Read};

/// The buffer size for the fields that precede a response's records, and one batch header.
const HEAD_BUFFER_BYTES: usize = 512;

/// The most bytes that one call discards.
const DISCARD_MAX: usize = 8 << 20;

/// The buffer for `MSG_TRUNC` reads, which the kernel does not write to. A thread's connections share one.
pub(super) struct Scratch(Vec<u8>);

impl Scratch {
    pub(super) fn new() -> Scratch {
        // Zeroed pages are allocated only when touched, which only TLS does.
        Scratch(vec![0; DISCARD_MAX])
    }
}

/// The summary of a complete response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fetched {
    /// Bytes of whole record batches.
    pub bytes: usize,
    /// The offset after the last whole batch; `None` when there was none.
    pub next: Option<i64>,
    /// The partition's high watermark.
    pub high_watermark: i64,
}

/// The progress in receiving a response.
enum State {
    /// The head is incomplete.
    Head,
    /// The response is complete once `left` more bytes are discarded.
    Body { left: usize, fetched: Fetched },
}

/// One connection's fetches, one at a time.
pub(super) struct Reader {
    template: FetchTemplate,
    /// The next fetch offset.
    pub offset: i64,
    head: [u8; HEAD_BUFFER_BYTES],
    filled: usize,
    state: State,
}

/// Why a response could not be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReadError {
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Response(#[from] ResponseError),
}

impl Reader {
    /// A reader from offset 0.
    pub(super) fn new(template: FetchTemplate) -> Reader {
        Reader { template, offset: 0, head: [0; HEAD_BUFFER_BYTES], filled: 0, state: State::Head }
    }

    /// The request for [`Reader::offset`].
    pub(super) fn request(&mut self) -> &[u8] {
        self.template.at(self.offset)
    }

    /// Reads from the socket. Returns a complete response, or `None` if the socket would block.
    pub(super) fn receive(&mut self, socket: &mut Socket, scratch: &mut Scratch) -> Result<Option<Fetched>, ReadError> {
        loop {
            if let Some(whole) = self.whole() {
                return Ok(Some(whole));
            }
            let received = match &mut self.state {
                State::Head => try_read(|| socket.read(&mut self.head[self.filled..]))?,
                State::Body { left, .. } => {
                    let len = (*left).min(DISCARD_MAX);
                    try_read(|| socket.discard(&mut scratch.0[..len]))?
                }
            };
            let Some(received) = received else { return Ok(None) };
            match &mut self.state {
                State::Head => {
                    self.filled += received;
                    self.begin_body()?;
                }
                State::Body { left, .. } => *left -= received,
            }
        }
    }

    fn whole(&mut self) -> Option<Fetched> {
        let State::Body { left: 0, fetched } = self.state else { return None };
        self.state = State::Head;
        Some(fetched)
    }

    /// If the head is complete, parses it and starts to discard the rest of the response.
    fn begin_body(&mut self) -> Result<(), ReadError> {
        let bytes = &self.head[..self.filled];
        let Some(prefix) = bytes.first_chunk::<4>() else { return Ok(()) };
        let len = 4 + u32::from_be_bytes(*prefix) as usize;
        let Some(head) = fetch_head(&bytes[4..bytes.len().min(len)], len - 4)? else { return Ok(()) };
        let fetched = self.summarize(&head)?;
        let here = bytes.len().min(len);
        // One request is outstanding, so nothing follows a response.
        self.filled = 0;
        self.state = State::Body { left: len - here, fetched };
        Ok(())
    }

    /// All batches of the topic have the same size, so the first determines where the last complete one ends.
    fn summarize(&self, head: &FetchHead) -> Result<Fetched, ResponseError> {
        let high_watermark = head.high_watermark;
        let Some(first) = head.first else { return Ok(Fetched { bytes: 0, next: None, high_watermark }) };
        if first.base_offset != self.offset {
            return Err(ResponseError::Offset { got: first.base_offset, wanted: self.offset });
        }
        let whole = head.records_len / first.len;
        if whole == 0 {
            return Err(ResponseError::Truncated { got: head.records_len, batch: first.len });
        }
        let next = first.base_offset + first.records * whole as i64;
        Ok(Fetched { bytes: whole * first.len, next: Some(next), high_watermark })
    }
}

/// Returns `None` if the read would block.
fn try_read(mut read: impl FnMut() -> io::Result<usize>) -> io::Result<Option<usize>> {
    loop {
        match read() {
            Ok(0) => return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the broker closed the connection")),
            Ok(n) => return Ok(Some(n)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frames::{self, testing::fetch_response};
    use nix::sys::socket::MsgFlags;
    use std::io::Write;
    use std::net::TcpListener;
    use std::os::fd::AsRawFd;

    /// Feeds a response to a reader in pieces of `step` bytes.
    fn received(response: &[u8], offset: i64, step: usize) -> Result<Fetched, ReadError> {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let mut near = Socket::connect(listener.local_addr().unwrap(), &Default::default()).unwrap();
        let (mut far, _) = listener.accept().unwrap();
        let mut reader = Reader::new(frames::FetchTemplate::new("t", 0, 1 << 20, 100).unwrap());
        reader.offset = offset;
        let mut scratch = Scratch::new();
        for piece in response.chunks(step) {
            far.write_all(piece).unwrap();
            loop {
                match reader.receive(&mut near, &mut scratch)? {
                    Some(whole) => return Ok(whole),
                    None if nix::sys::socket::recv(near.as_raw_fd(), &mut [0], MsgFlags::MSG_PEEK).is_err() => break,
                    None => {}
                }
            }
        }
        // The last bytes may still be in transit.
        loop {
            if let Some(whole) = reader.receive(&mut near, &mut scratch)? {
                return Ok(whole);
            }
        }
    }

    #[test]
    fn a_response_is_summarized_from_its_head_and_then_discarded() {
        let (one, count) = frames::batch(3_000, 100, 0);
        let mut second = one.clone();
        second[..8].copy_from_slice(&(count as i64).to_be_bytes());
        let cut = &second[..second.len() - 1];
        for (tail, batches) in [(&second[..], 2), (cut, 1)] {
            let response = fetch_response(0, 500, &[&one[..], tail].concat());
            for step in [7, 333, response.len()] {
                let got = received(&response, 0, step).unwrap();
                let expected =
                    Fetched { bytes: one.len() * batches, next: Some((count * batches) as i64), high_watermark: 500 };
                assert_eq!(got, expected, "{step} bytes at a time");
            }
        }
    }

    #[test]
    fn empty_failed_misplaced_and_truncated_responses_are_distinguished() {
        let nothing = received(&fetch_response(0, 3, &[]), 3, 10).unwrap();
        assert_eq!(nothing, Fetched { bytes: 0, next: None, high_watermark: 3 });
        let refused = received(&fetch_response(1, 0, &[]), 0, 10);
        assert!(matches!(refused, Err(ReadError::Response(ResponseError::Code(1)))));
        let (one, _) = frames::batch(3_000, 100, 0);
        let elsewhere = received(&fetch_response(0, 9, &one), 5, 100);
        assert!(matches!(elsewhere, Err(ReadError::Response(ResponseError::Offset { got: 0, wanted: 5 }))));
        let cut = received(&fetch_response(0, 9, &one[..one.len() / 2]), 0, 100);
        assert!(matches!(cut, Err(ReadError::Response(ResponseError::Truncated { .. }))));
    }
}
