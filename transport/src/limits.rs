//! The bounds that every transport keeps, and how they fit together.

/// Up to here a frame holds what arrived and no room at all, in bytes: ten thousand that only begin one must cost little.
/// Less than a page, since no room is smaller than that.
pub const EARLY_MAX: usize = 2 << 10;

/// Room for each byte that arrived, until [`EARNED_AT`]. With twice as much every byte would be copied twice on average.
pub const ROOM_FACTOR: usize = 4;

/// Once this much of a frame has arrived, it is received straight into its own memory, in bytes.
pub const EARNED_AT: usize = 32 << 10;

/// Room that [`EARNED_AT`] bytes earn at once, so that an ordinary large request is copied only as far as it arrived
/// before; beyond, room doubles with what arrived. In bytes.
pub const EARNED_ROOM: usize = 2 << 20;

/// Most of a large frame that is received apart, in bytes, to see what it is before its rest is received in place. Requests
/// have shorter heads, unless names are very long.
pub const HEAD_MAX: usize = 512;

/// Largest room that one receive must fill before we hear of it again, in bytes: slower clients than this per idle
/// limit would look idle.
pub const FILL_MAX: usize = 4 << 20;

/// A frame in a receive buffer that holds no more than this, in bytes, gets memory of its own if it may stay: otherwise it
/// would keep the whole buffer, which is many times as large.
pub const SPARSE_MAX: usize = 4 << 10;

/// Most frames of a shard in places of somebody else's at a time: they pin memory that we cannot count.
pub const PLACED_MAX: usize = 16;

/// Small responses are coalesced into pieces of up to this many bytes, so that a slow peer's backlog is not one huge send.
pub(crate) const COALESCED_BYTES_SOFT: usize = 64 << 10;

/// While the budget is spent, a peer that finished taking no part of its answers for this long is let go, in milliseconds:
/// shorter than clients wait for an answer, long enough for 4 MiB at 3 Mbit/s.
pub const STALLED_MS: u64 = 10_000;

/// Milliseconds between two looks for peers that take or bring nothing while memory is short.
pub(crate) const STALLED_CHECK_MS: u64 = 500;

/// As [`STALLED_MS`], for a frame that fills a room, in bytes a millisecond.
pub const STALLED_BYTES_PER_MS: u64 = 400;

/// A frame that has begun may bring nothing for this long, in milliseconds: as long as clients wait for an answer by default
/// (`request.timeout.ms`), so that whoever is slower has given up by itself.
pub const FRAME_GRACE_MS: u64 = 30_000;

/// What a frame must bring on average once the grace is used up, in bytes a millisecond: 1 MiB then takes a minute and a half,
/// three times what clients wait by default.
pub const FRAME_BYTES_PER_MS_MIN: u64 = 16;

/// A dialer's timeout for one address, in milliseconds. It allows for one retransmission of the first packet.
pub const CONNECT_MS: u64 = 1_500;

/// The longest response that a dialer accepts, in bytes. The first four bytes of HTTP, SSH and TLS all read as more.
pub const RESPONSE_BYTES_MAX: usize = 320 << 20;

const _: () = assert!(HEAD_MAX < EARLY_MAX, "a head is not a large frame");
const _: () = assert!(STALLED_MS < FRAME_GRACE_MS, "short memory makes less patient");
const _: () = assert!(EARLY_MAX < EARNED_AT && ROOM_FACTOR > 1, "rooms must grow");
const _: () = assert!(ROOM_FACTOR * EARNED_AT < EARNED_ROOM, "earned room must be more than the ones before");

/// What an operator may set.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Largest request frame in bytes (`socket.request.max.bytes`).
    pub frame_bytes_max: usize,
    /// Requests of one connection that may wait for their answer; beyond, its socket is not read.
    pub requests_in_flight_max: usize,
    /// Bytes of unanswered requests of one connection; beyond, its socket is not read.
    pub unanswered_bytes_max: usize,
    /// Answer bytes that one connection's peer has not taken; beyond, its socket is not read.
    pub unsent_bytes_max: usize,
    /// What all connections of this shard may hold together, received and unsent, in bytes.
    pub budget_bytes: usize,
    /// Whether a frame asks for an answer so large that two of them at a time are too many. Such a frame is handed out once
    /// the answer to the one before has been taken by the socket, as Kafka does with every frame; those behind it wait too.
    /// It gets a reply, or its connection is closed.
    pub is_large_ask: fn(&[u8]) -> bool,
    /// Whether a frame that is the newest of its connection is handed out before those that wait so. Its answer keeps its place.
    pub may_overtake: fn(&[u8]) -> bool,
    /// Whether a frame is done with in the turn that it is handed out in, so that it may lie in the large buffer that it was
    /// received into. Others get memory of their own where they would waste much of that.
    pub is_brief: fn(&[u8]) -> bool,
    /// A connection that moves no byte for this long is closed, in milliseconds (`connections.max.idle.ms`).
    pub idle_ms: Option<u64>,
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
