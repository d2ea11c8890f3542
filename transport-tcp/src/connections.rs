//! The TCP connections of one shard: accepting, and sending responses.
//!
//! Receiving is in `read`, timeouts and closing in `close`, migration between shards in `migrate`, and TLS in `tls`.

mod close;
mod migrate;
mod read;
mod tls;

use crate::NAMESPACE;
use crate::conn::{Conn, Phase};
use crate::detached::Detached;
use crate::limits::{ACCEPT_RETRY_MS, SEND_BUFFERS_MAX, SEND_BYTES_SOFT, SLOT_BITS};
use engine::io::{ConnId as Socket, ListenerId, Op, OpCompletion, Token};
use engine::mem::{Buf, Slice};
use engine::time::Mono;
use security::tls::config::Acceptor;
use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use transport::channel::Channel;
use transport::inbound::ReceivedFrame;
use transport::limits::ZERO_COPY_FRAMES_MAX;
use transport::replies::RequestOutcome;
use transport::server::ServerTransport;
use transport::{
    Admission, Budget, CloseReason, ConnId, Control, Event, Limits, Migration, MigrationState, Namespace,
    TransportCounters,
};

/// The kind of an op: the upper part of its token's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u64)]
enum OpKind {
    Accept = 0,
    Recv = 1,
    Send = 2,
    Shutdown = 3,
    Close = 4,
    /// Closes the socket of a rejected connection.
    Refuse = 5,
    Cancel = 6,
}

const OP_KINDS: [OpKind; 7] =
    [OpKind::Accept, OpKind::Recv, OpKind::Send, OpKind::Shutdown, OpKind::Close, OpKind::Refuse, OpKind::Cancel];

fn token(kind: OpKind, index: usize) -> Token {
    NAMESPACE.token((kind as u64) << 32 | index as u64)
}

fn kind_and_index(token: Token) -> (OpKind, usize) {
    let payload = token.payload();
    (OP_KINDS[(payload >> 32) as usize], (payload & 0xFFFF_FFFF) as usize)
}

/// A listening socket and its one pending accept.
#[derive(Debug)]
struct Listener {
    id: ListenerId,
    tls: Option<Acceptor>,
    accept_pending: bool,
    /// When to retry a failed accept.
    retry_at: Option<Mono>,
}

/// The connections of one shard. [`ServerTransport`] documents the order in which to call its methods.
#[derive(Debug, Default)]
pub struct TcpTransport {
    limits: Limits,
    admission: Arc<Admission>,
    listeners: Vec<Listener>,
    /// By slot. A slot stays occupied until the connection's last op has completed.
    conns: Vec<Option<Conn>>,
    /// Unoccupied slots.
    free_slots: Vec<usize>,
    /// The number of connections so far, which makes ids unique.
    opened_count: u64,
    budget: Budget,
    /// A graceful shutdown has started.
    is_stopping: bool,
    /// Slots of connections that may have a send, receive or close to start in [`ServerTransport::poll_op`].
    dirty: Vec<usize>,
    /// Slots of connections that are not read until the memory budget has room again.
    paused: VecDeque<usize>,
    /// Idle timeouts. Entries of closed connections are removed lazily.
    idle_timers: BinaryHeap<Reverse<(Mono, ConnId)>>,
    /// Handshake and partial-frame timeouts, at most one per connection.
    frame_timers: BinaryHeap<Reverse<(Mono, ConnId)>>,
    /// The time of the last `handle` or `tick`.
    now: Mono,
    events: VecDeque<Event>,
    ops: VecDeque<(Token, Op)>,
    /// Scratch space for decoding.
    frames: Vec<ReceivedFrame>,
    /// Connections that have begun to receive a large frame, for which the caller may supply a zero-copy buffer.
    large_frames: VecDeque<ConnId>,
    /// The number of zero-copy frames that are not dispatched yet.
    zero_copy_count: usize,
    /// The number of pending receives for the head of a large frame.
    head_receives: usize,
    counters: TransportCounters,
    /// This shard's number, if connections can migrate.
    own_shard: Option<usize>,
    /// Connections that are ready to migrate to another shard.
    outgoing_migrations: VecDeque<Migration>,
    /// Connections with handshake bytes to process, oldest first.
    handshakes: VecDeque<ConnId>,
    /// The number of receives on established connections. Handshakes are throttled only while it grows.
    receives_after_handshake: u64,
    /// The time of the last handshake step, and `receives_after_handshake` at that time.
    last_handshake: (Mono, u64),
    /// The ciphertext buffer of a completed TLS send, for reuse.
    spare_ciphertext: Vec<u8>,
}

impl TcpTransport {
    /// A transport without listeners.
    pub fn new(limits: Limits, admission: Arc<Admission>) -> TcpTransport {
        TcpTransport { budget: Budget::new(limits.budget_bytes), limits, admission, ..TcpTransport::default() }
    }

    /// Starts accepting plaintext connections on `listener`.
    pub fn listen(&mut self, listener: ListenerId) {
        self.listen_with(listener, None);
    }

    /// Starts accepting connections on `listener`, over TLS if `tls` is set.
    pub fn listen_with(&mut self, listener: ListenerId, tls: Option<Acceptor>) {
        self.listeners.push(Listener { id: listener, tls, accept_pending: false, retry_at: None });
        self.accept(self.listeners.len() - 1);
    }

    /// The number of scheduled timeouts, including those of closed connections.
    pub fn timer_count(&self) -> usize {
        self.idle_timers.len() + self.frame_timers.len()
    }

    /// The memory of all connections, in bytes: partial frames, pending requests and unsent responses.
    pub fn used_bytes(&self) -> usize {
        self.budget.used_bytes()
    }
}

impl ServerTransport for TcpTransport {
    fn namespace(&self) -> Namespace {
        NAMESPACE
    }

    fn handle(&mut self, done: OpCompletion, now: Mono) {
        self.now = now;
        let (kind, index) = kind_and_index(done.token);
        match (kind, done.op) {
            (OpKind::Accept, Op::Accept { peer, local, .. }) => {
                self.on_accept_done(index, done.result, peer, local, now)
            }
            (OpKind::Recv, Op::Recv { into, .. }) => self.on_recv_done(index, done.result, into, now),
            (OpKind::Send, Op::Send { bufs, .. }) => self.on_send_done(index, done.result, bufs, now),
            (OpKind::Shutdown, _) => self.on_shutdown_done(index),
            (OpKind::Close, _) => self.on_close_done(index),
            (OpKind::Refuse | OpKind::Cancel, _) => {}
            (kind, op) => unreachable!("a {kind:?} token came back with {op:?}"),
        }
    }

    fn next_deadline(&self) -> Option<Mono> {
        let first = |heap: &BinaryHeap<Reverse<(Mono, ConnId)>>| heap.peek().map(|Reverse((at, _))| *at);
        let events = (!self.events.is_empty()).then_some(self.now);
        let checks = [
            first(&self.idle_timers),
            first(&self.frame_timers),
            self.budget.stalled_check_at,
            self.next_handshake_at(),
            events,
        ];
        self.listeners.iter().map(|listener| listener.retry_at).chain(checks).flatten().min()
    }

    fn tick(&mut self, now: Mono) {
        self.now = now;
        for index in 0..self.listeners.len() {
            if self.listeners[index].retry_at.is_some_and(|at| at <= now) {
                self.listeners[index].retry_at = None;
                self.accept(index);
            }
        }

        while let Some(Reverse((at, id))) = self.idle_timers.peek().copied()
            && at <= now
        {
            self.idle_timers.pop();
            self.check_idle(id, now);
        }

        while let Some(Reverse((at, id))) = self.frame_timers.peek().copied()
            && at <= now
        {
            self.frame_timers.pop();
            self.check_frame_timeout(id, now);
        }

        if self.budget.take_stalled_check(now) {
            self.evict_stalled(now);
        }
        self.run_next_handshake(now);
    }

    #[inline]
    fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn poll_events(&mut self, batch: &mut VecDeque<Event>) -> bool {
        std::mem::swap(&mut self.events, batch);
        !batch.is_empty()
    }

    fn complete_request(&mut self, id: ConnId, seq: u64, outcome: RequestOutcome) {
        self.complete(id, 1, |channel, counters| {
            counters.record_responses(u64::from(matches!(outcome, RequestOutcome::Send(_))));
            channel.complete_request(seq, outcome)
        });
    }

    fn reply_copied(&mut self, id: ConnId, seqs: Range<u64>, frames: &[u8]) {
        let count = seqs.end - seqs.start;
        self.complete(id, count as usize, |channel, counters| {
            counters.record_responses(count);
            channel.reply_copied(seqs, frames)
        });
    }

    fn control(&mut self, id: ConnId, control: Control) {
        let Some(slot) = self.slot_of(id) else { return };
        let Some(conn) = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open) else { return };
        match conn.channel.control(control, &self.limits) {
            Ok(()) => self.dispatch_requests(slot),
            Err(reason) => self.report_closed(slot, reason, Phase::Flushing),
        }
        self.mark_dirty(slot);
    }

    fn poll_large_frame(&mut self) -> Option<ConnId> {
        self.large_frames.pop_front()
    }

    fn peek_large_frame(&mut self, conn: ConnId) -> Option<(&[u8], usize)> {
        let slot = self.slot_of(conn).filter(|_| self.zero_copy_count < ZERO_COPY_FRAMES_MAX)?;
        let conn = self.conn(slot);
        let (received, len) =
            conn.channel.inbound.peek_large_frame().filter(|_| conn.phase == Phase::Open && !conn.recv_pending)?;
        self.budget.has_room(len).then_some((received, len))
    }

    fn receive_into(&mut self, conn: ConnId, at: usize, buffer: Buf) {
        assert!(
            self.peek_large_frame(conn).is_some_and(|(received, _)| at <= received.len()),
            "the buffer starts within the received bytes"
        );
        let Some(slot) = self.slot_of(conn) else { return };
        let Some(conn) = self.conns[slot].as_mut() else { return };

        let before = conn.channel.inbound.held_bytes();
        let copied_before = conn.channel.inbound.copied_bytes();
        conn.channel.inbound.receive_into(at, buffer);
        self.counters.record_copied(conn.channel.inbound.copied_bytes() - copied_before);
        self.budget.account(before, conn.channel.inbound.held_bytes());
        self.zero_copy_count += 1;
    }

    fn poll_op(&mut self) -> Option<(Token, Op)> {
        if self.ops.is_empty() {
            // This iteration of the event loop is over. Large frames that got no zero-copy buffer are received into
            // ordinary ones.
            self.large_frames.clear();
            self.resume_paused();
            while let Some(slot) = self.dirty.pop() {
                self.advance(slot);
            }
            self.budget.schedule_stalled_check(self.now);
        }
        self.ops.pop_front()
    }

    fn set_read_pressure(&mut self, on: bool) {
        self.budget.set_read_pressure(on);
    }

    fn reserve_memory(&mut self, id: ConnId, bytes: usize) {
        let Some(slot) = self.slot_of(id) else { return };
        let Some(conn) = self.conns[slot].as_mut() else { return };
        conn.reserved_bytes = bytes;
        self.mark_dirty(slot);
    }

    fn set_memory_demand(&mut self, bytes: usize) {
        self.budget.set_memory_demand(bytes);
    }

    fn stop(&mut self) {
        self.is_stopping = true;
        for (index, listener) in self.listeners.iter().enumerate() {
            if listener.accept_pending {
                self.ops.push_back((token(OpKind::Cancel, index), Op::Cancel(token(OpKind::Accept, index))));
            }
        }

        (0..self.conns.len()).for_each(|slot| self.mark_dirty(slot));
    }

    fn close_all(&mut self) {
        (0..self.conns.len()).for_each(|slot| self.abort(slot, CloseReason::Stopping));
    }

    fn connection_count(&self) -> usize {
        self.conns.len() - self.free_slots.len()
    }

    fn counters(&self) -> TransportCounters {
        self.counters
    }

    fn used_bytes(&self) -> usize {
        TcpTransport::used_bytes(self)
    }

    fn enable_migration(&mut self, own_shard: usize) {
        TcpTransport::enable_migration(self, own_shard);
    }

    fn move_to(&mut self, conn: ConnId, to: usize) {
        TcpTransport::move_to(self, conn, to);
    }

    fn poll_migration(&mut self) -> Option<Migration> {
        TcpTransport::poll_migration(self)
    }

    fn adopt(&mut self, socket: Socket, migration: MigrationState, now: Mono) -> Option<ConnId> {
        TcpTransport::adopt(self, socket, migration, now)
    }

    fn abort_migration(&mut self, migration: &MigrationState) {
        TcpTransport::abort_migration(self, migration);
    }
}

impl TcpTransport {
    /// Calls `respond` to complete `count` requests, unless the connection has closed. `respond` may return a reason to
    /// close it.
    fn complete(
        &mut self,
        id: ConnId,
        count: usize,
        respond: impl FnOnce(&mut Channel, &mut TransportCounters) -> Option<String>,
    ) {
        let Some(slot) = self.slot_of(id) else { return };
        let Some(conn) = self.conns[slot].as_mut().filter(|conn| conn.phase == Phase::Open) else { return };

        let before = conn.channel.cost_bytes();
        let close = respond(&mut conn.channel, &mut self.counters);
        self.budget.on_completed(count);
        self.budget.account(before, conn.channel.cost_bytes());

        if let Some(reason) = close {
            self.report_closed(slot, CloseReason::Requested(reason), Phase::Flushing);
        }
        self.mark_dirty(slot);
    }

    fn accept(&mut self, index: usize) {
        if self.is_stopping {
            return;
        }
        let listener = &mut self.listeners[index];
        listener.accept_pending = true;
        let op = Op::Accept { listener: listener.id, peer: None, local: None };
        self.ops.push_back((token(OpKind::Accept, index), op));
    }

    fn on_accept_done(
        &mut self,
        index: usize,
        result: io::Result<u32>,
        peer: Option<SocketAddr>,
        local: Option<SocketAddr>,
        now: Mono,
    ) {
        self.listeners[index].accept_pending = false;
        match result {
            Ok(socket) => {
                self.open(index, Socket(socket), peer, local, now);
                self.accept(index);
            }
            Err(_) if self.is_stopping => {}
            Err(error) if is_peer_disconnect(&error) => self.accept(index),
            Err(error) => {
                // The process is probably out of descriptors, so an immediate retry would spin.
                self.listeners[index].retry_at = Some(now.plus_millis(ACCEPT_RETRY_MS));
                self.events.push_back(Event::AcceptFailed(error));
            }
        }
    }

    /// Admits an accepted socket, and either registers it here or sends it to a less loaded shard.
    fn open(
        &mut self,
        listener: usize,
        socket: Socket,
        peer: Option<SocketAddr>,
        local: Option<SocketAddr>,
        now: Mono,
    ) {
        let (Some(peer), Some(local), false) = (peer, local, self.is_stopping) else {
            return self.refuse(socket);
        };
        // Count the connection against `max.connections` and the per-IP limits.
        if let Err(reason) = self.admission.admit(peer.ip(), Some(local)) {
            self.events.push_back(Event::Refused { peer, reason });
            return self.refuse(socket);
        }

        let detached = Detached::accepted(peer, local, self.listeners[listener].tls.as_ref(), &self.limits, now);
        if let Some(own_shard) = self.own_shard
            && let to = self.admission.assign_shard(own_shard)
            && to != own_shard
        {
            self.counters.record_migration();
            return self.outgoing_migrations.push_back(Migration {
                to,
                conn: None,
                socket,
                moving: detached.into_migration_state(),
            });
        }

        // A TLS connection is reported once its handshake is complete.
        let is_handshaking = detached.is_handshaking();
        let conn = self.register(socket, detached, now);
        if !is_handshaking {
            self.events.push_back(Event::Opened { conn, peer, local, subject: None });
        }
    }

    /// Gives a new or migrated connection a slot, an id and its timeouts.
    fn register(&mut self, socket: Socket, detached: Detached, now: Mono) -> ConnId {
        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.conns.push(None);
            self.conns.len() - 1
        });
        assert!(slot < 1 << SLOT_BITS, "descriptors run out long before slots");
        let id = NAMESPACE.conn_id(self.opened_count << SLOT_BITS | slot as u64);
        self.opened_count += 1;

        let mut conn = Conn::new(id, socket, detached);
        self.budget.account(0, conn.channel.cost_bytes());
        let frame_timeout = conn.channel.frame_timeout();
        let due = conn.handshake_deadline().or(frame_timeout.begun_at().map(|_| frame_timeout.deadline()));
        conn.has_frame_timer = due.is_some();
        self.frame_timers.extend(due.map(|at| Reverse((at, id))));
        self.conns[slot] = Some(conn);

        if let Some(ms) = self.limits.idle_ms {
            self.idle_timers.push(Reverse((now.plus_millis(ms), id)));
        }
        self.mark_dirty(slot);
        id
    }

    fn refuse(&mut self, socket: Socket) {
        self.ops.push_back((token(OpKind::Refuse, 0), Op::CloseConn { conn: socket }));
    }

    fn on_send_done(&mut self, slot: usize, result: io::Result<u32>, bufs: Vec<Slice>, now: Mono) {
        let Some(conn) = self.conns[slot].as_mut() else { unreachable!("a connection outlives its ops") };
        conn.send_pending = false;
        if conn.tls.is_some() {
            tls::recycle(bufs, &mut self.spare_ciphertext);
        }

        let bytes = std::mem::take(&mut conn.sending_bytes);
        if matches!(conn.phase, Phase::Open | Phase::Flushing) {
            conn.channel.sent(bytes);
            conn.last_active_at = now;
            self.budget.account(bytes, 0);
        }

        self.dispatch_requests(slot);
        self.mark_dirty(slot);
        if let Err(error) = result {
            self.abort(slot, if is_peer_disconnect(&error) { CloseReason::PeerClosed } else { CloseReason::Io(error) });
        }
    }

    /// Queues the ops that the connection is ready for.
    fn advance(&mut self, slot: usize) {
        let Some(conn) = self.conns[slot].as_mut() else { return };
        conn.is_dirty = false;

        // Send first: whether the connection can close or migrate depends on what remains unsent.
        if !conn.send_pending {
            let bufs = match conn.phase {
                Phase::Open | Phase::Flushing if conn.tls.is_some() => {
                    match tls::encrypt_next_send(conn, &mut self.spare_ciphertext) {
                        Ok(bufs) => bufs,
                        Err(reason) => return self.abort(slot, reason),
                    }
                }
                Phase::Open | Phase::Flushing => {
                    let bufs = conn.channel.next_send(SEND_BUFFERS_MAX, SEND_BYTES_SOFT);
                    conn.sending_bytes = bufs.iter().map(|part| part.len()).sum();
                    bufs
                }
                Phase::Alert if !conn.alert.is_empty() => vec![Slice::from(std::mem::take(&mut conn.alert))],
                Phase::Alert | Phase::ShuttingDown | Phase::Closing => Vec::new(),
            };
            if !bufs.is_empty() {
                conn.send_pending = true;
                self.counters.sends += 1;
                self.counters.sent_bytes += conn.sending_bytes as u64;
                self.ops.push_back((token(OpKind::Send, slot), Op::Send { conn: conn.socket, bufs }));
            }
        }

        match conn.phase {
            Phase::Open if self.is_stopping && conn.is_drained() => self.abort(slot, CloseReason::Stopping),
            Phase::Open if !self.is_stopping => match conn.migrates_to {
                Some(to) => self.advance_migration(slot, to),
                None if !conn.recv_pending => self.start_receive(slot),
                None => {}
            },
            Phase::Flushing if conn.is_flushed() => self.shut_down(slot),
            Phase::Alert if !conn.send_pending => self.shut_down(slot),
            Phase::ShuttingDown if conn.has_no_pending_ops() => {
                conn.phase = Phase::Closing;
                self.ops.push_back((token(OpKind::Close, slot), Op::CloseConn { conn: conn.socket }));
            }
            Phase::Open | Phase::Flushing | Phase::Alert | Phase::ShuttingDown | Phase::Closing => {}
        }
    }

    /// Schedules [`Self::advance`] for the end of the turn.
    fn mark_dirty(&mut self, slot: usize) {
        if let Some(conn) = self.conns[slot].as_mut()
            && !std::mem::replace(&mut conn.is_dirty, true)
        {
            self.dirty.push(slot);
        }
    }

    fn slot_of(&self, id: ConnId) -> Option<usize> {
        let slot = slot_from_id(id);
        self.conns.get(slot)?.as_ref().filter(|conn| conn.id == id).map(|_| slot)
    }

    fn conn(&self, slot: usize) -> &Conn {
        #[expect(clippy::expect_used, reason = "a slot is taken until the last op of its connection has returned")]
        self.conns[slot].as_ref().expect("a connection outlives its ops")
    }
}

/// The slot that an id encodes.
fn slot_from_id(id: ConnId) -> usize {
    (id.0 & ((1 << SLOT_BITS) - 1)) as usize
}

fn is_peer_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, Interrupted};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | Interrupted)
}
