//! A proxy that accepts Kafka clients over TCP and forwards their requests to the brokers over QUIC.
//!
//! ```text
//! client ── TCP ──► wire ── requests ──► link ──── QUIC stream ─────► broker
//!        ◄─────────      ◄─ responses ──      ◄──────────────────────
//!                              └ rewrite: replaces brokers' addresses with the local ports from `nodes`
//! ```
//!
//! Frames are streamed unchanged, except for the responses that [`responses`] describes. Everything runs on one thread.
//! `transport-quic/WIRE.md` specifies the mapping of Kafka to QUIC.

mod cluster;
mod compat;
mod fetch_walk;
mod identity;
mod leases;
mod limits;
mod link;
mod nodes;
mod replay;
mod requests;
mod responses;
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
