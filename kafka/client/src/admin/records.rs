//! DeleteRecords, sent to each partition's leader.

use crate::{Client, Error, PartitionResult, grouped};
use protocol::messages::DeleteRecordsRequest;
use protocol::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};

/// A partition with its new log start offset. −1 stands for the high watermark.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are Kafka's terms")]
pub struct Until {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// Deletes the records before the offsets, and returns each partition's new log start offset. An error in one partition
/// does not fail the others.
pub fn purge(client: &mut Client, plan: &[Until]) -> Result<Vec<PartitionResult<i64>>, Error> {
    let cluster = client.metadata_of(&mut plan.iter().map(|until| until.topic.as_str()))?;
    let wanted = Vec::from_iter(plan.iter().map(|until| (until.topic.as_str(), until.partition, until.offset)));
    let mut done = client.request_leaders(&cluster, &wanted, delete_on_leader)?;
    // Return the results in the order of `plan`.
    crate::sort::by_key(&mut done, |row| {
        plan.iter().position(|it| it.topic == row.topic && it.partition == row.partition)
    });
    Ok(done)
}

fn delete_on_leader(
    client: &mut Client,
    leader: i32,
    wanted: &[(&str, i32, i64)],
) -> Result<Vec<PartitionResult<i64>>, Error> {
    let rows = wanted
        .iter()
        .map(|&(topic, partition_index, offset)| (topic, DeleteRecordsPartition { partition_index, offset }));
    let topics =
        grouped(rows).into_iter().map(|(name, partitions)| DeleteRecordsTopic { name: name.into(), partitions });
    let request = DeleteRecordsRequest { topics: topics.collect(), timeout_ms: client.settings().request_timeout_ms() };
    let reply = client.broker(leader, &request)?;
    let mut done = Vec::new();
    for topic in reply.read().topics {
        for it in &topic.partitions {
            done.push(PartitionResult::new(&topic.name, it.partition_index, it.error_code, None, it.low_watermark));
        }
    }
    Ok(done)
}
