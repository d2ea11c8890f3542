//! Releases the memory, descriptors and disk space that logs hold while they are not being written to.

use super::LogSet;
use super::preallocate::request_idle_shrink;
use crate::log::limits::CHUNK_MIN;
use crate::log::write::rate::Rate;
use crate::log::write::writer::{SegmentWriter, WriterFile};
use crate::mem;

impl LogSet {
    /// Shrinks the read cache. Once the idle check is due, releases the resources of the logs that have had no append
    /// for `idle_ms`.
    pub(super) fn release_idle_resources(&mut self) {
        if self.reads.shrink_cache(self.now) {
            // The pool frees a buffer only if two calls in a row find it unused.
            if self.read_cache_bytes() == 0 {
                mem::release_idle();
            }
            self.memory.schedule_idle_check(self.now.plus_millis(self.limits.idle_ms));
        }
        if !self.memory.take_idle_check(self.now) {
            return;
        }
        mem::release_idle();

        // Buffers that return to the pool now are unmapped by the next check, unless they are reused before.
        let mut needs_next_check = false;
        let (mut to_flush, mut to_shrink, mut spares) = (Vec::new(), Vec::new(), Vec::new());
        for log in self.logs.iter_mut() {
            let is_idle = self.now.0.saturating_sub(log.activity.last_used.0) >= self.limits.idle_ms * 1_000_000;
            let needs_write_back = log.writers.iter().any(SegmentWriter::has_unflushed_journal_data);
            if is_idle && needs_write_back {
                to_flush.push(log.id);
            }

            // Files stay open during a shutdown, which restores a lost segment file from its open descriptor.
            let is_written = log.writers.iter().all(|writer| writer.is_written() && writer.has_no_io_in_flight());
            if !is_idle || !is_written || needs_write_back || self.is_closing.get() {
                needs_next_check |= !log.tail.is_empty();
                continue;
            }

            if self.reads.wants_chunks_of(log, self.now) {
                log.tail.chunks().for_each(|chunk| self.reads.retain_chunk(log, chunk));
            }
            let freed_bytes = log.tail.evict_all();
            self.memory.record_evicted(freed_bytes);
            needs_next_check |= freed_bytes > 0;
            if request_idle_shrink(log) {
                to_shrink.push(log.id);
            }
            log.close_idle_writers();
            (log.activity.rate, log.activity.chunk_bytes) = (Rate::default(), CHUNK_MIN);
            spares.extend(log.spares.take_all());
        }

        self.prune_eviction_order();
        self.tasks.unlink_spares(spares);
        to_flush.into_iter().for_each(|id| self.request_flush(id));
        to_shrink.into_iter().for_each(|id| self.queue_log(id));
        if needs_next_check {
            self.memory.schedule_idle_check(self.now.plus_millis(self.limits.idle_ms.max(1)));
        }
    }

    /// Frees descriptors after the process has run out of them. Closes the files that have nothing to write, and starts
    /// the write-back of journaled batches, so that their files can be closed next time. Returns false if neither was
    /// possible.
    pub(super) fn close_idle_files(&mut self) -> bool {
        let mut frees_any = self.reads.segments.files.borrow_mut().clear();
        for log in self.logs.iter_mut() {
            let mut needs_write_back = false;
            for writer in log.writers.iter_mut().filter(|writer| writer.has_no_io_in_flight()) {
                if writer.is_synced() && matches!(writer.file, WriterFile::Open(_)) {
                    writer.file = WriterFile::Closed;
                    frees_any = true;
                } else if writer.has_unflushed_journal_data() {
                    writer.flush_journaled();
                    needs_write_back = true;
                }
            }

            if needs_write_back {
                self.run_queue.push(log);
                frees_any = true;
            }
        }
        frees_any
    }
}
