//! In-memory storage for tests. Appends become durable at [`Memory::flush`], and a test can inject a full disk, read
//! errors and more.
//!
//! [`Memory`] implements release 0.3's `Store`, because code that is generic over that trait must accept it. So every
//! test on it also covers the adapter in `compat`.
#![expect(deprecated, reason = "implements the released trait")]

use crate::config::CleanerSettings;
use crate::log_dirs::DirId;
use crate::store::dirs::FutureReplica;
use crate::store::{
    Append, AppendRefused, BatchFacts, Chunk, CompactionTerms, DirChoice, LogConfig, LogId, LogLocation, LogOffsets,
    LogSettings, LogSpec, MoveRefused, NewLog, ReadFault, ReadRange, Store, StoreEvent, StoreRead, VerbatimRefused,
};
use protocol::batch::{BatchView, ProducerBatch, patch};
use std::collections::BTreeMap;
use std::ops::{Deref, Range};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

/// A range of a reference-counted vector.
#[derive(Clone, Debug)]
pub struct MemoryChunk {
    bytes: Arc<Vec<u8>>,
    range: Range<usize>,
}

impl Deref for MemoryChunk {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.range.clone()]
    }
}

impl Chunk for MemoryChunk {
    fn slice(&self, range: Range<usize>) -> Self {
        assert!(range.end <= self.range.len(), "{range:?} of {} bytes", self.range.len());
        let start = self.range.start + range.start;
        MemoryChunk { bytes: Arc::clone(&self.bytes), range: start..self.range.start + range.end }
    }

    fn from_vec(bytes: Vec<u8>) -> Self {
        let range = 0..bytes.len();
        MemoryChunk { bytes: Arc::new(bytes), range }
    }
}

/// One stored batch.
#[derive(Clone, Debug)]
struct StoredBatch {
    base: i64,
    last: i64,
    epoch: i32,
    max_timestamp: i64,
    bytes: MemoryChunk,
}

/// One log.
#[derive(Clone, Debug)]
pub(super) struct Log {
    pub(super) spec: NewLog,
    /// `spec.config`, as [`Memory::settings_of`] returns it.
    settings: LogSettings,
    batches: Vec<StoredBatch>,
    offsets: LogOffsets,
    /// Reads below this offset need a disk read.
    cold_below: i64,
    is_unwritable: bool,
    pub(super) snapshot: Option<(i64, Vec<u8>)>,
    /// `upto` and `last_batches` of the latest compaction request.
    pub(super) compaction: Option<(i64, Vec<i64>)>,
    pub(super) deleted: bool,
    /// Its directory was renamed, so a restart does not load it.
    is_renamed: bool,
    location: LogLocation,
}

/// A fault that is injected into disk reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Spoiled {
    /// Every read of this log fails its checksum.
    Corrupt(LogId),
    /// Every read of this log fails with an I/O error.
    Io(LogId),
}

/// The storage of one shard.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    pub(super) logs: BTreeMap<LogId, Log>,
    next_id: u32,
    cordoned: Vec<DirId>,
    /// The cleaner settings that were applied last.
    pub cleaner: Option<CleanerSettings>,
    /// The number of further appends to reject as `Busy`.
    pub busy: usize,
    /// The disk is full: appends are rejected as `Full`.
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
    events: Vec<StoreEvent>,
}

impl Memory {
    /// Makes all appended records durable.
    pub fn flush(&mut self) {
        for (id, log) in &mut self.logs {
            if log.offsets.durable < log.offsets.end && !log.is_unwritable {
                log.offsets.durable = log.offsets.end;
                self.events.push(StoreEvent::Durable { log: *id, upto: log.offsets.end });
            }
        }
    }

    /// Whether a log has records that [`Memory::flush`] would make durable.
    pub fn is_dirty(&self) -> bool {
        self.logs.values().any(|log| log.offsets.durable < log.offsets.end && !log.is_unwritable)
    }

    /// Takes the pending events.
    pub fn take_events(&mut self) -> Vec<StoreEvent> {
        std::mem::take(&mut self.events)
    }

    /// Fails the log's pending writes as a full disk does, dropping the records that are not durable.
    pub fn reject(&mut self, log: LogId) {
        let Some(found) = self.logs.get_mut(&log) else { return };
        let from = found.offsets.durable;
        found.batches.retain(|batch| batch.base < from);
        found.offsets.end = from;
        self.events.push(StoreEvent::Rejected { log, from, why: AppendRefused::Full });
    }

    /// Makes the log unwritable, as an I/O error does.
    pub fn fence(&mut self, log: LogId) {
        if let Some(found) = self.logs.get_mut(&log) {
            found.is_unwritable = true;
            self.events.push(StoreEvent::Fenced { log });
        }
    }

    /// Advances the future replica of a log that is being moved. At the log end offset, it replaces the log.
    pub fn copy_to(&mut self, log: LogId, end: i64) {
        let size_bytes = self.size_bytes(log);
        let Some(log) = self.logs.get_mut(&log) else { return };
        let Some(future) = &mut log.location.future else { return };
        future.end = end;
        future.size_bytes = size_bytes;
        if end == log.offsets.end {
            log.location = LogLocation { dir: Some(future.dir), future: None };
        }
    }

    /// Reports that the log has rolled and sealed a segment.
    pub fn seal(&mut self, log: LogId) {
        self.events.push(StoreEvent::Sealed { log });
    }

    /// Reports that the log is due for compaction.
    pub fn ask_for_compaction(&mut self, log: LogId) {
        self.events.push(StoreEvent::Uncompacted { log });
    }

    /// Evicts all records from the cache, so that reading them needs a disk read.
    pub fn cool(&mut self) {
        for log in self.logs.values_mut() {
            log.cold_below = log.offsets.end;
        }
    }

    /// The log of a partition.
    pub fn log_of(&self, topic_id: [u8; 16], partition: i32) -> Option<LogId> {
        let is_match = |log: &Log| !log.deleted && log.spec.topic_id == topic_id && log.spec.partition == partition;
        self.logs.iter().find(|(_, log)| is_match(log)).map(|(id, _)| *id)
    }

    /// Adds the logs of another store, as if an operator had copied their directories.
    pub fn receive(&mut self, other: &Memory) {
        for log in other.logs.values() {
            self.logs.insert(LogId(self.next_id), log.clone());
            self.next_id += 1;
        }
    }

    /// The number of open logs.
    pub fn log_count(&self) -> usize {
        self.logs.values().filter(|log| !log.deleted && !log.is_renamed).count()
    }

    /// All stored bytes of a log.
    pub fn bytes_of(&self, log: LogId) -> Vec<u8> {
        self.logs[&log].batches.iter().flat_map(|batch| batch.bytes.to_vec()).collect()
    }

    /// The configuration of a log, and whether the log was deleted.
    pub fn config_of(&self, log: LogId) -> (&LogConfig, bool) {
        (&self.logs[&log].spec.config, self.logs[&log].deleted)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `config_of`")]
    pub fn settings_of(&self, log: LogId) -> (&LogSettings, bool) {
        (&self.logs[&log].settings, self.logs[&log].deleted)
    }

    /// `upto` and `last_batches` of the log's latest compaction request.
    pub fn compaction_of(&self, log: LogId) -> Option<&(i64, Vec<i64>)> {
        self.logs[&log].compaction.as_ref()
    }

    /// The log's producer snapshot, with the offset that it covers up to.
    pub fn snapshot_of(&self, log: LogId) -> Option<&(i64, Vec<u8>)> {
        self.logs[&log].snapshot.as_ref()
    }

    /// Drops the batches below `offset` without moving the log start offset.
    pub fn lose_below(&mut self, log: LogId, offset: i64) {
        if let Some(found) = self.logs.get_mut(&log) {
            found.batches.retain(|batch| batch.base >= offset);
        }
    }

    /// Drops what is not durable, as a power loss does.
    pub(super) fn crash(&mut self) {
        self.events.clear();
        for log in self.logs.values_mut() {
            let durable = log.offsets.durable;
            log.batches.retain(|batch| batch.base < durable);
            log.offsets.end = durable;
            log.cold_below = durable;
            log.is_unwritable = false;
        }
        self.logs.retain(|_, log| !log.is_renamed);
        self.logs.values_mut().for_each(|log| log.deleted = false);
    }

    /// The batches with a producer id from `offset` on.
    pub(super) fn batches_from(&self, log: LogId, offset: i64) -> Vec<ProducerBatch> {
        let batches = self.logs[&log].batches.iter().filter(|batch| batch.base >= offset);
        batches.filter_map(|batch| ProducerBatch::of(&BatchView::parse(&batch.bytes).ok()?.0)).collect()
    }

    pub(super) fn read_disk(&self, log: LogId, range: ReadRange) -> Result<Vec<MemoryChunk>, ReadFault> {
        for spoiled in &self.spoiled {
            match spoiled {
                Spoiled::Corrupt(bad) if *bad == log => return Err(ReadFault::Corrupt("a flipped bit".to_owned())),
                Spoiled::Io(bad) if *bad == log => return Err(ReadFault::Io("bad sector".to_owned())),
                _ => {}
            }
        }
        match self.logs.get(&log) {
            Some(found) if !found.deleted => {
                let chunks = found.range(range);
                self.disk_bytes.fetch_add(chunks.iter().map(|chunk| chunk.len()).sum(), Ordering::Relaxed);
                Ok(chunks)
            }
            _ => Err(ReadFault::OffsetOutOfRange),
        }
    }

    pub(super) fn find_time(&self, log: LogId, timestamp: i64) -> Result<Option<MemoryChunk>, ReadFault> {
        let found = self.logs.get(&log).filter(|log| !log.deleted).ok_or(ReadFault::OffsetOutOfRange)?;
        let live = found.batches.iter().filter(|batch| batch.last >= found.offsets.start);
        Ok(live.into_iter().find(|batch| batch.max_timestamp >= timestamp).map(|batch| batch.bytes.clone()))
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

impl Log {
    fn range(&self, range: ReadRange) -> Vec<MemoryChunk> {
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
}

impl Store for Memory {
    type Chunk = MemoryChunk;

    fn create(&mut self, spec: &LogSpec) -> LogId {
        let id = LogId(self.next_id);
        self.next_id += 1;
        let log = Log {
            spec: spec.into(),
            settings: spec.settings.clone(),
            batches: Vec::new(),
            offsets: LogOffsets::default(),
            cold_below: 0,
            is_unwritable: spec.home == DirChoice::Offline,
            snapshot: None,
            compaction: None,
            deleted: false,
            is_renamed: false,
            location: LogLocation { dir: choose_dir(spec.home, &self.cordoned), future: None },
        };
        self.logs.insert(id, log);
        id
    }

    fn configure(&mut self, log: LogId, settings: &LogSettings) {
        if let Some(log) = self.logs.get_mut(&log) {
            (log.spec.config, log.settings) = (settings.into(), settings.clone());
        }
    }

    fn delete(&mut self, log: LogId) {
        if let Some(found) = self.logs.get_mut(&log) {
            found.deleted = true;
            found.is_renamed = !self.keeps_names;
            self.events.extend(found.is_renamed.then_some(StoreEvent::Left { log }));
        }
    }

    fn put_aside(&mut self, log: LogId) {
        if let Some(found) = self.logs.get_mut(&log) {
            found.is_renamed = true;
            self.events.push(StoreEvent::Left { log });
        }
    }

    fn append(&mut self, id: LogId, batch: Append<'_>) -> Result<(), AppendRefused> {
        let Some(log) = self.logs.get_mut(&id) else { return Err(AppendRefused::Fenced) };
        if log.is_unwritable {
            return Err(AppendRefused::Fenced);
        }
        if self.full {
            return Err(AppendRefused::Full);
        }
        if self.busy > 0 {
            self.busy -= 1;
            return Err(AppendRefused::Busy);
        }
        assert_eq!(batch.base_offset, log.offsets.end, "an append starts at the log end offset");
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
            self.events.push(StoreEvent::Durable { log: id, upto: log.offsets.end });
        }
        Ok(())
    }

    fn append_verbatim(&mut self, id: LogId, batch: &BatchView<'_>) -> Result<(), VerbatimRefused> {
        let (base_offset, last_offset, leader_epoch) = (batch.base_offset(), batch.last_offset(), batch.leader_epoch());
        if base_offset != self.offsets(id).end || batch.check_crc().is_err() {
            return Err(VerbatimRefused::Batch("damaged, or not at the end".to_owned()));
        }
        let facts = BatchFacts { base_offset, last_offset, leader_epoch, max_timestamp: batch.max_timestamp() };
        Ok(self.append(id, facts.with(batch.bytes()))?)
    }

    fn truncate_by_epoch(&mut self, id: LogId, epoch: i32, end: i64) -> Result<(), AppendRefused> {
        let log = self.logs.get_mut(&id).ok_or(AppendRefused::Fenced)?;
        log.batches.retain(|batch| batch.epoch <= epoch && batch.last < end);
        let end = log.batches.last().map_or(log.offsets.start.min(end), |batch| batch.last + 1);
        log.offsets = LogOffsets { start: log.offsets.start.min(end), durable: end, end };
        self.events.push(StoreEvent::Truncated { log: id });
        Ok(())
    }

    fn empty_at(&mut self, id: LogId, offset: i64) -> Result<(), AppendRefused> {
        let log = self.logs.get_mut(&id).ok_or(AppendRefused::Fenced)?;
        (log.batches, log.offsets) = (Vec::new(), LogOffsets { start: offset, durable: offset, end: offset });
        self.events.push(StoreEvent::Truncated { log: id });
        Ok(())
    }

    /// This store applies no retention.
    fn retain_from(&mut self, _: LogId, _: i64) {}

    fn is_fenced(&self, log: LogId) -> bool {
        self.logs[&log].is_unwritable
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

    fn offsets(&self, log: LogId) -> LogOffsets {
        self.logs[&log].offsets
    }

    fn advance_start(&mut self, log: LogId, to: i64) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.offsets.start = log.offsets.start.max(to);
        }
    }

    fn end_of_epoch(&self, log: LogId, epoch: i32) -> Option<(i32, i64)> {
        let of_epoch = self.logs.get(&log)?.batches.iter().filter(|batch| batch.epoch <= epoch);
        of_epoch.map(|batch| (batch.epoch, batch.last + 1)).max()
    }

    fn max_timestamp(&self, log: LogId) -> Option<(i64, i64)> {
        let batches = self.logs.get(&log)?.batches.iter();
        let best = batches.max_by_key(|batch| (batch.max_timestamp, std::cmp::Reverse(batch.base)))?;
        Some((best.max_timestamp, best.base))
    }

    fn first_dirty(&self, _: LogId) -> i64 {
        self.first_dirty
    }

    fn size_bytes(&self, log: LogId) -> u64 {
        self.logs[&log].batches.iter().map(|batch| batch.bytes.len() as u64).sum()
    }

    fn segments(&self, log: LogId) -> Vec<(i64, i64)> {
        self.logs[&log].batches.iter().map(|batch| (batch.base, batch.max_timestamp)).collect()
    }

    fn hold_rebuilt(&mut self, bytes: Vec<u8>) -> MemoryChunk {
        self.converted.retain(|held| held.strong_count() > 0);
        let chunk = MemoryChunk::from_vec(bytes);
        self.converted.push(Arc::downgrade(&chunk.bytes));
        chunk
    }

    fn rebuilt_bytes(&self) -> usize {
        self.rebuilt_elsewhere + self.converted.iter().filter_map(Weak::upgrade).map(|held| held.len()).sum::<usize>()
    }

    fn place(&self, log: LogId) -> LogLocation {
        self.logs[&log].location
    }

    fn move_log(&mut self, log: LogId, to: DirId) -> Result<(), MoveRefused> {
        let log = self.logs.get_mut(&log).filter(|log| !log.is_unwritable).ok_or(MoveRefused)?;
        let is_move = log.location.dir != Some(to);
        let end = log.offsets.start;
        log.location.future = is_move.then_some(FutureReplica { dir: to, size_bytes: 0, end });
        Ok(())
    }

    fn compact(&mut self, log: LogId, terms: CompactionTerms) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.compaction = Some((terms.upto, terms.last_batches));
        }
    }

    fn set_cordoned(&mut self, dirs: &[DirId]) {
        self.cordoned = dirs.to_vec();
    }

    fn set_cleaner(&mut self, settings: &CleanerSettings) {
        self.cleaner = Some(*settings);
    }

    fn put_snapshot(&mut self, log: LogId, upto: i64, state: Vec<u8>) {
        if let Some(log) = self.logs.get_mut(&log) {
            log.snapshot = Some((upto, state));
        }
    }
}
