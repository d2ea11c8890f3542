//! The simulated network: bytes arrive in pieces of random size, a little later, in order.
//!
//! ```text
//!  SimPeer::write → wire → (events) → inbox → Recv        Send → outbox, bounded → SimPeer::read
//! ```
//! Connections between two nodes have no `SimPeer`: see `remote.rs`.

use super::super::{ConnId, ListenerId, Op, OpCompletion, RecvInto, Token};
use super::datagrams::DatagramSockets;
use super::errno;
use super::remote::RemoteEnd;
use super::rng::Rng;
use super::world::End;
use crate::mem::{Buf, Slice};
use crate::time::Mono;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;

/// The size of a connection's send buffer, in bytes.
pub(super) const OUTBOX_BYTES_MAX: usize = 256 << 10;

/// Size of the buffer that a receive into [`RecvInto::Any`] gets, in bytes.
const RECV_BUFFER_BYTES: usize = 32 << 10;

/// A pending op, and its driver.
pub(super) struct Waiting {
    pub(super) driver: usize,
    pub(super) token: Token,
    pub(super) op: Op,
}

impl Waiting {
    pub(super) fn done(self, result: io::Result<u32>) -> (usize, OpCompletion) {
        (self.driver, OpCompletion { token: self.token, result, op: self.op })
    }
}

#[derive(Default)]
pub(super) struct Conn {
    /// The machine of the node that owns it.
    pub(super) machine: usize,
    /// Written by the peer, not yet arrived.
    pub(super) wire: VecDeque<u8>,
    pub(super) inbox: VecDeque<u8>,
    pub(super) outbox: VecDeque<u8>,
    recv: Option<Waiting>,
    /// The length of the pending receive's buffer when it was submitted.
    recv_had: usize,
    send: Option<Waiting>,
    /// The bytes of the pending send that are already in `outbox`.
    sent: usize,
    /// The peer will write no more.
    pub(super) peer_closed: bool,
    /// The connection was reset.
    pub(super) reset: bool,
    /// The node shut it down or closed it.
    pub(super) node_closed: bool,
    /// A step is already scheduled.
    pub(super) is_step_scheduled: bool,
    /// Traffic in each direction is held back until these times.
    pub(super) to_node_held: Mono,
    pub(super) to_peer_held: Mono,
    /// The [`SimPeer`](super::SimPeer) was dropped, with or without a close.
    pub(super) peer_gone: bool,
    /// The node has closed the socket.
    pub(super) released: bool,
    /// The other end, if that is on a simulated node.
    pub(super) remote: Option<RemoteEnd>,
}

pub(super) struct Listener {
    pub(super) machine: usize,
    pub(super) driver: usize,
    pub(super) address: SocketAddr,
    pub(super) backlog: VecDeque<ConnId>,
    accepts: VecDeque<Waiting>,
}

/// All sockets of one world. Connection ids are never reused, which exposes a use after close.
#[derive(Default)]
pub(super) struct Net {
    pub(super) listeners: BTreeMap<u32, Listener>,
    pub(super) conns: BTreeMap<u32, Conn>,
    pub(super) datagrams: DatagramSockets,
    pub(super) next: u32,
    /// The connections that have new data for their peer, or were closed or reset.
    touched: Vec<ConnId>,
}

impl Conn {
    /// Creates a connection of a node on `machine`.
    pub(super) fn new(machine: usize, remote: Option<RemoteEnd>) -> Conn {
        Conn { machine, remote, ..Conn::default() }
    }

    /// The earliest time at which held-back traffic can move.
    pub(super) fn held_until(&self) -> Mono {
        if self.reset || self.node_closed {
            return Mono(0);
        }
        let arrives = (!self.wire.is_empty() || self.peer_closed).then_some(self.to_node_held);
        let leaves = self.send.is_some().then_some(self.to_peer_held);
        arrives.into_iter().chain(leaves).min().unwrap_or(Mono(0))
    }

    /// The node closes the socket. As with TCP, unread data causes a reset.
    fn close_by_node(&mut self) {
        self.reset |= self.remote.is_some() && !(self.wire.is_empty() && self.inbox.is_empty());
        (self.node_closed, self.released) = (true, true);
    }

    fn eof(&self) -> bool {
        self.node_closed || (self.peer_closed && self.wire.is_empty() && self.inbox.is_empty())
    }

    /// Lets a random piece of what is on the wire arrive.
    fn arrive(&mut self, rng: &mut Rng) {
        let count = piece(self.wire.len(), rng);
        let arrived = take_front(&mut self.wire, count);
        self.inbox.extend(arrived);
    }

    fn try_recv(&mut self) -> Option<(usize, OpCompletion)> {
        let waiting = self.recv.as_mut()?;
        let Op::Recv { into, .. } = &mut waiting.op else { unreachable!("only receives wait here") };
        if self.reset {
            return self.recv.take().map(|waiting| waiting.done(Err(errno(libc::ECONNRESET))));
        }
        if !self.node_closed && !self.inbox.is_empty() {
            if matches!(into, RecvInto::Any) {
                *into = RecvInto::Buf(Buf::with_capacity(RECV_BUFFER_BYTES));
            }
            let (RecvInto::Buf(buf) | RecvInto::Fill(buf)) = into else { unreachable!("Any was replaced") };
            take(&mut self.inbox, buf);
        }
        let count = held(into) - self.recv_had;
        let full = match into {
            RecvInto::Fill(buf) => buf.spare_len() == 0,
            RecvInto::Any | RecvInto::Buf(_) => count > 0,
        };
        if full || self.eof() { self.recv.take().map(|waiting| waiting.done(Ok(count as u32))) } else { None }
    }

    fn try_send(&mut self, rng: &mut Rng) -> Option<(usize, OpCompletion)> {
        let waiting = self.send.as_mut()?;
        let Op::Send { bufs, .. } = &waiting.op else { unreachable!("only sends wait here") };
        if self.reset || self.node_closed || self.peer_closed && self.outbox.len() >= OUTBOX_BYTES_MAX {
            let code = if self.reset { libc::ECONNRESET } else { libc::EPIPE };
            return self.send.take().map(|waiting| waiting.done(Err(errno(code))));
        }
        let whole: usize = bufs.iter().map(|buf| buf.len()).sum();
        let free_bytes = OUTBOX_BYTES_MAX.saturating_sub(self.outbox.len());
        let count = piece((whole - self.sent).min(free_bytes), rng);
        copy_range(bufs, self.sent, count, &mut self.outbox);
        self.sent += count;
        if self.sent == whole { self.send.take().map(|waiting| waiting.done(Ok(whole as u32))) } else { None }
    }

    /// Whether another step would have work, now or after a hold.
    fn is_busy(&self) -> bool {
        let sends = self.send.is_some() && self.outbox.len() < OUTBOX_BYTES_MAX;
        !self.wire.is_empty() || sends || (self.recv.is_some() && (self.reset || self.eof()))
    }
}

/// Appends `count` bytes of all `bufs` together, from byte `from` on.
fn copy_range(bufs: &[Slice], from: usize, count: usize, out: &mut VecDeque<u8>) {
    let (mut skip, mut left) = (from, count);
    for buf in bufs {
        let begin = skip.min(buf.len());
        let end = buf.len().min(begin + left);
        out.extend(&buf[begin..end]);
        skip -= begin;
        left -= end - begin;
    }
}

/// A random part of `count`, at least 1: usually one or several segments, sometimes a few bytes.
fn piece(count: usize, rng: &mut Rng) -> usize {
    let scale = if rng.below(8) == 0 { rng.below(10) } else { 8 + rng.below(10) };
    if count == 0 { 0 } else { count.min(1 + rng.below(1 << scale) as usize) }
}

fn held(into: &RecvInto) -> usize {
    match into {
        RecvInto::Any => 0,
        RecvInto::Fill(buf) | RecvInto::Buf(buf) => buf.len(),
    }
}

fn take(inbox: &mut VecDeque<u8>, buf: &mut Buf) {
    let count = inbox.len().min(buf.spare_len());
    buf.extend_from_slice(&take_front(inbox, count));
}

/// Removes and returns the first `count` bytes of a queue.
pub(super) fn take_front(queue: &mut VecDeque<u8>, count: usize) -> Vec<u8> {
    let (front, back) = queue.as_slices();
    let from_front = count.min(front.len());
    let mut bytes = Vec::with_capacity(count);
    bytes.extend_from_slice(&front[..from_front]);
    bytes.extend_from_slice(&back[..count - from_front]);
    queue.drain(..count);
    bytes
}

impl Net {
    pub(super) fn listen(&mut self, machine: usize, driver: usize, address: SocketAddr) -> ListenerId {
        self.next += 1;
        let listener = Listener { machine, driver, address, backlog: VecDeque::new(), accepts: VecDeque::new() };
        self.listeners.insert(self.next, listener);
        ListenerId(self.next)
    }

    /// Adds a new connection to the backlog of `listener`; `None` if that is closed.
    pub(super) fn connect(&mut self, listener: ListenerId) -> Option<ConnId> {
        let listener = self.listeners.get_mut(&listener.0)?;
        self.next += 1;
        self.conns.insert(self.next, Conn::new(listener.machine, None));
        listener.backlog.push_back(ConnId(self.next));
        Some(ConnId(self.next))
    }

    /// The machine of the node that has `conn`.
    pub(super) fn machine_of(&self, conn: ConnId) -> Option<usize> {
        self.conns.get(&conn.0).map(|conn| conn.machine)
    }

    pub(super) fn accept(&mut self, waiting: Waiting, listener: ListenerId) {
        #[expect(clippy::expect_used, reason = "a ListenerId is issued by listen only")]
        let listener = self.listeners.get_mut(&listener.0).expect("the listener is open");
        assert!(listener.driver == waiting.driver, "a listener belongs to the driver that adopted it");
        listener.accepts.push_back(waiting);
    }

    /// Completes the accepts for which a connection is waiting.
    pub(super) fn match_accepts(&mut self) -> Vec<(usize, OpCompletion)> {
        let mut done = Vec::new();
        for listener in self.listeners.values_mut() {
            while !listener.backlog.is_empty()
                && let Some(mut waiting) = listener.accepts.pop_front()
                && let Some(conn) = listener.backlog.pop_front()
            {
                let Op::Accept { peer, local, .. } = &mut waiting.op else { unreachable!("only accepts wait here") };
                let remote = self.conns.get(&conn.0).and_then(|conn| conn.remote.as_ref()).map(|remote| remote.address);
                let outside = || SocketAddr::from(([127, 0, 0, 1], 40_000 + (conn.0 % 20_000) as u16));
                *peer = Some(remote.unwrap_or_else(outside));
                *local = Some(listener.address);
                done.push(waiting.done(Ok(conn.0)));
            }
        }
        done
    }

    #[expect(clippy::expect_used, reason = "a ConnId is issued by connect only, and valid until close")]
    pub(super) fn conn(&mut self, conn: ConnId) -> &mut Conn {
        self.conns.get_mut(&conn.0).expect("the connection is open")
    }

    /// The connection's state, which its peer can access even after the node has closed it.
    pub(super) fn peer_conn(&mut self, conn: ConnId) -> Option<&mut Conn> {
        self.conns.get_mut(&conn.0)
    }

    pub(super) fn recv(&mut self, conn: ConnId, waiting: Waiting) {
        let conn = self.conn(conn);
        assert!(conn.recv.is_none(), "one receive at a time on a connection");
        let Op::Recv { into, .. } = &waiting.op else { unreachable!("only receives come here") };
        conn.recv_had = held(into);
        conn.recv = Some(waiting);
    }

    pub(super) fn send(&mut self, conn: ConnId, waiting: Waiting) {
        let conn = self.conn(conn);
        assert!(conn.send.is_none(), "one send at a time on a connection");
        conn.sent = 0;
        conn.send = Some(waiting);
    }

    /// Moves some data on `conn`. Returns the completions, and whether more work remains.
    pub(super) fn step(&mut self, conn: ConnId, now: Mono, rng: &mut Rng) -> (Vec<(usize, OpCompletion)>, bool) {
        let id = conn;
        let Some(conn) = self.conns.get_mut(&id.0) else { return (Vec::new(), false) };
        conn.is_step_scheduled = false;

        let broken = conn.reset || conn.node_closed;
        if conn.to_node_held <= now {
            conn.arrive(rng);
        }
        let received = if broken || conn.to_node_held <= now { conn.try_recv() } else { None };

        let held = conn.outbox.len();
        let sent = if broken || conn.to_peer_held <= now { conn.try_send(rng) } else { None };
        if broken || conn.outbox.len() > held {
            self.touched.push(id);
        }
        (received.into_iter().chain(sent).collect(), conn.is_busy())
    }

    /// The connections that have had new data for their peer, or were closed or reset, since the last call.
    pub(super) fn take_touched(&mut self) -> Vec<ConnId> {
        std::mem::take(&mut self.touched)
    }

    /// Records that the peer's end was dropped.
    pub(super) fn forget_peer(&mut self, conn: ConnId) {
        let Some(state) = self.peer_conn(conn) else { return };
        state.peer_gone = true;
        if state.released {
            self.conns.remove(&conn.0);
        }
    }

    /// Asserts that no operation is pending on a connection that moves to another driver.
    pub(super) fn assert_idle(&mut self, conn: ConnId) {
        let conn = self.conn(conn);
        assert!(conn.recv.is_none() && conn.send.is_none(), "cannot release a connection with pending operations");
    }

    /// The node closes the socket. The peer can still read what was sent.
    pub(super) fn close(&mut self, id: ConnId) {
        let conn = self.conn(id);
        assert!(conn.recv.is_none() && conn.send.is_none(), "a connection is closed once nothing is pending on it");
        conn.close_by_node();
        self.touched.push(id);
        let conn = self.conn(id);
        if conn.peer_gone {
            self.conns.remove(&id.0);
        }
    }

    /// Removes the waiting receive or accept of `driver` with this token.
    pub(super) fn cancel(&mut self, driver: usize, token: Token) -> Option<Waiting> {
        let ours = |waiting: &Waiting| waiting.driver == driver && waiting.token == token;
        for listener in self.listeners.values_mut() {
            if let Some(index) = listener.accepts.iter().position(&ours) {
                return listener.accepts.remove(index);
            }
        }
        let received = self.conns.values_mut().find_map(|conn| conn.recv.take_if(|waiting| ours(waiting)));
        received.or_else(|| self.datagrams.cancel(driver, token))
    }

    /// Ends a machine's process: closes its listeners, and resets its client connections. Returns its connections to
    /// other nodes, which still send a FIN or RST unless the power failed.
    pub(super) fn end(&mut self, machine: usize, end: End) -> Vec<ConnId> {
        self.listeners.retain(|_, listener| listener.machine != machine);
        self.datagrams.end(machine);
        let mut to_notify = Vec::new();
        for (id, conn) in self.conns.iter_mut().filter(|(_, conn)| conn.machine == machine) {
            (conn.recv, conn.send) = (None, None);
            conn.close_by_node();
            if conn.remote.is_some() {
                to_notify.push(ConnId(*id));
            } else {
                conn.reset = true;
                self.touched.push(ConnId(*id));
            }
        }
        let is_silent = |conn: &Conn| conn.remote.is_some() && end == End::PowerCut;
        self.conns.retain(|_, conn| conn.machine != machine || !conn.peer_gone && !is_silent(conn));
        to_notify
    }
}
