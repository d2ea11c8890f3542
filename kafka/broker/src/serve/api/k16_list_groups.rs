//! ListGroups, key 16, versions 0 to 5.
//!
//! Behaviour: the groups of all shards, filtered by state (version 4) and type (version 5) in any letter case; a filter
//! that matches nothing is not an error. Returns COORDINATOR_LOAD_IN_PROGRESS while any shard is loading its groups.
//!
//! With `core.endpoints` each core is a broker and lists its own groups; clients query them all.
//!
//! KIPs: 518 (states), 848 and 1043 (types). Deviations: none known.

use crate::group::query::{GroupQuery, GroupResult};
use crate::request::{Disconnect, Request};
use crate::serve::group_queries::PendingGroupRequest;
use crate::{Broker, Storage};
use protocol::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};

/// Lists the groups of all shards or, with `core.endpoints`, of this one.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let body = request.body(ListGroupsRequest::decode)?;
    let to_strings = |filter: &[protocol::Str<'_>]| filter.iter().map(|word| word.to_string()).collect::<Vec<_>>();
    let (states, types) = (to_strings(&body.states_filter), to_strings(&body.types_filter));
    broker.query_groups(request, vec![GroupQuery::List { states, types }]);
    Ok(())
}

/// Responds once every shard has listed its groups.
pub(crate) fn respond<S: Storage>(broker: &mut Broker<S>, pending: &PendingGroupRequest, results: &[GroupResult]) {
    let mut response = ListGroupsResponse::default();
    for result in results {
        match result {
            GroupResult::Listed(Ok(groups)) => response.groups.extend(groups.iter().map(|group| ListedGroup {
                group_id: group.group.as_str().into(),
                protocol_type: (&*group.protocol_type).into(),
                group_state: group.state.into(),
                group_type: group.group_type.into(),
            })),
            GroupResult::Listed(Err(error)) => response.error_code = error.code(),
            _ => {}
        }
    }

    // Without DESCRIBE on the cluster, a client sees only the groups that it may describe.
    let access = broker.access_of(&pending.client, pending.header.key).unaudited();
    if !access.may_on_cluster(security::acl::Operation::Describe) {
        response.groups.retain(|group| access.group(&group.group_id).is_ok());
    }

    if response.error_code != 0 {
        response.groups.clear();
    }

    // Kafka lists groups in hash order. Sorting makes the response independent of shards and restarts.
    response.groups.sort_unstable_by(|a, b| a.group_id.cmp(&b.group_id));
    broker.respond(pending.origin, &pending.header, |writer, version| response.encode(writer, version));
}
