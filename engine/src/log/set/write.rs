//! Writes batches from a log's tail cache to its segment files, syncs them, and advances the durable offset.
//!
//! Each [`SegmentWriter`] decides which bytes to write next. This module submits that I/O, and handles its completions.
//! `index` is the index of a writer in its log.
//!
//! A *group commit* is the write, and the fsync if the topic's `durability` requires one, that makes a group of batches
//! durable on this disk.

use super::LogSet;
use super::failure::IoFailure;
use super::ops::LogOp;
use super::tasks::LogOutcome;
use crate::io::{FileId, Op, OpenMode};
use crate::log::config::{Durability, LogId};
use crate::log::disk::headroom::SyncedWrite;
use crate::log::disk::open_file::{OpenFile, write_mode};
use crate::log::disk::scheduler::InFlight;
use crate::log::disk::{file_ops, names};
use crate::log::event::StorageEvent;
use crate::log::format::gaps;
use crate::log::limits::{BLOCK_BYTES, OPEN_RETRY_MS};
use crate::log::shortage::Shortage;
use crate::log::state::{Log, LogStatus, TruncationCause};
use crate::log::write::lost_file;
use crate::log::write::tail_cache::chunk_len;
use crate::log::write::writer::{SegmentWriter, WriteOptions, WritePlan, WriterFile};
use crate::mem::{Buf, Slice};
use std::io;
use std::ops::Range;
use std::rc::Rc;

impl LogSet {
    /// Plans the log's next group commit, and submits the I/O that each of its writers is ready for.
    pub(super) fn write_appended(&mut self, log: &mut Log) {
        // The chunks of the tail cache grow with the append rate.
        if log.writers.back().is_some_and(|writer| writer.unrouted_bytes() > 0) {
            let activity = &mut log.activity;
            activity.rate.update(self.now);
            activity.chunk_bytes =
                chunk_len(activity.rate.bytes_per_s, activity.chunk_bytes, self.limits.tail_cache_bytes);
        }

        self.allocate_segment(log);
        self.plan_group_commit(log);
        for index in 0..log.writers.len() {
            self.close_if_wrong_mode(log, index);
            if let Some(file) = self.file_or_open(log, index) {
                self.preallocate(log, index, file);
                self.submit_writes(log, index, file);
                self.submit_flush(log, index, file);
            }
        }
        self.precreate_next_segment(log);
    }

    /// Writes and flushes only the batches that are durable in the journal. They may have been acknowledged, so they
    /// must reach their segment even if the rest is dropped.
    pub(super) fn write_journaled(&mut self, log: &mut Log) {
        for index in 0..log.writers.len() {
            if !log.writers[index].has_unflushed_journal_data() {
                continue;
            }
            log.writers[index].flush_journaled();
            if let Some(file) = self.file_or_open(log, index) {
                self.submit_writes(log, index, file);
                self.submit_flush(log, index, file);
            }
        }
    }

    /// Syncs what a log had written before a resource shortage suspended it.
    pub(super) fn flush_written(&mut self, log: &mut Log) {
        for index in 0..log.writers.len() {
            if let Some(file) = open_file(&log.writers[index]) {
                self.submit_flush(log, index, file);
            }
        }
    }

    fn submit_writes(&mut self, log: &mut Log, index: usize, file: FileId) {
        let (id, base, options) = (log.id, log.writers[index].base, self.write_options(log, index));
        while let Some(plan) = log.writers[index].next_write(&options) {
            let group_commit = self.begin_group_commit(log, index, plan.synced.then_some(SyncedWrite::Segment));

            // The number of buffers in a vectored write is limited, so it may end before the plan does.
            let (mut bufs, end) = log.tail.write_slices(base, plan.range.clone(), options.direct);
            let plan = WritePlan { zero_terminator: plan.zero_terminator && end == plan.range.end, ..plan };
            if plan.zero_terminator {
                bufs.push(zero_block());
            }
            log.writers[index].record_write_submitted(&plan, end);
            if options.direct {
                self.memory.record_partial_block(end);
            }

            let start = plan.range.start;
            let op = match plan.synced && !marks::injected_bug!("engine: skip the data sync") {
                true => Op::WriteSynced { file, at: start, bufs },
                false => Op::WriteV { file, at: start, bufs },
            };
            self.ops.submit(&self.io, LogOp::Write { id, base, range: start..end }, group_commit, op);
        }
    }

    fn write_options(&self, log: &Log, index: usize) -> WriteOptions {
        let writer = &log.writers[index];
        let must_flush = log.needs_fsync() || (writer.is_flush_requested() && !log.uses_page_cache());
        WriteOptions {
            direct: self.io.caps().direct && !writer.is_buffered,
            bytes_max: (self.limits.write_bytes_max as u64).next_multiple_of(BLOCK_BYTES),
            in_flight_max: self.limits.writes_in_flight_max,
            synced: self.limits.synced_writes && must_flush,
        }
    }

    /// Submits an fsync of the writer's written bytes, if the log's durability setting calls for that now.
    fn submit_flush(&mut self, log: &mut Log, index: usize, file: FileId) {
        let writer = &mut log.writers[index];
        if !writer.needs_sync() {
            return;
        }

        // Three cases force a flush regardless of the durability setting: a shutdown; a rolled segment, before it is
        // sealed; and an explicit request, as when journaled batches are written back to their segment.
        let is_forced =
            self.is_closing.get() || (writer.is_rolled && writer.is_written()) || writer.is_flush_requested();
        match log.config.durability {
            Durability::Fsync => {}
            _ if is_forced => {}
            Durability::None => return,
            Durability::Interval { ms } => {
                let due = *log.activity.flush_at.get_or_insert_with(|| {
                    let due = self.now.plus_millis(ms);
                    self.run_queue.push_at(due, log.id);
                    due
                });
                if due > self.now {
                    return;
                }
                log.activity.flush_at = None;
            }
        }

        let (base, upto) = (writer.base, writer.begin_sync());
        if marks::injected_bug!("engine: skip the data sync") {
            return writer.end_sync(Some(upto));
        }
        let group_commit = self.begin_group_commit(log, index, None);
        self.ops.submit(&self.io, LogOp::Flush { id: log.id, base, upto }, group_commit, Op::SyncData { file });
    }

    /// Gives the writer's next operation priority over background I/O on its disk, if an acknowledgement waits for it.
    fn begin_group_commit(&self, log: &Log, index: usize, kind: Option<SyncedWrite>) -> Option<InFlight> {
        let is_awaited = log.writers[index].blocks_acknowledgement() && !log.uses_page_cache();
        is_awaited.then(|| self.dirs[log.dir.log_dir].begin_group_commit(self.now, kind))
    }

    /// The write of the bytes `range` to the segment at `base` has completed.
    pub(super) fn handle_write(&mut self, id: LogId, base: i64, range: Range<u64>, result: io::Result<u32>) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let Some(writer) = log.writer_mut(base) else { return };
        match result {
            Ok(_) => {
                writer.record_write_completed(&range);
                self.memory.record_written(writer.take_newly_written());
                self.evict_over_budget();
                self.release_journal_pins(id, base);
                self.flush_page_cache_if_due(id, base, range);
            }
            Err(_) if marks::injected_bug!("engine: ignore a failed write") => {
                writer.record_write_completed(&range);
                self.memory.record_written(writer.take_newly_written());
            }
            Err(error) => {
                writer.record_write_failed(&range);
                let failure = IoFailure::new("write", base, error);

                // Journaled batches cannot be dropped, and their space was preallocated. A disk that refuses them is
                // broken.
                let is_draining = matches!(
                    log.status,
                    LogStatus::Draining(_) | LogStatus::Truncating { cause: TruncationCause::Shortage(_), .. }
                );
                if is_draining && log.writers.iter().any(SegmentWriter::has_unflushed_journal_data) {
                    return self.mark_unwritable(id, &failure);
                }
                self.handle_io_failure(id, failure);
            }
        }
    }

    /// The fsync of the segment at `base`, which covers its first `upto` bytes, has completed.
    pub(super) fn handle_flush(&mut self, id: LogId, base: i64, upto: u64, result: io::Result<u32>) {
        let Some(writer) = self.logs.get_any_mut(id).and_then(|log| log.writer_mut(base)) else { return };
        match result {
            Err(_) if marks::injected_bug!("engine: treat a failed flush as a full disk") => {
                writer.end_sync(None);
                self.handle_io_failure(id, IoFailure::new("write", base, io::ErrorKind::StorageFull.into()));
            }
            // Any failed flush may have lost data, even one that reports a full disk.
            Err(error) if !marks::injected_bug!("engine: ignore a failed flush") => {
                writer.end_sync(None);
                self.mark_unwritable(id, &IoFailure::new("write", base, error));
            }
            _ => {
                writer.end_sync(Some(upto));
                self.release_journal_pins(id, base);
            }
        }
    }

    /// Advances the durable offset over the batches whose group commits have completed. Only [`Durability::Fsync`]
    /// waits for the fsync; with the other settings, written batches are durable. The caller acknowledges them when it
    /// gets the event.
    pub(super) fn publish_durable_offset(&mut self, log: &mut Log) {
        if log.status.is_unwritable_or_deleting() || log.status.is_truncating() {
            return;
        }

        let (needs_fsync, mut upto) = (log.needs_fsync(), log.offsets.durable());
        for writer in &mut log.writers {
            upto = upto.max(writer.advance_durable(needs_fsync));
            // The next segment counts only once all of this one is durable, in its file or in the journal.
            if !(writer.is_rolled && writer.is_created() && writer.non_durable_bytes(needs_fsync) == 0) {
                break;
            }
        }

        if upto > log.offsets.durable() {
            log.offsets.advance_durable(upto);
            self.events.push_back(StorageEvent::Durable { id: log.id, upto });
            self.dirs[log.dir.log_dir].checkpoint.schedule(self.now.plus_millis(self.limits.checkpoint_ms));
        }
    }

    /// Whether the writer should write to the page cache. A recycled file needs the blocks of zeros that only direct
    /// writes add after the last batch.
    fn wants_page_cache(&self, log: &Log, index: usize) -> bool {
        log.uses_page_cache() && !log.writers[index].is_recycled && self.io.caps().direct
    }

    /// Closes the writer's file if it has to be reopened with or without `O_DIRECT`. Files are created for direct
    /// writes, and a topic's durability may change.
    fn close_if_wrong_mode(&self, log: &mut Log, index: usize) {
        let (wants_page_cache, writer) = (self.wants_page_cache(log, index), &mut log.writers[index]);
        if writer.is_buffered == wants_page_cache || open_file(writer).is_none() {
            return;
        }
        // The descriptor that wrote to the page cache stays open until the flush, so that it gets any write-back error.
        let is_flushed = !writer.is_buffered || writer.synced() == writer.written();
        if writer.has_no_io_in_flight() && is_flushed && !writer.has_lost_file {
            writer.file = WriterFile::Closed;
        }
    }

    /// The writer's file, if it is open. Otherwise starts to open it, if it is needed.
    fn file_or_open(&self, log: &mut Log, index: usize) -> Option<FileId> {
        // An earlier, deleted log of this partition may still occupy the directory until it is renamed.
        if log.writers[index].wants_open() && !self.deletions.occupies(&log.name.dir) {
            self.start_open(log, index);
        }
        open_file(&log.writers[index])
    }

    fn start_open(&self, log: &mut Log, index: usize) {
        let (io, dir, is_replicated) = (self.io.clone(), log.name.dir.clone(), log.replication.is_replicated);
        let is_buffered = self.wants_page_cache(log, index);
        let writer = &mut log.writers[index];
        (writer.file, writer.is_buffered) = (WriterFile::Opening, is_buffered);

        let SegmentWriter { base, has_unverified_tail, needs_gaps_file, .. } = *writer;
        let written = writer.written();
        let (path, mode) = (names::segment(&dir, base), if is_buffered { OpenMode::Write } else { write_mode(&io) });
        let open = async move {
            if needs_gaps_file {
                gaps::create_gaps_file(&io, &dir).await?;
            }
            let file = OpenFile::open(&io, &path, mode).await?;
            // Opening a deleted file for writing recreates it empty. Only a replicated log can recover the batches.
            if file.len < written {
                return if is_replicated { Ok(file) } else { Err(lost_file::error()) };
            }
            if !has_unverified_tail {
                return Ok(file);
            }

            // A crash may have left bytes after the last batch, which would reappear when the file grows.
            drop(file);
            file_ops::truncate(&io, &path, written).await?;
            OpenFile::open(&io, &path, mode).await
        };
        self.tasks.spawn_for(log, async move { LogOutcome::Opened { base, result: open.await } });
    }

    pub(super) fn handle_opened(&mut self, id: LogId, base: i64, result: io::Result<Rc<OpenFile>>) {
        let file = match result {
            Ok(file) => file,
            Err(error) => return self.handle_open_failure(id, base, error),
        };
        let Some(log) = self.logs.get_any_mut(id) else { return };
        log.dir.open_failing_since = None;

        let Some(writer) = log.writer_mut(base) else { return };
        writer.has_lost_file |= file.len < writer.written();
        (writer.reserved, writer.has_awaited_release) = (file.len - file.len % BLOCK_BYTES, false);
        (writer.file, writer.has_unverified_tail, writer.needs_gaps_file) = (WriterFile::Open(file), false, false);
    }

    /// A segment's file could not be opened or created.
    pub(super) fn handle_open_failure(&mut self, id: LogId, base: i64, error: io::Error) {
        if self.wait_for_space_release(id, base, &error) {
            return self.retry_open(id, base);
        }
        let is_shortage = Shortage::of(&error).is_some();
        let is_waiting = self.wait_for_descriptor(id, IoFailure::new("open", base, error));

        // Batches that are durable in the journal cannot be dropped, so their file is retried for as long as a shortage
        // lasts.
        let Some(writer) = self.logs.get_any_mut(id).and_then(|log| log.writer_mut(base)) else { return };
        let retries = is_waiting || (is_shortage && writer.has_unflushed_journal_data());
        writer.file = if retries { WriterFile::Opening } else { WriterFile::Closed };
        if retries {
            let io = self.io.clone();
            self.spawn_for(id, async move {
                io.sleep_until(io.now().plus_millis(OPEN_RETRY_MS)).await;
                LogOutcome::OpenRetryDue { base }
            });
        }
    }

    /// Marks the segment's file as closed, so that it is opened the next time that the log is processed.
    pub(super) fn retry_open(&mut self, id: LogId, base: i64) {
        if let Some(writer) = self.logs.get_any_mut(id).and_then(|log| log.writer_mut(base)) {
            writer.file = WriterFile::Closed;
        }
    }
}

fn open_file(writer: &SegmentWriter) -> Option<FileId> {
    match &writer.file {
        WriterFile::Open(file) => Some(file.id),
        WriterFile::Closed | WriterFile::Opening => None,
    }
}

/// Follows the last batch in a recycled file, so that recovery stops before the file's old batches.
fn zero_block() -> Slice {
    let mut zeros = Buf::with_capacity(BLOCK_BYTES as usize);
    zeros.fill_zero(BLOCK_BYTES as usize);
    zeros.freeze()
}
