//! Tracks the reassignments in progress that the running job did not start, so that cancelling the job spares them,
//! even after a controller failover.
//!
//! The metadata lists these exceptions, not the job's own moves: every change of a cluster-wide config reconfigures all brokers.

use super::Plan;
use crate::controller::limits::CONFIG_VALUE_BYTES_MAX;
use crate::metadata::{MetadataImage, PartitionImage};
use balancer::job::MANUAL_MOVES;
use protocol::btree::CollectBTree;
use std::collections::BTreeSet;

/// Stands for all partitions but the listed ones, if the manual moves do not fit a config. A job runs few moves at a time.
const ALL_BUT: &str = "*";

/// The value of [`MANUAL_MOVES`].
pub(in crate::controller) struct ManualMoves(BTreeSet<String>);

impl ManualMoves {
    pub(in crate::controller) fn of(image: &MetadataImage) -> ManualMoves {
        let list = image.layers().cluster.get(MANUAL_MOVES).map_or("", String::as_str);
        ManualMoves(list.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect_set())
    }

    pub(in crate::controller) fn contains(&self, image: &MetadataImage, partition: &PartitionImage) -> bool {
        self.has_name(&name_of(image, partition))
    }

    fn has_name(&self, name: &str) -> bool {
        self.0.contains(name) != self.0.contains(ALL_BUT)
    }
}

impl Plan {
    /// Marks the reassignments of these partitions as manual, if a job is running.
    pub(crate) fn add_manual_moves(&mut self, partitions: &[PartitionImage]) {
        if partitions.is_empty() || self.image.job().is_none() {
            return;
        }
        let (before, added) =
            (ManualMoves::of(&self.image), partitions.iter().map(|it| name_of(&self.image, it)).collect_set());
        let (manual, own): (Vec<_>, Vec<_>) =
            self.moving_names().partition(|name| added.contains(name) || before.has_name(name));
        self.set_manual_moves(&manual, &own);
    }

    /// The job is about to move a partition, whose manual reassignment may have ended since it was listed.
    pub(in crate::controller) fn remove_manual_move(&mut self, partition: &PartitionImage) {
        let (ManualMoves(mut names), name) = (ManualMoves::of(&self.image), name_of(&self.image, partition));
        if names.remove(ALL_BUT) {
            names.retain(|name| self.is_moving(name));
            names.insert(name);
            self.set_own_moves(&Vec::from_iter(names));
        } else if names.remove(&name) {
            self.set_balancer_state(MANUAL_MOVES, &Vec::from_iter(names).join(","));
        }
    }

    /// Marks all reassignments in progress as manual, which they are when a job begins or ends.
    pub(super) fn reset_manual_moves(&mut self) {
        let manual = Vec::from_iter(self.moving_names());
        self.set_manual_moves(&manual, &[]);
    }

    fn set_manual_moves(&mut self, manual: &[String], own: &[String]) {
        match manual.join(",") {
            list if list.len() <= CONFIG_VALUE_BYTES_MAX => self.set_balancer_state(MANUAL_MOVES, &list),
            _ => self.set_own_moves(own),
        }
    }

    /// Lists the job's own moves instead. Any that do not fit either count as manual, so a cancellation lets them
    /// finish.
    fn set_own_moves(&mut self, own: &[String]) {
        let mut list = ALL_BUT.to_owned();
        for name in own {
            if list.len() + name.len() < CONFIG_VALUE_BYTES_MAX {
                list.extend([",", name.as_str()]);
            }
        }
        self.set_balancer_state(MANUAL_MOVES, &list);
    }

    fn moving_names(&self) -> impl Iterator<Item = String> {
        self.image.partitions().filter(|it| is_moving(it)).map(|it| name_of(&self.image, it))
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
