//! One shard's side of a log directory's [journal](crate::log::write::journal): it submits its logs' records, does the I/O that falls to it,
//! and applies the receipts. Batches are written back to their segments by `write_back.rs`.

use super::failure::Trouble;
use super::outcome::Result;
use super::{LogOp, LogSet};
use crate::io::Op;
use crate::log::config::LogId;
use crate::log::disk::names;
use crate::log::disk::open_file::OpenFile;
use crate::log::format::journal::block::{Creation, RecordHeader, RecordKind};
use crate::log::limits::SHORTAGE_RETRY_MS;
use crate::log::shortage::Shortage;
use crate::log::state::{Health, Log};
use crate::log::write::journal::file::{self, CreateOptions, Created};
use crate::log::write::journal::{
    Completion, LogPins, Phase, Pin, PinSummary, Pins, RecordGroup, RecordTag, Status, Step,
};
use crate::log::write::writer::{CreationState, SegmentWriter};
use crate::time::Mono;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

#[derive(Default)]
pub(super) struct ShardJournal {
    pub(super) status: Status,
    pub(super) pins: Pins,
    /// There is something to submit or to report.
    pub(super) is_changed: bool,
    pub(super) retry_at: Option<Mono>,
    /// The records of this turn.
    outbox: RecordGroup,
    /// Logs that wait for room in the window, oldest first.
    waiting: VecDeque<LogId>,
    /// Logs whose truncation or new segment waits for a failed journal to be removed.
    awaiting_removal: Vec<LogId>,
    /// Records without a receipt.
    outstanding: usize,
    /// Empty between pumps, and kept for its capacity.
    pub(super) completions: Vec<Completion>,
    /// Fenced logs with pins, which they never release.
    fenced: Vec<LogId>,
    file: File,
    has_warned: bool,
}

/// Each shard has its own descriptor, because operations belong to one driver.
enum File {
    Closed { retry_at: Mono },
    Opening,
    Open(Rc<OpenFile>),
}

impl Default for File {
    fn default() -> File {
        File::Closed { retry_at: Mono(0) }
    }
}

/// Where a log stands with the journal.
#[derive(Default)]
pub(crate) struct LogJournal {
    /// Its records without a receipt, except a confirmation.
    pub(crate) in_flight: u32,
    pins: LogPins,
    is_waiting: bool,
    /// The journal may hold records of it, needed or not.
    pub(super) holds: bool,
    /// The segment whose creation record may be in force.
    unconfirmed: Option<i64>,
    is_confirming: bool,
}

/// Whether a log's creation record is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Confirmation {
    Done,
    /// The log is driven again when that changes.
    Pending,
    /// The journal has failed, and stays.
    Impossible,
}

/// The end of a task on the journal's file.
pub(super) enum FileEvent {
    Created(io::Result<Created>),
    Opened(io::Result<Rc<OpenFile>>),
    Grown(io::Result<u64>),
    Removed(io::Result<()>),
}

impl ShardJournal {
    pub(super) fn takes(&self, bytes: u64) -> bool {
        bytes <= self.status.record_bytes_max && matches!(self.file, File::Open(_))
    }

    /// Adds the log's waiting batches to the records of this turn.
    pub(super) fn add(&mut self, id: LogId, log: &mut Log) {
        let Some(writer) = log.writers.back_mut() else { unreachable!("a log with waiting batches has a writer") };
        let (base, range) = (writer.base, writer.appended - writer.unplanned_bytes()..writer.appended);
        writer.submitted_to_journal(range.clone());
        self.status.room_bytes = self.status.room_bytes.saturating_sub(range.end - range.start);
        let is_creation = writer.creation == CreationState::Allocated;
        if is_creation {
            assert_eq!(range.start, 0, "a creation record has the first batches of its segment");
            (writer.creation, log.journal.unconfirmed) = (CreationState::Journaled, Some(base));
        }

        let kind = if is_creation { RecordKind::Creation } else { RecordKind::Batches };
        let prefix = is_creation.then(|| log.creation().encode());
        self.outbox.push(id, log.place_in_journal(kind, base, range.start), prefix, |slices| {
            let mut at = range.start;
            while at < range.end {
                at = log.tail.push_slices(base, at..range.end, false, slices);
            }
        });
        log.journal.holds = true;
        self.expect_receipt(log);
    }

    /// The log is driven again when the failed journal is gone, or turns out to stay.
    fn await_removal(&mut self, id: LogId) {
        if !self.awaiting_removal.contains(&id) {
            self.awaiting_removal.push(id);
        }
    }

    /// The log is driven again when the window has room. A receipt of this shard comes before that, and wakes it.
    pub(super) fn enqueue(&mut self, id: LogId, log: &mut Log) {
        if !std::mem::replace(&mut log.journal.is_waiting, true) {
            self.waiting.push_back(id);
        }
    }

    pub(super) fn can_admit(&self) -> bool {
        !self.waiting.is_empty() && (self.status.room_bytes > 0 || self.status.record_bytes_max == 0)
    }

    fn expect_receipt(&mut self, log: &mut Log) {
        log.journal.in_flight += 1;
        self.outstanding += 1;
        self.is_changed = true;
    }

    pub(super) fn note_fenced(&mut self, id: LogId, log: &Log) {
        if !log.journal.pins.is_empty() && !self.fenced.contains(&id) {
            self.fenced.push(id);
            self.is_changed = true;
        }
    }

    fn release(&mut self, id: LogId, log: &mut Log, is_released: impl Fn(&Pin) -> bool) {
        if log.journal.pins.is_empty() {
            return;
        }
        let turns = (log.stagger(), self.status.flush_period());
        self.is_changed |= self.pins.release((id, &mut log.journal.pins), is_released, turns);
        if log.journal.pins.is_empty() {
            self.fenced.retain(|fenced| *fenced != id);
        }
    }
}

impl LogSet {
    /// Puts the next journal of the log directory `data` on another device, or with `None` into the directory itself. A journal that
    /// exists stays where it is until the shutdown. It applies to all shards.
    ///
    /// Its path starts with `prefix`, an absolute path in an existing directory. Other journals there must not start the same.
    pub fn place_journal(&self, data: &Path, prefix: Option<PathBuf>) {
        assert!(prefix.as_deref().is_none_or(Path::is_absolute), "a link must not depend on the working directory");
        let Some(dir) = self.dirs.find(data) else { return };
        dir.device.with(|state, _| state.journal.external_prefix = prefix);
    }

    /// Whether journals that are created from now on also take the creation of logs and segments. It applies to all shards.
    /// Releases up to 0.3 refuse such a journal, which a clean shutdown removes.
    pub fn allow_journaled_creation(&self, is_allowed: bool) {
        self.dirs.iter().for_each(|dir| dir.device.with(|state, _| state.journal.allows_creations = is_allowed));
    }

    /// What [`LogSet::place_journal`] was last given for the log directory `data`, unless its journal is disabled.
    pub fn journal_prefix(&self, data: &Path) -> Option<PathBuf> {
        let dir = self.dirs.find(data).filter(|dir| dir.journal.status.phase != Phase::Off)?;
        dir.device.with(|state, _| state.journal.external_prefix.clone())
    }

    /// A commit was written directly only because there is no journal. Enough of those pay for one.
    pub(super) fn count_small_commit(&mut self, index: usize) {
        let (dir, now) = (&self.dirs[index], self.now);
        if dir.journal.status.phase != Phase::Absent {
            return;
        }
        let Some(file_bytes) = dir.device.with(|state, _| state.journal.count_small_commit(now)) else { return };

        let order = CreateOptions {
            entry: names::journal(&dir.path, self.devices.number()),
            external_prefix: dir.device.with(|state, _| state.journal.external_prefix.clone()),
            takes_creations: dir.device.with(|state, _| state.journal.allows_creations),
            file_bytes,
            bytes: self.policy.journal_initial_bytes,
        };
        let (io, scheduler, closing) = (self.io.clone(), dir.device.scheduler().clone(), Rc::clone(&self.closing));
        self.start_on_file(
            index,
            async move { FileEvent::Created(file::create(&io, &scheduler, order, &closing).await) },
        );
    }

    /// Plans the logs that wait for the window, before those that have not waited.
    pub(super) fn admit_to_journal(&mut self, index: usize) {
        while self.dirs[index].journal.can_admit() {
            let Some(id) = self.dirs[index].journal.waiting.pop_front() else { unreachable!("a log waits") };
            self.any_log_mut(id).into_iter().for_each(|log| log.journal.is_waiting = false);
            self.drive(id);
        }
    }

    /// Submits this turn's records, reports what the shard still needs, and does what is due.
    pub(super) fn pump_journal(&mut self, index: usize) {
        let (dir, now) = (&mut self.dirs[index], self.now);
        let journal = &mut dir.journal;
        if !std::mem::take(&mut journal.is_changed) && journal.retry_at.is_none_or(|at| at > now) {
            return;
        }
        journal.retry_at = None;

        // A shard that is stopping must not be kept busy by the others.
        let is_willing = !self.closing.get() || journal.outstanding > 0;
        let can_write = is_willing && matches!(journal.file, File::Open(_));
        let needs = PinSummary { is_stuck: !journal.fenced.is_empty(), ..journal.pins.needs() };
        let mut steps = Vec::new();
        let status = dir.device.with(|state, me| {
            state.journal.report(me, needs);
            state.journal.submit(me, &mut journal.outbox);
            state.journal.advance(me, can_write, now, &mut steps);
            state.journal.status_for(me)
        });

        steps.into_iter().for_each(|step| self.take_step(index, step));
        self.set_journal_status(index, status);
        self.open_journal(index);
    }

    fn take_step(&mut self, index: usize, step: Step) {
        let (dir, io) = (&mut self.dirs[index], self.io.clone());
        match (step, &dir.journal.file) {
            (Step::Write(at, block, batch), File::Open(file)) => {
                let op = Op::WriteSynced { file: file.id, at, bufs: vec![batch.seal(block)] };
                let what = LogOp::Journal { dir: index, sequence: block.sequence, _file: Rc::clone(file) };
                let commit = dir.device.scheduler().begin_commit(self.now);
                self.submit(what, Some(commit), op);
            }
            (Step::Grow { location, file_bytes, from, to }, File::Open(file)) => {
                let (file, scheduler, closing) =
                    (Rc::clone(file), dir.device.scheduler().clone(), Rc::clone(&self.closing));
                let grow = async move {
                    location.check_free_space(&io, to - from).await?;
                    file::grow(&io, &scheduler, &file, file_bytes, from..to, &closing).await.map(|()| to)
                };
                self.start_on_file(index, async move { FileEvent::Grown(grow.await) });
            }
            (Step::Write(..) | Step::Grow { .. }, _) => unreachable!("only a shard with a descriptor writes"),
            (Step::Remove(location), _) => {
                let closing = Rc::clone(&self.closing);
                self.start_on_file(index, async move {
                    loop {
                        match location.remove(&io).await {
                            Err(error) if Shortage::of(&error).is_some() && !closing.get() => {}
                            result => return FileEvent::Removed(result),
                        }
                        io.sleep_until(io.now().plus_millis(SHORTAGE_RETRY_MS)).await;
                    }
                });
            }
            (Step::RetryAt(at), _) => dir.journal.retry_at = Some(at),
            (Step::GiveUp, _) => {
                self.fail_journal(index, &io::Error::other("it is full, and holds records of a fenced log"));
            }
        }
    }

    pub(super) fn set_journal_status(&mut self, index: usize, status: Status) {
        let journal = &mut self.dirs[index].journal;
        let before = std::mem::replace(&mut journal.status, status);
        if status.phase != Phase::Failing {
            std::mem::take(&mut journal.awaiting_removal).into_iter().for_each(|id| self.mark_dirty(id));
        }

        let journal = &mut self.dirs[index].journal;
        let flush_below = match status.phase {
            Phase::Absent => return,
            Phase::Open if status.blocked_below == before.blocked_below => return,
            Phase::Open => status.blocked_below,
            // A failed journal can be removed once nothing depends on it.
            Phase::Failing | Phase::Failed | Phase::Off => {
                journal.file = File::default();
                u64::MAX
            }
        };
        for id in Vec::from_iter(journal.pins.older_than(flush_below)) {
            self.request_flush(id);
        }
    }

    fn open_journal(&mut self, index: usize) {
        let dir = &mut self.dirs[index];
        let (File::Closed { retry_at }, Phase::Open) = (&dir.journal.file, dir.journal.status.phase) else { return };
        if *retry_at > self.now {
            dir.journal.retry_at = Some(*retry_at);
            return;
        }
        let Some(location) = dir.device.with(|state, _| state.journal.location().cloned()) else { return };
        dir.journal.file = File::Opening;
        let io = self.io.clone();
        self.start_on_file(index, async move { FileEvent::Opened(file::open(&io, location.file()).await) });
    }

    fn start_on_file(&mut self, dir: usize, task: impl Future<Output = FileEvent> + 'static) {
        self.start_on_dir(dir, async move { Result::Journal { dir, event: task.await } });
    }

    pub(super) fn journal_file_event(&mut self, index: usize, event: FileEvent) {
        let (dir, now) = (&mut self.dirs[index], self.now);
        let data = dir.path.display();
        dir.journal.is_changed = true;
        match event {
            FileEvent::Created(Ok(created)) => dir.device.with(|state, _| state.journal.created(created)),
            FileEvent::Created(Err(error)) => {
                let is_transient = Shortage::of(&error).is_some();
                dir.device.with(|state, _| state.journal.creation_failed(is_transient.then_some(now)));
                if self.closing.get() || std::mem::replace(&mut dir.journal.has_warned, true) {
                    return;
                }
                match is_transient {
                    true => tracing::warn!(
                        %data, %error,
                        "no journal yet, so small batches cannot share a flush; it needs free disk space of sixteen times its size"
                    ),
                    false => {
                        tracing::warn!(%data, %error, "no journal was created, so small batches cannot share a flush until a restart")
                    }
                }
            }
            FileEvent::Opened(Ok(file)) => dir.journal.file = File::Open(file),
            FileEvent::Opened(Err(error)) => {
                dir.journal.file = File::Closed { retry_at: now.plus_millis(SHORTAGE_RETRY_MS) };
                if Shortage::of(&error).is_none() {
                    self.fail_journal(index, &error);
                }
            }
            FileEvent::Grown(Ok(bytes)) => dir.device.with(|state, _| state.journal.grown(bytes)),
            FileEvent::Grown(Err(_)) if self.closing.get() => {}
            FileEvent::Grown(Err(error)) if Shortage::of(&error).is_some() => {
                tracing::debug!(%data, %error, "the journal keeps its size for now");
                dir.device.with(|state, _| state.journal.growth_failed(now));
            }
            // The error of a failed flush may belong to a block, whose own write would then not report it.
            FileEvent::Grown(Err(error)) => self.fail_journal(index, &error),
            FileEvent::Removed(Ok(())) => dir.device.with(|state, _| state.journal.removed()),
            // The next start replays it into segments that have all of it.
            FileEvent::Removed(Err(error)) => {
                tracing::warn!(%data, %error, "the disabled journal was not removed");
                dir.device.with(|state, _| state.journal.removal_failed());
            }
        }
    }

    pub(super) fn block_done(&mut self, index: usize, sequence: u64, result: io::Result<Duration>) {
        let dir = &mut self.dirs[index];
        dir.journal.is_changed = true;
        match result {
            Ok(latency) => dir.device.with(|state, _| state.journal.block_written(sequence, latency)),
            Err(error) => self.fail_journal(index, &error),
        }
    }

    fn fail_journal(&self, index: usize, error: &io::Error) {
        let failed =
            self.dirs[index].device.with(|state, _| state.journal.fail().then(|| state.journal.location().cloned()));
        if let Some(location) = failed.flatten() {
            tracing::error!(journal = %location.file().display(), %error, "the journal is disabled; every log flushes separately until a restart");
        }
    }

    /// Applies the receipts that were just collected.
    pub(super) fn apply_receipts(&mut self, index: usize) {
        let mut completions = std::mem::take(&mut self.dirs[index].journal.completions);
        self.dirs[index].journal.outstanding -= completions.len();
        for Completion { tag, position } in completions.drain(..) {
            let (RecordTag::Batches { id, .. } | RecordTag::Invalidation(id) | RecordTag::Confirmation(id)) = tag;
            let Some(log) = self.any_log_mut(id) else { unreachable!("a log waits for its receipts before it goes") };
            log.journal.in_flight -= u32::from(!matches!(tag, RecordTag::Confirmation(_)));
            match (tag, position) {
                (RecordTag::Batches { base, upto, .. }, Some(position)) => {
                    self.journaled(id, Pin { position, base, upto })
                }
                (RecordTag::Batches { base, .. }, None) => {
                    log.writer_mut(base).into_iter().for_each(SegmentWriter::handle_journal_failure);
                    self.stats.journal_refusals += 1;
                }
                (RecordTag::Invalidation(_), Some(_)) => log.journal.holds = false,
                (RecordTag::Invalidation(_), None) => {}
                (RecordTag::Confirmation(_), _) => {
                    log.journal.is_confirming = false;
                    log.journal.unconfirmed.take_if(|_| position.is_some());
                }
            }
            self.mark_dirty(id);
        }
        self.dirs[index].journal.completions = completions;
    }

    /// Batches of the log are durable in the journal.
    fn journaled(&mut self, id: LogId, pin: Pin) {
        let Some(log) = self.logs[id.0 as usize].as_deref_mut() else { return };
        let (dir, needs_flush, stagger) = (&mut self.dirs[log.dir], log.flushes(), log.stagger());
        // The segment may have been flushed meanwhile, or even sealed.
        let Some(writer) = log.writer_mut(pin.base).filter(|writer| writer.synced() < pin.upto) else { return };
        writer.handle_journal_commit(pin.upto);
        let (deferred, flushing_upto) = (writer.journal_only_range(), writer.flushing_upto(needs_flush));

        dir.journal.pins.add(
            (id, &mut log.journal.pins),
            pin,
            flushing_upto,
            (stagger, dir.journal.status.flush_period()),
        );
        if matches!(log.health, Health::Fenced) {
            dir.journal.note_fenced(id, log);
        }
        if deferred.end - deferred.start >= self.policy.write_back_period() {
            dir.write_backs.request(id, log);
        }

        let device = Rc::clone(&dir.device);
        self.commit_ended(id, || device.scheduler().commit_latency());
    }

    /// The segment `base` of a log may have been flushed further.
    pub(super) fn release_journal(&mut self, id: LogId, base: i64) {
        let Some(log) = self.logs.get_mut(id.0 as usize).and_then(Option::as_deref_mut) else { return };
        let synced = log.writer_mut(base).map_or(u64::MAX, |writer| writer.synced());
        self.dirs[log.dir].journal.release(id, log, |pin| pin.base == base && pin.upto <= synced);
    }

    /// A log is gone, or is leaving its log directory.
    pub(super) fn forget_in_journal(&mut self, id: LogId) {
        let Some(log) = self.logs.get_mut(id.0 as usize).and_then(Option::as_deref_mut) else { return };
        let journal = &mut self.dirs[log.dir].journal;
        journal.release(id, log, |_| true);
        if std::mem::take(&mut log.journal.is_waiting) {
            journal.waiting.retain(|waiting| *waiting != id);
        }
    }

    /// Cancels the log's creation record, if it has one.
    pub(super) fn confirm_creation(&mut self, id: LogId, log: &mut Log) -> Confirmation {
        let Some(base) = log.journal.unconfirmed else { return Confirmation::Done };
        if log.journal.is_confirming {
            return Confirmation::Pending;
        }

        let dir = &mut self.dirs[log.dir];
        match dir.device.with(|state, _| state.journal.status().phase) {
            Phase::Open => {
                dir.journal.outbox.push(id, log.place_in_journal(RecordKind::Confirmation, base, 0), None, |_| {});
                (log.journal.is_confirming, dir.journal.is_changed) = (true, true);
                dir.journal.outstanding += 1;
            }
            Phase::Failing => dir.journal.await_removal(id),
            Phase::Failed => return Confirmation::Impossible,
            Phase::Absent | Phase::Off => {
                log.journal.unconfirmed = None;
                return Confirmation::Done;
            }
        }
        Confirmation::Pending
    }

    /// Whether no record of the journal can bring back what is about to be removed from the log, which is quiet. If there may be one,
    /// what stays is flushed first, and then the log's records are invalidated.
    pub(super) fn is_void_in_journal(&mut self, id: LogId, log: &mut Log) -> bool {
        assert_eq!(log.journal.in_flight, 0, "the log is quiet");
        if !log.journal.holds {
            return true;
        }

        let dir = &mut self.dirs[log.dir];
        match dir.device.with(|state, _| state.journal.status().phase) {
            Phase::Absent | Phase::Off => return true,
            Phase::Open if log.journal.pins.is_empty() => {
                dir.journal.outbox.push(id, log.place_in_journal(RecordKind::Invalidation, 0, 0), None, |_| {});
                dir.journal.expect_receipt(log);
            }
            Phase::Open => self.settle_journaled(id, log),
            Phase::Failing => {
                dir.journal.await_removal(id);
                self.settle_journaled(id, log);
            }
            Phase::Failed => {
                let error = io::Error::other("the journal failed earlier and may hold records to be truncated");
                let base = log.segments.back().map_or(log.end, |segment| segment.base);
                log.health = Health::Good;
                self.fence_held(id, log, &Trouble::at_segment("cut", base, error));
            }
        }
        false
    }
}

impl Log {
    fn place_in_journal(&self, kind: RecordKind, base: i64, position: u64) -> RecordHeader {
        RecordHeader { kind, topic_id: self.uid, partition: self.partition, base, position }
    }

    fn creation(&self) -> Creation<'_> {
        let Some(segment) = &self.new_segment else { unreachable!("a segment is planned before it is named") };
        let dir = self.name.dir.file_name().unwrap_or_default();
        Creation { dir, has_new_dir: segment.has_new_dir(), has_marker: segment.marker.is_some() }
    }
}
