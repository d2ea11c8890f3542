//! Keeps the producer state of a shard's partitions within `producer.state.bytes.max`.
//!
//! | Share of the limit | What happens |
//! |---|---|
//! | 7/8 | Idle producers are evicted, oldest first, down to 3/4 |
//! | 1 | A leader refuses producers that the partition does not know |
//! | 9/8 | A leader refuses new transactions in a partition that has many aborted ones |
//! | 3/2 | Markers cannot be refused, so producers are evicted even if they are not idle |
//!
//! An unknown producer may start at any sequence, so the retry of an evicted producer would be appended twice.
//! [`Cutoffs`] restricts eviction to the producers without that risk.

use super::BatchSequence;
use super::eviction::Cutoffs;
use crate::io::Now;
use crate::limits::{FEW_ABORTED_MAX, PRODUCER_BYTES, PRODUCER_EVICTION_MS, PRODUCER_IDLE_MS};
use crate::memory::{MemoryLimit, Pool};
use crate::partition::replica::purgatory::QueuedAppend;
use crate::partition::request::{ProduceError, ProduceParams, ReplyTo};
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;

/// The memory of the producer state of one shard.
#[derive(Debug, Default)]
pub(crate) struct ProducerMemory {
    pub(crate) pool: Pool,
    /// `producer.id.expiration.ms`.
    pub(crate) expiration_ms: Option<i64>,
    /// No eviction is due before this, in monotonic milliseconds, unless the pool reaches `urgent_bytes`.
    next_eviction_ms: u64,
    urgent_bytes: usize,
}

impl ProducerMemory {
    pub(crate) fn new(bytes_max: usize) -> Self {
        ProducerMemory { pool: Pool::new(bytes_max), ..ProducerMemory::default() }
    }

    #[inline]
    pub(in crate::partition) fn is_full(&self) -> bool {
        self.pool.used() >= self.pool.max()
    }

    /// When [`Partitions::evict_producers`] is due, in monotonic milliseconds.
    pub(in crate::partition) fn next_deadline(&self) -> u64 {
        match self.pool.used() {
            used if used < self.pool.max() / 8 * 7 => u64::MAX,
            used if used < self.urgent_bytes => self.next_eviction_ms,
            _ => 0,
        }
    }
}

impl<S: Storage> Partitions<S> {
    /// Continues [`Partitions::produce`] at the limit, and rejects a batch that needs more memory. The error is not
    /// retriable, because it may take hours until memory is freed.
    #[cold]
    pub(in crate::partition) fn produce_at_memory_limit(
        &mut self,
        now: Now,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: ProduceParams<S::Chunk>,
        batch: &BatchSequence,
    ) {
        let Some(partition) = self.table.get_mut(&key) else { unreachable!("the caller has found the partition") };
        let (producers, memory) = (&mut partition.producers, &mut self.producer_memory);

        let is_new = !producers.is_known(batch.producer_id);
        let may_abort_more =
            producers.transactions.aborted.len() <= FEW_ABORTED_MAX || memory.pool.fits_with_reserve(1);
        let begins_transaction = params.txn_verification.is_some()
            && producers.transactions.open_transaction(batch.producer_id).is_none()
            && producers.check(batch) == Ok(None);
        let message = if is_new {
            memory.pool.warn(now.mono_ms, MemoryLimit::Producers, "a new producer was refused");
            "the broker has no memory for another producer: reuse producers, lower producer.id.expiration.ms, or raise \
             producer.state.bytes.max"
        } else if begins_transaction && !may_abort_more {
            memory.pool.warn(now.mono_ms, MemoryLimit::Producers, "a partition refused a new transaction");
            "the broker has no memory for more aborted transactions: delete this partition's old records, or raise \
             producer.state.bytes.max"
        } else {
            producers.note_arrival(batch);
            return self.submit_append(now, key, QueuedAppend::Produce(reply_to, params));
        };

        // A retriable error such as NOT_LEADER_OR_FOLLOWER takes precedence: the real leader may have free memory.
        let error = match partition.check_can_append(params.acks) {
            Ok(()) => ProduceError::new(ErrorCode::PolicyViolation, message.to_owned()),
            Err(error) => {
                // The batches in flight behind this one must not overtake its retry.
                self.early_batches.insert(key, batch, now.mono_ms);
                error
            }
        };
        self.fail_produce(reply_to, error);
    }

    /// No producer counts as expired while the clock is not trusted, or has jumped within the expiration time.
    fn cutoffs(&mut self, now: Now) -> Cutoffs {
        let jump_age_ms = self.producer_expiration.clock_jump_age_ms(now);
        let is_trusted = |ms: &i64| {
            self.permits_expiry
                && self.features.permits_producer_expiry()
                && jump_age_ms.is_none_or(|age_ms| age_ms >= ms.unsigned_abs())
        };
        let expiration_ms = self.producer_memory.expiration_ms.filter(is_trusted);
        Cutoffs {
            expired_ms: expiration_ms.map_or(i64::MIN, |ms| now.wall_ms.saturating_sub(ms)),
            fenced_ms: now.wall_ms - PRODUCER_IDLE_MS,
        }
    }

    /// Evicts the oldest producers, if that is due.
    pub(crate) fn evict_producers(&mut self, now: Now) {
        if now.mono_ms < self.producer_memory.next_deadline() {
            return;
        }
        let (used, max) = (self.producer_memory.pool.used(), self.producer_memory.pool.max());
        let idle = self.cutoffs(now);
        let (cutoffs, goal) =
            if used >= max / 2 * 3 { (Cutoffs { fenced_ms: i64::MAX, ..idle }, max) } else { (idle, max / 4 * 3) };

        let mut candidates = Vec::new();
        let mut with_retry_entries = Vec::new();
        for (key, partition) in self.table.iter() {
            candidates.extend(partition.producers.evictable(cutoffs).map(|(seen_ms, id)| (seen_ms, id, *key)));
            with_retry_entries.extend(partition.producers.has_retry_entries().then_some(*key));
        }
        let count = (used - goal).div_ceil(PRODUCER_BYTES);
        if count < candidates.len() {
            candidates.select_nth_unstable(count);
            candidates.truncate(count);
        }

        for (_, id, key) in candidates {
            self.table.get_mut(&key).into_iter().for_each(|partition| partition.producers.evict(id));
        }
        for key in with_retry_entries {
            let Some(partition) = self.table.get_mut(&key) else { continue };
            partition.producers.expire_retry_entries(now.wall_ms, PRODUCER_IDLE_MS);
        }

        let memory = &mut self.producer_memory;
        memory.next_eviction_ms = now.mono_ms + PRODUCER_EVICTION_MS;
        memory.urgent_bytes = (max / 2 * 3).max(memory.pool.used() + max / 4);
    }
}
