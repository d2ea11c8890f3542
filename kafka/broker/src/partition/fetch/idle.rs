//! Idle watches: how the shard that owns a partition stands in for the fetches that skip it.
//!
//! A fetch session leaves a watch at each partition that has had nothing for it lately (`connections/sessions/idle.rs`). The watch
//! holds while repeating the fetch would neither return anything new nor tell the leader anything new. Then it fires, once.

use crate::io::{Offset, ShardId};
use crate::partition::fetch::peek;
use crate::partition::replica::{Partition, Role};
use crate::partition::request::{FetchClient, FetchParams, FetchResult, PartitionResponse, ReplyTo, SentOffsets};
use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::settings::ClusterSettings;
use crate::store::Storage;
use std::collections::BTreeMap;

/// The shard that has a fetch session, and the session's id.
pub(crate) type SessionKey = (ShardId, i32);

/// Numbers the watches of one session. It is never reused, so a late notification cannot be taken for a newer watch's.
pub(crate) type WatchId = u64;

/// A fetch of one partition that its session no longer repeats.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdleFetch {
    pub(crate) params: FetchParams,
    /// The offsets that the client has.
    pub(crate) sent: SentOffsets,
    /// In the image from which `ask` was derived; -1 on a standalone broker.
    pub(crate) partition_epoch: i32,
}

/// From a session to a shard that owns some of its partitions.
#[derive(Debug)]
pub(crate) enum WatchCommand {
    Watch(WatchId, PartitionKey, IdleFetch),
    Unwatch(WatchId),
    UnwatchAll,
    /// The session's follower has fetched, so it is still caught up with every watched partition.
    Heartbeat,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct IdleWatch {
    session: SessionKey,
    id: WatchId,
    fetch: IdleFetch,
}

/// The sessions that watch partitions of this shard.
#[derive(Debug, Default)]
pub(in crate::partition) struct Watchers {
    by_session: BTreeMap<SessionKey, Watcher>,
    /// Session and watch ids that have yet to be reported, by the session's shard.
    fired: BTreeMap<ShardId, Vec<(i32, WatchId)>>,
}

#[derive(Debug)]
struct Watcher {
    /// Never empty. Each has its counterpart in `Partition::idle_watches`.
    watches: BTreeMap<WatchId, PartitionKey>,
    is_follower: bool,
    created_ms: u64,
    /// 0 before the first heartbeat.
    heartbeat_ms: u64,
}

impl<S: Storage> Partitions<S> {
    pub(crate) fn handle_watch_command(&mut self, session: SessionKey, command: WatchCommand) {
        // A heartbeat must not count for a partition that has changed before it.
        self.check_idle_watches();
        match command {
            WatchCommand::Watch(id, key, fetch) => self.add_idle_watch(key, IdleWatch { session, id, fetch }),
            WatchCommand::Unwatch(id) => self.remove_idle_watch(session, id),
            WatchCommand::UnwatchAll => {
                self.watch_ids(session).into_iter().for_each(|id| self.remove_idle_watch(session, id));
            }
            WatchCommand::Heartbeat => {
                if let Some(watcher) = self.watchers.by_session.get_mut(&session) {
                    watcher.heartbeat_ms = self.now_ms;
                }
            }
        }
    }

    /// The watches of one shard's sessions that have fired.
    pub(crate) fn poll_fired_watches(&mut self) -> Option<(ShardId, Vec<(i32, WatchId)>)> {
        self.check_idle_watches();
        self.watchers.fired.pop_first()
    }

    /// Reads a partition whose watch has fired, for a fetch that is already waiting. That request may be older than the change, so
    /// it does not count as a follower's acknowledgement.
    pub(crate) fn join_fetch(&mut self, ticket: ReplyTo, key: PartitionKey, mut ask: FetchParams) {
        let Some(partition) = self.by_key.get(&key) else {
            return self.tell(ticket, PartitionResponse::Fetch(FetchResult::failed(self.absent())));
        };
        if let FetchClient::Follower(fetch) = &mut ask.client
            && !partition.deleting.is_empty()
        {
            // DeleteRecords waits until this follower has the new log start offset.
            fetch.high_watermark = -1;
        }
        self.watch(ticket, key, ask);
        self.woken.push_back((ticket, key));
    }

    /// Fires the watches of followers that have stopped fetching, which brings their partitions back under review.
    ///
    /// It waits for the first timeout of a follower that is caught up. Any earlier, it would add work to a node that is merely slow.
    pub(in crate::partition) fn expire_idle_watches(&mut self, cluster: &ClusterSettings) {
        // The fetch that left the first watch may have waited.
        let fetched_ms =
            |it: &Watcher| it.heartbeat_ms.max(it.created_ms.saturating_sub(cluster.replica_fetch_wait_max_ms));
        let is_silent = |it: &Watcher| it.is_follower && self.now_ms >= fetched_ms(it) + cluster.unheard_ms();
        let silent = self.watchers.by_session.iter().filter(|(_, watcher)| is_silent(watcher));
        for session in Vec::from_iter(silent.map(|(session, _)| *session)) {
            self.watch_ids(session).into_iter().for_each(|id| self.fire(session, id));
        }
    }

    /// Brings the leader's fetch times of a partition's idle followers up to date.
    pub(in crate::partition) fn apply_heartbeats(&mut self, key: &PartitionKey) {
        let Some(partition) = self.by_key.get_mut(key) else { return };
        for watch in &partition.idle_watches {
            watch.apply_heartbeat(&mut partition.role, &self.watchers.by_session[&watch.session]);
        }
    }

    /// Fires all watches of a partition that is about to be closed.
    pub(in crate::partition) fn fire_idle_watches(&mut self, key: &PartitionKey) {
        let watches = self.by_key.get(key).map(|partition| partition.idle_watches.clone());
        watches.into_iter().flatten().for_each(|watch| self.fire(watch.session, watch.id));
    }

    /// Asserts that no watch has missed a change.
    pub(in crate::partition) fn cross_check_idle_watches(&mut self) {
        self.check_idle_watches();
        for (key, partition) in self.by_key.iter().filter(|(key, _)| !self.unsent.contains(key)) {
            for watch in &partition.idle_watches {
                assert_eq!(self.watchers.by_session[&watch.session].watches[&watch.id], *key);
                assert!(watch.holds(&mut self.store, partition), "{key:?}: {watch:?} has missed a change");
            }
        }
    }

    fn check_idle_watches(&mut self) {
        while let Some(key) = self.by_key.pop_changed(Subscriber::IdleWatches) {
            let Some(partition) = self.by_key.get(&key) else { continue };
            // Followers get all appends of a turn together, from `wake_followers`.
            let is_unsent = self.unsent.contains(&key);
            let due = partition.idle_watches.iter().filter(|watch| !is_unsent || watch.follower().is_none());
            let broken =
                Vec::from_iter(due.filter(|it| !it.holds(&mut self.store, partition)).map(|it| (it.session, it.id)));

            let has_others = broken.len() < partition.idle_watches.len();
            broken.into_iter().for_each(|(session, id)| self.fire(session, id));
            if has_others {
                self.by_key.subscribe(Subscriber::IdleWatches, &key);
            }
        }
    }

    fn add_idle_watch(&mut self, key: PartitionKey, watch: IdleWatch) {
        // The partition may have changed since the session last read it.
        let Some(partition) = self.by_key.get_mut(&key).filter(|it| watch.holds(&mut self.store, it)) else {
            return self.fire(watch.session, watch.id);
        };
        partition.idle_watches.push(watch);
        self.by_key.subscribe(Subscriber::IdleWatches, &key);

        let watcher = self.watchers.by_session.entry(watch.session).or_insert_with(|| Watcher {
            watches: BTreeMap::new(),
            is_follower: watch.follower().is_some(),
            created_ms: self.now_ms,
            heartbeat_ms: 0,
        });
        watcher.watches.insert(watch.id, key);
    }

    /// Does nothing if the watch has fired already.
    fn remove_idle_watch(&mut self, session: SessionKey, id: WatchId) {
        let Some(watcher) = self.watchers.by_session.get_mut(&session) else { return };
        if let Some(partition) = watcher.watches.remove(&id).and_then(|key| self.by_key.get_mut(&key))
            && let Some(index) = partition.idle_watches.iter().position(|it| (it.session, it.id) == (session, id))
        {
            partition.idle_watches.swap_remove(index).apply_heartbeat(&mut partition.role, watcher);
        }
        if watcher.watches.is_empty() {
            self.watchers.by_session.remove(&session);
        }
    }

    fn fire(&mut self, session @ (shard, session_id): SessionKey, id: WatchId) {
        self.remove_idle_watch(session, id);
        self.watchers.fired.entry(shard).or_default().push((session_id, id));
    }

    fn watch_ids(&self, session: SessionKey) -> Vec<WatchId> {
        self.watchers.by_session.get(&session).into_iter().flat_map(|it| it.watches.keys().copied()).collect()
    }
}

impl IdleWatch {
    /// The broker id, if a follower watches.
    pub(in crate::partition) fn follower(&self) -> Option<i32> {
        match self.fetch.params.client {
            FetchClient::Follower(fetch) => Some(fetch.id),
            FetchClient::LeaderOnlyConsumer | FetchClient::Consumer { .. } => None,
        }
    }

    fn holds<S: Storage>(&self, store: &mut S, partition: &Partition<S::Chunk>) -> bool {
        let IdleFetch { params: ask, sent: told, partition_epoch } = &self.fetch;
        let is_known = match &ask.client {
            FetchClient::Follower(fetch) => {
                partition.leader().is_ok_and(|it| it.is_idle_fetch(fetch, Offset(partition.offsets.end)))
            }
            FetchClient::LeaderOnlyConsumer | FetchClient::Consumer { .. } => true,
        };
        is_known && *partition_epoch == partition.partition_epoch && peek(store, partition, ask) == Some(*told)
    }

    fn apply_heartbeat(&self, role: &mut Role, watcher: &Watcher) {
        if let (Role::Leader(leader), Some(id)) = (role, self.follower()) {
            leader.record_idle_fetch(id, watcher.heartbeat_ms);
        }
    }
}
