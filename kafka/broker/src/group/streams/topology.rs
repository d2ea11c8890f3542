//! The topology that an application declares. `layout` derives its tasks from the existing topics.

use crate::group::limits::TOPOLOGY_ENTRY_BYTES;
use crate::group::modern::records::VERSION;
use crate::group::records::prefixed;
use crate::metadata::hash::java_hash;
use protocol::btree::CollectBTree;
use protocol::messages::streams_group_records::{self as wire, StreamsGroupTopologyValue};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// An immutable topology.
#[derive(Debug)]
pub(crate) struct Topology {
    pub(crate) epoch: i32,
    /// In the order in which Kafka visits them.
    pub(crate) subtopologies: Vec<Subtopology>,
    /// Indexes into `subtopologies` by id.
    pub(crate) by_id: BTreeMap<Arc<str>, usize>,
    /// Indexes of the subtopologies that consume each topic.
    pub(super) readers: HashMap<Arc<str>, Vec<usize>>,
    /// Every topic that it names.
    pub(crate) topics: BTreeSet<Arc<str>>,
    /// The value of its record. Kafka compares that with each joining member's topology, so its order is preserved.
    pub(super) encoded: Vec<u8>,
    /// Estimated bytes in memory.
    pub(super) bytes: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Subtopology {
    pub(crate) id: Arc<str>,
    /// Input topics that the user creates.
    pub(crate) sources: BTreeSet<Arc<str>>,
    pub(crate) repartition_sources: BTreeMap<Arc<str>, InternalTopic>,
    pub(crate) repartition_sinks: BTreeSet<Arc<str>>,
    pub(crate) changelogs: BTreeMap<Arc<str>, InternalTopic>,
    /// Sets of input topics that must have equal partition counts.
    pub(super) copartition_groups: Vec<BTreeSet<Arc<str>>>,
}

/// A topic that the broker creates for the application.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct InternalTopic {
    /// 0 derives the count from the topology.
    pub(crate) partitions: i32,
    /// 0 is the broker's default.
    pub(crate) replication_factor: i16,
    pub(crate) configs: BTreeMap<String, String>,
}

impl Topology {
    pub(crate) fn new(value: &StreamsGroupTopologyValue<'_>) -> Self {
        let mut subtopologies: Vec<Subtopology> = value.subtopologies.iter().map(Subtopology::new).collect();

        // The partition counts that Kafka derives depend on the iteration order of its HashMap. Topics that it created
        // must fit ours.
        let buckets = (subtopologies.len() * 4).div_ceil(3).next_power_of_two().max(16);
        subtopologies.sort_by_cached_key(|subtopology| {
            let hash = java_hash(&subtopology.id).cast_unsigned();
            (hash ^ hash >> 16) as usize % buckets
        });

        let mut readers: HashMap<Arc<str>, Vec<usize>> = HashMap::new();
        let mut topics = BTreeSet::new();
        for (index, it) in subtopologies.iter().enumerate() {
            it.inputs().for_each(|topic| readers.entry(topic.clone()).or_default().push(index));
            topics.extend(it.inputs().chain(&it.repartition_sinks).chain(it.changelogs.keys()).cloned());
        }

        let by_id = subtopologies.iter().map(|it| it.id.clone()).zip(0..).collect_map();
        let encoded = prefixed(VERSION, |w| value.encode(w, VERSION));
        let bytes = 2 * encoded.len() + entry_count(value) * TOPOLOGY_ENTRY_BYTES;
        Topology { epoch: value.epoch, subtopologies, by_id, readers, topics, encoded, bytes }
    }

    pub(super) fn find(&self, id: &str) -> Option<&Subtopology> {
        self.by_id.get(id).map(|index| &self.subtopologies[*index])
    }

    /// All repartition and changelog topics. One that several subtopologies name is repeated.
    pub(super) fn internal_topics(&self) -> impl Iterator<Item = (&Arc<str>, &InternalTopic)> {
        self.subtopologies.iter().flat_map(|it| it.repartition_sources.iter().chain(&it.changelogs))
    }
}

impl PartialEq for Topology {
    fn eq(&self, other: &Self) -> bool {
        self.epoch == other.epoch
            && self.subtopologies.len() == other.subtopologies.len()
            && self.subtopologies.iter().all(|it| other.find(&it.id) == Some(it))
    }
}

impl Eq for Topology {}

impl Subtopology {
    fn new(value: &wire::Subtopology<'_>) -> Self {
        let sources: Vec<Arc<str>> = value.source_topics.iter().map(|name| Arc::from(&**name)).collect();
        let repartitions: Vec<_> = value.repartition_source_topics.iter().map(internal_topic).collect();

        let copartitioned = |group: &wire::CopartitionGroup| {
            let external = group.source_topics.iter().filter_map(|at| sources.get(usize::try_from(*at).ok()?));
            let internal =
                group.repartition_source_topics.iter().filter_map(|at| repartitions.get(usize::try_from(*at).ok()?));
            external.chain(internal.map(|(name, _)| name)).cloned().collect_set()
        };
        Subtopology {
            id: Arc::from(&*value.subtopology_id),
            copartition_groups: value.copartition_groups.iter().map(copartitioned).collect(),
            sources: sources.into_iter().collect_set(),
            repartition_sources: repartitions.into_iter().collect_map(),
            repartition_sinks: value.repartition_sink_topics.iter().map(|name| Arc::from(&**name)).collect_set(),
            changelogs: value.state_changelog_topics.iter().map(internal_topic).collect_map(),
        }
    }

    /// The topics that its tasks consume.
    pub(super) fn inputs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.sources.iter().chain(self.repartition_sources.keys())
    }
}

fn internal_topic(info: &wire::TopicInfo<'_>) -> (Arc<str>, InternalTopic) {
    let configs = info.topic_configs.iter().map(|it| (it.key.to_string(), it.value.to_string())).collect_map();
    let topic = InternalTopic { partitions: info.partitions, replication_factor: info.replication_factor, configs };
    (Arc::from(&*info.name), topic)
}

/// The number of list elements in a topology, at any depth.
pub(super) fn entry_count(value: &StreamsGroupTopologyValue<'_>) -> usize {
    let count = |it: &wire::Subtopology<'_>| {
        let internal = it.state_changelog_topics.iter().chain(&it.repartition_source_topics);
        let groups = it.copartition_groups.iter();
        1 + it.source_topics.len()
            + it.repartition_sink_topics.len()
            + internal.map(|topic| 1 + topic.topic_configs.len()).sum::<usize>()
            + groups.map(|group| 1 + group.source_topics.len() + group.repartition_source_topics.len()).sum::<usize>()
    };
    value.subtopologies.iter().map(count).sum()
}
