//! A client's TLS and SASL configuration, and a blocking connection that uses it. For the command line, and for a node
//! before its shards start.

use crate::kerberos;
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

/// Maximum size of one socket read.
const READ_BYTES: usize = 64 << 10;
/// Maximum size of a response during authentication.
const ANSWER_BYTES_MAX: usize = 512 << 10;

/// TLS, SASL, both or neither.
#[derive(Clone, Debug, Default)]
pub struct Protection {
    /// Present if the security protocol uses TLS.
    pub tls: Option<Connector>,
    /// Present if the security protocol uses SASL.
    pub login: Option<Arc<Credentials>>,
}

impl Protection {
    /// Reads the configuration from a client's properties; blocks.
    pub fn of_client(keys: Keys<'_>, protocol: Protocol) -> Result<Protection, SettingError> {
        let login = protocol.has_sasl().then(|| Credentials::of_client(keys)).transpose()?;
        Ok(Protection {
            tls: protocol.has_tls().then(|| Connector::read(keys)).transpose()?,
            login: login.map(Arc::new),
        })
    }

    /// Performs the TLS handshake and SASL authentication on `socket`, which is connected to `host` and has its
    /// timeouts set. A rejection is reported as `PermissionDenied`.
    pub fn open(&self, socket: TcpStream, host: &str) -> io::Result<Stream> {
        let tls = self.tls.as_ref().map(|tls| tls.begin(host)).transpose().map_err(refusal)?;
        let mut stream = Stream {
            socket,
            host: host.to_owned(),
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

/// A connection to a broker. Reads return plaintext.
#[derive(Debug)]
pub struct Stream {
    /// Exposed for setting timeouts and for writing the output of [`Stream::seal`].
    pub socket: TcpStream,
    host: String,
    tls: Option<ClientSession>,
    /// The buffer for socket reads.
    room: Vec<u8>,
    /// Decrypted bytes, and how many of them were consumed.
    plain: Vec<u8>,
    read: usize,
    login: Option<Arc<Credentials>>,
    renew_at: Option<Instant>,
}

impl Stream {
    /// Encrypts `bytes` if the connection uses TLS. The results must be written to the socket in call order.
    pub fn seal(&mut self, bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let Some(tls) = &mut self.tls else { return Ok(bytes) };
        tls.seal(&[bytes]).map_err(io::Error::other)
    }

    /// Encrypts `bytes` if the connection uses TLS, and writes them.
    pub fn send(&mut self, bytes: Vec<u8>) -> io::Result<()> {
        let sealed = self.seal(bytes)?;
        self.socket.write_all(&sealed)
    }

    /// Whether buffered data can be read without waiting for the socket.
    pub fn has_unread(&self) -> bool {
        self.read < self.plain.len()
    }

    /// Whether the session is about to expire, so that it is time to [re-authenticate](Stream::log_in).
    pub fn is_expiring(&self) -> bool {
        self.renew_at.is_some_and(|at| at <= Instant::now())
    }

    /// Authenticates, if the protocol uses SASL. No response may be in flight.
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
        let (mut login, mut frame) = Login::begin_at(credentials, &self.host);
        loop {
            self.send(frame)?;
            let response = match Incoming::new(ANSWER_BYTES_MAX).read(self) {
                // That is how a broker asks for another attempt, so it is no rejection.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof && login.has_sent_ticket() => {
                    let why = "it closed the connection instead of accepting the Kerberos ticket; its log says why";
                    return Err(io::Error::new(io::ErrorKind::ConnectionAborted, why));
                }
                response => response?,
            };
            let progress = match self.socket.read_timeout()? {
                Some(timeout) if login.needs_kdc() => {
                    let (next, progress) = kerberos::answer_within(login, response, timeout)?.map_err(refusal)?;
                    login = next;
                    progress
                }
                _ => login.answered(&response).map_err(refusal)?,
            };
            match progress {
                Progress::Send(next) => frame = next,
                Progress::Done { renew_after_ms } => {
                    self.renew_at = renew_after_ms.and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms)));
                    return Ok(());
                }
            }
        }
    }

    /// Reads from the socket once and decrypts the data. Returns the number of bytes read.
    fn receive(&mut self) -> io::Result<usize> {
        let (Some(tls), room) = (&mut self.tls, &mut self.room) else { return Ok(0) };
        room.resize(READ_BYTES, 0);
        let count = self.socket.read(room)?;
        self.plain.drain(..std::mem::take(&mut self.read));
        if let Err(error) = tls.receive(&mut room[..count], |plain| self.plain.extend_from_slice(plain)) {
            // Send the TLS alert, so that the peer can log the reason too.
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
