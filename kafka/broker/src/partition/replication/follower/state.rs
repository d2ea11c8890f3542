//! What a follower knows of its leader, and when it may fetch again.

use crate::io::Offset;
use crate::limits::FETCH_BACKOFF_MS_MIN;

/// The longest pause while the log is busy. It bounds the delay that is added once the log accepts appends again.
const PAUSE_MS_MAX: u64 = 160;

/// A follower's state in one leader epoch. Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Follower {
    /// The highest high watermark that the leader has sent.
    leader_high_watermark: Offset,
    /// That high watermark, limited to the part of the log that is known to match the leader's.
    committed: Offset,
    /// The leader has served one of its fetches.
    has_reached_leader: bool,
    /// The leader's log start offset, if that lies inside the batch with which this empty log will begin. The log must start at
    /// that batch's base offset, but a fetch there would be out of range.
    min_fetch_offset: Offset,
    /// The time of the last append, while the log is a *fresh copy*: replicated from this leader since it was empty, without a long
    /// pause. Such a log cannot have missed a tombstone, so it accepts the offset gaps of compaction unchecked.
    fresh_append_ms: Option<u64>,
    /// The leader's `lost_segments_start`: where its log would start if it had not lost its oldest segments. Only a
    /// leader with such a loss includes a log start offset in an OFFSET_OUT_OF_RANGE response.
    leader_lost_segments_start: Option<Offset>,
    /// The length of the last backoff; 0 after a success.
    backoff_ms: u64,
    backoff_until_ms: u64,
    /// The current series of consecutive errors has been logged.
    has_warned: bool,
}

impl Follower {
    /// The state after a full truncation.
    pub(super) fn starting_at(min_fetch_offset: Offset) -> Follower {
        Follower { min_fetch_offset, ..Follower::default() }
    }

    /// The state after the partition that an observer replicates has changed its leader.
    pub(crate) fn under_new_leader(self) -> Follower {
        Follower::starting_at(self.min_fetch_offset)
    }

    /// The offset to which this replica's high watermark may advance, if its log is durable up to `durable`.
    pub(crate) fn committed_offset(&self, durable: Offset) -> Offset {
        self.committed.min(durable)
    }

    pub(crate) fn has_reached_leader(&self) -> bool {
        self.has_reached_leader
    }

    pub(super) fn leader_high_watermark(&self) -> Offset {
        self.leader_high_watermark
    }

    pub(super) fn min_fetch_offset(&self) -> Offset {
        self.min_fetch_offset
    }

    pub(super) fn fresh_append_ms(&self) -> Option<u64> {
        self.fresh_append_ms
    }

    pub(super) fn leader_lost_segments_start(&self) -> Option<Offset> {
        self.leader_lost_segments_start
    }

    pub(super) fn backoff_until_ms(&self) -> u64 {
        self.backoff_until_ms
    }

    /// The leader has sent its high watermark, and the two logs match below `matching_end`.
    pub(super) fn record_high_watermark(&mut self, high_watermark: Offset, matching_end: Offset) {
        self.has_reached_leader = true;
        self.leader_high_watermark = self.leader_high_watermark.max(high_watermark);
        self.committed = self.committed.max(high_watermark.min(matching_end));
    }

    /// The leader has returned OFFSET_OUT_OF_RANGE with this log start offset, which is normally -1.
    pub(super) fn record_out_of_range(&mut self, log_start: Offset) {
        self.leader_lost_segments_start = Some(log_start).filter(|start| start.0 >= 0);
    }

    /// The log is still a fresh copy after an append at `now_ms`.
    pub(super) fn continue_fresh_copy(&mut self, now_ms: u64) {
        self.fresh_append_ms = Some(now_ms);
    }

    /// The log is no longer a fresh copy, so offset gaps in fetched batches are checked for missed tombstones.
    pub(super) fn end_fresh_copy(&mut self) {
        self.fresh_append_ms = None;
    }

    pub(crate) fn handle_truncation(&mut self, log_end: Offset) {
        self.committed = self.committed.min(log_end);
    }

    /// Delays the next fetch briefly, without counting an error. The pauses grow until a batch is appended, because each
    /// fetch downloads the same records again.
    pub(super) fn pause(&mut self, now_ms: u64) {
        self.backoff_ms = (self.backoff_ms * 2).clamp(FETCH_BACKOFF_MS_MIN, PAUSE_MS_MAX);
        self.backoff_until_ms = now_ms + self.backoff_ms;
    }

    /// Delays the next fetch exponentially. Returns true if the caller should log a warning: once per series of errors,
    /// after the backoff has reached its maximum.
    pub(super) fn back_off(&mut self, backoff_ms_max: u64, now_ms: u64) -> bool {
        let should_warn = self.backoff_ms == backoff_ms_max && !std::mem::replace(&mut self.has_warned, true);
        self.backoff_ms = (self.backoff_ms * 2).max(FETCH_BACKOFF_MS_MIN).min(backoff_ms_max);
        self.backoff_until_ms = now_ms + self.backoff_ms;
        should_warn
    }

    pub(super) fn reset_backoff(&mut self) {
        (self.backoff_ms, self.has_warned) = (0, false);
    }

    /// The cause of the failed fetches is gone, so the next one need not wait.
    pub(super) fn cancel_backoff(&mut self) {
        (self.backoff_ms, self.backoff_until_ms) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_a_batch_is_appended() {
        let mut follower = Follower::default();
        let pauses_ms = [(); 7].map(|()| {
            follower.pause(0);
            follower.backoff_until_ms()
        });
        assert_eq!(pauses_ms, [5, 10, 20, 40, 80, 160, 160]);

        follower.reset_backoff();
        follower.pause(0);
        assert_eq!(follower.backoff_until_ms(), 5);
    }
}
