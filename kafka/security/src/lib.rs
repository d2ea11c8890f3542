//! Who is at the other end, and that nobody listens in between: [`tls`] and [`sasl`], from Kafka's settings, for both sides.
//!
//! [`listener`] is what a broker asks of its clients, [`client`] what a client shows to a broker. [`acl`] has the rules of who may do what.
//! Files are read, and servers asked, only by functions that say that they block: shards call none of them.

pub mod acl;
pub mod client;
pub mod listener;
pub mod password_cipher;
pub mod sasl;
pub mod settings;
pub mod tls;

mod compat;
mod http;

use aws_lc_rs::{constant_time, digest, hmac};
use std::fmt;

pub use http::post_json;
pub use listener::{ListenerSecurity, Protocol};
pub use settings::{Keys, SettingError};

/// For Ringlog's own crates. Unsupported: it can change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::http::http_agent;
}

/// A value that no log line shows.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret<T>(pub T);

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Whether two secrets are the same, in a time that tells neither where they differ nor how long the other one is.
pub fn is_same(one: &[u8], other: &[u8]) -> bool {
    let [one, other] = [one, other].map(|bytes| digest::digest(&digest::SHA256, bytes));
    constant_time::verify_slices_are_equal(one.as_ref(), other.as_ref()).is_ok()
}

/// HMAC-SHA-512.
pub fn derive(key: &[u8], purpose: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, key), purpose).as_ref().to_vec()
}

/// Bytes that nobody can guess. They are the kernel's: aws-lc's generator takes 60 ms for its first, which every start would wait for.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    assert!(getrandom::fill(&mut bytes).is_ok(), "the kernel has random bytes once it has booted");
    bytes
}

/// So many letters and digits out of at least as many `bytes`. Kafka's nonces and salts look like this.
pub fn word(bytes: &[u8], len: usize) -> String {
    bytes.iter().take(len).filter_map(|byte| char::from_digit(u32::from(byte % 36), 36)).collect()
}

/// What a peer has chosen, fit for a line of a log.
pub fn printable(text: &str) -> String {
    text.chars().take(256).map(|c| if c.is_control() { '?' } else { c }).collect()
}
