//! One shard's side of a log directory's [journal](crate::log::write::journal), a write-ahead log in which the small
//! batches of many partitions share one flush.
//!
//! This module submits the records of the shard's logs, and applies their completions. `journal/file.rs` does this
//! shard's share of the journal I/O, and `write_back.rs` later writes the batches to their segments.
//!
//! Any shard may write the block that holds a log's record. The completion therefore returns through the directory's
//! shared state, from which the next [`LogSet::poll`] collects it (`apply_shared_dir_changes` in `poll.rs`).

mod file;

pub(super) use file::FileOutcome;

use super::LogSet;
use super::dirs::DirState;
use super::failure::IoFailure;
use crate::log::config::LogId;
use crate::log::format::journal::block::{Creation, RecordHeader, RecordKind};
use crate::log::state::Log;
use crate::log::write::journal::{Completion, Phase, Pin, PinSummary, Pins, RecordGroup, RecordTag, Schedule, Status};
use crate::log::write::writer::{CreationState, SegmentWriter};
use crate::time::Mono;
use file::JournalFile;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;

#[derive(Default)]
pub(super) struct ShardJournal {
    /// This shard's last view of the shared journal.
    pub(super) status: Status,
    /// The blocks that must not be overwritten, because their batches are not synced in their segments yet.
    pub(super) pins: Pins,
    /// The next [`LogSet::poll`] has something to submit or to report.
    pub(super) needs_poll: bool,
    pub(super) retry_at: Option<Mono>,
    /// Empty between polls, and kept for its capacity.
    pub(super) completions: Vec<Completion>,
    /// The records that the next [`LogSet::poll_journal`] submits.
    outbox: RecordGroup,
    /// The number of records that have not completed.
    in_flight: usize,
    /// The logs that wait because too many bytes are in flight to the journal, oldest first.
    waiting: VecDeque<LogId>,
    /// The logs whose truncation or new segment waits for a failed journal to be removed.
    awaiting_removal: Vec<LogId>,
    /// Unwritable logs with pins, which they never release.
    unwritable: Vec<LogId>,
    file: JournalFile,
    /// The shard has looked for the file of the last journal.
    has_sought_spare: bool,
    /// A failure to create the journal has been logged.
    has_warned: bool,
}

/// The progress of cancelling a log's creation record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CancelProgress {
    Done,
    /// The cancellation is not durable yet. The log is put on the run queue again when there is progress.
    Pending,
    /// The journal has failed, and cannot be removed.
    Impossible,
}

impl ShardJournal {
    /// Whether a record of this size can be submitted.
    pub(super) fn accepts(&self, bytes: u64) -> bool {
        bytes <= self.status.record_bytes_max && self.file.is_open()
    }

    /// Adds the log's batches that are not yet routed to the journal or the segment file to the outbox, as one record.
    pub(super) fn add_batches(&mut self, log: &mut Log) {
        let Some(writer) = log.writers.back_mut() else { unreachable!("a log with waiting batches has a writer") };
        let (base, range) = (writer.base, writer.appended - writer.unrouted_bytes()..writer.appended);
        writer.record_journal_submitted(range.clone());
        self.status.submittable_bytes = self.status.submittable_bytes.saturating_sub(range.end - range.start);

        // The segment's file is not durable yet, so the record also says how to create it.
        let is_creation = writer.creation == CreationState::Allocated;
        if is_creation {
            assert_eq!(range.start, 0, "a creation record has the first batches of its segment");
            (writer.creation, log.journal.creation_record_base) = (CreationState::Journaled, Some(base));
        }

        let kind = if is_creation { RecordKind::Creation } else { RecordKind::Batches };
        let prefix = is_creation.then(|| creation(log).encode());
        self.outbox.push(log.id, record_header(log, kind, base, range.start), prefix, |slices| {
            let mut at = range.start;
            while at < range.end {
                at = log.tail.push_slices(base, at..range.end, false, slices);
            }
        });
        log.journal.may_have_records = true;
        self.count_in_flight(log);
    }

    /// Queues the log until fewer bytes are in flight. No timer is needed: the shard has a record in flight, whose
    /// completion wakes it, or the journal is [imminent](Self::is_imminent).
    pub(super) fn wait_at_in_flight_limit(&mut self, log: &mut Log) {
        if !std::mem::replace(&mut log.journal.is_waiting, true) {
            self.waiting.push_back(log.id);
        }
    }

    /// Whether a waiting log can continue, because the shard is below the in-flight limit or the journal takes no more
    /// records.
    pub(super) fn can_admit(&self) -> bool {
        !self.waiting.is_empty()
            && !self.is_imminent()
            && (self.status.submittable_bytes > 0 || self.status.record_bytes_max == 0)
    }

    /// Whether the journal is a few disk operations from taking records. Logs wait for it, because thousands of their
    /// own flushes would delay each of those operations by seconds.
    pub(super) fn is_imminent(&self) -> bool {
        self.status.has_spare || (self.status.phase == Phase::Open && self.file.is_opening())
    }

    pub(super) fn record_unwritable(&mut self, log: &Log) {
        if !log.journal.pins.is_empty() && !self.unwritable.contains(&log.id) {
            self.unwritable.push(log.id);
            self.needs_poll = true;
        }
    }

    /// Remembers the log, to put it on the run queue when the failed journal is removed or its removal has become
    /// impossible.
    fn await_removal(&mut self, id: LogId) {
        if !self.awaiting_removal.contains(&id) {
            self.awaiting_removal.push(id);
        }
    }

    fn count_in_flight(&mut self, log: &mut Log) {
        log.journal.in_flight += 1;
        self.in_flight += 1;
        self.needs_poll = true;
    }

    fn schedule(&self, log: &Log) -> Schedule {
        let Status { position, blocked_below, .. } = self.status;
        Schedule { stagger: log.stagger(), interval_bytes: self.status.flush_interval_bytes(), position, blocked_below }
    }

    fn release_pins(&mut self, log: &mut Log, is_released: impl Fn(&Pin) -> bool) {
        if log.journal.pins.is_empty() {
            return;
        }
        let (id, schedule) = (log.id, self.schedule(log));
        self.needs_poll |= self.pins.release((id, &mut log.journal.pins), is_released, schedule);
        if log.journal.pins.is_empty() {
            self.unwritable.retain(|unwritable| *unwritable != id);
        }
    }
}

impl DirState {
    /// Cancels the log's creation record, if it has one, so that a replay no longer creates that segment's file.
    pub(super) fn cancel_creation_record(&mut self, log: &mut Log) -> CancelProgress {
        let Some(base) = log.journal.creation_record_base else { return CancelProgress::Done };
        if log.journal.is_cancelling_creation {
            return CancelProgress::Pending;
        }

        match self.journal_phase() {
            Phase::Open => {
                self.journal.outbox.push(log.id, record_header(log, RecordKind::Cancellation, base, 0), None, |_| {});
                (log.journal.is_cancelling_creation, self.journal.needs_poll) = (true, true);
                self.journal.in_flight += 1;
            }
            Phase::Failing => self.journal.await_removal(log.id),
            Phase::Failed => return CancelProgress::Impossible,
            Phase::Absent | Phase::Off => {
                log.journal.creation_record_base = None;
                return CancelProgress::Done;
            }
        }
        CancelProgress::Pending
    }

    /// The current phase, which another shard may have changed since [`ShardJournal::status`] was updated.
    fn journal_phase(&self) -> Phase {
        self.device.with(|state, _| state.journal.status().phase)
    }
}

impl LogSet {
    /// Processes the logs that have waited at the in-flight limit, until the limit is reached again.
    pub(super) fn admit_to_journal(&mut self, index: usize) {
        while self.dirs[index].journal.can_admit() {
            let Some(id) = self.dirs[index].journal.waiting.pop_front() else { unreachable!("a log is waiting") };
            if let Some(log) = self.logs.get_any_mut(id) {
                log.journal.is_waiting = false;
            }
            self.process_log(id);
        }
    }

    /// Submits the records in the outbox, reports the shard's pins, and starts the journal I/O that is due.
    pub(super) fn poll_journal(&mut self, index: usize) {
        let (dir, now) = (&mut self.dirs[index], self.now);
        if !std::mem::take(&mut dir.journal.needs_poll) && dir.journal.retry_at.is_none_or(|at| at > now) {
            return;
        }
        let (headroom, journal) = (dir.headroom(), &mut dir.journal);
        journal.retry_at = None;

        // Any shard may write the records of all shards. One that is shutting down writes only while it has records in
        // flight, so that the others cannot keep it busy.
        let can_write = journal.file.is_open() && (!self.is_closing.get() || journal.in_flight > 0);
        let pins = journal.pins.summary();
        let next_due = pins.next_due.into_iter().chain(dir.shared_flush.due_position(journal.status.bytes)).min();
        let pins = PinSummary { next_due, is_stuck: !journal.unwritable.is_empty(), ..pins };
        let mut steps = Vec::new();
        let status = dir.device.with(|state, me| {
            state.journal.update_pins(me, pins);
            state.journal.submit(me, &mut journal.outbox);
            state.journal.advance(me, can_write, headroom, now, &mut steps);
            state.journal.status_for(me)
        });

        steps.into_iter().for_each(|step| self.start_journal_io(index, step));
        self.set_journal_status(index, status);
        self.open_journal(index);

        // A released pin can leave one that is due already, and a ring that waits for it sends no notification.
        let DirState { journal, write_backs, .. } = &mut self.dirs[index];
        write_backs.needs_poll |= !write_backs.awaits_slot() && journal.pins.count_due(status.position, 1) > 0;
    }

    /// Updates this shard's view of the journal, and flushes the logs whose pins keep it from reusing its space.
    pub(super) fn set_journal_status(&mut self, index: usize, status: Status) {
        let journal = &mut self.dirs[index].journal;
        let before = std::mem::replace(&mut journal.status, status);
        if status.phase != Phase::Failing {
            std::mem::take(&mut journal.awaiting_removal).into_iter().for_each(|id| self.queue_log(id));
        }

        let DirState { journal, write_backs, .. } = &mut self.dirs[index];
        match status.phase {
            Phase::Absent => {}
            Phase::Open if status.blocked_below == before.blocked_below => {}
            Phase::Open => {
                for id in Vec::from_iter(journal.pins.older_than(status.blocked_below)) {
                    let Some(log) = self.logs.get_any_mut(id) else { continue };
                    journal.pins.make_due((id, &mut log.journal.pins), status.position);
                }
                write_backs.needs_poll = true;
            }
            // A failed journal can be removed once no log depends on it.
            Phase::Failing | Phase::Failed | Phase::Off => {
                journal.file = JournalFile::default();
                for id in Vec::from_iter(journal.pins.older_than(u64::MAX)) {
                    // Every status update reaches this loop. A redundant request would wake the other shards, and
                    // their requests would wake this one again.
                    let needs_request = |log: &Log| log.writers.iter().any(SegmentWriter::needs_flush_request);
                    if self.logs.get_any(id).is_some_and(needs_request) {
                        self.request_flush(id);
                    }
                }
            }
        }
    }

    /// Applies the completions that were just collected. One without a position means that its record was not written.
    pub(super) fn apply_journal_completions(&mut self, index: usize) {
        let mut completions = std::mem::take(&mut self.dirs[index].journal.completions);
        self.dirs[index].journal.in_flight -= completions.len();
        for Completion { tag, position } in completions.drain(..) {
            let (RecordTag::Batches { id, .. } | RecordTag::Invalidation(id) | RecordTag::Cancellation(id)) = tag;
            let Some(log) = self.logs.get_any_mut(id) else { unreachable!("a log outlives its journal records") };
            log.journal.in_flight -= u32::from(!matches!(tag, RecordTag::Cancellation(_)));
            self.run_queue.push(log);

            match (tag, position) {
                (RecordTag::Batches { base, upto, .. }, Some(position)) => {
                    self.handle_journal_flush(id, Pin { position, base, upto });
                }
                (RecordTag::Batches { base, .. }, None) => {
                    if let Some(writer) = log.writer_mut(base) {
                        writer.handle_journal_failure();
                    }
                    self.stats.journal_refusals += 1;
                }
                (RecordTag::Invalidation(_), Some(_)) => log.journal.may_have_records = false,
                (RecordTag::Invalidation(_), None) => {}
                (RecordTag::Cancellation(_), _) => {
                    log.journal.is_cancelling_creation = false;
                    log.journal.creation_record_base.take_if(|_| position.is_some());
                }
            }
        }
        self.dirs[index].journal.completions = completions;
    }

    /// Batches of the log are durable in the journal. They pin it until they are flushed to their segment.
    fn handle_journal_flush(&mut self, id: LogId, pin: Pin) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let (dir, needs_fsync) = (&mut self.dirs[log.dir.log_dir], log.needs_fsync());
        // The segment may have been flushed meanwhile, or even sealed.
        let Some(writer) = log.writer_mut(pin.base).filter(|writer| writer.synced() < pin.upto) else { return };
        writer.handle_journal_flush(pin.upto);
        let (journal_only, flushing_upto) = (writer.journal_only_range(), writer.flushing_upto(needs_fsync));

        let schedule = dir.journal.schedule(log);
        dir.journal.pins.add((id, &mut log.journal.pins), pin, flushing_upto, schedule);
        if log.status.is_unwritable() {
            dir.journal.record_unwritable(log);
        }
        if journal_only.end - journal_only.start >= self.policy.write_back_unit_bytes() {
            dir.write_backs.request(log);
        }

        let device = Rc::clone(&dir.device);
        self.linger_after_flush(id, || device.scheduler().flush_latency());
    }

    /// Releases the pins on the batches that are now flushed to the log's segment at `base`.
    pub(super) fn release_journal_pins(&mut self, id: LogId, base: i64) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let synced = log.writer(base).map_or(u64::MAX, |writer| writer.synced());
        self.dirs[log.dir.log_dir].journal.release_pins(log, |pin| pin.base == base && pin.upto <= synced);
    }

    /// The log is deleted, or is leaving its log directory, so it needs nothing of that journal any more.
    pub(super) fn detach_from_journal(&mut self, id: LogId) {
        let Some(log) = self.logs.get_any_mut(id) else { return };
        let journal = &mut self.dirs[log.dir.log_dir].journal;
        journal.release_pins(log, |_| true);
        if std::mem::take(&mut log.journal.is_waiting) {
            journal.waiting.retain(|waiting| *waiting != id);
        }
    }

    /// Returns true once a replay of the journal cannot write to the log's files. A truncation or a move to another log
    /// directory waits for that.
    ///
    /// Until then, each call takes the next step: the log's journaled batches are flushed to their segments, and then
    /// an invalidation record cancels its earlier records.
    pub(super) fn invalidate_journal_records(&mut self, log: &mut Log) -> bool {
        assert_eq!(log.journal.in_flight, 0, "the log is quiescent");
        if !log.journal.may_have_records {
            return true;
        }

        let dir = &mut self.dirs[log.dir.log_dir];
        match dir.journal_phase() {
            Phase::Absent | Phase::Off => return true,
            Phase::Open if log.journal.pins.is_empty() => {
                dir.journal.outbox.push(log.id, record_header(log, RecordKind::Invalidation, 0, 0), None, |_| {});
                dir.journal.count_in_flight(log);
            }
            Phase::Open => self.write_journaled(log),
            Phase::Failing => {
                dir.journal.await_removal(log.id);
                self.write_journaled(log);
            }
            Phase::Failed => {
                let error = io::Error::other("the journal failed earlier and may hold records to be truncated");
                let base = log.segments.back().map_or(log.offsets.end(), |segment| segment.base);
                self.mark_log_unwritable(log, &IoFailure::of_truncation(base, error));
            }
        }
        false
    }
}

fn record_header(log: &Log, kind: RecordKind, base: i64, position: u64) -> RecordHeader {
    RecordHeader { kind, topic_id: log.topic_id, partition: log.partition, base, position }
}

/// What recovery needs to create the file of the log's new segment.
fn creation(log: &Log) -> Creation<'_> {
    let Some(segment) = &log.new_segment else { unreachable!("a segment's first write is planned before its flush") };
    let dir = log.name.dir.file_name().unwrap_or_default();
    Creation { dir, has_new_dir: segment.has_new_dir(), has_marker_file: segment.marker.is_some() }
}
