//! What the bucket has of one partition, seen as one more replica. Brokers repair and continue their logs from it.

use crate::restore::{BackupLog, BackupRead};
use std::ops::Range;

/// A partition's extents and journal sections at one moment. All of its records were committed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BucketReplica {
    /// Where the records are.
    pub log: BackupLog,
    /// The leader epoch of the last batch; -1 if that is unknown.
    pub last_epoch: i32,
}

/// The result of a read from a [`BucketReplica`].
#[derive(Debug)]
#[non_exhaustive]
pub struct ReplicaRead {
    /// What follows the offset. Unlike in a restore, offsets that the journal lacks are [`BackupRead::Lost`].
    pub read: BackupRead,
    /// The bucket has a batch of the leader epoch that the request named, so it shares all earlier batches with the reader's log.
    pub has_epoch: bool,
}

impl BucketReplica {
    /// From the log start offset to the end offset.
    pub fn offsets(&self) -> Range<i64> {
        self.log.plan.offsets.clone()
    }

    /// The offsets that the bucket lists, in ascending order. Only a read shows whether their objects are intact.
    pub fn stored(&self) -> Vec<Range<i64>> {
        let (offsets, missing) = (self.offsets(), &self.log.plan.missing);
        let starts = [offsets.start].into_iter().chain(missing.iter().map(|gap| gap.end));
        let ends = missing.iter().map(|gap| gap.start).chain([offsets.end]);
        starts.zip(ends).map(|(start, end)| start..end).filter(|range| !range.is_empty()).collect()
    }

    /// Whether the manifest or the last footer shows a batch of this leader epoch.
    pub(crate) fn lists_epoch(&self, epoch: i32) -> bool {
        self.last_epoch == epoch || self.log.manifest.epochs.iter().any(|it| it.epoch == epoch)
    }
}
