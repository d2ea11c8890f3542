//! DeleteAcls, key 31, versions 1 to 3.
//!
//! Behaviour: all filters are matched against the same ACLs, and each returns its matches. More than 10,000 matches are
//! INVALID_REQUEST, and nothing is deleted. The response is sent once no shard enforces them any more.
//!
//! KIPs: 140, 290, 373, 801. Deviations: an ACL that several filters match counts once for each.

use super::controller_request::{Change, ControllerResponse, Planning, error_of, invalid};
use super::k29_describe_acls::{check_authorizer, check_filter};
use crate::controller::limits::CHANGES_PER_REQUEST_MAX;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::btree::CollectBTree;
use protocol::messages::delete_acls::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest, DeleteAclsResponse,
};
use security::acl::{Acl, Filter, Operation, Pattern, Permission, Resource};

/// Plans the deletion of ACLs.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let (body, mut plan) = (request.body(DeleteAclsRequest::decode)?, planning.controller.plan());
    let (image, mut ids) = (planning.controller.uncommitted_image(), Vec::new());
    let results = body.filters.iter().map(|requested| {
        let filter = Filter {
            resource: Resource::of(requested.resource_type_filter),
            name: requested.resource_name_filter.as_deref(),
            pattern: Pattern::of(requested.pattern_type_filter),
            principal: requested.principal_filter.as_deref(),
            host: requested.host_filter.as_deref(),
            operation: Operation::of(requested.operation),
            permission: Permission::of(requested.permission_type),
        };
        let (error_code, error_message) = error_of(check_authorizer(image).and_then(|()| check_filter(&filter)));
        let acls_left = if error_code == 0 { (CHANGES_PER_REQUEST_MAX + 1).saturating_sub(ids.len()) } else { 0 };
        let found = image.clients().acls.iter().filter(|(_, acl)| filter.matches(acl)).take(acls_left);
        let matching_acls = found.inspect(|(id, _)| ids.push(*id)).map(|(_, acl)| matching(acl)).collect();
        DeleteAclsFilterResult { error_code, error_message, matching_acls }
    });

    let mut response =
        ControllerResponse::from(DeleteAclsResponse { throttle_time_ms: 0, filter_results: results.collect() });
    let deleted = match ids.len() {
        ..=CHANGES_PER_REQUEST_MAX => plan.delete_acls(ids.into_iter().collect_set().into_iter()),
        _ => Err(invalid(format!(
            "Cannot remove more than {CHANGES_PER_REQUEST_MAX} acls in a single delete operation."
        ))),
    };

    deleted.unwrap_or_else(|rejection| response.fail(&rejection));
    Ok(Change::of(plan, response))
}

fn matching(acl: &Acl) -> DeleteAclsMatchingAcl<'static> {
    DeleteAclsMatchingAcl {
        error_code: 0,
        error_message: None,
        resource_type: acl.resource as i8,
        resource_name: acl.name.clone().into(),
        pattern_type: acl.pattern as i8,
        principal: acl.principal.clone().into(),
        host: acl.host.clone().into(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
    }
}
