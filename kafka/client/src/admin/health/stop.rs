//! What would break if a node stopped, or left the quorum, now.

use super::{ClusterSnapshot, Node};
use crate::admin::log_dirs;
use crate::text::joined;
use crate::{Client, Error, Topics};
use protocol::btree::CollectBTree;
use protocol::sickness::Sickness;
use std::fmt;

/// A reason not to stop a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the messages below explain each")]
pub enum Risk {
    NoController,
    Majority { left: usize, needed: usize },
    MinIsr { partition: String, left: Vec<i32>, needed: usize },
    Unreplicated { partition: String },
    Repair { node: i32 },
    Hidden { topic: String },
}

impl ClusterSnapshot {
    /// All risks of stopping a node.
    pub fn risks_of_stopping(&self, id: i32) -> Vec<Risk> {
        if self.quorum.is_none() {
            return vec![Risk::NoController];
        }
        let mut risks = Vec::new();
        if self.nodes.get(&id).is_some_and(Node::votes) {
            risks.extend(self.lacking_majority(&[id], self.voters().count()));
        }

        // The metadata keeps a broker in the ISR for a moment after it has died.
        let serves =
            |other: &i32| *other != id && self.nodes.get(other).is_some_and(|it| it.silence.is_none() && !it.is_fenced);
        // The many partitions of internal topics come last, so that a shortened list shows the user's.
        let (internal, own): (Vec<_>, Vec<_>) = self.topics.iter().partition(|it| it.topic.name.starts_with("__"));
        for topic in own.into_iter().chain(internal) {
            let min_isr = topic.min_isr();
            for row in topic.topic.partitions.iter().filter(|row| row.replicas.contains(&id)) {
                let factor = topic.replica_count(row).max(1);
                let left: Vec<i32> = row.isr.iter().copied().filter(serves).collect();
                let (partition, needed) = (format!("{}-{}", topic.topic.name, row.index), min_isr.clamp(1, factor));
                if factor == 1 && left.is_empty() {
                    risks.push(Risk::Unreplicated { partition });
                } else if left.len() < needed {
                    risks.push(Risk::MinIsr { partition, left, needed });
                }
            }
        }

        let shares =
            |other: i32| self.partitions().any(|row| row.replicas.contains(&id) && row.replicas.contains(&other));
        let damaged = self.nodes.iter().filter(|(_, node)| node.sickness.contains(&Sickness::ReplicaDamaged));
        risks.extend(
            damaged.map(|(node, _)| *node).filter(|it| *it != id && shares(*it)).map(|node| Risk::Repair { node }),
        );
        risks
    }

    /// Those of `risks` that remain even when every node is healthy and caught up.
    pub fn permanent<'r>(&self, risks: &'r [Risk]) -> Vec<&'r Risk> {
        // The replicas include those that a reassignment is adding.
        let topics = self.topics.iter().map(|it| &it.topic);
        let partitions = topics.flat_map(|topic| topic.partitions.iter().map(move |row| (topic, row)));
        let replica_counts =
            partitions.map(|(topic, row)| (format!("{}-{}", topic.name, row.index), row.replicas.len())).collect_map();
        let has_no_spare =
            |partition: &String, needed| replica_counts.get(partition).is_some_and(|count| *count <= needed);

        let is_permanent = |risk: &&Risk| match risk {
            Risk::Majority { needed, .. } => self.voters().count() <= *needed,
            Risk::MinIsr { partition, needed, .. } => has_no_spare(partition, *needed),
            Risk::Unreplicated { partition } => has_no_spare(partition, 1),
            Risk::Hidden { .. } => true,
            Risk::NoController | Risk::Repair { .. } => false,
        };
        risks.iter().filter(is_permanent).collect()
    }

    /// The topics on a running broker that this user may not describe. Metadata omits them, so they would pass
    /// unchecked.
    pub fn hidden_risks(&self, client: &mut Client, id: i32) -> Result<Vec<Risk>, Error> {
        if !self.nodes.get(&id).is_some_and(|node| node.is_broker && node.silence.is_none() && !node.is_fenced) {
            return Ok(Vec::new());
        }
        let replicas = log_dirs::read(client, &[id], &[])?.into_iter().flat_map(|dir| dir.replicas);
        let mut topics = replicas.map(|replica| replica.topic).collect_set();
        for described in &self.topics {
            topics.remove(&described.topic.name);
        }

        // A topic that is being created or deleted is not hidden by an ACL.
        let named = client.metadata(Topics::Named(&Vec::from_iter(topics.iter().map(String::as_str))))?;
        topics.retain(|name| named.topic(name).is_none() && !named.is_missing(name));
        Ok(topics.into_iter().map(|topic| Risk::Hidden { topic }).collect())
    }

    /// Why the quorum would not work if these nodes were no longer voters.
    pub fn risk_of_retiring(&self, ids: &[i32]) -> Option<Risk> {
        self.lacking_majority(ids, self.voters().filter(|id| !ids.contains(id)).count())
    }

    /// The ids of the voters.
    pub fn voters(&self) -> impl Iterator<Item = i32> {
        self.nodes.iter().filter(|(_, node)| node.votes()).map(|(id, _)| *id)
    }

    fn lacking_majority(&self, without: &[i32], voter_count: usize) -> Option<Risk> {
        let is_current = |id: i32| {
            let Some(quorum) = &self.quorum else { return false };
            let voter = quorum.voters.iter().find(|voter| voter.replica_id == id);
            let age_ms = voter.and_then(|voter| quorum.age_ms(voter.last_caught_up_timestamp));
            age_ms.is_some_and(|ms| ms <= CAUGHT_UP_AGE_MS_MAX) && self.nodes[&id].silence.is_none()
        };
        let (left, needed) =
            (self.voters().filter(|id| !without.contains(id) && is_current(*id)).count(), voter_count / 2 + 1);
        (left < needed).then_some(Risk::Majority { left, needed })
    }
}

/// A voter that has not had the whole metadata log for so long is not counted on. An idle one fetches at least twice a
/// second.
const CAUGHT_UP_AGE_MS_MAX: i64 = 2000;

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Risk::NoController => write!(f, "no controller responds, so no leadership can move"),
            Risk::Majority { left, needed } => {
                write!(
                    f,
                    "the controller quorum would have {left} of the {needed} caught-up voters that a majority needs"
                )
            }
            Risk::MinIsr { partition, left, .. } if left.is_empty() => {
                write!(f, "{partition} has no other in-sync replica")
            }
            Risk::MinIsr { partition, left, needed } => {
                write!(f, "{partition} would have the ISR [{}], and min.insync.replicas is {needed}", joined(left, ","))
            }
            Risk::Unreplicated { partition } => write!(f, "{partition} has replication factor 1, and would go offline"),
            Risk::Hidden { topic } => {
                write!(f, "topic {topic} cannot be checked: this user lacks the Describe ACL on it")
            }
            Risk::Repair { node } => {
                write!(f, "node {node} has a damaged replica, and may need this node's copy to repair it")
            }
        }
    }
}
