//! ShareGroupHeartbeat: a member joins, changes its subscription, stays alive or leaves.

use super::advance::partitions_of;
use super::memory::check_room;
use super::records;
use super::state::{MemberMetadata, ShareGroup, TYPE, restart_session};
use crate::Now;
use crate::group::consumer::heartbeat::HeartbeatReply;
use crate::group::coordinator::GroupCoordinator;
use crate::group::effects::Reply;
use crate::group::ids::{GroupId, MemberId, RequestTicket};
use crate::group::limits::SHARE_MEMBER_ID_CHARS_MAX;
use crate::group::modern::{
    DeferredReply, GroupError, GroupUpdate, JOIN_EPOCH, LEAVE_EPOCH, ModernGroup, check_epoch, check_id_lengths,
    check_member_record, check_not_blank, check_size, reported_or_previous,
};
use crate::group::state::GroupKind;
use crate::io::PartitionKey;
use protocol::ErrorCode;
use std::sync::Arc;

/// `None` means unchanged.
#[derive(Debug)]
pub(crate) struct ShareHeartbeat {
    pub(crate) group: GroupId,
    pub(crate) member: MemberId,
    pub(crate) epoch: i32,
    pub(crate) rack: Option<Arc<str>>,
    pub(crate) client_id: Arc<str>,
    pub(crate) client_host: Arc<str>,
    /// Sorted.
    pub(crate) topics: Option<Arc<[Arc<str>]>>,
}

impl ShareHeartbeat {
    fn validate(&self) -> Result<(), GroupError> {
        let (group, member, rack) = (self.group.as_str(), self.member.as_str(), self.rack.as_deref());
        if !(1..=SHARE_MEMBER_ID_CHARS_MAX).contains(&member.chars().count()) {
            return Err(GroupError::invalid("Invalid member id in the request."));
        }
        check_not_blank(&[("MemberId", Some(member)), ("GroupId", Some(group)), ("RackId", rack)])?;

        let topics = self.topics.as_deref().unwrap_or_default();
        if self.epoch < LEAVE_EPOCH {
            return Err(GroupError::invalid("MemberEpoch is invalid."));
        } else if self.epoch == JOIN_EPOCH && topics.is_empty() {
            return Err(GroupError::invalid("SubscribedTopicNames must be set in first request."));
        }
        check_id_lengths(topics.iter().map(|name| &**name))?;
        check_id_lengths([group, &*self.client_id].into_iter().chain(rack))
    }

    fn metadata(&self, before: &MemberMetadata) -> MemberMetadata {
        MemberMetadata {
            rack: reported_or_previous(self.rack.as_deref(), &before.rack),
            client_id: Arc::clone(&self.client_id),
            client_host: Arc::clone(&self.client_host),
            topics: Arc::clone(self.topics.as_ref().unwrap_or(&before.topics)),
        }
    }
}

impl GroupCoordinator {
    /// The response waits for the commit of what has changed, but not for the share coordinator.
    pub(crate) fn share_heartbeat(&mut self, now: Now, to: RequestTicket, request: ShareHeartbeat) {
        self.cx.now = now;
        let metadata = match self.check_share_heartbeat(&request) {
            Ok(metadata) => metadata,
            Err(refused) => return self.cx.reply(to, Reply::ShareHeartbeat(Err(refused))),
        };

        self.share_step(&request.group, |state, update| {
            let reply = if request.epoch == LEAVE_EPOCH {
                state.fence(update, &request.member);
                HeartbeatReply { member: request.member.clone(), epoch: LEAVE_EPOCH, interval_ms: 0, assignment: None }
            } else {
                state.heartbeat(update, &request, metadata)
            };
            Some(DeferredReply { to, reply: Reply::ShareHeartbeat(Ok(reply)) })
        });
        self.initialize_share_state(&request.group);
    }

    /// Returns the member's new metadata.
    fn check_share_heartbeat(&mut self, request: &ShareHeartbeat) -> Result<MemberMetadata, GroupError> {
        let ShareHeartbeat { group, member: id, epoch, .. } = request;
        request.validate()?;
        if self.find_share_group(group)?.is_none() && *epoch != JOIN_EPOCH {
            return Err(GroupError::new(ErrorCode::GroupIdNotFound, format!("Share group {group} not found.")));
        }

        let state = self.groups.get(group).and_then(|it| it.kind.of::<ShareGroup>());
        let member = state.and_then(|state| state.members.get(id));
        match (member, *epoch) {
            // A member that was fenced may rejoin under its id (KAFKA-19233).
            (Some(_), JOIN_EPOCH | LEAVE_EPOCH) => {}
            (Some(member), _) => {
                check_epoch(TYPE, *epoch, member.current.epoch, member.current.previous_epoch, || true)?
            }
            (None, JOIN_EPOCH) => {
                if state.is_some_and(|state| self.share_changes.needs_empty(state)) {
                    return Err(GroupError::new(
                        ErrorCode::CoordinatorLoadInProgress,
                        "The group's offsets are being changed.",
                    ));
                }
                let members_max = self.cx.image.layers().broker_parsed("group.share.max.size").unwrap_or(usize::MAX);
                check_size(TYPE, state.map_or(0, |state| state.members.len()), members_max)?;
            }
            (None, _) => return Err(GroupError::unknown_member(group, id)),
        }

        let metadata = request.metadata(member.map_or(&MemberMetadata::default(), |member| &member.metadata));
        if *epoch != LEAVE_EPOCH {
            if member.is_none_or(|member| member.metadata != metadata) {
                check_member_record(&self.cx, &records::member_metadata_record(group, id, &metadata))?;
            }
            self.cx.check_memory(group, metadata.bytes(), member.map(|member| &member.charge))?;
            if member.is_none_or(|member| member.metadata.topics != metadata.topics) {
                // A topic that the group already reads must not lock out its members by growing.
                let is_new = |key: &PartitionKey| state.is_none_or(|state| !state.topics.contains_key(&key.topic));
                let partitions = partitions_of(&self.cx.image, metadata.topics.iter().map(|name| &**name));
                check_room(&self.cx, group, state, partitions.filter(is_new))?;
            }
        }
        Ok(metadata)
    }

    /// `None` if the id is free. A group of another type is never converted.
    pub(super) fn find_share_group(&self, id: &GroupId) -> Result<Option<&ShareGroup>, GroupError> {
        self.check_group_id_and_active(id)?;
        self.groups.get(id).map(|group| group.kind.of().ok_or_else(|| GroupError::other_type(id, TYPE))).transpose()
    }

    /// Runs one update of a share group, which is created if necessary, and appends its records.
    pub(super) fn share_step(
        &mut self,
        id: &GroupId,
        apply: impl FnOnce(&mut ShareGroup, &mut GroupUpdate<'_>) -> Option<DeferredReply>,
    ) {
        let mut group = self.take_or_create_group(id);
        if matches!(group.kind, GroupKind::OffsetsOnly) {
            group.kind = GroupKind::Modern(Box::new(ShareGroup::initial()));
        }
        let Some(state) = group.kind.of_mut() else { unreachable!("the caller has checked the group's type") };

        // The members' timers share the group's own copy of its id.
        let mut update = GroupUpdate::new(&mut self.cx, &group.id);
        let deferred = apply(state, &mut update);
        let records = update.records;
        if !records.is_empty() {
            state.update_memory_charge(&self.cx, id);
        }
        group.store(&mut self.cx, records, deferred);
        self.groups.insert(group.id.clone(), group);
    }
}

impl ShareGroup {
    fn heartbeat(
        &mut self,
        update: &mut GroupUpdate<'_>,
        request: &ShareHeartbeat,
        metadata: MemberMetadata,
    ) -> HeartbeatReply {
        let id = &request.member;
        let member = self.members.entry(id.clone()).or_default();
        let missed_response = request.epoch != member.current.epoch;
        let subscription_changed = member.metadata.topics != metadata.topics;
        if member.metadata != metadata {
            update.records.push(records::member_metadata_record(update.group, id, &metadata));
            member.charge = update.cx.memory.charge(metadata.bytes());
            member.metadata = metadata;
        }
        restart_session(update.cx, update.group, id);
        let has_changed = self.advance(update, id, subscription_changed);

        // Otherwise a new group would wait a whole interval for its first partitions.
        let mut interval_ms = update.cx.group_config_u64(update.group, "share.heartbeat.interval.ms");
        if self.epoch > self.assignment_epoch || self.initialize_ms.is_some() {
            interval_ms = interval_ms.min(update.cx.settings.consumer.reconciliation_interval_ms);
        }

        let current = &self.members[id].current;
        let sends_assignment = has_changed || request.topics.is_some() || missed_response;
        HeartbeatReply {
            member: id.clone(),
            epoch: current.epoch,
            interval_ms: i32::try_from(interval_ms).unwrap_or(i32::MAX),
            assignment: sends_assignment.then(|| current.partitions.clone()),
        }
    }
}
