//! Vote (52), asked and answered: pre-votes (KIP-996) and votes. What the winner does is in `lead`.

use std::collections::HashMap;

use protocol::ErrorCode;
use protocol::messages::vote::{NodeEndpoint, PartitionData, PartitionResult, TopicData, TopicResult};
use protocol::messages::{VoteRequest, VoteResponse};

use super::role::Role;
use super::{Origin, Quorum, State};
use crate::in_flight::Purpose;
use crate::log::OffsetAndEpoch;
use crate::message::{Request, Response, TOPIC, the_partition};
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

/// One round of pre-votes or of votes. The log, and with it the voters, stands still meanwhile.
#[derive(Clone, Debug)]
pub(super) struct Election {
    pub(super) deadline_ms: u64,
    /// By node id.
    votes: HashMap<i32, Vote>,
}

impl Election {
    pub(super) fn is_granted_by(&self, voter: ReplicaKey) -> bool {
        self.votes.get(&voter.id) == Some(&Vote::Granted)
    }
}

impl Quorum {
    /// It doubles with each epoch that had no leader: on a slow disk, votes take longer to save than a short timeout lasts.
    pub(super) fn election_ms(&self) -> u64 {
        let (timeouts, wasted) =
            (self.config.timeouts, self.state.epoch.saturating_sub(self.log.end().epoch).clamp(0, 16));
        (timeouts.election_ms << wasted).min(timeouts.election_backoff_ms_max).max(timeouts.election_ms)
    }

    pub(super) fn new_election(&mut self) -> Election {
        let own = (self.config.local.id, self.voters().contains(self.config.local).into());
        Election { deadline_ms: self.clock.after_random(self.election_ms()), votes: [own].into() }
    }

    /// After a timeout: a voter asks for pre-votes, an observer looks for the leader.
    pub(super) fn stand_or_search(&mut self) {
        if self.may_stand() {
            let election = self.new_election();
            self.transition(self.state, Role::Prospective(election));
        } else {
            self.become_unattached(self.state);
        }
    }

    pub(super) fn become_candidate(&mut self) {
        assert!(self.may_stand(), "only voters become candidates");
        self.slack.became_candidate(self.clock.now.mono_ms);
        let state = QuorumState { epoch: self.state.epoch + 1, leader_id: None, voted: Some(self.config.local) };
        let election = self.new_election();
        self.transition(state, Role::Candidate(election));
    }

    pub(super) fn drive_election(&mut self) {
        let (Role::Prospective(election) | Role::Candidate(election)) = &self.role else { return };
        let is_won = self
            .voters()
            .has_majority(|voter| election.is_granted_by(voter) || marks::planted!("quorum: lead without votes"));
        let needs_all = self.config.founds_unanimously && self.log.end().offset == 0;
        let is_won = is_won && (!needs_all || self.voters().iter().all(|voter| election.is_granted_by(voter.key)));
        let is_lost = !self.voters().has_majority(|voter| election.votes.get(&voter.id) != Some(&Vote::Rejected));
        // A voter that has rejected a pre-vote is not waiting for its disk, and may grant the next one.
        let is_rejected = self.state() == State::Prospective
            && election.votes.iter().any(|(id, vote)| *vote == Vote::Rejected && *id != self.config.local.id);
        let is_over = self.clock.poll(election.deadline_ms + if is_rejected { 0 } else { self.slack_ms() });
        match self.state() {
            State::Prospective if is_won => self.become_candidate(),
            State::Prospective if is_lost || is_over => self.follow_or_search(),
            State::Candidate if is_won => self.become_leader(&election.clone()),
            // A candidate that has lost waits too: the random timeout is what parts the rivals.
            State::Candidate if is_over => self.stand_or_search(),
            _ => {
                let mut silent = self.voters().keys_without(self.config.local.id);
                silent.retain(|voter| !election.votes.contains_key(&voter.id));
                for voter in silent {
                    self.send_to_voter(Purpose::Vote(voter.id), voter.id, |quorum| quorum.vote_request(voter));
                }
            }
        }
    }

    pub(super) fn count_vote(&mut self, voter_id: i32, vote: Vote) {
        if let Role::Prospective(election) | Role::Candidate(election) = &mut self.role {
            election.votes.insert(voter_id, vote);
        }
    }

    pub(super) fn on_vote(&mut self, origin: &Origin, request: &VoteRequest<'_>) -> Result<(), ErrorCode> {
        let asked = the_partition!(request.topics).ok_or(ErrorCode::InvalidRequest)?;
        let vote = self.vote(request.voter_id, asked);
        let leader = self.leader_for(origin, asked.replica_id);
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

    /// Neither side has to be among the voters that this replica knows: the asker's log may have newer ones.
    fn vote(&mut self, voter_id: i32, asked: &PartitionData) -> Result<Vote, ErrorCode> {
        let requester = ReplicaKey { id: asked.replica_id, directory_id: asked.replica_directory_id };
        let end = OffsetAndEpoch { epoch: asked.last_offset_epoch, offset: asked.last_offset };
        self.check_sender(requester.id, asked.replica_epoch)?;
        let last_epoch_max = if asked.pre_vote { asked.replica_epoch } else { asked.replica_epoch - 1 };
        if end.offset < 0 || !(0..=last_epoch_max).contains(&end.epoch) {
            return Err(ErrorCode::InvalidRequest);
        }
        if asked.replica_epoch > self.state.epoch {
            self.enter_epoch(asked.replica_epoch);
        }
        self.check_receiver(ReplicaKey { id: voter_id, directory_id: asked.voter_directory_id })?;
        let is_up_to_date = end >= self.lost_end.unwrap_or(self.log.end()).max(self.heard_end)
            || marks::planted!("quorum: vote for a shorter log");
        let is_up_to_date = is_up_to_date && (end.offset == 0 || !self.may_have_been_reformatted());
        let granted = match (&self.role, self.state.voted) {
            (Role::Leader(_), _) => false,
            _ if self.abstains() => false,
            (Role::Follower(follower), _) if follower.believes_in_leader() => false,
            _ if asked.pre_vote => is_up_to_date,
            (Role::Follower(_) | Role::Candidate(_) | Role::Resigned(_), _) => false,
            (_, Some(voted)) => voted.names(requester),
            (_, None) => self.state.leader_id.is_none() && is_up_to_date,
        };
        if granted && !asked.pre_vote && self.state.voted.is_none() {
            self.become_unattached(QuorumState { voted: Some(requester), ..self.state });
        }
        // Followers of a silent leader time out together. If both won their pre-votes, each would vote for itself.
        let is_preferred = end > self.log.end() || requester.id < self.config.local.id;
        if granted && asked.pre_vote && is_preferred && self.state() == State::Prospective {
            self.become_unattached(self.state);
        }
        Ok(granted.into())
    }

    /// Whether this is an initial voter that has no record yet. Formatting gives a replaced disk the same directory id again, so it
    /// may have acknowledged anything, and votes only in a quorum that has no records at all.
    ///
    /// With an odd number of voters, either those with records or those without are a majority. With an even number, any two
    /// majorities share a second voter.
    fn may_have_been_reformatted(&self) -> bool {
        self.log.end().offset == 0 && self.kraft_version() > 0 && self.voters().iter().count() % 2 == 1
    }

    fn vote_request(&self, voter: ReplicaKey) -> Request<'static> {
        let partition = PartitionData {
            partition_index: 0,
            replica_epoch: self.state.epoch,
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
