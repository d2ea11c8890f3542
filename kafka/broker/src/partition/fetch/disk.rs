//! Tracks the disk reads in flight, and routes each completion to the fetch, ListOffsets request, replay, upload or backup that needs it.

use super::error_log::ErrorLog;
use crate::io::Offset;
use crate::partition::remote::leader::SessionId;
use crate::partition::replicas::Replicas;
use crate::partition::request::{FetchParams, FetchResult, ListOffsetsParams, ReplyTo};
use crate::partition::timestamp_scan::TimestampScan;
use crate::partition::{PartitionKey, PartitionOutput, Partitions};
use crate::store::{LogId, ReadFault, ReadRange, Storage, StoreRead};
use protocol::ErrorCode;
use rustc_hash::FxHashMap;

/// The operation that waits for a disk read.
#[derive(Clone, Debug)]
pub(in crate::partition) enum DiskRead<C> {
    Fetch {
        reply_to: ReplyTo,
        key: PartitionKey,
        params: FetchParams,
        /// Complete except for its records.
        result: Box<FetchResult<C>>,
        /// See [`Broker::must_not_wait_for_memory`](crate::Broker::must_not_wait_for_memory).
        must_not_wait_for_memory: bool,
    },
    ListOffsets {
        reply_to: ReplyTo,
        key: PartitionKey,
        params: ListOffsetsParams,
        /// The search has ruled out all records below this offset.
        from: Offset,
    },
    TimestampScan(Box<TimestampScan>),
    Replay(LogId),
    Upload(PartitionKey, SessionId, GapCheck),
    /// Committed batches for the continuous backup.
    Backup(GapCheck),
}

/// Decides whether an empty read means that the offsets have no records, because compaction or a repair has dropped
/// them. Uploads to remote storage and the backup skip such offsets permanently.
#[derive(Clone, Copy, Debug)]
pub(in crate::partition) struct GapCheck {
    /// The whole range was durable before the read. After a write failure, storage does not return non-durable records,
    /// even below the high watermark, so an empty read of those proves nothing.
    is_durable: bool,
}

impl GapCheck {
    fn apply<C>(self, read: Result<Vec<C>, ReadFault>) -> Result<Vec<C>, ReadFault> {
        match read {
            Ok(chunks) if chunks.is_empty() && !self.is_durable => {
                Err(ReadFault::Io("the records are not durable".to_owned()))
            }
            read => read,
        }
    }
}

/// The disk reads of one shard.
#[derive(Debug)]
pub(in crate::partition) struct DiskReads<C> {
    /// By ticket, a number that is never reused.
    in_flight: FxHashMap<u64, DiskRead<C>>,
    next_ticket: u64,
    errors: ErrorLog,
}

impl<C> DiskReads<C> {
    pub(in crate::partition) fn new() -> Self {
        DiskReads { in_flight: FxHashMap::default(), next_ticket: 0, errors: ErrorLog::default() }
    }

    /// Makes the completion of a replay's read a no-op.
    pub(in crate::partition) fn cancel_replay(&mut self, log: LogId) {
        self.in_flight.retain(|_, read| !matches!(read, DiskRead::Replay(of) if *of == log));
    }

    /// Whether a `read_committed` fetch waits for a read of the partition.
    pub(in crate::partition) fn has_read_committed_fetch(&self, partition: PartitionKey) -> bool {
        self.in_flight.values().any(
            |read| matches!(read, DiskRead::Fetch { key, params, .. } if *key == partition && params.read_committed),
        )
    }

    fn insert(&mut self, read: DiskRead<C>) -> u64 {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.in_flight.insert(ticket, read);
        ticket
    }

    fn log_error(&mut self, fault: &ReadFault, now_ms: u64) {
        let message = match fault {
            ReadFault::OffsetOutOfRange => return,
            ReadFault::Corrupt(error) => format!("stored records are damaged: {error}"),
            ReadFault::Io(error) => format!("cannot read: {error}"),
        };

        if self.errors.admit(&message, now_ms) {
            tracing::error!("{message}");
        }
    }
}

impl<S: Storage> Partitions<S> {
    pub(in crate::partition) fn start_timestamp_lookup(
        &mut self,
        log: LogId,
        timestamp: i64,
        read: DiskRead<S::Chunk>,
    ) {
        let ticket = self.disk_reads.insert(read);
        self.outputs.push_back(PartitionOutput::FindTimestamp { ticket, log, timestamp });
    }

    /// See [`Broker::must_not_wait_for_memory`](crate::Broker::must_not_wait_for_memory).
    pub(crate) fn must_not_wait_for_memory(&self, ticket: u64) -> bool {
        matches!(self.disk_reads.in_flight.get(&ticket), Some(DiskRead::Fetch { must_not_wait_for_memory: true, .. }))
    }

    /// Handles the completion of [`PartitionOutput::ReadDisk`].
    pub(crate) fn handle_disk_read(&mut self, ticket: u64, read: Result<Vec<S::Chunk>, ReadFault>) {
        let read = read.inspect_err(|fault| self.disk_reads.log_error(fault, self.now_ms));
        match self.disk_reads.in_flight.remove(&ticket) {
            Some(DiskRead::Fetch { reply_to, key, params, result, .. }) => {
                self.complete_fetch_from_disk(reply_to, key, &params, *result, read);
            }
            Some(DiskRead::ListOffsets { reply_to, key, params, from }) => {
                self.continue_timestamp_search(reply_to, key, &params, from, read);
            }
            Some(DiskRead::TimestampScan(scan)) => {
                self.with_replicas(|replicas| replicas.continue_timestamp_scan(scan, Some(read)));
            }
            Some(DiskRead::Replay(log)) => self.handle_replay_read(log, read),
            Some(DiskRead::Upload(key, session, check)) => {
                self.with_tiering(|tiering| tiering.handle_upload_read(key, session, check.apply(read)))
            }
            Some(DiskRead::Backup(check)) => self.with_backup(|backup| backup.handle_read(check.apply(read))),
            None => {}
        }
    }

    /// Handles the completion of [`PartitionOutput::FindTimestamp`].
    pub(crate) fn handle_timestamp_lookup(&mut self, ticket: u64, batch: Result<Option<S::Chunk>, ReadFault>) {
        let batch = batch.inspect_err(|fault| self.disk_reads.log_error(fault, self.now_ms));
        if let Some(DiskRead::ListOffsets { reply_to, key, params, from }) = self.disk_reads.in_flight.remove(&ticket) {
            let chunks = batch.map(|batch| batch.into_iter().collect());
            self.continue_timestamp_search(reply_to, key, &params, from, chunks);
        }
    }

    /// See [`Replicas::start_disk_read`].
    pub(in crate::partition) fn start_disk_read(&mut self, log: LogId, range: ReadRange, read: DiskRead<S::Chunk>) {
        self.with_replicas(|replicas| replicas.start_disk_read(log, range, read));
    }
}

impl<S: Storage> Replicas<'_, S> {
    /// Reads for an upload to remote storage or for the backup. An empty result means that `range` has no records.
    /// Returns `None` if it has started a disk read for `purpose`.
    pub(in crate::partition) fn read_for_upload(
        &mut self,
        log: LogId,
        range: ReadRange,
        purpose: impl FnOnce(GapCheck) -> DiskRead<S::Chunk>,
    ) -> Option<Result<Vec<S::Chunk>, ReadFault>> {
        let check = GapCheck { is_durable: range.upto <= self.store.offsets(log).durable };
        match self.store.read(log, range) {
            StoreRead::Bytes(chunks) => Some(check.apply(Ok(chunks))),
            StoreRead::End => Some(check.apply(Ok(Vec::new()))),
            StoreRead::OutOfRange => Some(Err(ReadFault::OffsetOutOfRange)),
            StoreRead::Disk => {
                self.start_disk_read(log, range, purpose(check));
                None
            }
        }
    }

    pub(in crate::partition) fn start_disk_read(&mut self, log: LogId, range: ReadRange, read: DiskRead<S::Chunk>) {
        // A client fetches again after an empty result, so that read may be abandoned for lack of memory.
        let may_be_empty = matches!(read, DiskRead::Fetch { .. });
        let ticket = self.queues.disk_reads.insert(read);
        self.queues.outputs.push_back(PartitionOutput::ReadDisk { ticket, log, range, may_be_empty });
    }
}

/// The error that a client gets for a failed read.
pub(in crate::partition) fn error_code(fault: &ReadFault) -> ErrorCode {
    match fault {
        ReadFault::Corrupt(_) => ErrorCode::CorruptMessage,
        ReadFault::Io(_) => ErrorCode::KafkaStorageError,
        ReadFault::OffsetOutOfRange => ErrorCode::OffsetOutOfRange,
    }
}

#[cfg(test)]
mod tests {
    use super::{GapCheck, ReadFault};

    #[test]
    fn an_empty_read_is_a_gap_only_in_durable_offsets() {
        let apply = |is_durable: bool, chunks: Vec<u8>| GapCheck { is_durable }.apply(Ok(chunks));
        assert_eq!(apply(true, Vec::new()), Ok(Vec::new()));
        assert_eq!(apply(false, vec![1]), Ok(vec![1]));
        assert!(matches!(apply(false, Vec::new()), Err(ReadFault::Io(_))));
    }
}
