//! Implements the storage interface for every implementation of release 0.3's [`Store`].
//!
//! The operations that were added since do nothing, like the methods that such a store leaves at their defaults.

use super::store::Store;
use crate::config::CleanerSettings;
use crate::log_dirs::DirId;
use crate::store::dirs::DirStorage;
use crate::store::repair::RepairStorage;
use crate::store::{AppendRefused, LogLocation, LogStorage, MoveRefused, NewLog, StoreRead, VerbatimRefused};
use log_types::{
    Append, BatchMetadata, CompactionTerms, KnownTransactions, LogBounds, LogConfig, LogId, ReadRange, RepairEvent,
    RepairPolicy,
};
use protocol::batch::BatchView;
use protocol::strays::Label;
use std::ops::Range;

impl<T: Store> LogStorage for T {
    type Chunk = <T as Store>::Chunk;

    fn create(&mut self, log: &NewLog) -> LogId {
        Store::create(self, &log.into())
    }

    fn forget_lost_log(&mut self, log: &NewLog) {
        Store::write_off(self, &log.into())
    }

    fn forget_absent_logs(&mut self) {
        Store::forget_absent_logs(self)
    }

    fn set_config(&mut self, log: LogId, config: &LogConfig) {
        Store::configure(self, log, &config.into())
    }

    fn mark_replicated(&mut self, _: LogId) {
        // `retain_from` implies it.
    }

    fn delete(&mut self, log: LogId) {
        Store::delete(self, log)
    }

    fn is_fenced(&self, log: LogId) -> bool {
        Store::is_fenced(self, log)
    }

    fn append(&mut self, log: LogId, batch: Append<'_>) -> Result<(), AppendRefused> {
        Store::append(self, log, batch.into())
    }

    fn append_chunk(
        &mut self,
        log: LogId,
        records: &mut Self::Chunk,
        batch: BatchMetadata,
    ) -> Result<(), AppendRefused> {
        Store::append_chunk(self, log, records, batch.into())
    }

    fn append_as_follower(&mut self, log: LogId, batch: &BatchView<'_>) -> Result<(), VerbatimRefused> {
        Store::append_verbatim(self, log, batch)
    }

    fn write_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>) {
        Store::put_snapshot(self, log, upto, state)
    }

    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<Self::Chunk> {
        Store::read(self, log, range)
    }

    fn offsets(&self, log: LogId) -> LogBounds {
        LogBounds::all_local(Store::offsets(self, log))
    }

    fn end_offset_for_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)> {
        Store::end_of_epoch(self, log, epoch)
    }

    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)> {
        Store::max_timestamp(self, log)
    }

    fn segment_timestamps(&self, log: LogId) -> Vec<(i64, i64)> {
        Store::segments(self, log)
    }

    fn size_bytes(&self, log: LogId) -> u64 {
        Store::size_bytes(self, log)
    }

    fn track_converted(&mut self, bytes: Vec<u8>) -> Self::Chunk {
        Store::hold_rebuilt(self, bytes)
    }

    fn converted_bytes(&self) -> usize {
        Store::rebuilt_bytes(self)
    }

    fn truncate_by_epoch(&mut self, log: LogId, epoch: i32, end: i64) -> Result<(), AppendRefused> {
        Store::truncate_by_epoch(self, log, epoch, end)
    }

    fn truncate_fully_and_start_at(&mut self, log: LogId, offset: i64) -> Result<(), AppendRefused> {
        Store::empty_at(self, log, offset)
    }

    fn advance_log_start(&mut self, log: LogId, offset: i64) {
        Store::advance_start(self, log, offset)
    }

    fn checkpointed_log_start(&self, _: LogId) -> Option<i64> {
        None
    }

    fn set_replication_hold(&mut self, log: LogId, offset: i64) {
        Store::retain_from(self, log, offset)
    }

    fn compact(&mut self, log: LogId, terms: CompactionTerms) {
        Store::compact(self, log, terms)
    }

    fn first_dirty_offset(&self, log: LogId) -> i64 {
        Store::first_dirty(self, log)
    }

    fn set_peers_first_dirty_offset(&mut self, log: LogId, offset: i64) {
        Store::set_peers_first_dirty(self, log, offset)
    }

    fn set_keep_tombstones(&mut self, log: LogId, keep: bool) {
        Store::keep_tombstones(self, log, keep)
    }

    fn set_cleaner_settings(&mut self, settings: &CleanerSettings) {
        Store::set_cleaner(self, settings)
    }
}

impl<T: Store> RepairStorage for T {
    fn start_verification(&mut self, log: LogId) {
        Store::read_back(self, log)
    }

    fn is_verification_done(&self, log: LogId) -> Option<bool> {
        Store::is_read_back(self, log)
    }

    fn logs_with_read_errors(&self) -> Vec<LogId> {
        Store::suspect_logs(self)
    }

    fn needs_repair(&self, log: LogId) -> bool {
        Store::needs_repair(self, log)
    }

    fn damaged_offsets(&self, _: LogId) -> Option<Vec<Range<i64>>> {
        None
    }

    fn unreadable_offsets(&self, log: LogId) -> Option<i64> {
        Store::unreadable_offsets(self, log)
    }

    fn missing_start(&self, log: LogId) -> Option<i64> {
        Store::missing_start(self, log)
    }

    fn set_missing_start(&mut self, log: LogId, start: Option<i64>) {
        Store::set_missing_start(self, log, start)
    }

    fn start_repair(&mut self, log: LogId, policy: RepairPolicy) {
        Store::repair(self, log, policy)
    }

    fn start_salvage(&mut self, log: LogId, known: KnownTransactions) {
        Store::salvage(self, log, known)
    }

    fn skip_damage(&mut self, _: LogId, _: KnownTransactions, _: &[Range<i64>]) {}

    fn has_repair_event(&self) -> bool {
        Store::has_repair_event(self)
    }

    fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        Store::poll_repair(self)
    }

    fn supply_batches(&mut self, log: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        Store::supply(self, log, records, peer_epoch)
    }

    fn report_batches_unavailable(&mut self, log: LogId) {
        Store::supply_nothing(self, log)
    }
}

impl<T: Store> DirStorage for T {
    fn location(&self, log: LogId) -> LogLocation {
        Store::place(self, log)
    }

    fn has_unreadable_dir(&self, topic: &str, partition: i32) -> bool {
        Store::is_blocked(self, topic, partition)
    }

    fn set_cordoned_dirs(&mut self, dirs: &[DirId]) {
        Store::set_cordoned(self, dirs)
    }

    fn mark_dir_offline(&mut self, dir: DirId) {
        Store::take_offline(self, dir)
    }

    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused> {
        Store::move_log(self, log, to)
    }

    fn set_move_rate(&mut self, bytes_per_s: Option<u64>) {
        Store::set_move_rate(self, bytes_per_s)
    }

    fn rename_to_stray(&mut self, log: LogId) {
        Store::put_aside(self, log)
    }

    fn preserve_truncated(&mut self, log: LogId) -> Option<String> {
        Store::keep_truncated(self, log)
    }

    fn set_stray_label(&mut self, _: LogId, _: Label) {}
}
