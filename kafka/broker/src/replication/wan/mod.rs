//! How one shard of a follower region fetches from one leader of the primary: which queue each partition is in, and how many fetches
//! each queue has in flight. `fetcher` sends them, and `api::k01_fetch::observer` is the primary's side.
//!
//! ```text
//!               a response leaves it behind, or the queue exceeds its allowance
//!  quiet queue ────────────────────────────────────────────────────────────────► bulk queues
//!              ◄──────────────────────────────────────────────────────────────── (a window each)
//!                        it has caught up, and had little traffic
//! ```
//!
//! Every queue has its own stream or connection. The quiet queue uses less than its share of the link, so its responses never wait.

mod round_trip;
mod window;

use crate::PartitionKey;
use crate::limits::{BULK_FETCH_BYTES_MAX, QUIET_BYTES, QUIET_IN_FLIGHT, QUIET_SHARE, WAN_REVIEW_MS};
use round_trip::RoundTrip;
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use window::Window;

/// A sequence of pipelined fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Queue {
    /// For the partitions with little traffic, which need low latency.
    Quiet,
    /// For busy or backlogged partitions, which need throughput.
    Bulk(u8),
}

/// What a queue may request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchLimits {
    pub(crate) in_flight: usize,
    /// The size limit of an incremental fetch.
    pub(crate) bytes: usize,
    /// The size limit of a full fetch, which opens a session and so cannot be pipelined.
    pub(crate) full_fetch_bytes: usize,
}

/// One partition of a response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delivery {
    pub(crate) key: PartitionKey,
    pub(crate) bytes: usize,
    /// The primary has further committed records.
    pub(crate) is_behind: bool,
}

#[derive(Debug, Default)]
struct BulkQueue {
    partition_count: usize,
    /// The backlogged partitions, each with the time since which it has been behind.
    behind: BTreeMap<PartitionKey, u64>,
    window: Window,
}

/// The traffic of one period of `WAN_REVIEW_MS`. Partitions are promoted and rebalanced at its end.
#[derive(Debug, Default)]
struct Period {
    start_ms: u64,
    partitions: BTreeMap<PartitionKey, Traffic>,
    quiet_bytes: usize,
    bulk_bytes: usize,
    /// The quiet queue has exceeded its allowance.
    is_overloaded: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Traffic {
    bytes: usize,
    /// The partition's last records reached the high watermark, and it is still in the queue that delivered them.
    has_caught_up: bool,
}

/// Call [`Scheduler::handle_response`] for each response, and move the partitions that it returns to their new [`Scheduler::queue`].
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    pub(crate) round_trip: RoundTrip,
    /// The bulk queue of each partition that is in one. All others are in the quiet queue.
    bulk_numbers: FxHashMap<PartitionKey, u8>,
    bulk: FxHashMap<u8, BulkQueue>,
    period: Period,
    last_period: Period,
    moved: Vec<PartitionKey>,
}

impl Scheduler {
    pub(crate) fn queue(&self, key: &PartitionKey) -> Queue {
        self.bulk_numbers.get(key).map_or(Queue::Quiet, |number| Queue::Bulk(*number))
    }

    pub(crate) fn limits(&self, queue: Queue) -> FetchLimits {
        match queue {
            Queue::Bulk(number) => self.bulk.get(&number).map_or(&Window::default(), |it| &it.window).limits(),
            Queue::Quiet => {
                // When many partitions become busy together, pipelined responses would pile up until all of those
                // partitions have moved to bulk queues.
                let in_flight =
                    if self.period.is_overloaded || self.last_period.is_overloaded { 1 } else { QUIET_IN_FLIGHT };
                let bytes = (self.allowance() / 4).clamp(QUIET_BYTES, BULK_FETCH_BYTES_MAX);
                FetchLimits { in_flight, bytes, full_fetch_bytes: bytes }
            }
        }
    }

    /// Whether the primary responds to this queue's fetches without waiting for records.
    pub(crate) fn is_backlogged(&self, queue: Queue) -> bool {
        matches!(queue, Queue::Bulk(number) if self.bulk.get(&number).is_some_and(|it| it.window.is_backlogged()))
    }

    /// Returns the partitions that have changed queues. `bulk_count` bulk queues may receive them.
    pub(crate) fn handle_response(
        &mut self,
        queue: Queue,
        deliveries: &[Delivery],
        bulk_count: u8,
        sent_ms: u64,
        now_ms: u64,
    ) -> Vec<PartitionKey> {
        if now_ms >= self.period.start_ms + WAN_REVIEW_MS {
            self.promote();
            self.rebalance(bulk_count);
            self.last_period = std::mem::replace(&mut self.period, Period { start_ms: now_ms, ..Period::default() });
        }

        for &Delivery { key, bytes, is_behind } in deliveries {
            if self.queue(&key) != queue {
                continue;
            }
            if bytes > 0 {
                let traffic = self.period.partitions.entry(key).or_default();
                *traffic = Traffic { bytes: traffic.bytes + bytes, has_caught_up: !is_behind };
            }
            match queue {
                Queue::Quiet if is_behind => self.demote(key, bulk_count),
                Queue::Quiet => self.period.quiet_bytes += bytes,
                Queue::Bulk(number) if is_behind => _ = self.bulk_mut(number).behind.entry(key).or_insert(now_ms),
                Queue::Bulk(number) => _ = self.bulk_mut(number).behind.remove(&key),
            }
        }

        if let Queue::Bulk(number) = queue {
            let (bytes, horizon_ms) = (deliveries.iter().map(|it| it.bytes).sum(), self.round_trip.horizon_ms());
            self.period.bulk_bytes += bytes;
            let BulkQueue { behind, window, .. } = self.bulk_mut(number);
            window.handle_response(bytes, behind.len(), horizon_ms, sent_ms, now_ms);
        } else if self.period.quiet_bytes > self.allowance() {
            self.shed(bulk_count);
        }
        std::mem::take(&mut self.moved)
    }

    /// Resets a queue's window after its connection has failed, because the next one may take another route.
    pub(crate) fn handle_failure(&mut self, queue: Queue) {
        if let Queue::Bulk(number) = queue {
            self.bulk_mut(number).window = Window::default();
        }
    }

    /// The partition is no longer fetched from this leader.
    pub(crate) fn forget(&mut self, key: &PartitionKey) {
        self.period.partitions.remove(key);
        self.leave_bulk(key);
    }

    /// Bytes that the quiet queue may receive in a period.
    fn allowance(&self) -> usize {
        (self.last_period.bulk_bytes / QUIET_SHARE).max(QUIET_BYTES)
    }

    /// The period's partitions that `is_eligible` accepts, split into the lightest that fit the quiet queue, and the rest.
    /// The margin keeps them from moving back and forth.
    fn split_by_traffic(&self, is_eligible: impl Fn(Queue, Traffic) -> bool) -> [Vec<(usize, PartitionKey)>; 2] {
        let eligible = self.period.partitions.iter().filter(|(key, traffic)| is_eligible(self.queue(key), **traffic));
        let mut light: Vec<_> = eligible.map(|(key, traffic)| (traffic.bytes, *key)).collect();
        // Traffic that a partition also had in the last period is weighted by a quarter, so that the first batch of a
        // partition that is becoming busy does not displace a steady one.
        light.sort_by_cached_key(|(bytes, key)| {
            bytes - self.last_period.partitions.get(key).map_or(0, |last| last.bytes.min(*bytes)) * 3 / 4
        });

        let mut total = 0;
        let fitting = light.iter().take_while(|(bytes, _)| {
            total += bytes;
            total <= self.allowance() * 3 / 4
        });
        let heavy = light.split_off(fitting.count());
        [light, heavy]
    }

    /// Moves the heaviest partitions out of a quiet queue that has exceeded its allowance.
    fn shed(&mut self, bulk_count: u8) {
        let [light, heavy] = self.split_by_traffic(|queue, _| queue == Queue::Quiet);
        self.period.quiet_bytes = light.iter().map(|(bytes, _)| bytes).sum();
        self.period.is_overloaded = true;
        heavy.into_iter().for_each(|(_, key)| self.demote(key, bulk_count));
    }

    /// Moves light partitions that have caught up to the quiet queue. Only one that has received records qualifies, so a partition makes
    /// progress however often it moves.
    fn promote(&mut self) {
        let [light, _] = self.split_by_traffic(|queue, traffic| {
            queue == Queue::Quiet || (traffic.has_caught_up && traffic.bytes <= QUIET_BYTES)
        });
        for (_, key) in light {
            self.move_to(key, Queue::Quiet);
        }
    }

    /// Moves a partition to the bulk queue with the fewest partitions.
    fn demote(&mut self, key: PartitionKey, bulk_count: u8) {
        let number = (0..bulk_count).min_by_key(|number| self.bulk.get(number).map_or(0, |it| it.partition_count));
        self.move_to(key, Queue::Bulk(number.unwrap_or(0)));
    }

    /// The transport gives each queue the same bandwidth, so each needs the same number of backlogged partitions.
    fn rebalance(&mut self, bulk_count: u8) {
        let backlogged = |number: u8| {
            let behind = self.bulk.get(&number).into_iter().flat_map(|it| &it.behind);
            behind.filter(|(_, since_ms)| **since_ms <= self.period.start_ms).map(|(key, _)| *key)
        };
        let fullest = self.bulk.keys().map(|number| (backlogged(*number).count(), *number)).max();
        let emptiest =
            (0..bulk_count).map(|number| (self.bulk.get(&number).map_or(0, |it| it.behind.len()), number)).min();
        let Some(((most, from), (least, to))) = fullest.zip(emptiest) else { return };

        // A move discards the partition's responses in flight.
        if most > least + least / 8 {
            for key in Vec::from_iter(backlogged(from).take((most - least) / 2)) {
                self.move_to(key, Queue::Bulk(to));
            }
        }
    }

    fn move_to(&mut self, key: PartitionKey, queue: Queue) {
        if self.queue(&key) == queue {
            return;
        }
        self.leave_bulk(&key);
        if let Queue::Bulk(number) = queue {
            self.bulk_numbers.insert(key, number);
            self.bulk_mut(number).partition_count += 1;
        }
        self.period.partitions.entry(key).and_modify(|traffic| traffic.has_caught_up = false);
        self.moved.push(key);
    }

    fn leave_bulk(&mut self, key: &PartitionKey) {
        let Some(number) = self.bulk_numbers.remove(key) else { return };
        let queue = self.bulk_mut(number);
        queue.behind.remove(key);
        assert!(queue.behind.len() < queue.partition_count, "bulk queue {number} has lost count of its partitions");
        queue.partition_count -= 1;
    }

    fn bulk_mut(&mut self, number: u8) -> &mut BulkQueue {
        self.bulk.entry(number).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::Queue::{Bulk, Quiet};
    use super::*;

    /// Delivers (partition, bytes, is behind) in this period, and returns the moves.
    fn deliver(
        scheduler: &mut Scheduler,
        period: u64,
        queue: Queue,
        parts: &[(i32, usize, bool)],
    ) -> Vec<(i32, Queue)> {
        let key = |index| PartitionKey { topic: protocol::Uuid::ZERO, index };
        let parts = parts.iter().map(|&(index, bytes, is_behind)| Delivery { key: key(index), bytes, is_behind });
        let moved = scheduler.handle_response(queue, &Vec::from_iter(parts), 2, 0, period * WAN_REVIEW_MS);
        moved.iter().map(|key| (key.index, scheduler.queue(key))).collect()
    }

    #[test]
    fn a_partition_is_in_a_bulk_queue_until_it_has_caught_up_and_is_light() {
        let it = &mut Scheduler::default();
        assert_eq!(deliver(it, 0, Quiet, &[(0, 100, false), (1, 0, true)]), [(1, Bulk(0))]);
        assert_eq!(deliver(it, 0, Quiet, &[(1, 0, true)]), [], "this response was in flight");
        assert_eq!(deliver(it, 1, Bulk(0), &[(1, 100, true)]), []);
        assert_eq!(deliver(it, 2, Bulk(0), &[(1, 1 << 20, false)]), []);
        assert_eq!(deliver(it, 3, Bulk(0), &[(1, 100, false)]), []);
        assert_eq!(deliver(it, 4, Bulk(0), &[]), [(1, Quiet)]);
    }

    #[test]
    fn an_overloaded_quiet_queue_sheds_its_heaviest_partitions() {
        let it = &mut Scheduler::default();
        assert_eq!(deliver(it, 0, Quiet, &[(0, 100, false), (1, 20_000, false)]), []);
        assert_eq!(deliver(it, 0, Quiet, &[(2, 15_000, false)]), [(1, Bulk(0))]);
        assert_eq!(it.limits(Quiet).in_flight, 1);
        assert_eq!(deliver(it, 1, Quiet, &[]), []);
        assert_eq!(deliver(it, 2, Quiet, &[]), []);
        assert_eq!(it.limits(Quiet).in_flight, QUIET_IN_FLIGHT);
    }

    #[test]
    fn backlogged_partitions_spread_to_a_queue_that_has_drained() {
        let it = &mut Scheduler::default();
        deliver(it, 0, Quiet, &[0, 1, 2, 3].map(|index| (index, 0, true)));
        deliver(it, 0, Bulk(0), &[(0, 1 << 20, true), (2, 0, true)]);
        deliver(it, 0, Bulk(1), &[(1, 1 << 20, false), (3, 1 << 20, false)]);
        assert_eq!(deliver(it, 1, Quiet, &[]), [(0, Bulk(1))]);
        assert_eq!(deliver(it, 2, Quiet, &[]), []);
    }
}
