//! OffsetDelete, key 47, version 0.
//!
//! Behaviour: deletes offsets, and responds once the tombstones are durable. A topic that a member subscribes to is
//! GROUP_SUBSCRIBED_TO_TOPIC. A group that has members and is not a consumer group is NON_EMPTY_GROUP.
//!
//! KIPs: 496. Deviations: none known.

use super::k08_offset_commit::partition_error;
use crate::group::delete::{OffsetDeleteReply, OffsetDeleteTopic};
use crate::request::Request;
use crate::serve::groups::Unserved;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};

/// Deletes the offsets of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(OffsetDeleteRequest::decode)?;
    broker.route_group(request, &body.group_id)?;
    let topics = body.topics.iter().map(|topic| {
        let known = broker.access(request).topic(&topic.name);
        let outcome = |index: i32| partition_error(&known, index).unwrap_or(ErrorCode::None);
        let partitions = topic.partitions.iter().map(|p| (p.partition_index, outcome(p.partition_index)));
        OffsetDeleteTopic { name: (&*topic.name).into(), partitions: partitions.collect() }
    });
    let topics = topics.collect();
    let ticket = broker.coordinators.groups.register(request);
    broker.coordinators.groups.coordinator.delete_offsets(broker.now, ticket, &(&*body.group_id).into(), topics);
    Ok(())
}

/// Builds the response, once the tombstones are durable or have failed.
pub(crate) fn response(reply: &OffsetDeleteReply) -> OffsetDeleteResponse<'_> {
    let topics = reply.topics.iter().map(|topic| OffsetDeleteResponseTopic {
        name: (&*topic.name).into(),
        partitions: topic
            .partitions
            .iter()
            .map(|(index, error)| OffsetDeleteResponsePartition { partition_index: *index, error_code: error.code() })
            .collect(),
    });
    OffsetDeleteResponse { error_code: reply.error.code(), topics: topics.collect(), ..OffsetDeleteResponse::default() }
}
