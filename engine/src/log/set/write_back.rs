//! Writes back batches that were acknowledged before they were synced in their segment: those in the journal, or in
//! the page cache.
//!
//! | Batches | Action | When |
//! |---|---|---|
//! | In the journal | Write | They reach `write_back_bytes` |
//! | In the journal | Sweep | Once per flush interval of the journal |
//! | In the journal | Sweep | They take half of the limit on unwritten bytes; the log due next goes first |
//! | In the journal | Write and flush | The log is idle |
//! | In the page cache | Flush | Once per twice `write_back_bytes` |
//!
//! A *sweep* writes and flushes whole blocks. The next write would have to rewrite a partial one, and a write that spans
//! written and unwritten space takes two disk requests. Among many logs, it [shares its flush](super::shared_flush).
//!
//! Each log has its own [stagger](crate::log::write::policy::Stagger) within these periods, which spreads the work
//! evenly. The [device](crate::log::device) bounds the write-backs in flight over all shards.

use super::LogSet;
use super::dirs::DirState;
use crate::log::config::LogId;
use crate::log::limits::{OVERDUE_BYTES_MAX, WRITE_BACKS};
use crate::log::state::{Log, LogWriteBack};
use crate::log::write::policy::FlushPolicy;
use crate::log::write::writer::SegmentWriter;
use crate::time::Mono;
use std::collections::VecDeque;
use std::ops::Range;

/// The numbers of waiting logs over which the urgency rises from 0 to 1,000. A higher urgency allows more concurrent
/// write-backs.
const QUEUE_URGENT: Range<usize> = 32..512;

/// The write-backs of one shard in one log directory.
#[derive(Default)]
pub(super) struct ShardWriteBacks {
    /// The next poll has to look for write-backs to start.
    pub(super) needs_poll: bool,
    queue: VecDeque<LogId>,
    running: Vec<LogId>,
    /// The numbers of running and of waiting write-backs that were last reported to the device.
    reported_running: usize,
    reported_waiting: usize,
    /// The logs that wait for the page cache to be written back.
    blocked: Vec<LogId>,
    /// The sums of the logs' [`LogWriteBack`] counters.
    journal_only_bytes: u64,
    overdue_bytes: u64,
}

impl ShardWriteBacks {
    pub(super) fn is_running(&self) -> bool {
        !self.running.is_empty()
    }

    /// Whether the device will notify this shard of a free slot.
    pub(super) fn awaits_slot(&self) -> bool {
        self.reported_waiting > 0
    }

    pub(super) fn request(&mut self, log: &mut Log) {
        if !std::mem::replace(&mut log.write_back.is_queued, true) {
            self.queue.push_back(log.id);
            self.needs_poll = true;
        }
    }

    /// Makes the log wait. It is queued again when the page cache accepts more writes.
    pub(super) fn block(&mut self, log: &mut Log) {
        if !std::mem::replace(&mut log.write_back.is_blocked, true) {
            self.blocked.push(log.id);
        }
    }
}

impl DirState {
    /// Whether writes to the page cache have to wait. Only a shard with flushes of its own waits, so that their
    /// completions wake it.
    pub(super) fn is_page_cache_full(&self) -> bool {
        self.write_backs.overdue_bytes > 0 && self.device.overdue_bytes() > OVERDUE_BYTES_MAX
    }

    /// Starts the write-back that releases the log's oldest pin.
    fn sweep(&mut self, log: &mut Log, policy: &FlushPolicy, now: Mono) {
        // A partial block that has waited long would soon be due itself.
        let status = self.journal.status;
        let position_min = status.position.saturating_sub(status.flush_interval_bytes() / 2).max(status.blocked_below);
        let whole_blocks = log.journal.pins.whole_blocks(position_min);
        let may_share = self.journal.pins.summary().logs >= policy.shared_flush_logs_min
            && !self.shared_flush.is_paused(now)
            && log.status.is_online();

        for writer in &mut log.writers {
            let end = whole_blocks.filter(|(base, _)| *base == writer.base).map(|(_, end)| end);
            if end.is_some() {
                marks::reached!("engine: a sweep left a partial block in the journal");
            }
            match end {
                _ if writer.is_rolled => writer.flush_journaled(),
                _ if may_share => {
                    writer.write_back_for_shared_flush(end);
                    self.shared_flush.add(log.id, writer.base, status.position);
                }
                Some(end) => writer.flush_journaled_upto(end),
                None => writer.flush_journaled(),
            }
        }
    }

    /// Updates the directory's backlog for a log that was just processed.
    pub(super) fn account_write_back(&mut self, log: &mut Log) {
        let (mut journal_only_bytes, mut overdue) = (0, 0);
        if !log.status.is_unwritable_or_deleting() {
            for writer in &log.writers {
                let journal_only = writer.journal_only_range();
                journal_only_bytes += journal_only.end - journal_only.start;
                let is_overdue = log.uses_page_cache() && (log.write_back.wants_flush || writer.is_flush_requested());
                overdue += if is_overdue { writer.written() - writer.synced() } else { 0 };
            }
        }
        self.set_backlog(&mut log.write_back, journal_only_bytes, overdue);
    }

    /// The log is leaving this directory.
    pub(super) fn forget_write_back(&mut self, log: &mut Log) {
        self.set_backlog(&mut log.write_back, 0, 0);
        log.write_back = LogWriteBack::default();
    }

    fn set_backlog(&mut self, log: &mut LogWriteBack, journal_only_bytes: u64, overdue: u64) {
        let sums = &mut self.write_backs;
        sums.journal_only_bytes = sums.journal_only_bytes + journal_only_bytes
            - std::mem::replace(&mut log.journal_only_bytes, journal_only_bytes);
        let before = std::mem::replace(&mut log.overdue_bytes, overdue);
        if overdue != before {
            sums.overdue_bytes = sums.overdue_bytes + overdue - before;
            sums.needs_poll |= overdue < before && !sums.blocked.is_empty();
            self.device.change_overdue_bytes(before, overdue);
        }
    }
}

impl LogSet {
    /// Queues a write-back of the log that ends with a flush.
    pub(super) fn request_flush(&mut self, id: LogId) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        log.write_back.wants_flush = true;
        self.dirs[log.dir.log_dir].write_backs.request(log);
    }

    /// The bytes `written` of the segment at `base` were just written. If the log uses the page cache and they complete
    /// a period, queues a flush.
    pub(super) fn flush_page_cache_if_due(&mut self, id: LogId, base: i64, written: Range<u64>) {
        let Some(log) = self.logs.get(id).filter(|log| log.uses_page_cache()) else { return };
        let period = 2 * self.policy.write_back_unit_bytes();
        let ends_period = log.stagger().next_due_position(written.start, period) <= written.end;
        // Too few bytes since the last flush are not worth another.
        if ends_period && log.writer(base).is_some_and(|writer| written.end >= writer.synced() + period / 8) {
            self.request_flush(id);
        }
    }

    /// Starts as many of the due write-backs as the device allows.
    pub(super) fn poll_write_backs(&mut self, index: usize) {
        let memory_urgency = self.memory_urgency();
        let (logs, write_backs) = (&self.logs, &mut self.dirs[index].write_backs);
        write_backs.running.retain(|id| logs.get_any(*id).is_some_and(is_writing_back));

        let has_any_ended = write_backs.running.len() < write_backs.reported_running;
        let needs_memory = memory_urgency.is_some() && write_backs.reported_waiting == 0;
        if !(std::mem::take(&mut write_backs.needs_poll) || has_any_ended || needs_memory) {
            return;
        }
        while self.start_write_backs(index, memory_urgency) {}

        if !self.dirs[index].is_page_cache_full() {
            for id in std::mem::take(&mut self.dirs[index].write_backs.blocked) {
                let Some(log) = self.logs.get_any_mut(id) else { continue };
                log.write_back.is_blocked = false;
                self.run_queue.push(log);
            }
        }
    }

    /// `None` while journaled batches take less than half of the limit on unwritten bytes, and 1,000 at three quarters.
    fn memory_urgency(&self) -> Option<u64> {
        let journal_only_bytes: u64 = self.dirs.iter().map(|dir| dir.write_backs.journal_only_bytes).sum();
        let quarter = (self.limits.unwritten_bytes_max as u64 / 4).max(1);
        journal_only_bytes.checked_sub(2 * quarter).map(|excess| excess * 1000 / quarter)
    }

    /// Asks the device for write-back slots, and starts a write-back in each. Returns whether a slot was left unused,
    /// which the next call gives back.
    fn start_write_backs(&mut self, index: usize, memory_urgency: Option<u64>) -> bool {
        let DirState { device, journal, write_backs, .. } = &mut self.dirs[index];
        let due = journal.pins.count_due(journal.status.position, *WRITE_BACKS.end());
        let early = memory_urgency.map_or(0, |_| journal.pins.count_due(u64::MAX, *WRITE_BACKS.start()));
        let (running, mut due) = (write_backs.running.len(), due.max(early));
        let waiting = due + write_backs.queue.len();
        if waiting == 0 && (write_backs.reported_running, write_backs.reported_waiting) == (running, 0) {
            return false;
        }

        // The closer any resource is to running out, the more write-backs may compete with group commits.
        let urgencies = [
            journal.pins.summary().oldest.map(|oldest| journal.status.urgency(oldest)),
            journal.pins.summary().sweep_due.map(|due| (2 * journal.status.lead(due)).saturating_sub(1000)),
            memory_urgency,
            Some(device.overdue_bytes() * 1000 / OVERDUE_BYTES_MAX),
            Some((waiting.saturating_sub(QUEUE_URGENT.start) * 1000 / QUEUE_URGENT.len()) as u64),
        ];
        let urgency = urgencies.into_iter().flatten().max().unwrap_or(0);
        let granted = device.with(|state, me| state.write_backs.update(me, running, waiting, urgency));
        (write_backs.reported_running, write_backs.reported_waiting) = (running + granted, waiting - granted);

        for _ in 0..granted {
            let dir = &mut self.dirs[index];
            // The journal cannot reuse its space until the due logs are flushed, so they go first.
            let (id, is_due) = match due > 0 {
                true => (dir.journal.pins.pop_next_due(), true),
                false => (dir.write_backs.queue.pop_front(), false),
            };
            let Some(id) = id else { unreachable!("the device grants no more slots than there are waiting logs") };
            due -= usize::from(is_due);
            // The journal may wait for this sweep, and wakes the shard when its shared flush is due.
            dir.journal.needs_poll |= is_due;
            self.start_write_back(index, id, is_due);
        }
        self.dirs[index].write_backs.running.len() < running + granted
    }

    /// `is_due` means that the journal's flush interval has chosen the log, not the queue.
    fn start_write_back(&mut self, index: usize, id: LogId, is_due: bool) {
        let Some(log) = self.logs.get_any_mut(id).filter(|log| log.dir.log_dir == index) else { return };
        log.write_back.is_queued &= is_due;
        let (wants_flush, uses_page_cache) = (std::mem::take(&mut log.write_back.wants_flush), log.uses_page_cache());
        if wants_flush || (is_due && uses_page_cache) {
            log.writers.iter_mut().for_each(SegmentWriter::flush_journaled);
            log.writers.iter_mut().filter(|_| uses_page_cache).for_each(SegmentWriter::request_flush);
        } else if is_due {
            self.dirs[index].sweep(log, &self.policy, self.now);
        } else {
            log.writers.iter_mut().for_each(SegmentWriter::write_back);
        }

        let running = &mut self.dirs[index].write_backs.running;
        if is_writing_back(log) && !running.contains(&id) {
            running.push(id);
            self.stats.write_backs += 1;
        }
        self.run_queue.push(log);
    }
}

fn is_writing_back(log: &Log) -> bool {
    log.status.is_online() && log.writers.iter().any(SegmentWriter::is_writing_back)
}
