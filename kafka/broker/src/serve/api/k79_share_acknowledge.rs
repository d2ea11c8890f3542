//! ShareAcknowledge, key 79, versions 1 and 2.
//!
//! Behaviour: accepts, releases, rejects or renews acquired records, atomically for each partition, and responds once
//! that is durable. Epoch -1 then ends the share session and releases the member's other records.
//!
//! | error | when |
//! |---|---|
//! | INVALID_REQUEST | batches that overlap or descend, an unknown type, or offsets past those acquired |
//! | INVALID_RECORD_STATE | the member does not hold the record, or the group forbids renewal |
//! | NOT_LEADER_OR_FOLLOWER | another broker leads, or the group's offsets were reset |
//! | COORDINATOR_NOT_AVAILABLE | the state may not have been stored; the member holds the records again |
//!
//! Errors of the whole request are those of [ShareFetch](super::k78_share_fetch).
//!
//! Deviations: a share partition that is not loaded is INVALID_RECORD_STATE; Kafka returns UNKNOWN_TOPIC_OR_PARTITION.

use super::share_request::{LeaderHints, authorize, check_partition_count, submit};
use crate::request::{Disconnect, Header, Request};
use crate::share::AckParser;
use crate::share::message::{Failure, RequestBody, ShareResponse};
use crate::{Broker, Origin, PartitionKey, Storage};
use protocol::messages::share_acknowledge::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
};

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(ShareAcknowledgeRequest::decode)?;
    let session = authorize(broker, request, body.group_id.as_deref(), body.member_id.as_deref());
    match session.and_then(|session| Ok((session, parse(&body)?))) {
        Ok((session, body)) => submit(broker, request, session, body),
        Err(failure) => respond(broker, request.origin, &request.header, Err(failure)),
    }
    Ok(())
}

pub(crate) fn respond<S: Storage>(
    broker: &mut Broker<S>,
    origin: Origin,
    header: &Header,
    result: Result<ShareResponse<S::Chunk>, Failure>,
) {
    let (ShareResponse { lock_ms, partitions }, error) = ShareResponse::or_empty(result);
    let (mut responses, mut hints) = (Vec::new(), LeaderHints::default());
    for topic in partitions.chunk_by(|a, b| a.key.topic == b.key.topic) {
        let partitions = topic.iter().map(|result| {
            let (leader_id, leader_epoch) = hints.add(broker, origin.conn, result.key, &[result.acknowledge_error]);
            PartitionData {
                partition_index: result.key.index,
                error_code: result.acknowledge_error.code.code(),
                error_message: result.acknowledge_error.message.map(Into::into),
                current_leader: LeaderIdAndEpoch { leader_id, leader_epoch },
            }
        });
        responses
            .push(ShareAcknowledgeTopicResponse { topic_id: topic[0].key.topic, partitions: partitions.collect() });
    }

    let node_endpoints = Vec::from_iter(hints.0.into_iter().map(|at| {
        let rack = broker.image.rack(at.id).map(|rack| rack.to_owned().into());
        NodeEndpoint { node_id: at.id, host: at.host.into(), port: at.port.into(), rack }
    }));

    let response = ShareAcknowledgeResponse {
        throttle_time_ms: 0,
        error_code: error.code.code(),
        error_message: error.message.map(Into::into),
        acquisition_lock_timeout_ms: if header.version >= 2 { lock_ms } else { 0 },
        responses,
        node_endpoints,
    };
    broker.respond(origin, header, |writer, version| response.encode(writer, version));
}

fn parse(body: &ShareAcknowledgeRequest<'_>) -> Result<RequestBody, Failure> {
    check_partition_count(body.topics.iter().map(|topic| topic.partitions.len()).sum())?;

    let (mut parser, mut partitions) = (AckParser::new(body.is_renew_ack), Vec::new());
    for topic in &body.topics {
        partitions.extend(topic.partitions.iter().map(|partition| {
            let batches = partition.acknowledgement_batches.iter();
            let acks = parser.parse(batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..])));
            (PartitionKey { topic: topic.topic_id, index: partition.partition_index }, acks)
        }));
    }
    Ok(RequestBody { epoch: body.share_session_epoch, partitions, forgotten: Vec::new(), budget: None, wait_ms: 0 })
}
