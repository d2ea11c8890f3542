//! The flush policy: how and when a log's appended batches become durable. It is a pure function of the load.
//!
//! A *group commit* is the write, and the fsync if the topic's `durability` requires one, that makes a group of batches
//! durable so that they can be acknowledged.
//!
//! A group commit in the journal shares its fsync with every log in the directory, but its bytes are written twice. One
//! in the segment file writes them once, and pays for an fsync of its own. So small group commits go to the journal and
//! large ones to their segment.
//!
//! A log accumulates batches while the limit on bytes in flight to the journal is reached. A saturated disk therefore
//! makes group commits larger, which moves them out of the journal and frees bandwidth.
//!
//! Those rules save bandwidth and IOPS. A slow disk with [headroom](crate::log::disk::headroom) needs neither saved, so
//! every group commit that fits goes to the journal at once, where it waits for a single device write.

use crate::log::config::Durability;
use crate::log::limits::{BLOCK_BYTES, JOURNAL_INITIAL_BYTES};
use crate::time::Mono;
use std::time::Duration;

/// The longest wait for a producer's next batches, however slow the disk is.
const LINGER_MAX: Duration = Duration::from_millis(1);

/// The thresholds of the write path. Any values are safe; the simulator varies them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FlushPolicy {
    /// A group commit of this size bypasses the journal. One of twice this size starts without any wait.
    pub journal_bypass_bytes: u64,
    /// A log that is appended to this fast bypasses the journal, whatever the size of its group commits.
    pub hot_bytes_per_s: u64,
    /// A journal block of this size waits neither for the block in flight nor for its [spacing](Spacing).
    pub overlap_bytes: u64,
    /// The most bytes in flight to the journal. A shard that has none in flight may always add one group commit.
    pub journal_in_flight_bytes_max: u64,
    /// Journaled batches are written back to their segment in units of this size. Batches in the page cache are flushed
    /// in units of twice this size.
    pub write_back_bytes: u64,
    /// The size of a new journal, which grows on demand.
    pub journal_initial_bytes: u64,
    /// From this many logs with journaled batches on one shard, their write-backs share flushes.
    pub shared_flush_logs_min: usize,
    /// A disk whose writes take this long spends its spare capacity on latency.
    pub slow_write: Duration,
}

impl Default for FlushPolicy {
    fn default() -> FlushPolicy {
        FlushPolicy {
            journal_bypass_bytes: 64 << 10,
            hot_bytes_per_s: 16 << 20,
            overlap_bytes: 256 << 10,
            journal_in_flight_bytes_max: 640 << 10,
            write_back_bytes: 256 << 10,
            journal_initial_bytes: JOURNAL_INITIAL_BYTES,
            shared_flush_logs_min: 192,
            slow_write: Duration::from_micros(500),
        }
    }
}

/// The state of one log, from which the policy plans its next group commit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) durability: Durability,
    /// The appended bytes that were submitted neither to the segment file nor to the journal.
    pub(crate) unsubmitted_bytes: u64,
    /// An earlier group commit has not completed.
    pub(crate) is_flushing: bool,
    pub(crate) bytes_per_s: u64,
    pub(crate) journal: JournalAccess,
    /// The disk is slow, and has capacity to spare.
    pub(crate) has_headroom: bool,
    /// The page cache has more dirty data for this log directory than the disk keeps up with.
    pub(crate) is_page_cache_full: bool,
    /// The time until which the log [lingers](Linger) for more batches.
    pub(crate) lingers_until: Option<Mono>,
}

/// Whether the journal can take the waiting batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalAccess {
    /// It can take them now.
    Open,
    /// It can take them once their segment has preallocated space for the write-back.
    AfterAllocation,
    /// It can take them once fewer bytes are in flight to it, or once it has opened.
    AfterBacklog,
    /// There is no usable journal, or this log may not use it.
    Closed,
}

/// How a log's waiting batches are made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// They join the journal's next block.
    Journal,
    /// They are written to their segment file, and synced as the durability setting requires.
    Segment,
    /// They are written to their segment file through the page cache, and acknowledged without an fsync.
    PageCache,
    /// Their group commit is postponed.
    Wait(Wait),
}

/// What a postponed group commit waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The log's group commit in flight.
    Flush,
    /// The producer's next batches, until this time.
    Batches(Mono),
    /// The preallocation of the segment's space.
    Allocation,
    /// Fewer bytes in flight to the journal.
    Journal,
    /// The write-back of the page cache.
    WriteBack,
}

impl FlushPolicy {
    /// Decides how and when a log's waiting batches become durable.
    pub(crate) fn plan(&self, load: &Load) -> Plan {
        debug_assert!(load.unsubmitted_bytes > 0, "there is nothing to plan");
        let is_large = load.unsubmitted_bytes >= self.journal_bypass_bytes.saturating_mul(2);

        // With `durability=none`, batches go to the page cache. Only back pressure or an earlier write delays them.
        if load.durability == Durability::None {
            return match (load.is_page_cache_full, load.is_flushing && !is_large) {
                (true, _) => Plan::Wait(Wait::WriteBack),
                (false, true) => Plan::Wait(Wait::Flush),
                (false, false) => Plan::PageCache,
            };
        }

        // A log has one small group commit in flight to its segment at a time, so that later batches share the next
        // flush.
        let bypasses_journal = load.unsubmitted_bytes >= self.journal_bypass_bytes
            || load.bytes_per_s >= self.hot_bytes_per_s
            || load.journal == JournalAccess::Closed;
        match load.lingers_until {
            _ if load.has_headroom && load.journal == JournalAccess::Open => Plan::Journal,
            _ if is_large => Plan::Segment,
            _ if load.is_flushing && bypasses_journal => Plan::Wait(Wait::Flush),
            Some(until) => Plan::Wait(Wait::Batches(until)),
            None if bypasses_journal => Plan::Segment,
            None if load.journal == JournalAccess::AfterAllocation => Plan::Wait(Wait::Allocation),
            None if load.journal == JournalAccess::AfterBacklog => Plan::Wait(Wait::Journal),
            None => Plan::Journal,
        }
    }

    /// Whether a log that has `unacknowledged_bytes` at the end of a group commit should [linger](Linger). Only a group
    /// commit that bypasses the journal is worth a wait.
    pub(crate) fn should_linger(&self, unacknowledged_bytes: u64, bytes_per_s: u64) -> bool {
        unacknowledged_bytes >= self.journal_bypass_bytes || bytes_per_s >= self.hot_bytes_per_s
    }

    /// [`FlushPolicy::write_back_bytes`] in whole blocks.
    pub(crate) fn write_back_unit_bytes(&self) -> u64 {
        self.write_back_bytes.clamp(BLOCK_BYTES, 1 << 30).next_multiple_of(BLOCK_BYTES)
    }
}

/// A short wait after a group commit for the batches that its acknowledgements will trigger. The default waits for
/// none.
///
/// A producer with five requests in flight sends the first alone, and four arrive during its flush. Without a wait, the
/// two groups alternate forever and cost two flushes per five requests. Waiting once merges them. A producer with one
/// request in flight never waits, and neither does a batch that finds the log idle.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Linger {
    expected_batches: usize,
    deadline: Mono,
}

impl Linger {
    /// A group commit has ended after `latency`. `unacknowledged_batches` were in it, or have arrived since.
    pub(crate) fn after_flush(now: Mono, latency: Duration, unacknowledged_batches: usize) -> Linger {
        Linger { expected_batches: unacknowledged_batches, deadline: now + (latency / 2).min(LINGER_MAX) }
    }

    /// The deadline, if it has not passed and fewer batches are waiting than expected.
    pub(crate) fn waits_until(self, now: Mono, unsubmitted_batches: impl FnOnce() -> usize) -> Option<Mono> {
        (now < self.deadline && unsubmitted_batches() < self.expected_batches).then_some(self.deadline)
    }
}

/// The minimum interval between small journal blocks. It is zero on a disk that does not stall.
///
/// A disk with an IOPS limit, as a hypervisor or a cgroup imposes, is fast until the limit is reached, and then stalls
/// until the next period. While it is fast, few batches accumulate per block, so small writes would use up the limit.
/// Waiting between blocks makes them larger. The wait is a multiple of the average stall time per block, which keeps
/// stalls to a small part of the time. A uniformly slow disk needs no wait: batches accumulate during each write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Spacing {
    /// The lowest recent latency.
    floor: Option<Duration>,
    /// A moving average of the latency in excess of 16 times `floor`.
    stall: Duration,
}

impl Spacing {
    const MAX: Duration = Duration::from_millis(4);
    const STALL_MAX: Duration = Duration::from_millis(100);

    pub(crate) fn observe(&mut self, latency: Duration) {
        let floor = *self.floor.insert(self.floor.map_or(latency, |floor| latency.min(floor + floor / 64)));
        self.stall = (self.stall * 63 + latency.saturating_sub(floor * 16).min(Spacing::STALL_MAX)) / 64;
    }

    pub(crate) fn interval(self) -> Duration {
        (self.stall * 4).min(Spacing::MAX)
    }
}

/// Spreads periodic work evenly over logs. Without it, evenly loaded logs would all be written back at the same moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stagger(u32);

impl Stagger {
    pub(crate) fn of(topic_id: &[u8; 16], partition: i32) -> Stagger {
        // Multiples of the golden ratio are spread evenly for any number of consecutive partitions.
        const GOLDEN: u32 = 0x9e37_79b9;
        let topic = u128::from_le_bytes(*topic_id);
        let topic = (topic ^ topic >> 32 ^ topic >> 64 ^ topic >> 96) as u32;
        Stagger(topic.wrapping_add(partition as u32).wrapping_mul(GOLDEN))
    }

    /// The first position after `position` at which the log's work is due, if it is due every `period` bytes. The
    /// result is a block boundary if `period` is a multiple of the block size.
    pub(crate) fn next_due_position(self, position: u64, period: u64) -> u64 {
        let phase = ((u128::from(self.0) * u128::from(period)) >> u32::BITS) as u64;
        let phase = phase - phase % BLOCK_BYTES;
        position + period - (position + phase) % period
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1 << 10;

    const SMALL: Load = Load {
        durability: Durability::Fsync,
        unsubmitted_bytes: KIB,
        is_flushing: false,
        bytes_per_s: 0,
        journal: JournalAccess::Open,
        has_headroom: false,
        is_page_cache_full: false,
        lingers_until: None,
    };

    #[test]
    fn each_load_has_its_plan() {
        let (closed, allocating, soon) = (JournalAccess::Closed, JournalAccess::AfterAllocation, Mono(7));
        let unflushed = Load { durability: Durability::None, ..SMALL };
        let roomy = Load { has_headroom: true, unsubmitted_bytes: 200 * KIB, ..SMALL };
        for (load, plan) in [
            (Load { bytes_per_s: 40 << 20, lingers_until: Some(soon), ..roomy }, Plan::Journal),
            (Load { journal: JournalAccess::AfterBacklog, ..roomy }, Plan::Segment),
            (Load { journal: closed, ..roomy }, Plan::Segment),
            (Load { durability: Durability::None, ..roomy }, Plan::PageCache),
            (SMALL, Plan::Journal),
            (Load { durability: Durability::Interval { ms: 1000 }, ..SMALL }, Plan::Journal),
            (Load { is_flushing: true, ..SMALL }, Plan::Journal),
            (Load { is_page_cache_full: true, ..SMALL }, Plan::Journal),
            (Load { unsubmitted_bytes: 64 * KIB, ..SMALL }, Plan::Segment),
            (Load { bytes_per_s: 40 << 20, ..SMALL }, Plan::Segment),
            (Load { journal: closed, ..SMALL }, Plan::Segment),
            (Load { journal: allocating, ..SMALL }, Plan::Wait(Wait::Allocation)),
            (Load { journal: allocating, unsubmitted_bytes: 64 * KIB, ..SMALL }, Plan::Segment),
            (Load { journal: JournalAccess::AfterBacklog, ..SMALL }, Plan::Wait(Wait::Journal)),
            (Load { journal: JournalAccess::AfterBacklog, unsubmitted_bytes: 64 * KIB, ..SMALL }, Plan::Segment),
            (Load { is_flushing: true, unsubmitted_bytes: 64 * KIB, ..SMALL }, Plan::Wait(Wait::Flush)),
            (Load { is_flushing: true, journal: closed, ..SMALL }, Plan::Wait(Wait::Flush)),
            (Load { is_flushing: true, unsubmitted_bytes: 128 * KIB, ..SMALL }, Plan::Segment),
            (Load { lingers_until: Some(soon), unsubmitted_bytes: 64 * KIB, ..SMALL }, Plan::Wait(Wait::Batches(soon))),
            (Load { lingers_until: Some(soon), unsubmitted_bytes: 128 * KIB, ..SMALL }, Plan::Segment),
            (unflushed, Plan::PageCache),
            (Load { is_flushing: true, ..unflushed }, Plan::Wait(Wait::Flush)),
            (Load { is_page_cache_full: true, unsubmitted_bytes: 128 * KIB, ..unflushed }, Plan::Wait(Wait::WriteBack)),
        ] {
            assert_eq!(FlushPolicy::default().plan(&load), plan, "{load:?}");
        }
    }

    #[test]
    fn a_log_lingers_briefly_and_only_for_missing_batches() {
        let after = |latency_us, batches| Linger::after_flush(Mono(0), Duration::from_micros(latency_us), batches);
        assert_eq!(after(400, 5).waits_until(Mono(0), || 4), Some(Mono(200_000)));
        assert_eq!(after(90_000, 5).waits_until(Mono(0), || 4), Some(Mono(0) + LINGER_MAX));
        assert_eq!(after(400, 5).waits_until(Mono(200_000), || 4), None);
        assert_eq!(after(400, 5).waits_until(Mono(0), || 5), None);
        assert_eq!(after(400, 1).waits_until(Mono(0), || 1), None);
    }

    #[test]
    fn blocks_are_spaced_only_while_the_disk_stalls() {
        let mut spacing = Spacing::default();
        let mut interval_us = |latencies_us: &[u64]| {
            latencies_us.iter().cycle().take(2_000).for_each(|us| spacing.observe(Duration::from_micros(*us)));
            spacing.interval().as_micros()
        };
        assert_eq!(interval_us(&[300, 900, 2_000]), 0);
        assert_eq!(interval_us(&[[300; 49].as_slice(), &[80_000]].concat()), 4_000);
        assert_eq!(interval_us(&[20_000]), 0, "a slow disk makes blocks grow by itself");
    }

    #[test]
    fn the_partitions_of_a_topic_are_staggered_evenly() {
        const PERIOD: u64 = 10 << 20;
        let mut per_tenth = [0; 10];
        for partition in 0..100 {
            let stagger = Stagger::of(b"topic-id-16bytes", partition);
            let turn = stagger.next_due_position(0, PERIOD);
            assert!(turn.is_multiple_of(BLOCK_BYTES));
            assert_eq!([turn - 1, turn].map(|at| stagger.next_due_position(at, PERIOD)), [turn, turn + PERIOD]);
            per_tenth[((turn - 1) * 10 / PERIOD) as usize] += 1;
        }
        assert!(per_tenth.iter().all(|count| (8..=12).contains(count)), "{per_tenth:?}");
    }
}
