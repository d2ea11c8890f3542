//! What a replica knows of its remote tier, and the order in which that takes effect.
//!
//! Storage knows only the local log start offset. The remote state file is the authority for the start of the whole log, so every
//! change goes to the file first. Only once that is durable does storage delete segments, and only then does the new log start
//! offset count for DeleteRecords. So after any crash the file explains every segment that is gone.

use super::Tiering;
use super::backoff::Backoff;
use super::file::StateFile;
use super::restart::Restart;
use super::verify::ManifestCheck;
use crate::config::remote::RemoteTopicConfig;
use crate::io::{LeaderEpoch, Offset};
use crate::partition::PartitionKey;
use crate::partition::replica::Partition;
use crate::partition::replica::snapshots::ProducerSnapshots;
use crate::partition::replica::status::Health;
use crate::store::Storage;
use std::cell::Cell;
use std::ops::Range;
use tiering::request::RemotePartition;
use tiering::summary::Summary;

/// The remote tier of one replica. It exists while the topic is tiered or backed up, or the bucket may still have objects of the partition.
#[derive(Debug)]
pub(crate) struct RemoteLog {
    pub(super) id: RemotePartition,
    pub(super) config: RemoteTopicConfig,
    /// What the state file has, or will have after the next write.
    pub(super) file: StateFile,
    /// The writes of the file that are not known to be durable, oldest first. Storage may skip all but the last.
    pending_writes: Vec<PendingWrite>,
    /// The log start offset that a crash would restore.
    durable_log_start: Offset,
    /// Like the file's verified end, but only by a summary that was obtained since the replica opened. The bucket may have
    /// changed while the broker was down.
    pub(super) confirmed_end: Offset,
    /// The upload hold: local retention deletes nothing at or above it. An older producer snapshot lowers the value
    /// that storage gets.
    hold: Offset,
    /// A leader's backup hold, which is 0 until the backup has seen this leader. It is a cell, because changing the partition
    /// would keep an idle one awake.
    pub(in crate::partition) backup_hold: Cell<Offset>,
    /// Offsets just below the local log that neither the bucket nor any replica has. Readers and uploads skip them.
    pub(super) lost: Option<Range<Offset>>,
    /// While the [producer state is incomplete](super::producers): until when that holds producers back, in monotonic milliseconds.
    pub(super) unknown_retries_until_ms: u64,
    pub(super) check: ManifestCheck,
    pub(super) restart: Restart,
    pub(super) restart_backoff: Backoff,
    /// The bucket has no usable restart point below this divergence.
    pub(super) failed_rewind: Option<Offset>,
    /// The leader epoch in which this replica has set aside what the manifest has beyond its log. A truncation clears it.
    pub(super) aligned_epoch: Option<LeaderEpoch>,
}

/// A write of the state file, and what it allows once it is durable.
#[derive(Debug)]
struct PendingWrite {
    bytes: Vec<u8>,
    log_start: Offset,
    hold: Offset,
}

impl RemoteLog {
    /// `file` must be durable, or have a log start offset of 0.
    pub(super) fn new(id: RemotePartition, config: RemoteTopicConfig, file: StateFile) -> Self {
        RemoteLog {
            id,
            config,
            durable_log_start: file.log_start,
            file,
            pending_writes: Vec::new(),
            confirmed_end: Offset(0),
            hold: Offset(0),
            backup_hold: Cell::new(Offset(0)),
            lost: None,
            unknown_retries_until_ms: 0,
            check: ManifestCheck::default(),
            restart: Restart::Idle,
            restart_backoff: Backoff::default(),
            failed_rewind: None,
            aligned_epoch: None,
        }
    }

    /// The partition's name in the bucket.
    pub(crate) fn id(&self) -> &RemotePartition {
        &self.id
    }

    pub(crate) fn config(&self) -> &RemoteTopicConfig {
        &self.config
    }

    /// The newest summary that this replica has verified against its log. It may be from before a restart.
    pub(crate) fn summary(&self) -> Option<&Summary> {
        self.file.summary.as_ref()
    }

    /// Whether the log start offset is exact. A replica that opened without a state file has only a lower bound until
    /// it has read the manifest.
    pub(crate) fn is_log_start_known(&self) -> bool {
        self.file.is_log_start_known || !self.config.is_enabled
    }

    /// The offsets just below the local log that were declared lost.
    pub(in crate::partition) fn lost(&self) -> Option<&Range<Offset>> {
        self.lost.as_ref()
    }

    pub(super) fn is_saving(&self) -> bool {
        !self.pending_writes.is_empty()
    }

    /// Whether storage may delete more once the pending writes are durable, without another read of the manifest.
    pub(super) fn is_raising_hold(&self) -> bool {
        self.is_saving() && self.confirmed_end > self.hold
    }

    /// The offset below which local retention may delete. Uploaded records stay in the partition, so a snapshot must have their
    /// producers first.
    fn storage_hold(&self, snapshots: &ProducerSnapshots) -> Offset {
        self.hold.min(snapshots.replay_start().max(self.durable_log_start))
    }
}

impl<C> Partition<C> {
    /// The remote tier, if tiering is enabled.
    #[inline]
    pub(in crate::partition) fn tiered(&self) -> Option<&RemoteLog> {
        self.remote.as_deref().filter(|remote| remote.config.is_enabled)
    }

    pub(super) fn tiered_mut(&mut self) -> Option<&mut RemoteLog> {
        self.remote.as_deref_mut().filter(|remote| remote.config.is_enabled)
    }

    /// The log start offset that a crash would restore; [`Offset::MAX`] if that is the current one.
    pub(in crate::partition) fn checkpointed_log_start(&self, store: &impl Storage) -> Offset {
        match self.tiered() {
            Some(remote) => remote.durable_log_start,
            None => store.checkpointed_log_start(self.log).map_or(Offset::MAX, Offset),
        }
    }

    /// A log start offset that is durable on all in-sync replicas. It is 0 on a follower, and until they have all fetched.
    pub(in crate::partition) fn replicated_log_start(&self, store: &impl Storage) -> Offset {
        let own = self.offsets.log_start_before_loss().min(self.checkpointed_log_start(store));
        self.status.as_leader().map_or(Offset(0), |leader| leader.low_watermark(own).max(Offset(0)))
    }

    /// Whether a truncation has lowered the log start offset, and the state file still has the old one. After a crash that would
    /// delete any records that were appended meanwhile.
    pub(in crate::partition) fn has_outdated_remote_state(&self) -> bool {
        self.tiered().is_some_and(|remote| remote.durable_log_start > self.offsets.log_start())
    }

    /// Whether uploaded records stay on disk for a producer snapshot that has not been taken yet.
    pub(in crate::partition) fn needs_snapshot_for_local_retention(&self) -> bool {
        !self.snapshots.is_pending()
            && self.tiered().is_some_and(|remote| remote.confirmed_end > self.snapshots.replay_start())
    }

    /// Lets local retention advance to the newest producer snapshot.
    pub(in crate::partition) fn refresh_upload_hold(&self, store: &mut impl Storage) {
        if let Some(remote) = self.tiered().filter(|_| self.status.health() != Health::LoadFailed) {
            store.set_upload_hold(self.log, Some(remote.storage_hold(&self.snapshots).0));
        }
    }

    /// Writes the state file if it is outdated. Call it after any change of the log start offset or of [`RemoteLog::file`].
    pub(in crate::partition) fn save_remote_state(&mut self, store: &mut impl Storage) {
        let Some(remote) = self.remote.as_deref_mut() else { return };
        // The offsets of a log that failed to load mean nothing, so its file and its segments stay as they are.
        if self.status.health() == Health::LoadFailed {
            return store.set_upload_hold(self.log, Some(0));
        }

        let (log_start, local_start, log_end) =
            (self.offsets.log_start(), self.offsets.local_start(), self.offsets.log_end());
        // A replica that only looks for leftovers has nothing to remember, and a stale file would block a hand-back to Kafka.
        let has_state = remote.summary().is_some() || remote.is_saving() || store.remote_state(self.log).is_some();
        let needs_file = remote.config.is_enabled || (has_state && !remote.config.is_backed_up);
        let file = &mut remote.file;
        file.log_start = log_start;
        // Without tiering, storage moves the log start offset, and the file falls behind.
        file.is_log_start_known = remote.config.is_enabled && (file.is_log_start_known || log_start == local_start);
        file.initial_producers.take_if(|producers| !(local_start..=log_end).contains(&producers.offset));
        remote.lost.take_if(|lost| lost.end <= log_start.max(file.verified_end));

        // The hold falls at once, but rises only when the file is durable.
        let bytes = if needs_file { file.encode() } else { Vec::new() };
        let write = PendingWrite { bytes, log_start, hold: remote.confirmed_end.max(log_start) };
        remote.hold = remote.hold.min(write.hold);
        store.set_upload_hold(self.log, remote.config.is_enabled.then_some(remote.storage_hold(&self.snapshots).0));

        let latest = match remote.pending_writes.last() {
            Some(pending) => &pending.bytes[..],
            None => store.remote_state(self.log).unwrap_or_default(),
        };
        let (is_unchanged, was_saving) = (latest == write.bytes, remote.is_saving());
        if !is_unchanged {
            store.write_remote_state(self.log, write.bytes.clone());
        }

        // Forget earlier writes with a higher log start offset or hold, so that their completion cannot allow
        // deletions.
        let pending = &mut remote.pending_writes;
        pending.retain(|it| it.bytes != write.bytes && it.log_start <= write.log_start && it.hold <= write.hold);
        let earlier_count = pending.len();
        pending.push(write);

        // Storage reports only the last write. If the state changes faster than the disk writes it, only earlier ones ever complete.
        let is_complete = is_unchanged && !was_saving;
        self.complete_state_write(store, if is_complete { 0..1 } else { 0..earlier_count });
    }

    /// Lets storage delete what the state file accounts for, if one of these pending writes is durable. Returns whether one is.
    fn complete_state_write(&mut self, store: &mut impl Storage, mut candidates: Range<usize>) -> bool {
        let Some(remote) = self.remote.as_deref_mut() else { return false };
        let durable = store.remote_state(self.log).unwrap_or_default();
        let Some(index) = candidates.find(|index| remote.pending_writes[*index].bytes == durable) else { return false };
        let PendingWrite { log_start, hold, .. } = remote.pending_writes[index];
        remote.pending_writes.drain(..=index);

        remote.durable_log_start = log_start;
        // The end of a truncation saves the state again.
        if remote.config.is_enabled && !self.status.is_truncating() {
            remote.hold = hold;
            store.set_upload_hold(self.log, Some(remote.storage_hold(&self.snapshots).0));
            if log_start.0 > store.offsets(self.log).local_start {
                store.advance_log_start(self.log, log_start.0);
            }
        }
        true
    }
}

impl<S: Storage> Tiering<'_, S> {
    /// Deletes a leader's committed records below `offset` in both tiers, as DeleteRecords does.
    pub(super) fn raise_log_start(&mut self, key: PartitionKey, offset: Offset) {
        if let Ok(partition) = self.replicas.led_partition(&key, -1) {
            let Offset(offset) = offset.min(partition.offsets.high_watermark());
            self.replicas.advance_log_start(key, offset);
        }
    }

    /// Storage has made a write of the state file durable.
    pub(super) fn handle_remote_state_durable(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let count = partition.remote.as_ref().map_or(0, |remote| remote.pending_writes.len());
        if partition.complete_state_write(self.replicas.store, count.saturating_sub(1)..count) {
            self.replicas.handle_log_start_checkpointed(key);
            self.continue_restart(key);
        }
    }
}
