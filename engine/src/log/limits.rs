//! The constants that bound logs, and assertions of how they relate. Configurable limits are in `config`.

use crate::mem::BLOCK;
use records::batch::layout::HEADER_LEN;

/// The unit of direct writes, in bytes.
pub(crate) const BLOCK_BYTES: u64 = BLOCK as u64;

/// The maximum number of slices in one vectored write: the kernel's `IOV_MAX`.
pub(crate) const WRITE_SLICES_MAX: usize = 1024;

/// The smallest chunk of a tail cache, in bytes, which is what an idle partition holds.
pub(crate) const CHUNK_MIN: usize = 4 * BLOCK;

/// The largest chunk of a tail cache, in bytes, unless one batch is larger. It is also the buffer pool's largest size
/// class.
pub(crate) const CHUNK_MAX: usize = 4 << 20;

/// Sizes of chunks, in bytes.
pub(crate) const CHUNK_SIZES: [usize; 5] = [CHUNK_MIN, 64 << 10, 256 << 10, 1 << 20, CHUNK_MAX];

/// A shard's tail caches hold [`TAIL_SECONDS`] of its appends, but at most this many bytes, and at least this many
/// divided by the number of shards. They serve the consumers and followers that keep up; read-ahead serves the others.
pub(crate) const TAIL_BYTES_BASE: usize = 48 << 20;
pub(crate) const TAIL_SECONDS: u64 = 2;

/// The bytes that each log adds to that budget.
pub(crate) const TAIL_BYTES_PER_LOG: usize = 2 * CHUNK_MIN;

/// The number of appends after a revoked lease during which the log grants no other lease. With two alternating
/// producers, every lease would be revoked, and every revocation starts a new chunk.
pub(crate) const LEASE_PAUSE_APPENDS: u32 = 16;

/// The bytes between two entries of a chunk's index, and so the most that a lookup scans.
pub(crate) const CHUNK_INDEX_INTERVAL_BYTES: usize = 2048;

/// The smallest step in which a segment preallocates space, in bytes.
pub(crate) const GROW_MIN: u64 = 16 << 10;

/// The smallest step of a segment that has outgrown its first one. A write that spans two extents takes two disk
/// requests, and write-back writes about 20 KB at a time when 10,000 logs are busy.
pub(crate) const GROW_BUSY_MIN: u64 = 256 << 10;

/// The largest step.
pub(crate) const GROW_MAX: u64 = 64 << 20;

/// A step covers this many seconds of a log's writes.
pub(crate) const GROW_SECONDS: u64 = 10;

/// Even at a low append rate, a step doubles the file, by up to this many bytes, because a write costs one disk request
/// per extent. An idle log releases its preallocated space only if that exceeds twice this size.
pub(crate) const GROW_SLOW_MAX: u64 = 1 << 20;

/// A step takes at most the free space divided by this number.
pub(crate) const GROW_FREE_SHARE: u64 = 64;

/// How long a shard caches the disk's free space, in milliseconds.
pub(crate) const FREE_SPACE_MS: u64 = 250;

/// The size of one read in a recovery scan or for a fetch from disk.
pub(crate) const READ_BYTES: usize = 1 << 20;

/// How far read-ahead runs ahead of a sequential consumer: this many of its fetches, and at most this many bytes.
pub(crate) const READ_AHEAD_FETCHES: usize = 8;
pub(crate) const READ_AHEAD_BYTES_MAX: usize = 8 << 20;

/// A shard's read cache always has a quarter of its tail caches' limit, up to this many bytes. It borrows any more.
pub(crate) const READ_CACHE_OWN_BYTES_MAX: usize = 32 << 20;

/// An extent stays cached for this many times `idle_ms`, a minute by default. Hits do not extend that, or a client that
/// keeps polling would hide corruption on disk for ever.
pub(crate) const READ_CACHE_IDLE_PERIODS: u64 = 6;

/// A read that reaches the end of its segment is cached only from this size on. Smaller ones would fill the cache with
/// the ends of quiet logs, such as those that coordinators load once.
pub(crate) const READ_CACHE_LAST_EXTENT_BYTES_MIN: u64 = 128 << 10;

/// How often a shard that has borrowed memory checks whether it must return some, in milliseconds.
pub(crate) const CACHE_BUDGET_CHECK_MS: u64 = 250;

/// The most extents that one turn of the event loop frees for their age or for a lower limit.
pub(crate) const CACHE_EVICTIONS_MAX: usize = 64;

/// Mapping new memory is slow below this rate, which a disk may exceed. One slow mapping counts for this long.
pub(crate) const SLOW_MAPPING_BYTES_PER_S: u64 = 1_000_000_000;
pub(crate) const SLOW_MAPPING_MS: u64 = 5000;

/// A smaller mapping gets as much time as one of this size, so that an interrupt does not make it slow.
pub(crate) const SLOW_MAPPING_BYTES_MIN: usize = 128 << 10;

/// How long a shard counts as contended, in milliseconds. A busy log fills a chunk in less.
pub(crate) const CONTENTION_MS: u64 = 100;

/// The bytes that one step of a move between log directories copies. At most this much is left to copy when appends are
/// paused.
pub(crate) const RELOCATE_BYTES: usize = 1 << 20;

/// The limit of the doubling backoff with which a read retries a missing file, in milliseconds. The pauses add up to
/// about this long, which gives a move between log directories time to finish its renames.
pub(crate) const MISSING_MS_MAX: u64 = 1024;

/// How many partition directories are created concurrently: the total for all shards, and the minimum per shard. Each
/// creation keeps three files open.
pub(crate) const CREATE_CONCURRENCY: usize = 32;
pub(crate) const CREATE_CONCURRENCY_MIN: usize = 2;

/// How many new logs are flushed concurrently in the background, over all shards, after the journal has taken their
/// first batches. Group commits queue behind these flushes.
pub(crate) const CREATE_FLUSH_CONCURRENCY: usize = 8;

/// The size of one write that fills a new journal with zeros, in bytes.
pub(crate) const ZERO_BYTES: usize = 1 << 20;

/// The number of regions of a journal, which are reused one after the other.
pub(crate) const JOURNAL_REGIONS: usize = 8;

/// A journal's size is a multiple of this, in bytes.
pub(crate) const JOURNAL_UNIT: u64 = JOURNAL_REGIONS as u64 * BLOCK_BYTES;

/// A journal that may hold creation records is this much longer than its regions, so that releases up to 0.3 refuse it.
pub(crate) const JOURNAL_TRAILER_BYTES: u64 = BLOCK_BYTES;

/// A journal smaller than this is not worth having, in bytes.
pub(crate) const JOURNAL_BYTES_MIN: u64 = 128 << 10;

/// The largest journal that every release can replay.
pub(crate) const JOURNAL_BYTES_MAX: u64 = 256 << 20;

/// The offsets that each log skips when the loss of a journal is accepted. An uncompressed record takes at least seven
/// bytes, and this allows for more than three records per byte. Twice as many still fit into one segment.
pub(crate) const LOST_JOURNAL_OFFSETS: i64 = 1_000_000_000;
const _: () =
    assert!(LOST_JOURNAL_OFFSETS as u64 > 3 * JOURNAL_BYTES_MAX && LOST_JOURNAL_OFFSETS < i32::MAX as i64 / 2);

/// The bytes of a journal that a replay holds in memory at a time, by default.
pub const REPLAY_WINDOW_BYTES: usize = 16 << 20;

/// The maximum size of a journal block, in bytes.
pub(crate) const JOURNAL_BLOCK_MAX: u64 = 1 << 20;

/// The most large journal blocks in flight.
pub(crate) const JOURNAL_IN_FLIGHT: usize = 3;

/// The most journal blocks of any size in flight to a disk with headroom.
pub(crate) const JOURNAL_IN_FLIGHT_WITH_HEADROOM: u32 = 4;

/// How long group commits wait for a full journal whose write-back is stuck before they bypass it, in milliseconds.
pub(crate) const JOURNAL_FULL_MS: u64 = 1000;

/// The default size of a new journal's ring, in bytes.
pub(crate) const JOURNAL_INITIAL_BYTES: u64 = 8 << 20;

/// A shard shares a flush among the logs that were written back while this fraction of the journal was written. It is a
/// quarter of the journal's slack.
pub(crate) const SHARED_FLUSHES_PER_JOURNAL: u64 = 32;

/// A shared flush starts at the latest when this many logs wait for it.
pub(crate) const SHARED_FLUSH_LOGS_MAX: usize = 512;

/// A shared flush also writes the dirty pages of other files. If it takes this long, logs are flushed separately for
/// the pause. Both are in milliseconds.
pub(crate) const SHARED_FLUSH_SLOW_MS: u64 = 700;
pub(crate) const SHARED_FLUSH_PAUSE_MS: u64 = 10_000;
const _: () = assert!(SHARED_FLUSH_SLOW_MS < JOURNAL_FULL_MS, "a slow shared flush does not cause a bypass");

/// The range of the limit on write-backs in flight on one device. The minimum applies while write-back keeps up, and
/// the maximum when it is about to block producers. The maximum leaves some of a log directory's I/O threads to group
/// commits.
pub(crate) const WRITE_BACKS: std::ops::RangeInclusive<usize> = 2..=32;

/// With this many bytes overdue for a flush on one device, writes to logs with `durability=none` wait.
pub(crate) const OVERDUE_BYTES_MAX: u64 = 32 << 20;

/// The backoff after a journal could not be created or grown for lack of space, in milliseconds.
pub(crate) const JOURNAL_RETRY_MS: u64 = 60_000;

/// The largest sealed index that is loaded, in bytes. It allows for more than one entry per block of a 2 GiB segment.
pub(crate) const INDEX_BYTES_MAX: u64 = 64 << 20;

/// The memory for a shard's cached indexes of sealed segments. It covers 128 GiB of segments if all are thinned.
pub(crate) const INDEX_CACHE_BYTES: usize = 16 << 20;

/// The bytes between two entries of a *thinned* index, which the cache has made sparser to save memory.
pub(crate) const THIN_INDEX_INTERVAL_BYTES: u32 = 128 << 10;

/// Largest producer snapshot or checkpoint that is loaded, in bytes.
pub(crate) const STATE_BYTES_MAX: u64 = 256 << 20;

/// The most segments that one disk read searches for its first batch.
pub(crate) const PLAN_SEGMENTS_MAX: usize = 8;

/// Positions and relative offsets of an index are 32 bits, as Kafka's are.
pub(crate) const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// The backoff after a shortage, such as too many open files or a full disk, in milliseconds.
pub(crate) const SHORTAGE_RETRY_MS: u64 = 1000;

/// Pauses between attempts to rename a removed log's directory after an I/O error. If the last attempt fails, the
/// directory keeps its name until a restart.
pub(crate) const RENAME_BACKOFF_MS: [u64; 4] = [10, 100, 1000, 10_000];

/// How long appends and reads wait for a file descriptor before they fail, and the backoff between attempts, in
/// milliseconds.
pub(crate) const OPEN_TIMEOUT_MS: u64 = 1000;
pub(crate) const OPEN_RETRY_MS: u64 = 20;

/// How long one step of startup or shutdown waits for file descriptors in total, in milliseconds.
pub(crate) const DESCRIPTOR_TIMEOUT_MS: u64 = 10_000;

/// The free bytes that a log needs to resume after a full disk, in addition to those of the write that failed.
pub(crate) const FULL_RESERVE_BYTES: u64 = 1 << 20;

/// The delay from startup to the first scrub, in milliseconds, which keeps it out of the way of recovery and catch-up.
pub(crate) const SCRUB_FIRST_MS: u64 = 60_000;

/// How long compaction runs before it yields to the rest of its shard, in microseconds. A request that arrives
/// meanwhile waits for this slice and one more group of records, so less than half a millisecond.
pub(crate) const CLEAN_SLICE_US: u64 = 150;

/// The most bytes that compaction processes in one slice, so that it also yields where the clock stands still, as in
/// the simulator.
pub(crate) const CLEAN_SLICE_BYTES: usize = 256 << 10;

/// The records that compaction processes between two checks of its slice.
pub(crate) const CLEAN_RECORDS: usize = 512;

/// The most segments that compaction merges into one. The output for them is lost if the pass is interrupted.
pub(crate) const CLEAN_SEGMENTS_MAX: usize = 64;

/// How often a waiting compaction pass checks whether it was cancelled, in milliseconds.
pub(crate) const CLEAN_WAIT_MS: u64 = 100;

/// The longest backoff after a log could not be compacted, in milliseconds.
pub(crate) const CLEAN_RETRY_MS_MAX: u64 = 3_600_000;

/// The unreadable blocks after which a repair abandons a segment, because the device has probably failed.
pub(crate) const REPAIR_BAD_BLOCKS_MAX: u32 = 1024;

/// A repair treats a larger batch length as corrupt, instead of allocating that much.
pub(crate) const REPAIR_BATCH_BYTES_MAX: usize = 128 << 20;

/// Milliseconds between two checks of active segments' files.
pub(crate) const FILE_CHECK_MS: u64 = 1000;

/// The logs that a shard checks each time. Each check costs an open and a close, even on an idle broker.
pub(crate) const FILE_CHECK_LOGS: usize = 64;

/// How many of those checks also read two batch headers from disk.
pub(crate) const FILE_CHECK_READ_LOGS: usize = 4;
const _: () = assert!(FILE_CHECK_READ_LOGS < FILE_CHECK_LOGS);

/// The snapshots that are kept per log. The newest may be above the log end offset after a crash.
pub(crate) const SNAPSHOTS_KEPT: usize = 2;

/// The zero bytes that must follow the last batch of a recycled file. With fewer, old bytes could complete a batch
/// header.
pub(crate) const ZERO_TERMINATOR_BYTES: u64 = HEADER_LEN as u64;

const _: () = assert!(CHUNK_MIN >= 2 * BLOCK, "a chunk holds a partial block and new batches");
const _: () = assert!(CHUNK_MIN.is_power_of_two() && CHUNK_MAX.is_power_of_two(), "chunks double from min to max");
const _: () = assert!(GROW_MIN.is_multiple_of(BLOCK_BYTES) && GROW_MAX.is_multiple_of(BLOCK_BYTES), "whole blocks");
const _: () = assert!(READ_BYTES.is_multiple_of(BLOCK) && ZERO_BYTES.is_multiple_of(BLOCK), "whole blocks");
const _: () =
    assert!(JOURNAL_BYTES_MIN / JOURNAL_REGIONS as u64 >= 4 * BLOCK_BYTES, "a region holds a few blocks and a marker");
const _: () = assert!(JOURNAL_REGIONS >= 4, "the flush interval leaves slack beside the region being written");
const _: () = assert!(CHUNK_INDEX_INTERVAL_BYTES < BLOCK, "a chunk has at least one index entry per block");
const _: () = assert!(ZERO_TERMINATOR_BYTES < BLOCK_BYTES, "one more block is always enough");
