//! Held heartbeats, a form of long polling. The coordinator holds back the response to a heartbeat until it has
//! something to report: a rebalance, a new assignment or epoch, or the end of the membership. Members thus learn of a
//! change when it happens, and not with their next heartbeat. A hold also ends, with an unchanged response, when it
//! times out or the client sends another request.
//!
//! The session restarts when the heartbeat arrives, and the hold does not extend it. `client/heartbeat_hold.rs`
//! decides which clients tolerate a hold, and detects their next request. There is no KIP for this: Kafka responds to
//! every heartbeat at once.
//!
//! In the classic protocol, a hold can last until the client sends its next heartbeat. In the consumer protocol a hold
//! ends before the member's next heartbeat is due. A hold never exceeds `group.heartbeat.hold.ms` or a third of the
//! session timeout.

use super::classic::heartbeat::HeartbeatRequest;
use super::classic::state::State;
use super::consumer::heartbeat::ConsumerHeartbeat;
use super::coordinator::GroupCoordinator;
use super::effects::Reply;
use super::ids::{GroupId, InstanceId, MemberId, RequestTicket};
use super::limits::{HOLD_IDS_BYTES_MAX, HOLD_MARGIN_MS_MIN, HOLD_MS_MIN};
use super::modern::{DeferredReply, MemberState};
use super::state::{Group, GroupKind};
use super::timers::Timer;
use crate::Now;
use crate::client::HeartbeatHold;
use crate::client::heartbeat_hold::HoldEndReason;
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The name of Kafka Streams' classic protocol. Kafka Streams consumers send no LeaveGroup when they close, but wait
/// for their requests in flight, so a held heartbeat would delay the close.
const STREAMS_PROTOCOL_NAME: &str = "stream";

/// A heartbeat whose response is being held.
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

/// The hold state of one member.
#[derive(Debug, Default)]
struct MemberHold {
    held: Option<(RequestTicket, HeldHeartbeat)>,
    /// The member's connection closed during a hold. The client may have timed out, so its heartbeats are no longer
    /// held.
    has_disconnected: bool,
}

/// The held heartbeats of all groups.
#[derive(Debug, Default)]
pub(super) struct Holds {
    groups: HashMap<GroupId, BTreeMap<MemberId, MemberHold>>,
    /// Invariant: exactly the tickets of the held heartbeats.
    tickets: HashMap<RequestTicket, (GroupId, MemberId)>,
    /// The groups that have changed since their held heartbeats were last checked.
    changed_groups: BTreeSet<GroupId>,
    /// The broker is shutting down, so no more heartbeats are held.
    is_shutting_down: bool,
}

impl Holds {
    /// Marks a group as changed, so that its held heartbeats are checked before the next output.
    pub(super) fn mark_changed(&mut self, group: &GroupId) {
        if self.groups.contains_key(group) {
            self.changed_groups.insert(group.clone());
        }
    }

    /// Whether no state is left for any member.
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
        let indexed = self.tickets.remove(&held.0);
        assert!(indexed.is_some(), "every held heartbeat is indexed by its ticket");
        Some(held)
    }

    /// Drops the state of members that are no longer in the group.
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

    /// The session timeout of a classic member whose heartbeat may be held now. Static members and Kafka Streams are
    /// excluded: they send no request when they close, but wait for their requests in flight, so a hold would delay
    /// them.
    fn holdable_session_ms(&self, id: &MemberId) -> Option<i32> {
        let (instance, protocol, session_ms) = match &self.kind {
            GroupKind::OffsetsOnly => return None,
            GroupKind::Classic(classic) => {
                let member = classic.members.get(id).filter(|_| matches!(classic.state, State::Stable(_)))?;
                (&member.instance, classic.protocol().cloned(), member.session_timeout_ms)
            }
            GroupKind::Modern(_) => {
                let metadata = &self.consumer()?.members.get(id)?.metadata;
                let classic = metadata.classic.as_ref()?;
                (&metadata.instance, classic.protocols.first().map(|p| p.name.clone()), classic.session_timeout_ms)
            }
        };
        (instance.is_none() && protocol.as_deref() != Some(STREAMS_PROTOCOL_NAME)).then_some(session_ms)
    }
}

/// The longest hold whose response still reaches the client before its next heartbeat is due.
fn hold_ms_for_interval(interval_ms: u64) -> u64 {
    interval_ms.saturating_sub((interval_ms / 10).max(HOLD_MARGIN_MS_MIN))
}

impl GroupCoordinator {
    /// How long to hold a classic heartbeat that has nothing to report, or `None` to respond at once.
    pub(crate) fn hold_ms(&mut self, request: &HeartbeatRequest, heartbeat_hold: HeartbeatHold) -> Option<u64> {
        let limit_ms = self.hold_limit_ms(heartbeat_hold, &[request.group.as_str(), request.member.as_str()])?;
        self.check_active(&request.group).ok()?;
        let session_ms = self.groups.get(&request.group)?.holdable_session_ms(&request.member)?;
        let hold = self.holds.member_mut(&request.group, &request.member);
        let ms = limit_ms.min(super::effects::timeout_ms(session_ms) / 3);
        Some(ms).filter(|ms| !hold.has_disconnected && *ms >= HOLD_MS_MIN)
    }

    /// Like [`GroupCoordinator::hold_ms`], for the consumer protocol. A member that is revoking partitions is never
    /// held: it acknowledges the revocation with its next heartbeat, and must be free to send that.
    pub(super) fn consumer_hold_ms(&mut self, request: &ConsumerHeartbeat) -> Option<u64> {
        let instance = request.instance.as_ref().map_or("", InstanceId::as_str);
        let ids = [request.group.as_str(), request.member.as_str(), instance, &*request.client_id];
        let limit_ms = self
            .hold_limit_ms(request.heartbeat_hold, &ids)
            .filter(|_| request.heartbeat_hold.covers_consumer_protocol())?;
        let session_ms = self.cx.group_config_u64(&request.group, "consumer.session.timeout.ms");
        let state = self.groups.get(&request.group)?.consumer()?;
        state.members.get(&request.member).filter(|member| member.state != MemberState::UnrevokedPartitions)?;
        let hold = self.holds.member_mut(&request.group, &request.member);
        let interval_ms = state.interval_ms(&self.cx, &request.group, &request.member);
        let ms = hold_ms_for_interval(interval_ms).min(limit_ms).min(session_ms / 3);
        Some(ms).filter(|ms| !hold.has_disconnected && *ms >= HOLD_MS_MIN)
    }

    /// The upper limit of a hold, or `None` if this heartbeat must not be held. `ids` are the strings that the hold
    /// would keep in memory.
    fn hold_limit_ms(&self, heartbeat_hold: HeartbeatHold, ids: &[&str]) -> Option<u64> {
        let ids_bytes: usize = ids.iter().map(|id| id.len()).sum();
        if heartbeat_hold == HeartbeatHold::None || self.holds.is_shutting_down || ids_bytes > HOLD_IDS_BYTES_MAX {
            return None;
        }
        self.cx.hold_limit_ms()
    }

    /// Holds a classic heartbeat for at most `ms`.
    pub(crate) fn hold(&mut self, to: RequestTicket, request: HeartbeatRequest, ms: u64) {
        self.hold_heartbeat(to, HeldHeartbeat::Classic(request), ms);
    }

    /// Holds a heartbeat for at most `ms`.
    pub(super) fn hold_heartbeat(&mut self, to: RequestTicket, heartbeat: HeldHeartbeat, ms: u64) {
        let (group, member) = heartbeat.group_and_member();
        let group = group.clone();
        let member = member.clone();

        // A member has at most one held heartbeat. An earlier held heartbeat belongs to a connection that the client
        // has abandoned, so respond to that heartbeat now.
        self.release_hold(&group, &member);
        self.cx.set_timer(Timer::Hold(group.clone(), member.clone()), ms);
        self.holds.member_mut(&group, &member).held = Some((to, heartbeat));
        self.holds.tickets.insert(to, (group, member));
    }

    /// Whether the request with this ticket is being held.
    pub(crate) fn is_held(&self, ticket: RequestTicket) -> bool {
        self.holds.tickets.contains_key(&ticket)
    }

    /// Ends a hold, because the client has sent another request or disconnected.
    pub(crate) fn end_hold(&mut self, now: Now, ticket: RequestTicket, reason: HoldEndReason) {
        self.cx.now = now;
        let Some((group, member)) = self.holds.tickets.get(&ticket).cloned() else { return };
        if reason == HoldEndReason::Closed {
            self.holds.member_mut(&group, &member).has_disconnected = true;
        }
        self.release_hold(&group, &member);
    }

    /// Ends all holds and prevents new ones, because the broker is shutting down.
    pub(crate) fn end_all_holds(&mut self, now: Now) {
        self.cx.now = now;
        self.holds.is_shutting_down = true;
        let all: Vec<_> = self.holds.tickets.values().cloned().collect();
        all.iter().for_each(|(group, member)| self.release_hold(group, member));
    }

    /// Ends a member's hold with a response that reports no change.
    pub(super) fn release_hold(&mut self, group: &GroupId, member: &MemberId) {
        let Some((to, heartbeat)) = self.holds.take(group, member) else { return };
        self.cx.timers.cancel(Timer::Hold(group.clone(), member.clone()));
        let reply = match &heartbeat {
            HeldHeartbeat::Classic(_) => Reply::Heartbeat(ErrorCode::None),
            HeldHeartbeat::Consumer(heartbeat) => Reply::ConsumerHeartbeat(Ok(self.unchanged_reply(heartbeat))),
        };
        self.respond_to_held(group, Vec::new(), vec![DeferredReply { to, reply }]);
    }

    /// Checks the held heartbeats of all changed groups again, and responds to those that now have something to report.
    pub(super) fn recheck_holds(&mut self) {
        while let Some(id) = self.holds.changed_groups.pop_first() {
            if marks::injected_bug!("broker: never complete a held heartbeat") {
                continue;
            }
            let mut records = Vec::new();
            let mut replies = Vec::new();
            for heartbeat in self.holds.held_in(&id) {
                // This is not a new heartbeat, so it does not restart the member's session.
                let outcome = match &heartbeat {
                    HeldHeartbeat::Classic(heartbeat) => match self.check_heartbeat(heartbeat) {
                        Err(error) => Some(Reply::Heartbeat(error)),
                        // Heartbeats succeed while the coordinator is loading the group's partition of
                        // `__consumer_offsets`. Respond with NONE now: the member is unknown during the load, so
                        // `prune` would drop its held heartbeat without a response.
                        Ok(()) => self.check_active(&id).is_err().then_some(Reply::Heartbeat(ErrorCode::None)),
                    },
                    HeldHeartbeat::Consumer(heartbeat) => self
                        .recheck_consumer_heartbeat(heartbeat, &mut records)
                        .transpose()
                        .map(Reply::ConsumerHeartbeat),
                };
                let (_, member) = heartbeat.group_and_member();
                if let Some(reply) = outcome
                    && let Some((to, _)) = self.holds.take(&id, member)
                {
                    marks::reached!("broker: a held heartbeat was completed early");
                    self.cx.timers.cancel(Timer::Hold(id.clone(), member.clone()));
                    replies.push(DeferredReply { to, reply });
                }
            }
            self.respond_to_held(&id, records, replies);
            self.holds.prune(&id, self.groups.get(&id));
        }
    }

    /// Appends `records`, and sends the replies once those and all earlier records of the group are durable.
    fn respond_to_held(
        &mut self,
        id: &GroupId,
        records: Vec<super::records::GroupRecord>,
        replies: Vec<DeferredReply>,
    ) {
        let mut replies = replies.into_iter();
        match self.groups.get_mut(id) {
            Some(group) => {
                // The first reply is passed along with the records. The other replies then wait for that same append.
                let first = replies.next();
                if first.is_some() || !records.is_empty() {
                    group.store(&mut self.cx, records, first);
                }
                replies.for_each(|deferred| group.store(&mut self.cx, Vec::new(), Some(deferred)));
            }
            None => replies.for_each(|deferred| deferred.complete(&mut self.cx, Ok(()))),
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
