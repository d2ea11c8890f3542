//! The transaction coordinator's limits and timeouts, each with its reason.

/// Estimated bytes in memory of a transactional id without partitions, in addition to the id string.
pub(crate) const ID_BYTES: usize = 320;

/// Estimated bytes in memory of a transaction's partition: its entry, and its marker once the transaction ends.
pub(crate) const PARTITION_BYTES: usize = 256;

/// Estimated bytes of each further copy of that entry, in a record that is being written.
pub(crate) const PARTITION_COPY_BYTES: usize = 64;

/// A quarter of the memory limit is reserved for the partitions in transactions, and new transactional ids cannot use
/// that part. Transactional ids stay in memory until they expire, by default after days, and new ids must not starve
/// the transactions of existing ids.
pub(crate) const PARTITION_MEMORY_DIVISOR: usize = 4;

/// A record's key stores the id's length in 16 bits.
pub(crate) const ID_BYTES_MAX: usize = i16::MAX as usize;

/// How long a request waits for the previous transaction to complete. The connection's later responses wait behind it.
pub(crate) const HOLD_MS: u64 = 500;

/// How long a CompleteCommit or CompleteAbort record is deferred. If the id's next transaction begins within this time,
/// only that transaction's first record is written, because an Ongoing record implies that the previous transaction has
/// completed.
pub(crate) const DEFER_MS: u64 = 20;

/// The most requests that wait for one id: one from each shard or broker with partitions of its next transaction, and
/// their retries.
pub(crate) const HELD_MAX: usize = 1_024;

/// The first backoff before a marker is resent. It is short, because usually the leader's metadata only lags briefly.
/// It doubles with each retry.
pub(crate) const RETRY_MS_MIN: u64 = 5;
/// The longest backoff before a marker is resent.
pub(crate) const RETRY_MS_MAX: u64 = 320;

const _: () = assert!(0 < RETRY_MS_MIN && RETRY_MS_MIN <= RETRY_MS_MAX, "the backoff doubles up to its limit");

/// How long a response waits for a marker or a coordinator's record to be committed. The requester then retries.
pub(crate) const WRITE_WAIT_MS: u64 = 2_500;

/// The timeout of an inter-broker request about a transaction. The connection is then closed.
pub(crate) const CALL_MS: u64 = 2 * WRITE_WAIT_MS;

const _: () = assert!(HOLD_MS + WRITE_WAIT_MS < CALL_MS, "a verification may be held, and then wait for its record");

/// During a migration from Kafka: how long a Kafka broker is given to notice that it is no longer the coordinator.
/// Until then it would reject a commit based on its stale state, which is fatal to the producer. So the new coordinator
/// adds no partition to a transaction during this time.
pub(crate) const TAKEOVER_GRACE_MS: u64 = 1_000;
