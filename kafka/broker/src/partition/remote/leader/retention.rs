//! Decides what `retention.ms` and `retention.bytes` delete from a tiered log. Storage applies only local retention.
//!
//! Sizes come from the manifest below the tiered end, and from the segments above it. So no record counts twice, and a
//! failed upload does not count at all.

use super::view::LogView;
use crate::io::Timer;
use tiering::summary::{OldestExtent, RetentionLimits, Summary};

/// The limits for a request that finds the expired extents, if the oldest one has expired.
pub(super) fn limits_if_due(view: &LogView, summary: &Summary, timer: &mut Timer) -> Option<RetentionLimits> {
    // An extent below the log start offset only waits to be trimmed.
    let oldest = summary.oldest.filter(|oldest| oldest.end > view.log_start)?;
    let limits = limits(view, summary.offsets.end)?;
    has_expired(view, limits, oldest, summary.size_bytes, timer).then_some(limits)
}

/// The log start offset that retention calls for, if all extents have expired. Sealed segments that were never uploaded
/// then expire too. This needs no request, so retention limits the disk usage during an outage as far as it can.
pub(super) fn expired_end(view: &LogView, summary: &Summary, timer: &mut Timer) -> Option<i64> {
    let tiered_end = summary.offsets.end;
    let limits = limits(view, tiered_end)?;

    let mut end = view.log_start;
    if summary.oldest.is_some() && tiered_end > end {
        let all =
            OldestExtent { end: tiered_end, size_bytes: summary.size_bytes, max_timestamp: summary.max_timestamp };
        if !has_expired(view, limits, all, summary.size_bytes, timer) {
            return None;
        }
        end = tiered_end;
    }

    // Each segment is evaluated as if it were the oldest extent.
    let (segments, limits) = (view.segments_above(end), RetentionLimits { untiered_bytes: 0, ..limits });
    let mut log_bytes: u64 = segments.iter().map(|segment| segment.size_bytes).sum();
    for segment in segments.iter().take_while(|segment| !segment.is_active && segment.end <= view.high_watermark) {
        let oldest =
            OldestExtent { end: segment.end, size_bytes: segment.size_bytes, max_timestamp: segment.max_timestamp };
        if !has_expired(view, limits, oldest, log_bytes, timer) {
            break;
        }
        (end, log_bytes) = (segment.end, log_bytes - segment.size_bytes);
    }
    Some(end).filter(|end| *end > view.log_start)
}

/// `None` while retention is suspended.
fn limits(view: &LogView, tiered_end: i64) -> Option<RetentionLimits> {
    if !view.permits_expiry || view.is_read_only || !view.config.is_enabled {
        return None;
    }
    let counted_from = if marks::injected_bug!("tiering: count uploaded segments twice") { 0 } else { tiered_end };
    let retention_ms = view.config.retention_ms;
    Some(RetentionLimits {
        expired_before_ms: (retention_ms >= 0).then(|| view.now.wall_ms.saturating_sub(retention_ms)),
        size_bytes_max: u64::try_from(view.config.retention_bytes).ok(),
        untiered_bytes: view.bytes_from(counted_from),
        tiered_end,
    })
}

/// [`RetentionLimits::expires`]. If the extent has not expired, a wake-up is scheduled for when it is too old.
fn has_expired(view: &LogView, limits: RetentionLimits, oldest: OldestExtent, bytes: u64, timer: &mut Timer) -> bool {
    let has_expired = limits.expires(oldest, bytes);
    if !has_expired && limits.expired_before_ms.is_some() && oldest.max_timestamp >= 0 {
        view.is_due(oldest.max_timestamp.saturating_add(view.config.retention_ms).saturating_add(1), timer);
    }
    has_expired
}

#[cfg(test)]
mod tests {
    use super::super::view::example_summary;
    use super::*;

    fn with_retention(retention_ms: i64, retention_bytes: i64) -> LogView {
        let mut view = LogView::example();
        (view.config.retention_ms, view.config.retention_bytes) = (retention_ms, retention_bytes);
        view
    }

    #[test]
    fn uploaded_segments_that_are_still_local_count_once() {
        // The log has 4,000 bytes, and 3,000 without its oldest extent.
        for (retention_bytes, tiered_end, untiered_bytes) in
            [(3001, 200, None), (3000, 200, Some(2000)), (3001, 300, None), (2000, 250, Some(1000)), (-1, 200, None)]
        {
            let view = with_retention(-1, retention_bytes);
            let limits = limits_if_due(&view, &example_summary(0..tiered_end), &mut Timer::new(view.now));
            assert_eq!(limits.map(|it| it.untiered_bytes), untiered_bytes, "{retention_bytes}, {tiered_end}");
        }
    }

    #[test]
    fn a_timer_waits_for_the_oldest_extent_to_expire() {
        for (retention_ms, is_due, wake_ms) in [(899, true, u64::MAX), (900, false, 1001), (-1, false, u64::MAX)] {
            let view = with_retention(retention_ms, -1);
            let mut timer = Timer::new(view.now);
            let limits = limits_if_due(&view, &example_summary(0..200), &mut timer);
            assert_eq!((limits.is_some(), timer.wake_ms), (is_due, wake_ms), "{retention_ms}");
        }
    }

    #[test]
    fn segments_that_were_never_uploaded_expire_after_all_extents() {
        for (retention_ms, retention_bytes, tiered_end, expected) in [
            (850, -1, 200, None),
            (750, -1, 200, Some(200)),
            (650, -1, 200, Some(300)),
            (0, -1, 200, Some(300)),
            (850, -1, 0, Some(100)),
            (-1, 2001, 200, None),
            (-1, 2000, 200, Some(200)),
            (-1, 2000, 0, Some(200)),
            (-1, 0, 100, Some(300)),
            (-1, -1, 0, None),
        ] {
            let view = with_retention(retention_ms, retention_bytes);
            let end = expired_end(&view, &example_summary(0..tiered_end), &mut Timer::new(view.now));
            assert_eq!(end, expected, "{retention_ms}, {retention_bytes}, {tiered_end}");
        }
    }

    #[test]
    fn a_recent_extent_or_an_uncommitted_segment_keeps_the_segments_after_it() {
        let view = LogView { high_watermark: 299, ..with_retention(0, -1) };
        let recent = Summary { max_timestamp: 1000, ..example_summary(0..100) };
        assert_eq!(expired_end(&view, &recent, &mut Timer::new(view.now)), None);
        assert_eq!(expired_end(&view, &example_summary(0..100), &mut Timer::new(view.now)), Some(200));
    }

    #[test]
    fn nothing_expires_while_retention_is_suspended() {
        let (view, summary) = (with_retention(0, 0), example_summary(0..200));
        for view in [LogView { permits_expiry: false, ..view.clone() }, LogView { is_read_only: true, ..view }] {
            assert_eq!(limits_if_due(&view, &summary, &mut Timer::new(view.now)), None);
            assert_eq!(expired_end(&view, &summary, &mut Timer::new(view.now)), None);
        }
    }
}
