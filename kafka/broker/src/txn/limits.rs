//! The coordinator's bounds and times, each beside its reason.

/// Estimated bytes in memory of a transactional id without partitions, besides its text.
pub(crate) const ID_BYTES: usize = 320;

/// Estimated bytes in memory of a transaction's partition: its entry, and its marker once the transaction ends.
pub(crate) const PARTITION_BYTES: usize = 256;

/// The same of a further copy of the entry, in a record that is being written.
pub(crate) const PARTITION_COPY_BYTES: usize = 64;

/// New ids leave the memory limit divided by this free. Ids last for days, and must not take the room of known ids' transactions.
pub(crate) const OPEN_MEMORY_DIVISOR: usize = 4;

/// A record's key has a length of 16 bits for the id.
pub(crate) const ID_BYTES_MAX: usize = i16::MAX as usize;

/// Milliseconds that a request waits for the end of the transaction before it. A connection's later answers wait behind it.
pub(crate) const HOLD_MS: u64 = 500;

/// Milliseconds that the record of a complete transaction waits for the next transaction, whose first record says the same.
pub(crate) const DEFER_MS: u64 = 20;

/// Requests that wait for one id: one for each shard or broker with partitions of its next transaction, and their repetitions.
pub(crate) const HELD_MAX: usize = 1_024;

/// Milliseconds before a marker is sent again: mostly its leader is just that far behind in the metadata. It doubles each time.
pub(crate) const RETRY_MS_MIN: u64 = 5;
/// Up to this.
pub(crate) const RETRY_MS_MAX: u64 = 320;

/// Milliseconds that an answer waits for a marker or a coordinator's record; who has asked tries again.
pub(crate) const WRITE_WAIT_MS: u64 = 2_500;

/// Milliseconds that another broker has for an answer about a transaction, before its connection is given up.
pub(crate) const CALL_MS: u64 = 2 * WRITE_WAIT_MS;

/// Milliseconds that a Kafka gets to notice that it coordinates no more. Until it has, it refuses a commit from memory, and a producer
/// dies of that: so no transaction grows meanwhile behind its back.
pub(crate) const KAFKA_RESIGNS_MS: u64 = 1_000;
