//! Decides which partitions the periodic replica check (`cluster/replica_check.rs`) can skip. The replica check proposes ISR changes, and reports
//! replicas and their directories to the controller.
//!
//! A partition is *quiescent* if no step of the replica check has work for it, and the passing of time alone cannot change that. It comes
//! back into the replica check with its next change.

use crate::metadata::MetadataImage;
use crate::metadata::features::DIRECTORIES_SINCE;
use crate::metadata::image::directory_of;
use crate::partition::replica::Partition;
use crate::partition::replica::status::{Health, Role};
use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::settings::ClusterSettings;
use crate::store::Storage;

impl<S: Storage> Partitions<S> {
    /// Updates the fetch times of idle followers. Call it before a replica check computes the followers' lag from them.
    pub(crate) fn update_idle_fetch_times(&mut self, cluster: &ClusterSettings) {
        self.expire_idle_watches(cluster);
        self.keys_to_check().iter().for_each(|key| self.apply_idle_heartbeats(key));
    }

    /// Ends a replica check, and takes the quiescent partitions out of the next ones.
    pub(crate) fn finish_replica_check(&mut self, image: &MetadataImage, cluster: &ClusterSettings) {
        self.keys_to_check().into_iter().for_each(|key| self.try_quiesce(key, image, cluster));

        if self.table.is_cross_checked() {
            self.cross_check_idle_watches();
            for (key, partition) in self.table.iter() {
                let is_checked = self.table.changed(Subscriber::ReplicaCheck).contains(key);
                assert!(
                    is_checked || self.is_quiescent(*key, partition, image, cluster),
                    "the replica check misses {key:?}"
                );
            }
        }
    }

    /// Takes a partition out of the replica check if it is quiescent.
    pub(crate) fn try_quiesce(&mut self, key: PartitionKey, image: &MetadataImage, cluster: &ClusterSettings) {
        if self.settings.log_dirs.len() > 1
            && self.table.get(&key).is_some_and(|it| self.store.location(it.log).future.is_some())
        {
            self.record_move(&key);
        }
        if self.table.get(&key).is_none_or(|partition| self.is_quiescent(key, partition, image, cluster)) {
            self.table.subscribe(Subscriber::ReplicaCheck, &key);
        }
    }

    /// Includes all partitions in the next replica check, after a change that may concern any of them.
    pub(crate) fn recheck_all_replicas(&mut self) {
        self.table.update_all(|_| {});
    }

    /// Keeps the replica check visiting a partition whose log is being moved, so that its new directory is reported to the controller.
    pub(in crate::partition) fn record_move(&mut self, key: &PartitionKey) {
        if let Some(partition) = self.table.get_mut(key) {
            partition.disk.record_move(self.now_ms);
        }
    }

    /// The open partitions that are not known to be quiescent.
    pub(in crate::partition) fn partitions_to_check(
        &self,
    ) -> impl Iterator<Item = (&PartitionKey, &Partition<S::Chunk>)> {
        self.table.iter_changed(Subscriber::ReplicaCheck)
    }

    /// Unlike [`Partitions::partitions_to_check`], this includes partitions that have been closed.
    pub(super) fn keys_to_check(&self) -> Vec<PartitionKey> {
        self.table.changed(Subscriber::ReplicaCheck).iter().copied().collect()
    }

    fn is_quiescent(
        &self,
        key: PartitionKey,
        partition: &Partition<S::Chunk>,
        image: &MetadataImage,
        cluster: &ClusterSettings,
    ) -> bool {
        let is_healthy = partition.is_serving()
            && partition.status.health() == Health::Healthy
            && !partition.repair.is_scheduled()
            && !partition.disk.cannot_append()
            && !partition.disk.stays_out_of_isr();

        let high_watermark = partition.offsets.high_watermark();
        let is_idle = |id| partition.purgatory.idle_watches().iter().any(|watch| watch.follower() == Some(id));
        let is_caught_up = match partition.status.role() {
            Role::Leader(leader) | Role::SteppingDown(leader) | Role::CatchingUp(leader) => {
                leader.is_quiescent(is_idle, self.now_ms)
                    && high_watermark == partition.offsets.log_end()
                    && partition.producers.transactions.open().next().is_none()
            }
            Role::Follower(follower) => high_watermark >= follower.committed_offset(partition.offsets.durable()),
        };
        if !is_healthy || !is_caught_up {
            return false;
        }

        let Some(state) = image.partition(key) else { return false };
        let dir = self.store.location(partition.log).dir;
        let directory_id = dir.and_then(|dir| cluster.directory_ids.get(usize::from(dir.0)));
        let is_directory_reported = image.metadata_version() < DIRECTORIES_SINCE
            || cluster.directory_ids.is_empty()
            || directory_id == Some(&directory_of(state, self.settings.node_id));

        // Storage sends no event when a log directory move or a reassignment's log verification ends, so both are
        // polled.
        state.leader >= 0
            && is_directory_reported
            && !partition.disk.may_be_moving(self.now_ms)
            && state.removing_replicas.is_empty()
    }
}
