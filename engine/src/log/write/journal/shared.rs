//! A journal as all shards share it: the queue of records for the next block, and the life of the file. It does no I/O.
//!
//! Any shard submits records. The shard that finds a block due writes it for all of them, and reports the completion. Each shard then
//! collects a receipt for its own records.
//!
//! ```text
//!   Absent ─▶ Creating ─▶ Open ─▶ Failed ─▶ Off
//!     ▲──────────┴─────────────────────────▶ Off
//! ```

use super::file::{Created, Location};
use super::queue::{Queue, RecordGroup, RecordTag};
use super::ring::{Ring, Room};
use crate::log::format::journal::block::Block;
use crate::log::limits::{JOURNAL_BLOCK_MAX, JOURNAL_FULL_MS, JOURNAL_IN_FLIGHT, JOURNAL_RETRY_MS};
use crate::log::sharing::Member;
use crate::log::write::policy::{CommitPolicy, Spacing};
use crate::time::Mono;
use std::path::PathBuf;
use std::time::Duration;

/// See the module. Every method that takes a [`Member`] is called by that shard.
pub(crate) struct Journal {
    policy: CommitPolicy,
    state: State,
    queue: Queue,
    /// By member.
    shares: Vec<Share>,
    /// The start of the next journal's path, if that is to be on another device.
    pub(crate) external_prefix: Option<PathBuf>,
    /// Whether the next journal is to take creation records.
    pub(crate) allows_creations: bool,
    /// The members that have a receipt to collect, a flush that is due, or a new [`Status`].
    pub(crate) notified: Vec<Member>,
}

enum State {
    /// A journal is created after so many more small commits, and not before this time.
    Absent {
        file_bytes: u64,
        commits_left: u32,
        retry_at: Mono,
    },
    Creating {
        file_bytes: u64,
    },
    Open(Box<Open>),
    /// It takes nothing more, and stays until all its records are flushed to their segments.
    Failed {
        location: Location,
        removal: Removal,
    },
    /// There is none until a restart.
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
    nonce: u64,
    takes_creations: bool,
    ring: Ring<InFlight>,
    spacing: Spacing,
    /// When the last block began.
    began: Mono,
    /// The member that looks again when the spacing has passed.
    timekeeper: Option<Member>,
    /// Since when the next block has found no room.
    full_since: Option<Mono>,
    /// It has been full for so long that logs commit directly, until there is room again.
    is_bypassed: bool,
    /// Write-back has fallen behind since it last grew.
    was_late: bool,
    is_growing: bool,
    /// It does not grow before this time.
    grows_at: Mono,
}

#[derive(Default)]
struct InFlight {
    writer: Option<Member>,
    tags: Vec<(Member, RecordTag)>,
}

#[derive(Default)]
struct Share {
    completions: Vec<Completion>,
    /// Of its records without a receipt.
    outstanding_bytes: u64,
    needs: PinSummary,
    has_left: bool,
}

/// What became of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Completion {
    pub(crate) tag: RecordTag,
    /// The position of its durable block. `None` if it was refused, or its write failed.
    pub(crate) position: Option<u64>,
}

/// What a shard still needs of the journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PinSummary {
    pub(crate) oldest: Option<u64>,
    /// The position at which it wants to be notified.
    pub(crate) next_due: Option<u64>,
    pub(crate) logs: usize,
    /// One of these logs is fenced, so the ring cannot turn. The remaining room is kept for voids.
    pub(crate) is_stuck: bool,
}

/// The journal as a shard last saw it. Acting on an outdated one is safe: a record that cannot be taken is refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) phase: Phase,
    /// The longest record that it takes, 0 if it takes none.
    pub(crate) record_bytes_max: u64,
    pub(crate) takes_creations: bool,
    /// How much more of the [window](CommitPolicy::window_bytes) the shard may take.
    pub(crate) room_bytes: u64,
    pub(crate) position: u64,
    /// The size of the ring.
    pub(crate) bytes: u64,
    /// It is full, and waits for the pins below this position; 0 otherwise.
    pub(crate) blocked_below: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Absent,
    Open,
    /// It takes nothing more, and is about to be removed.
    Failing,
    /// The same, but it cannot be removed.
    Failed,
    Off,
}

/// What a shard has to do for the journal.
pub(crate) enum Step {
    /// Write this block at this offset, and call [`Journal::block_written`] or [`Journal::fail`].
    Write(u64, Block, RecordGroup),
    /// Extend the ring in a file of this size, and call [`Journal::grown`].
    Grow { location: Location, file_bytes: u64, from: u64, to: u64 },
    /// Remove the file, and call [`Journal::removed`].
    Remove(Location),
    /// Call [`Journal::advance`] again at this time.
    RetryAt(Mono),
    /// Call [`Journal::fail`]: a void or a confirmation would wait for ever.
    GiveUp,
}

impl Status {
    /// Each log is flushed once in so many bytes of the journal. The rest is the region being written, and slack for slow flushes.
    pub(crate) fn flush_period(&self) -> u64 {
        (self.bytes / 8 * 5).max(1)
    }

    /// How much of the slack a pin at `oldest` has used up, in thousandths.
    pub(crate) fn urgency(&self, oldest: u64) -> u64 {
        self.position.saturating_sub(oldest + self.flush_period()) * 1000 / (self.bytes / 4).max(1)
    }
}

impl Journal {
    /// A journal that is created after `commits_min` small commits, and grows to at most `file_bytes`.
    pub(crate) fn new(file_bytes: Option<u64>, commits_min: u32, policy: CommitPolicy) -> Journal {
        let absent = |file_bytes| State::Absent { file_bytes, commits_left: commits_min, retry_at: Mono(0) };
        let state = file_bytes.map_or(State::Off, absent);
        Journal {
            policy,
            state,
            queue: Queue::default(),
            shares: Vec::new(),
            external_prefix: None,
            allows_creations: false,
            notified: Vec::new(),
        }
    }

    pub(crate) fn join(&mut self, member: Member) {
        assert_eq!(member.0, self.shares.len(), "members join in order");
        self.shares.push(Share::default());
    }

    pub(crate) fn status(&self) -> Status {
        match &self.state {
            State::Absent { .. } | State::Creating { .. } => Status::default(),
            State::Failed { removal, .. } => {
                let stays = *removal == Removal::Failed || self.is_stuck();
                Status { phase: if stays { Phase::Failed } else { Phase::Failing }, ..Status::default() }
            }
            State::Off => Status { phase: Phase::Off, ..Status::default() },
            State::Open(open) => {
                let accepts = !open.is_bypassed && !self.is_stuck();
                let record_bytes_max = if accepts { open.ring.block_max().min(JOURNAL_BLOCK_MAX) / 2 } else { 0 };
                let (position, bytes) = (open.ring.position(), open.ring.bytes());
                let blocked_below = open.full_since.map_or(0, |_| open.ring.next_region_end());
                let takes_creations = open.takes_creations;
                Status {
                    phase: Phase::Open,
                    record_bytes_max,
                    takes_creations,
                    room_bytes: 0,
                    position,
                    bytes,
                    blocked_below,
                }
            }
        }
    }

    /// The status with the member's room: what is free of the window, or else of an equal part for each member that uses it.
    pub(crate) fn status_for(&self, me: Member) -> Status {
        let (window, own) = (self.policy.window_bytes, self.shares[me.0].outstanding_bytes);
        let others = self.shares.iter().enumerate().filter(|(member, it)| *member != me.0 && it.outstanding_bytes > 0);
        let (users, used) = others.fold((1, own), |(users, used), (_, it)| (users + 1, used + it.outstanding_bytes));
        let room_bytes = window.saturating_sub(used).max((window / users).max(1).saturating_sub(own));
        Status { room_bytes, ..self.status() }
    }

    pub(crate) fn location(&self) -> Option<&Location> {
        match &self.state {
            State::Open(open) => Some(&open.location),
            State::Failed { location, .. } => Some(location),
            State::Absent { .. } | State::Creating { .. } | State::Off => None,
        }
    }

    /// Counts a commit that a journal would have taken. If it returns a size, the caller creates the file.
    pub(crate) fn count_small_commit(&mut self, now: Mono) -> Option<u64> {
        let State::Absent { file_bytes, commits_left, retry_at } = &mut self.state else { return None };
        *commits_left = commits_left.saturating_sub(1);
        let file_bytes = (*commits_left == 0 && now >= *retry_at).then_some(*file_bytes)?;
        self.state = State::Creating { file_bytes };
        Some(file_bytes)
    }

    pub(crate) fn created(&mut self, Created { location, nonce, takes_creations, file_bytes, bytes }: Created) {
        assert!(matches!(self.state, State::Creating { .. }), "one shard creates the journal, once");
        let ring = Ring::new(file_bytes, bytes);
        let open = Open {
            location,
            nonce,
            takes_creations,
            ring,
            spacing: Spacing::default(),
            began: Mono(0),
            timekeeper: None,
            full_since: None,
            is_bypassed: false,
            was_late: false,
            is_growing: false,
            grows_at: Mono(0),
        };
        self.change_state(State::Open(Box::new(open)));
    }

    /// The file could not be created. With a time, the cause may pass.
    pub(crate) fn creation_failed(&mut self, transient_at: Option<Mono>) {
        let State::Creating { file_bytes } = self.state else { panic!("the journal was not being created") };
        let absent =
            |now: Mono| State::Absent { file_bytes, commits_left: 0, retry_at: now.plus_millis(JOURNAL_RETRY_MS) };
        self.change_state(transient_at.map_or(State::Off, absent));
    }

    pub(crate) fn grown(&mut self, bytes: u64) {
        let State::Open(open) = &mut self.state else { return };
        open.ring.grow(bytes);
        (open.is_growing, open.was_late) = (false, false);
    }

    /// There was no space to grow into.
    pub(crate) fn growth_failed(&mut self, now: Mono) {
        let State::Open(open) = &mut self.state else { return };
        (open.is_growing, open.grows_at) = (false, now.plus_millis(JOURNAL_RETRY_MS));
    }

    pub(crate) fn removed(&mut self) {
        self.change_state(State::Off);
    }

    pub(crate) fn removal_failed(&mut self) {
        let State::Failed { removal, .. } = &mut self.state else { return };
        *removal = Removal::Failed;
        self.notify_all();
    }

    /// Moves the records of `batch` into the queue. Each gets a receipt.
    pub(crate) fn submit(&mut self, me: Member, batch: &mut RecordGroup) {
        if batch.is_empty() {
            return;
        }
        self.shares[me.0].outstanding_bytes += self.queue.append(me, batch);
        if self.status().record_bytes_max == 0 {
            self.refuse_queue();
        }
    }

    /// Replaces what the member needs. It has pinned everything that it has collected.
    pub(crate) fn report(&mut self, me: Member, needs: PinSummary) {
        let before = std::mem::replace(&mut self.shares[me.0].needs, needs);
        if before.is_stuck != needs.is_stuck {
            self.refuse_queue();
            self.notify_all();
        }
    }

    /// Swaps the member's receipts with the empty `completions`. Their blocks stay pinned until its next [report](Journal::report).
    pub(crate) fn collect(&mut self, me: Member, completions: &mut Vec<Completion>) {
        assert!(completions.is_empty(), "receipts are handled before more are collected");
        let share = &mut self.shares[me.0];
        share.needs.oldest = share.oldest();
        std::mem::swap(&mut share.completions, completions);
    }

    /// Appends what is due to `steps`. A member that cannot write the file leaves the next block to the shard that waits for it.
    pub(crate) fn advance(&mut self, me: Member, can_write: bool, now: Mono, steps: &mut Vec<Step>) {
        let oldest = self.shares.iter().filter_map(Share::oldest).min();
        match &mut self.state {
            State::Open(open) => open.ring.release_below(oldest.unwrap_or(u64::MAX)),
            State::Failed { location, removal: removal @ Removal::Pending } if oldest.is_none() => {
                *removal = Removal::Running;
                return steps.push(Step::Remove(location.clone()));
            }
            _ => return,
        }

        if !can_write {
            return self.resign(me);
        }
        while let Some(step) = self.next_block(me, now) {
            let is_write = matches!(step, Step::Write(..));
            steps.push(step);
            if !is_write {
                break;
            }
        }
        steps.extend(self.next_growth(oldest, now));
    }

    pub(crate) fn block_written(&mut self, sequence: u64, latency: Duration) {
        // If the journal has failed meanwhile, the block counts as lost already.
        let State::Open(open) = &mut self.state else { return };
        open.spacing.observe(latency);
        for (position, block) in open.ring.completed(sequence) {
            block.tags.into_iter().for_each(|(owner, tag)| self.issue(owner, tag, Some(position)));
        }
    }

    /// A failed write is not repeated: its records are in memory, and go to their segments. Returns false if it had failed before.
    pub(crate) fn fail(&mut self) -> bool {
        let State::Open(open) = &mut self.state else { return false };
        let lost = Vec::from_iter(open.ring.abandon().flat_map(|block| block.tags));
        let location = open.location.clone();
        self.change_state(State::Failed { location, removal: Removal::Pending });
        lost.into_iter().for_each(|(owner, tag)| self.issue(owner, tag, None));
        self.refuse_queue();
        true
    }

    /// The member has closed its logs cleanly. The last one to do so gets the file to remove.
    pub(crate) fn leave(&mut self, me: Member) -> Option<Location> {
        let share = &mut self.shares[me.0];
        (share.has_left, share.needs) = (true, PinSummary::default());
        let location = self.location().filter(|_| self.shares.iter().all(|share| share.has_left))?.clone();
        self.state = State::Off;
        Some(location)
    }

    /// The member has ended. Unless it has [left](Journal::leave), its pins stay, and its writes will never be reported.
    pub(crate) fn abandon(&mut self, me: Member) {
        let is_writing = |open: &Open| open.ring.flights().any(|block| block.writer == Some(me));
        let is_waiting = self.queue.owners().any(|owner| owner == me);
        if is_waiting || matches!(&self.state, State::Open(open) if is_writing(open)) {
            self.fail();
        }
        let share = &self.shares[me.0];
        self.report(me, PinSummary { is_stuck: share.oldest().is_some(), ..share.needs });
        self.resign(me);
    }

    /// The member may have been the one to write the next block. That falls to the first that waits for it.
    fn resign(&mut self, me: Member) {
        if let State::Open(open) = &mut self.state {
            open.timekeeper.take_if(|timekeeper| *timekeeper == me);
        }
        self.notified.extend(self.queue.owners().next().filter(|owner| *owner != me));
    }

    fn is_stuck(&self) -> bool {
        self.shares.iter().any(|share| share.needs.is_stuck)
    }

    fn next_block(&mut self, me: Member, now: Mono) -> Option<Step> {
        let State::Open(open) = &mut self.state else { return None };
        let (flights, is_large) = (open.ring.flights().len(), self.queue.bytes() >= self.policy.overlap_bytes);
        let earliest = open.began + open.spacing.interval();
        open.timekeeper.take_if(|_| self.queue.is_empty());
        let first_len = match self.queue.first_block_len() {
            _ if flights >= if is_large { JOURNAL_IN_FLIGHT } else { 1 } => return None,
            Some(_) if !is_large && now < earliest => {
                return (*open.timekeeper.get_or_insert(me) == me).then_some(Step::RetryAt(earliest));
            }
            Some(len) => len,
            None if open.is_bypassed => open.ring.block_max(),
            None => return None,
        };

        let (offset, len_max) = match open.ring.room(first_len) {
            Room::At(offset, len_max) => (offset, len_max.min(JOURNAL_BLOCK_MAX)),
            Room::Marker(offset) => (offset, 0),
            Room::Full => return self.wait_for_room(now),
        };
        (open.full_since, open.began, open.timekeeper) = (None, now, None);
        let was_bypassed = std::mem::take(&mut open.is_bypassed);

        let (batch, tags, len) = self.queue.take(len_max);
        let ring = &mut open.ring;
        let block =
            Block { sequence: ring.next_sequence(), nonce: open.nonce, needed: ring.needed(), durable: ring.durable() };
        ring.begin(offset, len, InFlight { writer: Some(me), tags });

        let position = ring.position();
        for (member, share) in self.shares.iter_mut().enumerate() {
            if share.needs.next_due.take_if(|due| *due <= position).is_some() || was_bypassed {
                self.notified.push(Member(member));
            }
        }
        Some(Step::Write(offset, block, batch))
    }

    /// Waiting for write-back is cheaper than a flush per log. But one log that cannot be flushed must not stop all others.
    fn wait_for_room(&mut self, now: Mono) -> Option<Step> {
        let is_stuck = self.is_stuck();
        let State::Open(open) = &mut self.state else { return None };
        open.was_late = true;
        if open.ring.flights().len() > 0 {
            return None;
        }
        if is_stuck && !self.queue.is_empty() {
            return Some(Step::GiveUp);
        }

        let before = (open.full_since, open.is_bypassed);
        let deadline = open.full_since.get_or_insert(now).plus_millis(JOURNAL_FULL_MS);
        open.is_bypassed |= now >= deadline;
        let (has_changed, is_bypassed) = (before != (open.full_since, open.is_bypassed), open.is_bypassed);
        if has_changed {
            self.notify_all();
        }
        if is_bypassed {
            self.refuse_queue();
        }
        (!is_bypassed).then_some(Step::RetryAt(deadline))
    }

    /// The journal grows while write-back is late, or its laps are too short for the logs' flushes to be large.
    fn next_growth(&mut self, oldest: Option<u64>, now: Mono) -> Option<Step> {
        let status = self.status();
        let State::Open(open) = &mut self.state else { return None };
        let (from, file_bytes) = (open.ring.bytes(), open.ring.file_bytes());
        if open.is_growing || now < open.grows_at || from == file_bytes {
            return None;
        }

        open.was_late |= oldest.is_some_and(|oldest| status.urgency(oldest) > 500);
        let logs: usize = self.shares.iter().map(|share| share.needs.logs).sum();
        let wanted_lap = logs as u64 * self.policy.write_back_period();
        let (is_small, factor) =
            (status.flush_period() < wanted_lap, if 2 * status.flush_period() < wanted_lap { 4 } else { 2 });
        // A journal that is hardly used is not worth zeroing more.
        open.is_growing = (open.was_late || is_small) && status.position >= from / 8;
        open.is_growing.then(|| Step::Grow {
            location: open.location.clone(),
            file_bytes,
            from,
            to: file_bytes.min(factor * from),
        })
    }

    /// Refuses the queued batches. Voids and confirmations stay as long as the journal is open: they have no other way.
    fn refuse_queue(&mut self) {
        for (owner, tag) in self.queue.refuse(matches!(self.state, State::Open(_))) {
            self.issue(owner, tag, None);
        }
    }

    fn issue(&mut self, owner: Member, tag: RecordTag, position: Option<u64>) {
        let Share { completions, outstanding_bytes, .. } = &mut self.shares[owner.0];
        if let RecordTag::Batches { len, .. } = tag {
            *outstanding_bytes -= len;
        }
        self.notified.extend(completions.is_empty().then_some(owner));
        completions.push(Completion { tag, position });
    }

    fn change_state(&mut self, state: State) {
        self.state = state;
        self.notify_all();
    }

    fn notify_all(&mut self) {
        self.notified.extend((0..self.shares.len()).map(Member));
    }
}

impl Share {
    fn oldest(&self) -> Option<u64> {
        let uncollected = self.completions.iter().find_map(|completion| completion.position);
        self.needs.oldest.into_iter().chain(uncollected).min()
    }
}
