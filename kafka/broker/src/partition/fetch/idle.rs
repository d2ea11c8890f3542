//! Idle watches, which let a fetch session skip the partitions that do not change.
//!
//! A session (`connections/sessions/idle.rs`) stops fetching a partition that has returned nothing for a while, and leaves a watch at
//! the shard that owns it. The watch stays valid for as long as repeating the fetch would return nothing new, and would not change the
//! leader's view of a follower. Then it fires once, and the session fetches the partition again.

use super::read::peek_offsets;
use crate::io::{PartitionEpoch, ShardId};
use crate::partition::replica::Partition;
use crate::partition::replica::status::ReplicaStatus;
use crate::partition::request::{FetchClient, FetchParams, ReplyTo, SentOffsets};
use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::settings::ClusterSettings;
use crate::store::Storage;
use std::collections::BTreeMap;

/// The shard that has a fetch session, and the session's id.
pub(crate) type SessionKey = (ShardId, i32);

/// Identifies a watch within its session. It is never reused, so a late notification cannot be mistaken for a newer watch's.
pub(crate) type WatchId = u64;

/// The fetch of one partition that its session no longer repeats.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdleFetch {
    pub(crate) params: FetchParams,
    pub(crate) sent: SentOffsets,
    /// The partition epoch in the image from which `params` was derived, or -1.
    pub(crate) partition_epoch: i32,
}

/// A message from a session to a shard that owns some of its partitions.
#[derive(Debug)]
pub(crate) enum WatchCommand {
    Watch(WatchId, PartitionKey, IdleFetch),
    Unwatch(WatchId),
    UnwatchAll,
    /// The session's follower has sent a fetch, so it is still caught up with every watched partition.
    Heartbeat,
}

/// One session's watch, in a partition's purgatory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdleWatch {
    session: SessionKey,
    id: WatchId,
    fetch: IdleFetch,
}

/// The sessions that watch partitions of this shard.
#[derive(Debug, Default)]
pub(in crate::partition) struct IdleSessions {
    by_key: BTreeMap<SessionKey, IdleSession>,
    /// The session and watch ids of fired watches that have not been reported yet, by the session's shard.
    fired: BTreeMap<ShardId, Vec<(i32, WatchId)>>,
}

#[derive(Debug)]
struct IdleSession {
    /// Never empty. Each entry has its [`IdleWatch`] in that partition's purgatory.
    watches: BTreeMap<WatchId, PartitionKey>,
    is_follower: bool,
    created_ms: u64,
    /// 0 before the first heartbeat.
    heartbeat_ms: u64,
}

impl IdleSessions {
    fn watch_ids(&self, session: SessionKey) -> Vec<WatchId> {
        self.by_key.get(&session).into_iter().flat_map(|it| it.watches.keys().copied()).collect()
    }

    /// The sessions of followers that have not fetched within the peer timeout, which is the shortest timeout that
    /// applies to a caught-up follower.
    fn timed_out_follower_sessions(&self, cluster: &ClusterSettings, now_ms: u64) -> Vec<SessionKey> {
        let has_timed_out = |session: &IdleSession| {
            // The fetch that created the first watch may have waited for up to `replica.fetch.wait.max.ms`.
            let first_fetch_ms = session.created_ms.saturating_sub(cluster.replica_fetch_wait_max_ms);
            session.is_follower && now_ms >= session.heartbeat_ms.max(first_fetch_ms) + cluster.peer_timeout_ms()
        };
        self.by_key.iter().filter(|(_, session)| has_timed_out(session)).map(|(key, _)| *key).collect()
    }
}

impl<S: Storage> Partitions<S> {
    pub(crate) fn handle_watch_command(&mut self, session: SessionKey, command: WatchCommand) {
        // Fire invalid watches first, so that a heartbeat does not mark the follower as caught up on a partition that
        // has changed.
        self.check_idle_watches();
        match command {
            WatchCommand::Watch(id, key, fetch) => self.add_idle_watch(key, IdleWatch { session, id, fetch }),
            WatchCommand::Unwatch(id) => self.remove_idle_watch(session, id),
            WatchCommand::UnwatchAll => {
                self.idle_sessions.watch_ids(session).into_iter().for_each(|id| self.remove_idle_watch(session, id));
            }
            WatchCommand::Heartbeat => {
                if let Some(session) = self.idle_sessions.by_key.get_mut(&session) {
                    session.heartbeat_ms = self.now_ms;
                }
            }
        }
    }

    /// The fired watches of one shard's sessions.
    pub(crate) fn poll_fired_watches(&mut self) -> Option<(ShardId, Vec<(i32, WatchId)>)> {
        self.check_idle_watches();
        self.idle_sessions.fired.pop_first()
    }

    /// Adds a partition whose watch has fired to a fetch that is already delayed. That request may be older than the change, so it
    /// does not count as a follower's acknowledgement.
    pub(crate) fn add_to_delayed_fetch(&mut self, reply_to: ReplyTo, key: PartitionKey, mut params: FetchParams) {
        let Some(partition) = self.table.get(&key) else {
            return self.fail_fetch(reply_to, self.not_open_error());
        };
        // DeleteRecords waits until this follower has the new log start offset. A stale high watermark completes its fetch at once.
        if let FetchClient::Follower(fetch) = &mut params.client
            && partition.purgatory.has_delete_records()
        {
            fetch.high_watermark = -1;
        }
        self.delay_fetch(reply_to, key, params);
        self.delayed_fetches.wake(reply_to, key);
    }

    /// Fires the watches of followers that have stopped fetching, so that the periodic replica check sees their
    /// partitions again and can shrink the ISR. Firing them earlier would add work to a broker that is merely slow.
    pub(in crate::partition) fn expire_idle_watches(&mut self, cluster: &ClusterSettings) {
        for session in self.idle_sessions.timed_out_follower_sessions(cluster, self.now_ms) {
            self.idle_sessions.watch_ids(session).into_iter().for_each(|id| self.fire_idle_watch(session, id));
        }
    }

    /// Updates the leader's last fetch times of a partition's idle followers.
    pub(in crate::partition) fn apply_idle_heartbeats(&mut self, key: &PartitionKey) {
        let Some(partition) = self.table.get_mut(key) else { return };
        for watch in partition.purgatory.idle_watches() {
            watch.apply_heartbeat(&mut partition.status, &self.idle_sessions.by_key[&watch.session]);
        }
    }

    /// Fires all watches of a partition that is about to be closed.
    pub(in crate::partition) fn fire_idle_watches(&mut self, key: &PartitionKey) {
        let watches = self.table.get(key).map(|partition| partition.purgatory.idle_watches().to_vec());
        watches.into_iter().flatten().for_each(|watch| self.fire_idle_watch(watch.session, watch.id));
    }

    /// Asserts that no watch has missed a change.
    pub(in crate::partition) fn cross_check_idle_watches(&mut self) {
        self.check_idle_watches();
        for (key, partition) in self.table.iter().filter(|(key, _)| !self.followers_to_wake.contains(key)) {
            for watch in partition.purgatory.idle_watches() {
                assert_eq!(self.idle_sessions.by_key[&watch.session].watches[&watch.id], *key);
                assert!(watch.is_valid(&mut self.store, partition), "{key:?}: {watch:?} has missed a change");
            }
        }
    }

    /// Fires the watches that changes to their partitions have invalidated.
    fn check_idle_watches(&mut self) {
        while let Some(key) = self.table.pop_changed(Subscriber::IdleWatches) {
            let Some(partition) = self.table.get(&key) else { continue };
            let watches = partition.purgatory.idle_watches();

            // Followers get all appends since the last `Input::Tick` together, so their watches wait for
            // `wake_followers`.
            let awaits_follower_wake = self.followers_to_wake.contains(&key);
            let due = watches.iter().filter(|watch| !awaits_follower_wake || watch.follower().is_none());
            let invalid = due.filter(|watch| !watch.is_valid(&mut self.store, partition));
            let invalid = Vec::from_iter(invalid.map(|watch| (watch.session, watch.id)));

            let has_remaining_watches = invalid.len() < watches.len();
            invalid.into_iter().for_each(|(session, id)| self.fire_idle_watch(session, id));
            if has_remaining_watches {
                self.table.subscribe(Subscriber::IdleWatches, &key);
            }
        }
    }

    fn add_idle_watch(&mut self, key: PartitionKey, watch: IdleWatch) {
        // The partition may have changed since the session last read it.
        let Some(partition) = self.table.get_mut(&key).filter(|it| watch.is_valid(&mut self.store, it)) else {
            return self.fire_idle_watch(watch.session, watch.id);
        };
        partition.purgatory.add_idle_watch(watch);
        self.table.subscribe(Subscriber::IdleWatches, &key);

        let session = self.idle_sessions.by_key.entry(watch.session).or_insert_with(|| IdleSession {
            watches: BTreeMap::new(),
            is_follower: watch.follower().is_some(),
            created_ms: self.now_ms,
            heartbeat_ms: 0,
        });
        session.watches.insert(watch.id, key);
    }

    /// Does nothing if the watch has already fired.
    fn remove_idle_watch(&mut self, session_key: SessionKey, id: WatchId) {
        let Some(session) = self.idle_sessions.by_key.get_mut(&session_key) else { return };
        if let Some(partition) = session.watches.remove(&id).and_then(|key| self.table.get_mut(&key))
            && let Some(watch) = partition.purgatory.remove_idle_watch(|it| (it.session, it.id) == (session_key, id))
        {
            watch.apply_heartbeat(&mut partition.status, session);
        }
        if session.watches.is_empty() {
            self.idle_sessions.by_key.remove(&session_key);
        }
    }

    fn fire_idle_watch(&mut self, session @ (shard, session_id): SessionKey, id: WatchId) {
        self.remove_idle_watch(session, id);
        self.idle_sessions.fired.entry(shard).or_default().push((session_id, id));
    }
}

impl IdleWatch {
    /// The broker id, if the session is a follower's.
    pub(in crate::partition) fn follower(&self) -> Option<i32> {
        match self.fetch.params.client {
            FetchClient::Follower(fetch) => Some(fetch.id),
            FetchClient::LeaderOnlyConsumer | FetchClient::Consumer { .. } => None,
        }
    }

    /// Whether repeating the fetch would still have no effect.
    fn is_valid<S: Storage>(&self, store: &mut S, partition: &Partition<S::Chunk>) -> bool {
        let IdleFetch { params, sent, partition_epoch } = &self.fetch;
        if PartitionEpoch(*partition_epoch) != partition.metadata.partition_epoch() {
            return false;
        }

        let acknowledges_nothing = match &params.client {
            FetchClient::Follower(fetch) => {
                partition.leader().is_ok_and(|leader| leader.is_idle_fetch(fetch, partition.offsets.log_end()))
            }
            FetchClient::LeaderOnlyConsumer | FetchClient::Consumer { .. } => true,
        };
        acknowledges_nothing && peek_offsets(store, partition, params) == Some(*sent)
    }

    fn apply_heartbeat(&self, status: &mut ReplicaStatus, session: &IdleSession) {
        if let (Some(leader), Some(id)) = (status.as_leader_mut(), self.follower()) {
            leader.record_idle_fetch(id, session.heartbeat_ms);
        }
    }
}
