//! The server's state machine: one znode tree, its connections, and their shared limits.

use crate::cluster::Cluster;
use crate::connection::{Connection, State, Step};
use crate::layout::{self, Chroot};
use crate::limits::{CONNECTIONS_MAX, CONNECTIONS_PER_ADDRESS_MAX, HELD_BYTES_MAX, NOTICES_MAX};
use crate::notice::{Notice, Reason};
use crate::tree::{Event, Tree};
use crate::words;
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

/// Identifies a connection. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(u64);

/// The socket I/O that a connection needs next.
#[derive(Clone, Copy, Debug)]
pub struct Wants<'a> {
    /// Whether to read. Memory is bounded by not reading.
    pub read: bool,
    /// The next bytes to send.
    pub send: &'a [u8],
}

/// A read-only ZooKeeper server for one Kafka cluster.
///
/// After any `handle_*`, ask [`wants`](Self::wants) for every connection, drain [`poll_notice`](Self::poll_notice), and call
/// [`handle_time`](Self::handle_time) by [`deadline_ms`](Self::deadline_ms). `now_ms` counts from the server's start. No
/// client gets a session before the first [`handle_cluster`](Self::handle_cluster).
#[derive(Debug, Default)]
pub struct Server {
    pub(crate) chroot: Chroot,
    pub(crate) conf: Option<String>,
    pub(crate) cluster: Cluster,
    pub(crate) tree: Tree,
    pub(crate) connections: BTreeMap<ConnectionId, Connection>,
    seed: u64,
    accepted: u64,
    /// Frame counts of closed connections.
    pub(crate) past_frames_received: u64,
    pub(crate) past_frames_sent: u64,
    notices: VecDeque<Notice>,
}

impl Server {
    /// A server whose session ids follow from `seed`.
    pub fn new(chroot: Chroot, seed: u64) -> Self {
        Self { chroot, seed, ..Self::default() }
    }

    /// With a response to `conf`, the server stands in for a member of an ensemble. It then also reports a lost quorum.
    #[must_use]
    pub fn with_conf(self, conf: Option<String>) -> Self {
        Self { conf, ..self }
    }

    /// The cluster that is shown.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the I/O that the connection needs, or `None` once its socket must be closed.
    pub fn wants(&self, id: ConnectionId) -> Option<Wants<'_>> {
        let connection = self.connections.get(&id)?;
        Some(Wants { read: connection.is_reading(), send: connection.output.as_slices().0 })
    }

    /// The earliest timeout of any connection.
    pub fn deadline_ms(&self) -> Option<u64> {
        self.connections.values().map(|connection| connection.deadline_ms).min()
    }

    /// Replaces the served cluster, and fires the watches of the znodes that changed.
    pub fn handle_cluster(&mut self, cluster: Cluster, unix_ms: i64) {
        let events = layout::update(&mut self.tree, &self.chroot, &self.cluster, &cluster, unix_ms);
        self.cluster = cluster;
        self.notify(&events);
    }

    /// Moves the cluster's znodes under this path.
    pub fn handle_chroot(&mut self, chroot: Chroot, unix_ms: i64) {
        let is_moved = chroot != self.chroot && self.tree.count() > 0;
        self.chroot = chroot;
        if is_moved {
            let events = layout::rebuild(&mut self.tree, &self.chroot, &self.cluster, unix_ms);
            self.notify(&events);
        }
    }

    fn notify(&mut self, events: &[(String, Event)]) {
        if events.is_empty() {
            return;
        }
        for id in self.connections.keys().copied().collect::<Vec<_>>() {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            connection.handle_events(events);
            self.shed();
        }
    }

    /// Handles a new connection. Returns `None` if it is rejected.
    pub fn handle_accept(&mut self, peer: SocketAddr, now_ms: u64) -> Option<ConnectionId> {
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        let of_address = self.connections.values().filter(|other| other.peer.ip() == peer.ip()).count();
        if self.connections.len() >= CONNECTIONS_MAX || of_address >= CONNECTIONS_PER_ADDRESS_MAX {
            self.queue_notice(peer, Reason::Connections);
            return None;
        }
        self.accepted += 1;
        let (id, session) = (ConnectionId(self.accepted), ((self.seed >> 2) + self.accepted).cast_signed());
        self.connections.insert(id, Connection::new(peer, session, now_ms));
        Some(id)
    }

    /// Handles bytes received from the client.
    pub fn handle_received(&mut self, id: ConnectionId, bytes: &[u8], now_ms: u64) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.input.extend(bytes);
        self.advance(id, now_ms);
    }

    /// The first `count` bytes of [`Wants::send`] were written to the socket.
    pub fn handle_sent(&mut self, id: ConnectionId, count: usize, now_ms: u64) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.output.drain(..count);
        self.advance(id, now_ms);
    }

    /// The client has closed its sending side. Pending responses are still sent.
    pub fn handle_end(&mut self, id: ConnectionId, now_ms: u64) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.end();
        self.advance(id, now_ms);
    }

    /// The socket has failed.
    pub fn handle_broken(&mut self, id: ConnectionId) {
        self.remove(id);
    }

    /// Closes the connections that have timed out.
    pub fn handle_time(&mut self, now_ms: u64) {
        while let Some((id, _)) = self.connections.iter().find(|(_, connection)| connection.deadline_ms <= now_ms) {
            self.disconnect(*id, Reason::Timeout);
        }
    }

    /// Returns the next message to log.
    pub fn poll_notice(&mut self) -> Option<Notice> {
        self.notices.pop_front()
    }

    /// Handles requests until the connection has to wait.
    fn advance(&mut self, id: ConnectionId, now_ms: u64) {
        while let Some(connection) = self.connections.get_mut(&id) {
            let peer = connection.peer;
            match connection.step(&self.tree, now_ms) {
                Ok(Step::Responded) => {}
                Ok(Step::Refused(reason)) => self.queue_notice(peer, reason),
                Ok(Step::Word(word)) => {
                    connection.end();
                    let text = words::respond(self, &word, now_ms);
                    self.connections.entry(id).and_modify(|connection| connection.output.extend(text.as_bytes()));
                }
                Ok(Step::Waiting) if connection.state == State::Ending && connection.output.is_empty() => {
                    self.remove(id);
                }
                Ok(Step::Waiting) => {
                    let buffers = [&mut connection.input, &mut connection.output];
                    buffers.into_iter().filter(|buffer| buffer.is_empty()).for_each(VecDeque::shrink_to_fit);
                    break;
                }
                Err(reason) => self.disconnect(id, reason),
            }
        }
        self.shed();
    }

    /// Closes the connections that use the most memory, until the total is within the limit.
    fn shed(&mut self) {
        while self.connections.values().map(Connection::held_bytes).sum::<usize>() > HELD_BYTES_MAX
            && let Some((held, id)) = self.connections.iter().map(|(id, one)| (one.held_bytes(), *id)).max()
        {
            self.disconnect(id, Reason::Memory(held));
        }
    }

    fn disconnect(&mut self, id: ConnectionId, reason: Reason) {
        if let Some(connection) = self.remove(id) {
            self.queue_notice(connection.peer, reason);
        }
    }

    fn remove(&mut self, id: ConnectionId) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        self.past_frames_received += connection.frames_received;
        self.past_frames_sent += connection.frames_sent;
        Some(connection)
    }

    fn queue_notice(&mut self, peer: SocketAddr, reason: Reason) {
        if self.notices.len() < NOTICES_MAX {
            self.notices.push_back(Notice { peer, reason });
        }
    }
}
