//! The join phase: how a rebalance starts, which members it waits for, and how the next generation begins. The timeouts
//! of a classic group are here too. The requests are handled in `join`, `sync` and `leave`.

use super::join::{JoinReply, JoinedMember};
use super::member::{Awaiting, Member};
use super::state::{ClassicGroup, Generation, InitialDelay, State};
use super::sync::SyncReply;
use crate::group::effects::{Continuation, GroupContext, Reply, timeout_ms};
use crate::group::ids::MemberId;
use crate::group::limits::REJOIN_WAIT_MS_MIN;
use crate::group::records;
use crate::group::timers::Timer;
use protocol::ErrorCode;
use protocol::btree::CollectBTree;
use std::collections::HashMap;
use std::sync::Arc;

impl ClassicGroup {
    /// Reacts to a change of membership: starts a rebalance, or checks whether the current join phase is complete.
    pub(crate) fn prepare_or_complete_rebalance(&mut self, cx: &mut GroupContext, reason: &str) {
        if self.is_preparing() {
            self.complete_join_if_all_joined(cx);
        } else {
            self.prepare_rebalance(cx, reason);
        }
    }

    /// Starts the join phase. Members learn of it from their next heartbeat, and rejoin.
    pub(crate) fn prepare_rebalance(&mut self, cx: &mut GroupContext, reason: &str) {
        assert!(!self.is_preparing(), "the group is already in PreparingRebalance");
        tracing::info!(group = %self.id, generation = self.generation, from = self.state_name(), reason, "Preparing to rebalance group");

        // The assignment of this generation will never be delivered, so the members that wait for it must rejoin.
        if matches!(self.state, State::CompletingRebalance { .. }) {
            self.fail_pending_syncs(cx, ErrorCode::RebalanceInProgress);
        }
        cx.timers.cancel(Timer::Sync(self.id.clone()));

        // An Empty group first waits `group.initial.rebalance.delay.ms`. Otherwise its first member would complete the
        // join phase alone, and each further member would cause another rebalance.
        if self.is_empty() {
            return self.begin_initial_delay(cx);
        }
        self.transition_to(State::PreparingRebalance { initial: None }, cx.now.wall_ms);

        // There may be no member to wait for: the only one has just rejoined, or the last one has left.
        if self.all_joined() {
            self.complete_join(cx);
        } else {
            cx.set_timer(Timer::Join(self.id.clone()), self.rebalance_timeout_ms());
        }
    }

    /// Starts the join phase of an Empty group, which waits `group.initial.rebalance.delay.ms` for further members.
    fn begin_initial_delay(&mut self, cx: &mut GroupContext) {
        assert!(self.is_empty(), "only an Empty group has an initial delay");
        let delay_ms = cx.settings.initial_rebalance_delay_ms;
        let remaining_ms = self.rebalance_timeout_ms().saturating_sub(delay_ms);
        let initial = Some(InitialDelay { delay_ms, remaining_ms, has_new_member: false });
        self.transition_to(State::PreparingRebalance { initial }, cx.now.wall_ms);
        cx.set_timer(Timer::Join(self.id.clone()), delay_ms);
    }

    /// Ends the join phase, or extends the initial delay.
    pub(crate) fn on_join_timeout(&mut self, cx: &mut GroupContext) {
        let State::PreparingRebalance { initial } = &mut self.state else { return };
        match initial {
            // Members are still arriving, so wait again, but in total no longer than the rebalance timeout.
            Some(delay) if delay.has_new_member && delay.remaining_ms > 0 => {
                let next_ms = cx.settings.initial_rebalance_delay_ms.min(delay.remaining_ms);
                let remaining_ms = delay.remaining_ms.saturating_sub(delay.delay_ms);
                *delay = InitialDelay { delay_ms: next_ms, remaining_ms, has_new_member: false };
                cx.set_timer(Timer::Join(self.id.clone()), next_ms);
            }
            Some(_) | None => self.complete_join(cx),
        }
    }

    /// Ends the join phase once all members have joined. The initial delay runs to its end regardless.
    pub(crate) fn complete_join_if_all_joined(&mut self, cx: &mut GroupContext) {
        if self.state == (State::PreparingRebalance { initial: None }) && self.all_joined() {
            self.complete_join(cx);
        }
    }

    /// Ends the join phase, and starts the next generation with the members that have joined.
    pub(crate) fn complete_join(&mut self, cx: &mut GroupContext) {
        assert!(self.is_preparing(), "only a join phase can be completed");
        cx.timers.cancel(Timer::Join(self.id.clone()));

        // Dynamic members that have not rejoined are removed. Static members stay until their session expires
        // (KIP-345).
        let late = self.members.iter().filter(|(_, m)| !m.has_joined() && m.instance.is_none());
        for id in late.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.remove(&id);
            cx.timers.cancel(Timer::Session(self.id.clone(), id));
        }
        if self.members.is_empty() {
            self.become_empty(cx);
        } else if self.elect_joined_leader() {
            self.start_next_generation(cx);
        } else {
            // Only static members that have not rejoined are left. The join phase is extended, because the next
            // generation needs a leader that has joined and can compute the assignment.
            tracing::warn!(group = %self.id, "no member has rejoined, so the join phase is extended");
            cx.set_timer(Timer::Join(self.id.clone()), self.rebalance_timeout_ms().max(REJOIN_WAIT_MS_MIN));
        }
    }

    /// Ensures that the leader is a member that has joined, and keeps the current one if possible. Returns false if no
    /// member has joined.
    fn elect_joined_leader(&mut self) -> bool {
        let joined = |m: Option<&Member>| m.is_some_and(Member::has_joined);
        if !joined(self.leader.as_ref().and_then(|id| self.members.get(id))) {
            let other = self.members.iter().find(|(_, m)| m.has_joined());
            let Some((id, _)) = other else { return false };
            self.leader = Some(id.clone());
        }
        true
    }

    /// Increments the generation. It wraps around to 1, because a negative generation in a request means that the
    /// client has none.
    fn advance_generation(&mut self) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
    }

    /// Starts a generation without members. The empty group is stored, so that a reload does not bring the old members
    /// back.
    fn become_empty(&mut self, cx: &mut GroupContext) {
        assert!(self.members.is_empty(), "an Empty group has no members");
        assert!(self.leader.is_none(), "a group without members has no leader");
        self.advance_generation();
        self.transition_to(State::Empty, cx.now.wall_ms);
        tracing::info!(group = %self.id, generation = self.generation, "group is empty");
        let record = records::group_metadata(self, &HashMap::new());
        cx.append(self.partition, vec![record], self.append_callback(Continuation::Nothing));
    }

    /// Starts the sync phase: selects the protocol, and responds to every waiting JoinGroup.
    #[expect(clippy::expect_used, reason = "a member is admitted only with a protocol that all others support")]
    fn start_next_generation(&mut self, cx: &mut GroupContext) {
        assert!(self.is_preparing(), "a generation begins at the end of a join phase");
        debug_assert!(self.members.iter().any(|(id, m)| self.is_leader(id) && m.has_joined()), "the leader has joined");
        self.advance_generation();
        let protocol = self.select_protocol().expect("members share a protocol");
        let pending_sync = self.members.keys().cloned().collect_set();
        let current = Generation { protocol, pending_sync };
        self.transition_to(State::CompletingRebalance { current, is_storing_assignment: false }, cx.now.wall_ms);
        if self.members.len() > 1 {
            marks::reached!("broker: a generation of several members formed");
        }
        tracing::info!(group = %self.id, generation = self.generation, members = self.members.len(), "Stabilized group");

        // Sessions did not expire while the requests waited, so each member gets a full timeout from now on.
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            self.respond_to_join(cx, &id);
            self.restart_session(cx, &id);
        }
        debug_assert_eq!(self.joined_count(), 0, "no JoinGroup waits after the join phase");

        // Heartbeats succeed in the sync phase. Without a deadline for SyncGroup, a leader that never sends SyncGroup
        // would block the group.
        cx.set_timer(Timer::Sync(self.id.clone()), self.rebalance_timeout_ms());
    }

    /// Responds to a member's waiting JoinGroup, if it has one, with the new generation.
    fn respond_to_join(&mut self, cx: &mut GroupContext, id: &MemberId) {
        let reply = self.join_reply(id);
        let Some(member) = self.members.get_mut(id) else { return };
        member.is_new = false;
        if let Awaiting::Join(ticket) = member.awaiting {
            member.awaiting = Awaiting::Nothing;
            cx.reply(ticket, Reply::Join(reply));
        }
    }

    /// The JoinGroup response for a member of the current generation. Only the leader's response lists the members.
    pub(crate) fn join_reply(&self, id: &MemberId) -> JoinReply {
        JoinReply {
            error: ErrorCode::None,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol().cloned(),
            leader: self.leader.as_ref().map(ToString::to_string).unwrap_or_default(),
            skip_assignment: false,
            member: id.to_string(),
            members: if self.is_leader(id) { self.members_for_leader() } else { Vec::new() },
        }
    }

    /// All members, with their metadata for the selected protocol.
    pub(crate) fn members_for_leader(&self) -> Vec<JoinedMember> {
        let protocol: &str = self.protocol().map_or("", |p| p);
        let joined = |(id, m): (&MemberId, &Member)| JoinedMember {
            member: id.clone(),
            instance: m.instance.clone(),
            metadata: m.metadata(protocol),
        };
        self.members.iter().map(joined).collect()
    }

    /// Fails all waiting SyncGroup requests, and clears every member's assignment.
    pub(crate) fn fail_pending_syncs(&mut self, cx: &mut GroupContext, error: ErrorCode) {
        let empty: Arc<[u8]> = Arc::from([]);
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.assignment = empty.clone();
            if let Awaiting::Sync(ticket) = member.awaiting {
                member.awaiting = Awaiting::Nothing;
                cx.reply(ticket, Reply::Sync(SyncReply::error(error)));
                self.restart_session(cx, &id);
            }
        }
    }

    /// Removes a member or pending member, and cancels its session timer. Its waiting request fails with
    /// UNKNOWN_MEMBER_ID, so that the client joins again as a new member.
    pub(crate) fn evict_member(&mut self, cx: &mut GroupContext, id: &MemberId) {
        cx.timers.cancel(Timer::Session(self.id.clone(), id.clone()));
        if let Some(member) = self.remove(id) {
            fail_awaiting(cx, member.awaiting, "", ErrorCode::UnknownMemberId);
        }
    }

    /// Cancels the group's timers and drops its members, when it is converted to a consumer group or its partition is
    /// unloaded. Waiting requests fail with `error`, so their members rejoin and find the converted group or the new
    /// coordinator.
    pub(crate) fn tear_down(&mut self, cx: &mut GroupContext, error: ErrorCode) {
        for timer in [Timer::Join(self.id.clone()), Timer::Sync(self.id.clone())] {
            cx.timers.cancel(timer);
        }
        for member in self.members.keys().chain(self.pending_members.keys()) {
            cx.timers.cancel(Timer::Session(self.id.clone(), member.clone()));
        }
        for (id, member) in std::mem::take(&mut self.members) {
            fail_awaiting(cx, member.awaiting, id.as_str(), error);
        }
    }

    /// Restarts the member's session timeout.
    pub(crate) fn restart_session(&self, cx: &mut GroupContext, id: &MemberId) {
        if let Some(member) = self.members.get(id) {
            let timer = Timer::Session(self.id.clone(), id.clone());
            cx.set_timer(timer, timeout_ms(member.session_timeout_ms));
        }
    }

    /// Removes a member or pending member whose session has expired.
    pub(crate) fn on_session_timeout(&mut self, cx: &mut GroupContext, id: &MemberId) {
        // A member whose JoinGroup or SyncGroup is waiting for its response is not removed. Its session restarts when
        // it gets the response.
        if !self.pending_members.contains_key(id)
            && self.members.get(id).is_none_or(Member::is_exempt_from_session_timeout)
        {
            return;
        }
        tracing::info!(group = %self.id, member = %id, "member timed out");
        let was_member = self.members.contains_key(id);
        self.evict_member(cx, id);
        if self.is_preparing() {
            // The join phase may have been waiting only for this member. As in Kafka, this ends even the initial delay.
            if self.all_joined() {
                self.complete_join(cx);
            }
        } else if was_member {
            // The removed member's partitions need a new owner. A pending member had none, so its timeout causes no
            // rebalance.
            self.prepare_rebalance(cx, "a member timed out");
        }
    }

    /// Removes the members that have not sent SyncGroup in this generation, and rebalances.
    pub(crate) fn on_sync_timeout(&mut self, cx: &mut GroupContext) {
        let Some(current) = self.generation_mut() else { return };
        let overdue: Vec<MemberId> = current.pending_sync.iter().cloned().collect();
        if overdue.is_empty() {
            return;
        }
        for id in &overdue {
            self.evict_member(cx, id);
        }
        self.prepare_rebalance(cx, "members did not send SyncGroup in time");
    }
}

/// Fails a member's waiting request. `member_id` goes into the response to a JoinGroup.
pub(crate) fn fail_awaiting(cx: &mut GroupContext, awaiting: Awaiting, member_id: &str, error: ErrorCode) {
    match awaiting {
        Awaiting::Nothing => {}
        Awaiting::Join(ticket) => cx.refuse_join(ticket, member_id, error),
        Awaiting::Sync(ticket) => cx.reply(ticket, Reply::Sync(SyncReply::error(error))),
    }
}
