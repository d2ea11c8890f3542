//! A connection on which several requests are on their way at once and nobody waits: what a producer and a consumer at full
//! speed need. One request, waited for, is [`Connection`].
//!
//! ```text
//! send(..) send(..) ─► await_any(..) until something can go on ─► progress() ─► (number, answer) …
//! ```
//!
//! After an error the pipe is of no more use: of what was on its way nobody knows what became of it.

use super::Client;
use super::connection::{ANSWER_BYTES_MAX, Connection};
use super::error::Error;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use protocol::client::{Answer, AnswerError, Api, InFlight, Incoming};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::marker::PhantomData;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

/// How long a login may take at least.
const LOGIN: Duration = Duration::from_secs(10);

/// See the module.
#[derive(Debug)]
pub struct Pipe<Q> {
    connection: Connection,
    version: i16,
    /// What was not taken by the kernel yet, from `sent` on.
    out: Vec<u8>,
    sent: usize,
    /// The answer that is coming.
    incoming: Incoming,
    /// Those that were read to make way for a login.
    early: VecDeque<Vec<u8>>,
    asked: VecDeque<PendingRequest>,
    api: PhantomData<fn() -> Q>,
}

/// A request that is on its way.
#[derive(Debug)]
struct PendingRequest {
    number: i32,
    until: Instant,
    within: Duration,
}

impl Client {
    /// A connection of its own to a broker, for requests of one kind.
    pub fn pipe<Q: Api>(&mut self, broker: i32) -> Result<Pipe<Q>, Error> {
        let address = self.address_of(broker)?;
        Pipe::new(self.dial(&address)?)
    }
}

impl<Q: Api> Pipe<Q> {
    fn new(connection: Connection) -> Result<Self, Error> {
        let version = connection.version_for::<Q>()?;
        connection.stream.socket.set_nonblocking(true).map_err(|cause| connection.lost(cause))?;
        Ok(Pipe {
            connection,
            version,
            out: Vec::new(),
            sent: 0,
            incoming: Incoming::new(ANSWER_BYTES_MAX),
            early: VecDeque::new(),
            asked: VecDeque::new(),
            api: PhantomData,
        })
    }

    /// The same, sending no version above `max`.
    pub(crate) fn up_to_version(self, max: i16) -> Self {
        Pipe { version: self.version.min(max), ..self }
    }

    /// Puts a request on its way; its number comes back with the answer, which must come within a time.
    /// `R` is `Q` with a life of its own.
    pub fn send<R: Api>(&mut self, request: &R, within: Duration) -> Result<i32, Error> {
        let number = self.send_only(request)?;
        let until = Instant::now().max(self.connection.muted_until) + within;
        self.asked.push_back(PendingRequest { number, until, within });
        Ok(number)
    }

    /// Puts a request on its way that has no answer: a Produce with `acks=0`.
    pub fn send_only<R: Api>(&mut self, request: &R) -> Result<i32, Error> {
        assert_eq!(R::KEY, Q::KEY, "a pipe is for requests of one kind");
        let asked = self.in_flight(self.connection.next);
        let frame = self.connection.frame(&asked, request)?;
        if self.connection.stream.is_expiring() {
            self.log_in().map_err(|cause| self.connection.lost(cause))?;
        }
        let frame = self.connection.stream.seal(frame).map_err(|cause| self.connection.lost(cause))?;
        self.connection.next += 1;
        if self.sent == self.out.len() {
            (self.out, self.sent) = (frame, 0);
        } else {
            self.out.extend_from_slice(&frame);
        }
        self.write()?;
        Ok(asked.correlation_id)
    }

    /// Waits for all that is on its way, and logs in again.
    fn log_in(&mut self) -> io::Result<()> {
        let patience = self.deadline().map(|at| at.saturating_duration_since(Instant::now())).max(Some(LOGIN));
        self.connection.stream.socket.set_nonblocking(false)?;
        self.connection.stream.socket.set_read_timeout(patience)?;
        self.connection.stream.socket.write_all(&self.out[self.sent..])?;
        self.sent = self.out.len();
        while self.early.len() < self.asked.len() {
            self.early.push_back(self.incoming.read(&mut self.connection.stream)?);
        }
        self.connection.stream.log_in()?;
        self.connection.stream.socket.set_nonblocking(true)
    }

    /// How many requests have no answer yet.
    pub fn asked(&self) -> usize {
        self.asked.len()
    }

    /// Bytes that the kernel has not taken yet.
    pub fn unsent_bytes(&self) -> usize {
        self.out.len() - self.sent
    }

    /// When the oldest request is too old.
    pub fn deadline(&self) -> Option<Instant> {
        self.asked.front().map(|asked| asked.until)
    }

    /// The number of bytes of the answer that is coming that are here.
    pub fn held_bytes(&self) -> usize {
        self.incoming.held_bytes()
    }

    /// Writes and reads what can be without waiting; the next answer if it is whole, with its request's number.
    ///
    /// # Errors
    /// The connection broke, or the oldest request is too old.
    pub fn progress(&mut self) -> Result<Option<(i32, Answer<Q>)>, Error> {
        self.write()?;
        if let Some(frame) = self.read()? {
            return self.take(frame).map(Some);
        }
        match self.asked.front() {
            Some(asked) if asked.until <= Instant::now() => Err(self.connection.late(Q::KEY, asked.within)),
            _ => Ok(None),
        }
    }

    /// The broker will not read for so long; what is on its way has that much more time.
    fn muted(&mut self, throttled: Duration) {
        self.connection.muted_until = Instant::now() + throttled;
        self.asked.iter_mut().for_each(|asked| asked.until += throttled);
    }

    fn write(&mut self) -> Result<(), Error> {
        while self.sent < self.out.len() {
            match (&self.connection.stream.socket).write(&self.out[self.sent..]) {
                Ok(0) => return Err(self.connection.lost(ErrorKind::WriteZero.into())),
                Ok(taken) => self.sent += taken,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(self.connection.lost(error)),
            }
        }
        (self.out, self.sent) = (Vec::new(), 0);
        Ok(())
    }

    /// The next answer's frame; `None` if the rest of it is still on its way.
    fn read(&mut self) -> Result<Option<Vec<u8>>, Error> {
        match self.early.pop_front().map_or_else(|| self.incoming.read(&mut self.connection.stream), Ok) {
            Ok(frame) => Ok(Some(frame)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(self.connection.lost(error)),
        }
    }

    fn take(&mut self, frame: Vec<u8>) -> Result<(i32, Answer<Q>), Error> {
        let Some(asked) = self.asked.pop_front() else {
            let nothing_asked = AnswerError::OtherRequest { got: -1, expected: self.connection.next };
            return Err(self.connection.no_answer(Q::KEY, nothing_asked));
        };
        let answer = Answer::<Q>::new(&self.in_flight(asked.number), frame);
        let answer = answer.map_err(|error| self.connection.no_answer(Q::KEY, error))?;
        self.muted(answer.throttled());
        Ok((asked.number, answer))
    }

    fn in_flight(&self, correlation_id: i32) -> InFlight {
        InFlight { key: Q::KEY, version: self.version, correlation_id }
    }
}

/// Waits until one of these pipes can go on, or the input can be read, which is the answer; no longer than `within`.
pub fn await_any<'p, Q: Api + 'p>(
    pipes: impl Iterator<Item = &'p Pipe<Q>>,
    input: Option<BorrowedFd<'_>>,
    within: Duration,
) -> bool {
    let of_pipe = |pipe: &'p Pipe<Q>| {
        let unsent = if pipe.unsent_bytes() > 0 { PollFlags::POLLOUT } else { PollFlags::empty() };
        PollFd::new(pipe.connection.stream.socket.as_fd(), PollFlags::POLLIN | unsent)
    };
    let mut all: Vec<PollFd<'_>> = input.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).into_iter().collect();
    let mut within = within;
    all.extend(
        pipes
            .inspect(|pipe| {
                if pipe.connection.stream.has_unread() || !pipe.early.is_empty() {
                    within = Duration::ZERO
                }
            })
            .map(of_pipe),
    );
    // A millisecond is the finest that it takes; less than one must not become a loop that never sleeps.
    let whole = within.as_nanos().div_ceil(1_000_000);
    let timeout = PollTimeout::try_from(whole).unwrap_or(PollTimeout::MAX);
    // A call that was interrupted is one that waited less: who called looks again.
    let is_ready = poll(&mut all, timeout).is_ok_and(|ready| ready > 0);
    is_ready && input.is_some() && all[0].any().unwrap_or(true)
}
