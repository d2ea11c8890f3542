//! Shares a shard's access to the bucket between the partitions that it leads.
//!
//! Every request, and every extent from its first read on, needs a [`Permit`]. Partitions queue for one, so that they
//! take turns within the memory budget and the copy quota. During an outage there is only one permit, and a pause after
//! each failure. The requests and disk reads that are wasted then do not depend on the number of partitions.
//!
//! The copy quota limits the average rate; each extent is sent at full speed. `retention.bytes` may keep one segment
//! more.

use crate::memory::{Charge, Pool};
use crate::partition::PartitionKey;
use crate::quota::Allowance;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of concurrent operations per shard while there is no outage.
const PERMITS_MAX: usize = 32;

/// The pause after a first failure. It doubles with each further one.
const BACKOFF_MS_MIN: u64 = 250;

/// An exponential backoff.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Backoff {
    failure_count: u32,
    until_ms: u64,
}

impl Backoff {
    /// Starts the next pause. Operations that were in flight together fail together, so a failure during a pause does
    /// not count. Returns true for the first failure.
    pub(super) fn record_failure(&mut self, now_ms: u64, pause_ms_max: u64) -> bool {
        let is_first = !self.has_failed();
        if now_ms >= self.until_ms {
            self.until_ms = now_ms + (BACKOFF_MS_MIN << self.failure_count.min(20)).min(pause_ms_max);
            self.failure_count = self.failure_count.saturating_add(1);
        }
        is_first
    }

    fn has_failed(self) -> bool {
        self.failure_count > 0
    }

    pub(super) fn until_ms(self) -> u64 {
        self.until_ms
    }
}

/// What a partition queues for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// A request without records.
    Request,
    /// An extent of at most this many bytes.
    Extent(usize),
}

/// The right to one operation, and its memory. Dropping it releases both.
#[derive(Debug)]
pub(super) struct Permit {
    _operation: Charge,
    memory: Charge,
}

impl Permit {
    pub(super) fn resize(&mut self, size_bytes: usize) {
        self.memory.resize(size_bytes);
    }
}

/// The timers and queues of one shard.
#[derive(Debug, Default)]
pub(super) struct Scheduler {
    timers: BTreeSet<(u64, PartitionKey)>,
    /// Each partition's entry in `timers`.
    due_ms: BTreeMap<PartitionKey, u64>,
    /// Requests have their own queue, so that retention does not wait for memory or for the copy quota.
    requests: Queue,
    extents: Queue,
    operations: Pool,
    memory: Pool,
    /// `remote.log.manager.copy.max.bytes.per.second`, which all shards share.
    quota: Option<Allowance>,
    outage: Backoff,
}

impl Scheduler {
    pub(super) fn set_quota(&mut self, quota: Option<Allowance>) {
        self.quota = quota;
    }

    /// Sets a partition's timer, unless it has an earlier one.
    pub(super) fn wake_at(&mut self, key: PartitionKey, at_ms: u64) {
        if at_ms < self.due_ms.get(&key).copied().unwrap_or(u64::MAX) {
            self.cancel_timer(key);
            self.due_ms.insert(key, at_ms);
            self.timers.insert((at_ms, key));
        }
    }

    pub(super) fn cancel_timer(&mut self, key: PartitionKey) {
        if let Some(at_ms) = self.due_ms.remove(&key) {
            self.timers.remove(&(at_ms, key));
        }
    }

    /// The partitions whose timers are due, earliest first.
    pub(super) fn due(&self, now_ms: u64) -> impl Iterator<Item = PartitionKey> {
        self.timers.iter().take_while(move |(at_ms, _)| *at_ms <= now_ms).map(|(_, key)| *key)
    }

    /// Queues a partition. One that is queued already keeps its place.
    pub(super) fn enqueue(&mut self, key: PartitionKey, turn: Turn) {
        let queue = if turn == Turn::Request { &mut self.requests } else { &mut self.extents };
        if queue.turns.insert(key, turn).is_none() {
            queue.order.push_back(key);
        }
    }

    /// The next partition that may take a permit.
    pub(super) fn poll_turn(&mut self, now_ms: u64, budget_bytes: usize) -> Option<(PartitionKey, Turn)> {
        let is_due = |queue| self.next_turn_ms(queue, budget_bytes) <= now_ms;
        match (is_due(&self.requests), is_due(&self.extents)) {
            // Only a write can end an outage.
            (true, true) if self.outage.has_failed() => self.extents.pop(),
            (true, _) => self.requests.pop(),
            (false, true) => self.extents.pop(),
            (false, false) => None,
        }
    }

    /// Takes the permit for a turn that [`Scheduler::poll_turn`] has just returned. An extent is charged to the copy
    /// quota at once, so that the next one waits.
    pub(super) fn permit(&self, turn: Turn, now_ms: u64) -> Permit {
        let size_bytes = if let Turn::Extent(size_bytes) = turn { size_bytes } else { 0 };
        self.charge_quota(size_bytes as f64, now_ms);
        Permit { _operation: self.operations.charge(1), memory: self.memory.charge(size_bytes) }
    }

    pub(super) fn charge_memory(&self, size_bytes: usize) -> Charge {
        self.memory.charge(size_bytes)
    }

    /// Corrects the charge of an extent that was planned with `planned_bytes`.
    pub(super) fn settle_quota(&self, planned_bytes: usize, size_bytes: usize, now_ms: u64) {
        self.charge_quota(size_bytes as f64 - planned_bytes as f64, now_ms);
    }

    /// The bucket has failed in a way that concerns all partitions. Returns true if an outage begins.
    pub(super) fn record_outage(&mut self, now_ms: u64, pause_ms_max: u64) -> bool {
        self.outage.record_failure(now_ms, pause_ms_max)
    }

    /// A write has succeeded; a read proves less, because the credentials may be read-only.
    /// Returns true if an outage ends.
    pub(super) fn end_outage(&mut self) -> bool {
        std::mem::take(&mut self.outage).has_failed()
    }

    /// When a timer or a turn is due, in monotonic milliseconds. Releasing a permit can make it earlier.
    pub(super) fn next_deadline(&self, budget_bytes: usize) -> u64 {
        let turn_ms =
            self.next_turn_ms(&self.requests, budget_bytes).min(self.next_turn_ms(&self.extents, budget_bytes));
        self.timers.first().map_or(turn_ms, |(at_ms, _)| turn_ms.min(*at_ms))
    }

    fn next_turn_ms(&self, queue: &Queue, budget_bytes: usize) -> u64 {
        let Some(turn) = queue.order.front().and_then(|key| queue.turns.get(key)) else { return u64::MAX };
        let permits_max = if self.outage.has_failed() { 1 } else { PERMITS_MAX };
        let used_bytes = self.memory.used();
        match *turn {
            _ if self.operations.used() >= permits_max => u64::MAX,
            Turn::Request => self.outage.until_ms(),
            // One extent always fits, however small the budget is.
            Turn::Extent(size_bytes) if used_bytes > 0 && used_bytes + size_bytes > budget_bytes => u64::MAX,
            Turn::Extent(_) => self.outage.until_ms().max(self.quota.as_ref().map_or(0, Allowance::throttled_until_ms)),
        }
    }

    fn charge_quota(&self, bytes: f64, now_ms: u64) {
        if let Some(quota) = &self.quota {
            quota.charge(bytes, now_ms);
        }
    }
}

/// A FIFO queue that has each partition at most once.
#[derive(Debug, Default)]
struct Queue {
    order: VecDeque<PartitionKey>,
    turns: BTreeMap<PartitionKey, Turn>,
}

impl Queue {
    fn pop(&mut self) -> Option<(PartitionKey, Turn)> {
        self.turns.remove_entry(&self.order.pop_front()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quota::{Kind, Meters};
    use protocol::Uuid;

    fn key(index: i32) -> PartitionKey {
        PartitionKey { topic: Uuid::ZERO, index }
    }

    /// Takes all turns that are due, with a budget of 100 bytes.
    fn take_turns(scheduler: &mut Scheduler, now_ms: u64) -> (Vec<i32>, Vec<Permit>) {
        let (mut indexes, mut permits) = (Vec::new(), Vec::new());
        while let Some((key, turn)) = scheduler.poll_turn(now_ms, 100) {
            indexes.push(key.index);
            permits.push(scheduler.permit(turn, now_ms));
        }
        (indexes, permits)
    }

    #[test]
    fn extents_take_turns_within_the_budget_and_requests_pass_them() {
        let mut scheduler = Scheduler::default();
        for (index, size_bytes) in [(0, 50), (1, 50), (2, 500), (0, 50), (3, 1)] {
            scheduler.enqueue(key(index), Turn::Extent(size_bytes));
        }
        let (first, permits) = take_turns(&mut scheduler, 0);
        assert_eq!((first, scheduler.next_deadline(100)), (vec![0, 1], u64::MAX));

        scheduler.enqueue(key(0), Turn::Extent(50));
        scheduler.enqueue(key(4), Turn::Request);
        assert_eq!(take_turns(&mut scheduler, 0).0, [4]);

        drop(permits);
        assert_eq!(scheduler.next_deadline(100), 0);
        assert_eq!(take_turns(&mut scheduler, 0).0, [2]);
        assert_eq!(take_turns(&mut scheduler, 0).0, [3, 0]);
    }

    #[test]
    fn an_outage_costs_one_operation_per_pause() {
        let mut scheduler = Scheduler::default();
        (0..1000).for_each(|index| scheduler.enqueue(key(index), Turn::Request));

        let (mut now_ms, mut attempts) = (0, Vec::new());
        for _ in 0..6 {
            let (indexes, _) = take_turns(&mut scheduler, now_ms);
            for _ in &indexes {
                scheduler.record_outage(now_ms, 1500);
            }
            attempts.push((now_ms, indexes.len()));
            now_ms = scheduler.next_deadline(100);
        }
        assert_eq!(attempts, [(0, PERMITS_MAX), (250, 1), (750, 1), (1750, 1), (3250, 1), (4750, 1)]);

        scheduler.enqueue(key(-1), Turn::Extent(1));
        assert_eq!(take_turns(&mut scheduler, now_ms).0, [-1]);
        assert!(scheduler.end_outage());
        assert_eq!(take_turns(&mut scheduler, now_ms).0.len(), PERMITS_MAX);
    }

    #[test]
    fn shards_share_the_copy_quota() {
        let meters = Meters::new((11, 1000), (11, 1000));
        let mut shards = [Scheduler::default(), Scheduler::default()];
        for shard in &mut shards {
            shard.set_quota(Some(meters.allowance((Kind::RemoteCopy, None, None), 1000.0, 10_000)));
            shard.enqueue(key(0), Turn::Extent(1));
        }

        // The first second of the quota was unused.
        drop(shards[0].permit(Turn::Extent(5000), 10_000));
        shards[0].settle_quota(5000, 3000, 10_000);
        assert_eq!(shards.map(|shard| shard.next_deadline(100)), [12_000; 2]);
    }

    #[test]
    fn a_partition_keeps_its_earliest_timer() {
        let mut scheduler = Scheduler::default();
        for (index, at_ms) in [(0, 30), (1, 20), (0, 10), (1, 40), (2, u64::MAX)] {
            scheduler.wake_at(key(index), at_ms);
        }
        assert_eq!(Vec::from_iter(scheduler.due(u64::MAX)), [key(0), key(1)]);
        scheduler.cancel_timer(key(0));
        assert_eq!((scheduler.next_deadline(100), scheduler.due(19).count()), (20, 0));
    }
}
