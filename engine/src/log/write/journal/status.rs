//! The values that a journal and the shards that use it exchange.

use super::file::Location;
use super::queue::{RecordGroup, RecordTag};
use crate::log::format::journal::block::Block;
use crate::time::Mono;

/// The result of submitting a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Completion {
    pub(crate) tag: RecordTag,
    /// The ring position of the block in which it is durable. `None` if it was rejected, or the write failed.
    pub(crate) position: Option<u64>,
}

/// A summary of one shard's [pins](super::pins): the part of the journal that must not be overwritten yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PinSummary {
    /// The ring position of its oldest pin.
    pub(crate) oldest: Option<u64>,
    /// The ring position at which its next flush is due. It is notified then.
    pub(crate) next_due: Option<u64>,
    /// The ring position at which its next sweep is due, or was if that has not begun yet.
    pub(crate) sweep_due: Option<u64>,
    /// The number of its logs that have pins.
    pub(crate) logs: usize,
    /// Changes whenever write-back advances.
    pub(crate) progress: u64,
    /// One of these logs is unwritable and never releases its pins, so the ring cannot wrap. The remaining space is
    /// kept for invalidations.
    pub(crate) is_stuck: bool,
}

/// A shard's snapshot of the journal's state. Acting on an outdated one is safe: a record that the journal cannot take
/// is rejected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) phase: Phase,
    /// There is no journal yet, but it will be made from the [last one's file](super::spare) on the first demand.
    pub(crate) has_spare: bool,
    /// The size of the largest record that the journal takes, or 0 if it takes none.
    pub(crate) record_bytes_max: u64,
    /// The journal accepts creation records.
    pub(crate) accepts_creation_records: bool,
    /// The bytes that the shard may still submit under the in-flight limit,
    /// [`journal_in_flight_bytes_max`](crate::log::write::policy::FlushPolicy::journal_in_flight_bytes_max).
    pub(crate) submittable_bytes: u64,
    /// The ring position of the next block.
    pub(crate) position: u64,
    /// The size of the ring.
    pub(crate) bytes: u64,
    /// If the ring is full or waits for sweeps, the position below which pins must be released. Otherwise 0.
    pub(crate) blocked_below: u64,
}

impl Status {
    /// Each log is flushed once per this many bytes of journal writes. The rest of the ring is for the region that is
    /// being written, and slack for slow flushes.
    pub(crate) fn flush_interval_bytes(&self) -> u64 {
        (self.bytes / 4 * 3).max(1)
    }

    /// How much of the slack (an eighth of the ring) a pin at the ring position `oldest` has used up, in thousandths.
    /// It is 0 until the pin is one flush interval old.
    pub(crate) fn urgency(&self, oldest: u64) -> u64 {
        self.position.saturating_sub(oldest + self.flush_interval_bytes()) * 1000 / (self.bytes / 8).max(1)
    }

    /// How far the ring has run ahead of a sweep that was due at `sweep_due`, in thousandths of the limit, which is half
    /// of the slack. Producers wait at that limit, for a few sweeps at a time. At a full ring they would wait for those
    /// of a whole region, or of all logs if they began together.
    pub(crate) fn lead(&self, sweep_due: u64) -> u64 {
        self.position.saturating_sub(sweep_due) * 1000 / (self.bytes / 16).max(1)
    }

    /// Whether the ring is full, or the pin at `oldest` has used up half of its slack.
    pub(crate) fn is_write_back_late(&self, oldest: Option<u64>) -> bool {
        self.blocked_below > 0 || oldest.is_some_and(|oldest| self.urgency(oldest) > 500)
    }
}

/// The life cycle of the journal, as far as it matters to a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    /// There is no journal yet.
    #[default]
    Absent,
    Open,
    /// The journal has failed, and is about to be removed.
    Failing,
    /// The journal has failed, and cannot be removed.
    Failed,
    /// There is no journal until a restart.
    Off,
}

/// An action that a shard performs on behalf of the journal.
pub(crate) enum Step {
    /// Write this block at this file offset, and call
    /// [`Journal::handle_block_written`](super::Journal::handle_block_written) or
    /// [`Journal::fail`](super::Journal::fail).
    Write(u64, Block, RecordGroup),
    /// Extend the ring in a file of this size, and call [`Journal::handle_grown`](super::Journal::handle_grown).
    Grow { location: Location, file_bytes: u64, from: u64, to: u64 },
    /// Remove the file, and call [`Journal::handle_removed`](super::Journal::handle_removed).
    Remove(Location),
    /// Call [`Journal::advance`](super::Journal::advance) again at this time.
    RetryAt(Mono),
    /// Call [`Journal::fail`](super::Journal::fail): an invalidation or a cancellation would wait forever.
    Fail,
}
