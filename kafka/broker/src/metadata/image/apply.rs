//! Applies metadata records to an image.

use super::{INTERNAL_TOPICS, MetadataImage, PartitionImage, TopicImage};
use crate::config::resource::ResourceType;
use crate::config::{TopicSettings, Values};
use crate::io::PartitionKey;
use crate::metadata::features::{GROUP_VERSION, KRAFT_VERSION};
use protocol::Uuid;
use protocol::btree::CollectBTree;
use protocol::messages::{ConfigRecord, PartitionChangeRecord};
use protocol::metadata_record::MetadataRecord;
use std::sync::Arc;

/// The leader value in a [`PartitionChangeRecord`] that means "no change".
const LEADER_AS_IT_WAS: i32 = -2;

/// A record conflicts with the image: the log is corrupt, or was written by another implementation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// A topic with that name or id already exists.
    #[error("the topic {0} is created twice")]
    TopicExists(String),
    /// No topic has that id.
    #[error("the record refers to the unknown topic id {0}")]
    NoSuchTopic(Uuid),
    /// No broker has that id.
    #[error("the record refers to broker {0}, which is not registered")]
    NoSuchBroker(i32),
    /// The record type, version or resource type is from a newer version.
    #[error("the record is not known")]
    Unknown,
    /// Partitions come in order, without gaps.
    #[error("the topic {topic} has {have} partitions, and the record is for partition {got}")]
    PartitionGap {
        /// The topic.
        topic: String,
        /// Partitions it has.
        have: usize,
        /// Partition in the record.
        got: i32,
    },
    /// The next producer id must not decrease.
    #[error("producer ids go back from {have} to {got}")]
    ProducerIdsBack {
        /// Next id so far.
        have: i64,
        /// Next id in the record.
        got: i64,
    },
}

impl MetadataImage {
    /// The image after these records, the last of which ends the log at `end_offset`.
    pub fn with(&self, records: &[MetadataRecord<'_>], end_offset: i64) -> Result<Self, ApplyError> {
        let mut next = self.clone();
        for record in records {
            next.apply(record)?;
        }
        next.advance(end_offset);
        Ok(next)
    }

    /// Makes an image that was replayed onto the default image equal to one that was replayed onto `empty`.
    pub(crate) fn rebase(&mut self, empty: &MetadataImage) {
        assert_eq!(empty.end_offset, 0, "its records would be lost");
        (self.settings, self.node_name) = (Arc::clone(&empty.settings), Arc::clone(&empty.node_name));
        self.cluster_id = self.cluster_id.take().or_else(|| empty.cluster_id.clone());
        if self.settings.cluster().has_quorum_address() {
            self.requested_kraft_version = 0;
        }
        self.resolve_all();
    }

    /// Records that the image includes the metadata log up to `end_offset`.
    pub fn advance(&mut self, end_offset: i64) {
        assert!(end_offset >= self.end_offset, "the metadata goes back from {} to {end_offset}", self.end_offset);
        self.end_offset = end_offset;
    }

    /// Applies one record in place and leaves the end offset as it is.
    pub fn apply(&mut self, record: &MetadataRecord<'_>) -> Result<(), ApplyError> {
        use MetadataRecord::*;
        match record {
            Topic(topic) => self.add_topic(&topic.name, topic.topic_id)?,
            Partition(partition) => self.put_partition(partition.clone())?,
            PartitionChange(change) => self.change_partition(change)?,
            ClearElr(clear) => self.clear_eligible(&clear.topic_name),
            RemoveTopic(_) if marks::injected_bug!("broker: forget a deletion") => {}
            RemoveTopic(gone) => self.remove_topic(gone.topic_id)?,
            Config(config) => self.configure(config)?,
            ProducerIds(ids) if ids.next_producer_id < self.next_producer_id => {
                return Err(ApplyError::ProducerIdsBack { have: self.next_producer_id, got: ids.next_producer_id });
            }
            ProducerIds(ids) => self.next_producer_id = ids.next_producer_id,
            // Where voters have addresses, only a control record sets this level (KAFKA-18979).
            FeatureLevel(level) if level.name == KRAFT_VERSION => {
                if !self.settings.cluster().has_quorum_address() {
                    self.requested_kraft_version = level.feature_level;
                }
            }
            FeatureLevel(level) => {
                if level.name == GROUP_VERSION {
                    self.is_group_version_disabled = level.feature_level == 0;
                }
                match level.feature_level {
                    0 => _ = Arc::make_mut(&mut self.features).remove(&*level.name),
                    number => _ = Arc::make_mut(&mut self.features).insert(level.name.to_string(), number),
                }
            }
            RegisterBroker(broker) => Arc::make_mut(&mut self.members).register_broker(broker),
            UnregisterBroker(gone) => _ = Arc::make_mut(&mut self.members).brokers.remove(&gone.broker_id),
            BrokerRegistrationChange(change) => Arc::make_mut(&mut self.members).change(change)?,
            FenceBroker(broker) => Arc::make_mut(&mut self.members).broker_mut(broker.id)?.fenced = true,
            UnfenceBroker(broker) => Arc::make_mut(&mut self.members).broker_mut(broker.id)?.fenced = false,
            RegisterController(controller) => Arc::make_mut(&mut self.members).register_controller(controller),
            UnregisterController(gone) => _ = Arc::make_mut(&mut self.members).controllers.remove(&gone.controller_id),
            ClientQuota(_)
            | AccessControlEntry(_)
            | RemoveAccessControlEntry(_)
            | UserScramCredential(_)
            | RemoveUserScramCredential(_)
            | DelegationToken(_)
            | RemoveDelegationToken(_) => self.clients.apply(record),
            Note(note) => {
                self.cluster_id = Some(Arc::from(note.cluster_id.as_str()));
                self.deleted = Arc::new(note.deleted_topics.iter().copied().collect_set());
            }
            // `Replay` handles metadata transactions.
            NoOp(_) | ZkMigrationState(_) | BeginTransaction(_) | EndTransaction(_) | AbortTransaction(_) => {}
            Unknown(_) => return Err(ApplyError::Unknown),
        }
        Ok(())
    }

    fn add_topic(&mut self, name: &str, id: Uuid) -> Result<(), ApplyError> {
        if self.topics.contains_key(name) || self.ids.contains_key(&id) {
            return Err(ApplyError::TopicExists(name.to_owned()));
        }
        let name: Arc<str> = Arc::from(name);
        let internal = INTERNAL_TOPICS.contains(&&*name);
        let overrides = self.take_configs(ResourceType::Topic, &name);
        let settings = Arc::new(TopicSettings::resolve(self.layers(), &overrides, internal));
        let topic = TopicImage { name: Arc::clone(&name), id, internal, partitions: Vec::new(), overrides, settings };
        Arc::make_mut(&mut self.topics).insert(Arc::clone(&name), Arc::new(topic));
        Arc::make_mut(&mut self.ids).insert(id, name);
        if self.deleted.contains(&id) {
            // The topic's files were imported again, so they must not be removed.
            Arc::make_mut(&mut self.deleted).remove(&id);
        }
        Ok(())
    }

    fn remove_topic(&mut self, id: Uuid) -> Result<(), ApplyError> {
        let name = Arc::make_mut(&mut self.ids).remove(&id).ok_or(ApplyError::NoSuchTopic(id))?;
        Arc::make_mut(&mut self.topics).remove(&name);
        self.history.forget_topic(id);
        if !id.is_zero() && !marks::injected_bug!("broker: forget which topics were deleted") {
            Arc::make_mut(&mut self.deleted).insert(id);
        }
        Ok(())
    }

    pub(crate) fn topic_mut(&mut self, id: Uuid) -> Result<&mut TopicImage, ApplyError> {
        let name = self.ids.get(&id).ok_or(ApplyError::NoSuchTopic(id))?;
        let topic = Arc::make_mut(&mut self.topics).get_mut(name).ok_or(ApplyError::NoSuchTopic(id))?;
        Ok(Arc::make_mut(topic))
    }

    /// Applies a partition record without copying it.
    pub(crate) fn put_partition(&mut self, mut image: PartitionImage) -> Result<(), ApplyError> {
        self.history.forget_partition(PartitionKey { topic: image.topic_id, index: image.partition_id });
        let topic = self.topic_mut(image.topic_id)?;
        drop_empty_lists(&mut image);
        let have = topic.partitions.len();
        match usize::try_from(image.partition_id) {
            Ok(index) if index < have => topic.partitions[index] = image,
            Ok(index) if index == have => topic.partitions.push(image),
            _ => {
                let topic = topic.name.to_string();
                let got = image.partition_id;
                return Err(ApplyError::PartitionGap { topic, have, got });
            }
        }
        Ok(())
    }

    fn change_partition(&mut self, change: &PartitionChangeRecord) -> Result<(), ApplyError> {
        self.note_history(change);
        let topic = self.topic_mut(change.topic_id)?;
        let (have, got) = (topic.partitions.len(), change.partition_id);
        let Some(partition) = usize::try_from(got).ok().and_then(|index| topic.partitions.get_mut(index)) else {
            return Err(ApplyError::PartitionGap { topic: topic.name.to_string(), have, got });
        };
        for (list, new) in [
            (&mut partition.replicas, &change.replicas),
            (&mut partition.isr, &change.isr),
            (&mut partition.removing_replicas, &change.removing_replicas),
            (&mut partition.adding_replicas, &change.adding_replicas),
            (partition.eligible_leader_replicas.get_or_insert_default(), &change.eligible_leader_replicas),
            (partition.last_known_elr.get_or_insert_default(), &change.last_known_elr),
        ] {
            if let Some(new) = new {
                list.clone_from(new);
            }
        }
        drop_empty_lists(partition);
        if let Some(directories) = &change.directories {
            partition.directories.clone_from(directories);
        }
        if change.leader_recovery_state >= 0 {
            partition.leader_recovery_state = change.leader_recovery_state;
        }
        // Setting a leader bumps the leader epoch, even if the leader is the same.
        if change.leader != LEADER_AS_IT_WAS {
            partition.leader = change.leader;
            partition.leader_epoch = partition.leader_epoch.saturating_add(1);
        }
        partition.partition_epoch = partition.partition_epoch.saturating_add(1);
        Ok(())
    }

    /// Clears the eligible leader replicas of the topic `name`, or of all topics if it is empty.
    fn clear_eligible(&mut self, name: &str) {
        let has_some = |of: &PartitionImage| of.eligible_leader_replicas.is_some() || of.last_known_elr.is_some();
        for topic in Arc::make_mut(&mut self.topics).values_mut() {
            if (name.is_empty() || *topic.name == *name) && topic.partitions.iter().any(has_some) {
                for partition in Arc::make_mut(topic).partitions.iter_mut().filter(|partition| has_some(partition)) {
                    (partition.eligible_leader_replicas, partition.last_known_elr) = (None, None);
                    partition.partition_epoch = partition.partition_epoch.saturating_add(1);
                }
            }
        }
    }

    fn configure(&mut self, record: &ConfigRecord<'_>) -> Result<(), ApplyError> {
        let kind = ResourceType::of(record.resource_type).ok_or(ApplyError::Unknown)?;
        let (name, key, value) = (&*record.resource_name, &*record.name, record.value.as_deref());
        if kind == ResourceType::Topic
            && let Some(id) = self.topic(name).map(|topic| topic.id)
        {
            set(Arc::make_mut(&mut self.topic_mut(id)?.overrides), key, value);
            let topic = self.topic_by_id(id).ok_or(ApplyError::NoSuchTopic(id))?;
            let settings = TopicSettings::resolve(self.layers(), &topic.overrides, topic.internal);
            self.topic_mut(id)?.settings = Arc::new(settings);
            return Ok(());
        }
        let mut values = self.take_configs(kind, name);
        set(Arc::make_mut(&mut values), key, value);
        if !values.is_empty() {
            Arc::make_mut(self.configs.entry(kind).or_default()).insert(name.to_owned(), values);
        }
        if kind == ResourceType::Broker && (name.is_empty() || *name == *self.node_name) {
            self.resolve_all();
        }
        Ok(())
    }

    fn take_configs(&mut self, kind: ResourceType, name: &str) -> Arc<Values> {
        let values = self.configs.get_mut(&kind).and_then(|named| Arc::make_mut(named).remove(name));
        self.configs.retain(|_, named| !named.is_empty());
        values.unwrap_or_default()
    }

    /// Recomputes every topic's effective settings after a change of the broker configuration.
    fn resolve_all(&mut self) {
        let mut topics = Arc::clone(&self.topics);
        for topic in Arc::make_mut(&mut topics).values_mut() {
            let settings = TopicSettings::resolve(self.layers(), &topic.overrides, topic.internal);
            if settings != *topic.settings {
                Arc::make_mut(topic).settings = Arc::new(settings);
            }
        }
        self.topics = topics;
    }
}

fn set(values: &mut Values, key: &str, value: Option<&str>) {
    match value {
        Some(value) => values.insert(key.to_owned(), value.to_owned()),
        None => values.remove(key),
    };
}

/// Normalizes empty lists of eligible leader replicas to `None`, which every record version can encode.
fn drop_empty_lists(partition: &mut PartitionImage) {
    partition.eligible_leader_replicas.take_if(|list| list.is_empty());
    partition.last_known_elr.take_if(|list| list.is_empty());
}
