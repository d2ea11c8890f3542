//! DeleteRecords, key 21, versions 0 to 2.
//!
//! Behaviour: raises a partition's first offset, never lowers it; -1 stands for the high watermark. Answers with the first offset
//! as it is then. An offset above the high watermark or below -1 is OFFSET_OUT_OF_RANGE, an internal topic
//! INVALID_TOPIC_EXCEPTION, a topic that is compacted and not deleted, or in a follower region, POLICY_VIOLATION.
//!
//! KIPs: 107. Deviations: the answer waits until the start is durable on the replicas in sync. Kafka waits for all that run, and for no flush.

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

/// The least timeout for partitions with one replica. Kafka responds for those without waiting, so clients may send none.
const FLUSH_MS: i32 = 30_000;

/// Raises the starts of the partitions that one request names.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(DeleteRecordsRequest::decode)?;
    let (mut parts, mut is_replicated) = (SplitRequest::new(), false);
    for asked in &body.topics {
        parts.add_topic(Arc::from(&*asked.name), Uuid::ZERO);
        let topic = broker.access(request).topic_ref(&asked.name).and_then(deletable);
        for partition in &asked.partitions {
            let place = topic.and_then(|topic| broker.locate(topic, partition.partition_index));
            let state = topic.ok().and_then(|topic| topic.partition(partition.partition_index));
            is_replicated |= state.is_some_and(|state| state.replicas.len() > 1);
            match place {
                Err(code) => parts.add_result(partition.partition_index, PartitionResponse::DeleteRecords(Err(code))),
                Ok((owner, key)) => {
                    parts.add_request(owner, key, PartitionRequest::DeleteRecords { offset: partition.offset })
                }
            }
        }
    }
    let timeout_ms = body.timeout_ms.max(if is_replicated { 0 } else { FLUSH_MS });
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
    // A copy follows the start of its source, whatever that was once set to.
    if policy.compact && !policy.delete && !topic.settings.is_mirrored {
        Err(ErrorCode::PolicyViolation)
    } else {
        Ok(topic)
    }
}

/// Answers once every part is in.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, gather: &PendingRequest<S::Chunk>) {
    let topics =
        gather.results(encode).map(|(name, partitions)| DeleteRecordsTopicResult { name: name.into(), partitions });
    let response = DeleteRecordsResponse { topics: topics.collect(), ..DeleteRecordsResponse::default() };
    if let RequestKind::DeleteRecords(requester) = &gather.kind {
        response.topics.iter().for_each(|topic| log(requester, topic));
    }
    broker.respond(gather.origin, &gather.header, |writer, version| response.encode(writer, version));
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
