//! The limits on what a peer can make the state machine store. The host limits the size of a frame.

/// The largest batch in the log or a snapshot, as in Kafka. It also limits the records in one response.
pub const BATCH_BYTES_MAX: usize = 8 << 20;
/// The largest snapshot that is fetched.
pub const SNAPSHOT_BYTES_MAX: u64 = 16 << 30;
/// The highest end offset of a snapshot. Only a snapshot makes offsets jump, so with this limit offsets never come near
/// an overflow.
pub const SNAPSHOT_OFFSET_MAX: i64 = 1 << 62;
/// The maximum number of voters in a quorum.
pub const VOTERS_MAX: usize = 64;
/// The maximum number of listeners per voter.
pub const ENDPOINTS_MAX: usize = 16;
/// The maximum length of a host name or listener name.
pub const NAME_BYTES_MAX: usize = 255;
/// The maximum number of replicas whose progress a leader tracks. Further observers are served, but not listed.
pub const REPLICAS_MAX: usize = 2048;
/// An observer that has not fetched for this long is no longer tracked.
pub const OBSERVER_SILENCE_MS_MAX: u64 = 300_000;
/// The maximum number of fetches that wait for new data. Further ones are served immediately.
pub const WAITING_FETCHES_MAX: usize = 2048;
/// The length of the disk queue at which further reads are rejected.
pub const DISK_QUEUE_MAX: usize = 4096;
/// The longest that a request waits for its response, whatever timeout it specifies.
pub const WAIT_MS_MAX: u64 = 120_000;
/// An alarm is not repeated within this time.
pub const ALARM_INTERVAL_MS: u64 = 60_000;
/// The maximum number of distinct alarms that are raised within `ALARM_INTERVAL_MS`.
pub const ALARMS_MAX: usize = 16;

// The largest voter set fits into one batch.
const _: () = assert!(VOTERS_MAX * ENDPOINTS_MAX * (2 * NAME_BYTES_MAX + 64) < BATCH_BYTES_MAX);
// One append can complete every waiting fetch, and the disk queue must have room for a read for each of them.
const _: () = assert!(WAITING_FETCHES_MAX < DISK_QUEUE_MAX);
