//! DeleteGroups, key 42, versions 0 to 3.
//!
//! Behaviour: groups without members go with all their offsets, once the tombstones are durable; each group has its own error:
//! NON_EMPTY_GROUP, GROUP_ID_NOT_FOUND. KIPs: 229. Deviations: none known.

use crate::group::ask::{GroupQuery, GroupResult};
use crate::group::ids::GroupId;
use crate::request::{Disconnect, Request};
use crate::serve::admin_log::Requester;
use crate::serve::group_queries::PendingGroupRequest;
use crate::{Broker, Storage};
use protocol::messages::delete_groups_v3::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};

/// Deletes the groups of one request.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(DeleteGroupsRequest::decode)?;
    let mut groups: Vec<GroupId> = body.groups_names.iter().map(|name| GroupId::from(&**name)).collect();
    groups.sort_unstable();
    groups.dedup();
    broker.query_groups(request, groups.into_iter().map(GroupQuery::Delete).collect());
    Ok(())
}

/// Answers once every group is gone, or stays.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, gather: &PendingGroupRequest, tells: &[GroupResult]) {
    let results = tells.iter().filter_map(|tell| match tell {
        GroupResult::Deleted(group, error) => Some(DeletableGroupResult {
            group_id: group.as_str().into(),
            error_code: error.code(),
            error_message: None,
        }),
        _ => None,
    });
    let response = DeleteGroupsResponse { results: results.collect(), ..DeleteGroupsResponse::default() };

    let requester = Requester::new(&gather.client, &gather.header);
    for deleted in response.results.iter().filter(|result| result.error_code == 0) {
        requester.log(format_args!("Deleted group {}", security::printable(&deleted.group_id)));
    }
    broker.respond(gather.origin, &gather.header, |writer, version| response.encode(writer, version));
}
