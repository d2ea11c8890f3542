//! Authentication and encryption for clients and servers: [`tls`] and [`sasl`], configured by Kafka's settings.
//!
//! [`listener`] configures the broker side and [`client`] the client side. [`acl`] implements authorization. Only
//! functions that are documented as blocking read files or contact servers, and shards never call them.

pub mod acl;
pub mod client;
pub mod listener;
pub mod password_cipher;
pub mod sasl;
pub mod settings;
pub mod tls;

mod compat;
mod http;
mod kerberos;

use aws_lc_rs::{constant_time, digest, hmac};
// A dependency only for its features; see Cargo.toml.
use regex as _;
use std::fmt;

pub use http::post_json;
pub use listener::{ListenerSecurity, Protocol};
pub use settings::{Keys, SettingError};

/// For Ringlog's own crates. Unsupported: it can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::acl::principal::{GroupSupport, Principal};
    pub use crate::http::http_agent;

    /// SASL/GSSAPI for a node.
    pub mod kerberos {
        pub use crate::kerberos::{
            Acceptor, AcceptorConfig, Exchange, Job, LoginStep, MECHANISM, Outcome, Workers, jvm_properties,
        };
    }
}

/// A value that is redacted in logs.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret<T>(pub T);

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Compares two secrets. The timing reveals neither where they differ nor the length of the other secret.
pub fn is_same(one: &[u8], other: &[u8]) -> bool {
    let [one, other] = [one, other].map(|bytes| digest::digest(&digest::SHA256, bytes));
    constant_time::verify_slices_are_equal(one.as_ref(), other.as_ref()).is_ok()
}

/// HMAC-SHA-512.
pub fn derive(key: &[u8], purpose: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, key), purpose).as_ref().to_vec()
}

/// Returns cryptographically secure random bytes from the kernel. aws-lc's generator would add 60 ms to every start.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    assert!(getrandom::fill(&mut bytes).is_ok(), "the kernel has random bytes once it has booted");
    bytes
}

/// Maps the first `len` of `bytes` to letters and digits, the format of Kafka's nonces and salts.
pub fn word(bytes: &[u8], len: usize) -> String {
    bytes.iter().take(len).filter_map(|byte| char::from_digit(u32::from(byte % 36), 36)).collect()
}

/// Sanitizes a peer's text for logging: truncates it and replaces control characters.
pub fn printable(text: &str) -> String {
    text.chars().take(256).map(|c| if c.is_control() { '?' } else { c }).collect()
}
