//! The requests that move replicas: between brokers (KIP-455), and between the folders of one broker (KIP-113).

use super::plan::{Folders, Replica};
use crate::client::{Client, Error};
use crate::cluster::{TopicPartition, grouped};
use client::admin::topics::read::Moving;
use client::admin::{log_dirs, reassignments};
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use protocol::messages::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::{AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest};
use std::collections::BTreeMap;

/// The partitions that move between brokers.
pub(super) type Ongoing = BTreeMap<TopicPartition, Moving>;
/// The partitions that the controller does not move, and why.
pub(super) type Refused = BTreeMap<TopicPartition, Error>;

/// Whether a partition may end with more or fewer replicas than it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Factor {
    Free,
    Fixed,
}

/// The folders that replicas are in, and those that they are being copied to.
#[derive(Debug, Default)]
pub(super) struct Whereabouts {
    pub present: Folders,
    pub future: Folders,
}

pub(super) fn ongoing(client: &mut Client) -> Result<Ongoing, Error> {
    Ok(reassignments::list(client)?.into_iter().collect_map())
}

/// Moves partitions to these brokers; without any, back to where they were.
pub(super) fn to_brokers<'p>(
    client: &mut Client,
    targets: impl Iterator<Item = (&'p TopicPartition, Option<Vec<i32>>)>,
    factor: Factor,
) -> Result<Refused, Error> {
    let rows = targets
        .map(|(at, replicas)| (at.topic.as_str(), ReassignablePartition { partition_index: at.partition, replicas }));
    let topics =
        grouped(rows).into_iter().map(|(name, partitions)| ReassignableTopic { name: name.into(), partitions });
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: client.settings().request_timeout_ms(),
        allow_replication_factor_change: factor == Factor::Free,
        topics: topics.collect(),
    };
    let answer = client.active(&request, |response| response.error_code)?;
    let response = answer.read();
    Error::check(response.error_code, response.error_message.as_deref(), || "reassignments".to_owned())?;
    let mut refused = Refused::new();
    for topic in &response.responses {
        for row in &topic.partitions {
            let partition = TopicPartition::new(&topic.name, row.partition_index);
            if let Err(error) = Error::check(row.error_code, row.error_message.as_deref(), || partition.to_string()) {
                refused.insert(partition, error);
            }
        }
    }
    Ok(refused)
}

pub(super) fn whereabouts(client: &mut Client, brokers: impl Iterator<Item = i32>) -> Result<Whereabouts, Error> {
    let brokers = Vec::from_iter(brokers.collect_set());
    let mut found = Whereabouts::default();
    for dir in log_dirs::read(client, &brokers, &[])? {
        for row in dir.replicas {
            let replica = Replica { broker: dir.broker, partition: TopicPartition::new(&row.topic, row.partition) };
            let folders = if row.is_future { &mut found.future } else { &mut found.present };
            folders.insert(replica, dir.path.clone());
        }
    }
    Ok(found)
}

/// Moves a replica to a folder. False if its broker has not heard of the replica yet.
pub(super) fn to_folder(client: &mut Client, replica: &Replica, folder: &str) -> Result<bool, Error> {
    let TopicPartition { topic, partition: index } = &replica.partition;
    let topics = vec![AlterReplicaLogDirTopic { name: topic.as_str().into(), partitions: vec![*index] }];
    let request = AlterReplicaLogDirsRequest { dirs: vec![AlterReplicaLogDir { path: folder.into(), topics }] };
    let answer = client.broker(replica.broker, &request)?;
    let code = answer.read().results.first().and_then(|topic| topic.partitions.first()).map(|row| row.error_code);
    let Some(code) = code.filter(|code| *code != ErrorCode::ReplicaNotAvailable.code()) else { return Ok(false) };
    Error::check(code, None, || format!("{} to {folder} of broker {}", replica.partition, replica.broker))?;
    Ok(true)
}
