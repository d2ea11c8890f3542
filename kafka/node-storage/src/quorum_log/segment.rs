//! The in-memory index of one segment of the metadata log.

use protocol::batch::iter_batches;
use raft::OffsetAndEpoch;

pub(super) struct Segment {
    pub(super) base: i64,
    pub(super) size_bytes: u64,
    /// The end and end position of each batch.
    pub(super) batches: Vec<(OffsetAndEpoch, u64)>,
    /// See [`lost_files`](super::lost_files).
    pub(super) is_lost: bool,
}

impl Segment {
    pub(super) fn new(base: i64) -> Segment {
        Segment { base, size_bytes: 0, batches: Vec::new(), is_lost: false }
    }

    pub(super) fn end(&self) -> i64 {
        self.batches.last().map_or(self.base, |(end, _)| end.offset)
    }

    /// Indexes the valid, consecutive batches at the front of `bytes`, and returns their size.
    pub(super) fn note(&mut self, bytes: &[u8]) -> usize {
        let before = self.size_bytes;
        for batch in iter_batches(bytes).map_while(Result::ok) {
            if batch.base_offset() != self.end() || batch.check_crc().is_err() {
                break;
            }
            self.size_bytes += batch.size_bytes() as u64;
            self.batches
                .push((OffsetAndEpoch { epoch: batch.leader_epoch(), offset: batch.next_offset() }, self.size_bytes));
        }
        (self.size_bytes - before) as usize
    }

    /// The number of batches below `offset`, and the position behind them.
    pub(super) fn below(&self, offset: i64) -> (usize, u64) {
        let count = self.batches.partition_point(|(end, _)| end.offset <= offset);
        (count, self.batches[..count].last().map_or(0, |(_, position)| *position))
    }
}

/// The end of every batch, oldest first.
pub(super) fn batch_ends(segments: &[Segment]) -> impl DoubleEndedIterator<Item = OffsetAndEpoch> {
    segments.iter().flat_map(|segment| &segment.batches).map(|(end, _)| *end)
}
