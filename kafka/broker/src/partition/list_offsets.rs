//! ListOffsets and OffsetForLeaderEpoch: finding an offset by sentinel, by timestamp or by leader epoch.

use super::fetch::disk::{DiskRead, error_code};
use super::remote::state::RemoteLog;
use super::replay::concat_chunks;
use super::replica::Partition;
use super::replica::locate::Location;
use super::replica::purgatory::Waiter;
use super::request::{ListOffsetsParams, PartitionResponse, ReplyTo, TimestampAndOffset};
use super::{PartitionKey, Partitions};
use crate::io::Offset;
use crate::limits::LOOKUP_BYTES;
use crate::metadata::shadow::is_shadow_name;
use crate::store::{Chunk, ReadFault, ReadRange, Storage, StoreRead};
use protocol::ErrorCode;
use protocol::batch::{BatchView, Limits};
use std::ops::Range;

// Kafka's sentinel timestamps (`ListOffsetsRequest`).
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const MAX_TIMESTAMP: i64 = -3;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const LATEST_TIERED: i64 = -5;
pub(crate) const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Ringlog's sentinel for a region failover: the log end offset, once replication is frozen and every in-sync replica ends there.
pub(crate) const FROZEN_END: i64 = -7_000;

/// Ringlog's sentinel for backup: the offset below which every record is either deleted or in remote storage.
pub(crate) const BACKED_UP_END: i64 = -7_001;

/// The timestamp in a response to [`BACKED_UP_END`] if the partition is damaged. Its offset is then 0 if it is unknown.
pub(crate) const BACKUP_IS_DAMAGED: i64 = -7_001;

/// The replica id of a debugging tool, which may query any replica.
pub(crate) const DEBUGGING_REPLICA: i32 = -2;

/// The result of searching one batch for a timestamp.
pub(super) enum Search {
    Done(TimestampAndOffset),
    ContinueAt(Offset),
}

impl<S: Storage> Partitions<S> {
    pub(super) fn list_offsets(&mut self, reply_to: ReplyTo, key: PartitionKey, params: &ListOffsetsParams) {
        if params.timestamp == BACKED_UP_END {
            let result = self.with_backup(|backup| backup.backed_up_end(key, params.current_epoch));
            let result = if self.with_backup(|backup| backup.is_damaged(key, params.current_epoch)) {
                Ok((result.unwrap_or(0), BACKUP_IS_DAMAGED))
            } else {
                result.map(|offset| (offset, TimestampAndOffset::NONE.timestamp))
            };
            let result =
                result.map(|(offset, timestamp)| TimestampAndOffset { offset, timestamp, ..TimestampAndOffset::NONE });
            return self.respond(reply_to, PartitionResponse::ListOffsets(result));
        }

        let known = self.partition(&key).and_then(|partition| {
            check_can_list(partition, params)?;
            Ok(offset_without_reading(&self.store, partition, params))
        });
        match known.transpose() {
            Some(result) => self.respond(reply_to, PartitionResponse::ListOffsets(result)),
            None => self.search_timestamp(reply_to, key, params, Offset(0)),
        }
    }

    /// ListOffsets version 0.
    pub(super) fn list_segments(&mut self, reply_to: ReplyTo, key: PartitionKey, timestamp: i64, count_max: usize) {
        let offsets = self.led_partition(&key, -1).and_then(|partition| {
            if timestamp != LATEST && !is_log_start_known(partition) {
                return Err(ErrorCode::LeaderNotAvailable);
            }
            let committed = partition.offsets.log_start().0..partition.offsets.high_watermark().0;
            let local = self.store.segment_timestamps(partition.log);
            let segments = Vec::from_iter(partition.remote_segment().into_iter().chain(local));
            Ok(segment_offsets(committed, &segments, timestamp, count_max))
        });
        self.respond(reply_to, PartitionResponse::ListSegments(offsets));
    }

    pub(super) fn offset_for_leader_epoch(
        &mut self,
        reply_to: ReplyTo,
        key: PartitionKey,
        current_epoch: i32,
        epoch: i32,
    ) {
        let result = self.led_partition(&key, current_epoch).map(|partition| {
            // The current epoch need not have a batch in the log yet.
            let leader_epoch = partition.metadata.leader_epoch().0;
            if epoch == leader_epoch {
                (epoch, partition.offsets.log_end().0)
            } else if epoch > leader_epoch || epoch < 0 {
                (-1, -1)
            } else {
                partition.end_offset_for_epoch(&self.store, epoch)
            }
        });
        self.respond(reply_to, PartitionResponse::OffsetForLeaderEpoch(result));
    }

    /// Locates the batch that has the requested timestamp, or the largest one. It is not below `from`.
    pub(super) fn search_timestamp(
        &mut self,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &ListOffsetsParams,
        from: Offset,
    ) {
        if self.with_tier_reads(|reads| reads.start_lookup(reply_to, key, params, from)) {
            return;
        }

        let Some(partition) = self.table.get_mut(&key) else { return };
        let (log, from) = (partition.log, partition.searchable_local_start(&self.store));
        if params.timestamp >= 0 {
            let read = DiskRead::ListOffsets { reply_to, key, params: *params, from };
            return self.start_timestamp_lookup(log, params.timestamp, read);
        }

        match self.store.max_timestamp(log).map(|(_, offset)| Offset(offset)) {
            Some(offset) if offset < partition.offsets.log_start() => {
                self.with_replicas(|replicas| replicas.start_timestamp_scan(reply_to, key, params));
            }
            Some(offset) if offset < partition.offsets.high_watermark() => {
                self.search_timestamp_from(reply_to, key, params, offset.max(from));
            }
            // Under load the largest timestamp is nearly always in the newest batch, so the request waits for its commit.
            Some(offset) if partition.metadata.is_replicated() => {
                partition.purgatory.await_commit(Offset(offset.0 + 1), Waiter::ListOffsets(reply_to, *params, offset));
            }
            Some(_) | None => self.respond(reply_to, PartitionResponse::ListOffsets(Ok(TimestampAndOffset::NONE))),
        }
    }

    /// Searches the batches from `offset` on, one at a time, until it has the result or needs a disk read.
    pub(super) fn search_timestamp_from(
        &mut self,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &ListOffsetsParams,
        mut offset: Offset,
    ) {
        if self.with_tier_reads(|reads| reads.start_lookup(reply_to, key, params, offset)) {
            return;
        }

        let result = loop {
            let Some(partition) = self.table.get(&key) else { break Err(self.not_open_error()) };
            let log = partition.log;
            let local_start = partition.searchable_local_start(&self.store).max(partition.offsets.local_start());
            let Offset(upto) = partition.readable_end(params.read_committed);
            let range = ReadRange { from: offset.0, upto, max_bytes: LOOKUP_BYTES, at_least_one: true };

            let search = match self.store.read(log, range) {
                StoreRead::Bytes(chunks) if is_largest_in_doubt(partition, params, &chunks) => {
                    return self.with_replicas(|replicas| replicas.start_timestamp_scan(reply_to, key, params));
                }
                StoreRead::Bytes(chunks) => search_batch(partition, params, &chunks),
                StoreRead::Disk => {
                    let read = DiskRead::ListOffsets { reply_to, key, params: *params, from: offset };
                    return self.start_disk_read(log, range, read);
                }
                // The local log start offset has advanced during an earlier read.
                StoreRead::OutOfRange if offset < local_start => Ok(Search::ContinueAt(local_start)),
                StoreRead::End | StoreRead::OutOfRange => Ok(Search::Done(TimestampAndOffset::NONE)),
            };
            match search {
                Ok(Search::ContinueAt(next)) => offset = next,
                Ok(Search::Done(found)) => break Ok(found),
                Err(code) => break Err(code),
            }
        };
        self.respond(reply_to, PartitionResponse::ListOffsets(result));
    }

    /// Searches a batch that was read from disk, by a search that began at `from`.
    pub(super) fn continue_timestamp_search(
        &mut self,
        reply_to: ReplyTo,
        key: PartitionKey,
        params: &ListOffsetsParams,
        from: Offset,
        read: Result<Vec<S::Chunk>, ReadFault>,
    ) {
        // Local retention may have deleted an earlier match during the read.
        if self.with_tier_reads(|reads| reads.start_lookup(reply_to, key, params, from)) {
            marks::reached!("tiering: local retention overtook a search by timestamp");
            return;
        }

        let partition = self.table.get(&key);
        if partition.zip(read.as_ref().ok()).is_some_and(|(it, chunks)| is_largest_in_doubt(it, params, chunks)) {
            return self.with_replicas(|replicas| replicas.start_timestamp_scan(reply_to, key, params));
        }

        let is_tiered = partition.is_some_and(|partition| partition.tiered().is_some());
        let chunks = read.map_err(|fault| match fault {
            ReadFault::OffsetOutOfRange if is_tiered => ErrorCode::OffsetNotAvailable,
            fault => error_code(&fault),
        });
        match self.partition(&key).and_then(|partition| search_batch(partition, params, &chunks?)) {
            Ok(Search::ContinueAt(next)) => self.search_timestamp_from(reply_to, key, params, next),
            Ok(Search::Done(found)) => self.respond(reply_to, PartitionResponse::ListOffsets(Ok(found))),
            Err(code) => self.respond(reply_to, PartitionResponse::ListOffsets(Err(code))),
        }
    }
}

pub(super) fn check_can_list<C>(partition: &Partition<C>, params: &ListOffsetsParams) -> Result<(), ErrorCode> {
    if params.timestamp == FROZEN_END {
        return check_frozen(partition, params);
    } else if params.replica_id == DEBUGGING_REPLICA {
        return partition.check_epoch(params.current_epoch);
    }

    // A new leader must not give consumers a lower end offset than its predecessor may have (KIP-207).
    let leader = partition.check_leader(params.current_epoch)?;
    let is_behind = partition.offsets.high_watermark() < leader.epoch_start_offset();
    let is_unknown = match params.timestamp {
        EARLIEST_LOCAL => false,
        EARLIEST => !is_log_start_known(partition),
        LATEST | LATEST_TIERED | EARLIEST_PENDING_UPLOAD => is_behind,
        _ => is_behind || !is_log_start_known(partition),
    };
    if is_unknown && params.replica_id < 0 { Err(ErrorCode::OffsetNotAvailable) } else { Ok(()) }
}

fn is_log_start_known<C>(partition: &Partition<C>) -> bool {
    partition.tiered().is_none_or(RemoteLog::is_log_start_known)
}

/// Checks that the end of the log can no longer change, which [`FROZEN_END`] requires.
fn check_frozen<C>(partition: &Partition<C>, params: &ListOffsetsParams) -> Result<(), ErrorCode> {
    let leader = partition.check_leader(params.current_epoch)?;
    if !partition.region.is_frozen() {
        return Err(ErrorCode::OffsetNotAvailable);
    }

    let (high_watermark, log_end) = (partition.offsets.high_watermark(), partition.offsets.log_end());
    let is_isr_at_end =
        high_watermark == log_end && leader.committed_offset(log_end, u64::MAX).is_none_or(|offset| offset == log_end);
    // A failover revokes nothing in a partition without transactions, so its high watermark is sufficient.
    let has_nothing_to_revoke = !partition.producers.has_transactions() && !is_shadow_name(&partition.name);
    if is_isr_at_end || (has_nothing_to_revoke && high_watermark >= leader.epoch_start_offset()) {
        Ok(())
    } else {
        Err(ErrorCode::NotEnoughReplicas)
    }
}

/// The result, if it is known without reading a batch.
fn offset_without_reading<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    params: &ListOffsetsParams,
) -> Option<TimestampAndOffset> {
    let (offsets, leader_epoch) = (&partition.offsets, partition.metadata.leader_epoch().0);
    let at = |Offset(offset), epoch| Some(TimestampAndOffset { timestamp: -1, offset, epoch });
    let at_tier_boundary = |offset: Option<Offset>| match offset {
        Some(offset) if offset < offsets.log_start() => at(offset, -1),
        Some(offset) => at(offset, epoch_at(store, partition, offset)),
        None => Some(TimestampAndOffset::NONE),
    };
    match params.timestamp {
        LATEST if params.replica_id >= 0 || params.replica_id == DEBUGGING_REPLICA => {
            at(offsets.log_end(), leader_epoch)
        }
        LATEST | FROZEN_END => at(partition.readable_end(params.read_committed), leader_epoch),
        EARLIEST if partition.may_restore_start() => at(partition.visible_log_start(), -1),
        EARLIEST => at(offsets.log_start(), epoch_at(store, partition, offsets.log_start())),
        EARLIEST_LOCAL => {
            let start = partition.client_visible_local_start();
            match partition.locate(start) {
                Location::Local(_) | Location::AboveEnd => {
                    at(offsets.local_start(), epoch_at(store, partition, offsets.local_start()))
                }
                // The record is missing, so its leader epoch is unknown.
                _ => at(start, -1),
            }
        }
        LATEST_TIERED => at_tier_boundary(partition.last_tiered_offset()),
        EARLIEST_PENDING_UPLOAD => at_tier_boundary(partition.earliest_pending_upload()),
        _ if offsets.log_start() >= offsets.high_watermark() => Some(TimestampAndOffset::NONE),
        _ => None,
    }
}

/// The base offsets of the segments that are no newer than `timestamp`, newest first. For [`LATEST`], the high watermark precedes
/// them. Kafka takes a segment's age from its file's modification time; this uses its largest timestamp, which survives a copy.
fn segment_offsets(committed: Range<i64>, segments: &[(i64, i64)], timestamp: i64, count_max: usize) -> Vec<i64> {
    let mut all: Vec<(i64, i64)> = segments
        .iter()
        .map(|(base, newest_ms)| ((*base).max(committed.start), *newest_ms))
        .filter(|(base, _)| *base < committed.end)
        .collect();
    all.dedup_by_key(|(base, _)| *base);
    // An empty log has one offset, which is both its start and its end.
    if all.is_empty() && timestamp == EARLIEST {
        return vec![committed.start; 1.min(count_max)];
    }

    let count = match timestamp {
        LATEST => all.len(),
        EARLIEST => 1,
        _ => all.partition_point(|(_, newest_ms)| *newest_ms <= timestamp),
    };
    let end = (timestamp == LATEST).then_some(committed.end);
    end.into_iter().chain(all[..count.min(all.len())].iter().rev().map(|(base, _)| *base)).take(count_max).collect()
}

/// The leader epoch of the record at `offset`: by binary search, the first epoch that ends above it.
fn epoch_at<S: Storage>(store: &S, partition: &Partition<S::Chunk>, offset: Offset) -> i32 {
    let (mut low, mut high) = (0, partition.metadata.leader_epoch().0);
    while low < high {
        let middle = low + (high - low) / 2;
        match partition.find_epoch_end(store, middle) {
            Some((_, end)) if end > offset.0 => high = middle,
            _ => low = middle + 1,
        }
    }
    low
}

/// Whether the batch with the log's largest timestamp begins with deleted records, one of which may have that timestamp.
fn is_largest_in_doubt<C: Chunk>(partition: &Partition<C>, params: &ListOffsetsParams, chunks: &[C]) -> bool {
    params.timestamp == MAX_TIMESTAMP
        && BatchView::parse(&concat_chunks(chunks))
            .is_ok_and(|(batch, _)| batch.base_offset() < partition.offsets.log_start().0)
}

/// Searches the first batch in `chunks`.
pub(super) fn search_batch<C: Chunk>(
    partition: &Partition<C>,
    params: &ListOffsetsParams,
    chunks: &[C],
) -> Result<Search, ErrorCode> {
    if chunks.is_empty() {
        return Ok(Search::Done(TimestampAndOffset::NONE));
    }
    let bytes = concat_chunks(chunks);
    let (batch, _) = BatchView::parse(&bytes).map_err(|_| ErrorCode::CorruptMessage)?;

    Ok(match search_records(partition, params, &batch)? {
        Some(best) => Search::Done(best),
        None if params.timestamp >= 0 && batch.next_offset() < partition.readable_end(params.read_committed).0 => {
            Search::ContinueAt(Offset(batch.next_offset()))
        }
        None => Search::Done(TimestampAndOffset::NONE),
    })
}

/// Searches those records of `batch` that the client may read.
pub(super) fn search_records<C>(
    partition: &Partition<C>,
    params: &ListOffsetsParams,
    batch: &BatchView<'_>,
) -> Result<Option<TimestampAndOffset>, ErrorCode> {
    let Offset(readable_end) = partition.readable_end(params.read_committed);
    let readable = batch.base_offset().max(partition.offsets.log_start().0)..batch.next_offset().min(readable_end);
    let mut best = None::<TimestampAndOffset>;
    batch
        .each_timestamp(&Limits::default(), |offset, timestamp| {
            let is_better = match params.timestamp {
                MAX_TIMESTAMP => best.is_none_or(|best| best.timestamp < timestamp),
                target => best.is_none() && timestamp >= target,
            };
            if is_better && readable.contains(&offset) {
                best = Some(TimestampAndOffset { timestamp, offset, epoch: batch.leader_epoch() });
            }
        })
        .map_err(|_| ErrorCode::CorruptMessage)?;
    Ok(best)
}
