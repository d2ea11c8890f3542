//! Both sides of BeginQuorumEpoch (53) and EndQuorumEpoch (54), and the Resigned state.

use std::cmp::Reverse;

use protocol::ErrorCode;
use protocol::messages::begin_quorum_epoch::{self as begin, BeginQuorumEpochRequest, BeginQuorumEpochResponse};
use protocol::messages::end_quorum_epoch::{self as end, EndQuorumEpochRequest, EndQuorumEpochResponse};

use super::responses::CurrentLeader;
use super::role::Role;
use super::{Origin, Quorum, State};
use crate::in_flight::RequestKind;
use crate::message::{Request, Response, TOPIC, metadata_partition};
use crate::voters::{Endpoints, ReplicaKey};

#[derive(Debug)]
pub(super) struct Resigned {
    deadline_ms: u64,
    /// The other voters, the most up-to-date first.
    successors: Vec<ReplicaKey>,
    /// The voters that have not acknowledged EndQuorumEpoch yet.
    unacknowledged: Vec<ReplicaKey>,
}

impl Quorum {
    pub(super) fn become_resigned(&mut self) {
        // The voter with the longest log is the most likely to win, so it is asked to start its election first.
        let mut successors = self.voters().keys_without(self.config.local.id);
        if let Role::Leader(leader) = &self.role {
            successors.sort_by_key(|voter| Reverse(leader.replicas.progress(*voter).end_offset));
        }
        let deadline_ms = self.clock.after_random(self.config.timeouts.election_ms);
        self.leader_endpoints = self.config.endpoints.clone();
        self.transition(
            self.election_state,
            Role::Resigned(Resigned { deadline_ms, unacknowledged: successors.clone(), successors }),
        );
    }

    pub(super) fn drive_resigned(&mut self) {
        let Role::Resigned(resigned) = &self.role else { return };

        // No successor has appeared. This replica can take part in an election again only in a later epoch.
        if self.clock.is_due(resigned.deadline_ms + self.timeout_extension_ms()) && self.election_state.epoch < i32::MAX
        {
            return self.enter_epoch(self.election_state.epoch + 1);
        }
        let successors = resigned.successors.clone();
        for voter in resigned.unacknowledged.clone() {
            self.send_to_voter(RequestKind::EndEpoch(voter.id), voter.id, |quorum| {
                quorum.end_epoch_request(&successors)
            });
        }
    }

    pub(super) fn on_end_epoch_acknowledged(&mut self, voter_id: i32) {
        if let Role::Resigned(resigned) = &mut self.role {
            resigned.unacknowledged.retain(|voter| voter.id != voter_id);
        }
    }

    /// Handles BeginQuorumEpoch, with which a leader announces itself to a voter that is not fetching from it.
    pub(super) fn on_begin_epoch(
        &mut self,
        origin: &Origin,
        request: &BeginQuorumEpochRequest<'_>,
    ) -> Result<(), ErrorCode> {
        let partition_request = metadata_partition!(request.topics).ok_or(ErrorCode::InvalidRequest)?;
        let endpoints = Endpoints::new(request.leader_endpoints.iter().map(|at| (&*at.name, &*at.host, at.port)));
        let receiver = ReplicaKey { id: request.voter_id, directory_id: partition_request.voter_directory_id };

        // Accept the sender as the leader even if the request was addressed to another directory id of this node.
        let accepted = self.accept_leader(
            partition_request.leader_id,
            partition_request.leader_epoch,
            endpoints.unwrap_or_default(),
        );
        let error_code = accepted.and(self.check_receiver(receiver)).err().map_or(0, ErrorCode::code);
        let leader =
            self.leader_for_epoch_response(origin, partition_request.leader_id, partition_request.leader_epoch);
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

    /// Handles EndQuorumEpoch, with which a resigning leader starts the next election before the fetch timeout.
    pub(super) fn on_end_epoch(
        &mut self,
        origin: &Origin,
        request: &EndQuorumEpochRequest<'_>,
    ) -> Result<(), ErrorCode> {
        let partition_request = metadata_partition!(request.topics).ok_or(ErrorCode::InvalidRequest)?;
        let endpoints = Endpoints::new(request.leader_endpoints.iter().map(|at| (&*at.name, &*at.host, at.port)));
        let accepted = self.accept_leader(
            partition_request.leader_id,
            partition_request.leader_epoch,
            endpoints.unwrap_or_default(),
        );

        // The successors time out one after another, so that they do not split the vote.
        let deadline_ms = self.clock.after(self.successor_backoff_ms(&partition_request.preferred_candidates));
        if let (Ok(()), Role::Follower(follower)) = (accepted, &mut self.role) {
            follower.on_leader_lost(deadline_ms);
        }
        let error_code = accepted.err().map_or(0, ErrorCode::code);
        let leader =
            self.leader_for_epoch_response(origin, partition_request.leader_id, partition_request.leader_epoch);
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
            leader_epoch: self.election_state.epoch,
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
            leader_epoch: self.election_state.epoch,
            preferred_successors: successors.iter().map(|key| key.id).collect(),
            preferred_candidates: successors.iter().map(candidate).collect(),
        };
        Request::EndQuorumEpoch(EndQuorumEpochRequest {
            cluster_id: self.cluster_id(),
            topics: vec![end::TopicData { topic_name: TOPIC.into(), partitions: vec![partition] }],
            leader_endpoints: self.config.endpoints.listed(|name, host, port| end::LeaderEndpoint { name, host, port }),
        })
    }

    /// Follows the sender of BeginQuorumEpoch or EndQuorumEpoch as the leader. Such a request shows that the leader is
    /// alive, so it ends a pre-vote round in progress. A response from a third node that names the same leader does not
    /// end that round.
    fn accept_leader(&mut self, id: i32, epoch: i32, endpoints: Endpoints) -> Result<(), ErrorCode> {
        self.check_sender_id_and_epoch(id, epoch)?;
        if let Err(alarm) = self.observe_leader(epoch, Some(id)) {
            self.raise_alarm(alarm);
            return Err(ErrorCode::UnknownServerError);
        }

        // The leader's own endpoints are more current than those in this replica's voter set.
        if endpoints.address(&self.config.listener).is_some() {
            self.leader_endpoints = endpoints;
        }
        if self.state() != State::Follower && self.can_follow() {
            self.become_follower_or_unattached();
        }
        Ok(())
    }

    /// The leader to name in a response to BeginQuorumEpoch or EndQuorumEpoch. It is omitted if the sender claims to
    /// lead the current epoch, because a Kafka controller terminates on seeing two leaders in one epoch (`validate.rs`).
    fn leader_for_epoch_response(&self, origin: &Origin, id: i32, epoch: i32) -> CurrentLeader {
        if epoch == self.election_state.epoch {
            CurrentLeader { epoch, id: -1, address: None }
        } else {
            self.leader_for(origin, id)
        }
    }

    /// The first successor starts its election immediately. From the second on, each waits twice as long as the
    /// previous one.
    fn successor_backoff_ms(&self, successors: &[end::ReplicaInfo]) -> u64 {
        let key = |it: &end::ReplicaInfo| ReplicaKey { id: it.candidate_id, directory_id: it.candidate_directory_id };
        let longest_ms = self.config.timeouts.election_backoff_ms_max;
        match successors.iter().position(|successor| key(successor).matches(self.config.local)) {
            Some(0) => 0,
            Some(rank) => longest_ms >> (successors.len() - rank).min(63),
            None => longest_ms,
        }
    }
}
