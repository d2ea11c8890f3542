//! ListOffsets for the largest timestamp, after DeleteRecords has removed the record that had it.
//!
//! A segment's largest timestamp is then only an upper bound. The scan reads segments in descending order of their bounds, until no
//! other can have the result. That is usually the first segment and at most one more.

use super::PartitionKey;
use super::fetch::disk::{DiskRead, error_code};
use super::list_offsets::search_records;
use super::replay::concat_chunks;
use super::replica::Partition;
use super::replicas::Replicas;
use super::request::{ListOffsetsParams, PartitionResponse, ReplyTo, TimestampAndOffset};
use crate::limits::TIMESTAMP_SCAN_STEP_BYTES;
use crate::store::{Chunk, ReadFault, ReadRange, Storage, StoreRead};
use protocol::ErrorCode;
use protocol::batch::iter_batches;
use std::cmp::Reverse;
use std::ops::Range;

/// One request's scan of one partition.
#[derive(Clone, Debug)]
pub(super) struct TimestampScan {
    reply_to: ReplyTo,
    key: PartitionKey,
    params: ListOffsetsParams,
    /// The most promising one is last.
    unread: Vec<Unread>,
    best: Option<TimestampAndOffset>,
}

/// What is left of one segment.
#[derive(Clone, Debug)]
struct Unread {
    offsets: Range<i64>,
    max_timestamp: i64,
}

/// Of two records with the same timestamp, the earlier one is the result.
fn rank(timestamp: i64, offset: i64) -> (i64, Reverse<i64>) {
    (timestamp, Reverse(offset))
}

impl Unread {
    fn best_rank(&self) -> (i64, Reverse<i64>) {
        rank(self.max_timestamp, self.offsets.start)
    }
}

impl TimestampScan {
    /// `None` once the result is known.
    fn next_range<C>(&mut self, partition: &Partition<C>) -> Option<ReadRange> {
        loop {
            let segment = self.unread.last_mut()?;
            segment.offsets.start = segment.offsets.start.max(partition.offsets.local_start().0);
            if !segment.offsets.is_empty()
                && self.best.is_none_or(|it| rank(it.timestamp, it.offset) < segment.best_rank())
            {
                let Range { start: from, end: upto } = segment.offsets;
                return Some(ReadRange { from, upto, max_bytes: TIMESTAMP_SCAN_STEP_BYTES, at_least_one: true });
            }
            self.unread.pop();
        }
    }

    /// `chunks` are the result of reading [`TimestampScan::next_range`].
    fn search<C: Chunk>(&mut self, partition: &Partition<C>, chunks: &[C]) -> Result<(), ErrorCode> {
        let Some(segment) = self.unread.last_mut() else { unreachable!("a read belongs to a segment") };
        segment.offsets.start = segment.offsets.end;
        for batch in iter_batches(&concat_chunks(chunks)) {
            let batch = batch.map_err(|_| ErrorCode::CorruptMessage)?;
            segment.offsets.start = batch.next_offset();
            if self.best.is_none_or(|best| batch.reaches_timestamp(best.timestamp)) {
                let candidates = self.best.into_iter().chain(search_records(partition, &self.params, &batch)?);
                self.best = candidates.max_by_key(|it| rank(it.timestamp, it.offset));
            }
        }
        Ok(())
    }
}

impl<S: Storage> Replicas<'_, S> {
    /// Scans the local records that the client may read now.
    pub(super) fn start_timestamp_scan(&mut self, reply_to: ReplyTo, key: PartitionKey, params: &ListOffsetsParams) {
        let mut unread = Vec::new();
        if let Ok(partition) = self.partition(&key) {
            let mut end = partition.readable_end(params.read_committed).0;
            for (base, max_timestamp) in self.store.segment_timestamps(partition.log).into_iter().rev() {
                unread.extend((max_timestamp >= 0).then_some(Unread { offsets: base..end, max_timestamp }));
                end = end.min(base);
            }
        }
        unread.sort_unstable_by_key(Unread::best_rank);
        self.continue_timestamp_scan(
            Box::new(TimestampScan { reply_to, key, params: *params, unread, best: None }),
            None,
        );
    }

    /// `read` is the result of the disk read that the scan has waited for.
    pub(super) fn continue_timestamp_scan(
        &mut self,
        mut scan: Box<TimestampScan>,
        read: Option<Result<Vec<S::Chunk>, ReadFault>>,
    ) {
        match self.scan_until_disk_read(&mut scan, read) {
            Ok(Some(range)) => self.start_disk_read(self.table[&scan.key].log, range, DiskRead::TimestampScan(scan)),
            result => {
                let result = result.map(|_| scan.best.unwrap_or(TimestampAndOffset::NONE));
                self.respond(scan.reply_to, PartitionResponse::ListOffsets(result));
            }
        }
    }

    fn scan_until_disk_read(
        &mut self,
        scan: &mut TimestampScan,
        mut read: Option<Result<Vec<S::Chunk>, ReadFault>>,
    ) -> Result<Option<ReadRange>, ErrorCode> {
        loop {
            let partition = self.partition(&scan.key)?;
            match read {
                Some(Ok(chunks)) => scan.search(partition, &chunks)?,
                // The log has lost these offsets during the scan, so the client is to ask again.
                Some(Err(ReadFault::OffsetOutOfRange)) => return Err(ErrorCode::OffsetNotAvailable),
                Some(Err(fault)) => return Err(error_code(&fault)),
                None => {}
            }

            let (log, Some(range)) = (partition.log, scan.next_range(partition)) else { return Ok(None) };
            read = Some(match self.store.read(log, range) {
                StoreRead::Bytes(chunks) => Ok(chunks),
                StoreRead::End => Ok(Vec::new()),
                StoreRead::OutOfRange => Err(ReadFault::OffsetOutOfRange),
                StoreRead::Disk => return Ok(Some(range)),
            });
        }
    }
}
