//! Which partitions the periodic review (`cluster/review.rs`) can skip.
//!
//! A partition is *settled* if no step of the review has work for it, and the passing of time alone cannot change that. It comes back
//! under review with its next change.

use crate::metadata::MetadataImage;
use crate::metadata::features::DIRECTORIES_SINCE;
use crate::metadata::image::directory_of;
use crate::partition::replica::{Health, Partition, Role};
use crate::partition::table::Subscriber;
use crate::partition::{PartitionKey, Partitions};
use crate::settings::ClusterSettings;
use crate::store::Storage;

/// A move that is redirected or restarted shows no future log while its old copy is deleted. This is far longer.
const MOVE_GAP_MS: u64 = 600_000;

impl<S: Storage> Partitions<S> {
    /// Call it before a review judges followers by their fetch times.
    pub(crate) fn review_idle_followers(&mut self, cluster: &ClusterSettings) {
        self.expire_idle_watches(cluster);
        self.unsettled_keys().iter().for_each(|key| self.apply_heartbeats(key));
    }

    /// Ends a review.
    pub(crate) fn finish_review(&mut self, image: &MetadataImage, cluster: &ClusterSettings) {
        self.unsettled_keys().into_iter().for_each(|key| self.try_quiesce(key, image, cluster));

        if self.by_key.is_cross_checked() {
            self.cross_check_idle_watches();
            for (key, partition) in self.by_key.iter() {
                let is_reviewed = self.by_key.changed(Subscriber::Review).contains(key);
                assert!(is_reviewed || self.is_settled(*key, partition, image, cluster), "the review misses {key:?}");
            }
        }
    }

    /// Takes a partition out of the review if it is settled.
    pub(crate) fn try_quiesce(&mut self, key: PartitionKey, image: &MetadataImage, cluster: &ClusterSettings) {
        if self.settings.log_dirs.len() > 1
            && self.by_key.get(&key).is_some_and(|it| self.store.location(it.log).future.is_some())
        {
            self.note_moving(&key);
        }
        if self.by_key.get(&key).is_none_or(|partition| self.is_settled(key, partition, image, cluster)) {
            self.by_key.subscribe(Subscriber::Review, &key);
        }
    }

    /// Brings all partitions back under review, after a change that may concern any of them.
    pub(crate) fn review_all(&mut self) {
        self.by_key.update_all(|_| {});
    }

    /// Keeps a partition under review, which reports its new directory to the controller.
    pub(in crate::partition) fn note_moving(&mut self, key: &PartitionKey) {
        if let Some(partition) = self.by_key.get_mut(key) {
            partition.moving_until_ms = self.now_ms + MOVE_GAP_MS;
        }
    }

    pub(in crate::partition) fn unsettled(&self) -> impl Iterator<Item = (&PartitionKey, &Partition<S::Chunk>)> {
        self.by_key.changed(Subscriber::Review).iter().filter_map(|key| Some((key, self.by_key.get(key)?)))
    }

    pub(in crate::partition) fn unsettled_keys(&self) -> Vec<PartitionKey> {
        self.by_key.changed(Subscriber::Review).iter().copied().collect()
    }

    fn is_settled(
        &self,
        key: PartitionKey,
        partition: &Partition<S::Chunk>,
        image: &MetadataImage,
        cluster: &ClusterSettings,
    ) -> bool {
        let is_healthy = partition.is_serving()
            && partition.health == Health::Good
            && partition.repair.is_none()
            && !(partition.is_disk_full || partition.is_short || partition.stays_out);
        let is_watched_by = |id| partition.idle_watches.iter().any(|watch| watch.follower() == Some(id));
        let is_at_rest = match &partition.role {
            Role::Leader(leader) => {
                leader.is_quiescent(is_watched_by, self.now_ms)
                    && partition.high_watermark == partition.offsets.end
                    && partition.producers.transactions.open().next().is_none()
            }
            Role::Follower(follower) => partition.high_watermark >= follower.committed.min(partition.offsets.durable),
        };
        if !is_healthy || !is_at_rest {
            return false;
        }

        let Some(state) = image.partition(key) else { return false };
        let place = self.store.location(partition.log);
        let directory = place.dir.and_then(|dir| cluster.directory_ids.get(usize::from(dir.0)));
        let is_directory_known = image.metadata_version() < DIRECTORIES_SINCE
            || cluster.directory_ids.is_empty()
            || directory == Some(&directory_of(state, self.settings.node_id));

        // Storage does not report the end of a move, or of the verification that a reassignment waits for.
        state.leader >= 0
            && is_directory_known
            && self.now_ms >= partition.moving_until_ms
            && state.removing_replicas.is_empty()
    }
}
