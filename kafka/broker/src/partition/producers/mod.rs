//! A partition's producer state, like Kafka's `ProducerStateManager`: each idempotent producer's epoch and last five batches.
//!
//! This file classifies a batch as new, duplicate, fenced or out of order. Sequence numbers count records, and wrap from 2^31 - 1 to 0.
//! [`transactions`] tracks open and aborted transactions, [`snapshot`] is the state's format on disk, and `memory` enforces the limit
//! for all partitions of a shard.

mod describe;
mod eviction;
pub(super) mod expiration;
pub mod kafka_snapshot;
pub(crate) mod memory;
mod retries;
pub mod snapshot;
pub mod transactions;

#[doc(hidden)]
pub use crate::compat::partition::in_producers::*;

use crate::limits::{PRODUCER_BATCHES_MAX, PRODUCERS_PER_PARTITION_MAX};
use crate::memory::Charge;
use crate::partition::transactions::Transactions;
use protocol::batch::{BatchHeader, Marker, NO_PRODUCER_ID, ProducerBatch, layout};
use protocol::region::revoked_from;
use retries::{DroppedBatch, FirstBatch};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The producer id, producer epoch and sequence numbers of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSequence {
    /// The producer id, which is not negative.
    pub producer_id: i64,
    /// The producer epoch.
    pub epoch: i16,
    /// The sequence number of the first record.
    pub first: i32,
    /// The sequence number of the last record.
    pub last: i32,
}

impl BatchSequence {
    /// Reads a batch's header. `None` unless its producer is idempotent.
    pub fn of(header: &BatchHeader) -> Option<BatchSequence> {
        BatchSequence::from_fields(
            header.producer_id,
            header.producer_epoch,
            header.base_sequence,
            header.last_offset_delta,
        )
    }

    /// Reads the header of a record set that has not been validated yet. Every Produce calls it, so it reads only the fields it needs.
    #[inline(always)]
    pub(crate) fn peek(records: &[u8]) -> Option<BatchSequence> {
        // A legacy message set has other fields at the position of the producer id.
        let header = records.first_chunk::<{ layout::HEADER_LEN }>().filter(|header| header[layout::MAGIC] == 2)?;
        BatchSequence::from_fields(
            i64::from_be_bytes(*header[layout::PRODUCER_ID..].first_chunk()?),
            i16::from_be_bytes(*header[layout::PRODUCER_EPOCH..].first_chunk()?),
            i32::from_be_bytes(*header[layout::BASE_SEQUENCE..].first_chunk()?),
            i32::from_be_bytes(*header[layout::LAST_OFFSET_DELTA..].first_chunk()?),
        )
    }

    #[inline(always)]
    fn from_fields(producer_id: i64, epoch: i16, first: i32, last_offset_delta: i32) -> Option<BatchSequence> {
        let last = first.wrapping_add(last_offset_delta) & i32::MAX;
        (producer_id != NO_PRODUCER_ID && first >= 0).then_some(BatchSequence { producer_id, epoch, first, last })
    }
}

/// One of a producer's last batches, which is retained to recognize a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetainedBatch {
    /// The sequence number of the first record.
    pub first: i32,
    /// The sequence number of the last record.
    pub last: i32,
    /// The offset of the first record.
    pub base_offset: i64,
    /// The offset of the last record.
    pub last_offset: i64,
    /// The largest timestamp in milliseconds, or the log append time if the topic uses it.
    pub timestamp: i64,
}

/// One producer in a DescribeProducers response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub epoch: i16,
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// The largest timestamp of its last batch, in milliseconds.
    pub last_timestamp: i64,
    /// The coordinator epoch of its last marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction, or -1.
    pub transaction_start: i64,
}

/// Why an idempotent producer's batch is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// The producer is fenced by a newer epoch (INVALID_PRODUCER_EPOCH).
    #[error("producer {producer_id} has epoch {current}, got {got}")]
    StaleEpoch {
        /// The producer id.
        producer_id: i64,
        /// The producer's current epoch.
        current: i16,
        /// The batch's epoch.
        got: i16,
    },
    /// The batch is neither the next one nor a retained one (OUT_OF_ORDER_SEQUENCE_NUMBER).
    #[error("producer {producer_id}: expected sequence {expected}, got {got}")]
    OutOfOrder {
        /// The producer id.
        producer_id: i64,
        /// The next sequence number.
        expected: i32,
        /// The batch's first sequence number.
        got: i32,
    },
    /// Never returned. A sequence below the retained batches is [`SequenceError::OutOfOrder`], since its records may be new.
    #[error("producer {producer_id}: sequence {got} was appended before, its offset is no longer known")]
    Forgotten {
        /// The producer id.
        producer_id: i64,
        /// The batch's first sequence.
        got: i32,
    },
}

/// The state of one producer id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::partition) struct Producer {
    pub(in crate::partition) epoch: i16,
    /// The wall clock time of its last append, in milliseconds.
    pub(in crate::partition) seen_ms: i64,
    /// Its last batches in `epoch`, oldest first. It is empty only if there is a marker.
    pub(in crate::partition) batches: VecDeque<RetainedBatch>,
    pub(in crate::partition) marker: Option<LastMarker>,
}

/// The newest marker of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::partition) struct LastMarker {
    pub(in crate::partition) offset: i64,
    pub(in crate::partition) timestamp: i64,
    pub(in crate::partition) coordinator_epoch: i32,
}

impl LastMarker {
    /// The first offset that the marker aborts, if it is a [revocation](protocol::region::revocation).
    fn revoked_from(self) -> Option<i64> {
        revoked_from(Marker { is_commit: false, coordinator_epoch: self.coordinator_epoch }, self.offset)
    }
}

/// All producers of one partition.
#[derive(Clone, Debug, Default, Eq)]
pub struct Producers {
    by_id: BTreeMap<i64, Producer>,
    /// The eviction order: (`seen_ms`, producer id) for every entry of `by_id`. It would change with nearly every batch, so it is
    /// built only when the table is full.
    by_age: Option<BTreeSet<(i64, i64)>>,
    /// The producers that have no retained batch, because storage has dropped or refused their batches.
    dropped: BTreeMap<i64, DroppedBatch>,
    /// The first batch of each producer that has none in the log.
    first_batches: BTreeMap<i64, FirstBatch>,
    /// The producers that got a retriable error, each with the number of further batches that may have been in flight.
    retrying: BTreeMap<i64, usize>,
    /// Batches below this offset may have been applied long after their append, so their producers are older than `seen_ms`.
    catch_up_end: i64,
    /// The producers' open and aborted transactions.
    pub transactions: Transactions,
    /// The memory of the maps, as charged to the shard's pool. A known producer's batch does not change it.
    charge: Charge,
}

impl PartialEq for Producers {
    fn eq(&self, other: &Self) -> bool {
        let Producers {
            by_id,
            by_age: _,
            retrying: _,
            catch_up_end: _,
            charge: _,
            dropped,
            first_batches,
            transactions,
        } = self;
        (by_id, dropped, first_batches, transactions)
            == (&other.by_id, &other.dropped, &other.first_batches, &other.transactions)
    }
}

/// The sequence after `last`.
pub(in crate::partition) fn next_sequence(last: i32) -> i32 {
    if last == i32::MAX { 0 } else { last + 1 }
}

/// The number of steps from `from` to `to` on the ring of 2^31 sequence numbers.
fn distance(from: i32, to: i32) -> i32 {
    to.wrapping_sub(from) & i32::MAX
}

/// Whether `sequence` comes after `other`, by less than half the ring.
fn is_after(sequence: i32, other: i32) -> bool {
    (1..i32::MAX / 2).contains(&distance(other, sequence))
}

impl Producers {
    /// Number of producers.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Whether no producer is known.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Checks a batch's epoch and sequence numbers. For a duplicate, it returns the original.
    ///
    /// An unknown producer may start at any sequence: its state may have expired or been deleted with its records
    /// (`ProducerAppendInfo.checkSequence` of Kafka 4.3.1).
    pub fn check(&self, batch: &BatchSequence) -> Result<Option<RetainedBatch>, SequenceError> {
        let producer_id = batch.producer_id;
        let Some(known) = self.by_id.get(&producer_id) else { return self.check_dropped(batch).map(|()| None) };
        if batch.epoch < known.epoch {
            return Err(SequenceError::StaleEpoch { producer_id, current: known.epoch, got: batch.epoch });
        }
        if batch.epoch > known.epoch {
            return match batch.first {
                0 => Ok(None),
                got => Err(SequenceError::OutOfOrder { producer_id, expected: 0, got }),
            };
        }
        if known.batches.is_empty() {
            return self.check_dropped(batch).map(|()| None);
        }
        if marks::injected_bug!("broker: append a duplicate batch") {
            return Ok(None);
        }
        if let Some(same) = known.batches.iter().find(|old| old.first == batch.first && old.last == batch.last) {
            return Ok(Some(*same));
        }
        known.check_next(batch).map(|()| None)
    }

    /// Whether the producer's next sequence number is known.
    pub(in crate::partition) fn has_batches(&self, producer_id: i64) -> bool {
        self.by_id.get(&producer_id).is_some_and(|known| !known.batches.is_empty())
    }

    /// Whether a newer epoch of the producer is known.
    pub(in crate::partition) fn is_fenced(&self, producer_id: i64, epoch: i16) -> bool {
        self.by_id.get(&producer_id).is_some_and(|known| epoch < known.epoch)
    }

    /// Whether the producer has a transaction open in that epoch.
    pub(in crate::partition) fn is_in_transaction(&self, producer_id: i64, epoch: i16) -> bool {
        self.transactions.open_transaction(producer_id).is_some_and(|open| open.epoch == epoch)
    }

    /// The coordinator epoch of a producer's last marker, or -1.
    pub(in crate::partition) fn coordinator_epoch(&self, producer_id: i64) -> i32 {
        self.by_id.get(&producer_id).and_then(|known| known.marker).map_or(-1, |marker| marker.coordinator_epoch)
    }

    /// Whether a known producer is transactional.
    pub(in crate::partition) fn has_transactions(&self) -> bool {
        !self.transactions.is_empty() || self.by_id.values().any(|producer| producer.marker.is_some())
    }

    /// The lowest offset that a region failover has revoked, among the known producers.
    pub(in crate::partition) fn first_revoked(&self) -> Option<i64> {
        self.by_id.values().filter_map(|producer| producer.marker?.revoked_from()).min()
    }

    /// Records an appended batch.
    pub fn record(&mut self, batch: &BatchSequence, base_offset: i64, timestamp: i64, now_ms: i64) {
        let retained = RetainedBatch {
            first: batch.first,
            last: batch.last,
            base_offset,
            last_offset: base_offset + i64::from(distance(batch.first, batch.last)),
            timestamp,
        };
        self.update(batch.producer_id, batch.epoch, now_ms, |producer| {
            if producer.batches.len() == PRODUCER_BATCHES_MAX {
                producer.batches.pop_front();
            }
            producer.batches.push_back(retained);
        });
    }

    /// Applies the log's next data batch or transaction marker, without validating it.
    pub(crate) fn apply_batch(&mut self, batch: &ProducerBatch, now_ms: i64) {
        let BatchHeader { producer_id, producer_epoch: epoch, base_offset: offset, max_timestamp: timestamp, .. } =
            batch.header;
        // With this marker a mirror skips records that its source has deleted. It ends every open transaction.
        if batch.marker.is_some() && producer_id == Marker::GAP_PRODUCER_ID {
            let open: Vec<i64> = self.transactions.open().map(|(id, _)| id).collect();
            return open.into_iter().for_each(|id| self.transactions.end(id, offset, true));
        } else if let Some(marker) = batch.marker {
            let last = LastMarker { offset, timestamp, coordinator_epoch: marker.coordinator_epoch };
            self.update(producer_id, epoch, now_ms, |producer| producer.marker = Some(last));
            match revoked_from(marker, offset) {
                Some(first) => self.transactions.revoke(producer_id, first, offset),
                None => self.transactions.end(producer_id, offset, marker.is_commit),
            }
            return self.update_memory_charge();
        }
        BatchSequence::of(&batch.header).into_iter().for_each(|batch| self.record(&batch, offset, timestamp, now_ms));
        if batch.has_transactional_records() {
            self.transactions.add(producer_id, epoch, offset);
        }
    }

    /// Applies `change` to a producer that has just written in `epoch`. An existing entry is updated in place even if
    /// the epoch changes, because a transactional producer gets a new epoch with every commit.
    fn update(&mut self, id: i64, epoch: i16, seen_ms: i64, change: impl FnOnce(&mut Producer)) {
        let Some(known) = self.by_id.get_mut(&id) else {
            let mut new = Producer { epoch, seen_ms, batches: VecDeque::new(), marker: None };
            change(&mut new);
            return self.put(id, new);
        };

        let had_no_batches = known.batches.is_empty();
        if had_no_batches {
            self.dropped.remove(&id);
            self.first_batches.remove(&id);
        } else if known.epoch != epoch {
            known.batches.clear();
        }
        debug_assert!(
            !self.dropped.contains_key(&id) && !self.first_batches.contains_key(&id),
            "a producer with batches has a retry entry"
        );

        if let Some(by_age) = &mut self.by_age {
            by_age.remove(&(known.seen_ms, id));
            by_age.insert((seen_ms, id));
        }
        (known.epoch, known.seen_ms) = (epoch, seen_ms);
        change(known);
        if had_no_batches {
            self.update_memory_charge();
        }
    }

    /// Forgets the batches from offset `from` on, which storage has truncated or dropped.
    pub(crate) fn truncate_to(&mut self, from: i64) {
        self.transactions.truncate_to(from);
        self.catch_up_end = self.catch_up_end.min(from);
        for (id, producer) in &mut self.by_id {
            let Some(oldest) = producer.batches.front().map(|batch| batch.first) else { continue };
            producer.batches.retain(|batch| batch.base_offset < from);
            if producer.batches.is_empty() && self.dropped.len() < PRODUCERS_PER_PARTITION_MAX {
                self.dropped
                    .insert(*id, DroppedBatch { seen_ms: producer.seen_ms, epoch: producer.epoch, sequence: oldest });
            }
        }
        self.by_id.retain(|_, producer| !producer.batches.is_empty() || producer.marker.is_some());
        self.by_age = None;
        self.update_memory_charge();
    }

    /// Completes a state that has only the batches from `offset` on, with those of a whole state at or above that offset.
    pub(in crate::partition) fn add_batches_below(&mut self, whole: &Producers, offset: i64) {
        for (id, older) in whole.iter() {
            let known = self.by_id.get(&id);
            let mut merged =
                known.cloned().unwrap_or_else(|| Producer { batches: VecDeque::new(), marker: None, ..*older });
            if merged.epoch != older.epoch {
                continue;
            }
            let room = PRODUCER_BATCHES_MAX - merged.batches.len();
            for batch in older.batches.iter().rev().filter(|batch| batch.last_offset < offset).take(room) {
                // A retry that was appended again meanwhile has restarted the sequence.
                if merged.batches.front().is_some_and(|next| next.first != next_sequence(batch.last)) {
                    break;
                }
                merged.batches.push_front(*batch);
            }
            merged.marker = merged.marker.or(older.marker.filter(|marker| marker.offset < offset));
            if merged.last().is_some() && known != Some(&merged) {
                self.put(id, merged);
            }
        }
    }

    /// Whether a batch of the producer has arrived here before.
    pub(in crate::partition) fn is_known(&self, producer_id: i64) -> bool {
        self.by_id.contains_key(&producer_id) || self.first_batches.contains_key(&producer_id)
    }

    /// The wall clock time of a producer's last append, in milliseconds.
    pub(in crate::partition) fn seen_ms(&self, producer_id: i64) -> Option<i64> {
        self.by_id.get(&producer_id).map(|producer| producer.seen_ms)
    }

    /// Every known producer in order of id, then those of which only an open transaction is known.
    pub fn active(&self) -> impl Iterator<Item = ActiveProducer> + '_ {
        let known = self.iter().map(|(producer_id, producer)| ActiveProducer {
            producer_id,
            epoch: producer.epoch,
            last_sequence: producer.batches.back().map_or(-1, |batch| batch.last),
            last_timestamp: producer.last().map_or(-1, |(_, timestamp)| timestamp),
            coordinator_epoch: self.coordinator_epoch(producer_id),
            transaction_start: self.transactions.open_transaction(producer_id).map_or(-1, |open| open.first),
        });
        let forgotten = self.transactions.open().filter(|(producer_id, _)| !self.by_id.contains_key(producer_id));
        known.chain(forgotten.map(|(producer_id, open)| ActiveProducer {
            producer_id,
            epoch: open.epoch.max(0),
            last_sequence: -1,
            last_timestamp: -1,
            coordinator_epoch: -1,
            transaction_start: open.first,
        }))
    }

    /// The last offset of each producer's last batch, or of its last marker if it has no batch.
    pub fn last_offsets(&self) -> impl Iterator<Item = i64> + '_ {
        let of_marker = |producer: &Producer| producer.marker.map(|marker| marker.offset);
        self.by_id.values().filter_map(move |it| it.batches.back().map(|batch| batch.last_offset).or(of_marker(it)))
    }

    pub(in crate::partition) fn last_batch(&self, producer_id: i64) -> Option<RetainedBatch> {
        self.by_id.get(&producer_id)?.batches.back().copied()
    }

    pub(in crate::partition) fn iter(&self) -> impl Iterator<Item = (i64, &Producer)> {
        self.by_id.iter().map(|(id, producer)| (*id, producer))
    }

    /// The highest producer id.
    pub fn highest_id(&self) -> Option<i64> {
        self.iter().map(|(id, _)| id).max()
    }
}

impl Producer {
    /// The offset and timestamp of its last batch or marker.
    fn last(&self) -> Option<(i64, i64)> {
        let batch = self.batches.back().map(|batch| (batch.last_offset, batch.timestamp));
        batch.max(self.marker.map(|marker| (marker.offset, marker.timestamp)))
    }

    /// Checks that `batch`, which has this epoch and is not a duplicate, has the next sequence number.
    fn check_next(&self, batch: &BatchSequence) -> Result<(), SequenceError> {
        let producer_id = batch.producer_id;
        let Some(newest) = self.batches.back() else { return Ok(()) };
        let expected = next_sequence(newest.last);
        if batch.first == expected {
            return Ok(());
        }
        Err(SequenceError::OutOfOrder { producer_id, expected, got: batch.first })
    }
}

#[cfg(test)]
mod tests;
