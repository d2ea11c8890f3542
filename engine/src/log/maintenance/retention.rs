//! Chooses the segments that time and size retention delete, as a pure function (Kafka's
//! `UnifiedLog.deleteOldSegments`).

use crate::log::config::LogConfig;
use crate::time::Wall;

/// A segment, as far as it matters for retention.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) bytes: u64,
    /// Its largest timestamp, in milliseconds; negative if it has none.
    pub(crate) max_timestamp: i64,
    /// All its records are durable, and no retention hold keeps them.
    pub(crate) is_deletable: bool,
}

/// The result of [`choose`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Choice {
    /// The number of oldest segments to delete.
    pub(crate) remove: usize,
    /// The active segment is among them, so the log has to roll first.
    pub(crate) roll: bool,
}

/// Decides for a log with these `segments`, oldest first. The last is the active segment.
///
/// A segment without timestamps never expires. Kafka uses its modification time, which changes when a directory is
/// copied.
pub(crate) fn choose(segments: &[Candidate], wall: Wall, config: &LogConfig) -> Choice {
    if !config.delete_policy {
        return Choice::default();
    }
    let size: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let mut excess = match u64::try_from(config.retention_bytes) {
        Ok(limit) => size.saturating_sub(limit),
        Err(_) => 0,
    };

    let expired = segments.iter().enumerate().take_while(|&(at, segment)| {
        let is_empty_active = at + 1 == segments.len() && segment.bytes == 0;
        let too_old = config.retention_ms >= 0
            && segment.max_timestamp >= 0
            && wall.0.saturating_sub(segment.max_timestamp) > config.retention_ms;
        let too_large = excess > 0 && excess >= segment.bytes;
        // A segment that expires by its age reduces the size too.
        excess = excess.saturating_sub(segment.bytes);
        segment.is_deletable && !is_empty_active && (too_old || too_large)
    });
    let remove = expired.count();
    let inactive = segments.len().saturating_sub(1);
    let remove = if marks::injected_bug!("engine: retention deletes one segment too many") {
        inactive.min(remove + 1)
    } else {
        remove
    };
    Choice { remove, roll: remove > 0 && remove == segments.len() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(segments: &[(u64, i64)], config: &LogConfig, expect: (usize, bool)) {
        let candidate = |&(bytes, max_timestamp)| Candidate { bytes, max_timestamp, is_deletable: true };
        let candidates: Vec<_> = segments.iter().map(candidate).collect();
        let choice = choose(&candidates, Wall(1000), config);
        assert_eq!((choice.remove, choice.roll), expect, "{segments:?} {config:?}");
    }

    #[test]
    fn size_retention_deletes_only_whole_segments_above_the_limit() {
        let config = LogConfig { retention_ms: -1, retention_bytes: 250, ..LogConfig::default() };
        check(&[(100, 0), (100, 0), (100, 0)], &config, (0, false));
        check(&[(50, 0), (100, 0), (150, 0)], &config, (1, false));
        check(&[(100, 0), (100, 0), (100, 0), (100, 0)], &config, (1, false));
        check(&[(300, 0)], &LogConfig { retention_bytes: 0, ..config }, (1, true));
    }

    #[test]
    fn time_retention_deletes_an_expired_prefix_but_no_empty_active_segment() {
        let config = LogConfig { retention_ms: 100, ..LogConfig::default() };
        check(&[(9, 800), (9, 950), (9, 700)], &config, (1, false));
        check(&[(9, 800), (9, 899)], &config, (2, true));
        check(&[(9, 800), (0, -1)], &config, (1, false));
        check(&[(9, -1), (9, 1)], &config, (0, false));
        check(&[(9, 1)], &LogConfig { delete_policy: false, ..config }, (0, false));
    }

    #[test]
    fn size_retention_counts_what_time_retention_deletes() {
        let config = LogConfig { retention_ms: 100, retention_bytes: 250, ..LogConfig::default() };
        check(&[(200, 800), (10, 950), (90, 950)], &config, (1, false));
        check(&[(20, 800), (30, 950), (250, 950)], &config, (2, false));
    }

    #[test]
    fn a_segment_that_is_not_deletable_stays() {
        let config = LogConfig { retention_ms: 0, ..LogConfig::default() };
        let segments = [Candidate { bytes: 9, max_timestamp: 1, is_deletable: false }];
        assert_eq!(choose(&segments, Wall(1000), &config), Choice::default());
    }
}
