//! A job for the controller, as the value of the cluster-wide config [`JOB`].
//!
//! ```text
//! rebalance throttle=10000000
//! decommission 4,5 allow-shared-racks
//! replication-factor orders 3
//! ```

use crate::Goal;
use std::fmt;
use std::str::FromStr;

/// The config with the running job. The controller deletes it when the job ends.
pub const JOB: &str = "balancer.job";
/// The config with the last job that ended.
pub const LAST_JOB: &str = "balancer.last.job";
/// The config that lists the reassignments in progress which are not the job's, as `TOPIC-PARTITION`. A cancellation spares them.
pub const MANUAL_MOVES: &str = "balancer.manual.moves";
/// The config that lists the decommissioned nodes.
pub const DECOMMISSIONED: &str = "decommissioned.brokers";
/// The config that lists the brokers in maintenance.
pub const MAINTENANCE: &str = "maintenance.brokers";
/// The default throttle, in bytes per second, node and direction.
pub const DEFAULT_THROTTLE: u64 = 10_000_000;

/// A task with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// What is to be done.
    pub task: Task,
    /// Bytes per second that each node may send to new replicas, and fetch for them. Never zero.
    pub throttle: Option<u64>,
    /// See [`Goal::allows_shared_racks`].
    pub allows_shared_racks: bool,
}

/// What a job does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// See [`Goal::balances`].
    Rebalance,
    /// A rebalance that the controller began. Any other job replaces it.
    Automatic,
    /// Takes all replicas and the votes from these nodes.
    Decommission(Vec<i32>),
    /// Gives a topic this replication factor.
    ReplicationFactor(String, usize),
    /// Reverts the reassignments in progress, except [`MANUAL_MOVES`]. It replaces any other job.
    Cancel,
}

impl Job {
    /// What the planner is to achieve. Leaving brokers are marked by their [`State`](crate::State).
    pub fn goal(&self) -> Goal {
        Goal {
            balances: matches!(self.task, Task::Rebalance | Task::Automatic),
            replication_factor: match &self.task {
                Task::ReplicationFactor(topic, factor) => Some((topic.clone(), *factor)),
                _ => None,
            },
            allows_shared_racks: self.allows_shared_racks,
        }
    }
}

impl Task {
    /// The nodes that it decommissions.
    pub fn leaving(&self) -> &[i32] {
        if let Task::Decommission(nodes) = self { nodes } else { &[] }
    }

    /// Whether it may be submitted while `running` has not ended. The same task may, with other options.
    pub fn may_replace(&self, running: &Task) -> bool {
        match (self, running) {
            (Task::Cancel, _) | (_, Task::Automatic | Task::Cancel) => true,
            // The running job may be waiting for a broker that will not return.
            (Task::Decommission(nodes), Task::Rebalance | Task::Decommission(_)) => {
                running.leaving().iter().all(|id| nodes.contains(id))
            }
            _ => self == running,
        }
    }
}

impl fmt::Display for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Task::Rebalance => f.write_str("rebalance"),
            Task::Automatic => f.write_str("automatic"),
            Task::Decommission(nodes) => write!(f, "decommission {}", format_ids(nodes)),
            Task::ReplicationFactor(topic, factor) => write!(f, "replication-factor {topic} {factor}"),
            Task::Cancel => f.write_str("cancel"),
        }
    }
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.task.fmt(f)?;
        if let Some(rate) = self.throttle {
            write!(f, " throttle={rate}")?;
        }
        f.write_str(if self.allows_shared_racks { " allow-shared-racks" } else { "" })
    }
}

impl FromStr for Job {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Job, Self::Err> {
        parse(text).ok_or(
            "expected `rebalance`, `decommission ID,…`, `replication-factor TOPIC N` or `cancel`, optionally followed by \
             `throttle=BYTES_PER_SECOND` and `allow-shared-racks`",
        )
    }
}

/// Reads a comma-separated list of node ids.
pub fn parse_ids(text: &str) -> Option<Vec<i32>> {
    let words = text.split(',').map(str::trim).filter(|word| !word.is_empty());
    words.map(|word| word.parse().ok().filter(|id| *id >= 0)).collect()
}

/// Writes such a list.
pub fn format_ids(ids: &[i32]) -> String {
    Vec::from_iter(ids.iter().map(i32::to_string)).join(",")
}

fn parse(text: &str) -> Option<Job> {
    let mut words = text.split_whitespace();
    let task = match words.next()? {
        "rebalance" => Task::Rebalance,
        "automatic" => Task::Automatic,
        "decommission" => Task::Decommission(parse_ids(words.next()?).filter(|nodes| !nodes.is_empty())?),
        "replication-factor" => {
            Task::ReplicationFactor(words.next()?.to_owned(), words.next()?.parse().ok().filter(|factor| *factor > 0)?)
        }
        "cancel" => Task::Cancel,
        _ => return None,
    };

    let mut job = Job { task, throttle: None, allows_shared_racks: false };
    for word in words {
        match word {
            "allow-shared-racks" => job.allows_shared_racks = true,
            _ => job.throttle = Some(word.strip_prefix("throttle=")?.parse().ok().filter(|rate| *rate > 0)?),
        }
    }
    Some(job)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_round_trip_and_malformed_ones_are_rejected() {
        for text in ["rebalance throttle=5", "decommission 4,5 allow-shared-racks", "replication-factor t 3", "cancel"]
        {
            assert_eq!(text.parse::<Job>().unwrap().to_string(), text);
        }
        for text in
            ["", "x", "rebalance throttle=0", "cancel x", "decommission ,", "decommission -1", "replication-factor t 0"]
        {
            assert!(text.parse::<Job>().is_err(), "{text}");
        }
    }
}
