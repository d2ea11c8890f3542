//! A group: its name, its offsets, and what the protocol of its members has.
//!
//! *Dead* is the state of a group that is not there; no value stands for it.

use super::classic::state::ClassicGroup;
use super::consumer::state::ConsumerGroup;
use super::effects::{Continuation, Pending};
use super::ids::{GroupId, Incarnation, InstanceId, MemberId};
use super::memory::{Charge, LongIds, MemberMemory};
use super::modern::ModernGroup;
use super::offsets::Offsets;
use crate::memory::Pool;
use std::sync::Arc;

/// Protocol type of consumers; their metadata is readable to the coordinator.
pub(crate) const CONSUMER: &str = "consumer";

/// One group.
#[derive(Debug)]
pub(crate) struct Group {
    /// Its name.
    pub(crate) id: GroupId,
    /// Which group of that name.
    pub(crate) incarnation: Incarnation,
    /// Partition of `__consumer_offsets` that holds it.
    pub(crate) partition: i32,
    /// What it committed.
    pub(crate) offsets: Offsets,
    /// What its members speak.
    pub(crate) kind: GroupKind,
    _id_charge: Charge,
}

/// The kinds of groups.
#[derive(Debug)]
pub(crate) enum GroupKind {
    /// It stores offsets; nobody wanted to join so far.
    OffsetsOnly,
    /// Its members assign partitions among themselves.
    Classic(Box<ClassicGroup>),
    /// The coordinator assigns partitions or tasks: a consumer, share or streams group.
    Modern(Box<dyn ModernGroup>),
}

impl Group {
    /// A group without members and offsets.
    pub(crate) fn new(id: GroupId, incarnation: Incarnation, partition: i32, long_ids: &LongIds) -> Self {
        Self {
            _id_charge: long_ids.charge(id.as_str()),
            offsets: Offsets::new(&id),
            id,
            incarnation,
            partition,
            kind: GroupKind::OffsetsOnly,
        }
    }

    /// From now on the group and its offsets count against `memory`.
    pub(crate) fn charged_to(mut self, memory: &Pool) -> Self {
        self.offsets.charge_to(memory);
        self
    }

    /// Its part of the classic protocol, if that is its own.
    pub(crate) fn classic(&self) -> Option<&ClassicGroup> {
        if let GroupKind::Classic(classic) = &self.kind { Some(classic) } else { None }
    }

    /// Its part of the classic protocol, if that is its own.
    pub(crate) fn classic_mut(&mut self) -> Option<&mut ClassicGroup> {
        if let GroupKind::Classic(classic) = &mut self.kind { Some(classic) } else { None }
    }

    /// Its part of the new protocol, if that is its own.
    pub(crate) fn consumer(&self) -> Option<&ConsumerGroup> {
        self.kind.of()
    }

    /// Whether its type has committed offsets. Share groups do not.
    pub(crate) fn commits_offsets(&self) -> bool {
        self.kind.modern().is_none_or(|state| state.offset_rules().is_some())
    }

    /// Whether it has no members, and nobody is about to become one.
    pub(crate) fn is_empty(&self) -> bool {
        match &self.kind {
            GroupKind::OffsetsOnly => true,
            GroupKind::Classic(classic) => classic.is_empty(),
            GroupKind::Modern(state) => state.is_empty(),
        }
    }

    /// Whether a consumer or streams group may take its place.
    pub(crate) fn is_convertible(&self) -> bool {
        self.kind.modern().is_none() && self.is_empty()
    }

    /// Kafka's name of its state.
    pub(crate) fn state_name(&self) -> &'static str {
        match &self.kind {
            GroupKind::OffsetsOnly => "Empty",
            GroupKind::Classic(classic) => classic.state_name(),
            GroupKind::Modern(state) => state.state_name(),
        }
    }

    /// The protocol type of its members; empty when it only ever stored offsets.
    pub(crate) fn protocol_type(&self) -> Arc<str> {
        match &self.kind {
            GroupKind::OffsetsOnly => "".into(),
            GroupKind::Classic(classic) => classic.protocol_type.clone().unwrap_or_else(|| "".into()),
            GroupKind::Modern(state) => state.type_name().into(),
        }
    }

    /// What the member with that id, or of that instance, costs.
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

    /// All members cost what they say now: they came from records, or from the other protocol.
    pub(crate) fn charge_all_to(&mut self, memory: &MemberMemory) {
        match &mut self.kind {
            GroupKind::OffsetsOnly => {}
            GroupKind::Classic(classic) => {
                classic.members.iter_mut().for_each(|(id, member)| member.charge_to(id, memory))
            }
            GroupKind::Modern(state) => state.charge_all_to(memory),
        }
    }

    /// Whether a member of the group reads the topic.
    pub(crate) fn reads(&self, topic: &str) -> bool {
        match &self.kind {
            GroupKind::OffsetsOnly => false,
            GroupKind::Classic(classic) => classic.reads(topic),
            GroupKind::Modern(state) => state.reads(topic),
        }
    }

    /// What is remembered of an append of this group.
    pub(crate) fn pending(&self, then: Continuation) -> Pending {
        Pending { group: self.id.clone(), incarnation: self.incarnation, then }
    }
}
