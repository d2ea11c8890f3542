//! What a partition remembers of its idempotent producers: the epoch, and the last five batches with their offsets.
//!
//! Here: telling a new batch from a repeated, an old and a misplaced one. Sequences count records and wrap from 2^31 - 1 to 0.
//! The bytes of a snapshot are in `snapshot`, and the limit for all partitions is in `producer_memory`.

use super::transactions::Transactions;
use crate::limits::{
    OVERTAKING_BATCHES_MAX, PRODUCER_BATCHES_MAX, PRODUCER_BYTES, PRODUCER_NOTE_BYTES, PRODUCERS_PER_PARTITION_MAX,
};
use crate::memory::{Charge, Pool};
use protocol::batch::{BatchHeader, Marker, NO_PRODUCER_ID, ProducerBatch};
use protocol::btree::CollectBTree;
use protocol::region::revoked_from;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The producer fields of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequenced {
    /// Producer id, 0 or more.
    pub producer_id: i64,
    /// Its epoch.
    pub epoch: i16,
    /// Sequence of the first record.
    pub first: i32,
    /// Sequence of the last record.
    pub last: i32,
}

impl Sequenced {
    /// Those of a batch that is stored; `None` unless its producer is idempotent.
    pub fn of(header: &BatchHeader) -> Option<Sequenced> {
        (header.producer_id != NO_PRODUCER_ID && header.base_sequence >= 0).then(|| Sequenced {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            first: header.base_sequence,
            last: header.base_sequence.wrapping_add(header.last_offset_delta) & i32::MAX,
        })
    }

    /// Those of a record set that has not been validated yet.
    #[inline(always)]
    pub(crate) fn peek(records: &[u8]) -> Option<Sequenced> {
        // An old message set has no producer, and other bytes in its place.
        let header = records.first_chunk().map(BatchHeader::decode).filter(|header| header.magic == 2)?;
        Sequenced::of(&header)
    }
}

/// A batch that was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// Sequence of the first record.
    pub first: i32,
    /// Sequence of the last record.
    pub last: i32,
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// Largest timestamp, milliseconds: the append time where the topic says so.
    pub timestamp: i64,
}

/// What a client may know of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Active {
    /// The producer.
    pub producer_id: i64,
    /// Its epoch.
    pub epoch: i16,
    /// Sequence of its last record.
    pub last_sequence: i32,
    /// Largest timestamp of its last batch, milliseconds.
    pub last_timestamp: i64,
    /// Of its last marker, -1 before the first.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction, -1 without one.
    pub transaction_start: i64,
}

/// Why a sequenced batch is not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// A newer incarnation of the producer wrote already (INVALID_PRODUCER_EPOCH).
    #[error("producer {producer_id} has epoch {current}, got {got}")]
    StaleEpoch {
        /// The producer.
        producer_id: i64,
        /// The partition's epoch for it.
        current: i16,
        /// The batch's.
        got: i16,
    },
    /// The batch is neither the next one nor a remembered one (OUT_OF_ORDER_SEQUENCE_NUMBER).
    #[error("producer {producer_id}: expected sequence {expected}, got {got}")]
    OutOfOrder {
        /// The producer.
        producer_id: i64,
        /// The sequence that comes next.
        expected: i32,
        /// The batch's first.
        got: i32,
    },
    /// Never returned. A sequence below the remembered batches is [`SequenceError::OutOfOrder`], since its records may be new.
    #[error("producer {producer_id}: sequence {got} was appended before, its offset is no longer known")]
    Forgotten {
        /// The producer.
        producer_id: i64,
        /// The batch's first sequence.
        got: i32,
    },
}

/// One producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Producer {
    pub(super) epoch: i16,
    /// Wall clock of the last append, milliseconds.
    pub(super) seen_ms: i64,
    /// Of that epoch, oldest first. Empty only beside a marker.
    pub(super) batches: VecDeque<Remembered>,
    pub(super) marker: Option<LastMarker>,
}

/// The newest marker of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastMarker {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) coordinator_epoch: i32,
}

impl LastMarker {
    /// The first offset that it revokes, if a region failover wrote it.
    fn revoked_from(self) -> Option<i64> {
        revoked_from(Marker { is_commit: false, coordinator_epoch: self.coordinator_epoch }, self.offset)
    }
}

/// A first batch is waited for at least this long, however often producers are checked for expiry. It exceeds clients' delivery timeouts.
const FIRST_BATCH_WAIT_MS: i64 = 300_000;

/// The lowest batch that has arrived from a producer without an appended one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FirstBatch {
    epoch: i16,
    sequence: i32,
    /// Later batches that have arrived since this one last did.
    overtaking_count: usize,
    /// The first expiration check since it last arrived, in wall clock milliseconds.
    checked_ms: Option<i64>,
}

/// All producers of one partition.
#[derive(Clone, Debug, Default, Eq)]
pub struct Producers {
    by_id: BTreeMap<i64, Producer>,
    /// The eviction order: (`seen_ms`, producer id) for every entry of `by_id`. It would change with nearly every batch, so it is
    /// built only when the table is full.
    by_age: Option<BTreeSet<(i64, i64)>>,
    /// Producers of which storage dropped everything that was remembered: when they were seen, their epoch, and the sequence
    /// of the first batch dropped. What comes behind it must not be taken before it.
    dropped: BTreeMap<i64, (i64, i16, i32)>,
    /// Of producers without an appended batch.
    first_batches: BTreeMap<i64, FirstBatch>,
    /// Producers that were told to retry a batch, with how many more of their batches may have been in flight behind it.
    retrying: BTreeMap<i64, usize>,
    /// What they have begun and ended.
    pub transactions: Transactions,
    /// Follows the sizes of the maps. A known producer's batch does not touch it.
    charge: Charge,
}

impl PartialEq for Producers {
    fn eq(&self, other: &Self) -> bool {
        let Producers { by_id, by_age: _, retrying: _, charge: _, dropped, first_batches, transactions } = self;
        (by_id, dropped, first_batches, transactions)
            == (&other.by_id, &other.dropped, &other.first_batches, &other.transactions)
    }
}

/// The sequence after `last`.
pub(super) fn next(last: i32) -> i32 {
    if last == i32::MAX { 0 } else { last + 1 }
}

/// How far `to` lies behind `from` on the ring of 2^31 sequences.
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

    /// Looks whether `batch` may be appended. `Some` is the earlier append of the very same batch.
    ///
    /// An unknown producer may start at any sequence: its state may have expired or been deleted with its records
    /// (`ProducerAppendInfo.checkSequence` of Kafka 4.3.1).
    pub fn check(&self, batch: &Sequenced) -> Result<Option<Remembered>, SequenceError> {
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
        if marks::planted!("broker: store a repeated batch again") {
            return Ok(None);
        }
        if let Some(same) = known.batches.iter().find(|old| old.first == batch.first && old.last == batch.last) {
            return Ok(Some(*same));
        }
        known.check_next(batch).map(|()| None)
    }

    /// Whether `batch` would overtake its producer's first batch, which arrived here and was not appended.
    ///
    /// An unknown producer may start at any sequence, so the retry of that first batch would be out of order forever. A client that does
    /// not pipeline is unaffected if it retries the batch, reuses its sequence (KafkaJS) or bumps its epoch (sarama).
    pub fn doubts(&self, batch: &Sequenced) -> bool {
        let first = self.first_batches.get(&batch.producer_id);
        first.is_some_and(|first| first.epoch == batch.epoch && is_after(batch.first, first.sequence))
    }

    /// Call it for every batch before it is validated, so that [`Producers::doubts`] knows which one is a producer's first.
    pub fn note_arrival(&mut self, batch: &Sequenced) {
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
        self.recharge();
    }

    /// `batch` is invalid and will not be retried, so later ones must not wait for it.
    pub(super) fn note_invalid(&mut self, batch: &Sequenced) {
        let first = self.first_batches.get(&batch.producer_id);
        if first.is_some_and(|first| (first.epoch, first.sequence) == (batch.epoch, batch.first)) {
            self.first_batches.remove(&batch.producer_id);
            self.recharge();
        }
    }

    /// Storage has refused `batch`. Those in flight behind it must neither be appended before its retry, nor get a fatal error.
    pub(super) fn note_refusal(&mut self, batch: &Sequenced, now_ms: i64) {
        self.expect_retry(batch.producer_id);
        if batch.first == 0 && !self.has_batches(batch.producer_id) && self.dropped.len() < PRODUCERS_PER_PARTITION_MAX
        {
            self.dropped.insert(batch.producer_id, (now_ms, batch.epoch, 0));
            self.recharge();
        }
    }

    /// A batch of the producer has got a retriable error, so its next ones may arrive before the retry.
    pub(super) fn expect_retry(&mut self, producer_id: i64) {
        if self.retrying.len() >= PRODUCERS_PER_PARTITION_MAX {
            self.retrying.clear();
        }
        self.retrying.insert(producer_id, PRODUCER_BATCHES_MAX);
        self.recharge();
    }

    /// Whether that explains a gap before `batch`. Each call counts, so a real gap is reported after a few retries.
    ///
    /// A reused sequence is never excused: KafkaJS would retry its records on another partition instead of reporting the error.
    pub(super) fn excuse_gap(&mut self, batch: &Sequenced) -> bool {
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

    /// Whether it is known which sequence a producer has to go on with.
    pub(super) fn has_batches(&self, producer_id: i64) -> bool {
        self.by_id.get(&producer_id).is_some_and(|known| !known.batches.is_empty())
    }

    /// Whether a newer epoch of the producer is known.
    pub(super) fn is_fenced(&self, producer_id: i64, epoch: i16) -> bool {
        self.by_id.get(&producer_id).is_some_and(|known| epoch < known.epoch)
    }

    /// Whether the producer has a transaction open in that epoch.
    pub(super) fn is_in_transaction(&self, producer_id: i64, epoch: i16) -> bool {
        self.transactions.open_of(producer_id).is_some_and(|open| open.epoch == epoch)
    }

    /// That of a producer's last marker, -1 before the first.
    pub(super) fn coordinator_epoch(&self, producer_id: i64) -> i32 {
        self.by_id.get(&producer_id).and_then(|known| known.marker).map_or(-1, |marker| marker.coordinator_epoch)
    }

    /// Whether a known producer is transactional.
    pub(super) fn has_transactions(&self) -> bool {
        !self.transactions.is_empty() || self.by_id.values().any(|producer| producer.marker.is_some())
    }

    /// The first offset that a region failover has revoked of a known producer.
    pub(super) fn first_revoked(&self) -> Option<i64> {
        self.by_id.values().filter_map(|producer| producer.marker?.revoked_from()).min()
    }

    fn check_dropped(&self, batch: &Sequenced) -> Result<(), SequenceError> {
        let Sequenced { producer_id, epoch, first: got, .. } = *batch;
        match self.dropped.get(&producer_id) {
            Some(&(_, of, expected)) if of == epoch && is_after(got, expected) => {
                Err(SequenceError::OutOfOrder { producer_id, expected, got })
            }
            _ => Ok(()),
        }
    }

    /// Remembers an appended batch.
    pub fn record(&mut self, batch: &Sequenced, base_offset: i64, timestamp: i64, now_ms: i64) {
        let remembered = Remembered {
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
            producer.batches.push_back(remembered);
        });
    }

    /// Takes in the log's next batch, of whatever kind.
    pub fn learn(&mut self, batch: &ProducerBatch, now_ms: i64) {
        let BatchHeader { producer_id, producer_epoch: epoch, base_offset: offset, max_timestamp: timestamp, .. } =
            batch.header;
        if batch.marker.is_some() && producer_id == Marker::GAP_PRODUCER_ID {
            let open: Vec<i64> = self.transactions.open().map(|(id, _)| id).collect();
            return open.into_iter().for_each(|id| self.transactions.end(id, offset, true));
        } else if let Some(marker) = batch.marker {
            let last = LastMarker { offset, timestamp, coordinator_epoch: marker.coordinator_epoch };
            self.update(producer_id, epoch, now_ms, |producer| producer.marker = Some(last));
            return match revoked_from(marker, offset) {
                Some(first) => self.transactions.revoke(producer_id, first, offset),
                None => self.transactions.end(producer_id, offset, marker.is_commit),
            };
        }
        Sequenced::of(&batch.header).into_iter().for_each(|batch| self.record(&batch, offset, timestamp, now_ms));
        if batch.has_transactional_records() {
            self.transactions.add(producer_id, epoch, offset);
        }
    }

    /// Applies `change` to a producer that has just written in `epoch`. A known one stays in place, because a transactional
    /// producer gets a new epoch with every commit.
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
        debug_assert!(!self.dropped.contains_key(&id) && !self.first_batches.contains_key(&id), "only without batches");

        if let Some(by_age) = &mut self.by_age {
            by_age.remove(&(known.seen_ms, id));
            by_age.insert((seen_ms, id));
        }
        (known.epoch, known.seen_ms) = (epoch, seen_ms);
        change(known);
        if had_no_batches {
            self.recharge();
        }
    }

    /// Forgets the batches from offset `from` on: storage dropped them before they were acknowledged.
    pub fn forget_from(&mut self, from: i64) {
        self.transactions.cut(from);
        for (id, producer) in &mut self.by_id {
            let Some(oldest) = producer.batches.front().map(|batch| batch.first) else { continue };
            producer.batches.retain(|batch| batch.base_offset < from);
            if producer.batches.is_empty() && self.dropped.len() < PRODUCERS_PER_PARTITION_MAX {
                self.dropped.insert(*id, (producer.seen_ms, producer.epoch, oldest));
            }
        }
        self.by_id.retain(|_, producer| !producer.batches.is_empty() || producer.marker.is_some());
        self.by_age = None;
        self.recharge();
    }

    /// Forgets producers whose last append was `expiration_ms` ago or earlier, unless they have a transaction open.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.by_id.retain(|id, it| {
            now_ms.saturating_sub(it.seen_ms) < expiration_ms || self.transactions.open_of(*id).is_some()
        });
        self.by_age = None;
        self.expire_notes(now_ms, expiration_ms);
    }

    /// Whether anything is remembered of batches that were not appended.
    pub(super) fn has_notes(&self) -> bool {
        self.note_count() > 0
    }

    /// Forgets what is remembered of such batches after its time.
    pub(super) fn expire_notes(&mut self, now_ms: i64, expiration_ms: i64) {
        self.first_batches
            .retain(|_, first| now_ms.saturating_sub(*first.checked_ms.get_or_insert(now_ms)) < FIRST_BATCH_WAIT_MS);
        self.retrying.retain(|id, _| self.by_id.contains_key(id));
        self.dropped.retain(|_, (seen_ms, ..)| now_ms.saturating_sub(*seen_ms) < expiration_ms);
        self.recharge();
    }

    /// Whether a batch of the producer has arrived here before.
    pub(super) fn knows(&self, producer_id: i64) -> bool {
        self.by_id.contains_key(&producer_id) || self.first_batches.contains_key(&producer_id)
    }

    /// The time of the last append and the id of each producer that has no open transaction. A region failover depends on the
    /// partition's newest marker and on revocations, so their producers are left out too.
    pub(super) fn evictable(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        let newest = self.by_id.values().filter_map(|it| Some(it.marker?.offset)).max();
        let is_needed = move |it: LastMarker| Some(it.offset) == newest || it.revoked_from().is_some();
        self.iter()
            .filter(move |(id, it)| self.transactions.open_of(*id).is_none() && !it.marker.is_some_and(is_needed))
            .map(|(id, it)| (it.seen_ms, id))
    }

    pub(super) fn evict(&mut self, producer_id: i64) {
        self.take(producer_id);
        self.recharge();
    }

    /// From now on these producers count against `memory`.
    pub(super) fn charge_to(&mut self, memory: &Pool) {
        self.charge = memory.charge(0);
        self.recharge();
    }

    /// Takes the state of `other`, and stays charged to the same pool.
    pub(super) fn replace(&mut self, other: Producers) {
        let charge = std::mem::take(&mut self.charge);
        *self = Producers { charge, ..other };
        self.recharge();
    }

    fn recharge(&mut self) {
        self.charge.resize(self.by_id.len() * PRODUCER_BYTES + self.note_count() * PRODUCER_NOTE_BYTES);
    }

    fn note_count(&self) -> usize {
        self.first_batches.len() + self.dropped.len() + self.retrying.len()
    }

    /// Wall clock of a producer's last append, in milliseconds.
    pub(super) fn seen_ms(&self, producer_id: i64) -> Option<i64> {
        self.by_id.get(&producer_id).map(|producer| producer.seen_ms)
    }

    /// Every producer, by id.
    pub fn active(&self) -> impl Iterator<Item = Active> + '_ {
        let known = self.iter().map(|(producer_id, producer)| Active {
            producer_id,
            epoch: producer.epoch,
            last_sequence: producer.batches.back().map_or(-1, |batch| batch.last),
            last_timestamp: producer.last().map_or(-1, |(_, timestamp)| timestamp),
            coordinator_epoch: self.coordinator_epoch(producer_id),
            transaction_start: self.transactions.open_of(producer_id).map_or(-1, |open| open.first),
        });
        let forgotten = self.transactions.open().filter(|(producer_id, _)| !self.by_id.contains_key(producer_id));
        known.chain(forgotten.map(|(producer_id, open)| Active {
            producer_id,
            epoch: open.epoch.max(0),
            last_sequence: -1,
            last_timestamp: -1,
            coordinator_epoch: -1,
            transaction_start: open.first,
        }))
    }

    /// Last offset of each producer's last batch, or of its last marker where it has none.
    pub fn last_offsets(&self) -> impl Iterator<Item = i64> + '_ {
        let of_marker = |producer: &Producer| producer.marker.map(|marker| marker.offset);
        self.by_id.values().filter_map(move |it| it.batches.back().map(|batch| batch.last_offset).or(of_marker(it)))
    }

    pub(super) fn last_batch(&self, producer_id: i64) -> Option<Remembered> {
        self.by_id.get(&producer_id)?.batches.back().copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, &Producer)> {
        self.by_id.iter().map(|(id, producer)| (*id, producer))
    }

    /// The highest of their ids.
    pub fn highest_id(&self) -> Option<i64> {
        self.iter().map(|(id, _)| id).max()
    }

    pub(super) fn put(&mut self, id: i64, producer: Producer) {
        self.take(id);
        while self.by_id.len() >= PRODUCERS_PER_PARTITION_MAX
            && let Some(oldest) = self.next_to_evict()
        {
            self.take(oldest);
        }
        self.dropped.remove(&id);
        self.first_batches.remove(&id);
        if let Some(by_age) = &mut self.by_age {
            by_age.insert((producer.seen_ms, id));
        }
        self.by_id.insert(id, producer);
        self.recharge();
    }

    /// The producer that has been idle longest, if possible one without an open transaction.
    fn next_to_evict(&mut self) -> Option<i64> {
        let by_age =
            self.by_age.get_or_insert_with(|| self.by_id.iter().map(|(id, it)| (it.seen_ms, *id)).collect_set());
        assert_eq!(by_age.len(), self.by_id.len(), "the index follows every change");
        by_age.iter().find(|(_, id)| self.transactions.open_of(*id).is_none()).or(by_age.first()).map(|(_, id)| *id)
    }

    fn take(&mut self, id: i64) -> Option<Producer> {
        let producer = self.by_id.remove(&id)?;
        if let Some(by_age) = &mut self.by_age {
            by_age.remove(&(producer.seen_ms, id));
        }
        Some(producer)
    }
}

impl Producer {
    /// Offset and timestamp of its last batch or marker.
    fn last(&self) -> Option<(i64, i64)> {
        let batch = self.batches.back().map(|batch| (batch.last_offset, batch.timestamp));
        batch.max(self.marker.map(|marker| (marker.offset, marker.timestamp)))
    }

    /// Whether `batch`, of this epoch and none of the remembered ones, comes next.
    fn check_next(&self, batch: &Sequenced) -> Result<(), SequenceError> {
        let producer_id = batch.producer_id;
        let Some(newest) = self.batches.back() else { return Ok(()) };
        let expected = next(newest.last);
        if batch.first == expected {
            return Ok(());
        }
        Err(SequenceError::OutOfOrder { producer_id, expected, got: batch.first })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seq(epoch: i16, first: i32, last: i32) -> Sequenced {
        Sequenced { producer_id: 7, epoch, first, last }
    }

    /// Appends batches of ten records; batch `i` has sequences and offsets `10 i ..= 10 i + 9`.
    fn after(batches: i32) -> Producers {
        let mut producers = Producers::default();
        for i in 0..batches {
            let batch = seq(0, 10 * i, 10 * i + 9);
            assert_eq!(producers.check(&batch), Ok(None));
            producers.record(&batch, i64::from(10 * i), 5, 1000);
        }
        producers
    }

    #[test]
    fn an_old_message_set_has_no_sequence() {
        assert_eq!(Sequenced::peek(&[1; 100]), None);
        assert!(Sequenced::peek(&[2; 100]).is_some());
    }

    #[test]
    fn a_batch_that_storage_refused_excuses_the_gap_behind_it() {
        let mut producers = after(1);
        assert!(!producers.excuse_gap(&seq(0, 20, 29)));
        producers.note_refusal(&seq(0, 10, 19), 1000);
        assert!(producers.excuse_gap(&seq(0, 20, 29)));
    }

    #[test]
    fn a_full_table_evicts_the_producer_that_was_idle_longest() {
        let (mut producers, max) = (Producers::default(), PRODUCERS_PER_PARTITION_MAX as i64);
        // Producer 0 writes again before the eviction index is built, and producer 2 after.
        for (now_ms, producer_id) in (0..).zip((0..max).chain([0, max, 2, max + 1])) {
            producers.record(&Sequenced { producer_id, ..seq(0, 0, 0) }, now_ms, 5, now_ms);
        }
        assert_eq!(Vec::from_iter((0..max + 2).filter(|id| !producers.has_batches(*id))), [1, 3]);
    }

    #[test]
    fn what_may_follow() {
        let producers = after(7);
        let offset_of = |batch| producers.check(&batch).map(|found| found.map(|batch| batch.base_offset));
        assert_eq!(offset_of(seq(0, 70, 79)), Ok(None));
        assert_eq!(offset_of(seq(0, 60, 69)), Ok(Some(60)));
        assert_eq!(offset_of(seq(0, 20, 29)), Ok(Some(20)));
        assert_eq!(offset_of(seq(0, 10, 19)), Err(SequenceError::OutOfOrder { producer_id: 7, expected: 70, got: 10 }));
        assert_eq!(offset_of(seq(0, 80, 89)), Err(SequenceError::OutOfOrder { producer_id: 7, expected: 70, got: 80 }));
        assert_eq!(offset_of(seq(0, 60, 64)), Err(SequenceError::OutOfOrder { producer_id: 7, expected: 70, got: 60 }));
        assert_eq!(offset_of(seq(1, 0, 3)), Ok(None));
        assert_eq!(offset_of(seq(1, 70, 71)), Err(SequenceError::OutOfOrder { producer_id: 7, expected: 0, got: 70 }));
        assert_eq!(offset_of(Sequenced { producer_id: 8, ..seq(3, 500, 501) }), Ok(None));
    }

    fn is_doubted(producers: &mut Producers, epoch: i16, first: i32) -> bool {
        producers.note_arrival(&seq(epoch, first, first + 9));
        producers.doubts(&seq(epoch, first, first + 9))
    }

    #[test]
    fn an_unknown_producer_begins_with_the_lowest_batch_of_its_newest_epoch() {
        let mut producers = Producers::default();
        // None of them is appended.
        let arrivals = [(1, 20), (1, 10), (1, 20), (0, 0), (1, 20), (1, 10), (2, 30)];
        let doubted = arrivals.map(|(epoch, first)| is_doubted(&mut producers, epoch, first));
        assert_eq!(doubted, [false, false, true, false, true, false, false]);
    }

    #[test]
    fn a_first_batch_outlasts_frequent_expiration_checks() {
        let mut producers = Producers::default();
        producers.note_arrival(&seq(0, 0, 9));
        let doubted = [1000, 2000, 1000 + FIRST_BATCH_WAIT_MS].map(|now_ms| {
            producers.expire(now_ms, 1);
            is_doubted(&mut producers, 0, 10)
        });
        assert_eq!(doubted, [true, true, false]);
    }

    #[test]
    fn an_old_epoch_is_fenced() {
        let mut producers = after(1);
        producers.record(&seq(2, 0, 4), 10, 5, 1000);
        let stale = SequenceError::StaleEpoch { producer_id: 7, current: 2, got: 0 };
        assert_eq!(producers.check(&seq(0, 0, 9)), Err(stale));
        assert_eq!(producers.check(&seq(2, 0, 4)).unwrap().unwrap().base_offset, 10);
    }

    #[test]
    fn sequences_wrap() {
        let mut producers = Producers::default();
        producers.record(&seq(0, i32::MAX - 1, i32::MAX), 0, 5, 1000);
        assert_eq!(producers.check(&seq(0, 0, 0)), Ok(None));
        producers.record(&seq(0, 0, 0), 2, 5, 1000);
        let over = seq(0, i32::MAX - 1, 1);
        producers.record(&over, 100, 5, 1000);
        assert_eq!(producers.check(&over).unwrap().unwrap().last_offset, 103);
    }

    #[test]
    fn what_storage_dropped_is_forgotten() {
        let mut producers = after(4);
        producers.forget_from(20);
        assert_eq!(producers.check(&seq(0, 20, 29)), Ok(None));
        assert_eq!(producers.check(&seq(0, 10, 19)).unwrap().unwrap().base_offset, 10);
        producers.forget_from(0);
        assert!(producers.is_empty() && producers.by_age.is_none());
    }

    #[test]
    fn what_follows_a_dropped_batch_is_not_taken_before_it() {
        let mut producers = after(3);
        producers.forget_from(0);
        assert!(matches!(
            producers.check(&seq(0, 10, 19)),
            Err(SequenceError::OutOfOrder { expected: 0, got: 10, .. })
        ));
        assert_eq!(producers.check(&seq(0, 0, 9)), Ok(None));
        assert_eq!(producers.check(&seq(1, 0, 9)), Ok(None), "a new epoch starts anew");
        producers.record(&seq(0, 0, 9), 0, 5, 1000);
        assert_eq!(producers.check(&seq(0, 10, 19)), Ok(None));
    }

    #[test]
    fn silence_expires() {
        let mut producers = after(1);
        producers.record(&Sequenced { producer_id: 9, ..seq(0, 0, 0) }, 10, 5, 2000);
        producers.expire(2500, 1500);
        assert_eq!(producers.iter().map(|(id, _)| id).collect::<Vec<_>>(), [9]);
        producers.expire(3500, 1500);
        assert!(producers.is_empty() && producers.by_age.is_none());
    }
}
