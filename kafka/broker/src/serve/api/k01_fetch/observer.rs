//! Selects the records for a follower region, whose leaders fetch as observers through a quiet queue and several bulk
//! queues. `replication::wan` is the follower's side, and explains the queues.

use super::response::{SelectedRecords, size_bytes};
use crate::Chunk;
use crate::connections::sessions::{FairQueue, FetchPosition, TopicPartition};
use crate::partition::request::FetchResult;
use crate::replication::session::end_of_batches;

/// For the quiet queue: selects only the partitions whose whole backlog fits both the partition's and the response's
/// size limit, smallest first. There is no exception for the first batch, which could occupy the stream for seconds.
/// The follower sees which partitions are still behind, and moves them to bulk queues.
pub(super) fn select_quiet<C: Chunk>(
    fetch_partitions: &[(TopicPartition, FetchPosition)],
    results: &[&FetchResult<C>],
    bytes_max: usize,
) -> SelectedRecords<C> {
    let sizes = results.iter().enumerate().map(|(slot, result)| (result.size_bytes(), slot));
    let mut candidates = Vec::from_iter(sizes.filter(|&(bytes, slot)| {
        let (position, result) = (&fetch_partitions[slot].1, results[slot]);
        (1..=position.bytes_max.max(0) as usize).contains(&bytes) && !is_behind(position, result, &result.chunks)
    }));
    candidates.sort_unstable();

    let mut records: SelectedRecords<C> = results.iter().map(|_| Vec::new()).collect();
    let mut total_bytes = 0;
    for (bytes, slot) in candidates {
        total_bytes += bytes;
        if total_bytes > bytes_max {
            break;
        }
        records[slot].clone_from(&results[slot].chunks);
    }
    records
}

/// For a bulk queue: keeps only one backlogged partition per response. Otherwise one with small batches would get the
/// remainder of every response, out of turn. This does not apply to a partition whose own limit keeps it from filling a
/// response.
pub(super) fn trim_bulk<C: Chunk>(
    fetch_partitions: &[(TopicPartition, FetchPosition)],
    results: &[&FetchResult<C>],
    bytes_max: usize,
    records: &mut [Vec<C>],
) {
    let backlogged = fetch_partitions.iter().zip(results).zip(records).filter(|(((_, position), result), chunks)| {
        !chunks.is_empty() && position.bytes_max.max(0) as usize >= bytes_max && is_behind(position, result, chunks)
    });
    backlogged.skip(1).for_each(|(_, chunks)| chunks.clear());
}

/// Charges each partition of a bulk queue for the records that it is sent.
pub(super) fn charge_fair_queue<C: Chunk>(
    queue: &mut FairQueue,
    fetch_partitions: &[(TopicPartition, FetchPosition)],
    results: &[&FetchResult<C>],
    records: &[Vec<C>],
) {
    queue.charge(fetch_partitions.iter().zip(results).zip(records).map(|(((partition, position), result), chunks)| {
        (partition, size_bytes(chunks), is_behind(position, result, chunks))
    }));
}

/// Whether the partition has committed records after `chunks`.
fn is_behind<C: Chunk>(position: &FetchPosition, result: &FetchResult<C>, chunks: &[C]) -> bool {
    let end = chunks.last().and_then(|chunk| end_of_batches(chunk));
    end.map_or(position.fetch_offset, |end| end.offset).0 < result.offsets.encode().high_watermark
}
