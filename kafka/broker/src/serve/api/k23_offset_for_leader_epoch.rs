//! OffsetForLeaderEpoch, key 23, versions 2 to 4; 0 and 1 for clients before 2.1.
//!
//! Behaviour: the largest epoch not above the asked one, and the offset past its last record; the start where the log has nothing
//! that old, and both -1 where the epoch lies in the future. The epoch that the client believes current is checked first
//! (FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH).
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

/// Finds where the epochs ended that one request asks for.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(OffsetForLeaderEpochRequest::decode)?;
    let mut parts = SplitRequest::new();
    for asked in &body.topics {
        parts.add_topic(Arc::from(&*asked.topic), Uuid::ZERO);
        let topic = broker.access(request).topic_ref(&asked.topic);
        for partition in &asked.partitions {
            let place = topic.and_then(|t| broker.locate(t, partition.partition));
            let current_epoch = partition.current_leader_epoch;
            let epoch = partition.leader_epoch;
            match place {
                Err(code) => parts.add_result(partition.partition, PartitionResponse::OffsetForLeaderEpoch(Err(code))),
                Ok((owner, key)) => {
                    parts.add_request(owner, key, PartitionRequest::OffsetForLeaderEpoch { current_epoch, epoch })
                }
            }
        }
    }
    broker.fan_out(request.origin, &request.header, None, parts, RequestKind::OffsetForLeaderEpoch);
    Ok(())
}

/// Answers once every part is in.
pub(crate) fn finish<S: Storage>(broker: &mut Broker<S>, gather: &PendingRequest<S::Chunk>) {
    let topics =
        gather.results(encode).map(|(name, partitions)| OffsetForLeaderTopicResult { topic: name.into(), partitions });
    let response = OffsetForLeaderEpochResponse { topics: topics.collect(), ..OffsetForLeaderEpochResponse::default() };
    broker.respond(gather.origin, &gather.header, |writer, version| response.encode(writer, version));
}

fn encode<C>(partition: i32, slot: &Option<PartitionResponse<C>>) -> EpochEndOffset {
    let (code, (leader_epoch, end_offset)) = match slot {
        Some(PartitionResponse::OffsetForLeaderEpoch(Ok(ended))) => (ErrorCode::None, *ended),
        Some(PartitionResponse::OffsetForLeaderEpoch(Err(code))) => (*code, (-1, -1)),
        _ => (ErrorCode::UnknownServerError, (-1, -1)),
    };
    EpochEndOffset { error_code: code.code(), partition, leader_epoch, end_offset }
}
