//! TLS of one connection, without its socket: what was received goes in, what is to be sent comes out. Records are decrypted where they
//! lie; only one that a receive has cut in two is moved.

use super::subject;
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedConnectionCommon, UnbufferedStatus, WriteTraffic};
use rustls::{AlertDescription, Error};
use std::fmt;
use std::ops::Deref;

const HEADER_BYTES: usize = 5;
/// Most plain bytes of a record.
const RECORD_BYTES: usize = 16 << 10;
/// What a record adds to them at most, with some room for a key update.
const OVERHEAD_BYTES: usize = 128;
/// The first byte of a handshake's record, and of an alert's.
const HANDSHAKE: u8 = 0x16;
const ALERT: u8 = 0x15;

/// Why a connection cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// Its first bytes are not TLS.
    #[error("the peer does not speak TLS")]
    NotTls,
    /// The handshake or a record.
    #[error("TLS fails: {0}")]
    Failed(String),
}

impl From<Error> for SessionError {
    fn from(error: Error) -> Self {
        use AlertDescription::{BadCertificate, CertificateRequired, CertificateUnknown, HandshakeFailure, UnknownCA};
        SessionError::Failed(match error {
            Error::General(why) => why,
            Error::NoCertificatesPresented => {
                "it shows no certificate of an authority that is believed here, and ssl.client.auth is required"
                    .to_owned()
            }
            Error::AlertReceived(CertificateRequired) => {
                "it asks for a certificate; set ssl.keystore.location".to_owned()
            }
            Error::AlertReceived(alert @ (BadCertificate | CertificateUnknown | UnknownCA | HandshakeFailure)) => {
                format!(
                    "it refuses the handshake ({alert:?}), most often for the certificate that it was shown; its log says why"
                )
            }
            Error::AlertReceived(AlertDescription::ProtocolVersion) => {
                "it speaks no TLS, or none of ssl.enabled.protocols; is security.protocol that of its listener?"
                    .to_owned()
            }
            Error::PeerIncompatible(why) => {
                format!(
                    "no version, cipher suite or key type is spoken by both ({why:?}); see ssl.enabled.protocols and ssl.cipher.suites"
                )
            }
            error => error.to_string(),
        })
    }
}

/// Server or client; rustls has no trait for what they share.
pub trait Side: Deref<Target = UnbufferedConnectionCommon<Self::Data>> {
    /// rustls' name for the side.
    type Data;
    /// rustls' `process_tls_records`.
    fn process<'c, 'i>(&'c mut self, records: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data>;
}

impl Side for UnbufferedServerConnection {
    type Data = ServerConnectionData;
    fn process<'c, 'i>(&'c mut self, records: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(records)
    }
}

impl Side for UnbufferedClientConnection {
    type Data = ClientConnectionData;
    fn process<'c, 'i>(&'c mut self, records: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(records)
    }
}

/// A listener's.
pub type ServerSession = Session<UnbufferedServerConnection>;
/// A client's.
pub type ClientSession = Session<UnbufferedClientConnection>;

/// Calling order: [`receive`](Session::receive) whatever arrives, and send what [`seal`](Session::seal) gives, which is to be called
/// whenever [`has_words`](Session::has_words). After an error only [`last_words`](Session::last_words).
pub struct Session<S> {
    side: S,
    /// The beginning of a record, or of a handshake's message.
    partial: Vec<u8>,
    /// What the protocol itself has to send.
    words: Vec<u8>,
    has_heard: bool,
    has_ended: bool,
}

impl<S> fmt::Debug for Session<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Session")
    }
}

impl<S: Side> Session<S> {
    pub(super) fn new(side: S) -> Self {
        Session { side, partial: Vec::new(), words: Vec::new(), has_heard: false, has_ended: false }
    }

    /// Nothing can be sealed yet.
    pub fn is_handshaking(&self) -> bool {
        self.side.is_handshaking()
    }

    /// The protocol has something of its own to send.
    pub fn has_words(&self) -> bool {
        !self.words.is_empty()
    }

    /// The peer has said that nothing more comes.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Bytes of memory that wait for the rest of their record.
    pub fn held_bytes(&self) -> usize {
        self.partial.capacity()
    }

    /// Of the certificate that the peer has shown.
    pub fn subject(&self) -> Option<String> {
        subject(self.side.peer_certificates()?.first()?)
    }

    /// Decrypts `bytes`, which it overwrites, and gives what is plain to `take`.
    pub fn receive(&mut self, mut bytes: &mut [u8], mut take: impl FnMut(&[u8])) -> Result<(), SessionError> {
        if let Some(first) = bytes.first()
            && !std::mem::replace(&mut self.has_heard, true)
            && ![HANDSHAKE, ALERT].contains(first)
        {
            return Err(SessionError::NotTls);
        }
        while !self.partial.is_empty() && !bytes.is_empty() && !self.has_ended {
            // A wrong guess, where rustls has rewritten a handshake's records, only moves more than was needed.
            let whole = match self.partial[..] {
                [_, _, _, high, low, ..] => HEADER_BYTES + usize::from(u16::from_be_bytes([high, low])),
                _ => HEADER_BYTES,
            };
            let missing = whole.checked_sub(self.partial.len()).filter(|missing| *missing > 0);
            let (now, later) = bytes.split_at_mut(missing.unwrap_or(usize::MAX).min(bytes.len()));
            let mut partial = std::mem::take(&mut self.partial);
            partial.extend_from_slice(now);
            let used = self.drive(&mut partial, &mut take, |_, _| Ok(()))?;
            if used < partial.len() {
                partial.drain(..used);
                self.partial = partial;
            }
            bytes = later;
        }
        if !bytes.is_empty() && !self.has_ended {
            let used = self.drive(bytes, &mut take, |_, _| Ok(()))?;
            self.partial = bytes[used..].to_vec();
        }
        Ok(())
    }

    /// What is to be sent so that the peer gets `parts`, behind what the protocol has to say. During the handshake there can be no parts.
    pub fn seal(&mut self, parts: &[impl AsRef<[u8]>]) -> Result<Vec<u8>, SessionError> {
        let mut left: usize = parts.iter().map(|part| part.as_ref().len()).sum();
        let room = left + (left / RECORD_BYTES + 1) * OVERHEAD_BYTES;
        let mut partial = std::mem::take(&mut self.partial);
        let used = self.drive(&mut partial, &mut |_| {}, |mut traffic, out| {
            out.reserve(room);
            let mut record = |plain: &[u8]| {
                let at = out.len();
                out.resize(at + plain.len() + OVERHEAD_BYTES, 0);
                let len = traffic.encrypt(plain, &mut out[at..]).map_err(|error| Error::General(error.to_string()))?;
                out.truncate(at + len);
                left -= plain.len();
                Ok::<(), Error>(())
            };
            // Small parts share a record.
            let mut shared = Vec::new();
            for mut part in parts.iter().map(AsRef::as_ref) {
                while !part.is_empty() {
                    let (now, later) = part.split_at(part.len().min(RECORD_BYTES - shared.len()));
                    if now.len() == RECORD_BYTES || parts.len() == 1 {
                        record(now)?;
                    } else {
                        shared.extend_from_slice(now);
                    }
                    if shared.len() == RECORD_BYTES {
                        record(&shared)?;
                        shared.clear();
                    }
                    part = later;
                }
            }
            if shared.is_empty() { Ok(()) } else { record(&shared) }
        })?;
        partial.drain(..used);
        self.partial = partial;
        if left > 0 {
            Err(SessionError::Failed("nothing can be sent".to_owned()))
        } else {
            Ok(std::mem::take(&mut self.words))
        }
    }

    /// The alert that tells the peer of an error.
    pub fn last_words(&mut self) -> Vec<u8> {
        while self.side.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(mut data)) = self.side.process(&mut []).state
        {
            append(&mut self.words, |room| data.encode(room));
        }
        std::mem::take(&mut self.words)
    }

    /// Works through `records` until more are needed; how many bytes are done with. If data can be sent by then, `write` may.
    fn drive(
        &mut self,
        records: &mut [u8],
        take: &mut impl FnMut(&[u8]),
        write: impl FnOnce(WriteTraffic<'_, S::Data>, &mut Vec<u8>) -> Result<(), Error>,
    ) -> Result<usize, SessionError> {
        let mut used = 0;
        loop {
            let UnbufferedStatus { discard, state } = self.side.process(&mut records[used..]);
            used += discard;
            match state? {
                ConnectionState::ReadTraffic(mut traffic) => {
                    while let Some(record) = traffic.next_record().transpose()? {
                        used += record.discard;
                        take(record.payload);
                    }
                }
                ConnectionState::EncodeTlsData(mut data) => append(&mut self.words, |room| data.encode(room)),
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::PeerClosed => self.has_ended = true,
                ConnectionState::WriteTraffic(traffic) => return Ok(write(traffic, &mut self.words).map(|()| used)?),
                _ => return Ok(used),
            }
        }
    }
}

/// Asks `encode` how much room it needs, and gives it that.
fn append(out: &mut Vec<u8>, mut encode: impl FnMut(&mut [u8]) -> Result<usize, EncodeError>) {
    if let Err(EncodeError::InsufficientSize(wanted)) = encode(&mut []) {
        let at = out.len();
        out.resize(at + wanted.required_size, 0);
        let len = encode(&mut out[at..]).unwrap_or(0);
        out.truncate(at + len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Keys;
    use crate::listener::Certificates;
    use crate::tls::Stores;
    use crate::tls::authority::Authority;
    use crate::tls::config::{Acceptor, Connector};
    use std::collections::BTreeMap;

    /// Gives `bytes` to a side in pieces; what it makes plain of them.
    fn feed(to: &mut Session<impl Side>, mut bytes: Vec<u8>, piece: usize) -> Result<Vec<u8>, SessionError> {
        let mut plain = Vec::new();
        bytes.chunks_mut(piece).try_for_each(|piece| to.receive(piece, |bytes| plain.extend_from_slice(bytes)))?;
        Ok(plain)
    }

    fn connect(version: &str, host: &str, piece: usize) -> Result<(ClientSession, ServerSession), SessionError> {
        let authority = Authority::new("all").unwrap();
        let own = authority.issue("a, b", &["node".to_owned()]).unwrap();
        let values = [
            ("ssl.keystore.key", &*own),
            ("ssl.keystore.certificate.chain", &own),
            ("ssl.truststore.certificates", &authority.certificate),
            ("ssl.enabled.protocols", version),
        ];
        let values = BTreeMap::from(values.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let keys = Keys::new(&values);
        let acceptor = Acceptor::read(keys, &Stores::of(keys).unwrap(), Certificates::Required, &mut Vec::new());
        let (mut client, mut server) = (Connector::read(keys).unwrap().begin(host).unwrap(), acceptor.unwrap().begin());
        while client.is_handshaking() || server.is_handshaking() {
            feed(&mut server, client.seal(&[b""])?, piece)?;
            feed(&mut client, server.seal(&[b""])?, piece)?;
        }
        Ok((client, server))
    }

    #[test]
    fn bytes_arrive_however_they_are_cut() {
        let parts: Vec<Vec<u8>> =
            [3, 40_000, 1, 16_384, 0, 7].iter().map(|len| (0..*len).map(|n| (n % 251) as u8).collect()).collect();
        for (version, piece) in
            ["TLSv1.2", "TLSv1.3"].into_iter().flat_map(|it| [1, 7, 5_000, 1 << 20].map(|piece| (it, piece)))
        {
            let (mut client, mut server) = connect(version, "node", piece).unwrap();
            assert_eq!(server.subject().as_deref(), Some("CN=a\\, b"));
            assert!(feed(&mut server, client.seal(&parts).unwrap(), piece).unwrap() == parts.concat());
            assert!(feed(&mut client, server.seal(&parts[1..2]).unwrap(), piece).unwrap() == parts[1]);
            assert_eq!(server.held_bytes(), 0, "an idle connection keeps no buffer");
        }
    }

    #[test]
    fn a_wrong_host_a_flipped_bit_and_plaintext_are_refused() {
        assert!(
            connect("TLSv1.3", "other", 100).unwrap_err().to_string().contains("not valid for other, but for [node]")
        );
        let (mut client, mut server) = connect("TLSv1.3", "node", 100).unwrap();
        let mut sealed = client.seal(&[b"hello"]).unwrap();
        sealed[7] ^= 1;
        assert!(feed(&mut server, sealed, 100).is_err());
        assert!(feed(&mut client, server.last_words(), 100).unwrap_err().to_string().contains("BadRecordMac"));
        server.has_heard = false;
        assert_eq!(feed(&mut server, vec![0, 0, 0, 9], 100), Err(SessionError::NotTls));
    }
}
