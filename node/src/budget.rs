//! How the memory, threads and descriptors of the process are shared out: how many shards fit, what each may hold in sockets and
//! logs, and how many connections leave enough for files.

use broker::config::CleanerSettings;
use broker::internal::MemoryLimit;
use broker::internal::per_ip_default;
use engine::io::DiskThreads;
use engine::log::{CompactionPace, LogLimits};
use std::path::PathBuf;

/// Part of the memory that buffers may take in all; the rest is for indexes, state and the page cache.
const BUFFERS_DIVISOR: u64 = 2;

/// A shard gets no less than this, in bytes: one request of the largest default size must fit.
const SHARD_MIN: u64 = 32 << 20;

/// What a shard may hold besides its buffers: idle buffers (16 MiB), sealed indexes (16), the read cache (8 at this size), receive
/// buffers (4), and mailboxes and stacks.
const SHARD_OVERHEAD: u64 = 48 << 20;

/// What the process needs whatever its shards: code, metadata and the console.
const PROCESS_BYTES: u64 = 32 << 20;

/// The cleaner's key map takes at most this part of the memory, which is what all tails may hold.
const KEYS_DIVISOR: u64 = 4 * BUFFERS_DIVISOR;

/// A shard gets no more than this, in bytes: memory beyond serves better as page cache.
const SHARD_MAX: u64 = 1 << 30;

/// The size to which a journal may grow. With 1,000 active partitions, each is then flushed 160 KiB at a time.
const JOURNAL_BYTES: u64 = 256 << 20;

/// What buffers and the limits on clients are sized for. More shards leave less, so that the peak does not grow with them.
fn usable_bytes(memory_bytes: u64, shards: usize) -> u64 {
    let fixed_bytes = PROCESS_BYTES + SHARD_OVERHEAD * shards as u64 + memory_bytes / KEYS_DIVISOR;
    memory_bytes.saturating_sub(fixed_bytes).max(memory_bytes / 2)
}

/// Bytes for one shard's buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardBudget {
    /// Received and unsent, in bytes.
    pub network_bytes: usize,
    /// Read from disk and held by anybody, in bytes.
    pub cold_bytes: usize,
    /// Recent batches of all its logs, in bytes.
    pub tail_bytes: usize,
    /// Appended and not yet written, in bytes.
    pub unwritten_bytes: usize,
    /// Rebuilt for clients before 0.11 and held by anybody, in bytes. On top of the share: hardly anybody has such clients, and
    /// what is not used costs nothing.
    pub legacy_bytes: usize,
}

impl ShardBudget {
    /// An equal share of `memory_bytes`, less what the process and the cleaner need, for one of `shards`.
    pub fn share(memory_bytes: u64, shards: usize) -> ShardBudget {
        let whole =
            (usable_bytes(memory_bytes, shards) / BUFFERS_DIVISOR / shards as u64).clamp(SHARD_MIN, SHARD_MAX) as usize;
        ShardBudget {
            network_bytes: whole / 8 * 3,
            cold_bytes: whole / 8,
            tail_bytes: whole / 4,
            unwritten_bytes: whole / 4,
            legacy_bytes: whole / 4,
        }
    }

    /// How many shards fit into `memory_bytes` when all their limits are reached at once; one always has to.
    pub fn shards_max(memory_bytes: u64) -> usize {
        let divided = memory_bytes / BUFFERS_DIVISOR + memory_bytes / KEYS_DIVISOR;
        usize::try_from((memory_bytes - divided).saturating_sub(PROCESS_BYTES) / SHARD_OVERHEAD)
            .unwrap_or(usize::MAX)
            .max(1)
    }

    /// The bounds of the shard's logs.
    pub fn log_limits(self, retention_check_ms: u64) -> LogLimits {
        LogLimits {
            tail_cache_bytes: self.tail_bytes,
            unwritten_bytes_max: self.unwritten_bytes,
            retention_check_ms,
            journal_bytes: JOURNAL_BYTES,
            ..LogLimits::default()
        }
    }
}

/// The default of each limit is the usable memory divided by its number. The tables then fit beside full buffers.
const CLIENT_MEMORY_DIVISORS: [(MemoryLimit, u64); 6] = [
    (MemoryLimit::Members, 16),
    (MemoryLimit::Offsets, 16),
    (MemoryLimit::Transactions, 16),
    (MemoryLimit::Producers, 16),
    (MemoryLimit::FetchSessions, 32),
    (MemoryLimit::Responses, 8),
];

/// The static settings that give the limits on what clients can claim their defaults.
pub(crate) fn client_memory_defaults(memory_bytes: u64, shards: usize) -> [(String, String); 6] {
    CLIENT_MEMORY_DIVISORS.map(|(limit, divisor)| limit.host_default(usable_bytes(memory_bytes, shards) / divisor))
}

/// Threads besides those of shards and disks: the main thread, signals, logging, metrics and the console's connections.
const OTHER_THREADS: usize = 32;

/// Threads for all log directories together: this many, or two per shard if that is more.
const DISK_THREADS: usize = 40;
const DISK_THREADS_PER_DIR_MIN: usize = 8;

/// Kernel workers for all rings together. They only submit what could not be submitted at once.
const RING_WORKERS: usize = 16;

/// How many threads a process may have: its `pids.max`, for example.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TaskLimit(pub(crate) usize);

impl TaskLimit {
    /// Each shard needs a thread, a worker for its ring, and its part of the disks' threads. One shard always has to fit.
    pub(crate) fn shards_max(self) -> usize {
        (self.0.saturating_sub(OTHER_THREADS) / 4).max(1)
    }

    pub(crate) fn disk_threads(self, shards: usize, dirs: Vec<PathBuf>) -> DiskThreads {
        let left = self.0.saturating_sub(OTHER_THREADS + shards);
        let per_ring = (RING_WORKERS.min(left / 4) / shards).clamp(1, 4);
        let wanted = (DISK_THREADS.max(2 * shards) / dirs.len()).max(DISK_THREADS_PER_DIR_MIN);

        let mut threads = DiskThreads::DEFAULT;
        // Fewer than four would leave none for commits alone.
        threads.per_dir = wanted.min(left.saturating_sub(per_ring * shards) / dirs.len()).max(4);
        (threads.per_ring, threads.dirs) = (per_ring as u32, dirs);
        threads
    }
}

/// Part of the descriptors that connections leave for the logs' files: a log that cannot open its next file stops taking
/// records, which no crowd of connections may bring about.
const FILES_DIVISOR: usize = 4;

/// Part of the descriptors that the inter-broker listener may take from those of files, when clients have all others.
const BROKERS_DIVISOR: usize = 16;

/// Part of the descriptors that keep segments open between reads. As many may be in use by reads, which leaves half of the files' part.
const READS_DIVISOR: usize = 4 * FILES_DIVISOR;

/// How many segments each of `shards` keeps open for reading.
pub(crate) fn read_files_max(descriptors: usize, shards: usize) -> usize {
    (descriptors / READS_DIVISOR / shards).clamp(1, LogLimits::default().read_files_max)
}

/// How many connections a process takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionBudget {
    /// In all.
    pub max: usize,
    /// From one address.
    pub per_ip_max: usize,
}

impl ConnectionBudget {
    /// What the operator chose, as far as the process may have so many `descriptors`.
    pub fn share(descriptors: usize, chosen_max: usize, chosen_per_ip: Option<usize>) -> ConnectionBudget {
        let max = chosen_max.min(descriptors - descriptors / FILES_DIVISOR);
        ConnectionBudget { max, per_ip_max: chosen_per_ip.unwrap_or(per_ip_default(max)) }
    }

    /// The same on the inter-broker listener, which `max.connections` does not bound: clients must not lock followers out.
    pub(crate) fn of_brokers(descriptors: usize, chosen_per_ip: Option<usize>) -> ConnectionBudget {
        let ConnectionBudget { max, per_ip_max } = ConnectionBudget::share(descriptors, usize::MAX, chosen_per_ip);
        ConnectionBudget { max: max + descriptors / BROKERS_DIVISOR, per_ip_max }
    }
}

/// One shard's share of what the operator allows compactions.
#[derive(Clone, Copy, Debug)]
pub struct CleanerShare {
    shards: u64,
    /// No shard's keys take more than its tails may hold, whatever is allowed.
    keys_bytes_max: usize,
}

impl CleanerShare {
    /// Of one of `shards` whose tails may hold `tail_bytes`.
    pub fn new(shards: usize, tail_bytes: usize) -> CleanerShare {
        CleanerShare { shards: shards as u64, keys_bytes_max: tail_bytes.max(SHARD_MIN as usize) }
    }

    /// For shards that [share](engine::log::Devices) the cleaner's limits. Each may use all of them.
    pub(crate) fn whole(shards: usize, tail_bytes: usize) -> CleanerShare {
        CleanerShare::new(1, tail_bytes.saturating_mul(shards))
    }

    /// The share of what somebody set.
    pub fn pace(self, settings: &CleanerSettings) -> CompactionPace {
        CompactionPace {
            backoff_ms: settings.backoff_ms,
            keys_bytes: settings.keys_bytes.map(|all| self.keys_bytes(all)),
            bytes_per_s: settings.bytes_per_s.map(|all| self.bytes_per_s(all)),
        }
    }

    /// Memory for the keys of a compaction, of so much for all shards.
    pub fn keys_bytes(self, all: u64) -> usize {
        usize::try_from(all / self.shards).unwrap_or(usize::MAX).min(self.keys_bytes_max)
    }

    /// Bytes a second, of so many for all shards.
    pub fn bytes_per_s(self, all: u64) -> u64 {
        (all / self.shards).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_leave_descriptors_for_files_and_each_other() {
        for (descriptors, chosen, per_ip, max, per_ip_max) in [
            (20_000, usize::MAX, None, 15_000, 13_500),
            (20_000, 100, None, 100, 90),
            (20_000, 100, Some(usize::MAX), 100, usize::MAX),
            (1024, 10_000, Some(5), 768, 5),
            (usize::MAX, 1, None, 1, 1),
        ] {
            let share = ConnectionBudget::share(descriptors, chosen, per_ip);
            assert_eq!(share, ConnectionBudget { max, per_ip_max }, "{descriptors} {chosen} {per_ip:?}");
        }
    }

    #[test]
    fn no_more_shards_than_memory_has_room_for() {
        for (memory, shards) in [(8 << 30, 63), (1 << 30, 7), (512 << 20, 3), (256 << 20, 1), (1 << 20, 1)] {
            assert_eq!(ShardBudget::shards_max(memory), shards, "{memory}");
            let all = ShardBudget::share(memory, shards).network_bytes * shards;
            assert!(all as u64 <= memory.max(SHARD_MIN), "{memory}: {all}");
        }
    }

    #[test]
    fn more_shards_take_their_overhead_from_buffers_and_limits() {
        for (shards, usable_mib) in [(1, 816), (2, 768), (7, 528), (8, 512)] {
            let members = &client_memory_defaults(1 << 30, shards)[0];
            assert_eq!(*members, MemoryLimit::Members.host_default(usable_mib << 16), "{shards}");
        }
    }

    #[test]
    fn threads_fit_the_task_limit() {
        for (tasks, cores, dirs, expected) in [
            (usize::MAX, 16, 1, (16, 40, 1)),
            (usize::MAX, 2, 12, (2, 8, 4)),
            (1024, 64, 2, (64, 64, 1)),
            (100, 64, 1, (17, 34, 1)),
            (10, 64, 1, (1, 4, 1)),
        ] {
            let shards = TaskLimit(tasks).shards_max().min(cores);
            let threads = TaskLimit(tasks).disk_threads(shards, vec![PathBuf::new(); dirs]);
            assert_eq!((shards, threads.per_dir, threads.per_ring), expected, "{tasks} tasks on {cores} cores");
        }
    }

    #[test]
    fn shares_are_bounded_on_both_sides() {
        for (memory, shards, network) in
            [(64 << 20, 1, 12 << 20), (2 << 30, 2, 156 << 20), (1 << 40, 2, 384 << 20), (1 << 30, 64, 12 << 20)]
        {
            let share = ShardBudget::share(memory, shards);
            assert_eq!((share.network_bytes, share.cold_bytes), (network, network / 3), "{memory} for {shards}");
        }
    }
}
