//! Reads batches for a fetch, and looks up timestamps for ListOffsets.
//!
//! Batches in the tail cache are returned at once. For older ones the caller gets a [`ReadPlan`], and runs it in a task
//! when its memory budget allows.

use super::LogSet;
use crate::log::config::{LogId, LogLimits};
use crate::log::device::Devices;
use crate::log::event::ReadError;
use crate::log::limits::{OPEN_TIMEOUT_MS, READ_CACHE_IDLE_PERIODS, READ_CACHE_OWN_BYTES_MAX, SHORTAGE_RETRY_MS};
use crate::log::read::growth::Growth;
use crate::log::read::read_cache::{Extent, ExtentUse, Location, ReadCache};
use crate::log::read::reader::{DiskReader, Read, ReadPlan, TimeHit};
use crate::log::read::segment_caches::SegmentCaches;
use crate::log::read::suspects::SuspectSegments;
use crate::log::state::Log;
use crate::log::write::tail_cache::ChunkView;
use crate::mem::{Gauge, Slice};
use crate::shard::{Io, Semaphore};
use crate::time::Mono;
use records::batch::layout::HEADER_LEN;
use std::rc::Rc;
use std::sync::Arc;

/// What all disk reads of a shard share.
pub(super) struct DiskReads {
    pub(super) segments: SegmentCaches,
    pub(super) suspects: SuspectSegments,
    /// Bounds the reads in flight, which producers' writes queue behind.
    ops: Semaphore,
    /// Bounds the reads that hold a descriptor.
    descriptors: Semaphore,
    /// The bytes that were read and are still referenced, including those in the read cache.
    held: Gauge,
}

impl DiskReads {
    pub(super) fn new(io: &Io, limits: &LogLimits, devices: &Devices) -> DiskReads {
        let own_bytes = (limits.tail_cache_bytes / 4).min(READ_CACHE_OWN_BYTES_MAX);
        let growth = Growth::new(Arc::clone(devices.cache_budget()));
        let cache = ReadCache::new(io.clone(), own_bytes, growth, limits.idle_ms * READ_CACHE_IDLE_PERIODS);
        DiskReads {
            segments: SegmentCaches::new(limits.read_files_max, cache),
            suspects: SuspectSegments::default(),
            ops: Semaphore::new(io, limits.catch_up_ops),
            descriptors: Semaphore::new(io, limits.read_files_max.max(1)),
            held: Gauge::default(),
        }
    }

    /// When to call [`DiskReads::shrink_cache`].
    pub(super) fn cache_deadline(&self) -> Option<Mono> {
        self.segments.extents.borrow().deadline()
    }

    /// See [`ReadCache::shrink`].
    pub(super) fn shrink_cache(&self, now: Mono) -> bool {
        self.segments.extents.borrow_mut().shrink(now)
    }

    /// Whether the chunks that leave the log's tail cache should move to the read cache.
    pub(super) fn wants_chunks_of(&self, log: &Log, now: Mono) -> bool {
        // A consumer that has read behind the tail cache since shortly before the last append will fetch them.
        let has_lagging_consumer = log.activity.last_used < log.activity.lagging_until;
        self.segments.extents.borrow().takes_tail_chunks(has_lagging_consumer, now)
    }

    /// Moves a written chunk of the log's tail cache to the read cache. Its batches were verified when they arrived.
    pub(super) fn retain_chunk(&self, log: &Log, chunk: ChunkView) {
        // A tail cache has no chunks of a file that was replaced, so a segment with this base offset has these bytes.
        let Some(segment) = log.segment(chunk.segment).filter(|segment| segment.is_live.get()) else { return };
        if chunk.batches.is_empty() || !segment.damage.borrow().is_empty() {
            return;
        }

        // Responses may keep the buffer alive after its eviction, and then count against the budget of disk reads.
        chunk.batches.count_on(&self.held);
        let extent = Extent {
            at: chunk.position,
            verified_end: chunk.position + chunk.batches.len() as u64,
            bytes: chunk.batches,
            next_batch_bytes: HEADER_LEN,
            memory_bytes: chunk.memory_bytes,
            is_live: Rc::clone(&segment.is_live),
        };
        let first_batch = Location { log: log.id, segment: chunk.segment, position: chunk.position };
        self.segments.extents.borrow_mut().insert(first_batch, extent, ExtentUse::Retained);
        marks::reached!("engine: a chunk of the tail cache moved to the read cache");
    }
}

impl LogSet {
    /// Reads whole batches, starting with the one that contains the offset `from`, and stopping before any that
    /// contains `upto` or a later offset.
    ///
    /// The result has at most `max_bytes`, unless the first batch alone is larger and `at_least_one` is set. After an
    /// I/O error or a resource shortage, and during a truncation, only durable batches are read.
    pub fn read(&self, id: LogId, from: i64, max_bytes: usize, upto: i64, at_least_one: bool) -> Read {
        self.logs.get(id).map_or(Read::OutOfRange, |log| log.read(from, max_bytes, upto, at_least_one))
    }

    /// Runs a plan from [`LogSet::read`]. Await the result in a task.
    ///
    /// Batches from disk have their checksums verified. If the planned segments have no batch at or after the offset,
    /// the result is the tail cache's next batches, provided that the plan reaches up to the cache. It is empty if
    /// there are none, or if the first batch exceeds the plan's size limit or offset limit. A segment that cannot be
    /// read now, as during its truncation, is an error and never an empty result.
    pub fn read_disk(&mut self, plan: ReadPlan) -> impl Future<Output = Result<Vec<Slice>, ReadError>> + 'static {
        if let Some(log) = self.logs.get_any_mut(plan.id) {
            log.activity.lagging_until = self.io.now().plus_millis(self.limits.idle_ms / 2);
        }
        self.disk_reader(plan.id).read(plan)
    }

    /// Finds the first batch whose largest timestamp is at least `timestamp`, in milliseconds. Await the result in a
    /// task.
    ///
    /// The caller finds the record within the batch, and checks it against the high watermark. A segment that cannot be
    /// read now is an error, never "not found".
    pub fn lookup_timestamp(
        &mut self,
        id: LogId,
        timestamp: i64,
    ) -> impl Future<Output = Result<Option<TimeHit>, ReadError>> + 'static {
        let log = self.logs.get(id);
        let start = log.map_or(0, |log| log.offsets.first_readable());
        let in_memory = log.and_then(|log| log.find_time_in_memory(timestamp));
        let on_disk = log.map_or_else(Vec::new, |log| log.plan_time_lookup(timestamp));
        let unreadable = log.and_then(|log| log.time_lookup_error());

        let reader = self.disk_reader(id);
        async move {
            // A segment is being truncated. The pause is a backoff for the caller's retry.
            if matches!(unreadable, Some(ReadError::STALE_PLAN)) {
                reader.io.sleep_until(reader.io.now().plus_millis(SHORTAGE_RETRY_MS)).await;
                return Err(ReadError::STALE_PLAN);
            }
            for segment in &on_disk {
                let hit = reader.find_time(id, segment, start, timestamp).await?;
                if hit.is_some() {
                    return Ok(hit);
                }
            }
            unreadable.map_or(Ok(in_memory), Err)
        }
    }

    /// The bytes that were read from disk and are still referenced on any thread, such as by unsent responses. The read
    /// cache has its own bound, and is not counted.
    pub fn read_held_bytes(&self) -> usize {
        self.reads.held.bytes().saturating_sub(self.read_cache_bytes())
    }

    /// The memory in the read cache.
    pub fn read_cache_bytes(&self) -> usize {
        self.reads.segments.extents.borrow().held_bytes()
    }

    fn disk_reader(&self, id: LogId) -> DiskReader {
        let scheduler = self.logs.get(id).map(|log| self.dirs[log.dir.log_dir].device.scheduler().clone());
        DiskReader {
            io: self.io.clone(),
            read_permits: self.reads.ops.clone(),
            file_permits: self.reads.descriptors.clone(),
            descriptors: Arc::clone(self.devices.descriptors()),
            descriptor_deadline: self.io.now().plus_millis(OPEN_TIMEOUT_MS),
            scheduler: scheduler.unwrap_or_default(),
            cache: Rc::clone(&self.reads.segments.extents),
            files: Rc::clone(&self.reads.segments.files),
            indexes: Rc::clone(&self.reads.segments.indexes),
            held: self.reads.held.clone(),
            suspects: self.reads.suspects.clone(),
        }
    }
}
