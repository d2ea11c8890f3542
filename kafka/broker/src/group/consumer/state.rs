//! A consumer group: members, targets, who holds which partition. How it changes is in `membership`, `advance` and
//! `subscriptions`; what of it is written down, in `records`.

use super::describe::TYPE;
use super::member::{ConsumerMember, Facts};
use super::memory::Reservation;
use super::partitions::PartitionSet;
use super::records;
use super::subscriptions::Resolved;
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::memory::{Charge, MemberMemory};
use crate::group::modern::{self, INITIAL_EPOCH, Journal, ModernGroup, NO_TOPICS_HASH, OffsetRules, Refused, Step};
use crate::group::records::GroupRecord;
use protocol::Uuid;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Who holds a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    /// The member.
    pub(crate) member: MemberId,
    /// Epoch in which it was given it: a commit of an earlier epoch is a former owner's (KIP-1251).
    pub(crate) since: i32,
}

/// The part of a group that only the new protocol has.
#[derive(Debug, Default)]
pub(crate) struct ConsumerGroup {
    /// Grows with every change of members, subscriptions and topics.
    pub(crate) epoch: i32,
    /// What the subscribed topics came to, as a hash, when last looked at.
    pub(crate) topics_hash: i64,
    /// The group epoch that the targets are for. Invariant: at most `epoch`.
    pub(crate) assignment_epoch: i32,
    /// When they were computed, in milliseconds of the wall clock; 0 if never.
    pub(crate) assigned_wall_ms: i64,
    /// By id.
    pub(crate) members: BTreeMap<MemberId, ConsumerMember>,
    /// Invariant: exactly the members with an instance, by it.
    pub(crate) static_members: HashMap<InstanceId, MemberId>,
    /// What each member is to have; absent is nothing. Invariant: keys are members.
    pub(crate) targets: HashMap<MemberId, Arc<PartitionSet>>,
    /// Invariant: exactly what the members hold, assigned or being revoked. So no partition has two holders.
    pub(crate) owners: HashMap<(Uuid, i32), Owner>,
    /// How many members subscribe to a topic by name.
    pub(crate) names: HashMap<Arc<str>, usize>,
    /// What the members' patterns match. Invariant: exactly the patterns of members.
    pub(crate) patterns: BTreeMap<Arc<str>, Resolved>,
    /// The member that was heard last. As in Kafka, patterns match only the topics that it may describe.
    pub(crate) viewer: Option<Box<crate::Client>>,
    /// The change of topics up to which the subscriptions were looked at.
    pub(crate) topics_seen: u64,
    /// When the patterns were last matched, in monotonic milliseconds.
    pub(crate) matched_ms: u64,
    pub(crate) journal: Journal,
    pub(super) reservation: Reservation,
}

impl ConsumerGroup {
    /// A group that has never had a member.
    pub(crate) fn initial() -> Self {
        ConsumerGroup {
            epoch: INITIAL_EPOCH,
            assignment_epoch: INITIAL_EPOCH,
            topics_hash: NO_TOPICS_HASH,
            ..ConsumerGroup::default()
        }
    }

    /// Adds a member, or takes over what it says now.
    pub(crate) fn put_facts(&mut self, id: &MemberId, facts: Facts) {
        self.forget_facts(id);
        if let Some(instance) = &facts.instance {
            self.static_members.insert(instance.clone(), id.clone());
        }
        for name in facts.names.iter() {
            *self.names.entry(name.clone()).or_default() += 1;
        }
        self.members.entry(id.clone()).or_default().facts = facts;
    }

    fn forget_facts(&mut self, id: &MemberId) {
        let Some(member) = self.members.get(id) else { return };
        if let Some(instance) = &member.facts.instance
            && self.static_members.get(instance) == Some(id)
        {
            self.static_members.remove(instance);
        }
        for name in member.facts.names.iter() {
            if let Some(count) = self.names.get_mut(name) {
                *count -= 1;
                if *count == 0 {
                    self.names.remove(name);
                }
            }
        }
    }

    /// Takes a member out, with everything that refers to it but its pattern.
    pub(crate) fn take(&mut self, id: &MemberId) -> Option<ConsumerMember> {
        self.forget_facts(id);
        let member = self.members.remove(id)?;
        self.journal.note_removed(id);
        self.targets.remove(id);
        for at in member.held() {
            self.owners.remove(&at);
        }
        if self.members.is_empty() {
            self.shrink();
        }
        Some(member)
    }

    /// Changes what a member has, and who holds what with it. What is new to it, it has since its new epoch.
    pub(crate) fn set_assignment(&mut self, id: &MemberId, assigned: PartitionSet, revoking: PartitionSet) {
        let Some(member) = self.members.get_mut(id) else { return };
        let before: Vec<(Uuid, i32)> = member.held().collect();
        member.assigned = assigned;
        member.revoking = revoking;
        let mut since = HashMap::new();
        for at in before {
            since.extend(self.owners.remove(&at).map(|owner| (at, owner.since)));
        }
        for at in member.held() {
            let since = since.get(&at).copied().unwrap_or(member.epoch);
            let other = self.owners.insert(at, Owner { member: id.clone(), since });
            assert!(other.is_none() || cfg!(planted), "partition {} of {} has one holder", at.1, at.0);
        }
    }

    /// Whether there are members, and all of them speak the classic protocol.
    pub(crate) fn is_all_classic(&self) -> bool {
        !self.members.is_empty() && self.members.values().all(ConsumerMember::is_classic)
    }

    /// The member with this instance id, or else this member id: the one whose metadata a request would replace.
    pub(super) fn member_for(&self, id: &MemberId, instance: Option<&InstanceId>) -> Option<&ConsumerMember> {
        self.members.get(instance.and_then(|i| self.static_members.get(i)).unwrap_or(id))
    }

    /// The member that a request names, by instance where it names one.
    pub(crate) fn find(
        &self,
        group: &GroupId,
        id: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<&ConsumerMember, Refused> {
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

    fn reads(&self, topic: &str) -> bool {
        self.names.contains_key(topic) || self.patterns.values().any(|resolved| resolved.topics.contains(topic))
    }

    fn member_ids(&self) -> Box<dyn Iterator<Item = &MemberId> + '_> {
        Box::new(self.members.keys())
    }

    fn charge_all_to(&mut self, memory: &MemberMemory) {
        self.members.iter_mut().for_each(|(id, member)| member.charge_to(id, memory));
        self.reserve_assigned(memory);
    }

    fn fence(&mut self, step: &mut Step<'_>, id: &MemberId) {
        ConsumerGroup::fence(self, step, id);
    }

    fn assign_if_due(&mut self, step: &mut Step<'_>) {
        ConsumerGroup::assign_if_due(self, step);
    }

    fn journal(&mut self) -> &mut Journal {
        &mut self.journal
    }

    fn snapshot(&self, group: &GroupId) -> Vec<GroupRecord> {
        records::snapshot(group, self)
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
