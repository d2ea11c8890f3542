//! Fetch sessions (KIP-227): the broker remembers which partitions a consumer fetches and what it was told, so that requests and
//! answers carry only what changed.
//!
//! Each shard has its own sessions: one that a client continues on a connection of another shard is not found there, and the client
//! starts anew; one whose connection moves to another shard goes with it. Their ids differ from shard to shard, so that no session is mistaken for another. Cache and eviction follow
//! Kafka's `FetchSessionCacheShard`. Unlike there, followers do not evict consumers but have slots of their own: they open a session
//! for each shard and fetcher, which on a large machine would leave none for consumers. Each kind also has a memory limit.

mod fair;
mod idle;
mod session;

pub(crate) use session::Session;

use super::client::Identity;
use crate::access::Access;
use crate::connections::sender::FetchSender;
use crate::io::ShardId;
use crate::limits::{
    NODE_SESSIONS_DIVISOR, NODE_SESSIONS_PER_REPLICA, SESSION_BYTES, SESSION_EVICTION_MS, SESSION_PARTITION_BYTES,
};
use crate::memory::{Charge, MemoryLimit, Pool};
use crate::metadata::TopicImage;
use crate::partition::PartitionKey;
use crate::partition::fetch::idle::{IdleFetch, WatchId};
pub(crate) use crate::partition::request::SentOffsets;
use crate::random::Random;
use idle::Outbox;
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The session epoch of a request that opens a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// The session epoch of a request that closes its session, or wants none.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// A topic as the session's requests name it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TopicRef {
    Name(Arc<str>),
    Id(Uuid),
}

impl TopicRef {
    /// The topic, if the client may read it.
    pub(crate) fn authorize(&self, access: &Access<'_>) -> Result<Arc<TopicImage>, ErrorCode> {
        match self {
            TopicRef::Name(name) => access.topic(name),
            TopicRef::Id(id) => access.topic_by_id(*id),
        }
    }

    /// As a response has them: one of the two is empty.
    pub(crate) fn name_and_id(&self) -> (Arc<str>, Uuid) {
        match self {
            TopicRef::Name(name) => (Arc::clone(name), Uuid::ZERO),
            TopicRef::Id(id) => (Arc::default(), *id),
        }
    }
}

/// What a consumer wants of one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FetchPosition {
    pub(crate) fetch_offset: i64,
    pub(crate) bytes_max: i32,
    pub(crate) current_leader_epoch: i32,
    pub(crate) last_fetched_epoch: i32,
    /// These four say where a follower stands.
    pub(crate) partition_epoch: i32,
    pub(crate) flushed_offset: i64,
    pub(crate) log_start_offset: i64,
    pub(crate) high_watermark: i64,
}

/// One partition of a fetch, by its topic and index.
pub(crate) type TopicPartition = (TopicRef, i32);

/// What a fetch found in one partition, as far as sessions care.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchOutcome {
    pub(crate) told: SentOffsets,
    pub(crate) has_records: bool,
    /// For a follower: the offset behind those records, and the epoch of the last.
    pub(crate) end: Option<(i64, i32)>,
    /// An error or a diverging epoch: always told, and forgotten, so that its end is told too.
    pub(crate) is_trouble: bool,
}

/// The properties of a request that affect the result for all partitions. They may differ between the requests of one session.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Requester {
    pub(crate) identity: Option<Arc<Identity>>,
    pub(crate) host: IpAddr,
    pub(crate) sender: FetchSender,
    pub(crate) by_id: bool,
    pub(crate) read_committed: bool,
}

/// The sessions of one shard.
#[derive(Debug)]
pub(crate) struct Sessions {
    by_id: BTreeMap<i32, Session>,
    consumer_slots: usize,
    privileged_slots: usize,
    /// The shard's share of `fetch.sessions.bytes.max`, for consumers.
    pub(crate) memory: Pool,
    /// As much again for share sessions, which are not optional and so must not compete with these.
    pub(crate) share_memory: Pool,
    /// Half as much for the share partitions that this shard leads.
    pub(crate) share_partition_memory: Pool,
    /// For followers and observers. Without ACLs any client can claim to be one.
    pub(crate) node_memory: Pool,
    ids: IdSource,
    pub(crate) outbox: Outbox,
}

#[derive(Debug)]
struct IdSource {
    random: Random,
    me: ShardId,
    shards: u16,
}

impl IdSource {
    /// A positive id that only this shard gives out, and that a former run is unlikely to have given out.
    fn next(&mut self) -> i32 {
        let places = (i32::MAX as u64 - u64::from(self.shards)) / u64::from(self.shards);
        let id = 1 + (self.random.next_u64() % places) * u64::from(self.shards) + u64::from(self.me.0);
        id as i32
    }
}

/// The epoch that a session's next request must have.
fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        i32::MAX => 1,
        _ => epoch + 1,
    }
}

fn session_bytes(partitions: usize) -> usize {
    SESSION_BYTES + partitions * SESSION_PARTITION_BYTES
}

impl Sessions {
    /// `slots` consumer sessions at most on all shards together, and `bytes_max` on this one; `seed` differs from run to run.
    pub(crate) fn new(slots: usize, bytes_max: usize, seed: u64, me: ShardId, shards: u16) -> Self {
        Sessions {
            by_id: BTreeMap::new(),
            consumer_slots: slots.div_ceil(usize::from(shards)),
            privileged_slots: slots,
            memory: Pool::new(bytes_max),
            share_memory: Pool::new(bytes_max),
            share_partition_memory: Pool::new(bytes_max / 2),
            node_memory: Pool::new(bytes_max / NODE_SESSIONS_DIVISOR),
            ids: IdSource { random: Random::new(seed), me, shards },
            outbox: Outbox::default(),
        }
    }

    /// Makes room for the followers of a shard with so many replicas, whatever the limit is.
    pub(crate) fn allow_for_replicas(&mut self, count: usize) {
        // Two followers with a single shard each may have all of this node's partitions in sessions here.
        let copies = NODE_SESSIONS_PER_REPLICA.max(2 * usize::from(self.ids.shards));
        let needed_bytes = count * copies * SESSION_PARTITION_BYTES;
        self.node_memory.resize(self.memory.max() / NODE_SESSIONS_DIVISOR + needed_bytes);
    }

    /// Number of sessions.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn get_mut(&mut self, id: i32) -> Option<&mut Session> {
        self.by_id.get_mut(&id)
    }

    /// Consumer fetches that the shard's counters lack so far, by topic.
    pub(crate) fn fetch_counts(&self) -> impl Iterator<Item = (Uuid, u64)> {
        let pending = self.by_id.values().flat_map(|session| session.idle.fetch_counts());
        pending.chain(self.outbox.fetch_counts.iter().copied())
    }

    /// Takes a session out, for another shard.
    pub(crate) fn take_for_move(&mut self, id: i32) -> Option<Session> {
        let mut session = self.by_id.remove(&id)?;
        // Watches and gathers are addressed by shard.
        session.activate_all(&mut self.outbox);
        (session.gather, session.charge) = (None, Charge::default());
        Some(session)
    }

    /// Takes over a session of another shard, whose ids are none of ours; false if there is no room.
    pub(crate) fn adopt_moved(&mut self, id: i32, session: Session, now_ms: u64) -> bool {
        let has_room = self.make_room(&session, session.len(), now_ms);
        if has_room {
            self.insert(id, session);
        }
        has_room
    }

    /// Forgets a session.
    pub(crate) fn remove(&mut self, id: i32) {
        if let Some(mut session) = self.by_id.remove(&id) {
            session.idle.unwatch_all(&mut self.outbox);
        }
    }

    /// Has the next fetch of every session authorize and read all of its partitions.
    pub(crate) fn revalidate(&mut self) {
        self.by_id.values_mut().for_each(|session| session.requester = None);
    }

    /// Goes on with a session: checks the epoch, and takes over what the request changes. `None` means that nothing was left, and
    /// the session is gone.
    pub(crate) fn resume(
        &mut self,
        id: i32,
        epoch: i32,
        requester: Requester,
        wanted: Vec<(TopicPartition, FetchPosition)>,
        forgotten: &[TopicPartition],
        now_ms: u64,
    ) -> Result<Option<&mut Session>, ErrorCode> {
        let session = self.by_id.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != requester.by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }

        if session.requester.as_ref() != Some(&requester) {
            session.activate_all(&mut self.outbox);
        }
        for (place, want) in wanted {
            session.put(place, want, &mut self.outbox);
        }
        for place in forgotten {
            session.forget(place, &mut self.outbox);
        }
        if session.len() == 0 {
            self.remove(id);
            return Ok(None);
        }

        // As after an eviction, the client continues with full fetches.
        let bytes = session_bytes(session.len());
        let memory = if session.is_privileged { &self.node_memory } else { &self.memory };
        if !memory.has_room(bytes.saturating_sub(session.charge.bytes())) {
            self.remove(id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        session.charge.resize(bytes);

        // It follows the commands above, so it does not count for partitions whose position has changed.
        if let FetchSender::Replica { .. } = requester.sender {
            session.idle.heartbeat(now_ms, &mut self.outbox);
        }
        (session.requester, session.gather) = (Some(requester), None);
        session.epoch = next_epoch(epoch);
        session.used_ms = now_ms;
        Ok(self.by_id.get_mut(&id))
    }

    /// Opens a session for a full fetch that is being answered, if there is room. Returns its id, or 0.
    pub(crate) fn open(
        &mut self,
        sender: &FetchSender,
        parts: Vec<(TopicPartition, FetchPosition, FetchOutcome)>,
        now_ms: u64,
    ) -> i32 {
        let Some(((topic, _), ..)) = parts.first() else { return 0 };
        let mut id = self.ids.next();
        while self.by_id.contains_key(&id) {
            id = self.ids.next();
        }
        let mut session = Session::new(id, sender, topic, now_ms);
        if !self.make_room(&session, parts.len(), now_ms) {
            return 0;
        }

        for (place, want, _) in &parts {
            session.put(place.clone(), *want, &mut self.outbox);
        }
        for (place, _, news) in &parts {
            session.tell(place, *news);
        }
        // A request that names a partition repeatedly does not make it quiet.
        session.quiet.clear();
        self.insert(id, session);
        id
    }

    /// Which of these partitions the answer of a resumed session carries; remembers what it tells. `epoch` is the request's.
    pub(crate) fn select(
        &mut self,
        id: i32,
        epoch: i32,
        news: &[(TopicPartition, FetchOutcome)],
    ) -> Result<Vec<bool>, ErrorCode> {
        let session = self.by_id.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != next_epoch(epoch) {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        Ok(news.iter().map(|(place, news)| session.tell(place, *news)).collect())
    }

    /// The partitions that may become idle after the last [`Sessions::select`].
    pub(crate) fn take_quiet(&mut self, id: i32) -> Vec<(TopicPartition, FetchPosition, SentOffsets)> {
        self.by_id.get_mut(&id).map(|session| std::mem::take(&mut session.quiet)).unwrap_or_default()
    }

    /// Makes one of them idle.
    pub(crate) fn watch(
        &mut self,
        id: i32,
        place: TopicPartition,
        location: (ShardId, PartitionKey),
        fetch: IdleFetch,
    ) {
        if let Some(session) = self.by_id.get_mut(&id) {
            session.watch(place, location, fetch, &mut self.outbox);
        }
    }

    /// Makes the watch's partition active. Returns it with the gather of a fetch that may be waiting for it.
    pub(crate) fn watch_fired(
        &mut self,
        id: i32,
        watch: WatchId,
    ) -> Option<(u64, TopicPartition, FetchPosition, SentOffsets)> {
        let session = self.by_id.get_mut(&id)?;
        let (place, _) = session.idle.remove(watch, &mut self.outbox)?;
        let (want, told) = session.activate(place.clone())?;
        Some((session.gather?, place, want, told))
    }

    fn insert(&mut self, id: i32, mut session: Session) {
        session.charge = self.memory_of(&session).charge(session_bytes(session.len()));
        self.by_id.insert(id, session);
    }

    fn memory_of(&mut self, session: &Session) -> &mut Pool {
        if session.is_privileged { &mut self.node_memory } else { &mut self.memory }
    }

    /// Whether there is room for a session of `size` partitions, after evictions.
    fn make_room(&mut self, new: &Session, size: usize, now_ms: u64) -> bool {
        self.free_memory(new, session_bytes(size), now_ms) && self.free_slot(new, size, now_ms)
    }

    /// Evicts unused sessions of its kind until so many bytes fit. Returns whether they do.
    fn free_memory(&mut self, new: &Session, bytes: usize, now_ms: u64) -> bool {
        while !self.memory_of(new).has_room(bytes) {
            let rivals = self.by_id.iter().filter(|(_, it)| it.is_privileged == new.is_privileged);
            let oldest = rivals.min_by_key(|(_, it)| it.used_ms);
            let Some((&victim, _)) = oldest.filter(|(_, it)| now_ms.saturating_sub(it.used_ms) > SESSION_EVICTION_MS)
            else {
                self.memory_of(new).warn(now_ms, MemoryLimit::FetchSessions, "a fetch gets no session");
                return false;
            };
            self.remove(victim);
        }
        true
    }

    /// Whether there is a slot for it, after evicting an unused session, or an old one that is smaller.
    fn free_slot(&mut self, new: &Session, size: usize, now_ms: u64) -> bool {
        let rivals = || self.by_id.iter().filter(|(_, it)| it.is_privileged == new.is_privileged);
        let is_old = |ms: u64| now_ms.saturating_sub(ms) > SESSION_EVICTION_MS;
        let has_room = rivals().count() < if new.is_privileged { self.privileged_slots } else { self.consumer_slots };
        // Followers seldom fill their slots, so the sessions that they abandon go early.
        if has_room && !new.is_privileged {
            return true;
        }

        let unused = rivals().filter(|(_, it)| is_old(it.used_ms)).min_by_key(|(_, it)| it.used_ms);
        let smaller = rivals().filter(|(_, it)| !has_room && is_old(it.created_ms) && it.len() < size);
        let Some((&victim, _)) = unused.or_else(|| smaller.min_by_key(|(_, it)| it.len())) else { return has_room };
        self.remove(victim);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WANT: FetchPosition = FetchPosition {
        fetch_offset: 0,
        bytes_max: 100,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        partition_epoch: -1,
        flushed_offset: 0,
        log_start_offset: 0,
        high_watermark: 0,
    };
    const QUIET: FetchOutcome = FetchOutcome {
        told: SentOffsets { high_watermark: 5, last_stable_offset: 5, log_start: 0 },
        has_records: false,
        end: None,
        is_trouble: false,
    };

    #[test]
    fn a_fetch_that_continues_is_taken_as_if_the_answers_before_it_had_come() {
        let sessions = &mut sessions(1);
        let urgent = FetchOutcome { has_records: true, end: Some((9, 2)), is_trouble: true, ..QUIET };
        let id = sessions.open(&FetchSender::LeaderOnlyConsumer, vec![(place(0), WANT, urgent)], 0);
        let session = sessions.resume(id, 1, by_name(), Vec::new(), &[], 0).unwrap().unwrap();
        assert_eq!(
            session.in_turn(true)[0].1,
            FetchPosition { fetch_offset: 9, last_fetched_epoch: 2, high_watermark: 5, ..WANT }
        );
        assert_eq!([false, true].map(|continues| session.in_turn(continues)[0].1.offset), [0, 0]);
    }

    #[test]
    fn a_partition_that_rewinds_in_the_quiet_queue_is_named_without_records() {
        let sessions = &mut sessions(1);
        let id = sessions.open(
            &FetchSender::QuietObserver,
            vec![(place(0), FetchPosition { fetch_offset: 5, ..WANT }, QUIET)],
            0,
        );
        for (epoch, offset, is_named) in [(1, 5, false), (2, 0, true)] {
            let requester = Requester { sender: FetchSender::QuietObserver, ..by_name() };
            let wanted = vec![(place(0), FetchPosition { fetch_offset: offset, ..WANT })];
            sessions.resume(id, epoch, requester, wanted, &[], 0).unwrap().unwrap().in_turn(false);
            assert_eq!(sessions.select(id, epoch, &[(place(0), QUIET)]).unwrap(), [is_named]);
        }
    }

    fn by_name() -> Requester {
        let host = IpAddr::from([127, 0, 0, 1]);
        Requester { identity: None, host, sender: FetchSender::LeaderOnlyConsumer, by_id: false, read_committed: false }
    }

    fn place(index: i32) -> TopicPartition {
        (TopicRef::Name(Arc::from("t")), index)
    }

    fn sessions(slots: usize) -> Sessions {
        Sessions::new(3 * slots, Pool::UNLIMITED, 1, ShardId(1), 3)
    }

    fn open(sessions: &mut Sessions, parts: i32, now_ms: u64) -> i32 {
        sessions.open(
            &FetchSender::LeaderOnlyConsumer,
            (0..parts).map(|index| (place(index), WANT, QUIET)).collect(),
            now_ms,
        )
    }

    fn resumed(sessions: &mut Sessions, id: i32, epoch: i32) -> Result<Vec<i32>, ErrorCode> {
        let parts = sessions.resume(id, epoch, by_name(), Vec::new(), &[], 0)?.unwrap().in_turn(false);
        Ok(parts.into_iter().map(|((_, index), _)| index).collect())
    }

    #[test]
    fn only_changes_are_told() {
        let mut sessions = sessions(10);
        let id = open(&mut sessions, 4, 0);
        assert_eq!(resumed(&mut sessions, id, 1), Ok(vec![0, 1, 2, 3]));
        let moved =
            FetchOutcome { told: SentOffsets { high_watermark: 6, last_stable_offset: 6, log_start: 0 }, ..QUIET };
        let trouble = FetchOutcome {
            told: SentOffsets { high_watermark: -1, last_stable_offset: -1, log_start: -1 },
            is_trouble: true,
            ..QUIET
        };
        let records = FetchOutcome { has_records: true, ..QUIET };
        let news = [(place(0), QUIET), (place(1), moved), (place(2), trouble), (place(3), records)];
        assert_eq!(sessions.select(id, 1, &news), Ok(vec![false, true, true, true]));
        assert_eq!(resumed(&mut sessions, id, 2), Ok(vec![0, 1, 2, 3]));
        let calm = [(place(0), QUIET), (place(1), moved), (place(2), QUIET), (place(3), QUIET)];
        assert_eq!(sessions.select(id, 2, &calm), Ok(vec![false, false, true, false]));
    }

    #[test]
    fn partitions_with_records_go_to_the_end() {
        let mut sessions = sessions(10);
        let id = open(&mut sessions, 3, 0);
        resumed(&mut sessions, id, 1).unwrap();
        sessions.select(id, 1, &[(place(0), FetchOutcome { has_records: true, ..QUIET })]).unwrap();
        assert_eq!(resumed(&mut sessions, id, 2), Ok(vec![1, 2, 0]));
    }

    #[test]
    fn partitions_are_added_changed_and_forgotten() {
        let mut sessions = sessions(10);
        let id = open(&mut sessions, 2, 0);
        let further = FetchPosition { fetch_offset: 9, ..WANT };
        let wanted = vec![(place(7), WANT), (place(0), further)];
        let parts = sessions.resume(id, 1, by_name(), wanted, &[place(1)], 0).unwrap().unwrap().in_turn(false);
        assert_eq!(parts, [(place(0), further), (place(7), WANT)]);
        assert!(sessions.resume(id, 2, by_name(), Vec::new(), &[place(0), place(7)], 0).unwrap().is_none());
        assert_eq!(resumed(&mut sessions, id, 3), Err(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn epochs_and_naming_are_checked() {
        let mut sessions = sessions(10);
        let id = open(&mut sessions, 1, 0);
        assert_eq!(resumed(&mut sessions, id, 2), Err(ErrorCode::InvalidFetchSessionEpoch));
        assert_eq!(
            sessions.resume(id, 1, Requester { by_id: true, ..by_name() }, Vec::new(), &[], 0).err(),
            Some(ErrorCode::FetchSessionTopicIdError)
        );
        assert_eq!(resumed(&mut sessions, id + 3, 1), Err(ErrorCode::FetchSessionIdNotFound));
        sessions.by_id.get_mut(&id).unwrap().epoch = i32::MAX;
        assert_eq!(resumed(&mut sessions, id, i32::MAX), Ok(vec![0]));
        assert_eq!(resumed(&mut sessions, id, 1), Ok(vec![0]));
    }

    #[test]
    fn eviction() {
        let mut sessions = sessions(2);
        let small = open(&mut sessions, 1, 0);
        let big = open(&mut sessions, 5, 0);
        assert_eq!(open(&mut sessions, 9, SESSION_EVICTION_MS), 0, "nothing is old yet");
        for id in [small, big] {
            sessions.by_id.get_mut(&id).unwrap().used_ms = SESSION_EVICTION_MS;
        }
        let late_ms = SESSION_EVICTION_MS + 1;
        assert_eq!(open(&mut sessions, 1, late_ms), 0, "an old one goes only for a larger one");
        let third = open(&mut sessions, 2, late_ms);
        assert!(third != 0 && !sessions.by_id.contains_key(&small) && sessions.by_id.contains_key(&big));
        let fourth = open(&mut sessions, 1, 3 * SESSION_EVICTION_MS);
        assert!(fourth != 0 && !sessions.by_id.contains_key(&big), "an idle one goes for any");
        assert_eq!((sessions.len(), open(&mut super::tests::sessions(0), 1, 0)), (2, 0));
    }

    #[test]
    fn consumers_cannot_take_the_slots_of_followers() {
        let (sessions, follower) = (&mut sessions(1), FetchSender::Replica { id: 2, broker_epoch: 1 });
        let consumer = open(sessions, 5, 0);
        let ids = [(); 4].map(|()| sessions.open(&follower, vec![(place(0), WANT, QUIET)], 0));
        assert_eq!(ids.map(|id| id != 0), [true, true, true, false]);

        assert_ne!(open(sessions, 9, SESSION_EVICTION_MS + 1), 0);
        assert!(!sessions.by_id.contains_key(&consumer) && ids[..3].iter().all(|id| sessions.by_id.contains_key(id)));
    }

    #[test]
    fn followers_have_memory_for_the_shards_replicas_and_little_more() {
        let (sessions, follower) = (&mut Sessions::new(100, 1 << 20, 1, ShardId(0), 1), FetchSender::Observer);
        let opens = |sessions: &mut Sessions| {
            sessions.open(&follower, (0..1_000).map(|index| (place(index), WANT, QUIET)).collect(), 0) != 0
        };
        assert!(!opens(sessions));
        sessions.allow_for_replicas(1_000);
        assert_eq!((0..10).filter(|_| opens(sessions)).count(), NODE_SESSIONS_PER_REPLICA);
        assert_ne!(open(sessions, 1_000, 0), 0, "consumers have their own");

        let of_eight = &mut Sessions::new(100, 1 << 20, 1, ShardId(0), 8);
        of_eight.allow_for_replicas(1_000 / 8);
        assert_eq!((0..10).filter(|_| opens(of_eight)).count(), 2);
    }

    #[test]
    fn ids_are_positive_and_of_their_shard() {
        let mut ids = IdSource { random: Random::new(0), me: ShardId(1), shards: 3 };
        for _ in 0..1000 {
            let id = ids.next();
            assert!(id > 0 && (id - 1) % 3 == 1);
        }
    }
}
