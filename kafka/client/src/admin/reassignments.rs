//! The partitions whose replicas are being moved: ListPartitionReassignments.

use super::topics::read::Moving;
use crate::{Client, Error, TopicPartition};
use protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};

/// All reassignments in progress. Waits for an active controller.
pub fn list(client: &mut Client) -> Result<Vec<(TopicPartition, Moving)>, Error> {
    listed_in(client.active(&request(client), |response| response.error_code)?.read())
}

/// The request for all partitions.
pub fn request(client: &Client) -> ListPartitionReassignmentsRequest<'static> {
    ListPartitionReassignmentsRequest { timeout_ms: client.settings().request_timeout_ms(), topics: None }
}

/// The reassignments in a response, in its order.
pub fn listed_in(response: ListPartitionReassignmentsResponse<'_>) -> Result<Vec<(TopicPartition, Moving)>, Error> {
    Error::check(response.error_code, response.error_message.as_deref(), || "reassignments".to_owned())?;
    let mut all = Vec::new();
    for topic in response.topics {
        for row in topic.partitions {
            let moving =
                Moving { replicas: row.replicas, adding: row.adding_replicas, removing: row.removing_replicas };
            all.push((TopicPartition::new(&topic.name, row.partition_index), moving));
        }
    }
    Ok(all)
}
