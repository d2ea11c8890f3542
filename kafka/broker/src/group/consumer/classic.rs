//! Classic members in a consumer group, during a rolling migration between the protocols (KIP-848). JoinGroup acts as a
//! full heartbeat, and its response carries the member epoch as the generation. SyncGroup fetches what the coordinator
//! has assigned. Heartbeat makes the member rejoin whenever it has partitions to revoke or receive, or a new epoch to
//! reach. There is no leader.

use super::member::{Classic, ConsumerMember, MemberMetadata, sorted_names};
use super::membership::JoinKind;
use super::memory;
use super::migrate;
use super::partitions::PartitionSet;
use super::records;
use super::state::ConsumerGroup;
use crate::group::classic::heartbeat::HeartbeatRequest;
use crate::group::classic::join::{JoinReply, JoinRequest, MEMBER_ID_REQUIRED_SINCE};
use crate::group::classic::leave::MemberIdentity;
use crate::group::classic::member::{Protocol, bytes_of};
use crate::group::classic::sync::{SyncReply, SyncRequest};
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::{GroupContext, Reply, timeout_ms};
use crate::group::ids::{GroupId, InstanceId, MemberId, RequestTicket};
use crate::group::modern::{
    DeferredReply, GroupUpdate, MemberState, check_id_lengths, check_member_record, reported_or_previous,
};
use crate::group::state::{CONSUMER, Group};
use crate::group::timers::Timer;
use protocol::ErrorCode;

impl GroupCoordinator {
    /// Handles JoinGroup for a consumer group. Returns false if the group is of another type or does not exist, in
    /// which case the caller must handle the request. An empty consumer or streams group becomes a classic group first.
    pub(crate) fn join_consumer_group(&mut self, to: RequestTicket, request: &JoinRequest) -> bool {
        let Some(group) = self.groups.get_mut(&request.group) else { return false };
        group.become_classic(&mut self.cx);
        let Some(state) = group.consumer() else { return false };

        let (id, joining) = match state.check_classic_join(&mut self.cx, request) {
            Ok(admitted) => admitted,
            Err(ErrorCode::MemberIdRequired) => {
                // A consumer group accepts any member id, so unlike a classic group it need not remember this id as a
                // pending member.
                let id = self.cx.ids.next(&request.client_id);
                self.cx.refuse_join(to, id.as_str(), ErrorCode::MemberIdRequired);
                return true;
            }
            Err(error) => {
                self.cx.refuse_join(to, "", error);
                return true;
            }
        };
        let replaces_consumer = matches!(&joining, JoinKind::Replacing(old) if state.members.get(old).is_some_and(|member| !member.is_classic()));

        let Some(state) = group.kind.of_mut::<ConsumerGroup>() else { return false };
        let mut update = GroupUpdate::new(&mut self.cx, &group.id);
        if let JoinKind::Replacing(old) = joining {
            state.replace_static_member(&mut update, &old, &id);
        }
        let reply = state.classic_join(&mut update, &id, request);
        let records = update.records;
        let deferred = Some(DeferredReply { to, reply: Reply::Join(reply) });

        // The replaced member may have been the last one that used the consumer protocol.
        if replaces_consumer {
            group.store_and_maybe_downgrade(&mut self.cx, records, deferred);
        } else {
            group.store(&mut self.cx, records, deferred);
        }
        true
    }
}

impl ConsumerGroup {
    /// Validates a JoinGroup. Returns the member's id, and whether it replaces a static member. It may generate an id,
    /// but changes nothing else.
    fn check_classic_join(
        &self,
        cx: &mut GroupContext,
        request: &JoinRequest,
    ) -> Result<(MemberId, JoinKind), ErrorCode> {
        let lacks_member_id = request.member.as_str().is_empty();
        if cx.settings.consumer.migration.is_disabled() {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if &*request.protocol_type != CONSUMER || !self.supports(&request.member, &request.protocols) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if bytes_of(&request.protocols) > cx.settings.batch_bytes_max {
            return Err(ErrorCode::InvalidRequest);
        }
        if lacks_member_id && request.instance.is_none() && request.version >= MEMBER_ID_REQUIRED_SINCE {
            return Err(ErrorCode::MemberIdRequired);
        }

        // As in Kafka, the subscription is parsed only once the member has an id.
        let subscription = request.protocols.first().map(|p| migrate::subscription(&p.metadata));
        let Some(Ok(_)) = subscription else { return Err(ErrorCode::InconsistentGroupProtocol) };
        if !lacks_member_id && request.instance.is_some() {
            self.find_member(&request.group, &request.member, request.instance.as_ref())
                .map_err(|refused| refused.error)?;
        }
        let id = if lacks_member_id { cx.ids.next(request.id_prefix()) } else { request.member.clone() };
        let joining = self.check_instance(&id, request.instance.as_ref(), true).map_err(|refused| refused.error)?;
        let is_new_member = joining == JoinKind::Direct && !self.members.contains_key(&id);
        if is_new_member && self.members.len() >= cx.settings.consumer.members_max {
            return Err(ErrorCode::GroupMaxSizeReached);
        }

        let before = self.member_for(&id, request.instance.as_ref());
        let (metadata, _) = metadata_of_join(cx, before.map(|member| &member.metadata), request);
        let charge = before.map(|member| &member.charge);
        check_id_lengths(metadata.subscribed_topic_names.iter().map(|name| &**name))
            .and_then(|()| check_member_record(cx, &records::member_metadata_record(&request.group, &id, &metadata)))
            .and_then(|()| cx.check_memory(&request.group, metadata.bytes(&id), charge))
            .and_then(|()| memory::check_subscription(cx, &request.group, Some(self), &metadata, None))
            .map_err(|refused| refused.error)?;
        Ok((id, joining))
    }

    /// Whether one of these protocols is supported by all other classic members. A downgrade needs such a protocol.
    fn supports(&self, id: &MemberId, protocols: &[Protocol]) -> bool {
        let others =
            || self.members.iter().filter(|(other, _)| *other != id).filter_map(|(_, m)| m.metadata.classic.as_ref());
        let has = |classic: &Classic, name: &str| classic.protocols.iter().any(|p| &*p.name == name);
        protocols.iter().any(|p| others().all(|classic| has(classic, &p.name)))
    }

    /// Runs a validated JoinGroup as a heartbeat. Unlike in a classic group, it does not wait for the other members.
    fn classic_join(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId, request: &JoinRequest) -> JoinReply {
        let before = self.members.get(id).map(|member| &member.metadata);
        let (metadata, owned) = metadata_of_join(update.cx, before, request);
        let subscription_changed = self.update_member_metadata(update, id, metadata);
        self.update_target_and_reconcile(update, id, subscription_changed, Some(&owned));

        // The member has rejoined within its rebalance timeout. It now has the same timeout for sending SyncGroup.
        update.cx.timers.cancel(Timer::Rebalance(update.group.clone(), id.clone()));
        self.restart_session(update.cx, update.group, id);
        let sync = Timer::MemberSync(update.group.clone(), id.clone());
        update.cx.set_timer(sync, timeout_ms(request.rebalance_timeout_ms));
        JoinReply {
            error: ErrorCode::None,
            generation: self.members.get(id).map_or(-1, |member| member.epoch),
            protocol_type: Some(CONSUMER.into()),
            protocol: request.protocols.first().map(|p| p.name.clone()),
            // No member sees itself as the leader, so none computes an assignment.
            leader: String::new(),
            skip_assignment: false,
            member: id.to_string(),
            members: Vec::new(),
        }
    }

    /// Finds the classic member that a request names. The caller checks the generation.
    fn find_classic(
        &self,
        group: &GroupId,
        id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(&ConsumerMember, &Classic), ErrorCode> {
        let member = self.find_member(group, id, instance).map_err(|refused| refused.error)?;
        let classic = member.metadata.classic.as_ref().ok_or(ErrorCode::UnknownMemberId)?;
        Ok((member, classic))
    }

    /// Starts the member's deadline for rejoining. Repeated heartbeats do not extend it.
    fn await_join(&self, cx: &mut GroupContext, group: &GroupId, id: &MemberId, member: &ConsumerMember) {
        let timer = Timer::Rebalance(group.clone(), id.clone());
        if !cx.timers.is_set(&timer) {
            cx.set_timer(timer, timeout_ms(member.metadata.rebalance_timeout_ms));
        }
    }
}

/// The member's metadata and its owned partitions, according to a JoinGroup.
fn metadata_of_join(
    cx: &GroupContext,
    before: Option<&MemberMetadata>,
    request: &JoinRequest,
) -> (MemberMetadata, PartitionSet) {
    let bytes = request.protocols.first().map_or(&[][..], |p| &p.metadata);
    let subscription = migrate::subscription(bytes).unwrap_or_default();
    let unknown = MemberMetadata::default();
    let before = before.unwrap_or(&unknown);
    let metadata = MemberMetadata {
        instance: request.instance.clone().or_else(|| before.instance.clone()),
        rack: reported_or_previous(subscription.rack_id.as_deref(), &before.rack),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        subscribed_topic_names: sorted_names(subscription.topics.iter().map(|name| &**name)),
        regex: None,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        assignor: None,
        classic: Some(Classic {
            session_timeout_ms: request.session_timeout_ms,
            protocols: request.protocols.clone().into(),
        }),
    };
    (metadata, migrate::ids_of(&subscription.owned_partitions, &cx.image))
}

impl Group {
    /// Handles SyncGroup for a consumer group. The response waits until the assignment in it is durable.
    pub(crate) fn classic_sync(&mut self, cx: &mut GroupContext, to: RequestTicket, request: &SyncRequest) {
        let outcome = self.try_sync(cx, request);
        let reply = outcome.unwrap_or_else(SyncReply::error);
        self.store(cx, Vec::new(), Some(DeferredReply { to, reply: Reply::Sync(reply) }));
    }

    fn try_sync(&self, cx: &mut GroupContext, request: &SyncRequest) -> Result<SyncReply, ErrorCode> {
        let state = self.consumer().ok_or(ErrorCode::UnknownMemberId)?;
        let (member, classic) = state.find_classic(&self.id, &request.member, request.instance.as_ref())?;
        let protocol = classic.protocols.first().map(|p| p.name.clone());
        if member.epoch != request.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        if request.protocol_type.as_deref().is_some_and(|theirs| theirs != CONSUMER)
            || request.protocol.is_some() && request.protocol != protocol
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }

        // A newer target assignment exists, so the member must rejoin. A member that is revoking partitions is exempt:
        // it needs this response to learn which partitions to revoke, and rejoins afterwards. The member epoch is
        // compared with the assignment epoch and not with the group epoch, because while the next target assignment is
        // pending, rejoining would only return the same generation.
        if state.assignment_epoch > member.epoch && member.state != MemberState::UnrevokedPartitions {
            state.await_join(cx, &self.id, &request.member, member);
            return Err(ErrorCode::RebalanceInProgress);
        }
        cx.timers.cancel(Timer::MemberSync(self.id.clone(), request.member.clone()));
        state.restart_session(cx, &self.id, &request.member);
        let assignment = migrate::assignment_bytes(member, classic, &cx.image);
        Ok(SyncReply { error: ErrorCode::None, protocol_type: Some(CONSUMER.into()), protocol, assignment })
    }

    /// The result of a classic Heartbeat in a consumer group. A classic member advances only by JoinGroup, so
    /// REBALANCE_IN_PROGRESS is returned whenever it must revoke partitions, can receive released ones, or can move to
    /// a new epoch.
    pub(crate) fn check_classic_heartbeat(
        &mut self,
        cx: &mut GroupContext,
        request: &HeartbeatRequest,
    ) -> Result<(), ErrorCode> {
        self.refresh_topics_of_classic_members(cx);
        let state = self.consumer().ok_or(ErrorCode::UnknownMemberId)?;
        let (member, _) = state.find_classic(&self.id, &request.member, request.instance.as_ref())?;
        if member.epoch != request.generation {
            return Err(ErrorCode::IllegalGeneration);
        }

        // The member must rejoin if its epoch is behind. While the next target assignment is deferred (KIP-1263),
        // compare with the assignment epoch, as Kafka always does: rejoining would only return the same generation.
        // Otherwise compare with the group epoch. Removing a member bumps only the group epoch, and in a group of only
        // classic members nothing but a JoinGroup computes the next target assignment.
        let is_deferred = cx.timers.is_set(&Timer::Assign(self.id.clone()));
        let reachable_epoch = if is_deferred { state.assignment_epoch } else { state.epoch };
        let has_released_partitions =
            member.state == MemberState::UnreleasedPartitions && !state.waits_for_others(&request.member, member);
        if member.epoch < reachable_epoch || member.state == MemberState::UnrevokedPartitions || has_released_partitions
        {
            state.await_join(cx, &self.id, &request.member, member);
            return Err(ErrorCode::RebalanceInProgress);
        }
        Ok(())
    }

    /// Without a leader or a member of the consumer protocol, nothing else would notice new topics and partitions.
    fn refresh_topics_of_classic_members(&mut self, cx: &mut GroupContext) {
        let Some(state) = self.kind.of_mut::<ConsumerGroup>() else { return };
        let mut update = GroupUpdate::new(cx, &self.id);
        if state.refresh_topics(&mut update, false) {
            state.bump_epoch(&mut update);
            let records = update.records;
            self.store(cx, records, None);
        }
    }

    /// Handles LeaveGroup for a consumer group. It removes members of both protocols, because it is also the request
    /// behind `removeMembersFromConsumerGroup`.
    pub(crate) fn classic_leave(
        &mut self,
        cx: &mut GroupContext,
        leaving: &[MemberIdentity],
    ) -> Vec<Result<(), ErrorCode>> {
        let Some(state) = self.kind.of_mut::<ConsumerGroup>() else {
            return vec![Err(ErrorCode::UnknownMemberId); leaving.len()];
        };
        let mut update = GroupUpdate::new(cx, &self.id);
        let mut outcomes = Vec::with_capacity(leaving.len());
        for leaving in leaving {
            // An administrator names only the instance id.
            let named = leaving.instance.as_ref().filter(|_| leaving.member.as_str().is_empty());
            let id = named.and_then(|instance| state.static_members.get(instance)).unwrap_or(&leaving.member).clone();
            let found = state
                .find_member(&self.id, &id, leaving.instance.as_ref())
                .map(|_| id)
                .map_err(|refused| refused.error);
            outcomes.push(found.map(|id| state.fence(&mut update, &id)));
        }
        let records = update.records;
        self.store_and_maybe_downgrade(cx, records, None);
        outcomes
    }
}
