//! Process-wide limits for background work, which any shard may use up: byte rates, and the cleaner's memory.

use crate::log::sharing::lock;
use crate::time::Mono;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// A byte rate limit. It stores the time until which earlier work has used up the rate.
#[derive(Debug, Default)]
pub(crate) struct Pacer(AtomicU64);

impl Pacer {
    /// Charges `bytes`, and returns the time that they take at this rate, after all that was charged before.
    pub(crate) fn charge(&self, now: Mono, bytes: u64, bytes_per_s: u64) -> std::ops::Range<Mono> {
        let end = |used_until: u64| used_until.max(now.0).saturating_add(cost_ns(bytes, bytes_per_s));
        let (Ok(before) | Err(before)) = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |at| Some(end(at)));
        Mono(before.max(now.0))..Mono(end(before))
    }

    /// Takes back `bytes` that were charged and not used.
    pub(crate) fn refund(&self, bytes: u64, bytes_per_s: u64) {
        let refunded = |used_until: u64| Some(used_until.saturating_sub(cost_ns(bytes, bytes_per_s)));
        let _ = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, refunded);
    }

    /// Forgets what was charged.
    pub(crate) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

fn cost_ns(bytes: u64, bytes_per_s: u64) -> u64 {
    u64::try_from(u128::from(bytes) * 1_000_000_000 / u128::from(bytes_per_s.max(1))).unwrap_or(u64::MAX)
}

/// The memory for compaction's key maps. One large pass may take all of it, and small ones run side by side.
#[derive(Debug, Default)]
pub(crate) struct KeyMemory(Mutex<Queue>);

#[derive(Debug, Default)]
struct Queue {
    /// The number and the bytes of each ticket, oldest first. Those at the front that fit the limit are admitted.
    tickets: VecDeque<(u64, usize)>,
    admitted: usize,
    next_number: u64,
}

/// A compaction pass's position in the queue for key memory, and then its share. Dropping it releases either.
#[derive(Debug)]
pub(crate) struct KeyMemoryTicket {
    memory: Arc<KeyMemory>,
    number: u64,
    limit_bytes: usize,
}

impl KeyMemory {
    /// Queues for `bytes`, where all passes together may have `limit_bytes`.
    pub(crate) fn request(self: &Arc<Self>, bytes: usize, limit_bytes: usize) -> KeyMemoryTicket {
        let mut queue = lock(&self.0);
        let number = queue.next_number;
        queue.next_number += 1;
        queue.tickets.push_back((number, bytes));
        KeyMemoryTicket { memory: Arc::clone(self), number, limit_bytes }
    }
}

impl KeyMemoryTicket {
    /// Whether the pass may allocate its memory. The first in the queue always may.
    pub(crate) fn is_admitted(&self) -> bool {
        let mut queue = lock(&self.memory.0);
        let at = queue.tickets.partition_point(|(number, _)| *number < self.number);
        let bytes: usize = queue.tickets.range(..=at).map(|(_, bytes)| bytes).sum();
        if at == 0 || bytes <= self.limit_bytes {
            queue.admitted = queue.admitted.max(at + 1);
        }
        at < queue.admitted
    }

    /// How many passes run now, and share the cleaner's rate.
    pub(crate) fn passes(&self) -> usize {
        lock(&self.memory.0).admitted.max(1)
    }
}

impl Drop for KeyMemoryTicket {
    fn drop(&mut self) {
        let mut queue = lock(&self.memory.0);
        let at = queue.tickets.partition_point(|(number, _)| *number < self.number);
        queue.tickets.remove(at);
        queue.admitted -= usize::from(at < queue.admitted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_of_a_rate_queue_behind_each_other() {
        let (pacer, at) = (Pacer::default(), |ms| Mono(0).plus_millis(ms));
        assert_eq!(pacer.charge(at(100), 500, 1000), at(100)..at(600));
        assert_eq!(pacer.charge(at(200), 100, 1000), at(600)..at(700));
        assert_eq!(pacer.charge(at(9000), 100, 1000), at(9000)..at(9100), "idle time earns nothing");
    }

    #[test]
    fn small_passes_run_together_and_do_not_overtake_a_large_one() {
        let memory = Arc::new(KeyMemory::default());
        let [a, b, large, c] = [10, 10, 100, 10].map(|bytes| memory.request(bytes, 100));
        assert_eq!([&a, &b, &large, &c].map(KeyMemoryTicket::is_admitted), [true, true, false, false]);
        assert_eq!(a.passes(), 2);

        drop((a, b));
        assert_eq!((large.is_admitted(), c.is_admitted(), large.passes()), (true, false, 1));
        drop(large);
        assert!(c.is_admitted());
    }
}
