//! Where an offset is, and the start offsets that clients see.
//!
//! ```text
//!             log start        lost between tiers     files missing       local start      log end
//!  BelowStart     |     Remote      |      Gap      | AwaitingRepair, Lost |     Local        |  AboveEnd
//! ```
//!
//! Most logs have only the local part. Without tiered storage, missing files lie below the log start offset.

use super::Partition;
use super::offsets::ReplicaOffsets;
use crate::io::Offset;
use crate::store::Storage;
use std::ops::Range;

/// Where a replica has the record at some offset. A payload is the offset at which a read begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::partition) enum Location {
    /// In the local log, or at its end.
    Local(Offset),
    /// Only in the bucket.
    Remote(Offset),
    /// Neither tier has it. Readers continue in the local log.
    Gap(Offset),
    /// Its segment file is missing, and may be restored. Nothing may skip it meanwhile.
    AwaitingRepair,
    /// Its segment file is missing, and no replica can supply it.
    Lost,
    /// Out of range, because it was deleted.
    BelowStart,
    /// Out of range, because it was not written yet.
    AboveEnd,
}

impl<C> Partition<C> {
    /// Where this replica has the record at `offset`.
    #[inline]
    pub(in crate::partition) fn locate(&self, offset: Offset) -> Location {
        // In a tiered log the manifest decides what is lost, and until then the files are expected back.
        let expects_repair = || self.tiered().is_some() || self.may_restore_start();
        locate(&self.offsets, self.tier_gap(), expects_repair, offset)
    }

    /// The first offset from `offset` on that is not among the records that were declared lost between the two tiers.
    #[inline]
    pub(in crate::partition) fn skip_tier_gap(&self, offset: Offset) -> Offset {
        skip_gap(self.tier_gap(), offset)
    }

    /// The log start offset that clients see.
    #[inline]
    pub(in crate::partition) fn visible_log_start(&self) -> Offset {
        if self.may_restore_start() { self.offsets.log_start_before_loss() } else { self.offsets.log_start() }
    }

    /// The local log start offset that clients see. The offsets from there on are not read from the bucket.
    pub(in crate::partition) fn client_visible_local_start(&self) -> Offset {
        if self.tiered().is_some() { remote_end(&self.offsets, self.tier_gap()) } else { self.visible_log_start() }
    }

    /// The offset from which a search in storage misses no record. Storage deletes segments before it reports that.
    pub(in crate::partition) fn searchable_local_start(&self, store: &impl Storage) -> Offset {
        let start = self.client_visible_local_start();
        if self.tiered().is_none() || start < self.offsets.local_start() {
            return start;
        }
        start.max(Offset(store.offsets(self.log).local_start))
    }

    #[inline]
    fn tier_gap(&self) -> Option<&Range<Offset>> {
        self.remote.as_ref()?.lost()
    }
}

/// `gap` has the offsets that were declared lost between the tiers. `expects_repair` is about missing segment files.
#[inline]
fn locate(
    offsets: &ReplicaOffsets,
    gap: Option<&Range<Offset>>,
    expects_repair: impl FnOnce() -> bool,
    offset: Offset,
) -> Location {
    let from = skip_gap(gap, offset);
    if (offsets.local_start_before_loss()..offsets.local_start()).contains(&offset) {
        if expects_repair() { Location::AwaitingRepair } else { Location::Lost }
    } else if offset < offsets.log_start() {
        Location::BelowStart
    } else if offset > offsets.log_end() {
        Location::AboveEnd
    } else if offset >= offsets.local_start() {
        Location::Local(from)
    } else if from < offsets.local_start().min(remote_end(offsets, gap)) {
        Location::Remote(from)
    } else if (offsets.local_start_before_loss()..offsets.local_start()).contains(&from) {
        Location::AwaitingRepair
    } else {
        Location::Gap(from)
    }
}

#[inline]
fn skip_gap(gap: Option<&Range<Offset>>, offset: Offset) -> Offset {
    gap.filter(|gap| gap.contains(&offset)).map_or(offset, |gap| gap.end)
}

/// The end of the offsets that a tiered log reads from the bucket.
fn remote_end(offsets: &ReplicaOffsets, gap: Option<&Range<Offset>>) -> Offset {
    gap.map_or(offsets.local_start_before_loss(), |gap| gap.start).max(offsets.log_start())
}

#[cfg(test)]
mod tests {
    use super::Location::{AboveEnd, AwaitingRepair, BelowStart, Lost};
    use super::*;
    use log_types::{LogBounds, LogOffsets};

    #[test]
    fn every_offset_has_one_location() {
        let [local, remote, gap] =
            [Location::Local, Location::Remote, Location::Gap].map(|it| move |at| it(Offset(at)));

        // The local log has the offsets 40 to 49. Each row locates 9, 10, 19, 20, 29, 30 and 39.
        let (b, a) = (BelowStart, AwaitingRepair);
        for (case, tiered_start, missing_from, lost, expects_repair, expected) in [
            ("plain", None, None, None, false, [b; 7]),
            ("files missing", None, Some(20), None, true, [b, b, b, a, a, a, a]),
            ("files lost", None, Some(30), None, false, [b, b, b, b, b, Lost, Lost]),
            ("tiered, all local", Some(40), None, None, true, [b; 7]),
            ("tiered", Some(20), None, None, true, [b, b, b, remote(20), remote(29), remote(30), remote(39)]),
            ("tiered, files missing", Some(10), Some(20), None, true, [b, remote(10), remote(19), a, a, a, a]),
            ("gap", Some(20), None, Some(30..40), true, [b, b, b, remote(20), remote(29), gap(40), gap(40)]),
            ("both", Some(10), Some(30), Some(20..30), true, [b, remote(10), remote(19), a, a, a, a]),
            ("deleted into the gap", Some(30), None, Some(20..40), true, [b, b, b, b, b, gap(40), gap(40)]),
        ] {
            let bounds = LogBounds::all_local(LogOffsets { start: 40, durable: 45, end: 50 });
            let mut offsets = ReplicaOffsets::new(bounds, Offset(45));
            if let Some(start) = tiered_start {
                offsets.set_tiered_start(Offset(start));
            }
            offsets.set_lost_segments_start(missing_from.map(Offset));
            let lost = lost.map(|lost: Range<i64>| Offset(lost.start)..Offset(lost.end));

            let at = |offset| locate(&offsets, lost.as_ref(), || expects_repair, Offset(offset));
            assert_eq!([9, 10, 19, 20, 29, 30, 39].map(at), expected, "{case}");
            assert_eq!([-1, 40, 49, 50, 51].map(at), [b, local(40), local(49), local(50), AboveEnd], "{case}");
        }
    }
}
