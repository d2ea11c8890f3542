//! Kafka clients connect to this process over TCP, and it speaks Kafka over QUIC to the brokers.
//!
//! ```text
//! client ── TCP ──► wire ── requests ──► link ── a stream of QUIC ──► broker
//!        ◄─────────      ◄── answers ───      ◄──────────────────────
//!                              └ rewrite: brokers' addresses become the gateway's own, which nodes keeps
//! ```
//!
//! Frames pass as they are, in pieces; what is changed in answers, and why, is told in [`answers`]. Everything runs in one thread.
//! The mapping of Kafka to QUIC is `transport-quic/WIRE.md`.

mod answers;
mod cluster;
mod fetch_walk;
mod identity;
mod leases;
mod limits;
mod link;
mod nodes;
mod replay;
mod requests;
mod rewrite;
mod socket;
mod start;
mod trust;
mod udp;
mod upstream;
mod wire;

pub use link::LinkError;
#[doc(hidden)]
pub use replay::replay;
pub use socket::endpoint_to;
pub use start::{Gateway, Listen, ListenError, Settings, StartError};
pub use trust::TrustError;
pub use upstream::{Address, DEFAULT_PORT, Fingerprint, Upstream, UpstreamError, parse_list};

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
