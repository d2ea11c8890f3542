//! Produce, key 0, versions 3 to 13; 0 to 2 for clients before 0.11, see `partition::legacy::convert`. Where these are not served,
//! their version is listed all the same (KAFKA-18659) and the connection is closed.
//!
//! Behaviour: each partition succeeds or fails for itself. The answer waits until the records are durable by the topic's setting,
//! on the leader for acks=1 and on all replicas in sync for acks=all.
//! acks=0 gets no answer; if a part of it fails the connection is closed, so that the producer
//! notices. Record sets are borrowed from the request's frame all the way to storage; the message sets of versions 0 to 2 are
//! made batches by the partition's shard.
//!
//! | error | when |
//! |---|---|
//! | INVALID_REQUIRED_ACKS | acks other than -1, 0, 1 |
//! | TRANSACTION_ABORTABLE, to version 10 INVALID_TXN_STATE | the partition is not in the batch's transaction; from version 12 on it is added |
//! | TRANSACTIONAL_ID_AUTHORIZATION_FAILED, INVALID_PRODUCER_ID_MAPPING | a transactional batch without an id, or with another's |
//! | UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID | no such partition, by name (to 12) or id (13) |
//! | INVALID_TOPIC_EXCEPTION | an internal topic, unless the client calls itself `__admin_client` |
//! | CORRUPT_MESSAGE, INVALID_RECORD, MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE, UNSUPPORTED_COMPRESSION_TYPE, INVALID_TIMESTAMP | the record set itself |
//! | UNKNOWN_SERVER_ERROR | its records do not decompress, or not in Kafka's consumers |
//! | OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH | idempotent producers |
//! | POLICY_VIOLATION | a producer's batch for a mirrored topic, or a mirror's for another |
//! | OFFSET_OUT_OF_RANGE, FENCED_LEADER_EPOCH, CLUSTER_AUTHORIZATION_FAILED | a mirror's batches: see `partition::produce::mirror` |
//! | KAFKA_STORAGE_ERROR | disk full, or the log was fenced by an I/O error |
//! | NOT_LEADER_OR_FOLLOWER | another broker leads, or none; or the batch would overtake a rejected one |
//! | NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND | acks=all, and the ISR is or became too small; or the transaction's coordinator does not answer |
//! | REQUEST_TIMED_OUT | not durable within `timeout_ms`; the records may become so later |
//!
//! KIPs: 98 (idempotence, transactions), 467 (record errors), 516 (topic ids), 890 (verification), 951 (leader hints).
//!
//! Deviations: acks=1 waits for the leader's disk, and a repeated batch that is not durable yet waits for its original. A batch in
//! flight behind one that this broker rejected with a retriable error gets NOT_LEADER_OR_FOLLOWER, where Kafka appends it or returns
//! OUT_OF_ORDER_SEQUENCE_NUMBER (`partition::producers`, `partition::produce::early_batches`). The first thousand bad records are listed, Kafka
//! lists all. Producers expire by the time of their last append, in Kafka by their last record's timestamp. A `timeout_ms` below five
//! seconds counts as five. `protocol::batch::validate_produce` rejects two kinds of malformed batches that Kafka accepts. Producer state has a
//! memory limit (`partition::producers::memory`).

mod response;

pub(crate) use response::{expire, resolve};

use crate::limits::PRODUCE_WAIT_MIN_MS;
use crate::metadata::TopicImage;
use crate::partition::legacy::convert::PRODUCE_BATCHES_SINCE;
use crate::partition::overtaking_failure;
use crate::partition::producers::BatchSequence;
use crate::partition::request::{Acks, PartitionRequest, ProduceParams, ReplyTo, RoutedRequest, TxnVerification};
use crate::request::{Disconnect, Request};
use crate::serve::effects::Effect;
use crate::serve::pending_produces::{PendingProduce, ProduceStatus};
use crate::serve::shard_message::ShardMessage;
use crate::store::{Chunk, LogId};
use crate::{Broker, Client, PartitionKey, ShardId, Storage};
use protocol::batch::iter_batches;
use protocol::flat_produce::{FlatProduce, TOPIC_IDS_SINCE};
use protocol::large_produce::TopicRef;
use protocol::{ApiKey, ErrorCode, Uuid, supported};

/// Kafka's own admin tools may write to internal topics under this client id (`AdminUtils.ADMIN_CLIENT_ID`).
const ADMIN_CLIENT: &str = "__admin_client";

/// From this version on batches may use zstd.
const ZSTD_SINCE: i16 = 7;
/// From this one on the broker adds partitions to transactions.
const ADDS_SINCE: i16 = 12;

/// Appends the record sets of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    produce(broker, request, None)
}

/// Appends `records` as the record set of a request that has one partition and left it empty.
pub(crate) fn handle_split<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    records: S::Chunk,
) -> Result<(), Disconnect> {
    let key = request.header.key;
    let version = request.header.version;
    if key != ApiKey::Produce || !supported(key).is_some_and(|range| range.contains(version)) {
        return Err(Disconnect::Version { key, version });
    }
    produce(broker, request, Some(records))
}

/// Where a large batch would be appended: None unless the partition is on this shard and takes batches as they come, now.
/// A promise of nothing.
pub(crate) fn log_for_in_place_receive<S: Storage>(
    broker: &Broker<S>,
    client: &Client,
    topic: &TopicRef<'_>,
    index: i32,
    bytes: usize,
) -> Option<LogId> {
    let access = broker.access_of(client, ApiKey::Produce).quietly();
    let topic = match topic {
        TopicRef::Name(name) => access.topic_ref(name),
        TopicRef::Id(id) => access.topic_ref_by_id(*id),
    };
    let topic = topic.ok().filter(|topic| !topic.internal)?;
    let (owner, key) = broker.locate(topic, index).ok()?;
    if owner == broker.shard { broker.partitions.log_for_direct_receive(&key, bytes) } else { None }
}

fn produce<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    apart: Option<S::Chunk>,
) -> Result<(), Disconnect> {
    let (header, body) = (&request.header, &request.frame[request.body..]);
    let mut pending = broker.pending_produces.reserve();
    let options = match pending.body.decode(body, header.version) {
        Ok(options) => options,
        Err(error) => {
            broker.pending_produces.release(pending);
            return Err(Disconnect::Decode { what: header.key.name(), error });
        }
    };
    let timeout_ms = u64::from(options.timeout_ms.max(0).unsigned_abs()).max(PRODUCE_WAIT_MIN_MS);
    pending.deadline_ms = (options.acks != 0).then_some(broker.now.mono_ms + timeout_ms);
    (pending.origin, pending.version) = (request.origin, header.version);
    (pending.correlation_id, pending.throttle_ms) = (header.correlation_id, header.throttle_ms);

    let (acks, mut refusal) = match options.acks {
        0 => (Acks::None, None),
        1 => (Acks::Leader, None),
        -1 => (Acks::All, None),
        _ => (Acks::All, Some(ErrorCode::InvalidRequiredAcks)),
    };
    let mut txn_verification = None;
    if let Some(id) = options.transactional_id {
        // The id is required only for transactional batches. Without it their partitions reject them too.
        let access = broker.access(request);
        if access.quietly().transactional_id(id).is_ok() {
            txn_verification = Some(TxnVerification::configured(&broker.image, id, header.version >= ADDS_SINCE));
        } else if has_transactional_batch(&pending.body, body, apart.as_deref()) {
            refusal = access.transactional_id(id).err().or(refusal);
        }
    }

    route(broker, request, refusal, &mut pending);
    if pending.waiting < pending.parts.len() || !broker.partitions.early_batches.is_empty() {
        keep_order(broker, request, &mut pending, apart.as_deref());
    }
    if pending.waiting == 0 {
        response::finish(broker, pending);
    } else {
        submit(broker, request, &pending, acks, txn_verification.as_ref(), apart);
        // Results that are known already stay queued in the partitions until the end of this input.
        broker.pending_produces.insert(pending);
    }
    Ok(())
}

fn has_transactional_batch(decoded: &FlatProduce, body: &[u8], apart: Option<&[u8]>) -> bool {
    let sets = decoded.partitions().iter().map(|partition| &body[partition.records.clone()]);
    sets.chain(apart).any(|set| iter_batches(set).flatten().any(|batch| batch.is_transactional()))
}

/// Authorizes each topic, and finds the owner of each partition or its error. A `refusal` applies to all of them.
fn route<S: Storage>(
    broker: &Broker<S>,
    request: &Request<S::Chunk>,
    refusal: Option<ErrorCode>,
    pending: &mut PendingProduce,
) {
    let access = broker.access(request);
    for data in pending.body.topics() {
        let topic = if pending.version >= TOPIC_IDS_SINCE {
            access.topic_ref_by_id(data.id)
        } else {
            access.topic_ref(pending.body.name(data))
        };
        let topic = topic.and_then(|topic| writable(topic, request));
        pending.topic_ids.push(topic.map_or(Uuid::ZERO, |topic| topic.id));

        for partition in &pending.body.partitions()[data.partitions.clone()] {
            let mut owner = topic.and_then(|topic| Ok(broker.locate(topic, partition.index)?.0));
            if partition.mirror_at >= 0 {
                owner = access.as_node().cluster().and(owner);
            }
            match refusal.map_or(owner, Err) {
                Ok(owner) => {
                    pending.parts.push(ProduceStatus::Waiting(owner));
                    pending.waiting += 1;
                }
                Err(code) => pending.parts.push(ProduceStatus::failed(code)),
            }
        }
    }
}

/// Remembers the batches for unknown partitions, and rejects those that were in flight behind them on this connection.
#[cold]
fn keep_order<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    pending: &mut PendingProduce,
    apart: Option<&[u8]>,
) {
    let (early_batches, now_ms) = (&mut broker.partitions.early_batches, broker.now.mono_ms);
    let body = &request.frame[request.body..];
    for topic in pending.body.topics() {
        for slot in topic.partitions.clone() {
            let partition = &pending.body.partitions()[slot];
            let Some(batch) = BatchSequence::peek(apart.unwrap_or(&body[partition.records.clone()])) else { continue };
            let route = (request.origin.conn, pending.body.name(topic), topic.id, partition.index);
            match &pending.parts[slot] {
                ProduceStatus::Failed(failure)
                    if matches!(failure.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) =>
                {
                    early_batches.insert(route, &batch, now_ms);
                }
                ProduceStatus::Waiting(_) if early_batches.rejects(route, &batch, now_ms) => {
                    pending.parts[slot] = ProduceStatus::failed(overtaking_failure());
                    pending.waiting -= 1;
                }
                _ => {}
            }
        }
    }
}

fn writable<'a, C>(topic: &'a TopicImage, request: &Request<C>) -> Result<&'a TopicImage, ErrorCode> {
    if topic.internal && request.header.client_id.as_deref() != Some(ADMIN_CLIENT) {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(topic)
}

/// Appends to this shard's partitions, and sends one message to each other shard that owns some.
fn submit<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    pending: &PendingProduce,
    acks: Acks,
    txn_verification: Option<&TxnVerification>,
    mut apart: Option<S::Chunk>,
) {
    let first_effect = broker.effects.len();
    for (data, &topic) in pending.body.topics().iter().zip(&pending.topic_ids) {
        for slot in data.partitions.clone() {
            let ProduceStatus::Waiting(owner) = pending.parts[slot] else { continue };
            let partition = &pending.body.partitions()[slot];
            let in_frame = request.body + partition.records.start..request.body + partition.records.end;
            let ask = ProduceParams {
                records: apart.take().unwrap_or_else(|| request.frame.slice(in_frame)),
                acks,
                zstd_allowed: pending.version >= ZSTD_SINCE,
                may_be_message_set: pending.version < PRODUCE_BATCHES_SINCE,
                txn_verification: txn_verification.cloned(),
                mirror_end_offset: Some(partition.mirror_at).filter(|at| *at >= 0),
            };
            if broker.settings.core_connection_moves {
                broker.note_traffic(request.origin, owner, ask.records.len());
            }

            let (key, slot) = (PartitionKey { topic, index: partition.index }, slot as u32);
            if owner == broker.shard {
                broker.partitions.produce(broker.now, ReplyTo { shard: owner, request_id: pending.id, slot }, key, ask);
            } else {
                send(broker, first_effect, owner, pending.id, (slot, key, PartitionRequest::Produce(ask)));
            }
        }
    }
}

/// Adds a part to the request's message for `owner`. The request's effects are those from `first_effect` on.
#[inline(never)]
fn send<S: Storage>(
    broker: &mut Broker<S>,
    first_effect: usize,
    owner: ShardId,
    gather: u64,
    (slot, key, request): RoutedRequest<S::Chunk>,
) {
    for effect in broker.effects.range_mut(first_effect..) {
        if let Effect::Send { to, msg: ShardMessage::PartitionRequests { parts, .. } } = effect
            && *to == owner
        {
            return parts.push((slot, key, request));
        }
    }
    broker.effects.push_back(Effect::Send {
        to: owner,
        msg: ShardMessage::PartitionRequests { request_id: gather, parts: vec![(slot, key, request)] },
    });
}
