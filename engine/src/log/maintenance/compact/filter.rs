//! Decides which records of a batch compaction retains (the `RecordFilter` of Kafka's `Cleaner`).
//!
//! A batch is processed in pieces, and the shard's other work runs in between.

use super::offset_map::{CHUNK_BYTES, KeyHash, LiveOffsets, OffsetMap};
use super::pass::CleanError;
use super::throttle::Throttle;
use crate::log::limits::CLEAN_RECORDS;
use crate::shard::Io;
use crate::time::Wall;
use records::batch::{BatchError, BatchView, Limits, Opened, Thinned, Thinner, Walk};
use std::collections::{BTreeMap, BTreeSet};

/// The first offset of each aborted transaction, by its producer id and its marker's offset.
type AbortedTransactions = BTreeMap<(i64, i64), i64>;

/// Calling order: [`Filter::map_batch`] for each dirty batch, [`Filter::finish_map`], then [`Filter::clean_batch`] for
/// every batch.
pub(super) struct Filter {
    keys: OffsetMap,
    live: Option<LiveOffsets>,
    /// The first dirty offset.
    from: i64,
    /// The offset map covers the dirty records below this offset.
    upto: i64,
    wall: Wall,
    delete_retention_ms: i64,
    /// The last offset of each producer's last batch, which is kept even without records, for its sequence numbers.
    last_batches: BTreeSet<i64>,
    /// The base offset of the first batch of each leader epoch, which is kept likewise.
    epoch_starts: BTreeSet<i64>,
    /// See [`Filter::keep_tombstones_from`].
    keeps_tombstones_from: i64,
    /// The records of these transactions are removed, and supersede no other record.
    aborted: AbortedTransactions,
    /// The producers with a transactional batch since their last marker, whether or not the pass has retained it.
    in_transaction: BTreeSet<i64>,
    thinner: Thinner,
    limits: Limits,
    /// For each record of the current piece: its key hash and offset, if it has to be looked up.
    hashes: Vec<Option<(KeyHash, i64)>>,
}

/// Why a batch could not be processed.
#[derive(Debug, thiserror::Error)]
pub(super) enum FilterError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Interrupted(#[from] CleanError),
}

impl Filter {
    /// `from` is the first dirty offset.
    pub(super) fn new(
        keys: OffsetMap,
        from: i64,
        wall: Wall,
        delete_retention_ms: i64,
        last_batches: BTreeSet<i64>,
        aborted: AbortedTransactions,
    ) -> Filter {
        Filter {
            keys,
            live: None,
            from,
            upto: from,
            wall,
            delete_retention_ms,
            last_batches,
            epoch_starts: BTreeSet::new(),
            keeps_tombstones_from: i64::MAX,
            aborted,
            in_transaction: BTreeSet::new(),
            thinner: Thinner::default(),
            limits: Limits::default(),
            hashes: Vec::new(),
        }
    }

    /// Keeps the tombstones and transaction markers at and above `offset`, however old they are.
    pub(super) fn keep_tombstones_from(&mut self, offset: i64) {
        self.keeps_tombstones_from = offset;
    }

    /// Keeps the batches with these base offsets, even if they lose all their records.
    pub(super) fn keep_batches_at(&mut self, base_offsets: impl Iterator<Item = i64>) {
        self.epoch_starts.extend(base_offsets);
    }

    pub(super) fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Adds a batch's keys to the offset map. If that becomes full, returns the offset of the first record that did not
    /// fit.
    pub(super) async fn map_batch(
        &mut self,
        io: &Io,
        throttle: &mut Throttle,
        batch: &BatchView<'_>,
    ) -> Result<Option<i64>, FilterError> {
        let is_relevant =
            !is_aborted(&self.aborted, batch) || marks::injected_bug!("engine: compaction indexes aborted records");
        if batch.is_control() || batch.last_offset() < self.from || !is_relevant {
            return Ok(None);
        }
        let opened = self.open(io, throttle, batch).await?;
        let mut walk = Walk::default();
        loop {
            let from = self.from;
            let has_more = self.hash_next(&opened, &mut walk, |offset| offset >= from)?;
            for &(key, offset) in self.hashes.iter().flatten() {
                // The first few keys allocate every chunk, which is slow because the kernel has to zero the pages.
                if self.keys.needs_chunk(key) {
                    throttle.yield_if_due(io, CHUNK_BYTES).await?;
                }
                if !self.keys.put(key, offset) {
                    return Ok(Some(offset));
                }
            }
            if !has_more {
                return Ok(None);
            }
            throttle.yield_if_due(io, 0).await?;
        }
    }

    /// The offset map is complete, and covers the records below `upto`.
    pub(super) async fn finish_map(&mut self, io: &Io, upto: i64) {
        self.upto = upto;
        self.live = self.keys.live_offsets(io, self.from, upto).await;
    }

    /// The batch that [`Filter::clean_batch`] or [`Filter::remove_records`] has built last.
    pub(super) fn rebuilt(&self) -> &[u8] {
        self.thinner.rebuilt()
    }

    /// Builds a copy of the batch without records.
    pub(super) fn remove_records(&mut self, batch: &BatchView<'_>) {
        self.thinner.empty(batch);
    }

    pub(super) async fn free_memory(&mut self, io: &Io) {
        self.live = None;
        self.keys.free_memory(io).await;
    }

    /// Decides how much of a batch is retained. If the batch is rewritten, [`Filter::rebuilt`] returns the result.
    pub(super) async fn clean_batch(
        &mut self,
        io: &Io,
        throttle: &mut Throttle,
        batch: &BatchView<'_>,
    ) -> Result<Thinned, FilterError> {
        if batch.base_offset() >= self.upto || (batch.is_control() && !batch.is_transactional()) {
            return Ok(Thinned::All);
        }
        if batch.is_control() {
            return self.clean_marker(io, throttle, batch).await;
        }
        if batch.is_transactional() {
            self.in_transaction.insert(batch.producer_id());
        }
        let thinned = self.clean_records(io, throttle, batch).await?;
        let keeps_header =
            self.last_batches.contains(&batch.last_offset()) || self.epoch_starts.contains(&batch.base_offset());
        if thinned != Thinned::Nothing || !keeps_header {
            return Ok(thinned);
        }
        if batch.record_count() == 0 {
            return Ok(Thinned::All);
        }
        self.thinner.empty(batch);
        Ok(Thinned::Rebuilt)
    }

    /// A transaction marker must outlive its transaction's records, and then stay a while for consumers that have read
    /// some of them. So it gets a delete horizon in the first pass that finds no such record, and is removed by a pass
    /// after that time (Kafka's `CleanedTransactionMetadata`).
    async fn clean_marker(
        &mut self,
        io: &Io,
        throttle: &mut Throttle,
        batch: &BatchView<'_>,
    ) -> Result<Thinned, FilterError> {
        let (producer_id, offset) = (batch.producer_id(), batch.last_offset());
        if self.in_transaction.remove(&producer_id)
            || self.aborted.contains_key(&(producer_id, offset))
            || self.last_batches.contains(&offset)
        {
            return Ok(Thinned::All);
        }
        if let Some(horizon) = batch.delete_horizon_ms() {
            // Another replica may still have the transaction's records, until its own cleaner reaches the records that
            // superseded them. It needs the marker until then.
            let is_needed = offset >= self.keeps_tombstones_from || self.from > self.keeps_tombstones_from;
            return Ok(if horizon <= self.wall.0 && !is_needed { Thinned::Nothing } else { Thinned::All });
        }
        let opened = self.open(io, throttle, batch).await?;
        self.thinner.keep(&opened, &mut Walk::default(), usize::MAX, |_| true)?;
        let thinned = self.thinner.decide(&opened, Some(self.wall.0.saturating_add(self.delete_retention_ms)));
        while thinned == Thinned::Rebuilt && !self.thinner.rebuild(&opened) {
            throttle.yield_if_due(io, 0).await?;
        }
        Ok(thinned)
    }

    async fn clean_records(
        &mut self,
        io: &Io,
        throttle: &mut Throttle,
        batch: &BatchView<'_>,
    ) -> Result<Thinned, FilterError> {
        if is_aborted(&self.aborted, batch) {
            return Ok(Thinned::Nothing);
        }
        if self.live.as_ref().is_some_and(|live| live.contains_none(batch.base_offset(), batch.last_offset())) {
            return Ok(Thinned::Nothing);
        }
        let is_expired = batch.last_offset() < self.keeps_tombstones_from
            && batch.delete_horizon_ms().is_some_and(|horizon| horizon <= self.wall.0);
        let is_expired = is_expired || marks::injected_bug!("engine: compaction drops tombstones at once");
        let opened = self.open(io, throttle, batch).await?;
        let mut walk = Walk::default();
        while self.keep_next(&opened, &mut walk, is_expired)? {
            throttle.yield_if_due(io, 0).await?;
        }
        // A tombstone gets its delete horizon once all older records with its key are removed. That is certain only if
        // the offset map covers the whole batch.
        let horizon = self.wall.0.saturating_add(self.delete_retention_ms);
        let thinned = self.thinner.decide(&opened, (batch.last_offset() < self.upto).then_some(horizon));
        while thinned == Thinned::Rebuilt && !self.thinner.rebuild(&opened) {
            throttle.yield_if_due(io, 0).await?;
        }
        Ok(thinned)
    }

    /// Hashes the keys of the next piece of records, where their offsets are `wanted`. Returns whether more records
    /// follow.
    fn hash_next(
        &mut self,
        opened: &Opened<'_>,
        walk: &mut Walk,
        wanted: impl Fn(i64) -> bool,
    ) -> Result<bool, BatchError> {
        let Filter { keys, hashes, thinner, .. } = self;
        hashes.clear();
        let has_more = thinner.look(opened, walk, CLEAN_RECORDS, |record| {
            let key = record.key.filter(|_| wanted(record.offset));
            hashes.push(key.map(|key| (keys.hash(key), record.offset)));
        })?;
        keys.prefetch(hashes.iter().flatten().map(|&(key, _)| key));
        Ok(has_more)
    }

    /// Decides which records of the next piece are retained. Returns whether more records follow.
    fn keep_next(&mut self, opened: &Opened<'_>, walk: &mut Walk, is_expired: bool) -> Result<bool, BatchError> {
        let mut ahead = *walk;
        // Records that the bitmap of live offsets covers need no lookup by key.
        let (upto, known) = (self.upto, self.live.as_ref().map_or(self.upto..self.upto, LiveOffsets::range));
        self.hash_next(opened, &mut ahead, |offset| offset < upto && !known.contains(&offset))?;
        let Filter { keys, live, hashes, thinner, .. } = self;
        let mut hashes = hashes.iter();
        thinner.keep(opened, walk, CLEAN_RECORDS, |record| {
            let key = hashes.next().copied().flatten();
            // As in Kafka, records without a key, from before the topic was compacted, are removed.
            record.offset >= upto
                || record.key.is_some()
                    && (record.has_value || !is_expired)
                    && is_latest(record.offset, keys, live.as_ref(), key)
        })
    }

    async fn open<'a>(
        &mut self,
        io: &Io,
        throttle: &mut Throttle,
        batch: &BatchView<'a>,
    ) -> Result<Opened<'a>, FilterError> {
        let mut opened = self.thinner.open(batch, &self.limits)?;
        while !self.thinner.unpack(&mut opened)? {
            throttle.yield_if_due(io, 0).await?;
        }
        Ok(opened)
    }
}

/// Whether a batch is part of an aborted transaction.
fn is_aborted(aborted: &AbortedTransactions, batch: &BatchView<'_>) -> bool {
    if aborted.is_empty() || !batch.is_transactional() || batch.is_control() {
        return false;
    }
    let (producer_id, offset) = (batch.producer_id(), batch.base_offset());
    let ended = aborted.range((producer_id, offset)..=(producer_id, i64::MAX)).next();
    ended.is_some_and(|(_, first)| *first <= offset)
}

/// Whether no later record has this record's key. `key` is `None` if `live` covers the record.
fn is_latest(offset: i64, keys: &OffsetMap, live: Option<&LiveOffsets>, key: Option<(KeyHash, i64)>) -> bool {
    let is_missed = marks::injected_bug!("engine: compaction removes the newest record of a key");
    match key {
        Some((key, _)) if is_missed => keys.latest_offset(key).is_none(),
        Some((key, _)) => keys.latest_offset(key).is_none_or(|newest| newest <= offset),
        None => !is_missed && live.is_some_and(|live| live.contains(offset)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::sim::SimWorld;
    use crate::shard::Semaphore;
    use records::batch::BatchBuilder;
    use std::rc::Rc;

    #[test]
    fn the_offset_map_grows_by_one_chunk_per_turn() {
        let io = Io::new(Box::new(SimWorld::new(1).driver()));
        let keys = OffsetMap::new(7, u64::MAX, 8 * CHUNK_BYTES);
        let mut filter = Filter::new(keys, 0, io.wall(), 0, BTreeSet::new(), BTreeMap::new());
        let mut throttle =
            Throttle::new(&io, Semaphore::new(&io, 1), Default::default(), Rc::default(), Rc::default(), Rc::default());
        let mut batch = BatchBuilder::new();
        (0..100).for_each(|key| batch.append(0, Some(&[key]), None, &[]));

        let task_io = io.clone();
        let mapped = io.spawn_for_result(async move {
            filter.map_batch(&task_io, &mut throttle, &BatchView::parse(&batch.build()).unwrap().0).await.unwrap()
        });
        let turns = (0..100).position(|_| {
            io.turn(&mut Vec::new());
            mapped.take().is_some()
        });
        assert_eq!(turns, Some(8));
    }
}
