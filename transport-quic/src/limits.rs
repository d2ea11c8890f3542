//! The limits of QUIC connections, and how they relate. Per-channel limits are in `transport::limits`.

use engine::io::DATAGRAM_ROOM;

/// The most concurrent channels of a connection. More would not reduce head-of-line blocking further.
pub(crate) const CHANNELS_MAX: usize = 1 << CHANNEL_BITS;

/// The bits of a channel id that hold its index within its connection.
pub(crate) const CHANNEL_BITS: u32 = 6;

/// The bits of a channel id that hold its connection's slot.
pub(crate) const SLOT_BITS: u32 = 18;

/// The length of the connection ids that this side issues.
pub(crate) const ID_BYTES: usize = 8;

/// The most shards that a connection id's first byte can encode.
pub const SHARDS_MAX: usize = 256;

/// At this many handshakes on a shard, new clients get a Retry, which validates their address without keeping state.
pub(crate) const RETRY_THRESHOLD: usize = 256;

/// As [`RETRY_THRESHOLD`], per IP address.
pub(crate) const RETRY_THRESHOLD_PER_IP: usize = 32;

/// At this many handshakes on a shard, new clients are ignored until they retransmit.
pub(crate) const HANDSHAKES_MAX: usize = 1024;

/// As [`HANDSHAKES_MAX`], per IP address, so that one address cannot use up the shard's limit.
pub(crate) const HANDSHAKES_PER_IP_MAX: usize = HANDSHAKES_MAX / 4;

/// The handshake timeout, in milliseconds: ten round trips on the slowest path.
pub(crate) const HANDSHAKE_MS: u64 = 10_000;

/// The longest draining period, in milliseconds. QUIC's own period depends on values that the peer controls.
pub(crate) const DRAINING_MS: u64 = 1_000;

/// How long a half-closed channel waits for its next response, in milliseconds. A gateway cannot detect whether its
/// client is still there, and a fetch may wait for days.
pub(crate) const HALF_CLOSED_TIMEOUT_MS: u64 = 10_000;

/// The server's QUIC idle timeout, in milliseconds. A client that waits longer sends pings.
pub(crate) const IDLE_TIMEOUT_MS: u32 = 30_000;

/// The client's QUIC idle timeout, in milliseconds: how long it waits for a broker that has vanished.
pub(crate) const CLIENT_IDLE_TIMEOUT_MS: u32 = 10_000;

/// The client's ping interval, in milliseconds. It keeps the connection and NAT mappings alive.
pub(crate) const KEEP_ALIVE_MS: u32 = 3_000;

/// The ping interval on both sides of a controller connection, in milliseconds. A dead peer process is detected only
/// when a packet to it causes an ICMP error, so this is the added detection delay compared with TCP.
pub const CONTROLLER_PING_MS: u64 = 20;

/// The initial RTT estimate of a link between nodes, in milliseconds. A lost handshake packet is retransmitted after
/// three times that.
pub(crate) const LINK_INITIAL_RTT_MS: u64 = 100;

/// The ack-eliciting threshold for peers that support draft-ietf-quic-ack-frequency. An ACK costs both sides nearly as
/// much as a data packet.
pub(crate) const ACK_THRESHOLD: u32 = 10;

/// The packet reordering threshold. A packet counts as lost once this many later ones have overtaken it, since quinn's
/// receiver would discard it as a possible duplicate. Below that, only the time threshold applies, as in RACK (RFC
/// 8985): quinn cannot detect spurious losses, so it could not adapt a lower packet threshold.
pub(crate) const REORDERING_PACKETS: u32 = 129;

/// The minimum congestion window on an uncongested path, in packets.
pub(crate) const WINDOW_PACKETS_MIN: u64 = 16;

/// The initial congestion window, in packets.
pub(crate) const INITIAL_WINDOW_PACKETS: u64 = 32;

/// The stream receive window, in bytes. Nothing after a lost packet can be read, and a packet lost three times blocks
/// four round trips: 7 MB at 100 Mbit/s and 100 ms, with queueing.
pub(crate) const CHANNEL_WINDOW: u32 = 8 << 20;

/// A client's connection receive window, in bytes. It covers all channels, so that unread ones cannot block the others.
pub(crate) const CLIENT_WINDOW: u32 = CHANNELS_MAX as u32 * CHANNEL_WINDOW;

/// The most unacknowledged request bytes of a client.
pub(crate) const CLIENT_SEND_WINDOW: u64 = 16 << 20;

/// A server's connection receive window during the handshake, and its minimum, in bytes.
pub(crate) const WINDOW_MIN: u64 = 256 << 10;

/// A server's connection receive window at a short RTT, if its share of the shard's memory allows, in bytes.
pub(crate) const WINDOW_DEFAULT: u64 = 16 << 20;

/// Twice 1 Gbit/s, in bytes per second. Multiplied by the RTT, it gives a window that keeps such a path full.
pub(crate) const WINDOW_BYTES_PER_SECOND: u64 = 250_000_000;

/// The minimum send window of a server's connection, in bytes.
pub(crate) const SEND_WINDOW_MIN: u64 = 8 << 20;

/// Responses are written in chunks of this many bytes, so that their memory is released as it is acknowledged.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;

/// A channel with at most this many unsent bytes writes before the others.
pub(crate) const SMALL_RESPONSE_BYTES: usize = 4 << 10;

/// The most response buffers that a channel stages for its stream at a time.
pub(crate) const SEND_BUFFERS_MAX: usize = 64;

/// A channel stages no further buffer after this many bytes.
pub(crate) const SEND_BYTES_SOFT: usize = 1 << 20;

/// The most stream bytes that are decoded between two checks of the limits.
pub(crate) const READ_BYTES_MAX: usize = 16 << 10;

/// The pending receives per socket, each with a buffer for a whole GRO batch.
pub(crate) const PENDING_RECEIVES: usize = 4;

/// The most bytes of datagrams that share one allocation. Otherwise a peer could pin whole receive buffers by sending
/// stream data out of order.
pub(crate) const DATAGRAM_BATCH_BYTES_MAX: usize = 16 << 10;

/// The most bytes in pending sends per socket. Beyond that, connections wait and stateless responses are dropped.
pub(crate) const SENDING_BYTES_MAX: usize = 4 << 20;

/// The overhead that each send is charged, in bytes.
pub(crate) const SEND_OVERHEAD_BYTES: usize = 512;

/// The most datagrams in one send.
pub(crate) const SEND_DATAGRAMS: usize = 45;

/// The largest datagram, in bytes: Ethernet's 1500 without the IPv6 and UDP headers.
pub(crate) const DATAGRAM_BYTES: u16 = 1452;

/// The largest datagram that is sent to another host, in bytes: IPv6's minimum MTU of 1280 without the same headers.
pub(crate) const DATAGRAM_BYTES_REMOTE: u16 = 1232;

/// The datagram size that every QUIC path carries, in bytes (RFC 9000 14).
pub(crate) const DATAGRAM_BYTES_MIN: usize = 1200;

/// The most batches that wait to be forwarded to other shards. Further ones are dropped.
pub(crate) const MISROUTED_MAX: usize = 1024;

/// The backoff after a failed receive, in milliseconds.
pub(crate) const RECEIVE_RETRY_MS: u64 = 100;

const _: () = assert!(KEEP_ALIVE_MS * 3 < CLIENT_IDLE_TIMEOUT_MS, "two lost pings do not end a connection");
const _: () = assert!(ACK_THRESHOLD as u64 + 2 < WINDOW_PACKETS_MIN, "a full window is acknowledged at once");
const _: () =
    assert!(2 * CHANNEL_WINDOW as u64 <= WINDOW_DEFAULT, "a channel that is not read leaves room for the others");
const _: () = assert!(SEND_DATAGRAMS * DATAGRAM_BYTES as usize <= DATAGRAM_ROOM, "a send is one call");
const _: () = assert!(RETRY_THRESHOLD < HANDSHAKES_MAX, "clients get a Retry before they are ignored");
const _: () = assert!(RETRY_THRESHOLD_PER_IP < HANDSHAKES_PER_IP_MAX, "also for one address");
const _: () = assert!((HANDSHAKE_MS as u32) < IDLE_TIMEOUT_MS, "a handshake times out before the idle timeout");
const _: () =
    assert!(CHANNEL_BITS + SLOT_BITS <= 24, "36 bits count channels: at 5,000 per second they wrap after 159 days");
