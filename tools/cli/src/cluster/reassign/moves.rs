//! Replica moves in the terms of a plan: between brokers (KIP-455), and between the folders of one broker (KIP-113).

use super::plan::{Folders, Replica};
use crate::client::{Client, Error};
use crate::cluster::TopicPartition;
use client::admin::topics::read::Moving;
use client::admin::{log_dirs, reassignments};
use protocol::btree::CollectBTree;
use std::collections::BTreeMap;

/// The partitions that move between brokers.
pub(super) type Ongoing = BTreeMap<TopicPartition, Moving>;

/// The folders that replicas are in, and those that they are being copied to.
#[derive(Debug, Default)]
pub(super) struct Whereabouts {
    pub present: Folders,
    pub future: Folders,
}

pub(super) fn ongoing(client: &mut Client) -> Result<Ongoing, Error> {
    Ok(reassignments::list(client)?.into_iter().collect_map())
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
