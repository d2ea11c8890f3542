//! Lowers a replica's health, and decides when its log is replaced by a new copy of the leader's.
//!
//! The replica is first assigned to the *lost* directory (KIP-858), which makes the controller remove it from the ISR. Its log is
//! replaced only once the metadata shows that another replica leads, and that this one cannot be elected.

use crate::metadata::image::{LOST_DIRECTORY, directory_of, was_in_sync};
use crate::metadata::{MetadataImage, PartitionImage};
use crate::partition::repair::isr_can_spare;
use crate::partition::replica::Partition;
use crate::partition::replica::status::Health;
use crate::partition::replicas::Replicas;
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::Uuid;
use std::collections::BTreeMap;

/// What a replica check must do about the replicas of a shard.
#[derive(Debug, Default)]
pub(crate) struct ReplicaActions {
    /// The replicas to report with AssignReplicasToDirs, by their new directory id.
    pub(crate) directories: BTreeMap<Uuid, Vec<PartitionKey>>,
    /// The replicas whose logs are to be set aside and copied from their leaders.
    pub(crate) to_replace: Vec<PartitionKey>,
}

impl<S: Storage> Partitions<S> {
    /// Compares the replicas that are not quiescent with their directory assignments in the metadata.
    pub(crate) fn replica_actions(&self, image: &MetadataImage, directory_ids: &[Uuid]) -> ReplicaActions {
        let (me, mut actions) = (self.settings.node_id, ReplicaActions::default());
        for (key, partition) in self.partitions_to_check() {
            let Some(state) = image.partition(*key).filter(|it| !image.awaits_own_directory(it)) else { continue };
            let is_eligible = was_in_sync(state, me);
            let may_replace = self.may_replace(*key, partition, state);
            let is_lost = self.must_not_lead(partition, image, state)
                || ((may_replace || partition.status.wants_handover()) && state.isr.iter().any(|id| *id != me));

            // If the last leader restarts with an empty disk, reporting its directory would suggest that it still has
            // its records.
            let may_report_directory = state.leader >= 0
                || !partition.metadata.is_replicated()
                || partition.offsets.log_end().0 > 0
                || (is_eligible && image.has_elr());
            let actual =
                self.store.location(partition.log).dir.and_then(|dir| directory_ids.get(usize::from(dir.0)).copied());

            match if is_lost { Some(LOST_DIRECTORY) } else { actual.filter(|_| may_report_directory) } {
                Some(directory) if directory != directory_of(state, me) => {
                    actions.directories.entry(directory).or_default().push(*key);
                }
                _ if is_lost && may_replace && state.leader >= 0 && !is_eligible => actions.to_replace.push(*key),
                _ => {}
            }
        }
        actions
    }

    /// Whether the log should be replaced by a new copy of the leader's. A repair in place is tried first.
    fn may_replace(&self, key: PartitionKey, partition: &Partition<S::Chunk>, state: &PartitionImage) -> bool {
        let is_needed_in_isr = || {
            partition.metadata.supports_replica_reports()
                && !isr_can_spare(state, self.settings.node_id)
                && !marks::injected_bug!("follower: copy a damaged replica again instead of repairing it")
        };
        match partition.status.health() {
            Health::Damaged | Health::Unwritable if partition.repair.may_succeed() => false,
            Health::Damaged if is_needed_in_isr() => false,
            Health::Damaged | Health::Unwritable => !self.features.repairs().was_replaced(key),
            Health::NeedsMoveToStray => true,
            Health::Healthy | Health::LogDirOffline | Health::LoadFailed => false,
        }
    }

    /// Whether the replica has to be reported as lost even if it is the last one in the ISR.
    fn must_not_lead(&self, partition: &Partition<S::Chunk>, image: &MetadataImage, state: &PartitionImage) -> bool {
        let health = partition.status.health();
        // Outside the ISR the replica is elected only after the controller has compared its log, so it can stay
        // eligible during its repair.
        let stays_eligible = health == Health::Unwritable
            && partition.repair.may_succeed()
            && !state.isr.contains(&self.settings.node_id)
            && image.compares_logs(state);
        partition.status.is_stepping_down()
            || (partition.metadata.is_replicated()
                && health >= Health::Unwritable
                && !stays_eligible
                && !partition.is_salvaging(&self.store, image, state, self.settings.node_id))
    }

    /// See [`Replicas::degrade`].
    pub(in crate::partition) fn degrade(&mut self, key: PartitionKey, health: Health) {
        self.with_replicas(|replicas| replicas.degrade(key, health));
    }
}

impl<S: Storage> Replicas<'_, S> {
    /// Lowers a replica's health to `health`, unless it is already no better.
    pub(in crate::partition) fn degrade(&mut self, key: PartitionKey, health: Health) {
        if self.table.get_mut(&key).is_some_and(|partition| partition.status.degrade(health)) {
            self.request_replica_check();
            self.mark_follower_changed(key);
        }
    }
}
