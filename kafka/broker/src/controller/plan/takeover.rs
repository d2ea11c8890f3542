//! Takes over the topics that another broker left in the log directories, as in a migration from Kafka. Their
//! configuration comes from Kafka's metadata. If that is unavailable, as with a ZooKeeper-based Kafka, retention is
//! disabled until an operator configures it.

use super::super::{names, producer_ids};
use super::differences::{self, Difference};
use super::inherited::{self, Dropped};
use super::{Layout, Plan, auto_topic, internal};
use crate::config::Values;
use crate::config::resource::ResourceType;
use crate::metadata::{INTERNAL_TOPICS, MetadataImage, TRANSACTIONS_TOPIC, TopicImage, record};
use protocol::Uuid;
use protocol::btree::CollectBTree;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A topic, as found in the log directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundTopic {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: Uuid,
    /// By partition index, the leader epoch that this broker starts with, which is above any in the files. `None` for a
    /// partition without a directory.
    pub leader_epochs: Vec<Option<i32>>,
}

/// What another broker left in the log directories.
#[derive(Clone, Debug, Default)]
pub struct TakeOver {
    /// Topics whose logs were never served here.
    pub topics: Vec<FoundTopic>,
    /// Kafka's metadata, if it has changed since an earlier startup, or `topics` need it.
    pub kafka: Option<Arc<MetadataImage>>,
    /// Kafka's metadata is unchanged since an earlier startup, which has already logged the differences.
    pub was_told: bool,
}

/// The overrides for a topic whose configuration is unknown. They disable retention.
const NO_RETENTION: [(&str, &str); 2] = [("retention.ms", "-1"), ("retention.bytes", "-1")];

/// The producer ids that Kafka may have assigned above the highest in its logs: a hundred per second for a year.
const UNSEEN_IDS_MAX: i64 = 1 << 32;

/// The most names that one log line lists. The rest are only counted.
const NAMES_SHOWN: usize = 20;

/// The summary of a takeover, for the log.
#[derive(Debug, Default)]
struct Summary {
    /// Topics that are served from now on.
    taken: Vec<Uuid>,
    /// The names of those whose configuration is known, and their total partition count.
    with_settings: (Vec<String>, usize),
    /// The same for those whose configuration is unknown.
    without_settings: (Vec<String>, usize),
    /// Partitions that start empty, because they have no directory here.
    empty: Vec<String>,
    /// Partitions whose replica here was behind.
    behind: Vec<String>,
    dropped: Dropped,
}

impl Plan {
    /// Whether only the cluster id has been recorded. No topic in Kafka's metadata can then have been deleted here.
    fn is_first(&self) -> bool {
        self.image.topic_count() == 0 && self.image.end_offset() <= 1
    }

    fn take_over(&mut self, found: &TakeOver) -> Summary {
        let mut summary = Summary::default();
        let is_first = self.is_first();
        let mut topics = found.topics.clone();
        if let Some(kafka) = found.kafka.as_deref().filter(|_| is_first) {
            self.inherit_cluster(kafka, &mut summary.dropped);
            let node = self.image.settings().node_id;
            let has_directory = |id: Uuid| found.topics.iter().any(|topic| topic.id == id);
            let unwritten = kafka.topics().filter(|topic| has_replica(topic, node) && !has_directory(topic.id));
            let without_directories = |topic: &Arc<TopicImage>| FoundTopic {
                name: topic.name.to_string(),
                id: topic.id,
                leader_epochs: Vec::new(),
            };
            topics.extend(unwritten.map(without_directories));
        }
        for topic in topics {
            let known =
                found.kafka.as_deref().filter(|kafka| kafka.topic(&topic.name).is_some_and(|k| k.id == topic.id));
            self.take_topic(topic, known, &mut summary);
        }
        summary
    }

    /// Takes over a topic with the id in its files. A topic that already exists gets its missing partitions.
    fn take_topic(&mut self, mut topic: FoundTopic, kafka: Option<&MetadataImage>, summary: &mut Summary) {
        // The remaining files of a deleted topic are removed, whichever broker wrote them.
        if self.image.was_deleted(topic.id) {
            return;
        }
        if let Some(image) = kafka.and_then(|kafka| kafka.topic(&topic.name)) {
            self.compare_partitions(&mut topic, image, summary);
        } else if self.image.topic_by_id(topic.id).is_none()
            && INTERNAL_TOPICS.contains(&topic.name.as_str())
            && topic.leader_epochs.contains(&None)
            && let Layout::Count { partitions: Some(count), .. } = auto_topic(&self.image, &topic.name).layout
        {
            // A partition has no directory before its first write, and the count decides which one has a group's records.
            let count = usize::try_from(count).unwrap_or(0).max(topic.leader_epochs.len());
            topic.leader_epochs.resize(count, None);
        }
        let existing_count = self.image.topic_by_id(topic.id).map(|known| known.partitions.len());
        if existing_count.is_none() {
            // Names are not checked for collisions: old Kafka versions allowed names that differ only in `.` and `_`,
            // and their records must be served.
            if let Some(other) = self.image.topic(&topic.name) {
                let name = &topic.name;
                let id = other.id;
                tracing::warn!(
                    "the files of topic {name} (id {}) are ignored: a topic of that name with another id, {id}, is served",
                    topic.id
                );
                return;
            }
            if let Err(error) = names::validate(&topic.name) {
                tracing::warn!("the files of topic {} are ignored: {error}", topic.name);
                return;
            }
            self.push(record::topic(&topic.name, topic.id));
        }
        let partitions = topic.leader_epochs.len();
        self.push_found_partitions(&topic, existing_count.unwrap_or(0));
        if existing_count.is_some_and(|existing_count| existing_count >= partitions) {
            return;
        }
        summary.taken.push(topic.id);
        if existing_count.is_some() {
            return;
        }
        let missing = topic.leader_epochs.iter().enumerate().filter(|(_, epoch)| epoch.is_none());
        summary.empty.extend(missing.map(|(index, _)| format!("{}-{index}", topic.name)));
        let (values, list) = match kafka {
            Some(kafka) => (inherited::of_topic(kafka, &topic.name, &mut summary.dropped), &mut summary.with_settings),
            None if INTERNAL_TOPICS.contains(&topic.name.as_str()) => {
                (internal::defaults(&self.image, &topic.name), &mut summary.with_settings)
            }
            None => {
                let keep = NO_RETENTION.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
                (keep.collect_map(), &mut summary.without_settings)
            }
        };
        list.0.push(topic.name.clone());
        list.1 += partitions;
        self.push_configs(ResourceType::Topic, &topic.name, &Values::new(), &values);
    }

    /// Kafka's metadata may have more partitions than there are directories, and later leader epochs than the logs.
    fn compare_partitions(&self, topic: &mut FoundTopic, kafka: &TopicImage, summary: &mut Summary) {
        let node = self.image.settings().node_id;
        let count = kafka.partitions.len();
        if topic.leader_epochs.len() < count {
            topic.leader_epochs.resize(count, None);
        }
        for (index, (partition, epoch)) in kafka.partitions.iter().zip(&mut topic.leader_epochs).enumerate() {
            if epoch.is_some() && !partition.isr.is_empty() && !partition.isr.contains(&node) {
                summary.behind.push(format!("{}-{index}", topic.name));
            }
            *epoch = epoch.map(|own| own.max(partition.leader_epoch.saturating_add(1)));
        }
    }

    fn push_found_partitions(&mut self, topic: &FoundTopic, existing_count: usize) {
        let replicas = vec![self.image.settings().node_id];
        for (index, leader_epoch) in topic.leader_epochs.iter().enumerate().skip(existing_count) {
            let index = i32::try_from(index).unwrap_or(i32::MAX);
            self.push(record::partition(topic.id, index, replicas.clone(), leader_epoch.unwrap_or(0)));
        }
    }

    /// Takes over the configuration of brokers, groups and client metrics, the ACLs, quotas and credentials, and the
    /// next producer id.
    fn inherit_cluster(&mut self, kafka: &MetadataImage, dropped: &mut Dropped) {
        let none = Values::new();
        let node = self.image.settings().node_id;
        for broker in [String::new(), node.to_string()] {
            self.push_configs(ResourceType::Broker, &broker, &none, &inherited::of_broker(kafka, &broker, dropped));
        }
        for name in kafka.configured(ResourceType::Group) {
            let values = inherited::of_group(kafka, name, self.image.layers(), dropped);
            self.push_configs(ResourceType::Group, name, &none, &values);
        }
        for name in kafka.configured(ResourceType::ClientMetrics) {
            let values = inherited::of_client_metrics(kafka, name, dropped);
            self.push_configs(ResourceType::ClientMetrics, name, &none, &values);
        }
        kafka.clients().records().for_each(|record| self.push(record));
        if kafka.next_producer_id() > 0 {
            producer_ids::skip_past(self, kafka.next_producer_id() - 1);
        }
    }
}

fn has_replica(topic: &TopicImage, node: i32) -> bool {
    topic.partitions.iter().any(|partition| partition.replicas.contains(&node))
}

/// What to log about a takeover once it is staged.
#[derive(Debug)]
pub(crate) struct Report {
    summary: Summary,
    not_in_force: Option<String>,
    differences: BTreeMap<Difference, Vec<String>>,
    /// Commands that apply the configuration of Kafka's brokers.
    of_brokers: Vec<String>,
    repaired: Vec<&'static str>,
}

impl Plan {
    /// Creates the topics of `found` that are not in the metadata, with their previous configuration, and restores the
    /// cleanup policy of internal topics. A topic whose name is in use is skipped. `producer_id` is the highest in any
    /// log, so that no id in use is assigned again.
    pub(crate) fn take_over_all(&mut self, found: &TakeOver, producer_id: Option<i64>) -> Report {
        let kafka = found.kafka.as_deref().filter(|_| !found.was_told);
        let differences = kafka.map(|kafka| differences::all(&self.image, kafka)).unwrap_or_default();
        let of_brokers = kafka.filter(|_| !self.is_first()).map(|kafka| differences::of_brokers(&self.image, kafka));
        let summary = self.take_over(found);
        // Only Kafka's metadata cover the ids of transactional producers that have no record left.
        let is_taken = |topic: &TopicImage| summary.taken.contains(&topic.id);
        let producer_id = match self.image.topic(TRANSACTIONS_TOPIC) {
            Some(topic) if found.kafka.is_none() && is_taken(topic) => {
                Some(producer_id.unwrap_or(0).saturating_add(UNSEEN_IDS_MAX))
            }
            _ => producer_id,
        };
        if let Some(used) = producer_id.filter(|_| !found.topics.is_empty() || !summary.taken.is_empty()) {
            producer_ids::skip_past(self, used);
        }
        let repaired = self.repair_internal_topics();
        let not_in_force = kafka.and_then(|kafka| inherited::not_in_force(kafka, self.image.settings()));
        Report { summary, not_in_force, differences, of_brokers: of_brokers.unwrap_or_default(), repaired }
    }
}

/// The initial image of a new metadata log: `known`, plus what Kafka's metadata adds to it. `known` is empty, or comes
/// from a log of the first release. Logs the same report as [`Broker::take_over`](crate::Broker::take_over).
pub fn first_image(known: MetadataImage, found: &TakeOver, random: &mut impl FnMut() -> u128) -> MetadataImage {
    let mut plan = Plan::new(known);
    if plan.image.cluster_id().is_none() {
        plan.assign_cluster_id(random);
    }
    if found.kafka.is_some() {
        plan.take_over_all(found, None).log_and_list_topics();
    }
    plan.add_bootstrap_scram_credentials();
    plan.image
}

impl Report {
    /// Logs the report, and returns the ids of the topics that are served from now on.
    pub(crate) fn log_and_list_topics(self) -> Vec<Uuid> {
        for name in &self.repaired {
            tracing::info!("{name}: restored the cleanup.policy that group and producer state depends on");
        }
        self.summary.report();
        differences::report(&self.differences);
        if !self.of_brokers.is_empty() {
            tracing::warn!(
                "settings that Kafka's brokers had and this broker lacks; to apply them: {}",
                self.of_brokers.join(" && ")
            );
        }
        self.not_in_force.iter().for_each(|text| tracing::warn!("{text}"));
        self.summary.taken
    }
}

impl Summary {
    fn report(&self) {
        let (names, partitions) = &self.with_settings;
        if !names.is_empty() {
            let count = names.len();
            tracing::info!("taken over with their settings: {count} topics, {partitions} partitions");
        }
        let (names, partitions) = &self.without_settings;
        if !names.is_empty() {
            tracing::warn!(
                "taken over without their settings, which are not in the log directory: {} topics, {partitions} \
                 partitions. Retention and compaction are disabled for them until you configure them. Where a topic \
                 was compacted, set cleanup.policy=compact before any retention, which would delete what is in it. \
                 Topics: {}",
                names.len(),
                listed(names)
            );
        }
        if !self.empty.is_empty() {
            tracing::warn!(
                "{} partitions have no directory here and begin empty. If they had records, a directory is missing in log.dirs: {}",
                self.empty.len(),
                listed(&self.empty)
            );
        }
        if !self.behind.is_empty() {
            tracing::warn!(
                "{} partitions had newer records on other brokers, which are not here: {}",
                self.behind.len(),
                listed(&self.behind)
            );
        }
        if let Some(settings) = self.dropped.text() {
            tracing::warn!("settings that Kafka had and that have no effect here: {settings}");
        }
    }
}

/// Joins sorted names for a log line, and truncates a long list.
pub fn listed<T: AsRef<str> + Ord>(names: &[T]) -> String {
    let sorted: BTreeSet<&str> = names.iter().map(AsRef::as_ref).collect_set();
    let shown: Vec<&str> = sorted.iter().copied().take(NAMES_SHOWN).collect();
    match sorted.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::plan::{ConfigChange, ConfigResource};
    use crate::testing::values;

    const ID: Uuid = Uuid([7; 16]);
    const OFFSETS: &str = INTERNAL_TOPICS[0];

    fn empty() -> Plan {
        Plan::new(MetadataImage::default())
    }

    fn found(name: &str, id: Uuid, leader_epochs: &[Option<i32>]) -> FoundTopic {
        FoundTopic { name: name.to_owned(), id, leader_epochs: leader_epochs.to_vec() }
    }

    /// Name, id and settings.
    type Topic<'a> = (&'static str, Uuid, &'a [(&'static str, &'static str)]);

    /// Topics with two partitions on this broker, and what was set for each.
    fn kafka(topics: &[Topic<'_>]) -> Option<Arc<MetadataImage>> {
        let mut image = MetadataImage::default();
        let mut apply = |record: record::Record| image.apply(&record).expect("it fits");
        for &(name, id, settings) in topics {
            apply(record::topic(name, id));
            (0..2).for_each(|index| apply(record::partition(id, index, vec![1], 5)));
            for &(key, value) in settings {
                apply(record::config(ResourceType::Topic, name, key, Some(value)));
            }
        }
        Some(Arc::new(image))
    }

    fn overrides(plan: &Plan, name: &str) -> Values {
        Values::clone(&plan.image().topic(name).expect("it was made").overrides)
    }

    #[test]
    fn a_topic_of_kafkas_has_its_settings_all_partitions_and_later_epochs() {
        let never = Uuid([8; 16]);
        let settings = [("cleanup.policy", "compact"), ("message.format.version", "3.0")];
        let kafka = kafka(&[("t", ID, &settings), ("never.written", never, &[])]);
        let mut plan = empty();
        let summary = plan.take_over(&TakeOver { topics: vec![found("t", ID, &[Some(3)])], kafka, was_told: false });
        assert_eq!(overrides(&plan, "t"), values(&[("cleanup.policy", "compact")]));
        assert_eq!(summary.dropped.text().as_deref(), Some("message.format.version=3.0"));
        let epochs = |name| -> Vec<i32> {
            plan.image().topic(name).expect("there").partitions.iter().map(|partition| partition.leader_epoch).collect()
        };
        assert_eq!((epochs("t"), epochs("never.written").len()), (vec![6, 0], 2));
        assert_eq!(summary.empty, ["t-1", "never.written-0", "never.written-1"]);
    }

    #[test]
    fn retention_is_disabled_for_a_topic_with_unknown_settings() {
        let topics = vec![found("t", ID, &[Some(0), Some(0)]), found(OFFSETS, Uuid([8; 16]), &[Some(0)])];
        let mut plan = empty();
        let summary = plan.take_over(&TakeOver { topics, ..TakeOver::default() });
        assert_eq!(overrides(&plan, "t"), values(&[("retention.bytes", "-1"), ("retention.ms", "-1")]));
        assert!(plan.image().topic(OFFSETS).expect("there").settings.cleanup_policy.compact);
        assert_eq!(summary.without_settings, (vec!["t".to_owned()], 2));
    }

    #[test]
    fn a_sparse_internal_topic_gets_its_configured_partition_count() {
        for (name, first, count) in
            [(OFFSETS, None, 50), (TRANSACTIONS_TOPIC, None, 50), (OFFSETS, Some(0), 2), ("t", None, 2)]
        {
            let mut plan = empty();
            plan.take_over(&TakeOver { topics: vec![found(name, ID, &[first, Some(0)])], ..TakeOver::default() });
            assert_eq!(plan.image().topic(name).unwrap().partitions.len(), count, "{name}");
        }
    }

    #[test]
    fn producer_ids_that_only_a_coordinator_may_know_are_skipped() {
        for (name, next) in [("t", 5_000), (TRANSACTIONS_TOPIC, 4_294_972_000)] {
            let mut plan = empty();
            plan.take_over_all(
                &TakeOver { topics: vec![found(name, ID, &[Some(0)])], ..TakeOver::default() },
                Some(4_200),
            );
            assert_eq!(plan.image().next_producer_id(), next);
        }
    }

    #[test]
    fn what_was_deleted_here_does_not_come_back_from_kafkas_metadata() {
        let take_over = || TakeOver { kafka: kafka(&[("t", ID, &[])]), ..TakeOver::default() };
        let mut plan = empty();
        plan.take_over(&take_over());
        let topic = Arc::clone(plan.image().topic("t").expect("taken"));
        plan.delete_topic(&topic).expect("it may go");
        let (_, image) = plan.finish().expect("there are records");
        let mut next = Plan::new(image);
        assert!(next.take_over(&take_over()).taken.is_empty());
        assert!(next.image().topic("t").is_none());
    }

    #[test]
    fn a_topic_that_was_taken_in_part_gets_the_rest() {
        let mut plan = empty();
        let all =
            |count: usize| TakeOver { topics: vec![found("t", ID, &vec![Some(0); count])], ..TakeOver::default() };
        plan.take_over(&all(1));
        assert_eq!(plan.take_over(&all(3)).taken, [ID]);
        assert_eq!(plan.image().topic("t").expect("there").partitions.len(), 3);
        assert!(plan.take_over(&all(3)).taken.is_empty());
    }

    #[test]
    fn offsets_of_groups_are_compacted_whatever_was_found_and_stay_so() {
        let mut plan = empty();
        plan.push(record::topic(OFFSETS, ID));
        // The state left by a release that did not read Kafka's configuration.
        plan.push_configs(ResourceType::Topic, OFFSETS, &Values::new(), &values(&NO_RETENTION[..]));
        assert_eq!(plan.repair_internal_topics(), [OFFSETS]);
        assert!(plan.image().topic(OFFSETS).expect("there").settings.cleanup_policy.compact);
        assert!(plan.repair_internal_topics().is_empty(), "once");
        let target = ConfigResource::Topic(OFFSETS.to_owned());
        let mut alter = |pairs: &[(&str, &str)]| {
            plan.alter_configs(&target, &ConfigChange::Replace(values(pairs))).map_err(|rejection| rejection.message)
        };
        let refused = alter(&[("retention.ms", "1000")]).expect_err("it would delete offsets");
        assert!(refused.contains("cleanup.policy must have compact"), "{refused}");
        assert_eq!(alter(&[("cleanup.policy", "compact,delete"), ("retention.ms", "1000")]), Ok(()));
    }
}
