//! How a follower maintains its own voter set entry: UpdateRaftVoter and auto-join. The leader's side is in
//! `change_voters`.

use protocol::messages::update_raft_voter::KRaftVersionFeature;
use protocol::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, UpdateRaftVoterRequest, add_raft_voter, update_raft_voter,
};

use super::Quorum;
use super::role::Role;
use crate::in_flight::RequestKind;
use crate::message::{Request, Response};
use crate::voters::{KRAFT_VERSIONS, ReplicaKey, Voter};

impl Quorum {
    /// The entry that the voter set should have for this replica.
    pub(super) fn local_voter(&self) -> Voter {
        Voter { key: self.config.local, endpoints: self.config.endpoints.clone(), kraft_versions: KRAFT_VERSIONS }
    }

    pub(super) fn has_stale_entry(&self) -> bool {
        let local = self.config.local;
        // A replica without a listener has no address to record.
        !self.config.endpoints.is_empty()
            && self.voters().find(local).is_some_and(|entry| {
                entry.key != local || entry.endpoints != self.config.endpoints || entry.kraft_versions != KRAFT_VERSIONS
            })
    }

    /// Ends auto-join once this replica has been in a committed voter set, so that it does not add itself again after
    /// an operator removes it (KAFKA-19850).
    pub(super) fn update_wants_to_join(&mut self) {
        if self.wants_to_join {
            let superseded = self.log.memberships_until(self.rejoin_high_watermark).len().saturating_sub(1);
            let mut committed = self
                .log
                .memberships_until(self.high_watermark)
                .iter()
                .skip(superseded)
                .flat_map(|membership| &membership.voters);
            self.wants_to_join = !committed.any(|voters| voters.contains(self.config.local));
        }
    }

    pub(super) fn drive_local_voter_update(&mut self) {
        let Role::Follower(follower) = &self.role else { return };
        if !follower.has_caught_up || self.config.endpoints.is_empty() || !self.may_send(RequestKind::UpdateLocalVoter)
        {
            return;
        }
        let request = match self.voters().by_id(self.config.local.id) {
            _ if self.is_abstaining => return,
            _ if !follower.is_voter_update_accepted && self.has_stale_entry() => self.update_request(),
            _ if !self.wants_to_join || self.kraft_version() == 0 => return,
            Some(entry) if entry.key.matches(self.config.local) => return,
            // The entry has this node's id but the directory id of a lost disk. That entry must be removed before this
            // replica can add itself.
            Some(_) if marks::injected_bug!("quorum: leave a lost disk among the voters") => return,
            Some(lost_disk) => self.remove_request(lost_disk.key),
            None => self.add_request(),
        };
        if let Some(to) = self.leader_address() {
            self.send(RequestKind::UpdateLocalVoter, to.clone(), request);
        }
    }

    pub(super) fn on_local_voter_updated(&mut self, response: &Response<'_>) {
        self.in_flight.back_off(RequestKind::UpdateLocalVoter, self.clock.after(self.config.timeouts.fetch_ms));
        if let (Role::Follower(follower), Response::UpdateRaftVoter(_)) = (&mut self.role, response) {
            follower.is_voter_update_accepted = true;
        }
    }

    fn update_request(&self) -> Request<'static> {
        Request::UpdateRaftVoter(UpdateRaftVoterRequest {
            cluster_id: self.cluster_id(),
            current_leader_epoch: self.election_state.epoch,
            voter_id: self.config.local.id,
            voter_directory_id: self.config.local.directory_id,
            listeners: self.config.endpoints.listed(|name, host, port| update_raft_voter::Listener {
                name,
                host,
                port,
            }),
            k_raft_version_feature: KRaftVersionFeature {
                min_supported_version: *KRAFT_VERSIONS.start(),
                max_supported_version: *KRAFT_VERSIONS.end(),
            },
        })
    }

    fn add_request(&self) -> Request<'static> {
        Request::AddRaftVoter(AddRaftVoterRequest {
            cluster_id: self.cluster_id(),
            timeout_ms: self.config.timeouts.request_ms as i32,
            voter_id: self.config.local.id,
            voter_directory_id: self.config.local.directory_id,
            listeners: self.config.endpoints.listed(|name, host, port| add_raft_voter::Listener { name, host, port }),
            // Ask the leader to respond before the new voter set is committed. Committing it may need this node's next
            // Fetch, which must not wait behind this request.
            ack_when_committed: false,
        })
    }

    fn remove_request(&self, key: ReplicaKey) -> Request<'static> {
        Request::RemoveRaftVoter(RemoveRaftVoterRequest {
            cluster_id: self.cluster_id(),
            voter_id: key.id,
            voter_directory_id: key.directory_id,
        })
    }
}
