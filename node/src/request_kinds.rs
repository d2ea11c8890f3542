//! Classifies request frames by API key, for the transports, which do not know the Kafka protocol.

use protocol::ApiKey;
use protocol::internal::acknowledgement::is_acknowledgement;

/// Whether requests of this kind run serially: a connection may have only one in flight. That applies to Fetch, because
/// its response can be very large, and to the requests that copy state from other shards. A follower's one-way
/// acknowledgement is a Fetch without a response, so it is exempt.
///
/// ListOffsets must wait for an earlier Fetch. Otherwise its response, which arrives later, could carry an older high
/// watermark. The Java consumer then computes a negative lag, and Kafka Streams can stall the task.
pub fn is_one_at_a_time(frame: &[u8]) -> bool {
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
    matches!(frame, [0, key @ 0..128, ..] if KEYS & (1 << key) != 0) && !is_acknowledgement(frame)
}

/// Whether a request may be dispatched ahead of requests that are queued behind a [one-at-a-time](is_one_at_a_time)
/// request. ApiVersions depends on no earlier request, and a Ringlog follower sends it to make the leader complete its
/// delayed fetches early. Producers wait for the follower's acknowledgements.
pub fn may_overtake(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::ApiVersions as i16).to_be_bytes()) || is_acknowledgement(frame)
}

/// Whether a request is a Produce. Its records are appended in the turn that receives it, so it can stay in the receive
/// buffer; other requests may outlive the turn.
pub fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&(ApiKey::Produce as i16).to_be_bytes())
}
