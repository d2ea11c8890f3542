//! Every bound on what a peer can make the machine hold. The bytes of a frame are bounded by the host.

/// The largest batch of the log or of a snapshot, as in Kafka; also the most that one answer carries.
pub const BATCH_BYTES_MAX: usize = 8 << 20;
/// The largest snapshot that is fetched.
pub const SNAPSHOT_BYTES_MAX: u64 = 16 << 30;
/// The highest end offset of a snapshot. Only a snapshot lets offsets jump, so they never come near an overflow.
pub const SNAPSHOT_OFFSET_MAX: i64 = 1 << 62;
/// Voters of one quorum.
pub const VOTERS_MAX: usize = 64;
/// Listeners of one voter.
pub const ENDPOINTS_MAX: usize = 16;
/// Bytes of a host's or a listener's name.
pub const NAME_BYTES_MAX: usize = 255;
/// Replicas whose progress a leader keeps. Further observers are served, but not listed.
pub const REPLICAS_MAX: usize = 2048;
/// An observer that has not fetched for this long is forgotten.
pub const OBSERVER_SILENCE_MS_MAX: u64 = 300_000;
/// Fetches that wait for news. Further ones are answered at once.
pub const WAITING_FETCHES_MAX: usize = 2048;
/// Operations that wait for the disk, beyond which no read is added.
pub const DISK_QUEUE_MAX: usize = 4096;
/// The longest that a request waits for its answer, whatever it asks for.
pub const WAIT_MS_MAX: u64 = 120_000;
/// An alarm is not repeated within this time.
pub const ALARM_INTERVAL_MS: u64 = 60_000;
/// Different alarms within that time.
pub const ALARMS_MAX: usize = 16;

// The largest set of voters fits one batch.
const _: () = assert!(VOTERS_MAX * ENDPOINTS_MAX * (2 * NAME_BYTES_MAX + 64) < BATCH_BYTES_MAX);
// One append can wake every waiting fetch, and each gets its read.
const _: () = assert!(WAITING_FETCHES_MAX < DISK_QUEUE_MAX);
