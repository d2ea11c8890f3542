//! What of one batch stays. First the dirty batches are learned from, then all are thinned; a batch is gone through in pieces, and
//! between two of them everybody else of the shard gets a turn.

use super::offset_map::{CHUNK_BYTES, KeyHash, LiveOffsets, OffsetMap};
use super::pass::CleanError;
use super::throttle::Throttle;
use crate::log::limits::CLEAN_RECORDS;
use crate::shard::Io;
use crate::time::Wall;
use records::batch::{BatchError, BatchView, Limits, Opened, Thinned, Thinner, Walk};
use std::collections::{BTreeMap, BTreeSet};

/// First offsets of aborted transactions, by producer and offset of the marker.
type ByProducer = BTreeMap<(i64, i64), i64>;

/// See the module. It travels with its pass.
pub(crate) struct Filter {
    keys: OffsetMap,
    live: Option<LiveOffsets>,
    /// What has never been cleaned begins here.
    from: i64,
    /// The keys know every record of what was never cleaned below.
    upto: i64,
    wall: Wall,
    delete_retention_ms: i64,
    /// Last offsets of batches that stay even without records.
    last_batches: BTreeSet<i64>,
    /// Base offsets of more such batches.
    pub(crate) first_batches: BTreeSet<i64>,
    /// Tombstones and markers from this offset on stay, however old they are.
    pub(crate) expires_below: i64,
    /// Records of these transactions count for nothing: they go, and no other record goes for their sake.
    aborted: ByProducer,
    /// Producers of which this pass has met records since their last marker, be they gone now.
    in_transaction: BTreeSet<i64>,
    thinner: Thinner,
    limits: Limits,
    /// Keys of the records that are gone through, in order; of those that have none, none.
    hashes: Vec<Option<(KeyHash, i64)>>,
}

/// Why a batch was not gone through.
#[derive(Debug, thiserror::Error)]
pub(super) enum Stuck {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Clean(#[from] CleanError),
}

impl Filter {
    /// For a log that was never cleaned from `from` on.
    pub(crate) fn new(
        keys: OffsetMap,
        from: i64,
        wall: Wall,
        delete_retention_ms: i64,
        last_batches: BTreeSet<i64>,
        aborted: ByProducer,
    ) -> Filter {
        Filter {
            keys,
            live: None,
            from,
            upto: from,
            wall,
            delete_retention_ms,
            last_batches,
            first_batches: BTreeSet::new(),
            expires_below: i64::MAX,
            aborted,
            in_transaction: BTreeSet::new(),
            thinner: Thinner::default(),
            limits: Limits::default(),
            hashes: Vec::new(),
        }
    }

    /// Number of keys.
    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Takes the records of a batch into the keys; the offset of the first one that has no room.
    pub(super) async fn learn(
        &mut self,
        io: &Io,
        throttle: &mut Throttle,
        batch: &BatchView<'_>,
    ) -> Result<Option<i64>, Stuck> {
        let counts = !is_aborted(&self.aborted, batch) || marks::planted!("engine: compaction learns aborted records");
        if batch.is_control() || batch.last_offset() < self.from || !counts {
            return Ok(None);
        }
        let opened = self.open(io, throttle, batch).await?;
        let mut walk = Walk::default();
        loop {
            let from = self.from;
            let goes_on = self.hash_next(&opened, &mut walk, |offset| offset >= from)?;
            for &(key, offset) in self.hashes.iter().flatten() {
                // The first keys hit every chunk, and the kernel clears each one's pages.
                if self.keys.needs_chunk(key) {
                    throttle.pause(io, CHUNK_BYTES).await?;
                }
                if !self.keys.note(key, offset) {
                    return Ok(Some(offset));
                }
            }
            if !goes_on {
                return Ok(None);
            }
            throttle.pause(io, 0).await?;
        }
    }

    /// Everything below `upto` was learned.
    pub(super) async fn learned(&mut self, io: &Io, upto: i64) {
        self.upto = upto;
        self.live = self.keys.live(io, self.from, upto).await;
    }

    /// What [`Filter::thin`] or [`Filter::empty`] made last.
    pub(super) fn rebuilt(&self) -> &[u8] {
        self.thinner.rebuilt()
    }

    /// Takes all records of a batch away.
    pub(super) fn empty(&mut self, batch: &BatchView<'_>) {
        self.thinner.empty(batch);
    }

    /// Gives the memory of the keys back.
    pub(crate) async fn give_back(&mut self, io: &Io) {
        self.live = None;
        self.keys.give_back(io).await;
    }

    /// What stays of a batch; [`Filter::rebuilt`] has it where it is not all of it.
    pub(super) async fn thin(
        &mut self,
        io: &Io,
        throttle: &mut Throttle,
        batch: &BatchView<'_>,
    ) -> Result<Thinned, Stuck> {
        if batch.base_offset() >= self.upto || (batch.is_control() && !batch.is_transactional()) {
            return Ok(Thinned::All);
        }
        if batch.is_control() {
            return self.thin_marker(io, throttle, batch).await;
        }
        if batch.is_transactional() {
            self.in_transaction.insert(batch.producer_id());
        }
        let thinned = self.thin_records(io, throttle, batch).await?;
        let stays =
            self.last_batches.contains(&batch.last_offset()) || self.first_batches.contains(&batch.base_offset());
        if thinned != Thinned::Nothing || !stays {
            return Ok(thinned);
        }
        if batch.record_count() == 0 {
            return Ok(Thinned::All);
        }
        self.thinner.empty(batch);
        Ok(Thinned::Rebuilt)
    }

    /// A marker has to be there as long as records of its transaction are, and for readers who have some of these a while longer: so
    /// it gets its horizon in the first pass that meets none, and goes in one after that (Kafka's `CleanedTransactionMetadata`).
    async fn thin_marker(&mut self, io: &Io, throttle: &mut Throttle, batch: &BatchView<'_>) -> Result<Thinned, Stuck> {
        let (producer_id, offset) = (batch.producer_id(), batch.last_offset());
        if self.in_transaction.remove(&producer_id)
            || self.aborted.contains_key(&(producer_id, offset))
            || self.last_batches.contains(&offset)
        {
            return Ok(Thinned::All);
        }
        if let Some(over) = batch.delete_horizon_ms() {
            // Another replica keeps the transaction's records until it has also compacted those that superseded them here.
            let is_needed = offset >= self.expires_below || self.from > self.expires_below;
            return Ok(if over <= self.wall.0 && !is_needed { Thinned::Nothing } else { Thinned::All });
        }
        let opened = self.open(io, throttle, batch).await?;
        self.thinner.keep(&opened, &mut Walk::default(), usize::MAX, |_| true)?;
        let thinned = self.thinner.decide(&opened, Some(self.wall.0.saturating_add(self.delete_retention_ms)));
        while thinned == Thinned::Rebuilt && !self.thinner.rebuild(&opened) {
            throttle.pause(io, 0).await?;
        }
        Ok(thinned)
    }

    async fn thin_records(
        &mut self,
        io: &Io,
        throttle: &mut Throttle,
        batch: &BatchView<'_>,
    ) -> Result<Thinned, Stuck> {
        if is_aborted(&self.aborted, batch) {
            return Ok(Thinned::Nothing);
        }
        if self.live.as_ref().is_some_and(|live| live.has_none(batch.base_offset(), batch.last_offset())) {
            return Ok(Thinned::Nothing);
        }
        let is_over = batch.last_offset() < self.expires_below
            && batch.delete_horizon_ms().is_some_and(|over| over <= self.wall.0);
        let is_over = is_over || marks::planted!("engine: compaction drops tombstones at once");
        let opened = self.open(io, throttle, batch).await?;
        let mut walk = Walk::default();
        while self.keep_next(&opened, &mut walk, is_over)? {
            throttle.pause(io, 0).await?;
        }
        // A tombstone gets its horizon when everything older with its key is gone, which is known of whole batches only.
        let horizon = self.wall.0.saturating_add(self.delete_retention_ms);
        let thinned = self.thinner.decide(&opened, (batch.last_offset() < self.upto).then_some(horizon));
        while thinned == Thinned::Rebuilt && !self.thinner.rebuild(&opened) {
            throttle.pause(io, 0).await?;
        }
        Ok(thinned)
    }

    /// Hashes the keys of the next records as far as they are `wanted`; true while there are more records.
    fn hash_next(
        &mut self,
        opened: &Opened<'_>,
        walk: &mut Walk,
        wanted: impl Fn(i64) -> bool,
    ) -> Result<bool, BatchError> {
        let Filter { keys, hashes, thinner, .. } = self;
        hashes.clear();
        let goes_on = thinner.look(opened, walk, CLEAN_RECORDS, |record| {
            let key = record.key.filter(|_| wanted(record.offset));
            hashes.push(key.map(|key| (keys.hash(key), record.offset)));
        })?;
        keys.touch(hashes.iter().flatten().map(|&(key, _)| key));
        Ok(goes_on)
    }

    /// Notes which of the next records stay; true while there are more.
    fn keep_next(&mut self, opened: &Opened<'_>, walk: &mut Walk, is_over: bool) -> Result<bool, BatchError> {
        let mut ahead = *walk;
        // What the bits know nobody has to ask for by its key.
        let (upto, known) = (self.upto, self.live.as_ref().map_or(self.upto..self.upto, LiveOffsets::range));
        self.hash_next(opened, &mut ahead, |offset| offset < upto && !known.contains(&offset))?;
        let Filter { keys, live, hashes, thinner, .. } = self;
        let mut hashes = hashes.iter();
        thinner.keep(opened, walk, CLEAN_RECORDS, |record| {
            let key = hashes.next().copied().flatten();
            // As in Kafka, records without a key, from before the topic was compacted, go.
            record.offset >= upto
                || record.key.is_some()
                    && (record.has_value || !is_over)
                    && is_newest(record.offset, keys, live.as_ref(), key)
        })
    }

    async fn open<'a>(&mut self, io: &Io, throttle: &mut Throttle, batch: &BatchView<'a>) -> Result<Opened<'a>, Stuck> {
        let mut opened = self.thinner.open(batch, &self.limits)?;
        while !self.thinner.unpack(&mut opened)? {
            throttle.pause(io, 0).await?;
        }
        Ok(opened)
    }
}

/// Whether a batch is part of a transaction that was aborted.
fn is_aborted(aborted: &ByProducer, batch: &BatchView<'_>) -> bool {
    if aborted.is_empty() || !batch.is_transactional() || batch.is_control() {
        return false;
    }
    let (producer_id, offset) = (batch.producer_id(), batch.base_offset());
    let ended = aborted.range((producer_id, offset)..=(producer_id, i64::MAX)).next();
    ended.is_some_and(|(_, first)| *first <= offset)
}

/// Whether no newer record has this one's key, which was looked for unless the bits know.
fn is_newest(offset: i64, keys: &OffsetMap, live: Option<&LiveOffsets>, key: Option<(KeyHash, i64)>) -> bool {
    let is_missed = marks::planted!("engine: compaction takes the newest record of a key too");
    match key {
        Some((key, _)) if is_missed => keys.newest(key).is_none(),
        Some((key, _)) => keys.newest(key).is_none_or(|newest| newest <= offset),
        None => !is_missed && live.is_some_and(|live| live.has(offset)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::sim::SimWorld;
    use crate::shard::Class;
    use records::batch::BatchBuilder;
    use std::rc::Rc;

    #[test]
    fn the_key_map_grows_by_one_chunk_per_turn() {
        let io = Io::new(Box::new(SimWorld::new(1).driver()));
        let keys = OffsetMap::new(7, u64::MAX, 8 * CHUNK_BYTES);
        let mut filter = Filter::new(keys, 0, io.wall(), 0, BTreeSet::new(), BTreeMap::new());
        let mut throttle =
            Throttle::new(&io, Class::new(&io, 1), Default::default(), Rc::default(), Rc::default(), Rc::default());
        let mut batch = BatchBuilder::new();
        (0..100).for_each(|key| batch.append(0, Some(&[key]), None, &[]));

        let task_io = io.clone();
        let learned = io.spawn_for_result(async move {
            filter.learn(&task_io, &mut throttle, &BatchView::parse(&batch.build()).unwrap().0).await.unwrap()
        });
        let turns = (0..100).position(|_| {
            io.turn(&mut Vec::new());
            learned.take().is_some()
        });
        assert_eq!(turns, Some(8));
    }
}
