//! Non-blocking calls on stream sockets.

use super::{check, vectors};
use crate::mem::{Buf, Slice};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::io;
use std::mem::size_of;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd};

/// Accepts one connection, as a non-blocking socket.
pub(in crate::io) fn accept(listener: RawFd) -> io::Result<OwnedFd> {
    let flags = libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
    // SAFETY: null for the address is allowed; `peer` queries it later.
    let fd = check(unsafe { libc::accept4(listener, std::ptr::null_mut(), std::ptr::null_mut(), flags) })?;
    // SAFETY: the kernel just gave us this descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(fd as RawFd) })
}

/// Creates an unconnected TCP socket of `to`'s address family.
pub(in crate::io) fn stream(to: SocketAddr) -> io::Result<OwnedFd> {
    Socket::new(Domain::for_address(to), Type::STREAM, Some(Protocol::TCP)).map(OwnedFd::from)
}

/// Starts a non-blocking connect to `to`. [`connected`] gives the outcome.
pub(in crate::io) fn connect(to: SocketAddr) -> io::Result<OwnedFd> {
    let socket = Socket::from(stream(to)?);
    socket.set_nonblocking(true)?;
    match socket.connect(&to.into()) {
        Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => Ok(socket.into()),
        begun => begun.map(|()| socket.into()),
    }
}

/// The outcome of a non-blocking connect; `None` while it is in progress.
pub(in crate::io) fn connected(socket: &impl AsFd) -> Option<io::Result<()>> {
    match SockRef::from(socket).take_error() {
        Ok(Some(error)) | Err(error) => Some(Err(error)),
        Ok(None) => peer(socket.as_fd().as_raw_fd()).map(|_| Ok(())),
    }
}

/// Sets TCP_NODELAY, and SO_KEEPALIVE so that a vanished peer is noticed even without an idle timeout. If the socket
/// has already failed, its first receive reports that.
pub(in crate::io) fn set_connection_options(socket: &OwnedFd) {
    let _ = set(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_NODELAY, 1);
    let _ = set(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_KEEPALIVE, 1);
}

/// Sets an integer socket option.
pub(super) fn set(socket: RawFd, level: i32, option: i32, value: i32) -> io::Result<()> {
    // SAFETY: the kernel reads the integer we own.
    let rc = unsafe { libc::setsockopt(socket, level, option, (&raw const value).cast(), size_of::<i32>() as u32) };
    check(rc).map(|_| ())
}

/// Sets or clears O_NONBLOCK.
pub(in crate::io) fn set_nonblocking(socket: RawFd, is_nonblocking: bool) -> io::Result<()> {
    let value = i32::from(is_nonblocking);
    // SAFETY: the kernel reads the integer we own.
    check(unsafe { libc::ioctl(socket, libc::FIONBIO, &raw const value) }).map(drop)
}

/// The bytes that the socket has accepted and the peer has not acknowledged yet.
pub(in crate::io) fn queued_bytes(socket: RawFd) -> io::Result<usize> {
    let mut bytes = 0_i32;
    // SAFETY: the kernel writes the integer we own. For a socket, this request is SIOCOUTQ.
    check(unsafe { libc::ioctl(socket, libc::TIOCOUTQ, &raw mut bytes) })?;
    Ok(bytes as usize)
}

/// Receives into the spare capacity of `buf`, which must not be full. Returns 0 at EOF.
pub(in crate::io) fn recv(socket: RawFd, buf: &mut Buf) -> io::Result<usize> {
    // SAFETY: the spare capacity is ours and writable for its whole length.
    let rc = unsafe { libc::recv(socket, buf.spare_ptr().cast(), buf.spare_len(), libc::MSG_DONTWAIT) };
    let got = check(rc as i64)?;
    // SAFETY: the kernel wrote that many bytes.
    unsafe { buf.advance(got) };
    Ok(got)
}

/// Sends as much as the socket accepts of `bufs`, after their first `done` bytes. `flags` is MSG_MORE or nothing.
pub(in crate::io) fn send(
    socket: RawFd,
    bufs: &[Slice],
    done: usize,
    iovecs: &mut Vec<libc::iovec>,
    flags: i32,
) -> io::Result<usize> {
    vectors::remaining(bufs, done, iovecs);
    let message = message(iovecs);
    // SAFETY: the message points to `iovecs`, which point into `bufs`, and all of them live across the call.
    let rc = unsafe { libc::sendmsg(socket, &raw const message, flags | libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) };
    check(rc as i64)
}

/// A `msghdr` for a connected socket. It is valid until `iovecs` moves.
pub(in crate::io) fn message(iovecs: &mut [libc::iovec]) -> libc::msghdr {
    // SAFETY: all zeros is a valid, empty msghdr.
    let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
    message.msg_iov = iovecs.as_mut_ptr();
    message.msg_iovlen = iovecs.len() as _;
    message
}

/// Shuts down both directions. It ignores the error of a socket that is no longer connected.
pub(in crate::io) fn shutdown(socket: RawFd) {
    // SAFETY: a call without pointers.
    unsafe { libc::shutdown(socket, libc::SHUT_RDWR) };
}

/// Makes the kernel abort the connection if sent data stays unacknowledged for `millis` milliseconds.
pub(in crate::io) fn set_user_timeout(socket: RawFd, millis: u32) {
    let _ = set(socket, libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT, millis as i32);
}

type NameCall = unsafe extern "C" fn(i32, *mut libc::sockaddr, *mut libc::socklen_t) -> i32;

/// The remote address, unless the socket is no longer connected.
pub(in crate::io) fn peer(socket: RawFd) -> Option<SocketAddr> {
    name(socket, libc::getpeername)
}

/// The local address.
pub(in crate::io) fn local(socket: RawFd) -> Option<SocketAddr> {
    name(socket, libc::getsockname)
}

fn name(socket: RawFd, call: NameCall) -> Option<SocketAddr> {
    // SAFETY: all zeros is a valid sockaddr_storage.
    let mut storage: libc::sockaddr_storage = unsafe { std::mem::zeroed() };
    let mut len = size_of::<libc::sockaddr_storage>() as libc::socklen_t;
    // SAFETY: the kernel writes at most `len` bytes into the storage we own.
    check(unsafe { call(socket, (&raw mut storage).cast(), &raw mut len) }).ok()?;
    address(&storage)
}

/// Converts an IPv4 or IPv6 address from the kernel.
pub(in crate::io) fn address(storage: &libc::sockaddr_storage) -> Option<SocketAddr> {
    // SAFETY: the storage is large enough for an address of any family.
    unsafe { address_at(std::ptr::from_ref(storage).cast()) }
}

/// As [`address`], from a pointer.
///
/// # Safety
/// `address` is null or points to an address of the size that its family says.
pub(super) unsafe fn address_at(address: *const libc::sockaddr) -> Option<SocketAddr> {
    // SAFETY: the caller guarantees it.
    match i32::from(unsafe { address.as_ref() }?.sa_family) {
        libc::AF_INET => {
            // SAFETY: the family says that it is a sockaddr_in.
            let address = unsafe { address.cast::<libc::sockaddr_in>().read_unaligned() };
            let ip = Ipv4Addr::from(u32::from_be(address.sin_addr.s_addr));
            Some(SocketAddr::from((ip, u16::from_be(address.sin_port))))
        }
        libc::AF_INET6 => {
            // SAFETY: as above, for a sockaddr_in6.
            let address = unsafe { address.cast::<libc::sockaddr_in6>().read_unaligned() };
            let ip = Ipv6Addr::from(address.sin6_addr.s6_addr);
            Some(SocketAddr::from((ip, u16::from_be(address.sin6_port))))
        }
        _ => None,
    }
}
