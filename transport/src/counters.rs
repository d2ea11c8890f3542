//! A transport's counters, for metrics and tests. They include every byte that it copies.

/// Monotonic counters since the transport was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransportCounters {
    /// Receives that returned data.
    pub receives: u64,
    /// Bytes received.
    pub received_bytes: u64,
    /// Complete frames received.
    pub frames: u64,
    /// Bytes copied from receive buffers into a partial frame's buffer.
    pub moved_bytes: u64,
    /// Bytes of small frames that were copied so that they do not pin a receive buffer.
    pub kept_bytes: u64,
    /// Connections that migrated to another shard, including straight after the accept.
    pub moved_away: u64,
    /// Responses queued for sending.
    pub answers: u64,
    /// Sends. Each batches the responses that are ready on its channel.
    pub sends: u64,
    /// Bytes sent.
    pub sent_bytes: u64,
}

impl TransportCounters {
    /// Counts bytes of frames that were copied out of a receive buffer, which they would have pinned.
    #[inline]
    pub fn record_frame_copy(&mut self, bytes: usize) {
        self.kept_bytes += bytes as u64;
    }

    /// Counts bytes that were copied from receive buffers into a partial frame's buffer.
    #[inline]
    pub fn record_copied(&mut self, bytes: u64) {
        self.moved_bytes += bytes;
    }

    /// Counts responses that were queued for sending.
    #[inline]
    pub fn record_responses(&mut self, count: u64) {
        self.answers += count;
    }

    /// Counts a connection that has migrated to another shard.
    #[inline]
    pub fn record_migration(&mut self) {
        self.moved_away += 1;
    }
}

impl std::iter::Sum for TransportCounters {
    fn sum<I: Iterator<Item = TransportCounters>>(all: I) -> TransportCounters {
        all.fold(TransportCounters::default(), |sum, one| TransportCounters {
            receives: sum.receives + one.receives,
            received_bytes: sum.received_bytes + one.received_bytes,
            frames: sum.frames + one.frames,
            moved_bytes: sum.moved_bytes + one.moved_bytes,
            kept_bytes: sum.kept_bytes + one.kept_bytes,
            moved_away: sum.moved_away + one.moved_away,
            answers: sum.answers + one.answers,
            sends: sum.sends + one.sends,
            sent_bytes: sum.sent_bytes + one.sent_bytes,
        })
    }
}
