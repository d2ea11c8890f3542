//! The timeout for partial frames, which closes a peer that trickles bytes (a slowloris). Time during which reading is
//! paused does not count against the peer.

use crate::limits::{FRAME_BYTES_PER_MS_MIN, FRAME_GRACE_MS, STALLED_BYTES_PER_MS, STALLED_MS};
use engine::time::Mono;

/// Tracks the progress of a channel's partial frame.
///
/// ```text
///  first byte     the deadline moves by 1 ms per FRAME_BYTES_PER_MS_MIN bytes received,
///    |--- grace ----------|····▶|···▶|      but never beyond one grace period from now
/// ```
/// A receive that fills a buffer reports no progress until it completes, so it is allowed the time that filling may
/// take.
#[derive(Clone, Copy, Debug, Default)]
pub struct FrameTimeout {
    /// When the frame's first byte arrived; `None` between frames.
    begun_at: Option<Mono>,
    /// The deadline for more bytes.
    due_at: Mono,
    /// When the pending receive was started.
    receive_started_at: Mono,
    /// The bytes that the pending receive waits for before it completes.
    fill_bytes: u64,
    /// Reading has been paused since the last receive was started.
    is_paused: bool,
}

impl FrameTimeout {
    /// Records a receive of `bytes`. `has_partial_frame` says that a partial frame remains, and `is_new_frame` that it
    /// is a new one.
    pub fn received(&mut self, bytes: usize, has_partial_frame: bool, is_new_frame: bool, now: Mono) {
        let latest = now.plus_millis(FRAME_GRACE_MS);
        match self.begun_at {
            _ if !has_partial_frame => self.begun_at = None,
            Some(_) if !is_new_frame => {
                self.due_at = self.due_at.plus_millis(bytes as u64 / FRAME_BYTES_PER_MS_MIN).min(latest);
            }
            _ => (self.begun_at, self.due_at) = (Some(now), latest),
        }
    }

    /// Records the start of a receive, which completes only after `fill_bytes` if that is not 0.
    pub fn on_receive_started(&mut self, fill_bytes: usize, now: Mono) {
        if std::mem::take(&mut self.is_paused) {
            self.due_at = now.plus_millis(FRAME_GRACE_MS);
        }
        (self.receive_started_at, self.fill_bytes) = (now, fill_bytes as u64);
    }

    /// Records that reading is paused. The next receive gets a new grace period.
    pub fn pause(&mut self) {
        self.is_paused = true;
    }

    /// When the partial frame's first byte arrived, if there is one.
    pub fn begun_at(&self) -> Option<Mono> {
        self.begun_at
    }

    /// When the frame times out unless more of it arrives.
    pub fn deadline(&self) -> Mono {
        self.due_at.max(self.receive_started_at.plus_millis(self.fill_bytes / FRAME_BYTES_PER_MS_MIN))
    }

    /// Whether the frame misses the stricter deadline that applies under memory pressure.
    pub fn is_stalled(&self, now: Mono) -> bool {
        let is_due = self.due_at <= now.plus_millis(FRAME_GRACE_MS - STALLED_MS);
        let is_filled_at = self.receive_started_at.plus_millis(self.fill_bytes / STALLED_BYTES_PER_MS);
        self.begun_at.is_some() && !self.is_paused && is_due && is_filled_at <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Mono {
        Mono(0).plus_millis(ms)
    }

    /// When a frame that starts at 0 and receives `bytes` per second times out, in milliseconds.
    fn timed_out_at(bytes: usize) -> Option<u64> {
        let mut timeout = FrameTimeout::default();
        timeout.received(1, true, true, at(0));
        (1..1000).map(|second| second * 1000).find(|now| {
            let is_late = timeout.deadline() <= at(*now);
            timeout.received(bytes, true, false, at(*now));
            is_late
        })
    }

    #[test]
    fn only_a_frame_below_the_minimum_rate_times_out() {
        assert_eq!(timed_out_at(0), Some(FRAME_GRACE_MS));
        assert_eq!(timed_out_at(1), Some(FRAME_GRACE_MS));
        assert_eq!(timed_out_at(8_000), Some(2 * FRAME_GRACE_MS - 1000), "half as fast as it must be");
        assert_eq!(timed_out_at(16_000), None);
        assert_eq!(timed_out_at(1_000_000), None);
    }

    #[test]
    fn a_new_frame_gets_a_new_grace_period() {
        let mut timeout = FrameTimeout::default();
        timeout.received(1, true, true, at(0));
        timeout.received(500, true, true, at(29_000));
        assert_eq!((timeout.begun_at(), timeout.deadline()), (Some(at(29_000)), at(59_000)));
        timeout.received(500, false, true, at(30_000));
        assert_eq!(timeout.begun_at(), None);
    }

    #[test]
    fn a_filling_receive_extends_the_deadline() {
        let mut timeout = FrameTimeout::default();
        timeout.received(32 << 10, true, true, at(0));
        timeout.on_receive_started(2 << 20, at(0));
        assert_eq!(timeout.deadline(), at(131_072));
        assert!(!timeout.is_stalled(at(STALLED_MS - 1)) && timeout.is_stalled(at(STALLED_MS)));
        timeout.on_receive_started(8 << 20, at(0));
        assert!(!timeout.is_stalled(at(STALLED_MS)), "8 MiB at 3 Mbit/s take longer");
    }

    #[test]
    fn paused_time_does_not_count() {
        let mut timeout = FrameTimeout::default();
        timeout.received(1, true, true, at(0));
        timeout.pause();
        assert!(!timeout.is_stalled(at(29_000)));
        timeout.on_receive_started(0, at(29_000));
        assert_eq!(timeout.deadline(), at(59_000));
        assert!(!timeout.is_stalled(at(38_999)) && timeout.is_stalled(at(39_000)));
    }
}
