//! Accessors for the tagged fields that Ringlog's replicas add to a Fetch request.

use crate::messages::fetch::{FetchPartition, FetchRequest};

impl FetchRequest<'_> {
    /// Whether the fetch was sent before the previous response arrived, and reads on from where that response ends.
    #[inline]
    pub fn is_pipelined(&self) -> bool {
        self.continues
    }
}

impl FetchPartition {
    /// The offset below which the follower's log is durable, as the topic's `durability` defines it. It is -1 in
    /// a fetch from Kafka.
    #[inline]
    pub fn durable_offset(&self) -> i64 {
        self.flushed_offset
    }

    /// Sets [`FetchPartition::durable_offset`]. With -1, the field is not sent.
    #[inline]
    pub fn set_durable_offset(&mut self, offset: i64) {
        self.flushed_offset = offset;
    }
}
