//! TLS by rustls, from Kafka's `ssl.*` settings.
//!
//! [`Stores`] reads the keystore and the truststore from PEM, JKS or PKCS12. [`config`] builds the server and client
//! configurations from them, and [`session`] is the sans-I/O state of one connection. [`MappingRules`] map a
//! certificate's [`subject`] to a principal.

pub mod authority;
pub mod config;
pub mod session;

mod certificate;
mod error;
mod identity;
mod jks;
mod pbe;
mod pem;
mod pkcs12;
mod pkix;
mod records;
mod rules;
mod stores;
mod verifier;

pub use authority::self_signed;
pub use certificate::{sha256, subject};
pub use error::TlsError;
pub use identity::{Identity, Trusted};
pub use pkix::Rejected;
pub use rules::MappingRules;
pub use stores::{StoreError, Stores, read_store};
pub use verifier::{Verifier, untimely};

use rustls::crypto::aws_lc_rs::default_provider;
use std::sync::Arc;

/// The crypto provider. It prefers AES-128, as browsers do, which has ten rounds where AES-256 has fourteen. The
/// client's order of preference decides the cipher suite.
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    let mut provider = default_provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}
