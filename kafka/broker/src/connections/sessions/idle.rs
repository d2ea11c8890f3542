//! The idle partitions of a fetch session, which its fetches skip. Each has a watch at the shard that owns it (`partition/fetch/idle.rs`).

use super::TopicPartition;
use crate::io::ShardId;
use crate::limits::SESSION_HEARTBEAT_MS;
use crate::partition::PartitionKey;
use crate::partition::fetch::idle::{IdleFetch, WatchCommand, WatchId};
use protocol::Uuid;
use rustc_hash::FxHashMap;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The pending output of a shard's sessions, which `serve::idle_fetches` delivers.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The commands for each shard that owns watched partitions, in order, each with its session id.
    pub(crate) commands: BTreeMap<ShardId, Vec<(i32, WatchCommand)>>,
    /// Consumer fetches to add to the metrics of a topic.
    pub(crate) fetch_counts: Vec<(Uuid, u64)>,
}

#[derive(Debug, Default)]
pub(crate) struct IdlePartitions {
    session_id: i32,
    /// The partition, its owning shard and its topic id.
    by_watch: FxHashMap<WatchId, (TopicPartition, ShardId, Uuid)>,
    next_watch: WatchId,
    /// The number of watches at each shard; never 0.
    owners: BTreeMap<ShardId, usize>,
    next_heartbeat_ms: u64,
    /// As in Kafka, a fetch counts for every topic of its session. For topics with idle partitions, the count is added later.
    topics: BTreeMap<Uuid, IdleTopic>,
    /// The consumer fetches that have completed while the session had idle partitions.
    fetch_count: u64,
}

#[derive(Debug)]
struct IdleTopic {
    /// Never 0.
    watch_count: usize,
    /// The session's fetch count when the first of these watches began.
    since_fetch: u64,
}

impl IdlePartitions {
    pub(super) fn new(session_id: i32) -> Self {
        IdlePartitions { session_id, ..IdlePartitions::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.by_watch.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_watch.is_empty()
    }

    /// Whether [`IdlePartitions::count_fetch`] covers this topic.
    pub(crate) fn has_topic(&self, topic: Uuid) -> bool {
        self.topics.contains_key(&topic)
    }

    /// Counts a consumer's fetch for every topic that has idle partitions.
    pub(crate) fn count_fetch(&mut self) {
        self.fetch_count += 1;
    }

    /// The fetches of each topic that have not gone to the outbox yet.
    pub(super) fn fetch_counts(&self) -> impl Iterator<Item = (Uuid, u64)> {
        self.topics.iter().map(|(id, topic)| (*id, self.fetch_count - topic.since_fetch))
    }

    pub(super) fn watch(
        &mut self,
        partition: TopicPartition,
        (owner, key): (ShardId, PartitionKey),
        fetch: IdleFetch,
        outbox: &mut Outbox,
    ) -> WatchId {
        let id = self.next_watch;
        self.next_watch += 1;
        self.by_watch.insert(id, (partition, owner, key.topic));
        *self.owners.entry(owner).or_default() += 1;
        self.topics
            .entry(key.topic)
            .or_insert(IdleTopic { watch_count: 0, since_fetch: self.fetch_count })
            .watch_count += 1;
        self.send(owner, WatchCommand::Watch(id, key, fetch), outbox);
        id
    }

    pub(super) fn unwatch(&mut self, id: WatchId, outbox: &mut Outbox) {
        if let Some((_, owner)) = self.remove(id, outbox) {
            self.send(owner, WatchCommand::Unwatch(id), outbox);
        }
    }

    /// Ends all watches. Returns the partitions that were idle, in no particular order.
    pub(super) fn unwatch_all(&mut self, outbox: &mut Outbox) -> Vec<TopicPartition> {
        outbox.fetch_counts.extend(self.fetch_counts());
        self.topics.clear();
        for owner in std::mem::take(&mut self.owners).into_keys() {
            self.send(owner, WatchCommand::UnwatchAll, outbox);
        }
        std::mem::take(&mut self.by_watch).into_values().map(|(partition, ..)| partition).collect()
    }

    /// Removes a watch without notifying the owning shard.
    pub(super) fn remove(&mut self, id: WatchId, outbox: &mut Outbox) -> Option<(TopicPartition, ShardId)> {
        let (partition, owner, topic_id) = self.by_watch.remove(&id)?;
        let (Entry::Occupied(mut count), Entry::Occupied(mut topic)) =
            (self.owners.entry(owner), self.topics.entry(topic_id))
        else {
            unreachable!("every watch is counted for its shard and its topic")
        };

        *count.get_mut() -= 1;
        if *count.get() == 0 {
            count.remove();
        }
        topic.get_mut().watch_count -= 1;
        if topic.get().watch_count == 0 {
            outbox.fetch_counts.push((topic_id, self.fetch_count - topic.remove().since_fetch));
        }
        Some((partition, owner))
    }

    /// Notifies the owning shards that the follower has fetched, so that it stays in the ISR of its idle partitions.
    /// Heartbeats are rate-limited.
    pub(super) fn heartbeat(&mut self, now_ms: u64, outbox: &mut Outbox) {
        if now_ms >= self.next_heartbeat_ms {
            self.next_heartbeat_ms = now_ms + SESSION_HEARTBEAT_MS;
            self.owners.keys().for_each(|owner| self.send(*owner, WatchCommand::Heartbeat, outbox));
        }
    }

    fn send(&self, owner: ShardId, command: WatchCommand, outbox: &mut Outbox) {
        outbox.commands.entry(owner).or_default().push((self.session_id, command));
    }
}
