//! What the frozen logs say about recent transactions. Partitions can be read in any order, each from front to back.

use super::super::baseline::Bounds;
use super::super::checkpoint::Committed;
use crate::PartitionKey;
use crate::group::records::{self, DecodedRecord};
use crate::metadata::region::generation_of;
use crate::metadata::shadow::SHADOW_OFFSETS;
use crate::metadata::{MetadataImage, OFFSETS_TOPIC};
use crate::txn::record;
use crate::txn::state::{State, TRANSACTION_VERSION_2, TxnId};
use protocol::batch::{BatchView, Limits, Marker};
use protocol::region::revoked_from;
use std::collections::{BTreeMap, HashMap};
use std::error::Error;

/// Stands for all input partitions that this region lacks.
const ABSENT: PartitionKey = PartitionKey { topic: protocol::Uuid::ZERO, index: -1 };

/// Identifies a committed transaction, and orders those of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Txn {
    pub(super) producer_id: i64,
    /// Of its markers.
    pub(super) epoch: i16,
    /// [`Txn::ANY_TIME`] under transaction protocol 2, where the epoch is enough.
    pub(super) decided_ms: i64,
}

impl Txn {
    pub(super) const ANY_TIME: i64 = i64::MAX;
}

/// The latest transaction of each producer that has some property, which its earlier ones share.
#[derive(Debug, Default)]
pub(super) struct Frontier(HashMap<i64, Txn>);

impl Frontier {
    pub(super) fn raise(&mut self, txn: Txn) {
        self.0.entry(txn.producer_id).and_modify(|known| *known = txn.max(*known)).or_insert(txn);
    }

    pub(super) fn covers(&self, txn: Txn) -> bool {
        self.0.get(&txn.producer_id).is_some_and(|latest| txn <= *latest)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Txn> {
        self.0.values_mut()
    }
}

/// A decision to commit.
#[derive(Debug)]
pub(super) struct Decision {
    pub(super) txn: Txn,
    /// `None` if this region lacks one of them.
    pub(super) partitions: Option<Vec<PartitionKey>>,
}

/// A marker above the baseline.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ending {
    /// With the offset of its first record, if it has one here.
    Commit(Txn, Option<i64>),
    Abort,
}

/// One producer in one partition.
#[derive(Debug, Default)]
pub(super) struct Writes {
    pub(super) epoch: i16,
    pub(super) endings: Vec<Ending>,
    /// The first offset of its open transaction.
    pub(super) open: Option<i64>,
    /// The first offsets that an interrupted failover has revoked.
    pub(super) revoked: Vec<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    #[default]
    Data,
    Transactions,
    Offsets,
}

/// One partition.
#[derive(Debug, Default)]
pub(super) struct Log {
    pub(super) kind: Kind,
    pub(super) bounds: Bounds,
    pub(super) start: i64,
    pub(super) end: i64,
    /// Where the primary's records end.
    pub(super) copied_end: i64,
    /// The next offset to read.
    pub(super) next: i64,
    /// The primary compacted it above the baseline before it was replicated. The rest of a shadow is then ignored, as if it were lost.
    pub(super) has_gap: bool,
    pub(super) producers: BTreeMap<i64, Writes>,
}

/// A group, and a partition that it consumes.
pub(super) type Cursor = (String, PartitionKey);

/// A commit in an open transaction, with the offset of its record.
type Staged = (Cursor, i64, Committed);

/// The commits of one [`Cursor`].
#[derive(Debug, Default)]
pub(super) struct Commits {
    /// The latest that stands in any case, and the offset of its record.
    pub(super) base: Option<Committed>,
    pub(super) base_offset: i64,
    /// The latest commit outside a transaction above the baseline, such as an offset reset, and the offset of its record.
    pub(super) plain: Option<(i64, Committed)>,
    /// Otherwise checkpoints have replicated it.
    pub(super) is_transactional: bool,
    /// Those of transactions above the baseline, by the offsets of their records.
    pub(super) recent: BTreeMap<i64, (Txn, Committed)>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    pub(super) logs: BTreeMap<PartitionKey, Log>,
    /// Transactions below the baseline.
    pub(super) settled: Frontier,
    /// Transactions that the replicated transaction log reaches.
    pub(super) logged: Frontier,
    /// Above the baseline, in order.
    pub(super) decisions: BTreeMap<TxnId, Vec<Decision>>,
    /// The times of the oldest and the newest of them.
    pub(super) span_ms: Option<(i64, i64)>,
    /// One of them commits offsets.
    pub(super) needs_offsets: bool,
    /// Markers and decisions above the baseline.
    pub(super) entries: usize,
    pub(super) cursors: BTreeMap<Cursor, Commits>,
    /// Offsets that await their marker, by partition and producer id.
    staged: HashMap<(i32, i64), Vec<Staged>>,
}

impl Evidence {
    /// Takes in a partition's next batch.
    pub(super) fn read(
        &mut self,
        image: &MetadataImage,
        key: PartitionKey,
        batch: &BatchView<'_>,
    ) -> Result<(), Box<dyn Error>> {
        let Some(log) = self.logs.get_mut(&key).filter(|log| log.next < batch.next_offset().min(log.end)) else {
            return Ok(());
        };
        let (offset, marker, producer_id) = (batch.base_offset(), Marker::of(batch), batch.producer_id());
        let (kind, is_settled) = (log.kind, offset < log.bounds.settled_below);
        let expected = batch.next_offset() - log.next.max(log.bounds.settled_below);
        log.next = batch.next_offset();

        log.has_gap |= i64::from(batch.record_count()) < expected;
        if kind != Kind::Data && log.has_gap {
            log.next = log.end;
            return Ok(());
        } else if generation_of(batch.leader_epoch()) >= image.generation() {
            log.copied_end = log.copied_end.min(offset);
            if let Some(first) = marker.and_then(|marker| revoked_from(marker, offset)) {
                log.producers.entry(producer_id).or_default().revoked.push(first);
            }
            return Ok(());
        }

        let txn = Txn { producer_id, epoch: batch.producer_epoch(), decided_ms: batch.max_timestamp() };
        if producer_id == Marker::GAP_PRODUCER_ID {
            log.producers.values_mut().for_each(|writes| writes.open = None);
        } else if batch.is_transactional() {
            let writes = log.producers.entry(producer_id).or_default();
            self.entries += usize::from(marker.is_some() && !is_settled);
            writes.epoch = txn.epoch;
            match marker.map(|marker| (marker.is_commit, writes.open.take())) {
                Some((true, _)) if is_settled => self.settled.raise(txn),
                Some((true, first)) => writes.endings.push(Ending::Commit(txn, first)),
                Some((false, _)) if is_settled => {}
                Some((false, _)) => writes.endings.push(Ending::Abort),
                None if batch.record_count() > 0 && !batch.is_control() => _ = writes.open.get_or_insert(offset),
                None => {}
            }
        }

        match (kind, marker) {
            (Kind::Offsets, Some(marker)) => self.end_staged(key.index, txn, marker, is_settled),
            (Kind::Offsets, None) if !batch.is_control() => self.read_offsets(image, key.index, batch, is_settled)?,
            (Kind::Transactions, None) if !batch.is_control() => self.read_states(image, batch, is_settled)?,
            _ => {}
        }
        Ok(())
    }

    /// Whether a recent transaction writes to this topic, or any transaction has consumed it.
    pub(super) fn involves(&self, topic: protocol::Uuid) -> bool {
        let outputs = self.decisions.values().flatten().flat_map(|it| it.partitions.iter().flatten());
        let marked = self.logs.iter().filter(|(_, log)| !log.producers.is_empty()).map(|(key, _)| key);
        let inputs = self.cursors.iter().filter(|(_, it)| it.is_transactional).map(|((_, key), _)| key);
        outputs.chain(marked).chain(inputs).any(|key| key.topic == topic)
    }

    fn read_states(
        &mut self,
        image: &MetadataImage,
        batch: &BatchView<'_>,
        is_settled: bool,
    ) -> Result<(), Box<dyn Error>> {
        for found in batch.records(&Limits::default())?.iter() {
            let found = found?;
            let Some((id, Some(state))) = record::decode(found.key.unwrap_or_default(), found.value)? else { continue };
            let has_own_epoch = state.version >= TRANSACTION_VERSION_2 && state.state == State::PrepareCommit;
            let decided_ms = if has_own_epoch { Txn::ANY_TIME } else { state.updated_ms };
            let txn = Txn { producer_id: state.producer_id, epoch: state.epoch, decided_ms };

            self.logged.raise(txn);
            if is_settled {
                self.settled.raise(txn);
            } else if state.state == State::PrepareCommit {
                // A backup has the offsets topic itself.
                let offsets_topic = image.shadow(SHADOW_OFFSETS).map_or(OFFSETS_TOPIC, |_| SHADOW_OFFSETS);
                let partitions = state.partitions.iter().map(|at| {
                    key_of(image, if &*at.topic == OFFSETS_TOPIC { offsets_topic } else { &at.topic }, at.partition)
                });
                self.entries += 1;
                self.needs_offsets |= state.partitions.iter().any(|at| &*at.topic == OFFSETS_TOPIC);
                self.decisions.entry(id).or_default().push(Decision { txn, partitions: partitions.collect() });
                let (oldest, newest) = self.span_ms.unwrap_or((i64::MAX, i64::MIN));
                self.span_ms = Some((oldest.min(state.updated_ms), newest.max(state.updated_ms)));
            }
        }
        Ok(())
    }

    fn read_offsets(
        &mut self,
        image: &MetadataImage,
        index: i32,
        batch: &BatchView<'_>,
        is_settled: bool,
    ) -> Result<(), Box<dyn Error>> {
        let offset = batch.base_offset();
        for found in batch.records(&Limits::default())?.iter() {
            let found = found?;
            // The group coordinator also skips a record that it cannot decode.
            let Ok(DecodedRecord::Offset { group, at, committed }) =
                records::decode(found.key.unwrap_or_default(), found.value)
            else {
                continue;
            };
            // A local topic of the same name may be a different one.
            let is_other = found.headers().any(|header| records::belongs_to_deleted_topic(header, image));
            let key = key_of(image, &at.topic, at.partition).filter(|_| !is_other).unwrap_or(ABSENT);
            let committed = committed.map(|it| Committed {
                offset: it.offset,
                leader_epoch: it.leader_epoch,
                metadata: Some(it.metadata.to_string()),
            });

            let cursor = (group.as_str().to_owned(), key);
            let commits = self.cursors.entry(cursor.clone()).or_default();
            match committed {
                Some(committed) if batch.is_transactional() => {
                    commits.is_transactional = true;
                    self.staged.entry((index, batch.producer_id())).or_default().push((cursor, offset, committed));
                }
                plain if commits.is_transactional && !is_settled => commits.plain = plain.map(|it| (offset, it)),
                base => *commits = Commits { base, base_offset: offset, ..Commits::default() },
            }
        }
        Ok(())
    }

    fn end_staged(&mut self, index: i32, txn: Txn, marker: Marker, is_settled: bool) {
        let staged = self.staged.remove(&(index, txn.producer_id)).filter(|_| marker.is_commit);
        for (cursor, offset, committed) in staged.unwrap_or_default() {
            // As in the group coordinator, the later record wins, not the later marker.
            match self.cursors.get_mut(&cursor).filter(|commits| commits.base_offset <= offset) {
                Some(commits) if is_settled => (commits.base, commits.base_offset) = (Some(committed), offset),
                Some(commits) => _ = commits.recent.insert(offset, (txn, committed)),
                None => {}
            }
        }
    }
}

fn key_of(image: &MetadataImage, topic: &str, index: i32) -> Option<PartitionKey> {
    Some(PartitionKey { topic: image.topic(topic)?.partition(index)?.topic_id, index })
}
