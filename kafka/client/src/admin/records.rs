//! DeleteRecords, sent to each partition's leader.

use crate::{Client, Cluster, Error};
use protocol::messages::DeleteRecordsRequest;
use protocol::messages::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use std::collections::BTreeMap;

/// A partition, and the offset that becomes its first. −1 stands for its end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are Kafka's terms")]
pub struct Until {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// A partition with its first offset afterwards, or why it has not changed.
#[derive(Debug)]
#[expect(missing_docs, reason = "the other names are Kafka's terms")]
pub struct Purged {
    pub topic: String,
    pub partition: i32,
    pub result: Result<i64, Error>,
}

/// Deletes what lies before the offsets. A partition that fails fails alone.
pub fn purge(client: &mut Client, plan: &[Until]) -> Result<Vec<Purged>, Error> {
    let cluster = client.metadata_of(&mut plan.iter().map(|until| until.topic.as_str()))?;
    client.following_leaders(
        &cluster,
        |client, cluster| ask_leaders(client, cluster, plan),
        |row| Some((&row.topic, row.partition, row.result.as_ref().err()?)),
    )
}

fn ask_leaders(client: &mut Client, cluster: &Cluster, plan: &[Until]) -> Result<Vec<Purged>, Error> {
    let mut done = Vec::new();
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<DeleteRecordsPartition>>> = BTreeMap::new();
    for Until { topic, partition, offset } in plan {
        match cluster.leader(topic, *partition) {
            Err(error) => done.push(Purged { topic: topic.clone(), partition: *partition, result: Err(error) }),
            Ok(leader) => {
                let row = DeleteRecordsPartition { partition_index: *partition, offset: *offset };
                by_leader.entry(leader).or_default().entry(topic).or_default().push(row);
            }
        }
    }
    for (leader, topics) in by_leader {
        let topics = topics.into_iter().map(|(name, partitions)| DeleteRecordsTopic { name: name.into(), partitions });
        let request =
            DeleteRecordsRequest { topics: topics.collect(), timeout_ms: client.settings().request_timeout_ms() };
        let answer = client.broker(leader, &request)?;
        for topic in answer.read().topics {
            done.extend(topic.partitions.iter().map(|row| {
                let what = || format!("{}-{}", topic.name, row.partition_index);
                let result = Error::check(row.error_code, None, what).map(|()| row.low_watermark);
                Purged { topic: topic.name.to_string(), partition: row.partition_index, result }
            }));
        }
    }
    // In the order that was asked.
    let place = |purged: &Purged| {
        plan.iter().position(|until| (&until.topic, until.partition) == (&purged.topic, purged.partition))
    };
    crate::sort::by_key(&mut done, place);
    Ok(done)
}
