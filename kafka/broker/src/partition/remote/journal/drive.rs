//! Carries out the journal's actions: reads the logs, sends the requests, and passes the results back.

use super::{Action, Limits, Read};
use crate::io::{Now, Offset};
use crate::memory::Charge;
use crate::partition::fetch::disk::DiskRead;
use crate::partition::remote::RemoteCall;
use crate::partition::remote::leader::extent_age_ms;
use crate::partition::replay::concat_chunks;
use crate::partition::replica::Partition;
use crate::partition::{PartitionKey, Partitions};
use crate::store::{ReadFault, ReadRange, Storage};
use protocol::ErrorCode;
use std::sync::Arc;
use tiering::journal::JournalRequest;
use tiering::request::{BLOCK_BYTES, EXTENT_BYTES_MAX, Failure, Request, Response};

/// The limits on the number and total size of in-memory reads per tick. Client requests are served between ticks.
const READS_PER_TICK_MAX: usize = 64;
const BYTES_PER_TICK_MAX: usize = 1 << 20;

/// A journal request in flight.
#[derive(Debug)]
pub(crate) enum JournalCall {
    Survey,
    /// The object counts against the upload memory budget until the write completes.
    Write {
        _memory: Charge,
    },
    Collect,
}

impl<S: Storage> Partitions<S> {
    /// The end offset of the backup, which ListOffsets returns for a special timestamp.
    pub(in crate::partition) fn journaled_end(&self, key: PartitionKey, current_epoch: i32) -> Result<i64, ErrorCode> {
        let partition = self.led_partition(&key, current_epoch)?;
        let known = self.remote.journal.journaled_end(key, partition.metadata.leader_epoch().0);
        known.or((partition.offsets.high_watermark() == Offset(0)).then_some(0)).ok_or(ErrorCode::OffsetNotAvailable)
    }

    pub(in crate::partition::remote) fn drive_journal(&mut self, now: Now) {
        if now.mono_ms < self.remote.journal.next_deadline() {
            return;
        }
        let (limits, bytes_before) = (self.journal_limits(), self.remote.journal.draft_bytes());
        for _ in 0..READS_PER_TICK_MAX {
            let Some(action) = self.remote.journal.poll(now, limits) else { break };
            self.start_journal_action(now, action);
            if self.remote.journal.draft_bytes() >= bytes_before + BYTES_PER_TICK_MAX {
                break;
            }
        }
    }

    pub(in crate::partition::remote) fn handle_journal_result(
        &mut self,
        now: Now,
        call: JournalCall,
        result: Result<Response, Failure>,
    ) {
        self.log_journal_result(&call, result.as_ref().err());
        let (limits, journal) = (self.journal_limits(), &mut self.remote.journal);
        match call {
            JournalCall::Survey => {
                let survey = match &result {
                    Ok(Response::Survey(survey)) => Some((survey.new_stream, &survey.progress[..])),
                    _ => None,
                };
                let epoch_end = |key: PartitionKey, epoch: i32| {
                    let (found, end) = self.table.get(&key)?.find_epoch_end(&self.store, epoch)?;
                    (found == epoch).then_some(end)
                };
                journal.handle_survey(survey, epoch_end, now.mono_ms, limits);
            }
            JournalCall::Write { .. } if result.is_ok() => {
                journal.handle_written(now.mono_ms);
                self.remote.leaders.end_outage();
            }
            JournalCall::Write { .. } => journal.handle_write_failure(),
            JournalCall::Collect => {
                let stream_count =
                    if let Ok(Response::Collected { stream_count }) = result { Some(stream_count) } else { None };
                journal.handle_collected(stream_count, now.mono_ms, limits);
            }
        }
    }

    /// Handles the completion of the journal's read.
    pub(in crate::partition) fn handle_backup_read(&mut self, read: Result<Vec<S::Chunk>, ReadFault>) {
        let Some(pending) = self.remote.journal.pending_read() else { unreachable!("each read completes once") };

        // A former leader may have been truncated during the read.
        let read = read
            .and_then(|chunks| self.journaled_partition(pending).map(|_| chunks).ok_or(ReadFault::OffsetOutOfRange));
        let bytes = read.map(|chunks| concat_chunks(&chunks));
        if let Err(fault) = self.remote.journal.handle_read(bytes.as_deref().map_err(ReadFault::clone)) {
            tracing::debug!("a partition is left out of the next backup journal object: {fault:?}");
        }
    }

    fn start_journal_action(&mut self, now: Now, action: Action) {
        let cluster_id = Arc::clone(&self.remote.journal.cluster_id);
        let (request, call) = match action {
            Action::Read(read) => return self.read_for_journal(&read),
            Action::Survey => (JournalRequest::Survey(cluster_id), JournalCall::Survey),
            Action::Write(object) => {
                let memory = self.remote.leaders.charge_memory(object.batches.len());
                (JournalRequest::Write(cluster_id, object), JournalCall::Write { _memory: memory })
            }
            Action::Collect => {
                // A restart can postpone an extent by one period.
                let overdue_ms = 2 * extent_age_ms(self.remote.settings.backup_interval_ms);
                let overdue_before_ms = now.wall_ms.saturating_sub(overdue_ms);
                (JournalRequest::Collect { cluster_id, overdue_before_ms }, JournalCall::Collect)
            }
        };
        self.send_remote(Request::Journal(request), RemoteCall::Journal(call));
    }

    fn read_for_journal(&mut self, read: &Read) {
        let Some(partition) = self.journaled_partition(read) else {
            return self.handle_backup_read(Err(ReadFault::OffsetOutOfRange));
        };
        let (log, Offset(from)) = (partition.log, partition.skip_tier_gap(Offset(read.offsets.start)));
        let range = ReadRange { from, upto: read.offsets.end, max_bytes: read.size_bytes_max, at_least_one: true };

        let found =
            if from < range.upto { self.read_for_upload(log, range, DiskRead::Backup) } else { Some(Ok(Vec::new())) };
        if let Some(found) = found {
            self.handle_backup_read(found);
        }
    }

    fn journaled_partition(&self, read: &Read) -> Option<&Partition<S::Chunk>> {
        self.led_partition(&read.key, read.leader_epoch).ok()
    }

    /// An object may take half of the budget for uploads.
    fn journal_limits(&self) -> Limits {
        let interval_ms = self.remote.settings.backup_interval_ms.max(1);
        Limits {
            interval_ms,
            write_interval_ms: self.remote.journal_interval_ms.unwrap_or(interval_ms),
            object_bytes_max: (self.remote.limits.upload_bytes / 2).clamp(BLOCK_BYTES, EXTENT_BYTES_MAX),
        }
    }

    fn log_journal_result(&mut self, call: &JournalCall, failure: Option<&Failure>) {
        let is_paused = &mut self.remote.journal.is_paused;
        match (call, failure) {
            (JournalCall::Collect, Some(failure)) => {
                tracing::warn!("old objects of the backup journal were not deleted: {failure}");
            }
            (JournalCall::Survey | JournalCall::Write { .. }, Some(failure)) if !*is_paused => {
                *is_paused = true;
                tracing::warn!("the backup is paused, and will catch up from the logs: {failure}");
            }
            (JournalCall::Write { .. }, None) if *is_paused => {
                *is_paused = false;
                tracing::info!("the backup continues");
            }
            _ => {}
        }
    }
}

impl<C> Partition<C> {
    /// Compaction must keep the tombstones and markers from this offset on, because no extent has them yet. Only the leader
    /// knows it. The other replicas get it with the leader's first dirty offset, before each pass.
    pub(in crate::partition) fn backup_tombstone_limit(&self) -> Offset {
        let remote = self.remote.as_deref().filter(|remote| remote.config().is_backed_up && self.status.is_leader());
        remote.map_or(Offset::MAX, |remote| Offset(remote.summary().map_or(0, |summary| summary.offsets.end)))
    }
}
