//! Every bound of this crate, beside the reason that it is enough.

#[doc(hidden)]
pub use crate::compat::in_limits::*;

/// Batches remembered per idempotent producer and partition: a producer keeps at most five in flight (Kafka's
/// `ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
pub const PRODUCER_BATCHES_MAX: usize = 5;

/// Producers remembered per partition, which is all that a snapshot holds; beyond it the one that was idle longest is forgotten. About 25 MB at worst.
pub const PRODUCERS_PER_PARTITION_MAX: usize = 100_000;

/// Estimated bytes in memory of a producer in one partition.
pub(crate) const PRODUCER_BYTES: usize = 384;

/// The same of a note about a producer whose batch was not appended.
pub(crate) const PRODUCER_NOTE_BYTES: usize = 96;

/// The same of an aborted transaction, with the spare capacity of its list.
pub(crate) const ABORTED_BYTES: usize = 64;

/// A partition with at most so many aborted transactions takes new ones however short memory is.
pub(crate) const FEW_ABORTED_MAX: usize = 256;

/// While memory is short, a producer counts as idle after so many milliseconds. It is the longest default delivery timeout of Kafka's
/// clients.
pub(crate) const PRODUCER_IDLE_MS: i64 = 300_000;

/// Milliseconds between two searches for producers to evict. Each visits all of a shard's producers.
pub(crate) const PRODUCER_EVICTION_MS: u64 = 10_000;

/// Bytes appended to a partition with idempotent producers between two producer snapshots: what recovery reads at most.
pub const SNAPSHOT_INTERVAL_BYTES: u64 = 16 << 20;

/// So many times a snapshot's own size is appended before the next, at least: it lists every aborted transaction of its log.
pub const SNAPSHOT_SHARE: u64 = 16;

/// Bytes of a snapshot that storage loads for sure: six million aborted transactions. A log with more is read at each start.
pub const SNAPSHOT_BYTES_MAX: usize = 200 << 20;

/// Transactions that may be open in one partition; further ones are told to come again. Their producers are not forgotten.
pub const OPEN_TRANSACTIONS_MAX: usize = PRODUCERS_PER_PARTITION_MAX / 2;

/// Batches of one producer that wait in a partition for its coordinator: five in flight, and those of connections that it gave up.
pub const UNVERIFIED_BATCHES_MAX: usize = 4 * PRODUCER_BATCHES_MAX;

/// Batches that are rejected for overtaking a producer's first batch before that counts as abandoned: those in flight behind it, on
/// the producer's current connection and on one that it has closed.
pub(crate) const OVERTAKING_BATCHES_MAX: usize = 2 * PRODUCER_BATCHES_MAX;

/// Batches for unknown partitions that a shard remembers: about 6 MB. Further ones can be overtaken, as in Kafka.
pub(crate) const EARLY_BATCHES_MAX: usize = 65_536;

/// Milliseconds for which it remembers each: Kafka's default `request.timeout.ms`, after which a client closes the connection.
pub(crate) const EARLY_BATCH_MS: u64 = 30_000;

/// Milliseconds by which another machine's clock may be wrong: Kafka's default `message.timestamp.after.max.ms`.
pub const CLOCK_SKEW_MS: i64 = 3_600_000;

/// Milliseconds by which a node's clock may differ from the cluster's time. Nothing expires earlier than by this much.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// Milliseconds for which the copy of a compacted log may pause however short `delete.retention.ms` is: a throttled one must end, too.
pub const COPY_PAUSE_MS_MIN: u64 = 600_000;

/// Bytes of one step of replaying an internal log.
pub const REPLAY_STEP_BYTES: usize = 1 << 20;

/// Milliseconds after which a replay repeats a read that failed with an I/O error.
pub(crate) const REPLAY_RETRY_MS: u64 = 1_000;

/// How often it does. While one partition loads, ListGroups fails for the whole broker, so a bad sector must not be retried forever.
pub(crate) const REPLAY_RETRIES_MAX: u32 = 300;

/// Milliseconds after which an append that is blocked on memory is retried, unless a flush frees memory earlier.
pub(crate) const BLOCKED_APPEND_RETRY_MS: u64 = 2;

/// Least time that a produce waits for the disk, in milliseconds, whatever its timeout says: in Kafka an append with one replica
/// waits for nothing, so that clients get away with a timeout shorter than a flush.
pub const PRODUCE_WAIT_MIN_MS: u64 = 5_000;

/// Finished Produce entries that a shard keeps for reuse. A typical one takes 500 bytes.
pub(crate) const SPARE_PRODUCES_MAX: usize = 2048;

/// An entry whose decoded request is larger, from about 32 partitions, is freed. Its results take as much again.
pub(crate) const SPARE_PRODUCE_BYTES_MAX: usize = 2 << 10;

/// Memory that a shard's response buffer keeps between turns: enough for thousands of Produce responses.
pub(crate) const SPARE_RESPONSE_BYTES_MAX: usize = 256 << 10;

/// A response counts against `responses.bytes.max` if it has more encoded bytes than this, without its records.
pub(crate) const SMALL_RESPONSE_BYTES_MAX: usize = 64 << 10;

/// A fetch that waits counts against it if it has more partitions than this.
pub(crate) const SMALL_FETCH_PARTITIONS_MAX: usize = 64;

/// Estimated bytes in memory of a partition in a fetch that waits.
pub(crate) const WAITING_PARTITION_BYTES: usize = 640;

/// The largest request header that a connection caches.
pub(crate) const CACHED_HEADER_BYTES_MAX: usize = 256;

/// Records of a refused batch that the answer names one by one.
pub const REFUSED_RECORDS_MAX: usize = 1_000;

/// Bytes that one answer to a fetch may take of batches which have to be compressed anew for it, beyond the first: its shard does
/// nothing else meanwhile.
pub const RESTORED_BYTES_MAX: usize = 1 << 20;

/// A fetch session that was not used, or that has lived, for this long may be evicted (Kafka's `FetchSession` eviction).
pub const SESSION_EVICTION_MS: u64 = 120_000;

/// Unknown or unauthorized partitions in a consumer's fetch session. With more, it fetches without a session. Kafka has no such limit.
pub(crate) const SESSION_ABSENT_PARTITIONS_MAX: usize = 500;

/// Estimated bytes in memory of a fetch session's partition, with the watch that it has while it is idle.
pub(crate) const SESSION_PARTITION_BYTES: usize = 768;

/// The same of a session without its partitions: the first nodes of its maps.
pub(crate) const SESSION_BYTES: usize = 4 << 10;

/// The sessions of followers and observers may take `fetch.sessions.bytes.max` divided by this, on top of it.
pub(crate) const NODE_SESSIONS_DIVISOR: usize = 4;

/// They may also hold each of a shard's replicas so often: for two followers and an observer's two queues.
pub(crate) const NODE_SESSIONS_PER_REPLICA: usize = 4;

/// Consecutive fetches without news after which a session skips a partition. An idle watch costs about as much as that many reads.
pub(crate) const QUIET_FETCHES_MAX: u8 = 3;

/// Shortest interval between two heartbeats for a follower's idle partitions, in milliseconds. Its lag is overstated by at most this.
pub(crate) const SESSION_HEARTBEAT_MS: u64 = 50;

/// Debug builds compare incremental state with a full scan on shards that have at most so many partitions.
pub(crate) const CROSS_CHECK_PARTITIONS_MAX: usize = 100;

/// Longest client software name or version that is looked at; longer ones fail ApiVersions.
pub const CLIENT_SOFTWARE_BYTES_MAX: usize = 1024;

/// Byte limit of a read that wants exactly one batch: the first one comes whole, whatever its size.
pub const LOOKUP_BYTES: usize = 1;

/// A record set of at most so many bytes is copied when it has to wait for storage; larger ones fill their memory themselves.
pub const SPARSE_BYTES_MAX: usize = 4 << 10;

const _: () = assert!(PRODUCER_BATCHES_MAX < u8::MAX as usize, "a snapshot counts a producer's batches in a byte");
const _: () = assert!(PRODUCERS_PER_PARTITION_MAX < u32::MAX as usize, "a snapshot counts producers in 32 bits");

/// Partitions that do not exist yet and of which a shard remembers in which log directory they are to be made.
pub const DIR_WISHES_MAX: usize = 10_000;

/// A follower outside the ISR that was at the leader's end so few milliseconds ago is waited for, so that it can get in under load.
pub const JOINING_MS: u64 = 500;

/// Milliseconds between two reviews of a shard's partitions, for followers that lag and replicas that have moved.
pub const REVIEW_MS: u64 = 500;

/// Replicas that a shard repairs at a time. Each needs a few megabytes of memory, and disk space for a segment.
pub(crate) const REPAIRS_AT_ONCE: usize = 4;
/// The first backoff after a failed repair, in milliseconds.
pub(crate) const REPAIR_RETRY_MS: u64 = 100;
/// The longest one. Every attempt reads the damaged segments in full.
pub(crate) const REPAIR_RETRY_MS_MAX: u64 = 600_000;
/// Bytes of one fetch for a repair.
pub(crate) const REPAIR_FETCH_BYTES: i32 = 1 << 20;
/// Its timeout, in milliseconds.
pub(crate) const REPAIR_FETCH_MS: u64 = 10_000;

/// Milliseconds after which a proposal that the metadata does not show yet goes to the controller again.
pub const PROPOSAL_RETRY_MS: u64 = 1_000;

/// A follower's first pause after an error, in milliseconds: mostly its leader is just that far behind in the metadata. It doubles up
/// to `replica.fetch.backoff.ms`.
pub const FETCH_PAUSE_MS: u64 = 5;

/// Milliseconds after which a Kafka that has not answered a follower is taken to wait for records.
pub const KAFKA_ANSWERS_MS: u64 = 50;
/// Fetches for records that a follower has in flight on one connection to a Ringlog, while records come.
pub const FETCHES_IN_FLIGHT: usize = 4;

/// The most fetches that a bulk queue of a follower region has in flight.
pub const OBSERVING_IN_FLIGHT: usize = 96;
/// Its window before any response has arrived, in bytes.
pub const OBSERVING_BYTES: i32 = 128 << 10;
/// The smallest limit of one of its fetches: two of a producer's default batches.
pub(crate) const BULK_FETCH_BYTES_MIN: usize = 32 << 10;
/// The largest. A full window is then 48 MiB, the horizon of 1 Gbit/s at 100 ms.
pub(crate) const BULK_FETCH_BYTES_MAX: usize = 512 << 10;
/// Round trips that a window covers. One fills the link, and the others keep it full while a lost packet blocks the stream.
pub(crate) const HORIZON_ROUND_TRIPS: u64 = 4;
/// On a short link the window covers disk reads and scheduling delays instead.
pub(crate) const HORIZON_MS_MIN: u64 = 100;
/// Enough for a satellite link.
pub(crate) const HORIZON_MS_MAX: u64 = 3_000;
/// Fetches that the quiet queue has in flight. Each response consumes one, and a record that finds none waits up to a round trip.
pub(crate) const QUIET_IN_FLIGHT: usize = 12;
/// The period over which a follower region compares its partitions' traffic.
pub(crate) const WAN_REVIEW_MS: u64 = 2_000;
/// The largest backlog of a quiet partition, and the quiet queue's smallest allowance per period: 26 ms at 10 Mbit/s.
pub(crate) const QUIET_BYTES: usize = 32 << 10;
/// On a faster link, the allowance is the bulk queues' traffic divided by this.
pub(crate) const QUIET_SHARE: usize = 16;
/// Bytes that a shard of the primary reads to find the quiet partitions among 2,000 backlogged ones. Any others go to bulk queues.
pub(crate) const QUIET_READ_BYTES_MAX: usize = 64 << 20;

/// Milliseconds until the controller is asked again after a failure.
pub const CONTROLLER_RETRY_MS: u64 = 50;

/// Milliseconds that a request waits for a controller before its client is told that there is none: several elections.
pub const CONTROLLER_WAIT_MS: u64 = 5_000;

/// Requests that may be on their way to the controller; further ones are refused at once.
pub const FORWARDED_MAX: usize = 4_096;

/// Appends that wait for the high watermark of one partition. Their clients give up and send again, so that without a controller to
/// shrink the ISR there would be ever more.
pub const PENDING_APPENDS_MAX: usize = 100_000;

/// Milliseconds in which a client has to log in: as long as clients wait for one answer by default.
pub const LOGIN_MS: u64 = 30_000;

/// Shortest time between two logins on one connection, in milliseconds, as in Kafka.
pub const RELOGIN_MS_MIN: u64 = 1_000;

/// Wrong passwords for one user from one address in a minute, beyond which each is answered after [`GUESS_DELAY_MS`].
pub const GUESSES_FREE: u32 = 10;

/// See [`GUESSES_FREE`]. Nobody is locked out: that would be a weapon.
pub const GUESS_DELAY_MS: u64 = 5_000;

/// Longest delay that a quota makes of one request: less than half of a client's `request.timeout.ms`, into which older clients count it.
/// What is still owed delays the next.
pub const THROTTLE_MS_MAX: u64 = 14_000;
