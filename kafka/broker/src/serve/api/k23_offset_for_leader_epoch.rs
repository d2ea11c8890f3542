//! OffsetForLeaderEpoch, key 23, versions 2 to 4; 0 and 1 for clients before 2.1.
//!
//! Behaviour: returns the largest leader epoch that is not above the requested one, and its end offset. If the log has
//! no epoch that old, the end offset is the log start offset. If the requested epoch is in the future, both are -1. The
//! client's current leader epoch is checked first (FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH).
//!
//! Ringlog's followers do not send this request. They truncate by the diverging epoch in Fetch responses.
//!
//! KIPs: 101, 279, 320. Deviations: none known.

use crate::partition::request::{PartitionRequest, PartitionResponse};
use crate::request::{Disconnect, Request};
use crate::serve::pending_requests::{PendingRequest, RequestKind, SplitRequest};
use crate::{Broker, Storage};
use protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

/// Sends each partition's lookup to the shard that owns the partition.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(OffsetForLeaderEpochRequest::decode)?;
    let mut split = SplitRequest::new();
    for requested in &body.topics {
        split.add_topic(Arc::from(&*requested.topic), Uuid::ZERO);
        let topic = broker.access(request).topic_ref(&requested.topic);
        for partition in &requested.partitions {
            let location = topic.and_then(|topic| broker.locate(topic, partition.partition));
            let current_epoch = partition.current_leader_epoch;
            let epoch = partition.leader_epoch;
            match location {
                Err(code) => split.add_result(partition.partition, PartitionResponse::OffsetForLeaderEpoch(Err(code))),
                Ok((owner, key)) => {
                    split.add_request(owner, key, PartitionRequest::OffsetForLeaderEpoch { current_epoch, epoch })
                }
            }
        }
    }

    broker.fan_out(request.origin, &request.header, None, split, RequestKind::OffsetForLeaderEpoch);
    Ok(())
}

/// Responds when every partition has a result.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, request: &PendingRequest<S::Chunk>) {
    let topics = request
        .results(partition_response)
        .map(|(name, partitions)| OffsetForLeaderTopicResult { topic: name.into(), partitions });
    let response = OffsetForLeaderEpochResponse { topics: topics.collect(), ..OffsetForLeaderEpochResponse::default() };
    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
}

fn partition_response<C>(partition: i32, slot: &Option<PartitionResponse<C>>) -> EpochEndOffset {
    let (code, (leader_epoch, end_offset)) = match slot {
        Some(PartitionResponse::OffsetForLeaderEpoch(Ok(end))) => (ErrorCode::None, *end),
        Some(PartitionResponse::OffsetForLeaderEpoch(Err(code))) => (*code, (-1, -1)),
        _ => (ErrorCode::UnknownServerError, (-1, -1)),
    };
    EpochEndOffset { error_code: code.code(), partition, leader_epoch, end_offset }
}
