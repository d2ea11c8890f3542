//! A consumer group: its members, their target assignments, and the owner of each partition. The transitions are in
//! `membership`, `rebalance` and `subscriptions`, and the stored form is in `records`.

use super::describe::TYPE;
use super::member::{ConsumerMember, MemberMetadata};
use super::memory::Reservation;
use super::partitions::PartitionSet;
use super::records;
use super::subscriptions::Resolved;
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::memory::{Charge, MemberMemory};
use crate::group::modern::{
    self, GroupError, GroupUpdate, INITIAL_EPOCH, ModernGroup, NO_TOPICS_HASH, OffsetRules, PersistenceState,
};
use crate::group::records::GroupRecord;
use protocol::Uuid;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// The owner of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    /// The member.
    pub(crate) member: MemberId,
    /// The member epoch in which it got the partition. A commit with an earlier epoch is stale (KIP-1251).
    pub(crate) assignment_epoch: i32,
}

/// The membership state of a consumer group.
#[derive(Debug, Default)]
pub(crate) struct ConsumerGroup {
    /// The group epoch, which is bumped by every change of members, subscriptions or topics.
    pub(crate) epoch: i32,
    /// The metadata hash (KIP-1101) of the subscribed topics when they were last checked.
    pub(crate) metadata_hash: i64,
    /// The group epoch that the target assignment was computed for. Invariant: at most `epoch`.
    pub(crate) assignment_epoch: i32,
    /// When the target assignment was computed, in wall-clock milliseconds, or 0 if never.
    pub(crate) assigned_wall_ms: i64,
    /// Ordered, so that assignments are deterministic.
    pub(crate) members: BTreeMap<MemberId, ConsumerMember>,
    /// Invariant: exactly the members that have an instance id, keyed by it.
    pub(crate) static_members: HashMap<InstanceId, MemberId>,
    /// The target assignment of each member. A missing entry is an empty one. Invariant: every key is a member.
    pub(crate) targets: HashMap<MemberId, Arc<PartitionSet>>,
    /// Invariant: exactly the members' partitions, whether assigned or pending revocation. So no partition has two
    /// owners.
    pub(crate) owners: HashMap<(Uuid, i32), Owner>,
    /// The number of members that subscribe to each topic by name.
    pub(crate) subscribed_topic_names: HashMap<Arc<str>, usize>,
    /// The topics that each regular expression matches. Invariant: exactly the expressions that members use.
    pub(crate) patterns: BTreeMap<Arc<str>, Resolved>,
    /// The client of the last heartbeat. As in Kafka, regular expressions match only the topics that this client is
    /// authorized to describe.
    pub(crate) principal: Option<Box<crate::Client>>,
    /// The value of `GroupContext::topics_version` when the subscriptions were last checked.
    pub(crate) checked_topics_version: u64,
    /// When the patterns were last matched, in monotonic milliseconds.
    pub(crate) matched_ms: u64,
    /// The members that must revoke partitions, and whose owned partitions were ignored because their heartbeat had a
    /// stale member epoch.
    pub(super) must_resend_owned: std::collections::BTreeSet<MemberId>,
    pub(crate) persistence: PersistenceState,
    pub(super) reservation: Reservation,
}

impl ConsumerGroup {
    /// A group that has never had a member.
    pub(crate) fn initial() -> Self {
        ConsumerGroup {
            epoch: INITIAL_EPOCH,
            assignment_epoch: INITIAL_EPOCH,
            metadata_hash: NO_TOPICS_HASH,
            ..ConsumerGroup::default()
        }
    }

    /// Adds a member or replaces its metadata, and updates the indexes of instance ids and topic names.
    pub(crate) fn put_metadata(&mut self, id: &MemberId, metadata: MemberMetadata) {
        self.forget_metadata(id);
        if let Some(instance) = &metadata.instance {
            self.static_members.insert(instance.clone(), id.clone());
        }
        for name in metadata.subscribed_topic_names.iter() {
            *self.subscribed_topic_names.entry(name.clone()).or_default() += 1;
        }
        self.members.entry(id.clone()).or_default().metadata = metadata;
    }

    fn forget_metadata(&mut self, id: &MemberId) {
        let Some(member) = self.members.get(id) else { return };
        if let Some(instance) = &member.metadata.instance
            && self.static_members.get(instance) == Some(id)
        {
            self.static_members.remove(instance);
        }
        for name in member.metadata.subscribed_topic_names.iter() {
            if let Some(count) = self.subscribed_topic_names.get_mut(name) {
                *count -= 1;
                if *count == 0 {
                    self.subscribed_topic_names.remove(name);
                }
            }
        }
    }

    /// Removes a member and everything that refers to it, except its regular expression.
    pub(crate) fn remove_member(&mut self, id: &MemberId) -> Option<ConsumerMember> {
        self.forget_metadata(id);
        let member = self.members.remove(id)?;
        self.persistence.mark_removed(id);
        self.targets.remove(id);
        self.must_resend_owned.remove(id);
        for partition in member.assigned_or_revoking() {
            self.owners.remove(&partition);
        }
        if self.members.is_empty() {
            self.shrink();
        }
        Some(member)
    }

    /// Replaces a member's current assignment, and updates `owners`. Partitions that are new to the member count as
    /// owned since its current epoch, so set that first.
    pub(crate) fn set_assignment(&mut self, id: &MemberId, assigned: PartitionSet, revoking: PartitionSet) {
        let Some(member) = self.members.get_mut(id) else { return };
        let before: Vec<(Uuid, i32)> = member.assigned_or_revoking().collect();
        member.assigned = assigned;
        member.revoking = revoking;
        let mut known_epochs = HashMap::new();
        for partition in before {
            known_epochs.extend(self.owners.remove(&partition).map(|owner| (partition, owner.assignment_epoch)));
        }
        for partition in member.assigned_or_revoking() {
            let assignment_epoch = known_epochs.get(&partition).copied().unwrap_or(member.epoch);
            let other = self.owners.insert(partition, Owner { member: id.clone(), assignment_epoch });
            // The simulator's injected bugs can break this invariant on purpose.
            assert!(
                other.is_none() || marks::HAS_INJECTED_BUGS,
                "partition {} of {} must have only one owner",
                partition.1,
                partition.0
            );
        }
    }

    /// Whether there are members, and all of them use the classic protocol.
    pub(crate) fn is_all_classic(&self) -> bool {
        !self.members.is_empty() && self.members.values().all(ConsumerMember::is_classic)
    }

    /// The member with this instance id, or else this member id: the one whose metadata a request would replace.
    pub(super) fn member_for(&self, id: &MemberId, instance: Option<&InstanceId>) -> Option<&ConsumerMember> {
        self.members.get(instance.and_then(|i| self.static_members.get(i)).unwrap_or(id))
    }

    /// The member that a request names. A static member must be the current holder of its instance id.
    pub(crate) fn find_member(
        &self,
        group: &GroupId,
        id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<&ConsumerMember, GroupError> {
        modern::find_member(group, &self.members, &self.static_members, id, instance)
    }
}

impl ModernGroup for ConsumerGroup {
    fn type_name(&self) -> &'static str {
        TYPE
    }

    fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.values().all(|member| member.has_reached(self.assignment_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn charge_of(&self, id: &MemberId, instance: Option<&InstanceId>) -> Option<&Charge> {
        self.member_for(id, instance).map(|member| &member.charge)
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed_topic_names.contains_key(topic)
            || self.patterns.values().any(|resolved| resolved.topics.contains(topic))
    }

    fn member_ids(&self) -> Box<dyn Iterator<Item = &MemberId> + '_> {
        Box::new(self.members.keys())
    }

    fn charge_all_to(&mut self, memory: &MemberMemory) {
        self.members.iter_mut().for_each(|(id, member)| member.charge_to(id, memory));
        self.reserve_assigned(memory);
    }

    fn fence(&mut self, update: &mut GroupUpdate<'_>, id: &MemberId) {
        ConsumerGroup::fence(self, update, id);
    }

    fn assign_if_due(&mut self, update: &mut GroupUpdate<'_>) {
        ConsumerGroup::assign_if_due(self, update);
    }

    fn persistence(&mut self) -> &mut PersistenceState {
        &mut self.persistence
    }

    fn all_records(&self, group: &GroupId) -> Vec<GroupRecord> {
        records::all_records(group, self)
    }

    fn member_tombstones(&self, group: &GroupId, id: &MemberId) -> Vec<GroupRecord> {
        records::TYPES.member_tombstones(group, id).into()
    }

    fn tombstones(&self, group: &GroupId) -> Vec<GroupRecord> {
        records::group_tombstones(group, self)
    }

    fn offset_rules(&self) -> Option<&dyn OffsetRules> {
        Some(self)
    }
}
