//! ConsumerGroupHeartbeat, the only membership request of the consumer protocol. A member uses it to join, change its
//! subscription, acknowledge revocations, keep its session alive and leave. The rebalance that it drives is in
//! `rebalance`.

use super::describe::TYPE;
use super::member::{MemberMetadata, sorted_names};
use super::membership::JoinKind;
use super::memory;
use super::partitions::PartitionSet;
use super::records::{self, assignment_epoch, group_epoch};
use super::state::ConsumerGroup;
use crate::Now;
use crate::client::HeartbeatHold;
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::{GroupContext, Reply};
use crate::group::hold::HeldHeartbeat;
use crate::group::ids::{GroupId, InstanceId, MemberId, RequestTicket};
use crate::group::limits::PATTERNS_MAX;
use crate::group::modern::{
    self, DeferredReply, GroupError, GroupUpdate, INITIAL_EPOCH, JOIN_EPOCH, LEAVE_EPOCH, MemberState,
    STATIC_LEAVE_EPOCH, reported_or_previous,
};
use crate::group::records::GroupRecord;
use crate::group::state::Group;
use crate::pattern::Pattern;
use protocol::ErrorCode;
use std::collections::HashMap;
use std::sync::Arc;

/// A ConsumerGroupHeartbeat request. `None` means that a field is unchanged.
#[derive(Clone, Debug)]
pub(crate) struct ConsumerHeartbeat {
    /// The API version of the request.
    pub(crate) version: i16,
    /// Whether the client tolerates a held response.
    pub(crate) heartbeat_hold: HeartbeatHold,
    /// The client id in the request header.
    pub(crate) client_id: Arc<str>,
    /// The client's address, formatted as Java prints it.
    pub(crate) client_host: Arc<str>,
    /// The client whose ACLs limit the topics that a regular expression matches, if there is an authorizer.
    pub(crate) principal: Option<Box<crate::Client>>,
    /// The group id.
    pub(crate) group: GroupId,
    /// Chosen by the member. In version 0 it may be empty, and the coordinator then generates one.
    pub(crate) member: MemberId,
    /// The member epoch from the last response, or 0 to join, -1 to leave and -2 to leave temporarily.
    pub(crate) epoch: i32,
    /// The `group.instance.id` of a static member.
    pub(crate) instance: Option<InstanceId>,
    /// The member's rack id.
    pub(crate) rack: Option<Arc<str>>,
    /// How long the member may take to revoke partitions, or -1 if unchanged.
    pub(crate) rebalance_timeout_ms: i32,
    /// The topics that the member subscribes to by name.
    pub(crate) subscribed_topic_names: Option<Vec<Arc<str>>>,
    /// The regular expression that the member subscribes to.
    pub(crate) regex: Option<Arc<str>>,
    /// The server-side assignor that the member prefers.
    pub(crate) assignor: Option<Arc<str>>,
    /// The partitions that the member currently owns.
    pub(crate) owned: Option<PartitionSet>,
}

/// A successful ConsumerGroupHeartbeat response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HeartbeatReply {
    /// The member id.
    pub(crate) member: MemberId,
    /// The member epoch from now on.
    pub(crate) epoch: i32,
    /// The interval until the next heartbeat.
    pub(crate) interval_ms: i32,
    /// The member's whole assignment, if it has changed or the request was a full one.
    pub(crate) assignment: Option<PartitionSet>,
}

impl ConsumerHeartbeat {
    fn validate(&self, cx: &GroupContext) -> Result<(), GroupError> {
        self.check_strings()?;
        match self.epoch {
            JOIN_EPOCH => self.check_join()?,
            STATIC_LEAVE_EPOCH if self.instance.is_none() => {
                return Err(GroupError::invalid("InstanceId can't be null."));
            }
            STATIC_LEAVE_EPOCH | LEAVE_EPOCH | 1.. => {}
            _ => return Err(GroupError::invalid("MemberEpoch is invalid.")),
        }
        let settings = &cx.settings.consumer;
        if let Some(name) = &self.assignor
            && !settings.assignors.iter().any(|known| known.name() == &**name)
        {
            let message =
                format!("ServerAssignor {name} is not supported. Supported assignors: {}.", settings.assignor_names());
            return Err(GroupError::new(ErrorCode::UnsupportedAssignor, message));
        }
        match self.regex.as_deref().filter(|regex| !regex.is_empty()).map(Pattern::new) {
            Some(Err(bad)) => Err(GroupError::new(ErrorCode::InvalidRegularExpression, bad.to_string())),
            Some(Ok(_)) | None => Ok(()),
        }
    }

    fn check_strings(&self) -> Result<(), GroupError> {
        let (group, member) = (self.group.as_str(), self.member.as_str());
        let (instance, rack) = (self.instance.as_ref().map(InstanceId::as_str), self.rack.as_deref());
        modern::check_not_blank(&[("GroupId", Some(group))])?;
        if member.is_empty() && (self.version > 0 || self.epoch != JOIN_EPOCH) {
            return Err(GroupError::invalid("MemberId can't be empty."));
        }
        modern::check_not_blank(&[("InstanceId", instance), ("RackId", rack)])?;
        modern::check_id_lengths([group, member, &*self.client_id].into_iter().chain(instance).chain(rack))?;
        modern::check_id_lengths(self.subscribed_topic_names.iter().flatten().map(|name| &**name))
    }

    fn check_join(&self) -> Result<(), GroupError> {
        let invalid = |message: &str| Err(GroupError::invalid(message));
        if self.rebalance_timeout_ms == -1 {
            invalid("RebalanceTimeoutMs must be provided in first request.")
        } else if self.owned.as_ref().is_none_or(|owned| !owned.is_empty()) {
            invalid("TopicPartitions must be empty when (re-)joining.")
        } else if self.subscribed_topic_names.is_none() && self.regex.is_none() {
            invalid("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
        } else {
            Ok(())
        }
    }

    /// The member's metadata after this heartbeat. Unchanged fields come from `before`.
    fn metadata(&self, before: Option<&MemberMetadata>) -> MemberMetadata {
        let unknown = MemberMetadata::default();
        let before = before.unwrap_or(&unknown);
        let keep =
            |reported: &Arc<str>, before: &Arc<str>| if reported == before { before.clone() } else { reported.clone() };
        MemberMetadata {
            instance: self.instance.clone().or_else(|| before.instance.clone()),
            rack: reported_or_previous(self.rack.as_deref(), &before.rack),
            client_id: keep(&self.client_id, &before.client_id),
            client_host: keep(&self.client_host, &before.client_host),
            subscribed_topic_names: match &self.subscribed_topic_names {
                Some(names) => sorted_names(names.iter().map(|name| &**name)),
                None => before.subscribed_topic_names.clone(),
            },
            regex: reported_or_previous(self.regex.as_deref(), &before.regex),
            rebalance_timeout_ms: match self.rebalance_timeout_ms {
                -1 => before.rebalance_timeout_ms,
                ms => ms,
            },
            assignor: reported_or_previous(self.assignor.as_deref(), &before.assignor),
            classic: None,
        }
    }

    /// Whether this heartbeat may add to the [`MemberMetadata::bytes`] of a member. Only a join can bring a new
    /// instance id.
    fn may_grow(&self, before: &MemberMetadata) -> bool {
        self.subscribed_topic_names.is_some()
            || self.regex.is_some()
            || self.rack.is_some()
            || self.client_id != before.client_id
    }

    /// A copy without the subscription and the owned partitions, to keep in memory while the response is held
    /// (`group/hold.rs`).
    fn identity_only(&self) -> ConsumerHeartbeat {
        ConsumerHeartbeat {
            group: self.group.clone(),
            member: self.member.clone(),
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            principal: None,
            subscribed_topic_names: None,
            regex: None,
            owned: None,
            assignor: None,
            rack: None,
            ..*self
        }
    }

    /// Whether the request has all fields. A client sends such a request when it joins or may have missed a response,
    /// so it gets its whole assignment back.
    fn is_full(&self) -> bool {
        let subscribes = self.subscribed_topic_names.is_some() || self.regex.is_some();
        self.epoch == JOIN_EPOCH || (self.rebalance_timeout_ms != -1 && subscribes && self.owned.is_some())
    }
}

impl GroupCoordinator {
    /// Handles ConsumerGroupHeartbeat. The response waits until any change is durable.
    pub(crate) fn consumer_heartbeat(&mut self, now: Now, to: RequestTicket, mut request: ConsumerHeartbeat) {
        self.cx.now = now;
        let checked = request.validate(&self.cx).and_then(|()| Ok(self.check_active(&request.group)?));
        let checked = checked.and_then(|()| self.check_member_memory(&request));
        if checked.is_ok() && request.member.as_str().is_empty() {
            request.member = self.cx.ids.next_uuid();
        }
        let outcome = checked.and_then(|()| match request.epoch {
            JOIN_EPOCH => self.consumer_join(to, &request),
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => self.consumer_leave(to, &request),
            _ => self.consumer_regular_heartbeat(to, &request),
        });
        if let Err(refused) = outcome {
            self.cx.reply(to, Reply::ConsumerHeartbeat(Err(refused)));
        }
    }

    /// Whether there is memory for the member's metadata and partitions after this heartbeat.
    fn check_member_memory(&mut self, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        let (id, instance) = (&request.member, request.instance.as_ref());
        let group = self.groups.get(&request.group);
        let state = group.and_then(Group::consumer);
        let before = state.and_then(|state| state.member_for(id, instance));

        // A member that leaves needs no memory, and an unknown member must get UNKNOWN_MEMBER_ID, which makes it
        // rejoin, rather than an error about memory.
        let may_grow = || before.is_some_and(|member| request.may_grow(&member.metadata));
        if request.epoch < JOIN_EPOCH || (request.epoch > JOIN_EPOCH && !may_grow()) {
            return Ok(());
        }
        let metadata = request.metadata(before.map(|member| &member.metadata));
        modern::check_member_record(&self.cx, &records::member_metadata_record(&request.group, id, &metadata))?;
        self.cx.check_memory(
            &request.group,
            metadata.bytes(id),
            group.and_then(|group| group.charge_of(id, instance)),
        )?;
        memory::check_subscription(&mut self.cx, &request.group, state, &metadata, request.principal.as_deref())
    }

    /// Handles a heartbeat of a current member.
    fn consumer_regular_heartbeat(&mut self, to: RequestTicket, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        let group = find_group(&mut self.groups, &request.group)?;
        let (id, state) = group.as_consumer_mut()?;

        // Validate first, so that a refused heartbeat changes nothing.
        let member = state.find_member(id, &request.member, request.instance.as_ref())?;
        ConsumerGroup::check_epoch(member, request.epoch, request.owned.as_ref())?;
        state.check_pattern(request)?;

        // A client sends its owned partitions only when they change, or after an error. A member that never received the
        // partitions that it must now revoke sees no change, and would stall the rebalance. So make it send them again.
        // COORDINATOR_LOAD_IN_PROGRESS is the error that clients retry with no other effect.
        if request.owned.is_none() && state.must_resend_owned.remove(&request.member) {
            let message = "the coordinator needs the member's owned partitions again";
            return Err(GroupError::new(ErrorCode::CoordinatorLoadInProgress, message));
        }

        let mut update = GroupUpdate::new(&mut self.cx, id);
        let reply = state.heartbeat(&mut update, request);
        let records = update.records;

        // A response with nothing new may be held back like a long poll (`group/hold.rs`), so that the member learns of
        // the next change at once.
        let has_update = !records.is_empty() || reply.epoch != request.epoch || reply.assignment.is_some();
        if !has_update && let Some(ms) = self.consumer_hold_ms(request) {
            self.hold_heartbeat(to, HeldHeartbeat::Consumer(request.identity_only()), ms);
            return Ok(());
        }

        // This heartbeat may have computed a new target assignment, or released partitions that other members wait for,
        // so the held heartbeats of those members must be checked again.
        if !records.is_empty() {
            self.holds.mark_changed(&request.group);
        }
        let deferred = DeferredReply { to, reply: Reply::ConsumerHeartbeat(Ok(reply)) };
        find_group(&mut self.groups, &request.group)?.store(&mut self.cx, records, Some(deferred));
        Ok(())
    }

    /// Handles a join. It creates the group if necessary, or converts a classic one.
    fn consumer_join(&mut self, to: RequestTicket, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        self.check_room_for_group(&request.group)?;
        let members_max = self.cx.settings.consumer.members_max;
        let check = |state: &ConsumerGroup| state.check_join(request, members_max);
        let group = self.groups.get(&request.group);
        let is_absent_or_empty = group.is_none_or(Group::is_empty_classic);

        // Validate the join before converting a classic group, so that a rejected join does not change the group.
        let (joining, records) = if let Some(state) = group.and_then(Group::consumer) {
            (check(state)?, Vec::new())
        } else if is_absent_or_empty {
            let state = ConsumerGroup::initial();
            (check(&state)?, self.create_or_replace_group(&request.group, Box::new(state)))
        } else if let Some(classic) = group.and_then(Group::classic) {
            let state = classic.to_consumer_group(&mut self.cx)?;
            (check(&state)?, self.upgrade_classic_group(&request.group, state))
        } else {
            return Err(GroupError::other_type(&request.group, TYPE));
        };

        // To save memory, use the group's own `GroupId` and not the request's. The keys of the members' timers clone
        // it, and so share one allocation.
        let group = find_group(&mut self.groups, &request.group)?;
        let (id, state) = group.as_consumer_mut()?;
        let mut update = GroupUpdate { cx: &mut self.cx, group: id, records };

        // A static member that returns inherits its assignment, so that its restart needs no rebalance. For any other
        // member, this step does nothing.
        match joining {
            JoinKind::Replacing(old) => state.replace_static_member(&mut update, &old, &request.member),
            JoinKind::Direct => state.reset_epoch_if_static_rejoin(&request.member),
        }
        let reply = state.heartbeat(&mut update, request);
        let mut records = update.records;

        // A first member that subscribes to no topic does not bump the group epoch, so no record has the new group's
        // initial epochs yet. Write them now.
        if is_absent_or_empty && state.epoch == INITIAL_EPOCH {
            records.extend([group_epoch(id, state), assignment_epoch(id, state)]);
        }
        self.holds.mark_changed(&request.group);
        group.store(&mut self.cx, records, Some(DeferredReply { to, reply: Reply::ConsumerHeartbeat(Ok(reply)) }));
        Ok(())
    }

    /// Handles a member that leaves, permanently or temporarily.
    fn consumer_leave(&mut self, to: RequestTicket, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        self.holds.mark_changed(&request.group);
        let group = find_group(&mut self.groups, &request.group)?;
        let (id, state) = group.as_consumer_mut()?;
        state.find_member(id, &request.member, request.instance.as_ref())?;
        let reply =
            HeartbeatReply { member: request.member.clone(), epoch: request.epoch, interval_ms: 0, assignment: None };
        let deferred = DeferredReply { to, reply: Reply::ConsumerHeartbeat(Ok(reply)) };
        let mut update = GroupUpdate::new(&mut self.cx, id);
        if request.epoch == STATIC_LEAVE_EPOCH {
            state.leave_static(&mut update, &request.member);
            let records = update.records;
            group.store(&mut self.cx, records, Some(deferred));
        } else {
            state.fence(&mut update, &request.member);
            let records = update.records;
            group.store_and_maybe_downgrade(&mut self.cx, records, Some(deferred));
        }
        Ok(())
    }
}

impl GroupCoordinator {
    /// Reconciles a member whose heartbeat is being held, and adds the resulting records to `records`. Returns its
    /// response, or `None` if nothing has changed.
    pub(crate) fn recheck_consumer_heartbeat(
        &mut self,
        waiting: &ConsumerHeartbeat,
        records: &mut Vec<GroupRecord>,
    ) -> Result<Option<HeartbeatReply>, GroupError> {
        self.check_active(&waiting.group)?;
        let group = find_group(&mut self.groups, &waiting.group)?;
        let (id, state) = group.as_consumer_mut()?;
        let member = state.find_member(id, &waiting.member, waiting.instance.as_ref())?;
        ConsumerGroup::check_epoch(member, waiting.epoch, None)?;
        let mut update = GroupUpdate::new(&mut self.cx, id);
        let assignment_changed = state.update_target_and_reconcile(&mut update, &waiting.member, false, None);
        if update.records.is_empty() {
            return Ok(None);
        }
        records.append(&mut update.records);
        Ok(Some(state.reply(&self.cx, id, &waiting.member, assignment_changed)))
    }

    /// The response to a held heartbeat for which nothing has changed.
    pub(crate) fn unchanged_reply(&self, waiting: &ConsumerHeartbeat) -> HeartbeatReply {
        let state = self.groups.get(&waiting.group).and_then(Group::consumer);
        let interval_ms = state.map_or(0, |state| state.interval_ms(&self.cx, &waiting.group, &waiting.member));
        HeartbeatReply {
            member: waiting.member.clone(),
            epoch: waiting.epoch,
            interval_ms: i32::try_from(interval_ms).unwrap_or(i32::MAX),
            assignment: None,
        }
    }
}

impl ConsumerGroup {
    fn check_join(&self, request: &ConsumerHeartbeat, members_max: usize) -> Result<JoinKind, GroupError> {
        let joining = self.check_instance(&request.member, request.instance.as_ref(), false)?;
        let is_new_member = joining == JoinKind::Direct && !self.members.contains_key(&request.member);
        if is_new_member {
            modern::check_size(TYPE, self.members.len(), members_max)?;
        }
        self.check_pattern(request)?;
        Ok(joining)
    }

    fn check_pattern(&self, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        let is_new = request.regex.as_ref().is_some_and(|text| !text.is_empty() && !self.patterns.contains_key(text));
        if is_new && self.patterns.len() >= PATTERNS_MAX {
            let message = format!("the group has {PATTERNS_MAX} different regular expressions, which is the maximum");
            return Err(GroupError::new(ErrorCode::InvalidRegularExpression, message));
        }
        Ok(())
    }

    /// Applies a validated heartbeat of a current or joining member.
    ///
    /// The partitions that the heartbeat reports as owned are ignored unless the heartbeat has the member's current
    /// epoch. A delayed heartbeat, or one that rejoins, may predate partitions that were assigned since. The response
    /// carries the current epoch, with which the member has to report its partitions again.
    fn heartbeat(&mut self, update: &mut GroupUpdate<'_>, request: &ConsumerHeartbeat) -> HeartbeatReply {
        let principal_bytes = self.principal_bytes();
        self.principal.clone_from(&request.principal);
        let id = &request.member;
        let before = self.members.get(id);
        let is_current = before.is_none_or(|member| member.epoch == request.epoch);
        let owned = request.owned.as_ref().filter(|_| is_current);
        let metadata = request.metadata(before.map(|member| &member.metadata));
        let subscription_changed = self.update_member_metadata(update, id, metadata);
        let assignment_changed = self.update_target_and_reconcile(update, id, subscription_changed, owned);
        if self.principal_bytes() != principal_bytes {
            self.update_memory_charge(&update.cx.memory);
        }
        let must_revoke = self.members.get(id).is_some_and(|member| member.state == MemberState::UnrevokedPartitions);
        if must_revoke && !is_current && request.owned.is_some() {
            self.must_resend_owned.insert(id.clone());
        } else {
            self.must_resend_owned.remove(id);
        }
        self.restart_session(update.cx, update.group, id);
        self.reply(update.cx, update.group, id, assignment_changed || request.is_full())
    }

    /// The member's heartbeat interval. It is shorter while the member waits for other members to release partitions of
    /// its target assignment.
    pub(crate) fn interval_ms(&self, cx: &GroupContext, group: &GroupId, id: &MemberId) -> u64 {
        let interval_ms = cx.group_config_u64(group, "consumer.heartbeat.interval.ms");
        let awaits_others =
            self.members.get(id).is_some_and(|member| member.state == MemberState::UnreleasedPartitions);
        if awaits_others { interval_ms.min(cx.settings.consumer.reconciliation_interval_ms) } else { interval_ms }
    }

    /// Builds the response, with the member's whole assignment if `sends_assignment` is set.
    fn reply(&self, cx: &GroupContext, group: &GroupId, id: &MemberId, sends_assignment: bool) -> HeartbeatReply {
        let interval_ms = self.interval_ms(cx, group, id);
        let member = self.members.get(id);
        HeartbeatReply {
            member: id.clone(),
            epoch: member.map_or(0, |member| member.epoch),
            interval_ms: i32::try_from(interval_ms).unwrap_or(i32::MAX),
            assignment: member.map(|member| member.assigned.clone()).filter(|_| sends_assignment),
        }
    }
}

impl Group {
    /// The group's id and state, if it is a consumer group.
    fn as_consumer_mut(&mut self) -> Result<(&GroupId, &mut ConsumerGroup), GroupError> {
        let id = &self.id;
        Ok((id, self.kind.of_mut().ok_or_else(|| GroupError::other_type(id, TYPE))?))
    }
}

fn find_group<'a>(groups: &'a mut HashMap<GroupId, Group>, id: &GroupId) -> Result<&'a mut Group, GroupError> {
    groups
        .get_mut(id)
        .ok_or_else(|| GroupError::new(ErrorCode::GroupIdNotFound, format!("Consumer group {id} not found.")))
}
