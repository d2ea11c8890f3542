//! ShareGroupDescribe, key 77, version 1.
//!
//! Behaviour: each group's epochs, members and assignments. An unknown group, or one of another type, is
//! GROUP_ID_NOT_FOUND. A group that is assigned a topic which the client may not describe is
//! TOPIC_AUTHORIZATION_FAILED.
//!
//! KIPs: 932. Deviations: members are sorted by id; a group that is named twice is described once.

use super::dedup::distinct;
use crate::access::Access;
use crate::group::describe::DescribeError;
use crate::group::ids::GroupId;
use crate::group::modern::GroupError;
use crate::group::query::{GroupQuery, GroupResult};
use crate::group::share::admin::DescribedShareGroup;
use crate::group::share::{assignor, state};
use crate::request::{Disconnect, Request};
use crate::serve::group_queries::PendingGroupRequest;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::share_group_describe::{
    Assignment, DescribedGroup, Member, ShareGroupDescribeRequest, ShareGroupDescribeResponse, TopicPartitions,
};
use security::acl::Resource;

pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(ShareGroupDescribeRequest::decode)?;
    if broker.image.share_version() == 0 {
        let error_code = ErrorCode::UnsupportedVersion.code();
        let groups =
            body.group_ids.into_iter().map(|group_id| DescribedGroup { group_id, error_code, ..Default::default() });
        let response = ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() };
        broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
        return Ok(());
    }

    let queries = Vec::from_iter(distinct(&body.group_ids).map(|group| {
        let operations = broker.access(request).operations(body.include_authorized_operations, Resource::Group, group);
        GroupQuery::DescribeShare { group: (&**group).into(), operations }
    }));

    broker.query_groups(request, queries);
    Ok(())
}

pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, pending: &PendingGroupRequest, results: &[GroupResult]) {
    let access = broker.access_of(&pending.client, pending.header.key);
    let groups = results.iter().map(|result| {
        let GroupResult::DescribedShare { group, operations, described } = result else { unreachable!("{result:?}") };
        let group_id = group.as_str().into();
        match encode(access, group, described) {
            Ok(described) => DescribedGroup { group_id, authorized_operations: *operations, ..described },
            Err(GroupError { error, message }) => DescribedGroup {
                group_id,
                error_code: error.code(),
                error_message: message.map(Into::into),
                ..Default::default()
            },
        }
    });

    let response = ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() };
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn encode<'a>(
    access: Access<'_>,
    id: &GroupId,
    described: &'a Result<DescribedShareGroup, DescribeError>,
) -> Result<DescribedGroup<'a>, GroupError> {
    let group = described.as_ref().map_err(|why| match why {
        DescribeError::Failed(error) => GroupError::from(*error),
        _ => GroupError { error: ErrorCode::GroupIdNotFound, message: why.message(id, state::TYPE) },
    })?;

    let mut members = Vec::new();
    for (id, metadata, current) in &group.members {
        let mut topic_partitions = Vec::new();
        for (&topic_id, partitions) in &current.partitions {
            let topic_name = match access.topic_ref_by_id(topic_id) {
                Ok(topic) => topic.name.to_string().into(),
                Err(ErrorCode::UnknownTopicId) => continue,
                Err(error) => {
                    let message = "The group has described topic(s) that the client is not authorized to describe.";
                    return Err(GroupError::new(error, message));
                }
            };
            topic_partitions.push(TopicPartitions {
                topic_id,
                topic_name,
                partitions: partitions.iter().copied().collect(),
            });
        }
        members.push(Member {
            member_id: id.as_str().into(),
            rack_id: metadata.rack.as_deref().map(Into::into),
            member_epoch: current.epoch,
            client_id: (&*metadata.client_id).into(),
            client_host: (&*metadata.client_host).into(),
            subscribed_topic_names: metadata.topics.iter().map(|name| (&**name).into()).collect(),
            assignment: Assignment { topic_partitions },
        });
    }

    Ok(DescribedGroup {
        group_state: group.state.into(),
        group_epoch: group.epoch,
        assignment_epoch: group.assignment_epoch,
        assignor_name: assignor::NAME.into(),
        members,
        ..Default::default()
    })
}
