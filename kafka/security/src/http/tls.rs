//! TLS for ureq with Ringlog's [`Verifier`](crate::tls::Verifier). ureq's own connector takes root certificates, but no verifier.
//!
//! For an `https:` URL, the JAAS options `ssl.truststore.*`, `ssl.keystore.*` (for mTLS), `ssl.cipher.suites` and
//! `ssl.enabled.protocols` configure the connection to the provider. A listener warns of `ssl.*` options that have no
//! effect. The hostname is always verified.

use crate::tls::Stores;
use crate::tls::config::{self, NAME_CHECK, PROTOCOLS, SUITES};
use crate::{Keys, SettingError};
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Read, Write};
use ureq::Error;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

/// Adds TLS to the connections for `https:` URLs.
#[derive(Clone, Debug, Default)]
pub(crate) struct TlsConnector {
    stores: Stores,
    /// The `ssl.*` settings other than the stores.
    settings: BTreeMap<String, String>,
}

impl TlsConnector {
    /// Reads the `ssl.*` options of a JAAS configuration. Blocks. As in Kafka, they are read only for an `https:` URL.
    pub(crate) fn read(options: Keys<'_>, url: &str) -> Result<TlsConnector, SettingError> {
        if !url.starts_with("https:") {
            return Ok(TlsConnector::default());
        }

        config::choose(options, &mut Vec::new())?;
        let mut settings = BTreeMap::new();
        for key in [PROTOCOLS, SUITES] {
            settings.extend(options.get(key).map(|value| (key.to_owned(), value.to_owned())));
        }
        // As in Java, HTTPS always verifies the hostname.
        settings.insert(NAME_CHECK.to_owned(), "https".to_owned());
        Ok(TlsConnector { stores: Stores::of(options)?, settings })
    }

    /// The `ssl.*` among the `options` that have no effect on requests to `url`.
    pub(crate) fn ignored<'a>(options: Keys<'a>, url: &str) -> Vec<&'a str> {
        let is_honoured = |key: &str| match key {
            _ if !url.starts_with("https:") => false,
            NAME_CHECK => config::verifies_every_host(options),
            PROTOCOLS | SUITES | "ssl.key.password" => true,
            _ => key.starts_with("ssl.keystore.") || key.starts_with("ssl.truststore."),
        };
        options.names().filter(|key| key.starts_with("ssl.") && !is_honoured(key)).collect()
    }
}

impl<Tcp: Transport> Connector<Tcp> for TlsConnector {
    type Out = Box<dyn Transport>;

    fn connect(&self, details: &ConnectionDetails<'_>, tcp: Option<Tcp>) -> Result<Option<Self::Out>, Error> {
        let tcp = match tcp.map(Transport::boxed) {
            Some(tcp) if details.needs_tls() => tcp,
            plain => return Ok(plain),
        };

        let tls =
            config::Connector::with(Keys::new(&self.settings), &self.stores).map_err(|it| io::Error::other(it.why))?;
        let host = details.uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let session = ClientConnection::new(tls.current(), host).map_err(io::Error::other)?;

        // The first write performs the handshake.
        Ok(Some(Box::new(TlsTransport {
            stream: StreamOwned::new(session, TransportAdapter::new(tcp, details.current_time.clone())),
            buffers: LazyBuffers::new(details.config.input_buffer_size(), details.config.output_buffer_size()),
        })))
    }
}

struct TlsTransport {
    stream: StreamOwned<ClientConnection, TransportAdapter>,
    buffers: LazyBuffers,
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, size: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..size])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.stream.sock.set_timeout(timeout);
        let size = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(size);
        Ok(size > 0)
    }

    /// Keeps the connection out of ureq's pool, since each agent makes one request.
    fn is_open(&mut self) -> bool {
        false
    }

    fn is_tls(&self) -> bool {
        true
    }
}

impl fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsTransport")
    }
}
