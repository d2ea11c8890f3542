//! The Leader state: appends, the high watermark and check quorum. The requests that a leader serves are in
//! `serve_fetch`, `serve_snapshot` and `change_voters`.

use std::collections::HashMap;

use protocol::batch::{BatchView, patch};

use super::Quorum;
use super::change_voters::{Change, NOT_LEADER};
use super::election::Election;
use super::progress::{Replicas, majority_value};
use super::role::Role;
use super::serve_fetch::Fetch;
use super::storage::Completion;
use crate::clock::Now;
use crate::control::ControlBatch;
use crate::disk::DiskOp;
use crate::in_flight::RequestKind;
use crate::log::LogError;
use crate::quorum_state::QuorumState;
use crate::voters::{ReplicaKey, Voter};

/// Why a batch was not appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// This node has not been reported to the host as the leader of that epoch, or is no longer its leader.
    #[error("this node does not lead the quorum in epoch {0}")]
    NotLeader(i32),
    /// The bytes are not exactly one non-empty data batch. Only the state machine writes control records.
    #[error("expected exactly one batch of data records")]
    NotOneDataBatch,
    /// The batch is corrupt or too large.
    #[error(transparent)]
    Invalid(#[from] LogError),
}

#[derive(Debug, Default)]
pub(super) struct Leader {
    /// The offset of this epoch's LeaderChange record.
    epoch_start_offset: i64,
    elected_ms: u64,
    /// `None` until the LeaderChange record is committed.
    pub(super) high_watermark: Option<i64>,
    pub(super) replicas: Replicas,
    pub(super) waiting_fetches: Vec<Fetch>,
    pub(super) change: Option<Change>,
    /// What static voters have reported in UpdateRaftVoter, by node id. An upgrade of `kraft.version` needs it.
    pub(super) reported_voters: HashMap<i32, Voter>,
}

impl Quorum {
    /// Appends one batch and returns its end offset. The base offset and the leader epoch are assigned here.
    ///
    /// The batch is committed if [`Effect::Committed`](crate::Effect) reaches that offset before the next
    /// `Effect::Leader`. Otherwise only the log shows whether it survived.
    pub fn append(&mut self, now: Now, epoch: i32, mut batch: Vec<u8>) -> Result<i64, AppendError> {
        self.handle_event(now, |quorum| {
            if epoch != quorum.election_state.epoch || !quorum.may_append() {
                return Err(AppendError::NotLeader(epoch));
            }
            let (view, rest) = BatchView::parse(&batch).map_err(LogError::from)?;
            if view.is_control() || view.record_count() == 0 || !rest.is_empty() {
                return Err(AppendError::NotOneDataBatch);
            }
            patch(&mut batch, quorum.log.end().offset, epoch);
            quorum.append_as_leader(batch)?;
            Ok(quorum.log.end().offset)
        })
    }

    /// The host may append only after it has applied everything that earlier leaders wrote (KAFKA-15345).
    pub(super) fn may_append(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if self.applied_offset > leader.epoch_start_offset)
    }

    pub(super) fn become_leader(&mut self, election: &Election) {
        assert_eq!(self.state(), super::State::Candidate, "only a candidate wins an election");
        assert_eq!(self.log_end_before_loss, None, "a replica that lacks acknowledged records never leads");
        let id = self.config.local.id;
        let leader = Leader {
            epoch_start_offset: self.log.end().offset,
            elected_ms: self.clock.now.mono_ms,
            ..Leader::default()
        };
        self.transition(QuorumState { leader_id: Some(id), ..self.election_state }, Role::Leader(Box::new(leader)));
        self.leader_endpoints = self.config.endpoints.clone();

        // Begin the epoch with a LeaderChange record. Committing it also commits the records of earlier epochs, without
        // waiting for the host to append anything.
        let mut batch = self.control_batch().leader_change(id, self.voters(), |voter| election.is_granted_by(voter));
        let membership = self.log.membership();
        if let (0, Some(voters)) = (membership.since_offset, &membership.voters) {
            // The bootstrap snapshot is never replicated, so its voter set reaches other replicas through the log.
            batch = batch.kraft_version(membership.kraft_version).voters(voters);
        }
        self.append_control(batch);
    }

    pub(super) fn drive_leader(&mut self) {
        // Advance the high watermark first, because a new high watermark can complete a voter change and the waiting
        // fetches.
        self.advance_high_watermark();
        self.drive_voter_change();
        self.complete_fetches();
        let Role::Leader(leader) = &self.role else { return };
        let (local, timeouts) = (self.config.local, self.config.timeouts);

        // Check quorum: a leader resigns if no majority has fetched recently. Otherwise a partitioned leader would go
        // on serving stale metadata, and its remaining followers would go on rejecting pre-votes.
        let last_fetch_ms = |voter: ReplicaKey| leader.replicas.progress(voter).fetched.map(|time| time.mono_ms);
        let majority_fetch_ms =
            majority_value(
                self.voters(),
                |voter| if voter.matches(local) { Some(u64::MAX) } else { last_fetch_ms(voter) },
            );
        let has_lost_quorum = !self.is_only_voter()
            && self.clock.is_due(
                majority_fetch_ms.unwrap_or(leader.elected_ms)
                    + timeouts.check_quorum_ms()
                    + self.timeout_extension.check_quorum_extension_ms(self.clock.now.mono_ms),
            );

        // A leader that has been removed from the voter set stays until that removal is committed.
        let is_removed =
            !self.voters().contains(local) && leader.high_watermark >= Some(self.log.membership().since_offset);
        if has_lost_quorum || is_removed {
            return self.become_resigned();
        }

        // Followers pull, so a voter that does not know the leader never fetches. Send BeginQuorumEpoch to each voter
        // that has not fetched in this epoch, or not recently.
        let mut not_fetching = self.voters().keys_without(local.id);
        not_fetching
            .retain(|voter| last_fetch_ms(*voter).is_none_or(|ms| self.clock.is_due(ms + timeouts.begin_epoch_ms())));
        for voter in not_fetching {
            self.send_to_voter(RequestKind::BeginEpoch(voter.id), voter.id, |quorum| quorum.begin_epoch_request(voter));
        }
    }

    /// Responds with an error to every request that was waiting when this node lost the leadership (KAFKA-10677).
    pub(super) fn fail_pending_requests(&mut self, leader: Leader) {
        for fetch in &leader.waiting_fetches {
            self.respond_with_records(fetch, Vec::new());
        }
        if let Some(change) = leader.change {
            self.respond_to_voter_change(&change.requester, Err(NOT_LEADER));
        }
    }

    pub(super) fn control_batch(&self) -> ControlBatch {
        ControlBatch::new(self.log.end().offset, self.election_state.epoch, self.clock.now.wall_ms)
    }

    pub(super) fn append_control(&mut self, batch: ControlBatch) {
        assert_eq!(self.append_as_leader(batch.build()), Ok(()), "the leader's own control batch is valid");
    }

    fn append_as_leader(&mut self, batch: Vec<u8>) -> Result<(), LogError> {
        assert_eq!(self.state(), super::State::Leader, "only the leader writes new batches");
        self.log.append(&BatchView::parse(&batch)?.0)?;
        self.disk.push(DiskOp::Append(batch), Completion::Nothing);
        Ok(())
    }

    /// Advances the high watermark to the highest offset that a majority of the voters has flushed.
    ///
    /// Kafka's leader counts its own records towards the majority once it has written them. This leader counts them
    /// only once it has flushed them, like any other voter.
    fn advance_high_watermark(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        let flushed = |voter: ReplicaKey| {
            if voter.matches(self.config.local) || marks::injected_bug!("quorum: commit without a majority") {
                Some(self.flushed_offset)
            } else {
                leader.replicas.progress(voter).end_offset
            }
        };
        // Records of earlier epochs can be overwritten even if a majority has them, until a record of this epoch is on
        // a majority too (KAFKA-12619).
        if let Some(offset) =
            majority_value(self.log.voters(), flushed).filter(|offset| *offset > leader.epoch_start_offset)
        {
            // The offset that a majority has reached can decrease, after a voter change or if a voter loses its log.
            // The high watermark must never decrease.
            self.high_watermark = self.high_watermark.max(offset);
            leader.high_watermark = Some(self.high_watermark);
        }
    }
}
