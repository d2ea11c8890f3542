//! SyncGroup, the sync phase of a rebalance: the leader's assignment is stored, and then sent to all members.

use super::member::Awaiting;
use super::rebalance::fail_awaiting;
use super::state::{ClassicGroup, State};
use crate::Now;
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::{Continuation, GroupContext, Reply, append_error};
use crate::group::ids::{GroupId, InstanceId, MemberId, RequestTicket};
use crate::group::limits::MEMBER_OVERHEAD_BYTES;
use crate::group::records;
use crate::group::state::GroupKind;
use crate::group::timers::Timer;
use protocol::ErrorCode;
use std::collections::HashMap;
use std::sync::Arc;

/// A SyncGroup request.
#[derive(Clone, Debug)]
pub(crate) struct SyncRequest {
    /// The group id.
    pub(crate) group: GroupId,
    /// The generation from the JoinGroup response.
    pub(crate) generation: i32,
    /// The member id.
    pub(crate) member: MemberId,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<InstanceId>,
    /// The protocol type that the member expects (KIP-559).
    pub(crate) protocol_type: Option<Arc<str>>,
    /// The protocol that the member expects (KIP-559).
    pub(crate) protocol: Option<Arc<str>>,
    /// The assignment of each member. Only the leader's is used.
    pub(crate) assignments: Vec<(MemberId, Arc<[u8]>)>,
}

/// A SyncGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SyncReply {
    /// The error code, which is `ErrorCode::None` on success.
    pub(crate) error: ErrorCode,
    /// The group's protocol type.
    pub(crate) protocol_type: Option<Arc<str>>,
    /// The protocol of this generation.
    pub(crate) protocol: Option<Arc<str>>,
    /// What the leader assigned to this member.
    pub(crate) assignment: Arc<[u8]>,
}

impl SyncReply {
    /// An error response.
    pub(crate) fn error(error: ErrorCode) -> Self {
        Self { error, protocol_type: None, protocol: None, assignment: Arc::from([]) }
    }
}

impl GroupCoordinator {
    /// Handles SyncGroup. The response waits until the leader has sent the assignment and it is durable.
    pub(crate) fn sync(&mut self, now: Now, to: RequestTicket, request: SyncRequest) {
        self.cx.now = now;
        let refusal = match self.check_group_id_and_active(&request.group) {
            // While the coordinator is loading, return REBALANCE_IN_PROGRESS. Only generations with a stored assignment
            // are loaded, so the member must rejoin to learn its generation.
            Err(ErrorCode::CoordinatorLoadInProgress) => Some(ErrorCode::RebalanceInProgress),
            Err(error) => Some(error),
            Ok(()) => None,
        };
        let group = self.groups.get_mut(&request.group);
        match (refusal, group) {
            (Some(error), _) => self.cx.reply(to, Reply::Sync(SyncReply::error(error))),
            (None, None) => self.cx.reply(to, Reply::Sync(SyncReply::error(ErrorCode::UnknownMemberId))),
            (None, Some(group)) => match &mut group.kind {
                GroupKind::OffsetsOnly => self.cx.reply(to, Reply::Sync(SyncReply::error(ErrorCode::UnknownMemberId))),
                GroupKind::Classic(classic) => match classic.check_sync(&request) {
                    Ok(()) => classic.sync(&mut self.cx, to, request),
                    Err(error) => self.cx.reply(to, Reply::Sync(SyncReply::error(error))),
                },
                GroupKind::Modern(_) => group.classic_sync(&mut self.cx, to, &request),
            },
        }
    }
}

impl ClassicGroup {
    fn check_sync(&self, request: &SyncRequest) -> Result<(), ErrorCode> {
        self.check_member(&request.member, request.instance.as_ref())?;
        let differs = |theirs: &Option<Arc<str>>, ours: Option<&Arc<str>>| {
            theirs.as_ref().zip(ours).is_some_and(|(theirs, ours)| theirs != ours)
        };
        if request.generation != self.generation {
            Err(ErrorCode::IllegalGeneration)
        } else if differs(&request.protocol_type, self.protocol_type.as_ref())
            || differs(&request.protocol, self.protocol())
        {
            Err(ErrorCode::InconsistentGroupProtocol)
        } else if self.is_preparing() {
            Err(ErrorCode::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    /// Handles a request that has passed `check_sync`.
    fn sync(&mut self, cx: &mut GroupContext, to: RequestTicket, request: SyncRequest) {
        assert!(self.protocol().is_some(), "a checked SyncGroup belongs to a generation with members");
        let id = request.member.clone();
        self.mark_synced(cx, &id);
        if let State::Stable(_) = self.state {
            // The assignment is already durable, so the member is late or is retrying. Restart its session, because
            // the client starts its own session timer with this response.
            self.restart_session(cx, &id);
            return cx.reply(to, Reply::Sync(self.sync_reply(&id)));
        }

        // Every member waits for the assignment to be durable, the leader included.
        if let Some(member) = self.members.get_mut(&id) {
            let superseded = std::mem::replace(&mut member.awaiting, Awaiting::Sync(to));
            fail_awaiting(cx, superseded, id.as_str(), ErrorCode::RebalanceInProgress);
        }
        if self.is_leader(&id) {
            self.store_assignment(cx, request);
        }
    }

    fn mark_synced(&mut self, cx: &mut GroupContext, id: &MemberId) {
        let Some(current) = self.generation_mut() else { return };
        current.pending_sync.remove(id);
        if current.pending_sync.is_empty() {
            cx.timers.cancel(Timer::Sync(self.id.clone()));
        }
    }

    /// Appends the leader's assignment, once per generation. Members that it omits get an empty one.
    fn store_assignment(&mut self, cx: &mut GroupContext, request: SyncRequest) {
        assert!(self.is_leader(&request.member), "only the leader's assignment is stored");
        let State::CompletingRebalance { is_storing_assignment, .. } = &mut self.state else { return };

        // If the leader retries SyncGroup while its assignment is being written, the second assignment is ignored.
        if std::mem::replace(is_storing_assignment, true) {
            return;
        }

        // Only current members can get an assignment, and only the bytes by which the assignments grow need more
        // memory.
        let assignment: HashMap<MemberId, Arc<[u8]>> =
            request.assignments.into_iter().filter(|(id, _)| self.members.contains_key(id)).collect();
        let before: usize = self.members.values().map(|member| member.assignment.len()).sum();
        let more = assignment.values().map(|it| it.len()).sum::<usize>().saturating_sub(before);

        // An assignment that averages at most `MEMBER_OVERHEAD_BYTES` per member is always accepted, so that the group
        // can rebalance even at the memory limit. Each member has already reserved that many bytes, so such assignments
        // can at most double the memory in use.
        let is_small = before + more <= self.members.len() * MEMBER_OVERHEAD_BYTES;
        if !is_small && !cx.memory.pool.fits_with_reserve(more) {
            let error = cx.refuse_for_memory(&self.id);

            // The assignment does not fit in memory. Clients raise the resulting error to the application, so only the
            // leader gets the error. The other members get REBALANCE_IN_PROGRESS, and rejoin.
            if let Some(leader) = self.members.get_mut(&request.member)
                && let Awaiting::Sync(ticket) = leader.awaiting
            {
                leader.awaiting = Awaiting::Nothing;
                cx.reply(ticket, Reply::Sync(SyncReply::error(error)));
                self.restart_session(cx, &request.member);
            }
            return self.prepare_rebalance(cx, "the assignment exceeds group.members.bytes.max");
        }

        // Members get the assignment only once it is durable, so that a new coordinator knows what they own.
        let record = records::group_metadata(self, &assignment);
        let then =
            Continuation::Assign { generation: self.generation, assignment, _reserved: cx.memory.pool.charge(more) };
        cx.append(self.partition, vec![record], self.append_callback(then));
    }

    /// Completes the sync phase once the append of the assignment has succeeded or failed.
    pub(crate) fn on_assignment_stored(
        &mut self,
        cx: &mut GroupContext,
        generation: i32,
        assignment: &HashMap<MemberId, Arc<[u8]>>,
        result: Result<(), ErrorCode>,
    ) {
        // If a rebalance has started during the append, the assignment is obsolete and its SyncGroups have already
        // failed.
        let State::CompletingRebalance { current, .. } = &self.state else { return };
        if generation != self.generation {
            return;
        }
        match result {
            Ok(()) => {
                let current = current.clone();
                self.transition_to(State::Stable(current), cx.now.wall_ms);
                self.propagate_assignment(cx, assignment);
            }
            Err(error) => {
                tracing::warn!(group = %self.id, generation, ?error, "the assignment was not stored");
                self.fail_pending_syncs(cx, append_error(error, ErrorCode::UnknownServerError));
                self.prepare_rebalance(cx, "the assignment was not stored");
            }
        }
    }

    /// Gives each member its assignment, and responds to the waiting SyncGroup requests.
    fn propagate_assignment(&mut self, cx: &mut GroupContext, assignment: &HashMap<MemberId, Arc<[u8]>>) {
        assert!(matches!(self.state, State::Stable(_)), "members get only a durable assignment");
        let nothing: Arc<[u8]> = Arc::from([]);
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.assignment = assignment.get(&id).unwrap_or(&nothing).clone();
            member.charge_to(&id, &cx.memory);
            if let Awaiting::Sync(ticket) = member.awaiting {
                member.awaiting = Awaiting::Nothing;
                cx.reply(ticket, Reply::Sync(self.sync_reply(&id)));
                self.restart_session(cx, &id);
            }
        }
    }

    fn sync_reply(&self, id: &MemberId) -> SyncReply {
        SyncReply {
            error: ErrorCode::None,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol().cloned(),
            assignment: self.members.get(self.assignee(id)).map_or_else(|| Arc::from([]), |m| m.assignment.clone()),
        }
    }

    /// The member whose assignment `id` gets. That is `id` itself, unless the simulator injects a bug.
    fn assignee<'a>(&'a self, id: &'a MemberId) -> &'a MemberId {
        let first =
            self.members.keys().next().filter(|_| marks::injected_bug!("broker: give two members one assignment"));
        first.unwrap_or(id)
    }

    /// The current assignment of every member.
    pub(crate) fn assignments(&self) -> HashMap<MemberId, Arc<[u8]>> {
        self.members.iter().map(|(id, m)| (id.clone(), m.assignment.clone())).collect()
    }
}
