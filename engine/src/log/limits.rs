//! Bounds of the log, and why they fit together.

use crate::mem::BLOCK;
use records::batch::layout::HEADER_LEN;

/// The unit of direct writes, in bytes.
pub(crate) const BLOCK_BYTES: u64 = BLOCK as u64;

/// Most slices of one vectored write: the kernel's IOV_MAX.
pub(crate) const WRITE_SLICES_MAX: usize = 1024;

/// Smallest chunk of tail memory, in bytes: what an idle partition holds.
pub(crate) const CHUNK_MIN: usize = 4 * BLOCK;

/// Largest chunk of tail memory unless one batch is larger, in bytes; also the buffer pool's largest class.
pub(crate) const CHUNK_MAX: usize = 4 << 20;

/// Sizes of chunks, in bytes.
pub(crate) const CHUNK_SIZES: [usize; 5] = [CHUNK_MIN, 64 << 10, 256 << 10, 1 << 20, CHUNK_MAX];

/// A shard's tails hold [`TAIL_SECONDS`] of its writes, but at most this many bytes and at least its equal share of them. They serve
/// consumers and followers that keep up; read-ahead serves the others.
pub(crate) const TAIL_BYTES_BASE: usize = 48 << 20;
pub(crate) const TAIL_SECONDS: u64 = 2;

/// What each log adds to that.
pub(crate) const TAIL_BYTES_PER_LOG: usize = 2 * CHUNK_MIN;

/// Appends after a revoked lease before the log lends again: with two producers in turn, every lease would be revoked and
/// every revocation begins a chunk.
pub(crate) const LEASE_PAUSE_APPENDS: u32 = 16;

/// Batches closer together than this share an entry of a chunk's index, in bytes: finding one walks at most that far.
pub(crate) const CHUNK_INDEX_INTERVAL_BYTES: usize = 2048;

/// The smallest step in which a segment preallocates space, in bytes.
pub(crate) const GROW_MIN: u64 = 16 << 10;

/// The largest such step.
pub(crate) const GROW_MAX: u64 = 64 << 20;

/// A step covers this many seconds of a log's writes.
pub(crate) const GROW_SECONDS: u64 = 10;

/// A slow log still doubles, by up to this many bytes: a write costs one request per extent. It keeps as much when it is idle.
pub(crate) const GROW_SLOW_MAX: u64 = 1 << 20;

/// A step takes at most this part of the free space.
pub(crate) const GROW_FREE_SHARE: u64 = 64;

/// For how long a shard relies on its last look at the free space, in milliseconds.
pub(crate) const FREE_SPACE_MS: u64 = 250;

/// Bytes of one read of a recovery scan or a cold read.
pub(crate) const READ_BYTES: usize = 1 << 20;

/// How far reads run ahead of a sequential consumer: so many of its fetches, and at most so many bytes.
pub(crate) const READ_AHEAD_FETCHES: usize = 8;
pub(crate) const READ_AHEAD_BYTES_MAX: usize = 8 << 20;

/// The read cache gets a quarter of what tails may hold, up to this many bytes. Beyond it, the page cache serves.
pub(crate) const READ_CACHE_BYTES_MAX: usize = 32 << 20;

/// The granularity at which a segment's reads are remembered: one bit of a `u128` each.
pub(crate) const READ_HISTORY_BYTES: u64 = (SEGMENT_BYTES_MAX + 1) / u128::BITS as u64;

/// Bytes of a log that are copied in one go when it is moved to another data folder. No more than this is left to be copied when
/// the log stands still.
pub(crate) const RELOCATE_BYTES: usize = 1 << 20;

/// The last pause before a file that is not there counts as missing: half of how long folders may take to change their names while
/// somebody reads, in milliseconds.
pub(crate) const MISSING_MS_MAX: u64 = 1024;

/// Logs that create their directories side by side, over all shards and on each at least. Each has three files open meanwhile.
pub(crate) const CREATE_CONCURRENCY: usize = 32;
pub(crate) const CREATE_CONCURRENCY_MIN: usize = 2;

/// New logs that are flushed side by side after the journal has taken their first batches, over all shards, while nothing waits for that.
/// Commits queue behind them.
pub(crate) const CREATE_FLUSH_CONCURRENCY: usize = 8;

/// Bytes of one zero-write that prepares a journal.
pub(crate) const ZERO_BYTES: usize = 1 << 20;

/// Parts of a journal that are written again one after the other.
pub(crate) const JOURNAL_REGIONS: usize = 8;

/// A journal's size is a multiple of this, in bytes.
pub(crate) const JOURNAL_UNIT: u64 = JOURNAL_REGIONS as u64 * BLOCK_BYTES;

/// A journal that may hold creation records is this much longer than its regions, so that releases up to 0.3 refuse it.
pub(crate) const JOURNAL_TRAILER_BYTES: u64 = BLOCK_BYTES;

/// A journal smaller than this is not worth having, in bytes.
pub(crate) const JOURNAL_BYTES_MIN: u64 = 128 << 10;

/// The largest journal that every release can replay.
pub(crate) const JOURNAL_BYTES_MAX: u64 = 256 << 20;

/// The offsets that each log skips when a journal is given up. An uncompressed record takes seven bytes at least, and this allows for
/// more than three records per byte. Twice as many still fit into one segment.
pub(crate) const LOST_JOURNAL_OFFSETS: i64 = 1_000_000_000;
const _: () =
    assert!(LOST_JOURNAL_OFFSETS as u64 > 3 * JOURNAL_BYTES_MAX && LOST_JOURNAL_OFFSETS < i32::MAX as i64 / 2);

/// How much of a journal a replay holds at a time, unless it is given a budget.
pub const REPLAY_WINDOW_BYTES: usize = 16 << 20;

/// Most bytes of one block of a journal.
pub(crate) const JOURNAL_BLOCK_MAX: u64 = 1 << 20;

/// Blocks of a journal that are written side by side.
pub(crate) const JOURNAL_IN_FLIGHT: usize = 3;

/// How long commits wait for a full journal before they bypass it, in milliseconds.
pub(crate) const JOURNAL_FULL_MS: u64 = 1000;

/// Write-backs in flight on one device: while they keep up, and when producers are about to wait for them. The most leaves
/// some of a directory's threads to commits.
pub(crate) const WRITE_BACKS: std::ops::RangeInclusive<usize> = 2..=32;

/// With this many bytes overdue for a flush on one device, logs without durability wait.
pub(crate) const OVERDUE_BYTES_MAX: u64 = 32 << 20;

/// Between two tries to make a journal for which there was no room, in milliseconds.
pub(crate) const JOURNAL_RETRY_MS: u64 = 60_000;

/// Largest sealed index that is loaded, in bytes: one entry a block of a segment of 2 GiB, with room to spare.
pub(crate) const INDEX_BYTES_MAX: u64 = 64 << 20;

/// Memory for a shard's sealed indexes. Thinned out, they cover 128 GiB of segments.
pub(crate) const INDEX_CACHE_BYTES: usize = 16 << 20;

/// Bytes between two entries of a thinned index.
pub(crate) const THIN_INDEX_INTERVAL_BYTES: u32 = 128 << 10;

/// Largest producer snapshot or checkpoint that is loaded, in bytes.
pub(crate) const STATE_BYTES_MAX: u64 = 256 << 20;

/// Segments that one cold read may look into before it finds a batch.
pub(crate) const PLAN_SEGMENTS_MAX: usize = 8;

/// Positions and relative offsets of an index are 32 bits, as Kafka's are.
pub(crate) const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// Milliseconds between two tries of what met a shortage: too many open files, a full disk.
pub(crate) const SHORTAGE_RETRY_MS: u64 = 1000;

/// Pauses between attempts to rename a removed log's directory after an I/O error. After the last, its name is taken until a restart.
pub(crate) const RENAME_BACKOFF_MS: [u64; 4] = [10, 100, 1000, 10_000];

/// How long appends and reads wait for a file that cannot be opened while others are closed for it, in milliseconds, before they fail,
/// and the pause between two tries.
pub(crate) const OPEN_TIMEOUT_MS: u64 = 1000;
pub(crate) const OPEN_RETRY_MS: u64 = 20;

/// How long a step of the startup or the shutdown waits for a descriptor in all, in milliseconds.
pub(crate) const DESCRIPTOR_TIMEOUT_MS: u64 = 10_000;

/// Free bytes that end a log's "disk full", beyond what its next step needs.
pub(crate) const FULL_RESERVE_BYTES: u64 = 1 << 20;

/// From a start to the first look of the scrub, in milliseconds: a start has enough to do.
pub(crate) const SCRUB_FIRST_MS: u64 = 60_000;

/// How long compaction works before it lets everything else of its shard go first, in microseconds. Somebody who comes in between
/// waits for that and one piece more, so less than half a millisecond.
pub(crate) const CLEAN_SLICE_US: u64 = 150;

/// Bytes that it goes through at most in that time: where time stands still meanwhile, as in the simulator, others get their turns,
/// too.
pub(crate) const CLEAN_SLICE_BYTES: usize = 256 << 10;

/// Records that are gone through in one piece.
pub(crate) const CLEAN_RECORDS: usize = 512;

/// Segments that become one at most: what a pass has written of them is lost when it has to end in between.
pub(crate) const CLEAN_SEGMENTS_MAX: usize = 64;

/// A pass that waits for its turn looks so often whether it is still wanted, in milliseconds.
pub(crate) const CLEAN_WAIT_MS: u64 = 100;

/// Longest time to the next attempt at a log that could not be cleaned, in milliseconds.
pub(crate) const CLEAN_RETRY_MS_MAX: u64 = 3_600_000;

/// Unreadable blocks after which a repair gives a segment up: the device is probably dead.
pub(crate) const REPAIR_BAD_BLOCKS_MAX: u32 = 1024;

/// A repair takes a larger batch length for corrupt, instead of allocating that much.
pub(crate) const REPAIR_BATCH_BYTES_MAX: usize = 128 << 20;

/// Milliseconds between two checks of active segments' files.
pub(crate) const FILE_CHECK_MS: u64 = 1000;

/// Checks that a shard makes each time. Each costs an open and a close, also on an idle broker.
pub(crate) const FILE_CHECK_LOGS: usize = 64;

/// So many of them also read two batch headers from the disk.
pub(crate) const FILE_CHECK_READ_LOGS: usize = 4;
const _: () = assert!(FILE_CHECK_READ_LOGS < FILE_CHECK_LOGS);

/// Snapshots kept a log: the newest may lie above what a crash leaves.
pub(crate) const SNAPSHOTS_KEPT: usize = 2;

/// Room behind the end in which recovery of a recycled file must find zeros, in bytes: less would let old bytes
/// complete a header.
pub(crate) const ZERO_TERMINATOR_BYTES: u64 = HEADER_LEN as u64;

const _: () = assert!(CHUNK_MIN >= 2 * BLOCK, "a chunk holds a carried block and something new");
const _: () = assert!(CHUNK_MIN.is_power_of_two() && CHUNK_MAX.is_power_of_two(), "chunks double from min to max");
const _: () = assert!(GROW_MIN.is_multiple_of(BLOCK_BYTES) && GROW_MAX.is_multiple_of(BLOCK_BYTES), "whole blocks");
const _: () = assert!(READ_BYTES.is_multiple_of(BLOCK) && ZERO_BYTES.is_multiple_of(BLOCK), "whole blocks");
const _: () =
    assert!(JOURNAL_BYTES_MIN / JOURNAL_REGIONS as u64 >= 4 * BLOCK_BYTES, "a region holds some and a marker");
const _: () = assert!(JOURNAL_REGIONS >= 4, "a lap leaves slack beside the region being written");
const _: () = assert!(CHUNK_INDEX_INTERVAL_BYTES < BLOCK, "a mark a block at least");
const _: () = assert!(ZERO_TERMINATOR_BYTES < BLOCK_BYTES, "one more block is always enough");
