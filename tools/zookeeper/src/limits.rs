//! Every bound on what a client can cost.

/// Connections of all clients.
pub const CONNECTIONS_MAX: usize = 256;
/// Connections from one address: ZooKeeper's `maxClientCnxns`.
pub const CONNECTIONS_PER_ADDRESS_MAX: usize = 60;

/// The frame that asks for a session. Clients send 44 or 45 bytes.
pub const GREETING_BYTES_MAX: usize = 256;
/// Any later frame: ZooKeeper's `jute.maxbuffer`.
pub const FRAME_BYTES_MAX: usize = (1 << 20) - 1;
/// With this much unsent, the requests of a connection wait.
pub const UNSENT_BYTES_PAUSE: usize = 64 << 10;
/// Buffers and watches of all connections. Beyond it the connection that holds most is closed.
pub const HELD_BYTES_MAX: usize = 32 << 20;
/// What a watched path is charged beside its text.
pub const WATCH_BYTES: usize = 96;

/// How long a connection may live without a session: before it has one, and while its last answer leaves.
pub const GRACE_MS: u64 = 10_000;
/// The shortest timeout of a session: 2 ticks of ZooKeeper's sample file.
pub const SESSION_MS_MIN: i32 = 4_000;
/// The longest: 20 ticks.
pub const SESSION_MS_MAX: i32 = 40_000;

/// Notices that wait to be polled; further ones are dropped.
pub const NOTICES_MAX: usize = 64;
/// Characters of a client's path in a notice.
pub const NOTICE_PATH_CHARS_MAX: usize = 200;

// One address leaves room for the others.
const _: () = assert!(CONNECTIONS_PER_ADDRESS_MAX * 2 <= CONNECTIONS_MAX);
// A lone client has room for its largest frame, and for a watch on each of 100,000 partitions.
const _: () = assert!(4 * FRAME_BYTES_MAX + 100_000 * (WATCH_BYTES + 100) <= HELD_BYTES_MAX);
