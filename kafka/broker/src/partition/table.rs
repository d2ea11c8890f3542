//! The open partitions of a shard, with change tracking.
//!
//! Every mutable access counts as a change, so code that modifies a partition cannot forget to report it. A subscription fires once:
//! until it is renewed, further changes to a busy partition cost one branch.

use crate::limits::CROSS_CHECK_PARTITIONS_MAX;
use crate::partition::PartitionKey;
use crate::partition::replica::Partition;
use crate::partition::request::{FetchParams, ReplyTo};
use rustc_hash::FxHashMap;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Index};

/// Keeps state that is derived from partitions, and updates it only for those that changed.
#[derive(Clone, Copy, Debug)]
pub(in crate::partition) enum Subscriber {
    IdleWatches,
    Review,
    Fetchers,
    Shares,
    Checkpoint,
}

const SUBSCRIBER_COUNT: usize = Subscriber::Checkpoint as usize + 1;

/// The changed partitions, by subscriber.
type Changes = [BTreeSet<PartitionKey>; SUBSCRIBER_COUNT];

#[derive(Debug)]
struct Entry<C> {
    partition: Partition<C>,
    /// A bit for each subscriber that is notified of the next change.
    subscribers: u8,
}

#[derive(Debug)]
pub(in crate::partition) struct PartitionTable<C> {
    entries: FxHashMap<PartitionKey, Box<Entry<C>>>,
    /// The keys of `entries`, for iteration in a deterministic order.
    keys: BTreeSet<PartitionKey>,
    changes: Changes,
    visits: Cell<u64>,
}

impl<C> PartitionTable<C> {
    pub(in crate::partition) fn new() -> Self {
        let (entries, keys, changes, visits) = Default::default();
        PartitionTable { entries, keys, changes, visits }
    }

    pub(in crate::partition) fn get(&self, key: &PartitionKey) -> Option<&Partition<C>> {
        self.visits.set(self.visits.get() + 1);
        self.entries.get(key).map(|entry| &entry.partition)
    }

    pub(in crate::partition) fn get_mut(&mut self, key: &PartitionKey) -> Option<&mut Partition<C>> {
        *self.visits.get_mut() += 1;
        let entry = self.entries.get_mut(key)?;
        if entry.subscribers != 0 {
            notify(&mut self.changes, *key, std::mem::take(&mut entry.subscribers));
        }
        Some(&mut entry.partition)
    }

    /// The fetches that wait at a partition. No subscriber depends on them, so this is not a change.
    pub(in crate::partition) fn watches_mut(
        &mut self,
        key: &PartitionKey,
    ) -> Option<&mut BTreeMap<ReplyTo, FetchParams>> {
        *self.visits.get_mut() += 1;
        self.entries.get_mut(key).map(|entry| &mut entry.partition.watches)
    }

    /// Notifies only the review. Call [`PartitionTable::announce`] too if it may be fetched or checkpointed.
    pub(in crate::partition) fn insert(&mut self, key: PartitionKey, partition: Partition<C>) -> &mut Partition<C> {
        let entry = Box::new(Entry { partition, subscribers: 0 });
        self.keys.insert(key);
        self.changes[Subscriber::Review as usize].insert(key);
        &mut self.entries.entry(key).insert_entry(entry).into_mut().partition
    }

    pub(in crate::partition) fn remove(&mut self, key: &PartitionKey) -> Option<Partition<C>> {
        self.keys.remove(key);
        self.announce(*key);
        let entry = self.entries.remove(key)?;
        notify(&mut self.changes, *key, entry.subscribers & (1 << Subscriber::Shares as u8));
        Some(entry.partition)
    }

    /// Notifies the subscribers that track every partition. It need not be open.
    pub(in crate::partition) fn announce(&mut self, key: PartitionKey) {
        for subscriber in [Subscriber::Review, Subscriber::Fetchers, Subscriber::Checkpoint] {
            self.changes[subscriber as usize].insert(key);
        }
    }

    pub(in crate::partition) fn count(&self) -> usize {
        self.keys.len()
    }

    pub(in crate::partition) fn keys(&self) -> impl Iterator<Item = &PartitionKey> {
        self.iter().map(|(key, _)| key)
    }

    pub(in crate::partition) fn iter(&self) -> impl Iterator<Item = (&PartitionKey, &Partition<C>)> {
        self.iter_after(None)
    }

    pub(in crate::partition) fn iter_after(
        &self,
        after: Option<PartitionKey>,
    ) -> impl Iterator<Item = (&PartitionKey, &Partition<C>)> {
        self.keys
            .range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
            .map(|key| (key, &self[key]))
    }

    /// Modifies every partition, in the order of their keys.
    pub(in crate::partition) fn update_all(&mut self, mut update: impl FnMut(&mut Partition<C>)) {
        for key in Vec::from_iter(self.keys.iter().copied()) {
            self.get_mut(&key).into_iter().for_each(&mut update);
        }
    }

    /// The subscriber is up to date with this partition, and is notified of its next change.
    pub(in crate::partition) fn subscribe(&mut self, subscriber: Subscriber, key: &PartitionKey) {
        self.changes[subscriber as usize].remove(key);
        if let Some(entry) = self.entries.get_mut(key) {
            entry.subscribers |= 1 << subscriber as u8;
        }
    }

    /// The partitions of which the subscriber was notified. Some may be closed.
    pub(in crate::partition) fn changed(&self, subscriber: Subscriber) -> &BTreeSet<PartitionKey> {
        &self.changes[subscriber as usize]
    }

    /// Removes one of them, without renewing the subscription.
    pub(in crate::partition) fn pop_changed(&mut self, subscriber: Subscriber) -> Option<PartitionKey> {
        self.changes[subscriber as usize].pop_first()
    }

    /// The number of accesses so far.
    pub(in crate::partition) fn visits(&self) -> u64 {
        self.visits.get()
    }

    /// Whether incremental state is compared with a full scan.
    pub(in crate::partition) fn is_cross_checked(&self) -> bool {
        cfg!(debug_assertions) && self.keys.len() <= CROSS_CHECK_PARTITIONS_MAX
    }
}

impl<C> Index<&PartitionKey> for PartitionTable<C> {
    type Output = Partition<C>;

    fn index(&self, key: &PartitionKey) -> &Partition<C> {
        let Some(partition) = self.get(key) else { unreachable!("{key:?} is not open") };
        partition
    }
}

fn notify(changes: &mut Changes, key: PartitionKey, subscribers: u8) {
    for (bit, changed) in changes.iter_mut().enumerate() {
        if subscribers & (1 << bit) != 0 {
            changed.insert(key);
        }
    }
}
