//! Where the next block of a journal goes, and which part of the file may be overwritten. It does no I/O.
//!
//! ```text
//!   region 0              region 1              region 2              region 3
//!   | block | block |     | block |             |                     | block | block |     |
//!     still needed  hole    ^ written now         free                  needed, older  hole
//! ```
//! Blocks are consecutive within a region, and regions are used circularly. A region is reused once its records are
//! flushed to their segments and a durable block records that fact. Otherwise a torn overwrite would look like the loss
//! of a needed block. Each region reserves space for one empty block that can record it.
//!
//! Only the front of each region is in use at first. The rest is a hole in the file, into which the journal grows.
//!
//! A *ring position* counts the bytes that the ring has written or skipped since its creation. Unlike an offset in the
//! file, it never wraps.

use crate::log::limits::{BLOCK_BYTES, JOURNAL_REGIONS};
use std::collections::VecDeque;

/// The state of the journal's ring buffer. Each block in flight carries a `T`, which is returned when the block is
/// durable.
pub(super) struct Ring<T> {
    /// The distance between the starts of two regions in the file.
    stride: u64,
    /// The part of each region that is in use.
    region_bytes: u64,
    regions: [Region; JOURNAL_REGIONS],
    /// The region that is being written.
    current: usize,
    /// The offset of the next free byte within that region.
    at: u64,
    /// The position of the next block.
    position: u64,
    /// Blocks that end at or below this position are flushed to their segments.
    released: u64,
    next_sequence: u64,
    /// All blocks with a lower sequence number are durable.
    durable_below: u64,
    /// The sequence number of the oldest needed block, as the durable blocks record it.
    durable_needed: u64,
    in_flight: VecDeque<InFlightBlock<T>>,
}

#[derive(Default)]
struct Region {
    /// The sequence numbers of its first and last block, or 0 while it has none.
    first: u64,
    last: u64,
    /// The position after its last block.
    end: u64,
}

struct InFlightBlock<T> {
    sequence: u64,
    needed: u64,
    position: u64,
    is_done: bool,
    payload: T,
}

/// Where the next block may go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlockSlot {
    /// The block can be written at this file offset, and may have at most this length.
    At(u64, u64),
    /// The block must wait until an empty block at this file offset has recorded that the next region is free.
    EmptyBlockFirst(u64),
    /// There is no space: the next region is still needed, or the empty block that frees it is in flight.
    Full,
}

impl<T: Default> Ring<T> {
    /// The ring of an empty file of `file_bytes`, of which `bytes` are in use.
    pub(super) fn new(file_bytes: u64, bytes: u64) -> Ring<T> {
        let mut ring = Ring {
            stride: file_bytes / JOURNAL_REGIONS as u64,
            region_bytes: 0,
            regions: Default::default(),
            current: 0,
            at: 0,
            position: 0,
            released: 0,
            next_sequence: 1,
            durable_below: 1,
            durable_needed: 1,
            in_flight: VecDeque::new(),
        };
        ring.grow(bytes);
        ring
    }

    pub(super) fn grow(&mut self, bytes: u64) {
        assert!((self.bytes()..=self.file_bytes()).contains(&bytes), "a journal cannot grow to {bytes} bytes");
        self.region_bytes = bytes / JOURNAL_REGIONS as u64;
        assert!(self.region_bytes.is_multiple_of(BLOCK_BYTES), "a region is whole blocks");
    }

    pub(super) fn bytes(&self) -> u64 {
        self.region_bytes * JOURNAL_REGIONS as u64
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.stride * JOURNAL_REGIONS as u64
    }

    pub(super) fn position(&self) -> u64 {
        self.position
    }

    pub(super) fn in_flight_blocks(&self) -> impl ExactSizeIterator<Item = &T> {
        self.in_flight.iter().map(|block| &block.payload)
    }

    pub(super) fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// The sequence number of the last block that is durable along with all earlier ones, or 0 if there is none.
    pub(super) fn last_durable_sequence(&self) -> u64 {
        self.durable_below - 1
    }

    /// Releases the durable blocks before the position `oldest`, which no log pins any more.
    pub(super) fn release_below(&mut self, oldest: u64) {
        let in_flight = self.in_flight.front().map_or(self.position, |block| block.position);
        let released = oldest.min(in_flight);
        assert!(released >= self.released, "position {released} is needed, but {} was released", self.released);
        self.released = released;
    }

    /// The sequence number of the oldest block that may hold batches that are not flushed to their segments.
    pub(super) fn oldest_needed_sequence(&self) -> u64 {
        let pinned = self.regions.iter().filter(|region| region.end > self.released).map(|region| region.first);
        pinned.chain([self.regions[self.current].first]).filter(|&first| first > 0).min().unwrap_or(self.next_sequence)
    }

    /// The position below which everything has to be released before the next region can be used.
    pub(super) fn next_region_end(&self) -> u64 {
        self.regions[(self.current + 1) % JOURNAL_REGIONS].end
    }

    /// The longest block that fits a region.
    pub(super) fn block_max(&self) -> u64 {
        self.region_bytes - BLOCK_BYTES
    }

    /// Where a block of `len` bytes may go now.
    pub(super) fn next_slot(&self, len: u64) -> BlockSlot {
        assert!(len <= self.block_max(), "a block of {len} bytes fits no region");
        let offset = self.current as u64 * self.stride + self.at;
        if self.at + len <= self.block_max() {
            return BlockSlot::At(offset, self.block_max() - self.at);
        }

        // The block does not fit the current region, so it needs the next one.
        let next = (self.current + 1) % JOURNAL_REGIONS;
        let Region { last, end, .. } = self.regions[next];
        let is_free = end <= self.released || marks::injected_bug!("engine: overwrite live journal blocks");
        match (is_free, last < self.durable_needed) {
            (true, true) => BlockSlot::At(next as u64 * self.stride, self.block_max()),
            (true, false) if self.at < self.region_bytes && self.in_flight.iter().all(|it| it.needed <= last) => {
                BlockSlot::EmptyBlockFirst(offset)
            }
            _ => BlockSlot::Full,
        }
    }

    /// Records that a block of `len` bytes is being written at `offset`, which [`Ring::next_slot`] has returned.
    pub(super) fn begin(&mut self, offset: u64, len: u64, payload: T) {
        let (sequence, needed) = (self.next_sequence, self.oldest_needed_sequence());
        if offset / self.stride != self.current as u64 {
            self.current = (self.current + 1) % JOURNAL_REGIONS;
            self.position += self.region_bytes - self.at;
            self.at = 0;
            if self.regions[self.current].first > 0 {
                marks::reached!("engine: the journal wrapped around");
            }
        }
        assert!(offset == self.current as u64 * self.stride + self.at, "a block at {offset} follows no other");
        assert!(self.at + len <= self.region_bytes, "a block ends with its region at the latest");

        let region = &mut self.regions[self.current];
        if self.at == 0 {
            region.first = sequence;
        }
        let position = self.position;
        self.at += len;
        self.position += len;
        (region.last, region.end) = (sequence, self.position);
        self.next_sequence += 1;
        self.in_flight.push_back(InFlightBlock { sequence, needed, position, is_done: false, payload });
    }

    /// The write of block `sequence` has completed. Returns the blocks that are durable now, with their positions. A
    /// block is durable only with all before it, because replay ends at the first that is missing.
    pub(super) fn completed(&mut self, sequence: u64) -> Vec<(u64, T)> {
        let block = self.in_flight.iter_mut().find(|block| block.sequence == sequence);
        let Some(block) = block else { panic!("block {sequence} of the journal was not in flight") };
        block.is_done = true;

        let mut durable = Vec::new();
        if marks::injected_bug!("engine: treat a journal block as durable before earlier ones") {
            durable.push((block.position, std::mem::take(&mut block.payload)));
        }
        while let Some(block) = self.in_flight.pop_front_if(|block| block.is_done) {
            self.durable_below = block.sequence + 1;
            self.durable_needed = self.durable_needed.max(block.needed);
            durable.push((block.position, block.payload));
        }
        durable
    }

    /// Removes the blocks in flight after the journal has failed, and returns their payloads. They count as never
    /// written.
    pub(super) fn abandon(&mut self) -> impl Iterator<Item = T> {
        self.in_flight.drain(..).map(|block| block.payload)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEN: u64 = 10 * BLOCK_BYTES;
    const REGION: u64 = LEN + BLOCK_BYTES;
    const BYTES: u64 = REGION * JOURNAL_REGIONS as u64;

    /// Begins a block that carries `tag`, or the empty block that has to come first.
    fn begin(ring: &mut Ring<u32>, len: u64, tag: u32) -> BlockSlot {
        let next_slot = ring.next_slot(len);
        match next_slot {
            BlockSlot::At(at, _) => ring.begin(at, len, tag),
            BlockSlot::EmptyBlockFirst(at) => ring.begin(at, BLOCK_BYTES, 0),
            BlockSlot::Full => {}
        }
        next_slot
    }

    #[test]
    fn blocks_follow_each_other_and_straddle_no_region() {
        let mut ring = Ring::new(BYTES, BYTES);
        for (blocks, at) in [(6, 0), (4, 6 * BLOCK_BYTES), (6, REGION), (6, 2 * REGION)] {
            let next_slot = begin(&mut ring, blocks * BLOCK_BYTES, 1);
            assert!(matches!(next_slot, BlockSlot::At(to, _) if to == at), "{blocks} at {at}");
        }
    }

    #[test]
    fn a_region_is_reused_only_after_a_durable_block_releases_it() {
        let mut ring = Ring::new(BYTES, BYTES);
        for n in 0..JOURNAL_REGIONS as u64 {
            assert_eq!(begin(&mut ring, LEN, 1), BlockSlot::At(n * REGION, LEN));
            ring.completed(n + 1);
        }
        assert_eq!(ring.next_slot(1), BlockSlot::Full);
        ring.release_below(LEN - 1);
        assert_eq!(ring.next_slot(1), BlockSlot::Full, "flushed, but not far enough");

        ring.release_below(LEN);
        assert_eq!(ring.oldest_needed_sequence(), 2, "the second region's block is the oldest now");
        assert_eq!(
            begin(&mut ring, LEN, 9),
            BlockSlot::EmptyBlockFirst(BYTES - BLOCK_BYTES),
            "no durable block has released the region yet"
        );
        assert_eq!(ring.next_slot(LEN), BlockSlot::Full, "one empty block is enough");
        ring.completed(JOURNAL_REGIONS as u64 + 1);
        assert_eq!(begin(&mut ring, LEN, 9), BlockSlot::At(0, LEN));
    }

    #[test]
    fn a_block_is_durable_only_with_all_earlier_blocks() {
        let mut ring = Ring::new(BYTES, BYTES);
        (1..=3).for_each(|tag| _ = begin(&mut ring, BLOCK_BYTES, tag));
        assert_eq!((ring.completed(2), ring.last_durable_sequence()), (Vec::new(), 0));
        assert_eq!((ring.completed(1), ring.last_durable_sequence()), (vec![(0, 1), (BLOCK_BYTES, 2)], 2));
        assert_eq!(Vec::from_iter(ring.abandon()), [3]);
        assert_eq!((ring.last_durable_sequence(), ring.in_flight_blocks().len()), (2, 0));
    }

    #[test]
    fn a_small_journal_uses_the_front_of_each_region_and_grows_in_place() {
        let mut ring = Ring::new(4 * BYTES, BYTES);
        assert_eq!(
            [1, 2].map(|tag| begin(&mut ring, LEN, tag)),
            [BlockSlot::At(0, LEN), BlockSlot::At(4 * REGION, LEN)]
        );
        ring.grow(2 * BYTES);
        assert_eq!(begin(&mut ring, LEN, 3), BlockSlot::At(4 * REGION + LEN, REGION));
    }
}
