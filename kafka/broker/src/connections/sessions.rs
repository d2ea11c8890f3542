//! The leader's cache of fetch sessions (KIP-227). A session remembers which partitions a client fetches and which offsets it was sent, so
//! that requests and responses carry only what changed. The follower's side is `replication::session`.
//!
//! Each shard has its own cache. A session moves to another shard together with its connection. If a client continues its session on a
//! connection of another shard, it gets FETCH_SESSION_ID_NOT_FOUND and opens a new one.

mod eviction;
mod fair;
mod idle;
mod ids;
mod parked;
mod partition;
mod session;
#[cfg(test)]
mod tests;

pub(crate) use crate::partition::request::SentOffsets;
pub(crate) use fair::FairQueue;
pub(crate) use partition::{FetchOutcome, FetchPosition, IdlePartition, TopicPartition, TopicRef};
pub(crate) use session::Session;

use super::client::Principal;
use crate::connections::sender::FetchSender;
use crate::io::ShardId;
use crate::limits::{PRIVILEGED_SESSIONS_DIVISOR, PRIVILEGED_SESSIONS_PER_REPLICA, SESSION_PARTITION_BYTES};
use crate::memory::{Charge, Pool};
use crate::partition::PartitionKey;
use crate::partition::fetch::idle::{IdleFetch, WatchId};
use eviction::session_bytes;
use idle::Outbox;
use ids::SessionIds;
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The session epoch of a request that opens a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// The session epoch of a request that closes its session, or uses none.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// The properties of a request that affect the result for all partitions. They may differ between the requests of one session.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Requester {
    pub(crate) identity: Option<Arc<Principal>>,
    pub(crate) host: IpAddr,
    pub(crate) sender: FetchSender,
    pub(crate) uses_topic_ids: bool,
    pub(crate) read_committed: bool,
}

/// The fetch sessions of one shard, like Kafka's `FetchSessionCacheShard`.
///
/// Calling order: a full fetch calls [`Sessions::open`] when it completes. An incremental fetch calls [`Sessions::unpark`] and
/// [`Sessions::update`] before it reads, and [`Sessions::filter_response`] when it completes. The caller drains `outbox`.
#[derive(Debug)]
pub(crate) struct Sessions {
    by_id: BTreeMap<i32, Session>,
    /// The maximum number of consumer sessions.
    consumer_slots: usize,
    /// The maximum number of follower and observer sessions.
    privileged_slots: usize,
    /// For consumers: this shard's share of `fetch.sessions.bytes.max`.
    pub(crate) memory: Pool,
    /// The same amount again for share sessions. Share consumers cannot fetch without a session, so they must not
    /// compete with consumers.
    pub(crate) share_memory: Pool,
    /// Half that amount for the share partitions that this shard leads.
    pub(crate) share_partition_memory: Pool,
    /// For followers and observers. It is limited because without ACLs any client can claim to be one.
    pub(crate) privileged_memory: Pool,
    ids: SessionIds,
    pub(crate) outbox: Outbox,
}

impl Sessions {
    /// `slots` limits the consumer sessions of all shards together, and `bytes_max` those of this shard. `seed` must differ between runs.
    pub(crate) fn new(slots: usize, bytes_max: usize, seed: u64, shard: ShardId, shard_count: u16) -> Self {
        Sessions {
            by_id: BTreeMap::new(),
            consumer_slots: slots.div_ceil(usize::from(shard_count)),
            privileged_slots: slots,
            memory: Pool::new(bytes_max),
            share_memory: Pool::new(bytes_max),
            share_partition_memory: Pool::new(bytes_max / 2),
            privileged_memory: Pool::new(bytes_max / PRIVILEGED_SESSIONS_DIVISOR),
            ids: SessionIds::new(seed, shard, shard_count),
            outbox: Outbox::default(),
        }
    }

    /// Sizes the followers' memory for a shard with `count` replicas, so that replication has sessions whatever the configured limit is.
    pub(crate) fn reserve_for_replicas(&mut self, count: usize) {
        // A follower with a single shard may fetch all of this node's partitions, about `count * shard_count`, through
        // this shard. Leave room for two such followers.
        let copies = PRIVILEGED_SESSIONS_PER_REPLICA.max(2 * usize::from(self.ids.shard_count));
        let needed_bytes = count * copies * SESSION_PARTITION_BYTES;
        self.privileged_memory.resize(self.memory.max() / PRIVILEGED_SESSIONS_DIVISOR + needed_bytes);
    }

    pub(crate) fn get_mut(&mut self, id: i32) -> Option<&mut Session> {
        self.by_id.get_mut(&id)
    }

    /// The consumer fetches of each topic that have not been added to the shard's metrics yet.
    pub(crate) fn fetch_counts(&self) -> impl Iterator<Item = (Uuid, u64)> {
        let pending = self.by_id.values().flat_map(|session| session.idle.fetch_counts());
        pending.chain(self.outbox.fetch_counts.iter().copied())
    }

    /// Opens a session for a full fetch that has completed. Returns its id, or 0 if the cache is full.
    pub(crate) fn open(
        &mut self,
        sender: &FetchSender,
        partitions: Vec<(TopicPartition, FetchPosition, FetchOutcome)>,
        now_ms: u64,
    ) -> i32 {
        let Some(((first_topic, _), ..)) = partitions.first() else { return 0 };
        let mut id = self.ids.generate();
        while self.by_id.contains_key(&id) {
            id = self.ids.generate();
        }
        let mut session = Session::new(id, sender, first_topic, now_ms);
        if !self.evict_for(&session, partitions.len(), now_ms) {
            return 0;
        }

        for (partition, position, _) in &partitions {
            session.set_position(partition.clone(), *position, &mut self.outbox);
        }
        for (partition, _, outcome) in &partitions {
            session.record_outcome(partition, *outcome);
        }
        // A request that lists a partition several times must not make it idle.
        session.idle_candidates.clear();
        self.insert(id, session);
        id
    }

    /// Makes a follower's parked partitions active if its next fetch has to read them. A request with another session epoch will be
    /// rejected, and must leave them to the fetch that is delayed.
    pub(crate) fn unpark(&mut self, id: i32, epoch: i32, is_pipelined: bool, now_ms: u64) {
        if let Some(session) = self.by_id.get_mut(&id).filter(|session| session.epoch == epoch) {
            session.unpark_if_due(is_pipelined, now_ms);
        }
    }

    /// Applies an incremental fetch request to its session. `None` means that no partition was left, so the session is closed.
    pub(crate) fn update(
        &mut self,
        id: i32,
        epoch: i32,
        requester: Requester,
        listed: Vec<(TopicPartition, FetchPosition)>,
        forgotten: &[TopicPartition],
        now_ms: u64,
    ) -> Result<Option<&mut Session>, ErrorCode> {
        let session = self.by_id.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.uses_topic_ids != requester.uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }

        // The idle partitions were authorized and evaluated for the previous requester.
        if session.requester.as_ref() != Some(&requester) {
            session.activate_all(&mut self.outbox);
        }
        for (partition, position) in listed {
            session.set_position(partition, position, &mut self.outbox);
        }
        for partition in forgotten {
            session.forget(partition, &mut self.outbox);
        }
        if session.len() == 0 {
            self.remove(id);
            return Ok(None);
        }

        // A session that outgrows the memory limit is evicted, and the client continues with full fetches.
        let bytes = session_bytes(session.len());
        let memory = if session.is_privileged { &self.privileged_memory } else { &self.memory };
        if !memory.has_room(bytes.saturating_sub(session.charge.bytes())) {
            self.remove(id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        session.charge.resize(bytes);

        // A heartbeat tells the shards that own the idle partitions that the follower has fetched. It is queued after
        // the `Unwatch` commands of this request, so it does not count for partitions whose position has changed.
        if let FetchSender::Replica { .. } = requester.sender {
            session.idle.heartbeat(now_ms, &mut self.outbox);
        }
        (session.requester, session.current_fetch) = (Some(requester), None);
        session.epoch = next_epoch(epoch);
        session.last_used_ms = now_ms;
        Ok(self.by_id.get_mut(&id))
    }

    /// Returns for each partition whether the response to an incremental fetch includes it, and records what is sent. `epoch` is the
    /// request's.
    pub(crate) fn filter_response(
        &mut self,
        id: i32,
        epoch: i32,
        outcomes: &[(TopicPartition, FetchOutcome)],
    ) -> Result<Vec<bool>, ErrorCode> {
        let session = self.by_id.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != next_epoch(epoch) {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        Ok(outcomes.iter().map(|(partition, outcome)| session.record_outcome(partition, *outcome)).collect())
    }

    /// Closes a session.
    pub(crate) fn remove(&mut self, id: i32) {
        if let Some(mut session) = self.by_id.remove(&id) {
            session.idle.unwatch_all(&mut self.outbox);
        }
    }

    /// The partitions that may become idle after the last [`Sessions::filter_response`].
    pub(crate) fn take_idle_candidates(&mut self, id: i32) -> Vec<IdlePartition> {
        self.by_id.get_mut(&id).map(|session| std::mem::take(&mut session.idle_candidates)).unwrap_or_default()
    }

    /// Makes a partition idle, with a watch at the shard that owns it.
    pub(crate) fn watch(
        &mut self,
        id: i32,
        partition: TopicPartition,
        location: (ShardId, PartitionKey),
        fetch: IdleFetch,
    ) {
        if let Some(session) = self.by_id.get_mut(&id) {
            session.watch(partition, location, fetch, &mut self.outbox);
        }
    }

    /// Makes the watch's partition active. If the session may have a delayed fetch, returns its request id and the partition.
    pub(crate) fn handle_fired_watch(&mut self, id: i32, watch: WatchId) -> Option<(u64, IdlePartition)> {
        let session = self.by_id.get_mut(&id)?;
        let (partition, _) = session.idle.remove(watch, &mut self.outbox)?;
        let (position, sent) = session.activate(partition.clone())?;
        Some((session.current_fetch?, IdlePartition { partition, position, sent, is_parked: false }))
    }

    /// Makes the next fetch of every session authorize and read all of its partitions.
    pub(crate) fn revalidate(&mut self) {
        self.by_id.values_mut().for_each(|session| session.requester = None);
    }

    /// Removes a session whose connection moves to another shard.
    pub(crate) fn take_for_move(&mut self, id: i32) -> Option<Session> {
        let mut session = self.by_id.remove(&id)?;
        // Watches, request ids and memory charges are valid only on this shard.
        session.activate_all(&mut self.outbox);
        (session.current_fetch, session.charge) = (None, Charge::default());
        Some(session)
    }

    /// Adds a session that has moved here from another shard. Returns false if the cache is full.
    pub(crate) fn adopt_moved(&mut self, id: i32, session: Session, now_ms: u64) -> bool {
        let has_room = self.evict_for(&session, session.len(), now_ms);
        if has_room {
            self.insert(id, session);
        }
        has_room
    }

    fn insert(&mut self, id: i32, mut session: Session) {
        session.charge = self.memory_of(&session).charge(session_bytes(session.len()));
        self.by_id.insert(id, session);
    }
}

/// The epoch that a session's next request must have.
fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        i32::MAX => 1,
        _ => epoch + 1,
    }
}
