//! Decides when to warn that there is no active controller. Time in which this process was paused does not count,
//! because it could not have heard from one. The text of the warning is in `heartbeats.rs`.

use crate::io::Timer;
use crate::limits::{CONTROLLER_WAIT_MS, REPLICA_CHECK_MS};

/// The interval between warnings.
const WARN_INTERVAL_MS: u64 = 60_000;

/// The replica check wakes a running shard twice in this time, so a longer time between two calls is a pause.
const PAUSE_MS_MIN: u64 = 2 * REPLICA_CHECK_MS;

/// Whenever the timers run, call [`NoControllerWarning::postpone`] if there is an active controller, and
/// [`NoControllerWarning::poll`] if not. Times are in monotonic milliseconds.
#[derive(Debug)]
pub(super) struct NoControllerWarning {
    due_ms: u64,
    /// The time of the last call.
    checked_ms: u64,
}

impl NoControllerWarning {
    pub(super) fn new(now_ms: u64) -> NoControllerWarning {
        NoControllerWarning { due_ms: now_ms + CONTROLLER_WAIT_MS, checked_ms: now_ms }
    }

    /// Restarts the wait for a controller.
    pub(super) fn postpone(&mut self, now_ms: u64) {
        *self = NoControllerWarning::new(now_ms);
    }

    /// Returns whether to warn now.
    pub(super) fn poll(&mut self, timer: &mut Timer) -> bool {
        let elapsed_ms = timer.now_ms.saturating_sub(std::mem::replace(&mut self.checked_ms, timer.now_ms));
        if elapsed_ms > PAUSE_MS_MIN {
            // One usual interval counts, so that a node that stalls again and again still warns eventually.
            self.due_ms += elapsed_ms - REPLICA_CHECK_MS;
        }

        let is_due = timer.is_due(self.due_ms);
        if is_due {
            self.due_ms = timer.after(WARN_INTERVAL_MS);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of the warnings of a node that last had a controller at 0, and runs at these times.
    fn warnings(times_ms: impl Iterator<Item = u64>) -> Vec<u64> {
        let mut warning = NoControllerWarning::new(0);
        times_ms.filter(|&now_ms| warning.poll(&mut Timer { now_ms, wake_ms: u64::MAX })).collect()
    }

    fn running(from_ms: u64, to_ms: u64) -> impl Iterator<Item = u64> {
        (from_ms..=to_ms).step_by(REPLICA_CHECK_MS as usize)
    }

    #[test]
    fn a_running_node_warns_after_the_wait_and_then_every_minute() {
        assert_eq!(warnings(running(0, 130_000)), [5_000, 65_000, 125_000]);
    }

    #[test]
    fn a_pause_does_not_count_as_time_without_a_controller() {
        assert_eq!(warnings(running(40_000, 50_000)), [44_500]);
        assert_eq!(warnings(running(0, 2_000).chain(running(40_000, 50_000))), [42_500]);
        assert_eq!(warnings(running(0, 6_000).chain(running(100_000, 160_000))), [5_000, 158_500]);
    }

    #[test]
    fn a_node_that_keeps_stalling_still_warns() {
        assert_eq!(warnings((0..=30_000).step_by(2_000)), [20_000]);
    }

    #[test]
    fn a_pause_before_the_last_contact_does_not_delay_the_warning() {
        let mut warning = NoControllerWarning::new(0);
        warning.postpone(40_000);
        let first = running(40_000, 100_000).find(|&now_ms| warning.poll(&mut Timer { now_ms, wake_ms: u64::MAX }));
        assert_eq!(first, Some(45_000));
    }
}
