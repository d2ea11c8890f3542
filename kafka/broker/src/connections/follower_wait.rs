//! Whether the fetches of a follower wait for records.
//!
//! A follower has several in flight on one connection, and the transport hands them out one after the other. If each waited in its turn,
//! a new partition would be asked for only after all these waits. So another kind of request, which overtakes them, ends the wait of
//! all that were sent before it, and a wait that was in vain ends that of all that continue it.

/// Of one connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FollowerWait {
    /// The gather of the last fetch.
    pub(crate) gather: Option<u64>,
    /// The position of the newest request that was handed out.
    hurried_seq: u64,
    /// The last fetch ran out of time without records.
    pub(crate) was_in_vain: bool,
}

impl FollowerWait {
    /// Whether the fetch at this position may wait.
    pub(crate) fn allows(&self, seq: u64, continues: bool) -> bool {
        seq >= self.hurried_seq && !(continues && self.was_in_vain)
    }

    /// A request has come at this position. Returns the gather that may be waiting.
    #[inline]
    pub(crate) fn interrupt(&mut self, seq: u64) -> Option<u64> {
        self.hurried_seq = self.hurried_seq.max(seq);
        self.gather.take()
    }
}
