//! Derives a topology's tasks, and the partition counts of its internal topics, from the existing topics. This is a
//! pure function with the results of Kafka's `InternalTopicManager`, in O(n log n) of the topology's size.
//!
//! A fixed partition count of a repartition topic affects only the topics that are copartitioned with it. Kafka also
//! applies it to joins of other repartition topics, so after a return to Kafka it reports status 2 if Ringlog created
//! those with another count.

use super::status::{Status, StatusCode, summarize};
use super::topology::{Subtopology, Topology};
use crate::group::limits::{STREAMS_TASKS_MAX, TASK_PARTITIONS_MAX};
use crate::group::modern::{GroupError, hash_topics, partition_count};
use crate::metadata::MetadataImage;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Layout {
    /// The hash of the topics that it was derived from.
    pub(super) metadata_hash: i64,
    /// The number of tasks of each subtopology, by index. Empty if source topics are missing or incorrectly
    /// partitioned.
    pub(super) task_counts: Vec<i32>,
    /// The sum over all tasks of their input and changelog partitions.
    pub(super) task_partitions: usize,
    /// The partition count that each internal topic must have.
    pub(crate) partitions: HashMap<Arc<str>, i32>,
    /// Internal topics to be created.
    pub(super) missing: BTreeSet<Arc<str>>,
    /// Why no task can be assigned.
    pub(super) obstacle: Option<Status>,
}

enum Failure {
    /// The topics do not fit the topology. Members wait for that to change.
    Topics(Status),
    Topology(String),
}

impl Layout {
    /// Fails with STREAMS_INVALID_TOPOLOGY if partition counts cannot be derived or exceed the limits.
    pub(super) fn derive(topology: &Topology, image: &MetadataImage) -> Result<Layout, GroupError> {
        let metadata_hash = hash_topics(image, &topology.topics);
        match (Counts { topology, image, decided: HashMap::new() }).into_layout() {
            Ok(layout) => Ok(Layout { metadata_hash, ..layout }),
            Err(Failure::Topics(status)) => Ok(Layout { metadata_hash, obstacle: Some(status), ..Layout::default() }),
            Err(Failure::Topology(message)) => Err(GroupError::new(ErrorCode::StreamsInvalidTopology, message)),
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.obstacle.is_none()
    }

    pub(super) fn task_count(&self) -> usize {
        self.task_counts.iter().map(|count| count.unsigned_abs() as usize).sum()
    }
}

/// Partition counts while they are being derived.
struct Counts<'a> {
    topology: &'a Topology,
    image: &'a MetadataImage,
    decided: HashMap<Arc<str>, i32>,
}

impl Counts<'_> {
    fn into_layout(mut self) -> Result<Layout, Failure> {
        let subtopologies = &self.topology.subtopologies;
        let sources = subtopologies.iter().flat_map(|it| &it.sources).map(|it| &**it);
        let absent = sources.filter(|it| self.actual(it).is_none()).collect_set();
        if !absent.is_empty() {
            let detail = format!("Source topics {} are missing.", summarize(absent, "additional topics"));
            return Err(Failure::Topics(StatusCode::MissingSourceTopics.with(detail)));
        }

        self.decide_repartition_topics()?;
        for subtopology in subtopologies {
            subtopology.copartition_groups.iter().try_for_each(|group| self.copartition(subtopology, group))?;
        }

        // A subtopology has a task, and its changelogs have a partition, for each partition of its largest input.
        let mut layout = Layout::default();
        for subtopology in subtopologies {
            let no_source = || Failure::Topology(format!("No source topics found for subtopology {}", subtopology.id));
            let tasks = subtopology.inputs().map(|topic| self.count(topic)).max().ok_or_else(no_source)?;
            self.decided.extend(subtopology.changelogs.keys().map(|topic| (topic.clone(), tasks)));
            layout.task_counts.push(tasks);
            layout.task_partitions +=
                tasks.unsigned_abs() as usize * (subtopology.inputs().count() + subtopology.changelogs.len());
        }
        let (tasks, partitions) = (layout.task_count(), layout.task_partitions);
        if tasks > STREAMS_TASKS_MAX || partitions > TASK_PARTITIONS_MAX {
            return Err(Failure::Topology(format!(
                "The topology has {tasks} tasks with {partitions} input and changelog partitions; the limits are \
                 {STREAMS_TASKS_MAX} and {TASK_PARTITIONS_MAX}. Use fewer partitions or split the application."
            )));
        }

        layout.missing = self.missing_internal_topics()?;
        if !layout.missing.is_empty() {
            let detail = format!("Internal topics are missing: {}", summarize(&layout.missing, "additional topics"));
            layout.obstacle = Some(StatusCode::MissingInternalTopics.with(detail));
        }
        Ok(Layout { partitions: self.decided, ..layout })
    }

    fn actual(&self, topic: &str) -> Option<i32> {
        self.image.topic(topic).map(|topic| partition_count(topic))
    }

    /// The count of an input topic, once the repartition topics are decided.
    fn count(&self, topic: &str) -> i32 {
        self.actual(topic).or_else(|| self.decided.get(topic).copied()).unwrap_or(0)
    }

    /// A repartition topic without a fixed count gets that of the largest known input of the first subtopology that
    /// writes to it.
    fn decide_repartition_topics(&mut self) -> Result<(), Failure> {
        let Topology { subtopologies, readers, .. } = self.topology;
        let repartitions = || subtopologies.iter().flat_map(|it| &it.repartition_sources);
        self.decided.extend(
            repartitions().filter(|(_, it)| it.partitions != 0).map(|(name, it)| (name.clone(), it.partitions)),
        );

        // Kafka sweeps over all subtopologies until nothing changes. This queue makes only those visits that can decide
        // something.
        let mut visits = (0..subtopologies.len()).map(|index| (0, index)).collect_set();
        let mut is_done = vec![false; subtopologies.len()];
        while let Some((sweep, index)) = visits.pop_first() {
            if is_done[index] {
                continue;
            }
            let subtopology = &subtopologies[index];
            let internal = subtopology.repartition_sources.keys().filter_map(|it| self.decided.get(it).copied());
            let Some(count) = subtopology.sources.iter().filter_map(|it| self.actual(it)).chain(internal).max() else {
                continue;
            };

            is_done[index] = true;
            for sink in &subtopology.repartition_sinks {
                if !self.decided.contains_key(sink) {
                    self.decided.insert(sink.clone(), count);
                    let next = readers.get(sink).into_iter().flatten();
                    visits.extend(next.map(|reader| (sweep + usize::from(*reader <= index), *reader)));
                }
            }
        }

        let failure = |why| {
            Err(Failure::Topology(format!("Failed to compute number of partitions for all repartition topics{why}")))
        };
        if subtopologies.iter().flat_map(|it| &it.repartition_sinks).any(|sink| !self.decided.contains_key(sink)) {
            failure(". There may be loops in the topology that cannot be resolved.")
        } else if repartitions().any(|(name, _)| !self.decided.contains_key(name)) {
            failure(", because a repartition source topic is never used as a sink topic.")
        } else {
            Ok(())
        }
    }

    /// Gives the repartition topics of a group the count of its source topics, or else of its fixed ones, or else the
    /// largest.
    fn copartition(&mut self, subtopology: &Subtopology, group: &BTreeSet<Arc<str>>) -> Result<(), Failure> {
        let declared = |topic: &Arc<str>| subtopology.repartition_sources.get(topic).map(|it| it.partitions);
        let (internal, external): (Vec<_>, Vec<_>) = group.iter().partition(|topic| declared(topic).is_some());
        let fixed: Vec<_> = internal.iter().copied().filter(|topic| declared(topic) != Some(0)).collect();

        let leading = if external.is_empty() { &fixed } else { &external };
        let largest = || internal.iter().map(|topic| self.count(topic)).max();
        let Some(count) = leading.first().map(|topic| self.count(topic)).or_else(largest) else { return Ok(()) };
        if leading.iter().any(|topic| self.count(topic) != count) {
            let counts = summarize(leading.iter().map(|topic| format!("{topic}={}", self.count(topic))), "more");
            return Err(mismatch(format!(
                "Following topics do not have the same number of partitions: [{{{counts}}}]"
            )));
        }
        if let Some(topic) = fixed.iter().find(|topic| self.count(topic) != count) {
            return Err(mismatch(format!(
                "Number of partitions [{}] of repartition topic [{topic}] doesn't match number of partitions [{count}] of the \
                 source topic.",
                self.count(topic)
            )));
        }

        self.decided.extend(
            internal.into_iter().filter(|topic| declared(topic) == Some(0)).map(|topic| (topic.clone(), count)),
        );
        Ok(())
    }

    fn missing_internal_topics(&self) -> Result<BTreeSet<Arc<str>>, Failure> {
        let mut missing = BTreeSet::new();
        for (topic, _) in self.topology.internal_topics() {
            match (self.decided[topic], self.actual(topic)) {
                (_, None) => _ = missing.insert(topic.clone()),
                (expected, Some(found)) if found != expected => {
                    return Err(mismatch(format!(
                        "Existing topic {topic} has different number of partitions: expected {expected}, found {found}"
                    )));
                }
                (_, Some(_)) => {}
            }
        }
        Ok(missing)
    }
}

fn mismatch(detail: String) -> Failure {
    Failure::Topics(StatusCode::IncorrectlyPartitionedTopics.with(detail))
}
