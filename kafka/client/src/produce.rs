//! Builds Produce requests and reads their responses. `protocol::batch::BatchBuilder` builds the batches, and leaders
//! are looked up in [`Cluster`](super::Cluster).

use super::PartitionResult;
use protocol::Records;
use protocol::messages::produce::{PartitionProduceData, TopicProduceData};
use protocol::messages::{ProduceRequest, ProduceResponse};
use std::time::Duration;

/// A batch and its partition. Kafka accepts one batch per partition in a request.
#[derive(Clone, Copy, Debug)]
pub struct ProduceTo<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The partition index.
    pub partition: i32,
    /// One whole batch.
    pub batch: &'a [u8],
}

/// The result for one batch: its base offset, or an error.
pub type Produced = PartitionResult<i64>;

/// Builds a Produce request. `acks` is −1, 1 or 0, and with 0 there is no response. `timeout` is how long the broker
/// may wait for replication.
pub fn produce_request<'a>(acks: i16, timeout: Duration, batches: &[ProduceTo<'a>]) -> ProduceRequest<'a> {
    let topics = crate::grouped(batches.iter().map(|to| {
        (to.topic, PartitionProduceData { index: to.partition, records: Records::Bytes(to.batch), mirror_at: -1 })
    }));
    let topics = topics.into_iter().map(|(name, partition_data)| TopicProduceData {
        name: name.into(),
        partition_data,
        ..TopicProduceData::default()
    });
    let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
    ProduceRequest { acks, timeout_ms, topic_data: topics.collect(), ..ProduceRequest::default() }
}

impl Produced {
    /// All partitions of a response.
    pub fn all(response: &ProduceResponse<'_>) -> Vec<Produced> {
        let rows =
            response.responses.iter().flat_map(|topic| topic.partition_responses.iter().map(move |it| (topic, it)));
        let rows = rows.map(|(topic, it)| {
            Produced::new(&topic.name, it.index, it.error_code, it.error_message.as_deref(), it.base_offset)
        });
        rows.collect()
    }
}
