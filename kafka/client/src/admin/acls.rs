//! Which rules a command line means, and the requests that list, add and remove them.

use crate::client::{Client, Error};
use crate::failure::Failure;
use clap::Args;
use protocol::messages::DescribeAclsRequest;
use protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use security::acl::{Acl, CLUSTER, Filter, Operation, Pattern, Permission, Resource};

/// Every rule.
pub(super) const ALL: Filter<'static> = Filter {
    resource: Resource::Any,
    name: None,
    pattern: Pattern::Any,
    principal: None,
    host: None,
    operation: Operation::Any,
    permission: Permission::Any,
};

/// What rules are about. Each may be repeated; `*` stands for all of its kind.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct ResourceArgs {
    /// A topic; '*' for all.
    #[arg(long, value_name = "NAME", help_heading = "Resources", allow_hyphen_values = true)]
    pub(super) topic: Vec<String>,
    /// A group; '*' for all.
    #[arg(long, value_name = "NAME", help_heading = "Resources", allow_hyphen_values = true)]
    pub(super) group: Vec<String>,
    /// The cluster itself.
    #[arg(long, help_heading = "Resources", num_args = 0..=1, value_name = "kafka-cluster")]
    pub(super) cluster: Option<Option<String>>,
    /// A transactional id; '*' for all.
    #[arg(long, value_name = "ID", help_heading = "Resources", allow_hyphen_values = true)]
    pub(super) transactional_id: Vec<String>,
    /// A delegation token; '*' for all.
    #[arg(long, value_name = "ID", help_heading = "Resources", allow_hyphen_values = true)]
    pub(super) delegation_token: Vec<String>,
    /// A user resource, for delegation token permissions.
    #[arg(long, value_name = "User:NAME", help_heading = "Resources")]
    pub(super) user_principal: Vec<String>,
}

impl ResourceArgs {
    /// Types and names.
    pub(super) fn named(&self) -> Vec<(Resource, &str)> {
        let lists = [
            (Resource::Topic, &self.topic),
            (Resource::Group, &self.group),
            (Resource::TransactionalId, &self.transactional_id),
            (Resource::DelegationToken, &self.delegation_token),
            (Resource::User, &self.user_principal),
        ];
        let named = lists.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.trim())));
        named.chain(self.cluster.as_ref().map(|_| (Resource::Cluster, CLUSTER))).collect()
    }
}

/// What a producer needs of a resource.
pub(super) fn of_producer(resource: Resource) -> &'static [Operation] {
    match resource {
        Resource::Topic => &[Operation::Write, Operation::Describe, Operation::Create],
        Resource::TransactionalId => &[Operation::Write, Operation::Describe],
        _ => &[],
    }
}

/// What a consumer needs of it.
pub(super) fn of_consumer(resource: Resource) -> &'static [Operation] {
    match resource {
        Resource::Topic => &[Operation::Read, Operation::Describe],
        Resource::Group => &[Operation::Read],
        _ => &[],
    }
}

/// Reads the name of an operation.
pub(super) fn operation(name: &str) -> Result<Operation, String> {
    let known = || Vec::from_iter(Operation::ALL[2..].iter().map(|it| it.name())).join(", ");
    Operation::named(name).filter(|it| *it != Operation::Any).ok_or_else(|| format!("expected one of {}", known()))
}

/// Fails for a rule that could never count.
pub(super) fn check_operation(resource: Resource, operation: Operation) -> Result<(), Failure> {
    if operation == Operation::All || resource.operations().contains(&operation) {
        return Ok(());
    }
    let known = Vec::from_iter(resource.operations().iter().map(|it| it.name())).join(", ");
    Err(Failure::usage(format!("{resource} has no operation {operation}")).hint(format!("it has {known} and ALL")))
}

/// The filter for just this rule.
pub(super) fn exactly(acl: &Acl) -> Filter<'_> {
    let Acl { resource, ref name, pattern, ref principal, ref host, operation, permission } = *acl;
    Filter { resource, name: Some(name), pattern, principal: Some(principal), host: Some(host), operation, permission }
}

/// The rules that match, in order.
pub(super) fn list(client: &mut Client, filter: Filter<'_>) -> Result<Vec<Acl>, Error> {
    let answer = client.any(&DescribeAclsRequest {
        resource_type_filter: filter.resource as i8,
        resource_name_filter: filter.name.map(Into::into),
        pattern_type_filter: filter.pattern as i8,
        principal_filter: filter.principal.map(Into::into),
        host_filter: filter.host.map(Into::into),
        operation: filter.operation as i8,
        permission_type: filter.permission as i8,
    })?;
    let response = answer.read();
    Error::check(response.error_code, response.error_message.as_deref(), String::new)?;
    let rules = response.resources.iter().flat_map(|about| {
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
    let mut rules: Vec<Acl> = rules.collect();
    rules.sort_unstable();
    Ok(rules)
}

/// Adds rules.
pub(super) fn add(client: &mut Client, rules: &[Acl]) -> Result<(), Error> {
    let creations = rules.iter().map(|acl| AclCreation {
        resource_type: acl.resource as i8,
        resource_name: (&acl.name).into(),
        resource_pattern_type: acl.pattern as i8,
        principal: (&acl.principal).into(),
        host: (&acl.host).into(),
        operation: acl.operation as i8,
        permission_type: acl.permission as i8,
    });
    let answer = client.any(&CreateAclsRequest { creations: creations.collect() })?;
    answer
        .read()
        .results
        .iter()
        .try_for_each(|it| Error::check(it.error_code, it.error_message.as_deref(), String::new))
}

/// Removes the rules that match; how many they were.
pub(super) fn remove<'a>(client: &mut Client, filters: impl Iterator<Item = Filter<'a>>) -> Result<usize, Error> {
    let filters = filters.map(|filter| DeleteAclsFilter {
        resource_type_filter: filter.resource as i8,
        resource_name_filter: filter.name.map(Into::into),
        pattern_type_filter: filter.pattern as i8,
        principal_filter: filter.principal.map(Into::into),
        host_filter: filter.host.map(Into::into),
        operation: filter.operation as i8,
        permission_type: filter.permission as i8,
    });
    let answer = client.any(&DeleteAclsRequest { filters: filters.collect() })?;
    let results = answer.read().filter_results;
    results
        .iter()
        .map(|it| {
            Error::check(it.error_code, it.error_message.as_deref(), String::new).map(|()| it.matching_acls.len())
        })
        .sum()
}
