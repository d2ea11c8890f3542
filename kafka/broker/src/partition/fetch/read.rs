//! Validates one partition's fetch, and reads its records from memory: the counterpart of Kafka's `Partition.fetchRecords`.

use super::FetchBudget;
use crate::io::Offset;
use crate::partition::replica::Partition;
use crate::partition::replica::locate::Location;
use crate::partition::request::{FetchClient, FetchHint, FetchParams, FetchResult, SentOffsets};
use crate::store::{Chunk, LogId, ReadRange, Storage, StoreRead};
use protocol::ErrorCode;
use protocol::batch::{ProducerBatch, iter_batches};
use protocol::internal::fetch::FetchOffsets;

pub(super) enum LogRead<C> {
    Done(FetchResult<C>),
    /// The records of this range are only on disk. The result is complete apart from them.
    NeedsDisk(LogId, ReadRange, FetchResult<C>),
    /// The range begins in the remote tier. The result is complete apart from its records.
    Remote(ReadRange, FetchResult<C>),
}

/// Serves a consumer or a follower.
pub(super) fn read_records<S: Storage>(
    store: &mut S,
    partition: &Partition<S::Chunk>,
    params: &FetchParams,
    budget: &FetchBudget,
) -> Result<LogRead<S::Chunk>, ErrorCode> {
    check_can_serve(partition, params)?;
    let (offsets, offset) = (&partition.offsets, Offset(params.offset));

    // A client whose log has diverged gets no records, because it must truncate first. If its fetch offset is below the
    // log start offset, it gets an error instead of the diverging epoch.
    let mut result = result_without_records(store, partition, params);
    if result.diverging_epoch.is_some() && offset >= offsets.log_start() {
        return Ok(LogRead::Done(result));
    }

    let location = partition.locate(offset);
    let from = match location {
        Location::Local(from) | Location::Remote(from) | Location::Gap(from) => from,
        // The client must retry rather than skip these records.
        Location::AwaitingRepair => return Err(ErrorCode::KafkaStorageError),
        // Unlike Kafka's, this error has a log start offset. It makes the follower keep its copy of those records.
        Location::Lost if params.is_from_follower() => {
            let Offset(log_start) = offsets.local_start_before_loss();
            return Ok(LogRead::Done(FetchResult { log_start, ..FetchResult::failed(ErrorCode::OffsetOutOfRange) }));
        }
        Location::Lost | Location::BelowStart | Location::AboveEnd => return Err(ErrorCode::OffsetOutOfRange),
    };

    // A follower copies only the local log. An observer (a leader in another region that replicates from this one) does
    // not count as a follower here, because it copies the remote tier too.
    if params.is_from_follower() && from < offsets.local_start() {
        // The follower deletes its log next, unless the data loss epoch shows that the bucket may lack some of its records.
        let moved = FetchResult::failed(ErrorCode::OffsetMovedToTieredStorage);
        return Ok(LogRead::Done(FetchResult { hint: result.hint, ..moved }));
    }

    // Redirect the consumer to a follower in its rack (KIP-392).
    if let FetchClient::Consumer { preferred_replica: Some(id) } = params.client
        && partition.status.as_leader().is_some_and(|leader| leader.follower_has_offset(id, offset))
    {
        return Ok(LogRead::Done(FetchResult { hint: FetchHint::PreferredReplica(id), is_urgent: true, ..result }));
    }

    // The first batch of a response may exceed the limits (KIP-74). A follower whose limit is 0 gets none:
    // it only reports its durable offset, is over the replication quota, or has a full disk.
    let wants_no_records = params.is_from_follower() && params.bytes_max == 0;
    let range = ReadRange {
        from: from.0,
        upto: read_limit(partition, params).0,
        max_bytes: params.bytes_max.min(budget.bytes_left),
        at_least_one: (budget.bytes_found == 0 || params.min_one_batch) && !wants_no_records,
    };
    if range.from >= range.upto || (range.max_bytes == 0 && !range.at_least_one) {
        return Ok(LogRead::Done(result));
    }
    if let Location::Remote(_) = location {
        return Ok(LogRead::Remote(range, result));
    }
    if let Some(relayed) = &partition.relayed
        && params.is_from_follower()
    {
        result.relayed = relayed.within(from, range.max_bytes);
    }
    read_range(store, partition, params, range, result)
}

/// The offsets that a fetch would return now, provided that it would return nothing else.
pub(super) fn peek_offsets<S: Storage>(
    store: &mut S,
    partition: &Partition<S::Chunk>,
    params: &FetchParams,
) -> Option<SentOffsets> {
    if Offset(params.offset) < read_limit(partition, params) || params.is_for_repair() {
        return None;
    }
    match read_records(store, partition, params, &FetchBudget::default()) {
        Ok(LogRead::Done(result)) if !result.ends_wait() => Some(SentOffsets::of(&result)),
        _ => None,
    }
}

/// Checks the leader epoch, and that this replica may serve the client. A follower serves a consumer only within its own range:
/// OFFSET_OUT_OF_RANGE makes a consumer reset its offset, so only the leader may return it.
pub(super) fn check_can_serve<C>(partition: &Partition<C>, params: &FetchParams) -> Result<(), ErrorCode> {
    partition.check_epoch(params.current_leader_epoch)?;
    let has_offset = partition.is_serving() && partition.offsets.is_in_range(Offset(params.offset));
    match params.client {
        // During a restore from backup, the fetch offset may still be above the log end offset, and the last transactions may yet
        // be aborted.
        FetchClient::Consumer { .. } if partition.region.is_restoring() => Err(ErrorCode::NotLeaderOrFollower),
        FetchClient::Consumer { .. } if has_offset => Ok(()),
        _ if params.is_for_repair() && !partition.status.is_truncating() => Ok(()),
        _ => partition.leader().map(drop),
    }
}

/// Detects that the client has records which this log lacks (KIP-595). Returns the last epoch that the two logs may share, and its
/// end offset in this one.
pub(in crate::partition) fn diverging_epoch<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    params: &FetchParams,
) -> Option<(i32, i64)> {
    if params.last_fetched_epoch < 0 {
        return None;
    }
    let (epoch, mut end) = partition.end_offset_for_epoch(store, params.last_fetched_epoch);
    if marks::injected_bug!("leader: end every epoch at the log end") {
        end = partition.offsets.log_end().0;
    }
    (epoch < params.last_fetched_epoch || end < params.offset).then_some((epoch, end))
}

/// For `read_committed`, lists the aborted transactions that overlap the result's records.
pub(in crate::partition) fn add_aborted_transactions<C: Chunk>(
    partition: &Partition<C>,
    params: &FetchParams,
    result: &mut FetchResult<C>,
) {
    let transactions = &partition.producers.transactions;
    if !params.read_committed || !transactions.has_aborted_from(params.offset) {
        return;
    }
    let last = result.chunks.last().and_then(|chunk| iter_batches(chunk).filter_map(Result::ok).last());
    let Some(end) = last.map(|batch| batch.next_offset()) else { return };

    // A region failover may abort transactions that were already committed here, so their offset ranges can overlap,
    // which some consumers mishandle. A cluster that has ever followed another region therefore lists one entry for
    // each batch at which the consumer must start to skip records.
    result.aborted = if partition.metadata.has_followed_region() {
        transactions.aborted_runs(&producer_batches(&result.chunks), end)
    } else {
        transactions.aborted_in_range(params.offset, end)
    };
}

/// The batches that have a producer id.
pub(super) fn producer_batches<C: Chunk>(chunks: &[C]) -> Vec<ProducerBatch> {
    let batches = chunks.iter().flat_map(|chunk| iter_batches(chunk).filter_map(Result::ok));
    batches.filter_map(|batch| ProducerBatch::of(&batch)).collect()
}

/// The offsets and the diverging epoch of a successful result.
#[inline]
fn result_without_records<S: Storage>(
    store: &S,
    partition: &Partition<S::Chunk>,
    params: &FetchParams,
) -> FetchResult<S::Chunk> {
    let (offsets, is_follower) = (&partition.offsets, params.is_from_follower());
    let Offset(high_watermark) = offsets.high_watermark();
    let data_loss_epoch = partition.repair.data_loss_epoch().filter(|_| is_follower);
    let publishes_early = marks::injected_bug!("broker: publish the high watermark early");
    let published = if publishes_early { offsets.log_end().0 } else { high_watermark };
    FetchResult {
        code: ErrorCode::None,
        offsets: if is_follower {
            FetchOffsets::Follower { high_watermark: published, tiered_end: partition.tiered_end_for_followers().0 }
        } else {
            FetchOffsets::Consumer { high_watermark: published, last_stable_offset: partition.last_stable_offset().0 }
        },
        // Followers must not delete the records of segments that this replica has lost.
        log_start: if is_follower { offsets.log_start_before_loss().0 } else { partition.visible_log_start().0 },
        diverging_epoch: diverging_epoch(store, partition, params),
        aborted: Vec::new(),
        may_need_recompression: Offset(params.offset) < offsets.recovered_end() && !is_follower,
        hint: data_loss_epoch.map_or(FetchHint::None, FetchHint::DataLossEpoch),
        is_urgent: matches!(params.client, FetchClient::Follower(fetch) if fetch.high_watermark < high_watermark),
        chunks: Vec::new(),
        relayed: Box::default(),
    }
}

/// A follower reads up to the log end offset, and a consumer up to the high watermark or the last stable offset.
fn read_limit<C>(partition: &Partition<C>, params: &FetchParams) -> Offset {
    if params.is_from_follower() || marks::injected_bug!("leader: serve uncommitted records") {
        partition.offsets.log_end()
    } else {
        partition.readable_end(params.read_committed)
    }
}

pub(super) fn read_range<S: Storage>(
    store: &mut S,
    partition: &Partition<S::Chunk>,
    params: &FetchParams,
    range: ReadRange,
    mut result: FetchResult<S::Chunk>,
) -> Result<LogRead<S::Chunk>, ErrorCode> {
    match store.read(partition.log, range) {
        StoreRead::Bytes(chunks) => {
            result.chunks = chunks;
            add_aborted_transactions(partition, params, &mut result);
        }
        StoreRead::End => {}
        StoreRead::Disk => return Ok(LogRead::NeedsDisk(partition.log, range, result)),
        // Local retention has deleted the segment, but its records are still in the remote tier.
        StoreRead::OutOfRange if partition.tiered().is_some() && !params.is_for_repair() => {
            result.mark_moved_to_remote_tier(params)
        }
        StoreRead::OutOfRange => return Err(ErrorCode::OffsetOutOfRange),
    }
    Ok(LogRead::Done(result))
}
