//! Every bound of the gateway, beside the reason that it is enough. Windows and times of QUIC are `transport_quic::tuning`'s.

use std::time::Duration;

/// Answers up to this length are held until they are whole, where they may have addresses; longer ones of Fetch pass in pieces.
pub(crate) const FETCH_HELD_MAX: usize = 64 << 10;

/// The longest answer that is ever held: more than a cluster's metadata or a share fetch needs.
pub(crate) const HELD_MAX: usize = 128 << 20;

/// The front of a Produce request up to `acks`, which has two names in it: the client's and the transaction's.
pub(crate) const PRODUCE_FRONT_MAX: usize = 128 << 10;

/// Requests of one client that may wait for their answers. Kafka's clients have five on their way, librdkafka up to what its queue
/// holds; at this number the client is not read for a while.
pub(crate) const ASKED_MAX: usize = 1 << 16;

/// What a client is read by: little while it says little, so that many silent ones cost little.
pub(crate) const READ_MIN: usize = 4 << 10;
/// See [`READ_MIN`].
pub(crate) const READ_MAX: usize = 256 << 10;

/// Pieces of a stream, a packet's content each, that go to a client in one system call.
pub(crate) const PIECES: usize = 128;

/// Brokers that answers may name. Each has a listener here, so what a broker says must not decide how many there are.
pub(crate) const NODES_MAX: usize = 900;

/// Ports behind the gateway's own among which brokers are spread by their ids. A prime number: the cores of a broker may have ids that
/// are a million apart, and get different ports all the same.
pub(crate) const NODE_PORTS: u16 = 997;

/// How long a broker keeps its port after a response last named it, in seconds: longer than a client waits for a stopped gateway.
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
pub(crate) const SEND_AGAIN: Duration = Duration::from_millis(1);

/// The kernel's buffers of a UDP socket: what arrives while this thread is busy.
pub(crate) const SOCKET_BUFFER: usize = 8 << 20;

/// Most datagrams that quinn puts into one send.
pub(crate) const QUINN_DATAGRAMS: usize = 10;
/// Most bytes of sends that are joined: an IP packet holds them, and they are fewer than the kernel's 64 datagrams.
pub(crate) const JOINED_BYTES_MAX: usize = 60_000;

/// Connections to one broker; a new one is made when the broker allows no more streams on the others.
pub(crate) const CONNECTIONS_MAX: usize = 256;
/// Addresses of one name that are tried.
pub(crate) const ADDRESSES_MAX: usize = 8;

/// How long a broker has for the handshake where nothing else is said.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// At a stop, requests and answers that are on their way have this long.
pub(crate) const DRAIN: Duration = Duration::from_secs(5);
/// At a stop, brokers are told within this time.
pub(crate) const GOODBYE: Duration = Duration::from_millis(100);
/// The same at the end of a command, whose user waits: enough to say it once.
pub(crate) const GOODBYE_OWN: Duration = Duration::from_millis(5);

/// Pause after the system has refused a connection, which it does when there are no descriptors left.
pub(crate) const ACCEPT_AGAIN: Duration = Duration::from_millis(100);
/// Between two tries to ask a cluster for its brokers at the start; doubles up to [`LEARN_AGAIN_MAX`].
pub(crate) const LEARN_AGAIN: Duration = Duration::from_secs(1);
/// See [`LEARN_AGAIN`].
pub(crate) const LEARN_AGAIN_MAX: Duration = Duration::from_secs(30);

const _: () = assert!(FETCH_HELD_MAX < HELD_MAX);
const _: () = assert!(READ_MAX >= PRODUCE_FRONT_MAX, "a front that is waited for must fit what is read");
const _: () = assert!(NODES_MAX < NODE_PORTS as usize, "each finds a port, and some may be taken");
