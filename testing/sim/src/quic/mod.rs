//! Deterministic QUIC: a [`Client`] without I/O, and a [`plain`] replacement for TLS on both sides. The simulated
//! cluster and the fuzzer share them. The tests of `transport-quic` cover real TLS.

mod client;
pub mod plain;

pub use client::{Client, Tuning};

use engine::io::sim::Rng;

/// Bytes for a seed or an id.
pub(crate) fn random_bytes<const N: usize>(rng: &mut Rng) -> [u8; N] {
    std::array::from_fn(|_| rng.next_u64() as u8)
}
