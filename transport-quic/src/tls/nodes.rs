//! Mutual TLS between nodes. Each side's certificate must be in the other's truststore, or signed by a CA in it.

use super::{Identity, Policy, TlsError, Trusted};
use crate::{ALPN_CLIENT, ALPN_NODE, ClientCrypto, Handshake};
use quinn_proto::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::pki_types::ServerName;
use rustls::version::TLS13;
use security::tls::Verifier;
use std::sync::Arc;

/// A node's certificate and truststore for one listener, and for dialing the same listener of other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeTls {
    /// Its own certificate.
    pub identity: Identity,
    /// The other nodes' certificates, or their CAs.
    pub trusted: Trusted,
    /// Hostname verification: a CA-signed certificate must name the dialed host
    /// (`ssl.endpoint.identification.algorithm`).
    pub checks_names: bool,
}

impl NodeTls {
    /// The client configuration.
    pub fn client(&self) -> Result<ClientCrypto, TlsError> {
        self.client_with(&Policy::default())
    }

    /// As [`NodeTls::client`], with the restrictions of `policy`.
    pub fn client_with(&self, policy: &Policy) -> Result<ClientCrypto, TlsError> {
        let (chain, key) = self.identity.clone().into_parts();
        let builder =
            rustls::ClientConfig::builder_with_provider(policy.provider()).with_protocol_versions(&[&TLS13])?;
        let verifier = self.verifier(true, policy)?;
        let mut config =
            builder.dangerous().with_custom_certificate_verifier(verifier).with_client_auth_cert(chain, key)?;
        config.alpn_protocols = vec![ALPN_NODE.to_vec()];
        // A resumed session presents no certificate, so an expired one would go unnoticed.
        config.resumption = rustls::client::Resumption::disabled();
        let config = QuicClientConfig::try_from(config)
            .unwrap_or_else(|_| unreachable!("the provider has the cipher that QUIC begins with"));
        Ok(policy.restrict_client(Arc::new(config)))
    }

    /// The server configuration. If `serves_clients` is true, it also accepts clients, which need no certificate.
    pub fn server(&self, serves_clients: bool) -> Result<Handshake, TlsError> {
        self.server_with(serves_clients, &Policy::default())
    }

    /// As [`NodeTls::server`], with the restrictions of `policy`.
    pub fn server_with(&self, serves_clients: bool, policy: &Policy) -> Result<Handshake, TlsError> {
        let (chain, key) = self.identity.clone().into_parts();
        let builder =
            rustls::ServerConfig::builder_with_provider(policy.provider()).with_protocol_versions(&[&TLS13])?;
        let mut config =
            builder.with_client_cert_verifier(self.verifier(!serves_clients, policy)?).with_single_cert(chain, key)?;
        config.alpn_protocols =
            [ALPN_NODE].into_iter().chain(serves_clients.then_some(ALPN_CLIENT)).map(Vec::from).collect();
        policy.restrict_server(&mut config);
        let config = QuicServerConfig::try_from(config);
        Ok(Arc::new(config.unwrap_or_else(|_| unreachable!("the provider has the cipher that QUIC begins with"))))
    }

    /// Whether a node with the same truststore would reject this certificate for `host`.
    pub fn is_misnamed(&self, host: &str) -> bool {
        self.is_misnamed_with(host, &Policy::default())
    }

    /// As [`NodeTls::is_misnamed`], with the restrictions of `policy`.
    pub fn is_misnamed_with(&self, host: &str, policy: &Policy) -> bool {
        let (Ok(verifier), Ok(host)) = (self.verifier(true, policy), ServerName::try_from(host)) else { return false };
        verifier.check_name(self.identity.certificate(), &host).is_err()
    }

    fn verifier(&self, is_mandatory: bool, policy: &Policy) -> Result<Arc<Verifier>, TlsError> {
        let mut verifier = Verifier::new(&self.trusted)?;
        if !policy.verifies_every_host {
            verifier = verifier.for_node_links();
        }
        (verifier.checks_names, verifier.is_mandatory) = (self.checks_names, is_mandatory);
        Ok(Arc::new(verifier))
    }
}

/// Whether a connection negotiated the node ALPN without presenting a certificate.
pub(crate) fn is_node_without_certificate(session: &dyn quinn_proto::crypto::Session) -> bool {
    let data =
        session.handshake_data().and_then(|data| data.downcast::<quinn_proto::crypto::rustls::HandshakeData>().ok());
    data.is_some_and(|data| data.protocol.as_deref() == Some(ALPN_NODE)) && session.peer_identity().is_none()
}
