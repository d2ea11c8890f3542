//! The machine: its fields, its doors, and the step that follows every event. Each rule is in the file of its request.

mod answers;
mod change_voters;
mod committed;
mod describe;
mod election;
mod epoch;
mod follow;
mod guard;
mod held;
mod lead;
mod own_entry;
mod progress;
mod role;
mod serve_fetch;
mod serve_snapshot;
mod storage;

use std::collections::VecDeque;

use protocol::{ErrorCode, Str};

pub use self::change_voters::Refusal;
pub use self::lead::AppendError;
use self::role::Role;
pub use self::role::State;
use self::storage::Then;
use crate::clock::{Clock, Now};
use crate::config::Config;
use crate::disk::{DiskOp, DiskQueue};
use crate::effect::{Alarm, Effect, LeaderAndEpoch, ReplyTo};
use crate::in_flight::{InFlight, Purpose};
use crate::limits::{ALARM_INTERVAL_MS, ALARMS_MAX};
use crate::log::{Log, OffsetAndEpoch};
use crate::message::{Reply, Request};
use crate::quorum_state::QuorumState;
use crate::recovery::{Recovery, StartError};
use crate::slack::Slack;
use crate::voters::{Address, Endpoints, VoterSet};

/// One replica of the metadata log: voter or observer, as the log says.
///
/// The host calls one `handle_*` method or command, then [`poll_effect`](Self::poll_effect) until there is none, and
/// sets its timer to [`deadline_ms`](Self::deadline_ms). It does the same after [`new`](Self::new).
#[derive(Debug)]
pub struct Quorum {
    config: Config,
    clock: Clock,
    slack: Slack,
    /// Changes in `transition` only, which saves it.
    state: QuorumState,
    role: Role,
    /// Those of `state.leader_id`, as far as they are known.
    leader_endpoints: Endpoints,
    log: Log,
    /// See [`Recovery::lost_until`]. Between events it is beyond the end of `log`.
    lost_end: Option<OffsetAndEpoch>,
    /// See [`Recovery::held`].
    is_held: bool,
    /// See [`Quorum::learn_committed`].
    heard_end: OffsetAndEpoch,
    /// See [`Quorum::abstain`].
    is_abstaining: bool,
    /// The highest that any leader has told. It never falls, and the log is never cut below it.
    high_watermark: i64,
    /// The log is durable below this.
    flushed_offset: i64,
    /// What `flushed_offset` will be once the disk's queue is empty.
    flushing_offset: i64,
    /// The host was told that it may apply up to here.
    committed_offset: i64,
    applied_offset: i64,
    disk: DiskQueue<Then>,
    in_flight: InFlight,
    /// Answers that wait until `state` is durable.
    held_replies: Vec<Effect>,
    effects: VecDeque<Effect>,
    announced: LeaderAndEpoch,
    /// Those that were told lately, each with the time until which it is not told again.
    alarms: Vec<(Alarm, u64)>,
    /// How many times a peer was asked for the leader; it picks the next one.
    search_count: usize,
    /// Until this replica has seen itself among committed voters: one that an operator removed stays out.
    wants_to_join: bool,
    /// Voter sets that were superseded by this offset do not count for that.
    readmitted_at: i64,
    shutdown: Shutdown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shutdown {
    NotAsked,
    AwaitsSuccessor { deadline_ms: u64 },
    Done,
}

/// Where a request came from.
#[derive(Debug)]
struct Origin {
    reply_to: ReplyTo,
    /// The leader's address is told for the listener of this name.
    listener: String,
}

impl Quorum {
    /// Starts from what was on disk. The host has applied the snapshot of `recovery`, and nothing of the log.
    pub fn new(now: Now, config: Config, recovery: Recovery) -> Result<Self, StartError> {
        config.check()?;
        let Recovery { state, mut log, meets_snapshot, lost_end, is_held } = recovery;
        log.static_voters = config.static_voters.clone();
        if log.voters().iter().len() == 0 && config.bootstrap_servers.is_empty() {
            return Err(StartError::Config { expected: "voters or bootstrap servers" });
        }
        let start_offset = log.start().offset;
        let mut clock = Clock::new(now, config.seed);
        let mut quorum = Quorum {
            role: Role::Unattached { deadline_ms: clock.after_random(config.timeouts.election_ms) },
            readmitted_at: -1,
            wants_to_join: config.auto_join && !config.endpoints.is_empty(),
            config,
            clock,
            slack: Slack::default(),
            state,
            leader_endpoints: Endpoints::default(),
            lost_end: lost_end.filter(|end| *end > log.end()),
            is_held,
            heard_end: OffsetAndEpoch::default(),
            is_abstaining: false,
            log,
            high_watermark: start_offset,
            // What a killed process wrote can be read, and may not be on the device yet.
            flushed_offset: start_offset,
            flushing_offset: start_offset,
            committed_offset: start_offset,
            applied_offset: start_offset,
            disk: DiskQueue::new(),
            in_flight: InFlight::default(),
            held_replies: Vec::new(),
            effects: VecDeque::new(),
            announced: LeaderAndEpoch::default(),
            alarms: Vec::new(),
            search_count: 0,
            shutdown: Shutdown::NotAsked,
        };
        if !meets_snapshot {
            quorum.disk.push(DiskOp::Reset(start_offset), Then::Nothing);
        }
        quorum.event(now, Self::resume);
        Ok(quorum)
    }

    /// What [`Effect::Leader`] said last.
    pub fn leader(&self) -> LeaderAndEpoch {
        self.announced
    }

    /// Where registrations, heartbeats and forwarded requests go.
    pub fn leader_address(&self) -> Option<&Address> {
        self.leader_endpoints.address(&self.config.listener)
    }

    /// The voters at the log's end, committed or not.
    pub fn voters(&self) -> &VoterSet {
        self.log.voters()
    }

    /// The level of `kraft.version` at the log's end.
    pub fn kraft_version(&self) -> i16 {
        self.log.membership().kraft_version
    }

    /// The end of what is known to be committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The node that has this one's vote in the present epoch.
    pub fn voted_for(&self) -> Option<i32> {
        self.state.voted.map(|key| key.id)
    }

    /// The log's end, with all that is on its way to the disk.
    pub fn log_end(&self) -> OffsetAndEpoch {
        self.log.end()
    }

    /// Whether the host has applied all that the present leader had committed at some moment.
    pub fn has_caught_up(&self) -> bool {
        match &self.role {
            Role::Follower(follower) => follower.has_caught_up && self.applied_offset >= self.high_watermark,
            _ => self.may_append(),
        }
    }

    /// Whether the committed log shows that a forced recovery took this replica's vote. RemoveRaftVoter removes one voter at a time,
    /// so only a recovery removes several.
    pub fn is_dropped_by_recovery(&self) -> bool {
        let mut later_count = None;
        for voters in self.log.memberships_until(self.high_watermark).iter().rev().flat_map(|then| &then.voters) {
            let count = voters.iter().count();
            if voters.contains(self.config.local) {
                return later_count.is_some_and(|later: usize| later + 1 < count);
            }
            later_count = Some(count);
        }
        false
    }

    /// Does from now on what [`Config::auto_join`] does from the start.
    pub fn join(&mut self, now: Now) {
        self.event(now, |quorum| quorum.wants_to_join = !quorum.config.endpoints.is_empty());
    }

    /// As [`Quorum::join`], even if this replica has been removed from the voters.
    pub fn rejoin(&mut self, now: Now) {
        self.readmitted_at = self.high_watermark;
        self.join(now);
    }

    /// When to call [`handle_timeout`](Self::handle_timeout), in monotonic milliseconds; always after the last event.
    pub fn deadline_ms(&self) -> Option<u64> {
        self.clock.wake_ms.into_iter().chain(self.in_flight.deadline_ms()).min()
    }

    /// How many milliseconds longer than configured the timeouts last at present, because disks are slow.
    pub fn slack_ms(&self) -> u64 {
        self.slack.ms(self.clock.now.mono_ms)
    }

    /// A flush of the host's own, on the disk of the log, took `latency_ms`. That keeps the slack current while the log is idle.
    pub fn handle_flush_latency(&mut self, now: Now, latency_ms: u64) {
        self.event(now, |quorum| quorum.slack.flush_measured(now.mono_ms, latency_ms));
    }

    /// The next thing for the host to do.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front().or_else(|| {
            let op = self.disk.start()?;
            self.slack.disk_started(self.clock.now.mono_ms);
            Some(Effect::Disk(op))
        })
    }

    /// A request has come on the listener of this name.
    pub fn handle_request(&mut self, now: Now, reply_to: ReplyTo, listener: &str, request: &Request<'_>) {
        self.event(now, |quorum| {
            if let Err(error) = quorum.dispatch(Origin { reply_to, listener: listener.to_owned() }, request) {
                quorum.reply(reply_to, request.refusal(error));
            }
        });
    }

    /// Time has passed. A call too early does no harm.
    pub fn handle_timeout(&mut self, now: Now) {
        self.event(now, |_| {});
    }

    /// The host has applied all records below `end_offset`, which it was told are committed.
    pub fn handle_applied(&mut self, now: Now, end_offset: i64) {
        assert!(end_offset <= self.committed_offset, "the host applied records that are not committed");
        self.event(now, |quorum| quorum.applied_offset = quorum.applied_offset.max(end_offset));
    }

    /// Gives up the lead, if this node has it, and asks the most advanced voter to stand at once.
    pub fn resign(&mut self, now: Now) {
        self.event(now, |quorum| {
            if quorum.state() == State::Leader {
                quorum.become_resigned();
            }
        });
    }

    /// Resigns and never stands again; ends with [`Effect::Stopped`]. A leader stays to vote until it knows its
    /// successor, at most for two election timeouts.
    pub fn shut_down(&mut self, now: Now) {
        self.event(now, |quorum| {
            match quorum.state() {
                _ if quorum.shutdown != Shutdown::NotAsked => return,
                State::Leader => quorum.become_resigned(),
                State::Prospective | State::Candidate => quorum.become_unattached(quorum.state),
                State::Unattached | State::Follower | State::Resigned => {}
            }
            let hands_over = quorum.state() == State::Resigned && !quorum.is_only_voter();
            let wait_ms = if hands_over { 2 * quorum.config.timeouts.election_ms } else { 0 };
            quorum.shutdown = Shutdown::AwaitsSuccessor { deadline_ms: quorum.clock.after(wait_ms) };
        });
    }

    /// The error is one for the whole request. Otherwise the handler answers, now or later.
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

    /// Takes one event in, then does all that has become possible or due.
    fn event<T>(&mut self, now: Now, take: impl FnOnce(&mut Self) -> T) -> T {
        (self.clock.now, self.clock.wake_ms) = (now, None);
        let result = take(self);
        self.lost_end.take_if(|end| *end <= self.log.end());
        self.expire_requests();
        self.note_having_joined();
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
        // While one flush is under way, appends gather for the next.
        if self.flushing_offset == self.flushed_offset {
            self.flush();
        }
        self.tell_host();
        result
    }

    fn tell_host(&mut self) {
        let leader_id = self.state.leader_id.filter(|id| *id != self.config.local.id || self.may_append());
        let leader = LeaderAndEpoch { leader_id, epoch: self.state.epoch };
        if std::mem::replace(&mut self.announced, leader) != leader {
            self.effects.push_back(Effect::Leader(leader));
        }
        let committed_offset = self.high_watermark.min(self.flushed_offset);
        if committed_offset > self.committed_offset {
            self.committed_offset = committed_offset;
            self.slack.committed();
            self.effects.push_back(Effect::Committed(committed_offset));
        }
        if !self.disk.is_saving_state() {
            self.effects.extend(self.held_replies.drain(..));
        }
        if let Shutdown::AwaitsSuccessor { deadline_ms } = self.shutdown
            && (leader_id.is_some() || self.clock.poll(deadline_ms))
        {
            self.shutdown = Shutdown::Done;
            self.effects.push_back(Effect::Stopped);
        }
    }

    fn reply(&mut self, to: ReplyTo, reply: impl Into<Reply>) {
        self.held_replies.push(Effect::Reply(to, reply.into()));
    }

    fn may_send(&self, purpose: Purpose) -> bool {
        self.in_flight.is_free(purpose) && !self.disk.is_saving_state()
    }

    fn send(&mut self, purpose: Purpose, to: Address, request: Request<'static>) {
        assert!(!self.disk.is_saving_state(), "a request would leave before the state is durable");
        let timeouts = self.config.timeouts;
        let timeout_ms = if self.state() == State::Unattached { timeouts.search_ms() } else { timeouts.request_ms };
        let deadline_ms = self.clock.after(timeout_ms + self.slack_ms());
        let id = self.in_flight.start(purpose, to.clone(), deadline_ms);
        self.effects.push_back(Effect::Send { id, to, request });
    }

    /// A voter without a listener of our name cannot be called, and counts as one that does not answer.
    fn send_to_voter(&mut self, purpose: Purpose, id: i32, request: impl FnOnce(&Self) -> Request<'static>) {
        if self.may_send(purpose)
            && let Some(to) = self.voters().by_id(id).and_then(|voter| voter.endpoints.address(&self.config.listener))
        {
            self.send(purpose, to.clone(), request(self));
        }
    }

    /// Retries meet the same fault again and again; the host hears of it once in a while.
    fn alarm(&mut self, alarm: Alarm) {
        self.alarms.retain(|(_, until_ms)| *until_ms > self.clock.now.mono_ms);
        if self.alarms.len() < ALARMS_MAX && self.alarms.iter().all(|(told, _)| *told != alarm) {
            self.alarms.push((alarm.clone(), self.clock.after(ALARM_INTERVAL_MS)));
            self.effects.push_back(Effect::Alarm(alarm));
        }
    }

    fn cluster_id(&self) -> Option<Str<'static>> {
        Some(self.config.cluster_id.clone().into())
    }
}
