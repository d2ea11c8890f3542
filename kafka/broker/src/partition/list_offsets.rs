//! Finding offsets: by name, by time, by epoch; raising a log's start; telling of its producers.

use crate::io::{Offset, ReadFault};
use crate::limits::LOOKUP_BYTES;
use crate::metadata::shadow::is_shadow_name;
use crate::partition::fetch::disk::DiskWait;
use crate::partition::fetch::{end_of_epoch, fault_code};
use crate::partition::replay::joined;
use crate::partition::replica::{Partition, Role, Waiter, wait};
use crate::partition::request::{FetchClient, ListOffsetsParams, PartitionResponse, ReplyTo, TimestampAndOffset};
use crate::partition::{PartitionKey, Partitions};
use crate::store::{Chunk, LogOffsets, ReadRange, Storage, StoreRead};
use protocol::ErrorCode;
use protocol::batch::{BatchView, Limits};

/// Kafka's sentinels for a timestamp (`ListOffsetsRequest`).
pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const MAX_TIMESTAMP: i64 = -3;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const LATEST_TIERED: i64 = -5;
pub(crate) const EARLIEST_PENDING_UPLOAD: i64 = -6;
/// Ours, for a region failover: the log end, once replication is frozen and every in-sync replica ends there.
pub(crate) const FROZEN_END: i64 = -7_000;

/// The replica id of a tool that may ask any replica.
pub(crate) const DEBUGGING_REPLICA: i32 = -2;

/// What looking into one batch came to.
enum Look {
    Found(TimestampAndOffset),
    /// Not in there, but maybe from this offset on.
    Onward(i64),
}

impl<S: Storage> Partitions<S> {
    /// Finds an offset; the ticket is told.
    pub(in crate::partition) fn list_offset(&mut self, ticket: ReplyTo, key: PartitionKey, ask: ListOffsetsParams) {
        let known = self.partition(&key).and_then(|it| check_listing(it, &ask).map(|()| named(&self.store, it, &ask)));
        match known.transpose() {
            Some(listed) => self.tell(ticket, PartitionResponse::ListOffsets(listed)),
            None => self.look_up(ticket, key, &ask),
        }
    }

    /// Asks storage for the batch that a look-up needs.
    fn look_up(&mut self, ticket: ReplyTo, key: PartitionKey, ask: &ListOffsetsParams) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        let log = partition.log;
        if ask.timestamp >= 0 {
            return self.find_time(log, ask.timestamp, DiskWait::Lookup { ticket, key, ask: *ask });
        }
        match self.store.max_timestamp(log) {
            Some((_, offset)) if offset < partition.high_watermark => self.look_from(ticket, key, ask, offset),
            // Under load that is the newest record, nearly always.
            Some((_, offset)) if partition.is_replicated => {
                wait(&mut partition.pending, offset + 1, Waiter::Lookup(ticket, *ask, offset))
            }
            Some(_) | None => self.tell(ticket, PartitionResponse::ListOffsets(Ok(TimestampAndOffset::NONE))),
        }
    }

    /// Looks into the batches from `offset` on, one after the other, until the answer or the disk.
    pub(in crate::partition) fn look_from(
        &mut self,
        ticket: ReplyTo,
        key: PartitionKey,
        ask: &ListOffsetsParams,
        mut offset: i64,
    ) {
        loop {
            let Some(partition) = self.by_key.get(&key) else {
                return self.tell(ticket, PartitionResponse::ListOffsets(Err(self.absent())));
            };
            let upto = partition.readable_end(ask.read_committed);
            let range = ReadRange { from: offset, upto, max_bytes: LOOKUP_BYTES, at_least_one: true };
            let look = match self.store.read(partition.log, range) {
                StoreRead::Bytes(pieces) => look_into(partition, ask, &pieces),
                StoreRead::Disk => {
                    return self.read_disk(partition.log, range, DiskWait::Lookup { ticket, key, ask: *ask });
                }
                // The log's start was raised while the disk looked.
                StoreRead::OutOfRange if offset < partition.offsets.start => Ok(Look::Onward(partition.offsets.start)),
                StoreRead::End | StoreRead::OutOfRange => Ok(Look::Found(TimestampAndOffset::NONE)),
            };
            match look {
                Ok(Look::Onward(next)) => offset = next,
                Ok(Look::Found(listed)) => return self.tell(ticket, PartitionResponse::ListOffsets(Ok(listed))),
                Err(code) => return self.tell(ticket, PartitionResponse::ListOffsets(Err(code))),
            }
        }
    }

    /// The disk answered a look-up.
    pub(in crate::partition) fn looked_up(
        &mut self,
        ticket: ReplyTo,
        key: PartitionKey,
        ask: &ListOffsetsParams,
        result: Result<Vec<S::Chunk>, ReadFault>,
    ) {
        let pieces = result.map_err(|fault| fault_code(&fault));
        let look = self.partition(&key).and_then(|partition| look_into(partition, ask, &pieces?));
        match look {
            Ok(Look::Onward(next)) => self.look_from(ticket, key, ask, next),
            Ok(Look::Found(listed)) => self.tell(ticket, PartitionResponse::ListOffsets(Ok(listed))),
            Err(code) => self.tell(ticket, PartitionResponse::ListOffsets(Err(code))),
        }
    }

    /// Lists where segments begin that had begun by a time, newest first, the end of what may be read as the newest of all.
    pub(in crate::partition) fn list_segments(
        &mut self,
        ticket: ReplyTo,
        key: PartitionKey,
        timestamp: i64,
        count_max: usize,
    ) {
        let listed = self.led(&key, -1).map(|partition| {
            let offsets = LogOffsets { durable: partition.high_watermark, ..partition.offsets };
            segment_offsets(offsets, &self.store.segment_timestamps(partition.log), timestamp, count_max)
        });
        self.tell(ticket, PartitionResponse::ListSegments(listed));
    }

    /// Raises the log's start; the ticket is told when all replicas in sync have, durably.
    pub(in crate::partition) fn delete_records(&mut self, ticket: ReplyTo, key: PartitionKey, offset: i64) {
        let Some(partition) = self.by_key.get_mut(&key) else {
            return self.tell(ticket, PartitionResponse::DeleteRecords(Err(self.absent())));
        };
        let to = if offset == -1 { partition.high_watermark } else { offset };
        let out_of_range = (to < 0 || to > partition.high_watermark).then_some(ErrorCode::OffsetOutOfRange);
        // After a promotion the other region would take over this start.
        let is_copy = partition.is_read_only.then_some(ErrorCode::PolicyViolation);
        if let Some(code) = partition.check_leader(-1).err().or(is_copy).or(out_of_range) {
            return self.tell(ticket, PartitionResponse::DeleteRecords(Err(code)));
        }
        let to = self.deletable_end(key, to);
        if let Some(partition) = self.by_key.get_mut(&key) {
            partition.deleting.push((ticket, to));
        }
        self.advance_log_start(key, to);
    }

    /// The high watermark; 0 for a partition that is not here.
    pub(crate) fn high_watermark(&self, key: &PartitionKey) -> i64 {
        self.by_key.get(key).map_or(0, |partition| partition.high_watermark)
    }

    /// Deletes a leader's records below `to`.
    pub(crate) fn advance_log_start(&mut self, key: PartitionKey, to: i64) {
        let Some(partition) = self.by_key.get_mut(&key) else { return };
        if to > partition.intended_start() {
            self.store.advance_log_start(partition.log, to);
            partition.offsets.start = partition.offsets.start.max(to);
            // Followers that wait are answered as for a new high watermark, and so hear of the start.
            for ask in partition.watches.values_mut() {
                if let FetchClient::Follower(fetch) = &mut ask.client {
                    fetch.high_watermark = -1;
                }
            }
        }
        self.raise_missing_start(key, to);
        self.commit(key);
        self.wake(key);
    }

    /// A higher start is durable now, which DeleteRecords may be waiting for, here or at the leader.
    pub(crate) fn handle_log_start_checkpointed(&mut self, key: PartitionKey) {
        if self.by_key.get_mut(&key).is_some_and(|partition| matches!(partition.role, Role::Follower(_))) {
            self.progressed_followers.insert(key);
        }
        self.commit(key);
    }

    /// Finds where an epoch ended.
    pub(in crate::partition) fn epoch_end(
        &mut self,
        ticket: ReplyTo,
        key: PartitionKey,
        current_epoch: i32,
        epoch: i32,
    ) {
        let result = self.led(&key, current_epoch).map(|partition| {
            if epoch == partition.leader_epoch {
                (epoch, partition.offsets.end)
            } else if epoch > partition.leader_epoch || epoch < 0 {
                (-1, -1)
            } else {
                end_of_epoch(&self.store, partition, epoch)
            }
        });
        self.tell(ticket, PartitionResponse::OffsetForLeaderEpoch(result));
    }

    /// Says what is remembered of a partition's producers.
    pub(in crate::partition) fn describe_producers(&mut self, ticket: ReplyTo, key: PartitionKey) {
        let told = self.partition(&key).and_then(|it| it.check_online().map(|()| it.producers.active().collect()));
        self.tell(ticket, PartitionResponse::DescribeProducers(told));
    }
}

/// A new leader tells consumers no end that may be below what the last leader told (KIP-207).
fn check_listing<C>(partition: &Partition<C>, ask: &ListOffsetsParams) -> Result<(), ErrorCode> {
    if ask.timestamp == FROZEN_END {
        let (leader, end) = (partition.check_leader(ask.current_epoch)?, partition.offsets.end);
        let is_level = partition.high_watermark == end
            && leader.committed_offset(Offset(end), u64::MAX).is_none_or(|it| it.0 == end);
        // Nothing is revoked in a partition without transactions, so its high watermark will do.
        let is_plain = !partition.producers.has_transactions() && !is_shadow_name(&partition.name);
        return match (
            partition.is_frozen(),
            is_level || (is_plain && partition.high_watermark >= leader.epoch_start_offset().0),
        ) {
            (false, _) => Err(ErrorCode::OffsetNotAvailable),
            (true, false) => Err(ErrorCode::NotEnoughReplicas),
            (true, true) => Ok(()),
        };
    } else if ask.replica_id == DEBUGGING_REPLICA {
        return partition.check_epoch(ask.current_epoch);
    }
    let is_behind = partition.high_watermark < partition.check_leader(ask.current_epoch)?.epoch_start_offset().0;
    if is_behind && ask.replica_id < 0 && !matches!(ask.timestamp, EARLIEST | EARLIEST_LOCAL) {
        Err(ErrorCode::OffsetNotAvailable)
    } else {
        Ok(())
    }
}

/// The answers that need no batch.
fn named<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    ask: &ListOffsetsParams,
) -> Option<TimestampAndOffset> {
    let offsets = partition.offsets;
    match ask.timestamp {
        LATEST if ask.replica_id >= 0 || ask.replica_id == DEBUGGING_REPLICA => {
            Some(TimestampAndOffset { timestamp: -1, offset: offsets.end, epoch: partition.leader_epoch })
        }
        LATEST | FROZEN_END => Some(TimestampAndOffset {
            timestamp: -1,
            offset: partition.readable_end(ask.read_committed),
            epoch: partition.leader_epoch,
        }),
        EARLIEST | EARLIEST_LOCAL if partition.awaits_start() => {
            Some(TimestampAndOffset { offset: partition.intended_start(), ..TimestampAndOffset::NONE })
        }
        EARLIEST | EARLIEST_LOCAL => {
            let epoch = epoch_at(store, partition, offsets.start);
            Some(TimestampAndOffset { timestamp: -1, offset: offsets.start, epoch })
        }
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => Some(TimestampAndOffset::NONE),
        _ if offsets.start >= partition.high_watermark => Some(TimestampAndOffset::NONE),
        _ => None,
    }
}

/// The answer of ListOffsets 0. Kafka tells a segment's age by its file's time of modification; here it is its largest
/// timestamp, which survives a copy.
fn segment_offsets(offsets: LogOffsets, segments: &[(i64, i64)], timestamp: i64, count_max: usize) -> Vec<i64> {
    let LogOffsets { start, durable, .. } = offsets;
    let mut all: Vec<(i64, i64)> = segments
        .iter()
        .map(|(base, newest_ms)| ((*base).max(start), *newest_ms))
        .filter(|(base, _)| *base < durable)
        .collect();
    all.dedup_by_key(|(base, _)| *base);
    // An empty log has one offset, which is start and end.
    if all.is_empty() && timestamp == EARLIEST {
        return vec![start; 1.min(count_max)];
    }
    let upto = match timestamp {
        LATEST => all.len(),
        EARLIEST => 1,
        wanted => all.partition_point(|(_, newest_ms)| *newest_ms <= wanted),
    };
    let end = (timestamp == LATEST).then_some(durable);
    end.into_iter().chain(all[..upto.min(all.len())].iter().rev().map(|(base, _)| *base)).take(count_max).collect()
}

/// The epoch of the record at `offset`: the first one that ends behind it.
fn epoch_at<S: Storage>(store: &S, partition: &Partition<S::Chunk>, offset: i64) -> i32 {
    let mut low = 0;
    let mut high = partition.leader_epoch;
    while low < high {
        let middle = low + (high - low) / 2;
        match store.end_offset_for_epoch(partition.log, middle) {
            Some((_, end)) if end > offset => high = middle,
            _ => low = middle + 1,
        }
    }
    low
}

fn look_into<C: Chunk>(partition: &Partition<C>, ask: &ListOffsetsParams, pieces: &[C]) -> Result<Look, ErrorCode> {
    if pieces.is_empty() {
        return Ok(Look::Found(TimestampAndOffset::NONE));
    }
    let bytes = joined(pieces);
    let damaged = |_| ErrorCode::CorruptMessage;
    let (batch, _) = BatchView::parse(&bytes).map_err(damaged)?;
    let offsets = batch.base_offset().max(partition.offsets.start)..batch.next_offset();
    let (mut best, end) = (None::<TimestampAndOffset>, partition.readable_end(ask.read_committed));
    batch
        .each_timestamp(&Limits::default(), |offset, timestamp| {
            if !offsets.contains(&offset) || offset >= end {
                return;
            }
            let is_better = match ask.timestamp {
                MAX_TIMESTAMP => best.is_none_or(|best| best.timestamp < timestamp),
                wanted => best.is_none() && timestamp >= wanted,
            };
            if is_better {
                best = Some(TimestampAndOffset { timestamp, offset, epoch: batch.leader_epoch() });
            }
        })
        .map_err(damaged)?;
    let next = batch.next_offset();
    match best {
        Some(best) => Ok(Look::Found(best)),
        None if ask.timestamp >= 0 && next < end => Ok(Look::Onward(next)),
        None => Ok(Look::Found(TimestampAndOffset::NONE)),
    }
}
