//! Sockets through glommio, whose streams mainly provide readiness. A stream reads only the first block, into
//! initialized memory. The rest of a receive, and vectored sends, are direct system calls.

use super::shared::Cancellation;
use crate::io::kernel::datagrams::{self, MessageHeader};
use crate::io::kernel::{count, retry_on_eintr, socket, unless_blocked, vectors};
use crate::io::limits::RECV_BUFFER_BYTES;
use crate::io::{Datagrams, RecvInto};
use crate::mem::{BLOCK, Buf, Slice};
use futures_io::{AsyncRead, AsyncWrite};
use glommio::net::TcpStream;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsRawFd, FromRawFd, IntoRawFd, OwnedFd, RawFd};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// A connected socket, and whether an op is pending in each direction.
pub(super) struct Conn {
    stream: RefCell<TcpStream>,
    pub(super) receiving: Cell<bool>,
    pub(super) sending: Cell<bool>,
}

/// The retry delay of a send on a full UDP socket, for which glommio cannot wait.
const SEND_RETRY_DELAY: Duration = Duration::from_millis(1);

/// Memory that ops use within one poll.
pub(super) struct Scratch {
    message_header: Box<MessageHeader>,
    first: Box<[u8; BLOCK]>,
    iovecs: Vec<libc::iovec>,
}

impl Scratch {
    pub(super) fn new() -> Scratch {
        Scratch { message_header: MessageHeader::new(), first: Box::new([0; BLOCK]), iovecs: Vec::new() }
    }
}

/// Wraps `socket` in a glommio stream. Call it inside the executor.
fn stream(socket: OwnedFd) -> TcpStream {
    // SAFETY: the descriptor is open, and its ownership moves to glommio.
    unsafe { TcpStream::from_raw_fd(socket.into_raw_fd()) }
}

impl Conn {
    /// Call it inside the executor.
    pub(super) fn new(socket: OwnedFd) -> Conn {
        Conn { stream: RefCell::new(stream(socket)), receiving: Cell::new(false), sending: Cell::new(false) }
    }

    pub(super) fn fd(&self) -> RawFd {
        self.stream.borrow().as_raw_fd()
    }

    pub(super) async fn recv(
        &self,
        into: &mut RecvInto,
        cancellation: &Cancellation,
        scratch: &RefCell<Scratch>,
    ) -> io::Result<u32> {
        let mut got = 0;
        cancellation.run(|cx| self.poll_recv(cx, into, &mut got, &mut scratch.borrow_mut().first)).await
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        into: &mut RecvInto,
        got: &mut usize,
        first: &mut [u8; BLOCK],
    ) -> Poll<io::Result<u32>> {
        loop {
            let capacity = match into {
                RecvInto::Any => RECV_BUFFER_BYTES,
                RecvInto::Fill(buf) | RecvInto::Buf(buf) => buf.spare_len(),
            };
            let first = &mut first[..capacity.min(BLOCK)];
            let read =
                if capacity == 0 { 0 } else { ready!(Pin::new(&mut *self.stream.borrow_mut()).poll_read(cx, first))? };
            if read == 0 {
                return Poll::Ready(Ok(count(*got)));
            }
            *got += store_received(self.fd(), into, &first[..read])?;
            if !matches!(into, RecvInto::Fill(_)) {
                return Poll::Ready(Ok(count(*got)));
            }
        }
    }

    pub(super) async fn send(
        &self,
        bufs: &[Slice],
        cancellation: &Cancellation,
        scratch: &RefCell<Scratch>,
    ) -> io::Result<u32> {
        let mut sent = 0;
        cancellation.run(|cx| self.poll_send(cx, bufs, &mut sent, &mut scratch.borrow_mut().iovecs)).await
    }

    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        bufs: &[Slice],
        sent: &mut usize,
        iovecs: &mut Vec<libc::iovec>,
    ) -> Poll<io::Result<u32>> {
        while *sent < vectors::total(bufs) {
            let bytes = match unless_blocked(retry_on_eintr(|| socket::send(self.fd(), bufs, *sent, iovecs, 0))) {
                Some(result) => result?,
                // Waits until the socket is writable, or writes if it has become so.
                None => {
                    let piece = vectors::after(bufs, *sent).next().unwrap_or_default();
                    ready!(Pin::new(&mut *self.stream.borrow_mut()).poll_write(cx, piece))?
                }
            };
            *sent += bytes;
        }
        Poll::Ready(Ok(count(*sent)))
    }
}

/// Copies the `first` bytes of a receive to its buffer and, if they were a whole block, receives more behind them.
/// Returns the total.
fn store_received(fd: RawFd, into: &mut RecvInto, first: &[u8]) -> io::Result<usize> {
    let more = first.len() == BLOCK;
    if matches!(into, RecvInto::Any) {
        *into = RecvInto::Buf(Buf::with_capacity(if more { RECV_BUFFER_BYTES } else { first.len() }));
    }
    let (RecvInto::Buf(buf) | RecvInto::Fill(buf)) = into else { unreachable!("any has just become a buffer") };
    let had = buf.len();
    buf.extend_from_slice(first);
    while more && buf.spare_len() > 0 {
        match socket::recv(fd, buf) {
            // The stream sees the EOF on its next read.
            Ok(0) => break,
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok(buf.len() - had)
}

/// A UDP socket, and the number of its pending ops.
pub(super) struct Udp {
    socket: OwnedFd,
    pub(super) pending: Cell<usize>,
    /// UDP segmentation offload (GSO) works on it.
    uses_gso: Cell<bool>,
}

impl Udp {
    /// Binds a socket, and updates `address` with the assigned port.
    pub(super) fn bind(address: &mut SocketAddr) -> io::Result<Udp> {
        let (socket, bound) = datagrams::bind(*address, true)?;
        *address = bound;
        Ok(Udp::adopt(socket))
    }

    /// Wraps a non-blocking socket.
    pub(super) fn adopt(socket: OwnedFd) -> Udp {
        Udp { socket, pending: Cell::new(0), uses_gso: Cell::new(true) }
    }

    pub(super) async fn recv(
        &self,
        buf: &mut Buf,
        metadata: &mut Option<Box<Datagrams>>,
        cancellation: &Cancellation,
        scratch: &RefCell<Scratch>,
    ) -> io::Result<u32> {
        // A stream over a duplicate descriptor waits for readiness, and is dropped before it could read anything.
        let mut readiness = None;
        cancellation
            .run(|cx| {
                let fd = self.socket.as_raw_fd();
                let received = retry_on_eintr(|| datagrams::recv(fd, buf, &mut scratch.borrow_mut().message_header));
                if let Some(received) = unless_blocked(received) {
                    let (got, datagrams) = received?;
                    *metadata = datagrams.map(Box::new);
                    return Poll::Ready(Ok(count(got)));
                }
                let readiness = readiness.insert(stream(self.socket.try_clone()?));
                if Pin::new(readiness).poll_read(cx, &mut [0]).is_ready() {
                    cx.waker().wake_by_ref();
                }
                Poll::Pending
            })
            .await
    }

    pub(super) async fn send(
        &self,
        metadata: &Datagrams,
        bufs: &[Slice],
        cancellation: &Cancellation,
        scratch: &RefCell<Scratch>,
    ) -> io::Result<u32> {
        let (mut sent, total) = (0, vectors::total(bufs));
        loop {
            let mut uses_gso = self.uses_gso.get();
            let fd = self.socket.as_raw_fd();
            let result =
                datagrams::send(fd, metadata, bufs, sent, &mut uses_gso, &mut scratch.borrow_mut().message_header);
            self.uses_gso.set(uses_gso);
            match result {
                Ok(bytes) => sent += bytes,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if poll_fn(|cx| Poll::Ready(cancellation.is_requested(cx))).await {
                        return Err(io::ErrorKind::Interrupted.into());
                    }
                    glommio::timer::sleep(SEND_RETRY_DELAY).await;
                    continue;
                }
                Err(error) => return Err(error),
            }
            if sent == total {
                return Ok(count(total));
            }
        }
    }
}

/// Accepts one connection. glommio's accept toggles O_NONBLOCK on each call, which is unsafe on a listener that shards
/// share.
pub(super) async fn accept(listener: &TcpListener, cancellation: &Cancellation) -> io::Result<Conn> {
    let mut readiness = None;
    let socket = cancellation.run(|cx| poll_accept(cx, listener, &mut readiness)).await?;
    socket::set_connection_options(&socket);
    Ok(Conn::new(socket))
}

/// Connects to `to`. glommio's connect cannot be cancelled, so a stream waits for a non-blocking one.
pub(super) async fn connect(to: SocketAddr, cancellation: &Cancellation) -> io::Result<Conn> {
    let socket = socket::connect(to)?;
    let mut readiness = stream(socket.try_clone()?);
    cancellation
        .run(|cx| {
            loop {
                if let Some(outcome) = socket::connected(&socket) {
                    return Poll::Ready(outcome);
                }
                // An empty write waits until the socket is connected.
                ready!(Pin::new(&mut readiness).poll_write(cx, &[]))?;
            }
        })
        .await?;
    socket::set_connection_options(&socket);
    Ok(Conn::new(socket))
}

/// `readiness` is a stream over the listener itself, because glommio has no other way to wait for readiness. Its first
/// read waits for a pending connection, and then fails.
fn poll_accept(
    cx: &mut Context<'_>,
    listener: &TcpListener,
    readiness: &mut Option<TcpStream>,
) -> Poll<io::Result<OwnedFd>> {
    loop {
        match socket::accept(listener.as_raw_fd()) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            // That client disconnected while in the backlog; try the next.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            result => return Poll::Ready(result),
        }
        let stream = match readiness {
            Some(stream) => stream,
            None => readiness.insert(stream(listener.try_clone()?.into())),
        };
        let _ = ready!(Pin::new(stream).poll_read(cx, &mut [0]));
        *readiness = None;
    }
}
