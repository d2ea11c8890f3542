//! Dispatches storage's events, and handles those of log maintenance: retention, segment rolls and compaction.

use crate::io::{Now, Offset};
use crate::partition::replica::status::Health;
use crate::partition::replicas::Change;
use crate::partition::replicas::PeerLimits;
use crate::partition::{PartitionKey, Partitions};
use crate::store::{AppendError, CompactionTerms, Storage, StorageEvent};

impl<S: Storage> Partitions<S> {
    pub(crate) fn handle_storage_event(&mut self, now: Now, key: PartitionKey, event: &StorageEvent) {
        match *event {
            StorageEvent::Durable { upto, .. } => self.handle_durable(key, Offset(upto)),
            StorageEvent::Unwritable { .. } => {
                self.report(key, Change::Unwritable);
                self.handle_log_unwritable(now, key);
            }
            StorageEvent::NonDurableDropped { from, shortage, .. } => {
                self.handle_records_dropped(key, Offset(from), AppendError::Exhausted(shortage))
            }
            StorageEvent::LogStartAdvanced { start, .. } => self.handle_log_start_advanced(key, Offset(start)),
            StorageEvent::SegmentSealed { .. } => {
                self.report(key, Change::SegmentSealed);
                // A pending snapshot already covers this segment. Replacing it at every roll could postpone the write
                // indefinitely, and with it local retention.
                if !self.table.get(&key).is_some_and(|it| it.tiered().is_some() && it.snapshots.is_pending()) {
                    self.snapshot_producers(key);
                }
            }
            StorageEvent::CompactionDue { .. } => self.report(key, Change::CompactionDue),
            StorageEvent::Truncated { .. } => {
                self.report(key, Change::Truncated);
                self.handle_truncated(key);
            }
            StorageEvent::UploadHoldReached { .. } => {
                self.snapshot_for_local_retention(key);
                self.report(key, Change::UploadHoldReached);
            }
            StorageEvent::RemoteStateDurable { .. } => self.report(key, Change::RemoteStateDurable),
            StorageEvent::CorruptionFound { .. } => self.report(key, Change::MayBeDamaged),
            // After `DirRenamed` the log no longer belongs to a partition. The other events concern only files.
            _ => {}
        }
    }

    /// Snapshots every partition's producer state, so that the next start need not read the logs.
    pub(crate) fn write_producer_snapshots(&mut self) {
        for key in Vec::from_iter(self.table.keys().copied()) {
            self.snapshot_producers(key);
        }
    }

    /// Starts a compaction pass over the records below the last stable offset that the backup has. It keeps each
    /// producer's last batch for its sequence numbers.
    pub(in crate::partition) fn start_compaction(&mut self, key: PartitionKey, peers: PeerLimits) {
        if !self.permits_expiry {
            return;
        }
        // The aborted transactions of a log that failed to load are unknown.
        let Some(partition) = self.table.get_mut(&key).filter(|it| it.status.health() != Health::LoadFailed) else {
            return;
        };

        // A disk read in flight may still return aborted records that the last pass has removed.
        if !self.disk_reads.has_read_committed_fetch(key) {
            partition.trim_aborted(&self.store);
        }

        let last_batches = partition.producers.last_offsets().collect();
        let mut aborted = partition.producers.transactions.aborted_for_compaction();
        if marks::injected_bug!("partition: let compaction count aborted records") {
            aborted.clear();
        }
        let leaders_limit = peers.backup_limit.filter(|_| !partition.status.is_leader());
        let backup_limit = leaders_limit.unwrap_or_else(|| partition.backup_compaction_limit());
        if backup_limit == Offset::MAX && partition.is_backed_up() && partition.status.is_leader() {
            tracing::warn!(
                "{}-{}: compaction no longer waits for the backup, which is behind",
                partition.name,
                key.index
            );
        }
        let Offset(upto) = partition.compactable_end(self.features.region(), self.now_ms).min(backup_limit);
        let Offset(kept_from) = peers.first_dirty.min(partition.backup_tombstone_limit());
        self.store.set_peers_first_dirty_offset(partition.log, kept_from);
        self.store.compact(partition.log, CompactionTerms { upto, last_batches, aborted });
    }

    /// Retention or DeleteRecords has advanced storage's start offset, which for a tiered log is only the local one.
    fn handle_log_start_advanced(&mut self, key: PartitionKey, local_start: Offset) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        // Storage now forgets the missing segments, but a repair pass that is still running may have restored them.
        if partition.offsets.lost_segments_start().is_some() {
            partition.offsets.resolve_lost_segments_start(self.store.offsets(partition.log));
            partition.repair.retry_now();
        }

        partition.offsets.advance_local_start(local_start);
        partition.trim_aborted(&self.store);
        if self.has_peers {
            partition.update_replication_hold(&mut self.store);
        }
        // A delayed fetch below the new log start offset must get OFFSET_OUT_OF_RANGE.
        self.wake_delayed_fetches(key);
    }

    /// Local retention stops at the newest producer snapshot. After a crash, or if segments were sealed while a
    /// snapshot was pending, that snapshot is below the last uploaded offset, and an idle partition would never take
    /// another.
    fn snapshot_for_local_retention(&mut self, key: PartitionKey) {
        if self.table.get(&key).is_some_and(|it| it.needs_snapshot_for_local_retention()) {
            self.snapshot_producers(key);
        }
        if let Some(partition) = self.table.get(&key) {
            partition.refresh_upload_hold(&mut self.store);
        }
    }

    /// Takes a producer snapshot at the log end offset, unless one has already been written at that offset.
    fn snapshot_producers(&mut self, key: PartitionKey) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        let (durable, log_end) = (partition.offsets.durable(), partition.offsets.log_end());
        if partition.snapshots.written() == Some(log_end)
            || partition.status.is_truncating()
            || partition.status.health() == Health::LoadFailed
            || !partition.confirm_producers()
        {
            return;
        }

        partition.snapshots.take(&partition.producers, log_end);
        // Otherwise `handle_durable` writes it.
        if log_end <= durable {
            partition.snapshots.write_if_durable(&mut self.store, partition.log, durable);
        }
    }
}
