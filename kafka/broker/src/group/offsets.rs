//! The committed offsets of a group. Only durable ones can be fetched. Commits in flight are counted, so that a
//! deletion covers them too. A transactional offset is pending until its transaction marker arrives. Among several
//! commits, the one with the latest record wins, regardless of the order of their markers.

use super::ids::GroupId;
use super::limits::{GROUP_BYTES, OFFSET_BYTES, OFFSET_METADATA_BYTES, OFFSET_TOPIC_BYTES, REGULAR_NAME_BYTES_MAX};
use crate::memory::{Charge, Pool};
use std::collections::BTreeMap;
use std::sync::Arc;

/// One partition of one topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TopicPartition {
    /// The topic name.
    pub(crate) topic: Arc<str>,
    /// The partition index.
    pub(crate) partition: i32,
}

/// The indexes of each topic, in order.
pub(crate) fn by_topic<'a>(all: impl IntoIterator<Item = &'a TopicPartition>) -> BTreeMap<Arc<str>, Vec<i32>> {
    let mut topics: BTreeMap<_, Vec<_>> = BTreeMap::new();
    all.into_iter().for_each(|at| topics.entry(Arc::clone(&at.topic)).or_default().push(at.partition));
    topics
}

/// One committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Committed {
    /// The next offset to be read.
    pub(crate) offset: i64,
    /// Leader epoch of the last record read; -1 when unknown.
    pub(crate) leader_epoch: i32,
    /// The client's metadata string, which is opaque to the coordinator.
    pub(crate) metadata: Arc<str>,
    /// When it was committed, milliseconds since the Unix epoch.
    pub(crate) committed_ms: i64,
    /// When it expires, if the client requested its own retention (OffsetCommit versions 2–4).
    pub(crate) expires_ms: Option<i64>,
}

impl Committed {
    /// The memory that the offset's metadata string needs beyond [`OFFSET_BYTES`].
    fn extra_bytes(&self) -> usize {
        self.metadata.len().saturating_sub(OFFSET_METADATA_BYTES)
    }
}

#[derive(Clone, Debug, Default)]
struct Slot {
    durable: Option<Committed>,
    /// The number of commits in flight.
    writing: u32,
    /// How many of those are transactional.
    writing_transactional: u32,
    /// Transactional offsets that are durable but have no marker yet, by producer id, oldest first. All are newer than
    /// `durable`.
    pending_transactional: Vec<(i64, Committed)>,
}

impl Slot {
    fn is_empty(&self) -> bool {
        self.writing == 0 && self.durable.is_none() && self.pending_transactional.is_empty()
    }

    fn replace(&mut self, committed: Committed) {
        self.durable = Some(committed);
        // The later record wins, so this offset supersedes the pending transactional offsets, which the injected bug's
        // name calls "staged".
        if !marks::injected_bug!("coordinator: let a staged offset win by its marker") {
            self.pending_transactional.clear();
        }
    }

    fn add_pending_transactional(&mut self, producer_id: i64, committed: Committed) {
        self.pending_transactional.retain(|(of, _)| *of != producer_id);
        self.pending_transactional.push((producer_id, committed));
    }

    fn bytes(&self, offset_bytes: usize) -> usize {
        let pending_transactional =
            self.pending_transactional.iter().map(|(_, committed)| OFFSET_BYTES + committed.extra_bytes());
        offset_bytes + self.durable.as_ref().map_or(0, Committed::extra_bytes) + pending_transactional.sum::<usize>()
    }
}

/// Offsets by topic and partition.
#[derive(Clone, Debug)]
pub(crate) struct Offsets {
    /// Invariant: no inner map and no slot is empty.
    topics: BTreeMap<Arc<str>, BTreeMap<i32, Slot>>,
    /// The minimum memory of each slot, in bytes.
    offset_bytes: usize,
    /// The memory of the group and all its offsets.
    charge: Charge,
}

impl Offsets {
    /// Creates an empty set of offsets.
    pub(crate) fn new(group: &GroupId) -> Self {
        // An oversized group id counts once per offset: deleting the group encodes a tombstone for every offset at
        // once, and each tombstone repeats the id.
        let id_bytes = group.as_str().len();
        let offset_bytes = OFFSET_BYTES + if id_bytes > REGULAR_NAME_BYTES_MAX { id_bytes } else { 0 };
        let mut charge = Charge::default();
        charge.resize(GROUP_BYTES + id_bytes);
        Offsets { topics: BTreeMap::new(), offset_bytes, charge }
    }

    pub(crate) fn charge_to(&mut self, memory: &Pool) {
        self.charge = memory.charge(self.bytes());
    }

    /// Estimated bytes in memory, with the group itself.
    pub(crate) fn bytes(&self) -> usize {
        self.charge.bytes()
    }

    /// The bytes that a commit would add permanently. Replacing an offset adds nothing unless its metadata grows. That
    /// also holds in a transaction, unless another producer has a pending transactional offset for the same partition.
    pub(crate) fn growth<'a>(
        &self,
        commit: impl Iterator<Item = (&'a TopicPartition, &'a Committed)>,
        producer_id: Option<i64>,
    ) -> usize {
        let (mut bytes, mut last_topic) = (0, None);
        for (at, committed) in commit {
            let slots = self.topics.get(&at.topic);
            if last_topic.replace(&at.topic) != Some(&at.topic) && slots.is_none() {
                bytes += OFFSET_TOPIC_BYTES;
            }

            let has_other_pending_producer =
                |slot: &Slot| producer_id.is_some_and(|id| slot.pending_transactional.iter().any(|(of, _)| *of != id));
            bytes +=
                match slots.and_then(|slots| slots.get(&at.partition)).filter(|slot| !has_other_pending_producer(slot))
                {
                    Some(slot) => {
                        committed.extra_bytes().saturating_sub(slot.durable.as_ref().map_or(0, Committed::extra_bytes))
                    }
                    None => self.offset_bytes + committed.extra_bytes(),
                };
        }
        bytes
    }

    /// Whether there are no offsets, not even in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// The durable offset.
    pub(crate) fn find(&self, topic: &str, partition: i32) -> Option<&Committed> {
        self.topics.get(topic)?.get(&partition)?.durable.as_ref()
    }

    /// Whether there is an offset, durable or being written.
    pub(crate) fn holds(&self, topic: &str, partition: i32) -> bool {
        self.topics.get(topic).is_some_and(|partitions| partitions.contains_key(&partition))
    }

    /// All durable offsets.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, i32, &Committed)> {
        let all = self.topics.iter().flat_map(|(topic, slots)| slots.iter().map(move |(p, slot)| (topic, *p, slot)));
        all.filter_map(|(topic, partition, slot)| Some((topic, partition, slot.durable.as_ref()?)))
    }

    /// The partitions that have an offset, whether durable, pending in a transaction, or being written.
    pub(crate) fn keys(&self) -> Vec<TopicPartition> {
        self.keys_if(|_, _| true)
    }

    /// Like [`Offsets::keys`], for one topic.
    pub(crate) fn keys_of(&self, topic: &str) -> Vec<TopicPartition> {
        self.keys_if(|name, _| &**name == topic)
    }

    /// The partitions whose durable offset satisfies a condition, and that have no pending transactional offset and no
    /// commit in flight.
    pub(crate) fn settled_if(&self, mut condition: impl FnMut(&Arc<str>, &Committed) -> bool) -> Vec<TopicPartition> {
        self.keys_if(|topic, slot| {
            slot.writing == 0
                && slot.pending_transactional.is_empty()
                && slot.durable.as_ref().is_some_and(|c| condition(topic, c))
        })
    }

    fn keys_if(&self, mut condition: impl FnMut(&Arc<str>, &Slot) -> bool) -> Vec<TopicPartition> {
        let mut keys = Vec::new();
        for (topic, slots) in &self.topics {
            let partitions = slots.iter().filter(|(_, slot)| condition(topic, slot));
            keys.extend(partitions.map(|(p, _)| TopicPartition { topic: topic.clone(), partition: *p }));
        }
        keys
    }

    /// The partitions with a transactional offset that is pending or being written.
    pub(crate) fn unstable(&self) -> Vec<TopicPartition> {
        self.keys_if(|_, slot| slot.writing_transactional > 0 || !slot.pending_transactional.is_empty())
    }

    /// Counts a commit as in flight. `producer_id` is set if it is transactional.
    pub(crate) fn begin(&mut self, at: &TopicPartition, producer_id: Option<i64>) {
        self.update(at, |slot| {
            slot.writing += 1;
            slot.writing_transactional += u32::from(producer_id.is_some());
        });
    }

    /// Completes a commit that [`Offsets::begin`] has counted. `committed` is `None` if its append has failed.
    pub(crate) fn settle(&mut self, at: TopicPartition, producer_id: Option<i64>, committed: Option<Committed>) {
        if !self.holds(&at.topic, at.partition) {
            return;
        }
        self.update(&at, |slot| {
            slot.writing = slot.writing.saturating_sub(1);
            slot.writing_transactional = slot.writing_transactional.saturating_sub(producer_id.is_some().into());
            match (committed, producer_id) {
                (Some(committed), Some(producer_id)) => slot.add_pending_transactional(producer_id, committed),
                (Some(committed), None) => slot.replace(committed),
                (None, _) => {}
            }
        });
    }

    /// Sets an offset that was replayed from the log.
    pub(crate) fn restore(&mut self, at: TopicPartition, committed: Committed) {
        self.update(&at, |slot| slot.replace(committed));
    }

    /// Adds a pending transactional offset that was replayed from the log.
    pub(crate) fn add_pending_transactional(&mut self, at: TopicPartition, producer_id: i64, committed: Committed) {
        self.update(&at, |slot| slot.add_pending_transactional(producer_id, committed));
    }

    /// Applies the producer's transaction marker.
    pub(crate) fn end_transaction(&mut self, at: &TopicPartition, producer_id: i64, is_commit: bool) {
        self.update(at, |slot| {
            let Some(place) = slot.pending_transactional.iter().position(|(of, _)| *of == producer_id) else { return };
            let (_, committed) = slot.pending_transactional.remove(place);
            if is_commit || marks::injected_bug!("coordinator: count the offsets of an aborted transaction") {
                slot.durable = Some(committed);
                slot.pending_transactional.drain(..place);
            }
        });
    }

    /// Applies a durable tombstone. Commits in flight come after it in the log, so they stay counted.
    pub(crate) fn delete(&mut self, at: &TopicPartition) {
        self.update(at, |slot| (slot.durable, slot.pending_transactional) = (None, Vec::new()));
    }

    /// Merges in the offsets of an earlier group with the same id, whose deletion has failed. This group's own are
    /// newer, and stay.
    pub(crate) fn absorb(&mut self, other: Self) {
        for (topic, slots) in other.topics {
            for (partition, slot) in slots {
                self.update(&TopicPartition { topic: Arc::clone(&topic), partition }, |own| {
                    if own.durable.is_none() {
                        own.durable = slot.durable;
                        own.pending_transactional.splice(..0, slot.pending_transactional);
                    }
                });
            }
        }
    }

    /// Changes a slot, which is empty if it is new. Every change goes through here, which removes empty slots and
    /// updates the memory accounting.
    fn update(&mut self, at: &TopicPartition, change: impl FnOnce(&mut Slot)) {
        let offset_bytes = self.offset_bytes;
        let bytes_of = |slot: &Slot| if slot.is_empty() { 0 } else { slot.bytes(offset_bytes) };
        let mut bytes = self.charge.bytes() - self.topics.len() * OFFSET_TOPIC_BYTES;

        let slots = self.topics.entry(Arc::clone(&at.topic)).or_default();
        let slot = slots.entry(at.partition).or_default();
        bytes -= bytes_of(slot);
        change(slot);
        slot.pending_transactional.shrink_to_fit();
        bytes += bytes_of(slot);

        if slot.is_empty() {
            slots.remove(&at.partition);
        }
        if slots.is_empty() {
            self.topics.remove(&at.topic);
        }
        self.charge.resize(bytes + self.topics.len() * OFFSET_TOPIC_BYTES);
    }
}
