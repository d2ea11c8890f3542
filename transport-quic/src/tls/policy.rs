//! Applies the cipher suite and hostname verification settings to QUIC handshakes.
//!
//! Initial packets always use AES-128-GCM (RFC 9001, section 5), and rustls starts no QUIC session unless its provider
//! has that suite, even with quinn's `with_initial`. If `ssl.cipher.suites` excludes that suite, the provider therefore
//! lists it last, and each side rejects a handshake that would select it.

use super::provider;
use super::server_hello::WithoutAes128;
use crate::ClientCrypto;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{ServerConfig, SupportedCipherSuite};
use security::Keys;
use security::tls::config::{named_tls13_suites, verifies_every_host, verifies_no_host};
use std::sync::Arc;

/// Restrictions on the handshakes of one listener or client. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// The allowed TLS 1.3 suites. An empty list allows all, so a setting with only TLS 1.2 suites does not restrict
    /// QUIC.
    suites: Vec<SupportedCipherSuite>,
    /// A node's certificate must name its host even if it is itself in the truststore.
    pub(super) verifies_every_host: bool,
    verifies_no_host: bool,
}

impl Policy {
    /// Reads the policy from `ssl.cipher.suites` and `ssl.endpoint.identification.algorithm`.
    pub fn read(keys: Keys<'_>) -> Policy {
        Policy {
            suites: named_tls13_suites(keys),
            verifies_every_host: verifies_every_host(keys),
            verifies_no_host: verifies_no_host(keys),
        }
    }

    /// Whether `ssl.cipher.suites` names a supported TLS 1.3 suite.
    pub fn restricts_suites(&self) -> bool {
        !self.suites.is_empty()
    }

    /// Whether hostname verification is disabled.
    pub fn verifies_no_host(&self) -> bool {
        self.verifies_no_host
    }

    /// The suites to offer. A client's configuration must also pass through [`Policy::restrict_client`].
    pub fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = Arc::unwrap_or_clone(provider());
        provider.cipher_suites.retain(|suite| self.suites.is_empty() || self.suites.contains(suite));
        provider.cipher_suites.extend(self.excludes_aes_128().then_some(TLS13_AES_128_GCM_SHA256));
        Arc::new(provider)
    }

    pub(super) fn restrict_server(&self, config: &mut ServerConfig) {
        if self.excludes_aes_128() {
            config.ignore_client_order = true;
            config.cert_resolver =
                Arc::new(RequiringSuite { suites: self.suites.clone(), inner: Arc::clone(&config.cert_resolver) });
        }
    }

    /// Makes the client reject a server that selects AES-128-GCM, if [`Policy::provider`] includes that suite only for
    /// Initial packets.
    pub fn restrict_client(&self, config: ClientCrypto) -> ClientCrypto {
        if self.excludes_aes_128() { Arc::new(WithoutAes128(config)) } else { config }
    }

    fn excludes_aes_128(&self) -> bool {
        !self.suites.is_empty() && !self.suites.contains(&TLS13_AES_128_GCM_SHA256)
    }
}

/// Aborts the handshake of a client that offers none of `suites`. rustls consults it for resumed sessions too.
#[derive(Debug)]
struct RequiringSuite {
    suites: Vec<SupportedCipherSuite>,
    inner: Arc<dyn ResolvesServerCert>,
}

impl ResolvesServerCert for RequiringSuite {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.suites.iter().find(|it| hello.cipher_suites().contains(&it.suite()))?;
        self.inner.resolve(hello)
    }
}
