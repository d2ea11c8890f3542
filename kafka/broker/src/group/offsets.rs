//! The offsets that a group committed. Only durable ones can be read; those under way are counted, so that a deletion
//! covers them too. One that is committed in a transaction is staged until its marker comes. Of several commits the one whose record
//! is the newest counts, however late the marker of another comes.

use std::collections::BTreeMap;
use std::sync::Arc;

/// One partition of one topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TopicPartition {
    /// Its name.
    pub(crate) topic: Arc<str>,
    /// Its index.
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
    /// The client's own words.
    pub(crate) metadata: Arc<str>,
    /// When it was committed, milliseconds since the Unix epoch.
    pub(crate) committed_ms: i64,
    /// When it ends, where the client asked for a retention of its own (OffsetCommit 2–4).
    pub(crate) expires_ms: Option<i64>,
}

#[derive(Clone, Debug, Default)]
struct Slot {
    durable: Option<Committed>,
    /// Commits that are being written.
    writing: u32,
    /// Those of them that are in transactions.
    staging: u32,
    /// Durable and without a marker, by producer id, oldest first; all are newer than `durable`.
    staged: Vec<(i64, Committed)>,
}

impl Slot {
    fn is_empty(&self) -> bool {
        self.writing == 0 && self.durable.is_none() && self.staged.is_empty()
    }
}

/// Offsets by topic and partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct Offsets {
    /// Invariant: no inner map and no slot is empty.
    topics: BTreeMap<Arc<str>, BTreeMap<i32, Slot>>,
}

impl Offsets {
    /// Whether there is none, not even one being written.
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

    /// Names of everything held, durable or being written.
    pub(crate) fn names(&self) -> Vec<TopicPartition> {
        self.names_if(|_, _| true)
    }

    /// Names of everything held of one topic.
    pub(crate) fn names_of(&self, topic: &str) -> Vec<TopicPartition> {
        self.names_if(|name, _| &**name == topic)
    }

    /// Names of durable offsets, none of them being written again or staged, that satisfy a condition.
    pub(crate) fn settled_if(&self, mut condition: impl FnMut(&Arc<str>, &Committed) -> bool) -> Vec<TopicPartition> {
        self.names_if(|topic, slot| {
            slot.writing == 0 && slot.staged.is_empty() && slot.durable.as_ref().is_some_and(|c| condition(topic, c))
        })
    }

    fn names_if(&self, mut condition: impl FnMut(&Arc<str>, &Slot) -> bool) -> Vec<TopicPartition> {
        let mut names = Vec::new();
        for (topic, slots) in &self.topics {
            let partitions = slots.iter().filter(|(_, slot)| condition(topic, slot));
            names.extend(partitions.map(|(p, _)| TopicPartition { topic: topic.clone(), partition: *p }));
        }
        names
    }

    /// Names of those that a transaction is writing or has staged.
    pub(crate) fn unstable(&self) -> Vec<TopicPartition> {
        self.names_if(|_, slot| slot.staging > 0 || !slot.staged.is_empty())
    }

    /// A commit is being written, in the transaction of a producer or in none.
    pub(crate) fn begin(&mut self, at: &TopicPartition, producer_id: Option<i64>) {
        let slot = self.slot_or_new(at.clone());
        slot.writing += 1;
        slot.staging += u32::from(producer_id.is_some());
    }

    /// That commit is durable, or was refused.
    pub(crate) fn settle(&mut self, at: TopicPartition, producer_id: Option<i64>, committed: Option<Committed>) {
        let Some(slot) = self.slot(&at) else { return };
        slot.writing = slot.writing.saturating_sub(1);
        slot.staging = slot.staging.saturating_sub(producer_id.is_some().into());
        match (committed, producer_id) {
            (Some(committed), Some(producer_id)) => self.stage(at, producer_id, committed),
            (Some(committed), None) => self.restore(at, committed),
            (None, _) => self.remove_if_empty(&at),
        }
    }

    /// Puts an offset that is known to be durable.
    pub(crate) fn restore(&mut self, at: TopicPartition, committed: Committed) {
        let slot = self.slot_or_new(at);
        slot.durable = Some(committed);
        if !marks::planted!("coordinator: let a staged offset win by its marker") {
            slot.staged.clear();
        }
    }

    /// The same, of one in a transaction.
    pub(crate) fn stage(&mut self, at: TopicPartition, producer_id: i64, committed: Committed) {
        let slot = self.slot_or_new(at);
        slot.staged.retain(|(of, _)| *of != producer_id);
        slot.staged.push((producer_id, committed));
    }

    /// A marker of the producer is durable.
    pub(crate) fn end_transaction(&mut self, at: &TopicPartition, producer_id: i64, is_commit: bool) {
        let Some(slot) = self.slot(at) else { return };
        let Some(place) = slot.staged.iter().position(|(of, _)| *of == producer_id) else { return };
        let (_, committed) = slot.staged.remove(place);
        if is_commit || marks::planted!("coordinator: count the offsets of an aborted transaction") {
            slot.durable = Some(committed);
            slot.staged.drain(..place);
        }
        self.remove_if_empty(at);
    }

    /// A tombstone is durable. Commits written behind it stay counted.
    pub(crate) fn bury(&mut self, at: &TopicPartition) {
        let Some(slot) = self.slot(at) else { return };
        (slot.durable, slot.staged) = (None, Vec::new());
        self.remove_if_empty(at);
    }

    /// Takes over offsets of a namesake whose deletion failed; its own newer ones stay.
    pub(crate) fn absorb(&mut self, other: Self) {
        for (topic, slots) in other.topics {
            let own = self.topics.entry(topic).or_default();
            for (partition, slot) in
                slots.into_iter().filter(|(_, slot)| slot.durable.is_some() || !slot.staged.is_empty())
            {
                let target = own.entry(partition).or_default();
                if target.durable.is_none() {
                    target.durable = slot.durable;
                    target.staged.splice(..0, slot.staged);
                }
            }
        }
        self.topics.retain(|_, slots| !slots.is_empty());
    }

    fn slot(&mut self, at: &TopicPartition) -> Option<&mut Slot> {
        self.topics.get_mut(&at.topic)?.get_mut(&at.partition)
    }

    fn slot_or_new(&mut self, at: TopicPartition) -> &mut Slot {
        self.topics.entry(at.topic).or_default().entry(at.partition).or_default()
    }

    fn remove_if_empty(&mut self, at: &TopicPartition) {
        if let Some(slots) =
            self.topics.get_mut(&at.topic).filter(|slots| slots.get(&at.partition).is_some_and(Slot::is_empty))
        {
            slots.remove(&at.partition);
            if slots.is_empty() {
                self.topics.remove(&at.topic);
            }
        }
    }
}
