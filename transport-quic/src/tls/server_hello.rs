//! A client that rejects AES-128-GCM, which it has to offer ([`policy`](super::policy) says why). quinn does not expose
//! the negotiated suite, so it is read from the ServerHello. A HelloRetryRequest has the same layout, and already
//! determines the suite (RFC 8446, section 4.1.4).

use crate::ClientCrypto;
use quinn_proto::crypto::{ClientConfig, ExportKeyingMaterialError, HeaderKey, KeyPair, Keys, PacketKey, Session};
use quinn_proto::transport_parameters::TransportParameters;
use quinn_proto::{ConnectError, ConnectionId, Side, TransportError, TransportErrorCode};
use rustls::{AlertDescription, CipherSuite};
use std::any::Any;
use std::sync::Arc;

/// The session id's length follows the message's type, length, version and random. The suite follows the session id.
const SESSION_ID_AT: usize = 1 + 3 + 2 + 32;

pub(super) struct WithoutAes128(pub(super) ClientCrypto);

impl ClientConfig for WithoutAes128 {
    fn start_session(
        self: Arc<Self>,
        version: u32,
        host: &str,
        parameters: &TransportParameters,
    ) -> Result<Box<dyn Session>, ConnectError> {
        let inner = Arc::clone(&self.0).start_session(version, host, parameters)?;
        Ok(Box::new(Checked { inner, received: Vec::new() }))
    }
}

struct Checked {
    inner: Box<dyn Session>,
    /// The server's handshake bytes, until they include the suite.
    received: Vec<u8>,
}

impl Checked {
    fn suite(&self) -> Option<CipherSuite> {
        let (id_size, rest) = self.received.get(SESSION_ID_AT..)?.split_first()?;
        Some(u16::from_be_bytes(*rest.get(usize::from(*id_size)..)?.first_chunk()?).into())
    }
}

impl Session for Checked {
    fn read_handshake(&mut self, bytes: &[u8]) -> Result<bool, TransportError> {
        if self.suite().is_none() {
            self.received.extend_from_slice(bytes);
        }
        if self.suite() == Some(CipherSuite::TLS13_AES_128_GCM_SHA256) {
            return Err(TransportError {
                code: TransportErrorCode::crypto(AlertDescription::HandshakeFailure.into()),
                frame: None,
                reason: "the server selected TLS_AES_128_GCM_SHA256, which is not in ssl.cipher.suites".to_owned(),
            });
        }
        self.inner.read_handshake(bytes)
    }

    fn initial_keys(&self, id: &ConnectionId, side: Side) -> Keys {
        self.inner.initial_keys(id, side)
    }

    fn handshake_data(&self) -> Option<Box<dyn Any>> {
        self.inner.handshake_data()
    }

    fn peer_identity(&self) -> Option<Box<dyn Any>> {
        self.inner.peer_identity()
    }

    fn early_crypto(&self) -> Option<(Box<dyn HeaderKey>, Box<dyn PacketKey>)> {
        self.inner.early_crypto()
    }

    fn early_data_accepted(&self) -> Option<bool> {
        self.inner.early_data_accepted()
    }

    fn is_handshaking(&self) -> bool {
        self.inner.is_handshaking()
    }

    fn transport_parameters(&self) -> Result<Option<TransportParameters>, TransportError> {
        self.inner.transport_parameters()
    }

    fn write_handshake(&mut self, bytes: &mut Vec<u8>) -> Option<Keys> {
        self.inner.write_handshake(bytes)
    }

    fn next_1rtt_keys(&mut self) -> Option<KeyPair<Box<dyn PacketKey>>> {
        self.inner.next_1rtt_keys()
    }

    fn is_valid_retry(&self, id: &ConnectionId, header: &[u8], payload: &[u8]) -> bool {
        self.inner.is_valid_retry(id, header, payload)
    }

    fn export_keying_material(
        &self,
        output: &mut [u8],
        label: &[u8],
        context: &[u8],
    ) -> Result<(), ExportKeyingMaterialError> {
        self.inner.export_keying_material(output, label, context)
    }
}
