//! Authorization. [`Rights`] is the table of the ACL operations that each API needs, `Access` checks a request against
//! it, and `audit` logs the decisions.
//!
//! Handlers can look up topics only through an `Access`. Groups and transactional ids are authorized on the way to
//! their coordinators, cluster operations before a handler runs, and metadata changes where they are planned.

mod audit;
mod cache;
mod rights;

pub(crate) use audit::Audit;
pub(crate) use cache::AclCache;
pub(crate) use rights::INTER_BROKER;
pub use rights::Rights;

use crate::Client;
use crate::client::loopback;
use crate::metadata::{MetadataImage, TopicImage};
use audit::Action;
use protocol::{ApiKey, ErrorCode, Uuid};
use security::acl::{Authorizer, CLUSTER, Operation, Requester, Resource, Verdict};
use security::sasl::server::Check;
use std::net::IpAddr;
use std::sync::Arc;

/// The value of `authorized_operations` (KIP-430) if the client has not requested them.
pub(crate) const OPERATIONS_OMITTED: i32 = i32::MIN;

/// The authorizer for one client's request.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    image: &'a MetadataImage,
    client: &'a Client,
    key: ApiKey,
    /// Overrides the permissions that the API key needs.
    rights: Option<&'static Rights>,
    /// The audit log and the current time. `None` while a list is filtered, because the client did not request what is
    /// left out.
    audit: Option<(&'a Audit, u64)>,
    cache: Option<&'a AclCache>,
}

impl<'a> Access<'a> {
    /// Authorizes against the ACLs in `image`.
    pub(crate) fn new(image: &'a MetadataImage, client: &'a Client, key: ApiKey) -> Self {
        Access { image, client, key, rights: None, audit: None, cache: None }
    }

    pub(crate) fn audited(self, audit: &'a Audit, now_ms: u64) -> Self {
        Access { audit: Some((audit, now_ms)), ..self }
    }

    /// Reuses earlier decisions about topics.
    #[inline]
    pub(crate) fn cached(self, cache: &'a AclCache) -> Self {
        Access { cache: Some(cache), ..self }
    }

    /// Does not write to the audit log.
    pub(crate) fn unaudited(self) -> Self {
        Access { audit: None, ..self }
    }

    /// Requires the permissions of a broker, for a request that only brokers send.
    pub(crate) fn as_inter_broker(self) -> Self {
        Access { rights: Some(&INTER_BROKER), cache: None, ..self }
    }

    #[inline]
    fn authorizer(&self) -> Option<&'a Authorizer> {
        self.image.settings().security.authorizer.as_ref()
    }

    fn requester(&self) -> Requester<'a> {
        Requester { principal: self.client.principal(), host: self.client.peer.ip() }
    }

    fn rights(&self) -> Rights {
        self.rights.copied().unwrap_or(Rights::of(self.key))
    }

    /// Whether the response would report as absent an ACL or a credential that is only not loaded yet. That can happen on
    /// a controller listener, which opens first. It serves super users meanwhile, since they form the quorum.
    pub(crate) fn awaits_metadata(&self) -> bool {
        if !self.client.is_on_controller_listener || self.image.cluster_id().is_some() {
            return false;
        }
        match self.key {
            ApiKey::DescribeAcls | ApiKey::DescribeUserScramCredentials | ApiKey::DescribeDelegationToken => true,
            ApiKey::DescribeCluster | ApiKey::DescribeQuorum | ApiKey::AddRaftVoter | ApiKey::RemoveRaftVoter => {
                !self.unaudited().may_on_cluster(Operation::Alter)
            }
            _ => false,
        }
    }

    /// Whether the ACLs allow this operation, regardless of what the API needs.
    pub(crate) fn may(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        let Some(authorizer) = self.authorizer().filter(|_| self.client.principal() != loopback::NODE_PRINCIPAL) else {
            return true;
        };
        let (acls, groups) = (&self.image.clients().acls, self.client.groups());
        let verdict = match authorizer.decide_with_groups(acls, self.requester(), groups, operation, resource, name) {
            // Until the metadata is loaded, the absence of an ACL proves nothing.
            Verdict::DefaultAllow if self.image.end_offset() == 0 => Verdict::DefaultDeny,
            verdict => verdict,
        };
        if let Some((audit, now_ms)) = self.audit {
            audit.record(
                Action { requester: self.requester(), key: self.key, operation, resource, name },
                verdict,
                now_ms,
            );
        }
        verdict.allows()
    }

    pub(crate) fn may_on_cluster(&self, operation: Operation) -> bool {
        self.may(operation, Resource::Cluster, CLUSTER)
    }

    /// Whether there is a topic that the client may write to.
    pub(crate) fn may_write_any_topic(&self) -> bool {
        self.authorizer().is_none_or(|it| {
            let (acls, groups) = (&self.image.clients().acls, self.client.groups());
            it.allows_on_any_with_groups(acls, self.requester(), groups, Operation::Write, Resource::Topic)
        })
    }

    /// Authorizes the operation on the cluster that the API needs, if any.
    #[inline]
    pub(crate) fn cluster(&self) -> Result<(), ErrorCode> {
        if self.authorizer().is_none() { Ok(()) } else { self.authorize_cluster() }
    }

    fn authorize_cluster(&self) -> Result<(), ErrorCode> {
        let Some((last, others)) = self.rights().cluster.split_last() else { return Ok(()) };
        let may = others.iter().any(|it| self.unaudited().may_on_cluster(*it)) || self.may_on_cluster(*last);
        if may { Ok(()) } else { Err(ErrorCode::ClusterAuthorizationFailed) }
    }

    /// Authorizes the API's operation on a topic. The topic need not exist, so an unauthorized client cannot find out
    /// whether it does.
    #[inline]
    pub(crate) fn topic_name(&self, name: &str) -> Result<(), ErrorCode> {
        if self.authorizer().is_none() { Ok(()) } else { self.authorize_topic(name) }
    }

    fn authorize_topic(&self, name: &str) -> Result<(), ErrorCode> {
        let decide = || {
            self.rights().instead.iter().any(|it| self.unaudited().may_on_cluster(*it))
                || self.rights().topic.is_some_and(|it| self.may(it, Resource::Topic, name))
        };
        let may = match self.cache {
            Some(cache) if !Audit::logs_allowed() => {
                cache.allows(&self.image.clients().acls, self.client, self.key, name, decide)
            }
            _ => decide(),
        };
        if may { Ok(()) } else { Err(ErrorCode::TopicAuthorizationFailed) }
    }

    /// Authorizes and looks up a topic by name.
    pub(crate) fn topic(&self, name: &str) -> Result<Arc<TopicImage>, ErrorCode> {
        self.topic_ref(name).cloned()
    }

    /// Like [`Access::topic`], without touching the reference count, which all cores share.
    #[inline]
    pub(crate) fn topic_ref(&self, name: &str) -> Result<&'a Arc<TopicImage>, ErrorCode> {
        self.topic_name(name)?;
        self.image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Looks up and authorizes a topic by id. Ids cannot be guessed, so any client may learn that one is unknown.
    pub(crate) fn topic_by_id(&self, id: Uuid) -> Result<Arc<TopicImage>, ErrorCode> {
        self.topic_ref_by_id(id).cloned()
    }

    /// Like [`Access::topic_by_id`], without touching the reference count.
    #[inline]
    pub(crate) fn topic_ref_by_id(&self, id: Uuid) -> Result<&'a Arc<TopicImage>, ErrorCode> {
        let topic = self.image.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
        self.topic_name(&topic.name).map(|()| topic)
    }

    /// Authorizes the API's operation on a group.
    pub(crate) fn group(&self, id: &str) -> Result<(), ErrorCode> {
        self.check(self.rights().group, Resource::Group, id, ErrorCode::GroupAuthorizationFailed)
    }

    /// Authorizes the API's operation on a transactional id.
    pub(crate) fn transactional_id(&self, id: &str) -> Result<(), ErrorCode> {
        self.check(
            self.rights().transactional_id,
            Resource::TransactionalId,
            id,
            ErrorCode::TransactionalIdAuthorizationFailed,
        )
    }

    /// Authorizes the API's operation on a configuration resource, whose type is `kind`.
    pub(crate) fn configs(&self, kind: i8, name: &str) -> Result<(), ErrorCode> {
        use crate::config::resource::ResourceType;
        match ResourceType::of(kind) {
            Some(ResourceType::Topic) => self.topic_name(name),
            Some(ResourceType::Group) => self.group(name),
            // Kafka's controllers require this permission. ALTER_CONFIGS, which brokers require, also works here.
            Some(ResourceType::BrokerLogger)
                if self.client.is_on_controller_listener
                    && self.key == ApiKey::IncrementalAlterConfigs
                    && self.unaudited().may_on_cluster(Operation::ClusterAction) =>
            {
                self.as_inter_broker().cluster()
            }
            Some(_) => {
                self.check(self.rights().topic, Resource::Cluster, CLUSTER, ErrorCode::ClusterAuthorizationFailed)
            }
            None => Ok(()),
        }
    }

    fn check(
        &self,
        operation: Option<Operation>,
        resource: Resource,
        name: &str,
        code: ErrorCode,
    ) -> Result<(), ErrorCode> {
        if self.authorizer().is_none() || operation.is_some_and(|it| self.may(it, resource, name)) {
            Ok(())
        } else {
            Err(code)
        }
    }

    /// The `authorized_operations` of a resource (KIP-430): one bit for each allowed operation.
    pub(crate) fn operations(&self, is_requested: bool, resource: Resource, name: &str) -> i32 {
        let allowed = resource.operations().iter().filter(|it| self.unaudited().may(**it, resource, name));
        if is_requested { allowed.fold(0, |bits, it| bits | 1 << *it as i32) } else { OPERATIONS_OMITTED }
    }

    /// The `authorized_operations` of the cluster. They are empty without DESCRIBE on it.
    pub(crate) fn cluster_operations(&self, is_requested: bool) -> i32 {
        let is_hidden = is_requested && !self.may_on_cluster(Operation::Describe);
        if is_hidden { 0 } else { self.operations(is_requested, Resource::Cluster, CLUSTER) }
    }
}

/// Warns at the first DENY ACL of a group, if a listener of this broker accepts OAuth tokens without reading groups.
pub(crate) fn warn_of_ignored_denials(old: &MetadataImage, new: &MetadataImage) {
    let settings = new.settings();
    let is_first = new.clients().acls.has_group_denials() && !old.clients().acls.has_group_denials();
    if !is_first || settings.security.authorizer.is_none() || settings.cluster.as_ref().is_some_and(|it| !it.is_broker)
    {
        return;
    }
    let ignores_groups = |check: &Check| matches!(check, Check::Bearer(it) if !it.reads_groups());
    for (name, listener) in &settings.security.listeners {
        if listener.offers.iter().any(|offer| ignores_groups(&offer.check)) {
            tracing::warn!(
                "a group has a DENY ACL, which its members bypass on listener {name}; set sasl.oauthbearer.groups.claim.name"
            );
        }
    }
}

/// Whether a controller that ignores the client's groups might allow a request that they rule out. Kafka and releases
/// up to 0.4 ignore them. Apart from that, such a controller only misses what the groups allow.
pub(crate) fn needs_group_support(image: &MetadataImage, client: &Client, key: ApiKey) -> bool {
    if !is_subject_to_groups(image, client) {
        return false;
    }
    // No request to a controller needs these.
    let for_records = [Operation::Read, Operation::Write, Operation::IdempotentWrite];
    key == ApiKey::CreateDelegationToken
        || image.clients().acls.denials_of(client.groups()).any(|acl| !for_records.contains(&acl.operation))
}

/// Whether the client's groups can affect its permissions. They cannot without an authorizer, or if `super.users` has
/// the client's own principal.
pub(crate) fn is_subject_to_groups(image: &MetadataImage, client: &Client) -> bool {
    let authorizer = image.settings().security.authorizer.as_ref();
    !client.groups().is_empty() && authorizer.is_some_and(|it| !it.super_users.contains(client.principal()))
}

/// An address as Java prints it.
pub(crate) fn java_address(ip: IpAddr) -> String {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => ip.segments().map(|segment| format!("{segment:x}")).join(":"),
    }
}
