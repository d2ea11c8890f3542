//! The sans-I/O TLS state of one connection. TLS records are decrypted in place; only a record that spans two receives
//! is copied. rustls performs the handshake and is the record layer of TLS 1.2. That of TLS 1.3 is in `records`.

use super::records::{ALERT, HANDSHAKE, HEADER_BYTES, Opened, Out, RECORD_BYTES, Records};
use super::subject;
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::kernel::KernelConnection;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedConnectionCommon, UnbufferedStatus, WriteTraffic};
use rustls::{AlertDescription, Error, ExtractedSecrets, ProtocolVersion};
use std::fmt;
use std::ops::Deref;

/// An upper bound on the bytes that a TLS 1.2 record adds to its plaintext.
const OVERHEAD_BYTES: usize = 128;
/// The maximum ciphertext length of a record in any TLS version.
const SEALED_BYTES_MAX: usize = RECORD_BYTES + 2048;

/// A fatal error of a TLS session.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// Its first bytes are not TLS.
    #[error("the peer does not speak TLS")]
    NotTls,
    /// The handshake failed, or a record could not be decrypted or encrypted.
    #[error("TLS error: {0}")]
    Failed(String),
}

impl From<Error> for SessionError {
    fn from(error: Error) -> Self {
        use AlertDescription::{BadCertificate, CertificateRequired, CertificateUnknown, HandshakeFailure, UnknownCA};
        SessionError::Failed(match error {
            Error::General(why) => why,
            Error::NoCertificatesPresented => {
                "the client presented no certificate from a trusted CA, and ssl.client.auth is required".to_owned()
            }
            Error::AlertReceived(CertificateRequired) => {
                "the server requires a client certificate (mTLS); set ssl.keystore.location".to_owned()
            }
            Error::AlertReceived(alert @ (BadCertificate | CertificateUnknown | UnknownCA | HandshakeFailure)) => {
                format!(
                    "it refuses the handshake ({alert:?}), usually because it rejects the certificate; its log says why"
                )
            }
            Error::AlertReceived(AlertDescription::ProtocolVersion) => {
                "it speaks no TLS, or none of ssl.enabled.protocols; is security.protocol that of its listener?"
                    .to_owned()
            }
            Error::PeerIncompatible(why) => {
                format!(
                    "no version, cipher suite or key type is supported by both sides ({why:?}); see ssl.enabled.protocols and ssl.cipher.suites"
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
    /// Whether this is the client side.
    const IS_CLIENT: bool;
    /// rustls' `dangerous_into_kernel_connection`.
    fn into_keys(self) -> Result<(ExtractedSecrets, KernelConnection<Self::Data>), Error>;
    /// rustls' `process_tls_records`.
    fn process<'c, 'i>(&'c mut self, records: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data>;
}

impl Side for UnbufferedServerConnection {
    type Data = ServerConnectionData;
    const IS_CLIENT: bool = false;
    fn into_keys(self) -> Result<(ExtractedSecrets, KernelConnection<Self::Data>), Error> {
        self.dangerous_into_kernel_connection()
    }
    fn process<'c, 'i>(&'c mut self, records: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(records)
    }
}

impl Side for UnbufferedClientConnection {
    type Data = ClientConnectionData;
    const IS_CLIENT: bool = true;
    fn into_keys(self) -> Result<(ExtractedSecrets, KernelConnection<Self::Data>), Error> {
        self.dangerous_into_kernel_connection()
    }
    fn process<'c, 'i>(&'c mut self, records: &'i mut [u8]) -> UnbufferedStatus<'c, 'i, Self::Data> {
        self.process_tls_records(records)
    }
}

/// The session of an accepted connection.
pub type ServerSession = Session<UnbufferedServerConnection>;
/// The session of an outgoing connection.
pub type ClientSession = Session<UnbufferedClientConnection>;

/// The TLS state of one connection. Pass all received bytes to [`receive`](Session::receive), and send the result of
/// [`seal`](Session::seal). Call that also without data whenever [`wants_write`](Session::wants_write) is true. After
/// an error, call only [`take_alert`](Session::take_alert).
pub struct Session<S: Side> {
    layer: Layer<S>,
    /// The bytes of an incomplete record.
    partial: Vec<u8>,
    /// Handshake messages and alerts that are waiting to be sent.
    unsent: Vec<u8>,
    /// The subject of the peer's certificate, once the handshake is complete.
    subject: Option<String>,
    is_handshaking: bool,
    has_received: bool,
    has_ended: bool,
}

/// The record layer in use, which owns the traffic keys.
enum Layer<S: Side> {
    /// The handshake, and all of TLS 1.2. The vector holds records that rustls has not consumed, because their message
    /// is incomplete.
    Rustls(Box<S>, Vec<u8>),
    Tls13(Box<Records<S::Data>>),
    /// Extracting the keys from rustls failed, so the session is unusable.
    Broken,
}

impl<S: Side> fmt::Debug for Session<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Session")
    }
}

impl<S: Side> Session<S> {
    pub(super) fn new(side: S) -> Self {
        let (layer, partial, unsent) = (Layer::Rustls(Box::new(side), Vec::new()), Vec::new(), Vec::new());
        Session { layer, partial, unsent, subject: None, is_handshaking: true, has_received: false, has_ended: false }
    }

    /// Whether the handshake is incomplete, so that no application data can be sent yet.
    pub fn is_handshaking(&self) -> bool {
        self.is_handshaking
    }

    /// Whether TLS has records of its own to send, such as handshake messages.
    pub fn wants_write(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Whether the peer has sent `close_notify`.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// The memory that an incomplete record holds, in bytes.
    pub fn held_bytes(&self) -> usize {
        self.partial.capacity()
    }

    /// The subject of the peer's certificate, if it presented one.
    pub fn subject(&self) -> Option<String> {
        self.subject.clone()
    }

    /// Decrypts `bytes` in place, and passes the plaintext to `on_plaintext`.
    pub fn receive(&mut self, mut bytes: &mut [u8], mut on_plaintext: impl FnMut(&[u8])) -> Result<(), SessionError> {
        if let Some(first) = bytes.first()
            && !std::mem::replace(&mut self.has_received, true)
            && ![HANDSHAKE, ALERT].contains(first)
        {
            return Err(SessionError::NotTls);
        }
        while !bytes.is_empty() && !self.has_ended {
            let is_whole = self.partial.is_empty() && record_len(bytes) <= bytes.len();
            let wanted = if is_whole { record_len(bytes) } else { record_len(&self.partial) - self.partial.len() };
            let (now, later) = bytes.split_at_mut(wanted.min(bytes.len()));
            if is_whole {
                self.open(now, &mut on_plaintext)?;
            } else {
                self.partial.reserve_exact(wanted.min(16 * now.len()));
                self.partial.extend_from_slice(now);
                if self.partial.len() == record_len(&self.partial) {
                    let mut record = std::mem::take(&mut self.partial);
                    self.open(&mut record, &mut on_plaintext)?;
                }
            }
            bytes = later;
        }
        Ok(())
    }

    /// Decrypts one record. Records are passed singly, so that rustls consumes none beyond the end of a TLS 1.3
    /// handshake.
    fn open(&mut self, record: &mut [u8], on_plaintext: &mut impl FnMut(&[u8])) -> Result<(), Error> {
        let (side, unconsumed) = match &mut self.layer {
            Layer::Rustls(side, unconsumed) => (side, unconsumed),
            Layer::Tls13(records) => {
                match records.open(record)? {
                    Opened::Data(plain) => on_plaintext(plain),
                    Opened::CloseNotify => self.has_ended = true,
                }
                return Ok(());
            }
            Layer::Broken => return Err(Error::DecryptError),
        };
        let mut drive = |records: &mut [u8]| {
            drive(&mut **side, records, &mut self.unsent, &mut self.has_ended, on_plaintext, |_, _| Ok(()))
        };
        if unconsumed.is_empty() {
            let used = drive(record)?;
            *unconsumed = record[used..].to_vec();
        } else {
            unconsumed.extend_from_slice(record);
            let used = drive(unconsumed)?;
            *unconsumed = unconsumed.split_off(used);
        }
        if !self.is_handshaking || side.is_handshaking() {
            return Ok(());
        }
        self.is_handshaking = false;
        self.subject = side.peer_certificates().and_then(|chain| subject(chain.first()?));
        if side.protocol_version() == Some(ProtocolVersion::TLSv1_3)
            && unconsumed.is_empty()
            && let Layer::Rustls(side, _) = std::mem::replace(&mut self.layer, Layer::Broken)
        {
            self.layer = Layer::Tls13(Box::new(Records::new(side.into_keys()?, S::IS_CLIENT)?));
        }
        Ok(())
    }

    /// Encrypts `parts`, and returns the records to send, preceded by any pending handshake messages. During the
    /// handshake, `parts` must be empty.
    pub fn seal(&mut self, parts: &[impl AsRef<[u8]>]) -> Result<Vec<u8>, SessionError> {
        let mut is_sealed = parts.iter().all(|part| part.as_ref().is_empty());
        match &mut self.layer {
            Layer::Tls13(records) => {
                is_sealed = records.seal(parts, &mut Out::appending_to(&mut self.unsent)).map(|()| true)?;
            }
            Layer::Rustls(side, unconsumed) => {
                let write = |mut traffic: WriteTraffic<'_, S::Data>, out: &mut Vec<u8>| {
                    let joined;
                    let plain = match parts {
                        [part] => part.as_ref(),
                        _ => {
                            joined = Vec::from_iter(parts.iter().map(AsRef::as_ref)).concat();
                            &joined
                        }
                    };
                    let at = out.len();
                    out.resize(at + plain.len() + (plain.len() / RECORD_BYTES + 1) * OVERHEAD_BYTES, 0);
                    let len =
                        traffic.encrypt(plain, &mut out[at..]).map_err(|error| Error::General(error.to_string()))?;
                    out.truncate(at + len);
                    is_sealed = true;
                    Ok(())
                };
                let used = drive(&mut **side, unconsumed, &mut self.unsent, &mut self.has_ended, &mut |_| {}, write)?;
                unconsumed.drain(..used);
            }
            Layer::Broken => {}
        }
        if is_sealed {
            Ok(std::mem::take(&mut self.unsent))
        } else {
            Err(SessionError::Failed("nothing can be sent".to_owned()))
        }
    }

    /// As [`Session::seal`], but overwrites the start of `buffer`, and returns the length of the records. With TLS 1.3,
    /// a reused buffer is not zeroed first.
    pub fn seal_into(&mut self, parts: &[impl AsRef<[u8]>], buffer: &mut Vec<u8>) -> Result<usize, SessionError> {
        let Layer::Tls13(records) = &mut self.layer else {
            *buffer = self.seal(parts)?;
            return Ok(buffer.len());
        };
        let (mut out, unsent) = (Out { buffer, len: 0 }, std::mem::take(&mut self.unsent));
        out.extend_by(unsent.len()).copy_from_slice(&unsent);
        records.seal(parts, &mut out)?;
        Ok(out.len)
    }

    /// The alert that tells the peer of an error.
    pub fn take_alert(&mut self) -> Vec<u8> {
        match &mut self.layer {
            Layer::Rustls(side, _) => {
                while side.wants_write()
                    && let Ok(ConnectionState::EncodeTlsData(mut data)) = side.process(&mut []).state
                {
                    append(&mut self.unsent, |buffer| data.encode(buffer));
                }
            }
            Layer::Tls13(records) => records.seal_alert(&mut Out::appending_to(&mut self.unsent)),
            Layer::Broken => {}
        }
        std::mem::take(&mut self.unsent)
    }
}

/// The length, with its header, of the record that begins with `front`. For an incomplete or invalid header it is the
/// header's length, so an invalid one is rejected without waiting for a body.
fn record_len(front: &[u8]) -> usize {
    let len = match *front {
        [0x14..=0x17, 3, _, high, low, ..] => usize::from(u16::from_be_bytes([high, low])),
        _ => 0,
    };
    HEADER_BYTES + if len <= SEALED_BYTES_MAX { len } else { 0 }
}

/// Has rustls process `records` until it needs more input, and returns the bytes consumed. Calls `write` if application
/// data can be sent by then.
fn drive<S: Side>(
    side: &mut S,
    records: &mut [u8],
    unsent: &mut Vec<u8>,
    has_ended: &mut bool,
    on_plaintext: &mut impl FnMut(&[u8]),
    write: impl FnOnce(WriteTraffic<'_, S::Data>, &mut Vec<u8>) -> Result<(), Error>,
) -> Result<usize, Error> {
    let mut used = 0;
    loop {
        let UnbufferedStatus { discard, state } = side.process(&mut records[used..]);
        used += discard;
        match state? {
            ConnectionState::ReadTraffic(mut traffic) => {
                while let Some(record) = traffic.next_record().transpose()? {
                    used += record.discard;
                    on_plaintext(record.payload);
                }
            }
            ConnectionState::EncodeTlsData(mut data) => append(unsent, |buffer| data.encode(buffer)),
            ConnectionState::TransmitTlsData(data) => data.done(),
            ConnectionState::PeerClosed => *has_ended = true,
            ConnectionState::WriteTraffic(traffic) => return write(traffic, unsent).map(|()| used),
            _ => return Ok(used),
        }
    }
}

/// Appends the output of `encode` to `out`. A first call with an empty buffer returns the required size.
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

    fn sides(version: &str, suite: &str) -> (Connector, Acceptor) {
        let authority = Authority::new("all").unwrap();
        let own = authority.issue("a, b", &["node".to_owned()]).unwrap();
        let values = [
            ("ssl.keystore.key", &*own),
            ("ssl.keystore.certificate.chain", &own),
            ("ssl.truststore.certificates", &authority.certificate),
            ("ssl.enabled.protocols", version),
            ("ssl.cipher.suites", suite),
        ];
        let values = BTreeMap::from(values.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let keys = Keys::new(&values);
        let acceptor = Acceptor::read(keys, &Stores::of(keys).unwrap(), Certificates::Required, &mut Vec::new());
        (Connector::read(keys).unwrap(), acceptor.unwrap())
    }

    fn connect(version: &str, host: &str, piece: usize) -> Result<(ClientSession, ServerSession), SessionError> {
        let (connector, acceptor) = sides(version, "");
        let (mut client, mut server) = (connector.begin(host).unwrap(), acceptor.begin());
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

    /// rustls' own records are the other side: both change their keys, and ask for that, from the handshake's last flight on.
    #[test]
    fn rustls_reads_our_records_and_we_read_its() {
        use std::io::{Read, Write};
        for suite in ["TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"] {
            let (connector, acceptor) = sides("TLSv1.3", suite);
            let mut client = rustls::ClientConnection::new(connector.current(), "node".try_into().unwrap()).unwrap();
            let (mut server, mut sent, mut echoed) = (acceptor.begin(), Vec::new(), Vec::new());
            client.set_buffer_limit(None);
            for round in 0..40_usize {
                if !client.is_handshaking() {
                    let data = Vec::from_iter((0..round * round * 37).map(|n| (n % 3) as u8));
                    (0..round % 2).for_each(|_| client.refresh_traffic_keys().unwrap());
                    client.writer().write_all(&data).unwrap();
                    sent.extend(data);
                }
                let mut records = Vec::new();
                while client.wants_write() {
                    client.write_tls(&mut records).unwrap();
                }
                let plain = feed(&mut server, records, 1 + round * 700).unwrap();
                let mut buffer = vec![7; 20_000];
                let len = server.seal_into(&Vec::from_iter(plain.chunks(1 + round * 150)), &mut buffer).unwrap();
                let mut response = &buffer[..len];
                while !response.is_empty() {
                    client.read_tls(&mut response).unwrap();
                    client.process_new_packets().unwrap();
                    let _ = client.reader().read_to_end(&mut echoed);
                }
            }
            assert!(matches!(server.layer, Layer::Tls13(_)) && sent.len() > 500_000 && sent == echoed, "{suite}");
        }
    }

    #[test]
    fn a_peer_with_the_keys_is_held_to_the_protocol() {
        const DATA: u8 = 0x17;
        let (large, empty) = (vec![1; RECORD_BYTES + 1], vec![(DATA, &[][..]); 33]);
        // The type is the last byte that is not zero, so a type of zero pads.
        type Case<'a> = (&'a [(u8, &'a [u8])], Result<&'a [u8], &'a str>);
        let cases: [Case<'_>; 12] = [
            (&[(0, &[7, 0, DATA, 0, 0])], Ok(&[7, 0])),
            (&[(ALERT, &[1, 90]), (ALERT, &[1, 0]), (DATA, b"late")], Ok(b"")),
            (&[(0, &[0, 0])], Err("UnexpectedMessage")),
            (&[(0x14, &[1])], Err("UnexpectedMessage")),
            (&[(ALERT, &[1])], Err("UnexpectedMessage")),
            (&[(HANDSHAKE, &[])], Err("UnexpectedMessage")),
            (&[(HANDSHAKE, &[4, 0, 0, 0])], Err("UnexpectedMessage")),
            (&[(HANDSHAKE, &[24, 0, 0, 1, 2])], Err("UnexpectedMessage")),
            (&[(HANDSHAKE, &[24, 0, 0, 1, 0, 24])], Err("UnexpectedMessage")),
            (&[(HANDSHAKE, &[24, 0]), (DATA, b"between")], Err("UnexpectedMessage")),
            (&[(DATA, &large)], Err("RecordOverflow")),
            (&empty, Err("UnexpectedMessage")),
        ];
        for (at, (records, expected)) in cases.into_iter().enumerate() {
            let (mut client, mut server) = connect("TLSv1.3", "node", 1_000).unwrap();
            let Layer::Tls13(own) = &mut client.layer else { panic!("the handshake is over") };
            let bytes = records.iter().flat_map(|(kind, content)| own.forge(*kind, content)).collect();
            match (feed(&mut server, bytes, 1_000), expected) {
                (Ok(plain), Ok(expected)) => assert_eq!(plain, expected, "case {at}"),
                (Err(_), Err(alert)) => {
                    let peer_error = feed(&mut client, server.take_alert(), 1_000).unwrap_err().to_string();
                    assert!(peer_error.contains(alert), "case {at}: {peer_error}");
                }
                (got, _) => panic!("case {at}: {got:?}"),
            }
        }
    }

    #[test]
    fn a_record_counts_once_and_in_its_place() {
        let (mut client, mut server) = connect("TLSv1.3", "node", 100).unwrap();
        let sealed = client.seal(&[b"once"]).unwrap();
        assert_eq!(feed(&mut server, sealed.clone(), 100).unwrap(), b"once");
        assert!(feed(&mut server, sealed, 100).is_err());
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
        assert!(feed(&mut client, server.take_alert(), 100).unwrap_err().to_string().contains("BadRecordMac"));
        server.has_received = false;
        assert_eq!(feed(&mut server, vec![0, 0, 0, 9], 100), Err(SessionError::NotTls));
    }
}
