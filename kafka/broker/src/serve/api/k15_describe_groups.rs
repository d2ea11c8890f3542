//! DescribeGroups, key 15, versions 0 to 6.
//!
//! Behaviour: returns each group's state and members. Member metadata is included only while the group is Stable, and
//! assignments also during a rebalance. A group that does not exist, or is not a classic group, is Dead, and from
//! version 6 on GROUP_ID_NOT_FOUND.
//!
//! KIPs: 345 (static members, version 4), 430 (authorized operations, version 3), 1043 (version 6). Deviations: a group
//! that is named twice is described once.

use super::dedup::distinct;
use crate::group::describe::{CLASSIC, DescribeError, DescribedGroup as Group, DescribedMember};
use crate::group::ids::GroupId;
use crate::group::query::{GroupQuery, GroupResult};
use crate::request::{Disconnect, Request};
use crate::serve::group_queries::PendingGroupRequest;
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use security::acl::Resource;
use std::borrow::Cow;

/// First version that returns GROUP_ID_NOT_FOUND.
const NOT_FOUND_SINCE: i16 = 6;

/// Describes the groups of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(DescribeGroupsRequest::decode)?;
    let queries = Vec::from_iter(distinct(&body.groups).map(|group| {
        let operations = broker.access(request).operations(body.include_authorized_operations, Resource::Group, group);
        GroupQuery::Describe { group: GroupId::from(&**group), operations }
    }));
    broker.query_groups(request, queries);
    Ok(())
}

/// Responds once every group has been looked up.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, pending: &PendingGroupRequest, results: &[GroupResult]) {
    let groups = results.iter().filter_map(|result| match result {
        GroupResult::Described { group, operations, described } => {
            Some(encode(group, *operations, described, pending.header.version))
        }
        _ => None,
    });
    let response = DescribeGroupsResponse { groups: groups.collect(), ..DescribeGroupsResponse::default() };
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}

fn encode<'a>(
    id: &'a GroupId,
    operations: i32,
    described: &'a Result<Group, DescribeError>,
    version: i16,
) -> DescribedGroup<'a> {
    let base = DescribedGroup { group_id: id.as_str().into(), ..DescribedGroup::default() };
    match described {
        Err(DescribeError::Failed(error)) => DescribedGroup { error_code: error.code(), ..base },
        Err(absent) if version >= NOT_FOUND_SINCE => DescribedGroup {
            error_code: ErrorCode::GroupIdNotFound.code(),
            error_message: absent.message(id, CLASSIC).map(Into::into),
            group_state: "Dead".into(),
            ..base
        },
        Err(_) => DescribedGroup { group_state: "Dead".into(), authorized_operations: operations, ..base },
        Ok(group) => DescribedGroup {
            group_state: group.state.into(),
            protocol_type: (&*group.protocol_type).into(),
            protocol_data: (&*group.protocol).into(),
            members: group.members.iter().map(encode_member).collect(),
            authorized_operations: operations,
            ..base
        },
    }
}

fn encode_member(member: &DescribedMember) -> DescribedGroupMember<'_> {
    DescribedGroupMember {
        member_id: member.member.as_str().into(),
        group_instance_id: member.instance.as_ref().map(|i| i.as_str().into()),
        client_id: (&*member.client_id).into(),
        client_host: (&*member.client_host).into(),
        member_metadata: Cow::Borrowed(&member.metadata),
        member_assignment: Cow::Borrowed(&member.assignment),
    }
}
