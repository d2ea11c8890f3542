//! The reassignments in progress, and how many bytes each has left.

use crate::admin::reassignments;
use crate::admin::topics::read::OngoingReassignment;
use crate::{Client, Error, TopicPartition, grouped};
use balancer::Move;
use protocol::btree::CollectBTree;
use protocol::messages::DescribeLogDirsRequest;
use protocol::messages::describe_log_dirs::DescribableLogDirTopic;
use std::collections::HashMap;
use std::time::Duration;

/// A broker that takes longer to report its replica sizes is left out.
const SIZES_TIMEOUT: Duration = Duration::from_secs(5);

/// One reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The partition, its size, and its old and new replicas.
    pub change: Move,
    /// The bytes that its new replicas still have to copy. A replica on a broker that is down counts as empty.
    pub bytes_left: u64,
}

/// All reassignments, whether a job or an operator began them.
pub fn reassignments(client: &mut Client) -> Result<Vec<Reassignment>, Error> {
    let ongoing = reassignments::list(client)?;
    let sizes = sizes(client, &ongoing)?;

    let reassignment = |(at, moving): &(TopicPartition, OngoingReassignment)| {
        let size_on = |id: &i32| sizes.get(&(at.topic.clone(), at.partition, *id)).copied().unwrap_or(0);
        let size_bytes = moving.replicas.iter().map(size_on).max().unwrap_or(0);
        let from = moving.replicas.iter().copied().filter(|id| !moving.adding.contains(id)).collect();
        let lacking = moving.adding.iter().map(|id| size_bytes.saturating_sub(size_on(id)));
        Reassignment {
            change: Move { topic: (*at.topic).into(), index: at.partition, from, to: moving.target(), size_bytes },
            bytes_left: lacking.fold(0, u64::saturating_add),
        }
    };
    Ok(ongoing.iter().map(reassignment).collect())
}

/// The replica sizes, by topic, partition and broker.
fn sizes(
    client: &mut Client,
    ongoing: &[(TopicPartition, OngoingReassignment)],
) -> Result<HashMap<(String, i32, i32), u64>, Error> {
    let wanted = grouped(ongoing.iter().map(|(at, _)| (at.topic.as_str(), at.partition))).into_iter();
    let wanted = wanted.map(|(topic, partitions)| DescribableLogDirTopic { topic: topic.into(), partitions });
    let request = DescribeLogDirsRequest { topics: Some(wanted.collect()) };
    let involved = ongoing.iter().flat_map(|(_, moving)| &moving.replicas).copied().collect_set();

    let mut sizes = HashMap::new();
    for broker in client.metadata(crate::Topics::None)?.brokers.iter().filter(|it| involved.contains(&it.id)) {
        let Ok(reply) = client.broker_within(broker.id, &request, SIZES_TIMEOUT) else { continue };
        for topic in reply.read().results.iter().flat_map(|dir| &dir.topics) {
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
