//! Pure decisions about compaction: whether a log is due, which range a pass may clean, and which segments are merged
//! (Kafka's `LogCleanerManager` and `Cleaner.groupSegmentsBySize`).

use crate::log::config::LogConfig;
use crate::log::limits::SEGMENT_BYTES_MAX;
use crate::time::Wall;
use std::ops::Range;

/// A segment, as far as it matters for compaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub(super) base: i64,
    /// The offset after its last record.
    pub(super) end: i64,
    pub(super) bytes: u64,
    /// The timestamp of its first batch, or else its creation time, in milliseconds.
    pub(super) first_timestamp: i64,
    /// Its largest timestamp, or else its creation time, in milliseconds.
    pub(super) max_timestamp: i64,
    /// It is sealed, and has no known damage.
    pub(super) is_sealed: bool,
}

/// The part of a log that a pass would clean.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct DirtyRange {
    /// The first dirty offset.
    pub(super) from: i64,
    /// The first uncleanable offset, which is the base offset of a segment.
    pub(super) upto: i64,
    /// The number of segments below `upto`.
    pub(super) segments: usize,
    /// The dirty share of the bytes below `upto`.
    pub(super) ratio: f64,
    /// A dirty record is older than `max.compaction.lag.ms`.
    pub(super) is_overdue: bool,
}

impl DirtyRange {
    pub(super) fn is_due(&self, config: &LogConfig) -> bool {
        self.is_overdue || self.ratio * 1e6 > f64::from(config.min_cleanable_ppm)
    }
}

/// The cleanable range of a log with these segments, oldest first, and the log start offset `start`. It ends at
/// `end_max` at the latest. `None` if nothing can be cleaned.
pub(super) fn dirty_range(
    segments: &[Candidate],
    start: i64,
    first_dirty: i64,
    end_max: i64,
    wall: Wall,
    config: &LogConfig,
) -> Option<DirtyRange> {
    let newest_allowed = wall.0.saturating_sub(config.min_compaction_lag_ms);
    let is_old = |segment: &Candidate| config.min_compaction_lag_ms == 0 || segment.max_timestamp <= newest_allowed;
    let is_cleanable = |segment: &&Candidate| segment.is_sealed && segment.end <= end_max && is_old(segment);
    let count = segments.iter().take_while(is_cleanable).count().min(segments.len().saturating_sub(1));
    let upto = segments.get(count)?.base;

    let from = first_dirty.max(start).max(segments.first()?.base);
    let (mut clean_bytes, mut dirty_bytes, mut oldest) = (0_u64, 0_u64, i64::MAX);
    for segment in &segments[..count] {
        if segment.end > from {
            dirty_bytes += segment.bytes;
            oldest = oldest.min(segment.first_timestamp);
        } else {
            clean_bytes += segment.bytes;
        }
    }
    if dirty_bytes == 0 || from >= upto {
        return None;
    }

    let ratio = dirty_bytes as f64 / (clean_bytes + dirty_bytes) as f64;
    let is_overdue = wall.0.saturating_sub(oldest) > config.max_compaction_lag_ms;
    Some(DirtyRange { from, upto, segments: count, ratio, is_overdue })
}

/// Whether a new segment at `base`, which has `bytes` so far, can fit all of the next one, in bytes and in
/// relative offsets.
///
/// Kafka adds up the sizes before cleaning. Here a group grows until the new segment is full.
pub(super) fn fits_in_group(base: i64, bytes: u64, next: &Range<i64>, next_bytes: u64, config: &LogConfig) -> bool {
    let limit = config.segment_bytes.min(SEGMENT_BYTES_MAX);
    bytes + next_bytes <= limit && next.end - 1 - base <= i64::from(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Segments of ten offsets and 100 bytes. The n-th has the timestamp 10 n, and all but the last are sealed.
    fn segments(count: i64) -> Vec<Candidate> {
        let segment = |n: i64| Candidate {
            base: 10 * n,
            end: 10 * n + 10,
            bytes: 100,
            first_timestamp: 10 * n,
            max_timestamp: 10 * n,
            is_sealed: n + 1 < count,
        };
        (0..count).map(segment).collect()
    }

    fn config() -> LogConfig {
        LogConfig { compact_policy: true, min_cleanable_ppm: 500_000, ..LogConfig::default() }
    }

    fn check(first_dirty: i64, durable: i64, config: &LogConfig, expect: Option<(i64, i64, usize, f64, bool)>) {
        let found = dirty_range(&segments(5), 0, first_dirty, durable, Wall(1000), config);
        let found = found.map(|dirty| (dirty.from, dirty.upto, dirty.segments, dirty.ratio, dirty.is_due(config)));
        assert_eq!(found, expect, "{first_dirty} {durable} {config:?}");
    }

    #[test]
    fn the_dirty_range_follows_the_lag_and_ratio_settings() {
        check(0, 50, &config(), Some((0, 40, 4, 1.0, true)));
        check(20, 50, &config(), Some((20, 40, 4, 0.5, false)));
        check(25, 50, &config(), Some((25, 40, 4, 0.5, false)));
        check(40, 50, &config(), None);
        check(0, 35, &config(), Some((0, 30, 3, 1.0, true)));
        let lag = LogConfig { min_compaction_lag_ms: 985, ..config() };
        check(0, 50, &lag, Some((0, 20, 2, 1.0, true)));
        check(20, 50, &lag, None);
        let late = LogConfig { max_compaction_lag_ms: 975, ..config() };
        check(20, 50, &late, Some((20, 40, 4, 0.5, true)));
        check(30, 50, &late, Some((30, 40, 4, 0.25, false)));
    }

    #[test]
    fn the_active_segment_and_those_after_a_damaged_one_are_not_cleanable() {
        assert_eq!(dirty_range(&segments(1), 0, 0, 10, Wall(0), &config()), None);
        let mut sealed = segments(3);
        sealed[2].is_sealed = true;
        assert_eq!(dirty_range(&sealed, 0, 0, 30, Wall(0), &config()).unwrap().upto, 20);
        sealed[1].is_sealed = false;
        assert_eq!(dirty_range(&sealed, 0, 0, 30, Wall(0), &config()).unwrap().upto, 10);
    }

    #[test]
    fn records_below_the_log_start_are_not_dirty() {
        let found = dirty_range(&segments(5), 15, 0, 50, Wall(0), &config()).unwrap();
        assert_eq!((found.from, found.ratio), (15, 0.75));
    }

    #[test]
    fn a_group_grows_only_by_a_segment_that_is_certain_to_fit() {
        let config = LogConfig { segment_bytes: 250, ..config() };
        assert!(fits_in_group(0, 150, &(10..20), 100, &config));
        assert!(!fits_in_group(0, 151, &(10..20), 100, &config));
        assert!(fits_in_group(0, 0, &(10..1 << 31), 1, &config));
        assert!(!fits_in_group(0, 0, &(10..(1 << 31) + 1), 1, &config));
    }
}
