//! Classifies request frames by API key, for the transports, which do not know the Kafka protocol.

use protocol::ApiKey;

/// The requests that a connection serves one at a time. Fetch is one because its response can be very large, and so are those that
/// copy state from other shards.
///
/// ListOffsets must wait for an earlier Fetch. Otherwise its response, which arrives later, could carry an older high
/// watermark. The Java consumer then computes a negative lag, and Kafka Streams can stall the task.
pub fn is_serialized(frame: &[u8]) -> bool {
    use ApiKey::*;
    const KEYS: u128 = {
        let keys = [
            Fetch,
            ListOffsets,
            OffsetFetch,
            ListGroups,
            DescribeGroups,
            ConsumerGroupDescribe,
            ShareGroupDescribe,
            StreamsGroupDescribe,
            DescribeShareGroupOffsets,
            ListTransactions,
            DescribeTransactions,
            DescribeProducers,
        ];
        let (mut mask, mut index) = (0, 0);
        while index < keys.len() {
            mask |= 1 << keys[index] as u32;
            index += 1;
        }
        mask
    };
    matches!(frame, [0, key @ 0..128, ..] if KEYS & (1 << key) != 0)
}

/// ApiVersions depends on no request before it. With it a follower ends the wait of its fetches.
pub fn may_overtake(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::ApiVersions as i16).to_be_bytes())
}

/// Record sets are appended in the turn that they come in; what else a request holds may have to wait.
pub fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::Produce as i16).to_be_bytes())
}
