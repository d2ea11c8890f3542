//! The node as the schema registry sees it: its metadata, its ACLs and its shards.

use super::Logins;
use broker::internal::{SchemaFeed, SchemaTable, SchemaWriteBlock};
use broker::metadata::MetadataImage;
use http_server::Rejection;
use protocol::batch::SchemaRef;
use registry::{Caller, Credentials, Host, Index, Permission, ReadOnly, Registry, Requester};
use schemas::wire::SchemaId;
use security::acl::{self, CLUSTER, Operation, Resource, Verdict};
use std::net::IpAddr;
use std::sync::{Arc, Once, OnceLock};

pub(super) struct NodeHost {
    pub(super) logins: Logins,
    pub(super) memory_bytes_max: usize,
    /// Set once the shards serve.
    pub(super) shards: OnceLock<Shards>,
    subscription: Once,
}

pub(super) struct Shards {
    pub(super) client: client::Settings,
    pub(super) feeds: Vec<Arc<SchemaFeed>>,
}

impl NodeHost {
    pub(super) fn new(logins: Logins, memory_bytes_max: usize) -> NodeHost {
        NodeHost { logins, memory_bytes_max, shards: OnceLock::new(), subscription: Once::new() }
    }

    /// Has the registry give the shards every new index to validate against, unless it already does. It starts a thread.
    pub(super) fn subscribe(self: &Arc<Self>, registry: &Arc<Registry>) {
        let host = Arc::clone(self);
        let publish = move |index: Index| {
            let table: Arc<dyn SchemaTable> = Arc::new(Published(index));
            host.feeds().iter().for_each(|feed| feed.publish(Arc::clone(&table)));
        };
        self.subscription.call_once(|| registry.subscribe(publish));
    }

    pub(super) fn feeds(&self) -> &[Arc<SchemaFeed>] {
        self.shards.get().map(|shards| shards.feeds.as_slice()).unwrap_or_default()
    }

    /// The newest metadata of any shard, since any of them may lead `_schemas` or validate a topic.
    fn image(&self) -> Option<Arc<MetadataImage>> {
        self.feeds().iter().filter_map(|feed| feed.image()).max_by_key(|image| image.end_offset())
    }
}

impl Host for NodeHost {
    fn client_settings(&self) -> Result<client::Settings, String> {
        self.shards.get().map(|shards| shards.client.clone()).ok_or_else(|| "the broker is starting".to_owned())
    }

    fn authenticate(&self, credentials: Credentials<'_>, peer: IpAddr) -> Result<Caller, String> {
        self.identify(credentials, peer).map_err(|rejection| rejection.to_string())
    }

    fn identify(&self, credentials: Credentials<'_>, peer: IpAddr) -> Result<Caller, Rejection> {
        self.identify_requester(credentials, peer).map(|requester| requester.caller)
    }

    fn identify_requester(&self, credentials: Credentials<'_>, peer: IpAddr) -> Result<Requester, Rejection> {
        // There is an image once the shards serve, so this port decides no earlier than the broker's listeners do.
        let image = self.image();
        if image.is_none() && self.logins.is_secured() {
            return Err(Rejection::NotLoaded(
                "the broker is starting, and has not loaded its users and ACLs".to_owned(),
            ));
        }
        let (user, groups) = self.logins.authenticate(credentials, image.as_deref())?;
        Ok(Requester::new(super::logins::caller(user.as_deref(), peer), groups))
    }

    fn allows(&self, caller: &Caller, permission: Permission<'_>) -> bool {
        self.allows_requester(&caller.clone().into(), permission)
    }

    fn allows_requester(&self, Requester { caller, groups, .. }: &Requester, permission: Permission<'_>) -> bool {
        let Some(image) = self.feeds().first().and_then(|feed| feed.image()) else {
            return !self.logins.has_authorizer;
        };
        let Some(authorizer) = &image.settings().security.authorizer else { return true };
        let (operation, resource, name) = match permission {
            Permission::DescribeTopic(name) => (Operation::Describe, Resource::Topic, name),
            Permission::WriteTopic(name) => (Operation::Write, Resource::Topic, name),
            Permission::DeleteTopic(name) => (Operation::Delete, Resource::Topic, name),
            Permission::AlterTopicConfigs(name) => (Operation::AlterConfigs, Resource::Topic, name),
            Permission::AlterClusterConfigs => (Operation::AlterConfigs, Resource::Cluster, CLUSTER),
        };
        let requester = acl::Requester { principal: &caller.principal, host: caller.peer };
        match authorizer.decide_with_groups(&image.clients().acls, requester, groups, operation, resource, name) {
            // Until the metadata is loaded, the absence of an ACL proves nothing.
            Verdict::DefaultAllow => image.end_offset() > 0,
            verdict => verdict.allows(),
        }
    }

    fn cluster_id(&self) -> Option<String> {
        self.image()?.cluster_id().map(str::to_owned)
    }

    fn read_only(&self) -> Option<ReadOnly> {
        Some(match self.image()?.schema_write_block()? {
            SchemaWriteBlock::Restoring => ReadOnly::Restoring,
            SchemaWriteBlock::FollowerRegion => ReadOnly::FollowerRegion,
            SchemaWriteBlock::Mirrored => ReadOnly::Mirrored,
            SchemaWriteBlock::OldVersion => ReadOnly::OldVersion,
        })
    }

    fn history(&self) -> Option<String> {
        self.image()?.schema_history()
    }

    fn leader_epoch(&self) -> Option<i32> {
        self.image()?.schema_leader_epoch()
    }

    fn memory_bytes_max(&self) -> usize {
        self.memory_bytes_max
    }
}

struct Published(Index);

impl SchemaTable for Published {
    fn any_subject(&self, schema: SchemaRef, accepts: &dyn Fn(&str, &[String]) -> bool) -> bool {
        self.0.any_subject(schema_id(schema), accepts)
    }

    fn resolve_record_names(&self, schema: SchemaRef) -> bool {
        self.0.resolve_record_names(schema_id(schema))
    }
}

fn schema_id(schema: SchemaRef) -> SchemaId {
    match schema {
        SchemaRef::Id(id) => SchemaId::Id(id),
        SchemaRef::Guid(guid) => SchemaId::Guid(guid),
    }
}
