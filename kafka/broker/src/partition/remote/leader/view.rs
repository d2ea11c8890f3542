//! The input to a leader's upload and retention decisions, which makes them pure functions that can be tested without
//! storage.

use super::backup::BackupView;
use crate::config::remote::RemoteTopicConfig;
use crate::io::{Now, Timer};
use crate::store::SegmentInfo;
use std::ops::Range;

/// The wall clock may jump, so a timer that is derived from it lasts no longer than this.
const WALL_TIMER_MS_MAX: u64 = 300_000;

/// The window advances with the restore points, which wake no leader.
const WINDOW_RECHECK_MS: u64 = 1_000;

/// A snapshot of a partition that this shard leads.
#[derive(Clone, Debug)]
pub(super) struct LogView {
    pub(super) now: Now,
    pub(super) config: RemoteTopicConfig,
    /// The local segments, oldest first.
    pub(super) segments: Vec<SegmentInfo>,
    /// The log start offset that is durable on all in-sync replicas.
    pub(super) replicated_start: i64,
    pub(super) log_start: i64,
    pub(super) local_start: i64,
    /// The offsets just below the local log that were declared lost, because neither tier has them.
    pub(super) lost: Range<i64>,
    pub(super) last_stable_offset: i64,
    pub(super) high_watermark: i64,
    /// The metadata and the clock are reliable enough for retention to delete records.
    pub(super) permits_expiry: bool,
    /// The partition is in a follower region, which applies no retention of its own.
    pub(super) is_read_only: bool,
    /// Present while the cluster's backup is running.
    pub(super) backup: Option<BackupView>,
}

impl LogView {
    /// The segments that end above `offset`.
    pub(super) fn segments_above(&self, offset: i64) -> &[SegmentInfo] {
        &self.segments[self.segments.partition_point(|segment| segment.end <= offset)..]
    }

    /// The size of the segments that lie entirely at or above `offset`.
    ///
    /// It is a lower bound of the log's size from there on. Replicas roll at different offsets, so a segment may
    /// straddle the tiered end, and counting it would count its uploaded part twice.
    pub(super) fn bytes_from(&self, offset: i64) -> u64 {
        self.segments.iter().filter(|segment| segment.base >= offset).map(|segment| segment.size_bytes).sum()
    }

    /// Whether the wall clock has reached `wall_ms`. If not, a wake-up is scheduled.
    pub(super) fn is_due(&self, wall_ms: i64, timer: &mut Timer) -> bool {
        if wall_ms > self.now.wall_ms {
            timer.after(wall_ms.abs_diff(self.now.wall_ms).min(WALL_TIMER_MS_MAX));
        }
        wall_ms <= self.now.wall_ms
    }

    /// Whether garbage that is due at `due_ms` is to be deleted. With a backup, its window must have passed too.
    pub(super) fn is_garbage_due(&self, due_ms: i64, timer: &mut Timer) -> bool {
        let Some(expired_ms) = self.backup.and_then(|backup| backup.expired_ms).filter(|ms| *ms < due_ms) else {
            return self.is_due(due_ms, timer);
        };
        timer.after(due_ms.abs_diff(expired_ms).clamp(WINDOW_RECHECK_MS, WALL_TIMER_MS_MAX));
        false
    }
}

#[cfg(test)]
impl LogView {
    /// Offsets 0 to 400 in four segments of 1,000 bytes, the last of them active. Each segment's largest timestamp is
    /// its end offset, and the time is 1,000. Nothing expires, and uploads are not delayed.
    pub(super) fn example() -> LogView {
        let segment = |base| SegmentInfo {
            base,
            end: base + 100,
            size_bytes: 1000,
            max_timestamp: base + 100,
            is_active: base == 300,
        };
        LogView {
            now: Now { mono_ms: 1000, wall_ms: 1000 },
            config: RemoteTopicConfig {
                is_backed_up: false,
                is_enabled: true,
                is_copy_disabled: false,
                local_retention_ms: -1,
                local_retention_bytes: -1,
                retention_ms: -1,
                retention_bytes: -1,
                copy_lag_ms: 0,
                copy_lag_bytes: -1,
                file_delete_delay_ms: 60_000,
            },
            segments: [0, 100, 200, 300].map(segment).to_vec(),
            replicated_start: 0,
            log_start: 0,
            local_start: 0,
            lost: 0..0,
            last_stable_offset: 400,
            high_watermark: 400,
            permits_expiry: true,
            is_read_only: false,
            backup: None,
        }
    }

    /// Raises the log start offset on this replica only.
    pub(super) fn raise_log_start(&mut self, offset: i64) {
        (self.log_start, self.local_start) = (offset, self.local_start.max(offset));
        self.segments.retain(|segment| segment.end > offset || segment.is_active);
    }
}

/// A manifest with an extent for each 100 offsets, like the segments of [`LogView::example`].
#[cfg(test)]
pub(super) fn example_summary(offsets: Range<i64>) -> tiering::summary::Summary {
    let oldest_end = offsets.start / 100 * 100 + 100;
    let oldest = tiering::summary::OldestExtent { end: oldest_end, size_bytes: 1000, max_timestamp: oldest_end };
    let extent_count = if offsets.is_empty() { 0 } else { (offsets.end - oldest_end) / 100 + 1 };
    tiering::summary::Summary {
        sequence: (offsets.start + offsets.end).unsigned_abs(),
        size_bytes: 1000 * extent_count.unsigned_abs(),
        max_timestamp: if offsets.is_empty() { -1 } else { offsets.end },
        oldest: (!offsets.is_empty()).then_some(oldest),
        offsets,
        ..Default::default()
    }
}
