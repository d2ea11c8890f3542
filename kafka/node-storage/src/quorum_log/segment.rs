//! The in-memory index of one segment of the metadata log.

use protocol::batch::{BatchView, iter_batches};
use raft::OffsetAndEpoch;

#[derive(Debug)]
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

    /// The number of batches below `offset`, and the position after them.
    pub(super) fn below(&self, offset: i64) -> (usize, u64) {
        let count = self.batches.partition_point(|(end, _)| end.offset <= offset);
        (count, self.batches[..count].last().map_or(0, |(_, position)| *position))
    }
}

/// The end of every batch, oldest first.
pub(super) fn batch_ends(segments: &[Segment]) -> impl DoubleEndedIterator<Item = OffsetAndEpoch> {
    segments.iter().flat_map(|segment| &segment.batches).map(|(end, _)| *end)
}

/// The position of `offset` in a segment. The batches before it may be corrupt, because a snapshot covers them.
pub(super) fn position_of(segment: &[u8], offset: i64) -> Option<usize> {
    let mut batches = iter_batches(segment);
    let mut intact = batches.by_ref().map_while(|batch| batch.ok().filter(|it| it.check_crc().is_ok()));
    let walked = intact.any(|batch| batch.next_offset() == offset).then(|| batches.position());

    let starts_there = |at: &usize| {
        segment[*at..].starts_with(&offset.to_be_bytes())
            && BatchView::parse(&segment[*at..]).is_ok_and(|(batch, _)| batch.check_crc().is_ok())
    };
    walked
        .filter(|at| *at == segment.len() || starts_there(at))
        .or_else(|| (0..segment.len()).find(starts_there))
        .or(walked)
}

/// No checksum covers a batch's epoch, but only an election changes it.
pub(super) fn has_valid_epochs(segment: &[u8]) -> bool {
    let batches = || iter_batches(segment).map_while(Result::ok);
    batches().zip(batches().skip(1)).all(|(before, batch)| {
        batch.leader_epoch() == before.leader_epoch()
            || (batch.is_control() && batch.leader_epoch() > before.leader_epoch())
    })
}
