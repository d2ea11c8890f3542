//! When each partition is audited. Its turn is a phase of the wall clock, so restarts and elections neither skip nor repeat it.

use crate::io::Now;
use crate::partition::PartitionKey;

/// With the default interval, a shard looks for due partitions once per minute, but not in its first ten minutes.
const SCANS_PER_INTERVAL: u64 = 1440;
const SCANS_SKIPPED: u64 = 10;
const SCAN_MS_MIN: u64 = 50;

/// Times are monotonic milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    /// Later jumps of the wall clock are ignored, because they would make all partitions due at once.
    started: Now,
    scanned_ms: u64,
}

/// The time between two scans, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scan {
    from_ms: u64,
    to_ms: u64,
    interval_ms: u64,
}

impl Schedule {
    pub(super) fn new(now: Now) -> Schedule {
        Schedule { started: now, scanned_ms: now.mono_ms }
    }

    pub(super) fn due_ms(&self, interval_ms: u64) -> u64 {
        let pause_ms = scan_pause_ms(interval_ms);
        self.scanned_ms.saturating_add(pause_ms).max(self.started.mono_ms.saturating_add(SCANS_SKIPPED * pause_ms))
    }

    pub(super) fn scan(&mut self, now_ms: u64, interval_ms: u64) -> Scan {
        let started = self.started;
        let wall_ms = |mono_ms: u64| started.wall_ms.unsigned_abs() + mono_ms.saturating_sub(started.mono_ms);
        Scan { from_ms: wall_ms(std::mem::replace(&mut self.scanned_ms, now_ms)), to_ms: wall_ms(now_ms), interval_ms }
    }
}

impl Scan {
    /// The number of the partition's round, if that has begun.
    pub(super) fn due_round(&self, key: PartitionKey) -> Option<u64> {
        let seed = (u128::from_be_bytes(key.topic.0) as u64).wrapping_add(key.index.unsigned_abs().into());
        let phase_ms = (seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 24) % self.interval_ms;
        let round = |ms: u64| (ms + phase_ms) / self.interval_ms;
        (round(self.from_ms) < round(self.to_ms)).then(|| round(self.to_ms))
    }
}

pub(super) fn scan_pause_ms(interval_ms: u64) -> u64 {
    (interval_ms / SCANS_PER_INTERVAL).max(SCAN_MS_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_is_due_once_per_day_although_its_node_restarts_hourly() {
        const HOUR_MS: u64 = 3_600_000;
        let (mut counts, mut busiest) = ([0; 240], 0);
        for hour in 0..24 {
            let mut schedule = Schedule::new(Now { mono_ms: 7, wall_ms: (hour * HOUR_MS) as i64 });
            let scan = schedule.scan(7 + HOUR_MS, 24 * HOUR_MS);
            let is_due =
                |index: &i32| scan.due_round(PartitionKey { topic: protocol::Uuid([9; 16]), index: *index }).is_some();
            let due = Vec::from_iter((0..240).filter(is_due));
            due.iter().for_each(|index| counts[*index as usize] += 1);
            busiest = busiest.max(due.len());
        }
        assert!(counts == [1; 240] && busiest <= 25, "{counts:?} {busiest}");
    }
}
