//! Decides what a request for a change comes to: records, or the reason why not. Nothing here acts.
//!
//! A plan is made on top of an image and sees its own records: the second topic of a request collides with the first.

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
mod reassign;
pub(crate) mod rebuild;
mod region;
mod region_clients;
mod reports;
mod restore;
mod schemas;
pub(crate) mod single_node;
mod summary;
mod takeover;
mod tiered;
mod upgrade;

pub(super) use configs::is_cluster_state;
pub use configs::{How, Target};
pub(crate) use features::Direction;
pub(crate) use inherited::passed_over;
pub(crate) use internal::defaults as internal_defaults;
pub(super) use manual_moves::{ManualMoves, is_moving};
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

/// Why one topic of a request is not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Rejection {
    /// Kafka's code.
    pub code: ErrorCode,
    /// For a person.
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
    fn from(refusal: InvalidValue) -> Self {
        Self::new(ErrorCode::InvalidConfig, refusal.to_string())
    }
}

/// How the partitions of a new topic are asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    /// So many; `None` takes the broker's default.
    Count {
        /// Number of partitions.
        partitions: Option<i32>,
        /// Replicas of each.
        replication_factor: Option<i16>,
    },
    /// These brokers for each partition, by index.
    Manual(Vec<Vec<i32>>),
}

/// A topic to be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// Its partitions.
    pub layout: Layout,
    /// Its configuration.
    pub configs: Values,
}

/// Records in the making, and the metadata as it would be with them.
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
    /// For the operator, if the plan is carried out.
    warnings: Vec<String>,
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
        }
    }

    /// The same plan, whose new partitions and leaders keep away from sick brokers and those in maintenance.
    pub(super) fn avoiding(mut self, sessions: &Sessions) -> Self {
        self.placer.sick = sessions.sick();
        self.unreachable = self.placer.sick.iter().copied().filter(|id| sessions.is_unreachable(*id)).collect();
        self.maintenance = self.image.brokers_in_maintenance();
        self.maintenance.extend(sessions.clocks.outvoted());
        self.placer.sick.extend(&self.maintenance);
        self
    }

    /// The metadata with what is planned so far.
    pub fn image(&self) -> &MetadataImage {
        &self.image
    }

    /// Has the operator told this, if the plan is carried out.
    pub fn warn(&mut self, text: String) {
        self.warnings.push(text);
    }

    /// Whether nothing is planned.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The offset that the next record will have.
    pub(super) fn next_offset(&self) -> i64 {
        self.image.version() + self.records.len() as i64
    }

    /// The records, and the image that they lead to; `None` without records.
    pub(super) fn finish(mut self) -> Option<(Vec<Record>, MetadataImage)> {
        self.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        if self.records.is_empty() {
            return None;
        }
        let count = i64::try_from(self.records.len()).unwrap_or(i64::MAX);
        self.image.advance(self.image.version() + count);
        Some((self.records, self.image))
    }

    /// Adds one record, which must fit what is there.
    pub(crate) fn push(&mut self, record: Record) {
        self.note_unclean_election_of_schemas(&record);
        let fits = self.image.apply(&record);
        assert!(fits.is_ok(), "a planned record was checked before: {fits:?}");
        self.records.push(record);
    }

    /// Gives a cluster without an id that of its data folders, or a new one.
    pub(super) fn name_cluster(&mut self, random: &mut impl FnMut() -> u128) {
        let cluster_id = self.image.settings().cluster_id.clone().unwrap_or_else(|| cluster_id(random));
        self.push(Record::Note(Note { cluster_id, deleted_topics: Vec::new() }));
    }

    /// Plans a new topic.
    pub fn create_topic(&mut self, new: &NewTopic, random: &mut Random) -> Result<Arc<TopicImage>, Rejection> {
        self.check_new_name(&new.name)?;
        self.check_region_writes(&new.name)?;
        configs::check_sizes(&new.configs)?;
        configs::check_topic_configs(&self.image, &new.configs)?;
        // What is said of an internal topic counts, and the rest is as its owner needs it.
        let mut configs = internal::defaults(&self.image, &new.name);
        configs.extend(new.configs.clone());
        internal::check(&self.image, &new.name, &configs)?;
        let is_tiered = remote::is_requested(&configs);
        if is_tiered {
            self.check_enabling_tiering(&new.name, &configs)?;
        }
        let assignments = self.assign(&new.layout)?;
        self.check_schema_settings(assignments.len(), &Values::new(), &configs)?;
        self.check_leaders(&assignments)?;
        self.check_not_leaving(assignments.iter().flatten())?;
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

    /// Plans the end of a topic.
    pub fn delete_topic(&mut self, topic: &TopicImage) -> Result<(), Rejection> {
        self.delete_topic_at(topic, -1)
    }

    /// The same, with the wall-clock time that the pending deletion of a tiered topic records.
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

    /// Plans more partitions for a topic, so that it has `count`. `manual` names the brokers of each new one.
    pub fn grow_topic(&mut self, name: &str, count: i32, manual: Option<Vec<Vec<i32>>>) -> Result<(), Rejection> {
        let Some(topic) = self.image.topic(name).cloned() else {
            let message = "This broker has no topic of that name";
            return Err(Rejection::new(ErrorCode::UnknownTopicOrPartition, message));
        };
        self.check_region_writes(name)?;
        self.check_not_registry(&topic, "get more partitions")?;
        let have = topic.partitions.len();
        let invalid = |message: String| Err(Rejection::new(ErrorCode::InvalidPartitions, message));
        let more = match usize::try_from(count) {
            Ok(count) if count == have => return invalid(format!("Topic already has {have} partition(s).")),
            Ok(count) if count > have => count - have,
            _ => {
                return invalid(format!(
                    "The topic {name} currently has {have} partition(s); {count} would not be an increase."
                ));
            }
        };
        self.check_size(more)?;
        let factor = topic.replication_factor();
        let assignments = match manual {
            None => self.placer.place(&self.image, factor, have..have + more)?,
            Some(manual) if manual.len() == more => self.check_manual(manual, Some(factor))?,
            Some(manual) => {
                let message = format!(
                    "Attempted to add {more} additional partition(s), but only {} assignment(s) were specified.",
                    manual.len()
                );
                return Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message));
            }
        };
        self.check_leaders(&assignments)?;
        self.check_not_leaving(assignments.iter().flatten())?;
        self.push_partitions(topic.id, have, assignments);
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

    fn check_size(&mut self, more: usize) -> Result<(), Rejection> {
        let total = self.new_partitions.saturating_add(more);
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

    /// Checks replicas that a client chose. Every partition of a topic has as many as the first, or as `factor` says.
    fn check_manual(&self, manual: Vec<Vec<i32>>, factor: Option<usize>) -> Result<Vec<Vec<i32>>, Rejection> {
        let brokers = self.image.brokers();
        // Clients may know our cores as brokers; the metadata knows the node.
        let node_of = |id| self.image.settings().node_of(id);
        let manual: Vec<Vec<i32>> =
            manual.into_iter().map(|replicas| replicas.into_iter().map(node_of).collect()).collect();
        let bad = |message: String| Err(Rejection::new(ErrorCode::InvalidReplicaAssignment, message));
        let factor = factor.or(manual.first().map(Vec::len)).unwrap_or_default();
        for replicas in &manual {
            if replicas.is_empty() {
                return bad("The manual partition assignment includes an empty replica list.".to_owned());
            }
            if replicas.len() != factor {
                return bad(format!(
                    "The manual partition assignment includes a partition with {} replica(s), but this is not consistent \
                     with previous partitions, which have {factor} replica(s).",
                    replicas.len()
                ));
            }
            for (index, id) in replicas.iter().enumerate() {
                if replicas[..index].contains(id) {
                    return bad(format!("The manual partition assignment includes the broker {id} more than once."));
                }
                if !brokers.contains(id) {
                    return bad(format!(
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

/// A topic that comes into being because someone asked for it by name. [`Plan::create_topic`] gives internal ones what their owners need.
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
    // A cluster waits for as many brokers as the factor asks for, as in Kafka. A single node adds the replicas when it grows.
    let (partitions, factor) = (Some(partitions), factor.min(if image.has_local_peers() { i16::MAX } else { 1 }));
    let factor = factor.min(image.internal_factor_max(&name));
    NewTopic { name, layout: Layout::Count { partitions, replication_factor: Some(factor) }, configs }
}
