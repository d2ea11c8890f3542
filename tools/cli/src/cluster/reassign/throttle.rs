//! Replication throttles (KIP-73): topic configs list the throttled replicas, and broker configs set the rates.

use super::moves::Ongoing;
use super::plan::Assignment;
use crate::client::{Client, Endpoints, Error, Topics};
use crate::cluster::joined;
use client::admin::configs::resource::{Kind, Resource};
use client::admin::reassignments::set_throttle;
use std::collections::{BTreeMap, BTreeSet};

const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const LOG_DIR_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// The resource that a config belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    Topic(String),
    Broker(i32),
}

/// Config changes by resource. A config without a value is deleted.
pub(super) type Changes = Vec<(Owner, Vec<(&'static str, Option<String>)>)>;

/// Throttles the moves from `current` to `wanted`. The replica lists are overwritten, so they include the ongoing
/// moves.
pub(super) fn between_brokers(ongoing: &Ongoing, current: &Assignment, wanted: &Assignment, rate: i64) -> Changes {
    let mut sources = current.clone();
    sources.extend(
        ongoing.iter().map(|(partition, moving)| (partition.clone(), without(&moving.replicas, &moving.adding))),
    );
    let mut lists: BTreeMap<&str, [BTreeSet<String>; 2]> = BTreeMap::new();
    let mut brokers = BTreeSet::new();
    for (partition, senders) in &sources {
        let Some(target) = wanted.get(partition).or_else(|| Some(&ongoing.get(partition)?.adding)) else { continue };
        for (list, ids) in
            lists.entry(&partition.topic).or_default().iter_mut().zip([senders, &without(target, senders)])
        {
            list.extend(ids.iter().map(|id| format!("{}:{id}", partition.partition)));
            brokers.extend(ids.iter().copied());
        }
    }
    let topics = lists.into_iter().map(|(topic, [senders, receivers])| {
        (
            Owner::Topic(topic.to_owned()),
            vec![(LEADER_REPLICAS, Some(joined(senders, ","))), (FOLLOWER_REPLICAS, Some(joined(receivers, ",")))],
        )
    });
    let rates = [LEADER_RATE, FOLLOWER_RATE].map(|name| (name, Some(rate.to_string())));
    topics.chain(brokers.into_iter().map(|id| (Owner::Broker(id), rates.to_vec()))).collect()
}

pub(super) fn between_log_dirs(brokers: &BTreeSet<i32>, rate: i64) -> Changes {
    brokers.iter().map(|id| (Owner::Broker(*id), vec![(LOG_DIR_RATE, Some(rate.to_string()))])).collect()
}

pub(super) fn cleared(brokers: &[i32], topics: &[&str]) -> Changes {
    let rates = [LEADER_RATE, FOLLOWER_RATE, LOG_DIR_RATE].map(|name| (name, None));
    let topics = topics
        .iter()
        .map(|topic| (Owner::Topic((*topic).to_owned()), vec![(LEADER_REPLICAS, None), (FOLLOWER_REPLICAS, None)]));
    brokers.iter().map(|id| (Owner::Broker(*id), rates.to_vec())).chain(topics).collect()
}

/// Applies the changes. A broker validates its own configs, so brokers that are down are skipped. Returns their ids.
pub(super) fn apply(client: &mut Client, changes: &Changes) -> Result<Vec<i32>, Error> {
    let live = match client.endpoints() {
        Endpoints::Brokers => Some(client.metadata(Topics::None)?.brokers),
        Endpoints::Controllers => None,
    };
    let mut down = Vec::new();
    for (owner, settings) in changes {
        let resource = match owner {
            Owner::Topic(name) => Resource::new(Kind::Topics, name),
            Owner::Broker(id) => Resource::new(Kind::Brokers, id.to_string()),
        };
        match (owner, &live) {
            (Owner::Broker(id), Some(live)) if live.iter().all(|broker| broker.id != *id) => down.push(*id),
            (Owner::Broker(id), Some(_)) => set_throttle(client, Some(*id), &resource, settings)?,
            _ => set_throttle(client, None, &resource, settings)?,
        }
    }
    Ok(down)
}

fn without(ids: &[i32], others: &[i32]) -> Vec<i32> {
    ids.iter().copied().filter(|id| !others.contains(id)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::TopicPartition;
    use client::admin::topics::read::OngoingReassignment;

    #[test]
    fn moves_under_way_stay_throttled_and_send_from_their_old_replicas() {
        let at = |index| TopicPartition::new("t", index);
        let moving = OngoingReassignment { replicas: vec![2, 1], adding: vec![2], removing: vec![1] };
        let ongoing = Ongoing::from([(at(0), moving.clone()), (at(1), moving)]);
        let current = Assignment::from([(at(1), vec![2, 1]), (at(2), vec![1, 2])]);
        let wanted = Assignment::from([(at(1), vec![3]), (at(2), vec![2, 4])]);
        let changes = between_brokers(&ongoing, &current, &wanted, 9);
        assert_eq!(
            changes[0].1,
            [(LEADER_REPLICAS, Some("0:1,1:1,2:1,2:2".into())), (FOLLOWER_REPLICAS, Some("0:2,1:3,2:4".into()))]
        );
        assert!(changes[1..].iter().map(|(owner, _)| owner.clone()).eq((1..=4).map(Owner::Broker)));
    }
}
