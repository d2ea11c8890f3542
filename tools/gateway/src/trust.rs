//! Verifies a broker's certificate, by its fingerprint or by a CA. Only a loopback address may have neither.

use crate::upstream::{Address, Fingerprint, Upstream};
use quinn::crypto::rustls::QuicClientConfig;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use std::sync::Arc;
use transport_quic::ClientCrypto;
use transport_quic::tls::{self, Identity, Policy, Rejected, Stores};

/// Why brokers cannot be verified with the given settings.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    /// A remote broker has neither a fingerprint nor a CA, so it could be impersonated.
    #[error(
        "{address} is not a loopback address, and its broker's certificate cannot be verified. Add the fingerprint \
         that the broker prints at startup, as in {address}#sha256:<64 hex digits>, or name the CA that signed its \
         certificate: --ca FILE for a gateway, ssl.truststore.location in --command-config for other commands"
    )]
    Unproven {
        /// The broker.
        address: Address,
    },
    /// The TLS library rejected the configuration.
    #[error("TLS cannot be used: {0}")]
    Tls(String),
}

/// The fingerprints, CAs and client certificate from the command line.
#[derive(Debug)]
pub(crate) struct Trust {
    provider: Arc<CryptoProvider>,
    upstreams: Vec<Upstream>,
    ca_verifier: Option<Arc<tls::Verifier>>,
    /// The client certificate for mTLS.
    identity: Option<Identity>,
    policy: Policy,
}

/// The TLS configuration for one broker.
pub(crate) struct ClientTls {
    /// The crypto configuration of its connections.
    pub(crate) tls: ClientCrypto,
    /// Any certificate is accepted, so only loopback addresses may be used.
    pub(crate) is_loopback_only: bool,
}

impl Trust {
    /// Fails unless every upstream can be verified.
    pub(crate) fn new(upstreams: &[Upstream], stores: Stores, policy: Policy) -> Result<Trust, TrustError> {
        let ca_verifier = stores.trusted.as_ref().map(tls::Verifier::new).transpose();
        let ca_verifier = ca_verifier.map_err(|error| TrustError::Tls(error.to_string()))?.map(|mut verifier| {
            verifier.checks_names = !policy.verifies_no_host();
            Arc::new(verifier)
        });
        let provider = policy.provider();
        let trust = Trust { provider, upstreams: upstreams.to_vec(), ca_verifier, identity: stores.identity, policy };
        upstreams.iter().try_for_each(|upstream| trust.verifier(&upstream.address).map(drop))?;
        Ok(trust)
    }

    /// The TLS configuration for a broker, whether it is an upstream or was discovered.
    pub(crate) fn client_tls(&self, broker: &Address, alpn: &[u8]) -> Result<ClientTls, TrustError> {
        let verifier = self.verifier(broker)?;
        let is_loopback_only = verifier.is_loopback_only();
        let builder = rustls::ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| TrustError::Tls(error.to_string()))?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut tls = match self.identity.clone().map(Identity::into_parts) {
            Some((chain, key)) => {
                builder.with_client_auth_cert(chain, key).map_err(|error| TrustError::Tls(error.to_string()))?
            }
            None => builder.with_no_client_auth(),
        };
        tls.alpn_protocols = vec![alpn.to_vec()];
        let tls = QuicClientConfig::try_from(tls).map_err(|error| TrustError::Tls(error.to_string()))?;
        Ok(ClientTls { tls: self.policy.restrict_client(Arc::new(tls)), is_loopback_only })
    }

    /// An upstream with a fingerprint must present exactly that certificate. A discovered broker may present that of
    /// any upstream, since all of them belong to the cluster.
    fn verifier(&self, broker: &Address) -> Result<Verifier, TrustError> {
        let own = self.upstreams.iter().find(|upstream| upstream.address == *broker);
        let fingerprints: Vec<Fingerprint> = match own {
            Some(upstream) => upstream.fingerprint.into_iter().collect(),
            None => self.upstreams.iter().filter_map(|upstream| upstream.fingerprint).collect(),
        };
        let is_pinned = own.is_some() && !fingerprints.is_empty();
        let ca_verifier = self.ca_verifier.clone().filter(|_| !is_pinned);
        if fingerprints.is_empty() && ca_verifier.is_none() && !broker.is_loopback() {
            return Err(TrustError::Unproven { address: broker.clone() });
        }
        Ok(Verifier { provider: Arc::clone(&self.provider), fingerprints, ca_verifier })
    }
}

/// Describes why the certificate with the fingerprint `got` was rejected, and what to do.
fn explain(why: Rejected, got: Fingerprint) -> Error {
    Error::General(match why {
        Rejected::Hostname { host, names } => format!(
            "its certificate is not valid for name {host}, but for [{names}]; the address, and the broker's advertised.listeners, \
             must have a host that is among the certificate's subject alternative names"
        ),
        Rejected::Untrusted => format!(
            "its certificate is not signed by a trusted CA; specify the CA that signed it, or add #{got} to the \
             address if that is what the broker prints at startup"
        ),
        why => why.to_string(),
    })
}

/// Verifies one broker's certificate. Without fingerprints and CAs, it accepts any.
#[derive(Debug)]
struct Verifier {
    provider: Arc<CryptoProvider>,
    fingerprints: Vec<Fingerprint>,
    ca_verifier: Option<Arc<tls::Verifier>>,
}

impl Verifier {
    fn is_loopback_only(&self) -> bool {
        self.fingerprints.is_empty() && self.ca_verifier.is_none()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let got = Fingerprint(tls::sha256(certificate));
        if self.is_loopback_only() || self.fingerprints.contains(&got) {
            return Ok(ServerCertVerified::assertion());
        }
        match &self.ca_verifier {
            Some(ca_verifier) => ca_verifier
                .check_server(certificate, chain, name, now)
                .map(|()| ServerCertVerified::assertion())
                .map_err(|error| explain(error, got)),
            None => {
                let expected: Vec<String> = self.fingerprints.iter().map(Fingerprint::to_string).collect();
                Err(Error::General(format!(
                    "its certificate is {got}, expected {}. List every broker of the cluster with the fingerprint that it prints at \
                     startup, separated by commas, or trust their CA",
                    expected.join(" or ")
                )))
            }
        }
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
        match &self.ca_verifier {
            Some(ca_verifier) => ca_verifier.verify_tls13_signature(message, certificate, signature),
            None => verify_tls13_signature(
                message,
                certificate,
                signature,
                &self.provider.signature_verification_algorithms,
            ),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trust(list: &str) -> Result<Trust, TrustError> {
        Trust::new(&crate::parse_list(list).unwrap(), Stores::default(), Policy::default())
    }

    fn at(host: &str) -> Address {
        Address { host: host.to_owned(), port: 9092 }
    }

    #[test]
    fn only_loopback_needs_no_verification() {
        assert!(trust("quic://localhost,quic://[::1],quic://127.0.0.1").is_ok());
        let error = trust("quic://127.0.0.1,quic://far").unwrap_err().to_string();
        assert!(error.contains("quic://far:9092#sha256:") && error.contains("--ca"), "{error}");
    }

    #[test]
    fn a_discovered_broker_may_have_any_upstream_fingerprint() {
        let hash = |digit: &str| format!("sha256:{}", digit.repeat(64));
        let trust = trust(&format!("quic://a#{},quic://b#{},quic://127.0.0.1", hash("a"), hash("b"))).unwrap();
        let expected = |host| trust.verifier(&at(host)).unwrap().fingerprints.len();
        assert_eq!((expected("a"), expected("b"), expected("c"), expected("127.0.0.1")), (1, 1, 2, 0));
        let local = self::trust("quic://127.0.0.1").unwrap();
        assert!(matches!(local.client_tls(&at("far"), b"x"), Err(TrustError::Unproven { .. })));
        assert!(local.client_tls(&at("127.0.0.2"), b"x").unwrap().is_loopback_only);
    }

    #[test]
    fn a_trusted_broker_certificate_cannot_issue_another() {
        let key = rcgen::KeyPair::generate().unwrap();
        let [one, other] = ["one", "other"].map(|host| rcgen::CertificateParams::new([host.to_owned()]).unwrap());
        let pinned = one.self_signed(&key).unwrap();
        let issued = other.signed_by(&key, &rcgen::Issuer::from_params(&one, &key)).unwrap();
        let trust = tls::Verifier::new(&tls::Trusted::from_pem(pinned.pem().as_bytes()).unwrap()).unwrap();
        assert!(trust.check_server(pinned.der(), &[], &"one".try_into().unwrap(), UnixTime::now()).is_ok());
        assert!(trust.check_server(issued.der(), &[], &"other".try_into().unwrap(), UnixTime::now()).is_err());
    }

    #[test]
    fn sha_256_of_empty_input() {
        let got = Fingerprint(tls::sha256(&CertificateDer::from(Vec::new()))).to_string();
        assert_eq!(got, "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    }
}
