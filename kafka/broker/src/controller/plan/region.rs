//! How a follower region's controller copies the primary region: the same topics with the same ids, in a higher region
//! generation.

use super::{Plan, Rejection, configs};
use crate::config::resource::ResourceType;
use crate::config::{Values, remote, topic};
use crate::controller::producer_ids;
use crate::metadata::record::{self, Record};
use crate::metadata::region::{self, GENERATION, PEER, PEER_ID, ROLE, RegionRole};
use crate::metadata::{INTERNAL_TOPICS, PartitionImage, restore};
use protocol::btree::CollectBTree;
use protocol::region::LOCAL_KEYS;
use protocol::{ErrorCode, Uuid};

/// A topic of the other region.
#[derive(Clone, Debug)]
pub(crate) struct PeerTopic<'a> {
    pub(crate) name: &'a str,
    pub(crate) id: Uuid,
    pub(crate) partitions: usize,
    pub(crate) replication_factor: usize,
}

impl Plan {
    /// Sets one of the region's keys, or removes it.
    pub(crate) fn set_region(&mut self, key: &str, value: Option<&str>) {
        if self.image.region_value(key) != value {
            self.push(record::config(ResourceType::Broker, "", key, value));
        }
    }

    /// Sets a private setting of a shadow topic or its original, or removes it.
    pub(crate) fn set_shadow(&mut self, name: &str, key: &str, value: Option<&str>) {
        if self.image.topic(name).is_some_and(|topic| topic.overrides.get(key).map(String::as_str) != value) {
            self.push(record::config(ResourceType::Topic, name, key, value));
        }
    }

    /// Raises this cluster's generation above its peer's. The generation key is written last, so that it marks the
    /// change as complete.
    pub(crate) fn rise_above(&mut self, peer_generation: i32) {
        let generation = peer_generation + 1;
        if generation <= self.image.generation() || generation > region::GENERATION_MAX {
            return;
        }
        let (image, leader_epoch) = (self.image.clone(), region::first_epoch(generation));
        let copies = image.topics().filter(|topic| !topic.internal).flat_map(|topic| &topic.partitions);
        for old in copies.filter(|partition| partition.leader_epoch < leader_epoch) {
            let partition_epoch = old.partition_epoch.saturating_add(1);
            self.push(Record::Partition(PartitionImage { leader_epoch, partition_epoch, ..old.clone() }));
        }
        producer_ids::skip_past(self, region::first_producer_id(generation));
        self.set_region(GENERATION, Some(&generation.to_string()));
    }

    /// Creates the topic in this region, or gives it the partitions and `settings` that it has `there`. It is not
    /// created without `settings`.
    pub(crate) fn copy_topic(&mut self, there: &PeerTopic<'_>, settings: Option<&Values>) -> Result<(), Rejection> {
        let here = self.image.topic_by_id(there.id).cloned();
        let (existing_count, before) =
            here.as_ref().map(|it| (it.partitions.len(), Values::clone(&it.overrides))).unwrap_or_default();
        let is_copied = |key: &String| !LOCAL_KEYS.contains(&key.as_str()) && key != remote::EVER_TIERED;
        let after: Values = match settings {
            None if here.is_none() => return Ok(()),
            None => before.clone(),
            Some(theirs) => {
                let theirs = theirs.iter().filter(|(key, value)| is_copied(key) && topic::validate(key, value).is_ok());
                theirs
                    .chain(before.iter().filter(|(key, _)| !is_copied(key)))
                    .map(|(key, value)| (key.clone(), value.clone()))
                    .collect_map()
            }
        };
        configs::check_sizes(&after)?;
        let mut assignments = Vec::new();
        if existing_count < there.partitions {
            let primary_factor = there.replication_factor.clamp(1, self.image.brokers().len().max(1));
            let factor =
                here.as_ref().filter(|_| existing_count > 0).map_or(primary_factor, |it| it.replication_factor());
            self.check_size(there.partitions - existing_count)?;
            assignments = self.placer.place(&self.image, factor, existing_count..there.partitions)?;
            self.check_leaders(&assignments)?;
        }
        match &here {
            None if assignments.is_empty() => return Ok(()),
            None => {
                if self.image.topic(there.name).is_some() {
                    let message = "another topic of that name is here. Save what you need of that one, and delete it";
                    return Err(Rejection::new(ErrorCode::TopicAlreadyExists, message));
                }
                self.check_new_name(there.name)?;
                self.push(record::topic(there.name, there.id));
            }
            Some(here) if &*here.name != there.name => return Ok(()),
            Some(_) => {}
        }
        // The configuration precedes the partitions, which would otherwise start with the wrong cleanup policy.
        self.push_configs(ResourceType::Topic, there.name, &before, &after);
        self.follow_primary_tiering(there.id, &before);
        self.push_partitions(there.id, existing_count, assignments);
        Ok(())
    }

    /// Checks that clients may create this topic, or add partitions to it.
    pub(super) fn check_region_writes(&self, name: &str) -> Result<(), Rejection> {
        if self.image.is_restoring() && !INTERNAL_TOPICS.contains(&name) {
            let message = "This cluster is being restored from a backup: wait until `ringlog restore` has ended";
            return Err(Rejection::new(ErrorCode::PolicyViolation, message));
        }
        if self.image.region_role().is_read_only() && !INTERNAL_TOPICS.contains(&name) {
            let message = "This region is a read-only follower of the primary region: make the change there";
            return Err(Rejection::new(ErrorCode::PolicyViolation, message));
        }
        Ok(())
    }

    /// Checks that clients may give a topic these overrides. In a follower region, the next sync with the primary would
    /// revert all but the local keys.
    pub(super) fn check_region_settings(&self, name: &str, values: &Values) -> Result<(), Rejection> {
        let is_copied = |(key, _): &(&String, &String)| !LOCAL_KEYS.contains(&key.as_str());
        let before = self.image.topic(name).into_iter().flat_map(|topic| topic.overrides.iter());
        if before.filter(is_copied).eq(values.iter().filter(is_copied)) {
            Ok(())
        } else {
            self.check_region_writes(name)
        }
    }

    /// Validates the region's keys in a new cluster-wide configuration.
    pub(super) fn check_region(&self, values: &Values) -> Result<(), Rejection> {
        let value = |key| values.get(key).map(String::as_str);
        // Two followers may begin a switchover at once, and both would become writable.
        let rival = self.image.region_value(PEER_ID).filter(|id| {
            let yields = RegionRole::of(value(ROLE)) == RegionRole::Yielding;
            yields && self.image.region_role().is_read_only() && value(PEER_ID) != Some(*id)
        });
        let reason =
            if RegionRole::of(value(ROLE)) != RegionRole::First && !self.image.settings().has_inter_broker_listener() {
                "A standalone broker cannot be a region; restart it with --controller or --join".to_owned()
            } else if value(ROLE).is_some() && value(PEER).and_then(region::parse_peers).is_none() {
                format!("{ROLE} also requires {PEER}, a list of HOST:PORT")
            } else if value(PEER_ID).is_some() && value(PEER_ID) == self.image.cluster_id() {
                "A region cannot follow itself, or another cluster with its id".to_owned()
            } else if let Some(rival) = rival {
                format!("This region follows, or is switching over to, cluster {rival}")
            } else if value(GENERATION) != self.image.region_value(GENERATION) {
                format!("{GENERATION} can be changed only by the controller")
            } else if value(restore::KEY) != self.image.region_value(restore::KEY) {
                format!("{} can be changed only by `ringlog restore`", restore::KEY)
            } else if value(ROLE).is_some() && self.image.is_restoring() {
                "This cluster is being restored from a backup, and cannot be a region yet".to_owned()
            } else {
                return Ok(());
            };
        Err(Rejection::new(ErrorCode::InvalidConfig, reason))
    }
}
