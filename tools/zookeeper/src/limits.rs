//! Limits on the resources that clients can use.

/// The limit on connections from all clients together.
pub const CONNECTIONS_MAX: usize = 256;
/// Connections from one address: ZooKeeper's `maxClientCnxns`.
pub const CONNECTIONS_PER_ADDRESS_MAX: usize = 60;

/// The size limit of the connect request. Clients send 44 or 45 bytes.
pub const GREETING_BYTES_MAX: usize = 256;
/// The size limit of any later frame: ZooKeeper's `jute.maxbuffer`.
pub const FRAME_BYTES_MAX: usize = (1 << 20) - 1;
/// A connection's requests are paused while this many response bytes are unsent.
pub const UNSENT_BYTES_PAUSE: usize = 64 << 10;
/// The memory limit for the buffers and watches of all connections. Above it, the largest user is disconnected.
pub const HELD_BYTES_MAX: usize = 32 << 20;
/// The memory charged for a watch, in addition to its path.
pub const WATCH_BYTES: usize = 96;

/// How long a connection may stay open without a session: before the handshake, or while its last response is sent.
pub const GRACE_MS: u64 = 10_000;
/// The minimum session timeout: 2 ticks of ZooKeeper's sample configuration.
pub const SESSION_MS_MIN: i32 = 4_000;
/// The maximum session timeout: 20 ticks.
pub const SESSION_MS_MAX: i32 = 40_000;

/// The limit on queued notices. Further ones are dropped.
pub const NOTICES_MAX: usize = 64;
/// A client's path is truncated to this many characters in a notice.
pub const NOTICE_PATH_CHARS_MAX: usize = 200;

// One address leaves room for the others.
const _: () = assert!(CONNECTIONS_PER_ADDRESS_MAX * 2 <= CONNECTIONS_MAX);
// A lone client has room for its largest frame, and for a watch on each of 100,000 partitions.
const _: () = assert!(4 * FRAME_BYTES_MAX + 100_000 * (WATCH_BYTES + 100) <= HELD_BYTES_MAX);
