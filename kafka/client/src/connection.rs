//! One blocking connection to one broker: frames out, frames in, each within a time. How a connection comes about is in
//! [`connect`](super::connect), which broker to ask in [`Client`](super::Client).

use super::address::Address;
use super::error::Error;
use super::versions::{Served, spoken};
use protocol::client::{Answer, AnswerError, Api, InFlight, Incoming};
use protocol::{ApiKey, VersionRange};
use security::client::Stream;
use std::io::{self, Read};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Longest answer that is read: what a fetch of a hundred megabytes needs, and room.
pub(super) const ANSWER_BYTES_MAX: usize = 256 << 20;

/// See the module.
#[derive(Debug)]
pub struct Connection {
    pub(super) stream: Stream,
    address: Address,
    client_id: String,
    pub(super) served: Served,
    pub(super) next: i32,
    /// Until when the broker does not read, because of a quota.
    pub(super) muted_until: Instant,
}

impl Connection {
    /// Takes over a stream on which nothing has been said. Which versions the broker serves is not known yet.
    pub(super) fn new(stream: Stream, address: Address, client_id: &str) -> Self {
        Connection {
            stream,
            address,
            client_id: client_id.to_owned(),
            served: Served::default(),
            next: 0,
            muted_until: Instant::now(),
        }
    }

    /// The broker's address.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// What the broker serves.
    pub fn served(&self) -> &Served {
        &self.served
    }

    /// Sends a request in the newest version that both sides speak and waits for its answer.
    pub fn ask<Q: Api>(&mut self, request: &Q, within: Duration) -> Result<Answer<Q>, Error> {
        self.ask_up_to(request, i16::MAX, within)
    }

    /// The same in `version_max` or lower.
    pub(super) fn ask_up_to<Q: Api>(
        &mut self,
        request: &Q,
        version_max: i16,
        within: Duration,
    ) -> Result<Answer<Q>, Error> {
        let ours = spoken::<Q>();
        let version = self.negotiate(Q::KEY, VersionRange::new(ours.min, ours.max.min(version_max)))?;
        self.ask_in(request, version, within)
    }

    /// Sends a request that has no answer: a Produce with `acks=0`.
    pub fn tell<Q: Api>(&mut self, request: &Q, within: Duration) -> Result<(), Error> {
        let version = self.version_for::<Q>()?;
        let asked = InFlight { key: Q::KEY, version, correlation_id: self.next };
        let frame = self.frame(&asked, request)?;
        self.send(frame, Instant::now() + within)
    }

    /// The version that a request would be sent in.
    pub fn version_for<Q: Api>(&self) -> Result<i16, Error> {
        self.negotiate(Q::KEY, spoken::<Q>())
    }

    fn negotiate(&self, api: ApiKey, ours: VersionRange) -> Result<i16, Error> {
        let theirs = self.served.range(api);
        let refusal = Error::NotServed { address: self.address.clone(), api, ours, theirs };
        let Some(theirs) = theirs else { return Err(refusal) };
        let version = theirs.max.min(ours.max);
        if version < theirs.min.max(ours.min) { Err(refusal) } else { Ok(version) }
    }

    /// The same in a version of the caller's choice.
    pub(super) fn ask_in<Q: Api>(&mut self, request: &Q, version: i16, within: Duration) -> Result<Answer<Q>, Error> {
        let asked = InFlight { key: Q::KEY, version, correlation_id: self.next };
        let frame = self.frame(&asked, request)?;
        let mut answer = None;
        self.exchange(Q::KEY, frame, within, &mut |frame| Ok(answer.insert(Answer::new(&asked, frame)?).throttled()))?;
        Ok(answer.unwrap_or_else(|| unreachable!("the exchange stored its answer")))
    }

    /// Sends a frame, and reads until `accept` takes one as the answer and returns its throttle time.
    fn exchange(
        &mut self,
        api: ApiKey,
        frame: Vec<u8>,
        within: Duration,
        accept: &mut dyn FnMut(Vec<u8>) -> Result<Duration, AnswerError>,
    ) -> Result<(), Error> {
        // What the broker said it would not read is no part of the time that it has for an answer.
        let end = Instant::now().max(self.muted_until) + within;
        self.send(frame, end)?;
        let throttled = loop {
            match accept(self.receive(end).map_err(|cause| self.receive_error(cause, api, within))?) {
                Ok(throttled) => break throttled,
                // It belongs to an earlier request, whose answer nobody waited for.
                Err(AnswerError::OtherRequest { got, expected }) if (0..expected).contains(&got) => {}
                Err(error) => return Err(self.no_answer(api, error)),
            }
        };
        self.muted_until = Instant::now() + throttled;
        Ok(())
    }

    fn send(&mut self, frame: Vec<u8>, end: Instant) -> Result<(), Error> {
        self.next += 1;
        let sent = set_timeouts(&self.stream.socket, end).and_then(|()| {
            if self.stream.is_expiring() {
                self.stream.log_in()?;
            }
            self.stream.send(frame)
        });
        sent.map_err(|cause| self.lost(cause))
    }

    fn receive_error(&self, cause: io::Error, api: ApiKey, after: Duration) -> Error {
        if is_timeout(&cause) { self.late(api, after) } else { self.lost(cause) }
    }

    /// The next frame.
    fn receive(&mut self, end: Instant) -> io::Result<Vec<u8>> {
        Incoming::new(ANSWER_BYTES_MAX).read(&mut Timed { stream: &mut self.stream, end })
    }

    /// A request's frame.
    pub(super) fn frame<Q: Api>(&self, asked: &InFlight, request: &Q) -> Result<Vec<u8>, Error> {
        let InFlight { key: api, version, .. } = *asked;
        let frame = asked.frame(&self.client_id, |w| request.encode(w, version));
        frame.map_err(|cause| Error::Unsayable { address: self.address.clone(), api, version, cause })
    }

    /// What it means that a frame is not the answer that is due.
    pub(super) fn no_answer(&self, api: ApiKey, error: AnswerError) -> Error {
        match error {
            AnswerError::Unreadable(cause) => Error::Unreadable { address: self.address.clone(), api, cause },
            AnswerError::OtherRequest { got, .. } => {
                self.lost(io::Error::new(io::ErrorKind::InvalidData, format!("a response to request {got}")))
            }
        }
    }

    pub(super) fn lost(&self, cause: io::Error) -> Error {
        Error::Lost { address: self.address.clone(), cause }
    }

    pub(super) fn late(&self, api: ApiKey, after: Duration) -> Error {
        Error::Late { address: self.address.clone(), api, after }
    }
}

/// A stream that is read until a moment, however many reads that takes.
struct Timed<'s> {
    stream: &'s mut Stream,
    end: Instant,
}

impl Read for Timed<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.stream.socket.set_read_timeout(Some(left(self.end)?))?;
        self.stream.read(into)
    }
}

fn set_timeouts(stream: &TcpStream, end: Instant) -> io::Result<()> {
    stream.set_read_timeout(Some(left(end)?))?;
    stream.set_write_timeout(Some(left(end)?))
}

/// The time left until `end`; an error when it has passed, because a socket takes a timeout of zero for none.
fn left(end: Instant) -> io::Result<Duration> {
    let left = end.saturating_duration_since(Instant::now());
    if left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(left) }
}

/// Whether a read ended because its time did; the kernel calls that "would block".
pub(super) fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}
