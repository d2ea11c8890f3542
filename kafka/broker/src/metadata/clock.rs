//! The time that a node acts on, and whether it may delete anything by it. `cluster::clock` finds out; the result reaches all shards
//! with the image.
//!
//! The cluster's time is kept as an offset from the monotonic clock. So a jump of the system clock has no effect even before the next
//! comparison has found it.

use super::MetadataImage;
use crate::io::Now;
use crate::limits::CLOCK_TOLERANCE_MS;

/// What a node knows of the time on which the majority of the nodes agrees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClusterTime {
    /// No other clock has confirmed a time yet.
    #[default]
    Unknown,
    /// There is no clock to compare with: the others run Kafka or a release before 0.4, or are not brokers.
    Unchecked,
    /// It is so many milliseconds ahead of the monotonic clock.
    Known { offset_ms: i64 },
}

/// A node's view of its clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClockHealth {
    pub(crate) time: ClusterTime,
    /// The system clock differs from the cluster's time, or the nodes agree on none.
    pub(crate) is_skewed: bool,
    /// This broker has waited too long for another clock to compare with.
    pub(crate) is_unconfirmed: bool,
}

/// Notices when the time that a node acts on moves forward at once, as it does when a wrong clock first meets the cluster's time.
#[derive(Debug, Default)]
pub(crate) struct ForwardJumps {
    previous: Option<Now>,
    /// In monotonic milliseconds.
    last_jump_ms: Option<u64>,
}

impl ForwardJumps {
    /// Returns how many milliseconds ago the last jump was noticed.
    pub(crate) fn note(&mut self, now: Now) -> Option<u64> {
        let previous = self.previous.replace(now)?;
        let latest_ms = now.mono_ms.saturating_sub(previous.mono_ms) + CLOCK_TOLERANCE_MS;
        if now.wall_ms > previous.wall_ms.saturating_add_unsigned(latest_ms) {
            self.last_jump_ms = Some(now.mono_ms);
        }
        Some(now.mono_ms.saturating_sub(self.last_jump_ms?))
    }
}

impl MetadataImage {
    /// The time to act on, given the system's clocks. The system's time counts unless it is far from the cluster's.
    #[inline]
    #[doc(hidden)]
    pub fn time(&self, system: Now) -> Now {
        let ClockHealth { time: ClusterTime::Known { offset_ms }, is_skewed, .. } = self.health().clock else {
            return system;
        };
        if marks::injected_bug!("node: act on its own clock until a comparison") {
            return system;
        }

        let cluster_ms = offset_ms.saturating_add_unsigned(system.mono_ms);
        Now { wall_ms: trusted_wall_ms(system.wall_ms, cluster_ms, is_skewed), ..system }
    }

    /// Whether this node's clock is good enough to delete by.
    fn trusts_clock(&self) -> bool {
        let ClockHealth { time, is_skewed, .. } = self.health().clock;
        (time != ClusterTime::Unknown && !is_skewed)
            || !self.has_local_peers()
            || marks::injected_bug!("node: delete by a clock that no peer has confirmed")
    }

    /// Whether records, offsets, producers and transactional ids expire, and logs are compacted.
    pub(crate) fn permits_expiry(&self) -> bool {
        self.trusts_clock() && !self.is_recovering()
    }
}

/// A clock that is beyond the tolerance is ignored. Limiting it to the tolerance would still move the node's time by that much.
#[inline]
fn trusted_wall_ms(system_ms: i64, cluster_ms: i64, is_skewed: bool) -> i64 {
    if is_skewed || system_ms.abs_diff(cluster_ms) > CLOCK_TOLERANCE_MS { cluster_ms } else { system_ms }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_beyond_the_tolerance_does_not_move_the_time() {
        let times = [0, 939_999, 940_000, 1_060_000, 1_060_001].map(|ms| trusted_wall_ms(ms, 1_000_000, false));
        assert_eq!(times, [1_000_000, 1_000_000, 940_000, 1_060_000, 1_000_000]);
        assert_eq!(trusted_wall_ms(1_000_001, 1_000_000, true), 1_000_000);
    }

    #[test]
    fn only_a_jump_forward_beyond_the_tolerance_counts() {
        let mut jumps = ForwardJumps::default();
        let times = [(0, 0), (100_000, 160_000), (101_000, -500_000), (102_000, 0), (105_000, 3_000)];
        let ages = times.map(|(mono_ms, wall_ms)| jumps.note(Now { mono_ms, wall_ms }));
        assert_eq!(ages, [None, None, None, Some(0), Some(3_000)]);
    }
}
