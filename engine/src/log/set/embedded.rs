//! Operations that only the embedded API needs. A broker has other replicas and an operator for the same problems.

use super::LogSet;
use crate::log::config::LogId;
use crate::log::maintenance::retention::{Candidate, choose};

impl LogSet {
    /// Rolls an active segment of at least `bytes_min` that begins below the log start offset, so that it can be
    /// deleted.
    pub(crate) fn roll_below_start(&mut self, id: LogId, bytes_min: u64) {
        let Some(log) = self.logs.get_mut(id).filter(|log| log.status.is_stable()) else { return };
        let start = log.offsets.first_readable();
        if log.segments.back().is_some_and(|active| active.base < start && active.bytes >= bytes_min) {
            log.roll(self.wall);
            self.run_queue.push(log);
        }
    }

    /// Applies retention to an unwritable log, which [`LogSet::check_retention`] skips. It cannot roll, so its last
    /// file stays.
    pub(crate) fn apply_retention_to_unwritable(&mut self, id: LogId) {
        let Some(log) = self.logs.get(id).filter(|log| log.status.is_unwritable()) else { return };

        // The timestamps of a corrupt segment may be unknown. The next segment's largest timestamp is then used.
        let mut candidates = Vec::new();
        let mut max_timestamp = -1;
        for segment in log.segments.iter().rev() {
            if segment.max_timestamp >= 0 {
                max_timestamp = segment.max_timestamp;
            }
            let is_deletable = segment.end <= log.offsets.durable();
            candidates.push(Candidate { bytes: segment.bytes, max_timestamp, is_deletable });
        }
        candidates.reverse();

        let expired = choose(&candidates, self.wall, &log.config).remove;
        if let Some(start) = log.segments.iter().take(expired).next_back().map(|segment| segment.end) {
            self.advance_log_start(id, start);
        }
    }

    /// Whether the latest checkpoint has failed, and its retry is yet to begin.
    pub(crate) fn has_checkpoint_failed(&self) -> bool {
        self.dirs.iter().any(|dir| dir.checkpoint.needs_retry())
    }
}
