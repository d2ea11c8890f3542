//! The state Leader: appends, the high watermark, check quorum. Its requests are in `serve_*` and `change_voters`.

use std::collections::HashMap;

use protocol::batch::{BatchView, patch};

use super::Quorum;
use super::change_voters::{Change, NOT_LEADER};
use super::election::Election;
use super::progress::{Replicas, of_majority};
use super::role::Role;
use super::serve_fetch::Fetch;
use super::storage::Then;
use crate::clock::Now;
use crate::control::ControlBatch;
use crate::disk::DiskOp;
use crate::in_flight::Purpose;
use crate::log::LogError;
use crate::quorum_state::QuorumState;
use crate::voters::{ReplicaKey, Voter};

/// Why a batch was not appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// This node was not announced as the leader of that epoch, or no longer is.
    #[error("this node does not lead the quorum in epoch {0}")]
    NotLeader(i32),
    /// Control records are the machine's own.
    #[error("expected exactly one batch of data records")]
    NotOneDataBatch,
    /// The batch is damaged or too large.
    #[error(transparent)]
    Invalid(#[from] LogError),
}

#[derive(Debug, Default)]
pub(super) struct Leader {
    /// The offset of this epoch's LeaderChange.
    epoch_start_offset: i64,
    elected_ms: u64,
    /// `None` until the LeaderChange is committed.
    pub(super) high_watermark: Option<i64>,
    pub(super) replicas: Replicas,
    pub(super) waiting_fetches: Vec<Fetch>,
    pub(super) change: Option<Change>,
    /// What static voters have said of themselves, by id, for an upgrade of `kraft.version`.
    pub(super) reported_voters: HashMap<i32, Voter>,
}

impl Quorum {
    /// Appends one batch, whose offset and epoch are filled in here, and gives its end offset.
    ///
    /// It is committed if [`Effect::Committed`](crate::Effect) reaches that offset before the next `Effect::Leader`.
    /// Otherwise only the log tells whether it survived.
    pub fn append(&mut self, now: Now, epoch: i32, mut batch: Vec<u8>) -> Result<i64, AppendError> {
        self.event(now, |quorum| {
            if epoch != quorum.state.epoch || !quorum.may_append() {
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

    /// The host may write only on top of all that earlier leaders wrote (KAFKA-15345).
    pub(super) fn may_append(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if self.applied_offset > leader.epoch_start_offset)
    }

    pub(super) fn become_leader(&mut self, election: &Election) {
        assert_eq!(self.lost_end, None, "a replica that lacks acknowledged records never leads");
        let id = self.config.local.id;
        let leader = Leader {
            epoch_start_offset: self.log.end().offset,
            elected_ms: self.clock.now.mono_ms,
            ..Leader::default()
        };
        self.transition(QuorumState { leader_id: Some(id), ..self.state }, Role::Leader(Box::new(leader)));
        self.leader_endpoints = self.config.endpoints.clone();
        let mut batch = self.control_batch().leader_change(id, self.voters(), |voter| election.is_granted_by(voter));
        let membership = self.log.membership();
        if let (0, Some(voters)) = (membership.since_offset, &membership.voters) {
            // The bootstrap snapshot is never sent, so its voters reach other replicas through the log.
            batch = batch.kraft_version(membership.kraft_version).voters(voters);
        }
        self.append_control(batch);
    }

    pub(super) fn drive_leader(&mut self) {
        self.raise_high_watermark();
        self.drive_change();
        self.wake_fetches();
        let Role::Leader(leader) = &self.role else { return };
        let (local, timeouts) = (self.config.local, self.config.timeouts);
        let heard_ms = |voter: ReplicaKey| leader.replicas.progress(voter).fetched.map(|then| then.mono_ms);
        let majority_ms =
            of_majority(self.voters(), |voter| if voter.names(local) { Some(u64::MAX) } else { heard_ms(voter) });
        let is_cut_off = !self.is_only_voter()
            && self.clock.poll(
                majority_ms.unwrap_or(leader.elected_ms)
                    + timeouts.check_quorum_ms()
                    + self.slack.for_followers_ms(self.clock.now.mono_ms),
            );
        let is_removed =
            !self.voters().contains(local) && leader.high_watermark >= Some(self.log.membership().since_offset);
        if is_cut_off || is_removed {
            return self.become_resigned();
        }
        let mut silent = self.voters().keys_without(local.id);
        silent.retain(|voter| heard_ms(*voter).is_none_or(|ms| self.clock.poll(ms + timeouts.begin_epoch_ms())));
        for voter in silent {
            self.send_to_voter(Purpose::BeginEpoch(voter.id), voter.id, |quorum| quorum.begin_epoch_request(voter));
        }
    }

    /// Answers all that waited for a leader that this node no longer is (KAFKA-10677).
    pub(super) fn dismiss(&mut self, leader: Leader) {
        for fetch in &leader.waiting_fetches {
            self.answer_with_records(fetch, Vec::new());
        }
        if let Some(change) = leader.change {
            self.answer_change(&change.requester, Err(NOT_LEADER));
        }
    }

    pub(super) fn control_batch(&self) -> ControlBatch {
        ControlBatch::new(self.log.end().offset, self.state.epoch, self.clock.now.wall_ms)
    }

    pub(super) fn append_control(&mut self, batch: ControlBatch) {
        assert_eq!(self.append_as_leader(batch.build()), Ok(()), "a control batch of our own");
    }

    fn append_as_leader(&mut self, batch: Vec<u8>) -> Result<(), LogError> {
        self.log.append(&BatchView::parse(&batch)?.0)?;
        self.disk.push(DiskOp::Append(batch), Then::Nothing);
        Ok(())
    }

    /// Kafka's leader counts what it has written. This one counts what it has flushed, as every other voter does.
    fn raise_high_watermark(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        let flushed = |voter: ReplicaKey| {
            if voter.names(self.config.local) || marks::planted!("quorum: commit without a majority") {
                Some(self.flushed_offset)
            } else {
                leader.replicas.progress(voter).end_offset
            }
        };
        // Records of earlier epochs on a majority can still be overwritten, until one of this epoch is (KAFKA-12619).
        if let Some(offset) =
            of_majority(self.log.voters(), flushed).filter(|offset| *offset > leader.epoch_start_offset)
        {
            self.high_watermark = self.high_watermark.max(offset);
            leader.high_watermark = Some(self.high_watermark);
        }
    }
}
