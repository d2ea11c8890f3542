//! The limits and internal timeouts of the broker, each with its rationale.

#[doc(hidden)]
pub use crate::compat::in_limits::*;

/// Batches remembered per idempotent producer and partition: a producer keeps at most five in flight (Kafka's
/// `ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
pub const PRODUCER_BATCHES_MAX: usize = 5;

/// The most producers tracked per partition, and so in a snapshot: about 25 MB at worst. Beyond it, the longest-idle
/// producer is evicted.
pub const PRODUCERS_PER_PARTITION_MAX: usize = 100_000;

/// The estimated memory of one producer's state in one partition, in bytes.
pub(crate) const PRODUCER_BYTES: usize = 384;

/// The estimated memory of the entry for a producer whose batch was not appended, in bytes.
pub(crate) const PRODUCER_RETRY_ENTRY_BYTES: usize = 96;

/// The estimated memory of an aborted transaction, including its list's spare capacity, in bytes.
pub(crate) const ABORTED_BYTES: usize = 64;

/// A partition with at most this many aborted transactions accepts new transactions even when the memory limit for
/// producer state is reached.
pub(crate) const FEW_ABORTED_MAX: usize = 256;

/// Under memory pressure, a producer counts as idle after this many milliseconds. It is the longest default delivery
/// timeout of Kafka's clients.
pub(crate) const PRODUCER_IDLE_MS: i64 = 300_000;

/// Milliseconds between two searches for producers to evict. Each visits all of a shard's producers.
pub(crate) const PRODUCER_EVICTION_MS: u64 = 10_000;

/// Bytes appended to a partition with idempotent producers between two producer snapshots. It bounds what recovery
/// replays.
pub const SNAPSHOT_INTERVAL_BYTES: u64 = 16 << 20;

/// At least this multiple of a snapshot's size is appended before the next snapshot, because each lists every aborted
/// transaction of its log.
pub const SNAPSHOT_INTERVAL_FACTOR: u64 = 16;

/// The largest producer snapshot that storage is guaranteed to load: six million aborted transactions. A log with more
/// is replayed at every startup.
pub const SNAPSHOT_BYTES_MAX: usize = 200 << 20;

/// The most open transactions in one partition. Further ones get a retriable error. Producers with an open transaction
/// are never evicted.
pub const OPEN_TRANSACTIONS_MAX: usize = PRODUCERS_PER_PARTITION_MAX / 2;

/// The most batches of one producer that wait for transaction verification in a partition: five in flight, plus those
/// from connections that it has closed.
pub const UNVERIFIED_BATCHES_MAX: usize = 4 * PRODUCER_BATCHES_MAX;

/// How many batches are rejected for overtaking a producer's first batch before that batch counts as abandoned. It
/// covers those in flight after it, on the producer's current connection and on one that it has closed.
pub(crate) const OVERTAKING_BATCHES_MAX: usize = 2 * PRODUCER_BATCHES_MAX;

/// The most producer batches for not yet known partitions that a shard remembers, so that a later batch cannot overtake
/// them: about 6 MB. Further batches can be overtaken, as in Kafka.
pub(crate) const EARLY_BATCHES_MAX: usize = 65_536;

/// How long each such batch is remembered, in milliseconds: Kafka's default `request.timeout.ms`, after which a client
/// closes the connection.
pub(crate) const EARLY_BATCH_MS: u64 = 30_000;

/// Milliseconds by which another machine's clock may be wrong: Kafka's default `message.timestamp.after.max.ms`.
pub const CLOCK_SKEW_MS: i64 = 3_600_000;

/// Milliseconds by which a node's clock may differ from the cluster's time. Nothing expires earlier than by this much.
pub(crate) const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// How long the replication of a compacted log may pause, in milliseconds, however short `delete.retention.ms` is.
/// Throttled replication must be able to finish.
pub const COPY_PAUSE_MS_MIN: u64 = 600_000;

/// Bytes of one step of replaying an internal log.
pub const REPLAY_STEP_BYTES: usize = 1 << 20;

/// Milliseconds after which a replay repeats a read that failed with an I/O error.
pub(crate) const REPLAY_RETRY_MS: u64 = 1_000;

/// The most retries of such a read. While one partition loads, ListGroups fails for the whole broker, so a bad sector
/// must not be retried forever.
pub(crate) const REPLAY_RETRIES_MAX: u32 = 300;

/// Milliseconds after which an append for which storage was busy is retried, unless a storage event comes earlier.
pub(crate) const BLOCKED_APPEND_RETRY_MS: u64 = 2;
/// How long a batch with an unknown schema id waits for the registry, before it gets a retriable error.
pub(crate) const SCHEMA_CATCH_UP_MS: u64 = 5_000;

/// The minimum time that a produce waits to become durable, in milliseconds, regardless of its timeout. In Kafka, an append
/// to a single replica does not wait, so clients may use a timeout that is shorter than an fsync.
pub const PRODUCE_WAIT_MIN_MS: u64 = 5_000;

/// Finished Produce entries that a shard keeps for reuse. A typical one takes 500 bytes.
pub(crate) const SPARE_PRODUCES_MAX: usize = 2048;

/// A finished Produce entry is freed instead if its decoded request is larger than this, from about 32 partitions. Its
/// results take as much memory again.
pub(crate) const SPARE_PRODUCE_BYTES_MAX: usize = 2 << 10;

/// Memory that a shard's response buffer keeps between iterations of the event loop: enough for thousands of Produce
/// responses.
pub(crate) const SPARE_RESPONSE_BYTES_MAX: usize = 256 << 10;

/// A response counts against `responses.bytes.max` if it has more encoded bytes than this, without its records.
pub(crate) const SMALL_RESPONSE_BYTES_MAX: usize = 64 << 10;

/// A delayed fetch counts against `responses.bytes.max` if it has more partitions than this.
pub(crate) const SMALL_FETCH_PARTITIONS_MAX: usize = 64;

/// The estimated memory of one partition in a delayed fetch, in bytes.
pub(crate) const DELAYED_FETCH_PARTITION_BYTES: usize = 640;

/// The largest request header that a connection caches.
pub(crate) const CACHED_HEADER_BYTES_MAX: usize = 256;

/// The most entries in the `RecordErrors` of a rejected batch (KIP-467).
pub const RECORD_ERRORS_MAX: usize = 1_000;

/// The most bytes that one fetch response recompresses for consumers after its first batch. Recompression blocks the
/// shard's thread.
pub const RECOMPRESSED_BYTES_MAX: usize = 1 << 20;

/// A fetch session may be evicted once it has been unused, or has existed, for this many milliseconds (as in Kafka's
/// `FetchSessionCache`).
pub const SESSION_EVICTION_MS: u64 = 120_000;

/// Unknown or unauthorized partitions in a consumer's fetch session. With more, it fetches without a session. Kafka has no such limit.
pub(crate) const SESSION_ABSENT_PARTITIONS_MAX: usize = 500;

/// The estimated memory of a partition in a fetch session, including its watcher while it is idle, in bytes.
pub(crate) const SESSION_PARTITION_BYTES: usize = 768;

/// The estimated memory of a fetch session without partitions, in bytes: the first nodes of its maps.
pub(crate) const SESSION_BYTES: usize = 4 << 10;

/// The fetch sessions of followers and of other regions may use `fetch.sessions.bytes.max` divided by this, in addition
/// to that limit.
pub(crate) const PRIVILEGED_SESSIONS_DIVISOR: usize = 4;

/// The sessions of followers and observers may also hold this many entries per replica of the shard: for two followers
/// and an observer's two queues.
pub(crate) const PRIVILEGED_SESSIONS_PER_REPLICA: usize = 4;

/// A session stops reading a partition after this many consecutive fetches with nothing to return. Watching an idle
/// partition costs about as much as that many reads.
pub(crate) const EMPTY_FETCHES_MAX: u8 = 3;

/// A *parked* partition is one that a follower's fetch session skips while it has no new records. A fetch reads the
/// parked partitions again if no fetch has done so for this many milliseconds. Their high watermarks reach the follower
/// later, and their last fetch times are older, by at most this plus `replica.fetch.wait.max.ms`.
pub(crate) const PARKED_MS_MAX: u64 = 100;

/// An in-sync follower lists its progress in a pipelined fetch at most this often, in milliseconds. The leader needs it only to
/// find the partitions that have become idle, and if an acknowledgement has failed.
pub(crate) const POSITION_REFRESH_MS: u64 = PARKED_MS_MAX;

/// Shortest interval between two heartbeats for a follower's idle partitions, in milliseconds. Its lag is overstated by at most this.
pub(crate) const SESSION_HEARTBEAT_MS: u64 = 50;

/// Debug builds compare incremental state with a full scan on shards that have at most this many partitions.
pub(crate) const CROSS_CHECK_PARTITIONS_MAX: usize = 100;

/// The longest client software name or version. Longer ones fail ApiVersions.
pub const CLIENT_SOFTWARE_BYTES_MAX: usize = 1024;

/// The byte limit for reading exactly one batch: a read always returns its first batch in full.
pub const LOOKUP_BYTES: usize = 1;

/// One read of the scan for a log's largest timestamp.
pub(crate) const TIMESTAMP_SCAN_STEP_BYTES: usize = 256 << 10;

/// A record set up to this size is copied out of its receive buffer when it must wait for storage, so that it does not
/// pin that buffer. A larger one uses enough of the buffer to justify keeping it.
pub const COPIED_RECORDS_BYTES_MAX: usize = 4 << 10;

const _: () = assert!(PRODUCER_BATCHES_MAX < u8::MAX as usize, "a snapshot counts a producer's batches in a byte");
const _: () = assert!(PRODUCERS_PER_PARTITION_MAX < u32::MAX as usize, "a snapshot counts producers in 32 bits");

/// The most preferred log directories that a shard remembers for partitions that do not exist yet
/// (AlterReplicaLogDirs).
pub const DIR_WISHES_MAX: usize = 10_000;

/// For this many milliseconds after a follower outside the ISR has caught up, the high watermark waits for it.
/// Otherwise it could never rejoin the ISR under constant load.
pub const ISR_JOIN_WINDOW_MS: u64 = 500;

/// The interval of `cluster::replica_check`, which shrinks the ISR and finds reassigned replicas, in milliseconds.
pub const REPLICA_CHECK_MS: u64 = 500;

/// Replicas that a shard repairs at a time. Each needs a few megabytes of memory, and disk space for a segment.
pub(crate) const REPAIRS_AT_ONCE: usize = 4;
/// The first backoff after a failed repair, in milliseconds.
pub(crate) const REPAIR_RETRY_MS: u64 = 100;
/// The longest backoff after a failed repair, in milliseconds. Every attempt reads the damaged segments in full.
pub(crate) const REPAIR_RETRY_MS_MAX: u64 = 600_000;
/// Bytes of one fetch for a repair.
pub(crate) const REPAIR_FETCH_BYTES: i32 = 1 << 20;
/// The timeout of a fetch for a repair, in milliseconds.
pub(crate) const REPAIR_FETCH_MS: u64 = 10_000;

/// Milliseconds after which an ISR change that is not in the metadata yet is sent to the controller again.
pub const PROPOSAL_RETRY_MS: u64 = 1_000;

/// A follower's initial backoff after a fetch error, in milliseconds. It is short because usually the leader has only
/// not applied the same metadata yet. It doubles up to `replica.fetch.backoff.ms`.
pub const FETCH_BACKOFF_MS_MIN: u64 = 5;

/// If a Kafka leader has not responded to a follower's fetch after this many milliseconds, the fetch is assumed to be a
/// long poll, and may be abandoned.
pub const KAFKA_LONG_POLL_AFTER_MS: u64 = 50;
/// The most fetches that a follower pipelines on one connection to a Ringlog leader, while records keep arriving.
pub const FETCHES_IN_FLIGHT: usize = 4;
/// The most one-way acknowledgements, which report a follower's flushed offsets and get no response, between two fetch
/// responses. Each counts as a request in flight until the fetches ahead of it have completed, and the leader stops
/// reading a connection that has 256.
pub(crate) const ONE_WAY_ACKS_MAX: u8 = 32;
/// A leader closes a connection that sends more one-way acknowledgements between two fetches.
pub(crate) const ONE_WAY_ACKS_ACCEPTED_MAX: u16 = 256;
// Each fetch response that is still in transit, including that of the spare fetch, allows the follower another
// `ONE_WAY_ACKS_MAX` acknowledgements.
const _: () = assert!((FETCHES_IN_FLIGHT + 2) * ONE_WAY_ACKS_MAX as usize <= ONE_WAY_ACKS_ACCEPTED_MAX as usize);
/// After a fetch response with more bytes of records, a follower acknowledges on another connection, because a leader stops reading
/// one that has a backlog of responses.
pub(crate) const ONE_WAY_ACK_RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The most fetches in flight of a *bulk queue*, which replicates high-traffic partitions from another region.
pub const BULK_FETCHES_IN_FLIGHT_MAX: usize = 96;
/// The *window* of a bulk queue, which is the total size of its fetches in flight, before any response has arrived, in
/// bytes.
pub const BULK_WINDOW_BYTES_INITIAL: i32 = 128 << 10;
/// The smallest byte limit of a bulk fetch: two of a producer's default batches.
pub(crate) const BULK_FETCH_BYTES_MIN: usize = 32 << 10;
/// The largest byte limit of a bulk fetch. A full window is then 48 MiB, which covers four round trips of 100 ms at 1
/// Gbit/s.
pub(crate) const BULK_FETCH_BYTES_MAX: usize = 512 << 10;
/// The number of round trips for which a window has data. One round trip's worth fills the link, and the rest keeps the
/// link full while a lost packet blocks the stream.
pub(crate) const HORIZON_ROUND_TRIPS: u64 = 4;
/// The shortest time that a window covers, in milliseconds. On a low-latency link it covers disk reads and scheduling
/// delays instead.
pub(crate) const HORIZON_MS_MIN: u64 = 100;
/// The longest time that a window covers, in milliseconds: enough for a satellite link.
pub(crate) const HORIZON_MS_MAX: u64 = 3_000;
/// The fetches in flight of the quiet queue, which replicates low-traffic partitions between regions. Each response
/// uses up one fetch, and a record that finds no fetch waiting at the leader is delayed by up to a round trip.
pub(crate) const QUIET_IN_FLIGHT: usize = 12;
/// The period over which a follower region compares its partitions' traffic.
pub(crate) const WAN_REVIEW_MS: u64 = 2_000;
/// The largest backlog of a quiet partition, and the quiet queue's smallest allowance per period: 26 ms at 10 Mbit/s.
pub(crate) const QUIET_BYTES: usize = 32 << 10;
/// On a faster link, the allowance is the bulk queues' traffic divided by this.
pub(crate) const QUIET_SHARE: usize = 16;
/// Bytes that a shard of the primary region reads to find the low-traffic partitions among 2,000 with a backlog. The
/// remaining partitions go to bulk queues.
pub(crate) const QUIET_READ_BYTES_MAX: usize = 64 << 20;

/// The backoff after a failed request to the controller, in milliseconds.
pub const CONTROLLER_RETRY_MS: u64 = 50;

/// How long a request waits for an active controller before it fails, in milliseconds: several elections.
pub const CONTROLLER_WAIT_MS: u64 = 5_000;

/// The most requests in flight that are forwarded to the controller. Further ones are rejected at once.
pub const FORWARDED_MAX: usize = 4_096;

/// The most appends that wait for the high watermark of one partition. Their clients time out and retry, so without a
/// controller to shrink the ISR they would accumulate without bound.
pub const PENDING_APPENDS_MAX: usize = 100_000;

/// The time that a client has to authenticate, in milliseconds: the clients' default `request.timeout.ms`.
pub const LOGIN_MS: u64 = 30_000;

/// The minimum interval between re-authentications on one connection, in milliseconds, as in Kafka.
pub const RELOGIN_MS_MIN: u64 = 1_000;

/// How often a shard polls for the result of a Kerberos worker thread, while it awaits one.
pub(crate) const KERBEROS_POLL_MS: u64 = 2;

/// The most requests of a connection that wait for the verification of its Kerberos token.
pub(crate) const HELD_FRAMES_MAX: usize = 64;

/// The wrong passwords allowed per minute for one user from one address. Beyond that, each response is delayed by
/// [`GUESS_DELAY_MS`].
pub const GUESSES_FREE: u32 = 10;

/// See [`GUESSES_FREE`]. Users are never locked out, because an attacker could use that to deny them service.
pub const GUESS_DELAY_MS: u64 = 5_000;

/// The longest throttle time of one request, in milliseconds. It is less than half of a client's `request.timeout.ms`,
/// because older clients count the throttle time against that timeout. Any remaining excess over the quota throttles
/// the next request.
pub const THROTTLE_MS_MAX: u64 = 14_000;

/// Bytes of a regular expression. As in Kafka, it is part of a record's key.
pub(crate) const PATTERN_BYTES_MAX: usize = protocol::limits::CLASSIC_STRING_BYTES_MAX;

/// Bytes of a regular expression with Unicode classes, each of which may take milliseconds to compile.
pub(crate) const PATTERN_UNICODE_BYTES_MAX: usize = 4_096;

/// Bytes of the program that any regular expression may compile to. The program's size bounds the time of a match.
pub(crate) const PATTERN_PROGRAM_BYTES: usize = 256 << 10;

/// Further program bytes for each byte of the expression, so that a long list of names fits.
pub(crate) const PATTERN_PROGRAM_BYTES_PER_BYTE: usize = 64;

/// Depth of a regular expression's syntax tree. The compiler is recursive.
pub(crate) const PATTERN_NESTING_MAX: u32 = 100;
