//! One partition's log as a restore finds it. The [service](crate::service::Service::read_backup_log) reads it, for
//! `ringlog restore` and for the simulator alike.

use crate::journal::{Piece, Plan};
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
    /// The leader epoch at `offset`, if an extent covers that.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        let begun = self.manifest.epochs.iter().rfind(|it| it.start <= offset);
        begun.filter(|_| offset < self.plan.extents.end).map(|it| it.epoch)
    }

    /// The pieces for one read at `offset`.
    pub(crate) fn next_pieces(&self, offset: i64) -> &[Piece] {
        let rest = &self.plan.pieces[self.plan.pieces.partition_point(|piece| piece.offsets.end <= offset)..];
        let (mut count, mut size_bytes) = (0, 0);
        while count < rest.len().min(READ_PIECES_MAX) && size_bytes < READ_BYTES {
            size_bytes = rest[count].span.size_bytes.saturating_add(size_bytes);
            count += 1;
        }
        &rest[..count]
    }
}
