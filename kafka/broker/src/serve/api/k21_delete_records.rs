//! DeleteRecords, key 21, versions 0 to 2.
//!
//! Behaviour: advances a partition's log start offset, and returns it as the low watermark. -1 stands for the high
//! watermark. An offset above the high watermark or below -1 is OFFSET_OUT_OF_RANGE, and an internal topic
//! INVALID_TOPIC_EXCEPTION. A topic with only `cleanup.policy=compact`, or in a follower region, is POLICY_VIOLATION.
//!
//! KIPs: 107. Deviations: the response waits until the new log start offset is durable on the ISR. Kafka waits for all
//! live replicas, but not for a flush. With a backup, the deletion first waits up to five seconds until that has the records.

use crate::metadata::TopicImage;
use crate::partition::request::{PartitionRequest, PartitionResponse};
use crate::request::{Disconnect, Request};
use crate::serve::admin_log::Requester;
use crate::serve::pending_requests::{PendingRequest, RequestKind, SplitRequest};
use crate::{Broker, Storage};
use protocol::messages::delete_records::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

/// The minimum timeout for partitions with one replica. Kafka responds for those without waiting, so clients may send
/// 0.
const UNREPLICATED_TIMEOUT_MS_MIN: i32 = 30_000;

/// Sends the new log start offsets to the partitions' owners.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(DeleteRecordsRequest::decode)?;
    let (mut parts, mut is_replicated) = (SplitRequest::new(), false);
    for requested in &body.topics {
        parts.add_topic(Arc::from(&*requested.name), Uuid::ZERO);
        let topic = broker.access(request).topic_ref(&requested.name).and_then(deletable);
        for partition in &requested.partitions {
            let located = topic.and_then(|topic| broker.locate(topic, partition.partition_index));
            let state = topic.ok().and_then(|topic| topic.partition(partition.partition_index));
            is_replicated |= state.is_some_and(|state| state.replicas.len() > 1);
            match located {
                Err(code) => parts.add_result(partition.partition_index, PartitionResponse::DeleteRecords(Err(code))),
                Ok((owner, key)) => {
                    parts.add_request(owner, key, PartitionRequest::DeleteRecords { offset: partition.offset })
                }
            }
        }
    }

    let timeout_ms = body.timeout_ms.max(if is_replicated { 0 } else { UNREPLICATED_TIMEOUT_MS_MIN });
    let deadline_ms = Some(broker.now.mono_ms + u64::from(timeout_ms.unsigned_abs()));
    let kind = RequestKind::DeleteRecords(Box::new(Requester::new(&request.client, &request.header)));
    broker.fan_out(request.origin, &request.header, deadline_ms, parts, kind);
    Ok(())
}

fn deletable(topic: &Arc<TopicImage>) -> Result<&Arc<TopicImage>, ErrorCode> {
    if topic.internal {
        return Err(ErrorCode::InvalidTopicException);
    }
    let policy = topic.settings.cleanup_policy;
    // A mirrored topic follows its source's log start offset, whatever the source's policy once was.
    if policy.compact && !policy.delete && !topic.settings.is_mirrored {
        Err(ErrorCode::PolicyViolation)
    } else {
        Ok(topic)
    }
}

/// Responds once every partition has a result, or the request has timed out.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, pending: &PendingRequest<S::Chunk>) {
    let topics =
        pending.results(encode).map(|(name, partitions)| DeleteRecordsTopicResult { name: name.into(), partitions });
    let response = DeleteRecordsResponse { topics: topics.collect(), ..DeleteRecordsResponse::default() };
    if let RequestKind::DeleteRecords(requester) = &pending.kind {
        response.topics.iter().for_each(|topic| log(requester, topic));
    }
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn log(requester: &Requester, topic: &DeleteRecordsTopicResult<'_>) {
    for DeleteRecordsPartitionResult { partition_index, low_watermark, error_code } in &topic.partitions {
        let partition = format!("{}-{partition_index}", topic.name);
        match ErrorCode::try_from(*error_code) {
            Ok(ErrorCode::None) => {
                requester.log(format_args!("Deleted the records of {partition} before offset {low_watermark}"))
            }
            // The leader has deleted them, and waits for its followers.
            Ok(code @ ErrorCode::RequestTimedOut) => {
                requester.log(format_args!("Unconfirmed ({code}): Deleted records of {partition}"))
            }
            _ => {}
        }
    }
}

fn encode<C>(partition_index: i32, slot: &Option<PartitionResponse<C>>) -> DeleteRecordsPartitionResult {
    let (code, low_watermark) = match slot {
        Some(PartitionResponse::DeleteRecords(Ok(start))) => (ErrorCode::None, *start),
        Some(PartitionResponse::DeleteRecords(Err(code))) => (*code, -1),
        _ => (ErrorCode::RequestTimedOut, -1),
    };
    DeleteRecordsPartitionResult { partition_index, low_watermark, error_code: code.code() }
}
