//! DeleteShareGroupOffsets, key 92, version 0.
//!
//! Behaviour: deletes a group's state for whole topics. A group with members is NON_EMPTY_GROUP, and a topic without
//! state UNKNOWN_TOPIC_OR_PARTITION. Repeating the request completes a deletion that failed.
//!
//! KIPs: 932. Deviations: none known.

use crate::group::modern::GroupError;
use crate::group::share::admin::TopicResult;
use crate::request::Request;
use crate::serve::groups::Unserved;
use crate::{Broker, Storage};
use protocol::Uuid;
use protocol::messages::delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic as Topic;
use protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(DeleteShareGroupOffsetsRequest::decode)?;
    broker.route_share_group(request, &body.group_id)?;

    let topics = Vec::from_iter(body.topics.iter().map(|it| {
        let id = broker.access(request).topic_ref(&it.topic_name).map(|topic| topic.id);
        let (name, error) = ((&*it.topic_name).into(), id.err().map(Into::into));
        TopicResult { name, id: id.unwrap_or(Uuid::ZERO), error, partitions: Vec::new() }
    }));
    let ticket = broker.coordinators.groups.register(request);
    broker.coordinators.groups.coordinator.delete_share_offsets(broker.now, ticket, &(&*body.group_id).into(), topics);
    Ok(())
}

pub(crate) fn response(reply: &Result<Vec<TopicResult>, GroupError>) -> DeleteShareGroupOffsetsResponse<'_> {
    let topics = reply.iter().flatten().map(|it| {
        let (error_code, error_message) = GroupError::fields(it.error.as_ref());
        Topic { topic_name: (&*it.name).into(), topic_id: it.id, error_code, error_message }
    });

    let (error_code, error_message) = GroupError::fields(reply.as_ref().err());
    DeleteShareGroupOffsetsResponse { error_code, error_message, responses: topics.collect(), ..Default::default() }
}
