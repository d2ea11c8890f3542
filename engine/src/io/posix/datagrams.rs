//! UDP sockets, and the ops that wait on each.

use super::epoll::{Epoll, Source};
use crate::io::kernel::datagrams::{self, MessageHeader};
use crate::io::kernel::slots::Slots;
use crate::io::kernel::{count, retry_on_eintr, unless_blocked, vectors};
use crate::io::{Op, OpCompletion, Token, UdpId};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

struct Udp {
    socket: OwnedFd,
    receives: VecDeque<(Token, Op)>,
    /// The waiting sends, each with the number of bytes sent so far.
    sends: VecDeque<(Token, Op, usize)>,
    /// Whether UDP segmentation offload (GSO) is used. It is cleared if GSO fails on this socket.
    uses_gso: bool,
}

/// The datagram sockets of one driver.
pub(super) struct DatagramSockets {
    sockets: Slots<Udp>,
    message_header: Box<MessageHeader>,
}

impl DatagramSockets {
    pub(super) fn new() -> DatagramSockets {
        DatagramSockets { sockets: Slots::new(), message_header: MessageHeader::new() }
    }

    pub(super) fn bind(&mut self, address: &mut SocketAddr, epoll: &Epoll) -> io::Result<u32> {
        let (socket, bound) = datagrams::bind(*address, true)?;
        *address = bound;
        self.adopt(socket, epoll).map(|socket| socket.0)
    }

    pub(super) fn adopt(&mut self, socket: OwnedFd, epoll: &Epoll) -> io::Result<UdpId> {
        let fd = socket.as_raw_fd();
        let (receives, sends) = (VecDeque::new(), VecDeque::new());
        let id = UdpId(self.sockets.insert(Udp { socket, receives, sends, uses_gso: true }));
        if let Err(error) = epoll.watch_edges(fd, Source::Udp(id)) {
            self.sockets.remove(id.0);
            return Err(error);
        }
        Ok(id)
    }

    pub(super) fn close(&mut self, socket: UdpId) {
        let idle = self.sockets.remove(socket.0).is_some_and(|udp| udp.receives.is_empty() && udp.sends.is_empty());
        assert!(idle, "a datagram socket is closed once, when nothing is pending on it");
    }

    /// Starts a receive or a send.
    #[expect(clippy::expect_used, reason = "a UdpId is issued by bind only, and valid until close")]
    pub(super) fn start(&mut self, socket: UdpId, token: Token, op: Op, out: &mut Vec<OpCompletion>) {
        let udp = self.sockets.get_mut(socket.0).expect("the socket is open");
        match op {
            Op::UdpRecv { .. } => udp.receives.push_back((token, op)),
            _ => udp.sends.push_back((token, op, 0)),
        }
        self.resume(socket, out);
    }

    /// Retries the ops that wait on `socket`.
    pub(super) fn resume(&mut self, socket: UdpId, out: &mut Vec<OpCompletion>) {
        // An event may refer to a socket that was closed in the same turn.
        let Some(udp) = self.sockets.get_mut(socket.0) else { return };
        let fd = udp.socket.as_raw_fd();
        while let Some((_, op)) = udp.receives.front_mut()
            && let Some(result) = unless_blocked(recv(fd, op, &mut self.message_header))
            && let Some((token, op)) = udp.receives.pop_front()
        {
            out.push(OpCompletion { token, result, op });
        }
        while let Some((_, op, sent)) = udp.sends.front_mut()
            && let Some(result) = unless_blocked(send(fd, op, sent, &mut udp.uses_gso, &mut self.message_header))
            && let Some((token, op, _)) = udp.sends.pop_front()
        {
            out.push(OpCompletion { token, result, op });
        }
    }

    /// Removes the waiting op with this token.
    pub(super) fn cancel(&mut self, token: Token) -> Option<Op> {
        for id in self.sockets.ids().collect::<Vec<_>>() {
            let udp = self.sockets.get_mut(id)?;
            if let Some(index) = udp.receives.iter().position(|(waiting_token, _)| *waiting_token == token) {
                return udp.receives.remove(index).map(|(_, op)| op);
            }
            if let Some(index) = udp.sends.iter().position(|(waiting_token, ..)| *waiting_token == token) {
                return udp.sends.remove(index).map(|(_, op, _)| op);
            }
        }
        None
    }
}

/// Tries a receive; `WouldBlock` if no datagram is queued.
fn recv(fd: RawFd, op: &mut Op, message_header: &mut MessageHeader) -> io::Result<u32> {
    let Op::UdpRecv { buf, datagrams, .. } = op else { unreachable!("only receives wait there") };
    let (got, metadata) = retry_on_eintr(|| datagrams::recv(fd, buf, message_header))?;
    *datagrams = metadata.map(Box::new);
    Ok(count(got))
}

/// Continues a send; `WouldBlock` if the socket buffer is full.
fn send(
    fd: RawFd,
    op: &Op,
    sent: &mut usize,
    uses_gso: &mut bool,
    message_header: &mut MessageHeader,
) -> io::Result<u32> {
    let Op::UdpSend { datagrams, bufs, .. } = op else { unreachable!("only sends wait there") };
    let total = vectors::total(bufs);
    loop {
        let bytes = retry_on_eintr(|| datagrams::send(fd, datagrams, bufs, *sent, uses_gso, message_header))?;
        *sent += bytes;
        if *sent == total {
            return Ok(count(total));
        }
    }
}
