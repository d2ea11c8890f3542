//! Drives a follower's log to a [`CrashPoint`]. `follower` then crashes it.

use super::Run;
use crate::logs::step::CrashPoint;
use crate::logs::violation::Violation;
use engine::log::LogId;

/// The time in which a slow disk usually completes its pending operations, in milliseconds.
const SETTLE_MS: u64 = 600;

impl Run {
    pub(super) fn prepare_crash_point(&mut self, point: CrashPoint, name: &str, id: LogId) -> Result<(), Violation> {
        match point {
            CrashPoint::TornOffset => {
                let bytes = u64::from((self.logs[name].end + 20).ilog(256) + 1).min(5);
                // The first batch may roll the segment, and then does not end at the intended position.
                (0..2)
                    .try_for_each(|_| self.append_as_follower(name, id, |next, _| next.of_decoys(1, 0, 8 - bytes)))?;
                self.wait(SETTLE_MS)?;
                self.append_as_follower(name, id, |next, rng| next.any(rng, 1 << (8 * bytes)))
            }
            CrashPoint::OldBlockFollows => {
                let gap = self.rng.below(2) as i64;
                self.leave_files_to_recycle(name, id)?;
                self.fill_segment(name, id, gap)?;
                self.wait(SETTLE_MS)?;
                self.append_as_follower(name, id, |next, _| next.of_decoys(gap, 0, 0))
            }
            CrashPoint::AfterEmptying => {
                self.leave_files_to_recycle(name, id)?;
                self.restart_log_at(name, id, 1)?;
                self.wait(SETTLE_MS)?;
                self.fill_segment(name, id, 0)
            }
            CrashPoint::CheckpointInCut => {
                self.append_as_follower(name, id, |next, rng| next.any(rng, 9))?;
                self.wait(SETTLE_MS)?;
                let (start, end) = (self.logs[name].start, self.logs[name].end);
                if start + 1 < end - 5 {
                    self.shard().set().advance_log_start(id, start + 1);
                    self.shard().set().truncate_suffix(id, end - 5);
                    self.model(name).truncating_to = Some(end - 5);
                }
                Ok(())
            }
            CrashPoint::AfterKill => {
                self.restart_log_at(name, id, 0)?;
                (0..self.rng.below(6)).try_for_each(|_| self.turn())?;
                self.crash(false)?;
                let Some(&id) = self.ids.get(name).filter(|_| !self.logs[name].deleting) else { return Ok(()) };
                self.append_as_follower(name, id, |next, rng| next.any(rng, 0))?;
                self.wait(SETTLE_MS)
            }
        }
    }

    /// Truncates the log fully, and appends a first batch at `offset`.
    fn restart_log_at(&mut self, name: &str, id: LogId, offset: i64) -> Result<(), Violation> {
        self.truncate_fully(name, id, 0)?;
        self.wait(2 * SETTLE_MS)?;
        self.append_as_follower(name, id, |next, rng| next.any(rng, offset))
    }

    fn leave_files_to_recycle(&mut self, name: &str, id: LogId) -> Result<(), Violation> {
        (0..2).try_for_each(|_| self.fill_segment(name, id, 0))?;
        self.wait(SETTLE_MS)?;
        self.shard().set().advance_log_start(id, i64::MAX);
        self.wait(SETTLE_MS)
    }

    /// Appends batches of one sector less than a block until one of them begins a segment.
    fn fill_segment(&mut self, name: &str, id: LogId, gap: i64) -> Result<(), Violation> {
        for _ in 0..20 {
            let end = self.logs[name].end;
            self.append_as_follower(name, id, |next, _| next.of_decoys(gap, 6, 0))?;
            if self.shard().set().segments(id).last().is_some_and(|&(base, _, _)| base == end) {
                break;
            }
        }
        Ok(())
    }
}
