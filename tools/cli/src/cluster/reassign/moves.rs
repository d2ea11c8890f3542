//! Reads the replica moves in progress: between brokers (KIP-455), and between one broker's log directories (KIP-113).

use super::plan::{DirsByReplica, Replica};
use crate::client::{Client, Error};
use crate::cluster::TopicPartition;
use client::admin::topics::read::OngoingReassignment;
use client::admin::{log_dirs, reassignments};
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;

/// The partition reassignments in progress.
pub(super) type Ongoing = BTreeMap<TopicPartition, OngoingReassignment>;

/// The log directories of current replicas, and those of future replicas, which are still being copied.
#[derive(Debug, Default)]
pub(super) struct ReplicaDirs {
    pub present: DirsByReplica,
    pub future: DirsByReplica,
}

pub(super) fn ongoing(client: &mut Client) -> Result<Ongoing, Error> {
    Ok(reassignments::list(client)?.into_iter().collect_map())
}

pub(super) fn replica_dirs(client: &mut Client, brokers: impl Iterator<Item = i32>) -> Result<ReplicaDirs, Error> {
    let brokers = Vec::from_iter(brokers.collect_set());
    let mut found = ReplicaDirs::default();
    for dir in log_dirs::read(client, &brokers, &[])? {
        for row in dir.replicas {
            let replica = Replica { broker: dir.broker, partition: TopicPartition::new(&row.topic, row.partition) };
            let dirs = if row.is_future { &mut found.future } else { &mut found.present };
            dirs.insert(replica, dir.path.clone());
        }
    }
    Ok(found)
}
