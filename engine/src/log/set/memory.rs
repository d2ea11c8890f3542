//! Bounds the memory in the tail caches of all logs.
//!
//! Unwritten batches cannot be evicted, so appends are refused as busy when there are too many. Written batches stay
//! for consumers and followers that keep up, and are evicted oldest first. If their log has a lagging consumer, they
//! then move to the read cache.

use super::LogSet;
use crate::log::config::{LogId, LogLimits};
use crate::log::event::AppendError;
use crate::log::limits::{BLOCK_BYTES, TAIL_BYTES_BASE, TAIL_BYTES_PER_LOG, TAIL_SECONDS};
use crate::log::state::Log;
use crate::log::write::rate::Rate;
use crate::log::write::writer::SegmentWriter;
use crate::time::Mono;
use std::collections::VecDeque;

/// The most chunks that one call tries to evict, so that many logs with nothing to evict do not slow down an append.
const EVICTIONS_MAX: usize = 16;

#[derive(Default)]
pub(super) struct WriteMemory {
    /// The size of all tail caches.
    cached_bytes: usize,
    /// The bytes that are appended and not yet written.
    unwritten_bytes: u64,
    /// The append rate of all logs together.
    rate: Rate,
    /// The log of each new chunk, oldest first. If a chunk is freed in another way, its entry remains until the log's
    /// tail cache is empty at an idle check.
    eviction_order: VecDeque<LogId>,
    /// When to look for logs that have become idle; `None` if there is nothing to release.
    idle_check_at: Option<Mono>,
    /// See [`LogSet::copied_bytes`].
    copied_bytes: u64,
    /// See [`LogSet::partial_block_bytes`].
    partial_block_bytes: u64,
}

impl WriteMemory {
    pub(super) fn unwritten_bytes(&self) -> u64 {
        self.unwritten_bytes
    }

    /// Refuses a batch of `len` bytes that would exceed the limit on unwritten bytes. A single batch always fits.
    pub(super) fn check_capacity(&self, len: usize, limits: &LogLimits) -> Result<(), AppendError> {
        let is_full = self.unwritten_bytes + len as u64 > limits.unwritten_bytes_max.max(len) as u64;
        if is_full { Err(AppendError::Busy) } else { Ok(()) }
    }

    pub(super) fn record_append(&mut self, len: usize, copied_bytes: usize) {
        self.rate.add(len as u64);
        self.unwritten_bytes += len as u64;
        self.copied_bytes += copied_bytes as u64;
    }

    /// The last, incomplete block below the file position `end` was copied.
    pub(super) fn record_partial_block(&mut self, end: u64) {
        self.partial_block_bytes += end % BLOCK_BYTES;
    }

    pub(super) fn record_written(&mut self, bytes: u64) {
        self.unwritten_bytes -= bytes;
    }

    pub(super) fn record_evicted(&mut self, bytes: usize) {
        self.cached_bytes -= bytes;
    }

    /// The log's unwritten batches will never be written, so they no longer count against the limit.
    pub(super) fn discard_unwritten(&mut self, log: &mut Log) {
        self.unwritten_bytes -= log.writers.iter_mut().map(SegmentWriter::discard_unwritten).sum::<u64>();
    }

    /// Empties the log's tail cache, including unwritten batches.
    pub(super) fn discard_tail(&mut self, log: &mut Log) {
        self.cached_bytes -= log.tail.reset(Vec::new());
        self.discard_unwritten(log);
    }

    pub(super) fn idle_check_at(&self) -> Option<Mono> {
        self.idle_check_at
    }

    /// Keeps an earlier check, if one is scheduled.
    pub(super) fn schedule_idle_check(&mut self, at: Mono) {
        self.idle_check_at.get_or_insert(at);
    }

    /// Returns whether the check is due, and unschedules it if so.
    pub(super) fn take_idle_check(&mut self, now: Mono) -> bool {
        self.idle_check_at.take_if(|at| *at <= now).is_some()
    }
}

impl LogSet {
    /// The memory in the tail caches of all logs.
    pub fn tail_cache_bytes(&self) -> usize {
        self.memory.cached_bytes
    }

    /// Counts the bytes of batches that were copied into tail caches. A batch that was received in place adds nothing.
    pub fn copied_bytes(&self) -> u64 {
        self.memory.copied_bytes
    }

    /// Counts the bytes that were copied because direct I/O writes whole blocks: less than a block for each new chunk
    /// of a tail cache, and for each write.
    pub fn partial_block_bytes(&self) -> u64 {
        self.memory.partial_block_bytes
    }

    /// The log's tail cache has grown by `chunk_bytes`, which may be zero, for a batch at the file position `position`.
    pub(super) fn account_new_chunk(&mut self, id: LogId, chunk_bytes: usize, position: u64) {
        if chunk_bytes == 0 {
            return;
        }
        self.memory.record_partial_block(position);
        self.memory.cached_bytes += chunk_bytes;
        self.memory.rate.update(self.now);
        self.memory.eviction_order.push_back(id);
        self.reads.segments.extents.borrow_mut().note_produced(self.now);
        self.evict_over_budget();
        self.memory.schedule_idle_check(self.now.plus_millis(self.limits.idle_ms));
    }

    /// Evicts the oldest written chunks while the tail caches exceed their budget.
    fn evict_over_budget(&mut self) {
        for _ in 0..self.memory.eviction_order.len().min(EVICTIONS_MAX) {
            if self.memory.cached_bytes <= self.tail_cache_budget() {
                return;
            }
            let Some(id) = self.memory.eviction_order.pop_front() else { return };
            let Some(log) = self.logs.get_any_mut(id) else { continue };
            let wanted = self.reads.wants_chunks_of(log, self.now).then(|| log.tail.chunks().next()).flatten();
            match evict_oldest_chunk(log) {
                Some(bytes) => {
                    self.memory.record_evicted(bytes);
                    wanted.into_iter().for_each(|chunk| self.reads.retain_chunk(log, chunk));
                }
                // The chunk is not written yet, so it is tried again later.
                None if !log.tail.is_empty() => self.memory.eviction_order.push_back(id),
                None => {}
            }
        }
    }

    /// Forgets the chunks of the logs that have none left. Below the budget, no eviction would remove their entries.
    pub(super) fn prune_eviction_order(&mut self) {
        let logs = &mut self.logs;
        self.memory.eviction_order.retain(|&id| logs.get_any_mut(id).is_some_and(|log| !log.tail.is_empty()));
    }

    /// Enough for the last few seconds of appends, within the shard's limits.
    fn tail_cache_budget(&self) -> usize {
        let recent = usize::try_from(self.memory.rate.bytes_per_s.saturating_mul(TAIL_SECONDS)).unwrap_or(usize::MAX);
        let wanted = recent.clamp(TAIL_BYTES_BASE / self.devices.shards(), TAIL_BYTES_BASE);

        // Unwritten chunks, which may be half empty, must not push out what consumers are about to fetch.
        let base = wanted.max(wanted / 2 + 2 * self.memory.unwritten_bytes as usize);
        self.limits.tail_cache_bytes.min(base + self.logs.count() * TAIL_BYTES_PER_LOG)
    }
}

/// Evicts the log's oldest chunk if it is written, and returns the bytes freed. The chunk that is being appended to is
/// evicted only when everything is written.
fn evict_oldest_chunk(log: &mut Log) -> Option<usize> {
    let Log { tail, writers, .. } = log;
    let older = tail.evict_oldest(|base, end| {
        writers.iter().find(|writer| writer.base == base).is_none_or(|writer| writer.written() >= end)
    });
    let is_all_written = writers.iter().all(|writer| writer.is_written() && writer.has_no_io_in_flight());
    older.or_else(|| is_all_written.then(|| tail.evict_all()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::sim::SimWorld;
    use crate::log::config::{LogConfig, LogName};
    use crate::log::set::ShardDir;
    use crate::shard::Io;
    use records::batch::{BatchBuilder, BatchView};

    fn append(set: &mut LogSet, id: LogId) {
        let mut builder = BatchBuilder::new().position(set.offsets(id).end, 1);
        builder.append(1000, None, Some(&b"value"[..]), &[]);
        let bytes = builder.build();
        set.append_as_follower(id, &BatchView::parse(&bytes).unwrap().0).unwrap();
    }

    /// Runs the event loop until an idle check has emptied the tail caches.
    fn run_until_idle(io: &Io, set: &mut LogSet) {
        for _ in 0..10_000 {
            let mut completions = Vec::new();
            io.turn(&mut completions);
            completions.into_iter().for_each(|completion| set.handle(completion));
            set.poll(io.now(), io.wall());
            if set.tail_cache_bytes() == 0 {
                return;
            }
            io.park(set.next_deadline());
        }
        panic!("the log did not become idle");
    }

    #[test]
    fn a_rarely_written_log_does_not_grow_the_eviction_queue() {
        let world = SimWorld::new(1);
        world.write_file("/data/.keep", b"").unwrap();
        let io = Io::new(Box::new(world.driver()));
        let limits = LogLimits { idle_ms: 50, scrub_interval_ms: 0, ..LogLimits::default() };
        let mut set = LogSet::new(io.clone(), limits, 0, vec![ShardDir { path: "/data".into(), incarnation: 1 }]);
        let id = set.create(LogName { dir: "/data/t-0".into() }, [1; 16], 0, LogConfig::default(), 0);

        for round in 0..3 {
            append(&mut set, id);
            set.prune_eviction_order();
            assert_eq!(set.memory.eviction_order, [id], "round {round}: a cached chunk keeps its entry");

            run_until_idle(&io, &mut set);
            assert!(set.memory.eviction_order.is_empty(), "round {round}");
        }
        io.abandon_tasks();
    }
}
