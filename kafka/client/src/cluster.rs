//! Cluster metadata: brokers, topics, partitions and leaders. A [`Cluster`] is a snapshot, and the caller decides when
//! to refresh it.

use super::{Address, Client, Error};
use protocol::btree::CollectBTree;
use protocol::messages::metadata::{MetadataRequestTopic, MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{MetadataRequest, MetadataResponse};
use protocol::{ErrorCode, Uuid};

/// The topics of a Metadata request.
#[derive(Clone, Copy, Debug)]
pub enum Topics<'a> {
    /// Brokers only.
    None,
    /// Every topic.
    All,
    /// These topics, without automatic creation.
    Named(&'a [&'a str]),
    /// These topics. The broker creates missing ones if `auto.create.topics.enable` is set.
    Create(&'a [&'a str]),
}

/// A snapshot of the cluster's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// The cluster's id.
    pub id: Option<String>,
    /// The controller id. KRaft clusters report any broker, which forwards controller requests.
    pub controller: i32,
    /// The brokers, sorted by id.
    pub brokers: Vec<Broker>,
    /// The topics that exist, sorted by name.
    pub topics: Vec<Topic>,
    /// The topic names in response order, which some of Kafka's tools keep in their output.
    pub as_answered: Vec<String>,
    /// The requested topics for which the broker returned an error.
    pub failed: Vec<TopicError>,
}

/// One broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// Its id.
    pub id: i32,
    /// Its advertised address.
    pub address: Address,
    /// Its rack, if it has one.
    pub rack: Option<String>,
}

/// One topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id; zero from brokers before Kafka 2.8.
    pub id: Uuid,
    /// Whether it is an internal topic, such as `__consumer_offsets`.
    pub is_internal: bool,
    /// The partitions, sorted by index.
    pub partitions: Vec<Partition>,
}

/// One partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// Its index within the topic.
    pub index: i32,
    /// The leader's broker id, or `None` if the partition is offline.
    pub leader: Option<i32>,
    /// The leader epoch, or −1 if the broker does not report it.
    pub leader_epoch: i32,
    /// The replicas, with the preferred leader first.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The offline replicas.
    pub offline: Vec<i32>,
}

/// A topic name and a partition index. It is displayed as `orders-0`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names are Kafka's terms")]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

impl TopicPartition {
    /// This partition of `topic`.
    pub fn new(topic: &str, partition: i32) -> Self {
        TopicPartition { topic: topic.to_owned(), partition }
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A topic for which Metadata returned an error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicError {
    /// Its name.
    pub name: String,
    /// Kafka's error code.
    pub code: i16,
}

impl Client {
    /// Fetches metadata. A topic that does not exist is listed in [`Cluster::failed`], and does not fail the call.
    pub fn metadata(&mut self, topics: Topics<'_>) -> Result<Cluster, Error> {
        let request = MetadataRequest {
            topics: topics.request_topics(),
            allow_auto_topic_creation: matches!(topics, Topics::Create(_)),
            include_cluster_authorized_operations: false,
            include_topic_authorized_operations: false,
        };
        let reply = match self.any(&request) {
            // The lost connection has been dropped, so a second attempt can reach another broker.
            Err(Error::Lost { .. }) if self.has_several_brokers() => self.any(&request)?,
            reply => reply?,
        };
        let response = reply.read();
        Error::check(response.error_code, None, || "metadata".to_owned())?;
        let cluster = Cluster::new(&response);
        self.brokers = cluster.brokers.iter().map(|broker| (broker.id, broker.address.clone())).collect_map();
        Ok(cluster)
    }

    /// Fetches metadata for the named topics. The names may contain duplicates.
    pub(crate) fn metadata_of(&mut self, names: &mut dyn Iterator<Item = &str>) -> Result<Cluster, Error> {
        self.metadata(Topics::Named(&Vec::from_iter(names.collect_set())))
    }

    /// The existing topic whose name is most similar to `name`, for a "did you mean" hint. Returns `None` if no name is
    /// close enough, or if the metadata request fails.
    pub fn nearest_topic(&mut self, name: &str) -> Option<String> {
        let all = self.metadata(Topics::All).ok()?;
        let names = all.topics.iter().filter(|topic| !topic.is_internal).map(|topic| topic.name.as_str());
        crate::suggest::nearest(name, names.filter(|known| *known != name)).map(str::to_owned)
    }
}

impl Topics<'_> {
    fn request_topics(&self) -> Option<Vec<MetadataRequestTopic<'_>>> {
        let row =
            |name: &&'_ str| MetadataRequestTopic { topic_id: Uuid::default(), name: Some((*name).to_owned().into()) };
        match self {
            Topics::None => Some(Vec::new()),
            Topics::All => None,
            Topics::Named(names) | Topics::Create(names) => Some(names.iter().map(row).collect()),
        }
    }
}

impl Cluster {
    fn new(response: &MetadataResponse<'_>) -> Self {
        let (mut topics, mut failed) = (Vec::new(), Vec::new());
        for topic in &response.topics {
            match topic.error_code {
                0 => topics.push(Topic::new(topic)),
                code => failed.push(TopicError { name: name_of(topic), code }),
            }
        }
        let as_answered = topics.iter().map(|topic: &Topic| topic.name.clone()).collect();
        crate::sort::by(&mut topics, |a, b| a.name.cmp(&b.name));
        Cluster {
            id: response.cluster_id.as_deref().map(str::to_owned),
            controller: response.controller_id,
            brokers: brokers(response),
            topics,
            as_answered,
            failed,
        }
    }

    /// A topic by its name.
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok().map(|at| &self.topics[at])
    }

    /// Whether a requested topic does not exist.
    pub fn is_missing(&self, name: &str) -> bool {
        let code = ErrorCode::UnknownTopicOrPartition.code();
        self.failed.iter().any(|failed| failed.name == name && failed.code == code)
    }

    /// The topic, or the error that the broker returned for it.
    pub fn require(&self, name: &str) -> Result<&Topic, Error> {
        if let Some(failed) = self.failed.iter().find(|failed| failed.name == name) {
            Error::check(failed.code, None, || format!("topic `{name}`"))?;
        }
        let missing = || Error::refused(ErrorCode::UnknownTopicOrPartition, format!("topic `{name}`"));
        self.topic(name).ok_or_else(missing)
    }

    /// The leader of a partition. Fails if the partition is unknown or has no leader.
    pub fn leader(&self, topic: &str, partition: i32) -> Result<i32, Error> {
        let refuse = |code: ErrorCode| Error::refused(code, format!("{topic}-{partition}"));
        let all = &self.require(topic)?.partitions;
        let at = all.binary_search_by_key(&partition, |found| found.index);
        let found = &all[at.map_err(|_| refuse(ErrorCode::UnknownTopicOrPartition))?];
        found.leader.ok_or_else(|| refuse(ErrorCode::LeaderNotAvailable))
    }
}

fn name_of(topic: &MetadataResponseTopic<'_>) -> String {
    topic.name.as_deref().unwrap_or_default().to_owned()
}

fn brokers(response: &MetadataResponse<'_>) -> Vec<Broker> {
    let mut brokers: Vec<Broker> = response
        .brokers
        .iter()
        .map(|broker| Broker {
            id: broker.node_id,
            // A port outside 16 bits is unusable. With port 0, connecting fails with a message that names the host.
            address: Address::new(broker.host.to_string(), u16::try_from(broker.port).unwrap_or(0)),
            rack: broker.rack.as_deref().map(str::to_owned),
        })
        .collect();
    crate::sort::by_key(&mut brokers, |broker| broker.id);
    brokers
}

impl Topic {
    pub(crate) fn new(topic: &MetadataResponseTopic<'_>) -> Self {
        let mut partitions: Vec<Partition> = topic.partitions.iter().map(Partition::new).collect();
        crate::sort::by_key(&mut partitions, |partition| partition.index);
        Topic { name: name_of(topic), id: topic.topic_id, is_internal: topic.is_internal, partitions }
    }
}

impl Partition {
    fn new(partition: &MetadataResponsePartition) -> Self {
        Partition {
            index: partition.partition_index,
            leader: Some(partition.leader_id).filter(|id| *id >= 0),
            leader_epoch: partition.leader_epoch,
            replicas: partition.replica_nodes.clone(),
            isr: partition.isr_nodes.clone(),
            offline: partition.offline_replicas.clone(),
        }
    }
}

/// Groups values by key, as requests group partitions by topic. Keys are sorted, and values keep their order.
pub fn grouped<K: Ord, V>(pairs: impl IntoIterator<Item = (K, V)>) -> Vec<(K, Vec<V>)> {
    let mut pairs = Vec::from_iter(pairs);
    crate::sort::by(&mut pairs, |a, b| a.0.cmp(&b.0));

    let mut groups: Vec<(K, Vec<V>)> = Vec::new();
    for (key, value) in pairs {
        match groups.last_mut() {
            Some((last, values)) if *last == key => values.push(value),
            _ => groups.push((key, vec![value])),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::messages::metadata::MetadataResponseBroker;

    fn sample_cluster() -> Cluster {
        let partition = |partition_index, leader_id| MetadataResponsePartition {
            partition_index,
            leader_id,
            ..MetadataResponsePartition::default()
        };
        Cluster::new(&MetadataResponse {
            brokers: vec![
                MetadataResponseBroker { node_id: 2, host: "b".into(), port: 2, rack: None },
                MetadataResponseBroker { node_id: 1, host: "a".into(), port: 1, rack: Some("r".into()) },
            ],
            topics: vec![
                MetadataResponseTopic {
                    name: Some("z".into()),
                    partitions: vec![partition(1, -1), partition(0, 2)],
                    ..MetadataResponseTopic::default()
                },
                MetadataResponseTopic { error_code: 17, name: Some("a/b".into()), ..MetadataResponseTopic::default() },
            ],
            ..MetadataResponse::default()
        })
    }

    #[test]
    fn brokers_and_partitions_are_in_order() {
        let cluster = sample_cluster();
        assert_eq!(cluster.brokers.iter().map(|broker| broker.id).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(cluster.topics[0].partitions.iter().map(|p| p.index).collect::<Vec<_>>(), [0, 1]);
    }

    #[test]
    fn leader_lookup_returns_the_leader_or_an_error_code() {
        let cluster = sample_cluster();
        let code = |topic, partition| cluster.leader(topic, partition).map_err(|error| error.code().unwrap());
        assert_eq!(code("z", 0), Ok(2));
        assert_eq!(code("z", 1), Err(ErrorCode::LeaderNotAvailable));
        assert_eq!(code("z", 9), Err(ErrorCode::UnknownTopicOrPartition));
        assert_eq!(code("nowhere", 0), Err(ErrorCode::UnknownTopicOrPartition));
        assert_eq!(code("a/b", 0), Err(ErrorCode::InvalidTopicException));
    }
}
