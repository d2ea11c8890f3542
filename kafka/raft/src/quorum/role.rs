//! The six states and their transitions. Each state's behaviour is in `election`, `lead`, `epoch` or `follow`.
//!
//! ```text
//!  Unattached ─timeout─► Prospective ─pre-votes─► Candidate ─votes─► Leader ─► Resigned ─timeout─► Unattached
//!                          ▲ │ lost ▲                │ timeout                                     in the next epoch
//!    Follower ─timeout─────┘ │      └────────────────┘
//!       ▲────────────────────┘
//! ```
//!
//! In every state, a higher epoch leads to Follower, or to Unattached if its leader is unknown.

use super::election::Election;
use super::epoch::Resigned;
use super::follow::Follower;
use super::lead::Leader;
use super::storage::Completion;
use super::{Quorum, Shutdown};
use crate::alarm::AlarmKind;
use crate::disk::DiskOp;
use crate::quorum_state::QuorumState;
use crate::voters::Endpoints;

/// The state of a replica, under Kafka's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The replica is looking for the leader. It may have voted in this epoch.
    Unattached,
    /// The replica is requesting pre-votes, without incrementing its epoch.
    Prospective,
    /// The replica has incremented its epoch, has voted for itself, and is requesting votes.
    Candidate,
    /// The replica has won the election of this epoch.
    Leader,
    /// The replica was the leader of this epoch, and cannot lead it again.
    Resigned,
    /// The replica is fetching from the leader.
    Follower,
}

/// A [`State`] together with the data that is valid only in it.
#[derive(Debug)]
pub(super) enum Role {
    Unattached { deadline_ms: u64 },
    Prospective(Election),
    Candidate(Election),
    Leader(Box<Leader>),
    Resigned(Resigned),
    Follower(Follower),
}

impl Quorum {
    /// The current state, for metrics and logs. Use [`leader`](Self::leader) to decide whether the host may append.
    pub fn state(&self) -> State {
        match self.role {
            Role::Unattached { .. } => State::Unattached,
            Role::Prospective(_) => State::Prospective,
            Role::Candidate(_) => State::Candidate,
            Role::Leader(_) => State::Leader,
            Role::Resigned(_) => State::Resigned,
            Role::Follower(_) => State::Follower,
        }
    }

    /// Derives the initial state from `quorum-state` and the log.
    pub(super) fn initialize_role(&mut self) {
        let local = self.config.local;
        if self.log.end().epoch > self.election_state.epoch {
            // `quorum-state` is missing or older than the log.
            self.enter_epoch(self.log.end().epoch);
        } else if self.election_state.leader_id == Some(local.id) {
            // A leader never resumes its epoch: followers may hold records of that epoch which this disk has lost
            // (KAFKA-10527).
            self.become_resigned();
        } else if let Some(leader_id) = self.election_state.leader_id {
            self.leader_endpoints = self.endpoints_of(leader_id);
            self.become_follower_or_unattached();
        } else if self.election_state.voted.is_some_and(|voted| voted.matches(local)) && self.can_become_candidate() {
            // This replica has voted for itself, so it continues its candidacy in the same epoch.
            self.role = Role::Candidate(self.new_election());
        }

        // A sole voter cannot disrupt another leader, so it skips the election timeout and the pre-vote.
        if self.is_only_voter() && self.can_become_candidate() {
            self.become_candidate();
        }
    }

    /// Whether this replica is a majority by itself, according to the latest voter set.
    pub fn is_only_voter(&self) -> bool {
        self.voters().has_majority(|voter| voter.matches(self.config.local))
    }

    /// Whether this replica may request pre-votes and votes.
    ///
    /// Unlike in Kafka, a removed voter may do so until it knows that its removal is committed, although its own vote
    /// does not count. Otherwise two voters deadlock when only the removed voter has the removal record: the removed
    /// voter rejects the other voter, whose log is shorter, and never becomes a candidate itself.
    pub(super) fn can_become_candidate(&self) -> bool {
        let local = self.config.local;
        let needs_no_listener = self.is_only_voter() && self.config.static_voters.contains(local);
        let has_uncommitted_removal = self.log.membership().since_offset > self.high_watermark
            && self.log.previous_voters().is_some_and(|voters| voters.contains(local));

        (self.voters().contains(local) || has_uncommitted_removal)
            // This replica must have refetched the records that it acknowledged and then lost.
            && self.log_end_before_loss.is_none()
            // This replica must have the records that other nodes know to be committed.
            && self.unfetched_committed_end().is_none()
            // After a forced recovery, the host may first install a newer log.
            && !self.is_candidacy_suspended
            // No other running process may have this node's `node.id`.
            && !self.abstains()
            // Followers must be able to reach this replica.
            && (!self.config.endpoints.is_empty() || needs_no_listener)
            && self.shutdown == Shutdown::NotRequested
            // There must be a next epoch.
            && self.election_state.epoch < i32::MAX
    }

    /// The only place where `election_state` changes. It discards the in-flight requests, so their responses are
    /// ignored. That guarantees that a pre-vote is never counted as a vote, and that a fetch response refers to the
    /// current log.
    pub(super) fn transition(&mut self, state: QuorumState, role: Role) {
        self.in_flight.discard_all();
        let role = std::mem::replace(&mut self.role, role);
        self.persist_election_state(state);
        if let Role::Leader(leader) = role {
            self.fail_pending_requests(*leader);
        }
    }

    /// Records an epoch and its leader that a peer has reported, without following that leader yet.
    pub(super) fn observe_leader(&mut self, epoch: i32, leader_id: Option<i32>) -> Result<(), AlarmKind> {
        if epoch > self.election_state.epoch {
            self.enter_epoch(epoch);
        }
        match (leader_id, self.election_state.leader_id) {
            (Some(got), Some(expected)) if got != expected => {
                return Err(AlarmKind::TwoLeaders { epoch, got, expected });
            }
            // A reported leader with this node's own id is not recorded. If this replica does not remember leading,
            // that leader was this node before its disk was replaced.
            (Some(id), None) if id != self.config.local.id => {
                self.become_unattached(QuorumState { leader_id, ..self.election_state });
                self.leader_endpoints = self.endpoints_of(id);
            }
            _ => {}
        }
        Ok(())
    }

    /// Moves to a higher epoch, without a leader or a vote. A running election timeout is not reset, so that a
    /// candidate that cannot win does not keep a candidate with a longer log from starting an election.
    pub(super) fn enter_epoch(&mut self, epoch: i32) {
        let state = QuorumState { epoch, leader_id: None, voted: None };
        match self.role {
            Role::Unattached { deadline_ms }
            | Role::Prospective(Election { deadline_ms, .. })
            | Role::Candidate(Election { deadline_ms, .. }) => self.transition(state, Role::Unattached { deadline_ms }),
            Role::Leader(_) | Role::Resigned(_) | Role::Follower(_) => self.become_unattached(state),
        }
    }

    pub(super) fn become_unattached(&mut self, state: QuorumState) {
        let deadline_ms = self.clock.after_random(self.election_ms());
        self.transition(state, Role::Unattached { deadline_ms });
    }

    /// Whether another node is the leader of this epoch, and its address is known.
    pub(super) fn can_follow(&self) -> bool {
        self.election_state.leader_id.is_some_and(|id| id != self.config.local.id) && self.leader_address().is_some()
    }

    pub(super) fn become_follower_or_unattached(&mut self) {
        if self.can_follow() {
            self.transition(
                self.election_state,
                Role::Follower(Follower::new(self.clock.after(self.config.timeouts.fetch_ms))),
            );
        } else {
            self.become_unattached(self.election_state);
        }
    }

    /// Replaces `election_state` and queues its write. Requests and responses are withheld until that write is durable.
    fn persist_election_state(&mut self, state: QuorumState) {
        let old = std::mem::replace(&mut self.election_state, state);
        if state == old {
            return;
        }

        // Raft's election safety: an epoch has at most one leader, a replica votes once in it, and epochs only
        // increase.
        if state.epoch == old.epoch {
            assert!(
                old.leader_id.is_none() || old.leader_id == state.leader_id,
                "two leaders in one epoch: {old:?}, {state:?}"
            );
            assert!(old.voted.is_none() || old.voted == state.voted, "two votes in one epoch: {old:?}, {state:?}");
        } else {
            assert!(state.epoch > old.epoch, "the epoch decreases: {old:?}, {state:?}");
            self.leader_endpoints = Endpoints::default();
        }
        // Flush the log first. A candidate that restarts keeps the votes that it was granted, so it must still have the
        // log that won them.
        self.flush();
        self.disk.push(DiskOp::SaveState(state.text(self.kraft_version(), self.voters())), Completion::Nothing);
    }

    fn endpoints_of(&self, id: i32) -> Endpoints {
        self.voters().by_id(id).map(|voter| voter.endpoints.clone()).unwrap_or_default()
    }
}
