//! What all answers have in common: an error, and the epoch and leader that the peer knows. The rest of an answer is
//! read in the file of its request.

use protocol::ErrorCode;

use super::{Quorum, State};
use crate::clock::Now;
use crate::effect::Alarm;
use crate::in_flight::{Failure, Purpose, RequestId};
use crate::message::{Response, error_of, the_partition};
use crate::voters::Address;

/// The part that every answer about the partition has.
#[derive(Debug)]
pub(super) struct CurrentLeader {
    pub(super) epoch: i32,
    /// -1: not known.
    pub(super) id: i32,
    pub(super) address: Option<Address>,
}

impl CurrentLeader {
    /// As `NodeEndpoints`; each message has a type of its own for id, host and port.
    pub(super) fn endpoints<T>(&self, entry: fn(i32, protocol::Str<'static>, u16) -> T) -> Vec<T> {
        self.address.iter().map(|at| entry(self.id, at.host.clone().into(), at.port)).collect()
    }
}

impl Quorum {
    /// The answer to an [`Effect::Send`](crate::Effect::Send) has come, or will not come. A late one is ignored.
    pub fn handle_response(&mut self, now: Now, id: RequestId, response: Result<Response<'_>, Failure>) {
        self.event(now, |quorum| {
            let Some((purpose, from)) = quorum.in_flight.finish(id) else { return };
            let taken = match &response {
                Ok(response) => quorum.on_response(purpose, from, response),
                Err(Failure::UnsupportedVersion) => quorum.on_error(purpose, from, ErrorCode::UnsupportedVersion),
                Err(Failure::Unreachable) => return quorum.on_failure(purpose),
                Err(Failure::Refused) => {
                    quorum.on_connection_refused(&from);
                    return quorum.on_failure(purpose);
                }
            };
            if let Err(alarm) = taken {
                quorum.alarm(alarm);
                quorum.on_failure(purpose);
            }
        });
    }

    pub(super) fn expire_requests(&mut self) {
        for purpose in self.in_flight.expire(&mut self.clock) {
            self.on_failure(purpose);
        }
    }

    fn on_response(&mut self, purpose: Purpose, from: Address, response: &Response<'_>) -> Result<(), Alarm> {
        match (purpose, response) {
            _ if response.error() != ErrorCode::None => return self.on_error(purpose, from, response.error()),
            (Purpose::Probe, Response::ApiVersions(versions)) => self.on_probed(Some(versions)),
            (Purpose::OwnEntry, _) => self.on_own_entry_changed(response),
            _ => return self.on_partition_response(purpose, from, response),
        }
        Ok(())
    }

    fn on_partition_response(&mut self, purpose: Purpose, from: Address, response: &Response<'_>) -> Result<(), Alarm> {
        let Some((error, leader)) = common_part(response) else { return Err(Alarm::Malformed(from)) };
        if leader.epoch < self.state.epoch {
            return self.on_error(purpose, from, error);
        }
        let before = (self.state, self.state());
        self.learn(leader.epoch, (leader.id >= 0).then_some(leader.id))?;
        if self.state.leader_id == Some(leader.id) && leader.id != self.config.local.id {
            if let Some(address) = leader.address {
                self.leader_endpoints.insert(&self.config.listener, address);
            }
            if self.state() == State::Unattached && self.can_follow() {
                self.follow_or_search();
            }
        }
        match (purpose, response) {
            _ if before != (self.state, self.state()) => {}
            _ if error != ErrorCode::None => return self.on_error(purpose, from, error),
            (Purpose::Vote(id), Response::Vote(vote)) => {
                self.count_vote(id, vote.topics[0].partitions[0].vote_granted.into())
            }
            (Purpose::BeginEpoch(_), Response::BeginQuorumEpoch(_)) => {
                self.in_flight.pause(purpose, self.clock.after(self.config.timeouts.begin_epoch_ms()));
            }
            (Purpose::EndEpoch(id), Response::EndQuorumEpoch(_)) => self.on_end_acknowledged(id),
            // Only a leader serves a fetch, and it names itself to all but a node of its own id (`leader_for`).
            (Purpose::Fetch, _)
                if self.state.leader_id.is_none() && [-1, self.config.local.id].contains(&leader.id) =>
            {
                return Err(Alarm::Twin(from));
            }
            (Purpose::Fetch, _) if self.state() != State::Follower => self.on_failure(purpose),
            (Purpose::Fetch, Response::Fetch(fetch)) => self.on_fetched(from, &fetch.responses[0].partitions[0])?,
            (Purpose::Fetch, Response::FetchSnapshot(fetch)) => self.on_piece(from, &fetch.topics[0].partitions[0])?,
            _ => return Err(Alarm::Malformed(from)),
        }
        Ok(())
    }

    fn on_error(&mut self, purpose: Purpose, from: Address, error: ErrorCode) -> Result<(), Alarm> {
        use ErrorCode as E;
        let is_own_address = self.config.endpoints.address(&self.config.listener) == Some(&from);
        match (purpose, error) {
            // A voter from before KIP-996 can only be asked for its vote.
            (Purpose::Vote(_), E::UnsupportedVersion) if self.state() == State::Prospective => self.become_candidate(),
            (Purpose::Vote(id), E::InvalidVoterKey) => self.count_vote(id, super::election::Vote::Rejected),
            (Purpose::BeginEpoch(_), E::InvalidVoterKey) => {
                self.in_flight.pause(purpose, self.clock.after(self.config.timeouts.begin_epoch_ms()));
            }
            // The leader is at the address that this node advertises. No other alarm has this code.
            (Purpose::OwnEntry, E::InvalidRequest) if is_own_address => {
                return Err(Alarm::Refused(from, E::DuplicateVoter));
            }
            (Purpose::OwnEntry, E::UnsupportedVersion) => self.on_failure(purpose),
            (
                _,
                E::InconsistentClusterId | E::ClusterAuthorizationFailed | E::InvalidRequest | E::UnsupportedVersion,
            ) => {
                return Err(Alarm::Refused(from, error));
            }
            (Purpose::Fetch, _) => {
                self.on_fetch_refused(&from, error);
                self.on_failure(purpose);
            }
            _ => self.on_failure(purpose),
        }
        Ok(())
    }

    fn on_failure(&mut self, purpose: Purpose) {
        let timeouts = self.config.timeouts;
        let pause_ms = if purpose == Purpose::OwnEntry { timeouts.fetch_ms } else { timeouts.retry_backoff_ms };
        self.in_flight.pause(purpose, self.clock.after(pause_ms));
        match purpose {
            Purpose::Fetch => self.on_fetch_failed(),
            Purpose::Probe => self.on_probed(None),
            _ => {}
        }
    }
}

/// `None` unless the answer is about exactly the metadata log's partition.
fn common_part(response: &Response<'_>) -> Option<(ErrorCode, CurrentLeader)> {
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
        Response::Vote(it) => read!(it, the_partition!(it.topics)),
        Response::BeginQuorumEpoch(it) => read!(it, the_partition!(it.topics)),
        Response::EndQuorumEpoch(it) => read!(it, the_partition!(it.topics)),
        Response::Fetch(it) => {
            read!(it, the_partition!(it.responses, topic or topic_id, partition_index), current_leader)
        }
        Response::FetchSnapshot(it) => read!(it, the_partition!(it.topics, name, index), current_leader),
        _ => None,
    }
}
