//! Gives a follower region its primary's group settings, and on request its ACLs, users and quotas.
//!
//! The last three are an exact copy, so that a revocation follows too. Local principals are exempt: replacing the credentials or ACLs
//! of a region's nodes, its administrator or the link would lock them out.

use super::{ConfigChange, ConfigResource, Plan, Rejection};
use crate::config::Values;
use crate::config::region::{LOCAL_PRINCIPALS, REPLICATE, REPLICATED_KINDS};
use crate::config::resource::ResourceType;
use crate::config::value::words_of;
use crate::controller::limits::CHANGES_PER_REQUEST_MAX;
use crate::metadata::MetadataImage;
use crate::metadata::features::ACL_SUBNETS_SINCE;
use crate::metadata::image::{Clients, acl_record, credential_record, quota_record};
use crate::metadata::record::{self, Record};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::messages::{RemoveAccessControlEntryRecord, RemoveUserScramCredentialRecord};
use protocol::metadata_record::MetadataRecord;
use security::acl::{GROUP_PREFIX, Operation, Permission, Resource};
use security::printable;
use security::sasl::Mechanism;
use security::sasl::client::Credentials;
use std::collections::{BTreeMap, BTreeSet};

const ACLS: &str = REPLICATED_KINDS[0];
const USERS: &str = REPLICATED_KINDS[1];
const QUOTAS: &str = REPLICATED_KINDS[2];

/// Which ACLs, users and quotas are replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Scope {
    /// Some of [`REPLICATED_KINDS`].
    pub(crate) kinds: BTreeSet<String>,
    /// The exempt principals.
    pub(crate) local: BTreeSet<String>,
}

/// The primary's group configurations, ACLs, users and quotas.
#[derive(Debug, Default)]
pub(crate) struct PeerClients {
    pub(crate) scope: Scope,
    pub(crate) groups: BTreeMap<String, Values>,
    clients: Clients,
}

impl Scope {
    /// The scope that follows from this node's settings and the cluster's ACLs.
    pub(crate) fn of(image: &MetadataImage) -> Scope {
        let mut kinds = configured_kinds(image).map(str::to_owned).collect_set();
        if kinds.is_empty() {
            return Scope::default();
        }

        let settings = image.settings();
        let listed = settings.statics.get(LOCAL_PRINCIPALS).into_iter().flat_map(|list| list.split(';'));
        let mut local = listed.map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect_set();
        local.extend(settings.security.authorizer.iter().flat_map(|it| &it.super_users).cloned());
        let acls = image.clients().acls.iter().map(|(_, acl)| acl);
        let of_nodes = acls.filter(|it| is_for_nodes(&it.principal, it.resource, it.operation, it.permission));
        local.extend(of_nodes.map(|acl| acl.principal.clone()));

        // A controller does not know how the brokers authenticate. Without any known local principal, replicating users
        // could replace the nodes' credentials.
        if local.is_empty() {
            kinds.remove(USERS);
        }
        local.extend(logins(image).filter_map(Credentials::user).map(|user| format!("User:{user}")));
        Scope { kinds, local }
    }

    /// The records of all group settings, and of what is in scope.
    pub(crate) fn records<'a>(&'a self, image: &'a MetadataImage) -> impl Iterator<Item = Record> + 'a {
        let groups = image.configured_groups().flat_map(move |group| {
            let values = image.group_configs(group).into_iter().flatten();
            values.map(move |(key, value)| record::config(ResourceType::Group, group, key, Some(value)))
        });
        let clients = (!self.kinds.is_empty()).then(|| image.clients().records()).into_iter().flatten();
        groups.chain(clients.filter(move |record| self.covers(image, record)))
    }

    /// Whether a record that is about to be applied to `image` changes something that is replicated.
    fn covers(&self, image: &MetadataImage, record: &Record) -> bool {
        let user = |name: &str| format!("User:{name}");
        let (kind, principal) = match record {
            Record::AccessControlEntry(it) => {
                let (resource, operation) = (Resource::of(it.resource_type), Operation::of(it.operation));
                if is_for_nodes(&it.principal, resource, operation, Permission::of(it.permission_type)) {
                    return false;
                }
                (ACLS, Some(it.principal.to_string()))
            }
            Record::RemoveAccessControlEntry(it) => {
                (ACLS, image.clients().acls.get(it.id).map(|acl| acl.principal.clone()))
            }
            Record::UserScramCredential(it) => (USERS, Some(user(&it.name))),
            Record::RemoveUserScramCredential(it) => (USERS, Some(user(&it.name))),
            Record::ClientQuota(it) => {
                let part = it.entity.iter().find(|part| part.entity_type == "user");
                (QUOTAS, part.and_then(|part| part.entity_name.as_deref()).map(user))
            }
            _ => return false,
        };
        self.kinds.contains(kind) && principal.is_none_or(|it| !self.local.contains(&it))
    }
}

impl PeerClients {
    pub(crate) fn new(scope: Scope) -> PeerClients {
        PeerClients { scope, ..PeerClients::default() }
    }

    /// Applies one of the primary's [`Scope::records`].
    pub(crate) fn apply(&mut self, record: &MetadataRecord<'_>) {
        if let MetadataRecord::Config(it) = record
            && let Some(value) = it.value.as_deref()
        {
            let values = self.groups.entry(it.resource_name.to_string()).or_default();
            values.insert(it.name.to_string(), value.to_owned());
        }
        self.clients.apply(record);
    }
}

impl Plan {
    /// Plans up to about [`CHANGES_PER_REQUEST_MAX`] of the changes that make this region equal to its primary, and
    /// describes what cannot be replicated. `cleared` are the groups whose settings the primary has removed.
    pub(crate) fn copy_clients(&mut self, there: &PeerClients, cleared: &BTreeSet<String>) -> Vec<String> {
        let mut scope = Scope::of(&self.image);
        scope.kinds.retain(|kind| there.scope.kinds.contains(kind));
        scope.local.extend(there.scope.local.iter().cloned());
        let missing = configured_kinds(&self.image).filter(|kind| !scope.kinds.contains(*kind));
        let mut problems = Vec::from_iter(missing.map(|kind| {
            let more =
                if kind == USERS { format!(", and the nodes' own users in {LOCAL_PRINCIPALS}") } else { String::new() };
            format!("{kind} do not follow: both regions must list them in {REPLICATE}{more}")
        }));

        // A node that predates subnet ACLs would ignore a DENY for a subnet.
        if self.image.metadata_version() < ACL_SUBNETS_SINCE
            && there.clients.acls.iter().any(|(_, acl)| acl.host.contains('/'))
            && scope.kinds.remove(ACLS)
        {
            problems.push("acls do not follow: those for subnets need metadata.version 4.4-IV1 here".to_owned());
        }

        if !scope.kinds.is_empty() {
            let mut records = changes(self.image.clients(), &there.clients);
            records.retain(|record| scope.covers(&self.image, record));
            records.retain(|record| {
                let Some(group) = possible_group_of_nodes(&self.image, record) else { return true };
                problems.push(format!(
                    "{} keeps ALL on the cluster, since this region's nodes may need it: set {LOCAL_PRINCIPALS} to the \
                     principals that they do need",
                    printable(group)
                ));
                false
            });
            records.into_iter().take(CHANGES_PER_REQUEST_MAX).for_each(|record| self.push(record));
        }

        let none = Values::new();
        for (group, values) in there.groups.iter().chain(cleared.iter().map(|group| (group, &none))) {
            if self.records.len() < CHANGES_PER_REQUEST_MAX
                && self.image.group_configs(group).unwrap_or(&none) != values
                && let Err(why) =
                    self.alter_configs(&ConfigResource::Group(group.clone()), &ConfigChange::Replace(values.clone()))
            {
                problems.push(format!("the settings of group {:?} do not follow: {why}", printable(group)));
            }
        }
        problems
    }

    /// Refuses a client's change that replication would undo.
    pub(super) fn check_region_clients(&self, records: &[Record]) -> Result<(), Rejection> {
        if !self.image.region_role().is_read_only() {
            return Ok(());
        }
        let scope = Scope::of(&self.image);
        if !records.iter().any(|record| scope.covers(&self.image, record)) {
            return Ok(());
        }
        let message = format!(
            "This region copies that from the primary region ({REPLICATE}): make the change there, or list the principal in \
             {LOCAL_PRINCIPALS}"
        );
        Err(Rejection::new(ErrorCode::PolicyViolation, message))
    }
}

fn configured_kinds(image: &MetadataImage) -> impl Iterator<Item = &str> {
    image.settings().statics.get(REPLICATE).into_iter().flat_map(|list| words_of(list))
}

/// This node's credentials for other nodes.
fn logins(image: &MetadataImage) -> impl Iterator<Item = &Credentials> {
    let security = &image.settings().security;
    [&security.broker_login, &security.controller_login, &security.region_login]
        .into_iter()
        .filter_map(Option::as_deref)
}

/// The group whose ALL on the cluster `record` removes, if the nodes may be its members. Only a token has groups, and a
/// controller does not know those of the other nodes, so it waits for the operator to list the local principals.
fn possible_group_of_nodes<'a>(image: &'a MetadataImage, record: &Record) -> Option<&'a str> {
    let Record::RemoveAccessControlEntry(removal) = record else { return None };
    let acl = image.clients().acls.get(removal.id)?;
    let is_possible = (acl.resource, acl.operation, acl.permission)
        == (Resource::Cluster, Operation::All, Permission::Allow)
        && acl.principal.starts_with(GROUP_PREFIX)
        && logins(image).any(|login| matches!(login.mechanism(), Mechanism::Bearer))
        && image.settings().statics.get(LOCAL_PRINCIPALS).is_none_or(|list| list.trim().is_empty());
    is_possible.then_some(acl.principal.as_str())
}

/// Whether an ACL grants CLUSTER_ACTION to a named principal, which marks that as a node or a link. ALL does not mark
/// a group: its members are usually administrators, whose DENY ACLs and revocations must follow.
fn is_for_nodes(principal: &str, resource: Resource, operation: Operation, permission: Permission) -> bool {
    (resource, permission) == (Resource::Cluster, Permission::Allow)
        && (operation == Operation::ClusterAction
            || (operation == Operation::All && !principal.starts_with(GROUP_PREFIX)))
        && !matches!(principal, "User:*" | "Group:*")
}

/// The records that turn `here` into `there`. They may take several batches, so ACLs that take access away come first.
fn changes(here: &Clients, there: &Clients) -> Vec<Record> {
    let mut records = Vec::new();
    for (added, removed) in [(Permission::Deny, Permission::Allow), (Permission::Allow, Permission::Deny)] {
        let new = there.acls.iter().filter(|(id, acl)| !here.acls.contains(acl) && !here.acls.has_id(*id));
        records.extend(new.filter(|(_, acl)| acl.permission == added).map(|(id, acl)| acl_record(id, acl)));
        let old = here.acls.iter().filter(|(_, acl)| acl.permission == removed && !there.acls.contains(acl));
        records.extend(old.map(|(id, _)| Record::from(RemoveAccessControlEntryRecord { id })));
    }

    let new = there.credentials.iter().filter(|(key, credential)| here.credentials.get(*key) != Some(*credential));
    records.extend(new.map(|((name, mechanism), credential)| credential_record(name, *mechanism, credential)));
    for (name, mechanism) in here.credentials.keys().filter(|key| !there.credentials.contains_key(*key)) {
        records.push(RemoveUserScramCredentialRecord { name: name.clone().into(), mechanism: *mechanism }.into());
    }

    let quotas = here.quotas.iter().chain(there.quotas.iter());
    for (entity, key) in quotas.flat_map(|(entity, values)| values.keys().map(move |key| (entity, key))).collect_set() {
        let [old, new] = [here, there].map(|all| all.quotas.get(entity)?.get(key).copied());
        records.extend((old != new).then(|| quota_record(entity, key, new)));
    }
    records
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cluster_action_itself_marks_a_named_group_as_nodes() {
        for (principal, operation, expected) in [
            ("User:node", Operation::All, true),
            ("Group:nodes", Operation::ClusterAction, true),
            ("Group:ops", Operation::All, false),
            ("Group:*", Operation::ClusterAction, false),
        ] {
            assert_eq!(
                is_for_nodes(principal, Resource::Cluster, operation, Permission::Allow),
                expected,
                "{principal}"
            );
        }
    }
}
