//! What a shard reports to operators about its tiered partitions.

use super::health::BucketFailure;
use crate::partition::Partitions;
use crate::store::Storage;
use protocol::tiers::{PartitionTiers, Scope};

const NO_BUCKET: &str = "it has replicas of a tiered topic, but no remote.log.storage.url";

impl<S: Storage> Partitions<S> {
    /// Why this shard cannot use the bucket, if it cannot.
    pub(super) fn bucket_failure(&self) -> Option<BucketFailure> {
        if self.remote.settings.has_bucket {
            return self.remote.health.failure(self.now_ms).cloned();
        }
        let mut replicas = self.remote.replicas.keys().filter_map(|key| self.table.get(key));
        let is_needed = replicas.any(|partition| partition.tiered().is_some());
        is_needed.then(|| BucketFailure { since_ms: self.remote.first_replica_ms, cause: NO_BUCKET.to_owned() })
    }

    /// The tiered partitions in `scope` that this shard leads.
    pub(crate) fn describe_tiers(&self, scope: Scope<'_>) -> Vec<PartitionTiers> {
        let topic = match scope {
            Scope::Topic(name) => Some(name),
            Scope::AllTopics => None,
            _ => return Vec::new(),
        };

        let described = self.remote.replicas.keys().filter_map(|key| {
            let partition = self.table.get(key).filter(|partition| partition.status.is_leader())?;
            let remote = partition.tiered().filter(|_| topic.is_none_or(|name| *name == *partition.name))?;

            let mut tiers = PartitionTiers::default();
            (tiers.topic, tiers.partition) = (partition.name.to_string(), key.index);
            tiers.local_bytes = self.store.size_bytes(partition.log);
            tiers.local_start = partition.visible_local_start().0;
            if let Some(summary) = remote.summary() {
                (tiers.remote_bytes, tiers.set_aside_bytes) = (summary.size_bytes, summary.set_aside_bytes);
                tiers.tiered_end = (!summary.offsets.is_empty()).then_some(summary.offsets.end);
            }
            Some(tiers)
        });
        described.collect()
    }
}
