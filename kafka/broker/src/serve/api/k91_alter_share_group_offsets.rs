//! AlterShareGroupOffsets, key 91, version 0.
//!
//! Behaviour: sets start offsets and discards the partitions' delivery state. The group is created if necessary; with
//! members it is NON_EMPTY_GROUP. Offset -1 applies `share.auto.offset.reset` again. If a partition is named twice, the
//! last offset counts.
//!
//! KIPs: 932. Deviations: the group epoch is bumped, which fences writes of the old state. An offset below -1 is
//! INVALID_REQUEST.

use crate::group::modern::GroupError;
use crate::group::share::admin::TopicResult;
use crate::request::Request;
use crate::serve::groups::Unserved;
use crate::{Broker, Storage};
use protocol::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsResponsePartition as Partition, AlterShareGroupOffsetsResponseTopic as Topic,
};
use protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Unserved> {
    let body = request.body(AlterShareGroupOffsetsRequest::decode)?;
    broker.route_share_group(request, &body.group_id)?;

    let (mut starts, mut topics) = (BTreeMap::new(), Vec::new());
    for requested in &body.topics {
        let topic = broker.access(request).topic_ref(&requested.topic_name);
        let mut partitions = Vec::new();
        for it in &requested.partitions {
            let checked = match topic.and_then(|topic| broker.locate(topic, it.partition_index)) {
                Ok(_) if it.start_offset < -1 => Err(ErrorCode::InvalidRequest),
                located => located.map(|(_, key)| (key, it.start_offset)),
            };
            starts.extend(checked);
            partitions.push((it.partition_index, checked.err()));
        }
        let id = topic.map_or(Uuid::ZERO, |topic| topic.id);
        topics.push(TopicResult { name: (&*requested.topic_name).into(), id, error: None, partitions });
    }

    let (groups, group) = (&mut broker.coordinators.groups, (&*body.group_id).into());
    let ticket = groups.register(request);
    groups.coordinator.alter_share_offsets(broker.now, ticket, &group, Vec::from_iter(starts), topics);
    Ok(())
}

pub(crate) fn response(reply: &Result<Vec<TopicResult>, GroupError>) -> AlterShareGroupOffsetsResponse<'_> {
    let partition = |&(partition_index, error): &(i32, Option<ErrorCode>)| Partition {
        partition_index,
        error_code: error.map_or(0, |error| error.code()),
        error_message: error.map(|error| error.message().into()),
    };
    let topics = reply.iter().flatten().map(|it| Topic {
        topic_name: (&*it.name).into(),
        topic_id: it.id,
        partitions: it.partitions.iter().map(partition).collect(),
    });

    let (error_code, error_message) = GroupError::fields(reply.as_ref().err());
    AlterShareGroupOffsetsResponse { error_code, error_message, responses: topics.collect(), ..Default::default() }
}
