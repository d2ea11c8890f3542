//! ConsumerGroupDescribe, key 69, versions 0 and 1.
//!
//! Behaviour: returns each consumer group's epochs, and its members with their current and target assignments. A group
//! that does not exist or is a classic group is GROUP_ID_NOT_FOUND, and the empty id INVALID_GROUP_ID. Partitions of
//! deleted topics are left out.
//!
//! KIPs: 848, 1099 (type of a member, version 1). Deviations: members are sorted by id; Kafka's are in hash order. A
//! group that is named twice is described once.

use super::dedup::distinct;
use crate::access::Access;
use crate::group::consumer::describe::{DescribedConsumerGroup, TYPE};
use crate::group::consumer::member::ConsumerMember;
use crate::group::consumer::partitions::{self, PartitionSet};
use crate::group::describe::DescribeError;
use crate::group::ids::{GroupId, MemberId};
use crate::group::query::{GroupQuery, GroupResult};
use crate::metadata::MetadataImage;
use crate::request::{Disconnect, Request};
use crate::serve::group_queries::PendingGroupRequest;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::consumer_group_describe::{
    Assignment, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedGroup, Member, TopicPartitions,
};
use security::acl::Resource;
use std::sync::Arc;

/// Describes the groups of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(ConsumerGroupDescribeRequest::decode)?;
    if !broker.image.serves_consumer_protocol() {
        let error_code = ErrorCode::UnsupportedVersion.code();
        let groups =
            body.group_ids.into_iter().map(|group_id| DescribedGroup { group_id, error_code, ..Default::default() });
        let response = ConsumerGroupDescribeResponse { groups: groups.collect(), ..Default::default() };
        broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
        return Ok(());
    }

    let queries = Vec::from_iter(distinct(&body.group_ids).map(|group| {
        let operations = broker.access(request).operations(body.include_authorized_operations, Resource::Group, group);
        GroupQuery::DescribeConsumer { group: GroupId::from(&**group), operations }
    }));

    broker.query_groups(request, queries);
    Ok(())
}

/// Responds once every group has been looked up.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, pending: &PendingGroupRequest, results: &[GroupResult]) {
    let image = Arc::clone(&broker.image);
    let access = broker.access_of(&pending.client, pending.header.key);
    let groups = results.iter().filter_map(|result| match result {
        GroupResult::DescribedConsumer { group, operations, described } => {
            Some(encode(&image, access, group, *operations, described))
        }
        _ => None,
    });
    let response =
        ConsumerGroupDescribeResponse { groups: groups.collect(), ..ConsumerGroupDescribeResponse::default() };
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn encode<'a>(
    image: &'a MetadataImage,
    access: Access<'_>,
    id: &'a GroupId,
    operations: i32,
    described: &'a Result<DescribedConsumerGroup, DescribeError>,
) -> DescribedGroup<'a> {
    let base = DescribedGroup { group_id: id.as_str().into(), ..DescribedGroup::default() };
    let is_hidden = |indexes: &PartitionSet| {
        indexes.keys().any(|id| matches!(access.topic_by_id(*id), Err(ErrorCode::TopicAuthorizationFailed)))
    };

    match described {
        Ok(group)
            if group.members.iter().any(|(_, member, target)| {
                is_hidden(&member.assigned) || is_hidden(&member.revoking) || is_hidden(target)
            }) =>
        {
            DescribedGroup {
                error_code: ErrorCode::TopicAuthorizationFailed.code(),
                error_message: Some(
                    "The group has described topic(s) that the client is not authorized to describe.".into(),
                ),
                ..base
            }
        }
        Err(DescribeError::Failed(error)) => DescribedGroup { error_code: error.code(), ..base },
        Err(_) if id.as_str().is_empty() => DescribedGroup { error_code: ErrorCode::InvalidGroupId.code(), ..base },
        Err(absent) => DescribedGroup {
            error_code: ErrorCode::GroupIdNotFound.code(),
            error_message: absent.message(id, TYPE).map(Into::into),
            ..base
        },
        Ok(group) => DescribedGroup {
            group_state: group.state.into(),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            assignor_name: group.assignor.into(),
            members: group
                .members
                .iter()
                .map(|(id, member, target)| encode_member(image, id, member, target))
                .collect(),
            authorized_operations: operations,
            ..base
        },
    }
}

fn encode_member<'a>(
    image: &'a MetadataImage,
    id: &'a MemberId,
    member: &'a ConsumerMember,
    target: &PartitionSet,
) -> Member<'a> {
    // A member owns a partition until it has acknowledged the revocation.
    let owned = partitions::collect(member.assigned_or_revoking());

    let metadata = &member.metadata;
    Member {
        member_id: id.as_str().into(),
        instance_id: metadata.instance.as_ref().map(|instance| instance.as_str().into()),
        rack_id: metadata.rack.as_deref().map(Into::into),
        member_epoch: member.epoch,
        client_id: (&*metadata.client_id).into(),
        client_host: (&*metadata.client_host).into(),
        subscribed_topic_names: metadata.subscribed_topic_names.iter().map(|name| (&**name).into()).collect(),
        subscribed_topic_regex: Some(metadata.regex.as_deref().unwrap_or_default().into()),
        assignment: encode_partitions(image, &owned),
        target_assignment: encode_partitions(image, target),
        member_type: i8::from(!member.is_classic()),
    }
}

fn encode_partitions<'a>(image: &'a MetadataImage, partitions: &PartitionSet) -> Assignment<'a> {
    let topics = partitions.iter().filter_map(|(topic, indexes)| {
        Some(TopicPartitions {
            topic_id: *topic,
            topic_name: (&*image.topic_by_id(*topic)?.name).into(),
            partitions: indexes.iter().copied().collect(),
        })
    });
    Assignment { topic_partitions: topics.collect() }
}
