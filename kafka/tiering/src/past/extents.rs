//! Chooses the extents that a log had at an earlier time.
//!
//! Several may cover one offset. An unclean election has set the earlier one aside, or a rewrite has replaced it with a
//! compacted copy. In both cases the log had the last one that was uploaded by then.

use crate::keys;
use crate::manifest::Extent;
use std::collections::BTreeMap;
use std::ops::Range;

/// A moment in the sequence of a partition's leaders. The time is by that leader's clock, as are its uploads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// No earlier leader has uploaded the offsets in question.
    pub(crate) first_epoch: i32,
    pub(crate) leader_epoch: i32,
    pub(crate) time_ms: i64,
}

/// All extents of a manifest, including garbage and those that are set aside.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    /// Each with the epoch of its uploader.
    extents: Vec<(i32, Extent)>,
    /// The offsets of the pages that cannot be read.
    unreadable: Vec<Range<i64>>,
}

impl Pool {
    pub(crate) fn new(extents: impl IntoIterator<Item = Extent>, unreadable: Vec<Range<i64>>) -> Pool {
        // A cut or a rewrite has narrowed some entries, but their objects still begin where their keys say.
        let whole = |mut extent: Extent| {
            extent.offsets.start = keys::base_offset(&extent.key).unwrap_or(i64::MAX).min(extent.offsets.start);
            (keys::writer_epoch(&extent.key).unwrap_or(-1), extent)
        };
        Pool { extents: extents.into_iter().map(whole).collect(), unreadable }
    }

    /// Whether a damaged page may be why no extent has some of `offsets`.
    pub(crate) fn may_have_had(&self, offsets: &Range<i64>) -> bool {
        self.unreadable.iter().any(|page| page.start < offsets.end && offsets.start < page.end)
    }

    /// Whether extents had all of `offsets` at that moment.
    pub(crate) fn covers(&self, offsets: &Range<i64>, moment: Moment) -> bool {
        let count: i64 = self.choose(offsets, moment).iter().map(|it| it.offsets.end - it.offsets.start).sum();
        count >= offsets.end.saturating_sub(offsets.start)
    }

    /// The extents that had `offsets` at that moment, in order and without overlaps.
    pub(crate) fn choose(&self, offsets: &Range<i64>, moment: Moment) -> Vec<Extent> {
        let overlaps = |it: &Extent| it.offsets.start < offsets.end && offsets.start < it.offsets.end;
        let candidates = self
            .extents
            .iter()
            .filter(|(epoch, it)| (moment.first_epoch..=moment.leader_epoch).contains(epoch) && overlaps(it));
        let mut candidates = Vec::from_iter(candidates.filter(|_| !offsets.is_empty()));

        // Later uploads of the same leader have the same records, but may be more compacted. They are the last resort.
        candidates.sort_by_key(|(epoch, it)| {
            let is_earlier = *epoch < moment.leader_epoch || it.uploaded_ms <= moment.time_ms;
            (
                is_earlier,
                *epoch,
                if is_earlier { it.uploaded_ms } else { it.uploaded_ms.saturating_neg() },
                it.offsets.end,
            )
        });

        let mut chosen = BTreeMap::new();
        for (_, extent) in candidates {
            overlay(
                &mut chosen,
                part(extent, extent.offsets.start.max(offsets.start)..extent.offsets.end.min(offsets.end)),
            );
        }
        chosen.into_values().collect()
    }
}

/// Adds `extent`, and takes its offsets away from the others. They are keyed by their first offsets.
fn overlay(chosen: &mut BTreeMap<i64, Extent>, extent: Extent) {
    let Range { start, end } = extent.offsets;
    let covered = chosen.range(..end).rev().take_while(|(_, it)| it.offsets.end > start);
    for key in Vec::from_iter(covered.map(|(key, _)| *key)) {
        let Some(old) = chosen.remove(&key) else { continue };
        let rests = [old.offsets.start..start, end..old.offsets.end].into_iter().filter(|rest| !rest.is_empty());
        chosen.extend(rests.map(|rest| (rest.start, part(&old, rest))));
    }
    chosen.insert(start, extent);
}

fn part(extent: &Extent, offsets: Range<i64>) -> Extent {
    Extent { is_cut: extent.is_cut || offsets.end < extent.offsets.end, offsets, ..extent.clone() }
}
