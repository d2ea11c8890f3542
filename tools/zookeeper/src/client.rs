//! The client side of the protocol, for reads. The caller supplies a connected stream and sets its timeouts.

use crate::limits::SESSION_MS_MAX;
use crate::notice::Reason;
use crate::request::PASSWORD_BYTES;
use crate::wire::{Reader, Writer};
use std::io::{self, Read, Write};

/// Room for the names of 100,000 topics.
const RESPONSE_BYTES_MAX: u32 = 32 << 20;

// `ZooDefs.OpCode`.
const CLOSE: i32 = -11;
const GET_DATA: i32 = 4;
const GET_CHILDREN: i32 = 8;
/// `KeeperException.Code.NONODE`.
const NO_NODE: i32 = -101;

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The znode does not exist.
    #[error("Node does not exist")]
    NoNode,
    /// Any other `KeeperException.Code`.
    #[error("the server refused the request with error {0}")]
    Refused(i32),
    /// The response is not in ZooKeeper's protocol.
    #[error("its response is not in ZooKeeper's protocol")]
    Malformed,
    /// A server without a quorum does this.
    #[error("it closed the connection: it has no quorum yet, or is not a ZooKeeper port")]
    Closed,
    /// The stream's read timeout has passed.
    #[error("it does not respond in time; is it a broker's port?")]
    TimedOut,
    /// The stream failed.
    #[error(transparent)]
    Io(io::Error),
}

impl From<Reason> for ClientError {
    fn from(_: Reason) -> Self {
        ClientError::Malformed
    }
}

impl From<io::Error> for ClientError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => ClientError::Closed,
            io::ErrorKind::WouldBlock => ClientError::TimedOut,
            _ => ClientError::Io(error),
        }
    }
}

/// A znode's data and ZooKeeper's `Stat`. Times are Unix milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are ZooKeeper's")]
pub struct Content {
    pub data: Vec<u8>,
    pub czxid: i64,
    pub mzxid: i64,
    pub ctime: i64,
    pub mtime: i64,
    pub version: i32,
    pub cversion: i32,
    pub aversion: i32,
    pub ephemeral_owner: i64,
    pub data_length: i32,
    pub num_children: i32,
    pub pzxid: i64,
}

/// A session with one request in flight and no pings, so it must not stay idle.
#[derive(Debug)]
pub struct Session<S: Read + Write> {
    stream: S,
    xid: i32,
}

impl<S: Read + Write> Session<S> {
    /// Opens a new session.
    pub fn open(stream: S) -> Result<Self, ClientError> {
        let mut session = Session { stream, xid: 0 };
        session.send(&Writer::default().int(0).long(0).int(SESSION_MS_MAX).long(0).bytes(&[0; PASSWORD_BYTES]))?;

        let response = session.receive()?;
        let r = &mut Reader(&response);
        let (version, timeout_ms) = (r.int()?, r.int()?);
        if version == 0 && timeout_ms > 0 { Ok(session) } else { Err(ClientError::Malformed) }
    }

    /// The names of a znode's children, sorted.
    pub fn children(&mut self, path: &str) -> Result<Vec<String>, ClientError> {
        let body = self.call(GET_CHILDREN, path)?;
        let r = &mut Reader(&body);
        let mut names = (0..r.int()?).map(|_| r.text().map(str::to_owned)).collect::<Result<Vec<_>, _>>()?;
        names.sort();
        Ok(names)
    }

    /// Reads a znode.
    pub fn content(&mut self, path: &str) -> Result<Content, ClientError> {
        let body = self.call(GET_DATA, path)?;
        let r = &mut Reader(&body);
        Ok(Content {
            data: r.bytes()?.to_vec(),
            czxid: r.long()?,
            mzxid: r.long()?,
            ctime: r.long()?,
            mtime: r.long()?,
            version: r.int()?,
            cversion: r.int()?,
            aversion: r.int()?,
            ephemeral_owner: r.long()?,
            data_length: r.int()?,
            num_children: r.int()?,
            pzxid: r.long()?,
        })
    }

    fn call(&mut self, operation: i32, path: &str) -> Result<Vec<u8>, ClientError> {
        self.xid += 1;
        let no_watch = [0];
        self.send(&Writer::default().int(self.xid).int(operation).text(path).raw(&no_watch))?;

        let response = self.receive()?;
        let r = &mut Reader(&response);
        match (r.int()?, r.long()?, r.int()?) {
            (xid, ..) if xid != self.xid => Err(ClientError::Malformed),
            (.., 0) => Ok(r.0.to_vec()),
            (.., NO_NODE) => Err(ClientError::NoNode),
            (.., code) => Err(ClientError::Refused(code)),
        }
    }

    fn send(&mut self, frame: &Writer) -> io::Result<()> {
        self.stream.write_all(&Writer::default().bytes(&frame.0).0)
    }

    fn receive(&mut self) -> Result<Vec<u8>, ClientError> {
        let mut size = [0; 4];
        self.stream.read_exact(&mut size)?;
        let size = u32::from_be_bytes(size);
        if size > RESPONSE_BYTES_MAX {
            return Err(ClientError::Malformed);
        }

        let mut frame = vec![0; size as usize];
        self.stream.read_exact(&mut frame)?;
        Ok(frame)
    }
}

impl<S: Read + Write> Drop for Session<S> {
    fn drop(&mut self) {
        // If this is lost, the session expires.
        let _ = self.send(&Writer::default().int(self.xid + 1).int(CLOSE));
    }
}
