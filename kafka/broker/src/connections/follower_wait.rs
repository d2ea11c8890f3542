//! Decides whether a follower's fetch may be delayed.
//!
//! A Ringlog follower pipelines several fetches on one connection, and the transport delivers each only when the previous one has
//! completed. If each were delayed for `max_wait_ms`, a new partition would be fetched only after all those delays. Two rules prevent that:
//!
//! * An ApiVersions request overtakes the queued fetches, and ends the delay of all that were sent before it.
//! * After a fetch has timed out without records, the fetches pipelined behind it are not delayed.
//!
//! Nor are they delayed on a connection that is about to move to another shard. It is not read until they have completed, so the
//! follower's one-way acknowledgements would wait for them.

use crate::limits::ONE_WAY_ACKS_ACCEPTED_MAX;

/// The state of one connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FollowerWait {
    /// The request id of the last fetch, which may still be delayed.
    last_fetch: Option<u64>,
    /// The highest sequence number of a request that has been delivered.
    newest_seq: u64,
    /// The last fetch timed out without records.
    pub(crate) timed_out_empty: bool,
    /// The one-way acknowledgements since the last fetch began.
    acknowledgement_count: u16,
    /// The connection is a follower's, and has been told to move since its pipeline was last empty.
    pub(crate) is_moving: bool,
}

impl FollowerWait {
    /// Whether the fetch with sequence number `seq` may be delayed.
    pub(crate) fn allows_delay(&self, seq: u64, is_pipelined: bool) -> bool {
        seq >= self.newest_seq && !(is_pipelined && (self.timed_out_empty || self.is_moving))
    }

    pub(crate) fn record_fetch(&mut self, request_id: u64) {
        (self.last_fetch, self.acknowledgement_count) = (Some(request_id), 0);
    }

    /// Counts a one-way acknowledgement. Returns false if no follower would send that many between two fetches.
    pub(crate) fn admit_acknowledgement(&mut self) -> bool {
        self.acknowledgement_count = self.acknowledgement_count.saturating_add(1);
        self.acknowledgement_count <= ONE_WAY_ACKS_ACCEPTED_MAX
    }

    /// The request with sequence number `seq` has been delivered. Returns the request id of the fetch whose delay it ends.
    #[inline]
    pub(crate) fn interrupt(&mut self, seq: u64) -> Option<u64> {
        self.newest_seq = self.newest_seq.max(seq);
        self.last_fetch.take()
    }
}
