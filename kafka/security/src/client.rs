//! What a client shows to brokers, and a blocking connection that has shown it: for the command line, and for a node before its shards run.

use crate::listener::Protocol;
use crate::sasl::client::{Credentials, Login, Progress};
use crate::sasl::proxy::Proxy;
use crate::settings::{Keys, SettingError};
use crate::tls::config::Connector;
use crate::tls::session::ClientSession;
use protocol::client::Incoming;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Most bytes that are read from a socket at a time.
const READ_BYTES: usize = 64 << 10;
/// Longest answer during a login.
const ANSWER_BYTES_MAX: usize = 512 << 10;

/// TLS, SASL, both or neither.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// Where the protocol has TLS.
    pub tls: Option<Connector>,
    /// Where it has SASL.
    pub login: Option<Arc<Credentials>>,
}

impl Protection {
    /// By a client's properties; blocks.
    pub fn of_client(keys: Keys<'_>, protocol: Protocol) -> Result<Protection, SettingError> {
        let login = protocol.has_sasl().then(|| Credentials::of_client(keys)).transpose()?;
        Ok(Protection {
            tls: protocol.has_tls().then(|| Connector::read(keys)).transpose()?,
            login: login.map(Arc::new),
        })
    }

    /// Shakes hands and logs in, on a `socket` to `host` whose timeouts are set. A refusal is `PermissionDenied`.
    pub fn open(&self, socket: TcpStream, host: &str) -> io::Result<Stream> {
        let tls = self.tls.as_ref().map(|tls| tls.begin(host)).transpose().map_err(refusal)?;
        let mut stream = Stream {
            socket,
            tls,
            room: Vec::new(),
            plain: Vec::new(),
            read: 0,
            login: self.login.clone(),
            renew_at: None,
        };
        while stream.tls.as_ref().is_some_and(ClientSession::is_handshaking) {
            stream.send(Vec::new())?;
            if stream.receive()? == 0 {
                return Err(refusal("it has closed the connection in the TLS handshake; is that a listener with TLS?"));
            }
        }
        stream.log_in()?;
        Ok(stream)
    }
}

/// A connection to a broker. What is read from it is plain.
#[derive(Debug)]
pub struct Stream {
    /// For its timeouts, and for what was [sealed](Stream::seal).
    pub socket: TcpStream,
    tls: Option<ClientSession>,
    /// What the socket is read into.
    room: Vec<u8>,
    /// What was decrypted, and how much of it was read.
    plain: Vec<u8>,
    read: usize,
    login: Option<Arc<Credentials>>,
    renew_at: Option<Instant>,
}

impl Stream {
    /// What has to be written to the socket, in the order of the calls, so that the peer gets `bytes`.
    pub fn seal(&mut self, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let Some(tls) = &mut self.tls else { return Ok(bytes) };
        tls.seal(&[bytes]).map_err(io::Error::other)
    }

    /// Seals and writes.
    pub fn send(&mut self, bytes: Vec<u8>) -> io::Result<()> {
        let sealed = self.seal(bytes)?;
        self.socket.write_all(&sealed)
    }

    /// Whether something can be read although the socket has nothing.
    pub fn has_unread(&self) -> bool {
        self.read < self.plain.len()
    }

    /// Whether the session is about to end, so that it is time to [log in](Stream::log_in) again.
    pub fn is_expiring(&self) -> bool {
        self.renew_at.is_some_and(|at| at <= Instant::now())
    }

    /// Logs in, if the protocol has that. No answer may be on its way.
    pub fn log_in(&mut self) -> io::Result<()> {
        let Some(credentials) = self.login.clone() else { return Ok(()) };
        if let Some(proxy) = credentials.proxy() {
            self.login.clone_from(&proxy.own);
            self.log_in()?;

            // Re-authentication cannot change the principal, so the connection ends with the node's session.
            (self.login, self.renew_at) = (None, None);
            self.send(proxy.frame().map_err(refusal)?)?;
            return Proxy::check(&Incoming::new(ANSWER_BYTES_MAX).read(self)?).map_err(refusal);
        }

        credentials.refresh().map_err(refusal)?;
        let (mut login, mut frame) = Login::begin(credentials);
        loop {
            self.send(frame)?;
            match login.answered(&Incoming::new(ANSWER_BYTES_MAX).read(self)?).map_err(refusal)? {
                Progress::Send(next) => frame = next,
                Progress::Done { renew_after_ms } => {
                    self.renew_at = renew_after_ms.and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms)));
                    return Ok(());
                }
            }
        }
    }

    /// Decrypts what one read of the socket brings; how many bytes that were.
    fn receive(&mut self) -> io::Result<usize> {
        let (Some(tls), room) = (&mut self.tls, &mut self.room) else { return Ok(0) };
        room.resize(READ_BYTES, 0);
        let count = self.socket.read(room)?;
        self.plain.drain(..std::mem::take(&mut self.read));
        if let Err(error) = tls.receive(&mut room[..count], |plain| self.plain.extend_from_slice(plain)) {
            // The peer's log should say why, too.
            let _ = self.socket.write_all(&tls.take_alert());
            return Err(refusal(error));
        }
        Ok(count)
    }
}

impl Read for Stream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.tls.is_none() {
            return self.socket.read(into);
        }
        while !self.has_unread() && self.receive()? > 0 {}
        let count = (&self.plain[self.read..]).read(into)?;
        self.read += count;
        Ok(count)
    }
}

fn refusal(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why.to_string())
}
