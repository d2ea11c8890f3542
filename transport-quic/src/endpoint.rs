//! The QUIC transport of one shard: an endpoint, its connections, and the lists of those that have work.

use crate::NAMESPACE;
use crate::channel_id::slot_from_id;
use crate::clock::Clock;
use crate::connection::Connection;
use crate::limits::{DATAGRAM_BYTES, SEND_DATAGRAMS};
use crate::refusals::Refusals;
use crate::server::Server;
use crate::shared::Shared;
use crate::sockets::{self, Sockets};
use crate::steering::Steering;
use engine::io::{Op, OpCompletion, Token, UdpId};
use engine::mem::Buf;
use engine::time::Mono;
use quinn_proto::Endpoint;
use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use transport::limits::ZERO_COPY_FRAMES_MAX;
use transport::replies::RequestOutcome;
use transport::server::ServerTransport;
use transport::{
    Admission, CloseReason, ConnId, Control, Event, ForwardedDatagrams, Limits, Namespace, TransportCounters,
};

/// The QUIC transport of one shard. Its user sees each stream as a connection.
///
/// [`ServerTransport`] documents the calling order. In addition, pass forwarded datagrams to
/// [`receive_forwarded`](Self::receive_forwarded) before polling events, and forward those from
/// [`poll_misrouted`](Self::poll_misrouted) at the end of the turn.
pub struct QuicTransport {
    pub(crate) shared: Shared,
    pub(crate) connections: Vec<Option<Box<Connection>>>,
    pub(crate) clock: Clock,
    pub(crate) steering: Steering,
    pub(crate) endpoint: Endpoint,
    pub(crate) server: Server,
    pub(crate) sockets: Sockets,
    refusals: Option<Refusals>,
    /// The number of admitted connections. Each gets an equal share of the memory for windows, however many channels it
    /// has.
    window_share_count: usize,
    /// Slots of connections with events to process.
    with_events: VecDeque<usize>,
    /// Slots of connections that may have something to send.
    dirty: VecDeque<usize>,
    /// Slots of connections with channels that wait for the budget.
    paused: Vec<usize>,
    /// Slots of connections that wait for a backed-up socket.
    pub(crate) blocked: Vec<usize>,
    timers: BTreeSet<(Mono, usize)>,
    /// Datagrams to forward, each with its destination shard.
    pub(crate) misrouted: VecDeque<(usize, ForwardedDatagrams)>,
    /// Scratch space for outgoing packets.
    pub(crate) packets: Vec<u8>,
}

impl QuicTransport {
    /// Creates the transport of shard `own_shard` of `server`, without sockets. `seed` makes all non-secret randomness
    /// deterministic.
    pub fn new(
        limits: Limits,
        admission: Arc<Admission>,
        server: &Server,
        own_shard: usize,
        seed: Option<[u8; 32]>,
    ) -> QuicTransport {
        let steering = Steering::new(own_shard, server.shards());
        QuicTransport {
            shared: Shared::new(limits, admission),
            connections: Vec::new(),
            clock: Clock::new(),
            steering,
            endpoint: server.endpoint(steering, seed),
            server: server.clone(),
            sockets: Sockets::new(NAMESPACE),
            refusals: None,
            window_share_count: 0,
            with_events: VecDeque::new(),
            dirty: VecDeque::new(),
            paused: Vec::new(),
            blocked: Vec::new(),
            timers: BTreeSet::new(),
            misrouted: VecDeque::new(),
            packets: Vec::new(),
        }
    }

    /// Starts accepting connections on `socket`, which is bound to `address`. Every shard must add its sockets in the
    /// order of the server's listeners.
    pub fn listen(&mut self, socket: UdpId, address: SocketAddr) {
        self.sockets.listen(socket, address);
    }

    /// Whether the completion of `token` belongs to [`QuicTransport::handle`].
    pub fn is_mine(token: Token) -> bool {
        sockets::is_quic_op(token)
    }

    /// Whether `conn` is a QUIC channel.
    pub fn has(conn: ConnId) -> bool {
        Namespace::of_channel(conn) == NAMESPACE
    }

    /// The memory of all channels, in bytes: pending requests and unacknowledged responses.
    pub fn used_bytes(&self) -> usize {
        self.shared.budget.used_bytes()
    }

    /// Ends a connection as soon as ICMP reports its peer's port as closed. `refusals` must already watch this
    /// transport's sockets.
    pub fn watch(&mut self, refusals: Refusals) {
        self.refusals = Some(refusals);
    }

    /// Closes the connections of `peer`, whose host has reported the port unreachable.
    pub fn refused(&mut self, peer: SocketAddr) {
        self.abort_where(&CloseReason::PeerClosed, |connection| connection.quic.remote_address() == peer);
    }

    /// Closes the sockets. Call it after the last connection has closed.
    pub fn close_sockets(&mut self) {
        self.sockets.close_all();
    }

    /// The number of sockets that are not closed yet.
    pub fn socket_count(&self) -> usize {
        self.sockets.open_count()
    }
}

impl ServerTransport for QuicTransport {
    fn namespace(&self) -> Namespace {
        NAMESPACE
    }

    fn handle(&mut self, done: OpCompletion, now: Mono) {
        let Some(refusals) = &self.refusals else { return self.handle_completion(done, now) };

        let mut peers = Vec::new();
        let done = refusals.filter_completion_with(
            done,
            |peer| peers.push(peer),
            |token, op| self.sockets.ops.push_back((token, op)),
        );
        peers.into_iter().for_each(|peer| self.refused(peer));
        if let Some(done) = done {
            self.handle_completion(done, now);
        }
    }

    fn next_deadline(&self) -> Option<Mono> {
        let is_due = !self.shared.events.is_empty() || !self.with_events.is_empty();
        let timer = self.timers.first().map(|(at, _)| *at);
        let now = is_due.then_some(self.shared.now);
        [now, timer, self.shared.budget.stalled_check_at, self.sockets.retry_at()].into_iter().flatten().min()
    }

    fn tick(&mut self, now: Mono) {
        self.shared.now = now;
        self.sockets.tick(now);

        let instant = self.clock.instant(now);
        while let Some((at, slot)) = self.timers.first().copied()
            && at <= now
        {
            self.timers.pop_first();
            let Some(connection) = self.connections[slot].as_mut() else { continue };
            connection.timer_at = None;
            connection.quic.handle_timeout(instant);
            if connection.check_at.is_some_and(|at| at <= now) {
                connection.check_timeouts(&mut self.shared, instant);
            }
            self.mark_has_events(slot);
        }

        if self.shared.budget.take_stalled_check(now) {
            self.evict_stalled(now);
        }
    }

    fn poll_event(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.shared.events.pop_front() {
                return Some(event);
            }
            let slot = self.with_events.pop_front()?;
            self.process_events(slot);
        }
    }

    fn poll_events(&mut self, batch: &mut VecDeque<Event>) -> bool {
        while self.shared.events.is_empty()
            && let Some(slot) = self.with_events.pop_front()
        {
            self.process_events(slot);
        }
        std::mem::swap(&mut self.shared.events, batch);
        !batch.is_empty()
    }

    fn complete_request(&mut self, conn: ConnId, seq: u64, outcome: RequestOutcome) {
        let slot = slot_from_id(conn);
        if let Some(Some(connection)) = self.connections.get_mut(slot) {
            connection.complete_request(conn, seq, outcome, &mut self.shared);
            self.mark_dirty(slot);
        }
    }

    fn control(&mut self, conn: ConnId, control: Control) {
        let slot = slot_from_id(conn);
        if let Some(Some(connection)) = self.connections.get_mut(slot) {
            connection.control(conn, control, &mut self.shared);
            self.mark_dirty(slot);
        }
    }

    fn poll_large_frame(&mut self) -> Option<ConnId> {
        self.shared.large_frames.pop_front()
    }

    fn peek_large_frame(&mut self, conn: ConnId) -> Option<(&[u8], usize)> {
        let (zero_copy_count, budget) = (self.shared.zero_copy_count, &self.shared.budget);
        let stream = self.connections.get_mut(slot_from_id(conn))?.as_mut()?.channel(conn)?;
        let (received, len) = stream
            .channel
            .inbound
            .peek_large_frame()
            .filter(|_| stream.is_open() && zero_copy_count < ZERO_COPY_FRAMES_MAX)?;
        budget.has_room(len).then_some((received, len))
    }

    fn receive_into(&mut self, conn: ConnId, at: usize, buffer: Buf) {
        assert!(
            self.peek_large_frame(conn).is_some_and(|(received, _)| at <= received.len()),
            "a zero-copy receive must start within the bytes that `peek_large_frame` returned"
        );
        let Some(connection) = self.connections[slot_from_id(conn)].as_mut() else { return };
        let Some(stream) = connection.channel(conn) else { return };
        let copied_before = stream.channel.inbound.copied_bytes();
        stream.channel.inbound.receive_into(at, buffer);
        self.shared.counters.record_copied(stream.channel.inbound.copied_bytes() - copied_before);
        self.shared.zero_copy_count += 1;
        stream.account(&mut self.shared);
    }

    fn poll_op(&mut self) -> Option<(Token, Op)> {
        if self.sockets.ops.is_empty() {
            self.shared.large_frames.clear();
            if self.shared.budget.can_resume() {
                for slot in std::mem::take(&mut self.paused) {
                    if let Some(connection) = self.connections[slot].as_mut() {
                        connection.is_paused = false;
                    }
                    self.mark_dirty(slot);
                }
            }

            while let Some(slot) = self.dirty.pop_front() {
                self.advance(slot);
            }
            self.shared.budget.schedule_stalled_check(self.shared.now);
        }
        self.sockets.ops.pop_front()
    }

    fn set_read_pressure(&mut self, on: bool) {
        self.shared.budget.set_read_pressure(on);
    }

    fn set_memory_demand(&mut self, bytes: usize) {
        self.shared.budget.set_memory_demand(bytes);
    }

    fn stop(&mut self) {
        self.shared.is_stopping = true;
        (0..self.connections.len()).for_each(|slot| self.mark_dirty(slot));
    }

    fn close_all(&mut self) {
        self.abort_where(&CloseReason::Stopping, |_| true);
    }

    fn connection_count(&self) -> usize {
        self.shared.admitted
    }

    fn counters(&self) -> TransportCounters {
        self.shared.counters
    }

    fn used_bytes(&self) -> usize {
        QuicTransport::used_bytes(self)
    }

    fn poll_misrouted(&mut self) -> Option<(usize, ForwardedDatagrams)> {
        QuicTransport::poll_misrouted(self)
    }

    fn receive_forwarded(&mut self, datagrams: ForwardedDatagrams, now: Mono) {
        marks::reached!("quic: another shard forwarded datagrams");
        QuicTransport::receive_forwarded(self, datagrams, now);
    }
}

impl QuicTransport {
    pub(crate) fn instant(&self) -> Instant {
        self.clock.instant(self.shared.now)
    }

    fn abort_where(&mut self, reason: &CloseReason, is_affected: impl Fn(&Connection) -> bool) {
        let now = self.instant();
        for slot in 0..self.connections.len() {
            if let Some(connection) = self.connections[slot].as_deref_mut().filter(|it| is_affected(it)) {
                connection.abort_all(reason, &mut self.shared, now);
                self.mark_dirty(slot);
            }
        }
    }

    /// Processes a connection's events, and drops it once it has drained.
    fn process_events(&mut self, slot: usize) {
        let now = self.instant();
        let Some(connection) = self.connections[slot].as_mut() else { return };
        connection.has_events = false;
        connection.process_events(&mut self.endpoint, &mut self.shared, now);
        connection.account(&mut self.shared);

        if connection.is_admitted() && !std::mem::replace(&mut connection.has_window_share, true) {
            self.window_share_count += 1;
        }
        if connection.can_be_dropped(self.shared.now) {
            self.window_share_count -= usize::from(connection.has_window_share);
            connection.release_all(&mut self.endpoint, &mut self.shared);
            if let Some(at) = connection.timer_at {
                self.timers.remove(&(at, slot));
            }
            self.connections[slot] = None;
            return;
        }
        self.mark_dirty(slot);
    }

    /// Transmits what a connection has to send, and sets its timer.
    fn advance(&mut self, slot: usize) {
        let now = self.instant();
        let Some(connection) = self.connections[slot].as_mut() else { return };
        connection.is_dirty = false;
        let can_read_more = connection.advance(&mut self.shared, now);
        if !can_read_more && !connection.is_paused && connection.waits_for_budget(&self.shared) {
            connection.is_paused = true;
            self.paused.push(slot);
        }
        if connection.is_admitted() {
            connection.resize_windows(&self.shared, self.window_share_count);
        }

        loop {
            if !self.sockets.has_room(connection.socket) {
                self.blocked.push(slot);
                break;
            }
            self.packets.clear();
            let Some(transmit) = connection.quic.poll_transmit(now, SEND_DATAGRAMS, &mut self.packets) else {
                connection.on_all_transmitted(&mut self.shared);
                break;
            };
            self.sockets.send(connection.socket, &transmit, take_packets(&mut self.packets));
        }

        // A connection with events does this in `process_events`, which also notices when it has drained.
        if !connection.has_events {
            connection.exchange_endpoint_events(&mut self.endpoint);
        }

        let timeout = connection.quic.poll_timeout().map(|at| self.clock.mono(at));
        let timer_at = [timeout, connection.check_at].into_iter().flatten().min();
        let old_timer_at = std::mem::replace(&mut connection.timer_at, timer_at);
        if timer_at != old_timer_at {
            old_timer_at.map(|at| self.timers.remove(&(at, slot)));
            timer_at.map(|at| self.timers.insert((at, slot)));
        }
        if can_read_more {
            self.mark_has_events(slot);
        }
    }

    /// Schedules [`Self::process_events`] for the next poll of events.
    pub(crate) fn mark_has_events(&mut self, slot: usize) {
        if let Some(connection) = self.connections[slot].as_mut()
            && !std::mem::replace(&mut connection.has_events, true)
        {
            self.with_events.push_back(slot);
        }
    }

    /// Schedules [`Self::advance`] for the end of the turn.
    pub(crate) fn mark_dirty(&mut self, slot: usize) {
        if let Some(connection) = self.connections[slot].as_mut()
            && !std::mem::replace(&mut connection.is_dirty, true)
        {
            self.dirty.push_back(slot);
        }
    }
}

/// Takes the written packets. A small send is copied, so that the large buffer is reused.
fn take_packets(packets: &mut Vec<u8>) -> Vec<u8> {
    if packets.len() >= packets.capacity() / 4 {
        std::mem::replace(packets, Vec::with_capacity(SEND_DATAGRAMS * usize::from(DATAGRAM_BYTES)))
    } else {
        packets.as_slice().to_vec()
    }
}
