//! One log's share of a turn: plan, open, reserve, write, flush, say what became durable, seal.

use super::failure::Trouble;
use super::outcome::Result;
use super::retention::Checkpoints;
use super::{LogOp, LogSet};
use crate::io::{Op, OpenMode};
use crate::log::config::{Durability, LogId};
use crate::log::disk::open_file::{OpenFile, write_mode};
use crate::log::disk::scheduler::InFlight;
use crate::log::disk::{file_ops, names};
use crate::log::event::LogEvent;
use crate::log::format::gaps;
use crate::log::limits::{BLOCK_BYTES, OPEN_RETRY_MS};
use crate::log::shortage::Shortage;
use crate::log::state::{Cut, Health, Log};
use crate::log::write::lost_file;
use crate::log::write::tail_cache::chunk_len;
use crate::log::write::writer::{SegmentWriter, WriteOptions, WritePlan, WriterFile};
use crate::mem::{Buf, Slice};
use std::io;
use std::ops::Range;
use std::rc::Rc;

impl LogSet {
    /// Moves one log as far as it goes without waiting.
    pub(super) fn drive(&mut self, id: LogId) {
        let Some(mut log) = self.logs.get_mut(id.0 as usize).and_then(Option::take) else { return };
        log.is_dirty = false;
        if !matches!(log.health, Health::Good) {
            log.stop_compaction();
        }
        self.drive_trims(id, &mut log);
        match log.health {
            Health::Good => self.drive_writers(id, &mut log),
            Health::Short { .. } => {
                self.flush_written(id, &mut log);
                self.probe(id, &mut log);
            }
            Health::Draining(lack) => {
                self.settle_journaled(id, &mut log);
                if log.is_quiet() {
                    self.drop_unwritten(id, &mut log, lack);
                }
            }
            Health::Fenced => {}
            // What stays is still written first.
            Health::Truncating { why: Cut::Asked, started: false, .. } | Health::Switching { started: false } => {
                self.drive_writers(id, &mut log);
            }
            Health::Truncating { started: false, .. } => self.settle_journaled(id, &mut log),
            Health::Truncating { .. } | Health::Deleting { .. } | Health::Switching { .. } => {}
        }
        self.drive_naming(id, &mut log);
        match log.health {
            Health::Truncating { started: false, .. } if log.may_cut() => self.cut(id, &mut log),
            Health::Deleting { started: false } if log.is_quiet() => self.start_delete(id, &mut log),
            Health::Deleting { started: true } => self.finish_leaving(id, &mut log),
            _ => {}
        }
        self.drive_relocation(id, &mut log);
        self.publish_durable(id, &mut log);
        self.start_snapshot(id, &mut log);
        self.dirs[log.dir].account_write_back(&mut log);
        log.check_order();
        let is_repairing = log.repair.is_some();
        self.logs[id.0 as usize] = Some(log);
        self.retire_writers(id);
        self.take_obsolete_away(id, &mut Checkpoints::default());
        if is_repairing {
            self.drive_repair(id);
        }
    }

    fn cut(&mut self, id: LogId, log: &mut Log) {
        if (log.empty_at.is_some() && self.leaving.holds_up(log)) || !self.is_void_in_journal(id, log) {
            return;
        }
        if log.empty_at.is_some() { self.start_emptying(id, log) } else { self.start_cut(id, log) }
    }

    fn drive_writers(&mut self, id: LogId, log: &mut Log) {
        if log.writers.back().is_some_and(|writer| writer.unplanned_bytes() > 0) {
            log.rate.update(self.now);
            log.chunk_len = chunk_len(log.rate.bytes_per_s, log.chunk_len, self.limits.tail_cache_bytes);
        }
        self.allocate_segment(id, log);
        self.route(id, log);
        for at in 0..log.writers.len() {
            self.close_if_miscached(log, at);
            if log.writers[at].wants_open() {
                self.open_writer(id, log, at);
            }
            if let WriterFile::Open(file) = &log.writers[at].file {
                let file = file.id;
                self.reserve(id, log, at, file);
                self.write(id, log, at, file);
                self.flush(id, log, at, file);
            }
        }
        self.prepare_next(id, log);
    }

    /// What the device took before something was missing is flushed all the same.
    fn flush_written(&mut self, id: LogId, log: &mut Log) {
        for at in 0..log.writers.len() {
            if let WriterFile::Open(file) = &log.writers[at].file {
                let file = file.id;
                self.flush(id, log, at, file);
            }
        }
    }

    /// What the journal made durable is written and flushed, whatever else may not be any more.
    pub(super) fn settle_journaled(&mut self, id: LogId, log: &mut Log) {
        for at in 0..log.writers.len() {
            if !log.writers[at].has_unflushed_journal_data() {
                continue;
            }
            log.writers[at].flush_journaled();
            if log.writers[at].wants_open() {
                self.open_writer(id, log, at);
            }
            if let WriterFile::Open(file) = &log.writers[at].file {
                let file = file.id;
                self.write(id, log, at, file);
                self.flush(id, log, at, file);
            }
        }
    }

    /// Whether the writer should write to the page cache. A recycled file needs the stoppers of direct writes.
    fn wants_cache(&self, log: &Log, at: usize) -> bool {
        log.is_cached() && !log.writers[at].is_recycled && self.io.caps().direct
    }

    /// A file is created for direct writes, and a log's durability may change. It is then opened again in the other mode.
    fn close_if_miscached(&self, log: &mut Log, at: usize) {
        let (wants_cache, writer) = (self.wants_cache(log, at), &mut log.writers[at]);
        if writer.is_cached == wants_cache || !matches!(writer.file, WriterFile::Open(_)) {
            return;
        }
        // An error in writing back the page cache has to reach the descriptor that wrote.
        let is_flushed = !writer.is_cached || writer.synced() == writer.written();
        if writer.is_quiet() && is_flushed && !writer.has_lost_file {
            writer.file = WriterFile::Closed;
        }
    }

    /// Opens the existing file of a segment for writing.
    fn open_writer(&mut self, id: LogId, log: &mut Log, at: usize) {
        // An older log is still leaving that name.
        if self.leaving.contains(&log.name.dir) {
            return;
        }
        let (io, dir, is_replicated) = (self.io.clone(), log.name.dir.clone(), log.is_replicated);
        let is_cached = self.wants_cache(log, at);
        let writer = &mut log.writers[at];
        (writer.file, writer.is_cached) = (WriterFile::Opening, is_cached);

        let (base, written, has_unverified_tail, has_gap) =
            (writer.base, writer.written(), writer.has_unverified_tail, writer.needs_gaps_file);
        let (path, mode) = (names::segment(&dir, base), if is_cached { OpenMode::Write } else { write_mode(&io) });
        let open = async move {
            if has_gap {
                gaps::create_gaps_file(&io, &dir).await?;
            }
            let file = OpenFile::open(&io, &path, mode).await?;
            // Opening a deleted file for writing creates an empty one in its place, which only other replicas can fill.
            if file.len < written {
                return if is_replicated { Ok(file) } else { Err(lost_file::error()) };
            }
            if !has_unverified_tail {
                return Ok(file);
            }
            drop(file);
            file_ops::truncate(&io, &path, written).await?;
            OpenFile::open(&io, &path, mode).await
        };
        self.start_on(id, log, async move { Result::Opened { base, result: open.await } });
    }

    fn write(&mut self, id: LogId, log: &mut Log, at: usize, file: crate::io::FileId) {
        let shape = self.write_shape(log, at);
        while let Some(plan) = log.writers[at].next_write(&shape) {
            let in_flight = self.begin_commit(log, at);
            let base = log.writers[at].base;
            let (bufs, end) = write_bufs(log, base, &plan, shape.direct);
            let range = plan.range.start..end;
            let plan = WritePlan { zero_terminator: plan.zero_terminator && end == plan.range.end, ..plan };
            log.writers[at].submitted(&plan, end);
            self.edges += if shape.direct { end % BLOCK_BYTES } else { 0 };
            let at = range.start;
            let op = match plan.synced && !marks::planted!("engine: skip the data sync") {
                true => Op::WriteSynced { file, at, bufs },
                false => Op::WriteV { file, at, bufs },
            };
            self.submit(LogOp::Write { id, base, range }, in_flight, op);
        }
    }

    fn flush(&mut self, id: LogId, log: &mut Log, at: usize, file: crate::io::FileId) {
        if !log.writers[at].needs_sync() {
            return;
        }
        match log.config.durability {
            Durability::Fsync => {}
            _ if self.closing.get() || (log.writers[at].is_rolled && log.writers[at].is_written()) => {}
            _ if log.writers[at].is_flush_requested() => {}
            Durability::None => return,
            Durability::Interval { ms } => {
                let due = *log.flush_at.get_or_insert_with(|| {
                    let due = self.now.plus_millis(ms);
                    self.timers.insert((due, id));
                    due
                });
                if due > self.now {
                    return;
                }
                log.flush_at = None;
            }
        }
        let upto = log.writers[at].begin_sync();
        if marks::planted!("engine: skip the data sync") {
            return log.writers[at].end_sync(Some(upto));
        }
        let in_flight = self.begin_commit(log, at);
        self.submit(LogOp::Sync { id, base: log.writers[at].base, upto }, in_flight, Op::SyncData { file });
    }

    /// Tells the disk's scheduler of the writer's next operation, if an acknowledgement waits for the disk with it.
    fn begin_commit(&self, log: &Log, at: usize) -> Option<InFlight> {
        let is_commit = log.writers[at].blocks_acknowledgement() && !log.is_cached();
        is_commit.then(|| self.dirs[log.dir].device.scheduler().begin_commit(self.now))
    }

    fn write_shape(&self, log: &Log, at: usize) -> WriteOptions {
        let writer = &log.writers[at];
        WriteOptions {
            direct: self.io.caps().direct && !writer.is_cached,
            bytes_max: (self.limits.write_bytes_max as u64).next_multiple_of(BLOCK_BYTES),
            in_flight_max: self.limits.writes_in_flight_max,
            synced: self.limits.synced_writes && (log.flushes() || (writer.is_flush_requested() && !log.is_cached())),
        }
    }

    fn publish_durable(&mut self, id: LogId, log: &mut Log) {
        if matches!(log.health, Health::Fenced | Health::Truncating { .. } | Health::Deleting { .. }) {
            return;
        }
        let flushes = log.flushes();
        let mut upto = log.durable;
        for writer in &mut log.writers {
            upto = upto.max(writer.advance_durable(flushes));
            // A rolled segment need not be flushed for the next one to count, if the journal has the rest of it.
            if !(writer.is_rolled && writer.is_created() && writer.outstanding_bytes(flushes) == 0) {
                break;
            }
        }
        if upto > log.durable {
            log.durable = upto;
            self.events.push_back(LogEvent::Durable { id, upto });
            self.note_checkpoint_of(log);
        }
    }

    pub(super) fn write_done(&mut self, id: LogId, base: i64, range: &Range<u64>, result: io::Result<u32>) {
        let Some(writer) = self.any_log_mut(id).and_then(|log| log.writer_mut(base)) else { return };
        match result {
            Ok(_) => {
                writer.completed(range);
                let newly = writer.take_newly_written();
                self.work.written_bytes += range.end - range.start;
                self.unwritten -= newly;
                self.evict_over_budget();
                self.release_journal(id, base);
                self.note_written(id, base, range.clone());
            }
            Err(_) if marks::planted!("engine: take a failed write for a write") => {
                writer.completed(range);
                self.unwritten -= writer.take_newly_written();
            }
            Err(error) => {
                writer.failed(range);
                let trouble = Trouble::at_segment("write", base, error);
                let Some(log) = self.any_log_mut(id) else { return };
                let drains = matches!(log.health, Health::Draining(_) | Health::Truncating { why: Cut::Short(_), .. });
                if drains && log.writers.iter().any(SegmentWriter::has_unflushed_journal_data) {
                    // Its place was reserved: a disk that refuses to fill it does not keep its word.
                    return self.fence(id, &trouble);
                }
                self.trouble(id, trouble);
            }
        }
    }

    pub(super) fn sync_done(&mut self, id: LogId, base: i64, upto: u64, result: io::Result<u32>) {
        let Some(writer) = self.any_log_mut(id).and_then(|log| log.writer_mut(base)) else { return };
        match result {
            Err(_) if marks::planted!("engine: take a failed flush for a full disk") => {
                writer.end_sync(None);
                self.trouble(id, Trouble::at_segment("write", base, io::ErrorKind::StorageFull.into()));
            }
            Err(error) if !marks::planted!("engine: take a failed flush for a flush") => {
                writer.end_sync(None);
                // One that failed for want of space has lost data all the same.
                self.fence(id, &Trouble::at_segment("write", base, error));
            }
            _ => {
                writer.end_sync(Some(upto));
                self.release_journal(id, base);
            }
        }
    }

    pub(super) fn opened(&mut self, id: LogId, base: i64, result: io::Result<Rc<OpenFile>>) {
        let file = match result {
            Ok(file) => file,
            Err(error) => return self.not_opened(id, base, error),
        };
        let Some(log) = self.any_log_mut(id) else { return };
        log.unopened = None;

        let Some(writer) = log.writer_mut(base) else { return };
        writer.has_lost_file |= file.len < writer.written();
        (writer.reserved, writer.has_awaited_release) = (file.len - file.len % BLOCK_BYTES, false);
        (writer.file, writer.has_unverified_tail, writer.needs_gaps_file) = (WriterFile::Open(file), false, false);
    }

    /// A segment's file could not be opened or created.
    pub(super) fn not_opened(&mut self, id: LogId, base: i64, error: io::Error) {
        if self.awaits_release(id, base, &error) {
            return self.open_again(id, base);
        }
        let is_shortage = Shortage::of(&error).is_some();
        let waits = self.wait_for_descriptor(id, Trouble::at_segment("open", base, error));

        let Some(writer) = self.any_log_mut(id).and_then(|log| log.writer_mut(base)) else { return };
        // What the journal has made durable is not given up: it goes into its segment as soon as that can be opened.
        let again = waits || (is_shortage && writer.has_unflushed_journal_data());
        writer.file = if again { WriterFile::Opening } else { WriterFile::Closed };
        if again {
            let io = self.io.clone();
            self.start(id, async move {
                io.sleep_until(io.now().plus_millis(OPEN_RETRY_MS)).await;
                Result::OpenAgain { base }
            });
        }
    }

    /// The pause is over after which a segment's file is to be opened again.
    pub(super) fn open_again(&mut self, id: LogId, base: i64) {
        if let Some(writer) = self.any_log_mut(id).and_then(|log| log.writer_mut(base)) {
            writer.file = WriterFile::Closed;
        }
    }
}

fn write_bufs(log: &Log, base: i64, plan: &WritePlan, direct: bool) -> (Vec<Slice>, u64) {
    let (mut bufs, end) = log.tail.write_slices(base, plan.range.clone(), direct);
    if plan.zero_terminator && end == plan.range.end {
        let mut zeros = Buf::with_capacity(BLOCK_BYTES as usize);
        zeros.fill_zero(BLOCK_BYTES as usize);
        bufs.push(zeros.freeze());
    }
    (bufs, end)
}

/// The write side of `base` is complete: nothing of it is outstanding.
pub(super) fn is_complete(writer: &SegmentWriter) -> bool {
    writer.is_rolled && writer.is_written() && writer.is_synced() && writer.is_quiet()
}
