//! Listeners and connections, with the ops that wait on each.

use super::epoll::{Epoll, Source};
use crate::io::kernel::slots::Slots;
use crate::io::kernel::splice::Splicer;
use crate::io::kernel::{count, retry_on_eintr, socket, unless_blocked};
use crate::io::limits::{BURST_COMPLETIONS_MIN, BURST_COPY_BYTES_MAX, RECV_BUFFER_BYTES};
use crate::io::{ConnId, ListenerId, Op, OpCompletion, RecvInto, Token};
use crate::mem::{Buf, Slice};
use std::collections::VecDeque;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};

struct Listener {
    socket: TcpListener,
    waiting: VecDeque<(Token, Op)>,
}

struct Conn {
    socket: OwnedFd,
    /// The pending connect, until the connection is established.
    connect: Option<(Token, Op)>,
    recv: Option<Receiving>,
    send: Option<Sending>,
}

struct Receiving {
    token: Token,
    into: RecvInto,
    /// Bytes received so far.
    received: usize,
}

struct Sending {
    token: Token,
    bufs: Vec<Slice>,
    /// Bytes sent so far.
    sent: usize,
}

/// The sockets of one driver.
pub(super) struct Sockets {
    listeners: Slots<Listener>,
    conns: Slots<Conn>,
    /// An unused buffer from a receive into `Any` that would have blocked or was copied out. The next receive reuses
    /// it.
    spare: Option<Buf>,
    /// The total of bytes copied out of receive buffers.
    copied: u64,
    splicer: Splicer,
}

impl Sockets {
    pub(super) fn new() -> Sockets {
        Sockets { listeners: Slots::new(), conns: Slots::new(), spare: None, copied: 0, splicer: Splicer::default() }
    }

    pub(super) fn adopt(&mut self, socket: TcpListener, epoll: &Epoll) -> io::Result<ListenerId> {
        let fd = socket.as_raw_fd();
        let id = ListenerId(self.listeners.insert(Listener { socket, waiting: VecDeque::new() }));
        epoll.watch_edges(fd, Source::Listener(id)).map(|()| id)
    }

    pub(super) fn accept(&mut self, listener: ListenerId, token: Token, op: Op) {
        #[expect(clippy::expect_used, reason = "a ListenerId is issued by adopt only, and stays valid")]
        self.listeners.get_mut(listener.0).expect("the listener is open").waiting.push_back((token, op));
    }

    /// Completes waiting accepts until the backlog is empty.
    pub(super) fn try_accept(&mut self, listener: ListenerId, epoll: &Epoll, out: &mut Vec<OpCompletion>) {
        let Some(state) = self.listeners.get_mut(listener.0) else { return };
        while let Some((token, mut op)) = state.waiting.pop_front() {
            let result = match socket::accept(state.socket.as_raw_fd()) {
                Ok(socket) => accepted(&mut self.conns, socket, epoll, &mut op),
                Err(error) => Err(error),
            };
            match result {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    state.waiting.push_front((token, op));
                    return;
                }
                // That client disconnected while in the backlog; try the next.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => state.waiting.push_front((token, op)),
                result => out.push(OpCompletion { token, result, op }),
            }
        }
    }

    /// Starts a connect.
    pub(super) fn connect(&mut self, token: Token, op: Op, to: SocketAddr, epoll: &Epoll, out: &mut Vec<OpCompletion>) {
        match socket::connect(to).and_then(|socket| register(&mut self.conns, socket, epoll)) {
            Ok(conn) => {
                self.conn(ConnId(conn)).connect = Some((token, op));
                self.try_connect(ConnId(conn), out);
            }
            Err(error) => out.push(OpCompletion { token, result: Err(error), op }),
        }
    }

    /// Finishes the connect of `conn` if its outcome is known.
    fn try_connect(&mut self, conn: ConnId, out: &mut Vec<OpCompletion>) {
        let state = self.conn(conn);
        let Some(outcome) = socket::connected(&state.socket) else { return };
        let Some((token, mut op)) = state.connect.take() else { return };
        let Op::Connect { local, .. } = &mut op else { unreachable!("only connects wait there") };
        let result = match outcome {
            Ok(()) => {
                socket::set_connection_options(&state.socket);
                *local = socket::local(state.socket.as_raw_fd());
                Ok(conn.0)
            }
            Err(error) => {
                self.conns.remove(conn.0);
                Err(error)
            }
        };
        out.push(OpCompletion { token, result, op });
    }

    #[expect(clippy::expect_used, reason = "a ConnId is issued by accept or connect, and valid until close")]
    fn conn(&mut self, conn: ConnId) -> &mut Conn {
        self.conns.get_mut(conn.0).expect("the connection is open")
    }

    pub(super) fn fd(&mut self, conn: ConnId) -> RawFd {
        self.conn(conn).socket.as_raw_fd()
    }

    pub(super) fn recv(&mut self, conn: ConnId, token: Token, into: RecvInto) {
        let state = self.conn(conn);
        assert!(state.recv.is_none(), "one receive at a time on a connection");
        state.recv = Some(Receiving { token, into, received: 0 });
    }

    pub(super) fn send(&mut self, conn: ConnId, token: Token, bufs: Vec<Slice>) {
        let state = self.conn(conn);
        assert!(state.send.is_none(), "one send at a time on a connection");
        state.send = Some(Sending { token, bufs, sent: 0 });
    }

    /// Retries the ops that wait on `conn`.
    pub(super) fn try_conn(&mut self, conn: ConnId, out: &mut Vec<OpCompletion>) {
        // An event may refer to a connection that was closed in the same turn.
        let Some(state) = self.conns.get_mut(conn.0) else { return };
        if state.connect.is_some() {
            return self.try_connect(conn, out);
        }

        let fd = state.socket.as_raw_fd();
        if let Some(receiving) = &mut state.recv
            && let Some(result) = unless_blocked(try_recv(fd, receiving, &mut self.spare))
            && let Some(Receiving { token, mut into, .. }) = state.recv.take()
        {
            if out.len() >= BURST_COMPLETIONS_MIN {
                self.copied += copy_small_receive(&mut into, &mut self.spare) as u64;
            }
            out.push(OpCompletion { token, result, op: Op::Recv { conn, into } });
        }

        if let Some(sending) = &mut state.send
            && let Some(result) = unless_blocked(self.splicer.send(fd, &sending.bufs, &mut sending.sent))
            && let Some(Sending { token, bufs, sent }) = state.send.take()
        {
            out.push(OpCompletion { token, result: result.map(|()| count(sent)), op: Op::Send { conn, bufs } });
        }
    }

    /// Removes a connection, which has no pending op.
    #[expect(clippy::expect_used, reason = "a ConnId is issued by accept or adopt_conn, and removed only here")]
    pub(super) fn take(&mut self, conn: ConnId) -> OwnedFd {
        let state = self.conns.remove(conn.0).expect("a connection is closed once");
        let idle = state.recv.is_none() && state.send.is_none();
        assert!(idle, "cannot release a connection with pending operations");
        state.socket
    }

    /// Takes over a connection of another driver.
    pub(super) fn adopt_conn(&mut self, socket: OwnedFd, epoll: &Epoll) -> io::Result<ConnId> {
        // A ring's sockets are blocking, and a splice would wait on one.
        socket::set_nonblocking(socket.as_raw_fd(), true)?;
        register(&mut self.conns, socket, epoll).map(ConnId)
    }

    /// The total of bytes copied out of receive buffers.
    pub(super) fn copied_bytes(&self) -> u64 {
        self.copied
    }

    /// Removes the waiting op with this token.
    pub(super) fn cancel(&mut self, token: Token) -> Option<Op> {
        for id in self.listeners.ids().collect::<Vec<_>>() {
            let waiting = &mut self.listeners.get_mut(id)?.waiting;
            if let Some(index) = waiting.iter().position(|(waiting_token, _)| *waiting_token == token) {
                return waiting.remove(index).map(|(_, op)| op);
            }
        }
        for id in self.conns.ids().collect::<Vec<_>>() {
            let (conn, state) = (ConnId(id), self.conns.get_mut(id)?);
            if state.connect.as_ref().is_some_and(|(connect_token, _)| *connect_token == token) {
                return self.conns.remove(id).and_then(|state| state.connect).map(|(_, op)| op);
            }
            if state.recv.as_ref().is_some_and(|recv| recv.token == token) {
                return state.recv.take().map(|Receiving { into, .. }| Op::Recv { conn, into });
            }
            if state.send.as_ref().is_some_and(|send| send.token == token) {
                return state.send.take().map(|Sending { bufs, .. }| Op::Send { conn, bufs });
            }
        }
        None
    }
}

/// Registers an accepted connection, and fills in its op's addresses.
fn accepted(conns: &mut Slots<Conn>, socket: OwnedFd, epoll: &Epoll, op: &mut Op) -> io::Result<u32> {
    let Op::Accept { peer, local, .. } = op else { unreachable!("only accepts wait on a listener") };
    socket::set_connection_options(&socket);
    (*peer, *local) = (socket::peer(socket.as_raw_fd()), socket::local(socket.as_raw_fd()));
    register(conns, socket, epoll)
}

fn register(conns: &mut Slots<Conn>, socket: OwnedFd, epoll: &Epoll) -> io::Result<u32> {
    let fd = socket.as_raw_fd();
    let id = conns.insert(Conn { socket, connect: None, recv: None, send: None });
    let watching = epoll.watch_edges(fd, Source::Conn(ConnId(id)));
    if watching.is_err() {
        conns.remove(id);
    }
    watching.map(|()| id)
}

/// Continues a receive; `WouldBlock` while it must wait for the socket.
fn try_recv(fd: RawFd, receiving: &mut Receiving, spare: &mut Option<Buf>) -> io::Result<u32> {
    match &mut receiving.into {
        RecvInto::Any => {
            let mut buf = spare.take().unwrap_or_else(|| Buf::with_capacity(RECV_BUFFER_BYTES));
            let received = retry_on_eintr(|| socket::recv(fd, &mut buf));
            match received {
                Ok(0) | Err(_) => *spare = Some(buf),
                Ok(_) => receiving.into = RecvInto::Buf(buf),
            }
            received.map(count)
        }
        RecvInto::Buf(buf) => retry_on_eintr(|| socket::recv(fd, buf)).map(count),
        RecvInto::Fill(buf) => {
            while buf.spare_len() > 0 {
                match retry_on_eintr(|| socket::recv(fd, buf))? {
                    0 => break,
                    received => receiving.received += received,
                }
            }
            Ok(count(receiving.received))
        }
    }
}

/// Copies a small receive out of its large buffer, which becomes the `spare`. Returns the bytes copied.
fn copy_small_receive(into: &mut RecvInto, spare: &mut Option<Buf>) -> usize {
    let RecvInto::Buf(buf) = into else { return 0 };
    let len = buf.len();
    if len > BURST_COPY_BYTES_MAX || buf.capacity() != RECV_BUFFER_BYTES {
        return 0;
    }
    let mut small = Buf::with_capacity(len);
    small.extend_from_slice(buf.as_slice());
    let mut large = std::mem::replace(buf, small);
    large.clear();
    *spare = Some(large);
    len
}
