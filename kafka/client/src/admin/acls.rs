//! Listing, adding and removing ACLs.

use crate::{Client, Error};
use protocol::messages::DescribeAclsRequest;
use protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use security::acl::{Acl, Filter, Operation, Pattern, Permission, Resource};

/// A filter that matches every ACL.
pub const ALL: Filter<'static> = Filter {
    resource: Resource::Any,
    name: None,
    pattern: Pattern::Any,
    principal: None,
    host: None,
    operation: Operation::Any,
    permission: Permission::Any,
};

/// A filter that matches exactly this ACL.
pub fn exactly(acl: &Acl) -> Filter<'_> {
    let Acl { resource, ref name, pattern, ref principal, ref host, operation, permission } = *acl;
    Filter { resource, name: Some(name), pattern, principal: Some(principal), host: Some(host), operation, permission }
}

/// The matching ACLs, sorted.
pub fn list(client: &mut Client, filter: Filter<'_>) -> Result<Vec<Acl>, Error> {
    let reply = client.any(&DescribeAclsRequest {
        resource_type_filter: filter.resource as i8,
        resource_name_filter: filter.name.map(Into::into),
        pattern_type_filter: filter.pattern as i8,
        principal_filter: filter.principal.map(Into::into),
        host_filter: filter.host.map(Into::into),
        operation: filter.operation as i8,
        permission_type: filter.permission as i8,
    })?;
    let response = reply.read();
    Error::check(response.error_code, response.error_message.as_deref(), String::new)?;
    let acls = response.resources.iter().flat_map(|about| {
        about.acls.iter().map(|it| Acl {
            resource: Resource::of(about.resource_type),
            name: about.resource_name.to_string(),
            pattern: Pattern::of(about.pattern_type),
            principal: it.principal.to_string(),
            host: it.host.to_string(),
            operation: Operation::of(it.operation),
            permission: Permission::of(it.permission_type),
        })
    });
    let mut acls: Vec<Acl> = acls.collect();
    crate::sort::ascending(&mut acls);
    Ok(acls)
}

/// Creates ACLs.
pub fn add(client: &mut Client, acls: &[Acl]) -> Result<(), Error> {
    let creations = acls.iter().map(|acl| AclCreation {
        resource_type: acl.resource as i8,
        resource_name: (&acl.name).into(),
        resource_pattern_type: acl.pattern as i8,
        principal: (&acl.principal).into(),
        host: (&acl.host).into(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
    });
    let reply = client.any(&CreateAclsRequest { creations: creations.collect() })?;
    reply.read().results.iter().try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref(), String::new))
}

/// Deletes the matching ACLs, and returns their number.
pub fn remove<'a>(client: &mut Client, filters: impl Iterator<Item = Filter<'a>>) -> Result<usize, Error> {
    let filters = filters.map(|filter| DeleteAclsFilter {
        resource_type_filter: filter.resource as i8,
        resource_name_filter: filter.name.map(Into::into),
        pattern_type_filter: filter.pattern as i8,
        principal_filter: filter.principal.map(Into::into),
        host_filter: filter.host.map(Into::into),
        operation: filter.operation as i8,
        permission_type: filter.permission as i8,
    });
    let reply = client.any(&DeleteAclsRequest { filters: filters.collect() })?;
    let results = reply.read().filter_results;
    results
        .iter()
        .map(|it| {
            Error::check(it.error_code, it.error_message.as_deref(), String::new).map(|()| it.matching_acls.len())
        })
        .sum()
}
