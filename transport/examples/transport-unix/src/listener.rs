//! The listening side: a state machine around [`Channel`], which does the framing, the response order and the
//! per-channel limits.
//!
//! To stay short, it visits every connection in each turn, has no idle timeout, and checks its budget only between
//! frames.

use engine::io::{ConnId as Socket, ListenerId, Op, OpCompletion, RecvInto, Token};
use engine::time::Mono;
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use transport::channel::Channel;
use transport::frame_timeout::FrameTimeout;
use transport::inbound::{Inbound, ReceivedFrame};
use transport::replies::RequestOutcome;
use transport::server::ServerTransport;
use transport::{Admission, CloseReason, ConnId, Control, Event, Limits, ListenContext, Namespace, TransportCounters};

const NAMESPACE: Namespace = Namespace::new(1);
/// ACLs and connection limits see every peer as the local host.
const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
const ACCEPT_RETRY_MS: u64 = 100;
const SEND_PIECES_MAX: usize = 64;
const SEND_BYTES_SOFT: usize = 1 << 20;

/// The kind of an op, which makes the tokens of concurrent ops differ.
enum OpKind {
    Accept,
    Receive,
    Send,
    Close,
}

/// `number` is a listener's index, or a connection's number.
fn token(number: u64, kind: OpKind) -> Token {
    NAMESPACE.token(number << 2 | kind as u64)
}

pub(crate) struct UnixTransport {
    limits: Limits,
    admission: Arc<Admission>,
    listeners: Vec<(ListenerId, SocketAddr)>,
    conns: BTreeMap<ConnId, Conn>,
    accepted_count: u64,
    events: VecDeque<Event>,
    ops: VecDeque<(Token, Op)>,
    counters: TransportCounters,
    is_under_pressure: bool,
    is_stopping: bool,
}

struct Conn {
    number: u64,
    socket: Socket,
    local: SocketAddr,
    channel: Channel,
    phase: Phase,
    is_receiving: bool,
    is_sending: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Open,
    /// Sends the responses that are ready, then shuts down.
    Flushing,
    /// Shuts down at once.
    Aborting,
    ShuttingDown,
    /// The socket is closed once its ops have returned.
    ShutDown,
}

impl UnixTransport {
    pub(crate) fn new(context: &ListenContext, listeners: Vec<(ListenerId, SocketAddr)>) -> UnixTransport {
        let mut transport = UnixTransport {
            limits: context.limits.clone(),
            admission: Arc::clone(&context.admission),
            listeners,
            conns: BTreeMap::new(),
            accepted_count: 0,
            events: VecDeque::new(),
            ops: VecDeque::new(),
            counters: TransportCounters::default(),
            is_under_pressure: false,
            is_stopping: false,
        };
        (0..transport.listeners.len() as u64).for_each(|index| transport.accept(index));
        transport
    }

    fn accept(&mut self, index: u64) {
        let op = Op::Accept { listener: self.listeners[index as usize].0, peer: None, local: None };
        self.ops.push_back((token(index, OpKind::Accept), op));
    }

    fn open(&mut self, socket: Socket, mut local: SocketAddr) {
        // A listener without an advertised host advertises `local`, which a wildcard would make useless.
        if local.ip().is_unspecified() {
            local.set_ip(PEER.ip());
        }
        self.accepted_count += 1;
        let (number, conn) = (self.accepted_count, NAMESPACE.conn_id(self.accepted_count));
        let admitted =
            if self.is_stopping { Err(CloseReason::Stopping) } else { self.admission.admit(PEER.ip(), Some(local)) };
        if let Err(reason) = admitted {
            self.events.push_back(Event::Refused { peer: PEER, reason });
            return self.ops.push_back((token(number, OpKind::Close), Op::CloseConn { conn: socket }));
        }

        let (channel, phase) =
            (Channel::new(Inbound::new(self.limits.frame_bytes_max), FrameTimeout::default()), Phase::Open);
        self.conns.insert(conn, Conn { number, socket, local, channel, phase, is_receiving: false, is_sending: false });
        self.events.push_back(Event::Opened { conn, peer: PEER, local, subject: None });
    }

    /// Queues the ops that each connection is ready for, and forgets the connections that have ended.
    fn advance(&mut self) {
        let has_room = !self.is_under_pressure && self.used_bytes() < self.limits.budget_bytes;
        self.conns.retain(|_, conn| {
            let mut submit = |kind, op| self.ops.push_back((token(conn.number, kind), op));
            if conn.phase <= Phase::Flushing && !conn.is_sending && !conn.channel.is_flushed() {
                conn.is_sending = true;
                let bufs = conn.channel.next_send(SEND_PIECES_MAX, SEND_BYTES_SOFT);
                submit(OpKind::Send, Op::Send { conn: conn.socket, bufs });
            }

            let may_receive =
                conn.channel.can_read_request(&self.limits) && (has_room || conn.channel.inbound.has_partial_frame());
            match conn.phase {
                Phase::Open if self.is_stopping && conn.channel.all_completed() => {
                    conn.end(Phase::Flushing, CloseReason::Stopping, &mut self.events)
                }
                Phase::Open if may_receive && !conn.is_receiving && !self.is_stopping => {
                    conn.is_receiving = true;
                    submit(OpKind::Receive, Op::Recv { conn: conn.socket, into: RecvInto::Any });
                }
                Phase::Flushing if conn.is_sending => {}
                Phase::Flushing | Phase::Aborting => {
                    conn.phase = Phase::ShuttingDown;
                    submit(OpKind::Close, Op::Shutdown { conn: conn.socket });
                }
                Phase::ShutDown if !conn.is_receiving && !conn.is_sending => {
                    submit(OpKind::Close, Op::CloseConn { conn: conn.socket });
                    self.admission.release(PEER.ip(), Some(conn.local), None);
                    return false;
                }
                Phase::Open | Phase::ShuttingDown | Phase::ShutDown => {}
            }
            true
        });
    }

    fn handle_conn(&mut self, id: ConnId, OpCompletion { op, result, .. }: OpCompletion, now: Mono) {
        let Some(conn) = self.conns.get_mut(&id) else { unreachable!("a connection outlives its ops") };
        match op {
            Op::Recv { .. } => conn.is_receiving = false,
            Op::Send { .. } => conn.is_sending = false,
            _ => return conn.phase = Phase::ShutDown,
        }

        let outcome = match (op, result) {
            (_, Err(error)) => Err(CloseReason::Io(error)),
            (Op::Send { .. }, Ok(bytes)) => {
                self.counters.sent_bytes += u64::from(bytes);
                conn.channel.sent(bytes as usize);
                Ok(())
            }
            (Op::Recv { into: RecvInto::Buf(buf), .. }, Ok(bytes @ 1..)) => {
                self.counters.received_bytes += u64::from(bytes);
                let decode = |inbound: &mut Inbound, frames: &mut _| inbound.push(buf.as_slice(), frames);
                conn.channel.receive(decode, &mut Vec::new(), false, &self.limits, &mut self.counters, now).1
            }
            _ => Err(conn.channel.inbound.eof_reason()),
        };
        conn.deliver(&self.limits, &mut self.events);
        if let Err(reason) = outcome {
            conn.end(Phase::Aborting, reason, &mut self.events);
        }
    }
}

impl Conn {
    fn deliver(&mut self, limits: &Limits, events: &mut VecDeque<Event>) {
        while self.phase == Phase::Open
            && let Some((seq, complete)) = self.channel.next_frame(limits)
        {
            let ReceivedFrame::Frame(frame) = complete else { unreachable!("no frame is placed") };
            events.push_back(Event::Frame { conn: NAMESPACE.conn_id(self.number), seq, frame });
        }
    }

    fn end(&mut self, phase: Phase, reason: CloseReason, events: &mut VecDeque<Event>) {
        if self.phase == Phase::Open {
            events.push_back(Event::Closed { conn: NAMESPACE.conn_id(self.number), peer: PEER, reason });
        }
        self.phase = self.phase.max(phase);
    }
}

impl ServerTransport for UnixTransport {
    fn namespace(&self) -> Namespace {
        NAMESPACE
    }

    fn handle(&mut self, done: OpCompletion, now: Mono) {
        let number = Namespace::payload(done.token) >> 2;
        match done {
            OpCompletion { op: Op::Accept { .. }, result: Ok(socket), .. } => {
                self.open(Socket(socket), self.listeners[number as usize].1);
                self.accept(number);
            }
            // If the process is out of file descriptors, an immediate retry would spin.
            OpCompletion { op: Op::Accept { .. }, result: Err(error), token } => {
                self.events.push_back(Event::AcceptFailed(error));
                self.ops.push_back((token, Op::Timer { at: now.plus_millis(ACCEPT_RETRY_MS) }));
            }
            OpCompletion { op: Op::Timer { .. }, .. } => self.accept(number),
            OpCompletion { op: Op::CloseConn { .. }, .. } => {}
            done => self.handle_conn(NAMESPACE.conn_id(number), done, now),
        }
    }

    fn next_deadline(&self) -> Option<Mono> {
        (!self.events.is_empty()).then_some(Mono(0))
    }

    fn tick(&mut self, _: Mono) {}

    fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn complete_request(&mut self, id: ConnId, seq: u64, outcome: RequestOutcome) {
        let Some(conn) = self.conns.get_mut(&id).filter(|conn| conn.phase == Phase::Open) else { return };
        if let Some(reason) = conn.channel.complete_request(seq, outcome) {
            conn.end(Phase::Flushing, CloseReason::Requested(reason), &mut self.events);
        }
    }

    fn control(&mut self, id: ConnId, control: Control) {
        let Some(conn) = self.conns.get_mut(&id) else { return };
        match conn.channel.control(control, &self.limits) {
            Ok(()) => conn.deliver(&self.limits, &mut self.events),
            Err(reason) => conn.end(Phase::Flushing, reason, &mut self.events),
        }
    }

    fn poll_op(&mut self) -> Option<(Token, Op)> {
        if self.ops.is_empty() {
            self.advance();
        }
        self.ops.pop_front()
    }

    fn set_read_pressure(&mut self, on: bool) {
        self.is_under_pressure = on;
    }

    fn stop(&mut self) {
        self.is_stopping = true;
    }

    fn close_all(&mut self) {
        self.conns.values_mut().for_each(|conn| conn.end(Phase::Aborting, CloseReason::Stopping, &mut self.events));
    }

    fn connection_count(&self) -> usize {
        self.conns.len()
    }

    fn counters(&self) -> TransportCounters {
        self.counters
    }

    fn used_bytes(&self) -> usize {
        self.conns.values().map(|conn| conn.channel.cost_bytes()).sum()
    }
}
