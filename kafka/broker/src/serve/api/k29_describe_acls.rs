//! DescribeAcls, key 29, versions 1 to 3.
//!
//! Behaviour: returns the ACLs that match a filter, grouped by resource. SECURITY_DISABLED without an authorizer.
//!
//! KIPs: 140, 290 (prefixes), 373 (users). Deviations: the ACLs are sorted.

use super::controller_request::invalid;
use crate::controller::plan::Rejection;
use crate::metadata::MetadataImage;
use crate::request::{Disconnect, Request};
use crate::{Broker, Storage};
use protocol::ErrorCode;
use protocol::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};
use security::acl::{Acl, Filter, Operation, Pattern, Permission, Resource};

/// Describes ACLs.
pub(crate) fn handle<S: Storage>(broker: &mut Broker<S>, request: &Request<S::Chunk>) -> Result<(), Disconnect> {
    let (body, image) = (request.body(DescribeAclsRequest::decode)?, broker.image.clone());
    let filter = Filter {
        resource: Resource::of(body.resource_type_filter),
        name: body.resource_name_filter.as_deref(),
        pattern: Pattern::of(body.pattern_type_filter),
        principal: body.principal_filter.as_deref(),
        host: body.host_filter.as_deref(),
        operation: Operation::of(body.operation),
        permission: Permission::of(body.permission_type),
    };

    let mut response = DescribeAclsResponse::default();
    match check_authorizer(&image).and_then(|()| check_filter(&filter)) {
        Err(rejection) => {
            (response.error_code, response.error_message) = (rejection.code.code(), Some(rejection.message.into()))
        }
        Ok(()) => {
            let mut found: Vec<&Acl> =
                image.clients().acls.iter().map(|(_, acl)| acl).filter(|acl| filter.matches(acl)).collect();
            found.sort_unstable();
            let groups = found.chunk_by(|one, other| {
                (one.resource, &one.name, one.pattern) == (other.resource, &other.name, other.pattern)
            });
            response.resources = groups.map(resource).collect();
        }
    }

    broker.respond(request.origin, &request.header, |writer, version| response.encode(writer, version));
    Ok(())
}

fn resource<'a>(acls: &[&'a Acl]) -> DescribeAclsResource<'a> {
    let entry = |acl: &&'a Acl| AclDescription {
        principal: (&acl.principal).into(),
        host: (&acl.host).into(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
    };
    let Acl { resource, name, pattern, .. } = acls[0];
    DescribeAclsResource {
        resource_type: *resource as i8,
        resource_name: name.into(),
        pattern_type: *pattern as i8,
        acls: acls.iter().map(entry).collect(),
    }
}

pub(super) fn check_authorizer(image: &MetadataImage) -> Result<(), Rejection> {
    let none = || Rejection::new(ErrorCode::SecurityDisabled, "this broker does not have an authorizer");
    image.settings().security.authorizer.as_ref().map(drop).ok_or_else(none)
}

pub(super) fn check_filter(filter: &Filter<'_>) -> Result<(), Rejection> {
    let is_unknown =
        [filter.resource as i8, filter.pattern as i8, filter.operation as i8, filter.permission as i8].contains(&0);
    if is_unknown { Err(invalid("The filter has an UNKNOWN element")) } else { Ok(()) }
}
