//! Implements the storage interface for every implementation of release 0.3's [`Store`].
//!
//! A store that has a native storage, as the released form of the node's store does, gets each call unchanged. For any
//! other, the call is translated, and the operations that were added since 0.3 do nothing, like the methods that it leaves
//! at their defaults. The binary's store is not a `Store`, so none of its calls come here.

use super::store::{Store, VerbatimRefused};
use super::store_error::invalid_batch_cause;
use crate::config::CleanerSettings;
use crate::log_dirs::DirId;
use crate::store::dirs::DirStorage;
use crate::store::repair::RepairStorage;
use crate::store::{AppendError, FollowerAppendError, LogLocation, LogStorage, MoveRefused, NewLog, StoreRead};
use log_types::{
    Append, BatchMetadata, CompactionTerms, KnownTransactions, LogBounds, LogConfig, LogId, ReadRange, RepairEvent,
    RepairPolicy, SegmentInfo,
};
use protocol::batch::BatchView;
use protocol::strays::StrayReason;
use std::ops::Range;

/// Marks a `Store`'s own implementation of the storage interface. Without a marker, it would overlap the one below,
/// which forwards to it.
#[derive(Debug)]
pub enum ViaStore {}

/// Returns the result of this call on the native storage, if the store has one. The store's type decides that, so the
/// test is compiled away.
macro_rules! forward {
    ($native:expr, $part:ident::$method:ident($($argument:ident),*)) => {
        if let Some(native) = $native {
            return $part::<ViaStore>::$method(native, $($argument),*);
        }
    };
}

impl<T: Store> LogStorage for T {
    type Chunk = <T as Store>::Chunk;

    fn create(&mut self, log: &NewLog) -> LogId {
        forward!(self.native_storage_mut(), LogStorage::create(log));
        Store::create(self, &log.into())
    }

    fn forget_lost_log(&mut self, log: &NewLog) {
        forward!(self.native_storage_mut(), LogStorage::forget_lost_log(log));
        Store::write_off(self, &log.into())
    }

    fn forget_absent_logs(&mut self) {
        forward!(self.native_storage_mut(), LogStorage::forget_absent_logs());
        Store::forget_absent_logs(self)
    }

    fn set_config(&mut self, log: LogId, config: &LogConfig) {
        forward!(self.native_storage_mut(), LogStorage::set_config(log, config));
        Store::configure(self, log, &config.into())
    }

    fn mark_replicated(&mut self, log: LogId) {
        forward!(self.native_storage_mut(), LogStorage::mark_replicated(log));
        // `retain_from` implies it.
    }

    fn delete(&mut self, log: LogId) {
        forward!(self.native_storage_mut(), LogStorage::delete(log));
        Store::delete(self, log)
    }

    fn is_unwritable(&self, log: LogId) -> bool {
        forward!(self.native_storage(), LogStorage::is_unwritable(log));
        Store::is_fenced(self, log)
    }

    fn append(&mut self, log: LogId, batch: Append<'_>) -> Result<(), AppendError> {
        forward!(self.native_storage_mut(), LogStorage::append(log, batch));
        Store::append(self, log, batch.into()).map_err(AppendError::from)
    }

    #[inline(always)]
    fn append_chunk(&mut self, log: LogId, records: &mut Self::Chunk, batch: BatchMetadata) -> Result<(), AppendError> {
        forward!(self.native_storage_mut(), LogStorage::append_chunk(log, records, batch));
        Store::append_chunk(self, log, records, batch.into()).map_err(AppendError::from)
    }

    fn append_as_follower(&mut self, log: LogId, batch: &BatchView<'_>) -> Result<(), FollowerAppendError> {
        forward!(self.native_storage_mut(), LogStorage::append_as_follower(log, batch));
        Store::append_verbatim(self, log, batch).map_err(|refused| match refused {
            VerbatimRefused::Log(refused) => FollowerAppendError::Refused(refused.into()),
            VerbatimRefused::Batch(_) => invalid_batch_cause(&*self, log, batch),
        })
    }

    fn write_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>) {
        forward!(self.native_storage_mut(), LogStorage::write_snapshot(log, upto, state));
        Store::put_snapshot(self, log, upto, state)
    }

    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<Self::Chunk> {
        forward!(self.native_storage_mut(), LogStorage::read(log, range));
        Store::read(self, log, range)
    }

    fn offsets(&self, log: LogId) -> LogBounds {
        forward!(self.native_storage(), LogStorage::offsets(log));
        LogBounds::all_local(Store::offsets(self, log))
    }

    fn end_offset_for_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)> {
        forward!(self.native_storage(), LogStorage::end_offset_for_epoch(log, epoch));
        Store::end_of_epoch(self, log, epoch)
    }

    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)> {
        forward!(self.native_storage(), LogStorage::max_timestamp(log));
        Store::max_timestamp(self, log)
    }

    fn segment_timestamps(&self, log: LogId) -> Vec<(i64, i64)> {
        forward!(self.native_storage(), LogStorage::segment_timestamps(log));
        Store::segments(self, log)
    }

    fn size_bytes(&self, log: LogId) -> u64 {
        forward!(self.native_storage(), LogStorage::size_bytes(log));
        Store::size_bytes(self, log)
    }

    fn track_converted(&mut self, bytes: Vec<u8>) -> Self::Chunk {
        forward!(self.native_storage_mut(), LogStorage::track_converted(bytes));
        Store::hold_rebuilt(self, bytes)
    }

    fn converted_bytes(&self) -> usize {
        forward!(self.native_storage(), LogStorage::converted_bytes());
        Store::rebuilt_bytes(self)
    }

    fn truncate_by_epoch(&mut self, log: LogId, epoch: i32, end: i64) -> Result<(), AppendError> {
        forward!(self.native_storage_mut(), LogStorage::truncate_by_epoch(log, epoch, end));
        Store::truncate_by_epoch(self, log, epoch, end).map_err(AppendError::from)
    }

    fn truncate_fully_and_start_at(&mut self, log: LogId, offset: i64) -> Result<(), AppendError> {
        forward!(self.native_storage_mut(), LogStorage::truncate_fully_and_start_at(log, offset));
        Store::empty_at(self, log, offset).map_err(AppendError::from)
    }

    fn advance_log_start(&mut self, log: LogId, offset: i64) {
        forward!(self.native_storage_mut(), LogStorage::advance_log_start(log, offset));
        Store::advance_start(self, log, offset)
    }

    fn checkpointed_log_start(&self, log: LogId) -> Option<i64> {
        forward!(self.native_storage(), LogStorage::checkpointed_log_start(log));
        None
    }

    fn set_replication_hold(&mut self, log: LogId, offset: i64) {
        forward!(self.native_storage_mut(), LogStorage::set_replication_hold(log, offset));
        Store::retain_from(self, log, offset)
    }

    fn set_backup_hold(&mut self, log: LogId, offset: Option<i64>) {
        forward!(self.native_storage_mut(), LogStorage::set_backup_hold(log, offset));
    }

    fn set_upload_hold(&mut self, log: LogId, offset: Option<i64>) {
        forward!(self.native_storage_mut(), LogStorage::set_upload_hold(log, offset));
    }

    fn write_remote_state(&mut self, log: LogId, bytes: Vec<u8>) {
        forward!(self.native_storage_mut(), LogStorage::write_remote_state(log, bytes));
    }

    fn remote_state(&self, log: LogId) -> Option<&[u8]> {
        forward!(self.native_storage(), LogStorage::remote_state(log));
        None
    }

    fn describe_segments(&self, log: LogId) -> Vec<SegmentInfo> {
        forward!(self.native_storage(), LogStorage::describe_segments(log));
        Vec::new()
    }

    fn leader_epochs(&self, log: LogId) -> Vec<(i32, i64)> {
        forward!(self.native_storage(), LogStorage::leader_epochs(log));
        Vec::new()
    }

    fn compact(&mut self, log: LogId, terms: CompactionTerms) {
        forward!(self.native_storage_mut(), LogStorage::compact(log, terms));
        Store::compact(self, log, terms)
    }

    fn first_dirty_offset(&self, log: LogId) -> i64 {
        forward!(self.native_storage(), LogStorage::first_dirty_offset(log));
        Store::first_dirty(self, log)
    }

    fn set_peers_first_dirty_offset(&mut self, log: LogId, offset: i64) {
        forward!(self.native_storage_mut(), LogStorage::set_peers_first_dirty_offset(log, offset));
        Store::set_peers_first_dirty(self, log, offset)
    }

    fn set_keep_tombstones(&mut self, log: LogId, keep: bool) {
        forward!(self.native_storage_mut(), LogStorage::set_keep_tombstones(log, keep));
        Store::keep_tombstones(self, log, keep)
    }

    fn set_cleaner_settings(&mut self, settings: &CleanerSettings) {
        forward!(self.native_storage_mut(), LogStorage::set_cleaner_settings(settings));
        Store::set_cleaner(self, settings)
    }
}

impl<T: Store> RepairStorage for T {
    fn start_verification(&mut self, log: LogId) {
        forward!(self.native_storage_mut(), RepairStorage::start_verification(log));
        Store::read_back(self, log)
    }

    fn is_verification_done(&self, log: LogId) -> Option<bool> {
        forward!(self.native_storage(), RepairStorage::is_verification_done(log));
        Store::is_read_back(self, log)
    }

    fn logs_with_read_errors(&self) -> Vec<LogId> {
        forward!(self.native_storage(), RepairStorage::logs_with_read_errors());
        Store::suspect_logs(self)
    }

    fn allow_rebuild(&mut self, log: LogId) -> bool {
        forward!(self.native_storage_mut(), RepairStorage::allow_rebuild(log));
        false
    }

    fn needs_repair(&self, log: LogId) -> bool {
        forward!(self.native_storage(), RepairStorage::needs_repair(log));
        Store::needs_repair(self, log)
    }

    fn damaged_offsets(&self, log: LogId) -> Option<Vec<Range<i64>>> {
        forward!(self.native_storage(), RepairStorage::damaged_offsets(log));
        None
    }

    fn unreadable_offsets(&self, log: LogId) -> Option<i64> {
        forward!(self.native_storage(), RepairStorage::unreadable_offsets(log));
        Store::unreadable_offsets(self, log)
    }

    fn missing_start(&self, log: LogId) -> Option<i64> {
        forward!(self.native_storage(), RepairStorage::missing_start(log));
        Store::missing_start(self, log)
    }

    fn set_missing_start(&mut self, log: LogId, start: Option<i64>) {
        forward!(self.native_storage_mut(), RepairStorage::set_missing_start(log, start));
        Store::set_missing_start(self, log, start)
    }

    fn start_repair(&mut self, log: LogId, policy: RepairPolicy) {
        forward!(self.native_storage_mut(), RepairStorage::start_repair(log, policy));
        Store::repair(self, log, policy)
    }

    fn start_salvage(&mut self, log: LogId, known: KnownTransactions) {
        forward!(self.native_storage_mut(), RepairStorage::start_salvage(log, known));
        Store::salvage(self, log, known)
    }

    fn skip_damage(&mut self, log: LogId, known: KnownTransactions, accepted: &[Range<i64>]) {
        forward!(self.native_storage_mut(), RepairStorage::skip_damage(log, known, accepted));
    }

    fn has_repair_event(&self) -> bool {
        forward!(self.native_storage(), RepairStorage::has_repair_event());
        Store::has_repair_event(self)
    }

    fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        forward!(self.native_storage_mut(), RepairStorage::poll_repair());
        Store::poll_repair(self)
    }

    fn supply_batches(&mut self, log: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        forward!(self.native_storage_mut(), RepairStorage::supply_batches(log, records, peer_epoch));
        Store::supply(self, log, records, peer_epoch)
    }

    fn report_batches_unavailable(&mut self, log: LogId) {
        forward!(self.native_storage_mut(), RepairStorage::report_batches_unavailable(log));
        Store::supply_nothing(self, log)
    }
}

impl<T: Store> DirStorage for T {
    fn location(&self, log: LogId) -> LogLocation {
        forward!(self.native_storage(), DirStorage::location(log));
        Store::place(self, log)
    }

    fn has_unreadable_dir(&self, topic: &str, partition: i32) -> bool {
        forward!(self.native_storage(), DirStorage::has_unreadable_dir(topic, partition));
        Store::is_blocked(self, topic, partition)
    }

    fn set_cordoned_dirs(&mut self, dirs: &[DirId]) {
        forward!(self.native_storage_mut(), DirStorage::set_cordoned_dirs(dirs));
        Store::set_cordoned(self, dirs)
    }

    fn mark_dir_offline(&mut self, dir: DirId) {
        forward!(self.native_storage_mut(), DirStorage::mark_dir_offline(dir));
        Store::take_offline(self, dir)
    }

    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused> {
        forward!(self.native_storage_mut(), DirStorage::move_log(log, to));
        Store::move_log(self, log, to)
    }

    fn set_move_rate(&mut self, bytes_per_s: Option<u64>) {
        forward!(self.native_storage_mut(), DirStorage::set_move_rate(bytes_per_s));
        Store::set_move_rate(self, bytes_per_s)
    }

    fn rename_to_stray(&mut self, log: LogId) {
        forward!(self.native_storage_mut(), DirStorage::rename_to_stray(log));
        Store::put_aside(self, log)
    }

    fn keep_truncated(&mut self, log: LogId) -> Option<String> {
        forward!(self.native_storage_mut(), DirStorage::keep_truncated(log));
        Store::keep_truncated(self, log)
    }

    fn set_stray_reason(&mut self, log: LogId, reason: StrayReason) {
        forward!(self.native_storage_mut(), DirStorage::set_stray_reason(log, reason));
    }
}
