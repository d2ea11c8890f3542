//! Transient conditions of the disk under one replica. They clear without a repair, unlike its
//! [`Health`](super::status::Health).

/// How long a move between log directories counts as in progress after it was last seen. When a move restarts or gets
/// another destination, it has no future log until the old one is deleted. This period amply covers that time.
const MOVE_GRACE_MS: u64 = 600_000;

/// The conditions are independent of each other.
#[derive(Debug, Default)]
pub(crate) struct DiskState {
    /// The log directory's free space is down to the reserved minimum, so produces are refused.
    is_full: bool,
    /// Storage has refused an append to a replicated partition for any reason but being busy, or has dropped a follower's records
    /// that it could not write.
    has_append_failed: bool,
    /// The last read from disk failed.
    has_read_failed: bool,
    /// The replica neither copies records nor rejoins the ISR, because its disk was full at the last replica check and the ISR is large
    /// enough without it.
    stays_out_of_isr: bool,
    /// Until this monotonic time in milliseconds, storage may be moving the log to another directory.
    moving_until_ms: u64,
}

impl DiskState {
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(crate) fn cannot_append(&self) -> bool {
        self.is_full || self.has_append_failed
    }

    pub(crate) fn has_read_failed(&self) -> bool {
        self.has_read_failed
    }

    pub(crate) fn stays_out_of_isr(&self) -> bool {
        self.stays_out_of_isr
    }

    pub(crate) fn may_be_moving(&self, now_ms: u64) -> bool {
        now_ms < self.moving_until_ms
    }

    pub(crate) fn update_full(&mut self, is_full: bool) {
        self.is_full = is_full;
    }

    /// Returns true unless an earlier failure is still on record.
    pub(crate) fn record_append_failure(&mut self) -> bool {
        !std::mem::replace(&mut self.has_append_failed, true)
    }

    /// More records have become durable, or the replica has left the ISR and so has nothing to report.
    #[inline]
    pub(crate) fn clear_append_failure(&mut self) {
        self.has_append_failed = false;
    }

    pub(crate) fn record_read_failure(&mut self) {
        self.has_read_failed = true;
    }

    pub(crate) fn clear_read_failure(&mut self) {
        self.has_read_failed = false;
    }

    pub(crate) fn stay_out_of_isr(&mut self) {
        debug_assert!(self.is_full);
        self.stays_out_of_isr = true;
    }

    pub(crate) fn allow_isr_membership(&mut self) {
        self.stays_out_of_isr = false;
    }

    /// A move to another directory has begun, or is still under way.
    pub(crate) fn record_move(&mut self, now_ms: u64) {
        self.moving_until_ms = now_ms + MOVE_GRACE_MS;
    }
}
