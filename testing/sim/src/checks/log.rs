//! The model of a partition's log, as producers and consumers have observed it. Every replica must be a copy of it.

use super::compaction::Keys;
use super::{BatchKey, Checked, RecordId, TopicPartition, Violation, ensure};
use crate::clients::admin::{FOREVER, RECREATED_TOPIC};
use crate::clients::configs::ALTERED_RETENTION_BYTES;
use crate::clients::tiering::{DELETE_ON_DISABLE, ENABLE};
use crate::node::Ended;
use broker::metadata::TopicImage;
use protocol::batch::{BatchView, Limits, iter_batches};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::path::Path;

#[derive(Clone, Default)]
pub(crate) struct Log {
    pub(crate) topic: String,
    index: i32,
    /// The name of the partition's directory.
    pub(crate) name: String,
    pub(crate) compacts: bool,
    /// Records below this offset may be deleted.
    pub(crate) deletable: i64,
    /// The highest log start offset of any replica.
    pub(crate) start: i64,
    /// Everything below was acknowledged, read, or below a high watermark.
    pub(crate) committed: i64,
    /// Offsets that were corrupt on every replica, and that the cluster may therefore discard.
    pub(crate) discarded_offsets: Vec<i64>,
    sent: BTreeMap<BatchKey, Sent>,
    /// The batches that were acknowledged or read, by base offset.
    stored: BTreeMap<i64, Stored>,
    bases: BTreeMap<BatchKey, i64>,
    keys: Keys,
    /// The leader of each leader epoch.
    leaders: BTreeMap<i32, i32>,
    tiering: Tiering,
    /// The highest log start offset that DeleteRecords has requested, or that retention is known to explain.
    explained_start: i64,

    /// The log is on a single-node cluster, so no replica can repair it.
    pub(crate) is_only_copy: bool,
    /// Its files are corrupt: it may return errors and lose records, but never serve wrong ones.
    pub(crate) is_damaged: bool,
    /// The worst way in which a process has ended since the log was last in service.
    pub(super) recovers_from: Option<Ended>,
    /// Its durability may be weaker than `fsync` now.
    pub(crate) is_weak: bool,
    /// Its durability has been weaker at some time, so only the records below `flushed` must survive a power cut.
    pub(crate) was_weak: bool,
    flushed: i64,
    /// The node knew everything below to be flushed when it was damaged, and must not reuse those offsets.
    kept_below: i64,
    /// The highest log start offset before any restart.
    undone_start: i64,
    /// The log directory of the last accepted move, and how often the node had started then.
    pub(crate) moves_to: Option<(&'static str, u64)>,
}

/// Whether its topic is tiered, or may become so.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Tiering {
    #[default]
    Never,
    /// Records leave the log only by request, or by the tightest limits that the topic can have.
    Lasting { retention_bytes: Option<u64>, retention_ms: Option<i64> },
    /// It may be disabled at any time, which deletes the records that are only in the bucket.
    Revocable,
}

#[derive(Clone)]
struct Sent {
    count: u32,
    value_bytes: usize,
    /// The durability has been `fsync` ever since the first attempt.
    is_flushed: bool,
    is_acknowledged: bool,
}

#[derive(Clone)]
struct Stored {
    batch: BatchKey,
    end: i64,
    /// Its leader epoch and its records' timestamp, once it was read.
    read: Option<(i32, i64)>,
    /// Known once it was read.
    size_bytes: Option<usize>,
}

/// What was known of a log when a request was sent. The response must not be older.
pub(crate) struct Bounds {
    pub(crate) start: i64,
    pub(crate) end: i64,
    expired_count: usize,
}

impl Log {
    pub(super) fn new(topic: &TopicImage, index: i32) -> Log {
        let setting = |key: &str| topic.overrides.get(key).map(String::as_str);
        let is_weak = setting("durability").is_some_and(|it| it != "fsync");
        let is_pruned = &*topic.name == "__share_group_state";
        let mut keys = Keys::default();
        keys.drops_tombstones = setting("delete.retention.ms") != Some(FOREVER);
        let tiering = match (setting(ENABLE), setting(DELETE_ON_DISABLE)) {
            (None, _) => Tiering::Never,
            (Some(_), Some(_)) => Tiering::Revocable,
            (Some(_), None) => Tiering::Lasting {
                retention_bytes: setting("retention.bytes").and_then(|first| {
                    [first, ALTERED_RETENTION_BYTES].iter().filter_map(|it| it.parse::<u64>().ok()).min()
                }),
                retention_ms: setting("retention.ms").and_then(|it| it.parse::<i64>().ok()).filter(|ms| *ms >= 0),
            },
        };
        let expires = is_pruned || setting("retention.bytes").is_some() || tiering == Tiering::Revocable;
        Log {
            topic: topic.name.to_string(),
            index,
            name: format!("{}-{index}", topic.name),
            compacts: setting("cleanup.policy") == Some("compact"),
            deletable: if expires { i64::MAX } else { 0 },
            tiering,
            keys,
            is_weak,
            was_weak: is_weak,
            ..Log::default()
        }
    }

    pub(crate) fn place(&self) -> TopicPartition {
        TopicPartition(self.topic.clone(), self.index)
    }

    /// False if a delayed request that has only the topic's name could reach a later topic.
    pub(crate) fn has_unique_name(&self) -> bool {
        self.topic != RECREATED_TOPIC
    }

    pub(crate) fn bounds(&self) -> Bounds {
        Bounds { start: self.start, end: self.committed, expired_count: self.keys.expired.len() }
    }

    /// The newest leader epoch that any node has known.
    pub(crate) fn leader_epoch(&self) -> i32 {
        self.leaders.last_key_value().map_or(-1, |(epoch, _)| *epoch)
    }

    pub(super) fn is_led(&mut self, epoch: i32, id: i32) -> Checked {
        let first = *self.leaders.entry(epoch).or_insert(id);
        ensure!(first == id, "two leaders: {} has {first} and {id} in epoch {epoch}", self.name);
        Ok(())
    }

    /// A batch is sent for the first time.
    pub(crate) fn sends(&mut self, batch: BatchKey, count: u32, value_bytes: usize) {
        self.sent.insert(batch, Sent { count, value_bytes, is_flushed: !self.is_weak, is_acknowledged: false });
    }

    /// DeleteRecords is about to be sent.
    pub(crate) fn permit_deletion(&mut self, offset: i64) {
        self.deletable = self.deletable.max(offset);
        self.explained_start = self.explained_start.max(offset);
    }

    /// All in-sync replicas have acknowledged a batch. Returns the offset after it.
    pub(crate) fn acknowledges(&mut self, batch: BatchKey, base: i64) -> Checked<i64> {
        let is_retry = self.bases.get(&batch) == Some(&base);
        ensure!(
            base >= self.kept_below || is_retry,
            Violation::Replaced { at: self.place(), kept_below: self.kept_below, base }
        );
        let end = self.has_batch(batch, base)?;
        self.sent.entry(batch).and_modify(|sent| sent.is_acknowledged = true);
        if self.sent[&batch].is_flushed {
            self.flushed = self.flushed.max(end);
        }
        Ok(end)
    }

    /// A fetch has returned this batch where offset `next` was due.
    pub(crate) fn reads(&mut self, mut next: i64, view: &BatchView<'_>, known: &Bounds) -> Checked {
        let (base, end) = (view.base_offset(), view.next_offset());
        view.check_crc().map_err(|error| self.phantom(base, error))?;
        let mut time_ms = None;
        for record in view.records(&Limits::default())?.iter() {
            let record = record?;
            let (offset, header) = (record.offset, record.headers().next().and_then(|header| header.value));
            let id = self.has_record(offset, if self.compacts { header } else { record.key }, record.value)?;
            if self.compacts {
                let key = id.keyed().0;
                ensure!(record.key == Some(&[key]), self.phantom(offset, "another key"));
                // Replicas compact independently, so one may have a value whose tombstone another has dropped.
                let mut expired =
                    self.keys.expired.iter().take(if self.is_only_copy { known.expired_count } else { 0 });
                if let Some(&(_, deleted)) = expired.find(|it| it.0 == key && it.1 > offset && !self.is_damaged) {
                    return Err(Violation::ValueBack { at: self.place(), key, deleted, offset }.into());
                }
            }
            self.lacks(next..offset)?;
            (next, time_ms) = (next.max(offset + 1), time_ms.max(Some(record.timestamp)));
        }
        self.lacks(next..end)?;

        // Compaction keeps a batch's offset range. A repair may fill a whole gap with one empty batch.
        let is_exact = !self.is_damaged && (time_ms.is_some() || self.is_only_copy);
        if let Some((first, stored)) = self.stored.range_mut(..end).next_back().filter(|it| is_exact && it.1.end > base)
        {
            let read = time_ms.map(|time_ms| (view.leader_epoch(), time_ms));
            stored.read = stored.read.or(read);
            stored.size_bytes = stored.size_bytes.max(Some(view.size_bytes()));
            let (before, now) = ((*first..stored.end, stored.read), (base..end, read.or(stored.read)));
            ensure!(
                before == now,
                "diverged: {} had the offsets, epoch and time {before:?}, and has {now:?}",
                self.name
            );
        }
        Ok(())
    }

    /// A record was read, which must be one that was sent to this partition.
    pub(crate) fn has_record(&mut self, offset: i64, id: Option<&[u8]>, value: Option<&[u8]>) -> Checked<RecordId> {
        let id = id.and_then(RecordId::from_bytes).ok_or_else(|| self.phantom(offset, "a record without an id"))?;
        let sent = self.sent.get(&id.batch).filter(|sent| id.index < sent.count);
        let sent = sent.ok_or_else(|| self.phantom(offset, format!("{id:?} was not sent here")))?;
        let expected = (!self.compacts || !id.keyed().1).then(|| id.value(sent.value_bytes));
        ensure!(value == expected.as_deref(), self.phantom(offset, format!("{id:?} has another value")));
        self.has_batch(id.batch, offset - i64::from(id.index)).map(|_| id)
    }

    /// A replica has no records at these offsets.
    pub(crate) fn lacks(&mut self, offsets: Range<i64>) -> Checked {
        for offset in offsets.clone().filter(|offset| !self.discarded_offsets.contains(offset)) {
            ensure!(self.compacts, Violation::Skipped { at: self.place(), expected: offset, got: offsets.end });
            self.keys.lacks(offset, || {
                let (base, stored) = self.stored.range(..=offset).next_back().filter(|it| it.1.end > offset)?;
                Some(RecordId { batch: stored.batch, index: (offset - base) as u32 }.keyed().0)
            });
        }
        Ok(())
    }

    /// The current leader has reported its high watermark.
    pub(crate) fn ends_at(&self, end: i64, known: &Bounds) -> Checked {
        // A recovery since the request may have taken back what a topic without `fsync` had committed.
        let from = known.end.min(self.committed);
        ensure!(end >= from || self.is_in_doubt(), Violation::WatermarkWentBack { at: self.place(), from, to: end });
        Ok(())
    }

    /// A replica has reported its log start offset. Each replica has its own.
    pub(crate) fn starts_at(&mut self, start: i64, known: &Bounds) -> Checked {
        let (from, allowed) = (if self.is_only_copy { known.start.min(self.start) } else { 0 }, self.deletable);
        let is_right = (from..=allowed).contains(&start) || self.is_in_doubt();
        ensure!(is_right, Violation::Start { at: self.place(), from, to: start, allowed });
        self.start = self.start.max(start);
        Ok(())
    }

    /// The offsets and timestamps of the batches from `from` on that were read and cannot have been deleted.
    pub(crate) fn times(&self, from: i64) -> impl Iterator<Item = (i64, i64)> {
        let lasts = !self.compacts && !self.is_in_doubt() && self.discarded_offsets.is_empty();
        let stored = self.stored.range(from.max(self.deletable)..).take_while(move |_| lasts);
        stored.filter_map(|(base, stored)| Some((*base, stored.read?.1)))
    }

    /// The keys whose newest known record a fetch has skipped, with that record's offset.
    pub(crate) fn lost_keys(&self) -> Vec<(u8, i64)> {
        // A tombstone without an acknowledgement may have deleted the key, and expired before any consumer read it.
        let may_be_deleted = |key| {
            let mut unseen = self.sent.iter().filter(|(batch, _)| !self.bases.contains_key(batch));
            self.keys.drops_tombstones
                && unseen
                    .any(|(&batch, sent)| (0..sent.count).any(|index| RecordId { batch, index }.keyed() == (key, true)))
        };
        self.keys.lost().filter(|(key, _)| !self.is_damaged && !may_be_deleted(*key)).collect()
    }

    /// Once all was read: whether `offset` has a record that no replica has ever deleted or compacted away.
    pub(crate) fn has_always_had(&self, offset: i64) -> bool {
        // A crash may have undone a deletion.
        let start = if self.deletable == i64::MAX { self.start.max(self.undone_start) } else { self.deletable };
        offset >= start
            && self.stored.range(..=offset).next_back().is_some_and(|(_, stored)| offset < stored.end)
            && !self.discarded_offsets.contains(&offset)
            && (!self.compacts || self.keys.is_newest_value(offset))
    }

    /// Once all was read: no replica has lacked the newest record of a key.
    pub(crate) fn check_compacted(&self) -> Checked {
        let lost = self.lost_keys().pop();
        lost.map_or(Ok(()), |(key, offset)| Err(Violation::ValueLost { at: self.place(), key, offset }.into()))
    }

    /// Batches and offsets map one to one, in the order in which each producer sent. Returns the offset after the
    /// batch.
    fn has_batch(&mut self, batch: BatchKey, base: i64) -> Checked<i64> {
        let end = base + i64::from(self.sent[&batch].count);
        self.committed = self.committed.max(end);
        let before = self.bases.insert(batch, base);
        if before == Some(base) || self.is_damaged {
            return Ok(end);
        }

        // As in Kafka, a replica knows nothing of batches that were deleted before it copied the log.
        let is_remembered = |other: i64| self.is_only_copy || other.min(base) >= self.start;
        if let Some(first) = before.filter(|first| is_remembered(*first)) {
            return Err(Violation::Duplicate { at: self.place(), batch, first, second: base }.into());
        }
        if let Some((&offset, other)) = self.stored.range(..end).next_back().filter(|it| it.1.end > base) {
            let first = other.batch;
            ensure!(
                (offset, first) == (base, batch),
                Violation::Conflict { at: self.place(), offset, first, second: batch }
            );
        }
        for (other, at) in self.bases.range(..batch).next_back().into_iter().chain(self.bases.range(batch..).nth(1)) {
            let is_in_order = other.producer != batch.producer || (*other < batch) == (*at < base);
            ensure!(is_in_order || !is_remembered(*at), Violation::Reordered { at: self.place(), batch, base });
        }

        self.stored.entry(base).or_insert(Stored { batch, end, read: None, size_bytes: None });
        self.learn_keys(base..end);
        Ok(end)
    }

    fn learn_keys(&mut self, bases: Range<i64>) {
        for (&base, &Stored { batch, end, .. }) in self.stored.range(bases).take_while(|_| self.compacts) {
            (base..end).zip(0..).for_each(|(offset, index)| self.keys.has(offset, RecordId { batch, index }.keyed()));
        }
    }

    fn phantom(&self, offset: i64, what: impl ToString) -> Violation {
        Violation::Phantom { at: self.place(), offset, what: what.to_string() }
    }
}

/// What a tiered log may lose.
impl Log {
    pub(crate) fn is_tiered(&self) -> bool {
        self.tiering != Tiering::Never
    }

    /// Whether an operator may disable tiering, and so delete what was uploaded.
    pub(super) fn may_lose_its_tier(&self) -> bool {
        self.tiering == Tiering::Revocable
    }

    /// Whether an uploaded record leaves the manifest only by the log start offset.
    pub(super) fn keeps_its_tier(&self) -> bool {
        matches!(self.tiering, Tiering::Lasting { .. }) && !self.was_weak && !self.is_damaged
    }

    /// The first batch from `from` on that was read: its offset, its leader epoch, and where that epoch may end.
    pub(crate) fn epoch_from(&self, from: i64) -> Option<(i64, i32, RangeInclusive<i64>)> {
        let mut read = self.stored.range(from..).filter_map(|(base, stored)| Some((*base, stored.read?.0, stored.end)));
        let (base, epoch, end) = read.next()?;
        let next_base = read.find(|(_, other, _)| *other > epoch).map_or(i64::MAX, |(base, ..)| base);
        Some((base, epoch, end..=next_base))
    }

    /// Retention counts each record once, in whichever tiers it is. `wall_ms` is `None` if clocks may be wrong.
    pub(super) fn check_retention(&mut self, start: i64, wall_ms: Option<i64>) -> Checked {
        let Tiering::Lasting { retention_bytes, retention_ms } = self.tiering else { return Ok(()) };
        if start <= self.explained_start {
            return Ok(());
        }

        let last_deleted = self.stored.range(..start).next_back().filter(|(_, stored)| stored.end == start);
        let age_ms = last_deleted.and_then(|(_, stored)| Some(wall_ms? - stored.read?.1));
        let is_too_old = retention_ms.is_some_and(|limit_ms| age_ms.is_none_or(|age_ms| age_ms >= limit_ms));
        let kept_bytes = self.size_bytes_max_from(start);
        ensure!(
            is_too_old || retention_bytes.is_some_and(|limit| kept_bytes >= limit),
            "expired early: {} starts at {start}, which leaves at most {kept_bytes} bytes of {retention_bytes:?}, and deletes a \
             record aged {age_ms:?} ms of {retention_ms:?}",
            self.name
        );
        self.explained_start = start;
        Ok(())
    }

    /// A batch without an acknowledgement may be anywhere in the log, even a second time.
    fn size_bytes_max_from(&self, start: i64) -> u64 {
        // This covers the headers of the batch and of each record, also in a converted message set.
        let bound = |sent: &Sent| sent.count as usize * (sent.value_bytes + 128) + 64;
        let kept = self.stored.values().rev().take_while(|stored| stored.end > start);
        let known: usize =
            kept.map(|stored| stored.size_bytes.unwrap_or_else(|| bound(&self.sent[&stored.batch]))).sum();
        let unknown: usize = self.sent.values().filter(|sent| !sent.is_acknowledged).map(bound).sum();
        (known + unknown) as u64
    }
}

/// What a backup must have. `batches` are all that a restore reads of `offsets`.
impl Log {
    /// Whether the cluster itself may have lost committed records. The backup then follows it.
    pub(crate) fn may_have_lost_records(&self) -> bool {
        self.is_damaged || self.was_weak || !self.discarded_offsets.is_empty()
    }

    /// They are a prefix of the log: each known record is at its offset, unless it may have been deleted or compacted
    /// away. The restore has reported the `gaps` as deleted before their upload.
    pub(crate) fn check_restored(&self, offsets: &Range<i64>, gaps: &[Range<i64>], batches: &[u8]) -> Checked {
        let (name, start) = (&self.name, offsets.start);
        if self.may_have_lost_records() {
            return Ok(());
        }
        ensure!(start <= self.deletable, "restore short: {name} starts at {start}, above {}", self.deletable);
        let kept = gaps.iter().find(|gap| gap.end > self.deletable);
        ensure!(kept.is_none(), "restore short: {name} lacks {kept:?}, above {}", self.deletable);

        let restored = self.restored_ids(batches)?;
        for (&base, stored) in self.stored.range(..offsets.end) {
            for offset in base.max(start)..stored.end.min(offsets.end) {
                let (found, wanted) = (restored.get(&offset).copied(), (stored.batch, (offset - base) as u32));
                let may_be_gone = self.compacts || gaps.iter().any(|gap| gap.contains(&offset));
                ensure!(
                    found == Some(wanted) || (found.is_none() && may_be_gone),
                    "restore diverged: {name} has {found:?} at offset {offset}, instead of {wanted:?}"
                );
            }
        }
        Ok(())
    }

    /// Once all was read and backed up: they have the newest value of each key.
    pub(crate) fn check_restored_keys(&self, offsets: &Range<i64>, batches: &[u8]) -> Checked {
        if !self.compacts || self.is_damaged || self.was_weak {
            return Ok(());
        }
        let restored = self.restored_ids(batches)?;
        let lost = offsets.clone().find(|offset| !restored.contains_key(offset) && self.has_always_had(*offset));
        ensure!(lost.is_none(), "restore short: {} lacks the newest value of a key, at {lost:?}", self.name);
        Ok(())
    }

    /// They lack a record of a compacted log at `offsets` only if they have a later one with its key.
    pub(crate) fn check_restored_values(&self, offsets: &Range<i64>, batches: &[u8]) -> Checked {
        // A tombstone that has expired leaves no trace of its key.
        if !self.compacts || self.keys.drops_tombstones {
            return Ok(());
        }
        let key_of = |batch, index| RecordId { batch, index }.keyed().0;
        let restored = self.restored_ids(batches)?;
        let newest = BTreeMap::from_iter(restored.iter().map(|(offset, id)| (key_of(id.0, id.1), *offset)));

        for (&base, stored) in self.stored.range(offsets.clone()) {
            for offset in base..stored.end.min(offsets.end) {
                let key = key_of(stored.batch, (offset - base) as u32);
                let found = newest.get(&key);
                ensure!(found >= Some(&offset), "past lost: {} has key {key} at {found:?}, not at {offset}", self.name);
            }
        }
        Ok(())
    }

    /// The highest log start offset that a replica has been seen with, even if a restart has undone it.
    pub(crate) fn highest_start(&self) -> i64 {
        self.start.max(self.undone_start)
    }

    /// An offset above what may be deleted excuses nothing.
    pub(super) fn record_undone_start(&mut self, start: i64) {
        self.undone_start = self.undone_start.max(start.min(self.deletable));
    }

    /// The batch and the index of the record at each offset.
    fn restored_ids(&self, batches: &[u8]) -> Checked<BTreeMap<i64, (BatchKey, u32)>> {
        let mut ids = BTreeMap::new();
        for view in iter_batches(batches) {
            let view = view?;
            if view.is_control() {
                continue;
            }
            for record in view.records(&Limits::default())?.iter() {
                let record = record?;
                let (offset, header) = (record.offset, record.headers().next().and_then(|header| header.value));
                let id = (if self.compacts { header } else { record.key }).and_then(RecordId::from_bytes);
                let id = id.filter(|id| self.sent.contains_key(&id.batch));
                let id = id.ok_or_else(|| self.phantom(offset, "a restored record that was not sent here"))?;
                ids.insert(offset, (id.batch, id.index));
            }
        }
        Ok(ids)
    }
}

/// What the only copy of a log may lose.
impl Log {
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_damaged || self.recovers_from.is_some()
    }

    /// From now on the durability may be weaker than `fsync`, also for batches that are in flight.
    pub(crate) fn weaken(&mut self) {
        (self.is_weak, self.was_weak) = (true, true);
        self.sent.values_mut().for_each(|sent| sent.is_flushed = false);
    }

    pub(crate) fn damage_at_rest(&mut self, file: &Path) {
        // After a crash, damage to the last writes is indistinguishable from a torn write.
        let is_segment = file.extension().is_some_and(|kind| kind == "log");
        if is_segment && self.recovers_from == Some(Ended::Cleanly) && !self.is_damaged {
            self.kept_below = self.committed;
        }
        self.is_damaged = true;
    }

    /// Also true for a copy in another log directory, whose name has an id appended and the topic truncated to fit.
    pub(super) fn has_file(&self, file: &Path) -> bool {
        file.iter().map(|part| part.to_string_lossy()).any(|part| {
            let copy_of = part.split_once(&format!("-{}.", self.index)).map(|(topic, _)| topic);
            part == self.name
                || copy_of
                    .is_some_and(|topic| topic == self.topic || (part.len() == 255 && self.topic.starts_with(topic)))
        })
    }

    /// The log is back in service after a restart, and ends at `end`.
    pub(super) fn recovered(&mut self, end: i64) -> Checked {
        let ended = self.recovers_from.take();
        let promised = if ended == Some(Ended::PowerCut) && self.was_weak { self.flushed } else { self.committed };
        ensure!(end >= promised || self.is_damaged, Violation::Lost { at: self.place(), promised, end });

        if end < self.committed {
            self.stored.retain(|_, stored| stored.end <= end);
            self.bases.retain(|_, base| *base < end);
            self.keys.truncate(end);
            self.learn_keys(0..end);
            (self.committed, self.flushed) = (end, self.flushed.min(end));
        }
        // As in Kafka, the log start offset is checkpointed asynchronously, so deleted records may come back.
        self.undone_start = self.undone_start.max(self.start);
        self.start = if ended == Some(Ended::Cleanly) { self.start.min(end) } else { 0 };
        Ok(())
    }
}
