//! Fetch, key 1, versions 4 to 18; 0 to 3 for clients before 0.11, see `partition::legacy::convert`.
//!
//! Behaviour: returns whole batches from the asked offset up to the high watermark, for a follower to the end. The first batch found
//! comes whole even beyond the limits. With fewer than `min_bytes` the answer waits, at most `max_wait_ms`, for partitions to
//! grow; nothing polls. Any error ends the wait, but not a topic or partition that is not there beside others that are: a consumer
//! with assigned partitions asks for it until it is told to stop. Records are pieces of the log, sent as they are; an empty set is empty, never null.
//! With sessions (from 7, KIP-227) only what changed is read and told. Batches of earlier releases that Kafka's consumers cannot read are
//! restored (`partition::legacy::recompress`).
//!
//! | error | when |
//! |---|---|
//! | FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH, FETCH_SESSION_TOPIC_ID_ERROR | for the whole request |
//! | UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID | no such partition, by name (to 12) or id (from 13) |
//! | OFFSET_OUT_OF_RANGE | below the log's start or above its end |
//! | FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH | the client's epoch is older or newer than ours |
//! | CORRUPT_MESSAGE, KAFKA_STORAGE_ERROR | what the disk has is damaged, or cannot be read |
//! | TOPIC_AUTHORIZATION_FAILED | without the right; a follower's fetch (replica id 0 and above) at a node that is alone |
//! | NOT_LEADER_OR_FOLLOWER | another broker has to be asked; or a follower has an old broker epoch |
//!
//! KIPs: 74 (limits), 227, 320 (epochs), 392 (nearest replica), 516 (topic ids), 595 (diverging epoch).
//!
//! Versions 0 to 3 answer message sets (magic 0 to 1, magic 1 from 2 on), converted at the connection's shard; batches of zstd are
//! UNSUPPORTED_COMPRESSION_TYPE there. Where all that was read of a partition is nothing for such a client (control batches), what
//! follows is read for it, up to [`SKIPS_MAX`] times. Up to version 5 KAFKA_STORAGE_ERROR is told as NOT_LEADER_OR_FOLLOWER, as Kafka does.
//!
//! A reader of committed records gets nothing from the last stable offset on, and is told which of its records were aborted.
//!
//! Deviations: Batches are never cut at a limit, they are left out. The shards divide the limit by their partitions, so a
//! response may be smaller than it although there are more records. A consumer beyond its quota gets its records and then waits; Kafka answers without them.
//! An unknown partition beside known ones does not end the wait. A large fetch does not wait while `responses.bytes.max` is used up.

use super::observer_fetch;
use crate::connections::sender::FetchSender;
use crate::connections::sessions::{
    FINAL_EPOCH, FetchOutcome, FetchPosition, INITIAL_EPOCH, Requester, SentOffsets, TopicPartition, TopicRef,
};
use crate::controller::limits::TOPIC_NAME_BYTES_MAX;
use crate::io::ShardId;
use crate::limits::{QUIET_READ_BYTES_MAX, SESSION_ABSENT_PARTITIONS_MAX};
use crate::memory::Charge;
use crate::metadata::{MetadataImage, TopicImage};
use crate::partition::legacy::convert::{DownConverted, FETCH_BATCHES_SINCE, FETCH_WHOLE_FIRST_SINCE, down_convert};
use crate::partition::legacy::recompress::recompress_for_consumers;
use crate::partition::request::{FetchParams, FetchResult, PartitionRequest, PartitionResponse};
use crate::replication::session::end_of_batches;
use crate::request::{Disconnect, Header, Request};
use crate::serve::connections::connection_context;
use crate::serve::pending_requests::{PendingRequest, RequestKind, SplitRequest};
use crate::{Broker, Chunk, Client, Origin, Store};
use protocol::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData,
};
use protocol::{ApiKey, ErrorCode, Records, Uuid};
use smallvec::SmallVec;
use std::sync::Arc;

/// From this version on topics are named by id.
const IDS_SINCE: i16 = 13;

/// What the answer to a fetch needs besides its parts.
#[derive(Debug)]
pub(crate) struct DelayedFetch {
    bytes_min: usize,
    bytes_max: usize,
    read_committed: bool,
    version: i16,
    sender: FetchSender,
    session: SessionUse,
    /// What each slot was asked.
    pub(crate) positions: Vec<(TopicPartition, FetchPosition)>,
    /// Slots that no shard was asked about, since there is no such partition; ascending.
    absent: Vec<usize>,
    /// Shards that may be watching partitions for this fetch.
    pub(crate) watching_shards: SmallVec<[ShardId; 8]>,
    /// The wait is over; only parts that are under way are waited for.
    pub(crate) is_expired: bool,
    /// How often it may still be read on, where there was nothing for an old client.
    skips_left: u8,
    /// A follower asks, or an observer in another region.
    pub(crate) is_replica: bool,
    _charge: Option<Charge>,
    /// How long the connection is muted after an empty response, because there was no memory to wait.
    pause_ms: u8,
}

/// Clients fetch again at once after an empty response, so one that may not wait would spin without this pause.
const UNWAITED_PAUSE_MS: u8 = 100;

/// How often one fetch of an old client reads on: beyond so many limits full of control batches it is answered with nothing.
const SKIPS_MAX: u8 = 16;

/// How a fetch uses sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SessionUse {
    None,
    /// A new one, if there is room.
    Open,
    Resume {
        id: i32,
        epoch: i32,
        /// The session has partitions that this fetch skips, and waits for all the same.
        has_idle: bool,
    },
}

/// Reads what one request asks for, now or when there is enough.
pub(crate) fn handle<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(FetchRequest::decode)?;
    let by_id = request.header.version >= IDS_SINCE;
    let sender = FetchSender::of(&body, request.header.version);
    let is_replica = sender.is_node();
    let planned = if is_replica
        && (!broker.settings.has_inter_broker_listener() || broker.access(request).as_node().cluster().is_err())
    {
        Ok((SessionUse::None, wants(&body, by_id)))
    } else {
        plan(broker, &request.client, &body, request.header.version)
    };
    let (session, positions) = match planned {
        Ok(planned) => planned,
        Err(code) => {
            refuse(broker, request.origin, &request.header, code);
            return Ok(());
        }
    };
    let bytes_max = body.max_bytes.min(broker.settings.fetch_max_bytes).max(0).unsigned_abs() as usize;
    let quota = || broker.connections.fetch_bytes_max(&broker.image, broker.now, request.origin.conn);
    let bytes_max = if is_replica { bytes_max } else { bytes_max.min(quota()) };
    let mut follower = broker.connections.by_id.get_mut(&request.origin.conn).filter(|_| is_replica);
    if let Some(conn) = &mut follower {
        conn.is_follower = true;
    }
    let waits =
        body.max_wait_ms > 0 && follower.is_none_or(|it| it.follower_wait.allows(request.origin.seq, body.continues));
    let counted = if waits && !is_replica { positions.len() } else { 0 };
    let charge = broker.response_memory.charge_wait(counted, broker.now.mono_ms);
    let waits = waits && charge.is_some();
    let pause_ms = if charge.is_some() { 0 } else { body.max_wait_ms.min(UNWAITED_PAUSE_MS.into()) as u8 };
    let bytes_min = if waits { (body.min_bytes.max(0).unsigned_abs() as usize).min(bytes_max) } else { 0 };
    let mut wait = DelayedFetch {
        bytes_min,
        bytes_max,
        read_committed: body.isolation_level == 1,
        version: request.header.version,
        sender,
        session,
        positions,
        absent: Vec::new(),
        watching_shards: SmallVec::new(),
        is_expired: !waits,
        skips_left: SKIPS_MAX,
        is_replica,
        _charge: charge,
        pause_ms,
    };
    let parts = ask(broker, &request.client, &mut wait);
    if !wait.fits_session() {
        if let SessionUse::Resume { id, .. } = session {
            // As after an eviction, the client continues with full fetches.
            broker.fetch_sessions.remove(id);
            refuse(broker, request.origin, &request.header, ErrorCode::FetchSessionIdNotFound);
            return Ok(());
        }
        wait.session = SessionUse::None;
    }

    let deadline_ms = waits.then(|| broker.now.mono_ms + u64::from(body.max_wait_ms.unsigned_abs()));
    let gather = broker.fan_out(request.origin, &request.header, deadline_ms, parts, RequestKind::Fetch(wait));
    if let SessionUse::Resume { id, .. } = session
        && let Some(session) = broker.fetch_sessions.get_mut(id)
    {
        session.gather = (bytes_min > 0).then_some(gather);
    }
    if is_replica && let Some(conn) = broker.connections.by_id.get_mut(&request.origin.conn) {
        conn.follower_wait.gather = Some(gather);
    }
    Ok(())
}

/// Decides what to fetch, and for which session.
fn plan<S: Store>(
    broker: &mut Broker<S>,
    client: &Client,
    body: &FetchRequest<'_>,
    version: i16,
) -> Result<(SessionUse, Vec<(TopicPartition, FetchPosition)>), ErrorCode> {
    let by_id = version >= IDS_SINCE;
    let id = body.session_id;
    let epoch = body.session_epoch;
    match epoch {
        INITIAL_EPOCH | FINAL_EPOCH => {
            if id != 0 {
                broker.fetch_sessions.remove(id);
            }
            if epoch == INITIAL_EPOCH {
                broker.fetch_sessions.allow_for_replicas(broker.partitions.replica_count());
            }
            let session = if epoch == INITIAL_EPOCH { SessionUse::Open } else { SessionUse::None };
            Ok((session, wants(body, by_id)))
        }
        _ => {
            let forgotten: Vec<TopicPartition> = body
                .forgotten_topics_data
                .iter()
                .flat_map(|topic| {
                    let name = topic_ref(&topic.topic, topic.topic_id, by_id);
                    topic.partitions.iter().map(move |index| (name.clone(), *index))
                })
                .collect();
            let requester = Requester {
                identity: client.identity.clone(),
                host: client.peer.ip(),
                sender: FetchSender::of(body, version),
                by_id,
                read_committed: body.isolation_level == 1,
            };

            // A fetch that does not wait must see the changes of this turn too.
            broker.drive_idle_fetches();
            let now_ms = broker.now.mono_ms;
            Ok(match broker.fetch_sessions.resume(id, epoch, requester, wants(body, by_id), &forgotten, now_ms)? {
                Some(session) => (
                    SessionUse::Resume { id, epoch, has_idle: session.idle.len() > 0 },
                    session.in_turn(body.continues),
                ),
                None => (SessionUse::None, Vec::new()),
            })
        }
    }
}

fn topic_ref(name: &str, id: Uuid, by_id: bool) -> TopicRef {
    if by_id { TopicRef::Id(id) } else { TopicRef::Name(Arc::from(name)) }
}

fn wants(body: &FetchRequest<'_>, by_id: bool) -> Vec<(TopicPartition, FetchPosition)> {
    let mut wants = Vec::with_capacity(body.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in &body.topics {
        let name = topic_ref(&topic.topic, topic.topic_id, by_id);
        wants.extend(topic.partitions.iter().map(|partition| {
            let want = FetchPosition {
                fetch_offset: partition.fetch_offset,
                bytes_max: partition.partition_max_bytes,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                partition_epoch: partition.partition_epoch,
                flushed_offset: if partition.flushed_offset < 0 {
                    partition.fetch_offset
                } else {
                    partition.flushed_offset.min(partition.fetch_offset)
                },
                log_start_offset: partition.log_start_offset,
                high_watermark: partition.high_watermark,
            };
            ((name.clone(), partition.partition), want)
        }));
    }
    wants
}

/// The parts of a fetch, in order; consecutive partitions of one topic share its entry in the answer.
fn ask<S: Store>(broker: &Broker<S>, client: &Client, wait: &mut DelayedFetch) -> SplitRequest<S::Chunk> {
    let access = broker.access_of(client, ApiKey::Fetch);
    let access = if wait.is_replica { access.as_node() } else { access };
    let is_refused =
        wait.is_replica && (!broker.settings.has_inter_broker_listener() || access.quietly().cluster().is_err());
    let mut parts = SplitRequest::new();
    let mut last: Option<&TopicRef> = None;
    let mut topic = Err(ErrorCode::UnknownTopicOrPartition);
    for ((name, index), want) in &wait.positions {
        if last != Some(name) {
            last = Some(name);
            topic = name.authorize(&access);
            let (name, id) = name.name_and_id();
            parts.add_topic(name, id);
        }
        let place = match &topic {
            _ if is_refused => Err(ErrorCode::TopicAuthorizationFailed),
            Ok(topic) => broker
                .locate(topic, *index)
                .and_then(|at| Ok((at, wait.partition_params(&broker.image, topic, *index, want)?))),
            Err(code) => Err(*code),
        };
        match place {
            Err(code) => {
                if !wait.is_replica {
                    wait.absent.push(parts.slots.len());
                }
                parts.add_result(*index, PartitionResponse::Fetch(FetchResult::failed(code)));
            }
            Ok(((owner, key), ask)) => {
                if wait.bytes_min > 0 && !wait.watching_shards.contains(&owner) {
                    wait.watching_shards.push(owner);
                }
                parts.add_request(owner, key, PartitionRequest::Fetch(ask));
            }
        }
    }

    // An observer's response is selected from everything that was read.
    if broker.shard_count > 1 && !matches!(wait.sender, FetchSender::Observer | FetchSender::QuietObserver) {
        divide_limit(&mut parts, wait, broker.shard_count);
    }
    parts
}

/// Gives each shard its part of the response's limit, in proportion to what its partitions may return.
///
/// The shards read at the same time, and what exceeded the limit would be discarded. Idle partitions leave a fetch session, so
/// the limit soon goes to those that have records. Each shard still returns a first batch of any size.
fn divide_limit<C>(parts: &mut SplitRequest<C>, wait: &DelayedFetch, shards: u16) {
    let mut wanted: SmallVec<[u64; 64]> = smallvec::smallvec![0; usize::from(shards)];
    let mut largest = 0;
    for (owner, ask) in parts.fetches() {
        largest = ask.bytes_max.max(largest);
        wanted[usize::from(owner.0)] += ask.bytes_max.min(wait.bytes_max) as u64;
    }
    let all: u64 = wanted.iter().sum();
    if all <= wait.bytes_max as u64 {
        return;
    }

    // One shard alone must be able to end the wait, with whole batches. Its first one is enough for the default minimum.
    let floor = if wait.bytes_min > 1 { wait.bytes_min.saturating_add(largest).min(wait.bytes_max) } else { 1 };
    for (owner, ask) in parts.fetches() {
        let share = u128::from(wanted[usize::from(owner.0)]) * wait.bytes_max as u128 / u128::from(all);
        ask.shard_bytes_max = (share as usize).max(floor);
    }
}

fn fetched_of<C>(slot: &Option<PartitionResponse<C>>) -> Option<&FetchResult<C>> {
    match slot {
        Some(PartitionResponse::Fetch(fetched)) => Some(fetched),
        _ => None,
    }
}

impl DelayedFetch {
    /// What this fetch requests from one partition.
    pub(crate) fn partition_params(
        &self,
        image: &MetadataImage,
        topic: &TopicImage,
        index: i32,
        want: &FetchPosition,
    ) -> Result<FetchParams, ErrorCode> {
        Ok(FetchParams {
            offset: want.fetch_offset,
            bytes_max: want.bytes_max.max(0).unsigned_abs() as usize,
            shard_bytes_max: if matches!(self.sender, FetchSender::QuietObserver) {
                QUIET_READ_BYTES_MAX
            } else {
                self.bytes_max
            },
            current_leader_epoch: want.current_leader_epoch,
            last_fetched_epoch: want.last_fetched_epoch,
            bytes_min: self.bytes_min,
            min_one_batch: self.version < FETCH_WHOLE_FIRST_SINCE,
            read_committed: self.read_committed,
            client: self.sender.at(image, topic, index, want)?,
        })
    }

    /// A session outlives its connection, so it holds little beyond partitions that exist. Absent ones are
    /// never idle, so every fetch has all of them.
    fn fits_session(&self) -> bool {
        let is_too_long = |topic: &TopicRef| matches!(topic, TopicRef::Name(name) if name.len() > TOPIC_NAME_BYTES_MAX);
        self.absent.len() <= SESSION_ABSENT_PARTITIONS_MAX
            && !self.positions.iter().any(|((topic, _), _)| is_too_long(topic))
    }

    /// Whether the answer need not wait any longer.
    pub(crate) fn can_complete<C: Chunk>(&self, slots: &[Option<PartitionResponse<C>>]) -> bool {
        let has_idle = matches!(self.session, SessionUse::Resume { has_idle: true, .. });
        if self.is_expired || self.bytes_min == 0 || (self.absent.len() == slots.len() && !has_idle) {
            return true;
        }
        let mut found = 0;
        let present = slots.iter().enumerate().filter(|(slot, _)| self.absent.binary_search(slot).is_err());
        for fetched in present.filter_map(|(_, slot)| fetched_of(slot)) {
            found += fetched.size_bytes();
            if fetched.ends_wait() || found >= self.bytes_min {
                return true;
            }
        }
        false
    }
}

fn refuse<S: Store>(broker: &mut Broker<S>, origin: Origin, header: &Header, code: ErrorCode) {
    let response = FetchResponse { error_code: code.code(), ..FetchResponse::default() };
    broker.respond(origin, header, |writer, version| response.encode(writer, version));
}

/// Answers with what the parts found.
pub(crate) fn finish<S: Store>(broker: &mut Broker<S>, gather: &PendingRequest<S::Chunk>, wait: &DelayedFetch) {
    let lost = FetchResult::failed(ErrorCode::UnknownServerError);
    let converted: Vec<FetchResult<S::Chunk>>;
    let mut fetched: SmallVec<[&FetchResult<S::Chunk>; 8]> =
        gather.slots.iter().map(|slot| fetched_of(slot).unwrap_or(&lost)).collect();
    // Other connections may have used the quota up while this fetch waited.
    let quota = || broker.connections.fetch_bytes_max(&broker.image, broker.now, gather.origin.conn);
    let allowed = if wait.is_replica { usize::MAX } else { quota() };
    let mut records = match wait.sender {
        FetchSender::QuietObserver => observer_fetch::select_quiet(&wait.positions, &fetched, wait.bytes_max),
        _ => within(gather, wait.bytes_max.min(allowed)),
    };
    if matches!(wait.sender, FetchSender::Observer) {
        observer_fetch::trim_bulk(&wait.positions, &fetched, wait.bytes_max, &mut records);
    }
    if allowed == 0 {
        records.iter_mut().for_each(Vec::clear);
    }
    if gather.header.version < FETCH_BATCHES_SINCE {
        converted = match down_convert_all(broker, gather.header.version, wait, &fetched, &records) {
            Ok(converted) => converted,
            Err(onward) => return read_on(broker, gather, *onward),
        };
        records = converted.iter().map(|fetched| fetched.chunks.clone()).collect();
        fetched = converted.iter().collect();
    } else {
        recompress_for_consumers(broker.partitions.store_mut(), &broker.settings, &fetched, &mut records);
    }
    let (session_id, told) = match settle(broker, wait, &fetched, &records) {
        Ok(settled) => settled,
        Err(code) => return refuse(broker, gather.origin, &gather.header, code),
    };
    if let Some(queue) = broker.fetch_sessions.get_mut(session_id).and_then(|it| it.fair_queue.as_mut()) {
        queue.charge(wait.positions.iter().zip(&fetched).zip(&records).map(|(((place, want), fetched), pieces)| {
            (place, pieces.iter().map(|piece| piece.len()).sum(), observer_fetch::is_behind(want, fetched, pieces))
        }));
    }
    if let Some(conn) = broker.connections.by_id.get_mut(&gather.origin.conn) {
        conn.session = (session_id != 0).then_some(session_id).or(conn.session);
        conn.follower_wait.was_in_vain =
            gather.deadline_ms.is_none_or(|ms| ms <= broker.now.mono_ms) && records.iter().all(Vec::is_empty);
    }
    let mut responses: Vec<FetchableTopicResponse<'_>> = Vec::with_capacity(1);
    let mut slot = 0;
    let mut idle =
        broker.fetch_sessions.get_mut(session_id).map(|it| &mut it.idle).filter(|it| !wait.is_replica && it.len() > 0);
    idle.iter_mut().for_each(|idle| idle.count_fetch());
    for topic in &gather.topics {
        let own = slot..slot + topic.partitions.len();
        // An incremental fetch response usually has few of the session's partitions.
        let mut partitions = Vec::with_capacity(if told.is_none() { own.len() } else { 0 });
        if let Some(counts) = broker.counters.of(&broker.image, topic.id, &topic.name) {
            let bytes: u64 = records[own.clone()].iter().flatten().map(|piece| piece.len() as u64).sum();
            if wait.is_replica {
                counts.replicated_bytes += bytes;
            } else {
                let id = || broker.image.topic(&topic.name).map_or(topic.id, |known| known.id);
                counts.fetches += u64::from(idle.as_ref().is_none_or(|idle| !idle.has_topic(id())));
                counts.failed_fetches += u64::from(fetched[own].iter().any(|it| it.code != ErrorCode::None));
                counts.fetched_bytes += bytes;
            }
        }
        for index in &topic.partitions {
            if told.as_ref().is_none_or(|told| told[slot]) {
                let mut data = encode(*index, slot, fetched[slot], &records[slot], wait.read_committed);
                data.error_code = downgrade_fenced(gather.header.version, fetched[slot].code).code();
                partitions.push(data);
            }
            slot += 1;
        }
        if !partitions.is_empty() {
            let (topic, topic_id) = ((&*topic.name).into(), topic.id);
            responses.push(FetchableTopicResponse { topic, topic_id, partitions });
        }
    }
    let bytes = || records.iter().flatten().map(|piece| piece.len()).sum();
    let throttle_time_ms = if wait.is_replica {
        0
    } else {
        broker.connections.throttle_fetch(connection_context!(broker), gather.origin.conn, bytes)
    };
    if wait.pause_ms > 0 && records.iter().all(Vec::is_empty) {
        broker.connections.mute(connection_context!(broker), gather.origin.conn, wait.pause_ms.into());
    }
    let response = FetchResponse { throttle_time_ms, session_id, responses, ..FetchResponse::default() };
    let version = gather.header.version;
    broker.respond_with(gather.origin, &gather.header, &records, |writer| response.encode(writer, version));
    broker.watch_quiet_partitions(session_id, gather.origin.conn, wait);
}

/// Clients up to version 5 do not know KAFKA_STORAGE_ERROR and would not try again.
fn downgrade_fenced(version: i16, code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::KafkaStorageError if version <= 5 => ErrorCode::NotLeaderOrFollower,
        code => code,
    }
}

/// The message sets of a fetch before version 4; or, where a partition has nothing but batches that the client cannot have, the
/// wait with which to read on behind these. Answering it with what the others have would leave it where it is for ever.
fn down_convert_all<S: Store>(
    broker: &mut Broker<S>,
    version: i16,
    wait: &DelayedFetch,
    fetched: &[&FetchResult<S::Chunk>],
    records: &[Vec<S::Chunk>],
) -> Result<Vec<FetchResult<S::Chunk>>, Box<DelayedFetch>> {
    let mut told = Vec::with_capacity(fetched.len());
    let mut positions = wait.positions.clone();
    let mut onward = false;
    let Broker { partitions, settings, .. } = broker;
    let store = partitions.store_mut();
    for (((_, want), fetched), pieces) in positions.iter_mut().zip(fetched).zip(records) {
        match down_convert(store, settings, version, want.fetch_offset, want.bytes_max, fetched, pieces) {
            DownConverted::Done(converted) => told.push(converted),
            DownConverted::SkipTo(offset) => {
                onward = true;
                want.fetch_offset = offset;
                told.push(FetchResult { chunks: Vec::new(), ..(*fetched).clone() });
            }
        }
    }
    if !onward || wait.skips_left == 0 {
        return Ok(told);
    }
    let DelayedFetch { bytes_min, bytes_max, read_committed, session, is_expired, .. } = *wait;
    Err(Box::new(DelayedFetch {
        bytes_min,
        bytes_max,
        read_committed,
        version,
        sender: FetchSender::LeaderOnlyConsumer,
        session,
        positions,
        absent: Vec::new(),
        watching_shards: SmallVec::new(),
        is_expired,
        skips_left: wait.skips_left - 1,
        is_replica: false,
        _charge: None,
        pause_ms: wait.pause_ms,
    }))
}

/// Begins an old client's fetch again, further on.
fn read_on<S: Store>(broker: &mut Broker<S>, gather: &PendingRequest<S::Chunk>, mut wait: DelayedFetch) {
    let Some(conn) = broker.connections.by_id.get(&gather.origin.conn) else { return };
    let parts = ask(broker, &conn.client, &mut wait);
    broker.fan_out(gather.origin, &gather.header, gather.deadline_ms, parts, RequestKind::Fetch(wait));
}

/// The records of each slot that fit the answer: the first set whole, of the others what stays below the limit.
fn within<C: Chunk>(gather: &PendingRequest<C>, bytes_max: usize) -> SmallVec<[Vec<C>; 8]> {
    let mut taken = 0;
    let fits = |slot: &Option<PartitionResponse<C>>| {
        let Some(fetched) = fetched_of(slot) else { return Vec::new() };
        let bytes = fetched.size_bytes();
        if taken > 0 && taken + bytes > bytes_max {
            return Vec::new();
        }
        taken += bytes;
        fetched.chunks.clone()
    };
    gather.slots.iter().map(fits).collect()
}

/// The session id to answer with and, in a resumed session, which slots are told.
fn settle<S: Store>(
    broker: &mut Broker<S>,
    wait: &DelayedFetch,
    fetched: &[&FetchResult<S::Chunk>],
    records: &[Vec<S::Chunk>],
) -> Result<(i32, Option<Vec<bool>>), ErrorCode> {
    let news = wait.positions.iter().zip(fetched).zip(records).map(|(((place, want), fetched), records)| {
        let told = SentOffsets::of(fetched);
        let end = records
            .last()
            .filter(|_| wait.is_replica)
            .and_then(|piece| end_of_batches(piece))
            .map(|end| (end.offset.0, end.epoch.0));
        let news = FetchOutcome { told, end, has_records: !records.is_empty(), is_trouble: fetched.ends_wait() };
        (place.clone(), *want, news)
    });
    match wait.session {
        SessionUse::None => Ok((0, None)),
        SessionUse::Open => Ok((broker.fetch_sessions.open(&wait.sender, news.collect(), broker.now.mono_ms), None)),
        SessionUse::Resume { id, epoch, .. } => {
            let news: Vec<_> = news.map(|(place, _, news)| (place, news)).collect();
            Ok((id, Some(broker.fetch_sessions.select(id, epoch, &news)?)))
        }
    }
}

fn aborted(transaction: &protocol::batch::AbortedTransaction) -> AbortedTransaction {
    AbortedTransaction { producer_id: transaction.producer_id, first_offset: transaction.first }
}

fn encode<C: Chunk>(
    partition_index: i32,
    slot: usize,
    fetched: &FetchResult<C>,
    records: &[C],
    read_committed: bool,
) -> PartitionData<'static> {
    let bytes: usize = records.iter().map(|piece| piece.len()).sum();
    let diverging = fetched.diverging_epoch.map(|(epoch, end_offset)| EpochEndOffset { epoch, end_offset });
    PartitionData {
        partition_index,
        error_code: fetched.code.code(),
        high_watermark: fetched.high_watermark,
        last_stable_offset: fetched.last_stable_offset,
        log_start_offset: fetched.log_start,
        diverging_epoch: diverging.unwrap_or_default(),
        aborted_transactions: (read_committed || fetched.code != ErrorCode::None)
            .then(|| fetched.aborted.iter().filter(|_| bytes > 0).map(aborted).collect()),
        preferred_read_replica: fetched.preferred_replica.unwrap_or(-1),
        records: Records::External { tag: slot as u32, len: bytes as u32 },
        ..PartitionData::default()
    }
}
