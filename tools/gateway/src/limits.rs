//! All limits and timeouts of the gateway, each with its reason. QUIC's windows and timers are in
//! `transport_quic::tuning`.

use std::time::Duration;

/// The longest Fetch response that is buffered to rewrite its addresses. Longer ones are streamed.
pub(crate) const FETCH_BUFFERED_BYTES_MAX: usize = 64 << 10;

/// The longest response that is ever buffered: more than a Metadata or ShareFetch response needs.
pub(crate) const BUFFERED_BYTES_MAX: usize = 128 << 20;

/// The longest part of a Produce request up to `acks`. It holds two strings: the client id and the transactional id.
pub(crate) const PRODUCE_PREFIX_BYTES_MAX: usize = 128 << 10;

/// In-flight requests per client, at which the gateway stops reading from it. Kafka's clients have five in flight, and
/// librdkafka as many as its queue holds.
pub(crate) const IN_FLIGHT_MAX: usize = 1 << 16;

/// The smallest read buffer of a client. The buffer grows only with traffic, so that idle clients use little memory.
pub(crate) const READ_MIN: usize = 4 << 10;
/// See [`READ_MIN`].
pub(crate) const READ_MAX: usize = 256 << 10;

/// Stream chunks, each one packet's payload, that are written to a client in one system call.
pub(crate) const CHUNKS_PER_WRITE: usize = 128;

/// The most brokers that responses may name. Each gets a local listener, so a broker must not be able to make their
/// number unbounded.
pub(crate) const NODES_MAX: usize = 900;

/// The size of the port range above the gateway's own, over which brokers are spread by id. It is prime, so that the
/// cores of a broker, whose ids may be a million apart, still get different ports.
pub(crate) const NODE_PORTS: u16 = 997;

/// How long a broker keeps its port after a response last named it, in seconds: longer than a client waits for a
/// stopped gateway.
pub(crate) const LEASE_S: u64 = 7 * 24 * 3600;
/// An unchanged lease is written at most this often, in seconds.
pub(crate) const LEASE_RENEWAL_S: u64 = 3600;

/// The ApiVersions response that names a broker's cluster has about a kilobyte.
pub(crate) const PROBE_BYTES_MAX: usize = 64 << 10;
/// Generated cluster ids have 22 characters.
pub(crate) const CLUSTER_ID_CHARS_MAX: usize = 255;

/// The ping interval of an idle connection. Only a packet provokes the ICMP message that reveals a killed broker.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(1);
/// ICMP is unauthenticated, so it counts only if the broker then leaves a ping unanswered. This covers a delayed ACK.
pub(crate) const REFUSAL_GRACE: Duration = Duration::from_millis(50);
/// The pause after a full send buffer, if there is no file descriptor left to wait with.
pub(crate) const SEND_BACKOFF: Duration = Duration::from_millis(1);

/// The kernel buffer size of a UDP socket. It holds what arrives while the gateway's thread is busy.
pub(crate) const SOCKET_BUFFER: usize = 8 << 20;

/// The most datagrams that quinn puts into one send.
pub(crate) const QUINN_DATAGRAMS: usize = 10;
/// The most bytes of coalesced sends. They fit into one IP packet, and stay below the kernel's limit of 64 segments.
pub(crate) const COALESCED_BYTES_MAX: usize = 60_000;

/// Connections to one broker. Another is opened when the broker allows no more streams on the existing ones.
pub(crate) const CONNECTIONS_MAX: usize = 256;
/// The most IP addresses of one host name that are tried.
pub(crate) const ADDRESSES_MAX: usize = 8;

/// The default timeout for a broker's handshake.
pub(crate) const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a shutdown waits for in-flight requests and responses.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a shutdown waits for brokers to be notified of the closed connections.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);
/// The same for an in-process gateway, whose user is waiting: enough to send the close once.
pub(crate) const IN_PROCESS_CLOSE_TIMEOUT: Duration = Duration::from_millis(5);

/// The backoff after `accept` fails, as it does when no file descriptors are left.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
/// The initial backoff between attempts to discover the brokers at startup. It doubles up to [`DISCOVERY_BACKOFF_MAX`].
pub(crate) const DISCOVERY_BACKOFF: Duration = Duration::from_secs(1);
/// See [`DISCOVERY_BACKOFF`].
pub(crate) const DISCOVERY_BACKOFF_MAX: Duration = Duration::from_secs(30);

const _: () = assert!(FETCH_BUFFERED_BYTES_MAX < BUFFERED_BYTES_MAX);
const _: () = assert!(READ_MAX >= PRODUCE_PREFIX_BYTES_MAX, "a Produce request up to acks must fit the read buffer");
const _: () = assert!(NODES_MAX < NODE_PORTS as usize, "every broker needs a port, and some ports may be taken");
