//! The open partitions of a shard, with change tracking.
//!
//! Every mutable access counts as a change, so code that modifies a partition cannot forget to report it. A subscription fires once:
//! until it is renewed, further changes to a busy partition cost one branch.
//!
//! On small shards, debug builds compare the tracked changes with a full scan.
//! `kafka/broker/tests/api/idle_replicas.rs` requires the same amount of work for 3,264 and 100,000 partitions.

use super::PartitionKey;
use super::fetch::parked::ParkedFetch;
use super::replica::Partition;
use super::request::{FetchParams, ReplyTo};
use crate::limits::CROSS_CHECK_PARTITIONS_MAX;
use crate::store::LogId;
use rustc_hash::FxHashMap;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::{Bound, Index};

/// A component that derives state from the partitions, and updates it only for those that have changed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Subscriber {
    IdleWatches,
    ReplicaCheck,
    Fetchers,
    Shares,
    TieringLeaders,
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
pub(super) struct PartitionTable<C> {
    entries: FxHashMap<PartitionKey, Box<Entry<C>>>,
    /// The keys of `entries`, for iteration in a deterministic order.
    keys: BTreeSet<PartitionKey>,
    by_log: FxHashMap<LogId, PartitionKey>,
    changes: Changes,
    /// The number of accesses, with which tests check that idle partitions cost nothing.
    visits: Cell<u64>,
}

impl<C> PartitionTable<C> {
    pub(super) fn new() -> Self {
        let (entries, keys, by_log, changes, visits) = Default::default();
        PartitionTable { entries, keys, by_log, changes, visits }
    }

    pub(super) fn get(&self, key: &PartitionKey) -> Option<&Partition<C>> {
        self.visits.set(self.visits.get() + 1);
        self.entries.get(key).map(|entry| &entry.partition)
    }

    pub(super) fn get_mut(&mut self, key: &PartitionKey) -> Option<&mut Partition<C>> {
        *self.visits.get_mut() += 1;
        let entry = self.entries.get_mut(key)?;
        if entry.subscribers != 0 {
            notify(&mut self.changes, *key, std::mem::take(&mut entry.subscribers));
        }
        Some(&mut entry.partition)
    }

    pub(super) fn key_of(&self, log: LogId) -> Option<PartitionKey> {
        self.by_log.get(&log).copied()
    }

    /// Returns false if the partition is not open. No subscriber depends on delayed fetches, so this does not count as a change.
    pub(super) fn add_delayed_fetch(&mut self, key: &PartitionKey, reply_to: ReplyTo, params: FetchParams) -> bool {
        *self.visits.get_mut() += 1;
        let Some(entry) = self.entries.get_mut(key) else { return false };
        entry.partition.purgatory.add_delayed_fetch(reply_to, params);
        true
    }

    /// Like adding a delayed fetch, removing one does not count as a change.
    pub(super) fn remove_delayed_fetch(&mut self, key: &PartitionKey, reply_to: ReplyTo) {
        *self.visits.get_mut() += 1;
        if let Some(entry) = self.entries.get_mut(key) {
            entry.partition.purgatory.remove_delayed_fetch(reply_to);
        }
    }

    /// Nor does a parked one. Returns the fetch that it replaces.
    pub(super) fn add_parked_fetch(&mut self, key: &PartitionKey, fetch: ParkedFetch) -> Option<ParkedFetch> {
        *self.visits.get_mut() += 1;
        self.entries.get_mut(key)?.partition.purgatory.add_parked_fetch(fetch)
    }

    /// Notifies only the replica check. Call [`PartitionTable::announce`] too if the partition may need a fetcher or a checkpoint entry.
    pub(super) fn insert(&mut self, key: PartitionKey, partition: Partition<C>) -> &mut Partition<C> {
        self.by_log.insert(partition.log, key);
        let entry = Box::new(Entry { partition, subscribers: 0 });
        self.keys.insert(key);
        self.changes[Subscriber::ReplicaCheck as usize].insert(key);
        &mut self.entries.entry(key).insert_entry(entry).into_mut().partition
    }

    pub(super) fn remove(&mut self, key: &PartitionKey) -> Option<Partition<C>> {
        self.keys.remove(key);
        self.announce(*key);
        let entry = self.entries.remove(key)?;
        self.by_log.remove(&entry.partition.log);
        notify(&mut self.changes, *key, entry.subscribers & (1 << Subscriber::Shares as u8));
        Some(entry.partition)
    }

    /// Notifies the subscribers that track every partition, whether or not this one is open.
    pub(super) fn announce(&mut self, key: PartitionKey) {
        for subscriber in [Subscriber::ReplicaCheck, Subscriber::Fetchers, Subscriber::Checkpoint] {
            self.changes[subscriber as usize].insert(key);
        }
    }

    pub(super) fn count(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &PartitionKey> {
        self.iter().map(|(key, _)| key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&PartitionKey, &Partition<C>)> {
        self.iter_after(None)
    }

    pub(super) fn iter_after(
        &self,
        after: Option<PartitionKey>,
    ) -> impl Iterator<Item = (&PartitionKey, &Partition<C>)> {
        self.keys
            .range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
            .map(|key| (key, &self[key]))
    }

    /// Modifies every partition, in the order of their keys.
    pub(super) fn update_all(&mut self, mut update: impl FnMut(&mut Partition<C>)) {
        for key in Vec::from_iter(self.keys.iter().copied()) {
            self.get_mut(&key).into_iter().for_each(&mut update);
        }
    }

    /// The subscriber is up to date with this partition, and is notified of its next change.
    pub(super) fn subscribe(&mut self, subscriber: Subscriber, key: &PartitionKey) {
        self.changes[subscriber as usize].remove(key);
        if let Some(entry) = self.entries.get_mut(key) {
            entry.subscribers |= 1 << subscriber as u8;
        }
    }

    /// The partitions that have changed since the subscriber last handled them. Some may be closed.
    pub(super) fn changed(&self, subscriber: Subscriber) -> &BTreeSet<PartitionKey> {
        &self.changes[subscriber as usize]
    }

    /// The open ones among [`PartitionTable::changed`].
    pub(super) fn iter_changed(&self, subscriber: Subscriber) -> impl Iterator<Item = (&PartitionKey, &Partition<C>)> {
        self.changed(subscriber).iter().filter_map(|key| Some((key, self.get(key)?)))
    }

    /// Removes one changed partition, without renewing the subscription.
    pub(super) fn pop_changed(&mut self, subscriber: Subscriber) -> Option<PartitionKey> {
        self.changes[subscriber as usize].pop_first()
    }

    pub(super) fn visits(&self) -> u64 {
        self.visits.get()
    }

    /// Whether incremental state is compared with a full scan.
    pub(super) fn is_cross_checked(&self) -> bool {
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
