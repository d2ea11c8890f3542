//! Kerberos, as the SASL mechanism GSSAPI (RFC 4752), through the system's GSSAPI library.
//!
//! ```text
//! client ── ticket ────────────────────────► server    `initiator` and `acceptor`
//!        ◄─ proof of the server's key ─────            only if the client requests mutual authentication
//!        ── empty message ─────────────────►
//!        ◄─ wrapped offer: no security layer
//!        ── wrapped choice ────────────────►           `rules` map the principal to a user name
//! ```
//!
//! The library reads files and contacts the KDC, so a shard hands each step to [`Workers`] and polls a [`Job`]. Between steps
//! a security context is plain bytes, so that dropping a connection does not call the library either.

mod acceptor;
mod entry;
mod initiator;
mod java_regex;
mod library;
mod replay_cache;
mod rules;
mod tickets;
mod workers;

pub use acceptor::{Acceptor, AcceptorConfig, Exchange, Outcome};
pub(crate) use initiator::Initiator;
pub(crate) use tickets::Attempt;
pub(crate) use workers::answer_within;
pub use workers::{Job, LoginStep, Workers};

/// The name of the SASL mechanism.
pub const MECHANISM: &str = "GSSAPI";

/// The offer and the choice of RFC 4752: authentication only, and hence no maximum message size. Kafka's clients leave
/// encryption to TLS.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// The value of `-DNAME=VALUE` in `KAFKA_OPTS`, for each name.
pub fn jvm_properties() -> std::collections::BTreeMap<String, String> {
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let pairs = options.split_whitespace().filter_map(|word| word.strip_prefix("-D")?.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.trim_matches(['"', '\'', '=']).to_owned())).collect()
}

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
