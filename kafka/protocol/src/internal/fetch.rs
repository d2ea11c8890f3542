//! What a Fetch response reports to another replica in fields for which Kafka's replicas have no use.
//!
//! | Response to | `HighWatermark` | `LastStableOffset` |
//! |---|---|---|
//! | A consumer | The high watermark | The last stable offset |
//! | A follower | The high watermark | The tiered end |
//! | A repair | -1 | The log end offset |
//! | A repair, with OFFSET_OUT_OF_RANGE | The first dirty offset | The backup's compaction limit |
//!
//! The response does not say which row applies. The receiver knows what it has requested, and calls that row's decoder.

use crate::messages::fetch::PartitionData;

/// The offsets of one partition of a Fetch response, apart from the log start offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchOffsets {
    /// For most errors.
    None,
    /// For a consumer, as in Kafka.
    Consumer {
        /// The end of the committed records.
        high_watermark: i64,
        /// The end of the records whose transactions are decided.
        last_stable_offset: i64,
    },
    /// For a follower.
    Follower {
        /// The end of the committed records.
        high_watermark: i64,
        /// How far a tiered log is uploaded. For any other log, the last stable offset.
        tiered_end: i64,
    },
    /// For a replica that repairs its log.
    Repair {
        /// The log end offset.
        log_end: i64,
    },
    /// For a replica whose repair fetch is out of range.
    RepairOutOfRange(CompactionLimits),
    /// Offsets of any kind that were encoded before, and are sent again.
    Encoded(OffsetFields),
}

/// The values of the two fields on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetFields {
    /// `HighWatermark`.
    pub high_watermark: i64,
    /// `LastStableOffset`.
    pub last_stable_offset: i64,
}

/// How far a replica lets its peers compact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionLimits {
    /// The first offset that was never compacted, or that no extent of a backup has.
    pub first_dirty: i64,
    /// The offset below which the backup allows compaction; `i64::MAX` without a backup.
    pub backup_limit: i64,
}

impl FetchOffsets {
    /// Assigns the offsets to the response's fields.
    #[inline]
    pub fn encode(self) -> OffsetFields {
        let (high_watermark, last_stable_offset) = match self {
            FetchOffsets::None => (-1, -1),
            FetchOffsets::Consumer { high_watermark, last_stable_offset } => (high_watermark, last_stable_offset),
            FetchOffsets::Follower { high_watermark, tiered_end } => (high_watermark, tiered_end),
            FetchOffsets::Repair { log_end } => (-1, log_end),
            FetchOffsets::RepairOutOfRange(limits) => (limits.first_dirty, limits.backup_limit),
            FetchOffsets::Encoded(fields) => return fields,
        };
        OffsetFields { high_watermark, last_stable_offset }
    }

    /// The tiered end in a successful response to a follower.
    #[inline]
    pub fn decode_tiered_end(response: &PartitionData<'_>) -> i64 {
        response.last_stable_offset
    }

    /// The peer's log end offset in a successful response to a repair fetch.
    pub fn decode_repair_log_end(response: &PartitionData<'_>) -> i64 {
        response.last_stable_offset
    }

    /// The limits in an OFFSET_OUT_OF_RANGE response to a repair fetch.
    pub fn decode_compaction_limits(response: &PartitionData<'_>) -> CompactionLimits {
        // Release 0.4 has no backup, and sends -1.
        let backup_limit = if response.last_stable_offset < 0 { i64::MAX } else { response.last_stable_offset };
        CompactionLimits { first_dirty: response.high_watermark, backup_limit }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(offsets: FetchOffsets, expected: (i64, i64)) -> PartitionData<'static> {
        let OffsetFields { high_watermark, last_stable_offset } = offsets.encode();
        assert_eq!((high_watermark, last_stable_offset), expected, "{offsets:?}");
        PartitionData { high_watermark, last_stable_offset, ..PartitionData::default() }
    }

    #[test]
    fn each_offset_travels_in_its_released_field() {
        response(FetchOffsets::None, (-1, -1));
        response(FetchOffsets::Consumer { high_watermark: 9, last_stable_offset: 7 }, (9, 7));

        let to_follower = response(FetchOffsets::Follower { high_watermark: 9, tiered_end: 4 }, (9, 4));
        assert_eq!(FetchOffsets::decode_tiered_end(&to_follower), 4);

        let to_repair = response(FetchOffsets::Repair { log_end: 12 }, (-1, 12));
        assert_eq!(FetchOffsets::decode_repair_log_end(&to_repair), 12);

        let limits = CompactionLimits { first_dirty: 3, backup_limit: 5 };
        let out_of_range = response(FetchOffsets::RepairOutOfRange(limits), (3, 5));
        assert_eq!(FetchOffsets::decode_compaction_limits(&out_of_range), limits);
    }

    #[test]
    fn a_release_without_backups_sets_no_backup_limit() {
        let response = PartitionData { high_watermark: 3, last_stable_offset: -1, ..PartitionData::default() };
        assert_eq!(FetchOffsets::decode_compaction_limits(&response).backup_limit, i64::MAX);
    }
}
