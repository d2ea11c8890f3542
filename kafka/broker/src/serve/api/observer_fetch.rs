//! Which of the records that were read go into a response to a follower region. `replication::wan` is the follower's side.

use crate::Chunk;
use crate::connections::sessions::{FetchPosition, TopicPartition};
use crate::partition::request::FetchResult;
use crate::replication::session::end_of_batches;
use smallvec::{SmallVec, smallvec};

/// The records of each slot.
type Selection<C> = SmallVec<[Vec<C>; 8]>;

/// For the quiet queue: only partitions that catch up within both limits, smallest first. There is no exception for a first batch,
/// which could occupy the stream for seconds. The follower sees which partitions were left behind, and fetches them in bulk.
pub(super) fn select_quiet<C: Chunk>(
    places: &[(TopicPartition, FetchPosition)],
    fetched: &[&FetchResult<C>],
    bytes_max: usize,
) -> Selection<C> {
    let sizes = fetched.iter().enumerate().map(|(slot, it)| (it.size_bytes(), slot));
    let mut candidates = Vec::from_iter(sizes.filter(|&(bytes, slot)| {
        let (want, read) = (&places[slot].1, fetched[slot]);
        (1..=want.bytes_max.max(0) as usize).contains(&bytes) && !is_behind(want, read, &read.chunks)
    }));
    candidates.sort_unstable();

    let (mut selection, mut total): (Selection<C>, _) = (smallvec![Vec::new(); fetched.len()], 0);
    for (bytes, slot) in candidates {
        total += bytes;
        if total > bytes_max {
            break;
        }
        selection[slot].clone_from(&fetched[slot].chunks);
    }
    selection
}

/// For a bulk queue: one backlogged partition per response. Otherwise one with small batches would get the remainder of every
/// response, out of turn. This does not apply where a partition's own limit keeps it from filling a response.
pub(super) fn trim_bulk<C: Chunk>(
    places: &[(TopicPartition, FetchPosition)],
    fetched: &[&FetchResult<C>],
    bytes_max: usize,
    records: &mut [Vec<C>],
) {
    let backlogged = places.iter().zip(fetched).zip(records).filter(|(((_, want), read), pieces)| {
        !pieces.is_empty() && want.bytes_max.max(0) as usize >= bytes_max && is_behind(want, read, pieces)
    });
    backlogged.skip(1).for_each(|(_, pieces)| pieces.clear());
}

/// Whether the partition has committed records beyond `pieces`.
pub(super) fn is_behind<C: Chunk>(want: &FetchPosition, fetched: &FetchResult<C>, pieces: &[C]) -> bool {
    pieces.last().and_then(|piece| end_of_batches(piece)).map_or(want.fetch_offset, |end| end.offset.0)
        < fetched.high_watermark
}
