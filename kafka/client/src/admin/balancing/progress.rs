//! The reassignments in progress, and how many bytes each has left.

use crate::{Client, Error};
use balancer::Move;
use protocol::btree::CollectBTree;
use protocol::messages::describe_log_dirs::DescribableLogDirTopic;
use protocol::messages::list_partition_reassignments::OngoingTopicReassignment;
use protocol::messages::{DescribeLogDirsRequest, ListPartitionReassignmentsRequest};
use std::collections::HashMap;
use std::time::Duration;

/// A broker that takes longer is left out of this report.
const SIZES_WITHIN: Duration = Duration::from_secs(5);

/// One reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The partition, its size, and its old and new replicas.
    pub change: Move,
    /// What its new replicas lack together. One on a broker that is down counts as empty.
    pub bytes_left: u64,
}

/// All reassignments, whether a job or an operator began them.
pub fn reassignments(client: &mut Client) -> Result<Vec<Reassignment>, Error> {
    let request =
        ListPartitionReassignmentsRequest { timeout_ms: client.settings().request_timeout_ms(), topics: None };
    let answer = client.active(&request, |response| response.error_code)?;
    let response = answer.read();
    Error::check(response.error_code, response.error_message.as_deref(), || "reassignments".to_owned())?;
    let sizes = sizes(client, &response.topics)?;

    let mut found = Vec::new();
    for topic in &response.topics {
        for row in &topic.partitions {
            let size_on =
                |id: &i32| sizes.get(&(topic.name.to_string(), row.partition_index, *id)).copied().unwrap_or(0);
            let without = |ids: &[i32]| row.replicas.iter().copied().filter(|id| !ids.contains(id)).collect();
            let size_bytes = row.replicas.iter().map(size_on).max().unwrap_or(0);
            let (from, to) = (without(&row.adding_replicas), without(&row.removing_replicas));
            let lacking = row.adding_replicas.iter().map(|id| size_bytes.saturating_sub(size_on(id)));
            found.push(Reassignment {
                change: Move { topic: (*topic.name).into(), index: row.partition_index, from, to, size_bytes },
                bytes_left: lacking.fold(0, u64::saturating_add),
            });
        }
    }
    Ok(found)
}

/// By topic, partition and broker.
fn sizes(
    client: &mut Client,
    topics: &[OngoingTopicReassignment<'_>],
) -> Result<HashMap<(String, i32, i32), u64>, Error> {
    let wanted = topics.iter().map(|topic| DescribableLogDirTopic {
        topic: topic.name.clone(),
        partitions: topic.partitions.iter().map(|row| row.partition_index).collect(),
    });
    let request = DescribeLogDirsRequest { topics: Some(wanted.collect()) };
    let involved =
        topics.iter().flat_map(|topic| &topic.partitions).flat_map(|row| &row.replicas).copied().collect_set();

    let mut sizes = HashMap::new();
    for broker in client.metadata(crate::Topics::None)?.brokers.iter().filter(|it| involved.contains(&it.id)) {
        let Ok(answer) = client.broker_within(broker.id, &request, SIZES_WITHIN) else { continue };
        for topic in answer.read().results.iter().flat_map(|dir| &dir.topics) {
            for row in topic.partitions.iter().filter(|row| !row.is_future_key) {
                sizes.insert(
                    (topic.name.to_string(), row.partition_index, broker.id),
                    row.partition_size.max(0).unsigned_abs(),
                );
            }
        }
    }
    Ok(sizes)
}
