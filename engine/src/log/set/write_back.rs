//! Writes back what was acknowledged before its segment had it durably: batches in the journal, or in the page cache.
//!
//! | A log's | are | when |
//! |---|---|---|
//! | journaled batches | written | they reach `write_back_bytes` |
//! | journaled batches | written and flushed | the journal passes the log's turn, once per lap; or the log is idle |
//! | journaled batches | written and flushed | they take half of the shard's write buffer, the log that is due next first |
//! | cached batches | flushed | they pass the log's turn, once per twice `write_back_bytes` |
//!
//! [Turns](crate::log::write::policy::Stagger) spread the work evenly, and the [device](crate::log::device) bounds how much is in flight.

use super::LogSet;
use super::dirs::DirState;
use crate::log::config::LogId;
use crate::log::limits::{OVERDUE_BYTES_MAX, WRITE_BACKS};
use crate::log::state::{Health, Log};
use crate::log::write::writer::SegmentWriter;
use std::collections::VecDeque;
use std::ops::Range;

/// A queue begins to be urgent at the first length, and is as urgent as a full journal at the second.
const QUEUE_URGENT: Range<usize> = 32..512;

/// The write-backs of one shard in one log directory.
#[derive(Default)]
pub(super) struct ShardWriteBacks {
    pub(super) is_changed: bool,
    queue: VecDeque<LogId>,
    running: Vec<LogId>,
    /// The running and the waiting ones, as the device knows them.
    reported: (usize, usize),
    /// Logs that wait for the page cache to be written back.
    blocked: Vec<LogId>,
    /// The sums over the logs.
    deferred_bytes: u64,
    overdue_bytes: u64,
}

#[derive(Default)]
pub(crate) struct LogWriteBack {
    is_queued: bool,
    wants_flush: bool,
    is_blocked: bool,
    /// Only in the journal and in memory.
    deferred_bytes: u64,
    /// In the page cache, and due for a flush.
    overdue_bytes: u64,
}

impl ShardWriteBacks {
    pub(super) fn request(&mut self, id: LogId, log: &mut Log) {
        if !std::mem::replace(&mut log.write_back.is_queued, true) {
            self.queue.push_back(id);
            self.is_changed = true;
        }
    }

    /// The log is driven again when the page cache takes more.
    pub(super) fn block(&mut self, id: LogId, log: &mut Log) {
        if !std::mem::replace(&mut log.write_back.is_blocked, true) {
            self.blocked.push(id);
        }
    }
}

impl DirState {
    /// Only a shard with flushes of its own waits, so that their completions wake it.
    pub(super) fn is_cache_full(&self) -> bool {
        self.write_backs.overdue_bytes > 0 && self.device.overdue_bytes() > OVERDUE_BYTES_MAX
    }

    /// Brings the sums up to date with a log that was just driven.
    pub(super) fn account_write_back(&mut self, log: &mut Log) {
        let (mut deferred, mut overdue) = (0, 0);
        if !matches!(log.health, Health::Fenced | Health::Deleting { .. }) {
            for writer in &log.writers {
                deferred += writer.journal_only_range().end - writer.journal_only_range().start;
                let is_overdue = log.is_cached() && (log.write_back.wants_flush || writer.is_flush_requested());
                overdue += if is_overdue { writer.written() - writer.synced() } else { 0 };
            }
        }
        self.set_backlog(&mut log.write_back, deferred, overdue);
    }

    /// The log is leaving this directory.
    pub(super) fn forget_write_back(&mut self, log: &mut Log) {
        self.set_backlog(&mut log.write_back, 0, 0);
        log.write_back = LogWriteBack::default();
    }

    fn set_backlog(&mut self, log: &mut LogWriteBack, deferred: u64, overdue: u64) {
        let sums = &mut self.write_backs;
        sums.deferred_bytes = sums.deferred_bytes + deferred - std::mem::replace(&mut log.deferred_bytes, deferred);
        let before = std::mem::replace(&mut log.overdue_bytes, overdue);
        if overdue != before {
            sums.overdue_bytes = sums.overdue_bytes + overdue - before;
            sums.is_changed |= overdue < before && !sums.blocked.is_empty();
            self.device.change_overdue_bytes(before, overdue);
        }
    }
}

impl LogSet {
    pub(super) fn request_flush(&mut self, id: LogId) {
        let Some(log) = self.logs.get_mut(id.0 as usize).and_then(Option::as_deref_mut) else { return };
        log.write_back.wants_flush = true;
        self.dirs[log.dir].write_backs.request(id, log);
    }

    /// The bytes `written` of the segment `base` have been written, to the page cache if the log is cached.
    pub(super) fn note_written(&mut self, id: LogId, base: i64, written: Range<u64>) {
        let period = 2 * self.policy.write_back_period();
        let Some(log) = self.log_mut(id).filter(|log| log.is_cached()) else { return };
        let is_turn = log.stagger().next_turn(written.start, period) <= written.end;
        if is_turn && log.writer_mut(base).is_some_and(|writer| written.end >= writer.synced() + period / 8) {
            self.request_flush(id);
        }
    }

    /// Starts as many write-backs as are due and the device allows.
    pub(super) fn pump_write_backs(&mut self, index: usize) {
        let memory_urgency = self.memory_urgency();
        let (logs, dir) = (&self.logs, &mut self.dirs[index]);
        let is_running = |id: &LogId| logs[id.0 as usize].as_deref().is_some_and(Log::is_writing_back);
        dir.write_backs.running.retain(is_running);

        let has_ended = dir.write_backs.running.len() < dir.write_backs.reported.0;
        let is_pressed = memory_urgency.is_some() && dir.write_backs.reported.1 == 0;
        if !(std::mem::take(&mut dir.write_backs.is_changed) || has_ended || is_pressed) {
            return;
        }
        while self.start_write_backs(index, memory_urgency) {}

        if !self.dirs[index].is_cache_full() {
            for id in std::mem::take(&mut self.dirs[index].write_backs.blocked) {
                self.any_log_mut(id).into_iter().for_each(|log| log.write_back.is_blocked = false);
                self.mark_dirty(id);
            }
        }
    }

    /// `None` while journaled batches take less than half of the write buffer, and 1,000 at three quarters.
    fn memory_urgency(&self) -> Option<u64> {
        let deferred: u64 = self.dirs.iter().map(|dir| dir.write_backs.deferred_bytes).sum();
        let quarter = (self.limits.unwritten_bytes_max as u64 / 4).max(1);
        deferred.checked_sub(2 * quarter).map(|excess| excess * 1000 / quarter)
    }

    /// Returns whether some of what the device granted was not needed, and has to be given back.
    fn start_write_backs(&mut self, index: usize, memory_urgency: Option<u64>) -> bool {
        let DirState { device, journal, write_backs, .. } = &mut self.dirs[index];
        let due = journal.pins.count_due(journal.status.position, *WRITE_BACKS.end());
        let early = memory_urgency.map_or(0, |_| journal.pins.count_due(u64::MAX, *WRITE_BACKS.start()));
        let (running, mut due) = (write_backs.running.len(), due.max(early));
        let waiting = due + write_backs.queue.len();
        if waiting == 0 && write_backs.reported == (running, 0) {
            return false;
        }

        let urgencies = [
            journal.pins.needs().oldest.map(|oldest| journal.status.urgency(oldest)),
            memory_urgency,
            Some(device.overdue_bytes() * 1000 / OVERDUE_BYTES_MAX),
            Some((waiting.saturating_sub(QUEUE_URGENT.start) * 1000 / QUEUE_URGENT.len()) as u64),
        ];
        let urgency = urgencies.into_iter().flatten().max().unwrap_or(0);
        let granted = device.with(|state, me| state.write_backs.update(me, running, waiting, urgency));
        write_backs.reported = (running + granted, waiting - granted);

        for _ in 0..granted {
            let dir = &mut self.dirs[index];
            // The journal cannot turn without these, so they go first.
            let (id, is_due) = match due > 0 {
                true => (dir.journal.pins.pop_next_due(), true),
                false => (dir.write_backs.queue.pop_front(), false),
            };
            let Some(id) = id else { unreachable!("no more are granted than wait") };
            due -= usize::from(is_due);
            self.start_write_back(index, id, is_due);
        }
        self.dirs[index].write_backs.running.len() < running + granted
    }

    fn start_write_back(&mut self, index: usize, id: LogId, is_due: bool) {
        let Some(log) = self.logs[id.0 as usize].as_deref_mut().filter(|log| log.dir == index) else { return };
        log.write_back.is_queued &= is_due;
        let (flushes, is_cached) = (std::mem::take(&mut log.write_back.wants_flush) || is_due, log.is_cached());
        for writer in &mut log.writers {
            match flushes {
                true => writer.flush_journaled(),
                false => writer.write_back(),
            }
            if flushes && is_cached {
                writer.request_flush();
            }
        }

        let running = &mut self.dirs[index].write_backs.running;
        if log.is_writing_back() && !running.contains(&id) {
            running.push(id);
            self.stats.write_backs += 1;
        }
        self.mark_dirty(id);
    }
}

impl Log {
    fn is_writing_back(&self) -> bool {
        matches!(self.health, Health::Good) && self.writers.iter().any(SegmentWriter::is_writing_back)
    }
}
