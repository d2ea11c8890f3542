//! TLS by rustls, from Kafka's `ssl.*` settings.
//!
//! [`Stores`] reads what a side shows and whom it believes, out of PEM, JKS and PKCS12. [`config`] makes handshakes of that, and
//! [`session`] is one connection without its socket. [`MappingRules`] make a user of a certificate's [`subject`].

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

/// The ciphers, with AES-128 first as in browsers: it has ten rounds where AES-256 has fourteen. The client's order counts.
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    let mut provider = default_provider();
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}
