//! All partition logs of one shard, as one state machine: the counterpart of Kafka's `LogManager`.
//!
//! The *caller* is the set's owner: the broker's partition layer, or the embedded API. Its commands change state in
//! memory and never wait. They queue the log, and [`LogSet::poll`] then starts the I/O that is due.
//!
//! | To follow | Read |
//! |---|---|
//! | A produce | `append`, `poll`, `group_commit`, then `write` or `journal` |
//! | A fetch | `read` |
//! | A follower | `append_follower`, `truncate`, `truncate_fully` |
//! | A segment's life | `create`, `preallocate`, `write_back`, `seal`, `retention` |
//! | An I/O error or a full disk | `failure`, `eviction` |
//! | Compaction, scrubbing, repair, moves | `jobs`, and from there `maintenance/` |

mod append;
mod append_follower;
mod checkpoint;
mod create;
mod delete;
mod dirs;
#[cfg(feature = "embedded")]
mod embedded;
mod eviction;
mod failure;
mod group_commit;
mod idle;
mod jobs;
mod journal;
mod markers;
mod memory;
mod ops;
mod poll;
mod preallocate;
mod read;
mod remote_state;
mod repair;
mod retention;
mod seal;
mod shared_flush;
mod shutdown;
mod snapshot;
mod start_offsets;
mod tasks;
mod truncate;
mod truncate_fully;
mod write;
mod write_back;

pub use ops::DiskWork;
pub use shutdown::{Shutdown, ShutdownError};

use crate::log::config::{LogConfig, LogId, LogLimits, LogName};
use crate::log::device::Devices;
use crate::log::event::{LogOffsets, StorageEvent};
use crate::log::format::epochs::Epochs;
use crate::log::format::filler::is_filler;
use crate::log::maintenance::{Jobs, Runtime};
use crate::log::recovery::RecoveredLog;
use crate::log::state::{Log, Logs, RunQueue, Segment};
use crate::log::write::policy::FlushPolicy;
use crate::log::write::stats::FlushStats;
use crate::shard::{Io, Semaphore};
use crate::time::{Mono, Wall};
use dirs::{DirState, Dirs};
use log_types::SegmentInfo;
use std::cell::Cell;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// A log directory (an entry of `log.dirs`) that a set uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardDir {
    /// The directory.
    pub path: PathBuf,
    /// Counts the startups with this directory, from [`scan_data_dir`](crate::log::scan_data_dir).
    pub incarnation: u64,
}

/// The partition logs of one shard.
///
/// Calling order, in each iteration of the shard's event loop: [`LogSet::handle`] for each completion of `Owner::Log`,
/// any commands and getters, [`LogSet::poll`], then [`LogSet::poll_storage_event`] until it returns `None`. Park no
/// longer than [`LogSet::next_deadline`].
pub struct LogSet {
    io: Io,
    limits: LogLimits,
    shard: u16,
    devices: Devices,
    policy: FlushPolicy,
    /// The time of the last poll.
    now: Mono,
    wall: Wall,
    /// Set when the shutdown begins. Tasks check it too.
    is_closing: Rc<Cell<bool>>,

    dirs: Dirs,
    logs: Logs,
    run_queue: RunQueue,
    events: VecDeque<StorageEvent>,
    ops: ops::PendingOps,
    tasks: tasks::Tasks,
    runtime: Runtime,
    jobs: Jobs,

    memory: memory::WriteMemory,
    reads: read::DiskReads,
    creations: create::Creations,
    deletions: delete::Deletions,
    shortages: failure::Shortages,
    starts: start_offsets::PendingStarts,
    startup: markers::StartupFindings,
    retention_check_at: Mono,
    stats: FlushStats,
}

impl LogSet {
    /// An empty set for logs in `dirs`, which must exist. `shard` goes into the names of this set's own files.
    pub fn new(io: Io, limits: LogLimits, shard: u16, dirs: Vec<ShardDir>) -> LogSet {
        LogSet::sharing(&Devices::private(shard), io, limits, shard, dirs)
    }

    /// Like [`LogSet::new`], for one of several shards that share `devices`. All must have the same `limits`.
    pub fn sharing(devices: &Devices, io: Io, limits: LogLimits, shard: u16, dirs: Vec<ShardDir>) -> LogSet {
        devices.descriptors().join(io.with_driver(|driver| driver.waker()));
        let join = |ShardDir { path, incarnation }| {
            let device = devices.join(&path, &limits, io.with_driver(|driver| driver.waker()));
            DirState::new(&io, path, incarnation, device)
        };
        let dirs = Dirs::new(dirs.into_iter().map(join).collect());

        let (now, is_closing, tasks) = (io.now(), Rc::new(Cell::new(false)), tasks::Tasks::new(&io));
        let queues = dirs.iter().map(DirState::queues).collect();
        let background = Semaphore::new(&io, limits.background_ops);
        LogSet {
            shard,
            devices: devices.clone(),
            policy: devices.policy(),
            now,
            wall: io.wall(),
            dirs,
            logs: Logs::default(),
            run_queue: RunQueue::default(),
            events: VecDeque::new(),
            ops: ops::PendingOps::default(),
            runtime: Runtime::new(background, Rc::clone(&is_closing), queues, tasks.job_sink()),
            jobs: Jobs::new(&io, &limits, devices),
            memory: memory::WriteMemory::default(),
            reads: read::DiskReads::new(&io, &limits, devices),
            creations: create::Creations::new(&io, devices.shards()),
            deletions: delete::Deletions::default(),
            shortages: failure::Shortages::new(devices.descriptors().requests()),
            starts: start_offsets::PendingStarts::default(),
            startup: markers::StartupFindings::default(),
            retention_check_at: now.plus_millis(limits.retention_check_ms),
            stats: FlushStats::default(),
            is_closing,
            tasks,
            limits,
            io,
        }
    }

    /// Creates an empty log in memory. Its directory and first segment are created with the first write.
    ///
    /// `uid` is the topic id. `name` must be in one of the set's log directories.
    pub fn create(
        &mut self,
        name: LogName,
        uid: [u8; 16],
        partition: i32,
        config: LogConfig,
        start_offset: i64,
    ) -> LogId {
        self.insert(Log::new(self.logs.next_id(), name, uid, partition, self.limits.bound(config), start_offset))
    }

    /// Adds a log that recovery has opened, whether Ringlog or Kafka created it.
    pub fn add_recovered(&mut self, recovered: RecoveredLog, config: LogConfig) -> LogId {
        let unverified_start = recovered.unverified_start;
        let log = recovered.into_log(self.logs.next_id(), self.limits.bound(config));
        if let Some(start) = unverified_start {
            self.startup.add_unverified(log.id, start..log.offsets.first_readable());
        }

        self.seek_spare_journal(self.dirs.index_of(log.name.data_dir()));
        let id = self.insert(log);
        self.schedule_checkpoint(id);
        id
    }

    fn insert(&mut self, mut log: Log) -> LogId {
        log.roll_jitter_ms = roll_jitter_ms(&self.io, &log.config);
        log.dir.log_dir = self.dirs.index_of(log.name.data_dir());
        log.activity.last_used = self.now;
        let id = log.id;
        self.logs.insert(log);
        id
    }

    /// Applies a changed topic configuration.
    pub fn set_config(&mut self, id: LogId, config: LogConfig) {
        let config = self.limits.bound(config);
        let jitter_ms = roll_jitter_ms(&self.io, &config);
        let Some(log) = self.logs.get_mut(id) else { return };
        (log.config, log.roll_jitter_ms) = (config, jitter_ms);
        self.run_queue.push(log);
    }

    /// Declares that the log has replicas on other nodes, from which it can be repaired.
    ///
    /// From now on, a lost segment file is left to repair instead of making the log unwritable, each new segment gets a
    /// marker file, and compaction keeps the first batch of each leader epoch.
    pub fn mark_replicated(&mut self, id: LogId) {
        self.set_replicated(id, true);
    }

    pub(crate) fn set_replicated(&mut self, id: LogId, is_replicated: bool) {
        if let Some(log) = self.logs.get_mut(id) {
            log.replication.is_replicated = is_replicated;
        }
    }

    /// The log's first readable, durable and end offsets. All are zero for a deleted log.
    pub fn offsets(&self, id: LogId) -> LogOffsets {
        self.logs.get(id).map_or_else(LogOffsets::default, |log| LogOffsets {
            start: log.offsets.first_readable(),
            durable: log.offsets.durable(),
            end: log.offsets.end(),
        })
    }

    /// The log's topic id and partition.
    pub fn identity(&self, id: LogId) -> Option<([u8; 16], i32)> {
        self.logs.get(id).map(|log| (log.topic_id, log.partition))
    }

    /// The log directory that the log is in.
    pub fn data_dir(&self, id: LogId) -> Option<&Path> {
        self.logs.get(id).map(|log| log.name.data_dir())
    }

    /// The size of all the log's segments.
    pub fn size_bytes(&self, id: LogId) -> u64 {
        self.logs.get(id).map_or(0, Log::size_bytes)
    }

    /// The base offset, exclusive end offset and size of each segment, oldest first.
    pub fn segments(&self, id: LogId) -> Vec<(i64, i64, u64)> {
        let segments = self.logs.get(id).into_iter().flat_map(|log| &log.segments);
        segments.map(|segment| (segment.base, segment.end, segment.bytes)).collect()
    }

    /// Describes each segment, oldest first.
    #[doc(hidden)]
    pub fn describe_segments(&self, id: LogId) -> Vec<SegmentInfo> {
        let Some(log) = self.logs.get(id) else { return Vec::new() };
        let describe = |(at, segment): (usize, &Segment)| SegmentInfo {
            base: segment.base,
            end: segment.end,
            size_bytes: segment.bytes,
            max_timestamp: segment.max_timestamp,
            is_active: at + 1 == log.segments.len(),
        };
        log.segments.iter().enumerate().map(describe).collect()
    }

    /// The base offset and largest timestamp (in milliseconds, or -1) of each segment, oldest first.
    pub fn segment_timestamps(&self, id: LogId) -> Vec<(i64, i64)> {
        let segments = self.logs.get(id).into_iter().flat_map(|log| &log.segments);
        segments.map(|segment| (segment.base, segment.max_timestamp)).collect()
    }

    /// The largest timestamp in the log, in milliseconds, and the offset of its record. If the records were not
    /// decoded, that is the last offset of their batch.
    ///
    /// `None` if no batch has a timestamp. A segment that only stands in for lost offsets does not count.
    pub fn max_timestamp(&self, id: LogId) -> Option<(i64, i64)> {
        let segments = self.logs.get(id)?.segments.iter().filter(|it| !is_filler(&(it.base..it.end), it.bytes));
        let newest = segments.rev().max_by_key(|segment| segment.max_timestamp)?;
        (newest.max_timestamp >= 0).then_some((newest.max_timestamp, newest.offset_of_max_timestamp))
    }

    /// Whether the log refuses appends because of an I/O error, or damage that recovery found.
    pub fn is_unwritable(&self, id: LogId) -> bool {
        self.logs.get(id).is_some_and(|log| log.status.is_unwritable())
    }

    /// The log's leader epoch cache.
    pub fn epochs(&self, id: LogId) -> Option<&Epochs> {
        self.logs.get(id).map(|log| &log.epochs)
    }

    /// The largest known leader epoch that is at most `epoch`, and its end offset (OffsetForLeaderEpoch).
    pub fn end_offset_for_epoch(&self, id: LogId, epoch: i32) -> Option<(i32, i64)> {
        let log = self.logs.get(id)?;
        log.epochs.end_offset_for(epoch, log.offsets.end())
    }

    /// Counts the flush policy's decisions for all logs.
    pub fn flush_stats(&self) -> FlushStats {
        self.stats
    }

    /// The oldest event that has not been returned yet.
    pub fn poll_storage_event(&mut self) -> Option<StorageEvent> {
        self.events.pop_front()
    }

    /// Queues the log for the next poll, even if it is being deleted.
    fn queue_log(&mut self, id: LogId) {
        if let Some(log) = self.logs.get_any_mut(id) {
            self.run_queue.push(log);
        }
    }
}

/// Chooses a log's random roll jitter, below `segment.jitter.ms`.
fn roll_jitter_ms(io: &Io, config: &LogConfig) -> i64 {
    let bound = config.segment_jitter_ms.min(config.segment_ms).max(0) as u64;
    if bound == 0 { 0 } else { (io.random() % bound) as i64 }
}
