//! Both sides of Vote (52): pre-votes (KIP-996) and votes. What the winner does next is in `lead`.
//!
//! An election has two rounds. A Prospective replica asks whether a majority would vote for it. It keeps its epoch, so
//! a replica that has merely lost contact cannot depose a healthy leader. Only after winning that round does it become
//! a Candidate, which increments the epoch and requests binding votes.

use std::collections::HashMap;

use protocol::ErrorCode;
use protocol::messages::vote::{NodeEndpoint, PartitionData, PartitionResult, TopicData, TopicResult};
use protocol::messages::{VoteRequest, VoteResponse};

use super::role::Role;
use super::{Origin, Quorum, State};
use crate::in_flight::RequestKind;
use crate::log::OffsetAndEpoch;
use crate::message::{Request, Response, TOPIC, metadata_partition};
use crate::quorum_state::QuorumState;
use crate::voters::ReplicaKey;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Vote {
    Granted,
    Rejected,
}

impl From<bool> for Vote {
    fn from(granted: bool) -> Self {
        if granted { Vote::Granted } else { Vote::Rejected }
    }
}

/// One round of pre-votes or votes. The log, and therefore the voter set, does not change during a round.
#[derive(Clone, Debug)]
pub(super) struct Election {
    pub(super) deadline_ms: u64,
    /// The votes received so far, by node id. It includes this replica's own.
    votes: HashMap<i32, Vote>,
}

impl Election {
    pub(super) fn is_granted_by(&self, voter: ReplicaKey) -> bool {
        self.votes.get(&voter.id) == Some(&Vote::Granted)
    }
}

impl Quorum {
    /// The election timeout. It doubles with each epoch that had no leader, because on a slow disk persisting a vote
    /// can take longer than a short timeout.
    pub(super) fn election_ms(&self) -> u64 {
        let (timeouts, failed_epochs) =
            (self.config.timeouts, self.election_state.epoch.saturating_sub(self.log.end().epoch).clamp(0, 16));
        (timeouts.election_ms << failed_epochs).min(timeouts.election_backoff_ms_max).max(timeouts.election_ms)
    }

    pub(super) fn new_election(&mut self) -> Election {
        // A voter whose removal is not committed yet may be a candidate, but its own vote does not count.
        let own = (self.config.local.id, self.voters().contains(self.config.local).into());
        Election { deadline_ms: self.clock.after_random(self.election_ms()), votes: [own].into() }
    }

    /// Reacts to a timeout: a voter starts a pre-vote round, and an observer looks for the leader.
    pub(super) fn become_prospective_or_unattached(&mut self) {
        if self.can_become_candidate() {
            let election = self.new_election();
            self.transition(self.election_state, Role::Prospective(election));
        } else {
            self.become_unattached(self.election_state);
        }
    }

    /// Starts the vote round, which follows the pre-vote round: increments the epoch and votes for this replica. No
    /// Vote request is sent until both are durable.
    pub(super) fn become_candidate(&mut self) {
        assert!(self.can_become_candidate(), "only voters become candidates");
        self.timeout_extension.became_candidate(self.clock.now.mono_ms);
        let state =
            QuorumState { epoch: self.election_state.epoch + 1, leader_id: None, voted: Some(self.config.local) };
        let election = self.new_election();
        self.transition(state, Role::Candidate(election));
    }

    /// Tallies the current round. Moves on if it is decided or has timed out, and otherwise requests the missing votes.
    pub(super) fn drive_election(&mut self) {
        let (Role::Prospective(election) | Role::Candidate(election)) = &self.role else { return };
        // A majority of the voters wins. `injected_bug!` is for the simulator, and is false in a normal build.
        let is_won = self
            .voters()
            .has_majority(|voter| election.is_granted_by(voter) || marks::injected_bug!("quorum: lead without votes"));

        // A cluster's first election, in which the log is empty, can be configured to require every voter's vote.
        // Otherwise a majority of voters that had lost their disks and formatted new ones could start a second, empty
        // quorum.
        let needs_unanimity = self.config.bootstrap_requires_all_voters() && self.log.end().offset == 0;
        let is_won =
            is_won && (!needs_unanimity || self.voters().iter().all(|voter| election.is_granted_by(voter.key)));

        // The round is lost if there would be no majority even with all outstanding votes.
        let is_lost = !self.voters().has_majority(|voter| election.votes.get(&voter.id) != Some(&Vote::Rejected));
        // The election timeout is extended while disks are slow (`timeout_extension.rs`), but not after a voter has
        // rejected a pre-vote. That voter is not waiting for its disk, and may grant the pre-vote of the next round.
        let is_rejected = self.state() == State::Prospective
            && election.votes.iter().any(|(id, vote)| *vote == Vote::Rejected && *id != self.config.local.id);
        let is_expired =
            self.clock.is_due(election.deadline_ms + if is_rejected { 0 } else { self.timeout_extension_ms() });
        match self.state() {
            State::Prospective if is_won => self.become_candidate(),
            // The pre-vote round has failed. It did not change the epoch, so return to this epoch's leader if one is
            // known: that leader may still be alive.
            State::Prospective if is_lost || is_expired => self.become_follower_or_unattached(),
            State::Candidate if is_won => self.become_leader(&election.clone()),
            // A candidate that has lost also waits for the timeout, whose randomness breaks the tie between rivals.
            State::Candidate if is_expired => self.become_prospective_or_unattached(),
            _ => {
                let mut outstanding = self.voters().keys_without(self.config.local.id);
                outstanding.retain(|voter| !election.votes.contains_key(&voter.id));
                for voter in outstanding {
                    self.send_to_voter(RequestKind::Vote(voter.id), voter.id, |quorum| quorum.vote_request(voter));
                }
            }
        }
    }

    pub(super) fn count_vote(&mut self, voter_id: i32, vote: Vote) {
        if let Role::Prospective(election) | Role::Candidate(election) = &mut self.role {
            election.votes.insert(voter_id, vote);
        }
    }

    /// Handles a Vote request. The response is withheld until the vote is durable.
    pub(super) fn on_vote(&mut self, origin: &Origin, request: &VoteRequest<'_>) -> Result<(), ErrorCode> {
        let partition_request = metadata_partition!(request.topics).ok_or(ErrorCode::InvalidRequest)?;
        let vote = self.decide_vote(request.voter_id, partition_request);
        let leader = self.leader_for(origin, partition_request.replica_id);
        let partition = PartitionResult {
            partition_index: 0,
            error_code: vote.err().map_or(0, ErrorCode::code),
            leader_id: leader.id,
            leader_epoch: leader.epoch,
            vote_granted: vote == Ok(Vote::Granted),
        };
        let topics = vec![TopicResult { topic_name: TOPIC.into(), partitions: vec![partition] }];
        let node_endpoints = leader.endpoints(|node_id, host, port| NodeEndpoint { node_id, host, port });
        self.reply(origin.reply_to, Response::Vote(VoteResponse { error_code: 0, topics, node_endpoints }));
        Ok(())
    }

    /// Decides a vote or pre-vote. Neither node has to be in this replica's voter set, because the requester's log may
    /// have a newer one.
    fn decide_vote(&mut self, voter_id: i32, request: &PartitionData) -> Result<Vote, ErrorCode> {
        let requester = ReplicaKey { id: request.replica_id, directory_id: request.replica_directory_id };
        let requester_end = OffsetAndEpoch { epoch: request.last_offset_epoch, offset: request.last_offset };
        self.check_sender_id_and_epoch(requester.id, request.replica_epoch)?;

        // A candidate has just incremented its epoch, so it cannot have records of that epoch. A prospective one can.
        let last_epoch_max = if request.pre_vote { request.replica_epoch } else { request.replica_epoch - 1 };
        if requester_end.offset < 0 || !(0..=last_epoch_max).contains(&requester_end.epoch) {
            return Err(ErrorCode::InvalidRequest);
        }

        // A higher epoch ends the current one, even if the vote is then rejected.
        if request.replica_epoch > self.election_state.epoch {
            self.enter_epoch(request.replica_epoch);
        }
        assert_eq!(request.replica_epoch, self.election_state.epoch, "a vote is decided in the requester's epoch");
        self.check_receiver(ReplicaKey { id: voter_id, directory_id: request.voter_directory_id })?;

        // Raft's election restriction: the winner must have every committed record, so its log must be at least as up
        // to date as this one. That includes records that this replica has lost, or knows to be committed elsewhere.
        let is_up_to_date = requester_end
            >= self.log_end_before_loss.unwrap_or(self.log.end()).max(self.known_committed_end)
            || marks::injected_bug!("quorum: vote for a shorter log");
        let is_up_to_date = is_up_to_date && (requester_end.offset == 0 || !self.may_have_been_reformatted());
        let granted = match (&self.role, self.election_state.voted) {
            // A leader rejects every vote and pre-vote of its epoch, and a follower rejects pre-votes while its leader
            // is alive.
            (Role::Leader(_), _) => false,
            _ if self.abstains() => false,
            (Role::Follower(follower), _) if follower.has_live_leader() => false,
            // A pre-vote is not binding, so it can be granted to several replicas, and after a vote.
            _ if request.pre_vote => is_up_to_date,
            // This epoch already has a leader, or this replica has voted for itself.
            (Role::Follower(_) | Role::Candidate(_) | Role::Resigned(_), _) => false,
            // There is one vote per epoch. A retry from the same candidate is granted again.
            (_, Some(voted)) => voted.matches(requester),
            (_, None) => self.election_state.leader_id.is_none() && is_up_to_date,
        };

        // Persist the vote. That also restarts the election timeout, which gives the candidate time to win.
        if granted && !request.pre_vote && self.election_state.voted.is_none() {
            self.become_unattached(QuorumState { voted: Some(requester), ..self.election_state });
        }
        if granted && !request.pre_vote {
            assert!(
                self.election_state.voted.is_some_and(|voted| voted.matches(requester)),
                "a granted vote is recorded"
            );
        }

        // The followers of a failed leader time out together. If two of them won their pre-vote rounds, each would vote
        // for itself and split the vote. So this replica abandons its own round after granting a pre-vote to a rival
        // with a longer log or a lower node id.
        let is_preferred = requester_end > self.log.end() || requester.id < self.config.local.id;
        if granted && request.pre_vote && is_preferred && self.state() == State::Prospective {
            self.become_unattached(self.election_state);
        }
        Ok(granted.into())
    }

    /// Whether this replica has an empty log, and so may be a voter whose disk was replaced. Formatting with the
    /// initial voters gives the new disk the old directory id, so the leader may have counted acknowledgements that
    /// this replica has forgotten. Unlike in Kafka, such a replica votes only for a candidate whose log is empty too.
    ///
    /// While all voters run, this cannot block an election: with an odd number of them, either the voters with records or the
    /// voters with empty logs form a majority, and can elect a leader among themselves. With an even number of voters
    /// the restriction is not applied: any two majorities then share at least two voters, so a shared voter that has
    /// kept its log still rejects a stale candidate.
    fn may_have_been_reformatted(&self) -> bool {
        self.log.end().offset == 0 && self.kraft_version() > 0 && self.voters().iter().count() % 2 == 1
    }

    fn vote_request(&self, voter: ReplicaKey) -> Request<'static> {
        let partition = PartitionData {
            partition_index: 0,
            replica_epoch: self.election_state.epoch,
            replica_id: self.config.local.id,
            replica_directory_id: self.config.local.directory_id,
            voter_directory_id: voter.directory_id,
            last_offset_epoch: self.log.end().epoch,
            last_offset: self.log.end().offset,
            pre_vote: self.state() == State::Prospective,
        };
        let topics = vec![TopicData { topic_name: TOPIC.into(), partitions: vec![partition] }];
        Request::Vote(VoteRequest { cluster_id: self.cluster_id(), voter_id: voter.id, topics })
    }
}
