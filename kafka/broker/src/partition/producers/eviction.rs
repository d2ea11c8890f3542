//! Memory accounting, expiration and eviction of one partition's producers.

use super::{LastMarker, Producer, Producers};
use crate::limits::{ABORTED_BYTES, PRODUCER_BYTES, PRODUCER_RETRY_ENTRY_BYTES, PRODUCERS_PER_PARTITION_MAX};
use crate::memory::Pool;
use protocol::btree::CollectBTree;

/// A producer may be evicted if it was last seen at or before its cutoff, in wall clock milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cutoffs {
    /// The cutoff for producers that have batches. They are evicted only once they have expired.
    pub(super) expired_ms: i64,
    /// The cutoff for producers whose last marker began a new epoch. They have no sequence number to lose, and their
    /// coordinator fences the old epoch.
    pub(super) fenced_ms: i64,
}

impl Producers {
    /// Forgets producers whose last append was `expiration_ms` ago or earlier, unless they have a transaction open.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.by_id.retain(|id, it| {
            now_ms.saturating_sub(it.seen_ms) < expiration_ms || self.transactions.open_transaction(*id).is_some()
        });
        self.by_age = None;
        self.expire_retry_entries(now_ms, expiration_ms);
    }

    /// Recovery runs before the broker has a clock, and leaves the time of the producers' last appends at 0. Their expiration
    /// begins at `now_ms` instead. Earlier releases also wrote that 0 into their snapshots.
    pub(in crate::partition) fn set_unknown_times(&mut self, now_ms: i64) {
        self.by_id.values_mut().filter(|it| it.seen_ms == 0).for_each(|it| it.seen_ms = now_ms);
        self.by_age = None;
    }

    /// Records that the batches below `end` were applied long after their append: by a follower that was catching up,
    /// or from a log without a snapshot.
    pub(in crate::partition) fn record_catch_up_end(&mut self, end: i64) {
        self.catch_up_end = end;
    }

    /// The time of the last append and the id of each producer that can be evicted without the risk of appending a
    /// retry twice. A region failover depends on the partition's newest marker and on revocations, so their producers
    /// are left out.
    pub(super) fn evictable(&self, cutoffs: Cutoffs) -> impl Iterator<Item = (i64, i64)> + '_ {
        let newest = self.by_id.values().filter_map(|it| Some(it.marker?.offset)).max();
        let is_needed = move |it: LastMarker| Some(it.offset) == newest || it.revoked_from().is_some();
        self.iter()
            .filter(move |(id, it)| self.may_evict(*id, it, cutoffs) && !it.marker.is_some_and(is_needed))
            .map(|(id, it)| (it.seen_ms, id))
    }

    fn may_evict(&self, id: i64, producer: &Producer, cutoffs: Cutoffs) -> bool {
        let is_old = match producer.batches.back() {
            None => producer.seen_ms <= cutoffs.fenced_ms,
            // The time of the append is unknown, so the batch's timestamp stands in for it, as it always does in Kafka.
            Some(last) if last.last_offset < self.catch_up_end && last.timestamp >= 0 => {
                last.timestamp.min(producer.seen_ms) <= cutoffs.expired_ms
            }
            Some(_) => producer.seen_ms <= cutoffs.expired_ms,
        };
        is_old && self.transactions.open_transaction(id).is_none()
    }

    /// Calls [`Transactions::trim`](crate::partition::transactions::Transactions::trim), and releases the memory.
    pub(in crate::partition) fn trim_aborted(&mut self, start: i64, first_dirty: i64) {
        self.transactions.trim(start, first_dirty);
        let aborted = &mut self.transactions.aborted;
        if aborted.len() < aborted.capacity() / 4 {
            aborted.shrink_to_fit();
        }
        self.update_memory_charge();
    }

    /// Reduces the state to the snapshot that is uploaded to tiered storage, at an offset below which all markers are
    /// committed. It keeps the open transactions, their producers, and the producers that are still in `live`.
    pub(in crate::partition) fn reduce_to_upload_state(&mut self, live: &Producers) {
        self.transactions.advance_high_watermark(i64::MAX);
        self.transactions.aborted = Default::default();
        self.by_id.retain(|id, _| live.by_id.contains_key(id) || self.transactions.open_transaction(*id).is_some());
        self.by_age = None;
        self.update_memory_charge();
    }

    pub(in crate::partition) fn evict(&mut self, producer_id: i64) {
        self.take(producer_id);
        self.update_memory_charge();
    }

    /// From now on these producers count against `memory`.
    pub(in crate::partition) fn charge_to(&mut self, memory: &Pool) {
        self.charge = memory.charge(0);
        self.update_memory_charge();
    }

    /// Replaces the state with `other`, and stays charged to the same pool.
    ///
    /// The entries for rejected batches are kept: they cannot be rebuilt from the log, and later batches may still be
    /// in flight.
    pub(in crate::partition) fn replace(&mut self, other: Producers) {
        let Producers { charge, mut first_batches, retrying, .. } = std::mem::take(self);
        first_batches.retain(|id, _| !other.has_batches(*id));
        *self = Producers { charge, first_batches, retrying, ..other };
        self.update_memory_charge();
    }

    /// Updates the charge after the size of a map has changed.
    pub(super) fn update_memory_charge(&mut self) {
        let bytes = self.by_id.len() * PRODUCER_BYTES + self.retry_entry_count() * PRODUCER_RETRY_ENTRY_BYTES;
        self.charge.resize(bytes + self.transactions.aborted.len() * ABORTED_BYTES);
    }

    /// Inserts a producer, and evicts others if the partition is at its limit.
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
        self.update_memory_charge();
    }

    /// The producer that has been idle longest, if possible one without an open transaction.
    fn next_to_evict(&mut self) -> Option<i64> {
        let by_age =
            self.by_age.get_or_insert_with(|| self.by_id.iter().map(|(id, it)| (it.seen_ms, *id)).collect_set());
        assert_eq!(by_age.len(), self.by_id.len(), "the index follows every change");
        by_age
            .iter()
            .find(|(_, id)| self.transactions.open_transaction(*id).is_none())
            .or(by_age.first())
            .map(|(_, id)| *id)
    }

    fn take(&mut self, id: i64) -> Option<Producer> {
        let producer = self.by_id.remove(&id)?;
        if let Some(by_age) = &mut self.by_age {
            by_age.remove(&(producer.seen_ms, id));
        }
        Some(producer)
    }
}
