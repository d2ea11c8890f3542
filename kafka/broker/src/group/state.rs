//! A group: its id, its committed offsets, and the state of its membership protocol.
//!
//! There is no variant for Kafka's *Dead* state. A dead group is one that does not exist.

use super::classic::state::ClassicGroup;
use super::consumer::state::ConsumerGroup;
use super::effects::{Continuation, PendingAppend};
use super::ids::{GroupId, Incarnation, InstanceId, MemberId};
use super::memory::{Charge, MemberMemory, OversizedNameBudget};
use super::modern::ModernGroup;
use super::offsets::Offsets;
use crate::memory::Pool;
use std::sync::Arc;

/// The protocol type of consumers, whose subscriptions the coordinator can parse.
pub(crate) const CONSUMER: &str = "consumer";

/// A group of any type.
#[derive(Debug)]
pub(crate) struct Group {
    /// The group id.
    pub(crate) id: GroupId,
    /// Distinguishes this group from earlier and later ones with the same id.
    pub(crate) incarnation: Incarnation,
    /// The partition of `__consumer_offsets` that stores its records.
    pub(crate) partition: i32,
    /// Its committed offsets.
    pub(crate) offsets: Offsets,
    /// Its type, with the membership state of that type.
    pub(crate) kind: GroupKind,
    _id_charge: Charge,
}

/// The type of a group, with its membership state.
#[derive(Debug)]
pub(crate) enum GroupKind {
    /// The group only stores offsets, and has no membership state. Kafka calls this a simple group.
    OffsetsOnly,
    /// The group's leader, which is one of its members, computes the assignment.
    Classic(Box<ClassicGroup>),
    /// The coordinator assigns partitions or tasks: a consumer, share or streams group.
    Modern(Box<dyn ModernGroup>),
}

impl Group {
    /// A group without members and offsets.
    pub(crate) fn new(
        id: GroupId,
        incarnation: Incarnation,
        partition: i32,
        oversized_names: &OversizedNameBudget,
    ) -> Self {
        Self {
            _id_charge: oversized_names.charge(id.as_str()),
            offsets: Offsets::new(&id),
            id,
            incarnation,
            partition,
            kind: GroupKind::OffsetsOnly,
        }
    }

    /// Charges the group and its offsets to `memory` from now on.
    pub(crate) fn charged_to(mut self, memory: &Pool) -> Self {
        self.offsets.charge_to(memory);
        self
    }

    /// The classic state, if this is a classic group.
    pub(crate) fn classic(&self) -> Option<&ClassicGroup> {
        if let GroupKind::Classic(classic) = &self.kind { Some(classic) } else { None }
    }

    /// The classic state, if this is a classic group.
    pub(crate) fn classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        if let GroupKind::Classic(classic) = &mut self.kind { Some(classic) } else { None }
    }

    /// The consumer state, if this is a consumer group (KIP-848).
    pub(crate) fn consumer(&self) -> Option<&ConsumerGroup> {
        self.kind.of()
    }

    /// Whether its type has committed offsets. Share groups do not.
    pub(crate) fn commits_offsets(&self) -> bool {
        self.kind.modern().is_none_or(|state| state.offset_rules().is_some())
    }

    /// Whether the group is in the state Empty. A classic group that is still rebalancing is not, even without members.
    pub(crate) fn is_empty(&self) -> bool {
        match &self.kind {
            GroupKind::OffsetsOnly => true,
            GroupKind::Classic(classic) => classic.is_empty(),
            GroupKind::Modern(state) => state.is_empty(),
        }
    }

    /// Whether it is an empty classic or simple group, which can become a consumer or streams group without a migration
    /// of members.
    pub(crate) fn is_empty_classic(&self) -> bool {
        self.kind.modern().is_none() && self.is_empty()
    }

    /// Kafka's name for the group's state.
    pub(crate) fn state_name(&self) -> &'static str {
        match &self.kind {
            GroupKind::OffsetsOnly => "Empty",
            GroupKind::Classic(classic) => classic.state_name(),
            GroupKind::Modern(state) => state.state_name(),
        }
    }

    /// The protocol type of its members. It is empty for a group that has only ever stored offsets.
    pub(crate) fn protocol_type(&self) -> Arc<str> {
        match &self.kind {
            GroupKind::OffsetsOnly => "".into(),
            GroupKind::Classic(classic) => classic.protocol_type.clone().unwrap_or_else(|| "".into()),
            GroupKind::Modern(state) => state.type_name().into(),
        }
    }

    /// The memory reservation of the member with this instance id, or else this member id.
    pub(crate) fn charge_of(&self, id: &MemberId, instance: Option<&InstanceId>) -> Option<&Charge> {
        match &self.kind {
            GroupKind::OffsetsOnly => None,
            GroupKind::Classic(classic) => classic
                .member_for(id, instance)
                .map(|member| &member.charge)
                .or_else(|| classic.pending_members.get(id)),
            GroupKind::Modern(state) => state.charge_of(id, instance),
        }
    }

    /// Counts all members' current metadata against the memory limit, after a load or a conversion.
    pub(crate) fn charge_all_to(&mut self, memory: &MemberMemory) {
        match &mut self.kind {
            GroupKind::OffsetsOnly => {}
            GroupKind::Classic(classic) => {
                classic.members.iter_mut().for_each(|(id, member)| member.charge_to(id, memory))
            }
            GroupKind::Modern(state) => state.charge_all_to(memory),
        }
    }

    /// Whether any member subscribes to the topic.
    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.kind {
            GroupKind::OffsetsOnly => false,
            GroupKind::Classic(classic) => classic.is_subscribed_to(topic),
            GroupKind::Modern(state) => state.is_subscribed_to(topic),
        }
    }

    /// Builds the completion callback of an append: `then` runs when the append completes, on this group and not on a
    /// later group with the same id.
    pub(crate) fn append_callback(&self, then: Continuation) -> PendingAppend {
        PendingAppend { group: self.id.clone(), incarnation: self.incarnation, then }
    }
}
