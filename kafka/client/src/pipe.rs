//! A non-blocking connection with several requests in flight, as a producer or consumer needs for throughput.
//! [`Connection`] sends one request at a time and waits for it.
//!
//! ```text
//! send(..) send(..) ─► await_any(..) until a socket is ready ─► progress() ─► (correlation id, response) …
//! ```
//!
//! After an error the pipe is unusable, and the outcome of its in-flight requests is unknown.

use super::Client;
use super::connection::{Connection, RESPONSE_BYTES_MAX};
use super::error::Error;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use protocol::client::{Answer, AnswerError, Api, InFlight, Incoming};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::marker::PhantomData;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

/// The minimum timeout for SASL re-authentication.
const REAUTHENTICATION_TIMEOUT_MIN: Duration = Duration::from_secs(10);

/// A pipelined connection for requests of type `Q`.
#[derive(Debug)]
pub struct Pipe<Q> {
    connection: Connection,
    version: i16,
    /// The send buffer. The bytes from `sent` on have not been written to the socket yet.
    out: Vec<u8>,
    sent: usize,
    /// The partly received response.
    incoming: Incoming,
    /// Responses that were read before a re-authentication, and have not been returned yet.
    read_ahead: VecDeque<Vec<u8>>,
    pending: VecDeque<PendingRequest>,
    api: PhantomData<fn() -> Q>,
}

/// A request in flight.
#[derive(Debug)]
struct PendingRequest {
    correlation_id: i32,
    deadline: Instant,
    timeout: Duration,
}

impl Client {
    /// Opens a dedicated connection to a broker, for requests of one type.
    pub fn pipe<Q: Api>(&mut self, broker: i32) -> Result<Pipe<Q>, Error> {
        let address = self.address_of(broker)?;
        Pipe::new(self.open_connection(&address)?)
    }
}

impl<Q: Api> Pipe<Q> {
    fn new(connection: Connection) -> Result<Self, Error> {
        let version = connection.version_for::<Q>()?;
        connection.stream.socket.set_nonblocking(true).map_err(|cause| connection.disconnect_error(cause))?;
        Ok(Pipe {
            connection,
            version,
            out: Vec::new(),
            sent: 0,
            incoming: Incoming::new(RESPONSE_BYTES_MAX),
            read_ahead: VecDeque::new(),
            pending: VecDeque::new(),
            api: PhantomData,
        })
    }

    /// Limits the request version to `max`.
    pub(crate) fn up_to_version(self, max: i16) -> Self {
        Pipe { version: self.version.min(max), ..self }
    }

    /// Sends a request and returns its correlation id. The response must arrive within `timeout`. `R` is the same type
    /// as `Q`, but may have another lifetime.
    pub fn send<R: Api>(&mut self, request: &R, timeout: Duration) -> Result<i32, Error> {
        let correlation_id = self.send_only(request)?;
        let deadline = Instant::now().max(self.connection.throttled_until) + timeout;
        self.pending.push_back(PendingRequest { correlation_id, deadline, timeout });
        Ok(correlation_id)
    }

    /// Sends a request that has no response: a Produce with `acks=0`.
    pub fn send_only<R: Api>(&mut self, request: &R) -> Result<i32, Error> {
        assert_eq!(R::KEY, Q::KEY, "a pipe is for requests of one kind");
        let in_flight = self.in_flight(self.connection.next_correlation_id);
        let frame = self.connection.frame(&in_flight, request)?;
        if self.connection.stream.is_expiring() {
            self.reauthenticate().map_err(|cause| self.connection.disconnect_error(cause))?;
        }
        let frame = self.connection.stream.seal(frame).map_err(|cause| self.connection.disconnect_error(cause))?;
        self.connection.next_correlation_id += 1;
        if self.sent == self.out.len() {
            (self.out, self.sent) = (frame, 0);
        } else {
            self.out.extend_from_slice(&frame);
        }
        self.write()?;
        Ok(in_flight.correlation_id)
    }

    /// Drains all requests in flight, and then repeats SASL authentication (KIP-368). It blocks until both are done.
    fn reauthenticate(&mut self) -> io::Result<()> {
        let read_timeout = self
            .deadline()
            .map(|at| at.saturating_duration_since(Instant::now()))
            .max(Some(REAUTHENTICATION_TIMEOUT_MIN));
        self.connection.stream.socket.set_nonblocking(false)?;
        self.connection.stream.socket.set_read_timeout(read_timeout)?;
        self.connection.stream.socket.write_all(&self.out[self.sent..])?;
        self.sent = self.out.len();
        while self.read_ahead.len() < self.pending.len() {
            self.read_ahead.push_back(self.incoming.read(&mut self.connection.stream)?);
        }
        self.connection.stream.log_in()?;
        self.connection.stream.socket.set_nonblocking(true)
    }

    /// The number of requests in flight.
    pub fn in_flight_count(&self) -> usize {
        self.pending.len()
    }

    /// The number of bytes that have not been written to the socket yet.
    pub fn unsent_bytes(&self) -> usize {
        self.out.len() - self.sent
    }

    /// When the oldest request times out.
    pub fn deadline(&self) -> Option<Instant> {
        self.pending.front().map(|pending| pending.deadline)
    }

    /// The number of bytes received so far of the next response.
    pub fn held_bytes(&self) -> usize {
        self.incoming.held_bytes()
    }

    /// Writes and reads without blocking. Returns the next complete response, if any, with its correlation id.
    ///
    /// # Errors
    /// The connection was lost, or the oldest request timed out.
    pub fn progress(&mut self) -> Result<Option<(i32, Answer<Q>)>, Error> {
        self.write()?;
        if let Some(frame) = self.read()? {
            return self.match_response(frame).map(Some);
        }
        match self.pending.front() {
            Some(pending) if pending.deadline <= Instant::now() => {
                Err(self.connection.timeout_error(Q::KEY, pending.timeout))
            }
            _ => Ok(None),
        }
    }

    /// A throttling broker does not read from the connection, so the requests in flight get that much more time.
    fn apply_throttle(&mut self, throttled: Duration) {
        self.connection.throttled_until = Instant::now() + throttled;
        self.pending.iter_mut().for_each(|pending| pending.deadline += throttled);
    }

    fn write(&mut self) -> Result<(), Error> {
        while self.sent < self.out.len() {
            match (&self.connection.stream.socket).write(&self.out[self.sent..]) {
                Ok(0) => return Err(self.connection.disconnect_error(ErrorKind::WriteZero.into())),
                Ok(taken) => self.sent += taken,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(self.connection.disconnect_error(error)),
            }
        }
        (self.out, self.sent) = (Vec::new(), 0);
        Ok(())
    }

    /// The next response frame, or `None` if it is still incomplete.
    fn read(&mut self) -> Result<Option<Vec<u8>>, Error> {
        match self.read_ahead.pop_front().map_or_else(|| self.incoming.read(&mut self.connection.stream), Ok) {
            Ok(frame) => Ok(Some(frame)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(self.connection.disconnect_error(error)),
        }
    }

    fn match_response(&mut self, frame: Vec<u8>) -> Result<(i32, Answer<Q>), Error> {
        let Some(pending) = self.pending.pop_front() else {
            let unsolicited = AnswerError::OtherRequest { got: -1, expected: self.connection.next_correlation_id };
            return Err(self.connection.response_error(Q::KEY, unsolicited));
        };
        let reply = Answer::<Q>::new(&self.in_flight(pending.correlation_id), frame);
        let reply = reply.map_err(|error| self.connection.response_error(Q::KEY, error))?;
        self.apply_throttle(reply.throttled());
        Ok((pending.correlation_id, reply))
    }

    fn in_flight(&self, correlation_id: i32) -> InFlight {
        InFlight { key: Q::KEY, version: self.version, correlation_id }
    }
}

/// Waits up to `timeout` until one of the pipes can make progress, or `input` is readable. Returns whether `input` is
/// readable.
pub fn await_any<'p, Q: Api + 'p>(
    pipes: impl Iterator<Item = &'p Pipe<Q>>,
    input: Option<BorrowedFd<'_>>,
    timeout: Duration,
) -> bool {
    let of_pipe = |pipe: &'p Pipe<Q>| {
        let unsent = if pipe.unsent_bytes() > 0 { PollFlags::POLLOUT } else { PollFlags::empty() };
        PollFd::new(pipe.connection.stream.socket.as_fd(), PollFlags::POLLIN | unsent)
    };
    let mut all: Vec<PollFd<'_>> = input.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).into_iter().collect();
    let mut timeout = timeout;
    all.extend(
        pipes
            .inspect(|pipe| {
                // `poll` cannot see data that is already buffered in user space.
                if pipe.connection.stream.has_unread() || !pipe.read_ahead.is_empty() {
                    timeout = Duration::ZERO
                }
            })
            .map(of_pipe),
    );
    // `poll` takes whole milliseconds. Rounding up keeps a shorter timeout from becoming a busy loop.
    let timeout_ms = timeout.as_nanos().div_ceil(1_000_000);
    let timeout = PollTimeout::try_from(timeout_ms).unwrap_or(PollTimeout::MAX);
    // An interrupted call counts as an early timeout, since the caller polls again anyway.
    let is_ready = poll(&mut all, timeout).is_ok_and(|ready| ready > 0);
    is_ready && input.is_some() && all[0].any().unwrap_or(true)
}
