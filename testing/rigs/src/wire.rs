//! One blocking connection: frames out, frames in. What the frames mean is in [`requests`](crate::requests).

use protocol::EncodeError;
use protocol::client::{Answer, AnswerError, Api, InFlight, Incoming};
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The response timeout in the absence of faults.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// The connection broke, as is expected during a fault.
    #[error("the connection: {0}")]
    Broken(#[from] io::Error),
    /// The response is invalid, which is always a violation.
    #[error(transparent)]
    Response(#[from] AnswerError),
    /// The request could not be encoded.
    #[error("encoding a request: {0}")]
    Request(#[from] EncodeError),
    /// The broker returned an error for a request that must succeed.
    #[error("{what}: the broker returned error {code}")]
    Rejected {
        /// The request.
        what: String,
        /// Kafka's error code.
        code: i16,
    },
}

impl WireError {
    /// Whether this is a wrong response, which no fault can explain.
    pub fn is_violation(&self) -> bool {
        match self {
            WireError::Broken(error) => error.kind() == io::ErrorKind::InvalidData,
            WireError::Rejected { .. } => false,
            WireError::Response(_) | WireError::Request(_) => true,
        }
    }
}

/// A blocking connection to a broker.
#[derive(Debug)]
pub struct Connection {
    stream: TcpStream,
    incoming: Incoming,
    next: i32,
}

impl Connection {
    /// A new connection to the broker at `address`.
    pub fn open(address: SocketAddr) -> Result<Connection, WireError> {
        Connection::open_with_timeout(address, TIMEOUT)
    }

    /// As [`Connection::open`], with this timeout for each read and write.
    pub fn open_with_timeout(address: SocketAddr, timeout: Duration) -> Result<Connection, WireError> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_nodelay(true)?;
        Ok(Connection { stream, incoming: Incoming::default(), next: 0 })
    }

    /// Sends a request without waiting for its response. Responses arrive in request order.
    pub fn send<Q: Api>(&mut self, version: i16, request: &Q) -> Result<InFlight, WireError> {
        let in_flight = InFlight { key: Q::KEY, version, correlation_id: self.next };
        let frame = in_flight.frame("rigs", |w| request.encode(w, version))?;
        self.next += 1;
        self.stream.write_all(&frame)?;
        Ok(in_flight)
    }

    /// Reads the response to the oldest request in flight.
    pub fn receive<Q: Api>(&mut self, request: InFlight) -> Result<Answer<Q>, WireError> {
        let frame = self.incoming.read(&mut self.stream)?;
        Ok(Answer::new(&request, frame)?)
    }

    /// Sends a request and reads its response.
    pub fn call<Q: Api>(&mut self, version: i16, request: &Q) -> Result<Answer<Q>, WireError> {
        let in_flight = self.send(version, request)?;
        self.receive(in_flight)
    }
}
