//! UDP sockets: segmentation offload where the kernel supports it, and per-datagram metadata in control messages.
//!
//! ```text
//!  UDP_SEGMENT  one send becomes equal-sized datagrams (GSO)
//!  UDP_GRO      equal-sized datagrams of one peer arrive in one receive
//!  PKTINFO      the local address
//!  TOS, TCLASS  ECN
//! ```

use super::socket::{self, set};
use super::{check, vectors};
use crate::io::limits::{GSO_BYTES_MAX, GSO_SEGMENTS_MAX, UDP_SOCKET_BYTES};
use crate::io::{DATAGRAM_PIECES_MAX, DATAGRAM_ROOM, Datagrams, Ecn};
use crate::mem::{Buf, Slice};
use socket2::{Domain, Protocol, SockAddr, Socket, Type};
use std::io;
use std::mem::size_of;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

/// Binds a socket with SO_REUSEPORT, and returns it with its address. `is_nonblocking` is for drivers that call
/// `sendmsg` and `recvmsg` directly instead of through io_uring.
pub(in crate::io) fn bind(address: SocketAddr, is_nonblocking: bool) -> io::Result<(OwnedFd, SocketAddr)> {
    // Port 0 is bound exclusively. With SO_REUSEPORT set, the kernel could assign a port that other sockets already
    // share, and this socket would receive some of their datagrams.
    open(address, is_nonblocking, address.port() == 0)
}

/// As [`bind`], but fails if the address is in use. Other sockets can share it afterwards.
pub(in crate::io) fn bind_exclusive(address: SocketAddr) -> io::Result<(OwnedFd, SocketAddr)> {
    open(address, true, true)
}

fn open(address: SocketAddr, is_nonblocking: bool, is_exclusive: bool) -> io::Result<(OwnedFd, SocketAddr)> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_nonblocking(is_nonblocking)?;
    socket.set_reuse_port(!is_exclusive)?;
    if address.is_ipv6() {
        // Dual-stack, whatever `net.ipv6.bindv6only` says.
        socket.set_only_v6(false)?;
    }

    // The kernel silently caps these sizes.
    socket.set_recv_buffer_size(UDP_SOCKET_BYTES)?;
    socket.set_send_buffer_size(UDP_SOCKET_BYTES)?;

    let fd = socket.as_raw_fd();
    // An IPv6 socket also has IPv4 clients, so it needs these options too.
    set(fd, libc::IPPROTO_IP, libc::IP_RECVTOS, 1)?;
    set(fd, libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, libc::IP_PMTUDISC_PROBE)?;
    if address.is_ipv4() {
        set(fd, libc::IPPROTO_IP, libc::IP_PKTINFO, 1)?;
    } else {
        set(fd, libc::IPPROTO_IPV6, libc::IPV6_RECVTCLASS, 1)?;
        set(fd, libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO, 1)?;
        set(fd, libc::IPPROTO_IPV6, libc::IPV6_MTU_DISCOVER, libc::IPV6_PMTUDISC_PROBE)?;
    }

    // Kernels before 5.0 lack GRO, and return one datagram per receive.
    let _ = set(fd, libc::SOL_UDP, libc::UDP_GRO, 1);

    socket.bind(&address.into())?;
    socket.set_reuse_port(true)?;
    let bound = socket::local(fd).unwrap_or(address);
    Ok((socket.into(), bound))
}

/// Space for all control messages at once: the local address, the traffic class and the segment size.
const CONTROL_BYTES: usize = 128;

/// A `msghdr` with the memory that it points to. It is boxed, so that it does not move while the kernel uses it.
pub(in crate::io) struct MessageHeader {
    msghdr: libc::msghdr,
    iovecs: Vec<libc::iovec>,
    peer: libc::sockaddr_storage,
    control: Control,
}

/// The control buffer, aligned for `cmsghdr`.
#[repr(align(8))]
struct Control([u8; CONTROL_BYTES]);

impl MessageHeader {
    pub(in crate::io) fn new() -> Box<MessageHeader> {
        // SAFETY: all zeros is a valid sockaddr_storage.
        let (msghdr, peer) = (socket::message(&mut []), unsafe { std::mem::zeroed() });
        Box::new(MessageHeader { msghdr, iovecs: Vec::new(), peer, control: Control([0; CONTROL_BYTES]) })
    }

    /// Prepares a receive into the spare capacity of `buf`.
    pub(in crate::io) fn for_receive(&mut self, buf: &mut Buf) -> *mut libc::msghdr {
        assert!(buf.spare_len() >= DATAGRAM_ROOM, "a receive of datagrams has room for {} bytes", buf.spare_len());
        self.iovecs.clear();
        self.iovecs.push(libc::iovec { iov_base: buf.spare_ptr().cast(), iov_len: buf.spare_len() });
        self.msghdr = socket::message(&mut self.iovecs);
        self.msghdr.msg_name = (&raw mut self.peer).cast();
        self.msghdr.msg_namelen = size_of::<libc::sockaddr_storage>() as u32;
        self.msghdr.msg_control = self.control.0.as_mut_ptr().cast();
        self.msghdr.msg_controllen = CONTROL_BYTES as _;
        &raw mut self.msghdr
    }

    /// Parses the address and control messages of a completed receive of `bytes` bytes.
    pub(in crate::io) fn parse_received(&self, bytes: usize) -> Option<Datagrams> {
        let peer = socket::address(&self.peer)?;
        let mut datagrams = Datagrams { peer, local: None, ecn: Ecn::NotCapable, each: bytes };
        // SAFETY: the header points to control messages that the kernel wrote, whose length it has set.
        let mut next = unsafe { libc::CMSG_FIRSTHDR(&raw const self.msghdr) };
        while !next.is_null() {
            // SAFETY: CMSG_FIRSTHDR and CMSG_NXTHDR give whole messages inside the control buffer, or null.
            let (message, data) = unsafe { (&*next, libc::CMSG_DATA(next)) };
            match (message.cmsg_level, message.cmsg_type) {
                (libc::IPPROTO_IP, libc::IP_TOS) => {
                    // SAFETY: this message is one byte.
                    datagrams.ecn = ecn_of(unsafe { *data });
                }
                (libc::IPPROTO_IPV6, libc::IPV6_TCLASS) => {
                    // SAFETY: this message is an integer.
                    datagrams.ecn = ecn_of(unsafe { data.cast::<i32>().read_unaligned() } as u8);
                }
                (libc::IPPROTO_IP, libc::IP_PKTINFO) => {
                    // SAFETY: this message is an in_pktinfo.
                    let info = unsafe { data.cast::<libc::in_pktinfo>().read_unaligned() };
                    datagrams.local = Some(Ipv4Addr::from(u32::from_be(info.ipi_addr.s_addr)).into());
                }
                (libc::IPPROTO_IPV6, libc::IPV6_PKTINFO) => {
                    // SAFETY: this message is an in6_pktinfo.
                    let info = unsafe { data.cast::<libc::in6_pktinfo>().read_unaligned() };
                    datagrams.local = Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into());
                }
                (libc::SOL_UDP, libc::UDP_GRO) => {
                    // SAFETY: this message is an integer.
                    datagrams.each = unsafe { data.cast::<i32>().read_unaligned() } as usize;
                }
                _ => {}
            }
            // SAFETY: as for CMSG_FIRSTHDR above.
            next = unsafe { libc::CMSG_NXTHDR(&raw const self.msghdr, next) };
        }
        Some(datagrams)
    }

    /// Prepares a send of `bufs` after their first `sent` bytes: as many datagrams as one call allows if `uses_gso`,
    /// otherwise one.
    pub(in crate::io) fn for_send(
        &mut self,
        datagrams: &Datagrams,
        bufs: &[Slice],
        sent: usize,
        uses_gso: bool,
    ) -> *const libc::msghdr {
        let total = vectors::total(bufs);
        assert!(bufs.len() <= DATAGRAM_PIECES_MAX, "a send of datagrams in {} pieces", bufs.len());
        assert!(datagrams.each > 0 || total == 0, "{total} bytes in datagrams of none");

        let count = if uses_gso { (GSO_BYTES_MAX / datagrams.each.max(1)).clamp(1, GSO_SEGMENTS_MAX) } else { 1 };
        let bytes = (count * datagrams.each).min(total - sent);
        vectors::remaining(bufs, sent, &mut self.iovecs);
        truncate_iovecs(&mut self.iovecs, bytes);

        let peer = SockAddr::from(datagrams.peer);
        self.msghdr = socket::message(&mut self.iovecs);
        self.msghdr.msg_namelen = peer.len();
        // SAFETY: a `SockAddr` is backed by a whole `sockaddr_storage`.
        self.peer = unsafe { *peer.as_ptr().cast() };
        self.msghdr.msg_name = (&raw mut self.peer).cast();
        self.msghdr.msg_control = self.control.0.as_mut_ptr().cast();
        self.msghdr.msg_controllen = self.write_control_messages(datagrams, bytes) as _;
        if self.msghdr.msg_controllen == 0 {
            self.msghdr.msg_control = std::ptr::null_mut();
        }
        &raw const self.msghdr
    }

    /// Writes the control messages for a send of `bytes` bytes, and returns their length.
    fn write_control_messages(&mut self, datagrams: &Datagrams, bytes: usize) -> usize {
        let mut at = 0;
        let is_v4 = match datagrams.peer.ip() {
            IpAddr::V4(_) => true,
            IpAddr::V6(ip) => ip.to_ipv4_mapped().is_some(),
        };
        if datagrams.ecn != Ecn::NotCapable {
            let (level, kind) =
                if is_v4 { (libc::IPPROTO_IP, libc::IP_TOS) } else { (libc::IPPROTO_IPV6, libc::IPV6_TCLASS) };
            self.add(&mut at, level, kind, datagrams.ecn as i32);
        }
        match datagrams.local {
            Some(IpAddr::V4(ip)) => {
                let ip = libc::in_addr { s_addr: u32::from(ip).to_be() };
                let info = libc::in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: ip, ipi_addr: libc::in_addr { s_addr: 0 } };
                self.add(&mut at, libc::IPPROTO_IP, libc::IP_PKTINFO, info);
            }
            Some(IpAddr::V6(ip)) => {
                let ip = libc::in6_addr { s6_addr: ip.octets() };
                let info = libc::in6_pktinfo { ipi6_ifindex: 0, ipi6_addr: ip };
                self.add(&mut at, libc::IPPROTO_IPV6, libc::IPV6_PKTINFO, info);
            }
            None => {}
        }
        if bytes > datagrams.each {
            self.add(&mut at, libc::SOL_UDP, libc::UDP_SEGMENT, datagrams.each as u16);
        }
        at
    }

    /// Appends one control message.
    fn add<T: Copy>(&mut self, at: &mut usize, level: i32, kind: i32, value: T) {
        let size = size_of::<T>() as u32;
        // SAFETY: these macros only compute sizes.
        let (len, space) = unsafe { (libc::CMSG_LEN(size), libc::CMSG_SPACE(size)) };
        assert!(*at + space as usize <= CONTROL_BYTES, "all control messages fit");
        // SAFETY: all zeros is a valid cmsghdr. A struct literal is not portable: musl's has a private field and
        // different field types.
        let mut cmsghdr: libc::cmsghdr = unsafe { std::mem::zeroed() };
        (cmsghdr.cmsg_len, cmsghdr.cmsg_level, cmsghdr.cmsg_type) = (len as _, level, kind);
        let message = self.control.0[*at..].as_mut_ptr().cast::<libc::cmsghdr>();
        // SAFETY: the message fits the buffer. The buffer is aligned for `cmsghdr`, and CMSG_SPACE keeps `at` aligned.
        unsafe {
            message.write(cmsghdr);
            libc::CMSG_DATA(message).cast::<T>().write_unaligned(value);
        }
        *at += space as usize;
    }
}

fn ecn_of(class: u8) -> Ecn {
    match class & 3 {
        0 => Ecn::NotCapable,
        1 => Ecn::Ect1,
        2 => Ecn::Ect0,
        _ => Ecn::Congested,
    }
}

/// Truncates `iovecs` to their first `bytes` bytes.
fn truncate_iovecs(iovecs: &mut Vec<libc::iovec>, mut bytes: usize) {
    iovecs.retain_mut(|piece| {
        piece.iov_len = piece.iov_len.min(bytes);
        bytes -= piece.iov_len;
        piece.iov_len > 0
    });
}

/// Whether this errno may mean that the kernel or the NIC lacks GSO.
pub(in crate::io) fn is_gso_error(code: i32) -> bool {
    matches!(code, libc::EIO | libc::EINVAL | libc::EOPNOTSUPP | libc::ENOPROTOOPT)
}

/// Receives without blocking.
pub(in crate::io) fn recv(
    socket: RawFd,
    buf: &mut Buf,
    message_header: &mut MessageHeader,
) -> io::Result<(usize, Option<Datagrams>)> {
    let msghdr = message_header.for_receive(buf);
    // SAFETY: `msghdr` points into `message_header` and to the spare capacity of `buf`, which live across the call.
    let got = check(unsafe { libc::recvmsg(socket, msghdr, libc::MSG_DONTWAIT) } as i64)?;
    // SAFETY: the kernel wrote that many bytes.
    unsafe { buf.advance(got) };
    Ok((got, message_header.parse_received(got)))
}

/// Makes one send of `bufs` after their first `sent` bytes. Clears `uses_gso` if GSO turns out not to work.
pub(in crate::io) fn send(
    socket: RawFd,
    datagrams: &Datagrams,
    bufs: &[Slice],
    sent: usize,
    uses_gso: &mut bool,
    message_header: &mut MessageHeader,
) -> io::Result<usize> {
    let mut send = |uses_gso| {
        let msghdr = message_header.for_send(datagrams, bufs, sent, uses_gso);
        // SAFETY: `msghdr` points into `message_header` and `bufs`, which live across the call.
        check(unsafe { libc::sendmsg(socket, msghdr, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) } as i64)
    };
    match send(*uses_gso) {
        // If a single datagram fails too, as a send to port 0 does, GSO was not the cause.
        Err(error) if *uses_gso && error.raw_os_error().is_some_and(is_gso_error) => {
            send(false).inspect(|_| *uses_gso = false)
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_peer_does_not_disable_gso() {
        let peer = SocketAddr::from(([127, 0, 0, 1], 0));
        let (socket, _) = bind(peer, true).unwrap();
        let (datagrams, mut uses_gso) = (Datagrams { peer, local: None, ecn: Ecn::NotCapable, each: 10 }, true);
        let sent = send(
            socket.as_raw_fd(),
            &datagrams,
            &[Slice::from(vec![0; 20])],
            0,
            &mut uses_gso,
            &mut MessageHeader::new(),
        );
        assert_eq!((sent.unwrap_err().raw_os_error(), uses_gso), (Some(libc::EINVAL), true));
    }
}
