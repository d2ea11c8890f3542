//! Queries about brokers: their registrations, their endpoints, and which of their replicas may be in the ISR.

use super::{MetadataImage, PartitionImage};
use crate::config::cordon;
use crate::metadata::features::{self, ELR_VERSION, KRAFT_VERSION};
use crate::metadata::health::NodeHealth;
use crate::metadata::quorum::QuorumState;
use crate::metadata::region;
use crate::settings::Endpoint;
use protocol::Uuid;
use protocol::duplicate::{self, Duplicate};
use protocol::messages::RegisterBrokerRecord;
use raft::Address;
use std::net::SocketAddr;
use std::sync::Arc;

/// The directory of a replica whose broker has not chosen one yet.
pub const UNASSIGNED_DIRECTORY: Uuid = Uuid(1u128.to_be_bytes());
/// The directory of a replica that its broker cannot serve.
pub const LOST_DIRECTORY: Uuid = Uuid(2u128.to_be_bytes());

/// The directory of a broker's replica; zero where the partition is older than directories.
pub fn directory_of(partition: &PartitionImage, broker: i32) -> Uuid {
    let mut pairs = partition.replicas.iter().zip(&partition.directories);
    pairs.find(|(id, _)| **id == broker).map_or(Uuid::ZERO, |(_, directory)| *directory)
}

/// Whether a broker is in the ISR or an eligible leader replica.
pub(crate) fn was_in_sync(partition: &PartitionImage, broker: i32) -> bool {
    partition.isr.contains(&broker)
        || partition.eligible_leader_replicas.as_ref().is_some_and(|it| it.contains(&broker))
}

impl MetadataImage {
    /// Whether there is another node that could take over from this one: a voter, a registered node, or a node of a
    /// cluster in another region that is linked for replication. It is false in a single-node cluster.
    pub fn has_peers(&self) -> bool {
        self.has_local_peers() || (self.settings.has_inter_broker_listener() && self.names_other_region())
    }

    /// As [`has_peers`](Self::has_peers), but only within this cluster.
    pub(crate) fn has_local_peers(&self) -> bool {
        let me = self.settings.node_id;
        self.settings.has_inter_broker_listener()
            && (!self.settings.cluster().is_broker
                || self.quorum.last_election_voters() != [me]
                || self.names_peer_of(me))
    }

    /// Whether no other node has a part in the cluster, has a replica, or is known to follow it from another region.
    pub fn has_only_node(&self, node_id: i32) -> bool {
        let names_others = self.names_peer_of(node_id) || self.names_other_region() || self.has_follower_region();
        !names_others && self.partitions().all(|it| it.replicas == [node_id])
    }

    /// Whether a region is known to follow this one. A backup has rounds too, and hides those of a follower.
    fn has_follower_region(&self) -> bool {
        self.round().is_some() && !self.has_backup_objects()
    }

    fn names_peer_of(&self, node_id: i32) -> bool {
        self.members.brokers.keys().chain(self.members.controllers.keys()).any(|id| *id != node_id)
            || self.quorum.voters().len() > 1
    }

    fn names_other_region(&self) -> bool {
        // A restore raises the generation too.
        self.region_value(region::PEER).is_some() || self.generation() > self.restore().map_or(0, |it| it.generation)
    }

    /// Ids of all brokers, alive or not.
    pub fn brokers(&self) -> Vec<i32> {
        self.members.brokers.keys().copied().collect()
    }

    /// A broker's registration.
    pub fn broker(&self, id: i32) -> Option<&RegisterBrokerRecord<'static>> {
        self.members.brokers.get(&id)
    }

    /// The epoch of that registration, or -1.
    pub fn broker_epoch(&self, id: i32) -> i64 {
        self.broker(id).map_or(-1, |broker| broker.broker_epoch)
    }

    /// Whether a broker is registered and not fenced.
    pub fn is_unfenced(&self, id: i32) -> bool {
        self.broker(id).is_some_and(|broker| !broker.fenced)
    }

    /// Whether a broker is unfenced and not shutting down.
    pub fn is_active(&self, id: i32) -> bool {
        self.is_unfenced(id) && !self.broker(id).is_some_and(|broker| broker.in_controlled_shutdown)
    }

    /// The processes that were refused because a broker had their id, oldest first.
    #[doc(hidden)]
    pub fn duplicates(&self) -> Vec<Duplicate> {
        self.layers().cluster.get(duplicate::KEY).map(|list| Duplicate::parse_list(list)).unwrap_or_default()
    }

    /// Whether this broker runs Ringlog, and not Kafka.
    pub fn is_ringlog(&self, id: i32) -> bool {
        self.broker(id).is_some_and(|broker| broker.features.iter().any(|it| it.name == features::RINGLOG_REPLICATION))
    }

    /// Whether a broker takes one-way acknowledgements from its followers.
    pub(crate) fn takes_one_way_acks(&self, id: i32) -> bool {
        self.broker(id).is_some_and(|broker| broker.features.iter().any(|it| it.name == features::RINGLOG_ONE_WAY_ACKS))
    }

    /// Whether a broker sends replica reports. An unregistered broker counts as sending them, so that it blocks
    /// nothing.
    pub(crate) fn sends_replica_reports(&self, id: i32) -> bool {
        self.broker(id).is_none_or(|broker| broker.features.iter().any(|it| it.name == features::RINGLOG_REPORTS))
    }

    /// Whether the cluster has been upgraded from release 19c43844, and may still be rolled back.
    pub(crate) fn is_upgrade_pending(&self) -> bool {
        self.layers().cluster.contains_key(features::UPGRADE_PENDING)
    }

    /// Whether the cluster may store what Kafka and release 19c43844 misread.
    pub(crate) fn allows_new_formats(&self) -> bool {
        !self.is_upgrade_pending() && self.brokers().into_iter().all(|id| self.sends_replica_reports(id))
    }

    /// Whether a partition has several replicas, and all of them send reports.
    pub(crate) fn has_reports(&self, partition: &PartitionImage) -> bool {
        partition.replicas.len() > 1 && partition.replicas.iter().all(|id| self.sends_replica_reports(*id))
    }

    /// Whether a leader from outside the ISR is elected by [comparing logs](crate::controller::compare).
    pub(crate) fn compares_logs(&self, partition: &PartitionImage) -> bool {
        self.has_elr()
            && self.has_reports(partition)
            && !marks::injected_bug!("controller: elect the last known leader although it has lost its log")
    }

    /// The eligible leader replicas that could lead now.
    pub(crate) fn running_eligible(&self, partition: &PartitionImage) -> impl Iterator<Item = i32> {
        partition.eligible_leader_replicas.iter().flatten().copied().filter(|id| self.is_usable(partition, *id))
    }

    /// Whether a broker's replica may be in sync, and lead.
    pub fn is_usable(&self, partition: &PartitionImage, id: i32) -> bool {
        self.is_active(id) && self.has_directory(partition, id)
    }

    /// The replicas whose brokers or directories are gone.
    pub fn offline_replicas(&self, partition: &PartitionImage) -> Vec<i32> {
        let is_offline = |id: &i32| !self.is_unfenced(*id) || !self.has_directory(partition, *id);
        partition.replicas.iter().copied().filter(is_offline).collect()
    }

    /// Whether a replica that was in sync is in a log directory that its broker lacks now.
    pub(crate) fn is_directory_missing(&self, partition: &PartitionImage, id: i32) -> bool {
        was_in_sync(partition, id)
            && directory_of(partition, id) != LOST_DIRECTORY
            && !self.has_directory(partition, id)
    }

    /// Whether a partition without a leader waits for that directory, so that no other may take its place.
    pub(crate) fn awaits_directory(&self, partition: &PartitionImage, id: i32) -> bool {
        partition.leader < 0 && self.is_directory_missing(partition, id)
    }

    /// The same, as this node's broker acts on it. Under a Kafka controller, no election could end the wait.
    pub(crate) fn awaits_own_directory(&self, partition: &PartitionImage) -> bool {
        let controller = self.controller_id().and_then(|id| self.members.controllers.get(&id));
        self.awaits_directory(partition, self.settings.node_id)
            && controller.is_some_and(|it| it.features.iter().any(|it| it.name == features::RINGLOG_REPLICATION))
    }

    /// Whether no other replica that was in sync could end that wait.
    pub(crate) fn awaits_only_directories(&self, partition: &PartitionImage) -> bool {
        partition.replicas.iter().all(|id| !was_in_sync(partition, *id) || self.awaits_directory(partition, *id))
    }

    fn has_directory(&self, partition: &PartitionImage, id: i32) -> bool {
        self.broker(id).is_none_or(|broker| match directory_of(partition, id) {
            LOST_DIRECTORY => false,
            Uuid::ZERO | UNASSIGNED_DIRECTORY => true,
            directory => broker.log_dirs.is_empty() || broker.log_dirs.contains(&directory),
        })
    }

    /// Whether cordoned log directories count. As in Kafka that depends on `metadata.version`, except on a node that shares its
    /// metadata with no other.
    pub(crate) fn supports_cordons(&self) -> bool {
        self.metadata_version() >= features::CORDONS_SINCE || !self.settings.has_inter_broker_listener()
    }

    /// Whether all log directories of a broker are cordoned.
    pub(crate) fn is_fully_cordoned(&self, id: i32) -> bool {
        // The only broker need not have registered its directories.
        if !self.has_peers() {
            let dirs = &self.settings.log_dirs;
            let is_closed =
                |at| !self.settings.is_for_partitions(at) || cordon::is_cordoned(self.layers(), &dirs[at].path);
            return self.supports_cordons() && !dirs.is_empty() && (0..dirs.len()).all(is_closed);
        }
        self.broker(id).is_some_and(|broker| {
            let cordoned = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
            !cordoned.is_empty() && broker.log_dirs.iter().all(|directory| cordoned.contains(directory))
        })
    }

    /// A broker's rack.
    pub fn rack(&self, id: i32) -> Option<&str> {
        self.broker(self.settings.node_of(id))?.rack.as_deref()
    }

    /// The endpoint of a registered broker's listener with this name.
    pub fn endpoint(&self, id: i32, listener: &str) -> Option<Endpoint> {
        let at = self.broker(id)?.end_points.iter().find(|at| at.name.eq_ignore_ascii_case(listener))?;
        Some(Endpoint { id, host: at.host.to_string(), port: at.port })
    }

    /// A registered broker's inter-broker listener.
    pub(crate) fn inter_broker_address(&self, id: i32) -> Option<raft::Address> {
        let at = self.endpoint(id, self.settings.inter_broker_listener()?)?;
        Some(raft::Address { host: at.host, port: at.port })
    }

    /// The same, unless the broker is fenced.
    pub(crate) fn broker_address(&self, id: i32) -> Option<raft::Address> {
        self.inter_broker_address(id).filter(|_| self.is_unfenced(id))
    }

    /// The inter-broker addresses of all unfenced brokers.
    pub(crate) fn broker_addresses(&self) -> Vec<raft::Address> {
        self.brokers().into_iter().filter_map(|id| self.broker_address(id)).collect()
    }

    /// The endpoints of the live brokers, as advertised to a client that connected to `local`.
    pub fn live_endpoints(&self, local: SocketAddr) -> Vec<Endpoint> {
        self.brokers()
            .into_iter()
            .filter(|id| self.is_unfenced(*id))
            .flat_map(|id| self.client_endpoints(id, local))
            .collect()
    }

    /// A broker's endpoints, as advertised to a client that connected to `local`. This node's endpoint can depend on
    /// `local`, and each of its cores can have its own.
    pub(crate) fn client_endpoints(&self, id: i32, local: SocketAddr) -> Vec<Endpoint> {
        if id == self.settings.node_id {
            self.settings.core_endpoints(local)
        } else {
            Vec::from_iter(self.endpoint(id, self.settings.listener_at(local)))
        }
    }

    /// The active controller, if this node knows one.
    pub fn controller_id(&self) -> Option<i32> {
        self.controller.as_ref().map(|known| known.0)
    }

    /// The address of the active controller.
    pub(crate) fn controller_address(&self) -> Option<&Address> {
        self.controller.as_ref().map(|known| &known.1)
    }

    /// The controller id that is reported to clients. Any live broker will do, since all forward admin requests.
    pub(crate) fn controller_for_clients(&self) -> i32 {
        let mut candidates = self.controller_id().into_iter().chain([self.settings.node_id]).chain(self.brokers());
        candidates.find(|id| self.is_unfenced(*id)).unwrap_or(-1)
    }

    /// Returns this image with the given cluster id.
    pub(crate) fn of_cluster(self, id: &str) -> Self {
        Self { cluster_id: Some(id.into()), ..self }
    }

    /// Returns this image with the given quorum state.
    pub(crate) fn with_quorum(self, quorum: QuorumState) -> Self {
        Self { quorum: quorum.into(), ..self }
    }

    /// Returns this image with the given active controller and node health.
    pub(crate) fn with_controller_and_health(&self, controller: Option<(i32, Address)>, health: NodeHealth) -> Self {
        Self { controller: controller.map(Arc::new), health: Arc::new(health), ..self.clone() }
    }

    /// What this node knows about its own disks and links.
    pub fn health(&self) -> &NodeHealth {
        &self.health
    }

    /// All features above level 0, `kraft.version` among them.
    pub fn levels(&self) -> impl Iterator<Item = (&str, i16)> {
        let levels = self.features.iter().map(|(name, level)| (name.as_str(), *level));
        let kraft_version = self.quorum.kraft_version().max(self.requested_kraft_version);
        levels.chain([(KRAFT_VERSION, kraft_version)]).filter(|(_, level)| *level > 0)
    }

    /// Whether partitions have eligible leader replicas.
    pub fn has_elr(&self) -> bool {
        self.features.contains_key(ELR_VERSION)
    }
}
