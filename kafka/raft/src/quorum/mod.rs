//! The state machine: its fields, its entry points, and the step that follows every event.
//!
//! An election, from the failure of a leader to the first commit of its successor:
//!
//! | Step | Sender | Receiver |
//! |---|---|---|
//! | The fetch timeout expires | `follow`: `drive_follower` | |
//! | Pre-vote, in the current epoch | `election`: `drive_election` | `election`: `on_vote` |
//! | Vote, in the next epoch | `election`: `become_candidate`, `drive_election` | `election`: `on_vote` |
//! | The winner appends a LeaderChange record | `lead`: `become_leader` | |
//! | BeginQuorumEpoch | `lead`: `drive_leader` | `epoch`: `on_begin_epoch` |
//! | Fetch, which acknowledges the follower's log | `follow`: `drive_follower` | `serve_fetch`: `on_fetch` |
//! | A majority has flushed the LeaderChange record | `lead`: `advance_high_watermark` | |
//! | The fetch response carries the high watermark | `serve_fetch`: `complete_fetches` | `follow`: `on_fetch_response` |
//!
//! Each replica reports the new leader to its host as [`Effect::Leader`]. In Ringlog the host is the `broker` crate:
//! `poll_event` in `membership/quorum.rs` drains the effects, `leader_changed` there creates the controller on the
//! winner, and `serve/cluster/membership.rs` installs it as the active controller.
//!
//! Every response enters through `responses`, and every state change goes through `role`.
//!
//! In this crate, *durable* means flushed to the local disk. The `marks` macros are hooks for the simulator.
//! `marks::reached!` is a coverage marker, and has no effect on behaviour. `marks::injected_bug!` is false in a normal
//! build: the simulator enables it, to check that its tests find the bug that the string describes.

mod change_voters;
mod committed;
mod describe;
mod election;
mod epoch;
mod follow;
mod lead;
mod local_voter;
mod progress;
mod responses;
mod role;
mod serve_fetch;
mod serve_snapshot;
mod storage;
mod suspended;
mod validate;

use std::collections::VecDeque;

use protocol::{ErrorCode, Str};

pub use self::change_voters::VoterChangeError;
pub use self::lead::AppendError;
use self::role::Role;
pub use self::role::State;
use self::storage::Completion;
use crate::alarm::AlarmKind;
use crate::clock::{Clock, Now};
use crate::config::Config;
use crate::disk::{DiskOp, DiskQueue};
use crate::effect::{Effect, LeaderAndEpoch, ReplyTo};
use crate::in_flight::{InFlight, RequestKind};
use crate::limits::{ALARM_INTERVAL_MS, ALARMS_MAX};
use crate::log::{Log, OffsetAndEpoch};
use crate::message::{Reply, Request};
use crate::quorum_state::QuorumState;
use crate::recovery::{Recovery, StartError};
use crate::timeout_extension::TimeoutExtension;
use crate::voters::{Address, Endpoints, VoterSet};

/// One replica of the metadata log. The voter set in the log decides whether it is a voter or an observer.
///
/// The host calls one `handle_*` method or command, then [`poll_effect`](Self::poll_effect) until it returns `None`,
/// and sets its timer to [`deadline_ms`](Self::deadline_ms). It does the same after [`new`](Self::new).
#[derive(Debug)]
pub struct Quorum {
    config: Config,
    clock: Clock,
    timeout_extension: TimeoutExtension,
    /// The epoch, its leader and this replica's vote. Only `transition` changes it, and also persists it.
    election_state: QuorumState,
    role: Role,
    /// The endpoints of `election_state.leader_id`, as far as they are known.
    leader_endpoints: Endpoints,
    log: Log,
    /// The log end that this replica had, and may have acknowledged, before it lost data
    /// ([`Recovery::with_log_end_before_loss`]). It is cleared once `log` has caught up with it.
    log_end_before_loss: Option<OffsetAndEpoch>,
    /// Set after a forced recovery, while the host may still install a newer log
    /// ([`Recovery::with_candidacy_suspended`]).
    is_candidacy_suspended: bool,
    /// The highest log end that other nodes have reported as committed ([`Quorum::learn_committed`]).
    known_committed_end: OffsetAndEpoch,
    /// Set while another process has this node's `node.id`, so that the two processes do not both vote
    /// ([`Quorum::abstain`]).
    is_abstaining: bool,
    /// The highest high watermark of any leader so far. It never decreases, and the log is never truncated below it.
    high_watermark: i64,
    /// The log is durable below this offset.
    flushed_offset: i64,
    /// The value that `flushed_offset` will have once the disk queue is empty.
    flushing_offset: i64,
    /// The host has been notified that it may apply the log up to this offset.
    committed_offset: i64,
    applied_offset: i64,
    disk: DiskQueue<Completion>,
    in_flight: InFlight,
    /// Responses that are withheld until `election_state` is flushed to the `quorum-state` file.
    held_replies: Vec<Effect>,
    effects: VecDeque<Effect>,
    /// The last [`Effect::Leader`].
    reported_leader: LeaderAndEpoch,
    /// Recently raised alarms, each with the time until which it is suppressed.
    alarms: Vec<(AlarmKind, u64)>,
    /// The number of leader discovery attempts. It selects the next peer, round-robin.
    discovery_count: usize,
    /// Whether auto-join (`controller.quorum.auto.join.enable`, KIP-853) may add this replica to the voters. It is
    /// cleared once the replica has seen itself in a committed voter set, so that it does not add itself again after an
    /// operator removes it.
    wants_to_join: bool,
    /// The high watermark at the last call of [`Quorum::rejoin`], or -1. Having been removed from the voters before
    /// this offset does not prevent auto-join.
    rejoin_high_watermark: i64,
    shutdown: Shutdown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    NotRequested,
    AwaitsSuccessor { deadline_ms: u64 },
    Done,
}

/// Where a request came from.
#[derive(Debug)]
struct Origin {
    reply_to: ReplyTo,
    /// The listener that received the request. The response names the leader's endpoint for the same listener.
    listener: String,
}

impl Quorum {
    /// Starts from the state on disk. The host has applied the snapshot of `recovery`, but none of the log.
    pub fn new(now: Now, config: Config, recovery: Recovery) -> Result<Self, StartError> {
        config.check()?;
        let Recovery { state, mut log, log_matches_snapshot, log_end_before_loss, is_candidacy_suspended } = recovery;
        log.static_voters = config.static_voters.clone();
        if log.voters().iter().len() == 0 && config.bootstrap_servers.is_empty() {
            return Err(StartError::Config { expected: "voters or bootstrap servers" });
        }
        let start_offset = log.start().offset;
        let mut clock = Clock::new(now, config.seed);
        let mut quorum = Quorum {
            role: Role::Unattached { deadline_ms: clock.after_random(config.timeouts.election_ms) },
            rejoin_high_watermark: -1,
            wants_to_join: config.auto_join && !config.endpoints.is_empty(),
            config,
            clock,
            timeout_extension: TimeoutExtension::default(),
            election_state: state,
            leader_endpoints: Endpoints::default(),
            log_end_before_loss: log_end_before_loss.filter(|end| *end > log.end()),
            is_candidacy_suspended,
            known_committed_end: OffsetAndEpoch::default(),
            is_abstaining: false,
            log,
            high_watermark: start_offset,
            // Records that a killed process wrote are readable from the page cache but may not be on disk, so none of
            // the log counts as flushed yet.
            flushed_offset: start_offset,
            flushing_offset: start_offset,
            committed_offset: start_offset,
            applied_offset: start_offset,
            disk: DiskQueue::new(),
            in_flight: InFlight::default(),
            held_replies: Vec::new(),
            effects: VecDeque::new(),
            reported_leader: LeaderAndEpoch::default(),
            alarms: Vec::new(),
            discovery_count: 0,
            shutdown: Shutdown::NotRequested,
        };

        // The node stopped while it installed a leader's snapshot. Finish that by discarding the old log.
        if !log_matches_snapshot {
            quorum.disk.push(DiskOp::Reset(start_offset), Completion::Nothing);
        }
        quorum.handle_event(now, Self::initialize_role);
        Ok(quorum)
    }

    /// The leader and epoch of the last [`Effect::Leader`].
    pub fn leader(&self) -> LeaderAndEpoch {
        self.reported_leader
    }

    /// The leader's address, to which registrations, heartbeats and forwarded requests are sent.
    pub fn leader_address(&self) -> Option<&Address> {
        self.leader_endpoints.address(&self.config.listener)
    }

    /// The latest voter set in the log, committed or not.
    pub fn voters(&self) -> &VoterSet {
        self.log.voters()
    }

    /// The latest `kraft.version` in the log, committed or not.
    pub fn kraft_version(&self) -> i16 {
        self.log.membership().kraft_version
    }

    /// The offset below which this log is known to be committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The node that this replica has voted for in the current epoch.
    pub fn voted_for(&self) -> Option<i32> {
        self.election_state.voted.map(|key| key.id)
    }

    /// The end of the log, including appends that are still queued for the disk.
    pub fn log_end(&self) -> OffsetAndEpoch {
        self.log.end()
    }

    /// Whether the host has applied the log up to a high watermark that the current leader has reported.
    pub fn has_caught_up(&self) -> bool {
        match &self.role {
            Role::Follower(follower) => follower.has_caught_up && self.applied_offset >= self.high_watermark,
            _ => self.may_append(),
        }
    }

    /// Whether the committed log shows that a forced recovery removed this replica from the voters. RemoveRaftVoter
    /// removes one voter at a time, so only a recovery removes several.
    pub fn is_dropped_by_recovery(&self) -> bool {
        let mut later_count = None;
        for voters in
            self.log.memberships_until(self.high_watermark).iter().rev().flat_map(|membership| &membership.voters)
        {
            let count = voters.iter().count();
            if voters.contains(self.config.local) {
                return later_count.is_some_and(|later: usize| later + 1 < count);
            }
            later_count = Some(count);
        }
        false
    }

    /// Enables [`Config::auto_join`] at run time.
    pub fn join(&mut self, now: Now) {
        self.handle_event(now, |quorum| quorum.wants_to_join = !quorum.config.endpoints.is_empty());
    }

    /// Like [`Quorum::join`], but also if this replica has been removed from the voters.
    pub fn rejoin(&mut self, now: Now) {
        self.rejoin_high_watermark = self.high_watermark;
        self.join(now);
    }

    /// When to call [`handle_timeout`](Self::handle_timeout), in monotonic milliseconds. The deadline is always later
    /// than the time of the last event.
    pub fn deadline_ms(&self) -> Option<u64> {
        self.clock.wake_ms.into_iter().chain(self.in_flight.deadline_ms()).min()
    }

    /// The number of milliseconds by which the timeouts are currently extended because disks are slow.
    pub fn timeout_extension_ms(&self) -> u64 {
        self.timeout_extension.ms(self.clock.now.mono_ms)
    }

    /// Reports that one of the host's own flushes on the log's disk took `latency_ms`. That keeps the timeout
    /// extension current while the log is idle.
    pub fn handle_flush_latency(&mut self, now: Now, latency_ms: u64) {
        self.handle_event(now, |quorum| quorum.timeout_extension.flush_measured(now.mono_ms, latency_ms));
    }

    /// The next effect for the host to execute.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front().or_else(|| {
            let op = self.disk.start()?;
            self.timeout_extension.disk_started(self.clock.now.mono_ms);
            Some(Effect::Disk(op))
        })
    }

    /// Handles a request that arrived on `listener`.
    pub fn handle_request(&mut self, now: Now, reply_to: ReplyTo, listener: &str, request: &Request<'_>) {
        self.handle_event(now, |quorum| {
            if let Err(error) = quorum.dispatch(Origin { reply_to, listener: listener.to_owned() }, request) {
                quorum.reply(reply_to, request.error_response(error));
            }
        });
    }

    /// Handles the expiry of the timer. An early call is harmless.
    pub fn handle_timeout(&mut self, now: Now) {
        self.handle_event(now, |_| {});
    }

    /// Reports that the host has applied all records below `end_offset`, which must have been reported as committed.
    pub fn handle_applied(&mut self, now: Now, end_offset: i64) {
        assert!(end_offset <= self.committed_offset, "the host applied records that are not committed");
        self.handle_event(now, |quorum| quorum.applied_offset = quorum.applied_offset.max(end_offset));
    }

    /// Resigns if this node is the leader, and asks the most up-to-date voter to start an election immediately.
    pub fn resign(&mut self, now: Now) {
        self.handle_event(now, |quorum| {
            if quorum.state() == State::Leader {
                quorum.become_resigned();
            }
        });
    }

    /// Resigns and never becomes a candidate again. The shutdown ends with [`Effect::Stopped`]. A leader stays to vote
    /// until it knows its successor, for at most two election timeouts.
    pub fn shut_down(&mut self, now: Now) {
        self.handle_event(now, |quorum| {
            match quorum.state() {
                _ if quorum.shutdown != Shutdown::NotRequested => return,
                State::Leader => quorum.become_resigned(),
                State::Prospective | State::Candidate => quorum.become_unattached(quorum.election_state),
                State::Unattached | State::Follower | State::Resigned => {}
            }
            let hands_over = quorum.state() == State::Resigned && !quorum.is_only_voter();
            let wait_ms = if hands_over { 2 * quorum.config.timeouts.election_ms } else { 0 };
            quorum.shutdown = Shutdown::AwaitsSuccessor { deadline_ms: quorum.clock.after(wait_ms) };
        });
    }

    /// Returns the top-level error of the response. On `Ok` the handler responds itself, now or later.
    fn dispatch(&mut self, origin: Origin, request: &Request<'_>) -> Result<(), ErrorCode> {
        if request.cluster_id().is_some_and(|id| id != self.config.cluster_id) {
            return Err(ErrorCode::InconsistentClusterId);
        }
        match request {
            Request::Vote(request) => self.on_vote(&origin, request)?,
            Request::BeginQuorumEpoch(request) => self.on_begin_epoch(&origin, request)?,
            Request::EndQuorumEpoch(request) => self.on_end_epoch(&origin, request)?,
            Request::Fetch(request) => self.on_fetch(origin, request)?,
            Request::FetchSnapshot(request) => self.on_fetch_snapshot(origin, request)?,
            Request::AddRaftVoter(request) => self.on_add_voter(origin, request),
            Request::RemoveRaftVoter(request) => self.on_remove_voter(origin, request),
            Request::UpdateRaftVoter(request) => self.on_update_voter(origin, request),
            Request::DescribeQuorum(request) => self.reply(origin.reply_to, self.describe(request)?),
            Request::ApiVersions(_) => self.reply(origin.reply_to, describe::api_versions()),
        }
        Ok(())
    }

    /// Handles one event, then does everything that has become possible or due.
    fn handle_event<T>(&mut self, now: Now, handle: impl FnOnce(&mut Self) -> T) -> T {
        // Each deadline that is still pending registers itself again below, through `Clock::is_due`.
        (self.clock.now, self.clock.wake_ms) = (now, None);
        let result = handle(self);

        // Once the log has caught up with the log that this replica had before it lost data, the replica takes part in
        // elections normally again.
        self.log_end_before_loss.take_if(|end| *end <= self.log.end());
        self.expire_requests();
        self.update_wants_to_join();

        // Drive the current state until it is stable. One event can pass through several states: a sole voter goes from
        // Prospective through Candidate to Leader.
        loop {
            let before = self.state();
            match before {
                State::Unattached => self.drive_unattached(),
                State::Prospective | State::Candidate => self.drive_election(),
                State::Leader => self.drive_leader(),
                State::Resigned => self.drive_resigned(),
                State::Follower => self.drive_follower(),
            }
            if self.state() == before {
                break;
            }
        }
        // Group commit: while one flush is in progress, appends accumulate for the next.
        if self.flushing_offset == self.flushed_offset {
            self.flush();
        }
        self.notify_host();
        self.assert_invariants();
        result
    }

    /// Asserts the invariants that hold between any two events, whatever peers send and whatever was on disk.
    fn assert_invariants(&self) {
        let (log_end, local) = (self.log.end(), self.config.local);
        assert!(log_end.epoch <= self.election_state.epoch, "the log has a batch of a future epoch");

        // applied <= committed <= flushed <= flushing <= log end, and committed <= high watermark <= log end.
        assert!(self.applied_offset <= self.committed_offset, "uncommitted records were applied");
        assert!(self.committed_offset <= self.flushed_offset, "unflushed records were reported as committed");
        assert!(self.flushed_offset <= self.flushing_offset, "a flush completed that was never queued");
        assert!(self.flushing_offset <= log_end.offset, "a flush is queued beyond the log end");
        assert!(self.committed_offset <= self.high_watermark, "records above the high watermark were committed");
        assert!(self.high_watermark <= log_end.offset, "the high watermark is beyond the log end");

        // The role must agree with `election_state`, from which `initialize_role` derives the role after a restart.
        let leader_id = self.election_state.leader_id;
        let has_voted_for_itself = self.election_state.voted.is_some_and(|voted| voted.matches(local));
        let is_consistent = match self.state() {
            State::Unattached | State::Prospective => true,
            State::Candidate => has_voted_for_itself && leader_id.is_none(),
            State::Leader => {
                has_voted_for_itself && leader_id == Some(local.id) && log_end.epoch == self.election_state.epoch
            }
            State::Resigned => leader_id == Some(local.id),
            State::Follower => leader_id.is_some_and(|id| id != local.id),
        };
        assert!(is_consistent, "{:?} contradicts {:?}", self.state(), self.election_state);
    }

    fn notify_host(&mut self) {
        // This node reports itself as the leader only once the host has applied all records of earlier epochs, and so
        // may append.
        let leader_id = self.election_state.leader_id.filter(|id| *id != self.config.local.id || self.may_append());
        let leader = LeaderAndEpoch { leader_id, epoch: self.election_state.epoch };
        if std::mem::replace(&mut self.reported_leader, leader) != leader {
            self.effects.push_back(Effect::Leader(leader));
        }

        // The host reads committed records from its own disk, and must not apply any that a crash could still remove.
        let committed_offset = self.high_watermark.min(self.flushed_offset);
        if committed_offset > self.committed_offset {
            self.committed_offset = committed_offset;
            self.timeout_extension.committed();
            self.effects.push_back(Effect::Committed(committed_offset));
        }

        // A response may reveal an epoch or a vote, which this replica must remember after a crash.
        if !self.disk.is_saving_state() {
            self.effects.extend(self.held_replies.drain(..));
        }

        // A resigned leader can stop as soon as its successor is known.
        if let Shutdown::AwaitsSuccessor { deadline_ms } = self.shutdown
            && (leader_id.is_some() || self.clock.is_due(deadline_ms))
        {
            self.shutdown = Shutdown::Done;
            self.effects.push_back(Effect::Stopped);
        }
    }

    fn reply(&mut self, to: ReplyTo, reply: impl Into<Reply>) {
        self.held_replies.push(Effect::Reply(to, reply.into()));
    }

    /// Allows one request per kind at a time, and none until the epoch and the vote are durable.
    fn may_send(&self, kind: RequestKind) -> bool {
        self.in_flight.is_free(kind) && !self.disk.is_saving_state()
    }

    fn send(&mut self, kind: RequestKind, to: Address, request: Request<'static>) {
        assert!(!self.disk.is_saving_state(), "a request would be sent before the state is durable");
        let timeouts = self.config.timeouts;
        let timeout_ms =
            if self.state() == State::Unattached { timeouts.discovery_timeout_ms() } else { timeouts.request_ms };
        let deadline_ms = self.clock.after(timeout_ms + self.timeout_extension_ms());
        let id = self.in_flight.start(kind, to.clone(), deadline_ms);
        self.effects.push_back(Effect::Send { id, to, request });
    }

    /// A voter without an endpoint for this node's listener is unreachable, and is treated as unresponsive.
    fn send_to_voter(&mut self, kind: RequestKind, id: i32, request: impl FnOnce(&Self) -> Request<'static>) {
        if self.may_send(kind)
            && let Some(to) = self.voters().by_id(id).and_then(|voter| voter.endpoints.address(&self.config.listener))
        {
            self.send(kind, to.clone(), request(self));
        }
    }

    /// Raises an alarm. Retries hit the same fault repeatedly, so duplicates are rate-limited.
    fn raise_alarm(&mut self, alarm: AlarmKind) {
        self.alarms.retain(|(_, until_ms)| *until_ms > self.clock.now.mono_ms);
        if self.alarms.len() < ALARMS_MAX && self.alarms.iter().all(|(raised, _)| *raised != alarm) {
            self.alarms.push((alarm.clone(), self.clock.after(ALARM_INTERVAL_MS)));
            self.effects.push_back(Effect::Alarm(alarm.into()));
        }
    }

    fn cluster_id(&self) -> Option<Str<'static>> {
        Some(self.config.cluster_id.clone().into())
    }
}
