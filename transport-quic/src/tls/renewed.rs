//! A TLS configuration that another thread can replace, for certificate renewal. Open connections keep the old one.

use quinn_proto::crypto::{ClientConfig, Keys, ServerConfig, Session, UnsupportedVersion};
use quinn_proto::transport_parameters::TransportParameters;
use quinn_proto::{ConnectError, ConnectionId};
use std::sync::{Arc, PoisonError, RwLock};

/// Wraps a [`Handshake`](crate::Handshake) or a [`ClientCrypto`](crate::ClientCrypto), and implements the same trait.
pub struct Renewed<T: ?Sized>(RwLock<Arc<T>>);

impl<T: ?Sized> Renewed<T> {
    /// Starts with `first`.
    pub fn new(first: Arc<T>) -> Arc<Self> {
        Arc::new(Renewed(RwLock::new(first)))
    }

    /// Uses `new` for all further handshakes.
    pub fn renew(&self, new: Arc<T>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = new;
    }

    fn current(&self) -> Arc<T> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl ServerConfig for Renewed<dyn ServerConfig> {
    fn initial_keys(&self, version: u32, id: &ConnectionId) -> Result<Keys, UnsupportedVersion> {
        self.current().initial_keys(version, id)
    }

    fn retry_tag(&self, version: u32, id: &ConnectionId, packet: &[u8]) -> [u8; 16] {
        self.current().retry_tag(version, id, packet)
    }

    fn start_session(self: Arc<Self>, version: u32, parameters: &TransportParameters) -> Box<dyn Session> {
        self.current().start_session(version, parameters)
    }
}

impl ClientConfig for Renewed<dyn ClientConfig> {
    fn start_session(
        self: Arc<Self>,
        version: u32,
        host: &str,
        parameters: &TransportParameters,
    ) -> Result<Box<dyn Session>, ConnectError> {
        self.current().start_session(version, host, parameters)
    }
}
