//! The requests of the cluster scenarios: leader lookup, leader election, and a Produce to many partitions.

use super::admin::METADATA_VERSION;
use super::produce::PRODUCE_VERSION;
use super::{AnswerError, body, frame};
use protocol::EncodeError;
use protocol::messages::elect_leaders::ElectLeadersRequest;
use protocol::messages::metadata::MetadataResponse;
use protocol::messages::produce::{ProduceRequest, ProduceResponse};

/// A partition that has a leader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Led {
    /// Its topic.
    pub topic: String,
    /// Its index.
    pub partition: i32,
    /// The leader's id.
    pub leader: usize,
    /// The size of the ISR.
    pub in_sync: usize,
}

/// The partitions of a Metadata answer (without its length prefix) that have a leader, in order.
pub fn led(answer: &[u8]) -> Result<Vec<Led>, AnswerError> {
    let mut all = Vec::new();
    for topic in MetadataResponse::decode(&mut body(answer)?, METADATA_VERSION)?.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        all.extend(topic.partitions.iter().filter_map(|p| {
            let leader = usize::try_from(p.leader_id).ok()?;
            Some(Led { topic: name.to_owned(), partition: p.partition_index, leader, in_sync: p.isr_nodes.len() })
        }));
    }
    all.sort();
    Ok(all)
}

/// The number of live brokers in a Metadata response (without its length prefix).
pub fn brokers(answer: &[u8]) -> Result<usize, AnswerError> {
    Ok(MetadataResponse::decode(&mut body(answer)?, METADATA_VERSION)?.brokers.len())
}

/// An ElectLeaders request for the preferred leaders of all partitions.
pub fn elect_preferred() -> Result<Vec<u8>, EncodeError> {
    frame(1, &ElectLeadersRequest { election_type: 0, topic_partitions: None, timeout_ms: 10_000 })
}

/// A Produce request, acks=all, with the same records for each of `partitions`, which are in order.
pub fn produce_to_each(partitions: &[&Led], records: &[u8]) -> Result<Vec<u8>, EncodeError> {
    let entries = partitions.iter().map(|led| (led.topic.as_str(), led.partition, records));
    let request = ProduceRequest { timeout_ms: 20_000, ..requests::produce_many(entries) };
    frame(PRODUCE_VERSION, &request)
}

/// Topic and index of the partitions that a Produce answer (without its length prefix) acknowledges.
pub fn acknowledged(answer: &[u8]) -> Result<Vec<(String, i32)>, AnswerError> {
    let mut all = Vec::new();
    for topic in ProduceResponse::decode(&mut body(answer)?, PRODUCE_VERSION)?.responses {
        let taken = topic.partition_responses.iter().filter(|p| p.error_code == 0);
        all.extend(taken.map(|p| (String::from(&*topic.name), p.index)));
    }
    Ok(all)
}
