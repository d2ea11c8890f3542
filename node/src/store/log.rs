//! Implements [`LogStorage`]: the broker's appends, reads and truncations enter the engine here.

use super::{EngineChunk, EngineStore, into_chunks};
use broker::config::CleanerSettings;
use broker::internal::{BatchMetadata, LogBounds, LogStorage, NewLog, SegmentInfo};
use broker::store::{ReadRange, StoreRead};
use engine::internal::{AppendError, FollowerAppendError, RetentionHold};
use engine::log::{Append, CompactionTerms, LeasedAppend, LogConfig, LogId, Read};
use engine::mem::{Buf, Slice};
use protocol::batch::BatchView;

impl<R> LogStorage<R> for EngineStore<R> {
    type Chunk = EngineChunk;

    fn create(&mut self, log: &NewLog) -> LogId {
        self.create_log(log)
    }

    fn forget_lost_log(&mut self, log: &NewLog) {
        let partition = (log.topic_id, log.partition);
        let lost = self.missing_logs.extract_if(.., |missing| (missing.uid, missing.partition) == partition);
        self.removed_logs.extend(lost.map(|_| (partition, None)));
    }

    fn forget_absent_logs(&mut self) {
        self.logs.remove_orphaned_markers();
    }

    fn set_config(&mut self, log: LogId, config: &LogConfig) {
        #[expect(deprecated, reason = "a public field of version 0.3")]
        let may_journal = self.metadata.as_ref().is_none_or(|(metadata, _)| *metadata != log);
        self.logs.set_config(log, LogConfig { may_journal: may_journal && config.may_journal, ..config.clone() });
    }

    fn mark_replicated(&mut self, log: LogId) {
        self.logs.mark_replicated(log);
    }

    fn delete(&mut self, log: LogId) {
        self.record_removal(log);
        self.logs.delete(log);
    }

    fn is_unwritable(&self, log: LogId) -> bool {
        self.logs.is_unwritable(log)
    }

    fn append(&mut self, log: LogId, batch: Append<'_>) -> Result<(), AppendError> {
        self.logs.append_as_leader(log, batch).map(drop)
    }

    #[inline(always)]
    fn append_chunk(&mut self, log: LogId, records: &mut EngineChunk, batch: BatchMetadata) -> Result<(), AppendError> {
        let bytes = records.len() as u64;
        let result = match records {
            EngineChunk::Slice(slice) => LogStorage::<R>::append(self, log, batch.with_bytes(slice)),
            EngineChunk::Leased(..) => self.append_in_place(log, records, batch),
        };
        self.produced_bytes += if result.is_ok() { bytes } else { 0 };
        result
    }

    fn append_as_follower(&mut self, log: LogId, batch: &BatchView<'_>) -> Result<(), FollowerAppendError> {
        self.logs.append_as_follower(log, batch).map(drop)
    }

    fn write_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>) {
        #[expect(deprecated, reason = "a public field of version 0.3")]
        match &self.metadata {
            Some((metadata, writer)) if *metadata == log => writer.put(upto, state),
            _ => self.logs.write_snapshot(log, upto, state),
        }
    }

    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<EngineChunk> {
        match self.plan_read(log, range) {
            Read::Bytes(slices) => StoreRead::Bytes(into_chunks(slices)),
            Read::Disk(_) => StoreRead::Disk,
            Read::End => StoreRead::End,
            Read::OutOfRange => StoreRead::OutOfRange,
        }
    }

    fn offsets(&self, log: LogId) -> LogBounds {
        LogBounds::all_local(self.logs.offsets(log))
    }

    fn end_offset_for_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)> {
        self.logs.end_offset_for_epoch(log, epoch)
    }

    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)> {
        self.logs.max_timestamp(log)
    }

    fn segment_timestamps(&self, log: LogId) -> Vec<(i64, i64)> {
        self.logs.segment_timestamps(log)
    }

    fn size_bytes(&self, log: LogId) -> u64 {
        self.logs.size_bytes(log)
    }

    fn track_converted(&mut self, bytes: Vec<u8>) -> EngineChunk {
        let mut buf = Buf::counted(bytes.len(), &self.converted);
        buf.extend_from_slice(&bytes);
        EngineChunk::Slice(buf.freeze())
    }

    fn converted_bytes(&self) -> usize {
        self.converted.bytes()
    }

    fn truncate_by_epoch(&mut self, log: LogId, epoch: i32, end: i64) -> Result<(), AppendError> {
        self.logs.truncate_to_epoch_end(log, epoch, end)
    }

    fn truncate_fully_and_start_at(&mut self, log: LogId, offset: i64) -> Result<(), AppendError> {
        self.logs.truncate_fully_and_start_at(log, offset)
    }

    fn advance_log_start(&mut self, log: LogId, offset: i64) {
        self.logs.advance_log_start(log, offset);
    }

    fn checkpointed_log_start(&self, log: LogId) -> Option<i64> {
        self.logs.checkpointed_log_start(log)
    }

    fn set_replication_hold(&mut self, log: LogId, offset: i64) {
        self.logs.set_retention_hold(log, RetentionHold::Replication, offset);
    }

    fn set_backup_hold(&mut self, log: LogId, offset: Option<i64>) {
        self.logs.set_retention_hold(log, RetentionHold::Backup, offset.unwrap_or(i64::MAX));
    }

    fn set_upload_hold(&mut self, log: LogId, offset: Option<i64>) {
        self.logs.set_retention_hold(log, RetentionHold::Upload, offset.unwrap_or(i64::MAX));
    }

    fn write_remote_state(&mut self, log: LogId, bytes: Vec<u8>) {
        self.logs.write_remote_state(log, bytes);
    }

    fn remote_state(&self, log: LogId) -> Option<&[u8]> {
        self.logs.remote_state(log)
    }

    fn describe_segments(&self, log: LogId) -> Vec<SegmentInfo> {
        self.logs.describe_segments(log)
    }

    fn leader_epochs(&self, log: LogId) -> Vec<(i32, i64)> {
        self.logs.epochs(log).map_or_else(Vec::new, |epochs| epochs.entries().to_vec())
    }

    fn compact(&mut self, log: LogId, terms: CompactionTerms) {
        self.logs.compact(log, terms);
    }

    fn first_dirty_offset(&self, log: LogId) -> i64 {
        self.logs.first_dirty_offset(log)
    }

    fn set_peers_first_dirty_offset(&mut self, log: LogId, offset: i64) {
        self.logs.set_peers_first_dirty(log, offset);
    }

    fn set_keep_tombstones(&mut self, log: LogId, keep: bool) {
        self.logs.keep_tombstones(log, keep);
    }

    fn set_cleaner_settings(&mut self, settings: &CleanerSettings) {
        self.logs.set_compaction_pace(&self.cleaner_share.pace(settings));
    }
}

impl<R> EngineStore<R> {
    /// Returns the batches if they are in memory, and otherwise a plan for reading them from disk.
    pub(crate) fn plan_read(&self, log: LogId, range: ReadRange) -> Read {
        let ReadRange { from, upto, max_bytes, at_least_one } = range;
        self.logs.read(log, from, max_bytes, upto, at_least_one)
    }

    /// Appends a batch that was received into the log's tail cache. It is copied only if other references to it
    /// exist.
    fn append_in_place(
        &mut self,
        log: LogId,
        records: &mut EngineChunk,
        batch: BatchMetadata,
    ) -> Result<(), AppendError> {
        let lease = match std::mem::replace(records, EngineChunk::Slice(Slice::empty())).into_lease() {
            Ok(lease) => lease,
            Err(shared) => {
                *records = shared;
                return LogStorage::<R>::append(self, log, batch.with_bytes(records));
            }
        };

        let BatchMetadata { base_offset, last_offset, leader_epoch, max_timestamp } = batch;
        // The batch header does not say which record has the largest timestamp. If that is unknown, the engine expects
        // the batch's last offset.
        let offset_of_max_timestamp = last_offset;
        let append =
            LeasedAppend { lease, base_offset, last_offset, leader_epoch, max_timestamp, offset_of_max_timestamp };
        match self.logs.append_in_place(log, append) {
            Ok(_) => Ok(()),
            Err((error, append)) => {
                // The broker may retry, so it gets the batch back.
                *records = EngineChunk::leased(append.lease);
                Err(error)
            }
        }
    }
}
