//! Connections between nodes of one world: what one end sends travels to the other in order, however long that takes.
//!
//! ```text
//!  Send → outbox ─ World::send_on ─▶ under way ─ World::arrive ─▶ wire of the other end → inbox → Recv
//! ```

use super::super::ConnId;
use super::errno;
use super::net::{Conn, Net, OUTBOX_BYTES_MAX, take_front};
use crate::time::Mono;
use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};

/// The other end of a connection, and what is on its way there.
pub(super) struct Far {
    conn: ConnId,
    machine: usize,
    pub(super) address: SocketAddr,
    under_way: VecDeque<Parcel>,
    /// When the last of them arrives at the earliest.
    last_at: Mono,
    /// The end, or that the connection broke, was sent.
    said_goodbye: bool,
}

/// What one end sends to the other at once.
pub(super) enum Parcel {
    Bytes(Vec<u8>),
    /// Nothing comes behind it.
    End,
    /// The connection broke.
    Reset,
}

impl Far {
    fn new(conn: ConnId, machine: usize, address: SocketAddr) -> Far {
        let (under_way, last_at) = (VecDeque::new(), Mono(0));
        Far { conn, machine, address, under_way, last_at, said_goodbye: false }
    }

    fn under_way_bytes(&self) -> usize {
        let bytes = |parcel: &Parcel| if let Parcel::Bytes(bytes) = parcel { bytes.len() } else { 0 };
        self.under_way.iter().map(bytes).sum()
    }
}

impl Net {
    /// A new connection between somebody at `from` and whoever listens at `to`, each a machine with an address there: our end, and
    /// its address.
    pub(super) fn connect_to(
        &mut self,
        to: (usize, SocketAddr),
        from: (usize, IpAddr),
    ) -> io::Result<(ConnId, SocketAddr)> {
        let hears = |address: SocketAddr| {
            address.port() == to.1.port() && (address.ip() == to.1.ip() || address.ip().is_unspecified())
        };
        let listeners =
            self.listeners.iter().filter(|(_, listener)| listener.machine == to.0 && hears(listener.address));
        let listeners: Vec<u32> = listeners.map(|(id, _)| *id).collect();
        if listeners.is_empty() {
            return Err(errno(libc::ECONNREFUSED));
        }
        // Listeners at one address share its connections.
        let listener = listeners[self.next as usize % listeners.len()];
        let (near, far) = (ConnId(self.next + 1), ConnId(self.next + 2));
        self.next += 2;
        let local = SocketAddr::new(from.1, 40_000 + (near.0 % 20_000) as u16);
        self.conns.insert(near.0, Conn::new(from.0, Some(Far::new(far, to.0, to.1))));
        self.conns.insert(far.0, Conn::new(to.0, Some(Far::new(near, from.0, local))));
        if let Some(listener) = self.listeners.get_mut(&listener) {
            listener.backlog.push_back(far);
        }
        Ok((near, local))
    }

    /// The other end of `conn`, if a node has it.
    pub(super) fn far_end(&self, conn: ConnId) -> Option<ConnId> {
        self.conns.get(&conn.0)?.far.as_ref().map(|far| far.conn)
    }

    /// From which machine to which `conn` sends, if a node has the other end.
    pub(super) fn way_of(&self, conn: ConnId) -> Option<(usize, usize)> {
        let conn = self.conns.get(&conn.0)?;
        conn.far.as_ref().map(|far| (conn.machine, far.machine))
    }

    /// Bytes that the other end of `conn` has room for.
    fn window(&self, far: &Far) -> usize {
        let held = self.conns.get(&far.conn.0).map_or(0, |conn| conn.wire.len() + conn.inbox.len());
        OUTBOX_BYTES_MAX.saturating_sub(held + far.under_way_bytes())
    }

    /// Takes out what `conn` sends next to its other end, if there is anything and that has room.
    pub(super) fn next_parcel(&mut self, id: ConnId) -> Option<Parcel> {
        let conn = self.conns.get(&id.0)?;
        let far = conn.far.as_ref().filter(|far| !far.said_goodbye)?;
        let window = self.window(far);
        let conn = self.conns.get_mut(&id.0)?;
        if conn.reset {
            conn.outbox.clear();
            return Some(Parcel::Reset);
        }
        let count = conn.outbox.len().min(window);
        match count {
            0 => (conn.outbox.is_empty() && conn.node_closed).then_some(Parcel::End),
            _ => Some(Parcel::Bytes(take_front(&mut conn.outbox, count))),
        }
    }

    /// Puts `parcel` on its way. It arrives at `at`, or behind what was sent before: when that is, comes back.
    pub(super) fn send_on(&mut self, id: ConnId, parcel: Parcel, at: Mono) -> Option<Mono> {
        let far = self.conns.get_mut(&id.0)?.far.as_mut()?;
        far.said_goodbye = !matches!(parcel, Parcel::Bytes(_));
        far.last_at = far.last_at.max(at);
        far.under_way.push_back(parcel);
        Some(far.last_at)
    }

    /// The next thing that `conn` has sent is there. Says which end looks different by that.
    pub(super) fn arrive(&mut self, id: ConnId) -> Option<ConnId> {
        let near = self.conns.get_mut(&id.0)?;
        let far_id = near.far.as_ref()?.conn;
        let parcel = near.far.as_mut()?.under_way.pop_front()?;
        let is_heard = match (self.conns.get_mut(&far_id.0), parcel) {
            (Some(far), Parcel::Reset) => {
                far.reset = true;
                true
            }
            (Some(far), Parcel::End) => {
                far.peer_closed = true;
                true
            }
            (Some(far), Parcel::Bytes(bytes)) if !far.node_closed => {
                far.wire.extend(bytes);
                true
            }
            // Nobody is there any more, and the machine says so.
            (_, Parcel::Bytes(_)) => false,
            (None, Parcel::End | Parcel::Reset) => true,
        };
        if !is_heard && let Some(near) = self.conns.get_mut(&id.0) {
            near.reset = true;
        }
        self.forget_if_over(id);
        Some(if is_heard { far_id } else { id })
    }

    /// A connection that the node has given back stays until the other end knows.
    pub(super) fn forget_if_over(&mut self, id: ConnId) {
        let is_over = |conn: &Conn| {
            let told = |far: &Far| far.said_goodbye && far.under_way.is_empty();
            conn.released && conn.far.as_ref().is_some_and(told)
        };
        if self.conns.get(&id.0).is_some_and(is_over) {
            self.conns.remove(&id.0);
        }
    }
}
