//! Validates a request to change the metadata, and turns it into records. Nothing here does I/O.
//!
//! A plan builds on an image and sees its own records, so the second topic of a request can collide with the first.

mod backup;
mod balancing;
mod brokers;
mod clients;
mod configs;
mod differences;
mod directories;
mod features;
mod history;
mod inherited;
mod internal;
mod leaders;
mod manual_moves;
mod place;
mod policy;
mod reassign;
pub(crate) mod rebuild;
mod region;
mod region_clients;
mod relay;
mod reports;
mod restore;
mod schemas;
pub(crate) mod single_node;
mod summary;
mod takeover;
mod tiered;
mod upgrade;

#[doc(hidden)]
pub use crate::compat::in_plan::*;
pub use configs::{ConfigChange, ConfigResource};
pub(crate) use features::Direction;
pub(crate) use inherited::not_taken_over;
pub(crate) use internal::defaults as internal_defaults;
pub(super) use manual_moves::{ManualMoves, is_moving};
pub(crate) use policy::violated_rule;
pub(crate) use region::PeerTopic;
pub(crate) use region_clients::{PeerClients, Scope};
pub use single_node::{min_isr_batch, shared_image};
pub use takeover::{FoundTopic, TakeOver, first_image, listed};

use super::limits::PARTITIONS_PER_REQUEST_MAX;
use super::names;
use super::random::Random;
use super::sessions::Sessions;
use crate::config::resource::ResourceType;
use crate::config::value::boolean;
use crate::config::{InvalidValue, Values, remote};
use crate::metadata::ensemble;
use crate::metadata::record::{self, Record};
use crate::metadata::{
    MetadataImage, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, TopicImage, cluster_id, random_uuid,
};
use protocol::messages::PartitionRecord;
use protocol::metadata_record::Note;
use protocol::{ErrorCode, Uuid};
use std::sync::Arc;

/// Kafka's message for more than [`PARTITIONS_PER_REQUEST_MAX`].
const TOO_MANY_PARTITIONS: &str = "Excessively large number of partitions per request.";

/// Why one item of a request, such as a topic, is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    /// The error code.
    pub code: ErrorCode,
    /// The error message.
    pub message: String,
}

impl Rejection {
    /// A rejection with its reason.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }
}

impl From<ErrorCode> for Rejection {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.message())
    }
}

impl From<names::NameError> for Rejection {
    fn from(error: names::NameError) -> Self {
        Self::new(ErrorCode::InvalidTopicException, error.to_string())
    }
}

impl From<InvalidValue> for Rejection {
    fn from(error: InvalidValue) -> Self {
        Self::new(ErrorCode::InvalidConfig, error.to_string())
    }
}

/// How a request specifies the partitions of a new topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    /// By count. `None` selects the broker's default.
    Count {
        /// Number of partitions.
        partitions: Option<i32>,
        /// The replication factor.
        replication_factor: Option<i16>,
    },
    /// A manual assignment: the replicas of each partition, by index.
    Manual(Vec<Vec<i32>>),
}

/// A topic to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// Its partitions.
    pub layout: Layout,
    /// Its configuration.
    pub configs: Values,
}

/// Whether the topic policy applies to a new topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Policy {
    Enforced,
    Waived,
}

/// The records of one metadata change, and the image that results from them.
#[derive(Clone, Debug)]
pub struct Plan {
    image: MetadataImage,
    records: Vec<Record>,
    new_partitions: usize,
    placer: place::Placer,
    /// See [`Sessions::is_unreachable`].
    unreachable: Vec<i32>,
    /// The brokers in maintenance, and those with a wrong clock.
    maintenance: Vec<i32>,
    /// Logged only if the plan is staged.
    warnings: Vec<String>,
    name_pattern: Option<policy::CompiledPattern>,
}

impl Plan {
    pub(super) fn new(image: MetadataImage) -> Self {
        Self {
            image,
            records: Vec::new(),
            new_partitions: 0,
            placer: place::Placer::default(),
            unreachable: Vec::new(),
            maintenance: Vec::new(),
            warnings: Vec::new(),
            name_pattern: None,
        }
    }

    /// Makes new partitions and leader elections avoid brokers that are unhealthy or in maintenance.
    pub(super) fn avoiding_unhealthy_brokers(mut self, sessions: &Sessions) -> Self {
        self.placer.unhealthy = sessions.unhealthy();
        self.unreachable = self.placer.unhealthy.iter().copied().filter(|id| sessions.is_unreachable(*id)).collect();
        self.maintenance = self.image.brokers_in_maintenance();
        self.maintenance.extend(sessions.clocks.nodes_with_clock_skew());
        self.placer.unhealthy.extend(&self.maintenance);
        self
    }

    /// The metadata, including the records planned so far.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Adds a warning, which is logged if the plan is staged.
    pub fn warn(&mut self, text: String) {
        self.warnings.push(text);
    }

    /// Whether nothing is planned.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The offset that the next record will have.
    pub(super) fn next_offset(&self) -> i64 {
        self.image.end_offset() + self.records.len() as i64
    }

    /// The records, and the image that they lead to; `None` without records.
    pub(super) fn finish(mut self) -> Option<(Vec<Record>, MetadataImage)> {
        self.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        if self.records.is_empty() {
            return None;
        }
        let count = i64::try_from(self.records.len()).unwrap_or(i64::MAX);
        self.image.advance(self.image.end_offset() + count);
        Some((self.records, self.image))
    }

    /// Adds a record. The caller must have validated it against the image.
    pub(crate) fn push(&mut self, record: Record) {
        self.note_unclean_election_of_schemas(&record);
        let applied = self.image.apply(&record);
        assert!(applied.is_ok(), "a planned record was checked before: {applied:?}");
        self.records.push(record);
    }

    /// Sets the cluster id to that of the log directories, or to a new one.
    pub(super) fn assign_cluster_id(&mut self, random: &mut impl FnMut() -> u128) {
        let cluster_id = self.image.settings().cluster_id.clone().unwrap_or_else(|| cluster_id(random));
        self.push(Record::Note(Note { cluster_id, deleted_topics: Vec::new() }));
    }

    /// Plans a new topic.
    pub fn create_topic(&mut self, new: &NewTopic, random: &mut Random) -> Result<Arc<TopicImage>, Rejection> {
        self.create_topic_under(Policy::Enforced, new, random)
    }

    /// Like [`Plan::create_topic`], for a caller that may waive the topic policy.
    pub(crate) fn create_topic_under(
        &mut self,
        policy: Policy,
        new: &NewTopic,
        random: &mut Random,
    ) -> Result<Arc<TopicImage>, Rejection> {
        // All checks precede the first record, so that a rejected topic leaves none in the plan.
        self.check_new_name(&new.name)?;
        self.check_region_writes(&new.name)?;
        configs::check_sizes(&new.configs)?;
        configs::check_topic_configs(&self.image, &new.configs)?;
        // An internal topic gets its coordinator's defaults, unless the request overrides them.
        let mut configs = internal::defaults(&self.image, &new.name);
        configs.extend(new.configs.clone());
        internal::check(&self.image, &new.name, &configs)?;
        let is_tiered = remote::is_requested(&configs);
        if is_tiered {
            self.check_enabling_tiering(&new.name, &configs)?;
        }
        // A restored topic and a follower region's copy keep the setting, also where it has no effect.
        if policy == Policy::Enforced {
            self.check_replication_path(&new.name, &Values::new(), &configs)?;
        }
        let assignments = self.assign(&new.layout)?;
        self.check_schema_settings(assignments.len(), &Values::new(), &configs)?;
        self.check_leaders(&assignments)?;
        self.check_not_leaving(assignments.iter().flatten())?;
        if policy == Policy::Enforced {
            self.check_policy_for_new_topic(&new.name, &assignments, &configs)?;
        }
        self.check_size(assignments.len())?;

        let id = self.fresh_id(random);
        self.push(record::topic(&new.name, id));
        self.push_partitions(id, 0, assignments);
        self.push_configs(ResourceType::Topic, &new.name, &Values::new(), &configs);
        if is_tiered {
            self.mark_as_tiered(&new.name, id);
        }
        Ok(self.existing(id))
    }

    /// Plans the deletion of a topic.
    pub fn delete_topic(&mut self, topic: &TopicImage) -> Result<(), Rejection> {
        self.delete_topic_at(topic, -1)
    }

    /// Like [`Plan::delete_topic`], with the wall-clock time that the pending deletion of a tiered topic records.
    pub(crate) fn delete_topic_at(&mut self, topic: &TopicImage, now_ms: i64) -> Result<(), Rejection> {
        if &*topic.name == OFFSETS_TOPIC {
            // Kafka has no such guard, and there a script that deletes every listed topic also erases all committed offsets.
            let enabled = self.image.layers().broker_value("offsets.topic.delete.enable");
            if enabled.and_then(|(value, _)| boolean(value.trim())) != Some(true) {
                let message = format!(
                    "The topic '{OFFSETS_TOPIC}' holds the committed offsets of all groups and cannot be deleted unless \
                     offsets.topic.delete.enable is true"
                );
                return Err(Rejection::new(ErrorCode::InvalidTopicException, message));
            }
        } else if topic.internal {
            let message = format!("The topic '{}' belongs to the broker itself and cannot be deleted", topic.name);
            return Err(Rejection::new(ErrorCode::InvalidTopicException, message));
        }
        self.check_not_registry(topic, "be deleted")?;
        self.drop_job_of(&topic.name);
        self.record_remote_deletion(topic, now_ms);
        self.push(record::remove_topic(topic.id));
        Ok(())
    }

    /// Plans to increase a topic's partition count to `count` (CreatePartitions). `manual` has the replicas of each new
    /// partition.
    pub fn create_partitions(
        &mut self,
        name: &str,
        count: i32,
        manual: Option<Vec<Vec<i32>>>,
    ) -> Result<(), Rejection> {
        let Some(topic) = self.image.topic(name).cloned() else {
            let message = "This broker has no topic of that name";
            return Err(Rejection::new(ErrorCode::UnknownTopicOrPartition, message));
        };
        self.check_region_writes(name)?;
        self.check_not_registry(&topic, "get more partitions")?;
        let current_count = topic.partitions.len();
        let invalid = |message: String| Err(Rejection::new(ErrorCode::InvalidPartitions, message));
        let added_count = match usize::try_from(count) {
            Ok(count) if count == current_count => {
                return invalid(format!("Topic already has {current_count} partition(s)."));
            }
            Ok(count) if count > current_count => count - current_count,
            _ => {
                return invalid(format!(
                    "The topic {name} currently has {current_count} partition(s); {count} would not be an increase."
                ));
            }
        };
        self.check_policy_for_partitions(name, current_count + added_count)?;
        self.check_size(added_count)?;
        let factor = topic.replication_factor();
        let assignments = match manual {
            None => self.placer.place(&self.image, factor, current_count..current_count + added_count)?,
            Some(manual) if manual.len() == added_count => self.check_manual(manual, Some(factor))?,
            Some(manual) => {
                let message = format!(
                    "Attempted to add {added_count} additional partition(s), but only {} assignment(s) were specified.",
                    manual.len()
                );
                return Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message));
            }
        };
        self.check_leaders(&assignments)?;
        self.check_not_leaving(assignments.iter().flatten())?;
        self.push_partitions(topic.id, current_count, assignments);
        Ok(())
    }

    fn check_new_name(&self, name: &str) -> Result<(), Rejection> {
        if name == names::CLUSTER_METADATA_TOPIC {
            let message = format!("Creation of internal topic {name} is prohibited.");
            return Err(Rejection::new(ErrorCode::InvalidRequest, message));
        }
        names::validate(name)?;
        if self.image.topic(name).is_some() {
            let message = format!("Topic '{name}' already exists.");
            return Err(Rejection::new(ErrorCode::TopicAlreadyExists, message));
        }
        let may_collide = name.contains(['.', '_']);
        let other = self.image.topics().filter(|_| may_collide).find(|topic| names::collide(&topic.name, name));
        other.map_or(Ok(()), |other| {
            let message = format!("Topic '{name}' collides with existing topic: {}", other.name);
            Err(Rejection::new(ErrorCode::InvalidTopicException, message))
        })
    }

    fn check_size(&mut self, added_count: usize) -> Result<(), Rejection> {
        let total = self.new_partitions.saturating_add(added_count);
        if total > PARTITIONS_PER_REQUEST_MAX {
            return Err(Rejection::new(ErrorCode::PolicyViolation, TOO_MANY_PARTITIONS));
        }
        self.new_partitions = total;
        Ok(())
    }

    fn assign(&mut self, layout: &Layout) -> Result<Vec<Vec<i32>>, Rejection> {
        let (partitions, factor) = match layout {
            Layout::Manual(manual) => return self.check_manual(manual.clone(), None),
            Layout::Count { partitions, replication_factor } => (*partitions, *replication_factor),
        };
        let settings = self.image.settings();
        let factor = factor
            .or(self.image.brokers_setting(ensemble::REPLICATION_FACTOR))
            .unwrap_or(settings.default_replication_factor);
        let partitions =
            partitions.or(self.image.brokers_setting(ensemble::PARTITIONS)).unwrap_or(settings.num_partitions);
        let brokers = self.image.brokers().len();

        let Ok(factor @ 1..) = usize::try_from(factor) else {
            let message = "Replication factor must be larger than 0, or -1 to use the default value.";
            return Err(Rejection::new(ErrorCode::InvalidReplicationFactor, message));
        };
        if factor > brokers {
            let message = format!(
                "Unable to replicate the partition {factor} time(s): The target replication factor of {factor} cannot be \
                 reached because only {brokers} broker(s) are registered."
            );
            return Err(Rejection::new(ErrorCode::InvalidReplicationFactor, message));
        }
        let Ok(partitions @ 1..) = usize::try_from(partitions) else {
            let message = "Number of partitions was set to an invalid non-positive value.";
            return Err(Rejection::new(ErrorCode::InvalidPartitions, message));
        };
        if partitions > PARTITIONS_PER_REQUEST_MAX {
            return Err(Rejection::new(ErrorCode::PolicyViolation, TOO_MANY_PARTITIONS));
        }
        self.placer.place(&self.image, factor, 0..partitions)
    }

    /// Validates a manual assignment. Every partition must have `factor` replicas, or else as many as the first.
    fn check_manual(&self, manual: Vec<Vec<i32>>, factor: Option<usize>) -> Result<Vec<Vec<i32>>, Rejection> {
        let brokers = self.image.brokers();
        // Clients may see each core as a broker, but the metadata has only node ids.
        let node_of = |id| self.image.settings().node_of(id);
        let manual: Vec<Vec<i32>> =
            manual.into_iter().map(|replicas| replicas.into_iter().map(node_of).collect()).collect();
        let invalid_assignment = |message: String| Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message));
        let factor = factor.or(manual.first().map(Vec::len)).unwrap_or_default();
        for replicas in &manual {
            if replicas.is_empty() {
                return invalid_assignment(
                    "The manual partition assignment includes an empty replica list.".to_owned(),
                );
            }
            if replicas.len() != factor {
                return invalid_assignment(format!(
                    "The manual partition assignment includes a partition with {} replica(s), but this is not consistent \
                     with previous partitions, which have {factor} replica(s).",
                    replicas.len()
                ));
            }
            for (index, id) in replicas.iter().enumerate() {
                if replicas[..index].contains(id) {
                    return invalid_assignment(format!(
                        "The manual partition assignment includes the broker {id} more than once."
                    ));
                }
                if !brokers.contains(id) {
                    return invalid_assignment(format!(
                        "The manual partition assignment includes broker {id}, but no such broker is registered."
                    ));
                }
            }
        }
        Ok(manual)
    }

    /// A new partition needs a broker that can lead it.
    fn check_leaders(&self, assignments: &[Vec<i32>]) -> Result<(), Rejection> {
        let leaderless = assignments.iter().find(|replicas| !replicas.iter().any(|id| self.image.is_active(*id)));
        leaderless.map_or(Ok(()), |replicas| {
            let message = format!("The brokers {replicas:?} of the assignment are all fenced or shutting down");
            Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message))
        })
    }

    fn push_partitions(&mut self, topic: Uuid, first: usize, assignments: Vec<Vec<i32>>) {
        let leader_epoch = crate::metadata::region::first_epoch(self.image.generation());
        self.records.reserve(assignments.len());
        if let Ok(topic) = self.image.topic_mut(topic) {
            topic.partitions.reserve_exact(assignments.len());
        }
        for (index, replicas) in (first..).zip(assignments) {
            let isr: Vec<i32> = replicas.iter().copied().filter(|id| self.image.is_active(*id)).collect();
            assert!(!isr.is_empty(), "a new partition has a replica that can lead, unlike {replicas:?}");
            self.push(Record::Partition(PartitionRecord {
                topic_id: topic,
                partition_id: i32::try_from(index).unwrap_or(i32::MAX),
                leader: isr.first().copied().unwrap_or(-1),
                leader_epoch,
                partition_epoch: 0,
                directories: replicas.iter().filter_map(|id| place::first_directory(&self.image, *id)).collect(),
                isr,
                replicas,
                ..PartitionRecord::default()
            }));
        }
    }

    fn fresh_id(&self, random: &mut Random) -> Uuid {
        loop {
            let id = random_uuid(&mut || random.draw());
            if self.image.topic_by_id(id).is_none() {
                return id;
            }
        }
    }

    fn existing(&self, id: Uuid) -> Arc<TopicImage> {
        match self.image.topic_by_id(id) {
            Some(topic) => Arc::clone(topic),
            None => unreachable!("the plan has just made {id}"),
        }
    }
}

/// The topic to auto-create when a client requests `name`. [`Plan::create_topic`] adds the configuration of internal
/// topics.
pub fn auto_topic(image: &MetadataImage, name: &str) -> NewTopic {
    let settings = image.settings();
    let name = name.to_owned();
    let configs = Values::new();
    let (partitions, factor) = match &*name {
        OFFSETS_TOPIC => (settings.offsets_topic_num_partitions, settings.offsets_topic_replication_factor),
        TRANSACTIONS_TOPIC => {
            (settings.transaction_state_log_num_partitions, settings.transaction_state_log_replication_factor)
        }
        SHARE_STATE_TOPIC => {
            let partitions = image.layers().broker_parsed("share.coordinator.state.topic.num.partitions");
            // A small cluster that was configured before it had share groups would otherwise wait for a third broker.
            let factor = settings
                .statics
                .get("share.coordinator.state.topic.replication.factor")
                .and_then(|it| it.trim().parse().ok());
            (partitions.unwrap_or(1), factor.unwrap_or(settings.offsets_topic_replication_factor.min(3)))
        }
        _ => return NewTopic { name, layout: Layout::Count { partitions: None, replication_factor: None }, configs },
    };
    // As in Kafka, a cluster waits until it has enough brokers for the replication factor. A single node adds the
    // replicas when it grows into a cluster.
    let (partitions, factor) = (Some(partitions), factor.min(if image.has_local_peers() { i16::MAX } else { 1 }));
    let factor = factor.min(image.internal_factor_max(&name));
    NewTopic { name, layout: Layout::Count { partitions, replication_factor: Some(factor) }, configs }
}
