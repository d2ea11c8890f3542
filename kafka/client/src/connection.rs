//! One blocking connection to one broker, which exchanges frames under a timeout. Connection setup is in
//! [`connect`](super::connect), and request routing in [`Client`](super::Client).

use super::address::Address;
use super::error::Error;
use super::versions::{SupportedVersions, client_versions};
use protocol::client::{Answer, AnswerError, Api, InFlight, Incoming};
use protocol::{ApiKey, VersionRange};
use security::client::Stream;
use std::io::{self, Read};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// The largest accepted response. It leaves ample room for a fetch of 100 MB.
pub(super) const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// A blocking connection to one broker, with one request in flight at a time.
#[derive(Debug)]
pub struct Connection {
    pub(super) stream: Stream,
    address: Address,
    client_id: String,
    pub(super) served: SupportedVersions,
    pub(super) next_correlation_id: i32,
    /// The end of the broker's quota throttling. It does not read from the connection until then.
    pub(super) throttled_until: Instant,
}

impl Connection {
    /// Wraps a stream on which no request has been sent. The broker's API versions are not known yet.
    pub(super) fn new(stream: Stream, address: Address, client_id: &str) -> Self {
        Connection {
            stream,
            address,
            client_id: client_id.to_owned(),
            served: SupportedVersions::default(),
            next_correlation_id: 0,
            throttled_until: Instant::now(),
        }
    }

    /// The broker's address.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// The API versions that the broker supports.
    pub fn supported_versions(&self) -> &SupportedVersions {
        &self.served
    }

    /// Sends a request in the newest version that both sides support, and waits for the response.
    pub fn request<Q: Api>(&mut self, request: &Q, timeout: Duration) -> Result<Answer<Q>, Error> {
        self.request_up_to(request, i16::MAX, timeout)
    }

    /// Like [`request`](Self::request), in `version_max` or lower.
    pub(super) fn request_up_to<Q: Api>(
        &mut self,
        request: &Q,
        version_max: i16,
        timeout: Duration,
    ) -> Result<Answer<Q>, Error> {
        let ours = client_versions::<Q>();
        let version = self.negotiate(Q::KEY, VersionRange::new(ours.min, ours.max.min(version_max)))?;
        self.request_in_version(request, version, timeout)
    }

    /// Sends a request that has no response: a Produce with `acks=0`.
    pub fn send_without_response<Q: Api>(&mut self, request: &Q, timeout: Duration) -> Result<(), Error> {
        let version = self.version_for::<Q>()?;
        let in_flight = InFlight { key: Q::KEY, version, correlation_id: self.next_correlation_id };
        let frame = self.frame(&in_flight, request)?;
        self.send(frame, Instant::now() + timeout)
    }

    /// The version that a request would be sent in.
    pub fn version_for<Q: Api>(&self) -> Result<i16, Error> {
        self.negotiate(Q::KEY, client_versions::<Q>())
    }

    fn negotiate(&self, api: ApiKey, ours: VersionRange) -> Result<i16, Error> {
        let theirs = self.served.range(api);
        let refusal = Error::NotServed { address: self.address.clone(), api, ours, theirs };
        let Some(theirs) = theirs else { return Err(refusal) };
        let version = theirs.max.min(ours.max);
        if version < theirs.min.max(ours.min) { Err(refusal) } else { Ok(version) }
    }

    /// Like [`request`](Self::request), in exactly this version.
    pub(super) fn request_in_version<Q: Api>(
        &mut self,
        request: &Q,
        version: i16,
        timeout: Duration,
    ) -> Result<Answer<Q>, Error> {
        let in_flight = InFlight { key: Q::KEY, version, correlation_id: self.next_correlation_id };
        let frame = self.frame(&in_flight, request)?;
        let mut reply = None;
        self.exchange(Q::KEY, frame, timeout, &mut |frame| {
            Ok(reply.insert(Answer::new(&in_flight, frame)?).throttled())
        })?;
        Ok(reply.unwrap_or_else(|| unreachable!("the exchange stored its answer")))
    }

    /// Sends a frame, and reads frames until `accept` takes one as the response and returns its throttle time.
    fn exchange(
        &mut self,
        api: ApiKey,
        frame: Vec<u8>,
        timeout: Duration,
        accept: &mut dyn FnMut(Vec<u8>) -> Result<Duration, AnswerError>,
    ) -> Result<(), Error> {
        // The timeout starts when throttling ends, because the broker does not read the request before that.
        let deadline = Instant::now().max(self.throttled_until) + timeout;
        self.send(frame, deadline)?;
        let throttled = loop {
            match accept(self.receive(deadline).map_err(|cause| self.receive_error(cause, api, timeout))?) {
                Ok(throttled) => break throttled,
                // Skip the response to an earlier request that was sent without waiting.
                Err(AnswerError::OtherRequest { got, expected }) if (0..expected).contains(&got) => {}
                Err(error) => return Err(self.response_error(api, error)),
            }
        };
        self.throttled_until = Instant::now() + throttled;
        Ok(())
    }

    fn send(&mut self, frame: Vec<u8>, deadline: Instant) -> Result<(), Error> {
        self.next_correlation_id += 1;
        let sent = set_timeouts(&self.stream.socket, deadline).and_then(|()| {
            // The SASL session must be renewed before it expires (KIP-368).
            if self.stream.is_expiring() {
                self.stream.log_in()?;
            }
            self.stream.send(frame)
        });
        sent.map_err(|cause| self.disconnect_error(cause))
    }

    fn receive_error(&self, cause: io::Error, api: ApiKey, after: Duration) -> Error {
        if is_timeout(&cause) { self.timeout_error(api, after) } else { self.disconnect_error(cause) }
    }

    /// Reads the next frame.
    fn receive(&mut self, deadline: Instant) -> io::Result<Vec<u8>> {
        Incoming::new(RESPONSE_BYTES_MAX).read(&mut DeadlineReader { stream: &mut self.stream, deadline })
    }

    /// Encodes a request as a frame.
    pub(super) fn frame<Q: Api>(&self, in_flight: &InFlight, request: &Q) -> Result<Vec<u8>, Error> {
        let InFlight { key: api, version, .. } = *in_flight;
        let frame = in_flight.frame(&self.client_id, |w| request.encode(w, version));
        frame.map_err(|cause| Error::Unsayable { address: self.address.clone(), api, version, cause })
    }

    /// The error for a frame that is not the expected response.
    pub(super) fn response_error(&self, api: ApiKey, error: AnswerError) -> Error {
        match error {
            AnswerError::Unreadable(cause) => Error::Unreadable { address: self.address.clone(), api, cause },
            AnswerError::OtherRequest { got, .. } => self
                .disconnect_error(io::Error::new(io::ErrorKind::InvalidData, format!("a response to request {got}"))),
        }
    }

    pub(super) fn disconnect_error(&self, cause: io::Error) -> Error {
        Error::Lost { address: self.address.clone(), cause }
    }

    pub(super) fn timeout_error(&self, api: ApiKey, after: Duration) -> Error {
        Error::Late { address: self.address.clone(), api, after }
    }
}

/// Applies one deadline to any number of reads.
struct DeadlineReader<'s> {
    stream: &'s mut Stream,
    deadline: Instant,
}

impl Read for DeadlineReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.stream.socket.set_read_timeout(Some(time_left(self.deadline)?))?;
        self.stream.read(into)
    }
}

fn set_timeouts(stream: &TcpStream, deadline: Instant) -> io::Result<()> {
    stream.set_read_timeout(Some(time_left(deadline)?))?;
    stream.set_write_timeout(Some(time_left(deadline)?))
}

/// The time until `deadline`. Fails once it has passed, because a socket timeout of zero would mean no timeout.
fn time_left(deadline: Instant) -> io::Result<Duration> {
    let time_left = deadline.saturating_duration_since(Instant::now());
    if time_left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(time_left) }
}

/// Whether a read timed out. The kernel reports that as `EWOULDBLOCK`.
pub(super) fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}
