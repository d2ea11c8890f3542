//! DeleteGroups, key 42, versions 0 to 3.
//!
//! Behaviour: deletes empty groups with all their offsets, and responds once the tombstones are durable. Each group has
//! its own error, such as NON_EMPTY_GROUP or GROUP_ID_NOT_FOUND.
//!
//! KIPs: 229. Deviations: none known.

use crate::group::ids::GroupId;
use crate::group::query::{GroupQuery, GroupResult};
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

/// Responds once every group has a result.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, pending: &PendingGroupRequest, outcomes: &[GroupResult]) {
    let results = outcomes.iter().filter_map(|outcome| match outcome {
        GroupResult::Deleted(group, error) => Some(DeletableGroupResult {
            group_id: group.as_str().into(),
            error_code: error.code(),
            error_message: None,
        }),
        _ => None,
    });
    let response = DeleteGroupsResponse { results: results.collect(), ..DeleteGroupsResponse::default() };

    let requester = Requester::new(&pending.client, &pending.header);
    for deleted in response.results.iter().filter(|result| result.error_code == 0) {
        requester.log(format_args!("Deleted group {}", security::printable(&deleted.group_id)));
    }
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}
