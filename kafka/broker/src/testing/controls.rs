//! A test's side of the in-memory storage: it completes writes, rolls and expires segments, injects faults, and inspects
//! the logs. The broker's side is in `store`.

use super::chunk::MemoryChunk;
use super::store::{Log, Memory, RetentionHolds, Spoiled};
use crate::store::{LogConfig, LogId, LogLocation, ReadFault, ReadRange, Shortage, StorageEvent};
use protocol::batch::{BatchView, ProducerBatch};
use std::sync::atomic::Ordering;

impl Memory {
    /// Makes all appended records durable. The remote states wait for [`Memory::flush_remote_states`].
    pub fn flush(&mut self) {
        for (id, log) in &mut self.logs {
            if log.offsets.durable < log.offsets.end && !log.is_unwritable {
                log.offsets.durable = log.offsets.end;
                self.events.push(StorageEvent::Durable { id: *id, upto: log.offsets.end });
            }
        }
    }

    /// Makes the latest write of each log's remote state durable.
    pub fn flush_remote_states(&mut self) {
        for (id, log) in &mut self.logs {
            if let Some(bytes) = log.remote_state_write.take() {
                log.remote_state = bytes;
                self.events.extend((!log.deleted).then_some(StorageEvent::RemoteStateDurable { id: *id }));
            }
        }
    }

    /// Whether a log has records that [`Memory::flush`] would make durable.
    pub fn is_dirty(&self) -> bool {
        self.logs.values().any(|log| log.offsets.durable < log.offsets.end && !log.is_unwritable)
    }

    /// Takes the pending events.
    pub fn take_storage_events(&mut self) -> Vec<StorageEvent> {
        std::mem::take(&mut self.events)
    }

    /// Fails the log's pending writes as a full disk does, dropping the records that are not durable.
    pub fn reject(&mut self, log: LogId) {
        let Some(found) = self.logs.get_mut(&log) else { return };
        let from = found.offsets.durable;
        found.truncate_to(from);
        self.events.push(StorageEvent::NonDurableDropped { id: log, from, shortage: Shortage::DiskSpace });
    }

    /// Makes the log unwritable, as an I/O error does.
    pub fn fence(&mut self, log: LogId) {
        if let Some(found) = self.logs.get_mut(&log) {
            found.is_unwritable = true;
            self.events.push(StorageEvent::Unwritable { id: log, error: "an injected I/O error".to_owned() });
        }
    }

    /// Advances the future replica of a log that is being moved. At the log end offset, it replaces the log.
    pub fn copy_to(&mut self, log: LogId, end: i64) {
        let Some(log) = self.logs.get_mut(&log) else { return };
        let size_bytes = log.size_bytes();
        let Some(future) = &mut log.location.future else { return };
        future.end = end;
        future.size_bytes = size_bytes;
        if end == log.offsets.end {
            log.location = LogLocation { dir: Some(future.dir), future: None };
        }
    }

    /// Rolls the log, and reports the sealed segment.
    pub fn seal(&mut self, id: LogId) {
        let Some(log) = self.logs.get_mut(&id) else { return };
        let (base, end) = (log.sealed_ends.last().copied().unwrap_or(0).max(log.offsets.start), log.offsets.end);
        log.sealed_ends.extend((base < end).then_some(end));
        self.events.push(StorageEvent::SegmentSealed { id, base, end });
    }

    /// Runs a retention check at which every sealed, durable segment has expired. Only the holds keep one.
    pub fn apply_retention(&mut self, id: LogId) {
        let Some(log) = self.logs.get_mut(&id) else { return };
        let RetentionHolds { replication, backup, upload } = log.holds;
        let start_within = |holds: &[Option<i64>]| {
            let limit = holds.iter().flatten().copied().fold(log.offsets.durable, i64::min);
            log.sealed_ends.iter().copied().filter(|end| *end <= limit).fold(log.offsets.start, i64::max)
        };
        let (due, start) = (start_within(&[replication]), start_within(&[replication, backup, upload]));

        if upload.is_some() && start < due {
            self.events.push(StorageEvent::UploadHoldReached { id });
        }
        if start > log.offsets.start {
            log.batches.retain(|batch| batch.base >= start);
            log.offsets.start = start;
            self.events.push(StorageEvent::LogStartAdvanced { id, start });
        }
    }

    /// Reports that the log is due for compaction.
    pub fn ask_for_compaction(&mut self, log: LogId) {
        self.events.push(StorageEvent::CompactionDue { id: log });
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
            log.truncate_to(durable);
            log.remote_state_write = None;
            log.holds = RetentionHolds::default();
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
