//! Keeps the producer state of a shard's partitions within `producer.state.bytes.max`.
//!
//! | Share of the limit | What happens |
//! |---|---|
//! | 7/8 | Idle producers are evicted, oldest first, down to 3/4 |
//! | 1 | A leader refuses producers that the partition does not know |
//! | 3/2 | Markers and replicated batches cannot be refused, so the oldest producers are evicted even if they are not idle |
//!
//! An evicted producer is like one that has expired: it may continue at any sequence.

use super::ask::Failure;
use super::producers::Sequenced;
use super::{PartitionKey, Partitions, accept};
use crate::io::Now;
use crate::limits::{PRODUCER_BYTES, PRODUCER_EVICTION_MS, PRODUCER_IDLE_MS};
use crate::memory::{MemoryLimit, Pool};
use crate::store::Store;
use protocol::ErrorCode;

#[derive(Debug, Default)]
pub(crate) struct ProducerMemory {
    pub(crate) pool: Pool,
    /// No eviction is due before this, in monotonic milliseconds, unless the pool reaches `urgent_bytes`.
    next_eviction_ms: u64,
    urgent_bytes: usize,
}

impl ProducerMemory {
    pub(crate) fn new(bytes_max: usize) -> Self {
        ProducerMemory { pool: Pool::new(bytes_max), ..ProducerMemory::default() }
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.pool.used() >= self.pool.max()
    }

    /// When [`Partitions::evict_producers`] is due, in monotonic milliseconds.
    pub(super) fn next_deadline(&self) -> u64 {
        match self.pool.used() {
            used if used < self.pool.max() / 8 * 7 => u64::MAX,
            used if used < self.urgent_bytes => self.next_eviction_ms,
            _ => 0,
        }
    }
}

impl<S: Store> Partitions<S> {
    /// Refuses the first batch of a producer for which there is no memory. Clients retry, as they do for a full disk.
    #[cold]
    pub(super) fn refuse_new_producer(&mut self, now: Now, key: PartitionKey, batch: &Sequenced) -> Failure {
        // The batches in flight behind it must not overtake its retry.
        self.early_batches.insert(key, batch, now.mono_ms);
        self.producer_memory.pool.warn(now.mono_ms, MemoryLimit::Producers, "a new producer was refused");
        let message = "the broker has no memory for another producer (producer.state.bytes.max); reuse producers";
        accept::failure(ErrorCode::KafkaStorageError, message.to_owned())
    }

    /// Evicts the oldest producers, if that is due.
    pub(crate) fn evict_producers(&mut self, now: Now) {
        if now.mono_ms < self.producer_memory.next_deadline() {
            return;
        }
        let (used, max) = (self.producer_memory.pool.used(), self.producer_memory.pool.max());
        let is_overdrawn = used >= max / 2 * 3;
        let (latest_ms, goal) =
            if is_overdrawn { (i64::MAX, max) } else { (now.wall_ms - PRODUCER_IDLE_MS, max / 4 * 3) };
        if is_overdrawn {
            let consequence = "recent producers are forgotten, so their retries may be stored twice";
            self.producer_memory.pool.warn(now.mono_ms, MemoryLimit::Producers, consequence);
        }

        let mut candidates = Vec::new();
        let mut with_notes = Vec::new();
        for (key, partition) in self.by_key.iter() {
            let idle = partition.producers.evictable().filter(|(seen_ms, _)| *seen_ms <= latest_ms);
            candidates.extend(idle.map(|(seen_ms, id)| (seen_ms, id, *key)));
            with_notes.extend(partition.producers.has_notes().then_some(*key));
        }
        let count = (used - goal).div_ceil(PRODUCER_BYTES);
        if count < candidates.len() {
            candidates.select_nth_unstable(count);
            candidates.truncate(count);
        }

        if !is_overdrawn && !candidates.is_empty() {
            let consequence =
                "producers that were idle for 5 minutes are forgotten, so a later retry may be stored twice";
            self.producer_memory.pool.warn(now.mono_ms, MemoryLimit::Producers, consequence);
        }
        for (_, id, key) in candidates {
            self.by_key.get_mut(&key).into_iter().for_each(|partition| partition.producers.evict(id));
        }
        for key in with_notes {
            let Some(partition) = self.by_key.get_mut(&key) else { continue };
            partition.producers.expire_notes(now.wall_ms, PRODUCER_IDLE_MS);
        }

        let memory = &mut self.producer_memory;
        memory.next_eviction_ms = now.mono_ms + PRODUCER_EVICTION_MS;
        memory.urgent_bytes = (max / 2 * 3).max(memory.pool.used() + max / 4);
    }
}
