//! Decides what to upload next, like `RLMCopyTask.candidateLogSegments` in Kafka.

use super::backup;
use super::view::LogView;
use crate::io::Timer;
use crate::store::SegmentInfo;
use tiering::request::{BLOCK_BYTES, EXTENT_BYTES_MAX};

/// The next upload of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upload {
    /// No segment is due.
    Nothing,
    /// The log start offset has passed the tiered end. The extent would move the manifest's log start offset, so it
    /// waits until the in-sync replicas have that offset.
    AwaitLogStart,
    Extent(ExtentPlan),
    /// An extent below the tiered end, which replaces a lost one, or an outdated copy of a compacted log.
    Rewrite(ExtentPlan),
}

/// An extent that is yet to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ExtentPlan {
    pub(super) start: i64,
    /// It is above `start` only after lost records.
    pub(super) read_start: i64,
    /// It ends with this segment, or earlier if it is full.
    pub(super) segment: SegmentInfo,
    /// The log start offset to send with it.
    pub(super) log_start: i64,
}

impl ExtentPlan {
    /// The size at which the extent is closed, on a shard whose extents may hold `budget_bytes` together.
    pub(super) fn size_bytes_max(&self, budget_bytes: usize) -> usize {
        let segment_bytes = usize::try_from(self.segment.size_bytes).unwrap_or(usize::MAX);
        if segment_bytes <= budget_bytes.clamp(BLOCK_BYTES, EXTENT_BYTES_MAX) {
            return segment_bytes;
        }
        // With half of the budget each, one extent is read while another is sent.
        (budget_bytes / 2).clamp(BLOCK_BYTES, EXTENT_BYTES_MAX)
    }
}

/// The upload that continues a manifest which ends at `tiered_end`.
pub(super) fn choose(view: &LogView, tiered_end: i64, timer: &mut Timer) -> Upload {
    let start = tiered_end.max(view.log_start);
    let due = due_segment(view, start, timer).or_else(|| backup::due_records(view, start, timer));
    let Some(segment) = due else { return Upload::Nothing };

    // Segments that are missing from both tiers may still be repaired. An extent must not claim their offsets.
    let read_start = if view.lost.contains(&start) { view.lost.end } else { start };
    if read_start < view.local_start {
        Upload::Nothing
    } else if start > tiered_end && view.replicated_start < start {
        Upload::AwaitLogStart
    } else {
        Upload::Extent(ExtentPlan { start, read_start, segment, log_start: view.replicated_start.min(start) })
    }
}

/// The sealed segment at `start`, if tiering is to upload it now.
fn due_segment(view: &LogView, start: i64, timer: &mut Timer) -> Option<SegmentInfo> {
    if !view.config.is_enabled || view.config.is_copy_disabled {
        return None;
    }

    // Below the last stable offset every transaction is decided, so the extent's list of aborted ones is final.
    let is_unstable_allowed = marks::injected_bug!("tiering: upload beyond the last stable offset");
    let stable_end = if is_unstable_allowed { view.high_watermark } else { view.last_stable_offset };
    let final_end = view.backup.map_or(stable_end, |backup| backup.final_end);
    let segment = view.segments_above(start).first().copied()?;
    (!segment.is_active && segment.end <= final_end && has_copy_lag_passed(view, segment, timer)).then_some(segment)
}

/// The end of the sealed segments, if the first one that is not uploaded is due.
pub(super) fn due_end(view: &LogView, tiered_end: i64) -> Option<i64> {
    due_segment(view, tiered_end.max(view.log_start), &mut Timer::new(view.now))?;
    view.segments.iter().rfind(|segment| !segment.is_active).map(|segment| segment.end)
}

/// Whether the next segment is sealed and stable, but has transactions that a restore or a region failover may still revoke.
pub(super) fn is_held_by_backup(view: &LogView, tiered_end: i64) -> bool {
    let Some(backup) = view.backup.filter(|_| pending_bytes(view, tiered_end) > 0) else { return false };
    let next = view.segments_above(tiered_end.max(view.log_start)).first();
    next.is_some_and(|segment| backup.final_end < segment.end && segment.end <= view.last_stable_offset)
}

/// Whether `remote.copy.lag.ms` or `remote.copy.lag.bytes` is reached (KIP-1241).
fn has_copy_lag_passed(view: &LogView, segment: SegmentInfo, timer: &mut Timer) -> bool {
    let (lag_ms, lag_bytes) = (view.config.copy_lag_ms, view.config.copy_lag_bytes);
    // The age of a segment with a future timestamp, or with none, is unknown. It must not stay on disk for that.
    let has_no_age = !(0..=view.now.wall_ms).contains(&segment.max_timestamp);

    u64::try_from(lag_bytes).is_ok_and(|lag_bytes| lag_bytes == 0 || view.bytes_from(segment.end) >= lag_bytes)
        || (lag_ms >= 0 && (has_no_age || view.is_due(segment.max_timestamp.saturating_add(lag_ms), timer)))
}

/// The size of the sealed segments that are not uploaded. One that is partly uploaded counts by its share of offsets.
pub(super) fn pending_bytes(view: &LogView, tiered_end: i64) -> u64 {
    if !view.config.is_enabled || view.config.is_copy_disabled {
        return 0;
    }
    let start = tiered_end.max(view.log_start);
    let pending = |segment: &SegmentInfo| {
        let (left, all) = (segment.end.abs_diff(start.max(segment.base)), segment.end.abs_diff(segment.base));
        (u128::from(segment.size_bytes) * u128::from(left) / u128::from(all.max(1))) as u64
    };
    view.segments_above(start).iter().filter(|segment| !segment.is_active).map(pending).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The choice, and how long until it may change by itself.
    fn choice(tiered_end: i64, change: impl FnOnce(&mut LogView)) -> (Upload, Option<u64>) {
        let mut view = LogView::example();
        change(&mut view);
        let mut timer = Timer::new(view.now);
        let upload = choose(&view, tiered_end, &mut timer);
        (upload, (timer.wake_ms < u64::MAX).then(|| timer.wake_ms - timer.now_ms))
    }

    fn extent(start: i64, log_start: i64) -> Upload {
        Upload::Extent(ExtentPlan {
            start,
            read_start: start,
            segment: LogView::example().segments[start as usize / 100],
            log_start,
        })
    }

    #[test]
    fn sealed_segments_are_uploaded_from_the_tiered_end_to_the_last_stable_offset() {
        for (tiered_end, last_stable_offset, expected) in [
            (0, 400, extent(0, 0)),
            (150, 400, extent(150, 0)),
            (100, 200, extent(100, 0)),
            (100, 199, Upload::Nothing),
            (300, 400, Upload::Nothing),
            (500, 400, Upload::Nothing),
        ] {
            let found = choice(tiered_end, |view| view.last_stable_offset = last_stable_offset);
            assert_eq!(found, (expected, None), "from {tiered_end} to {last_stable_offset}");
        }
        assert_eq!(choice(0, |view| view.config.is_copy_disabled = true).0, Upload::Nothing);
        assert_eq!(choice(0, |view| view.config.is_enabled = false).0, Upload::Nothing);
    }

    #[test]
    fn a_log_start_inside_a_segment_or_beyond_the_tiered_end_does_not_stop_uploads() {
        for (tiered_end, log_start, replicated_start, expected) in [
            (100, 50, 0, extent(100, 0)),
            (100, 50, 50, extent(100, 50)),
            (100, 100, 50, extent(100, 50)),
            (100, 250, 100, Upload::AwaitLogStart),
            (100, 250, 250, extent(250, 250)),
            (0, 350, 350, Upload::Nothing),
        ] {
            let (upload, _) = choice(tiered_end, |view| {
                view.raise_log_start(log_start);
                view.replicated_start = replicated_start;
            });
            assert_eq!(upload, expected, "{tiered_end}, {log_start}, {replicated_start}");
        }
    }

    #[test]
    fn records_that_are_in_neither_tier_are_skipped_only_once_they_are_given_up() {
        let after_gap =
            ExtentPlan { start: 50, read_start: 100, segment: LogView::example().segments[1], log_start: 0 };
        for (lost, expected) in
            [(0..0, Upload::Nothing), (50..80, Upload::Nothing), (50..100, Upload::Extent(after_gap))]
        {
            let (upload, _) = choice(50, |view| {
                view.raise_log_start(100);
                (view.log_start, view.lost) = (0, lost);
            });
            assert_eq!(upload, expected);
        }
    }

    #[test]
    fn either_copy_lag_releases_a_segment() {
        // The segment is 900 ms old, and 3,000 bytes follow it.
        for (lag_ms, lag_bytes, max_timestamp, is_due, wake_ms) in [
            (900, -1, 100, true, None),
            (950, -1, 100, false, Some(50)),
            (950, 3000, 100, true, None),
            (950, 3001, 100, false, Some(50)),
            (-1, 3001, 100, false, None),
            (i64::MAX, 0, 100, true, None),
            (i64::MAX, -1, 100, false, Some(300_000)),
            (950, -1, 5000, true, None),
            (5000, -1, -1, true, None),
        ] {
            let (upload, wake) = choice(0, |view| {
                (view.config.copy_lag_ms, view.config.copy_lag_bytes) = (lag_ms, lag_bytes);
                view.segments[0].max_timestamp = max_timestamp;
            });
            assert_eq!((upload != Upload::Nothing, wake), (is_due, wake_ms), "{lag_ms}, {lag_bytes}, {max_timestamp}");
        }
    }

    #[test]
    fn a_segment_is_one_extent_if_it_fits() {
        for (segment_mib, budget_mib, extent_mib) in
            [(1, 0, 1), (5, 0, 1), (8, 8, 8), (9, 8, 4), (32, 32, 32), (33, 32, 16), (1024, 256, 32)]
        {
            let segment = SegmentInfo { size_bytes: segment_mib << 20, ..LogView::example().segments[0] };
            let plan = ExtentPlan { start: 0, read_start: 0, segment, log_start: 0 };
            assert_eq!(plan.size_bytes_max(budget_mib << 20), extent_mib << 20, "{segment_mib} in {budget_mib}");
        }
    }

    #[test]
    fn pending_bytes_are_those_of_sealed_segments_above_the_tiered_end() {
        let pending = [0, 150, 300, 350].map(|tiered_end| pending_bytes(&LogView::example(), tiered_end));
        assert_eq!(pending, [3000, 1500, 0, 0]);
    }
}
