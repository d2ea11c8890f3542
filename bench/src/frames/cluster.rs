//! The requests of the cluster scenarios: leader lookup, leader election, and a Produce to many partitions.

use super::admin::METADATA_VERSION;
use super::produce::PRODUCE_VERSION;
use super::{ResponseError, body, frame};
use protocol::EncodeError;
use protocol::messages::elect_leaders::ElectLeadersRequest;
use protocol::messages::metadata::MetadataResponse;
use protocol::messages::produce::{ProduceRequest, ProduceResponse};

/// A partition that has a leader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionInfo {
    /// Its topic.
    pub topic: String,
    /// Its index.
    pub partition: i32,
    /// The leader's id.
    pub leader: usize,
    /// The size of the ISR.
    pub isr_size: usize,
}

/// The partitions of a Metadata response (without its length prefix) that have a leader, in order.
pub fn partition_infos(response: &[u8]) -> Result<Vec<PartitionInfo>, ResponseError> {
    let mut all = Vec::new();
    for topic in MetadataResponse::decode(&mut body(response)?, METADATA_VERSION)?.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        all.extend(topic.partitions.iter().filter_map(|p| {
            let leader = usize::try_from(p.leader_id).ok()?;
            Some(PartitionInfo {
                topic: name.to_owned(),
                partition: p.partition_index,
                leader,
                isr_size: p.isr_nodes.len(),
            })
        }));
    }
    all.sort();
    Ok(all)
}

/// The number of live brokers in a Metadata response (without its length prefix).
pub fn brokers(response: &[u8]) -> Result<usize, ResponseError> {
    Ok(MetadataResponse::decode(&mut body(response)?, METADATA_VERSION)?.brokers.len())
}

/// An ElectLeaders request for the preferred leaders of all partitions.
pub fn elect_preferred() -> Result<Vec<u8>, EncodeError> {
    frame(1, &ElectLeadersRequest { election_type: 0, topic_partitions: None, timeout_ms: 10_000 })
}

/// A Produce request, acks=all, with the same records for each of `partitions`, which are in order.
pub fn produce_to_each(partitions: &[&PartitionInfo], records: &[u8]) -> Result<Vec<u8>, EncodeError> {
    let entries = partitions.iter().map(|info| (info.topic.as_str(), info.partition, records));
    let request = ProduceRequest { timeout_ms: 20_000, ..requests::produce_many(entries) };
    frame(PRODUCE_VERSION, &request)
}

/// Topic and index of the partitions that a Produce response (without its length prefix) acknowledges.
pub fn acknowledged(response: &[u8]) -> Result<Vec<(String, i32)>, ResponseError> {
    let mut all = Vec::new();
    for topic in ProduceResponse::decode(&mut body(response)?, PRODUCE_VERSION)?.responses {
        let taken = topic.partition_responses.iter().filter(|p| p.error_code == 0);
        all.extend(taken.map(|p| (String::from(&*topic.name), p.index)));
    }
    Ok(all)
}
