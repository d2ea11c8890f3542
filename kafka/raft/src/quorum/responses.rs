//! The handling that all responses share: the error, and the epoch and leader that the peer reports. The rest of a
//! response is handled in the file of its request.

use protocol::ErrorCode;

use super::{Quorum, State};
use crate::alarm::AlarmKind;
use crate::clock::Now;
use crate::in_flight::{Failure, RequestId, RequestKind};
use crate::message::{Response, error_of, metadata_partition};
use crate::voters::Address;

/// The responder's view of the leader, which every response about the metadata partition carries.
#[derive(Debug)]
pub(super) struct CurrentLeader {
    pub(super) epoch: i32,
    /// -1 if the leader is unknown.
    pub(super) id: i32,
    pub(super) address: Option<Address>,
}

impl CurrentLeader {
    /// Converts to `NodeEndpoints`. `entry` builds an element, because each message has its own type for it.
    pub(super) fn endpoints<T>(&self, entry: fn(i32, protocol::Str<'static>, u16) -> T) -> Vec<T> {
        self.address.iter().map(|at| entry(self.id, at.host.clone().into(), at.port)).collect()
    }
}

impl Quorum {
    /// Handles the response to an [`Effect::Send`](crate::Effect::Send), or its failure. A response to a request that
    /// has timed out or was discarded is ignored.
    pub fn handle_response(&mut self, now: Now, id: RequestId, response: Result<Response<'_>, Failure>) {
        self.handle_event(now, |quorum| {
            let Some((kind, from)) = quorum.in_flight.finish(id) else { return };
            let handled = match &response {
                Ok(response) => quorum.on_response(kind, from, response),
                Err(Failure::UnsupportedVersion) => quorum.on_error(kind, from, ErrorCode::UnsupportedVersion),
                Err(Failure::Unreachable) => return quorum.on_failure(kind),
                Err(Failure::Refused) => {
                    quorum.on_connection_refused(&from);
                    return quorum.on_failure(kind);
                }
            };
            if let Err(alarm) = handled {
                quorum.raise_alarm(alarm);
                quorum.on_failure(kind);
            }
        });
    }

    pub(super) fn expire_requests(&mut self) {
        for kind in self.in_flight.expire(&mut self.clock) {
            self.on_failure(kind);
        }
    }

    fn on_response(&mut self, kind: RequestKind, from: Address, response: &Response<'_>) -> Result<(), AlarmKind> {
        match (kind, response) {
            _ if response.error() != ErrorCode::None => return self.on_error(kind, from, response.error()),
            (RequestKind::ApiVersions, Response::ApiVersions(versions)) => {
                self.on_api_versions_response(Some(versions))
            }
            (RequestKind::UpdateLocalVoter, _) => self.on_local_voter_updated(response),
            _ => return self.on_partition_response(kind, from, response),
        }
        Ok(())
    }

    fn on_partition_response(
        &mut self,
        kind: RequestKind,
        from: Address,
        response: &Response<'_>,
    ) -> Result<(), AlarmKind> {
        let Some((error, leader)) = error_and_leader(response) else { return Err(AlarmKind::MalformedResponse(from)) };

        // A peer in an older epoch knows nothing about the current leader or election.
        if leader.epoch < self.election_state.epoch {
            return self.on_error(kind, from, error);
        }

        // Any response can reveal a higher epoch or the leader, even one with an error.
        let before = (self.election_state, self.state());
        self.observe_leader(leader.epoch, (leader.id >= 0).then_some(leader.id))?;
        if self.election_state.leader_id == Some(leader.id) && leader.id != self.config.local.id {
            if let Some(address) = leader.address {
                self.leader_endpoints.insert(&self.config.listener, address);
            }

            // An Unattached replica follows the leader that it has just learned of. A replica that is still Prospective
            // does not: it already knew this leader and has timed out on it, so its pre-vote round continues.
            if self.state() == State::Unattached && self.can_follow() {
                self.become_follower_or_unattached();
            }
        }
        match (kind, response) {
            // This response has just changed the replica's epoch, leader or state. The request was sent before that
            // change, so the rest of the response is obsolete.
            _ if before != (self.election_state, self.state()) => {}
            _ if error != ErrorCode::None => return self.on_error(kind, from, error),
            (RequestKind::Vote(id), Response::Vote(vote)) => {
                self.count_vote(id, vote.topics[0].partitions[0].vote_granted.into())
            }
            (RequestKind::BeginEpoch(_), Response::BeginQuorumEpoch(_)) => {
                // The voter knows the leader now. Send BeginQuorumEpoch again only if the voter still does not fetch.
                self.in_flight.back_off(kind, self.clock.after(self.config.timeouts.begin_epoch_ms()));
            }
            (RequestKind::EndEpoch(id), Response::EndQuorumEpoch(_)) => self.on_end_epoch_acknowledged(id),
            // Only a leader serves a fetch successfully, and a leader names itself in the response unless the requester
            // has the same node id (`leader_for`). So a successful fetch that names no other node as the leader reveals
            // a duplicate node id.
            (RequestKind::Fetch, _)
                if self.election_state.leader_id.is_none() && [-1, self.config.local.id].contains(&leader.id) =>
            {
                return Err(AlarmKind::DuplicateNodeId(from));
            }
            (RequestKind::Fetch, _) if self.state() != State::Follower => self.on_failure(kind),
            (RequestKind::Fetch, Response::Fetch(fetch)) => {
                self.on_fetch_response(from, &fetch.responses[0].partitions[0])?
            }
            (RequestKind::Fetch, Response::FetchSnapshot(fetch)) => {
                self.on_fetch_snapshot_response(from, &fetch.topics[0].partitions[0])?
            }
            _ => return Err(AlarmKind::MalformedResponse(from)),
        }
        Ok(())
    }

    fn on_error(&mut self, kind: RequestKind, from: Address, error: ErrorCode) -> Result<(), AlarmKind> {
        use ErrorCode as E;
        let is_own_address = self.config.endpoints.address(&self.config.listener) == Some(&from);
        match (kind, error) {
            // A voter that predates KIP-996 does not support pre-votes, so skip the pre-vote round and become a
            // candidate.
            (RequestKind::Vote(_), E::UnsupportedVersion) if self.state() == State::Prospective => {
                self.become_candidate()
            }
            // The node at that address has another id or directory id, so the voter's vote will never arrive.
            (RequestKind::Vote(id), E::InvalidVoterKey) => self.count_vote(id, super::election::Vote::Rejected),
            (RequestKind::BeginEpoch(_), E::InvalidVoterKey) => {
                self.in_flight.back_off(kind, self.clock.after(self.config.timeouts.begin_epoch_ms()));
            }
            // The leader has rejected UpdateRaftVoter, and listens at the very address that this node advertises. The
            // alarm carries DUPLICATE_VOTER in place of the leader's INVALID_REQUEST. No other alarm uses that code, so
            // the host can recognize a duplicate address by that code.
            (RequestKind::UpdateLocalVoter, E::InvalidRequest) if is_own_address => {
                return Err(AlarmKind::RequestRejected(from, E::DuplicateVoter));
            }
            (RequestKind::UpdateLocalVoter, E::UnsupportedVersion) => self.on_failure(kind),
            // Retrying does not fix these errors. They need an operator.
            (
                _,
                E::InconsistentClusterId | E::ClusterAuthorizationFailed | E::InvalidRequest | E::UnsupportedVersion,
            ) => {
                return Err(AlarmKind::RequestRejected(from, error));
            }
            (RequestKind::Fetch, _) => {
                self.on_fetch_error(&from, error);
                self.on_failure(kind);
            }
            _ => self.on_failure(kind),
        }
        Ok(())
    }

    /// Backs off. The current state sends the request again once the backoff has expired.
    fn on_failure(&mut self, kind: RequestKind) {
        let timeouts = self.config.timeouts;
        let backoff_ms =
            if kind == RequestKind::UpdateLocalVoter { timeouts.fetch_ms } else { timeouts.retry_backoff_ms };
        self.in_flight.back_off(kind, self.clock.after(backoff_ms));
        match kind {
            RequestKind::Fetch => self.on_fetch_failed(),
            RequestKind::ApiVersions => self.on_api_versions_response(None),
            _ => {}
        }
    }
}

/// Returns `None` unless the response is about the metadata partition and no other.
fn error_and_leader(response: &Response<'_>) -> Option<(ErrorCode, CurrentLeader)> {
    macro_rules! read {
        ($response:ident, $partition:expr $(, $leader:ident)?) => {{
            let partition = $partition?;
            let (id, epoch) = (partition$(.$leader)?.leader_id, partition$(.$leader)?.leader_epoch);
            let node = $response.node_endpoints.iter().find(|node| node.node_id == id);
            let address = node.and_then(|node| Address::checked(&node.host, i64::from(node.port).try_into().ok()?));
            Some((error_of(partition.error_code), CurrentLeader { epoch, id, address }))
        }};
    }
    match response {
        Response::Vote(it) => read!(it, metadata_partition!(it.topics)),
        Response::BeginQuorumEpoch(it) => read!(it, metadata_partition!(it.topics)),
        Response::EndQuorumEpoch(it) => read!(it, metadata_partition!(it.topics)),
        Response::Fetch(it) => {
            read!(it, metadata_partition!(it.responses, topic or topic_id, partition_index), current_leader)
        }
        Response::FetchSnapshot(it) => read!(it, metadata_partition!(it.topics, name, index), current_leader),
        _ => None,
    }
}
