//! Common Kafka requests for tests and benchmarks. The caller picks the version and does the I/O.
//!
//! Other fields keep the protocol's defaults: `FetchRequest { min_bytes: 1, ..requests::fetch("t", 0, 0) }`.

mod transaction;

pub use transaction::{Transactional, init_producer_id};

use protocol::messages::*;
use protocol::{Records, Uuid};

const TIMEOUT_MS: i32 = 30_000;

/// Produces to one partition with `acks=all`.
pub fn produce<'a>(topic: &'a str, partition: i32, records: &'a [u8]) -> ProduceRequest<'a> {
    produce_many([(topic, partition, records)])
}

/// Produces each `(topic, partition, records)` with `acks=all`.
pub fn produce_many<'a>(entries: impl IntoIterator<Item = (&'a str, i32, &'a [u8])>) -> ProduceRequest<'a> {
    let topic_data = by_topic(
        entries,
        |index, records| produce::PartitionProduceData { index, records: Records::Bytes(records), mirror_at: -1 },
        |name, partition_data| produce::TopicProduceData { name: name.into(), partition_data, ..Default::default() },
    );
    ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data }
}

/// Fetches up to 1 MiB from one partition, without waiting.
pub fn fetch(topic: &str, partition: i32, offset: i64) -> FetchRequest<'_> {
    fetch_many([(topic, partition, offset)], 1 << 20)
}

/// Fetches from each `(topic, partition, offset)`, without waiting.
pub fn fetch_many<'a>(
    entries: impl IntoIterator<Item = (&'a str, i32, i64)>,
    partition_max_bytes: i32,
) -> FetchRequest<'a> {
    let limited = fetch::FetchPartition { partition_max_bytes, ..Default::default() };
    let topics = by_topic(
        entries,
        |partition, fetch_offset| fetch::FetchPartition { partition, fetch_offset, ..limited },
        |name, partitions| fetch::FetchTopic { topic: name.into(), partitions, ..Default::default() },
    );
    FetchRequest { topics, ..Default::default() }
}

/// Fetches from one partition of the topic with this id, from version 13.
pub fn fetch_by_id(topic_id: Uuid, partition: i32, offset: i64, partition_max_bytes: i32) -> FetchRequest<'static> {
    let mut request = fetch_many([("", partition, offset)], partition_max_bytes);
    request.topics[0].topic_id = topic_id;
    request
}

/// Looks up a timestamp as a consumer: -1 is the end of the log and -2 its start.
pub fn list_offsets(topic: &str, partition_index: i32, timestamp: i64) -> ListOffsetsRequest<'_> {
    let partitions = vec![list_offsets::ListOffsetsPartition { partition_index, timestamp, ..Default::default() }];
    let topics = vec![list_offsets::ListOffsetsTopic { name: topic.into(), partitions }];
    ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }
}

/// Describes one topic, and allows the broker to create it.
pub fn metadata(topic: &str) -> MetadataRequest<'_> {
    let topic = metadata::MetadataRequestTopic { name: Some(topic.into()), ..Default::default() };
    MetadataRequest { topics: Some(vec![topic]), ..Default::default() }
}

/// Creates one topic.
pub fn create_topic<'a>(
    name: &'a str,
    num_partitions: i32,
    replication_factor: i16,
    configs: &[(&'a str, &'a str)],
) -> CreateTopicsRequest<'a> {
    use create_topics::{CreatableTopic, CreatableTopicConfig};
    let configs =
        configs.iter().map(|&(k, v)| CreatableTopicConfig { name: k.into(), value: Some(v.into()) }).collect();
    let topic = CreatableTopic { name: name.into(), num_partitions, replication_factor, configs, ..Default::default() };
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }
}

/// Creates one topic that has these replicas for each partition.
pub fn create_assigned_topic<'a>(
    name: &'a str,
    replicas: impl IntoIterator<Item = Vec<i32>>,
    configs: &[(&'a str, &'a str)],
) -> CreateTopicsRequest<'a> {
    let assign =
        |(partition_index, broker_ids)| create_topics::CreatableReplicaAssignment { partition_index, broker_ids };
    let mut request = create_topic(name, -1, -1, configs);
    request.topics[0].assignments = (0..).zip(replicas).map(assign).collect();
    request
}

/// Deletes one topic, up to version 5.
pub fn delete_topic(name: &str) -> DeleteTopicsRequest<'_> {
    DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: TIMEOUT_MS, ..Default::default() }
}

/// Deletes the records below `offset`.
pub fn delete_records(topic: &str, partition_index: i32, offset: i64) -> DeleteRecordsRequest<'_> {
    let partitions = vec![delete_records::DeleteRecordsPartition { partition_index, offset }];
    let topics = vec![delete_records::DeleteRecordsTopic { name: topic.into(), partitions }];
    DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS }
}

/// Commits one offset without being a member of the group.
pub fn offset_commit<'a>(group: &'a str, topic: &'a str, partition: i32, offset: i64) -> OffsetCommitRequest<'a> {
    use offset_commit::{OffsetCommitRequestPartition as Partition, OffsetCommitRequestTopic as Topic};
    let partitions = vec![Partition { partition_index: partition, committed_offset: offset, ..Default::default() }];
    let topics = vec![Topic { name: topic.into(), partitions, ..Default::default() }];
    OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() }
}

/// Reads one committed offset, up to version 7.
pub fn offset_fetch<'a>(group: &'a str, topic: &'a str, partition: i32) -> OffsetFetchRequest<'a> {
    let topic = offset_fetch::OffsetFetchRequestTopic { name: topic.into(), partition_indexes: vec![partition] };
    OffsetFetchRequest { group_id: group.into(), topics: Some(vec![topic]), ..Default::default() }
}

/// Sets configs of one resource and keeps its others.
pub fn set_configs<'a>(
    resource_type: i8,
    name: &'a str,
    configs: &[(&'a str, &'a str)],
) -> IncrementalAlterConfigsRequest<'a> {
    use incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
    const SET: i8 = 0;
    let configs =
        configs.iter().map(|&(k, v)| AlterableConfig { name: k.into(), config_operation: SET, value: Some(v.into()) });
    let resource = AlterConfigsResource { resource_type, resource_name: name.into(), configs: configs.collect() };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}

/// Describes all configs of one resource, with their synonyms.
pub fn describe_configs(resource_type: i8, name: &str) -> DescribeConfigsRequest<'_> {
    use describe_configs::DescribeConfigsResource;
    let resource = DescribeConfigsResource { resource_type, resource_name: name.into(), configuration_keys: None };
    DescribeConfigsRequest { resources: vec![resource], include_synonyms: true, ..Default::default() }
}

/// Groups only adjacent entries, so that the response lists the partitions in the caller's order.
fn by_topic<'a, V: Copy, P, T>(
    entries: impl IntoIterator<Item = (&'a str, i32, V)>,
    partition: impl Fn(i32, V) -> P,
    topic: impl Fn(&'a str, Vec<P>) -> T,
) -> Vec<T> {
    let entries = Vec::from_iter(entries);
    let runs = entries.chunk_by(|a, b| a.0 == b.0);
    runs.map(|run| topic(run[0].0, run.iter().map(|&(_, index, value)| partition(index, value)).collect())).collect()
}
