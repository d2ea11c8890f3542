//! Completing a Produce request: results of its partitions, its timeout, its metrics and its response.

use crate::cluster::NO_CONTROLLER;
use crate::partition::request::{ProduceError, ReplyTo};
use crate::request::{Disconnect, Header};
use crate::serve::effects::Effect;
use crate::serve::pending_produces::{PendingProduce, ProduceStatus};
use crate::share::dead_letters;
use crate::{Broker, ConnId, Storage};
use protocol::flat_produce::PartitionSuccess;
use protocol::messages::produce::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use protocol::{ApiKey, ErrorCode, Uuid};

/// From this version on a response can name the leader.
const HINTS_SINCE: i16 = 10;
/// From this one on clients know TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;

/// Takes the result of one partition, and responds if it was the request's last.
#[inline(always)]
pub(crate) fn resolve<S: Storage>(broker: &mut Broker<S>, ticket: ReplyTo, result: ProduceStatus) {
    if ticket.slot == dead_letters::SLOT {
        broker.dead_letters_written(
            ticket.request_id,
            if let ProduceStatus::Failed(failure) = result { failure.code } else { ErrorCode::None },
        );
    } else if let Some(complete) = broker.pending_produces.resolve(ticket, result) {
        finish(broker, complete);
    }
}

/// Responds to the requests that have timed out.
pub(crate) fn expire<S: Storage>(broker: &mut Broker<S>) {
    while let Some(mut expired) = broker.pending_produces.pop_expired(broker.now.mono_ms) {
        let has_controller = broker.image.controller_id().is_some();
        let message =
            (!has_controller).then(|| format!("A replica is not responding, and stays in the ISR. {NO_CONTROLLER}"));
        for part in expired.parts.iter_mut().filter(|part| matches!(part, ProduceStatus::Waiting(_))) {
            *part =
                ProduceStatus::failed(ProduceError { message: message.clone(), ..ErrorCode::RequestTimedOut.into() });
        }
        finish(broker, expired);
    }
}

/// Responds to a request that has all its results.
pub(super) fn finish<S: Storage>(broker: &mut Broker<S>, request: Box<PendingProduce>) {
    let mut first_error = None;
    for (topic, id) in request.body.topics().iter().zip(&request.topic_ids) {
        let error = request.parts[topic.partitions.clone()].iter().find_map(|part| match part {
            ProduceStatus::Failed(failure) => Some(failure.code),
            ProduceStatus::Appended(_) | ProduceStatus::Waiting(_) => None,
        });
        first_error = first_error.or(error);

        // A topic that failed may have been denied or deleted, so it is looked up again.
        if error.is_none()
            && *id != Uuid::ZERO
            && let Some(counts) = broker.counters.topics.get_mut(id)
        {
            counts.produces += 1;
        } else if let Some(counts) = broker.counters.of(&broker.image, topic.id, request.body.name(topic)) {
            counts.produces += 1;
            counts.failed_produces += u64::from(error.is_some());
        }
    }

    let (origin, wants_response) = (request.origin, request.deadline_ms.is_some());
    match (wants_response, first_error) {
        (true, None) if origin.shard == broker.shard => respond_success(broker, &request),
        (true, _) => respond_in_full(broker, &request),
        (false, None) => broker.effects.push_back(Effect::NoReply { conn: origin.conn, seq: origin.seq }),
        (false, Some(code)) => {
            broker.close_connection(
                origin,
                &Disconnect::Unanswerable(format!("a produce request with acks=0 failed: {code}")),
            );
        }
    }
    broker.pending_produces.release(request);
}

fn respond_success<S: Storage>(broker: &mut Broker<S>, request: &PendingProduce) {
    let success_of = |at: usize| {
        let ProduceStatus::Appended(produced) = request.parts[at] else {
            unreachable!("every partition has succeeded")
        };
        PartitionSuccess {
            base_offset: produced.base_offset,
            log_append_time_ms: produced.append_time_ms,
            log_start_offset: produced.log_start,
        }
    };
    broker.respond_buffered(request.origin, |writer| {
        writer.throttle(request.throttle_ms);
        let encoded = request.body.encode_success(writer, request.version, request.correlation_id, success_of);
        assert!(encoded.is_ok(), "names and counts fit, because the request had them in the same version");
    });
}

/// Builds the whole message, which has room for errors and leader hints.
#[cold]
fn respond_in_full<S: Storage>(broker: &mut Broker<S>, request: &PendingProduce) {
    let PendingProduce { origin, version, correlation_id, throttle_ms, ref body, ref parts, .. } = *request;
    let partition = |at: usize| partition_response(version, body.partitions()[at].index, &parts[at]);
    let topics = body.topics().iter().map(|topic| TopicProduceResponse {
        name: body.name(topic).into(),
        topic_id: topic.id,
        partition_responses: topic.partitions.clone().map(partition).collect(),
    });
    let mut response = ProduceResponse { responses: topics.collect(), ..ProduceResponse::default() };
    if version >= HINTS_SINCE {
        name_leaders(broker, origin.conn, &mut response);
    }

    let header = Header { key: ApiKey::Produce, version, correlation_id, client_id: None, throttle_ms };
    broker.respond(origin, &header, |writer, version| response.encode(writer, version));
}

/// Tells a producer that has asked the wrong broker which is the right one, which spares it a pause and a Metadata request.
fn name_leaders<S: Storage>(broker: &Broker<S>, conn: ConnId, response: &mut ProduceResponse<'_>) {
    let leader_of = |name: &str, id: Uuid, index| {
        let topic = if id == Uuid::ZERO { broker.image.topic(name)?.id } else { id };
        broker.leader_hint(conn, crate::PartitionKey { topic, index })
    };
    for topic in &mut response.responses {
        for partition in
            topic.partition_responses.iter_mut().filter(|it| it.error_code == ErrorCode::NotLeaderOrFollower.code())
        {
            let Some((at, leader_epoch)) = leader_of(&topic.name, topic.topic_id, partition.index) else { continue };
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

fn partition_response(version: i16, index: i32, part: &ProduceStatus) -> PartitionProduceResponse<'_> {
    match part {
        ProduceStatus::Waiting(_) => unreachable!("every partition has a result"),
        ProduceStatus::Appended(produced) => PartitionProduceResponse {
            index,
            base_offset: produced.base_offset,
            log_append_time_ms: produced.append_time_ms,
            log_start_offset: produced.log_start,
            ..PartitionProduceResponse::default()
        },
        ProduceStatus::Failed(failure) => {
            let record_errors = failure.records.iter().map(|(batch_index, message)| BatchIndexAndErrorMessage {
                batch_index: *batch_index,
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
                error_message: failure.message.as_deref().map(Into::into),
                ..PartitionProduceResponse::default()
            }
        }
    }
}
