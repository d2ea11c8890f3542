//! Detects clock skew on one node. The controller compares the clocks of all nodes, and returns the result, a
//! [verdict](crate::controller::clocks), in each heartbeat response. The consequences of skew are in
//! [`metadata::clock`](crate::metadata::clock).

use crate::controller::clocks::{Reading, Verdict};
use crate::io::Now;
use crate::limits::CLOCK_TOLERANCE_MS;
use crate::metadata::clock::{ClockHealth, ClusterTime};

/// The skew state changes only after this many milliseconds. When all clocks are set at once, they differ until each
/// has been read again.
const SETTLE_MS: u64 = 3_000;
/// How long a verdict is valid, in milliseconds.
const VERDICT_MS: u64 = 10_000;
/// After this many milliseconds, a broker reports that it has no clock to compare with.
const UNCONFIRMED_MS: u64 = 30_000;
/// The cluster time is corrected in steps of at least this many milliseconds, because each correction goes to all
/// shards.
const STEP_MS: u64 = 5_000;

/// Calling order: [`ClockWatch::handle_verdict`] for each verdict, and [`ClockWatch::check_health`] in each iteration
/// of the event loop.
#[derive(Debug, Default)]
pub(crate) struct ClockWatch {
    health: ClockHealth,
    /// The last verdict that compared several clocks, and when it expires in monotonic milliseconds.
    verdict: Option<(Verdict, u64)>,
    /// When `is_skewed` changes, unless the clock is back where it was by then.
    change_ms: Option<u64>,
    /// Since when expiration has been suspended because there is no second clock to compare with.
    waiting_since_ms: Option<u64>,
}

impl ClockWatch {
    /// Handles the verdict on the clock reading that was sent at `sent_ms`.
    pub(crate) fn handle_verdict(&mut self, verdict: Verdict, sent_ms: u64, now_ms: u64) {
        // This process was paused, so the time in the verdict is stale.
        if now_ms.saturating_sub(sent_ms) > VERDICT_MS {
            return;
        }

        let time = &mut self.health.time;
        match (verdict, *time) {
            (Verdict::Agreed { wall_ms }, ClusterTime::Known { offset_ms }) => {
                let measured_ms = wall_ms.saturating_sub_unsigned(now_ms);
                if measured_ms.abs_diff(offset_ms) >= STEP_MS {
                    *time = ClusterTime::Known { offset_ms: measured_ms };
                }
            }
            (Verdict::Agreed { wall_ms }, _) => {
                *time = ClusterTime::Known { offset_ms: wall_ms.saturating_sub_unsigned(now_ms) };
                self.change_ms = Some(now_ms);
            }
            (Verdict::Unchecked, _) => *time = ClusterTime::Unchecked,
            (Verdict::Split | Verdict::NoPeer, ClusterTime::Unchecked) => *time = ClusterTime::Unknown,
            (Verdict::Split | Verdict::NoPeer, _) => {}
        }
        if verdict != Verdict::NoPeer {
            self.verdict = Some((verdict, now_ms + VERDICT_MS));
        }
    }

    /// The clock's health, given the system's clocks.
    pub(crate) fn check_health(&mut self, system: Now) -> ClockHealth {
        self.verdict.take_if(|(_, until_ms)| *until_ms <= system.mono_ms);
        let mut ahead_ms = self.ahead_ms(system).filter(|ms| ms.unsigned_abs() > CLOCK_TOLERANCE_MS);
        if ahead_ms.is_some() && self.verdict.is_none() {
            // The monotonic clock may have been paused, as on a suspended machine, and there is no recent verdict to
            // check it against.
            (self.health.time, ahead_ms) = (ClusterTime::Unknown, None);
        }

        let is_split = matches!(self.verdict, Some((Verdict::Split, _)));
        if (is_split || ahead_ms.is_some()) == self.health.is_skewed {
            self.change_ms = None;
        } else if *self.change_ms.get_or_insert(system.mono_ms + SETTLE_MS) <= system.mono_ms {
            (self.health.is_skewed, self.change_ms) = (!self.health.is_skewed, None);
            self.log_change(ahead_ms.filter(|_| !is_split));
        }
        self.health
    }

    /// Call it before [`ClockWatch::check_health`]. `needs_peer` is whether this is a broker with other nodes in
    /// its cluster.
    pub(crate) fn record_wait_for_peer(&mut self, needs_peer: impl FnOnce() -> bool, now_ms: u64) {
        let is_waiting = self.health.time == ClusterTime::Unknown && !self.health.is_skewed && needs_peer();
        self.waiting_since_ms = self.waiting_since_ms.or(Some(now_ms)).filter(|_| is_waiting);
        let is_unconfirmed = self.waiting_since_ms.is_some_and(|ms| now_ms >= ms + UNCONFIRMED_MS);
        if !std::mem::replace(&mut self.health.is_unconfirmed, is_unconfirmed) && is_unconfirmed {
            tracing::warn!(
                "no other node confirms this broker's clock, so it suspends time-based retention and compaction. Start the other \
                 brokers, or unregister those that will not return"
            );
        }
    }

    /// The clock reading for the next heartbeat. Without a majority it is unknown which clock is wrong, so the reading
    /// reports no skew, and the controller moves no partition leaders.
    pub(crate) fn reading(&self, system: Now) -> Reading {
        let has_clock_skew = self.health.is_skewed
            && matches!(self.verdict, Some((Verdict::Agreed { .. }, _)))
            && self.ahead_ms(system).is_some_and(|ms| ms.unsigned_abs() > CLOCK_TOLERANCE_MS / 2);
        Reading { system, has_clock_skew }
    }

    /// How far the system clock is ahead of the cluster's time.
    fn ahead_ms(&self, system: Now) -> Option<i64> {
        let ClusterTime::Known { offset_ms } = self.health.time else { return None };
        Some(system.wall_ms.saturating_sub(offset_ms.saturating_add_unsigned(system.mono_ms)))
    }

    fn log_change(&self, ahead_ms: Option<i64>) {
        match ahead_ms {
            _ if self.health.time == ClusterTime::Unknown && !self.health.is_skewed => {}
            _ if !self.health.is_skewed => tracing::info!("this node's clock agrees with the other nodes' again"),
            Some(ms) => {
                marks::reached!("node: its clock was outvoted");
                tracing::error!(
                    "this node's clock is {} s {} the other nodes'. It uses their time, hands over its leaderships, and suspends \
                     time-based retention and compaction. Synchronize the clock",
                    ms.unsigned_abs() / 1_000,
                    if ms > 0 { "ahead of" } else { "behind" }
                );
            }
            None => tracing::error!(
                "the nodes' clocks differ by more than {} s, and no majority agrees. Time-based retention and compaction are \
                 suspended. Synchronize the clocks",
                CLOCK_TOLERANCE_MS / 1_000
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START_MS: i64 = 1_700_000_000_000;
    const DAY_MS: i64 = 86_400_000;

    #[derive(Default)]
    struct Node {
        watch: ClockWatch,
        now_ms: u64,
    }

    impl Node {
        /// Runs for `seconds` with the clock `ahead_ms` ahead. Returns whether it is then skewed, and whether it is
        /// outvoted.
        fn run(&mut self, seconds: u64, ahead_ms: i64, verdict: fn(i64) -> Verdict) -> (bool, bool) {
            let mut result = (false, false);
            for _ in 0..seconds {
                self.now_ms += 1_000;
                let true_ms = START_MS + self.now_ms.cast_signed();
                let system = Now { mono_ms: self.now_ms, wall_ms: true_ms + ahead_ms };
                self.watch.handle_verdict(verdict(true_ms), self.now_ms, self.now_ms);
                result = (self.watch.check_health(system).is_skewed, self.watch.reading(system).has_clock_skew);
            }
            result
        }
    }

    fn agreed(wall_ms: i64) -> Verdict {
        Verdict::Agreed { wall_ms }
    }

    #[test]
    fn a_clock_jump_is_skew_after_a_delay_and_a_wrong_clock_at_startup_at_once() {
        let mut node = Node::default();
        assert_eq!(node.run(5, 59_000, agreed), (false, false));
        assert_eq!(node.run(2, DAY_MS, agreed), (false, false));
        assert_eq!(node.run(2, DAY_MS, agreed), (true, true));
        assert_eq!(node.run(4, 0, agreed), (false, false));
        assert_eq!(Node::default().run(1, -DAY_MS, agreed), (true, true));
    }

    #[test]
    fn without_a_majority_the_last_agreed_time_stays_and_no_node_is_outvoted() {
        let mut node = Node::default();
        node.run(1, 0, agreed);
        assert_eq!(node.run(60, DAY_MS, |_| Verdict::Split), (true, false));
        assert_eq!(node.watch.health.time, ClusterTime::Known { offset_ms: START_MS });
    }

    #[test]
    fn without_peers_the_time_stays_known_until_the_clock_jumps() {
        let mut node = Node::default();
        node.run(1, 0, agreed);
        node.run(60, 0, |_| Verdict::NoPeer);
        assert_eq!(node.watch.health.time, ClusterTime::Known { offset_ms: START_MS });
        node.run(1, DAY_MS, |_| Verdict::NoPeer);
        assert_eq!(node.watch.health.time, ClusterTime::Unknown);
    }

    #[test]
    fn a_verdict_from_before_a_long_pause_is_ignored() {
        let mut watch = ClockWatch::default();
        watch.handle_verdict(agreed(START_MS), 0, 600_000);
        assert_eq!(watch.health.time, ClusterTime::Unknown);
    }
}
