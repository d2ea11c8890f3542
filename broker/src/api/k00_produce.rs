//! Produce, key 0, versions 3 to 13; 0 to 2 for clients before 0.11, see `partition::convert`. Where these are not served,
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
//! | OFFSET_OUT_OF_RANGE, FENCED_LEADER_EPOCH, CLUSTER_AUTHORIZATION_FAILED | a mirror's batches: see `partition::mirror` |
//! | KAFKA_STORAGE_ERROR | disk full, or the log was fenced by an I/O error |
//! | NOT_LEADER_OR_FOLLOWER | another broker leads, or none |
//! | NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS_AFTER_APPEND | acks=all, and the ISR is or became too small; or the transaction's coordinator does not answer |
//! | REQUEST_TIMED_OUT | not durable within `timeout_ms`; the records may become so later |
//!
//! KIPs: 98 (idempotence, transactions), 467 (record errors), 516 (topic ids), 890 (verification), 951 (leader hints).
//!
//! Deviations: acks=1 waits for the leader's disk. A batch older than the five remembered ones of its producer is
//! DUPLICATE_SEQUENCE_NUMBER, which clients take for success; Kafka 4.3.1 says OUT_OF_ORDER_SEQUENCE_NUMBER. A repeated
//! batch that is not durable yet waits for its original. The first thousand bad records are listed, Kafka lists all. Producers
//! expire by the time of their last append, in Kafka by their last record's timestamp. A `timeout_ms` below five seconds counts as five.

use crate::limits::PRODUCE_WAIT_MIN_MS;
use crate::metadata::TopicImage;
use crate::partition::ask::{Acks, Ask, Enlisting, Failure, ProduceAsk, Produced, Tell};
use crate::partition::convert::PRODUCE_BATCHES_SINCE;
use crate::request::{Disconnect, Request};
use crate::serve::effects::Effect;
use crate::serve::gather::{AskedTopic, Gather, GatherKind, Parts};
use crate::store::{Chunk, LogId};
use crate::{Broker, Client, Store};
use protocol::batch::iter_batches;
use protocol::large_produce::TopicRef;
use protocol::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceData, PartitionProduceResponse,
    ProduceRequest, ProduceResponse, TopicProduceData, TopicProduceResponse,
};
use protocol::{ApiKey, ErrorCode, supported};
use std::sync::Arc;

/// Kafka's own admin tools may write to internal topics under this client id (`AdminUtils.ADMIN_CLIENT_ID`).
const ADMIN_CLIENT: &str = "__admin_client";

/// From this version on an answer can name the leader.
const HINTS_SINCE: i16 = 10;
/// From this one on clients know TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;
/// From this one on the broker adds partitions to transactions.
const ADDS_SINCE: i16 = 12;

/// Appends the record sets of one request.
pub(crate) fn handle<S: Store>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    produce(broker, request, None)
}

/// Appends `records` as the record set of a request that has one partition and left it empty.
pub(crate) fn handle_split<S: Store>(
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
pub(crate) fn place_of<S: Store>(
    broker: &Broker<S>,
    client: &Client,
    topic: &TopicRef<'_>,
    index: i32,
    bytes: usize,
) -> Option<LogId> {
    let access = broker.access_of(client, ApiKey::Produce).quietly();
    let topic = match topic {
        TopicRef::Name(name) => access.topic(name),
        TopicRef::Id(id) => access.topic_by_id(*id),
    };
    let topic = topic.ok().filter(|topic| !topic.internal)?;
    let (owner, key) = broker.locate(&topic, index).ok()?;
    if owner == broker.me { broker.partitions.place_of(&key, bytes) } else { None }
}

fn produce<S: Store>(
    broker: &mut Broker<S>,
    request: &Request<S::Chunk>,
    mut apart: Option<S::Chunk>,
) -> Result<(), Disconnect> {
    let body = request.body(ProduceRequest::decode)?;
    let is_transactional = || {
        let sets =
            body.topic_data.iter().flat_map(|topic| &topic.partition_data).map(|data| records_of(&request.frame, data));
        sets.chain(apart.clone()).any(|set| iter_batches(&set).flatten().any(|batch| batch.is_transactional()))
    };
    let access = broker.access(request);
    // Without the id, a batch of a transaction is refused by its partition too.
    let id = body.transactional_id.as_deref().filter(|id| access.quietly().transactional_id(id).is_ok());
    let denial = body
        .transactional_id
        .as_deref()
        .filter(|_| id.is_none() && is_transactional())
        .and_then(|id| access.transactional_id(id).err());
    let refused =
        denial.or((!(-1..=1).contains(&body.acks)).then_some(ErrorCode::InvalidRequiredAcks)).map(Failure::from);
    let enlisting = id.map(|id| broker.enlisting(id, request.header.version >= ADDS_SINCE));
    let mut parts = Parts::new();
    for data in &body.topic_data {
        let terms = Terms { refused: refused.as_ref(), acks: body.acks, enlisting: enlisting.as_ref() };
        add_topic(broker, request, data, terms, &mut apart, &mut parts);
    }
    // Nobody waits for acks=0; everybody else no longer than they said.
    let timeout_ms = u64::from(body.timeout_ms.max(0).unsigned_abs()).max(PRODUCE_WAIT_MIN_MS);
    let deadline_ms = (body.acks != 0).then_some(broker.now.mono_ms + timeout_ms);
    broker.gather(request.origin, &request.header, deadline_ms, parts, GatherKind::Produce { acks: body.acks });
    Ok(())
}

/// What holds for all partitions of a request.
#[derive(Clone, Copy)]
struct Terms<'a> {
    refused: Option<&'a Failure>,
    acks: i16,
    enlisting: Option<&'a Enlisting>,
}

fn add_topic<S: Store>(
    broker: &Broker<S>,
    request: &Request<S::Chunk>,
    data: &TopicProduceData<'_>,
    terms: Terms<'_>,
    apart: &mut Option<S::Chunk>,
    parts: &mut Parts<S::Chunk>,
) {
    let by_id = request.header.version >= 13;
    let id = data.topic_id;
    let access = broker.access(request);
    let topic = if by_id { access.topic_by_id(id) } else { access.topic(&data.name) };
    let topic = topic.and_then(|topic| writable(topic, request));
    let name = match &topic {
        Ok(topic) => Arc::clone(&topic.name),
        Err(_) => Arc::from(&*data.name),
    };
    parts.topic(name, id);
    for partition in &data.partition_data {
        let place = topic.as_ref().map_err(|code| *code).and_then(|topic| broker.locate(topic, partition.index));
        let mirror_at = Some(partition.mirror_at).filter(|at| *at >= 0);
        let place = if mirror_at.is_some() { broker.access(request).as_node().cluster().and(place) } else { place };
        match (terms.refused, place) {
            (Some(failure), _) => parts.told(partition.index, Tell::Produced(Err(failure.clone()))),
            (None, Err(code)) => parts.told(partition.index, Tell::Produced(Err(code.into()))),
            (None, Ok((owner, key))) => {
                let records = apart.take().unwrap_or_else(|| records_of(&request.frame, partition));
                let zstd_allowed = request.header.version >= 7;
                let message_set = request.header.version < PRODUCE_BATCHES_SINCE;
                let acks = match terms.acks {
                    0 => Acks::None,
                    1 => Acks::Leader,
                    _ => Acks::All,
                };
                let enlisting = terms.enlisting.cloned();
                let ask = ProduceAsk { records, acks, zstd_allowed, message_set, enlisting, mirror_at };
                parts.ask(owner, key, Ask::Produce(ask));
            }
        }
    }
}

fn writable<C>(topic: Arc<TopicImage>, request: &Request<C>) -> Result<Arc<TopicImage>, ErrorCode> {
    if topic.internal && request.header.client_id.as_deref() != Some(ADMIN_CLIENT) {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(topic)
}

/// The record set, sharing the frame's memory. Null and empty ones are refused later, as having no batch.
fn records_of<C: Chunk>(frame: &C, data: &PartitionProduceData<'_>) -> C {
    let range = data.records.range_in(frame).unwrap_or(0..0);
    frame.slice(range)
}

/// Answers once every part is in.
pub(crate) fn finish<S: Store>(broker: &mut Broker<S>, gather: &Gather<S::Chunk>, acks: i16) {
    let mut slots = gather.slots.iter();
    for topic in &gather.topics {
        let own = slots.by_ref().take(topic.partitions.len());
        let failures = own.filter(|slot| !matches!(slot, Some(Tell::Produced(Ok(_))))).count();
        if let Some(counts) = broker.counters.of(&broker.image, topic.id, &topic.name) {
            counts.produces += 1;
            counts.failed_produces += u64::from(failures > 0);
        }
    }
    if acks == 0 {
        return finish_silently(broker, gather);
    }
    let mut results = gather.slots.iter().map(result_of);
    let mut responses = Vec::with_capacity(gather.topics.len());
    for topic in &gather.topics {
        let partition_responses = topic
            .partitions
            .iter()
            .zip(&mut results)
            .map(|(index, result)| encode(gather.header.version, *index, result))
            .collect();
        responses.push(TopicProduceResponse { name: name_of(topic), topic_id: topic.id, partition_responses });
    }
    let mut response = ProduceResponse { responses, ..ProduceResponse::default() };
    if gather.header.version >= HINTS_SINCE && !broker.image.is_alone() {
        name_leaders(broker, gather, &mut response);
    }
    broker.respond(gather.origin, &gather.header, |writer, version| response.encode(writer, version));
}

/// Tells a producer that has asked the wrong broker which is the right one, which spares it a pause and a Metadata request.
fn name_leaders<S: Store>(broker: &Broker<S>, gather: &Gather<S::Chunk>, response: &mut ProduceResponse<'_>) {
    let leader_of = |topic: &str, index| {
        let state =
            broker.image.topic(topic)?.partition(index).filter(|state| state.leader != broker.settings.node_id)?;
        let listener = broker.settings.listener_at(broker.connections.by_id.get(&gather.origin.conn)?.client.local);
        Some((broker.image.endpoint(state.leader, listener)?, state.leader_epoch))
    };
    for topic in &mut response.responses {
        for partition in
            topic.partition_responses.iter_mut().filter(|it| it.error_code == ErrorCode::NotLeaderOrFollower.code())
        {
            let Some((at, leader_epoch)) = leader_of(&topic.name, partition.index) else { continue };
            partition.current_leader = LeaderIdAndEpoch { leader_id: at.id, leader_epoch };
            if response.node_endpoints.iter().all(|known| known.node_id != at.id) {
                let rack = broker.image.rack(at.id).map(|rack| rack.to_owned().into());
                response.node_endpoints.push(NodeEndpoint {
                    node_id: at.id,
                    host: at.host.into(),
                    port: at.port.into(),
                    rack,
                });
            }
        }
    }
}

fn name_of(topic: &AskedTopic) -> protocol::Str<'_> {
    (&*topic.name).into()
}

fn finish_silently<S: Store>(broker: &mut Broker<S>, gather: &Gather<S::Chunk>) {
    match gather.slots.iter().find_map(|slot| result_of(slot).err()) {
        None => broker.effects.push_back(Effect::NoReply { conn: gather.origin.conn, seq: gather.origin.seq }),
        Some(failure) => {
            let reason = format!("a produce request with acks=0 failed: {}", failure.code);
            broker.close(gather.origin, &Disconnect::Unanswerable(reason));
        }
    }
}

fn result_of<C>(slot: &Option<Tell<C>>) -> Result<Produced, Failure> {
    match slot {
        Some(Tell::Produced(result)) => result.clone(),
        _ => Err(ErrorCode::UnknownServerError.into()),
    }
}

fn encode(version: i16, index: i32, result: Result<Produced, Failure>) -> PartitionProduceResponse<'static> {
    match result {
        Ok(produced) => PartitionProduceResponse {
            index,
            base_offset: produced.base_offset,
            log_append_time_ms: produced.append_time_ms,
            log_start_offset: produced.log_start,
            ..PartitionProduceResponse::default()
        },
        Err(failure) => {
            let record_errors = failure.records.into_iter().map(|(batch_index, message)| BatchIndexAndErrorMessage {
                batch_index,
                batch_index_error_message: Some(message.into()),
            });
            PartitionProduceResponse {
                index,
                error_code: match failure.code {
                    ErrorCode::TransactionAbortable if version < ABORTABLE_SINCE => ErrorCode::InvalidTxnState.code(),
                    code => code.code(),
                },
                base_offset: -1,
                record_errors: record_errors.collect(),
                error_message: failure.message.map(Into::into),
                ..PartitionProduceResponse::default()
            }
        }
    }
}
