//! TCP connections between two simulated nodes. Segments arrive in order, however long that takes.
//!
//! ```text
//!  Send → outbox ─ World::transmit ─▶ in flight ─ World::arrive ─▶ the other end's wire → inbox → Recv
//! ```

use super::super::ConnId;
use super::errno;
use super::net::{Conn, Net, OUTBOX_BYTES_MAX, take_front};
use crate::time::Mono;
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The other end of a connection, and the segments in flight to it.
pub(super) struct RemoteEnd {
    conn: ConnId,
    machine: usize,
    pub(super) address: SocketAddr,
    in_flight: VecDeque<Segment>,
    /// The earliest arrival time of the last segment.
    last_at: Mono,
    /// A FIN or RST has been sent.
    has_sent_close: bool,
}

/// One transmission to the other end.
pub(super) enum Segment {
    Bytes(Vec<u8>),
    /// The end of the stream.
    Fin,
    /// The connection is reset.
    Reset,
}

impl RemoteEnd {
    fn new(conn: ConnId, machine: usize, address: SocketAddr) -> RemoteEnd {
        let (in_flight, last_at) = (VecDeque::new(), Mono(0));
        RemoteEnd { conn, machine, address, in_flight, last_at, has_sent_close: false }
    }

    fn in_flight_bytes(&self) -> usize {
        let bytes = |segment: &Segment| if let Segment::Bytes(bytes) = segment { bytes.len() } else { 0 };
        self.in_flight.iter().map(bytes).sum()
    }
}

impl Net {
    /// Connects `from` to the listener at `to`, each given as a machine and an address. Returns the client's end and
    /// its address.
    pub(super) fn connect_to(
        &mut self,
        to: (usize, SocketAddr),
        from: (usize, IpAddr),
    ) -> io::Result<(ConnId, SocketAddr)> {
        let matches_address = |address: SocketAddr| {
            address.port() == to.1.port() && (address.ip() == to.1.ip() || address.ip().is_unspecified())
        };
        let listeners =
            self.listeners.iter().filter(|(_, listener)| listener.machine == to.0 && matches_address(listener.address));
        let listeners: Vec<u32> = listeners.map(|(id, _)| *id).collect();
        if listeners.is_empty() {
            return Err(errno(libc::ECONNREFUSED));
        }
        // As with SO_REUSEPORT, listeners at one address share its connections.
        let listener = listeners[self.next as usize % listeners.len()];
        let (client, remote) = (ConnId(self.next + 1), ConnId(self.next + 2));
        self.next += 2;
        let local = SocketAddr::new(from.1, 40_000 + (client.0 % 20_000) as u16);
        self.conns.insert(client.0, Conn::new(from.0, Some(RemoteEnd::new(remote, to.0, to.1))));
        self.conns.insert(remote.0, Conn::new(to.0, Some(RemoteEnd::new(client, from.0, local))));
        if let Some(listener) = self.listeners.get_mut(&listener) {
            listener.backlog.push_back(remote);
        }
        Ok((client, local))
    }

    /// The other end of `conn`, if that is on a simulated node.
    pub(super) fn remote_end(&self, conn: ConnId) -> Option<ConnId> {
        self.conns.get(&conn.0)?.remote.as_ref().map(|remote| remote.conn)
    }

    /// The sending and the receiving machine, if the other end of `conn` is on a simulated node.
    pub(super) fn machines_of(&self, conn: ConnId) -> Option<(usize, usize)> {
        let conn = self.conns.get(&conn.0)?;
        conn.remote.as_ref().map(|remote| (conn.machine, remote.machine))
    }

    /// The receive window of the other end, in bytes.
    fn window(&self, remote: &RemoteEnd) -> usize {
        let held = self.conns.get(&remote.conn.0).map_or(0, |conn| conn.wire.len() + conn.inbox.len());
        OUTBOX_BYTES_MAX.saturating_sub(held + remote.in_flight_bytes())
    }

    /// Takes the next segment to send, if there is one and the window allows it.
    pub(super) fn next_segment(&mut self, id: ConnId) -> Option<Segment> {
        let conn = self.conns.get(&id.0)?;
        let remote = conn.remote.as_ref().filter(|remote| !remote.has_sent_close)?;
        let window = self.window(remote);
        let conn = self.conns.get_mut(&id.0)?;
        if conn.reset {
            conn.outbox.clear();
            return Some(Segment::Reset);
        }
        let count = conn.outbox.len().min(window);
        match count {
            0 => (conn.outbox.is_empty() && conn.node_closed).then_some(Segment::Fin),
            _ => Some(Segment::Bytes(take_front(&mut conn.outbox, count))),
        }
    }

    /// Sends `segment`, to arrive at `at` or after the earlier segments. Returns its arrival time.
    pub(super) fn transmit(&mut self, id: ConnId, segment: Segment, at: Mono) -> Option<Mono> {
        let remote = self.conns.get_mut(&id.0)?.remote.as_mut()?;
        remote.has_sent_close = !matches!(segment, Segment::Bytes(_));
        remote.last_at = remote.last_at.max(at);
        remote.in_flight.push_back(segment);
        Some(remote.last_at)
    }

    /// Delivers the oldest segment that connection `id` has sent. Returns the end whose state has changed.
    pub(super) fn arrive(&mut self, id: ConnId) -> Option<ConnId> {
        let sender = self.conns.get_mut(&id.0)?;
        let remote_id = sender.remote.as_ref()?.conn;
        let segment = sender.remote.as_mut()?.in_flight.pop_front()?;
        let is_delivered = match (self.conns.get_mut(&remote_id.0), segment) {
            (Some(remote), Segment::Reset) => {
                remote.reset = true;
                true
            }
            (Some(remote), Segment::Fin) => {
                remote.peer_closed = true;
                true
            }
            (Some(remote), Segment::Bytes(bytes)) if !remote.node_closed => {
                remote.wire.extend(bytes);
                true
            }
            // Data for a closed socket causes a reset.
            (_, Segment::Bytes(_)) => false,
            (None, Segment::Fin | Segment::Reset) => true,
        };
        if !is_delivered && let Some(sender) = self.conns.get_mut(&id.0) {
            sender.reset = true;
        }
        self.remove_if_closed(id);
        Some(if is_delivered { remote_id } else { id })
    }

    /// Removes a closed connection once its FIN or RST has arrived.
    pub(super) fn remove_if_closed(&mut self, id: ConnId) {
        let is_over = |conn: &Conn| {
            let has_delivered_close = |remote: &RemoteEnd| remote.has_sent_close && remote.in_flight.is_empty();
            conn.released && conn.remote.as_ref().is_some_and(has_delivered_close)
        };
        if self.conns.get(&id.0).is_some_and(is_over) {
            self.conns.remove(&id.0);
        }
    }
}
