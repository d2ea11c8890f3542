//! The leader's side of AddRaftVoter (80), RemoveRaftVoter (81) and UpdateRaftVoter (82), as in KIP-853.
//!
//! Voters change one at a time, so that the majorities of two successive voter sets always overlap. A voter set takes
//! effect when it is appended, not when it is committed.
//!
//! RemoveRaftVoter is rejected while both the voter and an observer with the same node id are fetching. A voter's new
//! endpoint must respond to ApiVersions before it enters the voter set. A new voter cannot reuse another's directory
//! id.
//!
//! A voter with an empty log votes only for a candidate with an empty log (`may_have_been_reformatted` in `election`).
//! So a voter is removed only if a majority of the remaining voters has a non-empty log.

use protocol::ErrorCode;
use protocol::messages::update_raft_voter::CurrentLeader;
use protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, ApiVersionsRequest, ApiVersionsResponse, RemoveRaftVoterRequest,
    RemoveRaftVoterResponse, UpdateRaftVoterRequest, UpdateRaftVoterResponse,
};

use super::lead::Leader;
use super::progress::majority_value;
use super::role::Role;
use super::{Origin, Quorum};
use crate::clock::Now;
use crate::in_flight::RequestKind;
use crate::limits::WAIT_MS_MAX;
use crate::message::{KRAFT_VERSION_FEATURE, Request, Response};
use crate::voters::{Endpoints, ReplicaKey, Voter, VoterSet, VotersError};

/// Why a voter change was rejected: Kafka's error code, and a message for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{1}")]
pub struct VoterChangeError(pub ErrorCode, pub &'static str);

pub(super) const NOT_LEADER: VoterChangeError =
    VoterChangeError(ErrorCode::NotLeaderOrFollower, "this node does not lead the quorum");
const NO_COMMIT_YET: VoterChangeError =
    VoterChangeError(ErrorCode::RequestTimedOut, "the leader has committed nothing in its epoch yet");
const CHANGE_IN_PROGRESS: VoterChangeError =
    VoterChangeError(ErrorCode::RequestTimedOut, "another voter change is in progress");
const UNREACHABLE: VoterChangeError =
    VoterChangeError(ErrorCode::RequestTimedOut, "the voter does not respond at its advertised address");
const NOT_CAUGHT_UP: VoterChangeError =
    VoterChangeError(ErrorCode::RequestTimedOut, "no replica with this id and directory has caught up");
const UNCOMMITTED: VoterChangeError =
    VoterChangeError(ErrorCode::RequestTimedOut, "the change is in the log, and not committed yet");
const DUPLICATE_NODE_ID: VoterChangeError = VoterChangeError(
    ErrorCode::RequestTimedOut,
    "two nodes with this id are running; stop the one that should not be a voter",
);
const EMPTY_MAJORITY: VoterChangeError = VoterChangeError(
    ErrorCode::RequestTimedOut,
    "too few of the other voters have replicated the log; start them first",
);
const STATIC_VOTERS: VoterChangeError =
    VoterChangeError(ErrorCode::UnsupportedVersion, "voters cannot change while kraft.version is 0");
const NO_KEY: VoterChangeError = VoterChangeError(ErrorCode::InvalidRequest, "a voter needs an id and a directory id");
const NO_LISTENER: VoterChangeError = VoterChangeError(
    ErrorCode::InvalidRequest,
    "the voter has no valid endpoint for the leader's controller listener name",
);
const UNSUPPORTED_KRAFT_VERSION: VoterChangeError =
    VoterChangeError(ErrorCode::InvalidRequest, "the voter does not support the quorum's kraft.version");
const TOO_MANY: VoterChangeError =
    VoterChangeError(ErrorCode::InvalidRequest, "the quorum has the maximum number of voters");
const DUPLICATE: VoterChangeError =
    VoterChangeError(ErrorCode::DuplicateVoter, "a voter has this id or this directory id already");
const ADDRESS_TAKEN: VoterChangeError =
    VoterChangeError(ErrorCode::InvalidRequest, "another voter advertises this address");
const NOT_FOUND: VoterChangeError = VoterChangeError(ErrorCode::VoterNotFound, "no voter has this id and directory id");
const LAST_VOTER: VoterChangeError = VoterChangeError(ErrorCode::VoterNotFound, "the last voter cannot be removed");
const NO_MAJORITY: VoterChangeError =
    VoterChangeError(ErrorCode::InvalidRequest, "too few of the other voters are running and caught up");
const NOT_ALL_READY: VoterChangeError =
    VoterChangeError(ErrorCode::InvalidUpdateVersion, "not every voter has reported kraft.version 1");

/// A new voter must have been caught up within this time, as in Kafka.
const CAUGHT_UP_WITHIN_MS: u64 = 3_600_000;

/// The voter change in progress. There is at most one.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) requester: Requester,
    step: Step,
}

#[derive(Debug)]
pub(super) struct Requester {
    origin: Origin,
    kind: Kind,
    deadline_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Add { ack_when_committed: bool },
    Remove,
    Update { voter_id: i32 },
}

/// What a voter change is waiting for.
#[derive(Debug)]
enum Step {
    /// An ApiVersions response from the voter's new address. Unlike in Kafka 4.3, an update waits for it too
    /// (KAFKA-20661).
    Probe(Voter),
    Commit,
    Done,
}

impl Quorum {
    /// Upgrades `kraft.version` to 1, which writes the static voters to the log with the directory ids that they have
    /// reported. Returns the offset that must be committed for the upgrade to be complete.
    pub fn upgrade_kraft_version(&mut self, now: Now) -> Result<i64, VoterChangeError> {
        self.handle_event(now, |quorum| {
            let reported = &quorum.ready_leader()?.reported_voters;
            if quorum.kraft_version() == 0 {
                let own = quorum.local_voter();
                let entry = |old: &Voter| {
                    let new = if old.key.id == own.key.id { &own } else { reported.get(&old.key.id)? };
                    new.kraft_versions.contains(&1).then(|| new.clone())
                };
                let voters: Option<Vec<Voter>> = quorum.voters().iter().map(entry).collect();
                let voters = voters.and_then(|voters| VoterSet::new(voters).ok()).ok_or(NOT_ALL_READY)?;
                if let Role::Leader(leader) = &mut quorum.role {
                    for (old, new) in quorum.log.voters().iter().zip(voters.iter()) {
                        leader.replicas.replace_key(old.key, new.key);
                    }
                }
                quorum.append_control(quorum.control_batch().kraft_version(1).voters(&voters));
            }
            Ok(quorum.log.membership().since_offset)
        })
    }

    /// Removes a voter without a RemoveRaftVoter request, as when its node is decommissioned, but only while a majority
    /// of the others is caught up.
    ///
    /// Call it until it returns true, which means that a voter set without `id` is committed.
    pub fn retire_voter(&mut self, now: Now, id: i32) -> Result<bool, VoterChangeError> {
        self.handle_event(now, |quorum| {
            let Ok(leader) = quorum.ready_leader() else { return Ok(false) };
            let Some(key) = quorum.voters().by_id(id).map(|voter| voter.key) else { return Ok(true) };

            let others = || quorum.voters().iter().map(|voter| voter.key).filter(|other| other.id != id);
            if 2 * others().filter(|other| quorum.is_caught_up(leader, *other)).count() <= others().count() {
                return Err(NO_MAJORITY);
            }
            quorum.remove_voter(key).map(|_| false)
        })
    }

    pub(super) fn on_add_voter(&mut self, origin: Origin, request: &AddRaftVoterRequest<'_>) {
        let kind = Kind::Add { ack_when_committed: request.ack_when_committed };
        let deadline_ms = self.clock.after(u64::try_from(request.timeout_ms).unwrap_or(0).min(WAIT_MS_MAX));
        let step = self.add_voter(request);
        self.await_step(Requester { origin, kind, deadline_ms }, step);
    }

    pub(super) fn on_remove_voter(&mut self, origin: Origin, request: &RemoveRaftVoterRequest<'_>) {
        let deadline_ms = self.clock.after(self.config.timeouts.request_ms);
        let key = ReplicaKey { id: request.voter_id, directory_id: request.voter_directory_id };
        let step = if self.has_observer_with_same_id(key) { Err(DUPLICATE_NODE_ID) } else { self.remove_voter(key) };
        self.await_step(Requester { origin, kind: Kind::Remove, deadline_ms }, step);
    }

    pub(super) fn on_update_voter(&mut self, origin: Origin, request: &UpdateRaftVoterRequest<'_>) {
        let deadline_ms = self.clock.after(self.config.timeouts.request_ms);
        let step = self.update_voter(request);
        self.await_step(Requester { origin, kind: Kind::Update { voter_id: request.voter_id }, deadline_ms }, step);
    }

    /// Continues a voter change with the voter's ApiVersions response, or with `None` if the probe failed.
    pub(super) fn on_api_versions_response(&mut self, versions: Option<&ApiVersionsResponse<'_>>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let probing = leader.change.take_if(|change| matches!(change.step, Step::Probe(_)));
        if let Some(Change { requester, step: Step::Probe(voter) }) = probing {
            let step = versions
                .ok_or(UNREACHABLE)
                .and_then(|versions| self.append_probed_voter(requester.kind, voter, versions));
            self.await_step(requester, step);
        }
    }

    pub(super) fn drive_voter_change(&mut self) {
        let Role::Leader(leader) = &mut self.role else { return };
        if let Some(Change { requester, step }) = leader.change.take() {
            let step = match step {
                Step::Commit if self.high_watermark >= self.log.membership().since_offset => Ok(Step::Done),
                _ if !self.clock.is_due(requester.deadline_ms) => Ok(step),
                Step::Commit => Err(UNCOMMITTED),
                _ => Err(UNREACHABLE),
            };
            self.await_step(requester, step);
        }
        // The leader has no other node to send UpdateRaftVoter to, so it updates its own entry directly.
        if self.check_may_change().is_ok()
            && self.has_stale_entry()
            && let Ok(voters) = self.voters().with(self.local_voter())
        {
            self.append_control(self.control_batch().voters(&voters));
        }
    }

    pub(super) fn respond_to_voter_change(&mut self, requester: &Requester, result: Result<(), VoterChangeError>) {
        let (error_code, error_message) =
            result.err().map_or((0, None), |VoterChangeError(error, why)| (error.code(), Some(why.into())));
        let response = match requester.kind {
            Kind::Add { .. } => {
                Response::AddRaftVoter(AddRaftVoterResponse { throttle_time_ms: 0, error_code, error_message })
            }
            Kind::Remove => {
                Response::RemoveRaftVoter(RemoveRaftVoterResponse { throttle_time_ms: 0, error_code, error_message })
            }
            Kind::Update { voter_id } => {
                let leader = self.leader_for(&requester.origin, voter_id);
                let at = leader.address.unwrap_or_default();
                let current_leader = CurrentLeader {
                    leader_id: leader.id,
                    leader_epoch: leader.epoch,
                    host: at.host.into(),
                    port: at.port.into(),
                };
                Response::UpdateRaftVoter(UpdateRaftVoterResponse { throttle_time_ms: 0, error_code, current_leader })
            }
        };
        self.reply(requester.origin.reply_to, response);
    }

    fn await_step(&mut self, requester: Requester, step: Result<Step, VoterChangeError>) {
        match (step, &mut self.role) {
            (Ok(step @ (Step::Probe(_) | Step::Commit)), Role::Leader(leader)) => {
                assert!(leader.change.is_none(), "voters change one at a time");
                leader.change = Some(Change { requester, step })
            }
            (result, _) => self.respond_to_voter_change(&requester, result.map(drop)),
        }
    }

    /// Whether both this voter and an observer with the same node id are fetching. With auto-join, such an observer
    /// asks to remove the voter, because the observer assumes that the voter entry describes its own former disk.
    fn has_observer_with_same_id(&self, voter: ReplicaKey) -> bool {
        let (Role::Leader(leader), now) = (&self.role, self.clock.now) else { return false };
        let is_running = |key: ReplicaKey| {
            let fetched = leader.replicas.progress(key).fetched;
            fetched.is_some_and(|time| now.mono_ms < time.mono_ms + self.config.timeouts.fetch_ms)
        };
        self.voters().contains(voter)
            && is_running(voter)
            && leader.replicas.observers(now, self.voters()).any(|other| other.id == voter.id && is_running(other))
    }

    fn add_voter(&mut self, request: &AddRaftVoterRequest<'_>) -> Result<Step, VoterChangeError> {
        self.check_may_change()?;
        let key = ReplicaKey { id: request.voter_id, directory_id: request.voter_directory_id };
        let endpoints = Endpoints::new(request.listeners.iter().map(|at| (&*at.name, &*at.host, at.port)));
        let endpoints = self.check_entry(key, endpoints)?;
        // Kafka checks only the node id. The same directory id on two nodes means that a disk was copied.
        if self.voters().iter().any(|voter| voter.key.id == key.id || voter.key.directory_id == key.directory_id) {
            return Err(DUPLICATE);
        }
        self.send_api_versions(Voter { key, endpoints, kraft_versions: 0..=0 })
    }

    fn remove_voter(&mut self, key: ReplicaKey) -> Result<Step, VoterChangeError> {
        self.check_may_change()?;
        if !key.is_complete() {
            return Err(NO_KEY);
        }
        self.voters().find(key).ok_or(NOT_FOUND)?;
        let voters = self.voters().without(key.id).map_err(|_| LAST_VOTER)?;

        // A voter with an empty log does not vote for a candidate that has records (`may_have_been_reformatted`), so a
        // voter set that needs that voter for a majority might never elect a leader again. Kafka restricts neither such
        // votes nor such removals.
        let replicas = &self.ready_leader()?.replicas;
        let flushed = |voter: ReplicaKey| {
            if voter.matches(self.config.local) {
                Some(self.flushed_offset)
            } else {
                replicas.progress(voter).end_offset
            }
        };
        majority_value(&voters, flushed).filter(|offset| *offset > 0).ok_or(EMPTY_MAJORITY)?;

        self.append_control(self.control_batch().voters(&voters));
        Ok(Step::Commit)
    }

    fn update_voter(&mut self, request: &UpdateRaftVoterRequest<'_>) -> Result<Step, VoterChangeError> {
        self.check_is_leader(request.current_leader_epoch).map_err(|error| VoterChangeError(error, error.message()))?;
        self.ready_leader()?;
        let key = ReplicaKey { id: request.voter_id, directory_id: request.voter_directory_id };
        let endpoints = Endpoints::new(request.listeners.iter().map(|at| (&*at.name, &*at.host, at.port)));
        let supported = &request.k_raft_version_feature;
        let kraft_versions = supported.min_supported_version..=supported.max_supported_version;
        let voter = Voter { key, endpoints: self.check_entry(key, endpoints)?, kraft_versions };
        self.check_kraft_version(&voter)?;
        let is_unchanged = *self.voters().find(key).ok_or(NOT_FOUND)? == voter;

        // With `kraft.version` 0 the voter set is not in the log. The leader only remembers the voter's directory id
        // and endpoints, for a later upgrade to version 1.
        if let (0, Role::Leader(leader)) = (self.kraft_version(), &mut self.role) {
            leader.reported_voters.insert(key.id, voter);
            return Ok(Step::Done);
        }
        if is_unchanged { Ok(Step::Done) } else { self.send_api_versions(voter) }
    }

    /// Sends ApiVersions to the voter's new address, so that an unreachable endpoint never enters the voter set.
    fn send_api_versions(&mut self, voter: Voter) -> Result<Step, VoterChangeError> {
        let to = voter.endpoints.address(&self.config.listener).ok_or(NO_LISTENER)?.clone();
        // If another voter has this address, that voter would respond to the probe. So reject the leader's own address,
        // and for a new voter also the address of a caught-up voter. Other addresses are allowed: a dead voter's
        // address can be reused, and two followers may swap addresses.
        let (leader, is_new) = (self.ready_leader()?, self.voters().by_id(voter.key.id).is_none());
        let mut holders = self.voters().iter().filter(|it| it.endpoints.address(&self.config.listener) == Some(&to));
        if holders.any(|it| it.key.matches(self.config.local) || (is_new && self.is_caught_up(leader, it.key))) {
            return Err(ADDRESS_TAKEN);
        }
        let request = ApiVersionsRequest {
            client_software_name: "ringlog".into(),
            client_software_version: protocol::build::VERSION.into(),
        };
        self.send(RequestKind::ApiVersions, to, Request::ApiVersions(request));
        Ok(Step::Probe(voter))
    }

    /// Appends the voter set with the entry of a voter that has responded to the probe.
    fn append_probed_voter(
        &mut self,
        kind: Kind,
        mut voter: Voter,
        versions: &ApiVersionsResponse<'_>,
    ) -> Result<Step, VoterChangeError> {
        if let Kind::Add { .. } = kind {
            let feature = versions.supported_features.iter().find(|feature| feature.name == KRAFT_VERSION_FEATURE);
            voter.kraft_versions =
                feature.map(|feature| feature.min_version..=feature.max_version).ok_or(UNSUPPORTED_KRAFT_VERSION)?;
            self.check_kraft_version(&voter)?;

            // A lagging voter would enlarge the majority without helping to reach it.
            let caught_up = self.ready_leader()?.replicas.progress(voter.key).caught_up;
            caught_up
                .filter(|time| self.clock.now.mono_ms < time.mono_ms + CAUGHT_UP_WITHIN_MS)
                .ok_or(NOT_CAUGHT_UP)?;
        }
        let voters = self.voters().with(voter).map_err(|_| TOO_MANY)?;
        self.append_control(self.control_batch().voters(&voters));
        Ok(if kind == (Kind::Add { ack_when_committed: true }) { Step::Commit } else { Step::Done })
    }

    /// Returns the leader state if no voter change can be in progress. Before the leader's first commit, an earlier
    /// leader's change could still be uncommitted.
    fn ready_leader(&self) -> Result<&Leader, VoterChangeError> {
        let Role::Leader(leader) = &self.role else { return Err(NOT_LEADER) };
        let high_watermark = leader.high_watermark.filter(|_| !self.disk.is_saving_state()).ok_or(NO_COMMIT_YET)?;
        if leader.change.is_some() || high_watermark < self.log.membership().since_offset {
            Err(CHANGE_IN_PROGRESS)
        } else {
            Ok(leader)
        }
    }

    /// Whether a voter is the leader, or has caught up within the fetch timeout.
    fn is_caught_up(&self, leader: &Leader, voter: ReplicaKey) -> bool {
        let since_ms =
            self.clock.now.mono_ms.saturating_sub(self.config.timeouts.fetch_ms + self.timeout_extension_ms());
        voter.matches(self.config.local)
            || leader.replicas.progress(voter).caught_up.is_some_and(|time| time.mono_ms >= since_ms)
    }

    fn check_may_change(&self) -> Result<(), VoterChangeError> {
        self.ready_leader()?;
        if self.kraft_version() == 0 { Err(STATIC_VOTERS) } else { Ok(()) }
    }

    fn check_entry(
        &self,
        key: ReplicaKey,
        endpoints: Result<Endpoints, VotersError>,
    ) -> Result<Endpoints, VoterChangeError> {
        if !key.is_complete() {
            return Err(NO_KEY);
        }
        endpoints.ok().filter(|endpoints| endpoints.address(&self.config.listener).is_some()).ok_or(NO_LISTENER)
    }

    fn check_kraft_version(&self, voter: &Voter) -> Result<(), VoterChangeError> {
        let supported = &voter.kraft_versions;
        if *supported.start() >= 0 && supported.contains(&self.kraft_version()) {
            Ok(())
        } else {
            Err(UNSUPPORTED_KRAFT_VERSION)
        }
    }
}
