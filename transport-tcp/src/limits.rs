//! The limits that are specific to TCP.

pub use crate::compat::in_limits::*;

/// The most connections that wait for the head of a large frame, each with a page of memory. The others wait without a
/// buffer.
pub(crate) const HEAD_RECEIVES_MAX: usize = 1024;

/// The most buffers in one vectored send: the kernel's `IOV_MAX`.
pub(crate) const SEND_BUFFERS_MAX: usize = 1024;

/// A send takes no further buffer after this many bytes, so that a slow reader shows progress.
pub(crate) const SEND_BYTES_SOFT: usize = 4 << 20;

/// The backoff after a failed accept (usually EMFILE), in milliseconds.
pub(crate) const ACCEPT_RETRY_MS: u64 = 100;

/// A timer heap is pruned when it exceeds two entries per connection by this many.
pub(crate) const STALE_TIMERS_MAX: usize = 1024;

/// The bits of a connection id that hold its slot. The rest is a counter.
pub(crate) const SLOT_BITS: u32 = 24;

/// The TLS handshake timeout, in milliseconds.
pub(crate) const HANDSHAKE_MS: u64 = 10_000;

/// As [`SEND_BYTES_SOFT`], with TLS. The ciphertext should still be in the CPU cache when it is sent.
pub(crate) const TLS_SEND_BYTES_SOFT: usize = 256 << 10;

/// The largest ciphertext buffer that a shard keeps for reuse, in bytes.
pub(crate) const SPARE_CIPHERTEXT_BYTES_MAX: usize = 2 << 20;

/// The pause between handshake steps while requests are arriving, in microseconds. It leaves time to serve a request,
/// and allows 2,000 steps per second.
pub(crate) const HANDSHAKE_PAUSE_US: u64 = 500;

/// The size of a TLS receive while a frame still needs at least this many bytes: large enough to need few receives, and
/// small enough for the CPU cache.
pub(crate) const TLS_RECEIVE_BYTES: usize = 256 << 10;
