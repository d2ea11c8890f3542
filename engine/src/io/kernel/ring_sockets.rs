//! The sockets of an io_uring driver, and the ops that are pending on each.

use super::ring_op::RingOp;
use super::slots::Slots;
use super::{datagrams, socket};
use crate::io::limits::ZERO_COPY_LINGER_MS;
use crate::io::{ConnId, DetachedConn, DetachedSocket, ListenerId, Op, UdpId};
use std::io;
use std::net::TcpListener;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};

/// A connected socket, and whether an op is pending in each direction.
struct Conn {
    socket: OwnedFd,
    receiving: bool,
    sending: bool,
    /// Whether large sends are zero-copy. It is `None` until the first large send.
    zero_copy: Option<bool>,
}

/// A UDP socket.
struct Udp {
    socket: OwnedFd,
    /// The number of pending ops.
    pending: usize,
    /// Whether UDP segmentation offload (GSO) is used. It is cleared if GSO fails on this socket.
    uses_gso: bool,
}

/// Listeners, connections and datagram sockets by their ids.
pub(in crate::io) struct RingSockets {
    listeners: Slots<TcpListener>,
    conns: Slots<Conn>,
    udp: Slots<Udp>,
}

impl RingSockets {
    pub(in crate::io) fn new() -> RingSockets {
        RingSockets { listeners: Slots::new(), conns: Slots::new(), udp: Slots::new() }
    }

    #[expect(clippy::expect_used, reason = "a ConnId is issued here, and valid until `take`")]
    fn conn(&self, conn: ConnId) -> &Conn {
        self.conns.get(conn.0).expect("the connection is open")
    }

    #[expect(clippy::expect_used, reason = "a ConnId is issued here, and valid until `take`")]
    fn conn_mut(&mut self, conn: ConnId) -> &mut Conn {
        self.conns.get_mut(conn.0).expect("the connection is open")
    }

    fn insert(&mut self, socket: OwnedFd) -> u32 {
        self.conns.insert(Conn { socket, receiving: false, sending: false, zero_copy: None })
    }

    /// Whether `op` runs synchronously in [`RingSockets::perform`] instead of in the ring. That includes UDP sends
    /// without GSO: in the ring, the datagrams of several sends would interleave, and the peer would mistake the
    /// reordering for loss.
    pub(in crate::io) fn is_immediate(&mut self, op: &Op) -> bool {
        match op {
            Op::UdpSend { socket, .. } => !self.udp(*socket).uses_gso,
            _ => matches!(op, Op::Shutdown { .. } | Op::CloseConn { .. } | Op::UdpBind { .. } | Op::UdpClose { .. }),
        }
    }

    /// Whether large sends on `conn` are zero-copy, once that is decided.
    pub(in crate::io) fn zero_copy(&mut self, conn: ConnId) -> &mut Option<bool> {
        &mut self.conn_mut(conn).zero_copy
    }

    #[expect(clippy::expect_used, reason = "a UdpId is issued by UdpBind only, and valid until UdpClose")]
    fn udp(&mut self, socket: UdpId) -> &mut Udp {
        self.udp.get_mut(socket.0).expect("the socket is open")
    }

    /// Performs an op that does not block.
    pub(in crate::io) fn perform(&mut self, op: &mut Op) -> io::Result<u32> {
        match op {
            Op::Shutdown { conn } => {
                let state = self.conn(*conn);
                if state.zero_copy == Some(true) {
                    socket::set_user_timeout(state.socket.as_raw_fd(), ZERO_COPY_LINGER_MS);
                }
                socket::shutdown(state.socket.as_raw_fd());
            }
            Op::CloseConn { conn } => drop(self.take(*conn)),
            Op::UdpBind { address } => {
                let (socket, bound) = datagrams::bind(*address, false)?;
                *address = bound;
                return Ok(self.adopt_datagrams(socket).0);
            }
            Op::UdpSend { socket, datagrams: metadata, bufs } => {
                let (fd, mut message_header, mut sent) =
                    (self.udp(*socket).socket.as_raw_fd(), datagrams::MessageHeader::new(), 0);
                loop {
                    // A datagram that does not fit in the socket buffer is lost, as in any full queue.
                    sent += datagrams::send(fd, metadata, bufs, sent, &mut false, &mut message_header)?;
                    if sent == super::vectors::total(bufs) {
                        return Ok(sent as u32);
                    }
                }
            }
            Op::UdpClose { socket } => {
                let idle = self.udp.remove(socket.0).is_some_and(|udp| udp.pending == 0);
                assert!(idle, "a datagram socket is closed once, when nothing is pending on it");
            }
            other => unreachable!("{other:?} is not a synchronous socket operation"),
        }
        Ok(0)
    }

    /// Records that `op` starts, and returns its socket's descriptor.
    pub(in crate::io) fn begin(&mut self, op: &Op) -> RawFd {
        match op {
            #[expect(clippy::expect_used, reason = "a ListenerId is issued by adopt_listener only, and stays valid")]
            Op::Accept { listener, .. } => self.listeners.get(listener.0).expect("the listener is open").as_raw_fd(),
            Op::Recv { conn, .. } => {
                let state = self.conn_mut(*conn);
                assert!(!std::mem::replace(&mut state.receiving, true), "one receive at a time on a connection");
                state.socket.as_raw_fd()
            }
            Op::Send { conn, .. } => {
                let state = self.conn_mut(*conn);
                assert!(!std::mem::replace(&mut state.sending, true), "one send at a time on a connection");
                state.socket.as_raw_fd()
            }
            Op::UdpRecv { socket, .. } | Op::UdpSend { socket, .. } => {
                let udp = self.udp(*socket);
                udp.pending += 1;
                udp.socket.as_raw_fd()
            }
            other => unreachable!("{other:?} is not an asynchronous socket operation"),
        }
    }

    /// Records that an op has completed, and converts the ring's result to the op's.
    pub(in crate::io) fn end(&mut self, ring_op: &mut RingOp, result: io::Result<u32>) -> io::Result<u32> {
        match &mut ring_op.op {
            Op::Accept { peer, local, .. } => {
                // SAFETY: the kernel just gave us this descriptor in the completion.
                let socket = unsafe { OwnedFd::from_raw_fd(result? as RawFd) };
                socket::set_connection_options(&socket);
                (*peer, *local) = (socket::peer(socket.as_raw_fd()), socket::local(socket.as_raw_fd()));
                return Ok(self.insert(socket));
            }
            Op::Connect { local, .. } => {
                result?;
                let Some(socket) = ring_op.socket.take() else { unreachable!("a connect in flight has its socket") };
                socket::set_connection_options(&socket);
                *local = socket::local(socket.as_raw_fd());
                return Ok(self.insert(socket));
            }
            Op::Recv { conn, .. } => self.conn_mut(*conn).receiving = false,
            Op::Send { conn, .. } => self.conn_mut(*conn).sending = false,
            Op::UdpRecv { socket, .. } | Op::UdpSend { socket, .. } => {
                let udp = self.udp(*socket);
                udp.pending -= 1;
                // If single datagrams failed too, GSO was not the cause.
                udp.uses_gso &= ring_op.uses_gso || result.is_err();
            }
            _ => {}
        }
        result
    }

    /// Removes a connection, which has no pending op.
    #[expect(clippy::expect_used, reason = "a ConnId is removed only here")]
    pub(in crate::io) fn take(&mut self, conn: ConnId) -> OwnedFd {
        let state = self.conns.remove(conn.0).expect("a connection is closed once");
        assert!(!state.receiving && !state.sending, "cannot release a connection with pending operations");
        state.socket
    }

    pub(in crate::io) fn adopt_conn(&mut self, socket: DetachedConn) -> io::Result<ConnId> {
        let DetachedSocket::Kernel(socket) = socket.0 else { return Err(io::ErrorKind::Unsupported.into()) };
        Ok(ConnId(self.insert(socket)))
    }

    /// Takes over a UDP socket, which must be in blocking mode.
    pub(in crate::io) fn adopt_datagrams(&mut self, socket: OwnedFd) -> UdpId {
        UdpId(self.udp.insert(Udp { socket, pending: 0, uses_gso: true }))
    }

    /// Takes over a listener, and puts it in blocking mode, because io_uring may fail with EAGAIN on a non-blocking
    /// socket instead of waiting.
    pub(in crate::io) fn adopt_listener(&mut self, listener: TcpListener) -> io::Result<ListenerId> {
        listener.set_nonblocking(false)?;
        Ok(ListenerId(self.listeners.insert(listener)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{Datagrams, Ecn};
    use crate::mem::Slice;
    use std::net::UdpSocket;

    #[test]
    fn datagrams_without_gso_are_sent_in_order() {
        let (mut sockets, peer) = (RingSockets::new(), UdpSocket::bind("127.0.0.1:0").unwrap());
        let socket = sockets.adopt_datagrams(UdpSocket::bind("127.0.0.1:0").unwrap().into());
        let datagrams =
            Box::new(Datagrams { peer: peer.local_addr().unwrap(), local: None, ecn: Ecn::NotCapable, each: 2 });
        assert_eq!(
            sockets.perform(&mut Op::UdpSend { socket, datagrams, bufs: vec![Slice::copy_of(b"aabbc")] }).unwrap(),
            5
        );
        for expected in ["aa", "bb", "c"] {
            let mut buffer = [0; 8];
            let len = peer.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..len], expected.as_bytes());
        }
    }
}
