//! The state of a journal that all shards share: the queue of records for the next block, and the life cycle of the
//! file. It does no I/O.
//!
//! Any shard submits records. The shard that finds the next block due writes it on behalf of all shards, and reports
//! the result. Each shard then collects the [`Completion`]s of its own records.
//!
//! ```text
//!   Absent ─▶ Creating ─▶ Open ─▶ Failed ─▶ Off
//!     ▲──────────┴─────────────────────────▶ Off
//! ```

use super::file::{Created, Location, RingSize};
use super::queue::{Queue, RecordGroup, RecordTag};
use super::ring::{BlockSlot, Ring};
use super::status::{Completion, Phase, PinSummary, Status, Step};
use crate::log::format::journal::block::Block;
use crate::log::limits::{
    JOURNAL_BLOCK_MAX, JOURNAL_FULL_MS, JOURNAL_IN_FLIGHT, JOURNAL_IN_FLIGHT_WITH_HEADROOM, JOURNAL_RETRY_MS,
};
use crate::log::sharing::ShardIndex;
use crate::log::write::policy::{FlushPolicy, Spacing};
use crate::time::Mono;
use std::path::PathBuf;
use std::time::Duration;

/// The journal of one log directory. In its methods, `me` is the calling shard.
///
/// In each event loop iteration, a shard [collects](Journal::collect_completions) its completions,
/// [updates](Journal::update_pins) its [pins](super::pins), [submits](Journal::submit) new records, and performs the
/// steps from [`Journal::advance`].
pub(crate) struct Journal {
    policy: FlushPolicy,
    state: State,
    /// See [`Status::has_spare`].
    has_spare: bool,
    queue: Queue,
    /// Indexed by [`ShardIndex`].
    shards: Vec<ShardState>,
    /// The path prefix of the next journal file, if it is to be on another device.
    pub(crate) external_prefix: Option<PathBuf>,
    /// Whether the next journal file may hold creation records.
    pub(crate) allows_creations: bool,
    /// The shards to wake, because they have a completion to collect, a flush that is due, or a new [`Status`].
    pub(crate) notified: Vec<ShardIndex>,
}

enum State {
    /// There is no file yet. It is created after `commits_left` more small group commits, and not before `retry_at`.
    Absent {
        file_bytes: u64,
        commits_left: u32,
        retry_at: Mono,
    },
    Creating {
        file_bytes: u64,
    },
    Open(Box<Open>),
    /// The journal takes no more records, and is removed once all of them are flushed to their segments.
    Failed {
        location: Location,
        removal: Removal,
    },
    /// There is no journal until a restart.
    Off,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Removal {
    Pending,
    Running,
    Failed,
}

struct Open {
    location: Location,
    /// A random number in every block's header, so that a producer's data cannot be mistaken for a block.
    nonce: u64,
    /// The file may hold creation records.
    accepts_creation_records: bool,
    ring: Ring<InFlight>,
    spacing: Spacing,
    /// When the last block was submitted.
    last_block_at: Mono,
    /// The shard that has set a timer for the earliest time of the next small block: see [`Spacing`].
    timer_owner: Option<ShardIndex>,
    /// Present while the ring has no space for the next block: since when write-back has not advanced either.
    full_since: Option<Mono>,
    /// Write-back has advanced since the ring was last found full.
    has_progressed: bool,
    /// Write-back has been stuck for so long that logs write to their segments instead, until it has space again.
    is_bypassed: bool,
    /// Write-back has fallen behind since the journal last grew.
    is_write_back_late: bool,
    is_growing: bool,
    /// After a failure to grow, the time of the next attempt.
    grow_retry_at: Mono,
}

/// A block that is being written: the shard that writes it, and the owner of each record.
#[derive(Default)]
struct InFlight {
    writer: Option<ShardIndex>,
    tags: Vec<(ShardIndex, RecordTag)>,
}

#[derive(Default)]
struct ShardState {
    completions: Vec<Completion>,
    /// The bytes of its records that have no completion yet.
    in_flight_bytes: u64,
    pins: PinSummary,
    has_left: bool,
}

impl Journal {
    /// A journal whose file is created after `flushes_min` small group commits, and grows to at most `file_bytes`.
    /// `None` disables it.
    pub(crate) fn new(file_bytes: Option<u64>, flushes_min: u32, policy: FlushPolicy) -> Journal {
        let absent = |file_bytes| State::Absent { file_bytes, commits_left: flushes_min, retry_at: Mono(0) };
        let state = file_bytes.map_or(State::Off, absent);
        Journal {
            policy,
            state,
            has_spare: false,
            queue: Queue::default(),
            shards: Vec::new(),
            external_prefix: None,
            allows_creations: false,
            notified: Vec::new(),
        }
    }

    pub(crate) fn join(&mut self, shard: ShardIndex) {
        assert_eq!(shard.0, self.shards.len(), "shards join in order");
        self.shards.push(ShardState::default());
    }

    pub(crate) fn status(&self) -> Status {
        match &self.state {
            State::Absent { .. } | State::Creating { .. } => Status { has_spare: self.has_spare, ..Status::default() },
            State::Failed { removal, .. } => {
                let is_permanent = *removal == Removal::Failed || self.is_stuck();
                Status { phase: if is_permanent { Phase::Failed } else { Phase::Failing }, ..Status::default() }
            }
            State::Off => Status { phase: Phase::Off, ..Status::default() },
            State::Open(open) => {
                let accepts = !open.is_bypassed && !self.is_stuck();
                let record_bytes_max = if accepts { open.ring.block_max().min(JOURNAL_BLOCK_MAX) / 2 } else { 0 };
                let (position, bytes) = (open.ring.position(), open.ring.bytes());
                let blocked_below = open.full_since.map_or(0, |_| open.ring.next_region_end());
                let accepts_creation_records = open.accepts_creation_records;
                Status {
                    phase: Phase::Open,
                    has_spare: false,
                    record_bytes_max,
                    accepts_creation_records,
                    submittable_bytes: 0,
                    position,
                    bytes,
                    blocked_below,
                }
            }
        }
    }

    /// The status, with the bytes that the shard may still submit: what is left of the limit on bytes in flight, or of
    /// its fair share of that limit if that is more.
    pub(crate) fn status_for(&self, me: ShardIndex) -> Status {
        let (limit, own) = (self.policy.journal_in_flight_bytes_max, self.shards[me.0].in_flight_bytes);
        let others = self.shards.iter().enumerate().filter(|(index, it)| *index != me.0 && it.in_flight_bytes > 0);
        let (users, used) = others.fold((1, own), |(users, used), (_, it)| (users + 1, used + it.in_flight_bytes));
        let submittable_bytes = limit.saturating_sub(used).max((limit / users).max(1).saturating_sub(own));
        Status { submittable_bytes, ..self.status() }
    }

    pub(crate) fn location(&self) -> Option<&Location> {
        match &self.state {
            State::Open(open) => Some(&open.location),
            State::Failed { location, .. } => Some(location),
            State::Absent { .. } | State::Creating { .. } | State::Off => None,
        }
    }

    /// Counts a group commit that would have used the journal if it existed. If it returns a size, the caller creates
    /// the file.
    pub(crate) fn count_journal_demand(&mut self, now: Mono) -> Option<u64> {
        let State::Absent { file_bytes, commits_left, retry_at } = &mut self.state else { return None };
        *commits_left = commits_left.saturating_sub(1);
        let file_bytes = (*commits_left == 0 && now >= *retry_at).then_some(*file_bytes)?;
        self.state = State::Creating { file_bytes };
        Some(file_bytes)
    }

    /// The last journal's file was found. It is too late for that once a creation has begun.
    pub(crate) fn handle_spare_found(&mut self) {
        if let State::Absent { commits_left, retry_at: Mono(0), .. } = &mut self.state {
            (*commits_left, self.has_spare) = (0, true);
            self.notify_all();
        }
    }

    /// The file exists durably, so the journal opens.
    pub(crate) fn handle_created(
        &mut self,
        Created { location, nonce, accepts_creation_records, file_bytes, bytes }: Created,
    ) {
        assert!(matches!(self.state, State::Creating { .. }), "one shard creates the journal, once");
        let ring = Ring::new(file_bytes, bytes);
        let open = Open {
            location,
            nonce,
            accepts_creation_records,
            ring,
            spacing: Spacing::default(),
            last_block_at: Mono(0),
            timer_owner: None,
            full_since: None,
            has_progressed: false,
            is_bypassed: false,
            is_write_back_late: false,
            is_growing: false,
            grow_retry_at: Mono(0),
        };
        self.change_state(State::Open(Box::new(open)));
    }

    /// The file could not be created. With `transient_at`, the time of a transient failure, creation is retried later.
    pub(crate) fn handle_creation_failure(&mut self, transient_at: Option<Mono>) {
        let State::Creating { file_bytes } = self.state else { panic!("the journal was not being created") };
        let absent =
            |now: Mono| State::Absent { file_bytes, commits_left: 0, retry_at: now.plus_millis(JOURNAL_RETRY_MS) };
        self.change_state(transient_at.map_or(State::Off, absent));
    }

    /// [`Step::Grow`] has extended the ring to `bytes`.
    pub(crate) fn handle_grown(&mut self, bytes: u64) {
        let State::Open(open) = &mut self.state else { return };
        open.ring.grow(bytes);
        (open.is_growing, open.is_write_back_late) = (false, false);
    }

    /// [`Step::Grow`] has failed for lack of a resource such as disk space. It is retried after a backoff.
    pub(crate) fn handle_growth_failure(&mut self, now: Mono) {
        let State::Open(open) = &mut self.state else { return };
        (open.is_growing, open.grow_retry_at) = (false, now.plus_millis(JOURNAL_RETRY_MS));
    }

    pub(crate) fn handle_removed(&mut self) {
        self.change_state(State::Off);
    }

    pub(crate) fn handle_removal_failure(&mut self) {
        let State::Failed { removal, .. } = &mut self.state else { return };
        *removal = Removal::Failed;
        self.notify_all();
    }

    /// Moves the records of `group` into the queue. Each gets a [`Completion`].
    pub(crate) fn submit(&mut self, me: ShardIndex, group: &mut RecordGroup) {
        if group.is_empty() {
            return;
        }
        self.shards[me.0].in_flight_bytes += self.queue.append(me, group);
        if self.status().record_bytes_max == 0 {
            self.reject_queued();
        }
    }

    /// Replaces the shard's pins. They must cover all completions that it has collected.
    pub(crate) fn update_pins(&mut self, me: ShardIndex, pins: PinSummary) {
        let before = std::mem::replace(&mut self.shards[me.0].pins, pins);
        if let State::Open(open) = &mut self.state {
            open.has_progressed |= before.progress != pins.progress;
        }
        if before.is_stuck != pins.is_stuck {
            self.reject_queued();
            self.notify_all();
        }
    }

    /// Swaps the shard's completions with the empty `completions`. Their blocks stay pinned until its next
    /// [update](Journal::update_pins).
    pub(crate) fn collect_completions(&mut self, me: ShardIndex, completions: &mut Vec<Completion>) {
        assert!(completions.is_empty(), "completions are handled before more are collected");
        let shard = &mut self.shards[me.0];
        shard.pins.oldest = shard.oldest();
        std::mem::swap(&mut shard.completions, completions);
    }

    /// Appends the actions that are due to `steps`. A shard that cannot write the file leaves the next block to a
    /// shard with queued records. `headroom` is the latency of a write, if the disk has capacity to spare.
    pub(crate) fn advance(
        &mut self,
        me: ShardIndex,
        can_write: bool,
        headroom: Option<Duration>,
        now: Mono,
        steps: &mut Vec<Step>,
    ) {
        let oldest = self.shards.iter().filter_map(ShardState::oldest).min();
        match &mut self.state {
            State::Open(open) => open.ring.release_below(oldest.unwrap_or(u64::MAX)),
            State::Failed { location, removal: removal @ Removal::Pending } if oldest.is_none() => {
                *removal = Removal::Running;
                return steps.push(Step::Remove(location.clone()));
            }
            _ => return,
        }

        if !can_write {
            return self.delegate_next_block(me);
        }
        while let Some(step) = self.next_block(me, headroom, now) {
            let is_write = matches!(step, Step::Write(..));
            steps.push(step);
            if !is_write {
                break;
            }
        }
        steps.extend(self.next_growth(oldest, now));
    }

    /// Completes the records of every block that is durable now that block `sequence` is written.
    pub(crate) fn handle_block_written(&mut self, sequence: u64, latency: Duration) {
        // If the journal has failed meanwhile, the block's records have already been completed as not written.
        let State::Open(open) = &mut self.state else { return };
        open.spacing.observe(latency);
        for (position, block) in open.ring.completed(sequence) {
            block.tags.into_iter().for_each(|(owner, tag)| self.complete(owner, tag, Some(position)));
        }
    }

    /// Disables the journal after a failed write, which is never retried: the records are still in the tail cache, and
    /// are written to their segments instead. Returns false if the journal was not open.
    pub(crate) fn fail(&mut self) -> bool {
        let State::Open(open) = &mut self.state else { return false };
        let lost = Vec::from_iter(open.ring.abandon().flat_map(|block| block.tags));
        let location = open.location.clone();
        self.change_state(State::Failed { location, removal: Removal::Pending });
        lost.into_iter().for_each(|(owner, tag)| self.complete(owner, tag, None));
        self.reject_queued();
        true
    }

    /// Records that the shard has closed its logs cleanly. For the last shard, it returns the location of the file,
    /// which the caller retires, and the size of the ring unless it has failed.
    pub(crate) fn leave(&mut self, me: ShardIndex) -> Option<(Location, RingSize)> {
        let shard = &mut self.shards[me.0];
        (shard.has_left, shard.pins) = (true, PinSummary::default());
        let location = self.location().filter(|_| self.shards.iter().all(|shard| shard.has_left))?.clone();
        let size = match std::mem::replace(&mut self.state, State::Off) {
            State::Open(open) => RingSize { bytes: open.ring.bytes(), file_bytes: open.ring.file_bytes() },
            _ => RingSize::default(),
        };
        Some((location, size))
    }

    /// Records that the shard has stopped. Unless it has [left](Journal::leave), its pins are never released,
    /// and the results of its writes are never reported.
    pub(crate) fn abandon(&mut self, me: ShardIndex) {
        let is_writing = |open: &Open| open.ring.in_flight_blocks().any(|block| block.writer == Some(me));
        let is_waiting = self.queue.owners().any(|owner| owner == me);
        if is_waiting || matches!(&self.state, State::Open(open) if is_writing(open)) {
            self.fail();
        }
        let shard = &self.shards[me.0];
        self.update_pins(me, PinSummary { is_stuck: shard.oldest().is_some(), ..shard.pins });
        self.delegate_next_block(me);
    }

    /// Wakes the owner of the oldest queued record, so that it writes the next block instead of `me`.
    fn delegate_next_block(&mut self, me: ShardIndex) {
        if let State::Open(open) = &mut self.state {
            open.timer_owner.take_if(|timer_owner| *timer_owner == me);
        }
        self.notified.extend(self.queue.owners().next().filter(|owner| *owner != me));
    }

    /// Whether some pin will never be released, because its log is unwritable or its shard has stopped.
    fn is_stuck(&self) -> bool {
        self.shards.iter().any(|shard| shard.pins.is_stuck)
    }

    /// Builds the next block from the queue, if one is due and the ring has space for it.
    fn next_block(&mut self, me: ShardIndex, headroom: Option<Duration>, now: Mono) -> Option<Step> {
        // A shard that is stuck may never sweep again, and invalidations must still be written.
        let sweep_due = self.shards.iter().filter_map(|shard| shard.pins.sweep_due).min().filter(|_| !self.is_stuck());
        let is_ahead = sweep_due.is_some_and(|due| self.status().lead(due) > 1000);
        let State::Open(open) = &mut self.state else { return None };

        // Small blocks are written one at a time and spaced out, so that more records share a flush. Large blocks are
        // written concurrently, and so are all on a disk with headroom.
        let (blocks_in_flight, is_large) =
            (open.ring.in_flight_blocks().len(), self.queue.bytes() >= self.policy.overlap_bytes);
        let (blocks_max, interval) = match headroom {
            // Evenly spaced, because blocks that start together leave the next records to wait for a whole write.
            Some(latency) if blocks_in_flight > 0 => {
                (JOURNAL_IN_FLIGHT_WITH_HEADROOM as usize, latency / JOURNAL_IN_FLIGHT_WITH_HEADROOM)
            }
            Some(_) => (1, Duration::ZERO),
            None => (if is_large { JOURNAL_IN_FLIGHT } else { 1 }, open.spacing.interval()),
        };
        let earliest = open.last_block_at + interval;
        // The caller's timer is gone, and it sets one again only if it is told to.
        open.timer_owner.take_if(|owner| *owner == me || self.queue.is_empty());
        let first_len = match self.queue.first_block_len() {
            _ if blocks_in_flight >= blocks_max => return None,
            Some(_) if !is_large && now < earliest => {
                return (*open.timer_owner.get_or_insert(me) == me).then_some(Step::RetryAt(earliest));
            }
            Some(len) => len,
            // A bypassed journal has an empty queue, so it probes for space with the largest block.
            None if open.is_bypassed => open.ring.block_max(),
            None => return None,
        };

        let (offset, len_max) = match open.ring.next_slot(first_len) {
            _ if is_ahead => return self.wait_for_space(now),
            BlockSlot::At(offset, len_max) => (offset, len_max.min(JOURNAL_BLOCK_MAX)),
            // An empty block must first record that the next region is no longer needed.
            BlockSlot::EmptyBlockFirst(offset) => (offset, 0),
            BlockSlot::Full => return self.wait_for_space(now),
        };
        (open.full_since, open.last_block_at, open.timer_owner) = (None, now, None);
        let was_bypassed = std::mem::take(&mut open.is_bypassed);

        let (group, tags, len) = self.queue.take(len_max);
        let ring = &mut open.ring;
        let block = Block {
            sequence: ring.next_sequence(),
            nonce: open.nonce,
            needed: ring.oldest_needed_sequence(),
            durable: ring.last_durable_sequence(),
        };
        ring.begin(offset, len, InFlight { writer: Some(me), tags });

        // Wake the shards whose next flush is due now, and all of them if the journal accepts records again.
        let position = ring.position();
        for (index, shard) in self.shards.iter_mut().enumerate() {
            if shard.pins.next_due.take_if(|due| *due <= position).is_some() || was_bypassed {
                self.notified.push(ShardIndex(index));
            }
        }
        Some(Step::Write(offset, block, group))
    }

    /// Handles a ring that is full, or too far [ahead](Status::lead). Producers wait as long as write-back advances, because an fsync per log would only overload
    /// the disk further. But one log that cannot be flushed must not stop all others.
    fn wait_for_space(&mut self, now: Mono) -> Option<Step> {
        let is_stuck = self.is_stuck();
        let State::Open(open) = &mut self.state else { return None };
        open.is_write_back_late = true;
        if open.ring.in_flight_blocks().len() > 0 {
            return None;
        }
        if is_stuck && !self.queue.is_empty() {
            return Some(Step::Fail);
        }

        let before = (open.full_since.is_some(), open.is_bypassed);
        if std::mem::take(&mut open.has_progressed) {
            open.full_since = Some(now);
        }
        let deadline = open.full_since.get_or_insert(now).plus_millis(JOURNAL_FULL_MS);
        open.is_bypassed |= now >= deadline;
        let (has_changed, is_bypassed) = (before != (true, open.is_bypassed), open.is_bypassed);
        if has_changed {
            self.notify_all();
        }
        if is_bypassed {
            self.reject_queued();
        }
        (!is_bypassed).then_some(Step::RetryAt(deadline))
    }

    /// Decides whether to grow the journal. It grows if write-back is late, or if the flush interval is too short for
    /// each log to accumulate a large write between flushes.
    fn next_growth(&mut self, oldest: Option<u64>, now: Mono) -> Option<Step> {
        let status = self.status();
        let State::Open(open) = &mut self.state else { return None };
        let (from, file_bytes) = (open.ring.bytes(), open.ring.file_bytes());
        if open.is_growing || now < open.grow_retry_at || from == file_bytes {
            return None;
        }

        open.is_write_back_late |= status.is_write_back_late(oldest);
        let logs: usize = self.shards.iter().map(|shard| shard.pins.logs).sum();
        let wanted_interval_bytes = logs as u64 * self.policy.write_back_unit_bytes();
        let is_too_small = status.flush_interval_bytes() < wanted_interval_bytes;
        let factor = if 2 * status.flush_interval_bytes() < wanted_interval_bytes { 4 } else { 2 };
        // A journal that is hardly used does not grow, because zeroing the added space would be wasted I/O.
        open.is_growing = (open.is_write_back_late || is_too_small) && status.position >= from / 8;
        open.is_growing.then(|| Step::Grow {
            location: open.location.clone(),
            file_bytes,
            from,
            to: file_bytes.min(factor * from),
        })
    }

    /// Rejects the queued batches, which their logs then write to their segments. Invalidations and cancellations have
    /// no such alternative, so they stay queued as long as the journal is open.
    fn reject_queued(&mut self) {
        for (owner, tag) in self.queue.reject(matches!(self.state, State::Open(_))) {
            self.complete(owner, tag, None);
        }
    }

    fn complete(&mut self, owner: ShardIndex, tag: RecordTag, position: Option<u64>) {
        let ShardState { completions, in_flight_bytes, .. } = &mut self.shards[owner.0];
        if let RecordTag::Batches { len, .. } = tag {
            *in_flight_bytes -= len;
        }
        self.notified.extend(completions.is_empty().then_some(owner));
        completions.push(Completion { tag, position });
    }

    fn change_state(&mut self, state: State) {
        (self.state, self.has_spare) = (state, false);
        self.notify_all();
    }

    fn notify_all(&mut self) {
        self.notified.extend((0..self.shards.len()).map(ShardIndex));
    }
}

impl ShardState {
    /// The oldest ring position that the shard pins, including the completions that it has not collected.
    fn oldest(&self) -> Option<u64> {
        let uncollected = self.completions.iter().find_map(|completion| completion.position);
        self.pins.oldest.into_iter().chain(uncollected).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::config::LogId;
    use crate::log::format::journal::block::{RecordHeader, RecordKind};

    const A: ShardIndex = ShardIndex(0);
    const B: ShardIndex = ShardIndex(1);

    fn open_journal() -> Journal {
        let (file_bytes, location) = (8 << 20, Location::default());
        let mut journal = Journal::new(Some(file_bytes), 1, FlushPolicy::default());
        [A, B].into_iter().for_each(|shard| journal.join(shard));
        journal.count_journal_demand(Mono(0));
        journal.handle_created(Created {
            location,
            nonce: 1,
            accepts_creation_records: true,
            file_bytes,
            bytes: file_bytes,
        });
        journal
    }

    fn submit(journal: &mut Journal, me: ShardIndex) {
        let header =
            RecordHeader { kind: RecordKind::Invalidation, topic_id: [1; 16], partition: 0, base: 0, position: 0 };
        let mut group = RecordGroup::default();
        group.push(LogId(0), header, None, |_| {});
        journal.submit(me, &mut group);
    }

    fn advance(journal: &mut Journal, me: ShardIndex, headroom: Option<Duration>, now_us: u64) -> Option<Step> {
        let mut steps = Vec::new();
        journal.advance(me, true, headroom, Mono(now_us * 1000), &mut steps);
        steps.pop()
    }

    #[test]
    fn a_queued_record_keeps_a_timer_when_the_headroom_ends() {
        let (mut journal, latency) = (open_journal(), Duration::from_millis(1));
        for now_us in [1_000, 1_300] {
            submit(&mut journal, B);
            assert!(matches!(advance(&mut journal, B, Some(latency), now_us), Some(Step::Write(..))));
        }
        submit(&mut journal, A);
        assert!(matches!(advance(&mut journal, A, Some(latency), 1_400), Some(Step::RetryAt(Mono(1_550_000)))));

        // The timer finds a block in flight, and so sets no other.
        journal.handle_block_written(1, latency);
        assert!(advance(&mut journal, A, None, 1_550).is_none());

        // A stall spaces the blocks. Only the writer of the last one is awake.
        journal.handle_block_written(2, 100 * latency);
        assert!(matches!(advance(&mut journal, B, None, 2_300), Some(Step::RetryAt(_))));
    }
}
