//! The released methods of [`Memory`], and release 0.3's `Store` for it.
#![allow(deprecated, reason = "the released forms use each other")]

use super::chunk::MemoryChunk;
use super::store::Memory;
use crate::config::CleanerSettings;
use crate::internal::{DirStorage, LogStorage, Storage, ViaStore};
use crate::log_dirs::DirId;
use crate::store::{
    Append, AppendError, AppendRefused, CompactionTerms, LogId, LogOffsets, LogPlace, LogSettings, LogSpec,
    MoveRefused, ReadRange, StorageEvent, Store, StoreEvent, StoreRead, VerbatimRefused,
};
use protocol::batch::BatchView;

impl Memory {
    #[doc(hidden)]
    #[deprecated(note = "use `config_of`")]
    pub fn settings_of(&self, log: LogId) -> (&LogSettings, bool) {
        (&self.logs[&log].settings, self.logs[&log].deleted)
    }

    /// Like [`Memory::take_storage_events`], but drops the events that have no released form.
    #[doc(hidden)]
    pub fn take_events(&mut self) -> Vec<StoreEvent> {
        self.take_storage_events().iter().filter_map(released_event).collect()
    }
}

fn released_event(event: &StorageEvent) -> Option<StoreEvent> {
    let log = event.log();
    Some(match *event {
        StorageEvent::Durable { upto, .. } => StoreEvent::Durable { log, upto },
        StorageEvent::NonDurableDropped { from, shortage, .. } => {
            StoreEvent::Rejected { log, from, why: AppendError::Exhausted(shortage).into() }
        }
        StorageEvent::Unwritable { .. } => StoreEvent::Fenced { log },
        StorageEvent::LogStartAdvanced { start, .. } => StoreEvent::StartMoved { log, start },
        StorageEvent::SegmentSealed { .. } => StoreEvent::Sealed { log },
        StorageEvent::DirRenamed { .. } => StoreEvent::Left { log },
        StorageEvent::Truncated { .. } => StoreEvent::Truncated { log },
        StorageEvent::CompactionDue { .. } => StoreEvent::Uncompacted { log },
        _ => return None,
    })
}

// The broker uses only the first two methods. The others are for programs that call them.
impl Store for Memory {
    type Chunk = MemoryChunk;

    fn native_storage(&self) -> Option<&(impl Storage<ViaStore, Chunk = MemoryChunk> + ?Sized)> {
        Some(self)
    }

    fn native_storage_mut(&mut self) -> Option<&mut (impl Storage<ViaStore, Chunk = MemoryChunk> + ?Sized)> {
        Some(self)
    }

    fn create(&mut self, spec: &LogSpec) -> LogId {
        LogStorage::<ViaStore>::create(self, &spec.into())
    }

    fn configure(&mut self, log: LogId, settings: &LogSettings) {
        LogStorage::<ViaStore>::set_config(self, log, &settings.into())
    }

    fn delete(&mut self, log: LogId) {
        LogStorage::<ViaStore>::delete(self, log)
    }

    fn put_aside(&mut self, log: LogId) {
        DirStorage::<ViaStore>::rename_to_stray(self, log)
    }

    fn append(&mut self, log: LogId, batch: Append<'_>) -> Result<(), AppendRefused> {
        LogStorage::<ViaStore>::append(self, log, batch.into()).map_err(Into::into)
    }

    fn append_verbatim(&mut self, log: LogId, batch: &BatchView<'_>) -> Result<(), VerbatimRefused> {
        // The released form accepts no offset gap.
        if batch.base_offset() != self.logs[&log].offsets.end {
            return Err(VerbatimRefused::Batch("damaged, or not at the end".to_owned()));
        }
        LogStorage::<ViaStore>::append_as_follower(self, log, batch).map_err(Into::into)
    }

    fn truncate_by_epoch(&mut self, log: LogId, epoch: i32, end: i64) -> Result<(), AppendRefused> {
        LogStorage::<ViaStore>::truncate_by_epoch(self, log, epoch, end).map_err(Into::into)
    }

    fn empty_at(&mut self, log: LogId, offset: i64) -> Result<(), AppendRefused> {
        LogStorage::<ViaStore>::truncate_fully_and_start_at(self, log, offset).map_err(Into::into)
    }

    fn retain_from(&mut self, log: LogId, offset: i64) {
        LogStorage::<ViaStore>::set_replication_hold(self, log, offset)
    }

    fn is_fenced(&self, log: LogId) -> bool {
        LogStorage::<ViaStore>::is_unwritable(self, log)
    }

    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<MemoryChunk> {
        LogStorage::<ViaStore>::read(self, log, range)
    }

    fn offsets(&self, log: LogId) -> LogOffsets {
        LogStorage::<ViaStore>::offsets(self, log).to_offsets()
    }

    fn advance_start(&mut self, log: LogId, to: i64) {
        LogStorage::<ViaStore>::advance_log_start(self, log, to)
    }

    fn end_of_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)> {
        LogStorage::<ViaStore>::end_offset_for_epoch(self, log, epoch)
    }

    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)> {
        LogStorage::<ViaStore>::max_timestamp(self, log)
    }

    fn first_dirty(&self, log: LogId) -> i64 {
        LogStorage::<ViaStore>::first_dirty_offset(self, log)
    }

    fn size_bytes(&self, log: LogId) -> u64 {
        LogStorage::<ViaStore>::size_bytes(self, log)
    }

    fn segments(&self, log: LogId) -> Vec<(i64, i64)> {
        LogStorage::<ViaStore>::segment_timestamps(self, log)
    }

    fn hold_rebuilt(&mut self, bytes: Vec<u8>) -> MemoryChunk {
        LogStorage::<ViaStore>::track_converted(self, bytes)
    }

    fn rebuilt_bytes(&self) -> usize {
        LogStorage::<ViaStore>::converted_bytes(self)
    }

    fn place(&self, log: LogId) -> LogPlace {
        DirStorage::<ViaStore>::location(self, log)
    }

    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused> {
        DirStorage::<ViaStore>::move_log(self, log, to)
    }

    fn compact(&mut self, log: LogId, terms: CompactionTerms) {
        LogStorage::<ViaStore>::compact(self, log, terms)
    }

    fn set_cordoned(&mut self, dirs: &[DirId]) {
        DirStorage::<ViaStore>::set_cordoned_dirs(self, dirs)
    }

    fn set_cleaner(&mut self, settings: &CleanerSettings) {
        LogStorage::<ViaStore>::set_cleaner_settings(self, settings)
    }

    fn put_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>) {
        LogStorage::<ViaStore>::write_snapshot(self, log, upto, state)
    }
}
