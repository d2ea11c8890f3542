//! The planner's input.

use std::sync::Arc;

/// A cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// A broker that has replicas and is missing here counts as [`State::Dead`].
    pub brokers: Vec<Broker>,
    /// A topic's partitions are adjacent.
    pub partitions: Vec<Partition>,
    /// How full disks may get.
    pub watermarks: Watermarks,
}

/// One broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// Its `node.id`.
    pub id: i32,
    /// Brokers without a rack count as one rack.
    pub rack: Option<String>,
    /// What may happen to its replicas.
    pub state: State,
    /// An unknown disk has room for everything.
    pub disk: Option<Disk>,
    /// The size of replicas that earlier moves take away, and that may still be on its disk. They need not be relieved again.
    pub releasing_bytes: u64,
}

/// What may happen to a broker's replicas. Later states are worse places for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// It gives and takes replicas.
    Active,
    /// It is cordoned or sick, and takes none.
    Closed,
    /// It is down or in maintenance, and keeps what it has.
    Paused,
    /// It is being decommissioned. All its replicas must move.
    Leaving,
    /// It is not expected back. Its replicas move where possible, even into a shared rack.
    Dead,
}

/// All log directories of a broker together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    /// The capacity.
    pub total_bytes: u64,
    /// Includes files that are not logs.
    pub used_bytes: u64,
}

/// Limits of disk use. The gap between them keeps replicas from moving back and forth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Watermarks {
    /// Balancing fills a disk up to here, and relieves a full one down to here.
    pub low_percent: u8,
    /// A disk above this is full. Replicas that have to move may fill one up to here.
    pub high_percent: u8,
}

/// One partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// Its index in the topic.
    pub index: i32,
    /// Distinct broker ids, the preferred leader first. During a reassignment, its target.
    pub replicas: Vec<i32>,
    /// The size of one replica.
    pub size_bytes: u64,
    /// The topic's `min.insync.replicas`.
    pub min_isr: usize,
    /// Whether it can move.
    pub condition: Condition,
}

/// Whether a partition can move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Condition {
    /// It can.
    Online,
    /// It is being copied to these brokers already, and is left as it is.
    Moving(Vec<i32>),
    /// It has no leader to copy from.
    Offline,
}

/// What to achieve besides emptying the brokers that are leaving or dead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Goal {
    /// Repair rack placement, relieve full disks, and even out replicas and preferred leaders.
    pub balances: bool,
    /// A topic and its new replication factor.
    pub replication_factor: Option<(String, usize)>,
    /// Share racks instead of reporting [`Obstacle::TooFewRacks`](crate::Obstacle::TooFewRacks).
    pub allows_shared_racks: bool,
}

impl Broker {
    /// An active broker without a rack.
    pub fn new(id: i32) -> Broker {
        Broker { id, rack: None, state: State::Active, disk: None, releasing_bytes: 0 }
    }
}

impl Disk {
    /// The sum of log directories, each with its total and usable bytes as in DescribeLogDirs.
    pub fn of(volumes: impl IntoIterator<Item = (i64, i64)>) -> Option<Disk> {
        let mut distinct = Vec::new();
        for (total, usable) in volumes {
            // Directories on one file system report the same figures.
            if total > 0 && (0..=total).contains(&usable) && !distinct.contains(&(total, usable)) {
                distinct.push((total, usable));
            }
        }

        let total_bytes = distinct.iter().map(|(total, _)| total.unsigned_abs()).reduce(u64::saturating_add)?;
        let used_bytes = distinct.iter().map(|(total, usable)| total.abs_diff(*usable)).reduce(u64::saturating_add)?;
        Some(Disk { total_bytes, used_bytes })
    }
}

impl Default for Watermarks {
    fn default() -> Self {
        Watermarks { low_percent: 80, high_percent: 90 }
    }
}

impl Partition {
    /// An empty partition that is online.
    pub fn new(topic: Arc<str>, index: i32, replicas: Vec<i32>) -> Partition {
        Partition { topic, index, replicas, size_bytes: 0, min_isr: 1, condition: Condition::Online }
    }

    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.topic, self.index)
    }
}

impl Goal {
    /// A rebalance and nothing else.
    pub fn rebalance() -> Goal {
        Goal { balances: true, ..Goal::default() }
    }
}
