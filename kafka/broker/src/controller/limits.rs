//! The controller's limits and timeouts, each with its reason.

/// The longest topic name, as in Kafka. With the partition index and a deletion suffix, it must fit a 255-byte file
/// name.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// The most partitions that one request creates, as in Kafka. They become one batch of the metadata log.
pub const PARTITIONS_PER_REQUEST_MAX: usize = 10_000;

/// The producer ids that are reserved at a time, as in Kafka. A restart skips at most this many for each shard.
pub const PRODUCER_IDS_PER_BLOCK: i64 = 1_000;

/// The bytes of records between two metadata snapshots, enough for about ten thousand partitions. Startup replays no
/// more than this, unless the snapshot itself is larger.
pub const SNAPSHOT_EVERY_BYTES: usize = 1 << 20;

/// The time after startup by which the directories of deleted topics are assumed to be gone.
pub(crate) const DELETION_MS: u64 = 60_000;

/// The segment size of the metadata log. Recovery reads the whole last segment, which should take only milliseconds.
pub const SEGMENT_BYTES: u64 = 16 << 20;

/// The largest configuration value, as in Kafka. It keeps the records of one request small.
pub const CONFIG_VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// The most partitions in a DescribeTopicPartitions response, whatever the client requests.
/// `max.request.partition.size.limit` overrides it.
pub const DESCRIBE_PARTITIONS_DEFAULT: i32 = 2_000;

/// The interval between checks for expired broker sessions.
pub const SESSION_CHECK_MS: u64 = 50;

/// The time in which a Ringlog broker must reconnect after its connection has closed: one heartbeat interval and a few
/// connection attempts.
pub const RECONNECT_MS: u64 = 400;

/// The most milliseconds that an overloaded controller adds to a session. An isolated leader is still replaced within ten seconds.
pub(crate) const SESSION_GRACE_MS_MAX: u64 = 4_500;

/// A hanging disk counts as one broker's fault once its flush takes this many times longer than those of most other
/// brokers.
pub(crate) const HANGING_LATENCY_RATIO: u64 = 8;

/// Milliseconds for which new partitions avoid a broker whose followers could not connect to it.
pub(crate) const UNREACHABLE_MS: u64 = 60_000;

/// Milliseconds that a restarted replica waits for the others to report their logs before it leads without them. Nodes that start
/// together register within this time.
pub(crate) const COMPARE_WAIT_MS: u64 = 3_000;

/// The most preferred leader elections in one change, as in Kafka.
pub const REBALANCED_MAX: usize = 1_000;

/// In a cluster, a change is split into batches of about this size. Only a change of some 100,000 leaders is that
/// large, and if a failover interrupts it, the new controller elects the remaining partition leaders.
pub const BATCH_BYTES: usize = 6 << 20;

const _: () = assert!(BATCH_BYTES + (1 << 20) < raft::limits::BATCH_BYTES_MAX, "the last record fits, too");

/// The largest node registration, which every node keeps in memory. It fits a thousand log directories, and no string
/// that is too long for Kafka.
pub const REGISTRATION_BYTES_MAX: usize = i16::MAX as usize;

/// The most ACLs, quotas or credentials that one request changes, as in Kafka.
pub const CHANGES_PER_REQUEST_MAX: usize = 10_000;

/// The largest record of an ACL, quota, credential or delegation token. Every node keeps each in memory.
pub const CLIENT_RECORD_BYTES_MAX: usize = 8 << 10;

/// Milliseconds between two steps of the balancer.
pub(crate) const BALANCER_TICK_MS: u64 = 100;

/// Milliseconds from the start of one slice of planning to the next, which leaves about half of the shard to clients.
pub(crate) const BALANCER_SLICE_MS: u64 = 2;

/// Milliseconds after which a blocked job is planned again, unless a broker changes state before.
pub(crate) const BALANCER_RETRY_MS: u64 = 10_000;

/// Reassignments that the balancer starts or reverts in one metadata change.
pub(crate) const MOVES_PER_TICK_MAX: usize = 100;

/// Brokers whose disk use the balancer requests at a time.
pub(crate) const MEASUREMENTS_IN_FLIGHT: usize = 8;

/// Milliseconds for which a removed replica may still occupy its disk: the default `file.delete.delay.ms`, and time to delete it.
pub(crate) const RELEASE_MS: u64 = 90_000;

/// Milliseconds for which a decommissioned broker is down before it is unregistered. A process that is still exiting would fail.
pub(crate) const UNREGISTER_AFTER_MS: u64 = 3_000;
