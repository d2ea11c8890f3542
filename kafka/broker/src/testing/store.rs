//! The storage interface on vectors. The methods with which a test drives it are in `controls`.
//!
//! It differs from the engine in what it leaves to the test: nothing becomes durable, rolls or expires by itself. It
//! repairs and compacts nothing.
//!
//! Releases promise that [`Memory`] is a `Store`, so it implements the interface under the marker [`ViaStore`], and the
//! adapter passes each of the broker's calls on unchanged. That makes two implementations, so a test selects one:
//! `<Memory as LogStorage>::offsets(store, log)`.

use super::chunk::MemoryChunk;
use crate::config::CleanerSettings;
use crate::internal::ViaStore;
use crate::log_dirs::DirId;
use crate::store::dirs::{DirStorage, FutureReplica};
use crate::store::repair::RepairStorage;
use crate::store::{Chunk, DirChoice, LogLocation, LogStorage, MoveRefused, NewLog, StoreRead};
use log_types::{
    Append, AppendError, BatchMetadata, CompactionTerms, FollowerAppendError, KnownTransactions, LogBounds, LogConfig,
    LogId, LogOffsets, ReadRange, RepairEvent, RepairPolicy, SegmentInfo, Shortage, StorageEvent,
};
use protocol::batch::{BatchView, patch};
use protocol::strays::StrayReason;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Weak};

/// The storage of one shard.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    pub(super) logs: BTreeMap<LogId, Log>,
    pub(super) next_id: u32,
    cordoned: Vec<DirId>,
    /// The cleaner settings that were applied last.
    pub cleaner: Option<CleanerSettings>,
    /// The number of further appends to reject as `Busy`.
    pub busy: usize,
    /// The disk is full: appends are rejected for lack of disk space.
    pub full: bool,
    /// Appends are durable at once.
    pub instant: bool,
    /// The directories of deleted logs are not renamed, so a restart loads them again.
    pub keeps_names: bool,
    /// The converted records that may still be referenced.
    converted: Vec<Weak<Vec<u8>>>,
    /// Added to the size of the converted records.
    pub rebuilt_elsewhere: usize,
    /// The first dirty offset of every log.
    pub first_dirty: i64,
    /// The faults to inject into disk reads.
    pub spoiled: Vec<Spoiled>,
    /// The number of bytes read from disk.
    pub disk_bytes: Arc<AtomicUsize>,
    pub(super) events: Vec<StorageEvent>,
}

/// A fault that is injected into disk reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Spoiled {
    /// Every read of this log fails its checksum.
    Corrupt(LogId),
    /// Every read of this log fails with an I/O error.
    Io(LogId),
}

/// One log.
#[derive(Clone, Debug)]
pub(super) struct Log {
    pub(super) spec: NewLog,
    /// `spec.config` in its released form, to which `Memory::settings_of` returns a reference.
    #[expect(deprecated, reason = "a released method borrows it")]
    pub(super) settings: crate::store::LogSettings,
    pub(super) batches: Vec<StoredBatch>,
    /// The end offsets of the sealed segments, in order.
    pub(super) sealed_ends: Vec<i64>,
    pub(super) offsets: LogOffsets,
    /// Reads below this offset need a disk read.
    pub(super) cold_below: i64,
    pub(super) is_unwritable: bool,
    pub(super) snapshot: Option<(i64, Vec<u8>)>,
    /// `upto` and `last_batches` of the latest compaction request.
    pub(super) compaction: Option<(i64, Vec<i64>)>,
    pub(super) deleted: bool,
    /// Its directory was renamed, so a restart does not load it.
    pub(super) is_renamed: bool,
    pub(super) location: LogLocation,
    pub(super) holds: RetentionHolds,
    /// The durable remote state; empty if there is none.
    pub(super) remote_state: Vec<u8>,
    /// The latest write of the remote state, until it is durable.
    pub(super) remote_state_write: Option<Vec<u8>>,
}

/// One stored batch.
#[derive(Clone, Debug)]
pub(super) struct StoredBatch {
    pub(super) base: i64,
    pub(super) last: i64,
    epoch: i32,
    pub(super) max_timestamp: i64,
    pub(super) bytes: MemoryChunk,
}

/// The offsets from which retention deletes nothing. A restart clears them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RetentionHolds {
    pub(super) replication: Option<i64>,
    pub(super) backup: Option<i64>,
    pub(super) upload: Option<i64>,
}

impl Log {
    pub(super) fn range(&self, range: ReadRange) -> Vec<MemoryChunk> {
        let mut chunks: Vec<MemoryChunk> = Vec::new();
        let mut bytes_left = range.max_bytes;
        for batch in self.batches.iter().filter(|batch| batch.last >= range.from && batch.base < range.upto) {
            if batch.bytes.len() > bytes_left && !(chunks.is_empty() && range.at_least_one) {
                break;
            }
            bytes_left = bytes_left.saturating_sub(batch.bytes.len());
            chunks.push(batch.bytes.clone());
        }
        chunks
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.batches.iter().map(|batch| batch.bytes.len() as u64).sum()
    }

    /// Drops the batches from `end` on, which must be the base offset of a batch or lie between two.
    pub(super) fn truncate_to(&mut self, end: i64) {
        self.batches.retain(|batch| batch.base < end);
        self.sealed_ends.retain(|sealed_end| *sealed_end <= end);
        self.offsets.end = end;
    }

    /// The segments, oldest first. The first begins at the log start offset, and the last is the active one.
    pub(super) fn segments(&self) -> Vec<SegmentInfo> {
        let sealed = self.sealed_ends.iter().filter(|end| **end > self.offsets.start).map(|end| (*end, false));
        let mut segments: Vec<SegmentInfo> = Vec::new();
        for (end, is_active) in sealed.chain([(self.offsets.end, true)]) {
            let base = segments.last().map_or(self.offsets.start, |previous| previous.end);
            let batches = self.batches.iter().filter(|batch| (base..end).contains(&batch.last));
            let size_bytes = batches.clone().map(|batch| batch.bytes.len() as u64).sum();
            let max_timestamp = batches.map(|batch| batch.max_timestamp).max().unwrap_or(-1);
            segments.push(SegmentInfo { base, end, size_bytes, max_timestamp, is_active });
        }
        segments
    }
}

/// The first directory that is not cordoned stands in for the one with the fewest logs.
fn choose_dir(choice: DirChoice, cordoned: &[DirId]) -> Option<DirId> {
    match choice {
        DirChoice::Any => (0..=u16::MAX).map(DirId).find(|dir| !cordoned.contains(dir)),
        DirChoice::Dir(dir) => Some(dir),
        DirChoice::Offline => None,
    }
}

impl Memory {
    /// Appends a batch that starts at or above the log end offset.
    fn push(&mut self, id: LogId, batch: Append<'_>) -> Result<(), AppendError> {
        let log = self.logs.get_mut(&id).ok_or(AppendError::Deleted)?;
        if log.is_unwritable {
            return Err(AppendError::Unwritable);
        }
        if self.full {
            return Err(AppendError::Exhausted(Shortage::DiskSpace));
        }
        if self.busy > 0 {
            self.busy -= 1;
            return Err(AppendError::Busy);
        }

        let mut bytes = batch.bytes.to_vec();
        patch(&mut bytes, batch.base_offset, batch.leader_epoch);
        log.batches.push(StoredBatch {
            base: batch.base_offset,
            last: batch.last_offset,
            epoch: batch.leader_epoch,
            max_timestamp: batch.max_timestamp,
            bytes: MemoryChunk::from_vec(bytes),
        });
        log.offsets.end = batch.last_offset + 1;
        if self.instant {
            log.offsets.durable = log.offsets.end;
            self.events.push(StorageEvent::Durable { id, upto: log.offsets.end });
        }
        Ok(())
    }
}

impl LogStorage<ViaStore> for Memory {
    type Chunk = MemoryChunk;

    fn create(&mut self, spec: &NewLog) -> LogId {
        let id = LogId(self.next_id);
        self.next_id += 1;
        let log = Log {
            spec: spec.clone(),
            settings: (&spec.config).into(),
            batches: Vec::new(),
            sealed_ends: Vec::new(),
            offsets: LogOffsets::default(),
            cold_below: 0,
            is_unwritable: spec.dir == DirChoice::Offline,
            snapshot: None,
            compaction: None,
            deleted: false,
            is_renamed: false,
            location: LogLocation { dir: choose_dir(spec.dir, &self.cordoned), future: None },
            holds: RetentionHolds::default(),
            remote_state: Vec::new(),
            remote_state_write: None,
        };
        self.logs.insert(id, log);
        id
    }

    fn forget_lost_log(&mut self, _: &NewLog) {}

    fn forget_absent_logs(&mut self) {}

    fn set_config(&mut self, log: LogId, config: &LogConfig) {
        if let Some(log) = self.logs.get_mut(&log) {
            (log.spec.config, log.settings) = (config.clone(), config.into());
        }
    }

    fn mark_replicated(&mut self, _: LogId) {}

    fn delete(&mut self, id: LogId) {
        if let Some(log) = self.logs.get_mut(&id) {
            log.deleted = true;
            log.is_renamed = !self.keeps_names;
            self.events.extend(log.is_renamed.then_some(StorageEvent::DirRenamed { id }));
        }
    }

    fn is_unwritable(&self, log: LogId) -> bool {
        self.logs[&log].is_unwritable
    }

    fn append(&mut self, id: LogId, batch: Append<'_>) -> Result<(), AppendError> {
        let end = self.logs.get(&id).map(|log| log.offsets.end);
        self.push(id, batch)?;
        assert_eq!(Some(batch.base_offset), end, "a leader's append starts at the log end offset");
        Ok(())
    }

    fn append_chunk(&mut self, log: LogId, records: &mut MemoryChunk, batch: BatchMetadata) -> Result<(), AppendError> {
        LogStorage::<ViaStore>::append(self, log, batch.with_bytes(records))
    }

    fn append_as_follower(&mut self, id: LogId, batch: &BatchView<'_>) -> Result<(), FollowerAppendError> {
        let (base_offset, last_offset, leader_epoch) = (batch.base_offset(), batch.last_offset(), batch.leader_epoch());
        let log = self.logs.get(&id).ok_or(AppendError::Deleted)?;
        batch.check_crc().map_err(|_| FollowerAppendError::Checksum)?;
        // A batch that was converted from an old message format has the epoch -1, and is accepted.
        if let Some(last) = log.batches.last().map(|last| last.epoch).filter(|last| (0..*last).contains(&leader_epoch))
        {
            return Err(FollowerAppendError::OlderEpoch { got: leader_epoch, last });
        }
        if base_offset < log.offsets.end {
            return Err(FollowerAppendError::BelowEnd { got: base_offset, end: log.offsets.end });
        }

        let metadata = BatchMetadata { base_offset, last_offset, leader_epoch, max_timestamp: batch.max_timestamp() };
        Ok(self.push(id, metadata.with_bytes(batch.bytes()))?)
    }

    fn write_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.snapshot = Some((upto, state));
        }
    }

    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<MemoryChunk> {
        let Some(log) = self.logs.get(&log) else { return StoreRead::OutOfRange };
        if range.from < log.offsets.start || range.from > log.offsets.end {
            return StoreRead::OutOfRange;
        }
        if range.from >= range.upto {
            return StoreRead::End;
        }
        if range.from < log.cold_below { StoreRead::Disk } else { StoreRead::Bytes(log.range(range)) }
    }

    fn offsets(&self, log: LogId) -> LogBounds {
        LogBounds::all_local(self.logs[&log].offsets)
    }

    fn end_offset_for_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)> {
        let of_epoch = self.logs.get(&log)?.batches.iter().filter(|batch| batch.epoch <= epoch);
        of_epoch.map(|batch| (batch.epoch, batch.last + 1)).max()
    }

    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)> {
        let batches = self.logs.get(&log)?.batches.iter();
        let best = batches.max_by_key(|batch| (batch.max_timestamp, std::cmp::Reverse(batch.base)))?;
        Some((best.max_timestamp, best.base))
    }

    /// Each batch counts as a segment here, so that a test need not seal one per timestamp.
    fn segment_timestamps(&self, log: LogId) -> Vec<(i64, i64)> {
        self.logs[&log].batches.iter().map(|batch| (batch.base, batch.max_timestamp)).collect()
    }

    fn size_bytes(&self, log: LogId) -> u64 {
        self.logs[&log].size_bytes()
    }

    fn track_converted(&mut self, bytes: Vec<u8>) -> MemoryChunk {
        self.converted.retain(|held| held.strong_count() > 0);
        let chunk = MemoryChunk::from_vec(bytes);
        self.converted.push(Arc::downgrade(&chunk.bytes));
        chunk
    }

    fn converted_bytes(&self) -> usize {
        self.rebuilt_elsewhere + self.converted.iter().filter_map(Weak::upgrade).map(|held| held.len()).sum::<usize>()
    }

    fn truncate_by_epoch(&mut self, id: LogId, epoch: i32, end: i64) -> Result<(), AppendError> {
        let log = self.logs.get_mut(&id).ok_or(AppendError::Deleted)?;
        log.batches.retain(|batch| batch.epoch <= epoch && batch.last < end);
        let end = log.batches.last().map_or(log.offsets.start.min(end), |batch| batch.last + 1);
        log.truncate_to(end);
        (log.offsets.start, log.offsets.durable) = (log.offsets.start.min(end), end);
        self.events.push(StorageEvent::Truncated { id, end });
        Ok(())
    }

    fn truncate_fully_and_start_at(&mut self, id: LogId, offset: i64) -> Result<(), AppendError> {
        let log = self.logs.get_mut(&id).ok_or(AppendError::Deleted)?;
        log.batches.clear();
        log.sealed_ends.clear();
        log.offsets = LogOffsets { start: offset, durable: offset, end: offset };
        self.events.push(StorageEvent::Truncated { id, end: offset });
        Ok(())
    }

    /// Unlike the engine, this reports only the advances that the broker has not requested: those of retention.
    fn advance_log_start(&mut self, log: LogId, to: i64) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.offsets.start = log.offsets.start.max(to);
        }
    }

    /// A new log start offset is durable at once.
    fn checkpointed_log_start(&self, _: LogId) -> Option<i64> {
        None
    }

    fn set_replication_hold(&mut self, log: LogId, offset: i64) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.holds.replication = Some(offset);
        }
    }

    fn set_backup_hold(&mut self, log: LogId, offset: Option<i64>) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.holds.backup = offset;
        }
    }

    fn set_upload_hold(&mut self, log: LogId, offset: Option<i64>) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.holds.upload = offset;
        }
    }

    fn write_remote_state(&mut self, log: LogId, bytes: Vec<u8>) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.remote_state_write = Some(bytes);
        }
    }

    fn remote_state(&self, log: LogId) -> Option<&[u8]> {
        self.logs.get(&log).map(|log| log.remote_state.as_slice()).filter(|state| !state.is_empty())
    }

    fn describe_segments(&self, log: LogId) -> Vec<SegmentInfo> {
        self.logs.get(&log).map(Log::segments).unwrap_or_default()
    }

    fn leader_epochs(&self, log: LogId) -> Vec<(i32, i64)> {
        let Some(log) = self.logs.get(&log) else { return Vec::new() };
        let batches = log.batches.iter().filter(|batch| batch.epoch >= 0 && batch.last >= log.offsets.start);
        let mut epochs = Vec::from_iter(batches.map(|batch| (batch.epoch, batch.base.max(log.offsets.start))));
        epochs.dedup_by_key(|(epoch, _)| *epoch);
        epochs
    }

    fn compact(&mut self, log: LogId, terms: CompactionTerms) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.compaction = Some((terms.upto, terms.last_batches));
        }
    }

    fn first_dirty_offset(&self, _: LogId) -> i64 {
        self.first_dirty
    }

    fn set_peers_first_dirty_offset(&mut self, _: LogId, _: i64) {}

    fn set_keep_tombstones(&mut self, _: LogId, _: bool) {}

    fn set_cleaner_settings(&mut self, settings: &CleanerSettings) {
        self.cleaner = Some(*settings);
    }
}

impl DirStorage<ViaStore> for Memory {
    fn location(&self, log: LogId) -> LogLocation {
        self.logs[&log].location
    }

    fn has_unreadable_dir(&self, _: &str, _: i32) -> bool {
        false
    }

    fn set_cordoned_dirs(&mut self, dirs: &[DirId]) {
        self.cordoned = dirs.to_vec();
    }

    fn mark_dir_offline(&mut self, _: DirId) {}

    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused> {
        let log = self.logs.get_mut(&log).filter(|log| !log.is_unwritable).ok_or(MoveRefused)?;
        let is_move = log.location.dir != Some(to);
        let end = log.offsets.start;
        log.location.future = is_move.then_some(FutureReplica { dir: to, size_bytes: 0, end });
        Ok(())
    }

    fn set_move_rate(&mut self, _: Option<u64>) {}

    fn rename_to_stray(&mut self, id: LogId) {
        if let Some(log) = self.logs.get_mut(&id) {
            log.is_renamed = true;
            self.events.push(StorageEvent::DirRenamed { id });
        }
    }

    fn keep_truncated(&mut self, _: LogId) -> Option<String> {
        None
    }

    fn set_stray_reason(&mut self, _: LogId, _: StrayReason) {}
}

/// No log is ever damaged. The simulator tests repair, on the engine.
impl RepairStorage<ViaStore> for Memory {
    fn start_verification(&mut self, _: LogId) {}
    fn is_verification_done(&self, _: LogId) -> Option<bool> {
        Some(true)
    }
    fn logs_with_read_errors(&self) -> Vec<LogId> {
        Vec::new()
    }
    fn needs_repair(&self, _: LogId) -> bool {
        false
    }
    fn allow_rebuild(&mut self, _: LogId) -> bool {
        false
    }
    fn damaged_offsets(&self, _: LogId) -> Option<Vec<Range<i64>>> {
        None
    }
    fn unreadable_offsets(&self, _: LogId) -> Option<i64> {
        None
    }
    fn missing_start(&self, _: LogId) -> Option<i64> {
        None
    }
    fn set_missing_start(&mut self, _: LogId, _: Option<i64>) {}
    fn start_repair(&mut self, _: LogId, _: RepairPolicy) {}
    fn start_salvage(&mut self, _: LogId, _: KnownTransactions) {}
    fn skip_damage(&mut self, _: LogId, _: KnownTransactions, _: &[Range<i64>]) {}
    fn has_repair_event(&self) -> bool {
        false
    }
    fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        None
    }
    fn supply_batches(&mut self, _: LogId, _: &[u8], _: i32) -> Result<(), String> {
        Ok(())
    }
    fn report_batches_unavailable(&mut self, _: LogId) {}
}
