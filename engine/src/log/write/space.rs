//! How far ahead of its end a segment reserves space, and when it is rolled: pure decisions.

use crate::log::config::LogConfig;
use crate::log::kafka::index_files::KafkaIndexes;
use crate::log::limits::{
    BLOCK_BYTES, GROW_FREE_SHARE, GROW_MAX, GROW_MIN, GROW_SECONDS, GROW_SLOW_MAX, SEGMENT_BYTES_MAX,
};

/// What decides how much space a segment preallocates.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Growth {
    pub(crate) bytes_per_s: u64,
    /// Of the disk; 0 to preallocate nothing.
    pub(crate) free_bytes: u64,
}

impl Growth {
    /// The length to which a segment with `appended` bytes in `reserved` grows now, if it does. That is within the segment's size,
    /// unless one batch is larger.
    pub(crate) fn next_length(self, reserved: u64, appended: u64, config: &LogConfig) -> Option<u64> {
        let whole = config.segment_bytes.min(SEGMENT_BYTES_MAX);
        let is_whole = config.preallocate && whole.saturating_sub(reserved) <= self.free_bytes / 2;
        let step = if is_whole { whole } else { self.step(appended) };

        // Growing early keeps the allocation out of the way of commits.
        let runs_out = is_whole || appended + step / 4 > reserved;
        let length = (appended + step).min(whole).max(appended).next_multiple_of(BLOCK_BYTES);
        (runs_out && length > reserved).then_some(length)
    }

    /// Some seconds of writes. A young segment at most doubles, because its rate may be one burst.
    fn step(self, appended: u64) -> u64 {
        let wanted = self.bytes_per_s.saturating_mul(GROW_SECONDS).max(GROW_SLOW_MAX);
        wanted.min(appended).clamp(GROW_MIN, GROW_MAX).min(self.free_bytes / GROW_FREE_SHARE)
    }
}

/// What Kafka's `LogSegment.shouldRoll` looks at.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RollParams {
    /// Bytes in the segment.
    pub(crate) bytes: u64,
    /// First offset of the segment.
    pub(crate) base_offset: i64,
    /// Largest timestamp of its first batch, or the wall clock at its creation where that has none.
    pub(crate) first_timestamp: i64,
    /// Bytes to append.
    pub(crate) batch_bytes: u64,
    /// Last offset to append.
    pub(crate) last_offset: i64,
    /// Largest timestamp to append, or the wall clock where there is none.
    pub(crate) timestamp: i64,
    /// Random part taken off `segment_ms`, in milliseconds.
    pub(crate) jitter_ms: i64,
    /// What Kafka's index files would hold.
    pub(crate) indexes: KafkaIndexes,
}

/// True when the batch belongs into a new segment: it would exceed `segment.bytes`, is more than `segment.ms` younger
/// than the first batch, its offset is too far from the base, or an index is full. An empty segment is never rolled.
pub(crate) fn should_roll(ask: &RollParams, config: &LogConfig) -> bool {
    if ask.bytes == 0 {
        return false;
    }
    let limit = config.segment_bytes.min(SEGMENT_BYTES_MAX);
    let too_large = ask.bytes + ask.batch_bytes > limit;
    let waited = ask.timestamp.saturating_sub(ask.first_timestamp);
    let too_old = waited > config.segment_ms.saturating_sub(ask.jitter_ms);
    let too_far = ask.last_offset.saturating_sub(ask.base_offset) > i64::from(i32::MAX);
    too_large || too_old || too_far || ask.indexes.are_full(config.segment_index_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1 << 10;
    const MIB: u64 = 1 << 20;

    #[test]
    fn a_step_is_bounded_by_size_rate_and_free_space() {
        let config = LogConfig { segment_bytes: 500 * MIB, ..LogConfig::default() };
        for (appended, bytes_per_s, free_bytes, step) in [
            (4 * KIB, 100 * MIB, u64::MAX, 16 * KIB),
            (2 * MIB, 100 * MIB, u64::MAX, 2 * MIB),
            (200 * MIB, 100 * MIB, u64::MAX, 64 * MIB),
            (200 * MIB, MIB, u64::MAX, 10 * MIB),
            (200 * MIB, 100, u64::MAX, MIB),
            (200 * MIB, 100 * MIB, 640 * MIB, 10 * MIB),
            (200 * MIB, 100 * MIB, 0, 0),
            (490 * MIB, 100 * MIB, u64::MAX, 10 * MIB),
            (600 * MIB, 100 * MIB, u64::MAX, 0),
        ] {
            let length = Growth { bytes_per_s, free_bytes }.next_length(0, appended, &config);
            assert_eq!(length, Some(appended + step), "{appended} bytes at {bytes_per_s} B/s, {free_bytes} free");
        }
    }

    #[test]
    fn a_segment_grows_before_it_runs_out() {
        let (growth, config) = (Growth { bytes_per_s: 2 * MIB, free_bytes: 10 << 30 }, LogConfig::default());
        let lengths = [95 * MIB, 95 * MIB + 1].map(|appended| growth.next_length(100 * MIB, appended, &config));
        assert_eq!(lengths, [None, Some(115 * MIB + BLOCK_BYTES)]);
    }

    #[test]
    fn preallocate_takes_the_whole_segment_unless_the_disk_is_nearly_full() {
        let config = LogConfig { preallocate: true, segment_bytes: 200 * MIB, ..LogConfig::default() };
        let length = |reserved, free_bytes| Growth { bytes_per_s: 0, free_bytes }.next_length(reserved, 1, &config);
        assert_eq!([length(16 * KIB, 400 * MIB), length(200 * MIB, 400 * MIB)], [Some(200 * MIB), None]);
        assert_eq!(length(0, 300 * MIB), Some(20 * KIB));
    }

    #[test]
    fn a_segment_is_rolled_by_kafkas_rules() {
        let config = LogConfig { segment_bytes: 1000, segment_ms: 100, ..LogConfig::default() };
        let ask = RollParams {
            bytes: 600,
            base_offset: 0,
            first_timestamp: 50,
            batch_bytes: 400,
            last_offset: 9,
            timestamp: 150,
            jitter_ms: 0,
            indexes: KafkaIndexes::EMPTY,
        };
        assert!(!should_roll(&ask, &config));
        assert!(should_roll(&RollParams { batch_bytes: 401, ..ask }, &config));
        assert!(should_roll(&RollParams { timestamp: 151, ..ask }, &config));
        assert!(should_roll(&RollParams { jitter_ms: 1, ..ask }, &config));
        assert!(should_roll(&RollParams { last_offset: 1 << 31, ..ask }, &config));
        let small = LogConfig { segment_index_bytes: 12, ..config.clone() };
        assert!(should_roll(&ask, &small) && !should_roll(&RollParams { bytes: 0, ..ask }, &small));
        assert!(!should_roll(&RollParams { bytes: 0, batch_bytes: 5000, timestamp: 999, ..ask }, &config));
    }
}
