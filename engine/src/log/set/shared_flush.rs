//! One flush for the segments of many logs, after their [sweeps](super::write_back).
//!
//! With 10,000 busy logs, a sweep writes about 20 KB. A flush of each file would double the disk requests, because each
//! also commits the file system's own journal. So the logs wait for each other, and the driver flushes their file system.
//!
//! No acknowledgement waits for a shared flush: the batches are durable in the journal, and stay pinned until it succeeds.
//! A log that cannot take part flushes its own file, and so do all if the driver declines or the flush is slow.

use super::LogSet;
use super::dirs::DirState;
use super::failure::IoFailure;
use crate::io::{FileId, is_flush_failure};
use crate::log::config::LogId;
use crate::log::limits::{
    SHARED_FLUSH_LOGS_MAX, SHARED_FLUSH_PAUSE_MS, SHARED_FLUSH_SLOW_MS, SHARED_FLUSHES_PER_JOURNAL,
};
use crate::log::write::writer::SharedFlushState;
use crate::time::Mono;
use std::io;

/// The shared flushes of one shard in one log directory. At most one is in flight.
#[derive(Default)]
pub(super) struct SharedFlush {
    /// The segments whose sweeps have begun, oldest first.
    waiting: Vec<Waiting>,
    /// The segments that the flush in flight covers.
    covered: Vec<Covered>,
    /// When that flush counts as slow. After that, its segments no longer wait for it.
    slow_at: Option<Mono>,
    /// Until this time, sweeps flush their own files.
    paused_until: Mono,
}

#[derive(Clone, Copy)]
struct Waiting {
    id: LogId,
    base: i64,
    /// The journal's ring position at the start of the sweep.
    position: u64,
}

#[derive(Clone, Copy)]
struct Covered {
    id: LogId,
    base: i64,
    /// The byte position up to which the segment was written when the flush began.
    upto: u64,
}

impl SharedFlush {
    pub(super) fn add(&mut self, id: LogId, base: i64, position: u64) {
        self.waiting.push(Waiting { id, base, position });
    }

    pub(super) fn is_paused(&self, now: Mono) -> bool {
        now < self.paused_until || (!self.covered.is_empty() && self.slow_at.is_none())
    }

    /// The ring position at which the next flush is due, in a journal of `ring_bytes`.
    pub(super) fn due_position(&self, ring_bytes: u64) -> Option<u64> {
        let oldest = self.waiting.first().filter(|_| self.covered.is_empty())?;
        Some(oldest.position + ring_bytes / SHARED_FLUSHES_PER_JOURNAL)
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.slow_at
    }
}

impl LogSet {
    /// Starts the shared flush of the log directory `index` if it is due, and gives up on one that is slow.
    pub(super) fn poll_shared_flush(&mut self, index: usize) {
        let (dir, now) = (&mut self.dirs[index], self.now);
        let flush = &mut dir.shared_flush;
        if flush.slow_at.take_if(|at| *at <= now).is_some() {
            // A truncation or a deletion waits for a log's I/O, and must not wait for other files' dirty pages.
            for Covered { id, base, .. } in &flush.covered {
                let writer = self.logs.get_any_mut(*id).and_then(|log| log.writer_mut(*base));
                writer.into_iter().for_each(|writer| writer.end_shared_flush(None));
            }
            return self.pause_shared_flushes(index);
        }
        let status = dir.journal.status;
        let Some(due_position) = flush.due_position(status.bytes) else { return };

        // A full ring does not advance, so there the flush follows the last sweep that is due.
        let is_due = status.position >= due_position
            || flush.waiting.len() >= SHARED_FLUSH_LOGS_MAX
            || (status.blocked_below > 0 && dir.journal.pins.count_due(status.position, 1) == 0);
        if is_due {
            self.start_shared_flush(index);
            // The journal wakes this shard at the next due position.
            let dir = &mut self.dirs[index];
            dir.journal.needs_poll |= dir.shared_flush.due_position(status.bytes) != Some(due_position);
        }
    }

    fn start_shared_flush(&mut self, index: usize) {
        let (mut ready, mut files): (Vec<Waiting>, Vec<FileId>) = Default::default();
        let position = self.dirs[index].journal.status.position;
        let mut all = std::mem::take(&mut self.dirs[index].shared_flush.waiting);
        // A log that has had a flush of its own meanwhile may have been swept again.
        all.sort_unstable_by_key(|waiting| (waiting.id, waiting.base));
        all.dedup_by_key(|waiting| (waiting.id, waiting.base));
        for waiting in all {
            let Some(log) = self.logs.get_any(waiting.id).filter(|log| log.dir.log_dir == index) else { continue };
            let Some(writer) = log.writer(waiting.base) else { continue };
            match writer.shared_flush_state() {
                SharedFlushState::Synced => {}
                _ if !log.status.is_online() => self.flush_alone(waiting.id, waiting.base),
                SharedFlushState::Unable => self.flush_alone(waiting.id, waiting.base),
                // It joins the next flush, which it must not bring forward.
                SharedFlushState::Writing => {
                    self.dirs[index].shared_flush.waiting.push(Waiting { position, ..waiting })
                }
                SharedFlushState::Ready(file) => {
                    ready.push(waiting);
                    files.push(file);
                }
            }
        }
        if ready.is_empty() {
            return;
        }
        if !self.ops.submit_shared_flush(&self.io, index, &files) {
            self.dirs[index].shared_flush.waiting.extend(ready);
            return self.pause_shared_flushes(index);
        }

        let flush = &mut self.dirs[index].shared_flush;
        flush.slow_at = Some(self.now.plus_millis(SHARED_FLUSH_SLOW_MS));
        for Waiting { id, base, .. } in ready {
            let writer = self.logs.get_any_mut(id).and_then(|log| log.writer_mut(base));
            let Some(writer) = writer else { unreachable!("the writer was just found") };
            flush.covered.push(Covered { id, base, upto: writer.begin_shared_flush() });
        }
    }

    /// The shared flush of the log directory `index` has completed.
    pub(super) fn handle_shared_flush(&mut self, index: usize, result: io::Result<u32>) {
        let failure = result.as_ref().err().filter(|error| is_flush_failure(error));
        if result.is_err() && failure.is_none() {
            // The driver could not flush, as for lack of a descriptor.
            self.pause_shared_flushes(index);
        }

        let DirState { shared_flush: flush, journal, .. } = &mut self.dirs[index];
        journal.needs_poll = true;
        let is_awaited = flush.slow_at.take().is_some();
        for Covered { id, base, upto } in std::mem::take(&mut flush.covered) {
            let Some(log) = self.logs.get_any_mut(id).filter(|log| log.dir.log_dir == index) else { continue };
            // If the log's own flush has failed meanwhile, the success of this one proves nothing.
            let is_synced = is_awaited && result.is_ok() && !log.status.is_unwritable();
            let Some(writer) = log.writer_mut(base) else { continue };
            if is_awaited {
                writer.end_shared_flush(is_synced.then_some(upto));
            }

            if is_synced {
                marks::reached!("engine: logs shared a flush");
                self.release_journal_pins(id, base);
            } else if let Some(error) = failure {
                // The error names no file, so any of them may have lost data. The journal keeps it for the restart.
                writer.record_shared_flush_failure();
                let error = io::Error::other(format!("{error}, for this file and others of its file system"));
                self.mark_unwritable(id, &IoFailure::new("write", base, error));
            }
            self.queue_log(id);
        }
    }

    /// Makes all logs flush their own files for a while, including those that wait for a shared flush.
    fn pause_shared_flushes(&mut self, index: usize) {
        let flush = &mut self.dirs[index].shared_flush;
        flush.paused_until = self.now.plus_millis(SHARED_FLUSH_PAUSE_MS);
        let waiting = std::mem::take(&mut flush.waiting).into_iter().map(|it| (it.id, it.base));
        for (id, base) in Vec::from_iter(flush.covered.iter().map(|it| (it.id, it.base)).chain(waiting)) {
            self.flush_alone(id, base);
        }
    }

    fn flush_alone(&mut self, id: LogId, base: i64) {
        if let Some(writer) = self.logs.get_any_mut(id).and_then(|log| log.writer_mut(base)) {
            writer.flush_alone();
            self.queue_log(id);
        }
    }
}
