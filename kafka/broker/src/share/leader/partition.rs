//! One share partition on its leader: loading it, reading its log, writing its state, and waking its fetches.

use super::Context;
use super::load::{Load, Log, Step};
use crate::Storage;
use crate::group::memory::Charge;
use crate::metadata::MetadataImage;
use crate::partition::fetch::share::LeaderView;
use crate::partition::request::{
    DownloadWait, FetchHint, FetchParams, FetchResult, ListOffsetsParams, ReplyTo, TimestampAndOffset,
};
use crate::share::acquire::{Acquisition, Delivery};
use crate::share::config::{ShareConfig, reset_timestamp};
use crate::share::dead_letters::Letter;
use crate::share::limits::{
    BACKOFF_MS, DEAD_LETTER_RECORDS_MAX, FEW_RUNS_BYTES_MAX, IDLE_MS, PARTITION_BYTES, READ_BYTES_MAX, READ_SLACK_BYTES,
};
use crate::share::message::{Failure, Outbox, RequestId, ShareMessage};
use crate::share::window::Window;
use crate::share::{Acknowledgements, Budget};
use crate::share_state::{Caller, Operation, ShareKey, ShareState, StateResult, has_exact_epochs};
use protocol::ErrorCode;
use protocol::batch::BatchView;
use std::collections::VecDeque;
use std::sync::Arc;

/// Calling order: [`SharePartition::settle`] after every other call, and again at the time that it returns.
#[derive(Debug)]
pub(super) struct SharePartition {
    key: ShareKey,
    charge: Charge,
    config: ShareConfig,
    phase: Phase,
    /// The epochs in which the state was loaded.
    leader_epoch: i32,
    state_epoch: i32,
    wants_reload: bool,

    /// The acknowledgements in the write that is in flight, if one is.
    writing: Option<Vec<ReplyTo>>,
    /// Those that the next write covers, all together.
    unwritten: Vec<ReplyTo>,
    /// A fetch reads from disk or from the bucket. Others would read the same records, so they wait.
    pub(super) is_reading: bool,
    is_dead_lettering: bool,

    /// Fetches that wait for records. Only the first is woken, since it may take them all.
    queue: VecDeque<RequestId>,
    is_first_woken: bool,

    /// The size of a record in the last read, from which the next is estimated.
    record_bytes: usize,
    /// The rest are monotonic milliseconds.
    used_ms: u64,
    backoff_until_ms: u64,
    pub(super) timer_ms: u64,
}

#[derive(Debug)]
enum Phase {
    Unloaded,
    Loading(Load),
    /// Looking up the start offset, with the high watermark from before.
    Resetting(i64),
    Active(Window),
    /// Until the backoff ends.
    Failed(Failure),
}

pub(super) enum Attempt<C> {
    Done(Delivery<C>),
    /// Read this, and try again with the result.
    NeedsDisk(FetchParams),
}

impl SharePartition {
    pub(super) fn new(key: ShareKey, charge: Charge, image: &MetadataImage) -> Self {
        SharePartition {
            config: ShareConfig::of(image, &key.group),
            key,
            charge,
            phase: Phase::Unloaded,
            leader_epoch: -1,
            state_epoch: -1,
            wants_reload: false,
            writing: None,
            unwritten: Vec::new(),
            is_reading: false,
            is_dead_lettering: false,
            queue: VecDeque::new(),
            is_first_woken: false,
            record_bytes: 1 << 10,
            used_ms: 0,
            backoff_until_ms: 0,
            timer_ms: 0,
        }
    }

    pub(super) fn in_flight_count(&self) -> u64 {
        self.window().map_or(0, |window| window.end().abs_diff(window.start()))
    }

    /// Whether its window is large, and has locks whose end will shrink it or let it go on.
    pub(super) fn is_fragmented(&self) -> bool {
        self.window().is_some_and(|it| it.size_bytes() > FEW_RUNS_BYTES_MAX && it.next_deadline().is_some())
    }

    pub(super) fn enqueue(&mut self, request: RequestId) {
        self.queue.push_back(request);
    }

    /// Whether the fetch was woken, so that it may be the next one's turn.
    pub(super) fn dequeue(&mut self, request: RequestId) -> bool {
        let Some(index) = self.queue.iter().position(|it| *it == request) else { return false };
        self.queue.remove(index);
        index == 0 && std::mem::take(&mut self.is_first_woken)
    }

    /// Has the state read again as soon as that loses no lock or change.
    pub(super) fn request_reload(&mut self) {
        self.wants_reload = self.window().is_some();
        self.unload_if_requested();
    }

    pub(super) fn acquire<S: Storage>(
        &mut self,
        cx: &mut Context<'_, S>,
        member: &Arc<str>,
        budget: &mut Budget,
        mut read: Option<(FetchParams, FetchResult<S::Chunk>)>,
    ) -> Result<Attempt<S::Chunk>, Failure> {
        let (log, now_ms) = (self.refresh(cx)?, cx.now.mono_ms);
        self.used_ms = now_ms;
        if self.can_load() {
            let (load, operation) = Load::begin(log.epoch, has_exact_epochs(cx.image));
            (self.phase, self.leader_epoch, self.wants_reload) = (Phase::Loading(load), log.epoch, false);
            self.submit(cx, operation);
        }
        let window = match &mut self.phase {
            Phase::Failed(failure) => return Err(*failure),
            Phase::Active(window) if !self.is_reading && self.backoff_until_ms <= now_ms => window,
            _ => return Ok(Attempt::Done(Delivery::default())),
        };

        let (key, read_committed, records_before) = (self.key.partition, self.config.read_committed, budget.records);
        let mut acquisition = Acquisition::new(window, &self.config, member, budget, log.end(read_committed), now_ms);
        let mut error = ErrorCode::None;
        read.take_if(|(ask, _)| ask.read_committed != read_committed);
        while let Some(offset) = acquisition.next_offset() {
            let Budget { records, bytes_max, bytes_taken, may_wait_for_download, .. } = *acquisition.budget;
            let estimate = self.record_bytes.saturating_mul(records.min(self.config.locks_max) as usize);
            let bytes = (estimate.min(READ_BYTES_MAX) + READ_SLACK_BYTES).min(bytes_max - bytes_taken);
            // Each partition in turn is the first of a fetch, and so gets to wait.
            let waits = may_wait_for_download && bytes_taken == 0;
            let download_wait = if waits { DownloadWait::Always } else { DownloadWait::Never };
            let ask = FetchParams { download_wait, ..FetchParams::of_leader(offset, bytes, read_committed) };

            let Some((ask, mut fetched)) =
                read.take().or_else(|| Some((ask, cx.partitions.read_from_memory(key, &ask)?)))
            else {
                if bytes_taken == 0 {
                    self.is_reading = true;
                    return Ok(Attempt::NeedsDisk(ask));
                }
                // A read may have to wait for the memory that this fetch holds, so it responds with what it has.
                acquisition.budget.bytes_min = 0;
                break;
            };
            cx.partitions.prepare_share_fetch_result(key, &ask, &mut fetched);
            let Some(Ok((first, _))) = fetched.chunks.first().map(|piece| BatchView::parse(piece)) else {
                (error, self.backoff_until_ms) = (fetched.code, now_ms + BACKOFF_MS);
                acquisition.budget.may_wait_for_download &= fetched.hint != FetchHint::AwaitsRemoteRead;
                break;
            };
            self.record_bytes = first.size_bytes() / first.record_count().max(1) as usize;
            acquisition.take(ask.offset, &fetched.chunks, &fetched.aborted);
        }

        let delivery = acquisition.finish();
        cx.counters.acquired += records_before.abs_diff(budget.records);
        // OFFSET_OUT_OF_RANGE means that the log start offset has moved during the read, which the window follows.
        if delivery.ranges.is_empty() && !matches!(error, ErrorCode::None | ErrorCode::OffsetOutOfRange) {
            return Err(error.into());
        }
        Ok(Attempt::Done(delivery))
    }

    /// On success the ticket gets its response once the state is durable.
    pub(super) fn acknowledge<S: Storage>(
        &mut self,
        cx: &mut Context<'_, S>,
        ticket: ReplyTo,
        member: &str,
        acks: &Acknowledgements,
    ) -> Result<(), Failure> {
        self.refresh(cx)?;
        let Phase::Active(window) = &mut self.phase else { return Err(Failure::NOT_ACQUIRED) };
        window.acknowledge(member, acks, &self.config, cx.now.mono_ms)?;

        for (offsets, kind) in &acks.0 {
            cx.counters.acknowledged[*kind as usize] += (offsets.end - offsets.start.max(window.start())).max(0) as u64;
        }
        self.unwritten.push(ticket);
        Ok(())
    }

    pub(super) fn release(&mut self, image: &MetadataImage, member: &str) {
        self.config.refresh(image, &self.key.group);
        if let Phase::Active(window) = &mut self.phase {
            window.release(member, &self.config);
        }
    }

    /// Returns the lookup for [`SharePartition::handle_start_offset`], if the state has no start offset.
    pub(super) fn handle_persisted<S: Storage>(
        &mut self,
        cx: &mut Context<'_, S>,
        result: StateResult,
    ) -> Option<ListOffsetsParams> {
        if let Some(tickets) = self.writing.take() {
            let result = result.map(drop).map_err(|code| self.write_failed(cx, code));
            if let (Ok(()), Phase::Active(window)) = (result, &mut self.phase) {
                window.commit();
            }
            respond(cx.outbox, tickets, result);
            return None;
        }

        let Phase::Loading(load) = std::mem::replace(&mut self.phase, Phase::Unloaded) else {
            unreachable!("{} has no operation in flight", self.key)
        };
        let view = cx.partitions.leader_view(self.key.partition).ok()?;
        let log = Log {
            leader_epoch: self.leader_epoch,
            end: (!cx.image.region_role().is_read_only()).then_some(view.log_end.max(view.start)),
            first_offset_after_epoch: &|epoch| cx.partitions.first_offset_after_epoch(self.key.partition, epoch),
        };

        match result.map_or_else(Step::Failed, |result| load.advance(&self.key, result, &log)) {
            Step::Next(load, operation) => {
                self.phase = Phase::Loading(load);
                self.submit(cx, operation);
            }
            Step::Failed(code) => self.load_failed(cx.now.mono_ms, code),
            Step::Rewound(state) => {
                let mut window = Window::load(&state, &self.config);
                window.mark_unstored();
                (self.phase, self.state_epoch) = (Phase::Active(window), state.state_epoch);
            }
            Step::Loaded(state) if state.start_offset >= 0 => {
                (self.phase, self.state_epoch) = (Phase::Active(Window::load(&state, &self.config)), state.state_epoch);
            }
            Step::Loaded(state) => {
                (self.phase, self.state_epoch) = (Phase::Resetting(view.high_watermark), state.state_epoch);
                let timestamp = reset_timestamp(cx.image, &self.key.group, cx.now.wall_ms);
                return Some(ListOffsetsParams {
                    timestamp,
                    current_epoch: self.leader_epoch,
                    replica_id: -1,
                    read_committed: false,
                });
            }
        }
        None
    }

    pub(super) fn handle_start_offset<S: Storage>(
        &mut self,
        cx: &Context<'_, S>,
        listed: Result<TimestampAndOffset, ErrorCode>,
    ) {
        let Phase::Resetting(end) = self.phase else { unreachable!("{} looks nothing up", self.key) };
        match listed {
            // No record is that recent. Kafka fails fetches until one is.
            Ok(TimestampAndOffset::NONE) => self.phase = Phase::Active(Window::new(end)),
            Ok(listed) => self.phase = Phase::Active(Window::new(listed.offset)),
            Err(code) => self.load_failed(cx.now.mono_ms, code),
        }
    }

    pub(super) fn handle_dead_lettered(&mut self, letters: &[Letter]) {
        self.is_dead_lettering = false;
        if let Phase::Active(window) = &mut self.phase {
            letters.iter().for_each(|letter| window.finish_archiving(letter.offset..letter.offset + 1));
        }
    }

    /// Does what has become possible. Returns when to call it again, or `None` if the share partition can be dropped.
    pub(super) fn settle<S: Storage>(&mut self, cx: &mut Context<'_, S>) -> Option<u64> {
        let (log, now_ms) = (self.refresh(cx), cx.now.mono_ms);
        self.write(cx);
        if let Some(window) = self.window().filter(|it| !self.is_dead_lettering && it.dead_letters().next().is_some()) {
            cx.dead_letters.submit(
                self.key.clone(),
                window.dead_letters().take(DEAD_LETTER_RECORDS_MAX).collect(),
                now_ms,
            );
            self.is_dead_lettering = true;
        }
        self.unload_if_requested();
        self.charge.resize(PARTITION_BYTES + self.key.group.len() + self.window().map_or(0, Window::size_bytes));

        if let Some(&(shard, request)) = self.queue.front().filter(|_| !self.is_first_woken) {
            self.is_first_woken = log.ok().is_none_or(|log| self.has_news(&log, now_ms));
            if self.is_first_woken {
                cx.outbox.push_back((shard, ShareMessage::Wake(request)));
            } else {
                cx.partitions.watch_for_share_groups(self.key.partition);
            }
        }

        if (matches!(self.phase, Phase::Unloaded) || self.used_ms + IDLE_MS <= now_ms)
            && self.queue.is_empty()
            && self.is_at_rest()
        {
            return None;
        }
        let backoff = Some(self.backoff_until_ms).filter(|ms| *ms > now_ms);
        [self.window().and_then(Window::next_deadline), backoff, Some(now_ms + IDLE_MS)].into_iter().flatten().min()
    }

    fn window(&self) -> Option<&Window> {
        if let Phase::Active(window) = &self.phase { Some(window) } else { None }
    }

    fn unload_if_requested(&mut self) {
        if self.wants_reload && self.is_at_rest() {
            self.phase = Phase::Unloaded;
        }
    }

    /// Whether unloading it would lose nothing.
    fn is_at_rest(&self) -> bool {
        let is_stored = match &self.phase {
            Phase::Unloaded | Phase::Failed(_) => true,
            Phase::Loading(_) | Phase::Resetting(_) => false,
            Phase::Active(window) => !window.is_dirty() && window.next_deadline().is_none(),
        };
        is_stored && self.writing.is_none() && !self.is_reading && !self.is_dead_lettering
    }

    /// A read must not overtake the last write.
    fn can_load(&self) -> bool {
        matches!(self.phase, Phase::Unloaded) && self.writing.is_none()
    }

    /// Whether [`SharePartition::acquire`] would do anything.
    fn has_news(&self, log: &LeaderView, now_ms: u64) -> bool {
        let Some(window) = self.window() else { return self.can_load() || matches!(self.phase, Phase::Failed(_)) };
        let end = log.end(self.config.read_committed);
        let has_records = window.next_available(0, &self.config).is_some_and(|(offset, _)| offset < end);
        has_records && !self.is_reading && self.backoff_until_ms <= now_ms
    }

    /// Catches up with the metadata, the log and the clock.
    fn refresh<S: Storage>(&mut self, cx: &mut Context<'_, S>) -> Result<LeaderView, ErrorCode> {
        self.config.refresh(cx.image, &self.key.group);
        let log = cx.partitions.leader_view(self.key.partition);
        match (&mut self.phase, log) {
            // Locks survive a single new epoch, since no other broker can have led in between.
            (Phase::Active(window), Ok(log)) if matches!(log.epoch.wrapping_sub(self.leader_epoch), 0 | 1) => {
                self.leader_epoch = log.epoch;
                cx.counters.lock_timeouts += window.expire(&self.config, cx.now.mono_ms);
                window.skip_deleted(log.start);
            }
            (Phase::Active(_), _) => self.unload(cx.outbox, log.err().unwrap_or(ErrorCode::NotLeaderOrFollower).into()),
            (Phase::Failed(_), _) if self.backoff_until_ms <= cx.now.mono_ms => self.phase = Phase::Unloaded,
            _ => {}
        }
        log
    }

    fn unload<C>(&mut self, outbox: &mut Outbox<C>, failure: Failure) {
        self.phase = Phase::Unloaded;
        respond(outbox, std::mem::take(&mut self.unwritten), Err(failure));
    }

    fn write<S: Storage>(&mut self, cx: &mut Context<'_, S>) {
        let (Phase::Active(window), None) = (&mut self.phase, &self.writing) else { return };
        if !window.is_dirty() {
            respond(cx.outbox, std::mem::take(&mut self.unwritten), Ok(()));
        } else if self.backoff_until_ms <= cx.now.mono_ms || !self.unwritten.is_empty() {
            let mut change = window.begin_write();
            if window.is_new() && cx.partitions.leader_view(self.key.partition).is_ok_and(|log| log.log_end == 0) {
                change = ShareState::STARTED_EMPTY;
            }
            (change.state_epoch, change.leader_epoch) = (self.state_epoch, self.leader_epoch);
            self.writing = Some(std::mem::take(&mut self.unwritten));
            self.submit(cx, Operation::Write(change));
            cx.counters.state_writes += 1;
        }
    }

    fn submit<S: Storage>(&self, cx: &mut Context<'_, S>, operation: Operation) {
        // The key identifies the operation, since there is one at a time.
        cx.persister.submit(cx.now, Caller::Partition, self.key.clone(), operation);
    }

    /// Returns the error for the acknowledgements.
    fn write_failed<S: Storage>(&mut self, cx: &mut Context<'_, S>, code: ErrorCode) -> Failure {
        tracing::debug!(share_partition = %self.key, ?code, "cannot write the share state");
        cx.counters.failed_state_writes += 1;
        if let Some(failure) = fenced(code) {
            self.unload(cx.outbox, failure);
            return failure;
        }

        self.backoff_until_ms = cx.now.mono_ms + BACKOFF_MS;
        if let Phase::Active(window) = &mut self.phase {
            window.roll_back();
        }
        Failure::new(ErrorCode::CoordinatorNotAvailable, "The share coordinator has not confirmed the acknowledgement.")
    }

    fn load_failed(&mut self, now_ms: u64, code: ErrorCode) {
        tracing::debug!(share_partition = %self.key, ?code, "cannot load the share partition");
        // Kafka passes COORDINATOR_NOT_AVAILABLE on, for which Java's consumer throws. It retries this one.
        let unavailable =
            Failure::new(ErrorCode::OffsetNotAvailable, "The share partition's start offset cannot be read now.");
        (self.phase, self.backoff_until_ms) = (Phase::Failed(fenced(code).unwrap_or(unavailable)), now_ms + BACKOFF_MS);
    }
}

/// The client's error, if the coordinator's means that this leader's state is obsolete.
fn fenced(code: ErrorCode) -> Option<Failure> {
    match code {
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => Some(ErrorCode::NotLeaderOrFollower.into()),
        ErrorCode::UnknownTopicOrPartition => Some(code.into()),
        ErrorCode::InvalidRequest | ErrorCode::GroupIdNotFound => Some(Failure::new(
            ErrorCode::UnknownServerError,
            "The share partition is not initialized: join the group and wait for an assignment.",
        )),
        _ => None,
    }
}

fn respond<C>(outbox: &mut Outbox<C>, tickets: Vec<ReplyTo>, result: Result<(), Failure>) {
    outbox.extend(tickets.into_iter().map(|ticket| (ticket.shard, ShareMessage::Acknowledged(ticket, result))));
}
