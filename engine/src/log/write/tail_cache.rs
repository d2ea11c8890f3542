//! The tail cache: a log's most recent batches in memory. Appends go here, segment and journal writes take their bytes
//! from here, and so do fetches near the log end. It is a list of chunks:
//!
//! ```text
//!   segment position   start                                             start + len
//!   chunk              | carried bytes | batch | batch | batch ......... |   free    |
//! ```
//! A chunk begins at a block boundary of its segment. The bytes of the partial last block are carried over from the
//! previous chunk, so that every block of the file can be written from one chunk. A batch never straddles chunks.
//!
//! The free space of the last chunk can be leased to a connection, which receives a produced batch straight into it.
//! Any other append revokes the lease and starts a new chunk. The leased batch is then copied when it is appended.

use crate::log::event::{BatchBytes, BatchSummary};
use crate::log::format::batch_header::StoredBatch;
use crate::log::limits::{
    BLOCK_BYTES, CHUNK_INDEX_INTERVAL_BYTES, CHUNK_MAX, CHUNK_MIN, CHUNK_SIZES, LEASE_PAUSE_APPENDS, WRITE_SLICES_MAX,
};
use crate::mem::{Buf, Lease, Slice, Tail, allocated_bytes};
use records::batch::layout::HEADER_LEN;
use std::collections::VecDeque;
use std::ops::Range;

struct Chunk {
    /// The base offset of its segment.
    segment: i64,
    /// The position of its first byte in the segment file, a multiple of the block size.
    start: u64,
    /// An append-only buffer, whose published bytes are shared with writes and fetches.
    tail: Tail,
    /// The length of the prefix that repeats the end of the previous chunk. Fetches skip it.
    carried_len: usize,
    /// The bytes in use, including that prefix.
    len: usize,
    base_offset: i64,
    end_offset: i64,
    /// A sparse index of base offsets and positions in the chunk, ascending. It always has the first batch.
    index: Vec<(i64, usize)>,
}

/// The recent batches of one log, oldest first. The chunks cover consecutive offsets.
#[derive(Default)]
pub(crate) struct TailCache {
    chunks: VecDeque<Chunk>,
    /// The partial last block of the active segment, while no chunk holds it. The next direct write has to rewrite it.
    partial_block: Vec<u8>,
    /// The backoff after a revoked lease: the number of appends until the next lease is granted.
    lease_pause: u32,
}

/// The batches of one chunk, which stay valid after its eviction.
pub(crate) struct ChunkView {
    /// The base offset of their segment.
    pub(crate) segment: i64,
    /// The position of the first in the segment file.
    pub(crate) position: u64,
    pub(crate) batches: Slice,
    /// The size of the chunk's buffer.
    pub(crate) memory_bytes: usize,
}

/// The memory and copying cost of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Appended {
    /// The bytes of newly allocated memory.
    pub(crate) allocated: usize,
    /// Bytes of the batch that were copied.
    pub(crate) copied: usize,
}

/// The size of a log's next chunk, given its append rate and the size of its `last` chunk.
///
/// A chunk holds about 20 ms of appends, so that an idle partition needs only kilobytes, and at most an eighth of the
/// shard's `budget`. There are few sizes, and a log shrinks its own with hysteresis, so that a new chunk can reuse the
/// buffer of an evicted one.
pub(crate) fn chunk_len(bytes_per_s: u64, last: usize, budget: usize) -> usize {
    let wanted = usize::try_from(bytes_per_s / 50).unwrap_or(CHUNK_MAX);
    let is_large_enough = |len: &usize| *len >= wanted;
    let fits = CHUNK_SIZES.iter().copied().find(is_large_enough).unwrap_or(CHUNK_MAX);
    let len_wanted = if fits < last && last <= fits.saturating_mul(4) { last } else { fits };
    len_wanted.min((budget / 8).next_power_of_two()).clamp(CHUNK_MIN, CHUNK_MAX)
}

/// The result of a read from the tail cache.
pub(crate) enum CacheRead {
    /// Whole batches, starting with the one that contains the offset.
    Bytes(Vec<Slice>),
    /// The offset is below the cached range, and has to be read from disk.
    Miss,
    /// No batch from the offset on fits the offset and size limits.
    Nothing,
}

impl Chunk {
    fn end(&self) -> u64 {
        self.start + self.len as u64
    }

    fn used_bytes(&self) -> Slice {
        self.tail.slice(0..self.len)
    }

    /// The position in the chunk of the first batch whose last offset is at least `offset`.
    fn position_of(&self, bytes: &[u8], offset: i64) -> Option<usize> {
        let after = self.index.partition_point(|&(base, _)| base <= offset);
        let mut at = self.index.get(after.saturating_sub(1))?.1;
        while let Some(batch) = StoredBatch::at(bytes.get(at..)?) {
            if batch.last_offset >= offset {
                return Some(at);
            }
            at += batch.len;
        }
        None
    }
}

impl TailCache {
    /// An empty cache for a log whose active segment ends with `partial_block`.
    pub(crate) fn with_partial_block(partial_block: Vec<u8>) -> TailCache {
        assert!((partial_block.len() as u64) < BLOCK_BYTES, "a partial block is shorter than a block");
        TailCache { partial_block, ..TailCache::default() }
    }

    /// The bytes of memory that the chunks occupy.
    pub(crate) fn held_bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.tail.capacity()).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Its chunks, oldest first.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = ChunkView> {
        self.chunks.iter().map(|chunk| ChunkView {
            segment: chunk.segment,
            position: chunk.start + chunk.carried_len as u64,
            batches: chunk.tail.slice(chunk.carried_len..chunk.len),
            memory_bytes: chunk.tail.capacity(),
        })
    }

    /// The first cached offset.
    pub(crate) fn first_offset(&self) -> Option<i64> {
        self.chunks.front().map(|chunk| chunk.base_offset)
    }

    /// Appends a batch at `position` of `segment`, which is the end of the log, and sets its base offset and leader
    /// epoch. The batch is copied unless it was received into a lease that is still valid. A new chunk has `chunk_len`
    /// bytes, or more if the batch needs them.
    pub(crate) fn append(
        &mut self,
        segment: i64,
        position: u64,
        batch: &BatchSummary,
        body: BatchBytes<'_>,
        chunk_len: usize,
    ) -> Appended {
        let last = self.chunks.back().filter(|chunk| chunk.segment == segment && chunk.end() == position);
        let is_in_place =
            matches!((&body, last), (BatchBytes::Leased(lease), Some(chunk)) if chunk.tail.can_accept(lease));
        let fits = last.is_some_and(|chunk| chunk.tail.spare_len() >= batch.len);
        let revokes_lease = !is_in_place && last.is_some_and(|chunk| chunk.tail.is_leased());
        self.lease_pause = if revokes_lease { LEASE_PAUSE_APPENDS } else { self.lease_pause.saturating_sub(1) };

        // Leased memory may still be written by its connection, so a batch that revokes a lease needs a new chunk.
        let mut allocated = 0;
        if !is_in_place && (!fits || revokes_lease) {
            allocated = self.begin_chunk(segment, position, batch.base_offset, batch.len, chunk_len);
        }
        let Some(chunk) = self.chunks.back_mut() else { unreachable!("there is a chunk that fits now") };
        let (range, copied) = match body {
            BatchBytes::Leased(lease) if is_in_place => (chunk.tail.accept(lease), 0),
            body => (chunk.tail.append(body.bytes()), batch.len),
        };

        // Published bytes are immutable, so the header is patched first. Neither field is covered by the batch's CRC.
        records::batch::patch(chunk.tail.unpublished_mut(), batch.base_offset, batch.leader_epoch);
        chunk.tail.publish();

        if chunk.index.last().is_none_or(|&(_, at)| range.start - at >= CHUNK_INDEX_INTERVAL_BYTES) {
            chunk.index.push((batch.base_offset, range.start));
        }
        chunk.len = range.end;
        chunk.end_offset = batch.last_offset + 1;
        Appended { allocated, copied }
    }

    /// Leases `len` bytes at `position` of `segment`, where the log ends at `end_offset`. Also returns the bytes of
    /// newly allocated memory. Returns `None` while another lease is out, and for some appends after one was revoked.
    pub(crate) fn lease(
        &mut self,
        segment: i64,
        position: u64,
        end_offset: i64,
        len: usize,
        chunk_len: usize,
    ) -> Option<(Lease, usize)> {
        let last = self.chunks.back().filter(|chunk| chunk.segment == segment && chunk.end() == position);
        if self.lease_pause > 0 || last.is_some_and(|chunk| chunk.tail.is_leased()) {
            return None;
        }
        let mut allocated = 0;
        if last.is_none_or(|chunk| chunk.tail.spare_len() < len) {
            allocated = self.begin_chunk(segment, position, end_offset, len, chunk_len);
        }
        let chunk = self.chunks.back_mut()?;
        Some((chunk.tail.lease(len), allocated))
    }

    /// Starts a chunk that has space for `batch_len` bytes at `position`. Returns its size.
    fn begin_chunk(
        &mut self,
        segment: i64,
        position: u64,
        base_offset: i64,
        batch_len: usize,
        chunk_len: usize,
    ) -> usize {
        let partial_len = (position % BLOCK_BYTES) as usize;
        let carried = self.partial_block_at(segment, position, partial_len);
        let len = allocated_bytes((partial_len + batch_len).max(chunk_len));
        let mut tail = Tail::new(len);
        tail.append(&carried);
        tail.publish();
        self.chunks.push_back(Chunk {
            segment,
            start: position - partial_len as u64,
            tail,
            carried_len: partial_len,
            len: partial_len,
            base_offset,
            end_offset: base_offset,
            index: Vec::new(),
        });
        self.partial_block = Vec::new();
        len
    }

    /// The `partial_len` bytes between the last block boundary and `position`.
    fn partial_block_at(&self, segment: i64, position: u64, partial_len: usize) -> Vec<u8> {
        if partial_len == 0 {
            return Vec::new();
        }
        match self.chunks.back().filter(|last| last.segment == segment) {
            Some(last) => {
                assert!(last.end() == position, "a segment is appended to at its end");
                last.used_bytes()[last.len - partial_len..].to_vec()
            }
            None => {
                assert!(
                    self.partial_block.len() == partial_len,
                    "the partial block has {} bytes, expected {partial_len}",
                    self.partial_block.len()
                );
                self.partial_block.clone()
            }
        }
    }

    /// Reads whole batches, starting with the one that contains `from` and ending at or below the offset `upto`. They
    /// total at most `max_bytes`, except that `at_least_one` admits a larger first batch.
    pub(crate) fn read(&self, from: i64, upto: i64, max_bytes: usize, at_least_one: bool) -> CacheRead {
        // Most reads begin in the newest chunk, and a search of the older ones would miss the CPU cache.
        let begin = match self.chunks.back() {
            Some(newest) if newest.base_offset <= from => self.chunks.len() - 1,
            _ if self.first_offset().is_none_or(|first| from < first) => return CacheRead::Miss,
            _ => self.chunks.partition_point(|chunk| chunk.end_offset <= from),
        };
        let mut found = Vec::new();
        let mut bytes_left = max_bytes;
        for chunk in self.chunks.range(begin..) {
            let bytes = chunk.used_bytes();
            let start = if found.is_empty() { chunk.position_of(&bytes, from) } else { Some(chunk.carried_len) };
            let Some(start) = start else { continue };
            let whole = whole_batches(chunk, &bytes, start, upto, bytes_left, at_least_one && found.is_empty());
            let complete = whole.end == chunk.len;
            if whole.start < whole.end {
                bytes_left = bytes_left.saturating_sub(whole.len());
                found.push(bytes.slice(whole));
            }
            if !complete || bytes_left == 0 {
                break;
            }
        }
        if found.is_empty() { CacheRead::Nothing } else { CacheRead::Bytes(found) }
    }

    /// The first cached batch that has records, ends at or after `from`, and whose max timestamp is at least
    /// `timestamp`.
    pub(crate) fn first_at_or_after(&self, from: i64, timestamp: i64) -> Option<(StoredBatch, Slice)> {
        self.chunks.iter().find_map(|chunk| {
            let bytes = chunk.used_bytes();
            let mut at = chunk.carried_len;
            while let Some(batch) = StoredBatch::at(&bytes[at..]) {
                if batch.last_offset >= from && batch.max_timestamp >= timestamp && batch.len > HEADER_LEN {
                    return Some((batch, bytes.slice(at..at + batch.len)));
                }
                at += batch.len;
            }
            None
        })
    }

    /// The buffers for a vectored write of `range` of `segment`, and the position at which they end. With `pad`, for
    /// direct I/O, `range` starts at a block boundary, and a partial last block is copied and padded with zeros.
    pub(crate) fn write_slices(&self, segment: i64, range: Range<u64>, pad: bool) -> (Vec<Slice>, u64) {
        let mut slices = Vec::new();
        let end = self.push_slices(segment, range, pad, &mut slices);
        (slices, end)
    }

    /// As [`TailCache::write_slices`], but appends to `slices`. They end before `range` does if it needs more slices
    /// than one write takes.
    pub(crate) fn push_slices(&self, segment: i64, range: Range<u64>, pad: bool, slices: &mut Vec<Slice>) -> u64 {
        let (mut at, len_max) = (range.start, slices.len() + WRITE_SLICES_MAX - 1);
        let Some(mut index) = self.chunks.iter().rposition(|chunk| chunk.segment == segment && chunk.start <= at)
        else {
            panic!("bytes {at}.. of segment {segment} left memory before they were written")
        };
        while at < range.end && slices.len() < len_max {
            // If two chunks hold the same block, the later one has more of it.
            let chunk = &self.chunks[index];
            let next = self.chunks.get(index + 1).filter(|next| next.segment == segment);
            let end = range.end.min(next.map_or(chunk.end(), |next| next.start));
            assert!(at < end || next.is_some(), "bytes {at}..{} of segment {segment} are not in memory", range.end);
            push_for_write(slices, chunk, at, end, pad);
            (at, index) = (end, index + usize::from(next.is_some()));
        }
        at
    }

    /// Empties the cache after a truncation, where the segment ends with `partial_block`. Returns the bytes freed.
    pub(crate) fn reset(&mut self, partial_block: Vec<u8>) -> usize {
        let held = self.held_bytes();
        *self = TailCache::with_partial_block(partial_block);
        held
    }

    /// Evicts the oldest chunk, unless it is the only one or is not written yet. `is_written` gets its segment's base
    /// offset and its end position. Returns the bytes freed.
    pub(crate) fn evict_oldest(&mut self, is_written: impl Fn(i64, u64) -> bool) -> Option<usize> {
        let oldest = self.chunks.front()?;
        if self.chunks.len() < 2 || !is_written(oldest.segment, oldest.end()) {
            return None;
        }
        self.chunks.pop_front().map(|chunk| chunk.tail.capacity())
    }

    /// Evicts the chunks of the segments below `offset`, which is a segment boundary. They must be written. Returns the
    /// bytes freed.
    pub(crate) fn evict_below(&mut self, offset: i64) -> usize {
        let mut freed = 0;
        while let Some(oldest) = self.chunks.front().filter(|chunk| chunk.segment < offset) {
            freed += oldest.tail.capacity();
            self.chunks.pop_front();
        }
        freed
    }

    /// Evicts all chunks, which must be written, and keeps only the partial last block. Returns the bytes freed.
    pub(crate) fn evict_all(&mut self) -> usize {
        let Some(last) = self.chunks.back() else { return 0 };
        let partial_len = last.len % BLOCK_BYTES as usize;
        let partial_block = last.used_bytes()[last.len - partial_len..].to_vec();
        let held = self.held_bytes();
        self.chunks.clear();
        self.partial_block = partial_block;
        held
    }
}

/// The longest run of whole batches from `start` that the limits allow, as a range of the chunk.
fn whole_batches(
    chunk: &Chunk,
    bytes: &[u8],
    start: usize,
    upto: i64,
    bytes_left: usize,
    at_least_one: bool,
) -> Range<usize> {
    if chunk.end_offset <= upto && chunk.len - start <= bytes_left {
        return start..chunk.len;
    }
    let mut end = start;
    while let Some(batch) = StoredBatch::at(&bytes[end..chunk.len]) {
        let first = end == start && at_least_one;
        if batch.last_offset >= upto || (!first && end + batch.len - start > bytes_left) {
            break;
        }
        end += batch.len;
    }
    start..end
}

/// Adds the chunk's bytes at the segment positions `at..end` to `slices`.
fn push_for_write(slices: &mut Vec<Slice>, chunk: &Chunk, at: u64, end: u64, pad: bool) {
    let from = (at - chunk.start) as usize;
    let to = (end - chunk.start) as usize;
    let whole = if pad { to - to % BLOCK_BYTES as usize } else { to };
    if from < whole {
        slices.push(chunk.tail.slice(from..whole));
    }
    if whole < to {
        // Later appends fill the rest of this block in the chunk, so the padding goes into a copy.
        let mut bounce = Buf::with_capacity(BLOCK_BYTES as usize);
        bounce.extend_from_slice(&chunk.tail.slice(whole..to));
        bounce.fill_zero(BLOCK_BYTES as usize - (to - whole));
        slices.push(bounce.freeze());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chunk_size_is_stable_while_the_rate_fluctuates() {
        let budget = 256 << 20;
        for (bytes_per_s, last, expected) in [
            (0, 0, CHUNK_MIN),
            (40 << 20, 0, 1 << 20),
            (60 << 20, 1 << 20, CHUNK_MAX),
            (40 << 20, CHUNK_MAX, CHUNK_MAX),
            (10 << 20, CHUNK_MAX, 256 << 10),
            (u64::MAX, 0, CHUNK_MAX),
        ] {
            assert_eq!(chunk_len(bytes_per_s, last, budget), expected, "{bytes_per_s} B/s after {last}");
        }
        assert_eq!(chunk_len(u64::MAX, 0, 64 << 10), CHUNK_MIN, "never more than an eighth of the budget");
    }
}
