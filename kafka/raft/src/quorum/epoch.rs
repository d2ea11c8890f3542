//! BeginQuorumEpoch (53) and EndQuorumEpoch (54), sent and answered, and the state Resigned.

use std::cmp::Reverse;

use protocol::ErrorCode;
use protocol::messages::begin_quorum_epoch::{self as begin, BeginQuorumEpochRequest, BeginQuorumEpochResponse};
use protocol::messages::end_quorum_epoch::{self as end, EndQuorumEpochRequest, EndQuorumEpochResponse};

use super::answers::CurrentLeader;
use super::role::Role;
use super::{Origin, Quorum, State};
use crate::in_flight::Purpose;
use crate::message::{Request, Response, TOPIC, the_partition};
use crate::voters::{Endpoints, ReplicaKey};

#[derive(Debug)]
pub(super) struct Resigned {
    deadline_ms: u64,
    /// The other voters, most advanced first.
    successors: Vec<ReplicaKey>,
    /// Those that have not answered yet.
    unaware: Vec<ReplicaKey>,
}

impl Quorum {
    pub(super) fn become_resigned(&mut self) {
        let mut successors = self.voters().keys_without(self.config.local.id);
        if let Role::Leader(leader) = &self.role {
            successors.sort_by_key(|voter| Reverse(leader.replicas.progress(*voter).end_offset));
        }
        let deadline_ms = self.clock.after_random(self.config.timeouts.election_ms);
        self.leader_endpoints = self.config.endpoints.clone();
        self.transition(self.state, Role::Resigned(Resigned { deadline_ms, unaware: successors.clone(), successors }));
    }

    pub(super) fn drive_resigned(&mut self) {
        let Role::Resigned(resigned) = &self.role else { return };
        if self.clock.poll(resigned.deadline_ms + self.slack_ms()) && self.state.epoch < i32::MAX {
            return self.enter_epoch(self.state.epoch + 1);
        }
        let successors = resigned.successors.clone();
        for voter in resigned.unaware.clone() {
            self.send_to_voter(Purpose::EndEpoch(voter.id), voter.id, |quorum| quorum.end_epoch_request(&successors));
        }
    }

    pub(super) fn on_end_acknowledged(&mut self, voter_id: i32) {
        if let Role::Resigned(resigned) = &mut self.role {
            resigned.unaware.retain(|voter| voter.id != voter_id);
        }
    }

    pub(super) fn on_begin_epoch(
        &mut self,
        origin: &Origin,
        request: &BeginQuorumEpochRequest<'_>,
    ) -> Result<(), ErrorCode> {
        let told = the_partition!(request.topics).ok_or(ErrorCode::InvalidRequest)?;
        let endpoints = Endpoints::new(request.leader_endpoints.iter().map(|at| (&*at.name, &*at.host, at.port)));
        let receiver = ReplicaKey { id: request.voter_id, directory_id: told.voter_directory_id };
        let accepted = self.accept_leader(told.leader_id, told.leader_epoch, endpoints.unwrap_or_default());
        let error_code = accepted.and(self.check_receiver(receiver)).err().map_or(0, ErrorCode::code);
        let leader = self.leader_for_claimant(origin, told.leader_id, told.leader_epoch);
        let partition =
            begin::PartitionResult { partition_index: 0, error_code, leader_id: leader.id, leader_epoch: leader.epoch };
        let response = BeginQuorumEpochResponse {
            error_code: 0,
            topics: vec![begin::TopicResult { topic_name: TOPIC.into(), partitions: vec![partition] }],
            node_endpoints: leader.endpoints(|node_id, host, port| begin::NodeEndpoint { node_id, host, port }),
        };
        self.reply(origin.reply_to, Response::BeginQuorumEpoch(response));
        Ok(())
    }

    pub(super) fn on_end_epoch(
        &mut self,
        origin: &Origin,
        request: &EndQuorumEpochRequest<'_>,
    ) -> Result<(), ErrorCode> {
        let told = the_partition!(request.topics).ok_or(ErrorCode::InvalidRequest)?;
        let endpoints = Endpoints::new(request.leader_endpoints.iter().map(|at| (&*at.name, &*at.host, at.port)));
        let accepted = self.accept_leader(told.leader_id, told.leader_epoch, endpoints.unwrap_or_default());
        let deadline_ms = self.clock.after(self.successor_backoff_ms(&told.preferred_candidates));
        if let (Ok(()), Role::Follower(follower)) = (accepted, &mut self.role) {
            follower.on_leader_resigned(deadline_ms);
        }
        let error_code = accepted.err().map_or(0, ErrorCode::code);
        let leader = self.leader_for_claimant(origin, told.leader_id, told.leader_epoch);
        let partition =
            end::PartitionResult { partition_index: 0, error_code, leader_id: leader.id, leader_epoch: leader.epoch };
        let response = EndQuorumEpochResponse {
            error_code: 0,
            topics: vec![end::TopicResult { topic_name: TOPIC.into(), partitions: vec![partition] }],
            node_endpoints: leader.endpoints(|node_id, host, port| end::NodeEndpoint { node_id, host, port }),
        };
        self.reply(origin.reply_to, Response::EndQuorumEpoch(response));
        Ok(())
    }

    pub(super) fn begin_epoch_request(&self, voter: ReplicaKey) -> Request<'static> {
        let partition = begin::PartitionData {
            partition_index: 0,
            voter_directory_id: voter.directory_id,
            leader_id: self.config.local.id,
            leader_epoch: self.state.epoch,
        };
        Request::BeginQuorumEpoch(BeginQuorumEpochRequest {
            cluster_id: self.cluster_id(),
            voter_id: voter.id,
            topics: vec![begin::TopicData { topic_name: TOPIC.into(), partitions: vec![partition] }],
            leader_endpoints: self.config.endpoints.listed(|name, host, port| begin::LeaderEndpoint {
                name,
                host,
                port,
            }),
        })
    }

    fn end_epoch_request(&self, successors: &[ReplicaKey]) -> Request<'static> {
        let candidate =
            |key: &ReplicaKey| end::ReplicaInfo { candidate_id: key.id, candidate_directory_id: key.directory_id };
        let partition = end::PartitionData {
            partition_index: 0,
            leader_id: self.config.local.id,
            leader_epoch: self.state.epoch,
            preferred_successors: successors.iter().map(|key| key.id).collect(),
            preferred_candidates: successors.iter().map(candidate).collect(),
        };
        Request::EndQuorumEpoch(EndQuorumEpochRequest {
            cluster_id: self.cluster_id(),
            topics: vec![end::TopicData { topic_name: TOPIC.into(), partitions: vec![partition] }],
            leader_endpoints: self.config.endpoints.listed(|name, host, port| end::LeaderEndpoint { name, host, port }),
        })
    }

    /// A leader's own word: unlike a third node's, it ends a round of pre-votes.
    fn accept_leader(&mut self, id: i32, epoch: i32, endpoints: Endpoints) -> Result<(), ErrorCode> {
        self.check_sender(id, epoch)?;
        if let Err(alarm) = self.learn(epoch, Some(id)) {
            self.alarm(alarm);
            return Err(ErrorCode::UnknownServerError);
        }
        if endpoints.address(&self.config.listener).is_some() {
            self.leader_endpoints = endpoints;
        }
        if self.state() != State::Follower && self.can_follow() {
            self.follow_or_search();
        }
        Ok(())
    }

    /// A node that claims an epoch is told of no leader in that epoch; `guard` says why.
    fn leader_for_claimant(&self, origin: &Origin, id: i32, epoch: i32) -> CurrentLeader {
        if epoch == self.state.epoch {
            CurrentLeader { epoch, id: -1, address: None }
        } else {
            self.leader_for(origin, id)
        }
    }

    /// The first successor stands at once. Each further one waits twice as long as the one before it.
    fn successor_backoff_ms(&self, successors: &[end::ReplicaInfo]) -> u64 {
        let key = |it: &end::ReplicaInfo| ReplicaKey { id: it.candidate_id, directory_id: it.candidate_directory_id };
        let longest_ms = self.config.timeouts.election_backoff_ms_max;
        match successors.iter().position(|successor| key(successor).names(self.config.local)) {
            Some(0) => 0,
            Some(place) => longest_ms >> (successors.len() - place).min(63),
            None => longest_ms,
        }
    }
}
