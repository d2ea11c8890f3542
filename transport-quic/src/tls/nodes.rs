//! TLS between nodes: both sides show a certificate, which the other's trusted ones must have signed, or include.

use super::{Identity, TlsError, Trusted, provider, untimely};
use crate::{ALPN_CLIENT, ALPN_NODE, Greeting, Handshake};
use quinn_proto::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use std::sync::Arc;

/// What a node shows and believes at one listener, and towards the same listener of others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeTls {
    /// Its own certificate.
    pub identity: Identity,
    /// Those of the other nodes, or of who signed them.
    pub trusted: Trusted,
    /// A certificate that an authority has signed must name the host that was called (`ssl.endpoint.identification.algorithm`).
    pub checks_names: bool,
}

impl NodeTls {
    /// For the side that connects.
    pub fn client(&self) -> Result<Greeting, TlsError> {
        let (chain, key) = self.identity.clone().into_parts();
        let builder = rustls::ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let verifier = self.verifier(true)?;
        let mut config =
            builder.dangerous().with_custom_certificate_verifier(verifier).with_client_auth_cert(chain, key)?;
        config.alpn_protocols = vec![ALPN_NODE.to_vec()];
        // One that is resumed shows no certificate, so an expired one would go unnoticed.
        config.resumption = rustls::client::Resumption::disabled();
        let config = QuicClientConfig::try_from(config);
        Ok(Arc::new(config.unwrap_or_else(|_| unreachable!("the provider has the cipher that QUIC begins with"))))
    }

    /// For the side that listens. Where it `serves_clients` too, these need no certificate.
    pub fn server(&self, serves_clients: bool) -> Result<Handshake, TlsError> {
        let (chain, key) = self.identity.clone().into_parts();
        let builder = rustls::ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let mut config =
            builder.with_client_cert_verifier(self.verifier(!serves_clients)?).with_single_cert(chain, key)?;
        config.alpn_protocols =
            [ALPN_NODE].into_iter().chain(serves_clients.then_some(ALPN_CLIENT)).map(Vec::from).collect();
        let config = QuicServerConfig::try_from(config);
        Ok(Arc::new(config.unwrap_or_else(|_| unreachable!("the provider has the cipher that QUIC begins with"))))
    }

    /// Whether a node that believes what this one does would refuse its certificate for the name of `host`.
    pub fn is_misnamed(&self, host: &str) -> bool {
        let (Some(own), Ok(host)) = (self.identity.chain.first(), ServerName::try_from(host)) else { return false };
        let is_checked = self.checks_names && !self.trusted.contains(own);
        is_checked && ParsedCertificate::try_from(own).is_ok_and(|own| verify_server_name(&own, &host).is_err())
    }

    fn verifier(&self, is_mandatory: bool) -> Result<Arc<Verifier>, TlsError> {
        let roots = self.trusted.roots();
        Ok(Arc::new(Verifier {
            of_clients: WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider()).build()?,
            algorithms: provider().signature_verification_algorithms,
            trusted: self.trusted.clone(),
            checks_names: self.checks_names,
            roots,
            is_mandatory,
        }))
    }
}

/// Whether a connection says that it is a node's, and has shown no certificate.
pub(crate) fn is_unproven_node(session: &dyn quinn_proto::crypto::Session) -> bool {
    let data =
        session.handshake_data().and_then(|data| data.downcast::<quinn_proto::crypto::rustls::HandshakeData>().ok());
    data.is_some_and(|data| data.protocol.as_deref() == Some(ALPN_NODE)) && session.peer_identity().is_none()
}

/// Looks at the other side's certificate.
#[derive(Debug)]
struct Verifier {
    trusted: Trusted,
    roots: Arc<RootCertStore>,
    of_clients: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
    checks_names: bool,
    is_mandatory: bool,
}

impl Verifier {
    /// A certificate that is trusted itself needs no signer, and may call itself an authority, as those of `openssl req -x509` do.
    /// Its times have been checked before either is missed.
    fn judge(&self, certificate: &CertificateDer<'_>, verdict: Result<(), Error>) -> Result<(), Error> {
        let Err(Error::InvalidCertificate(error)) = verdict else { return verdict };
        Err(Error::General(match (untimely(&error), &error) {
            (Some(when), _) => format!("its certificate {when}; renew it, or look at the clocks"),
            (_, CertificateError::NotValidForNameContext { .. }) => {
                format!("{error}; name that host in it, or set ssl.endpoint.identification.algorithm to nothing")
            }
            (_, CertificateError::InvalidPurposeContext { .. }) => {
                format!("{error}; a node's must be for servers and for clients")
            }
            (_, CertificateError::Other(_) | CertificateError::UnknownIssuer) if self.trusted.contains(certificate) => {
                return Ok(());
            }
            _ => "neither its certificate nor the signer of that is in the ssl.truststore.location of the node that was shown it".to_owned(),
        }))
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        let mut verdict =
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, chain, now, self.algorithms.all);
        // One that is trusted itself may be that of all nodes.
        if self.checks_names && !self.trusted.contains(certificate) {
            verdict = verdict.and_then(|()| verify_server_name(&parsed, host));
        }
        self.judge(certificate, verdict).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("QUIC has no TLS 1.2".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verdict = self.of_clients.verify_client_cert(certificate, chain, now).map(drop);
        self.judge(certificate, verdict).map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        ServerCertVerifier::verify_tls12_signature(self, message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
