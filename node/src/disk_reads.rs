//! Admission control for fetches that read from disk: a read waits here until there is memory for its result. The
//! engine counts a result against the budget for as long as anything holds it: this shard, another shard, or a
//! connection whose client does not read its response.
//!
//! A fetch holds its results until its last partition is done, so it must not wait for more memory: it would wait for
//! itself. Only its first read on a shard waits. The others are *no-wait* reads: they start at once, or are left to the
//! next fetch.

use broker::store::{LogId, ReadRange};
use engine::time::Mono;
use std::collections::VecDeque;

/// One read may use `1 / SHARE_DIVISOR` of the free memory. Responses shrink as the budget fills, so that many fetches
/// get some records instead of a few getting all.
const SHARE_DIVISOR: usize = 8;

/// A read waits rather than shrink below this many bytes. That is one batch of the default `max.message.bytes`, and a
/// batch is returned whole however little was requested.
const READ_BYTES_MIN: usize = 1 << 20;

/// No-wait reads may fill `1 / NO_WAIT_DIVISOR` of the budget. The rest is for first reads; otherwise two fetches could
/// each fill one shard's budget and wait for the other's.
const NO_WAIT_DIVISOR: usize = 2;

/// The bytes that a read holds beyond its batches: the rest of its first and last disk block.
const ROUNDING_BYTES: usize = 8 << 10;

/// How long a read that may return no records waits for memory, in milliseconds. A fetch holds the results of all its
/// shards until the last one arrives, so without a limit fetches on several shards could deadlock.
pub const MAX_WAIT_MS: u64 = 500;

/// How often waiting reads check for free memory, in milliseconds. Another shard may release it without a wake-up.
pub const MEMORY_POLL_MS: u64 = 2;

/// How long a read may wait for memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitLimit {
    /// At this time it completes without records.
    Until(Mono),
    /// It waits indefinitely, as when a coordinator loads its partition.
    Endless,
}

/// One read of a partition's log from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskRead {
    /// Identifies the [`broker::internal::Effect::ReadDisk`] that this read completes.
    pub ticket: u64,
    /// The log to read.
    pub log: LogId,
    /// The offsets and the size limit. Admission may lower the limit.
    pub range: ReadRange,
    /// How long it may wait for memory.
    pub wait: WaitLimit,
    /// The estimated size while it waits, and the charge against the budget while it is in flight, in bytes.
    pub cost_bytes: usize,
}

/// One shard's disk reads that wait for memory, in FIFO order. That is fair, because a consumer has only one fetch in
/// flight, and a follower only a few.
///
/// Call [`DiskReadQueue::push`] and [`DiskReadQueue::push_no_wait`] at any time. Once per turn, call
/// [`DiskReadQueue::pop_admitted`] and then [`DiskReadQueue::pop_expired`], each until it returns `None`. Call
/// [`DiskReadQueue::complete`] when an admitted read ends.
#[derive(Debug)]
pub struct DiskReadQueue {
    budget_bytes: usize,
    /// The total cost of the reads in flight, in bytes.
    in_flight_bytes: usize,
    waiting: VecDeque<DiskRead>,
    waiting_bytes: usize,
    /// No-wait reads of this turn. Empty between turns.
    no_wait: VecDeque<DiskRead>,
}

impl DiskReadQueue {
    /// An empty queue, whose reads may hold `budget_bytes` in total.
    pub fn new(budget_bytes: usize) -> DiskReadQueue {
        DiskReadQueue {
            budget_bytes,
            in_flight_bytes: 0,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            no_wait: VecDeque::new(),
        }
    }

    /// Queues a read. `log_bytes` is the size of its log, which bounds the result.
    pub fn push(&mut self, read: DiskRead, log_bytes: u64) {
        let read = self.estimate(read, log_bytes);
        self.waiting.push_back(read);
    }

    /// As [`DiskReadQueue::push`], for a read that either starts in this turn or completes without records.
    pub fn push_no_wait(&mut self, read: DiskRead, log_bytes: u64) {
        assert_ne!(read.wait, WaitLimit::Endless, "a no-wait read may return nothing");
        let read = self.estimate(read, log_bytes);
        self.no_wait.push_back(read);
    }

    /// Sets a new read's cost, and counts it as waiting.
    fn estimate(&mut self, read: DiskRead, log_bytes: u64) -> DiskRead {
        let cost_bytes = read.range.max_bytes.min(usize::try_from(log_bytes).unwrap_or(usize::MAX));
        self.waiting_bytes += cost_bytes;
        DiskRead { cost_bytes, ..read }
    }

    /// Requeues, at the front, a completed read whose segment was replaced or deleted meanwhile. The next attempt finds
    /// the records in the compacted segment, or finds that they are gone.
    pub fn retry(&mut self, read: DiskRead) {
        debug_assert!(read.cost_bytes >= ROUNDING_BYTES, "only an admitted read is retried");
        let cost_bytes = read.cost_bytes - ROUNDING_BYTES;
        self.waiting_bytes += cost_bytes;
        self.waiting.push_front(DiskRead { cost_bytes, ..read });
    }

    /// The next read that fits the budget while `held_bytes` of earlier results are still held. If nothing is held or
    /// in flight, a read is admitted whatever its size.
    pub fn pop_admitted(&mut self, held_bytes: usize) -> Option<DiskRead> {
        let used_bytes = held_bytes + self.in_flight_bytes;
        let free_bytes = self.budget_bytes.saturating_sub(used_bytes);
        let share_bytes = (free_bytes / SHARE_DIVISOR).max(READ_BYTES_MIN);
        let cost_of = |read: &DiskRead| read.cost_bytes.min(share_bytes) + ROUNDING_BYTES;

        // No-wait reads never take memory that another fetch waits for.
        let (queue, limit_bytes) = if self.waiting.is_empty() {
            (&mut self.no_wait, self.budget_bytes / NO_WAIT_DIVISOR)
        } else {
            (&mut self.waiting, self.budget_bytes)
        };
        let mut read = queue.pop_front_if(|read| used_bytes == 0 || used_bytes + cost_of(read) <= limit_bytes)?;

        self.waiting_bytes -= read.cost_bytes;
        read.cost_bytes = cost_of(&read);
        read.range.max_bytes = read.range.max_bytes.min(share_bytes);
        self.in_flight_bytes += read.cost_bytes;
        Some(read)
    }

    /// The ticket of a read that completes without records: it may not wait and was not admitted, or its wait has
    /// expired.
    pub fn pop_expired(&mut self, now: Mono) -> Option<u64> {
        let is_expired = |read: &DiskRead| matches!(read.wait, WaitLimit::Until(end) if end <= now);
        let read =
            self.no_wait.pop_front().or_else(|| self.waiting.remove(self.waiting.iter().position(is_expired)?))?;
        self.waiting_bytes -= read.cost_bytes;
        Some(read.ticket)
    }

    /// Releases the charge of an admitted read. From now on the engine counts its result as held.
    pub fn complete(&mut self, cost_bytes: usize) {
        debug_assert!(cost_bytes <= self.in_flight_bytes, "only an admitted read completes, and only once");
        self.in_flight_bytes -= cost_bytes;
    }

    /// The estimated size of the waiting reads, in bytes.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: usize = 128 << 20;

    fn read(ticket: u64, max_bytes: usize) -> DiskRead {
        let range = ReadRange { from: 0, upto: 1, max_bytes, at_least_one: true };
        DiskRead { ticket, log: LogId(1), range, wait: WaitLimit::Endless, cost_bytes: 0 }
    }

    /// Admits all reads that fit, and returns each one's ticket and size limit.
    fn admit_all(reads: &mut DiskReadQueue, held_bytes: usize) -> Vec<(u64, usize)> {
        std::iter::from_fn(|| reads.pop_admitted(held_bytes).map(|read| (read.ticket, read.range.max_bytes))).collect()
    }

    #[test]
    fn reads_are_admitted_in_order_and_shrink_as_the_budget_fills() {
        let mut reads = DiskReadQueue::new(BUDGET);
        (0..1000).for_each(|ticket| reads.push(read(ticket, 50 << 20), 1 << 30));
        let first = admit_all(&mut reads, 0);
        assert!(first.len() > 25, "{} of them", first.len());
        assert!(first.iter().map(|(ticket, _)| *ticket).eq(0..first.len() as u64));
        assert_eq!((first[0].1, first.last().map(|read| read.1)), (BUDGET / 8, Some(READ_BYTES_MIN)));
        assert!(first.is_sorted_by_key(|(_, bytes)| std::cmp::Reverse(*bytes)));
        let sum: usize = first.iter().map(|(_, bytes)| bytes + ROUNDING_BYTES).sum();
        assert!(sum <= BUDGET && sum > BUDGET - READ_BYTES_MIN - ROUNDING_BYTES, "{sum} bytes");
        assert_eq!(reads.waiting_bytes(), (1000 - first.len()) * (50 << 20));
        // One read completes. While its result is held, no other is admitted.
        reads.complete(first[0].1 + ROUNDING_BYTES);
        assert_eq!(admit_all(&mut reads, first[0].1 + ROUNDING_BYTES), []);
        assert_eq!(admit_all(&mut reads, 0)[0].0, first.len() as u64);
    }

    #[test]
    fn small_reads_do_not_pass_large_ones() {
        let mut reads = DiskReadQueue::new(BUDGET);
        reads.push(read(0, 1 << 20), 1 << 30);
        reads.push(read(1, 1), 1 << 30);
        assert_eq!(admit_all(&mut reads, BUDGET - ROUNDING_BYTES - 1), []);
        assert_eq!(admit_all(&mut reads, 0), [(0, 1 << 20), (1, 1)]);
        assert_eq!(reads.waiting_bytes(), 0);
    }

    #[test]
    fn a_read_costs_at_most_the_size_of_its_log() {
        let mut reads = DiskReadQueue::new(BUDGET);
        (0..100).for_each(|ticket| reads.push(read(ticket, 1 << 20), 1000));
        assert_eq!(admit_all(&mut reads, 0).len(), 100);
    }

    /// This breaks the deadlock of two fetches that each hold the memory that the other waits for.
    #[test]
    fn a_read_with_a_deadline_expires_without_records() {
        let mut reads = DiskReadQueue::new(BUDGET);
        let end = Mono(5);
        for (ticket, wait) in [(0, WaitLimit::Endless), (1, WaitLimit::Until(end)), (2, WaitLimit::Until(Mono(6)))] {
            reads.push(DiskRead { wait, ..read(ticket, 1 << 20) }, 1 << 30);
        }
        assert_eq!(admit_all(&mut reads, BUDGET), []);
        assert_eq!(reads.pop_expired(Mono(4)), None);
        assert_eq!((reads.pop_expired(end), reads.pop_expired(end)), (Some(1), None));
        assert_eq!(reads.waiting_bytes(), 2 << 20);
        assert_eq!(admit_all(&mut reads, 0), [(0, 1 << 20), (2, 1 << 20)]);
    }

    #[test]
    fn a_retried_read_is_next_and_costs_the_same() {
        let mut reads = DiskReadQueue::new(BUDGET);
        (0..2).for_each(|ticket| reads.push(read(ticket, 1 << 20), 1 << 30));
        let first = reads.pop_admitted(0).unwrap();
        reads.complete(first.cost_bytes);
        reads.retry(first);
        assert_eq!(reads.waiting_bytes(), 2 << 20);
        assert_eq!(reads.pop_admitted(0), Some(first));
        assert_eq!(admit_all(&mut reads, 0), [(1, 1 << 20)]);
        assert_eq!(reads.waiting_bytes(), 0);
    }

    #[test]
    fn no_wait_reads_never_wait_and_leave_room_for_other_fetches() {
        let mut reads = DiskReadQueue::new(8 << 20);
        let no_wait = |ticket| DiskRead { wait: WaitLimit::Until(Mono(9)), ..read(ticket, 1 << 20) };
        reads.push(read(0, 1 << 20), 1 << 30);
        (1..10).for_each(|ticket| reads.push_no_wait(no_wait(ticket), 1 << 30));
        assert_eq!(admit_all(&mut reads, 0), [0, 1, 2].map(|ticket| (ticket, 1 << 20)));
        assert!(std::iter::from_fn(|| reads.pop_expired(Mono(0))).eq(3..10));
        assert_eq!(reads.waiting_bytes(), 0);

        reads.push(read(10, 1 << 20), 1 << 30);
        assert_eq!(admit_all(&mut reads, 0), [(10, 1 << 20)]);
    }

    #[test]
    fn one_read_is_admitted_even_with_a_zero_budget() {
        let mut reads = DiskReadQueue::new(0);
        (0..2).for_each(|ticket| reads.push(read(ticket, 100), 1000));
        assert_eq!(admit_all(&mut reads, 0), [(0, 100)]);
        assert_eq!(admit_all(&mut reads, 0), []);
    }
}
