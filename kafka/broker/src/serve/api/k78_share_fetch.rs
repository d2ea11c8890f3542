//! ShareFetch, key 78, versions 1 and 2.
//!
//! Behaviour: applies the request's acknowledgements, then acquires records of the session's partitions for the member,
//! waiting up to `max_wait_ms`. The response leaves once the acknowledgements are durable. It has whole batches, and
//! lists the acquired offsets.
//!
//! | error | when |
//! |---|---|
//! | UNSUPPORTED_VERSION | `share.version` is 0 |
//! | GROUP_AUTHORIZATION_FAILED, TOPIC_AUTHORIZATION_FAILED | without READ |
//! | INVALID_REQUEST | a bad id or acquire mode, acknowledgements with epoch 0, or a renewal that also fetches |
//! | SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH | the client must open a new session |
//! | SHARE_SESSION_LIMIT_REACHED | after `max_wait_ms` |
//! | NOT_LEADER_OR_FOLLOWER | with the leader, if known |
//! | OFFSET_NOT_AVAILABLE | the share coordinator does not respond |
//!
//! The errors of acknowledgements are those of [ShareAcknowledge](super::k79_share_acknowledge).
//!
//! KIPs: 932, 1206 (acquire mode), 1222 (renewal).
//!
//! Deviations: records are acquired while the fetch waits for `min_bytes`, so it then waits at most a tenth of the lock
//! duration. A partition's error ends the wait only the first time. A consumer over its quota gets its records and is
//! then throttled. A `min_bytes` of 0 counts as 1.

use super::share_request::{LeaderHints, authorize, check_partition_count, submit};
use crate::request::{Disconnect, Header, Request};
use crate::serve::connections::connection_context;
use crate::share::message::{Failure, PartitionResult, RequestBody, ShareResponse};
use crate::share::{AckParser, Budget};
use crate::{Broker, Origin, PartitionKey, Storage};
use protocol::messages::share_fetch::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchRequest, ShareFetchResponse, ShareFetchableTopicResponse,
};
use protocol::{ErrorCode, Records};

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(ShareFetchRequest::decode)?;
    let quota = broker.connections.fetch_bytes_max(&broker.image, broker.now, request.origin.conn);
    let allowed = quota.min(broker.settings.fetch_max_bytes.max(0) as usize);
    let session = authorize(broker, request, body.group_id.as_deref(), body.member_id.as_deref());
    match session.and_then(|session| Ok((session, parse(&body, allowed)?))) {
        Ok((session, body)) => submit(broker, request, session, body),
        Err(failure) => _ = respond(broker, request.origin, &request.header, Err(failure)),
    }
    Ok(())
}

/// Sends the response, and returns the size of its records in bytes.
pub(crate) fn respond<S: Storage>(
    broker: &mut Broker<S>,
    origin: Origin,
    header: &Header,
    result: Result<ShareResponse<S::Chunk>, Failure>,
) -> usize {
    let (ShareResponse { lock_ms, mut partitions }, error) = ShareResponse::or_empty(result);
    let (mut responses, mut records, mut hints, mut total) = (Vec::new(), Vec::new(), LeaderHints::default(), 0);
    for topic in partitions.chunk_by_mut(|a, b| a.key.topic == b.key.topic) {
        let (topic_id, before, mut partitions) = (topic[0].key.topic, total, Vec::with_capacity(topic.len()));
        for PartitionResult { key, acknowledge_error, fetch_error, delivery } in topic {
            let (leader_id, leader_epoch) = hints.add(broker, origin.conn, *key, &[*fetch_error, *acknowledge_error]);
            let bytes: usize = delivery.pieces.iter().map(|piece| piece.len()).sum();
            partitions.push(PartitionData {
                partition_index: key.index,
                error_code: fetch_error.code.code(),
                error_message: fetch_error.message.map(Into::into),
                acknowledge_error_code: acknowledge_error.code.code(),
                acknowledge_error_message: acknowledge_error.message.map(Into::into),
                current_leader: LeaderIdAndEpoch { leader_id, leader_epoch },
                records: Records::External { tag: records.len() as u32, len: bytes as u32 },
                acquired_records: std::mem::take(&mut delivery.ranges),
            });
            records.push(std::mem::take(&mut delivery.pieces));
            total += bytes;
        }

        if let Some(counts) = broker.counters.topic_mut(&broker.image, topic_id, "") {
            counts.fetched_bytes += (total - before) as u64;
        }
        responses.push(ShareFetchableTopicResponse { topic_id, partitions });
    }

    let node_endpoints = Vec::from_iter(hints.0.into_iter().map(|at| {
        let rack = broker.image.rack(at.id).map(|rack| rack.to_owned().into());
        NodeEndpoint { node_id: at.id, host: at.host.into(), port: at.port.into(), rack }
    }));

    let response = ShareFetchResponse {
        throttle_time_ms: broker.connections.throttle_fetch(connection_context!(broker), origin.conn, || total),
        error_code: error.code.code(),
        error_message: error.message.map(Into::into),
        acquisition_lock_timeout_ms: lock_ms,
        responses,
        node_endpoints,
    };

    broker.respond_with(origin, header, &records, |writer| response.encode(writer, header.version));
    total
}

fn parse(body: &ShareFetchRequest<'_>, allowed_bytes: usize) -> Result<RequestBody, Failure> {
    check_partition_count(body.topics.iter().map(|topic| topic.partitions.len()).sum())?;
    if body.is_renew_ack && [body.max_bytes, body.min_bytes, body.max_records, body.max_wait_ms] != [0; 4] {
        let message = "With IsRenewAck, MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0.";
        return Err(Failure::new(ErrorCode::InvalidRequest, message));
    } else if !matches!(body.share_acquire_mode, 0 | 1) {
        return Err(Failure::new(ErrorCode::InvalidRequest, "ShareAcquireMode must be 0 or 1."));
    }

    let (mut parser, mut partitions, mut forgotten) = (AckParser::new(body.is_renew_ack), Vec::new(), Vec::new());
    for topic in &body.topics {
        partitions.extend(topic.partitions.iter().map(|partition| {
            let batches = partition.acknowledgement_batches.iter();
            let acks = parser.parse(batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..])));
            (PartitionKey { topic: topic.topic_id, index: partition.partition_index }, acks)
        }));
    }

    for topic in &body.forgotten_topics_data {
        forgotten.extend(topic.partitions.iter().map(|&index| PartitionKey { topic: topic.topic_id, index }));
    }

    let budget = Some(Budget {
        records: body.max_records.into(),
        bytes_min: body.min_bytes.max(0) as usize,
        bytes_max: allowed_bytes.min(body.max_bytes.max(0) as usize),
        bytes_taken: 0,
        batch_size: body.batch_size.into(),
        is_record_limit: body.share_acquire_mode == 1,
        may_wait_for_download: true,
    });

    Ok(RequestBody {
        epoch: body.share_session_epoch,
        partitions,
        forgotten,
        budget,
        wait_ms: body.max_wait_ms.max(0) as u64,
    })
}
