//! Which reassignments in progress are not the running job's, so that cancelling the job spares them, also after a controller failover.
//!
//! The metadata lists these exceptions, not the job's own moves: every change of a cluster-wide config reconfigures all brokers.

use super::Plan;
use crate::controller::limits::CONFIG_VALUE_BYTES_MAX;
use crate::metadata::{MetadataImage, PartitionImage};
use balancer::job::MANUAL_MOVES;
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;

/// Replaces a list that does not fit a config. A cancellation then starts no more moves, and lets the running ones finish.
const ALL: &str = "*";

/// The value of [`MANUAL_MOVES`].
pub(in crate::controller) struct ManualMoves(BTreeSet<String>);

impl ManualMoves {
    pub(in crate::controller) fn of(image: &MetadataImage) -> ManualMoves {
        let list = image.layers().cluster.get(MANUAL_MOVES).map_or("", String::as_str);
        ManualMoves(list.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect_set())
    }

    pub(in crate::controller) fn contains(&self, image: &MetadataImage, partition: &PartitionImage) -> bool {
        self.0.contains(ALL) || self.0.contains(&name_of(image, partition))
    }
}

impl Plan {
    /// Marks the reassignments of these partitions as manual, if a job is running.
    pub(crate) fn add_manual_moves(&mut self, partitions: &[PartitionImage]) {
        if partitions.is_empty() || self.image.job().is_none() {
            return;
        }
        let ManualMoves(mut names) = ManualMoves::of(&self.image);
        names.extend(partitions.iter().map(|it| name_of(&self.image, it)));
        names.retain(|name| name == ALL || self.is_moving(name));
        self.set_manual_moves(names);
    }

    /// The job is about to move a partition, whose manual reassignment may have ended since it was listed.
    pub(in crate::controller) fn remove_manual_move(&mut self, partition: &PartitionImage) {
        let ManualMoves(mut names) = ManualMoves::of(&self.image);
        if names.remove(&name_of(&self.image, partition)) {
            self.set_manual_moves(names);
        }
    }

    /// Marks all reassignments in progress as manual, which they are when a job begins or ends.
    pub(super) fn reset_manual_moves(&mut self) {
        let moving = self.image.partitions().filter(|it| is_moving(it));
        let names = moving.map(|it| name_of(&self.image, it)).collect_set();
        self.set_manual_moves(names);
    }

    fn set_manual_moves(&mut self, names: BTreeSet<String>) {
        let list = Vec::from_iter(names).join(",");
        self.set_balancer_state(MANUAL_MOVES, if list.len() > CONFIG_VALUE_BYTES_MAX { ALL } else { &list });
    }

    fn is_moving(&self, name: &str) -> bool {
        let partition =
            name.rsplit_once('-').and_then(|(topic, at)| self.image.topic(topic)?.partition(at.parse().ok()?));
        partition.is_some_and(is_moving)
    }
}

/// Whether a reassignment of the partition is in progress.
pub(in crate::controller) fn is_moving(partition: &PartitionImage) -> bool {
    !partition.adding_replicas.is_empty() || !partition.removing_replicas.is_empty()
}

fn name_of(image: &MetadataImage, partition: &PartitionImage) -> String {
    format!("{}-{}", image.topic_name(partition.topic_id), partition.partition_id)
}
