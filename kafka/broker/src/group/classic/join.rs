//! JoinGroup: admits new members, assigns their member ids, and handles members that rejoin. The join phase that this
//! starts is in `rebalance`.

use super::member::{Awaiting, Member, Protocol, bytes_of, memory_of};
use super::rebalance::fail_awaiting;
use super::state::{ClassicGroup, State};
use crate::Now;
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::{Continuation, GroupContext, Reply, append_error, timeout_ms};
use crate::group::ids::{GroupId, InstanceId, MemberId, RequestTicket};
use crate::group::limits::{
    MEMBER_ID_COPIES, MEMBER_ID_SUFFIX_BYTES, MEMBER_PROTOCOLS_BYTES_MAX, NEW_MEMBER_JOIN_TIMEOUT_MS,
    PENDING_MEMBERS_MAX, RECORD_TEXT_BYTES_MAX,
};
use crate::group::records;
use crate::group::state::{Group, GroupKind};
use crate::group::timers::Timer;
use protocol::ErrorCode;
use std::sync::Arc;

/// The first version that gets MEMBER_ID_REQUIRED (KIP-394).
pub(crate) const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// First version with `skip_assignment` (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

/// A JoinGroup request.
#[derive(Clone, Debug)]
pub(crate) struct JoinRequest {
    /// The API version of the request.
    pub(crate) version: i16,
    /// The client id in the request header.
    pub(crate) client_id: Arc<str>,
    /// The client's address, formatted as Java prints it.
    pub(crate) client_host: Arc<str>,
    /// The group id.
    pub(crate) group: GroupId,
    /// How long the member may go without a heartbeat before it is removed.
    pub(crate) session_timeout_ms: i32,
    /// How long a rebalance waits for the member to rejoin. In version 0 it is the session timeout.
    pub(crate) rebalance_timeout_ms: i32,
    /// Empty for a member that has no id yet.
    pub(crate) member: MemberId,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<InstanceId>,
    /// For example `consumer`, `connect` or `sr`.
    pub(crate) protocol_type: Arc<str>,
    /// The supported protocols, in order of preference.
    pub(crate) protocols: Vec<Protocol>,
}

impl JoinRequest {
    /// Whether its strings, and a member id derived from them, fit the group's metadata record.
    fn fits_records(&self) -> bool {
        let name_max = RECORD_TEXT_BYTES_MAX - MEMBER_ID_SUFFIX_BYTES;
        let names = [Some(&*self.client_id), self.instance.as_ref().map(InstanceId::as_str)];
        names.into_iter().flatten().all(|name| name.len() <= name_max)
            && self.member.as_str().len() <= RECORD_TEXT_BYTES_MAX
            && self.protocols.iter().all(|protocol| protocol.name.len() <= RECORD_TEXT_BYTES_MAX)
            && self.protocol_type.len() <= RECORD_TEXT_BYTES_MAX
    }

    /// The prefix of a new member id: the instance id, or else the client id.
    pub(crate) fn id_prefix(&self) -> &str {
        self.instance.as_ref().map_or(&*self.client_id, InstanceId::as_str)
    }

    /// The estimated memory of the member after this join, in bytes. `before` is the member's current state.
    fn member_bytes(&self, before: Option<&Member>) -> usize {
        let id_bytes = match self.member.as_str() {
            "" => self.id_prefix().len() + MEMBER_ID_SUFFIX_BYTES,
            id => id.len(),
        };
        let new_bytes = self.instance.as_ref().map_or(0, |instance| instance.as_str().len()) + self.client_id.len();
        id_bytes * MEMBER_ID_COPIES + before.map_or(new_bytes, Member::kept_bytes) + memory_of(&self.protocols)
    }
}

/// A member as it appears in the leader's JoinGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoinedMember {
    /// The member id.
    pub(crate) member: MemberId,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<InstanceId>,
    /// The member's metadata for the selected protocol.
    pub(crate) metadata: Arc<[u8]>,
}

/// A JoinGroup response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JoinReply {
    /// The error code, which is `ErrorCode::None` on success.
    pub(crate) error: ErrorCode,
    /// The current generation, or -1 with most errors.
    pub(crate) generation: i32,
    /// The group's protocol type.
    pub(crate) protocol_type: Option<Arc<str>>,
    /// The protocol that was selected for this generation.
    pub(crate) protocol: Option<Arc<str>>,
    /// The member id of the leader.
    pub(crate) leader: String,
    /// The leader must not compute an assignment, because the current one stays (KIP-814).
    pub(crate) skip_assignment: bool,
    /// The member id that the client is to use from now on.
    pub(crate) member: String,
    /// All members if this is the leader's response, and otherwise empty.
    pub(crate) members: Vec<JoinedMember>,
}

impl JoinReply {
    /// An error response.
    pub(crate) fn error(member: &str, error: ErrorCode) -> Self {
        Self {
            error,
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: String::new(),
            skip_assignment: false,
            member: member.to_owned(),
            members: Vec::new(),
        }
    }
}

impl GroupCoordinator {
    /// Handles JoinGroup. The response may wait for the whole join phase of a rebalance.
    pub(crate) fn join(&mut self, now: Now, to: RequestTicket, request: JoinRequest) {
        self.cx.now = now;
        if let Err(error) = self.check_join(&request).and_then(|()| self.check_memory(&request)) {
            return self.cx.refuse_join(to, request.member.as_str(), error);
        }

        // A join may start a rebalance. Other members whose heartbeat responses are being held (`group/hold.rs`) must
        // then get REBALANCE_IN_PROGRESS.
        self.holds.mark_changed(&request.group);

        // A KIP-848 consumer group that has members also accepts JoinGroup from classic members. An empty consumer
        // group is converted to a classic group.
        if self.join_consumer_group(to, &request) {
            return;
        }
        let lacks_member_id = request.member.as_str().is_empty();
        if let Some(group) = self.groups.get_mut(&request.group) {
            return group.join(&mut self.cx, to, request);
        }

        // Only a JoinGroup without a member id may create a group. A client that sends a member id belongs to a group
        // that no longer exists, and gets UNKNOWN_MEMBER_ID so that it joins afresh.
        if !lacks_member_id {
            return self.cx.refuse_join(to, request.member.as_str(), ErrorCode::UnknownMemberId);
        }
        if let Err(refused) = self.check_room_for_group(&request.group) {
            return self.cx.refuse_join(to, "", refused.error);
        }
        let mut group = self.new_group(request.group.clone());
        let mut classic = ClassicGroup::new(&group, Some(now.wall_ms));
        if !classic.supports_protocols(&request.protocol_type, &request.protocols) {
            // Kafka creates the group even when it rejects this first join. Here no empty group is left behind.
            return self.cx.refuse_join(to, "", ErrorCode::InconsistentGroupProtocol);
        }

        // The join does not wait for this record. Members are first stored together with their assignment.
        let record = records::group_metadata(&classic, &Default::default());
        self.cx.append(classic.partition, vec![record], classic.append_callback(Continuation::Nothing));
        classic.join(&mut self.cx, to, request);
        group.kind = GroupKind::Classic(Box::new(classic));
        self.groups.insert(group.id.clone(), group);
    }

    fn check_join(&self, request: &JoinRequest) -> Result<(), ErrorCode> {
        let sessions = self.cx.settings.session_timeout_ms_min..=self.cx.settings.session_timeout_ms_max;
        let bytes = bytes_of(&request.protocols);
        let group = request.group.as_str();
        if group.is_empty() || group.len() > RECORD_TEXT_BYTES_MAX {
            Err(ErrorCode::InvalidGroupId)
        } else if !sessions.contains(&request.session_timeout_ms) {
            Err(ErrorCode::InvalidSessionTimeout)
        } else if bytes > MEMBER_PROTOCOLS_BYTES_MAX || !request.fits_records() {
            Err(ErrorCode::InvalidRequest)
        } else {
            self.check_active(&request.group)
        }
    }

    /// Checks that there is memory for the member's metadata. The error is GROUP_MAX_SIZE_REACHED because clients raise
    /// it to the application. With a retriable error they would wait silently.
    fn check_memory(&mut self, request: &JoinRequest) -> Result<(), ErrorCode> {
        let group = self.groups.get(&request.group);
        let (id, instance) = (&request.member, request.instance.as_ref());
        let before = group.and_then(Group::classic).and_then(|classic| classic.member_for(id, instance));
        let charge = group.and_then(|group| group.charge_of(id, instance));
        let has_room = self.cx.memory.has_room_for(request.member_bytes(before), charge);
        let type_fits = self.cx.oversized_names.has_room_for(&request.protocol_type)
            || group.is_some_and(|group| group.protocol_type() == request.protocol_type);
        if has_room && type_fits { Ok(()) } else { Err(self.cx.refuse_for_memory(&request.group)) }
    }
}

impl Group {
    /// Handles JoinGroup for an existing group. A group that only stores offsets first becomes a classic group. Groups
    /// of other types reject the member.
    fn join(&mut self, cx: &mut GroupContext, to: RequestTicket, request: JoinRequest) {
        if let GroupKind::OffsetsOnly = self.kind {
            self.kind = GroupKind::Classic(Box::new(ClassicGroup::new(self, Some(cx.now.wall_ms))));
        }
        match self.classic_mut() {
            Some(classic) => classic.join(cx, to, request),
            None => cx.refuse_join(to, "", ErrorCode::InconsistentGroupProtocol),
        }
    }
}

impl ClassicGroup {
    /// Dispatches on who is joining: a member without an id, a pending member, or a current member.
    fn join(&mut self, cx: &mut GroupContext, to: RequestTicket, request: JoinRequest) {
        let member_id = request.member.as_str();
        if !self.has_room_for(&request.member, cx.settings.members_max) {
            // The group has reached `group.max.size`. If the rejected member already belongs to the group, the member
            // is removed. That shrinks a group that exceeds a lowered limit.
            self.evict_member(cx, &request.member);
            cx.refuse_join(to, "", ErrorCode::GroupMaxSizeReached);
            self.complete_join_if_all_joined(cx);
        } else if !self.supports_protocols(&request.protocol_type, &request.protocols) {
            cx.refuse_join(to, member_id, ErrorCode::InconsistentGroupProtocol);
        } else if member_id.is_empty() {
            self.join_unknown_member(cx, to, request);
        } else if request.instance.is_none() && self.pending_members.contains_key(&request.member) {
            // The second JoinGroup of KIP-394: a pending member returns with the id that it was given.
            let id = request.member.clone();
            self.add_new_member(cx, to, request, id);
        } else if let Err(error) = self.check_member(&request.member, request.instance.as_ref()) {
            cx.refuse_join(to, member_id, error);
        } else {
            self.rejoin(cx, to, request);
        }
    }

    /// Whether `group.max.size` admits the member. In the join phase only the members that have rejoined count, so that
    /// a group above the limit rejects the members that rejoin last. In the other states all members count.
    fn has_room_for(&self, id: &MemberId, members_max: usize) -> bool {
        match &self.state {
            State::Empty => true,
            State::PreparingRebalance { .. } => {
                self.members.get(id).is_some_and(Member::has_joined) || self.joined_count() < members_max
            }
            State::CompletingRebalance { .. } | State::Stable(_) => {
                self.members.contains_key(id) || self.members.len() < members_max
            }
        }
    }

    /// Handles a member without an id. A static member is recognized by its instance id. From JoinGroup version 4, a
    /// dynamic member first gets only its id, with MEMBER_ID_REQUIRED, so that a lost response leaves no orphaned
    /// member behind (KIP-394).
    fn join_unknown_member(&mut self, cx: &mut GroupContext, to: RequestTicket, request: JoinRequest) {
        let id = cx.ids.next(request.id_prefix());
        let known = request.instance.as_ref().and_then(|i| self.static_members.get(i)).cloned();
        match (known, &request.instance) {
            (Some(old), Some(_)) => self.replace_static(cx, to, request, &old, id),
            (None, None) if request.version >= MEMBER_ID_REQUIRED_SINCE => {
                self.add_pending_member(cx, to, &request, id)
            }
            _ => self.add_new_member(cx, to, request, id),
        }
    }

    /// Responds with MEMBER_ID_REQUIRED, and reserves the id for one session timeout.
    fn add_pending_member(&mut self, cx: &mut GroupContext, to: RequestTicket, request: &JoinRequest, id: MemberId) {
        if self.pending_members.len() >= PENDING_MEMBERS_MAX {
            return cx.refuse_join(to, "", ErrorCode::GroupMaxSizeReached);
        }
        cx.refuse_join(to, id.as_str(), ErrorCode::MemberIdRequired);
        cx.set_timer(Timer::Session(self.id.clone(), id.clone()), timeout_ms(request.session_timeout_ms));
        let charge = cx.memory.charge(id.as_str().len() * MEMBER_ID_COPIES);
        self.pending_members.insert(id, charge);
    }

    /// Adds a new member, and starts a rebalance or lets the member take part in the current one.
    fn add_new_member(&mut self, cx: &mut GroupContext, to: RequestTicket, request: JoinRequest, id: MemberId) {
        // More members are likely to follow, so this join extends the wait of `group.initial.rebalance.delay.ms`.
        if let State::PreparingRebalance { initial: Some(delay) } = &mut self.state {
            delay.has_new_member = true;
        }
        let mut member = Member {
            instance: request.instance,
            client_id: request.client_id,
            client_host: request.client_host,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols: request.protocols,
            is_new: true,
            awaiting: Awaiting::Join(to),
            ..Member::default()
        };
        member.charge_to(&id, &cx.memory);
        self.add(id.clone(), member, &request.protocol_type);
        self.charge_protocol_type(&cx.oversized_names);

        // A new member cannot send heartbeats until its JoinGroup completes, so its own session timeout does not apply
        // yet.
        cx.set_timer(Timer::Session(self.id.clone(), id), NEW_MEMBER_JOIN_TIMEOUT_MS);
        self.prepare_or_complete_rebalance(cx, "a member joined");
    }

    /// Handles a JoinGroup of a current member. Only the leader, or a member whose protocols changed, starts a
    /// rebalance.
    fn rejoin(&mut self, cx: &mut GroupContext, to: RequestTicket, request: JoinRequest) {
        let id = &request.member;
        let is_same = self.members.get(id).is_some_and(|m| m.protocols == request.protocols);
        let needs_rebalance = match &self.state {
            State::Empty => {
                return cx.refuse_join(to, id.as_str(), ErrorCode::UnknownMemberId);
            }
            State::PreparingRebalance { .. } => true,
            State::CompletingRebalance { .. } => !is_same,
            // The leader rejoins to request a new assignment, for example when a topic has gained partitions.
            State::Stable(_) => !is_same || self.is_leader(id),
        };

        // The member has probably missed its JoinGroup response, so send the response of the current generation again.
        if !needs_rebalance {
            return cx.reply(to, Reply::Join(self.join_reply(id)));
        }
        self.update_member(cx, to, &request, id);
        self.prepare_or_complete_rebalance(cx, "a member rejoined");
    }

    /// Updates the member's protocols and timeouts, and makes its JoinGroup wait. An earlier request of the member
    /// that still waits fails: its connection is gone, or the client is misbehaving.
    fn update_member(&mut self, cx: &mut GroupContext, to: RequestTicket, request: &JoinRequest, id: &MemberId) {
        let Some(member) = self.members.get_mut(id) else { return };
        let superseded = std::mem::replace(&mut member.awaiting, Awaiting::Join(to));
        fail_awaiting(cx, superseded, id.as_str(), ErrorCode::RebalanceInProgress);
        member.protocols.clone_from(&request.protocols);
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        member.session_timeout_ms = request.session_timeout_ms;
        member.charge_to(id, &cx.memory);
    }

    /// Handles a static member that returns without an id after a restart. It gets a new member id, and the old one is
    /// fenced (KIP-345).
    fn replace_static(
        &mut self,
        cx: &mut GroupContext,
        to: RequestTicket,
        request: JoinRequest,
        old: &MemberId,
        new: MemberId,
    ) {
        let old_leader = self.leader.clone();
        let Some(mut member) = self.members.remove(old) else { return };

        // If the member's old process is still running, FENCED_INSTANCE_ID makes it stop.
        fail_awaiting(cx, member.awaiting, old.as_str(), ErrorCode::FencedInstanceId);
        member.awaiting = Awaiting::Nothing;
        cx.timers.cancel(Timer::Session(self.id.clone(), old.clone()));

        // Keep a copy of the old member, to restore it if the new id cannot be stored.
        let before = (old.clone(), member.clone());
        self.insert_static_member(new.clone(), member, old);
        self.update_member(cx, to, &request, &new);
        self.restart_session(cx, &new);
        match &self.state {
            // The assignment is still valid, so the restart needs no rebalance. That is the purpose of static
            // membership.
            State::Stable(current) if self.select_protocol().as_ref() == Some(&current.protocol) => {
                self.store_replacement(cx, to, &request, before, old_leader, new);
            }
            // Rebalance in two cases: the group is Stable but the member's new protocols change the selected protocol,
            // or it is in CompletingRebalance, where the leader may already have assigned partitions to the old member
            // id.
            State::Stable(_) | State::CompletingRebalance { .. } => {
                self.prepare_rebalance(cx, "a static member rejoined")
            }
            State::Empty | State::PreparingRebalance { .. } => self.complete_join_if_all_joined(cx),
        }
    }

    /// Inserts a static member under another id. If the old id was the leader, or had yet to send SyncGroup, the same
    /// then holds for the new id.
    fn insert_static_member(&mut self, new: MemberId, member: Member, old: &MemberId) {
        if let Some(instance) = &member.instance {
            self.static_members.insert(instance.clone(), new.clone());
        }
        if self.is_leader(old) {
            self.leader = Some(new.clone());
        }
        if let Some(current) = self.generation_mut()
            && current.pending_sync.remove(old)
        {
            current.pending_sync.insert(new.clone());
        }
        self.members.insert(new, member);
    }

    /// Stores a static member's new id. Once that is durable, the member gets the current generation, and the other
    /// members notice nothing.
    fn store_replacement(
        &mut self,
        cx: &mut GroupContext,
        ticket: RequestTicket,
        request: &JoinRequest,
        old: (MemberId, Member),
        old_leader: Option<MemberId>,
        new: MemberId,
    ) {
        assert!(matches!(self.state, State::Stable(_)), "only a Stable group replaces a member without a rebalance");
        let Some(instance) = request.instance.clone() else { return };
        let record = records::group_metadata(self, &self.assignments());
        let skips_assignment = request.version >= SKIP_ASSIGNMENT_SINCE;
        let replaced = StaticReplacement { ticket, skips_assignment, instance, old, old_leader, new };
        cx.append(self.partition, vec![record], self.append_callback(Continuation::ReplaceStatic(Box::new(replaced))));
    }

    /// Completes the JoinGroup of a restarted static member, once the append of its new id has succeeded or failed.
    pub(crate) fn on_replacement_stored(
        &mut self,
        cx: &mut GroupContext,
        replaced: StaticReplacement,
        result: Result<(), ErrorCode>,
    ) {
        let StaticReplacement { ticket, skips_assignment, instance, old, old_leader, new } = replaced;

        // During the append, a newer JoinGroup of this member or a rebalance may have responded to the waiting request
        // already.
        let waits = self.members.get(&new).is_some_and(|m| m.awaiting == Awaiting::Join(ticket));
        if !waits || !matches!(self.state, State::Stable(_)) {
            return;
        }
        if let Some(member) = self.members.get_mut(&new) {
            member.awaiting = Awaiting::Nothing;
        }
        let mut reply = self.join_reply(&new);
        match result {
            Ok(()) if skips_assignment => reply.skip_assignment = self.is_leader(&new),
            // A client without `skip_assignment` (KIP-814) that saw itself as the leader would compute an assignment,
            // which a Stable group ignores. So the response names the leader from before the replacement, which is
            // never the new id.
            Ok(()) => {
                reply.members.clear();
                reply.leader = old_leader.map(|id| id.to_string()).unwrap_or_default();
            }
            Err(error) => {
                // The log still has the old id, so restore that member and let the client retry.
                tracing::warn!(group = %self.id, %instance, ?error, "a static member's new id was not stored");
                cx.timers.cancel(Timer::Session(self.id.clone(), new.clone()));
                self.members.remove(&new);
                let (old_id, member) = old;
                self.insert_static_member(old_id.clone(), member, &new);
                self.restart_session(cx, &old_id);
                reply = JoinReply::error("", append_error(error, ErrorCode::UnknownServerError));
            }
        }
        self.restart_session(cx, &new);
        cx.reply(ticket, Reply::Join(reply));
    }
}

/// The replacement of a static member, while its new member id is being written.
#[derive(Debug)]
pub(crate) struct StaticReplacement {
    /// The waiting JoinGroup.
    ticket: RequestTicket,
    /// Whether the request's version has `skip_assignment`.
    skips_assignment: bool,
    /// The member's instance id.
    instance: InstanceId,
    /// The replaced member, which is restored if the append fails.
    old: (MemberId, Member),
    /// The leader before the replacement.
    old_leader: Option<MemberId>,
    /// The new member id.
    new: MemberId,
}
