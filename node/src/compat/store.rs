//! The released names in `node::store`, and the methods of release 0.3's `Store` for [`EngineStore`].
#![allow(deprecated, reason = "the released forms use each other")]

use crate::budget::CleanerShare;
use crate::store::{EngineStore, into_chunks, read_fault};
use broker::config::CleanerSettings;
use broker::internal::{DirStorage, LogStorage, RepairStorage, Storage, ViaStore};
use broker::io::ReadFault;
use broker::log_dirs::DirId;
use broker::store::{
    Append, AppendRefused, BatchFacts, CompactionTerms, KnownTransactions, LogId, LogOffsets, LogPlace, LogSettings,
    LogSpec, MoveRefused, ReadRange, RepairEvent, RepairPolicy, Store, StoreEvent, StoreRead, VerbatimRefused,
};
use engine::log::{CheckpointedLog, LogConfig, LogEvent, LogSet, Read, ReadError, Shortage};
use engine::mem::Slice;
use protocol::batch::BatchView;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

pub use crate::store::{EngineChunk as Mem, StoreDir as Folder};

#[doc(hidden)]
#[deprecated(note = "the broker and the engine use the same `LogId`")]
pub fn engine_id(log: LogId) -> LogId {
    log
}

#[doc(hidden)]
#[deprecated(note = "the broker and the engine use the same `LogId`")]
pub fn broker_id(log: LogId) -> LogId {
    log
}

#[doc(hidden)]
#[deprecated(note = "only the node itself needs it")]
pub fn chunks(slices: Vec<Slice>) -> Vec<Mem> {
    into_chunks(slices)
}

#[doc(hidden)]
#[deprecated(note = "only the node itself needs it")]
pub fn fault(error: ReadError) -> ReadFault {
    read_fault(error).into()
}

#[doc(hidden)]
#[deprecated(note = "use `LogConfig::from`")]
pub fn config(settings: &LogSettings) -> LogConfig {
    settings.into()
}

#[doc(hidden)]
#[deprecated(note = "the broker and the engine use the same `StorageEvent`")]
pub fn store_event(event: &LogEvent) -> Option<StoreEvent> {
    Some(match *event {
        LogEvent::Durable { id, upto } => StoreEvent::Durable { log: id, upto },
        LogEvent::Rejected { id, from, shortage } => {
            let why = match shortage {
                Shortage::Room => AppendRefused::Full,
                Shortage::Files => AppendRefused::NoFiles,
                Shortage::Memory => AppendRefused::NoMemory,
            };
            StoreEvent::Rejected { log: id, from, why }
        }
        LogEvent::Fenced { id, .. } => StoreEvent::Fenced { log: id },
        LogEvent::StartMoved { id, start } => StoreEvent::StartMoved { log: id, start },
        LogEvent::Sealed { id, .. } => StoreEvent::Sealed { log: id },
        LogEvent::Left { id } => StoreEvent::Left { log: id },
        LogEvent::Truncated { id, .. } => StoreEvent::Truncated { log: id },
        LogEvent::Uncompacted { id } => StoreEvent::Uncompacted { log: id },
        // Damage without offsets is in a derived file, such as an index.
        LogEvent::Damaged { id, ref damage, .. } if damage.base_offset < damage.end_offset => {
            StoreEvent::Damaged { log: id }
        }
        LogEvent::Damaged { .. }
        | LogEvent::Healed { .. }
        | LogEvent::Relocated { .. }
        | LogEvent::NotRelocated { .. }
        | LogEvent::Deleted { .. } => return None,
    })
}

impl EngineStore {
    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub fn new(logs: LogSet, shard: u16, dirs: Vec<Folder>, share: CleanerShare) -> EngineStore {
        EngineStore::with_logs(logs, shard, dirs, share)
    }

    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub fn miss(&mut self, promised: Vec<CheckpointedLog>, nameless: BTreeMap<PathBuf, bool>) {
        self.set_missing_logs(promised, nameless)
    }

    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub fn count(&mut self, dir: &Path) {
        self.count_log(dir)
    }

    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub fn recount(&mut self, from: &Path, to: &Path) {
        self.count_moved_log(from, to)
    }

    #[doc(hidden)]
    #[deprecated(note = "only the node itself needs it")]
    pub fn look(&self, log: LogId, range: ReadRange) -> Read {
        self.plan_read(log, range)
    }
}

// The adapter uses only the first two methods. The others are for programs that call them.
impl Store for EngineStore {
    type Chunk = Mem;

    #[inline(always)]
    fn native_storage(&self) -> Option<&(impl Storage<ViaStore, Chunk = Mem> + ?Sized)> {
        Some(self)
    }

    #[inline(always)]
    fn native_storage_mut(&mut self) -> Option<&mut (impl Storage<ViaStore, Chunk = Mem> + ?Sized)> {
        Some(self)
    }

    fn create(&mut self, spec: &LogSpec) -> LogId {
        LogStorage::<ViaStore>::create(self, &spec.into())
    }

    fn write_off(&mut self, spec: &LogSpec) {
        LogStorage::<ViaStore>::forget_lost_log(self, &spec.into())
    }

    fn forget_absent_logs(&mut self) {
        LogStorage::<ViaStore>::forget_absent_logs(self)
    }

    fn is_blocked(&self, topic: &str, partition: i32) -> bool {
        DirStorage::<ViaStore>::has_unreadable_dir(self, topic, partition)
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

    fn append_chunk(&mut self, log: LogId, records: &mut Mem, facts: BatchFacts) -> Result<(), AppendRefused> {
        LogStorage::<ViaStore>::append_chunk(self, log, records, facts.into()).map_err(Into::into)
    }

    fn append_verbatim(&mut self, log: LogId, batch: &BatchView<'_>) -> Result<(), VerbatimRefused> {
        LogStorage::<ViaStore>::append_as_follower(self, log, batch).map_err(Into::into)
    }

    fn truncate_by_epoch(&mut self, log: LogId, epoch: i32, end: i64) -> Result<(), AppendRefused> {
        LogStorage::<ViaStore>::truncate_by_epoch(self, log, epoch, end).map_err(Into::into)
    }

    fn empty_at(&mut self, log: LogId, offset: i64) -> Result<(), AppendRefused> {
        LogStorage::<ViaStore>::truncate_fully_and_start_at(self, log, offset).map_err(Into::into)
    }

    fn retain_from(&mut self, log: LogId, offset: i64) {
        self.logs.retain_from(log, offset)
    }

    fn keep_tombstones(&mut self, log: LogId, on: bool) {
        LogStorage::<ViaStore>::set_keep_tombstones(self, log, on)
    }

    fn set_peers_first_dirty(&mut self, log: LogId, offset: i64) {
        LogStorage::<ViaStore>::set_peers_first_dirty_offset(self, log, offset)
    }

    fn is_fenced(&self, log: LogId) -> bool {
        LogStorage::<ViaStore>::is_unwritable(self, log)
    }

    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<Mem> {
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

    fn hold_rebuilt(&mut self, bytes: Vec<u8>) -> Mem {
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

    fn set_cleaner(&mut self, settings: &CleanerSettings) {
        LogStorage::<ViaStore>::set_cleaner_settings(self, settings)
    }

    fn set_cordoned(&mut self, dirs: &[DirId]) {
        DirStorage::<ViaStore>::set_cordoned_dirs(self, dirs)
    }

    fn take_offline(&mut self, dir: DirId) {
        DirStorage::<ViaStore>::mark_dir_offline(self, dir)
    }

    fn missing_start(&self, log: LogId) -> Option<i64> {
        RepairStorage::<ViaStore>::missing_start(self, log)
    }

    fn set_missing_start(&mut self, log: LogId, start: Option<i64>) {
        RepairStorage::<ViaStore>::set_missing_start(self, log, start)
    }

    fn keep_truncated(&mut self, log: LogId) -> Option<String> {
        DirStorage::<ViaStore>::keep_truncated(self, log)
    }

    fn read_back(&mut self, log: LogId) {
        RepairStorage::<ViaStore>::start_verification(self, log)
    }

    fn is_read_back(&self, log: LogId) -> Option<bool> {
        RepairStorage::<ViaStore>::is_verification_done(self, log)
    }

    fn suspect_logs(&self) -> Vec<LogId> {
        RepairStorage::<ViaStore>::logs_with_read_errors(self)
    }

    fn needs_repair(&self, log: LogId) -> bool {
        RepairStorage::<ViaStore>::needs_repair(self, log)
    }

    fn repair(&mut self, log: LogId, policy: RepairPolicy) {
        RepairStorage::<ViaStore>::start_repair(self, log, policy)
    }

    fn supply(&mut self, log: LogId, records: &[u8], peer_epoch: i32) -> Result<(), String> {
        RepairStorage::<ViaStore>::supply_batches(self, log, records, peer_epoch)
    }

    fn supply_nothing(&mut self, log: LogId) {
        RepairStorage::<ViaStore>::report_batches_unavailable(self, log)
    }

    fn unreadable_offsets(&self, log: LogId) -> Option<i64> {
        RepairStorage::<ViaStore>::unreadable_offsets(self, log)
    }

    fn salvage(&mut self, log: LogId, known: KnownTransactions) {
        RepairStorage::<ViaStore>::start_salvage(self, log, known)
    }

    fn has_repair_event(&self) -> bool {
        RepairStorage::<ViaStore>::has_repair_event(self)
    }

    fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        RepairStorage::<ViaStore>::poll_repair(self)
    }

    fn set_move_rate(&mut self, bytes_per_s: Option<u64>) {
        DirStorage::<ViaStore>::set_move_rate(self, bytes_per_s)
    }

    fn put_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>) {
        LogStorage::<ViaStore>::write_snapshot(self, log, upto, state)
    }
}

#[cfg(test)]
mod tests {
    use crate::budget::CleanerShare;
    use crate::shard::Shard;
    use crate::store::{EngineStore, Folder, Mem, broker_id, engine_id};
    use broker::internal::Direct;
    use broker::log_dirs::DirId;
    use broker::store::*;
    use engine::io::sim::SimWorld;
    use engine::log::{self, LogLimits, LogSet, ShardDir};
    use engine::shard::Io;
    use protocol::batch::BatchBuilder;

    #[test]
    fn the_released_methods_work_on_the_engine_store() {
        let io = Io::new(Box::new(SimWorld::new(1).driver()));
        let logs = LogSet::new(io, LogLimits::default(), 0, vec![ShardDir { path: "/data".into(), incarnation: 1 }]);
        let dir = Folder { path: "/data".into(), is_online: true, is_cordoned: false, logs: 0 };
        let mut store = EngineStore::new(logs, 0, vec![dir], CleanerShare::new(1, 1 << 20));

        let settings = LogSettings::from(&log::LogConfig::default());
        let log =
            store.create(&LogSpec { topic: "t".into(), topic_id: [1; 16], partition: 0, settings, home: Home::Any });
        assert_eq!(Store::place(&store, log), LogPlace { dir: Some(DirId(0)), future: None });

        let mut batch = BatchBuilder::new();
        batch.append(5, None, Some(b"a"), &[]);
        let facts = BatchFacts { base_offset: 0, last_offset: 0, leader_epoch: 3, max_timestamp: 5 };
        store.append_chunk(log, &mut Mem::from_vec(batch.build()), facts).unwrap();
        assert_eq!(store.offsets(broker_id(engine_id(log))), LogOffsets { start: 0, durable: 0, end: 1 });
        assert_eq!(store.end_of_epoch(log, 7), Some((3, 1)));

        // It satisfies the released bound, and can be a trait object.
        fn end_offset<S: Store + ?Sized>(store: &S, log: LogId) -> i64 {
            store.offsets(log).end
        }
        assert_eq!(end_offset(&store, log), 1);
        assert_eq!(end_offset::<dyn Store<Chunk = Mem>>(&store, log), 1);

        // The broker's calls reach the operations that `Store` lacks.
        assert_eq!(broker::internal::RepairStorage::<Direct>::damaged_offsets(&store, log), Some(Vec::new()));
    }

    #[expect(dead_code, reason = "it only has to compile")]
    fn generic_code_accepts_the_broker_of_a_shard(broker: &mut broker::Broker<EngineStore>) {
        fn poll<S: Store>(broker: &mut broker::Broker<S>) -> Option<broker::Effect<S::Chunk>> {
            broker.poll_effect()
        }
        let _: Option<broker::Effect<Mem>> = poll(broker);
    }

    #[expect(dead_code, reason = "it only has to compile")]
    fn the_released_shard_has_the_released_store(shard: &Shard) -> &impl Store<Chunk = Mem> {
        shard.broker().store()
    }

    /// cargo-semver-checks does not see the types that moved to `log_types`. This stops compiling if one loses a path,
    /// or gains or loses a field or variant.
    #[expect(dead_code, reason = "it only has to compile")]
    fn the_shared_types_keep_their_released_shapes(
        of_broker: (LogId, LogOffsets, ReadRange, CompactionTerms, KnownTransactions),
        enums_of_broker: (Durability, RepairPolicy, RepairEvent, RepairError),
        of_engine: (log::Append<'_>, log::LogConfig, log::Shortage, log::Damage),
        errors_of_engine: (log::AppendError, log::VerbatimError),
    ) {
        let (
            log::LogId(_),
            log::LogOffsets { start: _, durable: _, end: _ },
            ReadRange { from: _, upto: _, max_bytes: _, at_least_one: _ },
            log::CompactionTerms { upto: _, last_batches: _, aborted: _ },
            log::KnownTransactions { upto: _, aborted: _, open: _ },
        ) = of_broker;
        let (
            log::Durability::Fsync | log::Durability::Interval { ms: _ } | log::Durability::None,
            log::RepairPolicy::Identical | log::RepairPolicy::AnyCompaction,
            log::RepairEvent::Wanted { offsets: _, next_epoch: _ }
            | log::RepairEvent::Reopened { snapshot: _, batches: _ }
            | log::RepairEvent::GaveUp(_)
            | log::RepairEvent::Ended(_),
            log::RepairError::Interrupted(_) | log::RepairError::NoCopy(_) | log::RepairError::Failed(_),
        ) = enums_of_broker;
        let (
            log::Append {
                bytes: _,
                base_offset: _,
                last_offset: _,
                leader_epoch: _,
                max_timestamp: _,
                offset_of_max_timestamp: _,
            },
            log::LogConfig {
                segment_bytes: _,
                segment_ms: _,
                segment_jitter_ms: _,
                retention_ms: _,
                retention_bytes: _,
                delete_policy: _,
                compact_policy: _,
                delete_retention_ms: _,
                min_compaction_lag_ms: _,
                max_compaction_lag_ms: _,
                min_cleanable_ppm: _,
                index_interval_bytes: _,
                segment_index_bytes: _,
                durability: _,
                file_delete_delay_ms: _,
                preallocate: _,
                may_journal: _,
            },
            log::Shortage::Room | log::Shortage::Files | log::Shortage::Memory,
            log::Damage { position: _, bytes: _, base_offset: _, end_offset: _, reason: _ },
        ) = of_engine;
        let (
            log::AppendError::Fenced | log::AppendError::Short(_) | log::AppendError::Busy | log::AppendError::Deleted,
            log::VerbatimError::Refused(_)
            | log::VerbatimError::Checksum
            | log::VerbatimError::BelowEnd { got: _, end: _ }
            | log::VerbatimError::OlderEpoch { got: _, last: _ },
        ) = errors_of_engine;
    }
}
