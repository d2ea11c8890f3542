//! Storage for one tiered log. Unlike [`Memory`], which it wraps, it reads only from disk, and a segment keeps its
//! base offset when the log start offset moves into it.

use crate::config::CleanerSettings;
use crate::log_dirs::DirId;
use crate::store::dirs::DirStorage;
use crate::store::repair::RepairStorage;
use crate::store::{AppendError, FollowerAppendError, LogLocation, LogStorage, MoveRefused, NewLog, StoreRead};
use crate::testing::{Memory, MemoryChunk};
use log_types::{
    Append, BatchMetadata, CompactionTerms, KnownTransactions, LogBounds, LogConfig, LogId, ReadRange, RepairEvent,
    RepairPolicy, SegmentInfo, StorageEvent,
};
use protocol::batch::BatchView;
use protocol::strays::StrayReason;
use std::collections::VecDeque;
use std::ops::Range;

/// Appends are durable at once, and every read goes to disk. It applies no local retention.
#[derive(Debug, Default)]
pub(super) struct SegmentedStore {
    memory: Memory,
    segments: Vec<SegmentInfo>,
    pub(super) upload_hold: Option<i64>,
    pub(super) events: VecDeque<StorageEvent>,
}

impl SegmentedStore {
    /// Seals the active segment, which must have records.
    pub(super) fn roll(&mut self, id: LogId) {
        let sealed = self.segments.last_mut().unwrap();
        sealed.is_active = false;
        let (base, end) = (sealed.base, sealed.end);
        self.segments.push(empty_segment(end));
        self.events.push_back(StorageEvent::SegmentSealed { id, base, end });
    }

    /// Makes the last write of the remote state file durable.
    pub(super) fn flush_state(&mut self) {
        self.memory.flush_remote_states();
        let events = self.memory.take_storage_events().into_iter();
        self.events.extend(events.filter(|event| matches!(event, StorageEvent::RemoteStateDurable { .. })));
    }

    pub(super) fn read_disk(&mut self, log: LogId, range: ReadRange) -> Vec<MemoryChunk> {
        let StoreRead::Bytes(chunks) = <Memory as LogStorage>::read(&mut self.memory, log, range) else { panic!() };
        chunks
    }
}

fn empty_segment(base: i64) -> SegmentInfo {
    SegmentInfo { base, end: base, size_bytes: 0, max_timestamp: -1, is_active: true }
}

macro_rules! forward {
    ($part:ident: $($method:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)*) => {$(
        fn $method(&self, $($argument: $kind),*) $(-> $result)? {
            <Memory as $part>::$method(&self.memory, $($argument),*)
        }
    )*};
}

macro_rules! forward_mut {
    ($part:ident: $($method:ident($($argument:ident: $kind:ty),*) $(-> $result:ty)?;)*) => {$(
        fn $method(&mut self, $($argument: $kind),*) $(-> $result)? {
            <Memory as $part>::$method(&mut self.memory, $($argument),*)
        }
    )*};
}

impl LogStorage for SegmentedStore {
    type Chunk = MemoryChunk;

    fn append(&mut self, id: LogId, batch: Append<'_>) -> Result<(), AppendError> {
        if self.segments.is_empty() {
            self.segments.push(empty_segment(batch.base_offset));
        }
        let active = self.segments.last_mut().unwrap();
        (active.end, active.max_timestamp) = (batch.last_offset + 1, batch.max_timestamp);
        active.size_bytes += batch.bytes.len() as u64;

        self.events.push_back(StorageEvent::Durable { id, upto: active.end });
        self.memory.instant = true;
        <Memory as LogStorage>::append(&mut self.memory, id, batch)
    }

    fn append_as_follower(&mut self, id: LogId, batch: &BatchView<'_>) -> Result<(), FollowerAppendError> {
        let (base_offset, last_offset) = (batch.base_offset(), batch.last_offset());
        let (leader_epoch, max_timestamp) = (batch.leader_epoch(), batch.max_timestamp());
        let metadata = BatchMetadata { base_offset, last_offset, leader_epoch, max_timestamp };
        self.append(id, metadata.with_bytes(batch.bytes())).map_err(FollowerAppendError::Refused)
    }

    fn read(&mut self, _: LogId, _: ReadRange) -> StoreRead<MemoryChunk> {
        StoreRead::Disk
    }

    fn truncate_fully_and_start_at(&mut self, id: LogId, offset: i64) -> Result<(), AppendError> {
        self.segments.clear();
        self.events.push_back(StorageEvent::Truncated { id, end: offset });
        <Memory as LogStorage>::truncate_fully_and_start_at(&mut self.memory, id, offset)
    }

    fn set_upload_hold(&mut self, _: LogId, offset: Option<i64>) {
        self.upload_hold = offset;
    }

    fn leader_epochs(&self, log: LogId) -> Vec<(i32, i64)> {
        let last = <Memory as LogStorage>::end_offset_for_epoch(&self.memory, log, i32::MAX);
        let (mut epochs, mut start) = (Vec::new(), self.segments.first().map_or(0, |segment| segment.base));
        for epoch in 0..=last.map_or(-1, |(epoch, _)| epoch) {
            let found = <Memory as LogStorage>::end_offset_for_epoch(&self.memory, log, epoch);
            if let Some((_, end)) = found.filter(|(found, _)| *found == epoch) {
                epochs.push((epoch, std::mem::replace(&mut start, end)));
            }
        }
        epochs
    }

    fn describe_segments(&self, log: LogId) -> Vec<SegmentInfo> {
        let local_start = <Memory as LogStorage>::offsets(&self.memory, log).local_start;
        self.segments.iter().filter(|segment| segment.end > local_start || segment.is_active).copied().collect()
    }

    forward! { LogStorage:
        is_unwritable(log: LogId) -> bool;
        offsets(log: LogId) -> LogBounds;
        end_offset_for_epoch(log: LogId, epoch: i32) -> Option<(i32, i64)>;
        max_timestamp(log: LogId) -> Option<(i64, i64)>;
        segment_timestamps(log: LogId) -> Vec<(i64, i64)>;
        size_bytes(log: LogId) -> u64;
        converted_bytes() -> usize;
        checkpointed_log_start(log: LogId) -> Option<i64>;
        remote_state(log: LogId) -> Option<&[u8]>;
        first_dirty_offset(log: LogId) -> i64;
    }
    forward_mut! { LogStorage:
        create(log: &NewLog) -> LogId;
        forget_lost_log(log: &NewLog);
        forget_absent_logs();
        set_config(log: LogId, config: &LogConfig);
        mark_replicated(log: LogId);
        delete(log: LogId);
        append_chunk(log: LogId, records: &mut MemoryChunk, batch: BatchMetadata) -> Result<(), AppendError>;
        write_snapshot(log: LogId, upto: i64, state: Vec<u8>);
        track_converted(bytes: Vec<u8>) -> MemoryChunk;
        truncate_by_epoch(log: LogId, epoch: i32, end: i64) -> Result<(), AppendError>;
        advance_log_start(log: LogId, offset: i64);
        set_replication_hold(log: LogId, offset: i64);
        set_backup_hold(log: LogId, offset: Option<i64>);
        write_remote_state(log: LogId, bytes: Vec<u8>);
        compact(log: LogId, terms: CompactionTerms);
        set_peers_first_dirty_offset(log: LogId, offset: i64);
        set_keep_tombstones(log: LogId, keep: bool);
        set_cleaner_settings(settings: &CleanerSettings);
    }
}

impl RepairStorage for SegmentedStore {
    forward! { RepairStorage:
        is_verification_done(log: LogId) -> Option<bool>;
        logs_with_read_errors() -> Vec<LogId>;
        needs_repair(log: LogId) -> bool;
        damaged_offsets(log: LogId) -> Option<Vec<Range<i64>>>;
        unreadable_offsets(log: LogId) -> Option<i64>;
        missing_start(log: LogId) -> Option<i64>;
        has_repair_event() -> bool;
    }
    forward_mut! { RepairStorage:
        start_verification(log: LogId);
        set_missing_start(log: LogId, start: Option<i64>);
        start_repair(log: LogId, policy: RepairPolicy);
        start_salvage(log: LogId, known: KnownTransactions);
        skip_damage(log: LogId, known: KnownTransactions, accepted: &[Range<i64>]);
        poll_repair() -> Option<(LogId, RepairEvent)>;
        supply_batches(log: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String>;
        allow_rebuild(log: LogId) -> bool;
        report_batches_unavailable(log: LogId);
    }
}

impl DirStorage for SegmentedStore {
    forward! { DirStorage:
        location(log: LogId) -> LogLocation;
        has_unreadable_dir(topic: &str, partition: i32) -> bool;
    }
    forward_mut! { DirStorage:
        set_cordoned_dirs(dirs: &[DirId]);
        mark_dir_offline(dir: DirId);
        move_log(log: LogId, to: DirId) -> Result<(), MoveRefused>;
        set_move_rate(bytes_per_s: Option<u64>);
        rename_to_stray(log: LogId);
        keep_truncated(log: LogId) -> Option<String>;
        set_stray_reason(log: LogId, reason: StrayReason);
    }
}
