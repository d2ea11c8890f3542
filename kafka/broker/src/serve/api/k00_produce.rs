//! Produce, key 0, versions 3 to 13; 0 to 2 for clients before 0.11 (`partition::legacy::convert`). Where those are not
//! served, their versions are still advertised (KAFKA-18659), and a request closes the connection.
//!
//! A request is decoded into a [`PendingProduce`], and each partition's records go to the shard that owns the
//! partition, which validates and appends them (`partition::produce`). `response` collects the results and responds.
//! With `replication.path=bucket` they first wait for their upload, and may go to another broker (`relay`).
//! Records are borrowed from the request frame all the way to storage.
//!
//! Behaviour: each partition succeeds or fails independently. The response waits until the records are durable, as the
//! topic's `durability` defines it: on the leader for acks=1, and on all in-sync replicas for acks=all. acks=0 gets no
//! response, and if a partition fails, the connection is closed so that the producer notices.
//!
//! | error | when |
//! |---|---|
//! | INVALID_REQUIRED_ACKS | acks is not -1, 0 or 1; or a conditional append without acks=all |
//! | TRANSACTION_ABORTABLE; up to version 10 INVALID_TXN_STATE | the partition is not in the batch's transaction; from version 12 on, the broker adds it |
//! | TRANSACTIONAL_ID_AUTHORIZATION_FAILED, INVALID_PRODUCER_ID_MAPPING | a transactional batch without a transactional id, or with that of another producer |
//! | UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID | no such partition, by name (up to version 12) or by id (13) |
//! | INVALID_TOPIC_EXCEPTION | an internal topic, unless the client id is `__admin_client` |
//! | CORRUPT_MESSAGE, INVALID_RECORD, MESSAGE_TOO_LARGE, RECORD_LIST_TOO_LARGE, UNSUPPORTED_COMPRESSION_TYPE, INVALID_TIMESTAMP | the records fail validation |
//! | INVALID_RECORD | the topic validates schemas, and a record has no schema id, or one that is not registered under its subject |
//! | UNKNOWN_SERVER_ERROR | the records do not decompress, or Kafka's consumers could not decompress them |
//! | OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_PRODUCER_EPOCH | an idempotent producer's sequence number or epoch is wrong |
//! | POLICY_VIOLATION | a producer's batch for a mirrored topic, or an expected end offset for a topic that is neither mirrored nor the schema registry's |
//! | OFFSET_OUT_OF_RANGE, FENCED_LEADER_EPOCH, CLUSTER_AUTHORIZATION_FAILED | batches with an expected end offset: see `mirror` and `schemas` in `partition::produce` |
//! | KAFKA_STORAGE_ERROR | the disk is full, or the log is unwritable after an I/O error |
//! | NOT_LEADER_OR_FOLLOWER | this broker is not the leader; or the batch would overtake a rejected one |
//! | NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND | acks=all, and the partition is or falls under min ISR; or the transaction coordinator does not respond; or the schema registry cannot be read |
//! | REQUEST_TIMED_OUT | the records are not durable within `timeout_ms`; they may become durable later |
//!
//! KIPs: 98 (idempotence, transactions), 467 (record errors), 516 (topic ids), 890 (verification), 951 (leader hints).
//!
//! Deviations: acks=1 waits for the leader's disk, and a duplicate batch waits until its original is durable. A batch
//! in flight behind one that this broker rejected with a retriable error gets NOT_LEADER_OR_FOLLOWER, where Kafka
//! appends it or returns OUT_OF_ORDER_SEQUENCE_NUMBER (`partition::producers`, `partition::produce::early_batches`).
//! The first thousand invalid records are listed; Kafka lists all. Producers expire by the time of their last append,
//! and in Kafka by their last record's timestamp. A `timeout_ms` below five seconds counts as five.
//! `protocol::batch::validate_produce` rejects two kinds of malformed batches that Kafka accepts. Producer state has a
//! memory limit (`partition::producers::memory`).

mod response;

pub(crate) use response::{expire, resolve};

use crate::limits::PRODUCE_WAIT_MIN_MS;
use crate::metadata::TopicImage;
use crate::partition::legacy::convert::PRODUCE_BATCHES_SINCE;
use crate::partition::overtaking_error;
use crate::partition::producers::BatchSequence;
use crate::partition::request::{Acks, PartitionRequest, ProduceParams, ReplyTo, RoutedRequest, TxnVerification};
use crate::request::{Disconnect, Request};
use crate::serve::host::Effect;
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

/// From this version on, batches may use zstd.
const ZSTD_SINCE: i16 = 7;
/// From this version on, the broker adds partitions to transactions (KIP-890).
const ADDS_PARTITIONS_SINCE: i16 = 12;

/// Starts the appends of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    produce(broker, request, None)
}

/// Like [`handle`], for a large request with one partition whose `records` the transport has received separately from
/// the frame. The frame has an empty record set in their place.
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

/// Returns the log if a large batch can be received directly into its memory. The partition must be on this shard, and
/// must currently store batches unchanged. The result is only a hint: the append checks everything again.
pub(crate) fn log_for_in_place_receive<S: Storage>(
    broker: &Broker<S>,
    client: &Client,
    topic: &TopicRef<'_>,
    index: i32,
    bytes: usize,
) -> Option<LogId> {
    // The request is authorized again once it has arrived, and only that goes to the audit log.
    let access = broker.access_of(client, ApiKey::Produce).unaudited();
    let topic = match topic {
        TopicRef::Name(name) => access.topic_ref(name),
        TopicRef::Id(id) => access.topic_ref_by_id(*id),
    };
    let topic = topic.ok().filter(|topic| !topic.internal && !broker.relay.routes.is_relayed(topic.id))?;
    let (owner, key) = broker.locate(topic, index).ok()?;
    if owner == broker.shard { broker.partitions.log_for_in_place_receive(&key, bytes) } else { None }
}

/// Decodes, authorizes and routes a request. `split_records` is set for [`handle_split`].
fn produce<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    split_records: Option<S::Chunk>,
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

    let (acks, mut request_error) = match options.acks {
        0 => (Acks::None, None),
        1 => (Acks::Leader, None),
        -1 => (Acks::All, None),
        _ => (Acks::All, Some(ErrorCode::InvalidRequiredAcks)),
    };

    let mut txn_verification = None;
    if let Some(id) = options.transactional_id {
        // Permission for the transactional id is required only if a batch is transactional. As a second guard, a
        // partition rejects such a batch when it comes without a `txn_verification`.
        let access = broker.access(request);
        if access.unaudited().transactional_id(id).is_ok() {
            txn_verification =
                Some(TxnVerification::configured(&broker.image, id, header.version >= ADDS_PARTITIONS_SINCE));
        } else if has_transactional_batch(&pending.body, body, split_records.as_deref()) {
            request_error = access.transactional_id(id).err().or(request_error);
        }
    }

    route(broker, request, request_error, &mut pending);
    if broker.relay.is_active
        && let Err(reason) = check_not_fenced(broker, request, &pending, acks)
    {
        broker.pending_produces.release(pending);
        return Err(reason);
    }
    if pending.waiting_count < pending.statuses.len() || !broker.partitions.early_batches.is_empty() {
        reject_overtaking_batches(broker, request, &mut pending, split_records.as_deref());
    }

    if pending.waiting_count == 0 {
        response::finish(broker, pending);
    } else {
        append_or_forward(broker, request, &pending, acks, txn_verification.as_ref(), split_records);
        // Inserting after the appends loses no result: the partitions queue theirs until `Broker::finish_input`.
        broker.pending_produces.insert(pending);
    }
    Ok(())
}

/// A producer without acknowledgements never retries, so nothing can overtake a retry.
#[inline(never)]
fn check_not_fenced<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    pending: &PendingProduce,
    acks: Acks,
) -> Result<(), Disconnect> {
    let keys = pending.topics().flat_map(|(requested, &topic)| {
        pending.body.partitions()[requested.partitions.clone()]
            .iter()
            .map(move |it| PartitionKey { topic, index: it.index })
    });
    if acks == Acks::None { Ok(()) } else { broker.check_not_fenced(request, keys) }
}

fn has_transactional_batch(decoded: &FlatProduce, body: &[u8], split_records: Option<&[u8]>) -> bool {
    let sets = decoded.partitions().iter().map(|partition| &body[partition.records.clone()]);
    sets.chain(split_records).any(|set| iter_batches(set).flatten().any(|batch| batch.is_transactional()))
}

/// Authorizes each topic, and gives each partition its initial status: waiting for the shard that owns it, or failed. A
/// `request_error` fails all partitions.
fn route<S: Storage>(
    broker: &Broker<S>,
    request: &Request<S::Chunk>,
    request_error: Option<ErrorCode>,
    pending: &mut PendingProduce,
) {
    let access = broker.access(request);
    for requested in pending.body.topics() {
        let topic = if pending.version >= TOPIC_IDS_SINCE {
            access.topic_ref_by_id(requested.id)
        } else {
            access.topic_ref(pending.body.name(requested))
        };
        let topic = topic.and_then(|topic| check_writable(topic, request));
        pending.topic_ids.push(topic.map_or(Uuid::ZERO, |topic| topic.id));

        for partition in &pending.body.partitions()[requested.partitions.clone()] {
            let mut owner = topic.and_then(|topic| Ok(broker.locate(topic, partition.index)?.0));
            // An append at an expected offset is Ringlog's extension, and requires CLUSTER_ACTION.
            if partition.expected_end_offset().is_some() {
                owner = access.as_inter_broker().cluster().and(owner);
            }
            match request_error.map_or(owner, Err) {
                Ok(owner) => {
                    pending.statuses.push(ProduceStatus::Waiting(owner));
                    pending.waiting_count += 1;
                }
                Err(code) => pending.statuses.push(ProduceStatus::failed(code)),
            }
        }
    }
}

/// Keeps an idempotent producer's batches in order while a partition is being created. It remembers the batches that
/// failed because the partition is unknown, and rejects those that were in flight behind them on this connection.
#[cold]
fn reject_overtaking_batches<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    pending: &mut PendingProduce,
    split_records: Option<&[u8]>,
) {
    let (early_batches, now_ms) = (&mut broker.partitions.early_batches, broker.now.mono_ms);
    let body = &request.frame[request.body..];
    for topic in pending.body.topics() {
        for slot in topic.partitions.clone() {
            let partition = &pending.body.partitions()[slot];
            let Some(batch) = BatchSequence::peek(split_records.unwrap_or(&body[partition.records.clone()])) else {
                continue;
            };
            let route = (request.origin.conn, pending.body.name(topic), topic.id, partition.index);
            match &pending.statuses[slot] {
                ProduceStatus::Failed(error)
                    if matches!(error.code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) =>
                {
                    early_batches.insert(route, &batch, now_ms);
                }
                ProduceStatus::Waiting(_) if early_batches.rejects(route, &batch, now_ms) => {
                    pending.statuses[slot] = ProduceStatus::failed(overtaking_error());
                    pending.waiting_count -= 1;
                }
                _ => {}
            }
        }
    }
}

/// Rejects a write to an internal topic.
fn check_writable<'a, C>(topic: &'a TopicImage, request: &Request<C>) -> Result<&'a TopicImage, ErrorCode> {
    if topic.internal && request.header.client_id.as_deref() != Some(ADMIN_CLIENT) {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(topic)
}

/// Appends to the partitions of this shard, and sends one message to each other shard that owns partitions of the
/// request.
fn append_or_forward<S: Storage>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    pending: &PendingProduce,
    acks: Acks,
    txn_verification: Option<&TxnVerification>,
    mut split_records: Option<S::Chunk>,
) {
    let first_effect = broker.effects.len();
    for (requested, &topic) in pending.topics() {
        for slot in requested.partitions.clone() {
            let ProduceStatus::Waiting(owner) = pending.statuses[slot] else { continue };
            let partition = &pending.body.partitions()[slot];
            let in_frame = request.body + partition.records.start..request.body + partition.records.end;
            let mut params = ProduceParams {
                records: split_records.take().unwrap_or_else(|| request.frame.slice(in_frame)),
                acks,
                zstd_allowed: pending.version >= ZSTD_SINCE,
                may_be_message_set: pending.version < PRODUCE_BATCHES_SINCE,
                txn_verification: txn_verification.cloned(),
                expected_end_offset: partition.expected_end_offset(),
                location: None,
            };
            let (key, slot) = (PartitionKey { topic, index: partition.index }, slot as u32);
            if broker.relay.is_active {
                let reply_to = ReplyTo { shard: broker.shard, request_id: pending.id, slot };
                let Some(not_queued) = broker.relay_produce(request, reply_to, key, params) else { continue };
                params = not_queued;
            }
            if broker.settings.core_connection_moves {
                broker.note_traffic(request.origin, owner, params.records.len());
            }

            if owner == broker.shard {
                broker.partitions.produce(
                    broker.now,
                    ReplyTo { shard: owner, request_id: pending.id, slot },
                    key,
                    params,
                );
            } else {
                send_to_owner(broker, first_effect, owner, pending.id, (slot, key, PartitionRequest::Produce(params)));
            }
        }
    }
}

/// Adds a partition to the request's message for `owner`, or starts that message. The request's effects begin at
/// `first_effect`.
#[inline(never)]
fn send_to_owner<S: Storage>(
    broker: &mut Broker<S>,
    first_effect: usize,
    owner: ShardId,
    request_id: u64,
    routed: RoutedRequest<S::Chunk>,
) {
    for effect in broker.effects.range_mut(first_effect..) {
        if let Effect::Send { to, msg: ShardMessage::PartitionRequests { parts, .. } } = effect
            && *to == owner
        {
            return parts.push(routed);
        }
    }
    broker.effects.push_back(Effect::Send {
        to: owner,
        msg: ShardMessage::PartitionRequests { request_id, parts: vec![routed] },
    });
}
