//! Reads from disk wait here until there is memory for what they bring. What is read is counted by the engine for as long as
//! anybody holds it, be it this shard, another one, or a peer that does not take its answer.
//!
//! A fetch holds what it has read until its last partition is done, so it must not wait for more memory: it would wait for itself.
//! Only its first read on a shard waits. The others are optional: they begin at once, or are left to the next fetch.

use broker::store::{LogId, ReadRange};
use engine::time::Mono;
use std::collections::VecDeque;

/// Part of the memory that is left which one read may take: the fuller the budget, the smaller the answers, so that many get
/// some rather than few all.
const SHARE_DIVISOR: usize = 8;

/// No read is made smaller than this, in bytes: it waits instead. It is a batch of the default `max.message.bytes`, which comes
/// whole however little was asked for.
const SHARE_MIN: usize = 1 << 20;

/// Optional reads fill only this part of the budget. The rest is for first reads; otherwise two fetches could each fill one
/// shard and wait for the other's.
const OPTIONAL_DIVISOR: usize = 2;

/// What a read brings beyond the batches that it is for, in bytes: the rest of its first and last block.
const ROUNDING_BYTES: usize = 8 << 10;

/// How long a read waits that may as well bring nothing, in milliseconds. The parts of one fetch hold what they found until its
/// last part is there: those of several, on several shards, could otherwise wait for each other for ever.
pub const MAX_WAIT_MS: u64 = 500;

/// While reads wait, time between two looks whether memory came back, in milliseconds: it may be another shard that lets go.
pub const MEMORY_POLL_MS: u64 = 2;

/// How long a read may wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitLimit {
    /// Then it is answered with nothing.
    Until(Mono),
    /// It needs its answer.
    Endless,
}

/// One read from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskRead {
    /// Who asked: [`broker::Effect::ReadDisk`].
    pub ticket: u64,
    /// What of.
    pub log: LogId,
    /// From where to where; asks for no more than its share.
    pub range: ReadRange,
    /// How long it may wait.
    pub wait: WaitLimit,
    /// What it is charged while under way, in bytes; before, what it would bring.
    pub cost_bytes: usize,
}

/// The reads of one shard that wait, first come, first served: a connection has one fetch at a time, so that each of them gets
/// its turn.
///
/// Calling order: [`DiskReadQueue::push`] and [`DiskReadQueue::push_optional`] at any time;
/// once a turn [`DiskReadQueue::pop_admitted`] until it is `None`, and for each that it gave
/// [`DiskReadQueue::complete`] at its end; then [`DiskReadQueue::pop_expired`] until it is `None`.
#[derive(Debug)]
pub struct DiskReadQueue {
    budget_bytes: usize,
    /// Charged for reads under way, in bytes.
    granted_bytes: usize,
    waiting: VecDeque<DiskRead>,
    waiting_bytes: usize,
    /// Optional reads of this turn. Empty between turns.
    optional: VecDeque<DiskRead>,
}

impl DiskReadQueue {
    /// Nothing read yet.
    pub fn new(budget_bytes: usize) -> DiskReadQueue {
        DiskReadQueue {
            budget_bytes,
            granted_bytes: 0,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            optional: VecDeque::new(),
        }
    }

    /// Takes a read in, of a log of `log_bytes` bytes.
    pub fn push(&mut self, read: DiskRead, log_bytes: u64) {
        let read = self.estimate(read, log_bytes);
        self.waiting.push_back(read);
    }

    /// As [`DiskReadQueue::push`], for a read that either begins in this turn or is given up.
    pub fn push_optional(&mut self, read: DiskRead, log_bytes: u64) {
        assert_ne!(read.wait, WaitLimit::Endless, "an optional read may return nothing");
        let read = self.estimate(read, log_bytes);
        self.optional.push_back(read);
    }

    /// Sets a new read's cost, and counts it as waiting.
    fn estimate(&mut self, read: DiskRead, log_bytes: u64) -> DiskRead {
        let cost_bytes = read.range.max_bytes.min(usize::try_from(log_bytes).unwrap_or(usize::MAX));
        self.waiting_bytes += cost_bytes;
        DiskRead { cost_bytes, ..read }
    }

    /// Takes a read in again that met a segment which left service meanwhile: its records are somewhere else now (compaction), or
    /// the next look says that they are gone. It was the first once, and is again.
    pub fn retry(&mut self, read: DiskRead) {
        let cost_bytes = read.cost_bytes - ROUNDING_BYTES;
        self.waiting_bytes += cost_bytes;
        self.waiting.push_front(DiskRead { cost_bytes, ..read });
    }

    /// The next read that may begin while `held_bytes` of earlier ones are still held. One may always be under way.
    pub fn pop_admitted(&mut self, held_bytes: usize) -> Option<DiskRead> {
        let spent_bytes = held_bytes + self.granted_bytes;
        let left_bytes = self.budget_bytes.saturating_sub(spent_bytes);
        let share_bytes = (left_bytes / SHARE_DIVISOR).max(SHARE_MIN);
        let cost_of = |read: &DiskRead| read.cost_bytes.min(share_bytes) + ROUNDING_BYTES;

        // Optional reads never take memory that another fetch waits for.
        let (queue, limit_bytes) = if self.waiting.is_empty() {
            (&mut self.optional, self.budget_bytes / OPTIONAL_DIVISOR)
        } else {
            (&mut self.waiting, self.budget_bytes)
        };
        let mut read = queue.pop_front_if(|read| spent_bytes == 0 || spent_bytes + cost_of(read) <= limit_bytes)?;

        self.waiting_bytes -= read.cost_bytes;
        read.cost_bytes = cost_of(&read);
        read.range.max_bytes = read.range.max_bytes.min(share_bytes);
        self.granted_bytes += read.cost_bytes;
        Some(read)
    }

    /// The ticket of a read that is answered with nothing: it is optional, or has waited long enough.
    pub fn pop_expired(&mut self, now: Mono) -> Option<u64> {
        let is_over = |read: &DiskRead| matches!(read.wait, WaitLimit::Until(end) if end <= now);
        let read = self.optional.pop_front().or_else(|| self.waiting.remove(self.waiting.iter().position(is_over)?))?;
        self.waiting_bytes -= read.cost_bytes;
        Some(read.ticket)
    }

    /// A read is over; what it brought is held from now on.
    pub fn complete(&mut self, cost_bytes: usize) {
        self.granted_bytes -= cost_bytes;
    }

    /// What the reads that wait would bring, in bytes.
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

    /// Reads that may begin now: ticket and bytes.
    fn begun(reads: &mut DiskReadQueue, held_bytes: usize) -> Vec<(u64, usize)> {
        std::iter::from_fn(|| reads.pop_admitted(held_bytes).map(|read| (read.ticket, read.range.max_bytes))).collect()
    }

    #[test]
    fn reads_begin_in_order_and_shrink_as_the_budget_fills() {
        let mut reads = DiskReadQueue::new(BUDGET);
        (0..1000).for_each(|ticket| reads.push(read(ticket, 50 << 20), 1 << 30));
        let first = begun(&mut reads, 0);
        assert!(first.len() > 25, "{} of them", first.len());
        assert!(first.iter().map(|(ticket, _)| *ticket).eq(0..first.len() as u64));
        assert_eq!((first[0].1, first.last().map(|read| read.1)), (BUDGET / 8, Some(SHARE_MIN)));
        assert!(first.is_sorted_by_key(|(_, bytes)| std::cmp::Reverse(*bytes)));
        let sum: usize = first.iter().map(|(_, bytes)| bytes + ROUNDING_BYTES).sum();
        assert!(sum <= BUDGET && sum > BUDGET - SHARE_MIN - ROUNDING_BYTES, "{sum} bytes");
        assert_eq!(reads.waiting_bytes(), (1000 - first.len()) * (50 << 20));
        // One is over; as long as its bytes are held, no other begins.
        reads.complete(first[0].1 + ROUNDING_BYTES);
        assert_eq!(begun(&mut reads, first[0].1 + ROUNDING_BYTES), []);
        assert_eq!(begun(&mut reads, 0)[0].0, first.len() as u64);
    }

    #[test]
    fn small_reads_do_not_pass_large_ones() {
        let mut reads = DiskReadQueue::new(BUDGET);
        reads.push(read(0, 1 << 20), 1 << 30);
        reads.push(read(1, 1), 1 << 30);
        assert_eq!(begun(&mut reads, BUDGET - ROUNDING_BYTES - 1), []);
        assert_eq!(begun(&mut reads, 0), [(0, 1 << 20), (1, 1)]);
        assert_eq!(reads.waiting_bytes(), 0);
    }

    #[test]
    fn what_a_log_does_not_have_is_not_charged() {
        let mut reads = DiskReadQueue::new(BUDGET);
        (0..100).for_each(|ticket| reads.push(read(ticket, 1 << 20), 1000));
        assert_eq!(begun(&mut reads, 0).len(), 100);
    }

    /// Two fetches that each hold what the other waits for end this way; what a group's replay reads is waited for.
    #[test]
    fn who_may_get_nothing_gets_it_in_time() {
        let mut reads = DiskReadQueue::new(BUDGET);
        let end = Mono(5);
        for (ticket, wait) in [(0, WaitLimit::Endless), (1, WaitLimit::Until(end)), (2, WaitLimit::Until(Mono(6)))] {
            reads.push(DiskRead { wait, ..read(ticket, 1 << 20) }, 1 << 30);
        }
        assert_eq!(begun(&mut reads, BUDGET), []);
        assert_eq!(reads.pop_expired(Mono(4)), None);
        assert_eq!((reads.pop_expired(end), reads.pop_expired(end)), (Some(1), None));
        assert_eq!(reads.waiting_bytes(), 2 << 20);
        assert_eq!(begun(&mut reads, 0), [(0, 1 << 20), (2, 1 << 20)]);
    }

    #[test]
    fn a_read_that_is_asked_again_is_the_next_and_is_charged_as_before() {
        let mut reads = DiskReadQueue::new(BUDGET);
        (0..2).for_each(|ticket| reads.push(read(ticket, 1 << 20), 1 << 30));
        let first = reads.pop_admitted(0).unwrap();
        reads.complete(first.cost_bytes);
        reads.retry(first);
        assert_eq!(reads.waiting_bytes(), 2 << 20);
        assert_eq!(reads.pop_admitted(0), Some(first));
        assert_eq!(begun(&mut reads, 0), [(1, 1 << 20)]);
        assert_eq!(reads.waiting_bytes(), 0);
    }

    #[test]
    fn optional_reads_never_wait_and_leave_room_for_other_fetches() {
        let mut reads = DiskReadQueue::new(8 << 20);
        let optional = |ticket| DiskRead { wait: WaitLimit::Until(Mono(9)), ..read(ticket, 1 << 20) };
        reads.push(read(0, 1 << 20), 1 << 30);
        (1..10).for_each(|ticket| reads.push_optional(optional(ticket), 1 << 30));
        assert_eq!(begun(&mut reads, 0), [0, 1, 2].map(|ticket| (ticket, 1 << 20)));
        assert!(std::iter::from_fn(|| reads.pop_expired(Mono(0))).eq(3..10));
        assert_eq!(reads.waiting_bytes(), 0);

        reads.push(read(10, 1 << 20), 1 << 30);
        assert_eq!(begun(&mut reads, 0), [(10, 1 << 20)]);
    }

    #[test]
    fn one_read_is_under_way_even_in_no_budget() {
        let mut reads = DiskReadQueue::new(0);
        (0..2).for_each(|ticket| reads.push(read(ticket, 100), 1000));
        assert_eq!(begun(&mut reads, 0), [(0, 100)]);
        assert_eq!(begun(&mut reads, 0), []);
    }
}
