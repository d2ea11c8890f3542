//! Log directories of brokers that have several: a replica must fit on one of them, however much room they have together.
//!
//! A rebalance relieves a broker by the sum of its log directories, and moves no replica between them. Directories with
//! identical figures count as one disk.
//!
//! Kafka and release 0.3 ignore the log directory that a plan has chosen for a new replica. In a cancellation, a
//! controller of 0.3 also reverts manual reassignments.

use crate::{Disk, Plan};
use std::collections::HashMap;

/// A log directory that takes new replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogDir {
    /// The broker's id.
    pub broker: i32,
    /// Its file system, including the replicas that are being copied to it.
    pub disk: Disk,
}

/// A plan, and where its new replicas go.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlacedPlan {
    /// The moves.
    pub plan: Plan,
    /// For each move, the indexes of the directories that get its new replicas. A broker without one chooses by itself.
    pub dirs: Vec<Vec<usize>>,
}

/// The directories while a plan fills them. Partitions and nodes are the indexes of a [`Layout`](crate::layout::Layout).
pub(crate) struct Dirs {
    disks: Vec<Disk>,
    by_node: Vec<Vec<usize>>,
    /// By partition and node.
    chosen: HashMap<(usize, usize), usize>,
}

impl Dirs {
    /// `brokers` has the id of each node.
    pub(crate) fn new(dirs: &[LogDir], brokers: impl Iterator<Item = i32>) -> Dirs {
        let of_broker = |id| Vec::from_iter((0..dirs.len()).filter(|at| dirs[*at].broker == id));
        Dirs {
            disks: dirs.iter().map(|dir| dir.disk).collect(),
            by_node: brokers.map(of_broker).collect(),
            chosen: HashMap::new(),
        }
    }

    /// Whether a directory of the node can take `size_bytes` more, and be at most `percent` full. One that is not listed can.
    pub(crate) fn has_room(&self, node: usize, size_bytes: u64, percent: u8) -> bool {
        self.emptiest(node, size_bytes).is_none_or(|dir| {
            let Disk { total_bytes, used_bytes } = self.disks[dir];
            (u128::from(used_bytes) + u128::from(size_bytes)) * 100 <= u128::from(total_bytes) * u128::from(percent)
        })
    }

    pub(crate) fn add(&mut self, partition: usize, node: usize, size_bytes: u64) {
        let Some(dir) = self.emptiest(node, size_bytes) else { return };
        self.disks[dir].used_bytes = self.disks[dir].used_bytes.saturating_add(size_bytes);
        self.chosen.insert((partition, node), dir);
    }

    pub(crate) fn remove(&mut self, partition: usize, node: usize, size_bytes: u64) {
        if let Some(dir) = self.chosen.remove(&(partition, node)) {
            self.disks[dir].used_bytes = self.disks[dir].used_bytes.saturating_sub(size_bytes);
        }
    }

    pub(crate) fn chosen(&self, partition: usize, node: usize) -> Option<usize> {
        self.chosen.get(&(partition, node)).copied()
    }

    /// The directory that is the least full with `size_bytes` more. Empty replicas have none, or all would get the same.
    fn emptiest(&self, node: usize, size_bytes: u64) -> Option<usize> {
        let fullness = |dir: &usize| {
            let Disk { total_bytes, used_bytes } = self.disks[*dir];
            (u128::from(used_bytes.saturating_add(size_bytes)) << u64::BITS) / u128::from(total_bytes.max(1))
        };
        self.by_node[node].iter().copied().filter(|_| size_bytes > 0).min_by_key(fullness)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::slices::{Budget, Sliced};
    use crate::{Broker, Cluster, Goal, Obstacle, Partition, State, plan_on_dirs};

    /// Drains replicas of these sizes from broker 1. Broker 2 has two disks of 100 bytes, which are 60 % and 0 % full.
    fn drain(sizes: &[u64], others: &[Broker]) -> PlacedPlan {
        let partition = |(index, size_bytes): (i32, &u64)| Partition {
            size_bytes: *size_bytes,
            ..Partition::new("t".into(), index, vec![1])
        };
        let leaving = Broker { state: State::Leaving, ..Broker::new(1) };
        let jbod = Broker { disk: Some(Disk { total_bytes: 200, used_bytes: 60 }), ..Broker::new(2) };
        let cluster = Cluster {
            brokers: [&[leaving, jbod][..], others].concat(),
            partitions: (0..).zip(sizes).map(partition).collect(),
            ..Cluster::default()
        };
        let dirs = [60, 0].map(|used_bytes| LogDir { broker: 2, disk: Disk { total_bytes: 100, used_bytes } });
        Sliced::new(plan_on_dirs(&cluster, &dirs, &Goal::default(), &mut Budget::default())).finish()
    }

    #[test]
    fn replicas_go_to_the_directory_that_stays_emptiest() {
        assert_eq!(drain(&[25, 25, 25, 25], &[]).dirs, [[1], [1], [1], [0]]);
    }

    #[test]
    fn a_replica_must_fit_on_one_disk() {
        assert!(matches!(drain(&[95], &[]).plan.refusal, Some(Obstacle::NoRoom { .. })));
        assert_eq!(drain(&[95], &[Broker::new(3)]).plan.moves[0].to, [3]);
    }
}
