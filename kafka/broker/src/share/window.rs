//! The delivery state of one share partition, as a pure state machine. Which records a fetch takes is decided in `acquire`.
//!
//! ```text
//!  start offset
//!  │ locked by A │ acknowledged │ available, count 1 │ locked by B │ available, count 0 ...
//! ```

use super::acknowledgement::{AckType, Acknowledgements};
use super::config::ShareConfig;
use super::dead_letters::Letter;
use super::message::Failure;
use crate::share_state::{ShareState, StateBatch};
use protocol::ErrorCode;
use std::ops::Range;
use std::sync::Arc;

/// Kafka's `RecordState`. An acquired record is `Available` with a lock, which is also how it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Available,
    Acknowledged,
    /// Waiting to be written to the dead-letter topic.
    Archiving(Cause),
    Archived,
}

/// Why a record goes to the dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Rejected,
    DeliveryLimit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Lock {
    member: Arc<str>,
    deadline_ms: u64,
    /// The run has its new state, which is not durable yet. The lock stays for a rollback, and cannot expire meanwhile.
    is_acknowledged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durability {
    Stored,
    Dirty,
    Writing,
}

/// Consecutive offsets in the same state.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) offsets: Range<i64>,
    pub(super) delivery_count: i16,
    /// The offsets that were first delivered together with these. Repeated failures bisect this range.
    pub(super) cohort: Range<i64>,
    state: State,
    lock: Option<Lock>,
    durability: Durability,
}

/// Calling order: after any change, [`Window::expire`], then [`Window::begin_write`]. One write is in flight at a time, until
/// [`Window::commit`] or [`Window::roll_back`].
#[derive(Debug)]
pub(super) struct Window {
    /// Invariant: contiguous from the start offset to `i64::MAX`. The last run was never delivered.
    runs: Vec<Run>,
    /// The start offset of the last write; -1 if the coordinator may not have it.
    written_start: i64,
    /// Nothing is delivered before a start offset is durable, or the next leader would apply `latest` again and skip those records.
    has_stored_start: bool,
}

impl Window {
    /// A share partition whose start offset has yet to be stored.
    pub(super) fn new(start: i64) -> Window {
        let run = Run {
            offsets: start.min(i64::MAX - 1)..i64::MAX,
            delivery_count: 0,
            cohort: 0..0,
            state: State::Available,
            lock: None,
            durability: Durability::Stored,
        };
        Window { runs: vec![run], written_start: -1, has_stored_start: false }
    }

    /// Offsets between the stored batches were locked when the last leader stopped, and are delivered again (KAFKA-18494).
    pub(super) fn load(stored: &ShareState, config: &ShareConfig) -> Window {
        let mut window =
            Window { written_start: stored.start_offset, has_stored_start: true, ..Window::new(stored.start_offset) };
        for batch in &stored.batches {
            let state = match batch.delivery_state {
                2 => State::Acknowledged,
                // The cause is not stored.
                3 if batch.delivery_count >= config.delivery_limit => State::Archiving(Cause::DeliveryLimit),
                3 => State::Archiving(Cause::Rejected),
                4 => State::Archived,
                _ => State::Available,
            };
            for run in window.isolate(batch.first_offset..batch.last_offset.saturating_add(1)) {
                (run.state, run.delivery_count, run.cohort) = (state, batch.delivery_count.max(0), run.offsets.clone());
            }
        }
        window.compact();
        window
    }

    /// The share-partition start offset: delivery is complete for all before it.
    pub(super) fn start(&self) -> i64 {
        self.runs[0].offsets.start
    }

    /// Nothing from here on was delivered.
    #[expect(clippy::misnamed_getters, reason = "the last run is the undelivered rest of the log")]
    pub(super) fn end(&self) -> i64 {
        self.runs[self.runs.len() - 1].offsets.start
    }

    /// The first offset from `from` on that can be acquired, and its run. It may be beyond the end of the log.
    pub(super) fn next_available(&self, from: i64, config: &ShareConfig) -> Option<(i64, &Run)> {
        let run = self.runs[self.index_of(from)..].iter().find(|run| {
            run.is_available() || (run.held().is_some() && marks::injected_bug!("share: acquire a locked record again"))
        })?;
        let offset = run.offsets.start.max(from);
        let has_room = run.delivery_count > 0 || offset - self.start() < config.locks_max;
        (has_room && self.has_stored_start).then_some((offset, run))
    }

    /// Its memory.
    pub(super) fn size_bytes(&self) -> usize {
        self.runs.capacity() * size_of::<Run>()
    }

    /// When the first lock expires, in monotonic milliseconds.
    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.runs.iter().filter_map(Run::held).map(|lock| lock.deadline_ms).min()
    }

    /// The records that are due for the dead-letter topic.
    pub(super) fn dead_letters(&self) -> impl Iterator<Item = Letter> {
        let due = self.runs.iter().filter_map(|run| match (run.state, run.durability) {
            (State::Archiving(cause), Durability::Stored) => Some((run.offsets.clone(), run.delivery_count, cause)),
            _ => None,
        });
        due.flat_map(|(offsets, delivery_count, cause)| {
            offsets.map(move |offset| Letter { offset, delivery_count, cause })
        })
    }

    /// Whether the start offset from `share.auto.offset.reset` has yet to be stored.
    pub(super) fn is_new(&self) -> bool {
        !self.has_stored_start
    }

    /// Whether there is a change that no write has yet.
    pub(super) fn is_dirty(&self) -> bool {
        self.written_start < self.start() || self.runs.iter().any(|run| run.durability == Durability::Dirty)
    }

    /// Delivers available offsets to a member.
    pub(super) fn lock(&mut self, offsets: Range<i64>, member: &Arc<str>, deadline_ms: u64) {
        for run in self.isolate(offsets) {
            assert_eq!(run.state, State::Available, "{run:?} cannot be delivered");
            run.delivery_count = run.delivery_count.saturating_add(1);
            run.lock = Some(Lock { member: Arc::clone(member), deadline_ms, is_acknowledged: false });
        }
    }

    /// These offsets were delivered for the first time, together.
    pub(super) fn form_cohort(&mut self, offsets: Range<i64>) {
        self.isolate(offsets.clone()).iter_mut().for_each(|run| run.cohort = offsets.clone());
    }

    /// Archives what is available of offsets that have no record to deliver: compacted or aborted.
    pub(super) fn skip(&mut self, offsets: Range<i64>) {
        self.archive(offsets, Run::is_available);
    }

    /// Archives the offsets below the log start offset, apart from those that are locked.
    pub(super) fn skip_deleted(&mut self, log_start: i64) {
        self.archive(self.start()..log_start, |run| run.lock.is_none() && !run.state.is_complete());
    }

    /// The dead-letter topic has these records, or never will.
    pub(super) fn finish_archiving(&mut self, offsets: Range<i64>) {
        self.archive(offsets, |run| matches!(run.state, State::Archiving(_)) && run.lock.is_none());
    }

    /// Applies all acknowledgements or none. As in Kafka, those below the start offset succeed without effect.
    pub(super) fn acknowledge(
        &mut self,
        member: &str,
        acks: &Acknowledgements,
        config: &ShareConfig,
        now_ms: u64,
    ) -> Result<(), Failure> {
        acks.0.iter().try_for_each(|(offsets, kind)| self.check(member, offsets, *kind, config))?;

        for (offsets, kind) in &acks.0 {
            for run in self.isolate(offsets.clone()) {
                let Some(lock) = &mut run.lock else { unreachable!("the member holds {offsets:?}") };
                run.state = match kind {
                    AckType::Renew => {
                        lock.deadline_ms = now_ms + config.lock_ms;
                        continue;
                    }
                    AckType::Accept => State::Acknowledged,
                    AckType::Release => State::released(run.delivery_count, config),
                    AckType::Reject => State::failed(Cause::Rejected, config),
                    AckType::Gap => State::Archived,
                };
                (lock.is_acknowledged, run.durability) = (true, Durability::Dirty);
            }
        }
        Ok(())
    }

    /// Releases the records of a member whose session has ended.
    pub(super) fn release(&mut self, member: &str, config: &ShareConfig) {
        // This also covers an acknowledgement that is rolled back later.
        let locks = self.runs.iter_mut().filter_map(|run| run.lock.as_mut());
        locks.filter(|lock| *lock.member == *member).for_each(|lock| lock.deadline_ms = 0);
        self.expire(config, 0);
    }

    /// Releases the records whose locks have expired, and returns their number.
    pub(super) fn expire(&mut self, config: &ShareConfig, now_ms: u64) -> u64 {
        let mut count = 0;
        for run in self.runs.iter_mut().filter(|run| run.held().is_some_and(|lock| lock.deadline_ms <= now_ms)) {
            run.state = State::released(run.delivery_count, config);
            (run.lock, run.durability) = (None, Durability::Dirty);
            count += run.len().unsigned_abs();
        }
        self.compact();
        count
    }

    /// All changes since the last write, without the epochs.
    ///
    /// The start offset is the one that holds once the write succeeds, so records that are accepted in order need no batch.
    pub(super) fn begin_write(&mut self) -> ShareState {
        let complete = self.runs.iter().take_while(|run| run.state.is_complete()).count();
        self.written_start = self.runs[complete].offsets.start;

        let rest = self.runs[complete..].iter();
        let complete_count: i64 = rest.clone().filter(|run| run.state.is_complete()).map(Run::len).sum();
        let mut write = ShareState {
            start_offset: self.written_start,
            delivery_complete_count: complete_count.try_into().unwrap_or(i32::MAX),
            batches: rest.filter(|run| run.durability == Durability::Dirty).filter_map(Run::to_stored).collect(),
            ..ShareState::NONE
        };
        if self.runs.iter().any(|run| run.state == State::Acknowledged)
            && marks::injected_bug!("share: confirm an accept without storing it")
        {
            write = ShareState::NONE;
        }

        for run in &mut self.runs {
            assert_ne!(run.durability, Durability::Writing, "one write at a time");
            if run.durability == Durability::Dirty {
                run.durability = Durability::Writing;
            }
        }
        write
    }

    /// The write is durable.
    pub(super) fn commit(&mut self) {
        self.has_stored_start = true;
        for run in self.runs.iter_mut().filter(|run| run.durability == Durability::Writing) {
            run.durability = Durability::Stored;
            run.lock.take_if(|lock| lock.is_acknowledged);
        }
        self.compact();
    }

    /// The write has failed: its acknowledgements are undone. It may have been applied all the same, so the next one has everything.
    pub(super) fn roll_back(&mut self) {
        for run in &mut self.runs {
            if let (Durability::Writing, Some(lock)) = (run.durability, &mut run.lock) {
                (run.state, lock.is_acknowledged) = (State::Available, false);
            }
        }
        self.mark_unstored();
    }

    /// The next write has the whole window.
    pub(super) fn mark_unstored(&mut self) {
        self.written_start = -1;
        for run in &mut self.runs {
            run.durability = if run.to_stored().is_some() { Durability::Dirty } else { Durability::Stored };
        }
    }

    fn check(&self, member: &str, offsets: &Range<i64>, kind: AckType, config: &ShareConfig) -> Result<(), Failure> {
        let invalid = |message| Err(Failure::new(ErrorCode::InvalidRecordState, message));
        if offsets.end > self.end() && self.end() > self.start() {
            return Err(Failure::new(
                ErrorCode::InvalidRequest,
                "The acknowledged offsets are past the acquired records.",
            ));
        }
        for run in self.runs[self.index_of(offsets.start)..].iter().take_while(|run| run.offsets.start < offsets.end) {
            match run.held() {
                None => return Err(Failure::NOT_ACQUIRED),
                Some(lock) if *lock.member != *member => return invalid("Another member has acquired the record."),
                Some(_) if kind == AckType::Renew && !config.allows_renew => {
                    return invalid("Renewing acquisition locks is not enabled for the group.");
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    fn archive(&mut self, offsets: Range<i64>, applies: fn(&Run) -> bool) {
        for run in self.isolate(offsets).iter_mut().filter(|run| applies(run)) {
            (run.state, run.durability) = (State::Archived, Durability::Dirty);
        }
        self.advance_start();
    }

    /// The run with `offset`, or the first one if that is below the start offset.
    fn index_of(&self, offset: i64) -> usize {
        self.runs.partition_point(|run| run.offsets.end <= offset)
    }

    /// Splits runs at both ends of `offsets`, and returns those in between.
    fn isolate(&mut self, offsets: Range<i64>) -> &mut [Run] {
        if offsets.is_empty() {
            return &mut [];
        }
        let [first, end] = [offsets.start, offsets.end].map(|offset| self.split_at(offset.min(i64::MAX - 1)));
        &mut self.runs[first..end]
    }

    fn split_at(&mut self, offset: i64) -> usize {
        let index = self.index_of(offset);
        let run = &mut self.runs[index];
        if offset <= run.offsets.start {
            return index;
        }

        let tail = Run { offsets: offset..run.offsets.end, ..run.clone() };
        run.offsets.end = offset;
        self.runs.insert(index + 1, tail);
        index + 1
    }

    fn advance_start(&mut self) {
        let complete = self.runs.iter().take_while(|run| run.state.is_complete() && run.lock.is_none()).count();
        self.runs.drain(..complete);
    }

    /// Merges equal neighbours, so that work follows the number of members and not of records.
    fn compact(&mut self) {
        self.advance_start();
        self.runs.dedup_by(|next, run| {
            assert_eq!(run.offsets.end, next.offsets.start, "runs are contiguous");
            let is_same = (run.state, run.delivery_count, run.durability, &run.lock)
                == (next.state, next.delivery_count, next.durability, &next.lock)
                && (run.cohort == next.cohort || (run.state != State::Available && run.lock.is_none()));
            if is_same {
                run.offsets.end = next.offsets.end;
            }
            is_same
        });
        if self.runs.capacity() > 4 * self.runs.len() + 12 {
            self.runs.shrink_to(2 * self.runs.len());
        }
    }
}

impl Run {
    fn len(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    fn is_available(&self) -> bool {
        self.state == State::Available && self.lock.is_none()
    }

    /// The lock, while its member can acknowledge the records.
    fn held(&self) -> Option<&Lock> {
        self.lock.as_ref().filter(|lock| !lock.is_acknowledged)
    }

    /// `None` if there is nothing to store. A delivery counts once it has ended.
    fn to_stored(&self) -> Option<StateBatch> {
        let delivery_count = self.delivery_count - i16::from(self.held().is_some());
        let delivery_state = match self.state {
            State::Available if delivery_count == 0 => return None,
            State::Available => 0,
            State::Acknowledged => 2,
            State::Archiving(_) => 3,
            State::Archived => 4,
        };
        Some(StateBatch {
            first_offset: self.offsets.start,
            last_offset: self.offsets.end - 1,
            delivery_state,
            delivery_count,
        })
    }
}

impl State {
    fn released(delivery_count: i16, config: &ShareConfig) -> State {
        if delivery_count >= config.delivery_limit || marks::injected_bug!("share: never redeliver a released record") {
            State::failed(Cause::DeliveryLimit, config)
        } else {
            State::Available
        }
    }

    fn failed(cause: Cause, config: &ShareConfig) -> State {
        if config.has_dead_letters { State::Archiving(cause) } else { State::Archived }
    }

    fn is_complete(self) -> bool {
        matches!(self, State::Acknowledged | State::Archived)
    }
}
