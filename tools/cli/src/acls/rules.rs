//! The options and helpers with which both ACL commands turn a command line into ACLs.

use crate::failure::Failure;
use clap::Args;
use security::acl::{CLUSTER, Operation, Resource};

/// The resources of the ACLs. Each option may be repeated; `*` matches every resource of its type.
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
    /// The type and name of each given resource.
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

/// The operations that a producer needs on a resource.
pub(super) fn producer_operations(resource: Resource) -> &'static [Operation] {
    match resource {
        Resource::Topic => &[Operation::Write, Operation::Describe, Operation::Create],
        Resource::TransactionalId => &[Operation::Write, Operation::Describe],
        _ => &[],
    }
}

/// The operations that a consumer needs on a resource.
pub(super) fn consumer_operations(resource: Resource) -> &'static [Operation] {
    match resource {
        Resource::Topic => &[Operation::Read, Operation::Describe],
        Resource::Group => &[Operation::Read],
        _ => &[],
    }
}

/// Parses the name of an operation.
pub(super) fn operation(name: &str) -> Result<Operation, String> {
    let known = || Vec::from_iter(Operation::ALL[2..].iter().map(|it| it.name())).join(", ");
    Operation::named(name).filter(|it| *it != Operation::Any).ok_or_else(|| format!("expected one of {}", known()))
}

/// Rejects an operation that does not apply to the resource type, since such an ACL would never match.
pub(super) fn check_operation(resource: Resource, operation: Operation) -> Result<(), Failure> {
    if operation == Operation::All || resource.operations().contains(&operation) {
        return Ok(());
    }
    let known = Vec::from_iter(resource.operations().iter().map(|it| it.name())).join(", ");
    Err(Failure::usage(format!("{resource} has no operation {operation}")).hint(format!("it has {known} and ALL")))
}
