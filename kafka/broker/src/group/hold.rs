//! Heartbeats that wait for news. A heartbeat that has nothing to tell its member is not answered at once but when there is
//! something: a rebalance, another share, a new epoch, the end of the membership. So members hear of a change when it happens,
//! and not with their next heartbeat. A wait ends, with nothing told, when its time is over or the client sends something else.
//!
//! The session has begun anew when the heartbeat came; waiting changes nothing about it. Which clients wait, and what tells that they
//! sent something else, is `connections::heartbeat_wait`. KIPs: none; Kafka answers every heartbeat at once.
//!
//! In the classic protocol a wait lasts until the next heartbeat, in the consumer protocol less than the interval that the member was
//! told, and in any case no longer than `group.heartbeat.hold.ms` and a third of the session timeout.

use super::classic::heartbeat::HeartbeatRequest;
use super::classic::state::State;
use super::consumer::heartbeat::ConsumerHeartbeat;
use super::coordinator::Coordinator;
use super::effects::Reply;
use super::ids::{GroupId, InstanceId, MemberId, RequestTicket};
use super::limits::{HOLD_IDS_BYTES_MAX, HOLD_MARGIN_MS_MIN, HOLD_MS_MIN};
use super::modern::{DeferredReply, MemberState};
use super::state::{Group, GroupKind};
use super::timers::Timer;
use crate::Now;
use crate::client::HeartbeatWait;
use crate::client::heartbeat_wait::Ending;
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The protocol of Kafka Streams. Its consumers close without leaving, and wait for all answers before they do.
const STREAMS: &str = "stream";

/// A heartbeat that waits.
#[derive(Clone, Debug)]
pub(super) enum HeldHeartbeat {
    Classic(HeartbeatRequest),
    Consumer(ConsumerHeartbeat),
}

impl HeldHeartbeat {
    fn group_and_member(&self) -> (&GroupId, &MemberId) {
        match self {
            HeldHeartbeat::Classic(heartbeat) => (&heartbeat.group, &heartbeat.member),
            HeldHeartbeat::Consumer(heartbeat) => (&heartbeat.group, &heartbeat.member),
        }
    }
}

/// What is known of a member that may wait.
#[derive(Debug, Default)]
struct MemberHold {
    held: Option<(RequestTicket, HeldHeartbeat)>,
    /// Its connection ended while it waited: it may be that it does not wait as long as others.
    has_disconnected: bool,
}

/// Who waits.
#[derive(Debug, Default)]
pub(super) struct Holds {
    groups: HashMap<GroupId, BTreeMap<MemberId, MemberHold>>,
    /// Invariant: exactly the tickets of members that wait.
    tickets: HashMap<RequestTicket, (GroupId, MemberId)>,
    /// Groups in which something happened since those who wait in them were last looked at.
    changed_groups: BTreeSet<GroupId>,
    /// The process stops.
    is_shutting_down: bool,
}

impl Holds {
    /// Something happened that may concern the members of a group.
    pub(super) fn mark_changed(&mut self, group: &GroupId) {
        if self.groups.contains_key(group) {
            self.changed_groups.insert(group.clone());
        }
    }

    /// Whether nothing is known of anybody.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.tickets.is_empty() && self.changed_groups.is_empty()
    }

    fn member_mut(&mut self, group: &GroupId, member: &MemberId) -> &mut MemberHold {
        self.groups.entry(group.clone()).or_default().entry(member.clone()).or_default()
    }

    fn held_in(&self, group: &GroupId) -> Vec<HeldHeartbeat> {
        let members = self.groups.get(group).into_iter().flat_map(BTreeMap::values);
        members.filter_map(|hold| hold.held.as_ref()).map(|(_, heartbeat)| heartbeat.clone()).collect()
    }

    fn take(&mut self, group: &GroupId, member: &MemberId) -> Option<(RequestTicket, HeldHeartbeat)> {
        let held = self.groups.get_mut(group)?.get_mut(member)?.held.take()?;
        self.tickets.remove(&held.0);
        Some(held)
    }

    /// Forgets who is no member any more.
    fn prune(&mut self, id: &GroupId, group: Option<&Group>) {
        let Some(members) = self.groups.get_mut(id) else { return };
        members.retain(|member, _| group.is_some_and(|group| group.has_member(member)));
        if members.is_empty() {
            self.groups.remove(id);
        }
    }
}

impl Group {
    fn has_member(&self, id: &MemberId) -> bool {
        match &self.kind {
            GroupKind::OffsetsOnly => false,
            GroupKind::Classic(classic) => classic.members.contains_key(id),
            GroupKind::Modern(state) => state.has_member(id),
        }
    }

    /// The session timeout of a member of the classic protocol that may wait now. Static members and those of Kafka Streams may
    /// not: they send nothing when they close, and wait for what is under way.
    fn holdable_session_ms(&self, id: &MemberId) -> Option<i32> {
        let (instance, protocol, session_ms) = match &self.kind {
            GroupKind::OffsetsOnly => return None,
            GroupKind::Classic(classic) => {
                let member = classic.members.get(id).filter(|_| matches!(classic.state, State::Stable(_)))?;
                (&member.instance, classic.protocol().cloned(), member.session_timeout_ms)
            }
            GroupKind::Modern(_) => {
                let facts = &self.consumer()?.members.get(id)?.facts;
                let classic = facts.classic.as_ref()?;
                (&facts.instance, classic.protocols.first().map(|p| p.name.clone()), classic.session_timeout_ms)
            }
        };
        (instance.is_none() && protocol.as_deref() != Some(STREAMS)).then_some(session_ms)
    }
}

/// So much sooner than a client's next heartbeat that it has the answer by then.
fn hold_ms_for_interval(interval_ms: u64) -> u64 {
    interval_ms.saturating_sub((interval_ms / 10).max(HOLD_MARGIN_MS_MIN))
}

impl Coordinator {
    /// How long the answer to a heartbeat of the classic protocol may wait that has nothing to tell.
    pub(crate) fn hold_ms(&mut self, request: &HeartbeatRequest, heartbeat_wait: HeartbeatWait) -> Option<u64> {
        let limit_ms = self.hold_limit_ms(heartbeat_wait, &[request.group.as_str(), request.member.as_str()])?;
        self.check_active(&request.group).ok()?;
        let session_ms = self.groups.get(&request.group)?.holdable_session_ms(&request.member)?;
        let hold = self.holds.member_mut(&request.group, &request.member);
        let ms = limit_ms.min(super::effects::timeout_ms(session_ms) / 3);
        Some(ms).filter(|ms| !hold.has_disconnected && *ms >= HOLD_MS_MIN)
    }

    /// As [`Coordinator::hold_ms`], in the consumer protocol. A member that has to give partitions up says so with its next
    /// heartbeat, and must be free to send it.
    pub(super) fn consumer_hold_ms(&mut self, request: &ConsumerHeartbeat) -> Option<u64> {
        let instance = request.instance.as_ref().map_or("", InstanceId::as_str);
        let ids = [request.group.as_str(), request.member.as_str(), instance, &*request.client_id];
        let limit_ms = self
            .hold_limit_ms(request.heartbeat_wait, &ids)
            .filter(|_| request.heartbeat_wait == HeartbeatWait::Both)?;
        let session_ms = self.fx.group_number(&request.group, "consumer.session.timeout.ms");
        let state = self.groups.get(&request.group)?.consumer()?;
        state.members.get(&request.member).filter(|member| member.state != MemberState::Unrevoked)?;
        let hold = self.holds.member_mut(&request.group, &request.member);
        let interval_ms = state.interval_ms(&self.fx, &request.group, &request.member);
        let ms = hold_ms_for_interval(interval_ms).min(limit_ms).min(session_ms / 3);
        Some(ms).filter(|ms| !hold.has_disconnected && *ms >= HOLD_MS_MIN)
    }

    /// How long an answer may wait; none where such a client is not to wait. The heartbeat keeps `ids` meanwhile.
    fn hold_limit_ms(&self, heartbeat_wait: HeartbeatWait, ids: &[&str]) -> Option<u64> {
        let ids_bytes: usize = ids.iter().map(|id| id.len()).sum();
        if heartbeat_wait == HeartbeatWait::None || self.holds.is_shutting_down || ids_bytes > HOLD_IDS_BYTES_MAX {
            return None;
        }
        self.fx.hold_limit_ms()
    }

    /// Lets a heartbeat of the classic protocol wait.
    pub(crate) fn hold(&mut self, to: RequestTicket, request: HeartbeatRequest, ms: u64) {
        self.hold_heartbeat(to, HeldHeartbeat::Classic(request), ms);
    }

    /// Lets a heartbeat wait. One of the same member that waits already, on a connection that is lost, waits no more.
    pub(super) fn hold_heartbeat(&mut self, to: RequestTicket, heartbeat: HeldHeartbeat, ms: u64) {
        let (group, member) = heartbeat.group_and_member();
        let group = group.clone();
        let member = member.clone();
        self.release_hold(&group, &member);
        self.fx.set_timer(Timer::Hold(group.clone(), member.clone()), ms);
        self.holds.member_mut(&group, &member).held = Some((to, heartbeat));
        self.holds.tickets.insert(to, (group, member));
    }

    /// Whether the request with this ticket waits.
    pub(crate) fn is_held(&self, ticket: RequestTicket) -> bool {
        self.holds.tickets.contains_key(&ticket)
    }

    /// The client sent something else, or is gone.
    pub(crate) fn end_hold(&mut self, now: Now, ticket: RequestTicket, ending: Ending) {
        self.fx.now = now;
        let Some((group, member)) = self.holds.tickets.get(&ticket).cloned() else { return };
        if ending == Ending::Closed {
            self.holds.member_mut(&group, &member).has_disconnected = true;
        }
        self.release_hold(&group, &member);
    }

    /// Nobody waits any more, and nobody will: the process stops.
    pub(crate) fn end_all_holds(&mut self, now: Now) {
        self.fx.now = now;
        self.holds.is_shutting_down = true;
        let all: Vec<_> = self.holds.tickets.values().cloned().collect();
        all.iter().for_each(|(group, member)| self.release_hold(group, member));
    }

    /// A wait ends without news.
    pub(super) fn release_hold(&mut self, group: &GroupId, member: &MemberId) {
        let Some((to, heartbeat)) = self.holds.take(group, member) else { return };
        self.fx.timers.cancel(Timer::Hold(group.clone(), member.clone()));
        let reply = match &heartbeat {
            HeldHeartbeat::Classic(_) => Reply::Heartbeat(ErrorCode::None),
            HeldHeartbeat::Consumer(heartbeat) => Reply::ConsumerHeartbeat(Ok(self.unchanged_reply(heartbeat))),
        };
        self.respond_to_held(group, Vec::new(), vec![DeferredReply { to, reply }]);
    }

    /// Looks at everybody who waits in a group in which something happened: who is to be told something is answered.
    pub(super) fn recheck_holds(&mut self) {
        while let Some(id) = self.holds.changed_groups.pop_first() {
            if marks::planted!("broker: never wake a delayed heartbeat") {
                continue;
            }
            let mut records = Vec::new();
            let mut replies = Vec::new();
            for heartbeat in self.holds.held_in(&id) {
                let outcome = match &heartbeat {
                    HeldHeartbeat::Classic(heartbeat) => self.check_heartbeat(heartbeat).err().map(Reply::Heartbeat),
                    HeldHeartbeat::Consumer(heartbeat) => self
                        .recheck_consumer_heartbeat(heartbeat, &mut records)
                        .transpose()
                        .map(Reply::ConsumerHeartbeat),
                };
                let (_, member) = heartbeat.group_and_member();
                if let Some(reply) = outcome
                    && let Some((to, _)) = self.holds.take(&id, member)
                {
                    marks::reached!("broker: a delayed heartbeat was completed early");
                    self.fx.timers.cancel(Timer::Hold(id.clone(), member.clone()));
                    replies.push(DeferredReply { to, reply });
                }
            }
            self.respond_to_held(&id, records, replies);
            self.holds.prune(&id, self.groups.get(&id));
        }
    }

    /// Answers once the records, and all of the group before them, are durable.
    fn respond_to_held(
        &mut self,
        id: &GroupId,
        records: Vec<super::records::GroupRecord>,
        replies: Vec<DeferredReply>,
    ) {
        let mut replies = replies.into_iter();
        match self.groups.get_mut(id) {
            Some(group) => {
                let first = replies.next();
                if first.is_some() || !records.is_empty() {
                    group.store(&mut self.fx, records, first);
                }
                replies.for_each(|deferred| group.store(&mut self.fx, Vec::new(), Some(deferred)));
            }
            None => replies.for_each(|deferred| deferred.complete(&mut self.fx, Ok(()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_ends_before_the_next_heartbeat_is_due() {
        for (interval_ms, ms) in [(5_000, 4_500), (3_000, 2_700), (500, 400), (100, 0), (0, 0)] {
            assert_eq!(hold_ms_for_interval(interval_ms), ms, "{interval_ms}");
        }
    }
}
