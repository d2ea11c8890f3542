//! What a replica knows to be committed, beyond its own log.
//!
//! Raft relies on a voter remembering what it has acknowledged, which a voter restored from a backup does not. But
//! every legitimate winner of an election has all committed records. So a voter that has learned of committed records
//! from any node can reject the candidates that lack them, without ever rejecting a candidate that Raft would allow to
//! win.

use super::{Quorum, State};
use crate::clock::Now;
use crate::forced::FORCED_RECOVERY_EPOCH_INCREMENT;
use crate::log::{Comparison, OffsetAndEpoch};

impl Quorum {
    /// The end of the last batch in this log that is known to be committed.
    pub fn committed_end(&self) -> OffsetAndEpoch {
        self.log.batch_boundary_at_or_below(self.high_watermark).unwrap_or_default()
    }

    /// Whether a batch of this log, or the snapshot at its start, ends at `end`.
    pub fn has_batch_end(&self, end: OffsetAndEpoch) -> bool {
        self.log.batch_boundary_at_or_below(end.offset) == Some(end)
    }

    /// Reports that another node knows the log to be committed up to `end`.
    ///
    /// Until its own log is that up to date, this replica does not become a candidate, and votes only for candidates
    /// whose logs are.
    pub fn learn_committed(&mut self, now: Now, end: OffsetAndEpoch) {
        if end > self.known_committed_end.max(self.log.end()) {
            self.handle_event(now, |quorum| {
                quorum.record_committed_end(end);
                quorum.withdraw_candidacy();
            });
        }
    }

    /// The end of the committed log as other nodes have reported it, or `None` once this replica's own log has reached
    /// it.
    pub fn unfetched_committed_end(&self) -> Option<OffsetAndEpoch> {
        Some(self.known_committed_end).filter(|end| *end > self.log.end())
    }

    /// Whether this replica is the leader, but lacks records that a replica in `epoch` knows to be committed up to
    /// `end`.
    ///
    /// Returns false after [`force_voters`](crate::force_voters), which may discard such records, and if only a
    /// snapshot covers `end`.
    pub fn is_leader_missing_committed(&self, epoch: i32, end: OffsetAndEpoch) -> bool {
        self.state() == State::Leader
            && epoch <= self.election_state.epoch
            && !self.has_forced_recovery_since(end.epoch)
            && self.diverges_from(end)
    }

    /// Whether the epoch has risen so far since `epoch` that a forced recovery, and not elections, must be the cause.
    fn has_forced_recovery_since(&self, epoch: i32) -> bool {
        self.election_state.epoch.saturating_sub(epoch) >= FORCED_RECOVERY_EPOCH_INCREMENT / 2
    }

    /// Whether a log that ends at `end` has records that this one lacks. Returns false if only a snapshot covers `end`.
    pub fn diverges_from(&self, end: OffsetAndEpoch) -> bool {
        end.offset > 0 && matches!(self.log.compare(end), Comparison::Diverging(_))
    }

    /// Suspends or resumes voting and candidacy. The host suspends them while another process has this node's
    /// `node.id`.
    pub fn abstain(&mut self, now: Now, is_abstaining: bool) {
        if is_abstaining != self.is_abstaining {
            self.handle_event(now, |quorum| {
                quorum.is_abstaining = is_abstaining;
                quorum.withdraw_candidacy();
            });
        }
    }

    pub(super) fn record_committed_end(&mut self, end: OffsetAndEpoch) {
        if !marks::injected_bug!("quorum: ignore what other nodes know to be committed") {
            self.known_committed_end = self.known_committed_end.max(end);
        }
    }

    /// A sole voter never abstains, because no other node could become the leader.
    pub(super) fn abstains(&self) -> bool {
        self.is_abstaining && !self.is_only_voter()
    }

    fn withdraw_candidacy(&mut self) {
        if matches!(self.state(), State::Prospective | State::Candidate) && !self.can_become_candidate() {
            self.become_unattached(self.election_state);
        }
    }
}
