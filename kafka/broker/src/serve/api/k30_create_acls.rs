//! CreateAcls, key 30, versions 1 to 3.
//!
//! Behaviour: each ACL is created or rejected on its own, and one that already exists is a success. The response is
//! sent once every shard enforces them.
//!
//! KIPs: 140, 290, 373, 801, 1276 (subnets). Deviations: an ACL has at most 8 KiB. Hosts are compared as addresses, so
//! `::1` matches.

use super::controller_request::{Change, Planning, error_of, invalid};
use super::k29_describe_acls::check_authorizer;
use crate::controller::plan::Rejection;
use crate::metadata::features::ACL_SUBNETS_SINCE;
use crate::request::{Disconnect, Request};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::messages::create_acls::{AclCreation, AclCreationResult, CreateAclsRequest, CreateAclsResponse};
use security::acl::{Acl, CLUSTER, Operation, Pattern, Permission, Resource, Subnet};

/// Plans the creation of ACLs.
pub(crate) fn change<C: Chunk>(planning: &mut Planning<'_>, request: &Request<C>) -> Result<Change, Disconnect> {
    let (body, mut plan) = (request.body(CreateAclsRequest::decode)?, planning.controller.plan());
    // Authorize first: comparing each ACL with the earlier ones is too much work to do for an unauthorized client.
    let allowed = planning.access.cluster().map_err(Rejection::from).and_then(|()| check_authorizer(plan.image()));
    let results = body.creations.iter().map(|creation| {
        let acl = allowed.clone().and_then(|()| checked(creation));
        let acl = acl.and_then(|acl| check_host(&acl.host, plan.image().metadata_version()).map(|()| acl));
        let (error_code, error_message) =
            error_of(acl.and_then(|acl| plan.create_acl(&acl, planning.controller.random())));
        AclCreationResult { error_code, error_message }
    });
    let response = CreateAclsResponse { throttle_time_ms: 0, results: results.collect() };
    Ok(Change::of(plan, response))
}

fn checked(creation: &AclCreation<'_>) -> Result<Acl, Rejection> {
    let acl = Acl {
        resource: Resource::of(creation.resource_type),
        name: creation.resource_name.to_string(),
        pattern: Pattern::of(creation.resource_pattern_type),
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: Operation::of(creation.operation),
        permission: Permission::of(creation.permission_type),
    };

    let why = match acl {
        Acl { resource: Resource::Unknown | Resource::Any, .. } => format!("Invalid resourceType {}", acl.resource),
        Acl { pattern: Pattern::Unknown | Pattern::Any | Pattern::Match, .. } => {
            format!("Invalid patternType {}", acl.pattern)
        }
        Acl { operation: Operation::Unknown | Operation::Any, .. } => format!("Invalid operation {}", acl.operation),
        Acl { permission: Permission::Unknown | Permission::Any, .. } => {
            format!("Invalid permissionType {}", acl.permission)
        }
        Acl { resource: Resource::Cluster, .. } if acl.name != CLUSTER => {
            format!("The only valid name for the CLUSTER resource is {CLUSTER}")
        }
        _ if acl.name.is_empty() => "Invalid empty resource name".to_owned(),
        _ if !acl.principal.contains(':') => {
            format!("Could not parse principal from `{}`: expected User:NAME", security::printable(&acl.principal))
        }
        _ => return Ok(acl),
    };
    Err(invalid(why))
}

/// A node without subnet support would ignore a DENY ACL for a subnet, so subnets need the metadata version that
/// excludes such nodes.
fn check_host(host: &str, metadata_version: i16) -> Result<(), Rejection> {
    if host.is_empty() {
        return Err(invalid("The host is empty: use * for all hosts"));
    }
    if !host.contains('/') {
        return Ok(());
    }

    if metadata_version < ACL_SUBNETS_SINCE {
        let why = "A subnet as an ACL's host needs metadata.version 4.4-IV1: upgrade it with kafka-features";
        return Err(Rejection::new(ErrorCode::UnsupportedVersion, why));
    }

    host.parse::<Subnet>()
        .map(drop)
        .map_err(|why| invalid(format!("Invalid CIDR notation '{}': {why}", security::printable(host))))
}
