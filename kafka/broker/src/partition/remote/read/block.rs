//! A downloaded block, and the selection of one fetch's records from consecutive blocks.

use crate::store::{Chunk, ReadRange};
use protocol::batch::{AbortedTransaction, iter_batches};
use std::ops::Range;
use tiering::request::{Block, BlockHint};

/// A [`Block`] whose batches can be sent without a copy.
#[derive(Debug)]
pub(super) struct CachedBlock<C> {
    pub(super) offsets: Range<i64>,
    batches: C,
    aborted: Vec<AbortedTransaction>,
    pub(super) following: Vec<BlockHint>,
}

impl<C: Chunk> CachedBlock<C> {
    /// Only the offsets below `local_start` are served. This replica may not have verified the others against its log.
    pub(super) fn new(block: Block, local_start: i64) -> Self {
        let Block { offsets, batches, aborted, following } = block;
        let offsets = offsets.start..offsets.end.min(local_start);
        CachedBlock { offsets, batches: C::from_vec(batches), aborted, following }
    }

    pub(super) fn size_bytes(&self) -> usize {
        if self.batches.is_empty() { 0 } else { self.batches.len() + size_of_val(&self.aborted[..]) }
    }
}

/// The records of one fetch.
#[derive(Debug)]
pub(super) struct Selection<C> {
    range: ReadRange,
    /// The offset after the last selected batch; at first the fetch offset.
    end: i64,
    size_bytes: usize,
    chunks: Vec<C>,
    aborted: Vec<AbortedTransaction>,
}

/// How much of a block a [`Selection`] has taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// The next batch exceeds the fetch's limit.
    Nothing,
    /// Some batches were taken, and the next one exceeds the fetch's limit.
    Part,
    /// All remaining batches, of which there may be none.
    Rest,
}

impl<C: Chunk> Selection<C> {
    pub(super) fn new(range: ReadRange) -> Self {
        Selection { range, end: range.from, size_bytes: 0, chunks: Vec::new(), aborted: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Adds the batches of the next block, as far as they fit.
    pub(super) fn take_from(&mut self, block: &CachedBlock<C>) -> Taken {
        let upto = self.range.upto.min(block.offsets.end);
        let (mut bytes, mut is_full) = (0..0, false);
        for batch in iter_batches(&block.batches).map_while(Result::ok).take_while(|it| it.base_offset() < upto) {
            let position = bytes.end + batch.size_bytes();
            if batch.next_offset() <= self.end {
                bytes = position..position;
                continue;
            }

            // Only the first batch of a whole response may exceed the limit (KIP-74).
            let is_exempt = self.size_bytes == 0 && self.range.at_least_one;
            is_full = !is_exempt && self.size_bytes + batch.size_bytes() > self.range.max_bytes;
            if is_full {
                break;
            }
            (bytes.end, self.end) = (position, batch.next_offset());
            self.size_bytes += batch.size_bytes();
        }

        if bytes.is_empty() {
            return if is_full { Taken::Nothing } else { Taken::Rest };
        }
        self.chunks.push(block.batches.slice(bytes));

        // A consumer would never see a marker below its fetch offset, and would skip that producer's committed records.
        let (from, end) = (self.range.from, self.end);
        self.aborted.extend(block.aborted.iter().filter(|aborted| aborted.last >= from && aborted.first < end));
        if is_full { Taken::Part } else { Taken::Rest }
    }

    /// The batches, and the aborted transactions that overlap them in order of first offset.
    pub(super) fn finish(mut self) -> (Vec<C>, Vec<AbortedTransaction>) {
        // A transaction that spans blocks is listed in each of them.
        self.aborted.sort_unstable_by_key(|aborted| (aborted.first, aborted.producer_id, aborted.last));
        self.aborted.dedup();
        (self.chunks, self.aborted)
    }
}
