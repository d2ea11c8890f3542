//! Changes of membership: new members, static members that return, and members that leave or are fenced.

use super::describe::TYPE;
use super::member::{ConsumerMember, MemberMetadata};
use super::partitions::{self, PartitionSet};
use super::records;
use super::state::{ConsumerGroup, Owner};
use crate::group::effects::{GroupContext, timeout_ms};
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::modern::{self, GroupError, GroupUpdate, MemberState, STATIC_LEAVE_EPOCH, cancel_timers};
use crate::group::timers::Timer;

/// How a member joins the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum JoinKind {
    /// As a new member, or as one that rejoins.
    Direct,
    /// It replaces this static member, which has the same `group.instance.id`.
    Replacing(MemberId),
}

impl ConsumerGroup {
    /// Whether a member may join under this id, and which static member it replaces. Changes nothing.
    pub(super) fn check_instance(
        &self,
        id: &MemberId,
        instance: Option<&InstanceId>,
        is_classic: bool,
    ) -> Result<JoinKind, GroupError> {
        let Some(instance) = instance else { return Ok(JoinKind::Direct) };
        let Some(current) = self.static_members.get(instance).filter(|current| *current != id) else {
            return Ok(JoinKind::Direct);
        };
        let Some(member) = self.members.get(current) else { return Ok(JoinKind::Direct) };

        // A static member can be replaced only after it has left with member epoch -2. Otherwise the join fails with
        // UNRELEASED_INSTANCE_ID. The classic protocol has no such temporary leave, so that error applies only if both
        // the old and the new member use the consumer protocol.
        if !is_classic && !member.is_classic() && member.epoch != STATIC_LEAVE_EPOCH {
            return Err(modern::unreleased_instance(id, instance, current));
        }

        // Reject a current member that joins with another member's instance id: it cannot have both its own assignment
        // and that of the member it would replace. Kafka instead accepts the join, and overwrites the member's own
        // assignment. No client changes its instance id under one member id.
        if self.members.contains_key(id) {
            return Err(GroupError::invalid(format!(
                "Member {id} is already in the group and cannot take over instance id {instance}."
            )));
        }
        Ok(JoinKind::Replacing(current.clone()))
    }

    /// Validates the member epoch of a heartbeat. A response may have been lost, so the previous epoch is accepted as
    /// long as the member owns only assigned partitions.
    pub(super) fn check_epoch(
        member: &ConsumerMember,
        epoch: i32,
        owned: Option<&PartitionSet>,
    ) -> Result<(), GroupError> {
        let owns_only_assigned = || owned.is_some_and(|owned| partitions::is_subset(owned, &member.assigned));
        modern::check_epoch(TYPE, epoch, member.epoch, member.previous_epoch, owns_only_assigned)
    }

    /// Moves a static member to a new member id, with its target and current assignment. The group epoch stays.
    /// `new` must not be a member yet, which [`ConsumerGroup::check_instance`] ensures.
    pub(super) fn replace_static_member(&mut self, update: &mut GroupUpdate<'_>, old: &MemberId, new: &MemberId) {
        let target = self.targets.get(old).cloned();

        // Save the epoch in which the member got each partition. Removing the old member id drops those epochs, but
        // OffsetCommit validation still needs them (KIP-1251).
        let epochs: Vec<_> = self
            .owners
            .iter()
            .filter(|(_, owner)| owner.member == *old)
            .map(|(partition, o)| (*partition, o.assignment_epoch))
            .collect();
        let Some(mut member) = self.remove_member(old) else { return };
        cancel_timers(update.cx, update.group, old);
        update.records.extend(records::TYPES.member_tombstones(update.group, old));

        // The new process starts at epoch 0, and is reconciled from there.
        member.epoch = 0;
        member.previous_epoch = 0;
        member.charge_to(new, &update.cx.memory);
        let metadata = member.metadata.clone();

        // Insert it without metadata first, so that `put_metadata` adds the subscription to the indexes exactly once.
        self.members.insert(new.clone(), ConsumerMember { metadata: MemberMetadata::default(), ..member });
        self.put_metadata(new, metadata.clone());
        self.owners.extend(
            epochs
                .into_iter()
                .map(|(partition, assignment_epoch)| (partition, Owner { member: new.clone(), assignment_epoch })),
        );
        update.records.push(records::member_metadata_record(update.group, new, &metadata));
        if let Some(target) = target {
            update.records.push(records::target_assignment(update.group, new, &target));
            self.targets.insert(new.clone(), target);
        }
        update.records.extend(records::current_assignment(update.group, new, self));
    }

    /// If `id` is a static member that has left temporarily and now returns under the same member id, resets its epoch
    /// to 0, as for a static member with a new id. Does nothing for any other member.
    pub(super) fn reset_epoch_if_static_rejoin(&mut self, id: &MemberId) {
        if let Some(member) = self.members.get_mut(id).filter(|member| member.epoch == STATIC_LEAVE_EPOCH) {
            member.epoch = 0;
            member.previous_epoch = 0;
        }
    }

    /// Adds the member or updates its metadata. Returns whether the group needs a new target assignment.
    pub(super) fn update_member_metadata(
        &mut self,
        update: &mut GroupUpdate<'_>,
        id: &MemberId,
        metadata: MemberMetadata,
    ) -> bool {
        let before = self.members.get(id).map(|member| &member.metadata);
        if before == Some(&metadata) {
            return false;
        }
        let subscription_differs = before.map(|before| before.subscription_differs(&metadata));
        let has_names = !metadata.subscribed_topic_names.is_empty();
        let old_pattern = before.and_then(|before| before.pattern().cloned());
        let new_pattern = metadata.pattern().cloned();
        let default = update.cx.settings.consumer.default_assignor();
        let changes_vote = before.and_then(|before| before.assignor.as_ref()) != metadata.assignor.as_ref();
        let old_assignor = changes_vote.then(|| self.assignor(default));
        update.records.push(records::member_metadata_record(update.group, id, &metadata));
        self.put_metadata(id, metadata);
        self.members.get_mut(id).into_iter().for_each(|member| member.charge_to(id, &update.cx.memory));
        self.update_patterns(update, old_pattern, new_pattern.clone());
        self.update_memory_charge(&update.cx.memory);
        if old_assignor.is_some_and(|old| old.name() != self.assignor(default).name()) {
            return true;
        }

        // A new member without any topic changes no assignment, so it joins without a bump of the group epoch.
        let resolved = new_pattern.and_then(|pattern| self.patterns.get(&pattern));
        subscription_differs.unwrap_or(has_names || resolved.is_some_and(|resolved| !resolved.topics.is_empty()))
    }

    /// Removes a member permanently, which releases its partitions.
    pub(super) fn fence(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId) {
        cancel_timers(update.cx, update.group, id);
        let Some(member) = self.remove_member(id) else { return };
        update.records.extend(records::TYPES.member_tombstones(update.group, id));
        self.update_patterns(update, member.metadata.pattern().cloned(), None);

        // Recompute the metadata hash first, because the record of the new group epoch must cover only the topics that
        // are still subscribed.
        self.refresh_topics(update, true);
        self.update_memory_charge(&update.cx.memory);

        // The next heartbeat of any member computes the target assignment for this epoch.
        self.bump_epoch(update);
    }

    /// Handles a static member that leaves temporarily. It keeps its assignment until its session expires.
    pub(super) fn leave_static(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId) {
        update.cx.timers.cancel(Timer::Rebalance(update.group.clone(), id.clone()));
        let Some(member) = self.members.get_mut(id) else { return };
        member.epoch = STATIC_LEAVE_EPOCH;
        let assigned = member.assigned.clone();

        // The member has stopped consuming, so a pending revocation is complete.
        if member.state == MemberState::UnrevokedPartitions {
            member.state = MemberState::UnreleasedPartitions;
        }
        self.set_assignment(id, assigned, PartitionSet::new());
        update.records.extend(records::current_assignment(update.group, id, self));
    }

    /// Restarts a member's session timeout.
    pub(crate) fn restart_session(&self, cx: &mut GroupContext, group: &GroupId, id: &MemberId) {
        let Some(member) = self.members.get(id) else { return };
        let session_ms = match &member.metadata.classic {
            Some(classic) => timeout_ms(classic.session_timeout_ms),
            None => cx.group_config_u64(group, "consumer.session.timeout.ms"),
        };
        cx.set_timer(Timer::Session(group.clone(), id.clone()), session_ms);
    }
}
