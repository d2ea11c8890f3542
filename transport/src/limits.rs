//! The limits that every transport enforces, and how they relate.

pub use crate::compat::in_limits::*;

/// Below this many bytes, a partial frame holds only what has arrived, so that thousands of barely started frames cost
/// little. It is less than a page, the smallest buffer.
pub const STAGED_BYTES_MAX: usize = 2 << 10;

/// The buffer capacity per byte received, up to [`LARGE_FRAME_BYTES_MIN`]. A factor of 2 would copy each byte twice on
/// average.
pub const GROWTH_FACTOR: usize = 4;

/// A frame counts as large once this many bytes have arrived. Its remainder is received directly into its buffer.
pub const LARGE_FRAME_BYTES_MIN: usize = 32 << 10;

/// The buffer capacity that a large frame gets at once, in bytes, so that only the start of a typical Produce request
/// is copied. Beyond that, the capacity doubles.
pub const LARGE_BUFFER_BYTES: usize = 2 << 20;

/// The longest head that is received first, to identify a large frame for a zero-copy receive, in bytes. Request
/// headers are shorter unless names are very long.
pub const HEAD_MAX: usize = 512;

/// The most bytes that a receive waits for before it completes. A client that sends less within the idle timeout would
/// look idle.
pub const FILL_MAX: usize = 4 << 20;

/// If a receive brings at most this many bytes, long-lived frames are copied out. Otherwise they would pin a much
/// larger buffer.
pub const SMALL_RECEIVE_BYTES_MAX: usize = 4 << 10;

/// The most zero-copy receives of a shard at a time. They pin memory that the budget cannot count.
pub const ZERO_COPY_FRAMES_MAX: usize = 16;

/// Small responses are coalesced into buffers of up to this many bytes, so that a slow peer's backlog is not one huge
/// send.
pub(crate) const COALESCED_BYTES_SOFT: usize = 64 << 10;

/// Under memory pressure, a peer is closed if no send to it completes for this many milliseconds. That is below the
/// clients' request timeout, and enough for 4 MiB at 3 Mbit/s.
pub const STALLED_MS: u64 = 10_000;

/// The interval between checks for stalled peers under memory pressure, in milliseconds.
pub(crate) const STALLED_CHECK_MS: u64 = 500;

/// Under memory pressure, the slowest rate at which a peer may fill a frame's buffer, in bytes per millisecond.
pub const STALLED_BYTES_PER_MS: u64 = 400;

/// How long a partial frame may make no progress, in milliseconds. It is the clients' default `request.timeout.ms`, so
/// a slower client has already given up.
pub const FRAME_GRACE_MS: u64 = 30_000;

/// The minimum average rate of a frame beyond the grace period, in bytes per millisecond. 1 MiB may then take 90 s,
/// three times the default request timeout.
pub const FRAME_BYTES_PER_MS_MIN: u64 = 16;

/// A dialer's timeout for one address, in milliseconds. It allows for one retransmission of the first packet.
pub const CONNECT_MS: u64 = 1_500;

/// The longest response that a dialer accepts, in bytes. The first four bytes of HTTP, SSH and TLS all decode as a
/// larger length, so such a peer is rejected at once.
pub const RESPONSE_BYTES_MAX: usize = 320 << 20;

const _: () = assert!(HEAD_MAX < STAGED_BYTES_MAX, "a head is not a large frame");
const _: () = assert!(STALLED_MS < FRAME_GRACE_MS, "the timeout is shorter under memory pressure");
const _: () = assert!(STAGED_BYTES_MAX < LARGE_FRAME_BYTES_MIN && GROWTH_FACTOR > 1, "buffers must grow");
const _: () =
    assert!(GROWTH_FACTOR * LARGE_FRAME_BYTES_MIN < LARGE_BUFFER_BYTES, "a large buffer exceeds all earlier ones");

/// The configurable limits of a transport.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Largest request frame in bytes (`socket.request.max.bytes`).
    pub frame_bytes_max: usize,
    /// The most requests in flight per channel. Reading pauses at the limit.
    pub requests_in_flight_max: usize,
    /// The most bytes of pending requests per channel. Reading pauses at the limit.
    pub unanswered_bytes_max: usize,
    /// The most bytes of unsent responses per channel. Reading pauses at the limit.
    pub unsent_bytes_max: usize,
    /// The memory budget of all channels of the shard, for requests and responses, in bytes.
    pub budget_bytes: usize,
    /// Whether a request may have a large response, as a Fetch does. A channel has one such request in flight: the
    /// next, and all requests behind it, wait until the socket has accepted the response. Kafka does that for every
    /// request. Such a request must get a response, or its channel must be closed.
    pub is_large_ask: fn(&[u8]) -> bool,
    /// Whether a queued request may be dispatched ahead of those that wait for a large response.
    /// Responses stay in request order.
    pub may_overtake: fn(&[u8]) -> bool,
    /// Whether a request's bytes are released in the turn that dispatches it, so that it can stay in the receive
    /// buffer. Other small requests are copied out.
    pub is_brief: fn(&[u8]) -> bool,
    /// The idle timeout, in milliseconds (`connections.max.idle.ms`).
    pub idle_ms: Option<u64>,
}

impl Limits {
    /// Whether the request in `frame` may have a large response, as a Fetch does.
    #[inline]
    pub(crate) fn may_have_large_response(&self, frame: &[u8]) -> bool {
        (self.is_large_ask)(frame)
    }

    /// The test for requests whose bytes are released in the turn that dispatches them, as those of a Produce are.
    #[inline]
    pub(crate) fn short_lived_filter(&self) -> fn(&[u8]) -> bool {
        self.is_brief
    }

    /// The most bytes of pending requests per channel.
    #[inline]
    pub(crate) fn pending_bytes_max(&self) -> usize {
        self.unanswered_bytes_max
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            frame_bytes_max: 100 << 20,
            requests_in_flight_max: 256,
            unanswered_bytes_max: 16 << 20,
            unsent_bytes_max: 16 << 20,
            budget_bytes: 256 << 20,
            is_large_ask: |_| false,
            may_overtake: |_| false,
            is_brief: |_| false,
            idle_ms: Some(600_000),
        }
    }
}
