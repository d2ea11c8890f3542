//! Describes topics: their metadata, configs and ongoing reassignments.

#[doc(hidden)]
pub use crate::compat::in_read::*;

use crate::admin::configs::resource::{Entry, Kind, Source, describe_request};
use crate::admin::reassignments;
use crate::{Client, Cluster, Error, Partition, Topic, TopicPartition, Topics};
use protocol::messages::describe_topic_partitions::{Cursor, DescribeTopicPartitionsResponsePartition, TopicRequest};
use protocol::messages::list_partition_reassignments::ListPartitionReassignmentsTopics;
use protocol::messages::metadata::MetadataRequestTopic;
use protocol::messages::{DescribeTopicPartitionsRequest, ListPartitionReassignmentsRequest, MetadataRequest};
use protocol::{ErrorCode, Uuid};
use std::collections::{BTreeMap, HashMap};

/// The default number of partitions per DescribeTopicPartitions response.
pub const PARTITIONS_PER_PAGE: i32 = 2000;

/// A topic with all that a description shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    /// Name, id, partitions.
    pub topic: Topic,
    /// The eligible leader replicas, by partition. Empty if the broker does not report them.
    pub elr: BTreeMap<i32, Elr>,
    /// Every config with its value, in the broker's order.
    pub configs: Vec<Entry>,
    /// The ongoing reassignments, by partition.
    pub moving: BTreeMap<i32, OngoingReassignment>,
}

/// An ongoing reassignment of one partition (KIP-455).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OngoingReassignment {
    /// All replicas, including those being added and removed.
    pub replicas: Vec<i32>,
    /// The replicas being added.
    pub adding: Vec<i32>,
    /// The replicas being removed.
    pub removing: Vec<i32>,
}

/// Replicas that may lead although they are not in sync (KIP-966).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Elr {
    /// The eligible leader replicas (ELR).
    pub eligible: Vec<i32>,
    /// The last known ELR.
    pub last_known: Vec<i32>,
}

/// A topic, and the eligible replicas of its partitions.
type WithElr = (Topic, BTreeMap<i32, Elr>);

impl OngoingReassignment {
    /// The replicas once the move is complete.
    pub fn target(&self) -> Vec<i32> {
        self.replicas.iter().copied().filter(|id| !self.removing.contains(id)).collect()
    }
}

impl Described {
    /// A partition's replication factor, without the replicas that a reassignment is adding.
    pub fn replica_count(&self, partition: &Partition) -> usize {
        let moves = |moving: &&OngoingReassignment| {
            moving.adding.iter().chain(&moving.removing).any(|id| partition.replicas.contains(id))
        };
        match self.moving.get(&partition.index).filter(moves) {
            Some(moving) => moving.replicas.len().saturating_sub(moving.adding.len()),
            None => partition.replicas.len(),
        }
    }

    /// The settings that differ from the defaults, on the topic or on the broker.
    pub fn overrides(&self) -> impl Iterator<Item = &Entry> {
        self.configs.iter().filter(|setting| setting.source != Source::DEFAULT)
    }

    /// A setting's value.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.configs.iter().find(|setting| setting.name == name)?.value.as_deref()
    }

    /// `min.insync.replicas`.
    pub fn min_isr(&self) -> usize {
        self.value("min.insync.replicas").and_then(|value| value.parse().ok()).unwrap_or(1)
    }
}

/// The filters for unhealthy partitions that `kafka-topics --describe` has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionFilter {
    /// Fewer replicas in sync than there are.
    UnderReplicated,
    /// Fewer in sync than `min.insync.replicas`.
    UnderMinIsr,
    /// Exactly as many in sync as `min.insync.replicas`.
    AtMinIsr,
    /// The partition has no leader, or its leader is down.
    Unavailable,
}

impl PartitionFilter {
    /// Whether a partition matches this filter.
    pub fn is_that_of(self, topic: &Described, partition: &Partition, cluster: &Cluster) -> bool {
        let is_alive = |id: i32| cluster.brokers.iter().any(|broker| broker.id == id);
        let min_isr = topic.min_isr();
        match self {
            PartitionFilter::UnderReplicated => partition.isr.len() < topic.replica_count(partition),
            PartitionFilter::UnderMinIsr => partition.leader.is_none() || partition.isr.len() < min_isr,
            PartitionFilter::AtMinIsr => partition.isr.len() == min_isr,
            PartitionFilter::Unavailable => !partition.leader.is_some_and(is_alive),
        }
    }
}

/// Describes topics in the order of `names`. Uses paginated DescribeTopicPartitions requests if the broker supports
/// them.
pub fn by_name(client: &mut Client, names: &[&str], page_size: i32) -> Result<Vec<Described>, Error> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let topics = partitions(client, names, page_size)?;
    complete(client, topics)
}

/// Describes topics without their reassignments, which only the controller knows.
pub fn without_controller(client: &mut Client, names: &[&str]) -> Result<Vec<Described>, Error> {
    let topics = partitions(client, names, PARTITIONS_PER_PAGE)?;
    with_configs(client, topics)
}

/// Adds the ongoing reassignments.
pub(crate) fn add_reassignments(client: &mut Client, topics: &mut [Described]) -> Result<(), Error> {
    let mut moving: HashMap<String, BTreeMap<i32, OngoingReassignment>> = HashMap::new();
    for (at, it) in list_reassignments(client, topics)? {
        moving.entry(at.topic).or_default().insert(at.partition, it);
    }
    for described in topics {
        described.moving = moving.remove(&described.topic.name).unwrap_or_default();
    }
    Ok(())
}

fn partitions(client: &mut Client, names: &[&str], page_size: i32) -> Result<Vec<WithElr>, Error> {
    let pages = client.bootstrap_connection()?.supported_versions().has(DescribeTopicPartitionsRequest::KEY);
    match pages {
        true => paged(client, names, page_size),
        false => {
            let cluster = client.metadata(Topics::Named(names))?;
            let found = names.iter().map(|name| Ok((cluster.require(name)?.clone(), BTreeMap::new())));
            found.collect()
        }
    }
}

/// Describes a topic by its id; none if there is no such topic.
pub fn by_id(client: &mut Client, id: Uuid) -> Result<Option<Described>, Error> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { topic_id: id, name: None }]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let reply = client.any(&request)?;
    let response = reply.read();
    let Some(found) = response.topics.first() else { return Ok(None) };
    if found.error_code == ErrorCode::UnknownTopicId.code() {
        return Ok(None);
    }
    Error::check(found.error_code, None, || format!("topic id {id}"))?;
    let topic = (Topic::new(found), BTreeMap::new());
    Ok(complete(client, vec![topic])?.pop())
}

/// Sends DescribeTopicPartitions requests until the last page.
fn paged(client: &mut Client, names: &[&str], page_size: i32) -> Result<Vec<WithElr>, Error> {
    let mut found: HashMap<String, WithElr> = HashMap::new();
    // The broker responds in topic name order, whatever the request's order, and its cursor relies on that.
    let mut sorted = names.to_vec();
    crate::sort::ascending(&mut sorted);
    let mut next: Option<(String, i32)> = None;
    loop {
        let from = next.as_ref().map_or("", |(topic, _)| topic.as_str());
        let left = sorted.iter().filter(|name| **name >= from);
        let request = DescribeTopicPartitionsRequest {
            topics: left.map(|name| TopicRequest { name: (*name).into() }).collect(),
            response_partition_limit: page_size,
            cursor: next
                .as_ref()
                .map(|(topic, partition)| Cursor { topic_name: topic.as_str().into(), partition_index: *partition }),
        };
        let reply = client.any(&request)?;
        let response = reply.read();
        for topic in &response.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            Error::check(topic.error_code, None, || format!("topic `{name}`"))?;
            let empty = || Topic {
                name: name.to_owned(),
                id: topic.topic_id,
                is_internal: topic.is_internal,
                partitions: Vec::new(),
            };
            let (into, elr) = found.entry(name.to_owned()).or_insert_with(|| (empty(), BTreeMap::new()));
            into.partitions.extend(topic.partitions.iter().map(partition));
            elr.extend(topic.partitions.iter().filter_map(|row| Some((row.partition_index, eligible(row)?))));
        }
        let next_cursor =
            response.next_cursor.as_ref().map(|cursor| (cursor.topic_name.to_string(), cursor.partition_index));
        // A cursor that does not advance would request the same page forever.
        if next_cursor.is_none() || next_cursor <= next {
            break;
        }
        next = next_cursor;
    }
    names.iter().map(|name| found.remove(*name).ok_or_else(|| missing(name))).collect()
}

fn missing(name: &str) -> Error {
    Error::refused(ErrorCode::UnknownTopicOrPartition, format!("topic `{name}`"))
}

fn partition(row: &DescribeTopicPartitionsResponsePartition) -> Partition {
    Partition {
        index: row.partition_index,
        leader: Some(row.leader_id).filter(|id| *id >= 0),
        leader_epoch: row.leader_epoch,
        replicas: row.replica_nodes.clone(),
        isr: row.isr_nodes.clone(),
        offline: row.offline_replicas.clone(),
    }
}

fn eligible(row: &DescribeTopicPartitionsResponsePartition) -> Option<Elr> {
    let last_known = row.last_known_elr.clone().unwrap_or_default();
    Some(Elr { eligible: row.eligible_leader_replicas.clone()?, last_known })
}

/// Adds configs and reassignments, with one request each.
fn complete(client: &mut Client, topics: Vec<WithElr>) -> Result<Vec<Described>, Error> {
    let mut described = with_configs(client, topics)?;
    add_reassignments(client, &mut described)?;
    Ok(described)
}

fn with_configs(client: &mut Client, topics: Vec<WithElr>) -> Result<Vec<Described>, Error> {
    let mut configs = configs(client, topics.iter().map(|(topic, _)| topic))?;
    let described = topics.into_iter().map(|(topic, elr)| {
        let configs = configs.remove(&topic.name).unwrap_or_default();
        Described { topic, elr, configs, moving: BTreeMap::new() }
    });
    Ok(described.collect())
}

/// All configs of the topics, by topic name.
pub fn configs<'a>(
    client: &mut Client,
    topics: impl Iterator<Item = &'a Topic>,
) -> Result<HashMap<String, Vec<Entry>>, Error> {
    let request = describe_request(Kind::Topics.code(), topics.map(|topic| topic.name.as_str()));
    let reply = client.any(&request)?;
    let mut configs = HashMap::new();
    for result in reply.read().results {
        let name = &result.resource_name;
        Error::check(result.error_code, result.error_message.as_deref(), || format!("the settings of topic `{name}`"))?;
        configs.insert(name.to_string(), result.configs.iter().map(Entry::new).collect());
    }
    Ok(configs)
}

/// The ongoing reassignments of `topics`. As in Kafka's tool, the list is empty if the broker cannot report them.
fn list_reassignments(
    client: &mut Client,
    topics: &[Described],
) -> Result<Vec<(TopicPartition, OngoingReassignment)>, Error> {
    if !client.bootstrap_connection()?.supported_versions().has(ListPartitionReassignmentsRequest::KEY) {
        return Ok(Vec::new());
    }
    let asked = topics.iter().map(|Described { topic, .. }| ListPartitionReassignmentsTopics {
        name: topic.name.as_str().into(),
        partition_indexes: topic.partitions.iter().map(|partition| partition.index).collect(),
    });
    let request = ListPartitionReassignmentsRequest { topics: Some(asked.collect()), ..reassignments::request(client) };
    match reassignments::listed_in(client.any(&request)?.read()) {
        // A principal that may describe topics may still lack DESCRIBE on the cluster.
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Ok(Vec::new()),
        // Without a controller no reassignment progresses, and the rest of the description matters most. Kafka's tool
        // fails here.
        Err(error) if error.is_retriable() => Ok(Vec::new()),
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(min_isr: &str) -> Described {
        let setting = Entry { name: "min.insync.replicas".into(), value: Some(min_isr.into()), ..Entry::default() };
        Described {
            topic: Topic { name: "t".into(), ..Topic::default() },
            elr: BTreeMap::new(),
            configs: vec![setting],
            moving: BTreeMap::from([(
                7,
                OngoingReassignment { replicas: vec![1, 2, 3], adding: vec![3], removing: vec![1] },
            )]),
        }
    }

    fn partition(index: i32, replicas: &[i32], isr: &[i32]) -> Partition {
        let (replicas, isr) = (replicas.to_vec(), isr.to_vec());
        Partition { index, leader: Some(1), leader_epoch: 0, replicas, isr, offline: vec![] }
    }

    #[test]
    fn filters_match_unhealthy_partitions() {
        let broker = crate::Broker { id: 1, address: "a:1".parse().unwrap(), rack: None };
        let cluster = Cluster { controller: 1, brokers: vec![broker], ..Cluster::default() };
        let healthy = partition(0, &[1, 2], &[1, 2]);
        let under_replicated = partition(0, &[1, 2], &[1]);
        let leaderless = Partition { leader: None, isr: vec![], ..healthy.clone() };
        let dead_leader = Partition { leader: Some(9), ..healthy.clone() };
        for (trouble, min_isr, expect) in [
            (PartitionFilter::UnderReplicated, "1", [false, true, true, false]),
            (PartitionFilter::UnderMinIsr, "2", [false, true, true, false]),
            (PartitionFilter::UnderMinIsr, "1", [false, false, true, false]),
            (PartitionFilter::AtMinIsr, "2", [true, false, false, true]),
            (PartitionFilter::AtMinIsr, "1", [false, true, false, false]),
            (PartitionFilter::Unavailable, "1", [false, false, true, true]),
        ] {
            let topic = described(min_isr);
            let got = [&healthy, &under_replicated, &leaderless, &dead_leader]
                .map(|p| trouble.is_that_of(&topic, p, &cluster));
            assert_eq!(got, expect, "{trouble:?} with min.insync.replicas={min_isr}");
        }
    }

    #[test]
    fn a_reassignment_does_not_raise_the_replication_factor() {
        let topic = described("1");
        assert_eq!(topic.replica_count(&partition(7, &[1, 2, 3], &[1, 2])), 2, "while they move");
        assert_eq!(
            topic.replica_count(&partition(7, &[4, 5, 6], &[4])),
            3,
            "when the move is over and the list is old"
        );
        assert_eq!(topic.replica_count(&partition(0, &[1, 2, 3], &[1])), 3, "where nothing moves");
    }
}
