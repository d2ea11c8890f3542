//! Writing record batches to one broker. Batches are built with `protocol::batch::BatchBuilder`; which broker leads what is in
//! [`Cluster`](super::Cluster).

use super::PartitionResult;
use protocol::Records;
use protocol::messages::produce::{PartitionProduceData, TopicProduceData};
use protocol::messages::{ProduceRequest, ProduceResponse};
use std::time::Duration;

/// A batch and where it goes. Kafka takes one batch a partition in a request.
#[derive(Clone, Copy, Debug)]
pub struct ProduceTo<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The partition's number.
    pub partition: i32,
    /// One whole batch.
    pub batch: &'a [u8],
}

/// What became of one batch: the offset that its first record got, or why none.
pub type Produced = PartitionResult<i64>;

/// What a leader is asked. `acks` is −1, 1 or 0; with 0 there is no answer. `timeout` is how long the broker may wait for
/// replicas.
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
    /// The rows of an answer.
    pub fn all(response: &ProduceResponse<'_>) -> Vec<Produced> {
        let rows =
            response.responses.iter().flat_map(|topic| topic.partition_responses.iter().map(move |it| (topic, it)));
        let rows = rows.map(|(topic, it)| {
            Produced::new(&topic.name, it.index, it.error_code, it.error_message.as_deref(), it.base_offset)
        });
        rows.collect()
    }
}
