//! Fetch, key 1, versions 4 to 18; 0 to 3 for clients before 0.11 (`legacy`).
//!
//! A request is resolved against its fetch session (`session`), split among the shards that own its partitions
//! (`split`), and kept as a [`DelayedFetch`] until it can complete. `response` then builds the response. A Ringlog
//! follower's one-way `acknowledgement` takes none of these steps.
//!
//! Behaviour: returns whole batches from the fetch offset up to the high watermark, or for a follower up to the log end
//! offset. The first batch is returned even if it exceeds the limits. With `read_committed`, records end at the last
//! stable offset, and the response lists the aborted transactions. Records are sent from the log's memory without a
//! copy. An empty record set is never null.
//!
//! With fewer than `min_bytes`, the fetch is delayed for up to `max_wait_ms`, and appends wake it. An error in any
//! partition completes it. The exception is a consumer's unknown or unauthorized partition, if the fetch has other
//! partitions to wait for. A consumer with a manual assignment keeps requesting such a partition, and would otherwise
//! poll in a busy loop. An incremental fetch (from version 7, KIP-227) reads and returns only the partitions that
//! changed. Batches of earlier releases that Kafka's consumers cannot read are recompressed
//! (`partition::legacy::recompress`).
//!
//! A consumer's fetch waits for records from tiered storage for up to `remote.fetch.max.wait.ms`, even if other partitions have
//! records. Unlike in Kafka, a download outlives that wait, and a consumer that came back too late for it waits longer next time.
//!
//! | error | when |
//! |---|---|
//! | FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH, FETCH_SESSION_TOPIC_ID_ERROR | for the whole request |
//! | UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID | no such partition, by name (up to version 12) or by id (from 13) |
//! | OFFSET_OUT_OF_RANGE | below the log start offset, or above the log end offset |
//! | FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH | the client's leader epoch is older or newer than the broker's |
//! | CORRUPT_MESSAGE, KAFKA_STORAGE_ERROR | the data on disk is corrupt, or cannot be read; the latter also after a failed download from remote storage |
//! | TOPIC_AUTHORIZATION_FAILED | no permission; or a follower's fetch at a node without an inter-broker listener |
//! | NOT_LEADER_OR_FOLLOWER | another broker serves the partition, or a follower has an old broker epoch; up to version 5, also for KAFKA_STORAGE_ERROR |
//!
//! KIPs: 74 (limits), 227 (sessions), 320 (leader epochs), 392 (fetch from follower), 516 (topic ids), 595 (diverging
//! epoch).
//!
//! Deviations: a batch that does not fit a limit is left out, never sent in part. `max_bytes` is divided among the
//! shards that own the partitions, so a response may be smaller than that although there are more records. A consumer
//! over its quota gets a smaller response and is then throttled, whereas Kafka responds without records at once.
//! Ringlog does that only once the consumer is over by a whole quota window, or by the longest throttle time. An
//! unknown partition does not complete a delayed fetch that also has known ones.
//! A large fetch is not delayed while `responses.bytes.max` is used up.

mod acknowledgement;
mod delayed;
mod legacy;
mod observer;
mod response;
mod session;
mod split;
mod zones;

pub(crate) use delayed::DelayedFetch;
pub(crate) use response::finish;

use crate::connections::sender::FetchSender;
use crate::request::{Disconnect, Request};
use crate::serve::pending_requests::RequestKind;
use crate::{Broker, Origin, Storage};
use protocol::ErrorCode;
use protocol::internal::acknowledgement::is_acknowledgement;
use protocol::internal::relay::FOLLOWER_RACK;
use protocol::messages::FetchRequest;
use session::SessionUse;
use smallvec::SmallVec;

/// Clients fetch again at once after an empty response. When there is no memory to delay a fetch, its connection is
/// muted for this long instead, so that the client does not spin.
const UNDELAYED_MUTE_MS: u8 = 100;

/// Starts a fetch. It may complete within this call.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(FetchRequest::decode)?;
    if is_acknowledgement(&request.frame) {
        acknowledgement::handle(broker, request, &body)?;
    } else if let Err(code) = start(broker, request, &body) {
        response::respond_with_error(broker, request.origin, &request.header, code);
    }
    Ok(())
}

/// Resolves the fetch session and starts the reads. An error is a fetch session error, and fails the whole request.
fn start<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    body: &FetchRequest<'_>,
) -> Result<(), ErrorCode> {
    let (origin, version, now_ms) = (request.origin, request.header.version, broker.now.mono_ms);
    let sender = match FetchSender::of(body, version) {
        // It has been told that the replica in its zone is the leader.
        FetchSender::LeaderOnlyConsumer if broker.client_zone(&request.client, &request.header).is_some() => {
            FetchSender::Consumer { rack: Box::default() }
        }
        sender => sender,
    };
    let is_replica = sender.is_replica();

    // An unauthorized replica must not touch any session. `split` fails each of its partitions.
    let is_unauthorized = is_replica
        && (!broker.settings.has_inter_broker_listener()
            || broker.access(request).as_inter_broker().cluster().is_err());
    let (session, fetch_partitions) = if is_unauthorized {
        (SessionUse::None, session::listed_partitions(body, version))
    } else {
        session::resolve(broker, &request.client, &sender, body, version)?
    };

    let mut bytes_max = body.max_bytes.min(broker.settings.fetch_max_bytes).max(0).unsigned_abs() as usize;
    if !is_replica {
        bytes_max = bytes_max.min(broker.connections.fetch_bytes_max(&broker.image, broker.now, origin.conn));
    }

    // A Ringlog follower pipelines its fetches: each continues where the previous response ends. Responses are sent in
    // order, so the delays of queued fetches would add up. A fetch is therefore not delayed if a later request has
    // already arrived on its connection, or if it is pipelined and the previous fetch timed out without records.
    let is_interrupted = is_replica && !register_replica_fetch(broker, origin, body.is_pipelined());
    let wants_delay = body.max_wait_ms > 0 && !is_interrupted;

    // A delayed fetch holds memory for each partition. Only consumers' fetches count against the limit.
    let charged_partitions = if wants_delay && !is_replica { fetch_partitions.len() } else { 0 };
    let memory = broker.response_memory.charge_delayed_fetch(charged_partitions, now_ms);
    let may_delay = wants_delay && memory.is_some();
    let bytes_min = if may_delay { (body.min_bytes.max(0).unsigned_abs() as usize).min(bytes_max) } else { 0 };

    let mut fetch = DelayedFetch {
        version,
        sender,
        is_replica,
        accepts_references: is_replica && &*body.rack_id == FOLLOWER_RACK,
        read_committed: body.isolation_level == 1,
        bytes_min,
        bytes_max,
        session,
        fetch_partitions,
        absent_slots: Vec::new(),
        delaying_shards: SmallVec::new(),
        is_expired: !may_delay,
        retries_left: legacy::RETRIES_MAX,
        mute_if_empty_ms: if memory.is_some() { 0 } else { body.max_wait_ms.min(UNDELAYED_MUTE_MS.into()) as u8 },
        _memory: memory,
    };
    let split = split::by_partition(broker, &request.client, &mut fetch);

    if !fetch.fits_session() {
        if let SessionUse::Incremental { id, .. } = session {
            // As after an eviction, the client continues with full fetches.
            broker.fetch_sessions.remove(id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        fetch.session = SessionUse::None;
    }

    let deadline_ms = may_delay.then(|| now_ms + u64::from(body.max_wait_ms.unsigned_abs()));
    let request_id = broker.fan_out(origin, &request.header, deadline_ms, split, RequestKind::Fetch(fetch));

    // Until the fetch completes, an idle or parked partition of its session may join it, and a follower's next request may
    // interrupt it.
    if let SessionUse::Incremental { id, .. } = session
        && let Some(session) = broker.fetch_sessions.get_mut(id)
    {
        session.current_fetch = Some(request_id);
        broker.serve_deferred_parked(id);
    }
    if is_replica && let Some(conn) = broker.connections.by_id.get_mut(&origin.conn) {
        conn.follower_wait.record_fetch(request_id);
    }
    Ok(())
}

/// Marks the connection as a follower's, and returns whether its fetch may be delayed.
fn register_replica_fetch<S: Storage>(broker: &mut Broker<S>, origin: Origin, is_pipelined: bool) -> bool {
    let Some(conn) = broker.connections.by_id.get_mut(&origin.conn) else { return true };
    conn.is_follower = true;
    conn.follower_wait.is_moving &= is_pipelined;
    conn.follower_wait.allows_delay(origin.seq, is_pipelined)
}
