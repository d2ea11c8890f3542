//! Whether a client may do what it asks. [`Rights`] is the table of what each API needs, [`Access`] asks the authorizer by it, and
//! `audit` writes down what came of that.
//!
//! Handlers get topics from an `Access` alone. Groups and transactional ids are checked on the way to their coordinators, rights to the
//! cluster before a handler runs, and changes where they are planned.

mod audit;
mod granted;
mod rights;

pub(crate) use audit::Audit;
pub(crate) use granted::Granted;
pub(crate) use rights::OF_NODES;
pub use rights::Rights;

use crate::Client;
use crate::client::loopback;
use crate::metadata::{MetadataImage, TopicImage};
use audit::Question;
use protocol::{ApiKey, ErrorCode, Uuid};
use security::acl::{Asker, Authorizer, CLUSTER, Operation, Resource, Verdict};
use std::net::IpAddr;
use std::sync::Arc;

/// In place of the operations that a client may do (KIP-430), where it has not asked.
pub(crate) const NOT_ASKED: i32 = i32::MIN;

/// One client's rights in one request.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    image: &'a MetadataImage,
    client: &'a Client,
    key: ApiKey,
    /// In place of the key's.
    rights: Option<&'static Rights>,
    /// With the time. None where a list is filtered: what is left out of it was not asked for.
    audit: Option<(&'a Audit, u64)>,
    granted: Option<&'a Granted>,
}

impl<'a> Access<'a> {
    /// By the rules of `image`.
    pub(crate) fn new(image: &'a MetadataImage, client: &'a Client, key: ApiKey) -> Self {
        Access { image, client, key, rights: None, audit: None, granted: None }
    }

    pub(crate) fn audited(self, audit: &'a Audit, now_ms: u64) -> Self {
        Access { audit: Some((audit, now_ms)), ..self }
    }

    /// The same, reusing earlier decisions about topics.
    #[inline]
    pub(crate) fn cached(self, granted: &'a Granted) -> Self {
        Access { granted: Some(granted), ..self }
    }

    /// The same without lines in the audit log.
    pub(crate) fn quietly(self) -> Self {
        Access { audit: None, ..self }
    }

    /// The same for a request that only nodes send.
    pub(crate) fn as_node(self) -> Self {
        Access { rights: Some(&OF_NODES), granted: None, ..self }
    }

    #[inline]
    fn authorizer(&self) -> Option<&'a Authorizer> {
        self.image.settings().security.authorizer.as_ref()
    }

    fn asker(&self) -> Asker<'a> {
        Asker { principal: self.client.principal(), host: self.client.peer.ip() }
    }

    fn rights(&self) -> Rights {
        self.rights.copied().unwrap_or(Rights::of(self.key))
    }

    /// Whether the client may do this, whatever the table says.
    pub(crate) fn may(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        let Some(authorizer) = self.authorizer().filter(|_| self.client.principal() != loopback::NODE_PRINCIPAL) else {
            return true;
        };
        let verdict = match authorizer.decide(&self.image.clients().acls, self.asker(), operation, resource, name) {
            // That no rule is known says nothing before the metadata is.
            Verdict::DefaultAllow if self.image.version() == 0 => Verdict::DefaultDeny,
            verdict => verdict,
        };
        if let Some((audit, now_ms)) = self.audit {
            audit.note(Question { asker: self.asker(), key: self.key, operation, resource, name }, verdict, now_ms);
        }
        verdict.allows()
    }

    pub(crate) fn may_on_cluster(&self, operation: Operation) -> bool {
        self.may(operation, Resource::Cluster, CLUSTER)
    }

    /// Whether there is a topic that the client may write to.
    pub(crate) fn may_write_any_topic(&self) -> bool {
        self.authorizer().is_none_or(|it| {
            it.allows_on_any(&self.image.clients().acls, self.asker(), Operation::Write, Resource::Topic)
        })
    }

    /// What the request needs of the cluster, if anything.
    #[inline]
    pub(crate) fn cluster(&self) -> Result<(), ErrorCode> {
        if self.authorizer().is_none() { Ok(()) } else { self.authorize_cluster() }
    }

    fn authorize_cluster(&self) -> Result<(), ErrorCode> {
        let Some((last, others)) = self.rights().cluster.split_last() else { return Ok(()) };
        let may = others.iter().any(|it| self.quietly().may_on_cluster(*it)) || self.may_on_cluster(*last);
        if may { Ok(()) } else { Err(ErrorCode::ClusterAuthorizationFailed) }
    }

    /// What it needs of a topic, be there one of that name or not: a stranger does not learn which there are.
    #[inline]
    pub(crate) fn topic_name(&self, name: &str) -> Result<(), ErrorCode> {
        if self.authorizer().is_none() { Ok(()) } else { self.authorize_topic(name) }
    }

    fn authorize_topic(&self, name: &str) -> Result<(), ErrorCode> {
        let decide = || {
            self.rights().instead.iter().any(|it| self.quietly().may_on_cluster(*it))
                || self.rights().topic.is_some_and(|it| self.may(it, Resource::Topic, name))
        };
        let may = match self.granted {
            Some(granted) if !Audit::notes_permissions() => {
                granted.allows(&self.image.clients().acls, self.client, self.key, name, decide)
            }
            _ => decide(),
        };
        if may { Ok(()) } else { Err(ErrorCode::TopicAuthorizationFailed) }
    }

    /// The topic of that name.
    pub(crate) fn topic(&self, name: &str) -> Result<Arc<TopicImage>, ErrorCode> {
        self.topic_ref(name).cloned()
    }

    /// The same without touching the reference count, which all cores share.
    #[inline]
    pub(crate) fn topic_ref(&self, name: &str) -> Result<&'a Arc<TopicImage>, ErrorCode> {
        self.topic_name(name)?;
        self.image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// The topic of that id. Ids cannot be guessed, so everybody is told that there is none.
    pub(crate) fn topic_by_id(&self, id: Uuid) -> Result<Arc<TopicImage>, ErrorCode> {
        self.topic_ref_by_id(id).cloned()
    }

    /// The same without touching the reference count.
    #[inline]
    pub(crate) fn topic_ref_by_id(&self, id: Uuid) -> Result<&'a Arc<TopicImage>, ErrorCode> {
        let topic = self.image.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
        self.topic_name(&topic.name).map(|()| topic)
    }

    /// What it needs of a group.
    pub(crate) fn group(&self, id: &str) -> Result<(), ErrorCode> {
        self.check(self.rights().group, Resource::Group, id, ErrorCode::GroupAuthorizationFailed)
    }

    /// What it needs of a transactional id.
    pub(crate) fn transactional_id(&self, id: &str) -> Result<(), ErrorCode> {
        self.check(
            self.rights().transactional_id,
            Resource::TransactionalId,
            id,
            ErrorCode::TransactionalIdAuthorizationFailed,
        )
    }

    /// What it needs of a resource with a configuration, by the number of its type.
    pub(crate) fn configs(&self, kind: i8, name: &str) -> Result<(), ErrorCode> {
        use crate::config::resource::ResourceType;
        match ResourceType::of(kind) {
            Some(ResourceType::Topic) => self.topic_name(name),
            Some(ResourceType::Group) => self.group(name),
            // Kafka's controllers require this permission. ALTER_CONFIGS, which brokers require, also works here.
            Some(ResourceType::BrokerLogger)
                if self.client.is_at_controller
                    && self.key == ApiKey::IncrementalAlterConfigs
                    && self.quietly().may_on_cluster(Operation::ClusterAction) =>
            {
                self.as_node().cluster()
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

    /// What the client may do with a resource, a bit for each operation, if it `has_asked`.
    pub(crate) fn operations(&self, has_asked: bool, resource: Resource, name: &str) -> i32 {
        let allowed = resource.operations().iter().filter(|it| self.quietly().may(**it, resource, name));
        if has_asked { allowed.fold(0, |bits, it| bits | 1 << *it as i32) } else { NOT_ASKED }
    }

    /// The same for the cluster, where it is told nothing unless it may describe that.
    pub(crate) fn cluster_operations(&self, has_asked: bool) -> i32 {
        let is_hidden = has_asked && !self.may_on_cluster(Operation::Describe);
        if is_hidden { 0 } else { self.operations(has_asked, Resource::Cluster, CLUSTER) }
    }
}

/// An address as Java prints it.
pub(crate) fn java_address(ip: IpAddr) -> String {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => ip.segments().map(|segment| format!("{segment:x}")).join(":"),
    }
}
