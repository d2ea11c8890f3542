//! Sends large slices to a socket without copying them. `vmsplice` puts references to their pages into a pipe, and
//! `splice` moves those to the socket.
//!
//! The kernel never reports when it is done with such a page: it may wait in the peer's receive queue long after the
//! send has completed. A buffer is therefore [given up](Slice::give_pages_to_kernel) first, and its pages are not
//! written again.

use super::{check, retry_on_eintr, socket, vectors};
use crate::io::limits::{PIPE_BYTES, SPLICE_BYTES_MIN, SPLICE_QUEUE_BYTES_MAX};
use crate::mem::Slice;
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::{AsRawFd, RawFd};

/// Sends on the non-blocking sockets of one driver.
#[derive(Default)]
pub(in crate::io) struct Splicer {
    pipe: PipeState,
    iovecs: Vec<libc::iovec>,
}

#[derive(Default)]
enum PipeState {
    /// It is opened for the next large slice.
    #[default]
    Closed,
    Open(Pipe),
    /// This process cannot splice, so every send copies.
    Unusable,
}

/// A pipe that is empty between sends, so that all connections can share it.
struct Pipe {
    reader: PipeReader,
    writer: PipeWriter,
    /// `/dev/null`, which takes what a socket did not.
    sink: File,
}

impl Splicer {
    /// Whether any slice of `bufs` is large enough to be spliced.
    pub(in crate::io) fn applies_to(&self, bufs: &[Slice]) -> bool {
        !matches!(self.pipe, PipeState::Unusable) && bufs.iter().any(|buf| buf.len() >= SPLICE_BYTES_MIN)
    }

    /// Sends the rest of `bufs`, of which `sent` bytes are sent already. Fails with `WouldBlock` if the socket is full
    /// before the end.
    pub(in crate::io) fn send(&mut self, socket: RawFd, bufs: &[Slice], sent: &mut usize) -> io::Result<()> {
        let total = vectors::total(bufs);
        let mut end = 0;
        for (index, buf) in bufs.iter().enumerate() {
            let start = end;
            end += buf.len();
            let may_splice = end > *sent
                && buf.len() >= SPLICE_BYTES_MIN
                && socket::queued_bytes(socket)
                    .is_ok_and(|queued| queued + start.saturating_sub(*sent) <= SPLICE_QUEUE_BYTES_MAX);
            if !may_splice || !self.open() || !buf.give_pages_to_kernel() {
                continue;
            }

            // The slices before this one, such as a response header, share its first TCP segment.
            self.copy(socket, &bufs[..index], sent, libc::MSG_MORE)?;
            while *sent < end
                && let PipeState::Open(pipe) = &self.pipe
            {
                match pipe.send(socket, &buf[*sent - start..], end < total) {
                    Ok(result) => *sent += result?,
                    Err(error) => {
                        tracing::info!(%error, "cannot splice: large responses are copied into their sockets");
                        self.pipe = PipeState::Unusable;
                    }
                }
            }
        }

        // A send is counted when it is complete, however many attempts it took.
        self.copy(socket, bufs, sent, 0)?;
        bufs.iter().filter(|buf| buf.len() >= SPLICE_BYTES_MIN).for_each(Slice::count_send);
        Ok(())
    }

    fn copy(&mut self, socket: RawFd, bufs: &[Slice], sent: &mut usize, flags: i32) -> io::Result<()> {
        let end = vectors::total(bufs);
        while *sent < end {
            *sent += retry_on_eintr(|| socket::send(socket, bufs, *sent, &mut self.iovecs, flags))?;
        }
        Ok(())
    }

    /// Whether the pipe is open, or could be opened.
    fn open(&mut self) -> bool {
        if let PipeState::Closed = self.pipe {
            self.pipe = match Pipe::open() {
                Ok(pipe) => PipeState::Open(pipe),
                Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) => PipeState::Closed,
                Err(_) => PipeState::Unusable,
            };
        }
        matches!(self.pipe, PipeState::Open(_))
    }
}

impl Pipe {
    fn open() -> io::Result<Pipe> {
        // `splice` has no MSG_NOSIGNAL, so a peer that disconnects would otherwise end the process.
        if !is_sigpipe_ignored() {
            return Err(io::ErrorKind::Unsupported.into());
        }
        let (reader, writer) = io::pipe()?;
        // A user whose pipes exceed `fs.pipe-user-pages-soft` gets only tiny ones, which are slower than a copy.
        // SAFETY: a call without pointers.
        check(unsafe { libc::fcntl(writer.as_raw_fd(), libc::F_SETPIPE_SZ, PIPE_BYTES) })?;
        Ok(Pipe { reader, writer, sink: File::options().write(true).open("/dev/null")? })
    }

    /// Sends as much of `bytes` as both the pipe and the socket take. `has_more` says that other bytes follow them.
    ///
    /// The inner result is the socket's. After an outer error the pipe must not be used again, because it may still
    /// hold bytes of this connection.
    fn send(&self, socket: RawFd, bytes: &[u8], has_more: bool) -> io::Result<io::Result<usize>> {
        let iovec = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
        let queued = retry_on_eintr(|| {
            // SAFETY: the kernel only reads `bytes`. The caller has given up their pages, so they never change.
            check(
                unsafe { libc::vmsplice(self.writer.as_raw_fd(), &raw const iovec, 1, libc::SPLICE_F_NONBLOCK) } as i64
            )
        })?;

        let flags = if has_more || queued < bytes.len() { libc::SPLICE_F_MORE } else { 0 };
        let sent = self.move_to(socket, queued, flags);
        let mut left = queued - sent.as_ref().map_or(0, |sent| *sent);
        while left > 0 {
            left -= self.move_to(self.sink.as_raw_fd(), left, 0)?;
        }

        // A sandbox or the kind of socket may rule out splicing. The connection still works.
        match sent {
            Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOSYS | libc::EPERM)) => Err(error),
            sent => Ok(sent),
        }
    }

    /// Moves at least one of the `len` bytes in the pipe to `to`.
    fn move_to(&self, to: RawFd, len: usize, flags: u32) -> io::Result<usize> {
        let (null, flags) = (std::ptr::null_mut(), flags | libc::SPLICE_F_NONBLOCK);
        // SAFETY: null positions are what pipes and sockets require.
        let splice = || check(unsafe { libc::splice(self.reader.as_raw_fd(), null, to, null, len, flags) } as i64);
        match retry_on_eintr(splice)? {
            0 => Err(io::ErrorKind::WriteZero.into()),
            moved => Ok(moved),
        }
    }
}

/// True in every Rust program that has not changed it.
fn is_sigpipe_ignored() -> bool {
    // SAFETY: all zeros is a valid sigaction, and without a new action the call only fills in the current one.
    unsafe {
        let mut current: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGPIPE, std::ptr::null(), &raw mut current) == 0 && current.sa_sigaction == libc::SIG_IGN
    }
}
