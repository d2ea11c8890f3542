//! ACLs, and an authorizer that decides as Kafka's `StandardAuthorizer` does. Unlike that, it also matches a user's
//! [`Groups`].

mod groups;
#[cfg(test)]
mod oracle;
pub(crate) mod principal;
mod subnet;
mod words;

#[doc(hidden)]
pub use crate::compat::in_acl::*;
pub use groups::{GROUP_PREFIX, Groups};
pub use subnet::Subnet;
pub use words::{Operation, Pattern, Permission, Resource};

use protocol::Uuid;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

/// The name of the cluster resource.
pub const CLUSTER: &str = "kafka-cluster";
/// Matches any resource name or host.
pub const WILDCARD: &str = "*";
/// Matches any principal.
pub const EVERYBODY: &str = "User:*";
/// The principal of an unauthenticated client.
pub const ANONYMOUS: &str = "User:ANONYMOUS";

/// One ACL binding.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the fields are Kafka's")]
pub struct Acl {
    pub resource: Resource,
    pub name: String,
    pub pattern: Pattern,
    pub principal: String,
    pub host: String,
    pub operation: Operation,
    pub permission: Permission,
}

/// Selects ACLs. `None` and `Any` match everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of a rule")]
pub struct Filter<'a> {
    pub resource: Resource,
    pub name: Option<&'a str>,
    pub pattern: Pattern,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: Operation,
    pub permission: Permission,
}

/// The client whose request is authorized.
#[derive(Clone, Copy, Debug)]
pub struct Requester<'a> {
    /// Its principal, as `User:name`.
    pub principal: &'a str,
    /// Its IP address.
    pub host: IpAddr,
}

/// The result of an authorization, by what decided it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict<'a> {
    /// `super.users`.
    SuperUser,
    /// This ACL, which allows or denies.
    Rule(&'a Acl),
    /// No ACL matches the resource, and `allow.everyone.if.no.acl.found` is on.
    DefaultAllow,
    /// No ACL allows the operation.
    DefaultDeny,
}

/// The settings of an authorizer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorizer {
    /// `super.users`.
    pub super_users: BTreeSet<String>,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_rule: bool,
}

/// All ACLs, indexed so that an authorization visits only those of its resource and principal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    by_id: BTreeMap<Uuid, Arc<Acl>>,
    /// The DENY ACLs for groups, by id.
    group_denials: BTreeMap<Uuid, Arc<Acl>>,
    /// By the number of the resource type.
    by_resource: [Names; Resource::ALL.len()],
}

/// The rules of one type of resource. No map in here has an empty value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Names {
    literal: HashMap<String, ByPrincipal>,
    /// By the length of the prefix.
    prefixed: BTreeMap<usize, HashMap<String, ByPrincipal>>,
}

type ByPrincipal = BTreeMap<String, Vec<Arc<Acl>>>;

impl Acl {
    /// Its resource, as Kafka prints it.
    pub fn pattern_text(&self) -> String {
        format!("ResourcePattern(resourceType={}, name={}, patternType={})", self.resource, self.name, self.pattern)
    }

    /// Its access control entry, as Kafka prints it.
    pub fn entry_text(&self) -> String {
        let Acl { principal, host, operation, permission, .. } = self;
        format!("(principal={principal}, host={host}, operation={operation}, permissionType={permission})")
    }

    /// Compares addresses. Kafka compares their text, so `::1` never matches there.
    fn matches_host(&self, host: IpAddr) -> bool {
        self.host == WILDCARD
            || self.host.parse::<IpAddr>().is_ok_and(|own| own.to_canonical() == host.to_canonical())
            || self.host.parse::<Subnet>().is_ok_and(|subnet| subnet.contains(host))
    }

    /// As in Kafka, allowing READ, WRITE, DELETE or ALTER implies DESCRIBE, and ALTER_CONFIGS implies DESCRIBE_CONFIGS.
    /// A denial implies nothing.
    fn matches_operation(&self, requested: Operation) -> bool {
        use Operation::*;
        let is_implied = matches!(
            (requested, self.operation),
            (Describe, Read | Write | Delete | Alter) | (DescribeConfigs, AlterConfigs)
        );
        [All, requested].contains(&self.operation) || (is_implied && self.permission == Permission::Allow)
    }

    fn covers(&self, name: &str) -> bool {
        match self.pattern {
            Pattern::Prefixed => name.starts_with(&self.name),
            _ => [name, WILDCARD].contains(&&*self.name),
        }
    }
}

impl Filter<'_> {
    /// Whether the filter selects `acl`.
    pub fn matches(&self, acl: &Acl) -> bool {
        let is_named = match self.pattern {
            Pattern::Match => self.name.is_none_or(|name| acl.covers(name)),
            pattern => [Pattern::Any, acl.pattern].contains(&pattern) && self.name.is_none_or(|name| name == acl.name),
        };
        is_named
            && [Resource::Any, acl.resource].contains(&self.resource)
            && self.principal.is_none_or(|principal| principal == acl.principal)
            && self.host.is_none_or(|host| host == acl.host)
            && [Operation::Any, acl.operation].contains(&self.operation)
            && [Permission::Any, acl.permission].contains(&self.permission)
    }
}

impl Verdict<'_> {
    /// Whether the operation is allowed.
    pub fn allows(self) -> bool {
        match self {
            Verdict::SuperUser | Verdict::DefaultAllow => true,
            Verdict::Rule(acl) => acl.permission == Permission::Allow,
            Verdict::DefaultDeny => false,
        }
    }
}

impl Acls {
    /// All of them, by id.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Uuid, &Acl)> {
        self.by_id.iter().map(|(id, acl)| (*id, &**acl))
    }

    /// Whether an identical ACL exists.
    pub fn contains(&self, acl: &Acl) -> bool {
        self.for_resource(acl.resource, &acl.name)
            .filter_map(|all| all.get(&acl.principal))
            .flatten()
            .any(|known| **known == *acl)
    }

    /// Whether an ACL has this id.
    pub fn has_id(&self, id: Uuid) -> bool {
        self.by_id.contains_key(&id)
    }

    /// The ACL with this id.
    pub fn get(&self, id: Uuid) -> Option<&Acl> {
        self.by_id.get(&id).map(|acl| &**acl)
    }

    /// Whether any DENY ACL names a group.
    pub fn has_group_denials(&self) -> bool {
        !self.group_denials.is_empty()
    }

    /// The DENY ACLs that apply to the members of `groups`.
    pub fn denials_of<'a>(&'a self, groups: &'a Groups) -> impl Iterator<Item = &'a Acl> {
        self.group_denials.values().map(|acl| &**acl).filter(|acl| groups.matches(&acl.principal))
    }

    /// Adds an ACL, replacing any with the same id.
    pub fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        let names = self.by_resource[acl.resource as usize].of(&acl);
        names.entry(acl.name.clone()).or_default().entry(acl.principal.clone()).or_default().push(Arc::clone(&acl));
        if acl.permission == Permission::Deny && acl.principal.starts_with(GROUP_PREFIX) {
            self.group_denials.insert(id, Arc::clone(&acl));
        }
        self.by_id.insert(id, acl);
    }

    /// Removes the ACL with this id, if any.
    pub fn remove(&mut self, id: Uuid) {
        let Some(acl) = self.by_id.remove(&id) else { return };
        self.group_denials.remove(&id);
        let of_type = &mut self.by_resource[acl.resource as usize];
        let names = of_type.of(&acl);
        let principals = names.entry(acl.name.clone()).or_default();
        let rules = principals.entry(acl.principal.clone()).or_default();
        rules.retain(|other| !Arc::ptr_eq(other, &acl));
        if rules.is_empty() && principals.remove(&acl.principal).is_some() && principals.is_empty() {
            names.remove(&acl.name);
        }
        of_type.prefixed.retain(|_, names| !names.is_empty());
    }

    /// The ACLs that match a resource, for all principals.
    fn for_resource<'a>(&'a self, resource: Resource, name: &str) -> impl Iterator<Item = &'a ByPrincipal> {
        let names = &self.by_resource[resource as usize];
        let prefixed = names.prefixed.range(..=name.len()).filter_map(move |(len, names)| names.get(name.get(..*len)?));
        names.literal.get(name).into_iter().chain(prefixed).chain(names.literal.get(WILDCARD))
    }
}

impl Names {
    fn of(&mut self, acl: &Acl) -> &mut HashMap<String, ByPrincipal> {
        if acl.pattern == Pattern::Prefixed {
            self.prefixed.entry(acl.name.len()).or_default()
        } else {
            &mut self.literal
        }
    }
}

impl Authorizer {
    /// Whether `requester` may perform `operation` on the resource. DENY takes precedence over ALLOW.
    pub fn decide<'a>(
        &self,
        acls: &'a Acls,
        requester: Requester<'_>,
        operation: Operation,
        resource: Resource,
        name: &str,
    ) -> Verdict<'a> {
        self.decide_with_groups(acls, requester, Groups::NONE, operation, resource, name)
    }

    /// Like [`Authorizer::decide`], for a member of `groups`. Their ACLs and entries in `super.users` count as the
    /// user's own.
    pub fn decide_with_groups<'a>(
        &self,
        acls: &'a Acls,
        requester: Requester<'_>,
        groups: &Groups,
        operation: Operation,
        resource: Resource,
        name: &str,
    ) -> Verdict<'a> {
        let is_in_super_group = || !groups.is_empty() && self.super_users.iter().any(|it| groups.contains(it));
        if self.super_users.contains(requester.principal) || is_in_super_group() {
            return Verdict::SuperUser;
        }
        let mut verdict = if self.allows_without_rule { Verdict::DefaultAllow } else { Verdict::DefaultDeny };
        for rules in acls.for_resource(resource, name) {
            if verdict == Verdict::DefaultAllow {
                verdict = Verdict::DefaultDeny;
            }
            let principals = [requester.principal, EVERYBODY].into_iter().chain(groups.matching());
            for acl in principals.filter_map(|principal| rules.get(principal)).flatten() {
                if acl.matches_operation(operation) && acl.matches_host(requester.host) {
                    verdict = Verdict::Rule(acl);
                    if !verdict.allows() {
                        return verdict;
                    }
                }
            }
        }
        verdict
    }

    /// Whether `requester` may perform `operation` on any resource of this type (Kafka's `authorizeByResourceType`).
    pub fn allows_on_any(
        &self,
        acls: &Acls,
        requester: Requester<'_>,
        operation: Operation,
        resource: Resource,
    ) -> bool {
        self.allows_on_any_with_groups(acls, requester, Groups::NONE, operation, resource)
    }

    /// Like [`Authorizer::allows_on_any`], for a member of `groups`.
    pub fn allows_on_any_with_groups(
        &self,
        acls: &Acls,
        requester: Requester<'_>,
        groups: &Groups,
        operation: Operation,
        resource: Resource,
    ) -> bool {
        // Kafka authorizes this literal name first, which covers super users and the default.
        if self.decide_with_groups(acls, requester, groups, operation, resource, "hardcode").allows() {
            return true;
        }
        let applies = |acl: &&Acl| {
            acl.resource == resource
                && ([requester.principal, EVERYBODY].contains(&&*acl.principal) || groups.matches(&acl.principal))
                && [Operation::All, operation].contains(&acl.operation)
                && acl.matches_host(requester.host)
        };
        let (allowing, denying): (Vec<&Acl>, Vec<&Acl>) =
            acls.iter().map(|(_, acl)| acl).filter(applies).partition(|acl| acl.permission == Permission::Allow);
        let is_wildcard = |acl: &Acl| acl.pattern == Pattern::Literal && acl.name == WILDCARD;
        let swallows = |denial: &Acl, allowed: &Acl| match denial.pattern {
            _ if is_wildcard(denial) || is_wildcard(allowed) => is_wildcard(denial),
            Pattern::Prefixed => allowed.name.starts_with(&denial.name),
            _ => allowed.pattern == Pattern::Literal && allowed.name == denial.name,
        };
        allowing.iter().any(|allowed| !denying.iter().any(|denial| swallows(denial, allowed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(permission: Permission, pattern: Pattern, name: &str, principal: &str) -> Acl {
        let (name, principal, host) = (name.to_owned(), principal.to_owned(), WILDCARD.to_owned());
        Acl { resource: Resource::Topic, name, pattern, principal, host, operation: Operation::Read, permission }
    }

    /// Whether `User:a` in these groups may read the topic `t`, and any topic.
    fn may_read(super_user: &str, rules: &[(Permission, &str)], groups: &[&str]) -> [bool; 2] {
        let authorizer = Authorizer { super_users: [super_user.to_owned()].into(), allows_without_rule: false };
        let mut acls = Acls::default();
        for (id, (permission, principal)) in (1..).zip(rules) {
            acls.insert(Uuid([id; 16]), rule(*permission, Pattern::Literal, "t", principal));
        }
        let requester = Requester { principal: "User:a", host: [127, 0, 0, 1].into() };
        let groups = Groups::new(groups.iter().copied()).unwrap();
        [
            authorizer.decide_with_groups(&acls, requester, &groups, Operation::Read, Resource::Topic, "t").allows(),
            authorizer.allows_on_any_with_groups(&acls, requester, &groups, Operation::Read, Resource::Topic),
        ]
    }

    #[test]
    fn a_groups_acls_apply_to_its_members_and_any_denial_wins() {
        use Permission::{Allow, Deny};
        for (rules, groups, expected) in [
            (&[(Allow, "Group:x")][..], &["w", "x"][..], true),
            (&[(Allow, "Group:x")], &["X", "xx"], false),
            (&[(Allow, "Group:a")], &[], false),
            (&[(Allow, "User:x")], &["x", "User:x"], false),
            (&[(Allow, "User:a"), (Deny, "Group:x")], &["x"], false),
            (&[(Allow, "User:a"), (Deny, "Group:x")], &[], true),
            (&[(Allow, "Group:x"), (Deny, "User:a")], &["x"], false),
            (&[(Allow, "Group:x"), (Deny, "Group:y")], &["x", "y"], false),
            (&[(Allow, "Group:*")], &["x"], true),
            (&[(Allow, "Group:*")], &[], false),
            (&[(Allow, "User:a"), (Deny, "Group:*")], &["x"], false),
        ] {
            assert_eq!(may_read("User:admin", rules, groups), [expected; 2], "{rules:?} for {groups:?}");
        }
    }

    #[test]
    fn a_groups_denial_is_listed_until_it_is_replaced() {
        let (mut acls, groups) = (Acls::default(), Groups::new(["x"]).unwrap());
        for (permission, principal, count) in
            [(Permission::Deny, "Group:x", 1), (Permission::Allow, "Group:x", 0), (Permission::Deny, "Group:y", 0)]
        {
            acls.insert(Uuid([1; 16]), rule(permission, Pattern::Literal, "t", principal));
            assert_eq!(acls.denials_of(&groups).count(), count);
        }
    }

    #[test]
    fn a_group_can_be_a_super_user() {
        let denied = [(Permission::Deny, "User:a")];
        assert_eq!(may_read("Group:ops", &denied, &["ops"]), [true; 2]);
        assert_eq!(may_read("User:ops", &denied, &["ops"]), [false; 2]);
        assert_eq!(may_read("Group:*", &denied, &["ops"]), [false; 2]);
    }

    #[test]
    fn a_denial_wins_and_one_rule_ends_the_default_until_it_goes() {
        let authorizer = Authorizer { allows_without_rule: true, ..Authorizer::default() };
        let requester = Requester { principal: "User:a", host: [127, 0, 0, 1].into() };
        let may = |acls: &Acls, operation, name| {
            authorizer.decide(acls, requester, operation, Resource::Topic, name).allows()
        };
        let mut acls = Acls::default();
        acls.insert(Uuid([1; 16]), rule(Permission::Allow, Pattern::Literal, "abc", "User:a"));
        acls.insert(Uuid([2; 16]), rule(Permission::Deny, Pattern::Prefixed, "a", EVERYBODY));
        acls.insert(Uuid([3; 16]), rule(Permission::Allow, Pattern::Literal, "x", "User:b"));
        assert_eq!(["abc", "x", "é"].map(|name| may(&acls, Operation::Read, name)), [false, false, true]);
        assert!(may(&acls, Operation::Describe, "abc"), "who may not read may still look");
        (1..=3).for_each(|id| acls.remove(Uuid([id; 16])));
        assert!(acls == Acls::default() && may(&acls, Operation::Read, "x"));
    }
}
