//! A transport and its dialer on one real driver, called in the order of a shard's turn.

use super::Fixture;
use crate::resolver::Resolver;
use crate::server::ServerTransport;
use crate::{
    Admission, CloseReason, ConnId, Destination, Dial, Dialer, Event, Limits, LinkId, ListenContext, Namespace, Role,
    TransportSet,
};
use engine::io::posix::PosixDriver;
use engine::mem::{Buf, Slice};
use engine::shard::Io;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::rc::Rc;
use std::sync::Arc;

/// A wait that takes this long has hung.
const HANG_MS: u64 = 60_000;

/// Both ends of a channel.
#[derive(Clone, Copy)]
pub(super) struct Ends {
    pub(super) link: LinkId,
    pub(super) conn: ConnId,
}

/// What the transport has reported of a channel.
#[derive(Default)]
pub(super) struct Accepted {
    pub(super) unread: VecDeque<(u64, Vec<u8>)>,
    request_count: u64,
    is_closed: bool,
    reason: Option<CloseReason>,
}

type Received = Rc<RefCell<VecDeque<io::Result<Slice>>>>;

pub(super) struct Pair {
    pub(super) fixture: Fixture,
    pub(super) context: ListenContext,
    pub(super) dialer: Box<dyn Dialer>,
    pub(super) accepted: BTreeMap<ConnId, Accepted>,
    pub(super) refusals: Vec<CloseReason>,
    /// Whether large frames get a zero-copy receive, as the broker's Produce requests do.
    pub(super) uses_zero_copy: bool,
    transports: TransportSet,
    opened: VecDeque<ConnId>,
    /// The responses of each link, indexed by link id.
    received: Vec<Received>,
}

pub(super) fn framed(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_be_bytes(), body].concat()
}

impl Pair {
    pub(super) fn new(mut fixture: Fixture, limits: Limits) -> Pair {
        let io = Io::new(Box::new(PosixDriver::new().expect("a driver")));
        let dialer = fixture.binding.dialer(&io).expect("the dialer opens").expect("the binding has a dialer");
        let context = ListenContext { io, role: Role::Broker, limits, admission: Arc::new(Admission::unlimited()) };
        let mut transports = TransportSet::default();
        fixture.binding.listen(&context, &mut transports).expect("the transport opens");

        let (accepted, refusals, opened, received) = Default::default();
        Pair { fixture, context, dialer, accepted, refusals, uses_zero_copy: false, transports, opened, received }
    }

    pub(super) fn transport(&mut self) -> &mut dyn ServerTransport {
        self.transports.values_mut().next().expect("the binding adds a transport")
    }

    /// Opens a link and sends a request: a transport need not report a channel before its first byte.
    pub(super) fn dial(&mut self, to: Destination) -> LinkId {
        let (link, received) = (LinkId(self.received.len() as u64), Received::default());
        self.received.push(Rc::clone(&received));
        let sink = Rc::new(move |item| received.borrow_mut().push_back(item));
        self.dialer.connect(link, Dial { to, tls: self.fixture.tls.clone(), resolver: Resolver::default(), sink });
        self.dialer.send(link, framed(b"hello"));
        link
    }

    /// A channel that has completed one round trip.
    pub(super) fn open(&mut self) -> Ends {
        let link = self.dial(self.fixture.listening.clone());
        let conn = self.wait("the channel to open", |pair| {
            let early = pair.received[link.0 as usize].take();
            assert!(early.is_empty(), "the dial ended with {early:?}");
            pair.opened.pop_front()
        });
        self.echo(Ends { link, conn }, b"hello");
        Ends { link, conn }
    }

    pub(super) fn send(&mut self, channel: Ends, body: &[u8]) {
        self.dialer.send(channel.link, framed(body));
    }

    pub(super) fn reply(&mut self, channel: Ends, seq: u64, body: &[u8]) {
        self.transport().reply(channel.conn, seq, vec![framed(body).into()]);
    }

    /// Waits for a request with this body, and returns its sequence number.
    pub(super) fn expect_request(&mut self, channel: Ends, body: &[u8]) -> u64 {
        let (seq, got) = self.wait("a request", |pair| pair.accepted.get_mut(&channel.conn)?.unread.pop_front());
        assert!(got == body, "request {seq} differs: {} bytes for {}", got.len(), body.len());
        seq
    }

    pub(super) fn expect_response(&mut self, channel: Ends, body: &[u8]) {
        let got = self.receive(channel.link).expect("a response");
        assert!(*got == *body, "the response differs: {} bytes for {}", got.len(), body.len());
    }

    /// Expects a request, and sends it back to the dialer.
    pub(super) fn echo(&mut self, channel: Ends, body: &[u8]) {
        let seq = self.expect_request(channel, body);
        self.reply(channel, seq, body);
        self.expect_response(channel, body);
    }

    /// Completes many round trips on a new channel. By then, the other channels have made all the progress that they
    /// can.
    pub(super) fn exercise_another_channel(&mut self) {
        let channel = self.open();
        for _ in 0..100 {
            self.send(channel, b"ping");
            self.echo(channel, b"ping");
        }
    }

    pub(super) fn receive(&mut self, link: LinkId) -> io::Result<Slice> {
        self.wait("a response or the link's end", |pair| pair.received[link.0 as usize].borrow_mut().pop_front())
    }

    pub(super) fn expect_closed(&mut self, channel: Ends) -> CloseReason {
        self.wait("the channel to close", |pair| pair.accepted.get_mut(&channel.conn)?.reason.take())
    }

    /// Waits until the transport holds nothing. A node's shutdown does the same.
    pub(super) fn expect_drained(&mut self) {
        self.wait("connections, admissions and memory to be released", |pair| {
            let held =
                [pair.transport().connection_count(), pair.transport().used_bytes(), pair.context.admission.open()];
            (held == [0; 3]).then_some(())
        });
    }

    /// Runs the event loop until `ready` returns a value. It parks as a shard does, so a missing deadline or wake-up
    /// hangs.
    pub(super) fn wait<T>(&mut self, what: &str, mut ready: impl FnMut(&mut Pair) -> Option<T>) -> T {
        let io = self.context.io.clone();
        let hang = io.now().plus_millis(HANG_MS);
        loop {
            if let Some(value) = ready(self) {
                return value;
            }
            self.end_turn(&io);
            if let Some(value) = ready(self) {
                return value;
            }

            io.park(
                [self.transport().next_deadline(), self.dialer.next_deadline(), Some(hang)].into_iter().flatten().min(),
            );
            assert!(io.now() < hang, "timed out waiting for {what}");
            self.begin_turn(&io);
        }
    }

    fn begin_turn(&mut self, io: &Io) {
        let (mut completions, mut events) = (Vec::new(), VecDeque::new());
        io.turn(&mut completions);
        let now = io.now();
        for done in completions {
            match Namespace::of_op(done.token) {
                Namespace::DIALER => self.dialer.handle(done, now),
                namespace => self.transports.owner_mut(namespace).handle(done, now),
            }
        }

        self.transport().tick(now);
        self.dialer.tick(now);
        while self.transport().poll_events(&mut events) {
            events.drain(..).for_each(|event| self.record(event));
        }
    }

    fn end_turn(&mut self, io: &Io) {
        let (uses_zero_copy, transport) = (self.uses_zero_copy, self.transport());
        while let Some(conn) = transport.poll_large_frame() {
            if uses_zero_copy && let Some((_, len)) = transport.peek_large_frame(conn) {
                transport.receive_into(conn, 1, Buf::with_capacity(len - 1));
            }
        }
        while let Some((token, op)) = transport.poll_op() {
            io.submit(token, op);
        }
        self.dialer.submit_ops();
    }

    /// Checks the rules that hold for every event.
    fn record(&mut self, event: Event) {
        let (conn, seq, body) = match event {
            Event::Opened { conn, local, .. } => {
                assert_eq!(conn, self.transport().namespace().conn_id(conn.0), "a channel id is in the namespace");
                assert_eq!(local.port(), self.fixture.listening.port, "`local` identifies the listener");
                assert!(self.accepted.insert(conn, Accepted::default()).is_none(), "{conn:?} is reused");
                return self.opened.push_back(conn);
            }
            Event::Closed { conn, reason, .. } => {
                let channel = self.open_channel(conn);
                return (channel.is_closed, channel.reason) = (true, Some(reason));
            }
            Event::Refused { reason, .. } => return self.refusals.push(reason),
            Event::AcceptFailed(error) => panic!("accept failed: {error}"),
            Event::Frame { conn, seq, frame } => (conn, seq, frame.to_vec()),
            Event::Placed { conn, seq, head, rest } => (conn, seq, [&head, rest.as_slice()].concat()),
        };

        let channel = self.open_channel(conn);
        assert_eq!(seq, channel.request_count, "sequence numbers have no gaps");
        channel.request_count += 1;
        channel.unread.push_back((seq, body));
    }

    fn open_channel(&mut self, conn: ConnId) -> &mut Accepted {
        self.accepted
            .get_mut(&conn)
            .filter(|channel| !channel.is_closed)
            .expect("events come between Opened and Closed")
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        self.context.io.abandon_tasks();
    }
}
