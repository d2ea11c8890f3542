//! The storage trait of release 0.3, and the types that only it uses. `store_adapter` runs the broker on an
//! implementation of it.

use super::store_adapter::ViaStore;
use crate::config::{CleanerSettings, TopicSettings};
use crate::log_dirs::DirId;
use crate::store::interface::Storage;
use crate::store::{
    BatchMetadata, Chunk, CompactionTerms, Durability, KnownTransactions, LogConfig, LogId, LogOffsets, MoveRefused,
    NewLog, ReadRange, RepairEvent, RepairPolicy, StoreRead,
};
use protocol::batch::BatchView;

pub use super::store_error::{AppendRefused, VerbatimRefused};
pub use super::store_event::StoreEvent;
pub use crate::store::dirs::{DirChoice as Home, FutureReplica as Future, LogLocation as LogPlace};

/// Every `Store` implements [`Storage`], through `store_adapter`.
#[doc(hidden)]
#[deprecated(note = "the broker uses `broker::internal::Storage`, which may change in any release")]
pub trait Store {
    type Chunk: Chunk;
    fn create(&mut self, spec: &LogSpec) -> LogId;
    fn write_off(&mut self, _spec: &LogSpec) {}
    fn forget_absent_logs(&mut self) {}
    fn is_blocked(&self, _topic: &str, _partition: i32) -> bool {
        false
    }
    fn configure(&mut self, log: LogId, settings: &LogSettings);
    fn delete(&mut self, log: LogId);
    fn put_aside(&mut self, log: LogId);
    fn append(&mut self, log: LogId, batch: Append<'_>) -> Result<(), AppendRefused>;
    fn append_chunk(&mut self, log: LogId, records: &mut Self::Chunk, facts: BatchFacts) -> Result<(), AppendRefused> {
        self.append(log, facts.with(records))
    }
    fn append_verbatim(&mut self, log: LogId, batch: &BatchView<'_>) -> Result<(), VerbatimRefused>;
    fn truncate_by_epoch(&mut self, log: LogId, epoch: i32, end: i64) -> Result<(), AppendRefused>;
    fn empty_at(&mut self, log: LogId, offset: i64) -> Result<(), AppendRefused>;
    fn retain_from(&mut self, log: LogId, offset: i64);
    fn keep_tombstones(&mut self, _log: LogId, _on: bool) {}
    fn set_peers_first_dirty(&mut self, _log: LogId, _offset: i64) {}
    fn is_fenced(&self, log: LogId) -> bool;
    fn read(&mut self, log: LogId, range: ReadRange) -> StoreRead<Self::Chunk>;
    fn offsets(&self, log: LogId) -> LogOffsets;
    fn advance_start(&mut self, log: LogId, to: i64);
    fn end_of_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)>;
    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)>;
    fn first_dirty(&self, log: LogId) -> i64;
    fn size_bytes(&self, log: LogId) -> u64;
    fn segments(&self, log: LogId) -> Vec<(i64, i64)>;
    fn hold_rebuilt(&mut self, bytes: Vec<u8>) -> Self::Chunk;
    fn rebuilt_bytes(&self) -> usize;
    fn place(&self, log: LogId) -> LogPlace;
    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused>;
    fn compact(&mut self, log: LogId, terms: CompactionTerms);
    fn set_cleaner(&mut self, settings: &CleanerSettings);
    fn set_cordoned(&mut self, _dirs: &[DirId]) {}
    fn take_offline(&mut self, _dir: DirId) {}
    fn missing_start(&self, _log: LogId) -> Option<i64> {
        None
    }
    fn set_missing_start(&mut self, _log: LogId, _start: Option<i64>) {}
    fn keep_truncated(&mut self, _log: LogId) -> Option<String> {
        None
    }
    fn read_back(&mut self, _log: LogId) {}
    fn is_read_back(&self, _log: LogId) -> Option<bool> {
        Some(true)
    }
    fn suspect_logs(&self) -> Vec<LogId> {
        Vec::new()
    }
    fn needs_repair(&self, _log: LogId) -> bool {
        false
    }
    fn repair(&mut self, _log: LogId, _policy: RepairPolicy) {}
    fn supply(&mut self, _log: LogId, _records: &[u8], _peer_epoch: i32) -> Result<(), String> {
        Ok(())
    }
    fn supply_nothing(&mut self, _log: LogId) {}
    fn unreadable_offsets(&self, _log: LogId) -> Option<i64> {
        None
    }
    fn salvage(&mut self, _log: LogId, _known: KnownTransactions) {}
    fn has_repair_event(&self) -> bool {
        false
    }
    fn poll_repair(&mut self) -> Option<(LogId, RepairEvent)> {
        None
    }
    fn set_move_rate(&mut self, _bytes_per_s: Option<u64>) {}
    fn put_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>);

    /// Unsupported. If this returns a storage, the broker calls that instead of the methods above.
    fn native_storage(&self) -> Option<&(impl Storage<ViaStore, Chunk = Self::Chunk> + ?Sized)>
    where
        Self: Sized,
    {
        None::<&NoStorage<Self::Chunk>>
    }

    /// Unsupported. The same storage as that of `native_storage`.
    fn native_storage_mut(&mut self) -> Option<&mut (impl Storage<ViaStore, Chunk = Self::Chunk> + ?Sized)>
    where
        Self: Sized,
    {
        None::<&mut NoStorage<Self::Chunk>>
    }
}

/// Gives the defaults' `None` a type. No such object is ever created.
type NoStorage<C> = dyn Storage<ViaStore, Chunk = C>;

#[doc(hidden)]
#[deprecated(note = "use `engine::log::LogConfig`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    pub segment_bytes: u64,
    pub segment_ms: i64,
    pub segment_jitter_ms: i64,
    pub retention_ms: i64,
    pub retention_bytes: i64,
    pub delete_policy: bool,
    pub compact_policy: bool,
    pub delete_retention_ms: i64,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub min_cleanable_ppm: u32,
    pub index_interval_bytes: u32,
    pub segment_index_bytes: u32,
    pub preallocate: bool,
    pub file_delete_delay_ms: u64,
    pub durability: Durability,
}

impl From<&LogConfig> for LogSettings {
    fn from(config: &LogConfig) -> LogSettings {
        LogSettings {
            segment_bytes: config.segment_bytes,
            segment_ms: config.segment_ms,
            segment_jitter_ms: config.segment_jitter_ms,
            retention_ms: config.retention_ms,
            retention_bytes: config.retention_bytes,
            delete_policy: config.delete_policy,
            compact_policy: config.compact_policy,
            delete_retention_ms: config.delete_retention_ms,
            min_compaction_lag_ms: config.min_compaction_lag_ms,
            max_compaction_lag_ms: config.max_compaction_lag_ms,
            min_cleanable_ppm: config.min_cleanable_ppm,
            index_interval_bytes: config.index_interval_bytes,
            segment_index_bytes: config.segment_index_bytes,
            preallocate: config.preallocate,
            file_delete_delay_ms: config.file_delete_delay_ms,
            durability: config.durability,
        }
    }
}

impl From<&LogSettings> for LogConfig {
    fn from(settings: &LogSettings) -> LogConfig {
        LogConfig {
            segment_bytes: settings.segment_bytes,
            segment_ms: settings.segment_ms,
            segment_jitter_ms: settings.segment_jitter_ms,
            retention_ms: settings.retention_ms,
            retention_bytes: settings.retention_bytes,
            delete_policy: settings.delete_policy,
            compact_policy: settings.compact_policy,
            delete_retention_ms: settings.delete_retention_ms,
            min_compaction_lag_ms: settings.min_compaction_lag_ms,
            max_compaction_lag_ms: settings.max_compaction_lag_ms,
            min_cleanable_ppm: settings.min_cleanable_ppm,
            index_interval_bytes: settings.index_interval_bytes,
            segment_index_bytes: settings.segment_index_bytes,
            preallocate: settings.preallocate,
            file_delete_delay_ms: settings.file_delete_delay_ms,
            durability: settings.durability,
            may_journal: true,
        }
    }
}

impl TopicSettings {
    #[doc(hidden)]
    #[deprecated(note = "only the broker itself needs it")]
    pub fn log_settings(&self) -> LogSettings {
        LogSettings::from(&self.log_config())
    }
}

#[doc(hidden)]
#[deprecated(note = "use `broker::internal::NewLog`")]
#[derive(Clone, Debug)]
pub struct LogSpec {
    pub topic: String,
    pub topic_id: [u8; 16],
    pub partition: i32,
    pub settings: LogSettings,
    pub home: Home,
}

impl From<&NewLog> for LogSpec {
    fn from(log: &NewLog) -> LogSpec {
        let NewLog { ref topic, topic_id, partition, ref config, dir } = *log;
        LogSpec { topic: topic.clone(), topic_id, partition, settings: config.into(), home: dir }
    }
}

impl From<&LogSpec> for NewLog {
    fn from(spec: &LogSpec) -> NewLog {
        let LogSpec { ref topic, topic_id, partition, ref settings, home } = *spec;
        NewLog { topic: topic.clone(), topic_id, partition, config: settings.into(), dir: home }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `engine::log::Append`")]
#[derive(Clone, Copy, Debug)]
pub struct Append<'a> {
    pub bytes: &'a [u8],
    pub base_offset: i64,
    pub last_offset: i64,
    pub leader_epoch: i32,
    pub max_timestamp: i64,
}

impl<'a> From<log_types::Append<'a>> for Append<'a> {
    fn from(append: log_types::Append<'a>) -> Append<'a> {
        let log_types::Append { bytes, base_offset, last_offset, leader_epoch, max_timestamp, .. } = append;
        Append { bytes, base_offset, last_offset, leader_epoch, max_timestamp }
    }
}

impl<'a> From<Append<'a>> for log_types::Append<'a> {
    fn from(append: Append<'a>) -> log_types::Append<'a> {
        let Append { bytes, base_offset, last_offset, leader_epoch, max_timestamp } = append;
        BatchMetadata { base_offset, last_offset, leader_epoch, max_timestamp }.with_bytes(bytes)
    }
}

#[doc(hidden)]
#[deprecated(note = "use `broker::internal::BatchMetadata`")]
#[derive(Clone, Copy, Debug)]
pub struct BatchFacts {
    pub base_offset: i64,
    pub last_offset: i64,
    pub leader_epoch: i32,
    pub max_timestamp: i64,
}

#[doc(hidden)]
impl BatchFacts {
    pub fn with(self, bytes: &[u8]) -> Append<'_> {
        let BatchFacts { base_offset, last_offset, leader_epoch, max_timestamp } = self;
        Append { bytes, base_offset, last_offset, leader_epoch, max_timestamp }
    }
}

impl From<BatchMetadata> for BatchFacts {
    fn from(BatchMetadata { base_offset, last_offset, leader_epoch, max_timestamp }: BatchMetadata) -> BatchFacts {
        BatchFacts { base_offset, last_offset, leader_epoch, max_timestamp }
    }
}

impl From<BatchFacts> for BatchMetadata {
    fn from(BatchFacts { base_offset, last_offset, leader_epoch, max_timestamp }: BatchFacts) -> BatchMetadata {
        BatchMetadata { base_offset, last_offset, leader_epoch, max_timestamp }
    }
}
