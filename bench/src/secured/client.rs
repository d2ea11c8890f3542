//! A busy-polling client that repeats one request on one connection, with or without TLS.

use crate::frames::ResponseError;
use crate::load::Pace;
use crate::stats::Latency;
use crate::wan::Failure;
use protocol::client::Incoming;
use security::client::{Protection, Stream};
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

pub(super) const HOST: &str = "localhost";
const TIMEOUT: Duration = Duration::from_secs(60);
/// The receive buffer holds several of the largest responses.
const READ_BUFFER_BYTES: usize = 4 << 20;

pub(super) struct Client(Stream);

/// The request to repeat, its response check, and its pace.
#[derive(Clone, Copy)]
pub(super) struct Load<'a> {
    pub(super) request: &'a [u8],
    pub(super) check: fn(&[u8]) -> Result<(), ResponseError>,
    pub(super) pace: Pace,
}

#[derive(Default)]
pub(super) struct Counted {
    pub(super) per_s: f64,
    /// The bytes of requests and responses together.
    pub(super) bytes: usize,
    /// Measured from each request's scheduled time.
    pub(super) latencies: Latency,
}

impl Client {
    pub(super) fn connect(address: SocketAddr, protection: &Protection) -> io::Result<Client> {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        protection.open(socket, HOST).map(Client)
    }

    /// Sends one request, and returns the response without its length prefix.
    pub(super) fn send_request(&mut self, request: &[u8]) -> io::Result<Vec<u8>> {
        self.0.send(request.to_vec())?;
        Incoming::new(READ_BUFFER_BYTES).read(&mut self.0)
    }

    /// Sends requests while `should_continue`, which every iteration calls, and then waits for the last responses.
    pub(super) fn run(
        &mut self,
        load: Load<'_>,
        mut should_continue: impl FnMut() -> io::Result<bool>,
    ) -> Result<Counted, Failure> {
        self.0.socket.set_nonblocking(true)?;
        let (begin, mut counted) = (Instant::now(), Counted::default());
        let (mut request_count, mut dues, mut is_sending) = (0_u32, VecDeque::<Instant>::new(), true);
        let (mut out, mut sent, mut buffer, mut received) = (Vec::new(), 0, vec![0; READ_BUFFER_BYTES], 0);
        while is_sending || !dues.is_empty() {
            is_sending = is_sending && should_continue()?;
            let (now, mut requests) = (Instant::now(), Vec::new());
            while let Some(due) = match load.pace {
                _ if !is_sending || sent < out.len() => None,
                Pace::Closed { depth } => (dues.len() < depth).then_some(now),
                Pace::Open { per_s } => {
                    Some(begin + Duration::from_secs_f64(f64::from(request_count) / per_s)).filter(|due| *due <= now)
                }
            } {
                requests.extend_from_slice(load.request);
                dues.push_back(due);
                request_count += 1;
            }
            if !requests.is_empty() {
                (out, sent) = (self.0.seal(requests)?, 0);
            }
            if sent < out.len() {
                sent += nonblocking(self.0.socket.write(&out[sent..]))?;
            }
            received += nonblocking(self.0.read(&mut buffer[received..]))?;
            let (now, mut at) = (Instant::now(), 0);
            while let Some((len, rest)) = buffer[at..received].split_first_chunk()
                && let Some(response) = rest.get(..u32::from_be_bytes(*len) as usize)
            {
                (load.check)(response)?;
                counted.latencies.record(now - dues.pop_front().ok_or("a response without a request")?);
                counted.bytes += load.request.len() + response.len();
                at += 4 + response.len();
            }
            if at > 0 {
                buffer.copy_within(at..received, 0);
                received -= at;
            } else if dues.front().is_some_and(|due| now - *due > TIMEOUT) {
                return Err("the broker does not respond".into());
            }
        }
        self.0.socket.set_nonblocking(false)?;
        Ok(Counted { per_s: f64::from(request_count) / begin.elapsed().as_secs_f64(), ..counted })
    }
}

/// The byte count of a non-blocking read or write, or 0 if it would block.
pub(super) fn nonblocking(moved: io::Result<usize>) -> io::Result<usize> {
    match moved {
        Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
        moved => moved,
    }
}
