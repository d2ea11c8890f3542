//! Decides which extents a backup needs: those that allow stream objects to be deleted, and those that replace an
//! outdated copy of a compacted log.

use super::upload::ExtentPlan;
use super::view::LogView;
use crate::io::Timer;
use crate::partition::PartitionKey;
use crate::store::SegmentInfo;
use std::ops::Range;
use tiering::request::EXTENT_BYTES_MAX;
use tiering::summary::Summary;

/// The stream keeps about this many objects per shard, which bounds its listings and the time of a restore.
const INTERVALS_PER_EXTENT: u64 = 720;
const EXTENT_AGE_MS_MAX: u64 = 6 * 3_600_000;

/// How often a leader checks whether [`BackupView::final_end`] has advanced. It moves with the rounds of
/// `region::rounds`.
const HOLDBACK_RECHECK_MS: u64 = 5_000;

/// How long records stay in the stream before they go into an extent: six hours with the default interval.
pub(in crate::partition) fn extent_age_ms(interval_ms: u64) -> i64 {
    interval_ms.saturating_mul(INTERVALS_PER_EXTENT).clamp(1, EXTENT_AGE_MS_MAX) as i64
}

/// The state of a partition's backup, as input to the upload decisions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BackupView {
    /// No restore revokes a transaction below this offset. It is at most the last stable offset.
    pub(super) final_end: i64,
    /// The offsets below this one have been in the stream for long enough.
    pub(super) due_end: i64,
    /// When `due_end` rises next, in milliseconds since the Unix epoch.
    pub(super) next_period_ms: i64,
    /// The log is compacted, and each record that has superseded another is in the bucket. Or a purge is under way.
    pub(super) may_rewrite: bool,
    /// Garbage that was due by this time is worth a request. `None` if the backup keeps no earlier restore points.
    pub(super) expired_ms: Option<i64>,
}

/// Makes a partition's records due once per period of the wall clock. Unlike a timer, that survives restarts and elections.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Schedule {
    period_end_ms: Option<i64>,
    due_end: i64,
    final_end: i64,
    /// The purge that is under way, and the high watermark when this leader learned of it.
    purge: Option<(i64, i64)>,
}

impl Schedule {
    /// A purge makes the records due that share stream objects with deleted ones.
    pub(super) fn follow_purge(&mut self, since_ms: Option<i64>, high_watermark: i64) {
        let known = self.purge.filter(|(known_ms, _)| Some(*known_ms) == since_ms);
        self.purge = known.or(since_ms.map(|since_ms| (since_ms, high_watermark)));
    }

    /// The last value of [`BackupView::final_end`].
    pub(super) fn final_end(&self) -> i64 {
        self.final_end
    }

    /// Makes the final records due now, because the stream has lost some.
    pub(super) fn make_due(&mut self) {
        self.due_end = self.final_end;
    }

    /// Each partition has its own phase, so that their uploads are spread over the period.
    pub(super) fn advance(&mut self, key: PartitionKey, final_end: i64, wall_ms: i64, period_ms: i64) -> BackupView {
        let seed = (u128::from_be_bytes(key.topic.0) as u64).wrapping_add(key.index.unsigned_abs().into());
        let phase_ms = (seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24) as i64 % period_ms;
        let next_period_ms = wall_ms.saturating_add(period_ms - wall_ms.saturating_add(phase_ms).rem_euclid(period_ms));

        self.final_end = final_end;
        if self.period_end_ms.replace(next_period_ms).is_some_and(|end_ms| end_ms <= wall_ms) {
            self.due_end = final_end;
        }
        let due_end = self.due_end.max(self.purge.map_or(0, |(_, end)| end)).min(final_end);
        BackupView { final_end, due_end, next_period_ms, ..BackupView::default() }
    }
}

/// The records from `start` on, as if they were one segment, if they fill an extent or are old enough.
pub(super) fn due_records(view: &LogView, start: i64, timer: &mut Timer) -> Option<SegmentInfo> {
    let backup = view.backup.filter(|_| start < view.high_watermark)?;
    view.is_due(backup.next_period_ms, timer);
    if backup.final_end < view.last_stable_offset {
        timer.after(HOLDBACK_RECHECK_MS);
    }

    let offsets = start..backup.final_end;
    let is_due = start < backup.due_end || estimated_bytes(view, &offsets) >= EXTENT_BYTES_MAX as u64;
    if is_due { merge_segments(view, offsets) } else { None }
}

/// The next extent of a rewrite that has reached `from`. Without one, a rewrite begins once the copy is twice as large as the
/// log, so the uploads of a compacted log are at most doubled.
pub(super) fn next_rewrite(view: &LogView, summary: &Summary, from: Option<i64>) -> Option<ExtentPlan> {
    view.backup.filter(|backup| backup.may_rewrite)?;
    let is_oversized = summary.size_bytes > view.bytes_from(0).saturating_mul(2);
    let start = from.or(is_oversized.then_some(0))?.max(summary.offsets.start);

    let read_start = start.max(view.log_start);
    let segment = merge_segments(view, read_start..summary.offsets.end)?;
    Some(ExtentPlan { start, read_start, segment, log_start: 0 })
}

/// The extent that replaces a lost one with these offsets, if the local log has all that are not deleted.
pub(super) fn reupload(view: &LogView, summary: &Summary, offsets: Range<i64>) -> Option<ExtentPlan> {
    let start = offsets.start.max(summary.offsets.start);
    // A tiered log's manifest follows the log start offset at once, but that of a copy only by whole extents.
    let read_start = if view.config.is_backup_only() { start.max(view.log_start) } else { start };
    let segment = merge_segments(view, read_start..offsets.end.min(summary.offsets.end))?;
    let is_local = read_start >= view.local_start.max(view.log_start);
    is_local.then_some(ExtentPlan { start, read_start, segment, log_start: 0 })
}

/// Whether compaction may have removed a tombstone that no extent has, as while the backup was off. The deleted record would
/// then stay in the copy.
pub(super) fn may_lack_tombstones(summary: &Summary, first_dirty: i64, expired_before_ms: i64) -> bool {
    summary.oldest.is_some() && first_dirty > summary.offsets.end && summary.max_timestamp < expired_before_ms
}

/// Estimates the size of `offsets`, assuming that each segment's bytes are spread evenly over its offsets.
fn estimated_bytes(view: &LogView, offsets: &Range<i64>) -> u64 {
    let share = |segment: &SegmentInfo| {
        let count = (segment.end.min(offsets.end) - segment.base.max(offsets.start)).max(0).unsigned_abs();
        (u128::from(segment.size_bytes) * u128::from(count) / u128::from(segment.end.abs_diff(segment.base).max(1)))
            as u64
    };
    view.segments_above(offsets.start).iter().map(share).sum()
}

/// The first segments of `offsets` as one, up to the size of an extent. This avoids small extents when segments are
/// small.
fn merge_segments(view: &LogView, offsets: Range<i64>) -> Option<SegmentInfo> {
    let (first, later) = view.segments_above(offsets.start).split_first().filter(|_| !offsets.is_empty())?;
    let (mut end, mut size_bytes, mut later_bytes) = (first.end, first.size_bytes, 0);
    for segment in later.iter().take_while(|segment| segment.base < offsets.end) {
        if later_bytes >= EXTENT_BYTES_MAX as u64 {
            break;
        }
        (end, size_bytes, later_bytes) =
            (segment.end, size_bytes + segment.size_bytes, later_bytes + segment.size_bytes);
    }

    // The size is rounded up, because a queued partition loses its turn if the size changes, and the active segment
    // keeps growing.
    Some(SegmentInfo { end: end.min(offsets.end), size_bytes: size_bytes.next_power_of_two(), ..*first })
}

#[cfg(test)]
mod tests {
    use super::super::view::example_summary;
    use super::*;
    use protocol::Uuid;

    fn view(final_end: i64, due_end: i64, segment_mib: u64) -> LogView {
        let backup = BackupView { final_end, due_end, next_period_ms: 61_000, may_rewrite: true, expired_ms: None };
        let mut view = LogView { backup: Some(backup), ..LogView::example() };
        view.segments.iter_mut().for_each(|segment| segment.size_bytes = (segment_mib << 20).max(1000));
        view
    }

    #[test]
    fn records_are_due_by_size_or_by_age_but_only_once_they_are_final() {
        for (start, final_end, due_end, segment_mib, end, wake_ms) in [
            (0, 400, 0, 0, None, 61_000),
            (0, 400, 350, 0, Some(400), 61_000),
            (0, 350, 350, 0, Some(350), 6_000),
            (350, 400, 350, 0, None, 61_000),
            (400, 400, 400, 0, None, u64::MAX),
            (0, 400, 0, 8, Some(400), 61_000),
            (0, 399, 0, 8, None, 6_000),
            (350, 400, 0, 64, Some(400), 61_000),
            (351, 400, 0, 64, None, 61_000),
            (0, 400, 0, 64, Some(200), 61_000),
            (300, 200, 200, 64, None, 6_000),
        ] {
            let view = view(final_end, due_end, segment_mib);
            let mut timer = Timer::new(view.now);
            let due = due_records(&view, start, &mut timer).map(|segment| segment.end);
            assert_eq!((due, timer.wake_ms), (end, wake_ms), "{start}..{final_end}, {due_end}, {segment_mib} MiB");
        }
    }

    #[test]
    fn records_become_due_once_per_period_and_partitions_are_spread_over_it() {
        let due_times = |index| {
            let (key, mut schedule, mut due_end) =
                (PartitionKey { topic: Uuid([9; 16]), index }, Schedule::default(), 0);
            let rises =
                |ms: &i64| std::mem::replace(&mut due_end, schedule.advance(key, *ms, *ms, 100).due_end) != due_end;
            Vec::from_iter((1..=301).filter(rises))
        };

        let mut counts = [0; 4];
        for times in (0..100).map(due_times) {
            assert_eq!(times, [times[0], times[0] + 100, times[0] + 200]);
            counts[times[0] as usize % 100 / 25] += 1;
        }
        assert!(counts.iter().all(|count| (10..=40).contains(count)), "{counts:?}");
    }

    #[test]
    fn a_rewrite_begins_at_twice_the_local_size_and_continues_to_the_tiered_end() {
        for (size_bytes, from, log_start, expected) in [
            (8000, None, 0, None),
            (8001, None, 0, Some((10, 10, 250))),
            (1, Some(0), 0, Some((10, 10, 250))),
            (1, Some(120), 0, Some((120, 120, 250))),
            (1, Some(120), 150, Some((120, 150, 250))),
            (1, Some(120), 250, None),
            (9000, Some(250), 0, None),
        ] {
            let (view, summary) = (LogView { log_start, ..view(400, 0, 0) }, example_summary(10..250));
            let plan = next_rewrite(&view, &Summary { size_bytes, ..summary }, from);
            let found = plan.map(|plan| (plan.start, plan.read_start, plan.segment.end));
            assert_eq!(found, expected, "{size_bytes}, {from:?}, {log_start}");
        }
    }

    #[test]
    fn a_copy_replaces_a_lost_extent_that_begins_below_the_log_start() {
        for (is_tiered, log_start, expected) in
            [(false, 0, Some((0, 0, 100))), (false, 50, Some((0, 50, 100))), (false, 100, None), (true, 50, None)]
        {
            let mut view = view(400, 0, 0);
            (view.config.is_enabled, view.config.is_backed_up) = (is_tiered, true);
            view.raise_log_start(log_start);
            let plan = reupload(&view, &example_summary(0..300), 0..100);
            let found = plan.map(|plan| (plan.start, plan.read_start, plan.segment.end));
            assert_eq!(found, expected, "{is_tiered}, {log_start}");
        }
    }

    #[test]
    fn only_an_old_copy_of_a_log_that_was_compacted_since_may_lack_tombstones() {
        for (first_dirty, expired_before_ms, expected) in [(200, 999, false), (201, 200, false), (201, 201, true)] {
            assert_eq!(may_lack_tombstones(&example_summary(0..200), first_dirty, expired_before_ms), expected);
        }
    }
}
