//! Who comes and who goes: new members, static members under a new id, members that leave or fall silent.

use super::describe::TYPE;
use super::member::{ConsumerMember, Facts};
use super::partitions::{self, PartitionSet};
use super::records;
use super::state::{ConsumerGroup, Owner};
use crate::group::effects::{Effects, timeout_ms};
use crate::group::ids::{GroupId, InstanceId, MemberId};
use crate::group::modern::{self, LEFT_FOR_NOW, Progress, Refused, Turn, cancel_timers};
use crate::group::timers::Timer;

/// How a member joins the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Joining {
    /// As a new member, or as one that rejoins.
    AsItself,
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
    ) -> Result<Joining, Refused> {
        let Some(instance) = instance else { return Ok(Joining::AsItself) };
        let Some(current) = self.statics.get(instance).filter(|current| *current != id) else {
            return Ok(Joining::AsItself);
        };
        let Some(member) = self.members.get(current) else { return Ok(Joining::AsItself) };
        // Members of the classic protocol never say that they will be back, so that their instance is taken over without.
        if !is_classic && !member.is_classic() && member.epoch != LEFT_FOR_NOW {
            return Err(modern::unreleased_instance(id, instance, current));
        }
        Ok(Joining::Replacing(current.clone()))
    }

    /// Whether a heartbeat of this epoch is of the member as it is. An answer may have been lost: the epoch before is fine as long
    /// as the member uses nothing that is not its own.
    pub(super) fn check_epoch(
        member: &ConsumerMember,
        epoch: i32,
        owned: Option<&PartitionSet>,
    ) -> Result<(), Refused> {
        let owns_only_assigned = || owned.is_some_and(|owned| partitions::is_subset(owned, &member.assigned));
        modern::check_epoch(TYPE, epoch, member.epoch, member.previous_epoch, owns_only_assigned)
    }

    /// A static member comes back under another id, and has what it had.
    pub(super) fn replace(&mut self, turn: &mut Turn<'_>, old: &MemberId, new: &MemberId) {
        let target = self.targets.get(old).cloned();
        let since: Vec<_> =
            self.owners.iter().filter(|(_, owner)| owner.member == *old).map(|(at, o)| (*at, o.since)).collect();
        let Some(mut member) = self.take(old) else { return };
        cancel_timers(turn.fx, turn.group, old);
        turn.records.extend(records::TYPES.member_tombstones(turn.group, old));
        member.epoch = 0;
        member.previous_epoch = 0;
        member.charge_to(new, &turn.fx.memory);
        let facts = member.facts.clone();
        self.members.insert(new.clone(), ConsumerMember { facts: Facts::default(), ..member });
        self.put_facts(new, facts.clone());
        self.owners.extend(since.into_iter().map(|(at, since)| (at, Owner { member: new.clone(), since })));
        turn.records.push(records::member(turn.group, new, &facts));
        if let Some(target) = target {
            turn.records.push(records::target(turn.group, new, &target));
            self.targets.insert(new.clone(), target);
        }
        turn.records.extend(records::current(turn.group, new, self));
    }

    /// A static member comes back under its own id: it uses nothing, like one under a new id.
    pub(super) fn come_back(&mut self, id: &MemberId) {
        if let Some(member) = self.members.get_mut(id).filter(|member| member.epoch == LEFT_FOR_NOW) {
            member.epoch = 0;
            member.previous_epoch = 0;
        }
    }

    /// Takes over what a member says about itself. Returns whether the group needs a new target assignment.
    pub(super) fn update(&mut self, turn: &mut Turn<'_>, id: &MemberId, facts: Facts) -> bool {
        let before = self.members.get(id).map(|member| &member.facts);
        if before == Some(&facts) {
            return false;
        }
        let subscribes_otherwise = before.map(|before| before.subscribes_otherwise(&facts));
        let has_names = !facts.names.is_empty();
        let gone = before.and_then(|before| before.pattern().cloned());
        let come = facts.pattern().cloned();
        turn.records.push(records::member(turn.group, id, &facts));
        self.put_facts(id, facts);
        self.members.get_mut(id).into_iter().for_each(|member| member.charge_to(id, &turn.fx.memory));
        self.follow_patterns(turn, gone, come.clone());
        self.recharge(&turn.fx.memory);

        // A new member without any topic changes no assignment, so it joins in the current epoch.
        let resolved = come.and_then(|pattern| self.patterns.get(&pattern));
        subscribes_otherwise.unwrap_or(has_names || resolved.is_some_and(|resolved| !resolved.topics.is_empty()))
    }

    /// A member is gone for good: what it had is free.
    pub(super) fn fence(&mut self, turn: &mut Turn<'_>, id: &MemberId) {
        cancel_timers(turn.fx, turn.group, id);
        let Some(member) = self.take(id) else { return };
        turn.records.extend(records::TYPES.member_tombstones(turn.group, id));
        self.follow_patterns(turn, member.facts.pattern().cloned(), None);
        self.look_at_topics(turn, true);
        self.recharge(&turn.fx.memory);
        self.bump_epoch(turn);
    }

    /// A static member goes and says that it will be back: it keeps its share until its session ends.
    pub(super) fn leave_for_now(&mut self, turn: &mut Turn<'_>, id: &MemberId) {
        turn.fx.timers.cancel(Timer::Rebalance(turn.group.clone(), id.clone()));
        let Some(member) = self.members.get_mut(id) else { return };
        member.epoch = LEFT_FOR_NOW;
        let assigned = member.assigned.clone();
        if member.progress == Progress::Unrevoked {
            member.progress = Progress::Unreleased;
        }
        self.hold(id, assigned, PartitionSet::new());
        turn.records.extend(records::current(turn.group, id, self));
    }

    /// Begins a member's session anew.
    pub(crate) fn restart_session(&self, fx: &mut Effects, group: &GroupId, id: &MemberId) {
        let Some(member) = self.members.get(id) else { return };
        let session_ms = match &member.facts.classic {
            Some(classic) => timeout_ms(classic.session_timeout_ms),
            None => fx.group_number(group, "consumer.session.timeout.ms"),
        };
        fx.set_timer(Timer::Session(group.clone(), id.clone()), session_ms);
    }
}
