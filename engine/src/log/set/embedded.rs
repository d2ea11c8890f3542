//! What only the library API needs of a set. A broker has replicas and an operator for the same problems.

use super::LogSet;
use crate::log::config::LogId;
use crate::log::maintenance::retention::{Candidate, choose};
use crate::log::state::Health;

impl LogSet {
    /// Rolls an active segment of at least `bytes_min` that begins below the log's start, so that it can be deleted.
    pub(crate) fn roll_below_start(&mut self, id: LogId, bytes_min: u64) {
        let wall = self.wall;
        let Some(log) = self.log_mut(id).filter(|log| matches!(log.health, Health::Good | Health::Short { .. })) else {
            return;
        };
        if log.segments.back().is_some_and(|active| active.base < log.start && active.bytes >= bytes_min) {
            log.roll(wall);
            self.mark_dirty(id);
        }
    }

    /// Applies retention to a fenced log, which [`LogSet::check_retention`] skips. It cannot roll, so its last file stays.
    pub(crate) fn apply_retention_to_fenced(&mut self, id: LogId) {
        let Some(log) = self.log(id).filter(|log| matches!(log.health, Health::Fenced)) else { return };

        // Damage may hide a segment's timestamps. It is no newer than the next segment.
        let mut candidates = Vec::new();
        let mut max_timestamp = -1;
        for segment in log.segments.iter().rev() {
            if segment.max_timestamp >= 0 {
                max_timestamp = segment.max_timestamp;
            }
            candidates.push(Candidate { bytes: segment.bytes, max_timestamp, durable: segment.end <= log.durable });
        }
        candidates.reverse();

        let expired = choose(&candidates, self.wall, &log.config).remove;
        if let Some(start) = log.segments.iter().take(expired).next_back().map(|segment| segment.end) {
            self.advance_start(id, start);
        }
    }

    /// Whether the latest checkpoint has failed, and its retry is yet to begin.
    pub(crate) fn has_checkpoint_failed(&self) -> bool {
        self.dirs.iter().any(|dir| dir.checkpoint_failed.get() && !dir.checkpointing.get())
    }
}
