//! The *parked* partitions of a follower's session: busy ones that its pipelined fetches skip.
//!
//! A busy partition never becomes idle, although most fetches find no records for it. Instead, the partition notifies the session
//! (`partition/fetch/parked.rs`), and its new records are added to the fetch in progress. It stays parked meanwhile.
//!
//! ```text
//!           a read finds nothing              notified                 records read
//!  active ───────────────────────► Waiting ─────────────► (Notified) ───────────────► Read
//!    ▲                                ▲        no fetch is in progress                 │
//!    │                                └──────────── the response has them all ─────────┤
//!    └──────────── any other result, a new position, or `Session::unpark_all` ─────────┘
//! ```
//!
//! The follower acknowledges separately while it pipelines. Its high watermark and last fetch time wait for the first fetch after
//! 100 ms, or one that is not pipelined. A heartbeat does not count for a parked partition, because its records may not be durable on
//! the follower yet. Only partitions on the session's own shard are parked, so that one response has all records of a Produce.

use super::session::CachedPartition;
use super::{FetchOutcome, FetchPosition, TopicPartition, TopicRef};
use crate::io::Offset;
use crate::partition::PartitionKey;
use rustc_hash::FxHashMap;

#[derive(Debug, Default)]
pub(crate) struct ParkedPartitions {
    by_key: FxHashMap<PartitionKey, ParkedPartition>,
    /// Includes every partition that is [`State::Notified`].
    notified: Vec<PartitionKey>,
}

#[derive(Debug)]
pub(crate) struct ParkedPartition {
    pub(super) cached: CachedPartition,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting,
    /// It has changed between two fetches.
    Notified,
    /// The fetch in progress has its records, which were read at this log end offset.
    Read(Offset),
}

impl ParkedPartitions {
    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn get_mut(&mut self, key: &PartitionKey) -> Option<&mut ParkedPartition> {
        self.by_key.get_mut(key)
    }

    /// Remembers a notification for the next fetch.
    pub(crate) fn defer(&mut self, key: PartitionKey) {
        if let Some(parked) = self.by_key.get_mut(&key)
            && std::mem::replace(&mut parked.state, State::Notified) != State::Notified
        {
            self.notified.push(key);
        }
    }

    pub(crate) fn take_deferred(&mut self) -> Vec<PartitionKey> {
        for key in &self.notified {
            self.by_key.entry(*key).and_modify(|parked| parked.state = State::Waiting);
        }
        std::mem::take(&mut self.notified)
    }

    pub(super) fn find(&mut self, partition: &TopicPartition) -> Option<&mut ParkedPartition> {
        self.by_key.get_mut(&key_of(partition)?)
    }

    pub(super) fn insert(&mut self, key: PartitionKey, cached: CachedPartition) {
        let earlier = self.by_key.insert(key, ParkedPartition { cached, state: State::Waiting });
        assert!(earlier.is_none(), "{key:?} is parked already");
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) -> Option<CachedPartition> {
        Some(self.by_key.remove(&key_of(partition)?)?.cached)
    }

    /// Removes all partitions, in no particular order.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = (TopicPartition, CachedPartition)> {
        self.notified.clear();
        self.by_key.drain().map(|(key, parked)| ((TopicRef::Id(key.topic), key.index), parked.cached))
    }
}

impl ParkedPartition {
    /// Where the next read begins. `None` if the fetch in progress has read the partition already.
    pub(crate) fn next_position(&self) -> Option<FetchPosition> {
        (!matches!(self.state, State::Read(_))).then(|| self.cached.continued_position())
    }

    pub(crate) fn record_read(&mut self, log_end: Offset) {
        self.state = State::Read(log_end);
    }

    /// Whether the response has all records of the partition, so that only a notification can announce more.
    pub(super) fn is_caught_up_by(&mut self, outcome: &FetchOutcome) -> bool {
        let state = std::mem::replace(&mut self.state, State::Waiting);
        !outcome.must_respond && outcome.records_end.is_some_and(|end| state == State::Read(end.offset))
    }
}

/// Only sessions that use topic ids park partitions.
pub(super) fn key_of((topic, index): &TopicPartition) -> Option<PartitionKey> {
    match topic {
        TopicRef::Id(id) => Some(PartitionKey { topic: *id, index: *index }),
        TopicRef::Name(_) => None,
    }
}
