//! Divides the memory, threads and file descriptors of the process: how many shards fit, what each may hold in network
//! and log buffers, and how many connections leave enough descriptors for files.

use broker::config::{CleanerSettings, Values};
use broker::internal::MemoryLimit;
use broker::internal::per_ip_default;
use engine::internal::DiskThreads;
use engine::log::{CompactionPace, LogLimits};
use std::path::PathBuf;

/// The buffers of all shards together may use `1 / BUFFERS_DIVISOR` of the memory. The rest is for indexes, state and
/// what the read caches [borrow](crate::cache_memory).
const BUFFERS_DIVISOR: u64 = 2;

/// The minimum of a shard's buffers, in bytes. One request of the largest default size must fit.
const SHARD_MIN: u64 = 32 << 20;

/// What a shard may hold besides its buffers: idle buffers (16 MiB), the indexes of sealed segments (16 MiB), the read
/// cache (8 MiB on the smallest shard), receive buffers (4 MiB), and mailboxes and stacks.
const SHARD_OVERHEAD: u64 = 48 << 20;

/// What the process needs regardless of its shard count: code, metadata and the console.
const PROCESS_BYTES: u64 = 32 << 20;

/// The log cleaner's offset map uses at most `1 / OFFSET_MAP_DIVISOR` of the memory, which is about the size of all
/// shards' tail caches.
const OFFSET_MAP_DIVISOR: u64 = 4 * BUFFERS_DIVISOR;

/// The maximum of a shard's buffers, in bytes. Further memory is more useful to the read caches.
const SHARD_MAX: u64 = 1 << 30;

/// The size to which a journal may grow. With 1,000 active partitions, each is then flushed 160 KiB at a time.
const JOURNAL_BYTES: u64 = 256 << 20;

/// The memory that buffers and client limits are sized for. More shards leave less, so that the peak does not grow with
/// them.
fn usable_bytes(memory_bytes: u64, shards: usize) -> u64 {
    let fixed_bytes = PROCESS_BYTES + SHARD_OVERHEAD * shards as u64 + memory_bytes / OFFSET_MAP_DIVISOR;
    memory_bytes.saturating_sub(fixed_bytes).max(memory_bytes / 2)
}

/// The sizes of one shard's buffers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardBudget {
    /// Received requests and unsent responses, in bytes.
    pub network_bytes: usize,
    /// The results of disk reads, for as long as anything holds them, in bytes.
    pub cold_bytes: usize,
    /// The tail cache, which has the most recent batches of all its logs, in bytes.
    pub tail_bytes: usize,
    /// Batches that are appended but not yet written to disk, in bytes.
    pub unwritten_bytes: usize,
    /// Batches down-converted for clients before Kafka 0.11, in bytes. This is in addition to the shard's share,
    /// because such clients are rare and an unused limit costs nothing.
    pub legacy_bytes: usize,
}

impl ShardBudget {
    /// One of `shards` equal shares of `memory_bytes`, less what the process and the log cleaner need.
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

    /// What the buffers of `shards` shards may hold together.
    pub(crate) fn total_bytes(self, shards: usize) -> u64 {
        (self.network_bytes + self.cold_bytes + self.tail_bytes + self.unwritten_bytes) as u64 * shards as u64
    }

    /// How many shards fit into `memory_bytes` if all reach their limits at once; at least one.
    pub fn shards_max(memory_bytes: u64) -> usize {
        let divided = memory_bytes / BUFFERS_DIVISOR + memory_bytes / OFFSET_MAP_DIVISOR;
        usize::try_from((memory_bytes - divided).saturating_sub(PROCESS_BYTES) / SHARD_OVERHEAD)
            .unwrap_or(usize::MAX)
            .max(1)
    }

    /// Splits off the share of tiered storage. Uploads take half of what unwritten batches would have, and the block
    /// cache half of the tail cache, so a node needs no more memory with a bucket than without.
    pub(crate) fn split_for_tiering(self) -> (ShardBudget, RemoteBudget) {
        let remote = RemoteBudget { upload_bytes: self.unwritten_bytes / 2, cache_bytes: self.tail_bytes / 2 };
        let local = ShardBudget {
            unwritten_bytes: self.unwritten_bytes - remote.upload_bytes,
            tail_bytes: self.tail_bytes - remote.cache_bytes,
            ..self
        };
        (local, remote)
    }

    /// The limits of the shard's logs.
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

/// The sizes of one shard's buffers for tiered storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RemoteBudget {
    /// Extents that are being read from disk or uploaded, in bytes. The broker sizes its extents to fit.
    pub(crate) upload_bytes: usize,
    /// Blocks that are being downloaded or are cached, in bytes.
    pub(crate) cache_bytes: usize,
}

/// Each limit defaults to the usable memory divided by the number here. With these defaults, the state that clients
/// create fits into memory even when all buffers are full.
const CLIENT_MEMORY_DIVISORS: [(MemoryLimit, u64); 6] = [
    (MemoryLimit::Members, 16),
    (MemoryLimit::Offsets, 16),
    (MemoryLimit::Transactions, 16),
    (MemoryLimit::Producers, 16),
    (MemoryLimit::FetchSessions, 32),
    (MemoryLimit::Responses, 8),
];

/// The defaults of the limits on the memory that clients can claim, as static settings.
pub(crate) fn client_memory_defaults(memory_bytes: u64, shards: usize) -> [(String, String); 6] {
    CLIENT_MEMORY_DIVISORS.map(|(limit, divisor)| limit.host_default(usable_bytes(memory_bytes, shards) / divisor))
}

/// The most that the schema registry's limit defaults to, in bytes.
const REGISTRY_DEFAULT_MAX: u64 = 512 << 20;

/// The limit on the memory of the schema registry and of validation. A node with 1 GiB has room for 300,000 small schemas.
pub(crate) fn registry_bytes(statics: &Values, memory_bytes: u64) -> u64 {
    // The setting was validated at startup.
    let configured = statics.get(registry::MEMORY_SETTING).and_then(|value| value.trim().parse().ok());
    configured.unwrap_or((memory_bytes / 5 * 2).min(REGISTRY_DEFAULT_MAX))
}

/// The memory that the shards' buffers and the client limits are derived from. A node that serves the schema registry, or
/// that has a limit for it, first sets that limit aside, up to half of its memory.
pub(crate) fn without_registry(statics: &Values, memory_bytes: u64) -> u64 {
    let is_set = |key: &str| statics.get(key).is_some_and(|value| !value.trim().is_empty());
    let has_registry = is_set(broker::internal::SCHEMA_REGISTRY_LISTENER) || is_set(registry::MEMORY_SETTING);
    memory_bytes - if has_registry { registry_bytes(statics, memory_bytes).min(memory_bytes / 2) } else { 0 }
}

/// Threads besides those of shards and disks: the main thread, signals, logging, metrics and the console's connections.
const OTHER_THREADS: usize = 32;

/// The number of disk threads for all log directories together, unless two per shard are more.
const DISK_THREADS: usize = 40;
const DISK_THREADS_PER_DIR_MIN: usize = 8;

/// The number of io_uring kernel workers for all rings together. They run only the operations that would have blocked
/// at submission.
const RING_WORKERS: usize = 16;

/// How many threads a process may have: its `pids.max`, for example.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TaskLimit(pub(crate) usize);

impl TaskLimit {
    /// The limit that remains after the threads of the tiering service.
    pub(crate) fn without_tiering(self) -> TaskLimit {
        TaskLimit(self.0.saturating_sub(bucket::Host::THREADS_MAX))
    }

    /// How many shards fit; at least one. Each needs a thread, a worker for its ring, and its share of the disk
    /// threads.
    pub(crate) fn shards_max(self) -> usize {
        (self.0.saturating_sub(OTHER_THREADS) / 4).max(1)
    }

    pub(crate) fn disk_threads(self, shards: usize, dirs: Vec<PathBuf>) -> DiskThreads {
        let left = self.0.saturating_sub(OTHER_THREADS + shards);
        let per_ring = (RING_WORKERS.min(left / 4) / shards).clamp(1, 4);
        let wanted = (DISK_THREADS.max(2 * shards) / dirs.len()).max(DISK_THREADS_PER_DIR_MIN);

        let mut threads = DiskThreads::DEFAULT;
        // With fewer than four threads, none could be reserved for the writes that acknowledgements wait for.
        threads.per_dir = wanted.min(left.saturating_sub(per_ring * shards) / dirs.len()).max(4);
        (threads.per_ring, threads.dirs) = (per_ring as u32, dirs);
        threads
    }
}

/// A share of `1 / FILES_DIVISOR` of the file descriptors is reserved for log files. A log that cannot open its next
/// segment rejects appends, and no number of connections may cause that.
const FILES_DIVISOR: usize = 4;

/// When clients have reached their connection limit, the inter-broker listener may still use `1 / BROKERS_DIVISOR` of
/// the file descriptors, out of the share for log files.
const BROKERS_DIVISOR: usize = 16;

/// A share of `1 / READS_DIVISOR` of the file descriptors keeps segments open between reads. Reads in flight may use as
/// many again, which leaves half of the share for log files.
const READS_DIVISOR: usize = 4 * FILES_DIVISOR;

/// How many segments each of `shards` keeps open for reading.
pub(crate) fn read_files_max(descriptors: usize, shards: usize) -> usize {
    (descriptors / READS_DIVISOR / shards).clamp(1, LogLimits::default().read_files_max)
}

/// The connection limits of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionBudget {
    /// `max.connections`.
    pub max: usize,
    /// `max.connections.per.ip`.
    pub per_ip_max: usize,
}

impl ConnectionBudget {
    /// The configured limits, lowered to what `descriptors` file descriptors allow.
    pub fn share(descriptors: usize, chosen_max: usize, chosen_per_ip: Option<usize>) -> ConnectionBudget {
        let max = chosen_max.min(descriptors - descriptors / FILES_DIVISOR);
        ConnectionBudget { max, per_ip_max: chosen_per_ip.unwrap_or(per_ip_default(max)) }
    }

    /// The limits of the inter-broker listener. `max.connections` does not apply there, so that clients cannot lock
    /// followers out.
    pub(crate) fn for_inter_broker_listener(descriptors: usize, chosen_per_ip: Option<usize>) -> ConnectionBudget {
        let ConnectionBudget { max, per_ip_max } = ConnectionBudget::share(descriptors, usize::MAX, chosen_per_ip);
        ConnectionBudget { max: max + descriptors / BROKERS_DIVISOR, per_ip_max }
    }
}

/// One shard's share of the `log.cleaner.*` limits.
#[derive(Clone, Copy, Debug)]
pub struct CleanerShare {
    shards: u64,
    /// An offset map is never larger than the tail cache, whatever is configured.
    keys_bytes_max: usize,
}

impl CleanerShare {
    /// The share of one of `shards` shards, each with a tail cache of `tail_bytes`.
    pub fn new(shards: usize, tail_bytes: usize) -> CleanerShare {
        CleanerShare { shards: shards as u64, keys_bytes_max: tail_bytes.max(SHARD_MIN as usize) }
    }

    /// For shards that [share](engine::internal::Devices) the cleaner's limits. Each may use all of them.
    pub(crate) fn whole(shards: usize, tail_bytes: usize) -> CleanerShare {
        CleanerShare::new(1, tail_bytes.saturating_mul(shards))
    }

    /// This share of the dynamic cleaner settings.
    pub fn pace(self, settings: &CleanerSettings) -> CompactionPace {
        CompactionPace {
            backoff_ms: settings.backoff_ms,
            keys_bytes: settings.keys_bytes.map(|all| self.keys_bytes(all)),
            bytes_per_s: settings.bytes_per_s.map(|all| self.bytes_per_s(all)),
        }
    }

    /// This share of `log.cleaner.dedupe.buffer.size`, whose value is `all`.
    pub fn keys_bytes(self, all: u64) -> usize {
        usize::try_from(all / self.shards).unwrap_or(usize::MAX).min(self.keys_bytes_max)
    }

    /// This share of `log.cleaner.io.max.bytes.per.second`, whose value is `all`.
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
    fn tiered_storage_takes_its_memory_from_the_other_buffers() {
        for (memory, shards, remote_mib) in [(64 << 20, 1, 4), (2 << 30, 2, 52), (1 << 40, 2, 128)] {
            let whole = ShardBudget::share(memory, shards);
            let (local, remote) = whole.split_for_tiering();
            assert_eq!(remote, RemoteBudget { upload_bytes: remote_mib << 20, cache_bytes: remote_mib << 20 });
            assert_eq!(local.unwritten_bytes + remote.upload_bytes, whole.unwritten_bytes);
            assert_eq!(local.tail_bytes + remote.cache_bytes, whole.tail_bytes);
        }
    }

    #[test]
    fn the_schema_registry_takes_its_memory_before_the_rest_is_divided() {
        let listener = ("schema.registry.listener", "127.0.0.1:8081");
        for (setting, memory_mib, registry_mib, rest_mib) in [
            (("schema.registry.listener", ""), 1024, 409, 1024),
            (listener, 1024, 409, 614),
            (listener, 4096, 512, 3584),
            (("schema.registry.bytes.max", "1048576"), 1024, 1, 1023),
            (("schema.registry.bytes.max", "2147483648"), 1024, 2048, 512),
        ] {
            let (statics, memory) =
                (Values::from_iter([(setting.0.to_owned(), setting.1.to_owned())]), memory_mib << 20);
            let shares = (registry_bytes(&statics, memory) >> 20, without_registry(&statics, memory) >> 20);
            assert_eq!(shares, (registry_mib, rest_mib), "{setting:?}, {memory_mib} MiB");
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
