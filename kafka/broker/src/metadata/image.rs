//! An immutable snapshot of the cluster metadata, like Kafka's `MetadataImage`. Every shard holds one, and every
//! request reads it.
//!
//! It changes only by applying the records that the [controller](crate::controller) writes. A shard that receives a
//! newer image uses [`diff`] to find which logs to create, reconfigure or delete. Clones share all data, and applying a
//! record copies a map only if it is still shared.

mod apply;
mod balancing;
mod brokers;
mod clients;
mod diff;
mod history;
mod id;
mod members;
mod records;
mod relay;
mod remote;
mod shards;

use super::backup::{PHASE, PURGING_SINCE_MS};
use super::history::DIRECTORY;
use super::quorum::QuorumState;
use super::record::METADATA_VERSION;
use crate::config::resource::ResourceType;
use crate::config::value::words_of;
use crate::config::{Layers, TopicSettings, Values, group};
use crate::io::{PartitionKey, ShardId};
use crate::settings::BrokerSettings;
use protocol::Uuid;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

pub use apply::ApplyError;
pub(crate) use brokers::was_in_sync;
pub use brokers::{LOST_DIRECTORY, UNASSIGNED_DIRECTORY, directory_of};
pub use clients::{Clients, Token, acl_record, credential_record, quota_record};
pub use diff::{Change, PartitionChange, diff};
pub(crate) use diff::{changed_topics, diff_of_shard, removed_topics};
pub(crate) use history::Absence;
pub(crate) use id::incarnation_id;
pub use id::{cluster_id, random_uuid};
pub use members::Members;
pub use shards::ShardMap;

/// Identifies one incarnation of a topic.
pub type TopicId = Uuid;

/// The topic that holds groups and their offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic that holds transactional ids.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The topic of the share coordinator.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// Kafka's internal topics.
pub const INTERNAL_TOPICS: &[&str] = &[OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC];

/// A partition's replicas, leader, ISR and epochs: its `PartitionRecord` with all later changes applied.
pub type PartitionImage = protocol::messages::PartitionRecord;

/// `LeaderRecoveryState` after an election that may have lost records.
pub const RECOVERING: i8 = 1;

/// The configuration of a resource without overrides.
static NO_VALUES: Values = Values::new();

/// One topic.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicImage {
    /// Its name.
    pub name: Arc<str>,
    /// Its id. A topic that is recreated under the same name gets a new one.
    pub id: Uuid,
    /// Whether it is one of the [`INTERNAL_TOPICS`].
    pub internal: bool,
    /// By partition index.
    pub partitions: Vec<PartitionImage>,
    /// The topic-level configuration overrides.
    pub overrides: Arc<Values>,
    /// The effective configuration, from the overrides and the broker's defaults.
    pub settings: Arc<TopicSettings>,
}

impl TopicImage {
    /// The effective `min.insync.replicas`: the ISR size that the partition's high watermark needs to advance.
    pub fn min_isr(&self, partition: &PartitionImage) -> usize {
        (self.settings.min_insync_replicas.unsigned_abs() as usize).min(partition.replicas.len()).max(1)
    }

    /// Like [`TopicImage::min_isr`], but replicas that a reassignment is adding do not raise it. So, unlike in Kafka, a
    /// partition with fewer replicas than `min.insync.replicas` stays writable during a reassignment.
    pub(crate) fn min_isr_of_original(&self, partition: &PartitionImage) -> usize {
        self.min_isr(partition).min(partition.replicas.len().saturating_sub(partition.adding_replicas.len())).max(1)
    }

    /// The replica count of the first partition, once a reassignment in progress has completed.
    pub(crate) fn replication_factor(&self) -> usize {
        self.partitions.first().map_or(1, |it| it.replicas.len().saturating_sub(it.removing_replicas.len()).max(1))
    }

    /// The minimum ISR size that the leader enforces. While there are eligible leader replicas (KIP-966) it follows
    /// Kafka's rule, because the controller may have chosen them by that rule, and they must have every committed
    /// record.
    pub(crate) fn min_isr_to_commit(&self, partition: &PartitionImage) -> usize {
        let has_eligible = partition.eligible_leader_replicas.as_ref().is_some_and(|ids| !ids.is_empty());
        if has_eligible { self.min_isr(partition) } else { self.min_isr_of_original(partition) }
    }

    /// The partition of that index.
    pub fn partition(&self, index: i32) -> Option<&PartitionImage> {
        self.partitions.get(usize::try_from(index).ok()?)
    }
}

/// The cluster metadata as of one offset of the metadata log.
#[derive(Clone, Debug, PartialEq)]
pub struct MetadataImage {
    end_offset: i64,
    cluster_id: Option<Arc<str>>,
    settings: Arc<BrokerSettings>,
    /// Sorted by name, which pagination needs.
    topics: Arc<BTreeMap<Arc<str>, Arc<TopicImage>>>,
    /// Topic names by id. It has exactly the topics of `topics`.
    ids: Arc<FxHashMap<Uuid, Arc<str>>>,
    /// Deleted topics whose partition directories may still exist.
    deleted: Arc<BTreeSet<Uuid>>,
    history: history::History,
    /// The non-empty configurations, by resource type and name. An existing topic's is in its [`TopicImage`].
    configs: BTreeMap<ResourceType, Arc<BTreeMap<String, Arc<Values>>>>,
    /// This broker's resource name in `configs`.
    node_name: Arc<str>,
    /// Levels above 0, by feature.
    features: Arc<BTreeMap<String, i16>>,
    /// A record has set `group.version` to 0, which differs from a log that never had the feature.
    is_group_version_disabled: bool,
    /// The `kraft.version` that was set on a node without a quorum address, which has no voter record to write.
    requested_kraft_version: i16,
    members: Arc<Members>,
    quorum: Arc<QuorumState>,
    clients: Clients,
    next_producer_id: i64,
    /// The id and address of the active controller. They come from the quorum, not from a record.
    controller: Option<Arc<(i32, raft::Address)>>,
    /// This node's health, which does not come from a record either.
    health: Arc<crate::metadata::health::NodeHealth>,
    /// The assignment of partitions to this process's shards. Shard 0 adds it when it publishes the image.
    shard_map: Arc<ShardMap>,
}

impl Default for MetadataImage {
    fn default() -> Self {
        Self::new(Arc::default())
    }
}

impl MetadataImage {
    /// An image without topics, as of the log's beginning.
    pub fn new(settings: Arc<BrokerSettings>) -> Self {
        Self {
            end_offset: 0,
            cluster_id: None,
            node_name: settings.node_id.to_string().into(),
            settings,
            topics: Arc::default(),
            ids: Arc::default(),
            deleted: Arc::default(),
            history: history::History::default(),
            configs: BTreeMap::new(),
            features: Arc::default(),
            is_group_version_disabled: false,
            requested_kraft_version: 0,
            members: Arc::default(),
            quorum: Arc::default(),
            clients: Clients::default(),
            next_producer_id: 0,
            controller: None,
            health: Arc::default(),
            shard_map: Arc::default(),
        }
    }

    /// Offset in the metadata log of the next record that is not yet part of this image.
    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// The cluster's id; `None` before the log is replayed, and in a log that Kafka alone has written.
    pub fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    /// The static broker configuration, which supplies the defaults of topic settings.
    pub fn settings(&self) -> &Arc<BrokerSettings> {
        &self.settings
    }

    /// The levels of all features that are switched on.
    pub fn features(&self) -> &BTreeMap<String, i16> {
        &self.features
    }

    /// Whether this broker serves the consumer rebalance protocol (KIP-848).
    ///
    /// Unlike Kafka it does so where `group.version` was never set, as in a cluster that began with Kafka 3: earlier releases served
    /// the protocol there, and an upgrade must not stop their consumers.
    pub(crate) fn serves_consumer_protocol(&self) -> bool {
        self.has_rebalance_protocol("consumer") && !self.is_group_version_disabled
    }

    /// Whether streams groups are enabled, both by their feature and by the broker's settings.
    pub(crate) fn serves_streams_protocol(&self) -> bool {
        self.has_rebalance_protocol("streams") && self.streams_version() >= 1
    }

    fn has_rebalance_protocol(&self, protocol: &str) -> bool {
        let protocols = self.settings.statics.get("group.coordinator.rebalance.protocols");
        protocols.is_none_or(|list| words_of(list).any(|name| name.eq_ignore_ascii_case(protocol)))
    }

    /// The level of `metadata.version`; 0 where no record has set it.
    pub fn metadata_version(&self) -> i16 {
        self.features.get(METADATA_VERSION).copied().unwrap_or(0)
    }

    /// The finalized level of `share.version`: 1 enables share groups, 2 their dead-letter topics.
    pub fn share_version(&self) -> i16 {
        self.features.get(super::features::SHARE_VERSION).copied().unwrap_or(0)
    }

    /// The finalized level of `streams.version`: 1 enables streams groups.
    pub fn streams_version(&self) -> i16 {
        self.features.get(super::features::STREAMS_VERSION).copied().unwrap_or(0)
    }

    /// The brokers and controllers that have registered.
    pub fn members(&self) -> &Members {
        &self.members
    }

    /// The quorum's voters, according to the metadata log.
    pub fn quorum(&self) -> &QuorumState {
        &self.quorum
    }

    pub(super) fn quorum_mut(&mut self) -> &mut QuorumState {
        Arc::make_mut(&mut self.quorum)
    }

    /// Quotas, credentials, delegation tokens and ACLs.
    pub fn clients(&self) -> &Clients {
        &self.clients
    }

    /// The topic of that name.
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.get(name)
    }

    /// The topic of that id.
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.topics.get(self.ids.get(&id)?)
    }

    /// The name of a topic, or an empty string if it does not exist.
    pub(crate) fn topic_name(&self, id: Uuid) -> String {
        self.topic_by_id(id).map(|topic| topic.name.to_string()).unwrap_or_default()
    }

    /// Whether topics and their partitions are those of the other image.
    pub fn has_same_topics(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.topics, &other.topics)
    }

    /// Whether the same topics exist as in the other image. Their partitions and settings may differ.
    pub(crate) fn has_same_topic_ids(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.ids, &other.ids)
    }

    /// Whether all registrations are those of the other image.
    pub(crate) fn has_same_members(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.members, &other.members)
    }

    /// Whether the topic was deleted, and its partition directories may still exist.
    pub fn was_deleted(&self, id: Uuid) -> bool {
        self.deleted.contains(&id)
    }

    /// All deleted topics whose partition directories may still exist.
    pub fn deleted(&self) -> &Arc<BTreeSet<Uuid>> {
        &self.deleted
    }

    /// Forgets deleted topics whose partition directories have all been removed.
    pub fn forget_deleted(&mut self, gone: &BTreeSet<Uuid>) {
        if self.deleted.iter().any(|id| gone.contains(id)) {
            Arc::make_mut(&mut self.deleted).retain(|id| !gone.contains(id));
        }
    }

    /// All topics, by name.
    pub fn topics(&self) -> impl DoubleEndedIterator<Item = &Arc<TopicImage>> {
        self.topics.values()
    }

    /// The partition of that topic id and index.
    pub fn partition(&self, key: PartitionKey) -> Option<&PartitionImage> {
        self.topic_by_id(key.topic)?.partition(key.index)
    }

    /// All partitions, by topic name and index.
    pub fn partitions(&self) -> impl Iterator<Item = &PartitionImage> {
        self.topics().flat_map(|topic| &topic.partitions)
    }

    /// The topics from that name on, by name.
    pub fn topics_from(&self, name: &str) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.range::<str, _>((Bound::Included(name), Bound::Unbounded)).map(|(_, topic)| topic)
    }

    /// Number of topics.
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// The layers of broker configuration.
    pub fn layers(&self) -> Layers<'_> {
        let of = |name| self.configs(ResourceType::Broker, name).unwrap_or(&NO_VALUES);
        Layers { broker: of(&self.node_name), cluster: of(""), statics: &self.settings.statics }
    }

    /// The dynamic configuration of a resource. A broker's name is its id, or empty for the cluster-wide default.
    pub fn configs(&self, kind: ResourceType, name: &str) -> Option<&Values> {
        if kind == ResourceType::Topic
            && let Some(topic) = self.topic(name)
        {
            return Some(&*topic.overrides).filter(|values| !values.is_empty());
        }
        self.configs.get(&kind)?.get(name).map(|values| &**values)
    }

    /// The names of the resources of that type that have a dynamic configuration.
    pub fn configured(&self, kind: ResourceType) -> impl Iterator<Item = &str> {
        let topics = self.topics().take_while(move |_| kind == ResourceType::Topic);
        let topics = topics.filter(|topic| !topic.overrides.is_empty()).map(|topic| &*topic.name);
        topics.chain(self.configs.get(&kind).into_iter().flat_map(|named| named.keys().map(String::as_str)))
    }

    /// The dynamic configuration of a group.
    pub fn group_configs(&self, group: &str) -> Option<&Values> {
        self.configs(ResourceType::Group, group)
    }

    /// The effective value of a group configuration key (see [`group::KEYS`]): the group's override, or else the
    /// broker's. `None` for an unknown key.
    pub fn group_value(&self, group: &str, key: &str) -> Option<String> {
        let (value, _) = group::find(key)?.value(self.layers(), self.group_configs(group));
        Some(value.trim().to_owned())
    }

    /// As [`MetadataImage::group_value`], for keys that are numbers.
    pub fn group_number(&self, group: &str, key: &str) -> Option<i32> {
        self.group_value(group, key)?.parse().ok()
    }

    /// The names of all groups that have a dynamic configuration.
    pub fn configured_groups(&self) -> impl Iterator<Item = &str> {
        self.configured(ResourceType::Group)
    }

    /// The configuration of a client metrics subscription (KIP-714).
    pub fn client_metrics(&self, name: &str) -> Option<&Values> {
        self.configs(ResourceType::ClientMetrics, name)
    }

    /// The names of all client metrics subscriptions.
    pub fn client_metrics_names(&self) -> impl Iterator<Item = &str> {
        self.configured(ResourceType::ClientMetrics)
    }

    /// Whether brokers are configured as in `other`.
    pub fn has_same_broker_configs(&self, other: &Self) -> bool {
        let (own, others) = (self.layers(), other.layers());
        own.broker == others.broker
            && own.cluster == others.cluster
            && [PHASE, PURGING_SINCE_MS, DIRECTORY].iter().all(|key| self.backup_value(key) == other.backup_value(key))
    }

    /// The first producer id that is not in an allocated block.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// Number of partitions of all topics.
    pub fn partition_count(&self) -> usize {
        self.topics().map(|topic| topic.partitions.len()).sum()
    }
}

/// The shard that owns a partition on a standalone broker; for a cluster, see [`ShardMap`]. Consecutive partitions of a
/// topic go to consecutive shards, so a topic with as many partitions as there are shards uses all of them. Nothing on
/// disk depends on it.
pub fn shard_of(topic: Uuid, partition: i32, shards: u16) -> ShardId {
    assert!(shards > 0, "there is at least one shard");
    let hash = topic
        .0
        .iter()
        .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3));
    let place = (hash >> 16).wrapping_add(u64::from(partition.unsigned_abs())) % u64::from(shards);
    ShardId(u16::try_from(place).unwrap_or_default())
}

#[cfg(test)]
mod tests;
