//! Tracks the batches that arrived but were not appended, so that a producer's later batches are not appended before
//! the retry. The *retry entries* are those of `first_batches`, `dropped` and `retrying` in [`Producers`].

use super::{BatchSequence, Producers, SequenceError, is_after};
use crate::limits::{OVERTAKING_BATCHES_MAX, PRODUCER_BATCHES_MAX, PRODUCERS_PER_PARTITION_MAX};

/// The minimum time to wait for the retry of a producer's first batch, however often the expiration check runs. It
/// exceeds clients' delivery timeouts.
pub(super) const FIRST_BATCH_WAIT_MS: i64 = 300_000;

/// For a producer that has no batch in the log yet: the lowest sequence number that has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FirstBatch {
    epoch: i16,
    sequence: i32,
    /// The number of batches with a higher sequence that have arrived since the last attempt of this one.
    overtaking_count: usize,
    /// The time of the first expiration check since the batch last arrived, in wall clock milliseconds.
    checked_ms: Option<i64>,
}

/// A producer's first batch that storage has dropped or refused. Its later batches must not be appended before the retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DroppedBatch {
    /// When the producer was last seen, in wall clock milliseconds.
    pub(super) seen_ms: i64,
    pub(super) epoch: i16,
    pub(super) sequence: i32,
}

impl Producers {
    /// Whether `batch` would overtake its producer's first batch, which arrived here and was not appended.
    ///
    /// An unknown producer may start at any sequence, so the retry of that first batch would be out of order forever. A client that does
    /// not pipeline is unaffected if it retries the batch, reuses its sequence (KafkaJS) or bumps its epoch (sarama).
    pub(crate) fn overtakes_first_batch(&self, batch: &BatchSequence) -> bool {
        if marks::injected_bug!("partition: expect sequence 0 from unknown producers")
            && !self.has_batches(batch.producer_id)
        {
            return batch.first > 0;
        }
        let first = self.first_batches.get(&batch.producer_id);
        first.is_some_and(|first| first.epoch == batch.epoch && is_after(batch.first, first.sequence))
    }

    /// Call it for every batch before it is validated, so that [`Producers::overtakes_first_batch`] knows which one is a producer's first.
    pub fn note_arrival(&mut self, batch: &BatchSequence) {
        if self.has_batches(batch.producer_id) {
            return;
        }
        if self.first_batches.len() >= PRODUCERS_PER_PARTITION_MAX {
            self.first_batches.clear();
        }

        let arrived = FirstBatch { epoch: batch.epoch, sequence: batch.first, overtaking_count: 0, checked_ms: None };
        let first = self.first_batches.entry(batch.producer_id).or_insert(arrived);
        if batch.epoch < first.epoch {
            return;
        }
        let is_later = batch.epoch == first.epoch && is_after(batch.first, first.sequence);
        if is_later && first.overtaking_count < OVERTAKING_BATCHES_MAX {
            first.overtaking_count += 1;
        } else {
            *first = arrived;
        }
        self.update_memory_charge();
    }

    /// `batch` is invalid and will not be retried, so later ones must not wait for it.
    pub(in crate::partition) fn record_invalid_batch(&mut self, batch: &BatchSequence) {
        let first = self.first_batches.get(&batch.producer_id);
        if first.is_some_and(|first| (first.epoch, first.sequence) == (batch.epoch, batch.first)) {
            self.first_batches.remove(&batch.producer_id);
            self.update_memory_charge();
        }
    }

    /// Storage has refused `batch`. Those in flight behind it must neither be appended before its retry, nor get a fatal error.
    pub(in crate::partition) fn record_storage_rejection(&mut self, batch: &BatchSequence, now_ms: i64) {
        self.expect_retry(batch.producer_id);
        if batch.first == 0 && !self.has_batches(batch.producer_id) && self.dropped.len() < PRODUCERS_PER_PARTITION_MAX
        {
            self.dropped.insert(batch.producer_id, DroppedBatch { seen_ms: now_ms, epoch: batch.epoch, sequence: 0 });
            self.update_memory_charge();
        }
    }

    /// A batch of the producer has got a retriable error, so its next ones may arrive before the retry.
    pub(in crate::partition) fn expect_retry(&mut self, producer_id: i64) {
        if self.retrying.len() >= PRODUCERS_PER_PARTITION_MAX {
            self.retrying.clear();
        }
        self.retrying.insert(producer_id, PRODUCER_BATCHES_MAX);
        self.update_memory_charge();
    }

    /// Whether the sequence gap before `batch` may be due to a pending retry. Each call uses up one of a few allowed
    /// attempts, so a real gap is reported in the end.
    ///
    /// A reused sequence is never tolerated: KafkaJS would retry its records on another partition instead of reporting the error.
    pub(in crate::partition) fn tolerate_gap(&mut self, batch: &BatchSequence) -> bool {
        let producer_id = batch.producer_id;
        if !matches!(self.check(batch), Err(SequenceError::OutOfOrder { expected, got, .. }) if is_after(got, expected))
        {
            return false;
        }

        let Some(left) = self.retrying.remove(&producer_id) else { return false };
        if left > 1 {
            self.retrying.insert(producer_id, left - 1);
        }
        true
    }

    pub(super) fn check_dropped(&self, batch: &BatchSequence) -> Result<(), SequenceError> {
        let BatchSequence { producer_id, epoch, first: got, .. } = *batch;
        match self.dropped.get(&producer_id) {
            Some(&DroppedBatch { epoch: dropped_epoch, sequence: expected, .. })
                if dropped_epoch == epoch && is_after(got, expected) =>
            {
                Err(SequenceError::OutOfOrder { producer_id, expected, got })
            }
            _ => Ok(()),
        }
    }

    /// Whether any retry is expected.
    pub(in crate::partition) fn has_retry_entries(&self) -> bool {
        self.retry_entry_count() > 0
    }

    /// Removes the retry entries that have expired.
    pub(in crate::partition) fn expire_retry_entries(&mut self, now_ms: i64, expiration_ms: i64) {
        self.first_batches
            .retain(|_, first| now_ms.saturating_sub(*first.checked_ms.get_or_insert(now_ms)) < FIRST_BATCH_WAIT_MS);
        self.retrying.retain(|id, _| self.by_id.contains_key(id));
        self.dropped.retain(|_, dropped| now_ms.saturating_sub(dropped.seen_ms) < expiration_ms);
        self.update_memory_charge();
    }

    pub(super) fn retry_entry_count(&self) -> usize {
        self.first_batches.len() + self.dropped.len() + self.retrying.len()
    }
}
