//! Carries out the actions of the shard's [backup stream](crate::backup::stream): reads the logs, sends the
//! requests, and passes the results back.

use crate::backup::stream::{Action, BackupStream, Limits, Read, StreamCall};
use crate::io::{Now, Offset};
use crate::partition::PartitionKey;
use crate::partition::fetch::disk::DiskRead;
use crate::partition::remote::leader::{TieringLeaders, extent_age_ms};
use crate::partition::remote::{BucketLink, RemoteCall, response};
use crate::partition::replay::concat_chunks;
use crate::partition::replica::Partition;
use crate::partition::replica::locate::Location;
use crate::partition::replica::status::Health;
use crate::partition::replicas::Replicas;
use crate::store::{ReadFault, ReadRange, Storage};
use protocol::ErrorCode;
use std::sync::Arc;
use tiering::journal::JournalRequest;
use tiering::request::{BLOCK_BYTES, EXTENT_BYTES_MAX, Failure, Request, Response};
use tiering::task::{Reply, Task};

/// The limits on the number and total size of in-memory reads per tick. Client requests are served between ticks.
const READS_PER_TICK_MAX: usize = 64;
const BYTES_PER_TICK_MAX: usize = 1 << 20;

/// The machine that feeds one shard's backup stream. The tiering leaders tell the stream what there is to write.
pub(super) struct BackupWriter<'a, S: Storage> {
    stream: &'a mut BackupStream,
    bucket: &'a mut BucketLink,
    /// The stream shares their memory budget, and its writes end their outage.
    uploads: &'a mut TieringLeaders,
    replicas: Replicas<'a, S>,
}

impl<'a, S: Storage> BackupWriter<'a, S> {
    pub(super) fn new(
        stream: &'a mut BackupStream,
        bucket: &'a mut BucketLink,
        uploads: &'a mut TieringLeaders,
        replicas: Replicas<'a, S>,
    ) -> Self {
        BackupWriter { stream, bucket, uploads, replicas }
    }

    /// The end offset of the backup, which ListOffsets returns for a special timestamp.
    pub(super) fn backed_up_end(&self, key: PartitionKey, current_epoch: i32) -> Result<i64, ErrorCode> {
        let partition = self.replicas.led_partition(&key, current_epoch)?;
        let known = self.stream.backed_up_end(key, partition.metadata.leader_epoch().0);
        known.or((partition.offsets.high_watermark() == Offset(0)).then_some(0)).ok_or(ErrorCode::OffsetNotAvailable)
    }

    /// Whether the backup of a partition may be unable to advance until it is repaired.
    pub(super) fn is_damaged(&self, key: PartitionKey, current_epoch: i32) -> bool {
        let partition = self.replicas.led_partition(&key, current_epoch);
        partition.is_ok_and(|it| {
            it.status.health() != Health::Healthy
                || self.replicas.store.damaged_offsets(it.log).is_some_and(|ranges| !ranges.is_empty())
                || self.uploads.has_unusable_manifest(key)
        })
    }

    pub(super) fn drive(&mut self, now: Now) {
        if now.mono_ms < self.stream.next_deadline() {
            return;
        }
        let (limits, bytes_before) = (self.limits(), self.stream.draft_bytes());
        for _ in 0..READS_PER_TICK_MAX {
            let Some(action) = self.stream.poll(now, limits) else { break };
            self.start_action(now, action);
            if self.stream.draft_bytes() >= bytes_before + BYTES_PER_TICK_MAX {
                break;
            }
        }
    }

    pub(super) fn handle_result(&mut self, now: Now, call: StreamCall, result: Result<Reply, Failure>) {
        let result = &match result {
            Ok(Reply::Retired { stream_count, has_retired }) => {
                if has_retired {
                    self.stream.require_expiry();
                }
                Ok(Response::Collected { stream_count })
            }
            result => response(result),
        };

        let (limits, replicas) = (self.limits(), &self.replicas);
        let epoch_end = |key: PartitionKey, epoch: i32| {
            let (found, end) = replicas.table.get(&key)?.find_epoch_end(replicas.store, epoch)?;
            (found == epoch).then_some(end)
        };
        self.stream.handle_result(&call, result, epoch_end, now.mono_ms, limits);
        if matches!(call, StreamCall::Write { .. }) && result.is_ok() {
            self.uploads.end_outage();
        }

        for key in self.stream.keys() {
            if let Some(partition) = self.replicas.table.get(&key) {
                let hold = self.stream.retention_hold(key, now.mono_ms, limits.interval_ms);
                partition.set_backup_hold(self.replicas.store, hold);
            }
        }
    }

    /// Handles the completion of the stream's read.
    pub(super) fn handle_read(&mut self, read: Result<Vec<S::Chunk>, ReadFault>) {
        let Some(pending) = self.stream.pending_read() else { unreachable!("each read completes once") };

        // A former leader may have been truncated during the read.
        let read =
            read.and_then(|chunks| self.partition_of(pending).map(|_| chunks).ok_or(ReadFault::OffsetOutOfRange));
        let bytes = read.map(|chunks| concat_chunks(&chunks));
        if let Err(fault) = self.stream.handle_read(bytes.as_deref().map_err(ReadFault::clone)) {
            tracing::debug!("a partition is left out of the next backup journal object: {fault:?}");
        }
    }

    fn start_action(&mut self, now: Now, action: Action) {
        let cluster_id = Arc::clone(self.stream.cluster_id());
        let (request, call) = match action {
            Action::Read(read) => return self.start_read(&read),
            Action::Survey => (JournalRequest::Survey(cluster_id), StreamCall::Survey),
            Action::Write(object) => {
                let memory = self.uploads.charge_memory(object.batches.len());
                (JournalRequest::Write(cluster_id, object), StreamCall::Write { _memory: memory })
            }
            Action::Collect | Action::Expire => {
                // A restart can postpone an extent by one period.
                let overdue_ms = 2 * extent_age_ms(self.bucket.settings.backup_interval_ms);
                let overdue_before_ms = now.wall_ms.saturating_sub(overdue_ms);
                if let Some(window_start_ms) = self.bucket.window_start_ms {
                    let (directory, now_ms) = (cluster_id, self.bucket.removal_time_ms(now.wall_ms));
                    let task = match action {
                        Action::Expire => Task::ExpireJournal { directory, window_start_ms },
                        _ => Task::RetireJournal { directory, overdue_before_ms, now_ms, window_start_ms },
                    };
                    return self.bucket.send_task(task, RemoteCall::Backup(StreamCall::Collect), self.replicas.now_ms);
                }
                (JournalRequest::Collect { cluster_id, overdue_before_ms }, StreamCall::Collect)
            }
        };
        self.bucket.send(Request::Journal(request), RemoteCall::Backup(call), self.replicas.now_ms);
    }

    fn start_read(&mut self, read: &Read) {
        let Some(partition) = self.partition_of(read) else {
            return self.handle_read(Err(ReadFault::OffsetOutOfRange));
        };
        // Records that are lost for good must not keep the later ones out of the backup.
        let (log, start) = (partition.log, Offset(read.offsets.start));
        let is_lost = partition.locate(start) == Location::Lost;
        let Offset(from) = if is_lost { partition.offsets.local_start() } else { partition.skip_tier_gap(start) };
        let range = ReadRange { from, upto: read.offsets.end, max_bytes: read.size_bytes_max, at_least_one: true };

        let found = if from < range.upto {
            self.replicas.read_for_upload(log, range, DiskRead::Backup)
        } else {
            Some(Ok(Vec::new()))
        };
        if let Some(found) = found {
            self.handle_read(found);
        }
    }

    fn partition_of(&self, read: &Read) -> Option<&Partition<S::Chunk>> {
        if self.stream.deposed(read.key).is_none() {
            return self.replicas.led_partition(&read.key, read.leader_epoch).ok();
        }
        let partition = self.replicas.table.get(&read.key).filter(|partition| partition.is_serving())?;
        (read.offsets.end <= partition.committed_end_of_epoch(self.replicas.store, read.leader_epoch))
            .then_some(partition)
    }

    /// An object may take half of the budget for uploads.
    fn limits(&self) -> Limits {
        let interval_ms = self.bucket.settings.backup_interval_ms.max(1);
        Limits {
            interval_ms,
            write_interval_ms: self.bucket.stream_interval_ms.unwrap_or(interval_ms),
            object_bytes_max: (self.bucket.limits.upload_bytes / 2).clamp(BLOCK_BYTES, EXTENT_BYTES_MAX),
        }
    }
}

impl<C> Partition<C> {
    /// The end of the committed records that the log has from `leader_epoch` or earlier.
    pub(super) fn committed_end_of_epoch(&self, store: &impl Storage, leader_epoch: i32) -> i64 {
        self.find_epoch_end(store, leader_epoch).map_or(0, |(_, end)| end.min(self.offsets.high_watermark().0))
    }

    /// Keeps retention and compaction away from the records at and above `hold`, which the bucket lacks.
    pub(super) fn set_backup_hold(&self, store: &mut impl Storage, hold: Option<i64>) {
        store.set_backup_hold(self.log, hold);
        if let Some(remote) = self.remote.as_deref() {
            remote.backup_hold.set(hold.map_or(Offset::MAX, Offset));
        }
    }

    /// The replica is no longer backed up from here. If it is again, compaction waits for the next hold.
    pub(super) fn reset_backup_hold(&self, store: &mut impl Storage) {
        store.set_backup_hold(self.log, None);
        if let Some(remote) = self.remote.as_deref() {
            remote.backup_hold.set(Offset(0));
        }
    }

    /// The offset below which the backup allows compaction. Only the leader knows it, so a follower must ask before each pass.
    pub(super) fn backup_compaction_limit(&self) -> Offset {
        match self.remote.as_deref().filter(|remote| remote.config().is_backed_up) {
            _ if marks::injected_bug!("tiering: compaction overtakes the backup") => Offset::MAX,
            None => Offset::MAX,
            Some(remote) if self.status.is_leader() => remote.backup_hold.get(),
            Some(_) => Offset(0),
        }
    }

    /// Compaction must keep the tombstones and markers from this offset on, because no extent has them yet. Only the leader
    /// knows it. The other replicas get it with the leader's first dirty offset, before each pass.
    pub(super) fn backup_tombstone_limit(&self) -> Offset {
        let remote = self.remote.as_deref().filter(|remote| remote.config().is_backed_up && self.status.is_leader());
        remote.map_or(Offset::MAX, |remote| Offset(remote.summary().map_or(0, |summary| summary.offsets.end)))
    }
}
