//! Pure decisions about a segment's size: how much space to preallocate, and when to roll it.

use crate::log::config::LogConfig;
use crate::log::kafka::index_files::KafkaIndexes;
use crate::log::limits::{
    BLOCK_BYTES, GROW_BUSY_MIN, GROW_FREE_SHARE, GROW_MAX, GROW_MIN, GROW_SECONDS, GROW_SLOW_MAX, SEGMENT_BYTES_MAX,
};

/// The inputs that decide how much space a segment preallocates.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Growth {
    /// The log's append rate.
    pub(crate) bytes_per_s: u64,
    /// The disk's free space, or 0 to preallocate nothing.
    pub(crate) free_bytes: u64,
}

impl Growth {
    /// The new length of a file of `reserved` bytes that holds `appended` bytes, if it should grow now. It is at most
    /// `segment.bytes`, unless a single batch is larger.
    pub(crate) fn next_length(self, reserved: u64, appended: u64, config: &LogConfig) -> Option<u64> {
        let segment_bytes = config.segment_bytes.min(SEGMENT_BYTES_MAX);
        let preallocates_all = config.preallocate && segment_bytes.saturating_sub(reserved) <= self.free_bytes / 2;
        let step = if preallocates_all { segment_bytes } else { self.step(appended) };

        // Growing early keeps the allocation out of the way of group commits.
        let is_due = preallocates_all || appended + step / 4 > reserved;
        let length = (appended + step).min(segment_bytes).max(appended).next_multiple_of(BLOCK_BYTES);
        (is_due && length > reserved).then_some(length)
    }

    /// The bytes to preallocate: a few seconds of appends. Beyond the smallest steps, one at most doubles a segment, because the rate
    /// may come from a single burst.
    fn step(self, appended: u64) -> u64 {
        let wanted = self.bytes_per_s.saturating_mul(GROW_SECONDS).max(GROW_SLOW_MAX);
        let step_min = if appended > GROW_MIN / 4 * 3 { GROW_BUSY_MIN } else { GROW_MIN };
        wanted.min(appended).clamp(step_min, GROW_MAX).min(self.free_bytes / GROW_FREE_SHARE)
    }
}

/// The inputs of [`should_roll`], as for Kafka's `LogSegment.shouldRoll`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RollParams {
    /// The size of the active segment.
    pub(crate) bytes: u64,
    /// First offset of the segment.
    pub(crate) base_offset: i64,
    /// The max timestamp of its first batch, or the segment's creation time if that batch has none.
    pub(crate) first_timestamp: i64,
    /// The size of the batch to append.
    pub(crate) batch_bytes: u64,
    /// The last offset of that batch.
    pub(crate) last_offset: i64,
    /// The max timestamp of that batch, or the current time if it has none.
    pub(crate) timestamp: i64,
    /// The random jitter that is subtracted from `segment.ms`.
    pub(crate) jitter_ms: i64,
    /// How full Kafka's index files for the segment would be.
    pub(crate) indexes: KafkaIndexes,
}

/// Whether the batch needs a new segment: it would exceed `segment.bytes`, it is more than `segment.ms` newer than the
/// first batch, its relative offset would overflow, or an index is full. An empty segment is never rolled.
pub(crate) fn should_roll(params: &RollParams, config: &LogConfig) -> bool {
    if params.bytes == 0 {
        return false;
    }
    let limit = config.segment_bytes.min(SEGMENT_BYTES_MAX);
    let is_too_large = params.bytes + params.batch_bytes > limit;
    let age_ms = params.timestamp.saturating_sub(params.first_timestamp);
    let is_too_old = age_ms > config.segment_ms.saturating_sub(params.jitter_ms);
    let overflows_offset = params.last_offset.saturating_sub(params.base_offset) > i64::from(i32::MAX);
    is_too_large || is_too_old || overflows_offset || params.indexes.are_full(config.segment_index_bytes)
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
            (16 * KIB, 100, u64::MAX, 256 * KIB),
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
        let params = RollParams {
            bytes: 600,
            base_offset: 0,
            first_timestamp: 50,
            batch_bytes: 400,
            last_offset: 9,
            timestamp: 150,
            jitter_ms: 0,
            indexes: KafkaIndexes::EMPTY,
        };
        assert!(!should_roll(&params, &config));
        assert!(should_roll(&RollParams { batch_bytes: 401, ..params }, &config));
        assert!(should_roll(&RollParams { timestamp: 151, ..params }, &config));
        assert!(should_roll(&RollParams { jitter_ms: 1, ..params }, &config));
        assert!(should_roll(&RollParams { last_offset: 1 << 31, ..params }, &config));
        let small = LogConfig { segment_index_bytes: 12, ..config.clone() };
        assert!(should_roll(&params, &small) && !should_roll(&RollParams { bytes: 0, ..params }, &small));
        assert!(!should_roll(&RollParams { bytes: 0, batch_bytes: 5000, timestamp: 999, ..params }, &config));
    }
}
