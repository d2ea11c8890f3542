//! TLS for ureq with Ringlog's [`Verifier`](crate::tls::Verifier). ureq's own connector takes root certificates, but no verifier.

use crate::Keys;
use crate::tls::{Stores, Trusted, config};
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
#[derive(Debug)]
pub(super) struct TlsConnector {
    pub(super) trusted: Option<Trusted>,
}

impl<Tcp: Transport> Connector<Tcp> for TlsConnector {
    type Out = Box<dyn Transport>;

    fn connect(&self, details: &ConnectionDetails<'_>, tcp: Option<Tcp>) -> Result<Option<Self::Out>, Error> {
        let tcp = match tcp.map(Transport::boxed) {
            Some(tcp) if details.needs_tls() => tcp,
            plain => return Ok(plain),
        };

        // No `ssl.*` setting applies: as in Java, HTTPS always verifies the hostname.
        let stores = Stores { identity: None, trusted: self.trusted.clone() };
        let tls =
            config::Connector::with(Keys::new(&BTreeMap::new()), &stores).map_err(|it| io::Error::other(it.why))?;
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
