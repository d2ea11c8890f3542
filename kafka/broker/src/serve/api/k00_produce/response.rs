//! Completes a Produce request: collects the results of its partitions, applies its timeout, updates the metrics, and
//! responds.

use crate::cluster::NO_CONTROLLER;
use crate::partition::request::{PartitionResponse, ProduceError, ReplyTo};
use crate::relay::inbound;
use crate::request::{Disconnect, Header};
use crate::serve::host::Effect;
use crate::serve::pending_produces::{PendingProduce, ProduceStatus};
use crate::share::dead_letters;
use crate::{Broker, ConnId, Storage};
use protocol::flat_produce::PartitionSuccess;
use protocol::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use protocol::{ApiKey, ErrorCode, Uuid};

/// From this version on, a response can name the current leader (KIP-951).
const LEADER_HINTS_SINCE: i16 = 10;
/// From this version on, clients know TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;

/// Records the result of one partition, and responds if the request was waiting for no other.
#[inline(always)]
pub(crate) fn resolve<S: Storage>(broker: &mut Broker<S>, reply_to: ReplyTo, result: ProduceStatus) {
    if reply_to.slot >= inbound::SLOTS.start {
        resolve_without_request(broker, reply_to, result);
    } else if let Some(complete) = broker.pending_produces.resolve(reply_to, result) {
        finish(broker, complete);
    }
}

/// A share group's dead letters and the batches that another broker forwards take the same append path, but have no Produce
/// request here.
#[cold]
fn resolve_without_request<S: Storage>(broker: &mut Broker<S>, reply_to: ReplyTo, status: ProduceStatus) {
    let result = match status {
        ProduceStatus::Acknowledged(result) => Ok(result),
        ProduceStatus::Failed(error) => Err(*error),
        ProduceStatus::Waiting(_) => unreachable!("it is a result"),
    };
    if reply_to.slot == dead_letters::SLOT {
        broker.dead_letters_written(reply_to.request_id, result.map_or_else(|error| error.code, |_| ErrorCode::None));
    } else {
        broker.handle_forwarded_result(reply_to, PartitionResponse::Produce(result));
    }
}

/// Responds to the requests that have timed out.
pub(crate) fn expire<S: Storage>(broker: &mut Broker<S>) {
    while let Some(mut expired) = broker.pending_produces.pop_expired(broker.now.mono_ms) {
        // Only the controller can remove an unresponsive follower from the ISR.
        let has_controller = broker.image.controller_id().is_some();
        let message =
            (!has_controller).then(|| format!("A replica is not responding, and stays in the ISR. {NO_CONTROLLER}"));
        for status in expired.statuses.iter_mut().filter(|status| matches!(status, ProduceStatus::Waiting(_))) {
            *status =
                ProduceStatus::failed(ProduceError { message: message.clone(), ..ErrorCode::RequestTimedOut.into() });
        }
        broker.abandon_relayed(expired.origin.conn);
        finish(broker, expired);
    }
}

/// Responds to a request that has a result for every partition.
pub(super) fn finish<S: Storage>(broker: &mut Broker<S>, request: Box<PendingProduce>) {
    let mut first_error = None;
    for (topic, id) in request.topics() {
        let error = request.statuses[topic.partitions.clone()].iter().find_map(|status| match status {
            ProduceStatus::Failed(error) => Some(error.code),
            ProduceStatus::Acknowledged(_) | ProduceStatus::Waiting(_) => None,
        });
        first_error = first_error.or(error);

        // A topic that failed may be unauthorized or deleted, so it is looked up again.
        if error.is_none()
            && *id != Uuid::ZERO
            && let Some(counts) = broker.counters.topics.get_mut(id)
        {
            counts.produces += 1;
        } else if let Some(counts) = broker.counters.topic_mut(&broker.image, topic.id, request.body.name(topic)) {
            counts.produces += 1;
            counts.failed_produces += u64::from(error.is_some());
        }
    }

    let (origin, wants_response) = (request.origin, request.deadline_ms.is_some());
    match (wants_response, first_error) {
        (true, None) if origin.shard == broker.shard => respond_success(broker, &request),
        (true, _) => respond_general(broker, &request),
        (false, None) => broker.effects.push_back(Effect::NoReply { conn: origin.conn, seq: origin.seq }),
        (false, Some(code)) => {
            broker.close_connection(
                origin,
                &Disconnect::cannot_respond(format!("a produce request with acks=0 failed: {code}")),
            );
        }
    }
    broker.pending_produces.release(request);
}

/// The fast path: encodes the response straight into the shard's response buffer, without allocating.
fn respond_success<S: Storage>(broker: &mut Broker<S>, request: &PendingProduce) {
    let success_at = |slot: usize| {
        let ProduceStatus::Acknowledged(result) = request.statuses[slot] else {
            unreachable!("every partition has succeeded")
        };
        PartitionSuccess {
            base_offset: result.base_offset,
            log_append_time_ms: result.append_time_ms,
            log_start_offset: result.log_start,
        }
    };
    broker.respond_buffered(request.origin, |writer| {
        writer.throttle(request.throttle_ms);
        let encoded = request.body.encode_success(writer, request.version, request.correlation_id, success_at);
        assert!(encoded.is_ok(), "names and counts fit, because the request had them in the same version");
    });
}

/// The general path, for errors, leader hints, and connections of other shards.
#[cold]
fn respond_general<S: Storage>(broker: &mut Broker<S>, request: &PendingProduce) {
    let PendingProduce { origin, version, correlation_id, throttle_ms, ref body, ref statuses, .. } = *request;
    let partition = |slot: usize| partition_response(version, body.partitions()[slot].index, &statuses[slot]);
    let topics = body.topics().iter().map(|topic| TopicProduceResponse {
        name: body.name(topic).into(),
        topic_id: topic.id,
        partition_responses: topic.partitions.clone().map(partition).collect(),
    });
    let mut response = ProduceResponse { responses: topics.collect(), ..ProduceResponse::default() };
    if version >= LEADER_HINTS_SINCE {
        add_leader_hints(broker, origin.conn, &mut response);
    }

    let header = Header { key: ApiKey::Produce, version, correlation_id, client_id: None, throttle_ms };
    broker.respond(origin, &header, |writer, version| response.encode(writer, version));
}

/// Adds the current leader to each NOT_LEADER_OR_FOLLOWER error, which saves the producer a backoff and a Metadata
/// request.
fn add_leader_hints<S: Storage>(broker: &Broker<S>, conn: ConnId, response: &mut ProduceResponse<'_>) {
    let leader_of = |name: &str, id: Uuid, index| {
        let topic = if id == Uuid::ZERO { broker.image.topic(name)?.id } else { id };
        // Only Metadata can steer a client to its zone.
        let is_steered = broker.relay.routes.is_relayed(topic) && broker.connections.by_id.get(&conn)?.has_zone;
        broker.leader_hint(conn, crate::PartitionKey { topic, index }).filter(|_| !is_steered)
    };
    for topic in &mut response.responses {
        for partition in
            topic.partition_responses.iter_mut().filter(|it| it.error_code == ErrorCode::NotLeaderOrFollower.code())
        {
            let Some((leader, leader_epoch)) = leader_of(&topic.name, topic.topic_id, partition.index) else {
                continue;
            };
            partition.current_leader = LeaderIdAndEpoch { leader_id: leader.id, leader_epoch };
            if response.node_endpoints.iter().all(|known| known.node_id != leader.id) {
                let rack = broker.image.rack(leader.id).map(|rack| rack.to_owned().into());
                response.node_endpoints.push(NodeEndpoint {
                    node_id: leader.id,
                    host: leader.host.into(),
                    port: leader.port.into(),
                    rack,
                });
            }
        }
    }
}

fn partition_response(version: i16, index: i32, status: &ProduceStatus) -> PartitionProduceResponse<'_> {
    match status {
        ProduceStatus::Waiting(_) => unreachable!("every partition has a result"),
        ProduceStatus::Acknowledged(result) => PartitionProduceResponse {
            index,
            base_offset: result.base_offset,
            log_append_time_ms: result.append_time_ms,
            log_start_offset: result.log_start,
            ..PartitionProduceResponse::default()
        },
        ProduceStatus::Failed(error) => {
            let record_errors = error.records.iter().map(|(batch_index, message)| BatchIndexAndErrorMessage {
                batch_index: *batch_index,
                batch_index_error_message: Some(message.into()),
            });
            PartitionProduceResponse {
                index,
                error_code: match error.code {
                    ErrorCode::TransactionAbortable if version < ABORTABLE_SINCE => ErrorCode::InvalidTxnState.code(),
                    code => code.code(),
                },
                base_offset: -1,
                record_errors: record_errors.collect(),
                error_message: error.message.as_deref().map(Into::into),
                ..PartitionProduceResponse::default()
            }
        }
    }
}
