//! One partition's log as a restore finds it. The [service](crate::service::Service::read_backup_log) reads it, for
//! `ringlog restore` and for the simulator alike.
//!
//! A restore reads the footers before the manifests, so it misses nothing that moves in between.

use crate::journal::{Index, Piece, Plan};
use crate::manifest::Manifest;
use crate::request::RemotePartition;
use crate::summary::Summary;
use std::ops::Range;

/// One read takes so many pieces of the journal at once, and stops adding them at this size.
const READ_PIECES_MAX: usize = 32;
const READ_BYTES: u64 = 2 << 20;

/// Where a backup has one partition's records.
#[derive(Clone, Debug)]
pub struct BackupLog {
    /// The partition.
    pub partition: RemotePartition,
    /// Its manifest, which was read after the journal.
    pub manifest: Summary,
    /// Which offsets are in extents, and which in the journal.
    pub plan: Plan,
}

/// What follows an offset in a [`BackupLog`].
#[derive(Debug, PartialEq, Eq)]
pub enum BackupRead {
    /// At least one verified batch.
    Batches(Vec<u8>),
    /// The object that has the next offsets is missing or damaged. Reading can continue at their end.
    Lost {
        /// They are not empty.
        offsets: Range<i64>,
        /// What is wrong, with the object's key.
        problem: String,
    },
    /// The backup has no further batch.
    End,
}

impl BackupLog {
    /// The log of a partition that still had no manifest after `index` was read.
    pub fn without_manifest(index: &Index, partition: RemotePartition) -> BackupLog {
        let manifest = Manifest::absent(&partition).summary();
        BackupLog { plan: index.plan(&partition, &manifest), partition, manifest }
    }

    /// The leader epoch at `offset`, if an extent covers that.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        let begun = self.manifest.epochs.iter().rfind(|it| it.start <= offset);
        begun.filter(|_| offset < self.plan.extents.end).map(|it| it.epoch)
    }

    /// The pieces that end above `offset`.
    pub fn pieces_from(&self, offset: i64) -> &[Piece] {
        &self.plan.pieces[self.plan.pieces.partition_point(|piece| piece.offsets.end <= offset)..]
    }

    /// The size of its batches in the bucket. Those just below the log start offset may count too.
    pub fn size_bytes(&self) -> u64 {
        let extent_bytes = if self.plan.extents.is_empty() { 0 } else { self.manifest.size_bytes };
        self.plan.pieces.iter().map(|piece| piece.span.size_bytes).fold(extent_bytes, u64::saturating_add)
    }

    /// The pieces for one read at the start of `offsets`. None begins beyond them, or after a gap.
    pub(crate) fn next_pieces(&self, offsets: Range<i64>) -> &[Piece] {
        let rest = self.pieces_from(offsets.start);
        let count_max = rest.partition_point(|piece| piece.offsets.start < offsets.end);
        let (mut count, mut size_bytes) = (0, 0);
        let follows = |count: usize| count == 0 || rest[count - 1].offsets.end == rest[count].offsets.start;
        while count < count_max && size_bytes < READ_BYTES && count < READ_PIECES_MAX && follows(count) {
            size_bytes = rest[count].span.size_bytes.saturating_add(size_bytes);
            count += 1;
        }
        &rest[..count]
    }
}
