//! What the registry needs from its node. Every method may be called from any thread, but never from a shard.

use crate::Table;
use http_server::Rejection;
use security::acl::Groups;
use std::net::IpAddr;
use std::sync::Arc;

/// The principal of a caller that has not authenticated.
pub const ANONYMOUS: &str = "User:ANONYMOUS";

/// The node that runs a registry.
pub trait Host: Send + Sync + 'static {
    /// Client settings that reach the cluster with the node's own credentials. The error says why there are none yet.
    fn client_settings(&self) -> Result<client::Settings, String>;

    /// Authenticates a request of the HTTP port. It runs for every request, so slow checks need a cache. It may block only if
    /// there are credentials. The error is the message of the 401 response.
    fn authenticate(&self, credentials: Credentials<'_>, peer: IpAddr) -> Result<Caller, String>;

    /// As [`Host::authenticate`], for a host that loads its users, keys or ACLs after the port has opened.
    fn identify(&self, credentials: Credentials<'_>, peer: IpAddr) -> Result<Caller, Rejection> {
        self.authenticate(credentials, peer).map_err(Rejection::Invalid)
    }

    /// As [`Host::identify`], with the caller's groups. The port calls this one.
    fn identify_requester(&self, credentials: Credentials<'_>, peer: IpAddr) -> Result<Requester, Rejection> {
        self.identify(credentials, peer).map(Requester::from)
    }

    /// Whether the ACLs allow this. It runs for each subject of a list, and must not block.
    fn allows(&self, caller: &Caller, permission: Permission<'_>) -> bool;

    /// As [`Host::allows`], with the ACLs of the caller's groups. The registry calls this one.
    fn allows_requester(&self, requester: &Requester, permission: Permission<'_>) -> bool {
        self.allows(&requester.caller, permission)
    }

    /// The id of the Kafka cluster, once the node knows it. It must not block.
    fn cluster_id(&self) -> Option<String> {
        None
    }

    /// Why this cluster must not write `_schemas` now, if so. It runs before each write, and for [`Status`](crate::Status).
    fn read_only(&self) -> Option<ReadOnly>;

    /// A value that changes whenever acknowledged records of `_schemas` may have been lost: by a region's promotion, a restore,
    /// `cluster recover` or an unclean election. `None` if that never happened. An accepted loss shows in the log itself.
    ///
    /// It must be the same on nodes with the same metadata, must never return to an earlier value, and must have changed by the time
    /// that the shortened log accepts writes. It runs often, and must not block.
    fn history(&self) -> Option<String>;

    /// The leader epoch of `_schemas` in the metadata that [`Host::history`] comes from. It must not block.
    fn leader_epoch(&self) -> Option<i32>;

    /// The limit on the memory of schemas, in bytes. At it, new versions and growing settings are refused. It must not change.
    fn memory_bytes_max(&self) -> usize {
        usize::MAX
    }

    /// Whether [`Host::publish`] is needed. Each table is a copy, and the first parses every schema, so a node uses
    /// [`Registry::subscribe`](crate::Registry::subscribe) instead.
    fn validates(&self) -> bool {
        false
    }

    /// Replaces the table for broker-side validation. Calls do not overlap, and the newest table comes last.
    fn publish(&self, _table: Arc<Table>) {}
}

/// What a request presented.
#[derive(Clone, Copy)]
pub struct Credentials<'a> {
    /// The `Authorization` header, with its scheme: Basic or Bearer.
    pub authorization: Option<&'a str>,
    /// The client's certificate chain in DER, its own certificate first. Empty if it presented none.
    pub certificates: &'a [Vec<u8>],
}

/// The authenticated sender of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// As in ACLs: `User:alice`, or [`ANONYMOUS`].
    pub principal: String,
    /// The address that ACLs match.
    pub peer: IpAddr,
}

/// A caller and the groups in its OAuth token.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Requester {
    /// Its principal and address.
    pub caller: Caller,
    /// The groups whose ACLs apply too.
    pub groups: Groups,
}

impl Requester {
    /// A member of `groups`.
    pub fn new(caller: Caller, groups: Groups) -> Requester {
        Requester { caller, groups }
    }
}

impl From<Caller> for Requester {
    fn from(caller: Caller) -> Requester {
        Requester::new(caller, Groups::default())
    }
}

/// An operation on a resource of Kafka's ACLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission<'a> {
    /// DESCRIBE on a topic, which READ and WRITE imply.
    DescribeTopic(&'a str),
    /// WRITE on a topic.
    WriteTopic(&'a str),
    /// DELETE on a topic.
    DeleteTopic(&'a str),
    /// ALTER_CONFIGS on a topic.
    AlterTopicConfigs(&'a str),
    /// ALTER_CONFIGS on the cluster.
    AlterClusterConfigs,
}

/// A state of the cluster in which the registry only reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOnly {
    /// The cluster is a follower region.
    FollowerRegion,
    /// `_schemas` is being mirrored from another cluster.
    Mirrored,
    /// The cluster is being restored from a backup.
    Restoring,
    /// The cluster has several nodes, and `ringlog.version` is below 2.
    OldVersion,
}
