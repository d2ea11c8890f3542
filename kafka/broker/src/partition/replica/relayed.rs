//! Which of a leader's uncommitted batches are also in the bucket. It is only a hint for `relay`, and is never stored.

use crate::io::{LeaderEpoch, Offset};
use protocol::batch::{BatchView, HEADER_LEN};
use std::collections::VecDeque;
use tiering::relay::Location;

/// Beyond this many, the oldest are sent directly. Only a high watermark that does not advance reaches it.
const BATCHES_MAX: usize = 4096;

/// A batch whose bytes after the header are at `location`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RelayedBatch {
    pub(crate) base_offset: Offset,
    leader_epoch: LeaderEpoch,
    crc: u32,
    pub(crate) location: Location,
}

/// In the order of their offsets.
#[derive(Debug, Default)]
pub(in crate::partition) struct RelayedBatches(VecDeque<RelayedBatch>);

impl RelayedBatch {
    /// Describes the append of `received`, which was uploaded, or of its `rewritten` form. `None` if that has other records.
    #[cold]
    pub(in crate::partition) fn of(
        received: &[u8],
        rewritten: Option<&[u8]>,
        location: Location,
        (base_offset, leader_epoch): (Offset, LeaderEpoch),
    ) -> Option<RelayedBatch> {
        let (batch, _) = BatchView::parse(rewritten.unwrap_or(received)).ok()?;
        let is_same = rewritten.is_none() || received.get(HEADER_LEN..) == Some(batch.body());
        is_same.then_some(RelayedBatch { base_offset, leader_epoch, crc: batch.crc(), location })
    }

    /// Whether the log still has this batch, and not one that a truncation or a compaction has put in its place.
    pub(crate) fn is(&self, batch: &BatchView<'_>) -> bool {
        (Offset(batch.base_offset()), LeaderEpoch(batch.leader_epoch()), batch.crc(), batch.body().len())
            == (self.base_offset, self.leader_epoch, self.crc, self.location.range().len())
    }
}

impl RelayedBatches {
    /// Adds the batch that was just appended. No in-sync follower needs those below the high watermark.
    pub(in crate::partition) fn push(&mut self, batch: RelayedBatch, high_watermark: Offset) {
        self.0.truncate(self.0.partition_point(|it| it.base_offset < batch.base_offset));
        let committed = self.0.partition_point(|it| it.base_offset < high_watermark);
        self.0.drain(..committed.max(self.0.len().saturating_sub(BATCHES_MAX - 1)));
        self.0.push_back(batch);
    }

    /// Those that a read of `bytes_max` from `from` may return.
    #[cold]
    pub(in crate::partition) fn within(&self, from: Offset, bytes_max: usize) -> Box<[RelayedBatch]> {
        let mut bytes = 0;
        let later = self.0.range(self.0.partition_point(|it| it.base_offset < from)..);
        let fits = |it: &&RelayedBatch| {
            let before = bytes;
            bytes += it.location.range().len();
            before <= bytes_max
        };
        later.take_while(fits).copied().collect()
    }
}

#[cfg(test)]
mod tests;
