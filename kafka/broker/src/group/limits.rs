//! Bounds of the coordinator that Kafka does not have or does not make configurable.

/// Bytes of one member's protocols (subscription, user data), all protocols together. Kafka Streams sends megabytes;
/// Kafka itself has no bound but that of the request.
pub(crate) const MEMBER_PROTOCOLS_BYTES_MAX: usize = 16 << 20;

/// The memory of a member besides its metadata, in bytes: its entries in tables, timers and records.
pub(crate) const MEMBER_OVERHEAD_BYTES: usize = 1 << 10;

/// The copies of a member id that count against the memory limit. Each heartbeat allocates the id again, and the member
/// table, the index of partition owners and the timers may each keep another copy.
pub(crate) const MEMBER_ID_COPIES: usize = 4;

/// Bytes in memory of one protocol of a classic member, besides its name and metadata.
pub(crate) const PROTOCOL_OVERHEAD_BYTES: usize = 64;

/// A group id, protocol type or transactional id of more bytes than this is oversized.
pub(crate) const REGULAR_NAME_BYTES_MAX: usize = 512;

/// Oversized names may use at most this fraction (as a divisor) of a coordinator's memory limit on one shard. Beyond
/// that, new groups and producers need names of regular size.
pub(crate) const OVERSIZED_NAMES_DIVISOR: usize = 4;

/// The absolute limit on the memory of a coordinator's oversized names.
pub(crate) const OVERSIZED_NAMES_BYTES_MAX: usize = 32 << 20;

/// The maximum total size of a held heartbeat's ids, whose copies do not count against any memory limit. A heartbeat
/// with longer ids is not held.
pub(crate) const HOLD_IDS_BYTES_MAX: usize = 1 << 10;

/// Estimated bytes in memory of a group without members and offsets, besides its id.
pub(crate) const GROUP_BYTES: usize = 1_536;

/// Estimated bytes in memory of a topic in a group's offsets: the first node of its map.
pub(crate) const OFFSET_TOPIC_BYTES: usize = 1 << 10;

/// Estimated bytes in memory of a committed offset, or of a pending transactional one.
pub(crate) const OFFSET_BYTES: usize = 256;

/// The bytes of an offset's metadata string that `OFFSET_BYTES` already includes, so that a consumer whose metadata
/// varies a little can still commit at the memory limit.
pub(crate) const OFFSET_METADATA_BYTES: usize = 64;

/// Estimated bytes in memory of a consumer group that has members: the first nodes of its maps.
pub(crate) const CONSUMER_GROUP_BYTES: usize = 4 << 10;

/// Estimated bytes in memory of a consumer group's partition: in a target, in a current assignment and in the index of
/// owners.
pub(crate) const ASSIGNED_PARTITION_BYTES: usize = 128;

/// Estimated bytes in memory of a topic in one member's target and current assignment, without its partitions.
pub(crate) const ASSIGNED_TOPIC_BYTES: usize = 256;

/// Estimated bytes in memory of a topic that a regular expression matches.
pub(crate) const MATCHED_TOPIC_BYTES: usize = 32;

/// The maximum number of pending members in a group: ids that were sent with MEMBER_ID_REQUIRED and have not joined
/// yet. Each expires after one session timeout.
pub(crate) const PENDING_MEMBERS_MAX: usize = 10_000;

/// Bytes that a record takes in a batch besides key and value: length, attributes, deltas and counts, at their longest.
pub(crate) const RECORD_OVERHEAD_BYTES_MAX: usize = 32;

/// The maximum size of a string in a group's records, in bytes. A record stores the length in 16 bits, whereas flexible
/// request versions allow longer strings.
pub(crate) const RECORD_TEXT_BYTES_MAX: usize = protocol::limits::CLASSIC_STRING_BYTES_MAX;

/// Bytes that a member's id adds to the client's or the instance's own name: a dash and a UUID.
pub(crate) const MEMBER_ID_SUFFIX_BYTES: usize = 1 + 36;

/// The minimum extension of a join phase in which no member rejoined. Static members keep their group in that phase,
/// and with a rebalance timeout of 0 the join timer would fire in a busy loop.
pub(crate) const REJOIN_WAIT_MS_MIN: u64 = 1_000;

/// The minimum time between the response to a held heartbeat and the client's next heartbeat. It covers the round-trip
/// time and the Java client's `retry.backoff.ms`, which the client waits between a response and its next request.
pub(crate) const HOLD_MARGIN_MS_MIN: u64 = 100;

/// The minimum duration of a hold. A shorter one is not worth the work.
pub(crate) const HOLD_MS_MIN: u64 = 50;

/// How long a new member's JoinGroup may wait before the member is removed. It replaces the session timeout, because
/// the member cannot send heartbeats yet. Kafka calls it `classicGroupNewMemberJoinTimeoutMs`.
pub(crate) const NEW_MEMBER_JOIN_TIMEOUT_MS: u64 = 5 * 60 * 1000;

/// Characters of a share group member's id, as in Kafka.
pub(crate) const SHARE_MEMBER_ID_CHARS_MAX: usize = 36;

/// Share groups, without their members, may take `group.members.bytes.max` divided by this, on top of it.
pub(crate) const SHARE_MEMORY_DIVISOR: usize = 4;

/// Estimated bytes in memory of a topic with state in a share group, with the longest name.
pub(crate) const SHARE_TOPIC_BYTES: usize = 1 << 10;

/// Estimated bytes in memory of each of its partitions, with its place in a member's target and current assignment.
pub(crate) const SHARE_PARTITION_BYTES: usize = 32;

/// Milliseconds between a failed initialization of share state and the next attempt.
pub(crate) const SHARE_INITIALIZE_BACKOFF_MS: u64 = 5_000;

/// The maximum attempts of one reset of a share group's offsets. Each attempt catches up with one rewind of the share
/// state, and a repeated request continues from there.
pub(crate) const SHARE_RESET_ATTEMPTS_MAX: u32 = 64;

/// Different regular expressions in one group; each is matched against all topics.
pub(crate) const PATTERNS_MAX: usize = 100;

/// The minimum interval at which topic changes make a group match its regular expressions against all topics again.
pub(crate) const PATTERN_REFRESH_MS_MIN: u64 = 1_000;

/// Bytes of a StreamsGroupHeartbeat request.
pub(crate) const STREAMS_HEARTBEAT_BYTES_MAX: usize = 4 << 20;

/// Subtopologies in a topology.
pub(crate) const SUBTOPOLOGIES_MAX: usize = 1_000;

/// Bytes of a subtopology id. Kafka Streams uses small numbers.
pub(crate) const SUBTOPOLOGY_ID_BYTES_MAX: usize = 100;

/// Topics, topic configs and copartition entries in a topology. Deriving its layout takes time in proportion.
pub(crate) const TOPOLOGY_ENTRIES_MAX: usize = 20_000;

/// Tasks of a streams group. The assignor runs on the shard, in time proportional to this.
pub(crate) const STREAMS_TASKS_MAX: usize = 32_768;

/// Input and changelog partitions of all tasks of a streams group. Bounds its endpoint directory and the topics created
/// for it.
pub(crate) const TASK_PARTITIONS_MAX: usize = 200_000;

/// Bytes of one member's client tags.
pub(crate) const CLIENT_TAGS_BYTES_MAX: usize = 4_096;

/// Bytes of one topic's creation error in a heartbeat's status.
pub(crate) const CREATION_ERROR_BYTES_MAX: usize = 1_024;

/// Passes over all standby tasks to balance them. Further imbalance is left to the next assignment.
pub(crate) const STANDBY_BALANCE_PASSES_MAX: usize = 8;

/// Estimated bytes in memory of one entry of a topology, besides its text.
pub(crate) const TOPOLOGY_ENTRY_BYTES: usize = 384;

/// Estimated bytes in memory of one replica of a task: in a target, in a current assignment and in the index of
/// holders.
pub(crate) const STREAMS_TASK_BYTES: usize = 384;

/// Estimated bytes in memory of one partition in the endpoint directory.
pub(crate) const TASK_PARTITION_BYTES: usize = 32;

// The current assignment of a member that has every task, in four lists, fits a batch of the default size.
const _: () = assert!(STREAMS_TASKS_MAX * 12 + 4 * SUBTOPOLOGIES_MAX * (SUBTOPOLOGY_ID_BYTES_MAX + 16) < 1 << 20);
