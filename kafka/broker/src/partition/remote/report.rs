//! What a shard reports to operators about its tiered partitions.

use super::health::BucketFailure;
use super::leader::TierSizes;
use super::{BucketLink, ShardTiering};
use crate::backup::stream::BackupStream;
use crate::partition::PartitionKey;
use crate::partition::audit::ShardAudits;
use crate::partition::table::PartitionTable;
use crate::store::Storage;
use protocol::tiers::{PartitionTiers, Scope};
use std::ops::Range;

const NO_BUCKET: &str = "it has replicas of a tiered topic, but no remote.log.storage.url";

/// Uploads of transactional records normally wait for a few rounds (`region::rounds`). A wait is reported as a failure
/// once it exceeds both this time and this number of backup intervals.
const HOLD_MS_MAX: u64 = 60_000;
const HOLD_INTERVALS_MAX: u64 = 10;

/// A leader may be fenced shortly before the metadata shows its successor, or the deletion of its topic.
const FENCED_MS_MAX: u64 = 10_000;

/// The state of one shard's tiered storage, for metrics and the cluster status. Sizes count the partitions that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteStats {
    /// Present while requests fail, uploads are fenced, held back or too slow, or a tiered replica has no bucket.
    pub failing: Option<BucketFailure>,
    /// The size of the batches in the bucket.
    pub remote_bytes: u64,
    /// The size of the extents that unclean leader elections have left outside their logs.
    pub set_aside_bytes: u64,
    /// The size of the sealed segments that are not known to be uploaded.
    pub pending_upload_bytes: u64,
    /// For how long the oldest committed record that the backup lacks has been waiting; 0 if there is none.
    pub backup_lag_ms: u64,
    /// How many objects the audit has found missing or corrupt.
    pub damaged_objects: u64,
    /// What is wrong with one of them.
    pub damage: Option<String>,
}

/// A read-only view of one shard's tiered storage and backup stream.
pub(crate) struct TieringStatus<'a, S: Storage> {
    pub(in crate::partition) state: &'a ShardTiering,
    pub(in crate::partition) bucket: &'a BucketLink,
    pub(in crate::partition) backup: &'a BackupStream,
    pub(in crate::partition) audits: &'a ShardAudits,
    pub(in crate::partition) table: &'a PartitionTable<S::Chunk>,
    pub(in crate::partition) store: &'a S,
    pub(in crate::partition) now_ms: u64,
}

impl<S: Storage> TieringStatus<'_, S> {
    pub(crate) fn stats(&self) -> RemoteStats {
        let TierSizes { remote_bytes, set_aside_bytes, pending_bytes } = self.state.leaders.sizes();
        let (failing, backup_lag_ms) = (self.bucket_failure(), self.backup.lag_ms(self.now_ms));
        let damage = self.audits.first_damage();
        RemoteStats {
            failing,
            remote_bytes,
            set_aside_bytes,
            pending_upload_bytes: pending_bytes,
            backup_lag_ms,
            damaged_objects: self.audits.damage_count(),
            damage: damage
                .and_then(|(key, cause)| Some(format!("{}-{}: {cause}", self.table.get(&key)?.name, key.index))),
        }
    }

    /// Whether the bucket belongs to another history, so that nothing is uploaded until an operator acts.
    pub(crate) fn is_shut_out(&self) -> bool {
        self.bucket.gate.failure().is_some()
    }

    /// The acknowledged offsets that are not known to be in the backup, of the partitions that this shard leads, or has
    /// led until its controlled shutdown.
    pub(crate) fn backup_gaps(&self) -> impl Iterator<Item = (PartitionKey, Range<i64>)> {
        self.bucket.replicas.keys().filter_map(|&key| {
            let partition = self.table.get(&key)?;
            partition.remote.as_deref().filter(|remote| remote.config().is_backed_up)?;
            let (offsets, metadata) = (&partition.offsets, &partition.metadata);

            // A single replica soon commits what it has acknowledged with `acks=1`.
            let end = if metadata.is_replicated() { offsets.high_watermark() } else { offsets.log_end() };
            let led = partition.status.is_leader().then_some((metadata.leader_epoch().0, end.0));
            let (leader_epoch, end) = led.or_else(|| self.backup.deposed(key))?;
            let start = self.backup.backed_up_end(key, leader_epoch).unwrap_or(0).max(offsets.log_start().0);
            (start < end).then_some((key, start..end))
        })
    }

    /// Why this shard cannot use the bucket, if it cannot.
    fn bucket_failure(&self) -> Option<BucketFailure> {
        if self.bucket.settings.has_bucket {
            let failure = self.bucket.gate.failure().or(self.bucket.health.failure(self.now_ms));
            return failure
                .cloned()
                .or_else(|| self.fenced_leader())
                .or_else(|| self.held_uploads())
                .or_else(|| self.backlog());
        }
        let mut replicas = self.bucket.replicas.keys().filter_map(|key| self.table.get(key));
        let is_needed = replicas.any(|partition| partition.tiered().is_some());
        is_needed.then(|| BucketFailure { since_ms: self.bucket.first_replica_ms, cause: NO_BUCKET.to_owned() })
    }

    fn fenced_leader(&self) -> Option<BucketFailure> {
        let (key, since_ms) =
            self.state.leaders.longest_fenced().filter(|(_, ms)| self.now_ms >= ms + FENCED_MS_MAX)?;
        let cause = format!(
            "it leads {}-{}, but uploads nothing, because the bucket has a manifest of a later leader or of a deleted topic. \
             This node may run on an older copy of its disk, or a copy of the cluster may use the same bucket",
            self.table.get(&key)?.name,
            key.index
        );
        Some(BucketFailure { since_ms, cause })
    }

    fn backlog(&self) -> Option<BucketFailure> {
        let (key, since_ms) = self.state.leaders.longest_backlog(self.now_ms)?;
        let cause = format!(
            "the upload backlog of {}-{} does not shrink. Check the node's log, the bandwidth to the bucket, and \
             remote.log.manager.copy.max.bytes.per.second",
            self.table.get(&key)?.name,
            key.index
        );
        Some(BucketFailure { since_ms, cause })
    }

    /// Uploads that wait for another region fill the disk just as an outage does, so they are reported as one.
    fn held_uploads(&self) -> Option<BucketFailure> {
        let (key, since_ms) = self.state.leaders.longest_hold()?;
        let settings = &self.bucket.settings;
        let interval_ms = if settings.backup_id.is_some() { settings.backup_interval_ms } else { 0 };
        if self.now_ms.saturating_sub(since_ms) < HOLD_MS_MAX.max(interval_ms.saturating_mul(HOLD_INTERVALS_MAX)) {
            return None;
        }

        let cause = format!(
            "uploads of {}-{} wait, because a region failover or a restore may still revoke its transactions. Check \
             the other region with `ringlog region status`, and the backup if there is one",
            self.table.get(&key)?.name,
            key.index
        );
        Some(BucketFailure { since_ms, cause })
    }

    /// The tiered partitions in `scope` that this shard leads.
    pub(crate) fn describe_tiers(&self, scope: Scope<'_>) -> Vec<PartitionTiers> {
        let topic = match scope {
            Scope::Topic(name) => Some(name),
            Scope::AllTopics => None,
            _ => return Vec::new(),
        };

        let described = self.bucket.replicas.keys().filter_map(|key| {
            let partition = self.table.get(key).filter(|partition| partition.status.is_leader())?;
            let remote = partition.tiered().filter(|_| topic.is_none_or(|name| *name == *partition.name))?;

            let mut tiers = PartitionTiers::default();
            (tiers.topic, tiers.partition) = (partition.name.to_string(), key.index);
            tiers.remote_id = protocol::Uuid(remote.id().topic.id);
            tiers.local_bytes = self.store.size_bytes(partition.log);
            tiers.local_start = partition.client_visible_local_start().0;
            if let Some(summary) = remote.summary() {
                (tiers.remote_bytes, tiers.set_aside_bytes) = (summary.size_bytes, summary.set_aside_bytes);
                tiers.tiered_end = (!summary.offsets.is_empty()).then_some(summary.offsets.end);
            }
            Some(tiers)
        });
        described.collect()
    }
}
