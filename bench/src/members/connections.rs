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
const READ_BUFFER_BYTES: usize = 64 * 1024;

/// One member and its connection.
struct Connection {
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
    has_api_versions: bool,
}

/// All members.
pub(super) struct Connections {
    poll: Poll,
    slots: Vec<Option<Connection>>,
    timers: BinaryHeap<Reverse<(Instant, usize)>>,
    /// The number of responses so far.
    pub(super) responses: u64,
    /// When a stable member last had to rejoin, or a new one was added.
    pub(super) last_joined: Instant,
}

impl Connections {
    pub(super) fn new() -> Result<Connections, MembersError> {
        let (poll, last_joined) = (Poll::new()?, Instant::now());
        Ok(Connections { poll, slots: Vec::new(), timers: BinaryHeap::new(), responses: 0, last_joined })
    }

    /// Adds a member that joins after `delay`, and returns its number.
    pub(super) fn add(
        &mut self,
        address: SocketAddr,
        member: Box<dyn Member>,
        delay: Duration,
    ) -> Result<usize, MembersError> {
        let number = self.slots.iter().position(Option::is_none).unwrap_or(self.slots.len());
        let failed = |error| MembersError::Socket { member: number, error };
        let socket = std::net::TcpStream::connect(address).map_err(failed)?;
        socket.set_nodelay(true).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        let mut socket = TcpStream::from_std(socket);
        self.poll.registry().register(&mut socket, Token(number), Interest::READABLE | Interest::WRITABLE)?;
        let (mut out, sent) = (Outbox::default(), Instant::now());
        out.push_bytes(&frames::versions_with_software(SOFTWARE, SOFTWARE_VERSION)?);
        let mut connection =
            Connection { member, socket, out, incoming: Incoming::default(), due: None, sent, has_api_versions: false };
        self.last_joined = Instant::now();
        self.schedule(number, &mut connection, Instant::now() + delay);
        if number == self.slots.len() {
            self.slots.push(Some(connection));
        } else {
            self.slots[number] = Some(connection);
        }
        Ok(number)
    }

    /// Makes a member leave, even with requests in flight. It is removed when the response arrives.
    pub(super) fn remove_member(&mut self, number: usize) -> Result<(), MembersError> {
        let Some(connection) = self.slots[number].as_mut() else { return Ok(()) };
        connection.due = None;
        let request = connection.member.leave()?;
        connection.out.push_bytes(&request);
        connection.flush().map_err(|error| MembersError::Socket { member: number, error })
    }

    /// The generation and total partition count, if all members are stable in the same generation.
    pub(super) fn agreed(&self) -> Option<MemberState> {
        let mut states = self.slots.iter().flatten().map(|it| it.member.stable_state());
        let first = states.next()??;
        states.try_fold(first, |sum, state| {
            let state = state.filter(|p| p.generation == sum.generation)?;
            Some(MemberState { partitions: sum.partitions + state.partitions, ..sum })
        })
    }

    /// The longest time between two heartbeats of a member.
    pub(super) fn interval(&self) -> Duration {
        self.slots.iter().flatten().map(|it| it.member.interval()).max().unwrap_or_default()
    }

    /// The number of stable members across all groups.
    pub(super) fn settled(&self) -> usize {
        self.slots.iter().flatten().filter(|it| it.member.stable_state().is_some()).count()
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
            if let Some(mut connection) = self.slots[number].take() {
                let stays = self.ready(number, &mut connection)?;
                self.slots[number] = stays.then_some(connection);
            }
        }
        self.send_due()
    }

    fn send_due(&mut self) -> Result<(), MembersError> {
        let now = Instant::now();
        while self.timers.peek().is_some_and(|Reverse((at, _))| *at <= now) {
            let Some(Reverse((at, number))) = self.timers.pop() else { break };
            let Some(connection) = self.slots[number].as_mut().filter(|it| it.due == Some(at)) else { continue };
            connection.due = connection.member.pipelined_interval().map(|interval| now + interval);
            let frame = connection.member.next_request()?;
            connection.send(&frame).map_err(|error| MembersError::Socket { member: number, error })?;
            if let Some(at) = connection.due {
                self.timers.push(Reverse((at, number)));
            }
        }
        Ok(())
    }

    /// Handles a member's responses. Returns false once it has left.
    fn ready(&mut self, number: usize, connection: &mut Connection) -> Result<bool, MembersError> {
        let failed = |error| MembersError::Socket { member: number, error };
        connection.flush().map_err(failed)?;
        for response in connection.receive().map_err(failed)? {
            if !std::mem::replace(&mut connection.has_api_versions, true) {
                continue;
            }
            self.responses += 1;
            let was_stable = connection.member.stable_state().is_some();
            match connection.member.handle_response(&response)? {
                Next::Send(frame) => {
                    if was_stable {
                        self.last_joined = Instant::now();
                    }
                    connection.due = None;
                    connection.send(&frame).map_err(failed)?;
                }
                Next::After(delay) => self.schedule(number, connection, Instant::now() + delay),
                Next::Since(delay) => self.schedule(number, connection, connection.sent + delay),
                Next::Wait => {}
                Next::Left => return Ok(false),
            }
        }
        Ok(true)
    }

    fn schedule(&mut self, number: usize, connection: &mut Connection, at: Instant) {
        connection.due = Some(at);
        self.timers.push(Reverse((at, number)));
    }
}

impl Connection {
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
        let (mut responses, mut buffer) = (Vec::new(), [0; READ_BUFFER_BYTES]);
        loop {
            let mut bytes = match self.socket.read(&mut buffer) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(n) => &buffer[..n],
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(responses),
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            while let Some(response) = self.incoming.take(&mut bytes).map_err(io::Error::other)? {
                responses.push(response);
            }
        }
    }
}
