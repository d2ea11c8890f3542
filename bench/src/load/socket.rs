//! A non-blocking connection of the load generator, with or without TLS.

use super::STALL_S;
use mio::unix::SourceFd;
use mio::{Interest, Poll, Token};
use nix::sys::socket::{MsgFlags, recv, setsockopt, sockopt};
use security::client::{Protection, Stream};
use std::io::{self, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::time::Duration;

/// Requested size of a socket's buffers, in bytes; the system may grant less.
const SOCKET_BUFFER: usize = 4 << 20;

pub(super) struct Socket {
    stream: Stream,
    is_tls: bool,
    /// Ciphertext that the kernel has not accepted yet.
    unsent: Vec<u8>,
}

/// A blocking connection that has completed its handshake.
pub(crate) fn connect(address: SocketAddr, protection: &Protection) -> io::Result<Stream> {
    let socket = TcpStream::connect(address)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(Duration::from_secs(STALL_S)))?;
    protection.open(socket, &address.ip().to_string())
}

impl Socket {
    pub(super) fn connect(address: SocketAddr, protection: &Protection) -> io::Result<Socket> {
        let stream = connect(address, protection)?;
        stream.socket.set_nonblocking(true)?;
        // The default sizes work too, so a refusal is no error.
        let _ = setsockopt(&stream.socket, sockopt::SndBuf, &SOCKET_BUFFER);
        let _ = setsockopt(&stream.socket, sockopt::RcvBuf, &SOCKET_BUFFER);
        Ok(Socket { stream, is_tls: protection.tls.is_some(), unsent: Vec::new() })
    }

    pub(super) fn register(&self, poll: &Poll, token: Token) -> io::Result<()> {
        poll.registry().register(&mut SourceFd(&self.as_raw_fd()), token, Interest::READABLE | Interest::WRITABLE)
    }

    /// With TLS, a short read does not mean that the socket is drained.
    pub(super) fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// Like `read`, but plaintext is dropped in the kernel and never copied.
    pub(super) fn discard(&mut self, scratch: &mut [u8]) -> io::Result<usize> {
        if self.is_tls { self.read(scratch) } else { Ok(recv(self.as_raw_fd(), scratch, MsgFlags::MSG_TRUNC)?) }
    }
}

impl AsRawFd for Socket {
    fn as_raw_fd(&self) -> std::os::fd::RawFd {
        self.stream.socket.as_raw_fd()
    }
}

impl Read for Socket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.stream.read(into)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_tls { self.write_vectored(&[IoSlice::new(bytes)]) } else { self.stream.socket.write(bytes) }
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        if !self.is_tls {
            return self.stream.socket.write_vectored(pieces);
        }

        // Encrypting no further ahead than one call keeps the backlog of an open loop out of memory.
        self.flush()?;
        let len = pieces.iter().map(|piece| piece.len()).sum();
        let mut plain = Vec::with_capacity(len);
        pieces.iter().for_each(|piece| plain.extend_from_slice(piece));
        self.unsent = self.stream.seal(plain)?;
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        while !self.unsent.is_empty() {
            let sent = self.stream.socket.write(&self.unsent)?;
            self.unsent.drain(..sent);
        }
        Ok(())
    }
}
