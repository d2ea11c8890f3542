//! The event loop, with one connection per member.
//!
//! Each member identifies itself as Kafka's Java client and keeps that client's timing, because a broker may treat
//! clients differently by their software name.

use super::{Member, MemberState, MembersError, Next};
use crate::frames;
use crate::load::Outbox;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use protocol::client::Incoming;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io::{self, ErrorKind, Read};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The client software name and version in ApiVersions.
const SOFTWARE: &str = "apache-kafka-java";
const SOFTWARE_VERSION: &str = "4.3.1";

/// The read buffer size.
const ROOM: usize = 64 * 1024;

/// One member and its connection.
struct Hand {
    member: Box<dyn Member>,
    socket: TcpStream,
    /// The bytes that the socket has not accepted yet.
    out: Outbox,
    /// The partly received response.
    incoming: Incoming,
    /// When it sends next. `None` while that depends on a response.
    due: Option<Instant>,
    /// When it last sent something.
    sent: Instant,
    /// Whether the ApiVersions response has arrived.
    is_known: bool,
}

/// All members.
pub(super) struct Connections {
    poll: Poll,
    hands: Vec<Option<Hand>>,
    timers: BinaryHeap<Reverse<(Instant, usize)>>,
    /// The number of responses so far.
    pub(super) answered: u64,
    /// When a stable member last had to rejoin, or a new one was added.
    pub(super) last_joined: Instant,
}

impl Connections {
    pub(super) fn new() -> Result<Connections, MembersError> {
        let (poll, last_joined) = (Poll::new()?, Instant::now());
        Ok(Connections { poll, hands: Vec::new(), timers: BinaryHeap::new(), answered: 0, last_joined })
    }

    /// Adds a member that joins after `delay`, and returns its number.
    pub(super) fn add(
        &mut self,
        address: SocketAddr,
        member: Box<dyn Member>,
        delay: Duration,
    ) -> Result<usize, MembersError> {
        let number = self.hands.iter().position(Option::is_none).unwrap_or(self.hands.len());
        let failed = |error| MembersError::Socket { member: number, error };
        let socket = std::net::TcpStream::connect(address).map_err(failed)?;
        socket.set_nodelay(true).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        let mut socket = TcpStream::from_std(socket);
        self.poll.registry().register(&mut socket, Token(number), Interest::READABLE | Interest::WRITABLE)?;
        let (mut out, sent) = (Outbox::default(), Instant::now());
        out.push_bytes(&frames::introduction(SOFTWARE, SOFTWARE_VERSION)?);
        let mut hand = Hand { member, socket, out, incoming: Incoming::default(), due: None, sent, is_known: false };
        self.last_joined = Instant::now();
        self.plan(number, &mut hand, Instant::now() + delay);
        if number == self.hands.len() {
            self.hands.push(Some(hand));
        } else {
            self.hands[number] = Some(hand);
        }
        Ok(number)
    }

    /// Makes a member leave, even with requests in flight. It is removed when the response arrives.
    pub(super) fn dismiss(&mut self, number: usize) -> Result<(), MembersError> {
        let Some(hand) = self.hands[number].as_mut() else { return Ok(()) };
        hand.due = None;
        let words = hand.member.leave()?;
        hand.out.push_bytes(&words);
        hand.flush().map_err(|error| MembersError::Socket { member: number, error })
    }

    /// The generation and total partition count, if all members are stable in the same generation.
    pub(super) fn agreed(&self) -> Option<MemberState> {
        let mut places = self.hands.iter().flatten().map(|h| h.member.place());
        let first = places.next()??;
        places.try_fold(first, |sum, place| {
            let place = place.filter(|p| p.generation == sum.generation)?;
            Some(MemberState { partitions: sum.partitions + place.partitions, ..sum })
        })
    }

    /// The longest time between two heartbeats of a member.
    pub(super) fn interval(&self) -> Duration {
        self.hands.iter().flatten().map(|h| h.member.interval()).max().unwrap_or_default()
    }

    /// The number of stable members across all groups.
    pub(super) fn settled(&self) -> usize {
        self.hands.iter().flatten().filter(|h| h.member.place().is_some()).count()
    }

    /// Runs one iteration of the event loop: handles responses, then sends the requests that are due.
    pub(super) fn turn(&mut self) -> Result<(), MembersError> {
        let mut events = Events::with_capacity(1024);
        let now = Instant::now();
        let next =
            self.timers.peek().map_or(Duration::from_millis(20), |Reverse((at, _))| at.saturating_duration_since(now));
        match self.poll.poll(&mut events, Some(next.min(Duration::from_millis(20)))) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            other => other?,
        }
        for event in &events {
            let number = event.token().0;
            if let Some(mut hand) = self.hands[number].take() {
                let stays = self.ready(number, &mut hand)?;
                self.hands[number] = stays.then_some(hand);
            }
        }
        self.send_due()
    }

    fn send_due(&mut self) -> Result<(), MembersError> {
        let now = Instant::now();
        while self.timers.peek().is_some_and(|Reverse((at, _))| *at <= now) {
            let Some(Reverse((at, number))) = self.timers.pop() else { break };
            let Some(hand) = self.hands[number].as_mut().filter(|h| h.due == Some(at)) else { continue };
            hand.due = hand.member.overlaps().map(|interval| now + interval);
            let frame = hand.member.due()?;
            hand.send(&frame).map_err(|error| MembersError::Socket { member: number, error })?;
            if let Some(at) = hand.due {
                self.timers.push(Reverse((at, number)));
            }
        }
        Ok(())
    }

    /// Handles a member's responses. Returns false once it has left.
    fn ready(&mut self, number: usize, hand: &mut Hand) -> Result<bool, MembersError> {
        let failed = |error| MembersError::Socket { member: number, error };
        hand.flush().map_err(failed)?;
        for answer in hand.receive().map_err(failed)? {
            if !std::mem::replace(&mut hand.is_known, true) {
                continue;
            }
            self.answered += 1;
            let was_in = hand.member.place().is_some();
            match hand.member.answered(&answer)? {
                Next::Send(frame) => {
                    if was_in {
                        self.last_joined = Instant::now();
                    }
                    hand.due = None;
                    hand.send(&frame).map_err(failed)?;
                }
                Next::After(delay) => self.plan(number, hand, Instant::now() + delay),
                Next::Since(delay) => self.plan(number, hand, hand.sent + delay),
                Next::Wait => {}
                Next::Nothing => return Ok(false),
            }
        }
        Ok(true)
    }

    fn plan(&mut self, number: usize, hand: &mut Hand, at: Instant) {
        hand.due = Some(at);
        self.timers.push(Reverse((at, number)));
    }
}

impl Hand {
    fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        self.sent = Instant::now();
        self.out.push_bytes(frame);
        self.flush()
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush(&mut self.socket).map(drop)
    }

    /// Returns the complete responses, without their length prefixes.
    fn receive(&mut self) -> io::Result<Vec<Vec<u8>>> {
        let (mut answers, mut room) = (Vec::new(), [0; ROOM]);
        loop {
            let mut came = match self.socket.read(&mut room) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(n) => &room[..n],
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(answers),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            while let Some(answer) = self.incoming.take(&mut came).map_err(io::Error::other)? {
                answers.push(answer);
            }
        }
    }
}
